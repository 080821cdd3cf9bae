"""Ten thousand schedulers that are due at once, and the cost of adding one more."""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path
from statistics import median
from types import FrameType
from typing import Any

import pytest

from bunqueue_py import JobSpec, Queue, QueueManager
from bunqueue_py.testing import SeededIds, VirtualClock
from tests.support.checks import check
from tests.support.internals import memory_engine

QUEUES = 10


def fill(manager: QueueManager, n: int, **when: Any) -> None:
    for i in range(n):
        manager.schedulers.upsert(f"q{i % QUEUES}", f"s{i}", job=JobSpec("x", i), **when)


BITE = 256
"""How many schedulers fire in one pass of the scheduler thread at most."""


def fires_each_once(n: int, path: Path | None, when: dict[str, Any]) -> None:
    clock = VirtualClock()
    with QueueManager(path, clock=clock, background=False, _ids=SeededIds()) as manager:
        storage: Any = memory_engine(manager).state.storage
        if memory_engine(manager).state.is_stored:
            storage._skip_syncing()
        fill(manager, n, **when)
        manager.run_pending()
        manager.flush()
        assert manager.counts().total == 0
        clock.advance(minutes=1)
        for _ in range(n // BITE + 2):
            before = manager.counts().total
            manager.run_pending()
            assert manager.counts().total - before <= BITE, "one pass fired too many schedulers"
        data = []
        for name in range(QUEUES):
            while jobs := manager.pull_batch(f"q{name}", 1000):
                data += [job.data for job in jobs]
                assert all(manager.ack(job).applied for job in jobs)
        assert sorted(data) == list(range(n))
        assert {found.runs for found in manager.schedulers.list()} == {1}
        check(manager)


CRON = {"cron": "* * * * *", "tz": "Europe/Rome"}


@pytest.mark.slow
@pytest.mark.parametrize("kept", [False, True], ids=["memory", "file"])
def test_schedulers_beyond_the_capacity_of_one_pass_run_once_each(
    kept: bool, tmp_path: Path
) -> None:
    fires_each_once(2 * BITE + 10, tmp_path / "jobs.db" if kept else None, {"every": 60})


@pytest.mark.slow
@pytest.mark.parametrize("kept", [False, True], ids=["memory", "file"])
@pytest.mark.parametrize("when", [{"every": 60}, CRON], ids=["every", "cron"])
def test_ten_thousand_schedulers_due_at_once_run_once_each_in_bounded_passes(
    kept: bool,
    when: dict[str, Any],
    tmp_path: Path,
    slow_rounds: Callable[[int, int], int],
) -> None:
    path = tmp_path / "jobs.db" if kept else None
    fires_each_once(slow_rounds(1_000, 10_000), path, when)


def lines_of(call: Callable[[], object]) -> int:
    """How many lines of Python the call runs."""
    lines = 0

    def trace(frame: FrameType, event: str, arg: object) -> Any:
        nonlocal lines
        lines += event == "line"
        return trace

    before = sys.gettrace()
    sys.settrace(trace)
    try:
        call()
    finally:
        sys.settrace(before)
    return lines


def costs(n: int, when: dict[str, Any]) -> tuple[float, float, float]:
    """The lines that a new, an unchanged and a changed upsert run, with `n` other schedules
    present."""
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        fill(manager, n, **when)
        upsert = Queue("q0", manager).schedulers.upsert
        changed = {"every": 61} if "every" in when else {"cron": "*/2 * * * *"}
        new, same, other = [], [], []
        for i in range(9):
            new.append(lines_of(lambda i=i: upsert(f"n{i}", **when)))  # type: ignore[misc]
            same.append(lines_of(lambda i=i: upsert(f"n{i}", **when)))  # type: ignore[misc]
            other.append(lines_of(lambda i=i: upsert(f"n{i}", **changed)))  # type: ignore[misc]
        return median(new), median(same), median(other)


@pytest.mark.parametrize("when", [{"every": 60}, CRON], ids=["every", "cron"])
def test_the_cost_of_an_upsert_does_not_grow_with_the_number_of_schedulers(
    when: dict[str, Any],
) -> None:
    few, many = costs(10, when), costs(300, when)
    assert all(b <= a + 5 for a, b in zip(few, many, strict=True)), (few, many)


@pytest.mark.slow
def test_an_upsert_costs_the_same_among_ten_thousand_as_among_a_hundred() -> None:
    few, many = costs(100, {"every": 60}), costs(10_000, {"every": 60})
    assert all(b <= a + 10 for a, b in zip(few, many, strict=True)), (few, many)


def test_a_scheduler_that_was_paused_and_resumed_often_runs_once(manager, queue, clock):
    queue.schedulers.upsert("first", every=9, job=JobSpec("first"))
    queue.schedulers.upsert("second", every=10, job=JobSpec("second"))
    for _ in range(100):
        queue.schedulers.pause("second")
        queue.schedulers.resume("second")
    clock.advance(seconds=10)
    manager.run_pending()
    assert [job.name for job in queue.get_jobs()] == ["first", "second"]
