"""Reads and releases the deduplication keys of a queue."""

from __future__ import annotations

from functools import partial

from bunqueue_py.core.memory.ops.finish import remove_job
from bunqueue_py.core.memory.ops.locking import check_open, read, transact
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.unique_keys import key_of
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import ACTIVE, REMOVED, has_begun


def key_owner(state: State, queue_name: str, key: str) -> str | None:
    queue = state.queues.get(queue_name)
    if queue is None:
        check_open(state)
        return None
    record = read(state, queue.shard, partial(queue.unique_keys.holder, key))
    return None if record is None else record.id


def release_key(state: State, queue_name: str, key: str) -> bool:
    queue = state.queues.get(queue_name)
    if queue is None:
        check_open(state)
        return False

    def release(now: int) -> bool:
        holder = queue.unique_keys.holders.get(key)
        taken = queue.unique_keys.release(key, now)
        if holder is not None and holder.state != REMOVED:
            mark(queue, holder)
        return taken

    return transact(state, queue.shard, release)


def take_key(state: State, queue: QueueState, record: JobRecord, now: int) -> None:
    """Gives a new or retried job its deduplication key, and deletes any job that it replaces.

    The record must be in `state.index` already. An exception before the deletion then leaves both
    jobs, and the shard's repair (`rebuild`) deletes the older job. If the deletion came first, both
    jobs could be lost.
    """
    prior = queue.unique_keys.holders.get(key_of(record))
    replaced = queue.unique_keys.take(record, now)
    if prior is not None and prior.state <= ACTIVE and prior is not record and has_begun(prior):
        # The job that held the key goes on. Save that job again, now without the key.
        mark(queue, prior)
    if queue.unique_keys.replaced:
        queue.watch_handlers()
    if replaced is not None:
        remove_job(state, queue, replaced, now)
