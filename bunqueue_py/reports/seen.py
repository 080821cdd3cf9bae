"""`Seen`: how an operator saw a job. An action skips the job if it has changed since."""

from __future__ import annotations

from typing import NamedTuple

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import record_without_data
from bunqueue_py.core.model.selection import has_changed_since
from bunqueue_py.core.model.states import FINISHED

UNFINISHED = "unfinished"
"""All unfinished states count as one, because a job passes through them by itself."""


def seen_state(job: Job) -> str:
    return str(job.state) if job.state in FINISHED else UNFINISHED


class Seen(NamedTuple):
    """A job's state, and when the job had entered it. The job's own time needs no agreement
    between the clocks of two processes."""

    state: str
    entered_ms: int

    @classmethod
    def of(cls, job: Job) -> Seen:
        return cls(seen_state(job), job._entered_ms)

    @classmethod
    def parse(cls, text: str | None) -> Seen | None:
        """Reads what `str` has written. Any other text means that the operator has named the job
        without seeing it."""
        state, _, time = (text or "").partition("_")
        is_valid = state in (UNFINISHED, *FINISHED) and time.isdecimal() and len(time) < 16
        return cls(state, int(time)) if is_valid else None

    def __str__(self) -> str:
        return f"{self.state}_{self.entered_ms}"


def is_as_seen(job: Job, seen: Seen | None) -> bool:
    if seen is None:
        return True
    has_changed = has_changed_since(record_without_data(job), seen.entered_ms)
    return seen.state == seen_state(job) and not has_changed
