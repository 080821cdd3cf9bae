"""`PulledJobs`: which thread has pulled which job, so that an error can fail the right one."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from itertools import islice
from threading import get_ident
from typing import TYPE_CHECKING

from bunqueue_py.core.job import Job
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.core.engine.interface import Engine


_PAGE = 100
_SPARE = 1000


class PulledJobs:
    """The runs that this manager has pulled, and has not been asked to end.

    A run that ends in another way, as when its lock expires, leaves its entry behind. So a pull
    first calls `prune` if there are more than `max_size` entries.
    """

    __slots__ = ("has_pulled", "max_size", "runs")

    def __init__(self) -> None:
        #: By token, in the order of the pulls: the job's id, and the thread that has pulled it.
        self.runs: dict[str | None, tuple[str, int]] = {}
        self.max_size = _SPARE
        #: Whether the manager has ever pulled a job.
        self.has_pulled = False

    def __len__(self) -> int:
        return len(self.runs)

    def note(self, jobs: Iterable[Job]) -> None:
        """Records that the current thread has pulled the jobs."""
        thread = get_ident()
        for job in jobs:
            self.runs[job.token] = job._id, thread
            self.has_pulled = True

    def prune(self, engine: Engine) -> None:
        """Forgets all runs but the latest of each job that is active."""
        runs = self.runs.copy()
        latest = {job_id: token for token, (job_id, _) in runs.items()}
        for token in runs.keys() - {token for _, token in _active(engine, iter(latest.items()))}:
            self.runs.pop(token, None)
        self.max_size = 2 * len(self.runs) + _SPARE

    def of_this_thread(self, engine: Engine) -> Iterator[tuple[Job, str | None]]:
        """Yields the active jobs that the current thread has pulled, oldest first, with the tokens
        of those pulls. Another run may hold such a job by now."""
        thread = get_ident()
        runs = self.runs.copy().items()
        return _active(engine, ((job_id, token) for token, (job_id, by) in runs if by == thread))


def _active(
    engine: Engine, runs: Iterator[tuple[str, str | None]]
) -> Iterator[tuple[Job, str | None]]:
    while page := list(islice(runs, _PAGE)):
        jobs = {job.id: job for job in engine.get_many([job_id for job_id, _ in page])}
        for job_id, token in page:
            if job_id in jobs and jobs[job_id].state is JobState.ACTIVE:
                yield jobs[job_id], token
