"""`worker.on("failed")` hears a timeout."""

import asyncio
import threading
from queue import SimpleQueue

import pytest

from bunqueue_py import Deduplication, Worker
from bunqueue_py.testing import Harness, hang
from tests.support.clocks import short_timeout
from tests.support.waiting import TIMEOUT


def test_the_listener_hears_each_timeout_and_whether_a_retry_follows():
    with Harness(raise_errors=False) as h:
        mail, heard = h.queue("mail"), []
        mail.add("letter", timeout=5, attempts=2)
        worker = h.worker(mail, lambda job: hang(), concurrency=2)
        worker.on("failed", lambda job, error, will_retry: heard.append((repr(error), will_retry)))
        h.advance(minutes=2)
    error = "TimeoutError('ran longer than its timeout of 5 s')"
    assert heard == [(error, True), (error, False)]


def test_the_timeout_of_a_replaced_job_promises_no_retry():
    with Harness(raise_errors=False) as h:
        mail, heard = h.queue("mail"), []
        key = Deduplication("k", mode="replace")
        mail.add("old", timeout=5, deduplication=key)
        worker = h.worker(mail, lambda job: hang())
        worker.on("failed", lambda job, error, will_retry: heard.append(will_retry))
        h.advance(seconds=1)
        mail.add("new", deduplication=key)
        h.advance(seconds=10)
    assert heard == [False]


@pytest.mark.threads
@pytest.mark.parametrize("kind", ["thread", "coroutine"])
def test_a_timeout_is_heard_once_without_waiting_for_the_handler(queue, standing_clock, kind):
    has_begun, may_return, heard = threading.Event(), threading.Event(), SimpleQueue()

    def wait(job):
        has_begun.set()
        may_return.wait(2 * TIMEOUT)

    async def sleep(job):
        has_begun.set()
        await asyncio.sleep(2 * TIMEOUT)

    worker = Worker(queue, sleep if kind == "coroutine" else wait)
    worker.on("failed", lambda job, error, will_retry: heard.put((type(error), will_retry)))
    with worker:
        queue.add("letter", timeout=short_timeout(queue.manager), attempts=1)
        assert has_begun.wait(TIMEOUT)
        standing_clock.resume()
        assert heard.get(timeout=TIMEOUT) == (TimeoutError, False)
        may_return.set()
    assert heard.empty()
