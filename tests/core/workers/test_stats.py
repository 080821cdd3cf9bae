"""What the manager reports about each kind of worker."""

from __future__ import annotations

import asyncio
import threading
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    BatchOptions,
    FlowNode,
    FlowProducer,
    Job,
    ManagerConfig,
    Queue,
    QueueEvents,
    QueueManager,
    WaitForChildren,
    Worker,
)
from tests.support.clocks import StandingClock
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


@pytest.fixture
def config():
    return ManagerConfig(shards=1, listener_backlog_alarm=20)


@pytest.fixture(params=["memory", pytest.param("sqlite", marks=pytest.mark.slow)])
def storage(request, path):
    return None if request.param == "memory" else path


def figures(manager: QueueManager) -> tuple[int, int, int]:
    (info,) = manager.workers.list()
    return info.active, info.processed, info.failed


def test_a_worker_with_coroutines_is_listed_with_its_running_jobs(
    manager: QueueManager, queue: Queue
) -> None:
    gate = threading.Event()

    async def handler(job: Job) -> None:
        while not gate.is_set():
            await asyncio.sleep(0.001)
        if job.data == "bad":
            raise ValueError

    jobs = [queue.add("n", data, attempts=1) for data in ("well", "bad", "well")]
    with Worker(queue, handler, concurrency=5, name="ada"):
        until(lambda: figures(manager) == (3, 0, 0), "all three are under way")
        (info,) = manager.workers.list()
        assert (info.name, info.concurrency, info.stale) == ("ada", 5, False)
        gate.set()
        queue.wait_until_empty(timeout=TIMEOUT)
        until(lambda: figures(manager) == (0, 2, 1), "the outcomes are counted")
    assert manager.workers.list() == []
    assert [job.refresh().state for job in jobs] == ["completed", "failed", "completed"]


@pytest.mark.parametrize("kind", ["thread", "async"])
def test_a_worker_of_batches_counts_each_job_that_it_holds(
    manager: QueueManager, queue: Queue, kind: str
) -> None:
    gate = threading.Event()

    def plain(jobs: list[Job]) -> list[Any]:
        assert gate.wait(TIMEOUT)
        return [ValueError(job.data) if job.data == 2 else None for job in jobs]

    async def coroutine(jobs: list[Job]) -> list[Any]:
        while not gate.is_set():
            await asyncio.sleep(0.001)
        return plain(jobs)

    for n in range(3):
        queue.add("n", n, attempts=1)
    handler: Any = plain if kind == "thread" else coroutine
    with Worker(queue, handler, batch=BatchOptions(3)):
        until(lambda: figures(manager) == (3, 0, 0), "the batch is under way")
        gate.set()
        queue.wait_until_empty(timeout=TIMEOUT)
        until(lambda: figures(manager) == (0, 2, 1), "the outcomes are counted")


async def sleeps(job: Job) -> None:
    await asyncio.sleep(TIMEOUT)


@pytest.mark.parametrize(
    ("handler", "options"),
    [
        (lambda job: job.cancelled.wait(TIMEOUT), {}),
        (lambda jobs: jobs[0].cancelled.wait(TIMEOUT), {"batch": BatchOptions(2)}),
        (sleeps, {}),
        pytest.param(sleeps, {"executor": "process"}, marks=pytest.mark.slow),
    ],
)
def test_a_worker_counts_timeouts(
    manager: QueueManager, queue: Queue, handler: Any, options: Any
) -> None:
    with Worker(queue, handler, **options):
        queue.add("n", attempts=2, backoff=Backoff.fixed(0.01), timeout=0.05)
        queue.wait_until_empty(timeout=TIMEOUT)
        until(lambda: figures(manager) == (0, 0, 2), "both have ended")


@pytest.mark.parametrize("kind", ["coroutine", "plain among coroutines"])
def test_a_handler_that_ignores_its_timeout_is_listed_as_overdue(
    manager: QueueManager, queue: Queue, kind: str, standing_clock: StandingClock
) -> None:
    begun, gate = threading.Event(), threading.Event()

    async def stubborn(job: Job) -> None:
        begun.set()
        while not gate.is_set():
            try:
                await asyncio.sleep(0.001)
            except asyncio.CancelledError:
                continue

    def plain(job: Job) -> None:
        begun.set()
        assert gate.wait(TIMEOUT)

    handler: Any = stubborn if kind == "coroutine" else {"n": plain, "*": stubborn}
    with Worker(queue, handler, name="ada"):
        job = queue.add("n", timeout=0.01, attempts=1)
        assert begun.wait(TIMEOUT)
        standing_clock.advance(seconds=0.02)
        until(lambda: manager.health().overdue, "its time is up, and it runs on")
        (late,) = manager.health().overdue
        assert (late.job_id, late.worker, late.timeout) == (job.id, "ada", 0.01)
        until(lambda: figures(manager)[0] == 0, "its worker does not hold the job any more")
        gate.set()
        until(lambda: not manager.health().overdue, "it has returned")
    assert job.refresh().failed_reason == "timeout"


def test_a_coroutine_writes_into_the_log_of_its_job(queue: Queue) -> None:
    async def handler(job: Job) -> None:
        job.log("first", "warning")
        await asyncio.sleep(0)
        job.update_progress(40, "half")
        job.log("second")

    with Worker(queue, handler):
        job = queue.add("n")
        job.result(timeout=TIMEOUT)
    assert [(e.level, e.text) for e in job.logs().entries] == [
        ("warning", "first"),
        ("info", "second"),
    ]
    assert (job.refresh().progress, job.progress_message) == (40, "half")


def test_a_coroutine_can_read_its_parent_and_children_and_wait_for_a_new_child(
    manager: QueueManager, queue: Queue
) -> None:
    async def handler(job: Job) -> Any:
        if job.name != "parent":
            return [job.name, job.parent_id is not None]
        values = job.children_values()
        if len(values) < 2:
            job.add_child(FlowNode("q", "late"))
            raise WaitForChildren
        return list(values.values())

    with Worker(queue, handler, concurrency=2):
        node = FlowNode("q", "parent", children=[FlowNode("q", "early")], attempts=1)
        parent = FlowProducer(manager).add(node).job
        assert parent.result(timeout=TIMEOUT) == [["early", True], ["late", True]]
    assert parent.refresh().attempts_made == 0


# -- QueueEvents, as the manager sees them -------------------------------------------------------


def test_stats_list_iterators_and_callbacks_as_listeners(
    manager: QueueManager, queue: Queue, monkeypatch: pytest.MonkeyPatch, caplog: Any
) -> None:
    monkeypatch.setattr("bunqueue_py.core.api.queue_events.BUFFER_SIZE", 25)
    gate, began = threading.Event(), threading.Event()

    def slow(event: object) -> None:
        began.set()
        assert gate.wait(TIMEOUT)

    with QueueEvents(queue) as events:
        reader = iter(events)
        events.on("pushed", slow)
        queue.add("n")
        assert began.wait(TIMEOUT)
        for _ in range(29):
            queue.add("n")
        stats = manager.stats().listeners
        # The callback is handling one event, which is not in its backlog.
        assert (stats.count, stats.backlog, stats.lost) == (2, 25 + 29, 5)
        problems = [text for text in manager.health().problems if "events behind" in text]
        assert any("iterator" in text and "25 events behind" in text for text in problems)
        assert any("events of q" in text and "29 events behind" in text for text in problems)
        until(lambda: "event iterator has lost" in caplog.text, "what it lost is logged")
        assert events.lost == 5
        assert next(reader).sequence == 6
        gate.set()
    assert manager.stats().listeners.count == 0
