"""How long `run`, `serve` and `async with` wait for a worker's listeners."""

import asyncio
import threading
import time
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest

from bunqueue_py import QueueManager, Worker
from bunqueue_py.core.workers import supervisor
from tests.support.waiting import TIMEOUT


async def handle(job):
    pass


async def enter_and_leave(*workers):
    async with AsyncExitStack() as stack:
        for worker in workers:
            await stack.enter_async_context(worker)


@pytest.mark.parametrize(
    "run",
    [Worker.run, lambda w: asyncio.run(w.serve()), lambda w: asyncio.run(enter_and_leave(w))],
    ids=["run", "serve", "async with"],
)
def test_a_busy_listener_gets_more_than_the_minimum(run, monkeypatch):
    async def close(job):
        worker.close()

    monkeypatch.setattr(supervisor, "LISTENERS_S", 0)
    monkeypatch.setattr(supervisor, "LISTENERS_UNTIL_MS", TIMEOUT * 1000)
    heard = []
    with QueueManager() as manager:
        worker = Worker("mail", close, manager=manager)
        worker.on("closed", lambda: heard.append(time.sleep(0.05)))
        manager.push("mail")
        run(worker)
        assert heard


@pytest.fixture
def blocked(monkeypatch):
    """`blocked.worker()` makes a worker whose listener is blocked. A wait for that listener only
    advances the clock, and adds its seconds to `blocked.waits`."""
    release = threading.Event()
    mailboxes = []

    def wait(seconds):
        blocked.waits.append(seconds)
        blocked.now += int(seconds * 1000)

    def new_worker(**options):
        worker = Worker("mail", handle, manager=manager, **options)
        worker.on("ready", lambda: release.wait(TIMEOUT))
        worker._listeners.close = wait
        mailboxes.append(worker._listeners.mailbox)
        return worker

    with QueueManager() as manager, monkeypatch.context() as patch:
        clock = manager.backend.clock
        blocked = SimpleNamespace(worker=new_worker, waits=[], now=clock.timeline_ms())
        patch.setattr(clock, "timeline_ms", lambda: blocked.now)
        yield blocked
        release.set()
    for mailbox in mailboxes:
        mailbox.close(TIMEOUT)


@pytest.mark.parametrize(("close_timeout", "seconds"), [(None, 6), (30, 6), (3, 3), (0.5, 1)])
def test_the_wait_keeps_to_the_close_timeout(blocked, close_timeout, seconds):
    asyncio.run(enter_and_leave(blocked.worker(close_timeout=close_timeout)))
    assert blocked.waits == [seconds]


def test_the_wait_keeps_to_the_timeout_of_an_explicit_close(blocked):
    async def main():
        async with blocked.worker() as worker:
            worker.close(2)

    asyncio.run(main())
    assert blocked.waits == [2]


def test_nested_workers_share_the_limit(blocked):
    asyncio.run(enter_and_leave(*(blocked.worker() for _ in range(5))))
    assert blocked.waits == [2, 1, 1, 1, 1]


def test_workers_that_close_together_share_the_limit_and_the_minimum(blocked):
    workers = [blocked.worker() for _ in range(3)]
    for worker in workers:
        worker.close()
    supervisor.close_listeners(workers, blocked.now)
    assert blocked.waits == [6, 0, 0]


def test_a_worker_that_starts_after_a_close_gets_the_whole_time(blocked):
    for _ in range(2):
        asyncio.run(enter_and_leave(blocked.worker()))
    assert blocked.waits == [6, 6]


def test_a_worker_that_closes_much_later_gets_the_whole_time(blocked):
    async def main():
        async with blocked.worker():
            await enter_and_leave(blocked.worker())
            blocked.now += 7_000

    asyncio.run(main())
    assert blocked.waits == [5, 6]
