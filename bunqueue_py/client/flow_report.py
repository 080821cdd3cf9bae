"""What the command and the dashboard read about flows, and tell an operator."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Collection, Sequence
from typing import NamedTuple

from bunqueue_py.client.arguments import MAX_PAGE
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.client.readonly import ReadonlyManager
from bunqueue_py.engines.operations import Queries
from bunqueue_py.errors import JobStateError
from bunqueue_py.job import Job
from bunqueue_py.model.bulk import Unfinished
from bunqueue_py.model.edges import edges_of
from bunqueue_py.model.failure import CANCELLED_REASONS, one_line
from bunqueue_py.model.search import ALL_JOBS
from bunqueue_py.types import JobCounts, JobState

MAX_NAMED = 10
"""The most jobs that a list of related jobs names."""
_FAILED_DEPENDENCY = re.compile(r"(?:child|dependency) ([0-9a-f-]{36}) of queue ")
_MAX_READS = 10
"""How many jobs are read for one error. One is enough unless the error was shortened."""


class Dependents(NamedTuple):
    """Ids of jobs that have not completed, oldest first. `direct` need the job themselves. `last`
    need it directly or through others, and no job needs them."""

    direct: list[str]
    last: list[str]


def dependents_of(manager: BaseManager, job_id: str) -> Dependents:
    above = manager._engine.dependents_above(job_id)
    last = {other for others in above.values() for other in others if other not in above}
    return Dependents(sorted(above.get(job_id, ())), sorted(last))


def jobs_to_name(manager: BaseManager, ids: list[str]) -> list[Job]:
    """Reads only as many of the jobs as a list of related jobs names."""
    return manager._engine.get_many(ids[:MAX_NAMED])


def unfinished_in(engine: Queries, queues: Collection[str]) -> Unfinished:
    """Reads what `cancel_all` must know about the jobs of those queues."""
    dependencies = {
        job.id: (*job.depends_on, *job.children_ids)
        for queue in sorted(queues)
        for job in engine.iter_jobs(queue, [JobState.WAITING_CHILDREN])
    }
    running: set[str] = set()
    for queue in queues:
        running.update(engine.select_ids(queue, [JobState.ACTIVE], ALL_JOBS, None, MAX_PAGE))
    return Unfinished(dependencies, running)


def counts_of(manager: BaseManager, jobs: Sequence[Job]) -> JobCounts:
    """The counts of the flow whose `jobs()` these are. Reads the flow again only if some of its
    jobs were deleted. A read-only view cannot tell how those had ended, and leaves them out."""
    ids = {job.id for job in jobs}
    has_deleted = any(other not in ids for job in jobs for other, _ in edges_of(job))
    if has_deleted and not isinstance(manager, ReadonlyManager):
        return jobs[0].flow().counts()
    return JobCounts(**Counter(str(job.state).replace("-", "_") for job in jobs))


def progress_text(counts: JobCounts) -> str:
    """Returns the counts as a sentence.

    >>> progress_text(JobCounts(completed=199, failed=1))
    '199 of 200 completed, 1 failed'
    """
    parts = [f"{counts.completed:,} of {counts.total:,} completed"]
    if counts.failed:
        parts.append(f"{counts.failed:,} failed")
    if counts.active:
        parts.append(f"{counts.active:,} running")
    return ", ".join(parts)


def may_quote_failure(reason: str | None, error: str | None) -> bool:
    """Whether the error can come from a dependency, or from a child of `steps.start`."""
    return reason == "dependency_failed" or (error or "").startswith("StepFailedError: ")


class FirstFailures:
    """Finds the job that failed first, for jobs that have failed because of a dependency.

    A listing uses one instance, because thousands of its rows may lead to the same large job.
    `error_of` returns a job's error as the listing may show it.
    """

    def __init__(
        self, manager: BaseManager, error_of: Callable[[Job], str | None] = lambda job: job.error
    ) -> None:
        self._manager = manager
        self._error_of = error_of
        self._read_jobs: dict[str, tuple[str | None, str]] = {}

    def describe(self, reason: str | None, error: str | None) -> str:
        """The task that failed first, and its error. Empty for other failures, and if that job has
        since been retried or deleted."""
        job_id = _quoted_job(reason, error)
        text = ""
        for _ in range(_MAX_READS):
            if job_id is None:
                break
            if job_id not in self._read_jobs:
                self._read_jobs[job_id] = self._read(job_id)
            job_id, text = self._read_jobs[job_id]
        return text

    def summary(self, reason: str | None, error: str | None) -> str:
        """The error in one line, which begins with the task that failed first, if any."""
        return one_line(self.describe(reason, error) or error or "")

    def _read(self, job_id: str) -> tuple[str | None, str]:
        """The id of the job whose failure has failed this job, or else this job's own failure."""
        job = self._manager.get_job(job_id)
        if job is None or job.state != "failed":
            return None, ""
        if earlier_id := _quoted_job(job.failed_reason, job.error):
            return earlier_id, ""
        return None, f"{job.name} failed: {self._error_of(job)}"


def _quoted_job(reason: str | None, error: str | None) -> str | None:
    # The error quotes that of each stage, so following it is cheaper than reading the flow.
    ids = _FAILED_DEPENDENCY.findall(error or "") if may_quote_failure(reason, error) else []
    return ids[-1] if ids else None


def retry_flow(
    manager: BaseManager, job_id: str, include_cancelled: bool, if_cancelled: str
) -> int:
    """`Flow.retry`, with refusals whose remedies need no Python. `if_cancelled` is the remedy for
    a cancelled job."""
    try:
        return manager._flow(job_id).retry(include_cancelled=include_cancelled)
    except JobStateError as error:
        match error._obstacle:
            case ("deleted", _):
                why = f"the flow needs job {error.job_id}, which was deleted. Start the flow anew"
            case ("at_most_once", name):
                why = (
                    f"job {error.job_id} ({name}) may run at most once, and has started. Check "
                    "whether its work was done. If not, retry that job by itself, and then the flow"
                )
            case (reason, name) if reason in CANCELLED_REASONS:
                why = f"job {error.job_id} ({name}) was {reason}. {if_cancelled}"
            case _:
                raise
        raise JobStateError(f"nothing was retried: {why}", job_id=error.job_id) from None
