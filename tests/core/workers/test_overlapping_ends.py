"""A close that finds another thread in the middle of ending the worker."""

import asyncio
import logging
import threading
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import pytest

from bunqueue_py import QueueManager, Worker
from bunqueue_py.core.workers import supervisor
from tests.support.waiting import TIMEOUT


async def handle(job):
    pass


@pytest.fixture
def ending(caplog, monkeypatch):
    """The thread that ends a worker stops at its last log line, which comes before the event
    `closed`. It sets `has_stopped` there, and waits for `may_go_on`."""
    ending = SimpleNamespace(has_stopped=threading.Event(), may_go_on=threading.Event())
    ending.go_on_soon = threading.Timer(0.05, ending.may_go_on.set).start

    def stop(record):
        if "is closed" in record.msg:
            ending.has_stopped.set()
            ending.may_go_on.wait(TIMEOUT)
        return True

    caplog.set_level(logging.INFO, "bunqueue_py.worker")
    monkeypatch.setattr(logging.getLogger("bunqueue_py.worker"), "filters", [stop])
    monkeypatch.setattr(supervisor, "LISTENERS_S", TIMEOUT)
    return ending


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
