"""A manager can change its engine: queues, workers and listeners continue with the new one."""

import asyncio
import threading
from collections.abc import Callable
from typing import Any

import pytest

from bunqueue_py import (
    BatchOptions,
    Job,
    JobNotFoundError,
    Queue,
    QueueEvents,
    QueueManager,
    Worker,
)
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


def change_engine(manager: QueueManager) -> None:
    """Gives the manager an engine that has no jobs yet, and ends the one that it had."""
    old = manager.backend
    manager._switch_engine(QueueManager().backend)
    old.close(None)  # type: ignore[attr-defined]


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
def test_a_worker_continues_with_the_new_engine(manager: QueueManager, kind: str) -> None:
    queue = Queue("q", manager)
    handler, options = KINDS[kind]
    with Worker(queue, handler, name="ada", group_concurrency=2, **options) as worker:
        assert queue.add("before", 1).result(timeout=TIMEOUT) == 2
        for n in range(3):
            change_engine(manager)
            assert queue.add("after", n).result(timeout=TIMEOUT) == 2 * n
            assert [info.name for info in manager.workers.list()] == ["ada"]
        assert worker.close(timeout=TIMEOUT)
    assert manager.workers.list() == []


@pytest.mark.slow
def test_a_worker_with_processes_continues_with_the_new_engine(manager: QueueManager) -> None:
    queue = Queue("q", manager)
    with Worker(queue, double, executor="process"):
        # a process takes its time to start
        assert queue.add("before", 1).result(timeout=60) == 2
        change_engine(manager)
        assert queue.add("after", 3).result(timeout=60) == 6


def test_a_running_handler_can_end_after_the_change(
    manager: QueueManager,
) -> None:
    queue = Queue("q", manager)
    began, go, ran = threading.Event(), threading.Event(), []

    def handler(job: Job) -> None:
        if job.name == "long":
            began.set()
            assert go.wait(TIMEOUT)
        ran.append(job.name)

    queue.add_bulk([("long", 0), *[("never begun", i) for i in range(5)]])
    with Worker(queue, handler, prefetch=6):
        assert began.wait(TIMEOUT)
        change_engine(manager)
        after = queue.add("after")
        go.set()
        after.result(timeout=TIMEOUT)
    assert ran == ["long", "after"]


def test_a_paused_worker_stays_paused_after_the_change(manager: QueueManager) -> None:
    queue = Queue("q", manager)
    with Worker(queue, double) as worker:
        worker.pause()
        change_engine(manager)
        job = queue.add("after", 4)
        assert worker.is_paused
        assert queue.counts().waiting == 1
        worker.resume()
        assert job.result(timeout=TIMEOUT) == 8


def test_listeners_of_a_worker_get_events_of_the_new_engine(manager: QueueManager) -> None:
    queue, drained, done = Queue("q", manager), threading.Event(), list[Any]()
    worker = Worker(queue, double)
    worker.on("completed", lambda job, result: done.append(result))
    worker.on("drained", drained.set)
    with worker:
        change_engine(manager)
        queue.add("after", 5)
        assert drained.wait(TIMEOUT)
        until(lambda: done == [10], "it tells of the job")


def test_queues_and_jobs_use_the_new_engine(manager: QueueManager) -> None:
    queue = Queue("q", manager)
    job = queue.add("before")
    change_engine(manager)
    assert queue.counts().waiting == 0
    with pytest.raises(JobNotFoundError):
        job.refresh()
    queue.add("after")
    assert queue.counts().waiting == 1
    assert manager.stats().counts.waiting == 1
    assert 'bunqueue_jobs{queue="q",state="waiting"} 1' in manager.metrics.render_prometheus()
    assert manager.health().ok


def test_listeners_of_the_manager_get_events_of_the_new_engine(manager: QueueManager) -> None:
    queue = Queue("q", manager)
    of_queue, of_manager = list[str](), list[str]()
    unsubscribe = manager.events.subscribe(
        lambda event: of_manager.append(event.type), "q", "pushed"
    )
    with QueueEvents(queue) as events:
        events.on("pushed", lambda event: of_queue.append(event.type))
        reader = iter(events)
        change_engine(manager)
        queue.add("after")
        assert [next(reader).type for _ in range(2)] == ["queue_created", "pushed"]
        until(lambda: of_queue == of_manager == ["pushed"], "each hears of it once")
        unsubscribe()
        queue.add("another")
        next(reader)
        until(lambda: len(of_queue) == 2, "the queue's own listener goes on")
    assert of_manager == ["pushed"]
