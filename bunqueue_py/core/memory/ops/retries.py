"""Makes a finished job pending again."""

from __future__ import annotations

from bunqueue_py.core.engine.operation_values import Refusal
from bunqueue_py.core.memory.ops.admit import grow_backlog
from bunqueue_py.core.memory.ops.deduplication_keys import take_key
from bunqueue_py.core.memory.ops.dependencies import failed_dependency, follow_retry
from bunqueue_py.core.memory.ops.finish import (
    add_deadline,
    discard_completed,
    discard_unsuccessful,
    has_retention_age,
    note_effect,
    unpin_tombstone,
)
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.ops.rebuild import ttl_due
from bunqueue_py.core.memory.ops.requeue import wake_for_job
from bunqueue_py.core.memory.ops.sequences import join_sequence
from bunqueue_py.core.memory.ops.step_rows import prepare_retry
from bunqueue_py.core.memory.persistence.marks import mark_revived
from bunqueue_py.core.memory.registries.dependencies import RETRIED, Effect
from bunqueue_py.core.memory.shard.deadlines import TTL
from bunqueue_py.core.memory.shard.queue_state import QueueState, unfinished_size
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.unique_keys import begin_policy, key_conflict
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import COMPLETED, FAILED, links_of
from bunqueue_py.core.model.sequences import is_open, sequence_of


def refusal_of_retry(state: State, record: JobRecord, now: int) -> Refusal | None:
    """Returns why a finished job cannot be retried now, or `None` if it can. The lock is held."""
    queue = record.queue
    owner = key_conflict(queue, record, now)
    holder = None if record.custom_id is None else queue.custom_ids.get(record.custom_id)
    why: str | None
    if holder is not None and holder is not record and is_open(holder):
        why = (
            f"its custom id {record.custom_id!r} now belongs to live job {holder.id}; wait until "
            "that has finished, or remove it"
        )
    elif owner is not None:
        why = f"its deduplication key {record.unique_key!r} now belongs to live job {owner}"
    elif (links := links_of(record)) is None or (why := failed_dependency(state, links)) is None:
        return None
    return Refusal(queue.state_of(record, now, state.wall()), why, record.unique_key, owner)


def emit_skipped(state: State, record: JobRecord, refusal: Refusal, now: int) -> None:
    emit(state, record.queue, "dlq_skipped", record.id, now, {"reason": refusal.obstacle})


def revive(
    state: State,
    queue: QueueState,
    record: JobRecord,
    now: int,
    *,
    automatic: bool = False,
    delay_ms: int = 0,
    fresh: bool = False,
) -> None:
    """Makes a finished job pending again. The caller holds the shard's lock, and has checked
    `refusal_of_retry`.

    - `automatic`: the queue's dead-letter settings have asked for this retry, so it counts towards
      their maximum.
    - `fresh`: deletes all stored steps of a failed job. Those of a completed job are always
      deleted.
    """
    was = record.state
    failed = was != COMPLETED
    result_size = record.result_size
    aged = has_retention_age(record)
    if failed:
        queue.unsuccessful(was).disarm(record, queue.shard.deadlines)
        discard_unsuccessful(queue, record)
        state.logs.release(record.id)
    else:
        discard_completed(queue, record)
        if record.result_size >= 0:
            state.results.drop(record.id)
    if state.is_stored:
        # A job that was only in the file has a tombstone, whose outcome no longer holds.
        if record.id in state.tombstones.pinned or record.id in state.results.in_file:
            unpin_tombstone(state, queue.shard, record.id)
        state.tombstones.discard(record.id)
    if queue.counted:
        queue.counted[was].pop(record.id, None)
    prepare_retry(state, record, fresh=fresh or not failed)
    # Restart the deduplication key's ttl before the job becomes pending. Otherwise, after Ctrl-C in
    # between, the shard's rebuild could find the key expired and drop it.
    begin_policy(record, now)
    keeps_due_time = failed and _time_left_to_wait(state, record, now) > delay_ms
    if sequence_of(record) is not None:
        join_sequence(queue, record)
    record.revive(now, automatic=automatic, delay_ms=delay_ms, keeps_due_time=keeps_due_time)
    if aged:
        # The deadline for deleting the finished job is now obsolete. `count_stale` may purge
        # obsolete deadlines, and recognizes this one only after the job's state has changed above.
        queue.shard.deadlines.count_stale()
    if record.unique_key is not None:
        take_key(state, queue, record, now)
    grow_backlog(state, queue, unfinished_size(record))
    ready = queue.place(record, now)
    mark_revived(queue, record, result_size)
    if record.id in state.dependencies.dependents:
        note_effect(state, queue.shard, Effect(RETRIED, record.id, queue.name))
    if record.options.ttl_ms is not None:
        add_deadline(state, queue, ttl_due(record), TTL, record)
    emit(state, queue, "dlq_retried" if was == FAILED else "retried", record.id, now)
    follow_retry(state, record, now)
    wake_for_job(state, queue, now, ready=ready)


def _time_left_to_wait(state: State, record: JobRecord, now: int) -> int:
    """Returns the time until a job is due, or 0 if the job has started. A retry keeps this
    remaining delay, so that a job that was scheduled for next week does not run at once."""
    if record.started_ms is not None:
        return 0
    extras = record.ensure_own_extras()
    return record.run_at_ms - (state.wall() if extras.by_wall_clock else now)
