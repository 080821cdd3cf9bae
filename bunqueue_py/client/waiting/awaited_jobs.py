"""Records which jobs a handler waits for, so that a closing worker still starts those jobs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from itertools import islice

from bunqueue_py.job import Job
from bunqueue_py.model.rows import CURRENT_JOB
from bunqueue_py.model.run import Wait

MAX_IDS = 256
"""How many jobs of one wait are recorded. The wait records later ones as these finish."""

_OUTSIDE_OF_HANDLERS = nullcontext()


def awaiting(
    job_ids: Iterable[str] = (), *, queue: str | None = None
) -> AbstractContextManager[None]:
    """Returns a context manager for the time in which the caller waits for these jobs, or for all
    jobs of the queue."""
    job = CURRENT_JOB.get()
    if not isinstance(job, Job) or not job._run.is_in_handler:
        return _OUTSIDE_OF_HANDLERS
    return _recorded(job, queue or list(islice(job_ids, MAX_IDS)))


@contextmanager
def _recorded(job: Job, wait: Wait) -> Iterator[None]:
    job._manager._note_wait(job, wait, True)
    try:
        yield
    finally:
        job._manager._note_wait(job, wait, False)
