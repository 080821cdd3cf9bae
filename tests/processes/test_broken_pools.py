"""A signal can break a handler's pool before it has stopped the worker."""

import asyncio
import threading
from concurrent.futures import BrokenExecutor

import pytest

from bunqueue_py import JobFailedError, Queue, QueueManager, Worker
from bunqueue_py.core.workers import stop_errors
from tests.support.waiting import TIMEOUT


@pytest.fixture
def queue():
    with QueueManager() as manager:
        yield Queue("q", manager)


@pytest.mark.parametrize("is_async", [False, True])
def test_a_job_whose_pool_breaks_just_before_the_stop_is_requeued(queue, is_async, monkeypatch):
    monkeypatch.setattr(stop_errors, "SIGNAL_DELAY_S", 600)
    is_broken = threading.Event()

    def handle(job):
        if job.name == "unrelated":
            raise ValueError
        is_broken.set()
        raise BrokenExecutor

    async def handle_async(job):
        await asyncio.sleep(0)
        handle(job)

    with Worker(queue, handle_async if is_async else handle, concurrency=2):
        job = queue.add("pool", attempts=1)
        assert is_broken.wait(TIMEOUT)
        with pytest.raises(JobFailedError):
            queue.add("unrelated", attempts=1).result(TIMEOUT)
    assert (job.refresh().state, job.refresh().attempts_made) == ("waiting", 0)


def test_the_jobs_of_a_pool_that_stays_broken_share_one_delay(queue):
    def handle(job):
        raise BrokenExecutor

    jobs = [queue.add("pool", attempts=1) for _ in range(500)]
    with Worker(queue, handle), pytest.raises(JobFailedError):
        jobs[-1].result(TIMEOUT)
