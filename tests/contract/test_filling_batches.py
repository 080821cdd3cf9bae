"""What happens to a job while the worker still waits for the rest of its batch."""

import threading

import pytest

from bunqueue_py import BatchOptions, Worker
from tests.support.process_handlers import data_of_batch
from tests.support.waiting import TIMEOUT, until


async def data_of_batch_async(jobs):
    return data_of_batch(jobs)


@pytest.mark.threads
@pytest.mark.parametrize(
    "handler, executor",
    [
        (data_of_batch, "thread"),
        (data_of_batch_async, "thread"),
        pytest.param(data_of_batch, "process", marks=pytest.mark.slow),
    ],
)
def test_a_cancelled_job_is_left_out(manager, queue, handler, executor):
    heard = threading.Event()
    worker = Worker(queue, handler, executor=executor, batch=BatchOptions(2, max_wait=TIMEOUT))
    worker.on("cancelled", lambda job: heard.set())
    with worker:
        unwanted = queue.add("mail", "unwanted")
        until(lambda: worker._executor._held_jobs(), "the batch has its first job")
        assert manager.cancel(unwanted)
        assert heard.wait(TIMEOUT)
        assert queue.add("mail", "kept").result(TIMEOUT) == ["kept"]
