"""The state in which an operator saw a job. An action skips a job that has left that state."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py._util.durations import datetime_to_ms
from bunqueue_py.job import Job
from bunqueue_py.model.failure import CANCELLED_REASONS
from bunqueue_py.model.selection import Scope
from bunqueue_py.types import JobState

UNFINISHED = "unfinished"
"""All unfinished states count as one, because a job passes through them by itself."""
COMPLETED = "completed"
FAILED = "failed"
CANCELLED = "cancelled"
"""The job was cancelled or discarded."""


def seen_state(job: Job) -> str:
    if job.state is JobState.FAILED:
        return seen_failure(job.failed_reason)
    return COMPLETED if job.state is JobState.COMPLETED else UNFINISHED


def seen_failure(reason: str | None) -> str:
    """The seen state of a dead letter with that reason or cause."""
    return CANCELLED if reason in CANCELLED_REASONS else FAILED


def is_as_seen(job: Job, seen: str | None) -> bool:
    """Whether the job is still in the seen state. Any other value of `seen` means that the operator
    has named the job without seeing it."""
    return seen not in (UNFINISHED, COMPLETED, FAILED, CANCELLED) or seen == seen_state(job)


def scope_of(jobs: Sequence[Job]) -> Scope:
    """Returns a scope that each of these jobs leaves when its seen state changes. The jobs are all
    completed, or all dead letters."""
    state = jobs[0].state
    if CANCELLED not in map(seen_state, jobs):
        return Scope(None, [state], skips=("cancelled",))
    # No scope has only cancelled jobs. A job that has failed since it was read has a later time.
    return Scope(None, [state], datetime_to_ms(max(job.entered_at for job in jobs), "entered_at"))
