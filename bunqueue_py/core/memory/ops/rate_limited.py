"""Requeues a job after `RateLimited`; see `core/engine/rate_limited.py` for the rules."""

from __future__ import annotations

from bunqueue_py.core.engine.operation_values import Place
from bunqueue_py.core.engine.rate_limited import LONG_STREAK_MS, LONG_STREAK_RUNS
from bunqueue_py.core.memory.ops.job_locks import change_run
from bunqueue_py.core.memory.ops.locking import ENDS_RUN
from bunqueue_py.core.memory.ops.requeue import requeue_run
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State


def release_rate_limited(state: State, job_id: str, token: str | None, cool_down_ms: int) -> Place:
    place: Place = "ended"

    def requeue(record: JobRecord, now: int) -> None:
        nonlocal place
        queue = record.queue
        extras = record.ensure_own_extras()
        since_ms, runs = extras.rate_limited or (now, 0)
        extras.rate_limited = since_ms, runs + 1
        if runs + 1 < LONG_STREAK_RUNS or now - since_ms < LONG_STREAK_MS:
            place = "kept"
            requeue_run(state, queue, record, now, 0, started=True)
            return
        place = "moved"
        record.priority = min(0, record.priority)
        record.options = state.options.with_lifo(record.options, False)
        due_ms = now + 2 * cool_down_ms if _outranks_a_ready_job(record) else now
        requeue_run(state, queue, record, now, 0, started=True, behind_at_ms=due_ms)

    change_run(state, job_id, token, requeue, ENDS_RUN)
    return place


def _outranks_a_ready_job(record: JobRecord) -> bool:
    ready, groups = record.queue.ready, record.queue.groups
    if groups is not None and record.ensure_own_extras().group is not None:
        ready = groups.of(record).ready
    elif groups is not None and groups.ready:
        return True
    return any(priority < record.priority for priority in ready.counts_by_priority())
