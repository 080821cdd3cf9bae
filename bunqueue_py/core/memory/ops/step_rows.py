"""Helpers that find, store and reset the saved steps of a job. Called under the shard's lock."""

from __future__ import annotations

from bunqueue_py.core.memory.ops.admit import grow_backlog
from bunqueue_py.core.memory.persistence.marks import mark, mark_step, mark_steps_deleted
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import ACTIVE
from bunqueue_py.core.model.steps import (
    MAX_STEPS,
    JobSteps,
    StepKey,
    StepRow,
    StepState,
    reopened,
    too_large_steps_error,
    too_many_error,
)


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
