"""The settings of dead letters, and what happens at their deadlines."""

from __future__ import annotations

from bunqueue_py.core.memory.ops.finish import (
    delete_record,
    plan_following_retry,
    trim_unsuccessful,
)
from bunqueue_py.core.memory.ops.queues import transact_queue
from bunqueue_py.core.memory.ops.retries import emit_skipped, refusal_of_retry, revive
from bunqueue_py.core.memory.ops.sequences import tell_held_waiters
from bunqueue_py.core.memory.persistence.marks import mark, mark_queue
from bunqueue_py.core.memory.shard.deadlines import DEAD_EXPIRY
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import UNSUCCESSFUL, dead_letter_info, follows_dependency
from bunqueue_py.core.model.queue_settings import DlqSettings


def configure_dead_letters(state: State, queue_name: str, settings: DlqSettings) -> None:
    """Changes the queue's dead-letter settings, and applies them to the existing dead letters.
    Takes O(dead letters), without releasing the lock."""

    def change(queue: QueueState, now: int) -> None:
        queue.set_dlq_settings(settings)
        mark_queue(queue)
        for kept in (queue.dead, queue.cancelled):
            trim_unsuccessful(state, queue, kept)
            for record in kept.records.values():
                kept.disarm(record, queue.shard.deadlines)
                due = kept.arm(record, queue.shard.deadlines)
                if due is not None and due < state.alarm.due_ms:
                    state.alarm.set(max(due, now))
                # Its dependency may have been retried already.
                plan_following_retry(state, record, now)
                tell_held_waiters(queue, record)

    transact_queue(state, queue_name, change)


def get_dlq_settings(state: State, queue_name: str) -> DlqSettings:
    queue = state.queues.get(queue_name)
    return DlqSettings() if queue is None else queue.dead.settings


def apply_dead_letter_deadline(state: State, kind: int, record: JobRecord, now: int) -> None:
    """Deletes a dead letter that has expired, or retries it if its automatic retry is due. Does
    nothing if neither is due any more. The shard's lock is held."""
    queue = record.queue
    if record.state not in UNSUCCESSFUL:
        return
    dead_letter = dead_letter_info(record)
    dead = queue.dead
    if dead_letter.expires_ms is not None and dead_letter.expires_ms <= now:
        delete_record(state, queue, record, remember=True)
    elif (
        kind != DEAD_EXPIRY
        and dead_letter.next_retry_ms is not None
        and dead_letter.next_retry_ms <= now
    ):
        refused = refusal_of_retry(state, record, now)
        if refused is None:
            revive(state, queue, record, now, automatic=True)
        else:
            if follows_dependency(record) and refused.owner is None:
                dead_letter.next_retry_ms = None  # The next retry of a dependency plans another.
                mark(queue, record)
                tell_held_waiters(queue, record)
            else:
                dead.retry_at(record, now + dead.settings.retry_interval_ms, queue.shard.deadlines)
            emit_skipped(state, record, refused, now)
