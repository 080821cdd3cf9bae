"""After random calls, the read-only view lists the same jobs as the manager, in the same order."""

from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import count
from pathlib import Path
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from bunqueue_py import DuplicateJobError, Job, JobStateError, Queue, QueueManager
from bunqueue_py.testing import VirtualClock

LISTS: list[Any] = [None, "waiting", "prioritized", "delayed", "active", "completed", "failed"]

OPTIONS = st.fixed_dictionaries(
    {},
    optional={
        "priority": st.sampled_from([-1, 0, 1]),
        "delay": st.sampled_from([0, 0.002, 0.01, 60]),
        "lifo": st.booleans(),
        "group": st.sampled_from(["a", "b"]),
        "attempts": st.sampled_from([1, 2]),
        "backoff": st.sampled_from([0.001, 60]),
    },
)


class Play:
    """A manager and one of its queues. Each step gets its own millisecond, because within a
    millisecond the file orders jobs only by admission."""

    def __init__(self, manager: QueueManager, clock: VirtualClock, path: Path) -> None:
        self.manager = manager
        self.clock = clock
        self.path = path
        self.numbers = count(1)
        self.begin()

    def begin(self) -> str:
        """Switches to a new queue, and returns its name."""
        self.queue = f"queue-{next(self.numbers)}"
        self.held: list[Job] = []
        return self.queue

    def step(self, what: str, value: Any) -> None:
        self.clock.advance(milliseconds=1)
        manager = self.manager
        if what == "push":
            manager.push(self.queue, None, **value)
        elif what == "wait":
            self.clock.advance(milliseconds=value)
        elif what == "pull":
            job = manager.pull(self.queue)
            if job is not None:
                self.held.append(job)
        elif what in HELD:
            if self.held:
                HELD[what](manager, self.held.pop(value % len(self.held)))
        else:
            jobs = manager.get_jobs(self.queue)
            if jobs:
                with suppress(JobStateError, DuplicateJobError):
                    VERBS[what](manager, jobs[value % len(jobs)], value)


HELD: dict[str, Callable[[QueueManager, Job], object]] = {
    "ack": lambda manager, job: manager.ack(job, 1),
    "fail": lambda manager, job: manager.fail(job, "no"),
    "release": lambda manager, job: manager.release(job),
}
VERBS: dict[str, Callable[[QueueManager, Job, int], object]] = {
    "promote": lambda manager, job, _: manager.promote(job),
    "discard": lambda manager, job, _: manager.discard(job),
    "retry": lambda manager, job, _: manager.retry(job),
    "remove": lambda manager, job, _: manager.remove(job),
    "change_delay": lambda manager, job, value: manager.change_delay(job, value),
    "change_priority": lambda manager, job, value: manager.change_priority(job, value - 2),
}
STEPS = st.one_of(
    st.tuples(st.just("push"), OPTIONS),
    st.tuples(st.sampled_from(["pull", *HELD, *VERBS]), st.integers(0, 5)),
    st.tuples(st.just("wait"), st.sampled_from([2, 20, 100_000])),
)


@pytest.fixture(scope="module")
def play(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Play]:
    """One manager for all examples, each of which has a queue of its own."""
    clock = VirtualClock()
    path = tmp_path_factory.mktemp("view") / "jobs.db"
    with QueueManager(path, clock=clock, background=False) as manager:
        yield Play(manager, clock, path)


@pytest.mark.slow
@given(steps=st.lists(STEPS, min_size=1, max_size=30), later_ms=st.sampled_from([0, 5, 100_000]))
@settings(max_examples=60)
def test_the_view_lists_what_the_manager_lists(
    play: Play, steps: list[tuple[str, Any]], later_ms: int
) -> None:
    manager, queue = play.manager, play.begin()
    for what, value in steps:
        play.step(what, value)
    manager.flush()
    play.clock.advance(milliseconds=later_ms)
    view = QueueManager.open_readonly(play.path, clock=play.clock)
    for states in LISTS:
        for newest_first in (False, True):
            expected = manager.get_jobs(queue, states, newest_first=newest_first)
            found = view.get_jobs(queue, states, newest_first=newest_first)
            assert [(job.id, job.state) for job in found] == [
                (job.id, job.state) for job in expected
            ]
    assert view.counts(queue) == manager.counts(queue)
    assert Queue(queue, view).dlq.entries() == Queue(queue, manager).dlq.entries()
