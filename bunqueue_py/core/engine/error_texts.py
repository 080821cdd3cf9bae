"""Errors and failure messages that are the same in all engines."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.core.engine.operation_values import Refusal
from bunqueue_py.core.job import Job, not_found_error
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.errors import (
    BulkAddError,
    BunqueueError,
    DuplicateJobError,
    JobNotFoundError,
    JobStateError,
    LockError,
    ManagerClosedError,
    ResultExpiredError,
    SerializationError,
    StorageError,
    ValidationError,
)
from bunqueue_py.types import FailureReason, JobState

OR_UNCOMMITTED = ", or it was added inside joining() and the transaction has not committed"

NOTHING_TO_AWAIT = Failure(
    FailureReason.UNRECOVERABLE,
    "WaitForChildren: all children have finished, and nothing has changed since the job last asked "
    "to wait, so it would run forever; wait only while unprocessed_children() lists any",
)
CHILDLESS = Failure(
    FailureReason.UNRECOVERABLE,
    "WaitForChildren: the job has no children and depends on nothing, so it would wait forever or "
    "run forever; call add_child() first",
)


def awaits_signal_error(job_id: str, name: str) -> JobStateError:
    return JobStateError(
        f"job {job_id} waits for the signal {name!r}, and cannot be promoted: signal() lets it "
        "continue, cancel() ends it",
        job_id=job_id,
    )


def state_error(job_id: str, state: JobState, what: str) -> JobStateError:
    """`what` completes the message "cannot be ..."."""
    hint = "; retry() runs it again" if state in FINISHED else ""
    return JobStateError(f"job {job_id} is {state} and cannot be {what}{hint}", job_id=job_id)


def in_sequence_error(job_id: str, what: str) -> JobStateError:
    """`what` completes the message "cannot be ..."."""
    why = "the order of the adds alone decides when the jobs of a sequence run"
    return JobStateError(f"job {job_id} cannot be {what}: {why}", job_id=job_id)


def expires_first_error(job_id: str) -> ValidationError:
    return ValidationError(
        f"job {job_id} would expire before it is due, because its ttl does not move with its "
        "delay. Choose a shorter delay, or add the job again"
    )


def active_error(job_id: str) -> JobStateError:
    return JobStateError(
        f"job {job_id} is active and cannot be removed; wait until it has finished", job_id=job_id
    )


def not_dead_error(job_id: str) -> JobStateError:
    return JobStateError(f"job {job_id} is not among the dead letters", job_id=job_id)


def retry_error(job_id: str, refusal: Refusal) -> DuplicateJobError | JobStateError:
    if refusal.owner is not None:
        return DuplicateJobError(
            f"job {job_id} cannot run again: its deduplication key {refusal.key!r} belongs to job "
            f"{refusal.owner} now. Wait until that has ended, remove it, or release the key",
            job_id=job_id,
            key=refusal.key,
            owner=refusal.owner,
        )
    if refusal.obstacle is not None:
        text = f"job {job_id} cannot be retried, because {refusal.obstacle}"
    else:
        text = f"job {job_id} is {refusal.state}; only a finished job can be retried"
    return JobStateError(text, job_id=job_id)


def trimmed_text(queue: str, max_entries: int) -> str:
    """The warning that `max_entries` has deleted dead letters."""
    return (
        f"the oldest dead letters of queue {queue!r} are being deleted: there are more than "
        f"max_entries ({max_entries:,}). To keep more, call queue.dlq.configure(max_entries=...)"
    )


def not_visible_error(job_id: str) -> JobNotFoundError:
    """The error for a job that PostgreSQL does not find. It names both possible causes, because the
    database cannot tell a missing job from an uncommitted one."""
    return JobNotFoundError(f"{not_found_error(job_id)}{OR_UNCOMMITTED}", job_id=job_id)


def not_issued_error(job_id: str) -> LockError:
    return LockError(
        f"job {job_id} is not held by this token: the token is missing, was never issued for the "
        "job, or dates from before a restart. Use the Job that pull() returned, or give its token. "
        "In a handler, use its own Job, which current_job() also returns",
        job_id=job_id,
    )


def active_jobs_error(queue_name: str, active: int) -> JobStateError:
    return JobStateError(
        f"queue {queue_name!r} has {active} active jobs; wait for them, "
        "close its workers, or obliterate(force=True)"
    )


def closed_error() -> ManagerClosedError:
    return ManagerClosedError("this manager is closed; open a new QueueManager")


def job_without_run_error(job_id: str) -> LockError:
    return LockError(
        f"this Job {job_id} was only looked up: only a Job that was passed to a handler or "
        "returned by pull() has a run that can be cancelled",
        job_id=job_id,
    )


def expired_result_error(job_id: str) -> ResultExpiredError:
    return ResultExpiredError(
        f"job {job_id} completed, but was deleted, and its result was erased with it or evicted "
        "later (keep_results, max_completed_bytes)"
    )


def expired_dependency_error(job_id: str, other: str) -> ResultExpiredError:
    return ResultExpiredError(
        f"job {job_id} waited for job {other}, whose result was erased or evicted (keep_results) "
        "before the wait began or after the waiting job finished, or which was retried and then "
        "removed"
    )


def bulk_add_error(
    refused: BunqueueError,
    jobs: Sequence[Job],
    problem: StorageError | None,
    index: int,
) -> BulkAddError:
    """The error of a batch whose job at `index` was refused with the error `refused`.

    - `jobs`: the jobs that were added before it.
    - `problem`: the error that has kept these jobs from being committed, if any.
    """
    text = f"jobs[{index}]: {refused}. The {len(jobs)} before it were added (accepted)"
    if problem is not None:
        text += f", and: {problem}"
    return BulkAddError(text, accepted=jobs, index=index)


def error_at(place: str, error: ValidationError | SerializationError | TypeError) -> Exception:
    """Returns an error of the same kind whose message begins with `place`, the job's position in
    its batch or flow, such as `jobs[3]`."""
    if isinstance(error, SerializationError):
        return SerializationError(f"{place}: {error}", path=error.path)
    kind = ValidationError if isinstance(error, ValidationError) else TypeError
    return kind(f"{place}: {error}")
