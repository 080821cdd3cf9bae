"""`DlqEntry`: one dead letter, as `queue.dlq.entries()` returns it."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import Any, Generic

from typing_extensions import TypeVar

from bunqueue_py._arguments import ms_to_datetime, optional_datetime
from bunqueue_py.core.job import Job
from bunqueue_py.types import Attempt, Reason

Data = TypeVar("Data", default=Any, covariant=True)
Result = TypeVar("Result", default=Any, covariant=True)


@dataclass(frozen=True)
class DlqEntry(Generic[Data, Result]):
    """A dead letter: a job that has failed permanently.

    - `job`: a snapshot of the job.
    - `entered_at`: when it first failed permanently. A failed automatic retry does not change this,
      nor `expires_at`, but a failure after a manual retry does.
    - `reason`: why the job failed; see `FailureReason`.
    - `error`: the job's last error message.
    - `attempts`: the job's failed runs, as in `Job.failed_attempts`.
    - `retry_count`: how often it was retried from the dead letters.
    - `last_retry_at`: when it was last retried after it had finished, or `None`.
    - `next_retry_at`: the next automatic retry; `None` if there is none.
    - `expires_at`: when it will be removed; `None`: never.
    """

    job: Job[Data, Result]
    entered_at: datetime
    reason: Reason
    error: str
    attempts: Sequence[Attempt]
    retry_count: int
    last_retry_at: datetime | None
    next_retry_at: datetime | None = None
    expires_at: datetime | None = None


def dlq_entry(job: Job) -> DlqEntry:
    """Returns the `DlqEntry` for the snapshot of a failed job."""
    extras = job._extras
    assert extras is not None and extras.failure is not None and extras.dead_letter is not None
    # For a job that `repeat` has added, `last_retry_ms` does not prove a retry, because the field
    # also stores when the job's ttl starts. So look for other evidence that such a job was retried.
    was_retried = (
        job._options.repeat is None
        or extras.dlq_retries > 0
        or any(entry.state == "retried" for entry in job.timeline)
    )
    return DlqEntry(
        job=job,
        entered_at=ms_to_datetime(extras.dead_letter.since_ms),
        reason=extras.failure.reason.value,
        error=extras.failure.error,
        attempts=job.failed_attempts,
        retry_count=extras.dlq_retries,
        last_retry_at=optional_datetime(extras.last_retry_ms if was_retried else None),
        next_retry_at=optional_datetime(extras.dead_letter.next_retry_ms),
        expires_at=optional_datetime(extras.dead_letter.expires_ms),
    )
