"""The work of opening a file with scheduled or grouped jobs, compared with ready jobs, and the
memory that opening needs."""

import tracemalloc
from datetime import datetime, timedelta, timezone

import pytest

from bunqueue_py import JobSpec, Queue, QueueManager
from bunqueue_py.testing import VirtualClock
from tests.support.checks import steps

LATER = datetime(2100, 1, 1, tzinfo=timezone.utc)
OPTIONS = {
    "ready": lambda n: {},
    "delay": lambda n: {"delay": 1000 + n * 37 % 101},
    "run_at": lambda n: {"run_at": LATER + timedelta(seconds=n * 37 % 101)},
    "group": lambda n: {"group": str(n // 10)},
}


def open_file(path, clock=None):
    return QueueManager(path, clock=clock or VirtualClock(), background=False)


def steps_to_open(path, kind, jobs):
    clock = VirtualClock()
    with open_file(path, clock) as manager:
        for n in range(jobs):
            Queue("q", manager).add("n", n, **OPTIONS[kind](n))
            clock.advance(seconds=0.001)
    return steps(lambda: open_file(path, clock).close())


def steps_for_more_jobs(folder, kind):
    few = steps_to_open(folder / f"few-{kind}.db", kind, 10)
    return steps_to_open(folder / f"many-{kind}.db", kind, 510) - few


@pytest.mark.parametrize(("kind", "factor"), [("delay", 1.8), ("run_at", 2.2), ("group", 2.5)])
def test_loading_takes_little_more_work_than_for_ready_jobs(tmp_path, kind, factor):
    ratio = steps_for_more_jobs(tmp_path, kind) / steps_for_more_jobs(tmp_path, "ready")
    assert ratio < factor


def test_jobs_with_equal_rows_change_separately_after_a_restart(path):
    with open_file(path) as manager:
        first, second = Queue("q", manager).add_bulk([JobSpec("n", run_at=LATER, group="g")] * 2)
    with open_file(path) as manager:
        manager.get_job(first.id).promote()
        manager.pull("q").update_progress(50)
        assert manager.pull("q") is None
        assert manager.get_job(second.id).progress == 0


def test_jobs_that_differ_only_in_their_times_keep_them(path):
    clock = VirtualClock()
    jobs = []
    with open_file(path, clock) as manager:
        for n in range(6):
            name = "n" if n % 2 else f",{clock.timeline_ms()},"
            jobs.append(Queue("q", manager).add(name, group="g"))
            clock.advance(seconds=1)
    with open_file(path, clock) as manager:
        for job in jobs:
            loaded = manager.pull("q")
            assert (loaded.name, loaded.created_at) == (job.name, job.created_at)


def test_opening_holds_only_one_copy_of_the_steps(path):
    with open_file(path) as manager:
        for job in Queue("q", manager).add_bulk([("review", None)] * 100):
            job.signal("draft", "x" * 200_000)
    tracemalloc.start()
    try:
        open_file(path).close()
        _, peak = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert 1 < peak / (100 * 200_000) < 1.8
