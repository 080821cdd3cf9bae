"""Loads the results of completed jobs from the file into memory, for the jobs that depend on them.

A dependent needs a job's result even after the job is deleted. The deletion holds the shard's
lock and so must not read the disk. The result must therefore be *pinned* beforehand: held in
memory and protected from eviction. A job that completes pins its result for the dependents that
it has then. This module does so for later dependents: new jobs, retried jobs, and jobs restored
at a restart.

If a job is only in the file, its result is not pinned until the job's deletion, which reads the
disk anyway. All functions here are called without a shard's lock.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from bunqueue_py.core.memory.persistence.archive import find_result, read_archived_job
from bunqueue_py.core.memory.persistence.look_up import load_jobs
from bunqueue_py.core.memory.registries.tombstones import Tombstone
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import COMPLETED
from bunqueue_py.core.model.rows import ENTERED, QUEUE, RESULT_SIZE
from bunqueue_py.errors import StorageCorruptError

CompletedInputs = Mapping[str, bytes | None]
"""Maps the id of each completed dependency of a new job to the encoded result that must be kept in
memory for the new job, or to `None` if there is nothing to keep."""
NO_INPUTS: CompletedInputs = {}


def completed_on_file(state: State, job_ids: Iterable[str]) -> CompletedInputs:
    """Returns the completed jobs among `job_ids`, whether they are in memory or only in the file.
    Each id maps to the job's encoded result, which the caller keeps in memory for a new dependent.
    The value is `None` if the job has no readable result or is only in the file. Without a file,
    returns no jobs. Loads the jobs that are in a tail, so that a dependent may refer to them."""
    if not state.is_stored:
        return NO_INPUTS
    job_ids = list(job_ids)
    load_jobs(state, job_ids)
    found: dict[str, bytes | None] = {}
    for job_id in job_ids:
        record = state.index.get(job_id)
        if record is None:
            if (row := read_archived_job(state, job_id)) is not None:
                found[job_id] = None
                # Record whether the job has a result, because another thread may delete the job
                # before its new dependent is registered. The dependent then gets an error for the
                # lost result, rather than `None`.
                tombstone = Tombstone(row[QUEUE], row[ENTERED], row[RESULT_SIZE] >= 0, None)
                state.tombstones.put(job_id, tombstone)
        elif record.state == COMPLETED:
            found[job_id] = None if record.result_size < 0 else _read_result(state, job_id)
    return found


def pin_results(state: State, job_ids: Iterable[str]) -> None:
    """Loads the results of these jobs into memory, and protects them from eviction. Applies only to
    jobs that are completed, are in memory, and have dependents."""
    for job_id in job_ids:
        record = state.index.get(job_id)
        if record is not None and record.state == COMPLETED and record.result_size >= 0:
            pin_result(state, job_id)


def pin_result(state: State, job_id: str) -> None:
    """If the completed job has dependents, loads its result into memory and protects the result
    from eviction."""
    dependents = state.dependencies.dependents
    if job_id in dependents and job_id not in state.results.pinned:
        state.results.pin(job_id, _read_result(state, job_id))
        # The last dependent may have ended during the read.
        if job_id not in dependents:
            state.results.unpin(job_id)


def _read_result(state: State, job_id: str) -> bytes | None:
    try:
        return find_result(state, job_id)
    except StorageCorruptError:
        return None  # Only the job that reads the damaged result should fail.
