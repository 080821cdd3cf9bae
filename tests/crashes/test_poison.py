"""A job that kills its process becomes a dead letter, and no other job does."""

import subprocess
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager, contextmanager, nullcontext
from functools import partial
from pathlib import Path
from typing import NamedTuple

import pytest

from bunqueue_py import JobSpec, Queue, QueueManager
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

CHILD = Path(__file__).with_name("poison_child.py")


class Place(NamedTuple):
    storage: str
    #: the context in which each worker process runs
    around_worker: Callable[[], AbstractContextManager[object]]


@contextmanager
def owning(path):
    """Owns the file for one worker process, so that the next one has a new owner."""
    with QueueManager(path, share=True) as owner:
        yield
        until(lambda: not owner.workers.list(), "the owner notices the death")


@contextmanager
def expiring_locks(sql, schema):
    """Spares the test the wait for the locks and the leadership of a process that has died."""
    yield
    sql(f"update {schema}.job set beat_ms = 0, due_ms = 1 where state = 'active'")
    sql(f"update {schema}.leader set until_ms = 0")


@pytest.fixture
def place(request, tmp_path):
    path = str(tmp_path / "jobs.db")
    if request.param == "file":
        return Place(path, nullcontext)
    if request.param == "shared":
        return Place(path, partial(owning, path))
    address, schema, sql = map(request.getfixturevalue, ("address", "schema", "sql"))
    url = f"{address}{'&' if '?' in address else '?'}schema={schema}"
    return Place(url, partial(expiring_locks, sql, schema))


def run_worker(place, kind):
    """Returns whether the worker has finished all jobs."""
    with place.around_worker():
        worker = subprocess.run([sys.executable, CHILD, place.storage, kind], timeout=TIMEOUT)
    assert worker.returncode in (0, -9)
    return worker.returncode == 0


def count_crashes(place, kind, **names_by_queue):
    """Runs the jobs, restarts the worker after each crash, and checks what the jobs have lost."""
    with QueueManager(place.storage) as manager:
        for queue, names in names_by_queue.items():
            Queue(queue, manager).add_bulk([JobSpec(name, None, backoff=0) for name in names])
    crashes = 0
    while not run_worker(place, kind):
        crashes += 1
        assert crashes <= 4
    with QueueManager(place.storage) as manager:
        jobs = [job for queue in names_by_queue for job in Queue(queue, manager).iter_jobs()]
    assert len(jobs) == sum(map(len, names_by_queue.values()))
    for job in jobs:
        assert job.state == ("failed" if "poison" in job.name else "completed")
    return crashes


@pytest.mark.parametrize(
    ("place", "kind"),
    [("file", "threads"), ("shared", "async"), ("postgres", "threads")],
    indirect=["place"],
)
def test_the_jobs_that_run_beside_it_survive_in_all_queues(place, kind):
    assert count_crashes(place, kind, a=["slow", "slow poison", "slow"], b=["slow"]) == 3


@pytest.mark.parametrize("place", ["file", "shared", "postgres"], indirect=True)
def test_only_its_first_crash_is_free_if_it_is_prefetched(place):
    names = ["quick"] * 5 + ["quick poison"] + ["quick"] * 20
    assert count_crashes(place, "prefetch", a=names) >= 3


@pytest.mark.parametrize("place", ["file"], indirect=True)
def test_the_other_jobs_of_its_batch_survive_the_deaths_of_a_worker_process(place):
    assert count_crashes(place, "process batch", a=["quick", "quick poison", "quick"]) == 0
