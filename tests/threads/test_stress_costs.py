"""The cost of maintenance tasks: bounded steps under a lock, and none without work.

Each test has a short form (BUNQUEUE_SLOW=short), with fewer jobs and less time.
"""

from __future__ import annotations

import select
import shutil
import subprocess
import sys
import textwrap
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import Job, ManagerConfig, Queue, QueueManager
from bunqueue_py.testing import VirtualClock
from tests.support.internals import memory_engine
from tests.threads.stress import PATIENCE, Rounds, step

pytestmark = pytest.mark.slow


@pytest.fixture(params=["memory", "sqlite"])
def storage(request: pytest.FixtureRequest, tmp_path: Path) -> Path | None:
    return None if request.param == "memory" else tmp_path / "jobs.db"


class CountingLock:
    """Counts the lines of Python that are run while it is held."""

    def __init__(self, inner: Any) -> None:
        self._inner = inner
        self.held = False
        self.steps = 0
        self.most = 0

    def __enter__(self) -> bool:
        self._inner.acquire()
        self.steps, self.held = 0, True
        return True

    def __exit__(self, *error: object) -> None:
        self.held = False
        self.most = max(self.most, self.steps)
        self._inner.release()

    def trace(self, frame: Any, event: str, argument: Any) -> Any:
        if self.held and event == "line":
            self.steps += 1
        return self.trace


Act = Callable[[QueueManager, list[Job]], None]


def most_steps(n: int, act: Act, advance: float) -> int:
    """The most lines that `act` runs without releasing the lock, with `n` active jobs."""
    clock = VirtualClock()
    # Keep all completed jobs. Otherwise retention would add work only for a large `n`.
    config = ManagerConfig(shards=1, keep_completed=1_000_000)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        queue = Queue("q", manager)
        queue.add_bulk([("n", None)] * n)
        held = manager.pull_batch(queue, n, lock_duration=30)
        assert len(held) == n
        clock.advance(seconds=advance)
        shard = memory_engine(manager).state.shards.shards[0]
        lock: Any = CountingLock(shard.lock)
        shard.lock = lock
        before = sys.gettrace()
        sys.settrace(lock.trace)
        try:
            act(manager, held)
        finally:
            sys.settrace(before)
        return int(lock.most)


def sweep_late(manager: QueueManager, held: list[Job]) -> None:
    memory_engine(manager).loop.turn()
    assert memory_engine(manager).state.queues["q"].active, "a late pass ends no run"


def sweep_all(manager: QueueManager, held: list[Job]) -> None:
    step(manager)
    assert not memory_engine(manager).state.queues["q"].active


def requeue_run(manager: QueueManager, held: list[Job]) -> None:
    assert manager.release_owner("nobody") == 0


def end_half(manager: QueueManager, held: list[Job]) -> None:
    """Acks just over half of the jobs, which starts a sweep of their stale deadlines."""
    deadlines = memory_engine(manager).state.shards.shards[0].deadlines
    for job in held[: len(held) // 2 + 100]:
        assert manager.ack(job).applied
    assert deadlines.old or len(deadlines) < len(held), "no sweep has begun"


def end_all_and_look(manager: QueueManager, held: list[Job]) -> None:
    """The earliest deadlines are all stale when the pass looks for the next one."""
    sys.settrace(None)
    for job in held[: len(held) // 3]:
        manager.ack(job)
    sys.settrace(memory_engine(manager).state.shards.shards[0].lock.trace)  # type: ignore[attr-defined]
    manager.run_pending()
    assert manager.next_due() is not None


def clean(manager: QueueManager, held: list[Job]) -> None:
    """Runs the clean-up with 45 % stale deadlines, too few for an ack to start a sweep."""
    sys.settrace(None)
    ended = len(held) * 9 // 20
    for job in held[:ended]:
        manager.ack(job)
    state = memory_engine(manager).state
    sys.settrace(state.shards.shards[0].lock.trace)  # type: ignore[attr-defined]
    state.cleanup_due.arm(state.now())
    step(manager)
    assert len(state.shards.shards[0].deadlines) == len(held) - ended


@pytest.mark.parametrize(
    ("act", "advance"),
    [
        (sweep_late, 60),
        (sweep_all, 31),
        (requeue_run, 1),
        (end_half, 1),
        (end_all_and_look, 1),
        (clean, 1),
    ],
)
def test_lock_hold_time_is_bounded_regardless_of_the_number_of_active_jobs(
    slow_rounds: Rounds, act: Act, advance: float
) -> None:
    few, many = 3_000, slow_rounds(9_000, 100_000)
    of_few, of_many = most_steps(few, act, advance), most_steps(many, act, advance)
    print(f"{act.__name__}: {of_few:,} lines with {few:,} active, {of_many:,} with {many:,}")
    assert of_many <= of_few * 1.1 + 50
    assert of_many < 30_000


IDLE = """
    import os, resource, sys, threading, time
    from bunqueue_py import Queue, QueueManager, Worker

    seconds, path, kind = float(sys.argv[1]), sys.argv[2] or None, sys.argv[3]
    ran = threading.Semaphore(0)

    def handler(job):
        ran.release()

    async def coroutine(job):
        ran.release()

    with QueueManager(path) as manager:
        queue = Queue("q", manager)
        function = handler if kind == "thread" else coroutine
        # the beat looks once more, a third of that after a job has run
        workers = [Worker(queue, function, lock_duration=3).start() for _ in range(20)]
        for _ in range(40):
            queue.add("n")
        for _ in range(40):
            assert ran.acquire(timeout=30)
        manager.flush()
        while sys.stdin.readline():
            before = resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw
            os.write(2, b"idle\\n")
            time.sleep(seconds)
            os.write(2, b"done\\n")
            print(resource.getrusage(resource.RUSAGE_SELF).ru_nvcsw - before, flush=True)
"""
STRACE = shutil.which("strace")


def calls_between(log: str) -> list[str]:
    """The system calls between the last two marks in the output of strace."""
    lines = log.splitlines()
    begin = max(i for i, line in enumerate(lines) if 'write(2, "idle' in line)
    end = max(i for i, line in enumerate(lines) if 'write(2, "done' in line)
    return lines[begin + 1 : end]


@pytest.mark.posix
@pytest.mark.parametrize("kind", ["thread", "async"])
def test_twenty_idle_workers_sleep(
    storage: Path | None, slow_rounds: Rounds, kind: str, tmp_path: Path
) -> None:
    """No thread may make a system call, except for the test's own sleep. Without strace, the test
    counts context switches, since each wake-up causes one.

    The heartbeat and the writer still have work after the last job, so the test observes one period
    after another until one is quiet. With a thread that polls, no period is quiet."""
    log = tmp_path / "calls"
    trace = [STRACE, "-f", "-qq", "-o", str(log)] if STRACE else []
    script = [sys.executable, "-c", textwrap.dedent(IDLE)]
    seconds = slow_rounds(2, 10)
    command = [*trace, *script, str(seconds), str(storage or ""), kind]
    pipe = subprocess.PIPE
    with subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True) as child:
        try:
            for _ in range(PATIENCE // 2 // seconds):
                print(file=child.stdin, flush=True)
                assert select.select([child.stdout], [], [], PATIENCE)[0], "the program hangs"
                wake_ups = int(child.stdout.readline())
                calls = calls_between(log.read_text()) if STRACE else []
                slept = [call for call in calls if "clock_nanosleep" in call or "select" in call]
                is_quiet = len(slept) == len(calls) == 1 if STRACE else wake_ups <= 2
                if is_quiet:
                    break
            child.communicate(timeout=PATIENCE)
        finally:
            child.kill()
    assert child.returncode == 0
    assert is_quiet, calls[:20] or f"{wake_ups} wake-ups"
