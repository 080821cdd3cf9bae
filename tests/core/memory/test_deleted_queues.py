"""The clean-up may delete an unused queue while an operation waits for the shard's lock. Here it
does so before every acquisition of that lock, and no operation may lose anything."""

from __future__ import annotations

import asyncio
import sqlite3
import threading
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import FlowNode, FlowProducer, JobSpec, ManagerConfig, Queue, QueueManager
from bunqueue_py.core.engine.waiters import LoopWaiter
from bunqueue_py.core.memory.ops.cleanup import delete_unused_queue
from bunqueue_py.core.memory.ops.queues import ensure_queue
from bunqueue_py.core.memory.ops.schedule import fire_due
from bunqueue_py.core.util.locks import CheckingLock, LockOrderError
from bunqueue_py.testing import VirtualClock
from tests.support.checks import check, pass_time
from tests.support.internals import memory_engine


class Deleter:
    """Deletes all unused queues whenever this thread is about to take the lock of the manager's
    only shard. `deleted` counts them."""

    def __init__(self, manager: QueueManager, monkeypatch: pytest.MonkeyPatch) -> None:
        self.state = memory_engine(manager).state
        self.shard = self.state.shards.shards[0]
        self.deleted = 0
        self.is_deleting = False
        thread = threading.current_thread()

        def enter(lock: CheckingLock) -> bool:
            is_ours = lock is self.shard.lock and threading.current_thread() is thread
            if is_ours and not self.is_deleting:
                self.delete()
            return lock.acquire()

        monkeypatch.setattr(CheckingLock, "__enter__", enter)

    def delete(self) -> None:
        self.is_deleting = True
        for name in list(self.shard.queues):
            gone, _ = delete_unused_queue(self.state, self.shard, name, after=0)
            self.deleted += gone
        self.is_deleting = False


@pytest.fixture(params=["memory", "file"])
def manager(
    request: pytest.FixtureRequest, tmp_path: Path, clock: VirtualClock
) -> Iterator[QueueManager]:
    path = tmp_path / "jobs.db" if request.param == "file" else None
    config = ManagerConfig(shards=1)
    with QueueManager(path, clock=clock, background=False, config=config) as manager:
        yield manager
        check(manager)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    """A queue that exists and is unused."""
    queue = Queue("q", manager)
    queue.add("n").remove()
    return queue


@pytest.fixture
def deleter(manager: QueueManager, queue: Queue, monkeypatch: pytest.MonkeyPatch) -> Deleter:
    return Deleter(manager, monkeypatch)


def has_a_job(queue: Queue) -> bool:
    return queue.manager.pull("q") is not None


def has_a_group_bound(queue: Queue) -> bool:
    queue.add_bulk([JobSpec("n", group="g"), JobSpec("n", group="g")])
    return len(queue.manager.pull_batch("q", 2)) == 1


# Each operation that adds something to a queue, and a function that finds what it has added.
OPERATIONS: dict[str, tuple[Callable[[Any], object], Callable[[Any], object]]] = {
    "add": (lambda q: q.add("n"), has_a_job),
    "add with options": (lambda q: q.add("n", custom_id="c", group="g"), has_a_job),
    "add_bulk": (lambda q: q.add_bulk([JobSpec("n")]), has_a_job),
    "flow": (
        lambda q: FlowProducer(q.manager).add(
            FlowNode("other", "n", children=[FlowNode("q", "n")])
        ),
        has_a_job,
    ),
    "pause": (lambda q: q.pause(), lambda q: q.is_paused),
    "limit": (lambda q: q.limits.set_concurrency(7), lambda q: q.limits.status().concurrency == 7),
    "group": (lambda q: q.groups["g"].pause(), lambda q: q.groups["g"].is_paused),
    "group bound of a worker": (
        lambda q: q._engine.set_worker_group_concurrency("q", "worker", 1),
        has_a_group_bound,
    ),
    "stalls": (
        lambda q: q.stalls.configure(max_stalls=7),
        lambda q: q.stalls.config.max_stalls == 7,
    ),
    "dead letters": (
        lambda q: q.dlq.configure(max_entries=7),
        lambda q: q.dlq.config.max_entries == 7,
    ),
    "scheduler": (
        lambda q: q.schedulers.upsert("s", every=60),
        lambda q: q.schedulers.run_now("s") and has_a_job(q),
    ),
}


@pytest.mark.parametrize("name", OPERATIONS)
def test_what_an_operation_adds_is_not_lost(queue: Queue, deleter: Deleter, name: str) -> None:
    operation, is_there = OPERATIONS[name]
    operation(queue)
    assert deleter.deleted
    deleter.delete()
    assert "q" in queue.manager.queues()
    assert is_there(queue)


@pytest.mark.parametrize("as_flow", [False, True])
@pytest.mark.parametrize("manager", ["file"], indirect=True)
def test_a_job_from_an_outbox_is_not_lost(
    manager: QueueManager, queue: Queue, deleter: Deleter, tmp_path: Path, as_flow: bool
) -> None:
    with closing(sqlite3.connect(tmp_path / "application.db")) as connection:
        with connection, manager.joining(connection):
            if as_flow:
                FlowProducer(manager).add(FlowNode("q", "n"))
            else:
                queue.add("n")
        manager.flush()
    assert deleter.deleted
    assert has_a_job(queue)


def test_a_pull_takes_a_job_from_the_queue_that_has_replaced_the_deleted_one(
    manager: QueueManager, queue: Queue, deleter: Deleter, monkeypatch: pytest.MonkeyPatch
) -> None:
    delete = deleter.delete

    def delete_and_add() -> None:
        monkeypatch.setattr(deleter, "delete", delete)
        delete()
        queue.add("n", "new")

    monkeypatch.setattr(deleter, "delete", delete_and_add)
    assert manager.pull("q").data == "new"


def test_a_pull_that_was_woken_in_vain_gets_the_next_job(
    manager: QueueManager, queue: Queue, deleter: Deleter, monkeypatch: pytest.MonkeyPatch
) -> None:
    while_asleep = [lambda: queue.add("n").remove(), lambda: queue.add("n", "second")]
    wait = VirtualClock.wait

    def act_and_wait(clock: VirtualClock, lock: Any, timeout_ms: int | None) -> bool:
        while_asleep.pop(0)()
        return wait(clock, lock, timeout_ms)

    monkeypatch.setattr(VirtualClock, "wait", act_and_wait)
    assert manager.pull("q", timeout=60).data == "second"
    assert deleter.deleted >= 3


def test_an_async_pull_that_was_woken_in_vain_gets_the_next_job(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    while_asleep = [lambda: manager.push("q").remove(), lambda: manager.push("q", "second")]

    async def act(waiter: LoopWaiter, timeout_ms: int | None) -> None:
        while_asleep.pop(0)()
        assert waiter.woken

    monkeypatch.setattr(LoopWaiter, "sleep", act)
    # This manager has background threads, because without them an async pull would call the
    # blocking pull.
    with QueueManager(config=ManagerConfig(shards=1)) as manager:
        deleter = Deleter(manager, monkeypatch)
        assert asyncio.run(manager.aio.pull("q", timeout=60)).data == "second"
        assert deleter.deleted >= 2


def test_an_interrupted_pull_leaves_the_line_of_the_current_queue(
    manager: QueueManager, deleter: Deleter, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupt(*_: object) -> bool:
        raise KeyboardInterrupt

    monkeypatch.setattr(VirtualClock, "wait", interrupt)
    with pytest.raises(KeyboardInterrupt):
        manager.pull("q", timeout=60)
    deleter.delete()
    assert manager.queues() == []


def test_wait_until_empty_returns_for_a_deleted_queue(queue: Queue, deleter: Deleter) -> None:
    queue.wait_until_empty()
    assert deleter.deleted


@pytest.mark.parametrize("manager", ["file"], indirect=True)
def test_the_staged_job_of_a_removed_scheduler_keeps_its_queue(
    manager: QueueManager, queue: Queue, deleter: Deleter, clock: VirtualClock
) -> None:
    queue.schedulers.upsert("s", every=60)
    clock.advance(seconds=60)
    fire_due(memory_engine(manager).state, has_worker=lambda name: True, limit=1)
    assert memory_engine(manager).state.schedules.staged
    queue.schedulers.remove("s")
    deleter.delete()
    manager.flush()
    manager.run_pending()
    assert has_a_job(queue)


@pytest.mark.parametrize("manager", ["file"], indirect=True)
def test_a_queue_is_kept_until_its_counts_are_saved(
    manager: QueueManager, queue: Queue, deleter: Deleter, clock: VirtualClock
) -> None:
    queue.add("n", remove_on_complete=True)
    manager.ack(manager.pull("q"))
    deleter.delete()
    assert manager.queues() == ["q"]
    pass_time(manager, clock, 2)
    deleter.delete()
    assert manager.queues() == []


def test_creating_a_queue_without_the_lock_is_an_error(manager: QueueManager) -> None:
    with pytest.raises(LockOrderError, match="must be held"):
        ensure_queue(memory_engine(manager).state, memory_engine(manager).state.shards.of("q"), "q")
