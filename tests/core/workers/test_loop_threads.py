"""The library's own event loops have a thread for each job that may run."""

import asyncio
import threading

import pytest

from bunqueue_py import Queue, QueueManager, Tasks, Worker
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.threads

JOBS = 40


def test_all_jobs_of_a_worker_can_be_in_to_thread_at_once():
    barrier = threading.Barrier(JOBS, timeout=TIMEOUT)

    async def meet(job):
        return await asyncio.to_thread(barrier.wait)

    with QueueManager() as manager, Worker(queue := Queue("q", manager), meet, concurrency=JOBS):
        jobs = [queue.add("job") for _ in range(JOBS)]
        assert {job.result(TIMEOUT) for job in jobs} == set(range(JOBS))


def test_the_tasks_of_all_queues_can_be_in_to_thread_at_once():
    barrier = threading.Barrier(2 * JOBS, timeout=TIMEOUT)

    async def meet():
        return await asyncio.to_thread(barrier.wait)

    with QueueManager() as manager:
        tasks = Tasks(manager)
        both = [tasks.task(name=name, queue=name)(meet) for name in "ab"]
        with tasks.workers(concurrency=JOBS):
            jobs = [task.delay() for task in both * JOBS]
            assert {job.result(TIMEOUT) for job in jobs} == set(range(2 * JOBS))
