"""Changes within one job: its steps and signals, its data, its priority and its delay."""

from __future__ import annotations

from bunqueue_py.core.engine.job_calls import (
    expires_first_error,
    in_sequence_error,
    not_issued_error,
    state_error,
)
from bunqueue_py.core.engine.operations import NOT_ISSUED
from bunqueue_py.core.job import not_found_error
from bunqueue_py.core.memory.ops import look_up as archive
from bunqueue_py.core.memory.ops.admit import grow_backlog
from bunqueue_py.core.memory.ops.left_in_file import whole_steps
from bunqueue_py.core.memory.ops.locking import (
    ENDS_RUN,
    check_open,
    flush,
    require_commit,
    transact,
)
from bunqueue_py.core.memory.ops.look_up import look_up
from bunqueue_py.core.memory.ops.marks import emit, mark, mark_data, mark_step, mark_steps_deleted
from bunqueue_py.core.memory.ops.outcomes import (
    change_run,
    check_token,
    is_prefetched_here,
    requeue_run,
    take_back_all,
    wake_for_job,
)
from bunqueue_py.core.memory.ops.payloads import payload_of
from bunqueue_py.core.memory.ops.rebuild import is_expired
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import ACTIVE, BLOCKED, COMPLETED, PENDING, REMOVED
from bunqueue_py.core.model.sequences import sequence_of
from bunqueue_py.core.model.steps import (
    MAX_STEPS,
    JobSteps,
    StepKey,
    StepKind,
    StepRow,
    StepState,
    StepStatus,
    reopened,
    too_large_steps_error,
    too_many_error,
)
from bunqueue_py.errors import LockError
from bunqueue_py.types import JobState, Outcome

# -- step rows -------------------------------------------------------------------------------------
# Helpers that find, store and reset the saved steps of a job. Called under the shard's lock.


def find_step(record: JobRecord, key: StepKey) -> StepRow | None:
    steps = record.extras and record.extras.steps
    return steps.get(key) if steps else None


def awaited_step(record: JobRecord) -> StepRow | None:
    """Returns the unfinished step (a sleep, or a wait for a signal) for which the job was
    suspended, or `None`."""
    step_state = record.extras and record.extras.step_state
    row = find_step(record, step_state.awaits) if step_state and step_state.awaits else None
    return row if row is not None and row.status == "open" else None


def check_room(state: State, record: JobRecord, row: StepRow) -> None:
    steps = (record.extras and record.extras.steps) or JobSteps()
    if len(steps.rows) >= MAX_STEPS and (row.kind, row.name) not in steps.rows:
        raise too_many_error(record.id)
    if (size := steps.size_with(row)) > state.max_data_bytes:
        raise too_large_steps_error(record.id, size, state.max_data_bytes)


def put_step(state: State, record: JobRecord, row: StepRow, *, by_run: bool) -> None:
    extras = record.ensure_own_extras()
    if extras.steps is None:
        extras.steps = JobSteps()
    # A run that stores a step has made progress, so earlier attempts and stalls no longer count
    # against the job's limits. Record this only once per attempt. Later steps then need one SQL
    # statement for the step, and none for the job's row.
    if by_run and (extras.step_state is None or extras.step_state.forgiven != record.attempts_made):
        extras.step_state = StepState(record.attempts_made)
        extras.stall_count = 0
        mark(record.queue, record)
    size_before = extras.steps.size
    extras.steps.put(row)
    if record.state <= ACTIVE:
        grow_backlog(state, record.queue, extras.steps.size - size_before)
    mark_step(record, extras.steps, (row.kind, row.name))


def prepare_retry(state: State, record: JobRecord, *, fresh: bool) -> None:
    """Deletes the saved steps that a retry of the job must run again: the failed steps that are
    listed in `step_state.redo`, or all steps with `fresh`. Without `fresh`, a failed loop step
    keeps its position, and resumes from there."""
    extras = record.extras
    if extras is None or extras.steps is None:
        return
    steps = extras.steps
    step_state = extras.step_state
    if fresh:
        keys = list(steps.rows)
    else:
        keys = [] if step_state is None else list(step_state.redo)
    for key in () if fresh else keys.copy():
        if (row := steps.get(key)) is not None and (row := reopened(row)) is not None:
            put_step(state, record, row, by_run=False)
            keys.remove(key)
    mark_steps_deleted(record.queue, record.id, keys)
    for key in keys:
        steps.rows.pop(key, None)
    steps.recount()
    extras.steps = steps if steps.rows else None
    extras.step_state = StepState() if steps.rows and step_state else None


# -- job changes -----------------------------------------------------------------------------------
# Changes the data, the priority or the delay of one job.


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


# -- steps -----------------------------------------------------------------------------------------
# Operations on steps, the saved checkpoints of a handler: reading and saving steps, suspending a
# job, and sending a signal to a job.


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
