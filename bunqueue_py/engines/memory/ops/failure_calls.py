"""Adds the jobs that call `on_failure` functions; see `model/failure_calls.py`."""

from __future__ import annotations

import json

from bunqueue_py.engines.memory.ops.notify import emit
from bunqueue_py.engines.memory.ops.persistence.marks import mark_new
from bunqueue_py.engines.memory.shard.queue_state import QueueState, unfinished_size
from bunqueue_py.engines.memory.shard.records import JobRecord
from bunqueue_py.engines.memory.state import State
from bunqueue_py.model.codec import encode, row_parts
from bunqueue_py.model.failure_calls import (
    ON_FAILURE_TAG,
    name_of_failure_call,
    queue_of_failure_calls,
)
from bunqueue_py.model.options import MAX_PRIORITY
from bunqueue_py.model.payloads import OnDisk
from bunqueue_py.model.rows import STARTED, row_of
from bunqueue_py.types import JobState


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
    options, *_ = state.options.resolve({"remove_on_complete": True}, state.wall)
    name = name_of_failure_call(failed.name) if queue is failed.queue else failed.name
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
    admit_own_job(state, queue, call, now)
    emit(state, queue, "pushed", call.id, now, {"state": str(JobState.PRIORITIZED)})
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


def admit_own_job(state: State, queue: QueueState, record: JobRecord, now: int) -> None:
    """Adds a job that the engine itself has created, such as an `on_failure` call, to the queue's
    ready jobs. Checks no limits, because the job must not be refused."""
    record.created_ms = record.run_at_ms = record.entered_ms = now
    queue.admitted += 1
    queue.shard.backlog_bytes += unfinished_size(record)
    state.index[record.id] = record
    queue.place(record, now)
    mark_new(queue, record)
