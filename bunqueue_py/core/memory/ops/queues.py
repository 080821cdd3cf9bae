"""Finds a queue and its shard by name, and creates the queue if it is missing."""

from __future__ import annotations

from collections.abc import Callable
from typing import TypeVar

from bunqueue_py.core.memory.ops.locking import DEFER, WAIT, Ending, transact
from bunqueue_py.core.memory.ops.minute_counts import begin_counting
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.checks import checked_queue_name
from bunqueue_py.core.util.locks import check_lock_held

T = TypeVar("T")


def shard_of(state: State, queue_name: str) -> Shard:
    """The shard of the queue, which need not exist. Raises an error if the name is invalid."""
    queue = state.queues.get(queue_name) if isinstance(queue_name, str) else None
    if queue is None:
        return state.shards.of(checked_queue_name(queue_name))
    return queue.shard


def ensure_queue(state: State, shard: Shard, name: str) -> QueueState:
    """The queue of that name. Creates it if it is new.

    The caller holds the lock of `shard_of(state, name)`, and adds its job, setting or waiter before
    it releases the lock. After the release, the clean-up may delete a queue that is still unused.
    """
    check_lock_held(shard.lock)
    existing = state.queues.get(name)
    if existing is not None:
        return existing

    def announce(queue: QueueState) -> None:
        begin_counting(state, queue)
        if (after := state.periods.empty_queue_after) is not None:
            # Schedule the check that deletes an unused queue, since this one may never get a job.
            state.expiries.note(name, state.now() + after)
        if state.events.any:
            emit(state, queue, "queue_created", None, state.now())

    return shard.queue(state.queues, checked_queue_name(name), announce)


def transact_queue(
    state: State, name: str, change: Callable[[QueueState, int], T], ending: Ending = WAIT
) -> T:
    """Calls `change(queue, now)` in a transaction. Creates the queue if it is new."""
    shard = shard_of(state, name)
    return transact(state, shard, lambda now: change(ensure_queue(state, shard, name), now), ending)


def get_or_create_queue(state: State, name: str) -> QueueState:
    """Returns the queue, and creates it if necessary. The caller holds no lock. The clean-up may
    delete the returned queue at any time. A deleted queue is empty, so it is safe to read it or to
    remove jobs from it."""
    existing = state.queues.get(name) if isinstance(name, str) else None
    if existing is not None:
        return existing
    return transact_queue(state, name, lambda queue, _: queue, DEFER)


def replace_deleted_queue(state: State, record: JobRecord) -> None:
    """Makes sure that a new record refers to an existing queue. The periodic clean-up may have
    deleted `record.queue` as unused since the record was built; the queue is then looked up or
    created again. The caller holds the shard's lock."""
    queue = record.queue
    if queue.deleted:
        record.queue = ensure_queue(state, queue.shard, queue.name)


def make_queue(state: State, name: str) -> None:
    get_or_create_queue(state, name)
