"""A close that finds another thread in the middle of ending the worker."""

import asyncio
import logging
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from bunqueue_py import QueueManager, Worker
from bunqueue_py.core.workers import run_logs, supervisor
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT


async def handle(job):
    pass


@pytest.fixture
def ending(monkeypatch):
    """The thread that ends a worker stops just before the event `closed`. It sets `has_stopped`
    there, and goes on shortly after a call of `go_on_soon`."""
    has_stopped, may_go_on = threading.Event(), threading.Event()

    def emit(worker, event, *values):
        if event == "closed":
            has_stopped.set()
            may_go_on.wait(TIMEOUT)
        at_once(worker, event, *values)

    at_once = Worker._emit
    monkeypatch.setattr(Worker, "_emit", emit)
    monkeypatch.setattr(supervisor, "LISTENERS_S", TIMEOUT)
    timer = threading.Timer(0.05, may_go_on.set)
    return SimpleNamespace(has_stopped=has_stopped, go_on_soon=timer.start)


@pytest.fixture
def manager():
    with QueueManager() as manager:
        yield manager


@pytest.mark.parametrize("after_forced_close", [False, True])
def test_a_close_returns_once_the_worker_is_gone(manager, ending, after_forced_close):
    worker = Worker("mail", handle, manager=manager)
    is_ready, heard = threading.Event(), []
    worker.on("ready", is_ready.set)
    worker.on("closed", lambda: heard.append("closed"))

    with ThreadPoolExecutor() as threads:
        threads.submit(asyncio.run, worker.serve())
        assert is_ready.wait(TIMEOUT)
        threads.submit(worker.close)
        assert ending.has_stopped.wait(TIMEOUT)
        if after_forced_close:
            worker.close(force=True)
            assert manager.workers.list(), "a forced close does not wait"
        ending.go_on_soon()
        assert worker.close()
        assert heard == ["closed"]
        assert not manager.workers.list()


@pytest.mark.parametrize("listens", [False, True])
def test_a_block_is_left_once_the_worker_is_gone(manager, ending, listens):
    worker = Worker("mail", handle, manager=manager)
    heard = []
    if listens:
        worker.on("closed", lambda: heard.append("closed"))

    def end_on_other_thread():
        threads.submit(worker._finish)
        assert ending.has_stopped.wait(TIMEOUT)
        ending.go_on_soon()

    # Let another thread win the race with the event loop, as the thread of a close can.
    worker._executor._on_ended = end_on_other_thread

    async def main():
        async with worker:
            pass
        assert heard == (["closed"] if listens else [])
        assert not manager.workers.list()

    with ThreadPoolExecutor() as threads:
        asyncio.run(main())


@pytest.mark.parametrize(
    ("logger", "text"), [("bunqueue_py.worker", "is closed"), ("bunqueue_py.runs", "completed: ")]
)
def test_a_close_does_not_wait_for_the_last_log_lines(manager, caplog, monkeypatch, logger, text):
    """A signal handler that closes the worker may have interrupted a log handler."""
    worker = Worker("mail", handle, manager=manager, close_timeout=None)
    has_run, is_logging, has_closed = (threading.Event() for _ in range(3))
    in_time = []
    worker.on("completed", lambda job, result: has_run.set())
    manager.push("mail")

    def block(record):
        if text in record.msg:
            is_logging.set()
            in_time.append(has_closed.wait(TIMEOUT))

    # Leave the job to the summary at the close.
    monkeypatch.setattr(run_logs, "LINES_IN_PERIOD", 0)
    monkeypatch.setattr(run_logs, "SUMMARY_PERIOD_MS", TIMEOUT * 2000)
    caplog.set_level(logging.INFO, logger)
    monkeypatch.setattr(logging.getLogger(logger), "filters", [block])
    with ThreadPoolExecutor() as threads:
        threads.submit(asyncio.run, worker.serve())
        assert has_run.wait(TIMEOUT)
        threads.submit(worker.close)
        assert is_logging.wait(TIMEOUT)
        worker.close()
        has_closed.set()
    assert in_time == [True]


@pytest.mark.parametrize("closes_manager", [False, True])
def test_a_listener_of_closed_may_close_again_under_the_harness(closes_manager):
    with Harness() as harness:
        worker = harness.worker("mail", handle, close_timeout=None)
        closed = harness.manager if closes_manager else worker
        returned = []
        worker.on("closed", lambda: returned.append(closed.close()))
        worker.close()
        assert len(returned) == 1


def test_the_last_log_line_comes_before_the_event(caplog):
    """A listener of `closed` may end or replace the process."""
    caplog.set_level(logging.INFO, "bunqueue_py.worker")
    with Harness() as harness:
        worker = harness.worker("mail", handle)
        logged = []
        worker.on("closed", lambda: logged.append(caplog.text))
        worker.close()
    assert logged[0].count("is closed") == caplog.text.count("is closed") == 1
