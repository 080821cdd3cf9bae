"""What a new job inherits from the waiting job that it replaces through their deduplication key.
Called under the shard's lock. On PostgreSQL, the function `_inherit` does the same."""

from __future__ import annotations

from bunqueue_py.core.memory.shard.ready_queue import seq_of
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import PENDING, has_never_started


def inherit_first_call(record: JobRecord, replaced: JobRecord, now: int) -> None:
    """Makes the job due at most `max_wait_ms` after the first call since a run last started."""
    max_wait_ms = record.options.max_wait_ms
    if max_wait_ms is None or not has_never_started(replaced):
        return
    first_ms = None if replaced.extras is None else replaced.extras.first_call_ms
    extras = record.ensure_own_extras()
    extras.first_call_ms = replaced.created_ms if first_ms is None else first_ms
    if not extras.by_wall_clock:
        record.run_at_ms = min(record.run_at_ms, max(now, extras.first_call_ms + max_wait_ms))


def take_place(state: State, record: JobRecord, replaced: JobRecord, now: int) -> bool:
    """Puts the job into the place of the replaced job if both are ready, and returns whether it
    has. Steady calls could otherwise keep the job at the end of a backlog forever.

    Call this before the replaced job is removed, or their group would lose its turn.
    """
    ready_ms = replaced.run_at_ms
    if replaced.extras is not None and replaced.extras.by_wall_clock:
        ready_ms = max(0, ready_ms - state.wall_lead_ms())
    is_delayed = record.run_at_ms > now or (record.extras and record.extras.by_wall_clock)
    if is_delayed or replaced.state != PENDING or ready_ms > now:
        return False
    record.run_at_ms = min(record.run_at_ms, ready_ms)
    return record.queue.place(record, now, seq_of(replaced))
