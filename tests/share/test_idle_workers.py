"""The owner lists a worker as idle, even if its next claim was sent before its job ended."""

import asyncio
import time

import pytest

from bunqueue_py import BatchOptions, DelayJob, QueueManager, Worker
from bunqueue_py.share import claims, workers
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow


def plain(job):
    time.sleep(0.2)  # Meanwhile a free slot sends its claim.
    if job.data == "failed":
        raise ValueError("no")
    if job.data == "delayed":
        raise DelayJob(3_600)


async def coroutine(job):
    await asyncio.to_thread(plain, job)


WORKERS = {
    "coroutines": (coroutine, {"concurrency": 3}),
    "one thread": (plain, {"concurrency": 1}),
    "threads": (plain, {"concurrency": 3}),
    "batches": (lambda jobs: [plain(*jobs)], {"concurrency": 3, "batch": BatchOptions(2)}),
    "processes": (plain, {"concurrency": 2, "executor": "process"}),
}


@pytest.mark.parametrize("kind", WORKERS)
@pytest.mark.parametrize("state", ["completed", "failed", "delayed"])
def test_the_owner_learns_that_the_last_job_has_ended(tmp_path, monkeypatch, kind, state):
    # Claims and heartbeats also carry the worker's counts. Make both rare, so that the worker has
    # to report the counts separately.
    monkeypatch.setattr(claims, "SLICE_MS", 10 * TIMEOUT * 1000)
    monkeypatch.setattr(workers, "REFRESH_MS", 50)
    handler, options = WORKERS[kind]

    def is_listed_as_idle():
        (info,) = owner.workers.list()
        expected = 0, int(state == "completed"), int(state == "failed")
        return (info.active, info.processed, info.failed) == expected

    with (
        QueueManager(tmp_path / "jobs.db", share=True) as owner,
        QueueManager(tmp_path / "jobs.db", share="join") as connected,
        Worker("q", handler, manager=connected, lock_duration=3_600, **options),
    ):
        job = owner.push("q", state, attempts=1)
        until(lambda: job.refresh().state == state, "the run ends")
        until(is_listed_as_idle, "the owner has the worker's counts")
