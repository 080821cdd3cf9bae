"""`wait_until_empty` without a timeout warns if nothing takes the queue's jobs."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

from bunqueue_py import StorageError, Worker
from bunqueue_py.client.diagnostics import unserved_queue
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


@pytest.fixture(params=["sync", "async"])
def waiting(request, queue, monkeypatch):
    """Waits on another thread, calls `meanwhile` after each look at the queue, and enters the block
    after the last look. The queue is drained after the block."""
    monkeypatch.setattr(unserved_queue, "FIRST_LOOK_MS", 1)
    monkeypatch.setattr(unserved_queue, "WARN_AFTER_MS", 2)
    look = unserved_queue.UnservedQueue._look

    def wait():
        if request.param == "sync":
            queue.wait_until_empty()
        else:
            asyncio.run(queue.aio.wait_until_empty())

    @contextmanager
    def waiting(meanwhile=lambda: None):
        is_over = []

        def look_and_go_on(check):
            try:
                look(check)
                meanwhile()
            finally:
                is_over.append(check.is_over)

        monkeypatch.setattr(unserved_queue.UnservedQueue, "_look", look_and_go_on)
        with ThreadPoolExecutor(1) as pool:
            call = pool.submit(wait)
            try:
                until(lambda: any(is_over), "the last look")
                assert not call.done()
                yield
            finally:
                queue.drain(delayed=True)
            call.result(TIMEOUT)

    return waiting


def warnings_of(caplog):
    return [text for text in caplog.messages if "wait_until_empty()" in text]


def test_a_worker_that_was_not_started_causes_one_warning(queue, waiting, caplog):
    worker = Worker(queue, id)
    queue.add("earlier")
    queue.manager.ack(queue.manager.pull(queue))
    for _ in range(2):
        queue.add("now")
        queue.add("later", delay=3600)
        with waiting():
            (warning,) = warnings_of(caplog)
    assert "no worker runs for queue 'q'" in warning
    worker.close()


def test_a_delayed_job_causes_the_warning_once_it_is_ready(queue, waiting, caplog):
    queue.add("later", delay=3600)
    with waiting(queue.promote_all):
        assert len(warnings_of(caplog)) == 1


@pytest.mark.parametrize(("ending", "lifo"), [("ack", False), ("ack", True), ("fail", False)])
def test_a_loop_that_pulls_causes_no_warning(queue, waiting, ending, lifo, caplog):
    for _ in range(5):
        queue.add("row", lifo=lifo, remove_on_complete=True)
    end = getattr(queue.manager, ending)
    with waiting(lambda: end(queue.manager.pull(queue), "text")):
        assert warnings_of(caplog) == []


def test_a_pulled_job_that_takes_long_causes_no_warning(queue, waiting, caplog):
    queue.add_bulk([("row", 1), ("row", 2)])
    job = queue.manager.pull(queue)
    with waiting():
        queue.manager.ack(job)
    assert warnings_of(caplog) == []


def test_a_limit_that_holds_back_a_loop_causes_no_warning(queue, waiting, caplog):
    queue.limits.set_rate_limit(1, per=3600)
    queue.add_bulk([("row", 1), ("row", 2)])
    queue.manager.ack(queue.manager.pull(queue))
    with waiting():
        assert warnings_of(caplog) == []


def test_an_error_of_the_check_does_not_end_the_wait(queue, waiting, caplog, monkeypatch):
    def refuse():
        raise StorageError("the storage is unavailable")

    queue.add("row")
    with monkeypatch.context() as patch:
        patch.setattr(queue.manager.backend, "worker_infos", refuse)
        with waiting():
            assert warnings_of(caplog) == []
