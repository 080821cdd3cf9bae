"""A manager that takes a file over keeps its engine, and its workers and listeners continue."""

import asyncio
import threading
from collections.abc import Callable
from typing import Any
from unittest.mock import Mock

import pytest

from bunqueue_py import BatchOptions, Job, Queue, QueueEvents, QueueManager, StorageError, Worker
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


@pytest.fixture
def owner_and_heir(tmp_path):
    path = tmp_path / "jobs.db"
    with QueueManager(path, share=True) as owner, QueueManager(path, share=True) as heir:
        yield owner, heir


def take_over(owner: QueueManager, heir: QueueManager) -> None:
    old = heir.backend
    owner.close()
    until(lambda: heir._sharing._owned, "the heir owns the file")
    assert heir.backend is old


def double(job: Job) -> int:
    return 2 * int(job.data)


async def double_later(job: Job) -> int:
    await asyncio.sleep(0)
    return 2 * int(job.data)


def double_all(jobs: list[Job]) -> list[int]:
    return [2 * int(job.data) for job in jobs]


async def double_all_later(jobs: list[Job]) -> list[int]:
    return double_all(jobs)


KINDS: dict[str, tuple[Callable[..., Any], dict[str, Any]]] = {
    "threads": (double, {"concurrency": 3}),
    "coroutines": (double_later, {"concurrency": 3}),
    "batches": (double_all, {"batch": BatchOptions(3)}),
    "batches of a coroutine": (double_all_later, {"batch": BatchOptions(3)}),
}


@pytest.mark.parametrize("kind", KINDS)
def test_a_worker_continues(owner_and_heir, kind: str) -> None:
    owner, manager = owner_and_heir
    queue = Queue("q", manager)
    handler, options = KINDS[kind]
    with Worker(queue, handler, name="ada", group_concurrency=2, **options) as worker:
        assert queue.add("before", 1).result(timeout=TIMEOUT) == 2
        take_over(owner, manager)
        assert queue.add("after", 2).result(timeout=TIMEOUT) == 4
        assert [info.name for info in manager.workers.list()] == ["ada"]
        assert worker.close(timeout=TIMEOUT)
    assert manager.workers.list() == []


@pytest.mark.slow
def test_a_worker_with_processes_continues(owner_and_heir) -> None:
    owner, manager = owner_and_heir
    queue = Queue("q", manager)
    with Worker(queue, double, executor="process"):
        # a process takes its time to start
        assert queue.add("before", 1).result(timeout=60) == 2
        take_over(owner, manager)
        assert queue.add("after", 3).result(timeout=60) == 6


def test_running_and_prefetched_jobs_run_once(owner_and_heir) -> None:
    owner, manager = owner_and_heir
    queue = Queue("q", manager)
    began, go, ran = threading.Event(), threading.Event(), []

    def handler(job: Job) -> None:
        if job.name == "long":
            began.set()
            assert go.wait(TIMEOUT)
        ran.append(job.data)

    queue.add_bulk([("long", 0), *[("short", i) for i in range(1, 6)]])
    with Worker(queue, handler, prefetch=6):
        assert began.wait(TIMEOUT)
        take_over(owner, manager)
        go.set()
        queue.wait_until_empty(TIMEOUT)
    assert ran == [0, 1, 2, 3, 4, 5]


def test_a_paused_worker_stays_paused(owner_and_heir) -> None:
    owner, manager = owner_and_heir
    queue = Queue("q", manager)
    with Worker(queue, double) as worker:
        worker.pause()
        take_over(owner, manager)
        job = queue.add("after", 4)
        assert worker.is_paused
        assert queue.counts().waiting == 1
        worker.resume()
        assert job.result(timeout=TIMEOUT) == 8


def test_listeners_of_a_worker_get_events_of_the_new_owner(owner_and_heir) -> None:
    owner, manager = owner_and_heir
    queue, drained, done = Queue("q", manager), threading.Event(), list[Any]()
    worker = Worker(queue, double)
    worker.on("completed", lambda job, result: done.append(result))
    worker.on("drained", drained.set)
    with worker:
        take_over(owner, manager)
        queue.add("after", 5)
        assert drained.wait(TIMEOUT)
        until(lambda: done == [10], "it tells of the job")


def test_queues_jobs_and_metrics_continue(owner_and_heir) -> None:
    owner, manager = owner_and_heir
    queue = Queue("q", manager)
    job = queue.add("before")
    take_over(owner, manager)
    assert job.refresh().state == "waiting"
    assert queue.counts().waiting == manager.stats().counts.waiting == 1
    assert 'bunqueue_jobs{queue="q",state="waiting"} 1' in manager.metrics.render_prometheus()
    assert manager.health().ok


def test_listeners_of_the_manager_get_events_of_the_new_owner(owner_and_heir) -> None:
    owner, manager = owner_and_heir
    queue = Queue("q", manager)
    of_queue, of_manager = list[str](), list[str]()
    unsubscribe = manager.events.subscribe(
        lambda event: of_manager.append(event.type), "q", "pushed"
    )
    with QueueEvents(queue) as events:
        events.on("pushed", lambda event: of_queue.append(event.type))
        reader = iter(events)
        take_over(owner, manager)
        queue.add("after")
        assert [next(reader).type for _ in range(2)] == ["queue_created", "pushed"]
        until(lambda: of_queue == of_manager == ["pushed"], "each hears of it once")
        unsubscribe()
        queue.add("another")
        next(reader)
        until(lambda: len(of_queue) == 2, "the queue's own listener goes on")
    assert of_manager == ["pushed"]


@pytest.mark.parametrize("begins", ["before", "after"])
def test_an_async_iterator_outlasts_a_takeover_and_ends_at_the_close(owner_and_heir, begins):
    owner, manager = owner_and_heir
    queue = Queue("q", manager)
    events = QueueEvents(queue)

    async def until_pushed(reader):
        async for event in reader:
            if event.type == "pushed":
                return "pushed"
        return "ended"

    async def main():
        reader = aiter(events) if begins == "before" else None
        take_over(owner, manager)
        reader = reader or aiter(events)
        for act, expected in [(lambda: queue.add("after"), "pushed"), (manager.close, "ended")]:
            reading = asyncio.create_task(until_pushed(reader))
            await asyncio.sleep(0)  # The reader must be waiting, so that it needs to be woken.
            act()
            assert await asyncio.wait_for(reading, TIMEOUT) == expected

    asyncio.run(main())


def test_a_subscription_that_has_raised_does_not_begin_at_a_takeover(owner_and_heir, monkeypatch):
    owner, manager = owner_and_heir
    with monkeypatch.context() as patch, pytest.raises(StorageError):
        patch.setattr(manager.backend.calls, "repeatable", Mock(side_effect=StorageError("frozen")))
        manager.events.subscribe(print)
    take_over(owner, manager)
    manager.push("q")
    assert manager.stats().listeners.backlog == 0
