"""The state in which an operator saw a job. An action skips a job that has left that state."""

from __future__ import annotations

from bunqueue_py.job import Job
from bunqueue_py.model.state_words import FINISHED

UNFINISHED = "unfinished"
"""All unfinished states count as one, because a job passes through them by itself."""


def seen_state(job: Job) -> str:
    return str(job.state) if job.state in FINISHED else UNFINISHED


def is_as_seen(job: Job, seen: str | None) -> bool:
    """Whether the job is still in the seen state. Any other value of `seen` means that the operator
    has named the job without seeing it."""
    return seen not in (UNFINISHED, *FINISHED) or seen == seen_state(job)
