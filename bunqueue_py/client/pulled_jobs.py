"""`PulledJobs`: which thread has pulled which job, so that an error can fail the right one."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from threading import get_ident

from bunqueue_py.engines.interface import Engine
from bunqueue_py.job import Job
from bunqueue_py.model.options import MAX_BATCH
from bunqueue_py.types import JobState

_PAGE = 100


class PulledJobs(dict[str | None, tuple[str, int]]):
    """By token, in the order of the pulls: the job's id, and the thread that has pulled it.

    The manager deletes an entry when it is asked to end that run. A run that ends in another way,
    as when its lock expires, leaves its entry behind until newer entries push it out.
    """

    def note(self, jobs: Iterable[Job]) -> None:
        """Records that the current thread has pulled the jobs."""
        for job in jobs:
            self[job.token] = job._id, get_ident()
        if len(self) > 2 * MAX_BATCH:
            for token in list(self)[:-MAX_BATCH]:
                self.pop(token, None)

    def of_this_thread(self, engine: Engine) -> Iterator[tuple[Job, str | None]]:
        """Yields the active jobs that the current thread has pulled, oldest first, with the tokens
        of those pulls. Another run may hold such a job by now."""
        thread = get_ident()
        runs = ((job_id, token) for token, (job_id, by) in self.copy().items() if by == thread)
        while page := list(islice(runs, _PAGE)):
            jobs = {job.id: job for job in engine.get_many([job_id for job_id, _ in page])}
            for job_id, token in page:
                if job_id in jobs and jobs[job_id].state is JobState.ACTIVE:
                    yield jobs[job_id], token
