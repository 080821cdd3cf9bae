"""Access to completed jobs that are only in the database file. With `keep_completed=None`, older
completed jobs are evicted from memory, but stay in the file.

Functions that read the disk are called without a lock.
"""

from __future__ import annotations

from contextlib import suppress
from enum import Enum, auto

from bunqueue_py.core.job import Job, not_found_error
from bunqueue_py.core.memory.ops.locking import DEFER, transact
from bunqueue_py.core.memory.persistence.eviction import file_keeps_completed
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import unqueued_key
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.stored_times import moved_metadata
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import COMPLETED
from bunqueue_py.core.model.moved_times import moved_row
from bunqueue_py.core.model.rows import (
    DATA,
    QUEUE,
    RESULT,
    RESULT_SIZE,
    SEQ,
    STATE,
    JobRow,
    record_from,
    with_data,
)
from bunqueue_py.core.model.steps import STEP_KIND, JobSteps, read_step
from bunqueue_py.errors import JobNotFoundError, JobStateError
from bunqueue_py.types import JobState


class NoRow(Enum):
    """What `newest_mark` returns instead of a job's unsaved row: `DELETED` if the job's deletion
    waits to be written, and `UNMARKED` if no shard has an unsaved row for the job."""

    DELETED = auto()
    UNMARKED = auto()


def read_archived_job(state: State, job_id: str) -> JobRow | None:
    """Reads the row, including the data, of a completed job that is only in the database file.
    Returns `None` if there is no such job, or if the job is in memory."""
    if not file_keeps_completed(state):
        return None
    newest = newest_mark(state, job_id)
    if newest is NoRow.DELETED:
        return None
    row = state.reader.read_job(job_id)
    if row is None:
        return None
    if row[DATA] is None:
        # The data has a row of its own, or the job's row still waits to be written.
        row = with_data(row, state.reader.read_payload(job_id))
        if row[DATA] is None:
            return None
    if newest is not NoRow.UNMARKED:
        row = with_data(newest, row[DATA])
    elif lead_ms := state.system_lead_ms():
        row = moved_row(row, -lead_ms)
    return row if row[STATE] == COMPLETED and job_id not in state.index else None


def find_result(state: State, job_id: str) -> bytes | None:
    """The encoded result of a job, from memory or the file. `None` if none is kept."""
    result = state.results.get(job_id)
    if result is None:
        result = read_kept_result(state, job_id)
    if result is None:
        # Look in memory again. Another thread may have deleted the job from the file meanwhile,
        # after loading its result into memory for the job's dependents.
        result = state.results.get(job_id)
    return result


def read_kept_result(state: State, job_id: str) -> bytes | None:
    """Reads the encoded result of a job from the changes that wait to be written, or else from the
    disk. Returns `None` if no result is kept."""
    if not state.is_stored:
        return None
    # A result moves from the shard's unwritten changes to the writer, and then to the disk. Look in
    # the same order, so that a result that moves meanwhile is not missed.
    for shard in state.shards.shards:
        if (dirty := shard.dirty) is not None:
            result = dirty.inline.get(job_id, dirty.results.get(job_id))
            if result is not None:
                return result
    row = newest_mark(state, job_id)
    if row is not NoRow.UNMARKED:
        if row is NoRow.DELETED or row[RESULT_SIZE] < 0:
            return None
        if row[RESULT] is not None:
            return row[RESULT]
    return state.reader.read_result(job_id)


def archived_snapshot(state: State, row: JobRow) -> Job:
    """The snapshot of a completed job from its row."""
    return state.snapshot(_archived_record(state, row), JobState.COMPLETED).detach()


def fetch_archived_job(
    state: State, job_id: str, queue_name: str | None
) -> tuple[JobRecord, QueueState] | None:
    """Reads a completed job that is only in the database file, and returns its record and queue.
    Returns `None` if `queue_name` has no such job. A `queue_name` of `None` matches any queue.

    A caller that will pass the record to `return_to_memory` must hold the lock `state.recalling`
    for its whole operation, so that no other thread loads or deletes the same job.
    """
    row = read_archived_job(state, job_id)
    if row is None or (queue_name is not None and row[QUEUE] != queue_name):
        return None
    record = _archived_record(state, row)
    if steps := archived_steps(state, job_id):
        record.ensure_own_extras().steps = steps
    return record, record.queue


def archived_steps(state: State, job_id: str) -> JobSteps | None:
    """The steps of a job that is only in the file. Skips damaged ones, which `verify` reports."""
    numbered = []
    for key, body in state.reader.read_steps(job_id):
        with suppress(ValueError, TypeError, LookupError):
            row = moved_metadata(STEP_KIND, key, body, -state.system_lead_ms())
            numbered.append(read_step(*row))
    return JobSteps(numbered) if numbered else None


def return_to_memory(state: State, queue: QueueState, record: JobRecord) -> None:
    """Puts a completed job that was read from the file back into `state.index`. The caller must
    retry or remove the job in the same transaction."""
    queue.admitted += 1
    queue.admitted_shift -= 1  # The job must not count as added a second time.
    state.index[record.id] = record


def missing_job_error(
    state: State, job_id: str, queue_name: str | None
) -> JobNotFoundError | JobStateError:
    """Returns the error for an operation that needs a job in memory and has not found it there:
    `JobStateError` if the file has the job as completed, otherwise `JobNotFoundError`."""
    row = read_archived_job(state, job_id)
    if row is None or (queue_name is not None and row[QUEUE] != queue_name):
        return not_found_error(job_id)
    return JobStateError(
        f"job {job_id} is completed and kept in the file only, so it cannot be changed; retry() "
        "runs it again, remove() removes it",
        job_id=job_id,
    )


def _archived_record(state: State, row: JobRow) -> JobRecord:
    name = row[QUEUE]
    queue = state.queues.get(name)
    if queue is None:
        shard = state.shards.of(name)
        queue = transact(state, shard, lambda _: shard.queue(state.queues, name), DEFER)
    record = record_from(row, queue)
    record.key = unqueued_key(row[SEQ])
    return record


def newest_mark(state: State, job_id: str) -> JobRow | NoRow:
    """Returns the job's row from the shards' unsaved changes. Returns `NoRow.DELETED` if the
    unsaved change is a deletion, and `NoRow.UNMARKED` if no shard has a row for the job.

    Needs no lock: each shard's dictionary is read only once, and a change stays there until the
    writer has it.
    """
    for shard in state.shards.shards:
        dirty = shard.dirty
        if dirty is not None:
            try:
                return dirty.jobs[job_id] or NoRow.DELETED
            except KeyError:
                continue
    return NoRow.UNMARKED
