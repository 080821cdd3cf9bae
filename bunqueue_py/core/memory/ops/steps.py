"""Operations on steps, the saved checkpoints of a handler."""

from __future__ import annotations

from bunqueue_py.core.job import not_found_error
from bunqueue_py.core.memory.ops.job_changes import make_ready
from bunqueue_py.core.memory.ops.job_locks import change_run, check_token
from bunqueue_py.core.memory.ops.locking import (
    ENDS_RUN,
    check_open,
    flush,
    require_commit,
    transact,
)
from bunqueue_py.core.memory.ops.requeue import requeue_run, wake_for_job
from bunqueue_py.core.memory.ops.step_rows import awaited_step, check_room, find_step, put_step
from bunqueue_py.core.memory.persistence import archive
from bunqueue_py.core.memory.persistence.left_in_file import whole_steps
from bunqueue_py.core.memory.persistence.look_up import look_up
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import ACTIVE, BLOCKED, PENDING, REMOVED
from bunqueue_py.core.model.steps import StepKind, StepRow, StepState, StepStatus
from bunqueue_py.errors import LockError


def _find(state: State, job_id: str, queue_name: str | None) -> JobRecord:
    """Returns the job's record, or raises `JobNotFoundError`. Also finds a completed job that is
    only in the file."""
    check_open(state)
    record = look_up(state, job_id)
    if record is None and (archived := archive.fetch_archived_job(state, job_id, queue_name)):
        record = archived[0]
    if record is None or queue_name not in (None, record.queue.name):
        raise not_found_error(job_id)
    return record


def read_steps(state: State, job_id: str) -> list[StepRow]:
    return whole_steps(state, _find(state, job_id, None))


def _with_value(state: State, record: JobRecord, row: StepRow) -> StepRow | None:
    """Returns the step with its value, which only the file may have, or `None` if it is gone."""
    if row.value is not None:
        return row
    return next(iter(whole_steps(state, record, [(row.kind, row.name)])), None)


def save_step(
    state: State,
    job_id: str,
    token: str | None,
    kind: StepKind,
    name: str,
    status: StepStatus,
    value: bytes | None,
) -> StepRow | None:
    record = state.index.get(job_id)
    if record is None:
        check_open(state)
        raise _lost_lock(job_id, name)

    def save(now: int) -> StepRow | None:
        if check_token(record, token, late_ack=False) is not None:
            raise _lost_lock(job_id, name)
        stands = find_step(record, (kind, name))
        if stands is None or (stands.status == "open" and (kind == "loop" or stands.at_ms <= now)):
            row = StepRow(kind, name, status, now, value)
            check_room(state, record, row)
            put_step(state, record, row, by_run=True)
            require_commit(record.queue.shard, job_id)
            return None
        return stands

    stands = transact(state, record.queue.shard, save, ENDS_RUN)
    if stands is not None:
        # An earlier call has stored the step, but it may not be on disk yet. Wait until it is.
        flush(state, None)
        if (stands := _with_value(state, record, stands)) is None:
            raise _lost_lock(job_id, name)
    return stands


def _lost_lock(job_id: str, name: str) -> LockError:
    return LockError(
        f"this run of job {job_id} has lost its lock; step {name!r} was not stored", job_id=job_id
    )


def suspend(
    state: State, job_id: str, token: str | None, kind: StepKind, name: str, delay_ms: int
) -> bool:
    def requeue(record: JobRecord, now: int) -> None:
        queue = record.queue
        row = find_step(record, (kind, name))
        if row is None:
            row = StepRow(kind, name, "open", now + delay_ms, None)
            put_step(state, record, row, by_run=True)
        left_ms = max(0, row.at_ms - now) if row.status == "open" else 0
        requeue_run(state, queue, record, now, left_ms, started=True)
        extras = record.ensure_own_extras()
        extras.step_state = (extras.step_state or StepState())._replace(awaits=(kind, name))
        mark(queue, record)
        require_commit(queue.shard, job_id)

    return change_run(state, job_id, token, requeue, ENDS_RUN).applied


def signal(
    state: State, job_id: str, queue_name: str | None, name: str, value: bytes | None
) -> bool:
    record = _find(state, job_id, queue_name)

    def store(now: int) -> tuple[StepRow | None, bool]:
        if record.state == REMOVED:
            raise not_found_error(job_id)
        row = find_step(record, ("signal", name))
        if is_new := record.state <= ACTIVE and (row is None or row.status == "open"):
            is_awaited = row is not None and row is awaited_step(record)
            row = StepRow("signal", name, "done", now, value)
            check_room(state, record, row)
            # Wake the job before storing the signal. If Ctrl-C comes in between, the job only runs
            # early, finds no signal, and waits again.
            if is_awaited and record.run_at_ms > now:
                _end_delay(state, record, now)
            put_step(state, record, row, by_run=False)
            require_commit(record.queue.shard, job_id)
        return row, is_new

    row, is_new = transact(state, record.queue.shard, store)
    if not is_new:
        # An earlier call may have stored the signal without it being on disk yet, so wait for the
        # disk.
        flush(state, None)
        row = row and _with_value(state, record, row)
    return row is not None and (row.status, row.value) == ("done", value)


def _end_delay(state: State, record: JobRecord, now: int) -> None:
    if record.state == PENDING:
        make_ready(state, record.queue, record, now)
        wake_for_job(state, record.queue, now, ready=True)
    elif record.state == BLOCKED:
        # The job got a child while it waited for the signal. It stays blocked by that child, so
        # only remove its delay.
        record.run_at_ms = now
        mark(record.queue, record)
