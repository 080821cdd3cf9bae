"""Long background passes pause for other threads."""

from __future__ import annotations

import itertools
from collections.abc import Callable
from threading import Lock

import pytest

from bunqueue_py import ManagerConfig, Queue, QueueManager
from bunqueue_py.core.clock import SystemClock
from bunqueue_py.core.engine.maintenance_loop import LetOthersRun
from bunqueue_py.testing import VirtualClock
from tests.support.checks import between_bites, check, late_pass, pass_time
from tests.support.internals import memory_engine

MS = 1_000_000


class Played(SystemClock):
    """A fake clock. Each reading takes `step_ns`, and each pause ends `late_ms` late."""

    def __init__(self, late_ms: int = 0, step_ns: int = 0) -> None:
        super().__init__()
        self.now_ns = 0
        self.late_ms, self.step_ns = late_ms, step_ns
        self.rests: list[int] = []
        self.elapsed_ns: Callable[[], int] = self.look

    def look(self) -> int:
        self.now_ns += self.step_ns
        return self.now_ns

    def wait(self, lock: Lock, timeout_ms: int | None) -> bool:
        assert timeout_ms is not None
        assert not lock.acquire(False), "only its timeout may end a pause"
        self.rests.append(timeout_ms)
        self.now_ns += (timeout_ms + self.late_ms) * MS
        return False

    def work(self, let_others_run: LetOthersRun, bites: int, each_ns: int) -> list[int]:
        """Simulates `bites` chunks of work, and returns the indexes of those that a pause
        followed."""
        rested = []
        for bite in range(bites):
            self.now_ns += each_ns
            before = len(self.rests)
            let_others_run()
            if len(self.rests) > before:
                rested.append(bite)
        return rested


def at_work(clock: Played, stopping: Callable[[], bool] = lambda: False) -> LetOthersRun:
    let_others_run = LetOthersRun(clock, stopping)
    let_others_run.begin()
    return let_others_run


def test_a_pass_pauses_after_each_millisecond_of_work() -> None:
    clock = Played()
    assert clock.work(at_work(clock), 12, MS // 4) == [3, 7, 11]
    assert clock.rests == [1, 1, 1]


def test_a_pass_leaves_nine_tenths_of_the_time_to_busy_threads() -> None:
    clock = Played(late_ms=5)
    let_others_run = at_work(clock)
    assert clock.work(let_others_run, 3, MS) == [0, 1, 2]
    assert clock.rests == [1, 5, 5], "the first pause shows that another thread had the interpreter"
    clock.late_ms = 0
    assert clock.work(let_others_run, 2, MS) == [0, 1]
    assert clock.rests[3:] == [5, 1], "no other thread needs it any more"


def test_a_pass_among_many_busy_threads_still_gets_a_tenth_of_the_time() -> None:
    clock = Played(late_ms=35)
    rested = clock.work(at_work(clock), 24, MS)
    assert [b - a for a, b in itertools.pairwise(rested[1:])] == [4] * (len(rested) - 2)
    crowd = Played(late_ms=500)
    rested = crowd.work(at_work(crowd), 24, MS)
    assert rested[1:4] == [5, 10, 15], "a pass must pause at least once per switch interval"


def test_a_pass_that_another_thread_waits_for_does_not_pause() -> None:
    clock = Played()
    assert clock.work(at_work(clock, lambda: True), 10, MS) == []


@pytest.mark.parametrize("what", ["late pass", "leases expire", "clean-up", "finished jobs"])
def test_every_long_background_pass_pauses_for_other_threads(what: str) -> None:
    n = 600
    clock = VirtualClock()
    keep = 10 if what == "finished jobs" else 50_000
    config = ManagerConfig(shards=1, keep_completed=50_000)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        rests: list[bool] = []
        lock = memory_engine(manager).state.shards.shards[0].lock
        between_bites(manager, lambda: rests.append(lock.locked()))
        queue = Queue("q", manager)
        queue.add_bulk([("n", None)] * n)
        held = manager.pull_batch(queue, n, lock_duration=30)
        if what == "late pass":
            clock.advance(seconds=40)
            late_pass(manager)
            assert queue.counts().active == n
        elif what == "leases expire":
            clock.advance(seconds=30)
            late_pass(manager)
            assert queue.counts().active == 0
        else:
            for job in held:
                manager.ack(job)
            memory_engine(manager).state.follow_retention({"keep_completed": keep})
            pass_time(manager, clock, 60)
            assert queue.counts().completed == min(n, keep)
        assert len(rests) >= 2
        assert not any(rests), "a lock was held during a pause"
        check(manager)
