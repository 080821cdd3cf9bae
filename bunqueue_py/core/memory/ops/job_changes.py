"""Changes what a job was added with, such as its data or its priority."""

from __future__ import annotations

from bunqueue_py.core.engine.error_texts import (
    expires_first_error,
    in_sequence_error,
    not_issued_error,
    state_error,
)
from bunqueue_py.core.engine.operation_values import NOT_ISSUED
from bunqueue_py.core.job import not_found_error
from bunqueue_py.core.memory.ops.admit import grow_backlog
from bunqueue_py.core.memory.ops.job_locks import check_token
from bunqueue_py.core.memory.ops.locking import check_open, transact
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.ops.rebuild import is_expired
from bunqueue_py.core.memory.ops.requeue import is_prefetched_here, take_back_all, wake_for_job
from bunqueue_py.core.memory.ops.step_rows import awaited_step, put_step
from bunqueue_py.core.memory.persistence import archive
from bunqueue_py.core.memory.persistence.look_up import look_up
from bunqueue_py.core.memory.persistence.marks import mark, mark_data
from bunqueue_py.core.memory.persistence.payloads import payload_of
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import ACTIVE, BLOCKED, COMPLETED, PENDING
from bunqueue_py.core.model.sequences import sequence_of
from bunqueue_py.errors import LockError
from bunqueue_py.types import JobState, Outcome


def find_record(state: State, job_id: str, queue_name: str | None) -> tuple[JobRecord, QueueState]:
    """The record with that id, and its queue. Raises `JobNotFoundError`, also if it is not in the
    given queue."""
    check_open(state)
    record = look_up(state, job_id)
    if record is None:
        raise archive.missing_job_error(state, job_id, queue_name)
    if queue_name is not None and record.queue.name != queue_name:
        raise not_found_error(job_id)
    return record, record.queue


def require_present(state: State, record: JobRecord) -> None:
    """Raises `JobNotFoundError` if the record was deleted before the shard was locked."""
    if state.index.get(record.id) is not record:
        raise not_found_error(record.id)


def make_ready(state: State, queue: QueueState, record: JobRecord, now: int) -> None:
    queue.move_to(record, now, now, "promoted")
    mark(queue, record)
    emit(state, queue, "promoted", record.id, now)


def update_data(
    state: State, job_id: str, queue_name: str | None, token: str | None, data: bytes
) -> bool:
    record, queue = find_record(state, job_id, queue_name)
    seen = record.data
    # `payload_of` raises if the old data is unreadable. That keeps this call from overwriting data
    # that could still be repaired.
    stored = seen if isinstance(seen, bytes) else payload_of(state, job_id)

    def change(now: int) -> bool | Outcome:
        _prepare(state, record)
        if token is not None or record.state == ACTIVE:
            if (refused := check_token(record, token, late_ack=False)) is not None:
                return refused
        elif record.state == COMPLETED:
            raise state_error(job_id, JobState.COMPLETED, "given other data")
        if data == (stored if record.data is seen else record.data):
            return False
        before, record.data = record.data, data
        mark_data(queue, record, before)
        if record.state <= ACTIVE:
            grow_backlog(state, queue, len(data) - len(before))
        return True

    result = transact(state, queue.shard, change)
    if isinstance(result, bool):
        return result
    if result is NOT_ISSUED:
        raise not_issued_error(job_id)
    raise LockError(
        f"this run of job {job_id} has lost its lock; its data were not kept", job_id=job_id
    )


def change_priority(
    state: State, job_id: str, queue_name: str | None, priority: int, lifo: bool | None
) -> bool:
    """Changes the priority of a ready, delayed or blocked job, in O(log n). Returns whether
    anything changed. Jobs of the same priority are ordered by `run_at`, and then by when they were
    enqueued."""
    record, queue = find_record(state, job_id, queue_name)

    def change(now: int) -> bool:
        _prepare(state, record)
        job_state = queue.state_of(record, now, state.wall())
        if record.state > BLOCKED:
            what = "moved: only a job that waits can change its place"
            raise state_error(job_id, job_state, what)
        if sequence_of(record) is not None:
            raise in_sequence_error(job_id, "moved")
        options = record.options
        if lifo is not None:
            options = state.options.with_lifo(options, lifo)
        if record.priority == priority and record.options is options:
            return False
        if record.state == BLOCKED:
            record.priority = priority
            record.options = options
        else:
            moves_ahead = priority > record.priority or options.lifo
            if moves_ahead and job_state is not JobState.DELAYED:
                # Requeue the jobs that workers have prefetched, since this job may now have to run
                # before them.
                take_back_all(state, queue)
            queue.reprioritize(record, priority, options, now)
        mark(queue, record)
        return True

    return transact(state, queue.shard, change)


def change_delay(state: State, job_id: str, queue_name: str | None, delay_ms: int) -> bool:
    record, queue = find_record(state, job_id, queue_name)

    def change(now: int) -> bool:
        _prepare(state, record)
        job_state = queue.state_of(record, now, state.wall())
        if record.state > PENDING:
            raise state_error(job_id, job_state, "put off: only a job that waits can be")
        if sequence_of(record) is not None:
            raise in_sequence_error(job_id, "put off")
        due = now + delay_ms
        if delay_ms and is_expired(record, due):
            raise expires_first_error(job_id)
        by_wall_clock = queue.by_wall_clock.holds(record)
        is_delayed = job_state is JobState.DELAYED
        if (due == record.run_at_ms and not by_wall_clock) or not (is_delayed or delay_ms):
            return False
        if (awaited := awaited_step(record)) is not None:
            put_step(state, record, awaited._replace(at_ms=due), by_run=False)
        ready = queue.move_to(record, due, now, "delayed" if delay_ms else "promoted")
        mark(queue, record)
        if ready and state.events.any:
            emit(state, queue, "promoted", record.id, now)
        wake_for_job(state, queue, now, ready=ready)
        return True

    return transact(state, queue.shard, change)


def _prepare(state: State, record: JobRecord) -> None:
    """Raises if the job is gone, and requeues it if a worker has only prefetched it."""
    require_present(state, record)
    if is_prefetched_here(record):
        take_back_all(state, record.queue)
