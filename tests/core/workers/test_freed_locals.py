"""The local variables of a handler are freed when its run ends, without a garbage collection."""

import gc
import logging

import pytest

from bunqueue_py import Queue, QueueManager, UnrecoverableError, Worker, steps
from tests.support import data_handlers as handlers
from tests.support.waiting import until


async def in_async_step(job):
    await steps.aio.run("load", handlers.load_table_async, job)


def in_step_that_fails_permanently(job):
    def load():
        try:
            handlers.load_table(job)
        except ValueError as error:
            raise UnrecoverableError("no table") from error

    steps.run("load", load)


HANDLERS = {
    "step": handlers.load_table_in_step,
    "async step": in_async_step,
    "stored failure": in_step_that_fails_permanently,
    "thread": handlers.load_table,
    "coroutine": handlers.load_table_async,
    "thread beside coroutines": {"raise": handlers.load_table, "other": handlers.load_table_async},
}


@pytest.fixture
def queue():
    handlers.tables.clear()
    # Disable the collector, so that only reference counting can free the locals. Do so before the
    # worker starts. Otherwise `pytest --stalls` could stop profiling the worker's thread, which
    # would leave a copy of the locals alive (see tests/support/stalls.py).
    gc.disable()
    # Turn logging off, because pytest would keep the log records, and with them the errors.
    logging.disable()
    with QueueManager() as manager:
        yield Queue("q", manager)
    logging.disable(logging.NOTSET)
    gc.enable()


@pytest.mark.parametrize("kind", HANDLERS)
def test_the_locals_of_a_failed_attempt_are_freed(queue, kind):
    with Worker(queue, HANDLERS[kind]):
        job = queue.add("raise", attempts=1)
        until(lambda: job.refresh().state == "failed", "the job has failed")
        until(lambda: not handlers.tables, "the table is freed")
