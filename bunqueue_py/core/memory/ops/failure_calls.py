"""Adds the jobs that call `on_failure` functions; see `core/model/failure_calls.py`."""

from __future__ import annotations

import json
from collections.abc import Iterable

from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.persistence.marks import mark, mark_new
from bunqueue_py.core.memory.shard.queue_state import QueueState, unfinished_size
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.codec import encode, row_parts
from bunqueue_py.core.model.failure_calls import (
    ON_FAILURE_TAG,
    name_of_failure_call,
    queue_of_failure_calls,
)
from bunqueue_py.core.model.job_record import PENDING, OnDisk
from bunqueue_py.core.model.options import MAX_PRIORITY
from bunqueue_py.core.model.rows import STARTED, row_of
from bunqueue_py.types import KeepJobs


def planned_failure_calls(state: State, record: JobRecord) -> dict[str, QueueState]:
    """Returns the ids and queues of the calls that the job's permanent failure will cause."""
    calls = {}
    if record.extras and ON_FAILURE_TAG in record.extras.tags:
        calls[state.new_id()] = record.queue
    of_workers = state.queues.get(queue_of_failure_calls(record.queue.name))
    if of_workers is not None and of_workers.takes_failure_calls:
        calls[state.new_id()] = of_workers
    return calls


def add_failure_calls(
    state: State, failed: JobRecord, calls: dict[str, QueueState], now: int
) -> None:
    """Adds those of the planned calls that do not exist yet. `failed` has just failed permanently.
    Called under the shard's lock."""
    for call_id, queue in calls.items():
        if call_id not in state.index:
            _add_failure_call(state, failed, call_id, queue, now)


def _add_failure_call(
    state: State, failed: JobRecord, call_id: str, queue: QueueState, now: int
) -> None:
    given = {"remove_on_complete": True, "remove_on_fail": _retention_of_call(failed)}
    options, *_ = state.options.resolve(given, state.wall)
    name = name_of_failure_call(failed.name)
    # The highest priority keeps the `on_failure` call from waiting behind the queue's other jobs.
    call = JobRecord(call_id, queue, name, options, MAX_PRIORITY, failed.data)
    if isinstance(failed.data, OnDisk):
        call.data = state.reader.copy_later(failed.id, call.id, len(failed.data))
    its_extras = failed.extras
    assert its_extras is not None
    extras = call.ensure_own_extras()
    extras.failed_job = "".join(encode(row_parts(row_of(failed, 0)), 0))
    extras.tags = tuple(tag for tag in its_extras.tags if tag != ON_FAILURE_TAG)
    extras.trace = its_extras.trace
    # While the job's handler still runs, the call is delayed until its overrun ends at the latest.
    overrun = failed.queue.overruns.of_job(failed.id)
    if overrun is not None:
        overrun.calls.append(call_id)
    admit_own_job(state, queue, call, now, 0 if overrun is None else overrun.until_ms)
    job_state = queue.state_of(call, now, state.wall())
    emit(state, queue, "pushed", call.id, now, {"state": str(job_state)})
    if queue.paused:
        return
    if call.run_at_ms > now:
        queue.update_timer(now, state.wall())
    else:
        queue.wake(1, now)


def _retention_of_call(failed: JobRecord) -> bool | KeepJobs:
    """A call that fails has the job's data, so it inherits the job's `remove_on_fail`."""
    keep = failed.options.remove_on_fail
    if isinstance(keep, bool):
        return keep
    return KeepJobs(count=keep.count, age=None if keep.age_ms is None else keep.age_ms / 1000)


def is_held_call(call: JobRecord, now: int) -> bool:
    """Whether one of the `calls` of an overrun still waits for it."""
    return call.state == PENDING and call.started_ms is None and call.run_at_ms > now


def start_held_calls(state: State, call_ids: Iterable[str], now: int) -> None:
    """Makes the calls ready that have waited for a handler. Called under the shard's lock."""
    for call in filter(None, map(state.index.get, call_ids)):
        if is_held_call(call, now):
            queue = call.queue
            queue.move_to(call, now, now, "promoted")
            mark(queue, call)
            emit(state, queue, "promoted", call.id, now)
            if not queue.paused:
                queue.wake(1, now)


def skips_rate_limit(record: JobRecord) -> bool:
    """Whether the job's start is not counted against the queue's rate limit. This is true of a job
    that calls `on_failure` for a job that never started, for example because its ttl ran out.

    The call still waits for the rate limit like any job. But if the call used up a start, one more
    waiting job would expire and cause another call, until only `on_failure` calls ran.
    """
    failed_job = None if record.extras is None else record.extras.failed_job
    return failed_job is not None and json.loads(failed_job)[STARTED] is None


def admit_own_job(
    state: State, queue: QueueState, record: JobRecord, now: int, due_ms: int = 0
) -> None:
    """Adds a job that the engine itself has created, such as an `on_failure` call, to the queue's
    pending jobs. Checks no limits, because the job must not be refused."""
    record.created_ms = record.entered_ms = now
    record.run_at_ms = max(now, due_ms)
    queue.admitted += 1
    queue.shard.backlog_bytes += unfinished_size(record)
    state.index[record.id] = record
    queue.place(record, now)
    mark_new(queue, record)
