"""The decoded data of a finished job is freed without the garbage collector."""

import asyncio
import gc
import logging

import pytest

from bunqueue_py import BatchOptions, Job, Queue, QueueManager, Tasks, Worker
from tests.support.waiting import TIMEOUT

pytestmark = [pytest.mark.threads, pytest.mark.slow]

JOBS = 10


def divide(divisor):
    return 1 / divisor


async def divide_async(divisor):
    await asyncio.sleep(0)
    return 1 / divisor


def handle(job):
    return divide(job.data)


async def handle_async(job):
    return await divide_async(job.data)


async def handle_batch(jobs):
    return [await handle_async(job) for job in jobs]


@pytest.fixture
def queue(caplog):
    # Turn logging off, because a captured log record would keep its traceback, and with it the job.
    caplog.set_level(logging.CRITICAL, "bunqueue_py")
    gc.collect()
    gc.disable()
    try:
        with QueueManager() as manager:
            yield Queue("freed", manager)
    finally:
        gc.enable()


def count_jobs(queue_name):
    return sum(type(each) is Job and each.queue == queue_name for each in gc.get_objects())


def count_in_child(job):
    gc.disable()
    return count_jobs(job.queue) if job.name == "count" else handle(job)


def assert_jobs_are_freed(queue):
    queue.wait_until_empty(TIMEOUT)
    assert count_jobs(queue.name) <= 2, "A worker may hold only the jobs of its last call."


@pytest.mark.parametrize("divisor", [1, 0], ids=["completed", "failed"])
@pytest.mark.parametrize("timeout", [None, 600])
@pytest.mark.parametrize(
    ("handler", "options"),
    [
        (handle, {}),
        (handle, {"executor": "process"}),
        (handle_async, {}),
        (handle_batch, {"batch": BatchOptions(2)}),
    ],
    ids=["thread", "process", "async", "batch"],
)
def test_a_worker_frees_its_jobs(queue, handler, options, timeout, divisor):
    with Worker(queue, handler, **options):
        for _ in range(JOBS):
            queue.add("divide", divisor, attempts=1, timeout=timeout)
            queue.wait_until_empty(TIMEOUT)
        assert_jobs_are_freed(queue)


@pytest.mark.parametrize("divisor", [1, 0], ids=["completed", "failed"])
@pytest.mark.parametrize("function", [divide, divide_async])
def test_the_workers_of_tasks_free_their_jobs(queue, function, divisor):
    tasks = Tasks(queue.manager)
    task = tasks.task(queue=queue.name, attempts=1)(function)
    with tasks.workers(concurrency=1):
        for _ in range(JOBS):
            task.delay(divisor)
            queue.wait_until_empty(TIMEOUT)
        assert_jobs_are_freed(queue)


def test_a_worker_process_frees_its_jobs(queue):
    with Worker(queue, count_in_child, executor="process", concurrency=1):
        for divisor in [0, 1] * JOBS:
            queue.add("divide", divisor, attempts=1)
        assert 1 <= queue.add("count").result(TIMEOUT) <= 2
