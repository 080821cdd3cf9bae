"""Flows as the command line and the dashboard show and retry them."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Sequence
from typing import NamedTuple

from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import CANCELLED_REASONS, DEPENDENCY_REASONS, one_line
from bunqueue_py.core.model.rows import edges_of
from bunqueue_py.core.model.states import UNSUCCESSFUL_STATES
from bunqueue_py.errors import JobStateError
from bunqueue_py.sqlite.readonly_manager import ReadonlyManager
from bunqueue_py.types import JobCounts

MAX_NAMED = 10
"""How many jobs the command and the dashboard show in a list of related jobs."""
_FAILED_DEPENDENCY = re.compile(r"(?:child|dependency) ([0-9a-f-]{36}) of queue ")
_CANCELLATION = re.compile(r"^cancelled(: | before it finished)")
_MAX_READS = 10
"""How many jobs are read at most to trace an error back to the first failure. One is enough unless
the error's text was shortened."""


class Dependents(NamedTuple):
    """The ids of the jobs that depend on a given job and have not completed, oldest first.

    - `direct`: the job's parent and direct dependents.
    - `last`: the direct or indirect dependents on which no other of these jobs depends.
    """

    direct: list[str]
    last: list[str]


def dependents_of(manager: Manager, job_id: str) -> Dependents:
    above = manager._engine.dependents_above(job_id)
    last = {other for others in above.values() for other in others if other not in above}
    return Dependents(sorted(above.get(job_id, ())), sorted(last))


def jobs_to_name(manager: Manager, ids: list[str]) -> list[Job]:
    """Reads the first `MAX_NAMED` of these jobs, to show them in a list of related jobs."""
    return manager._engine.get_many(ids[:MAX_NAMED])


def counts_of(manager: Manager, jobs: Sequence[Job]) -> JobCounts:
    """Counts a flow's jobs by state. `jobs` is the result of `Flow.jobs()`.

    Reads the flow again only if some of its jobs were deleted. A read-only view cannot tell how the
    deleted jobs had ended, and leaves them out.
    """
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
    if counts.cancelled:
        parts.append(f"{counts.cancelled:,} cancelled")
    if counts.active:
        parts.append(f"{counts.active:,} running")
    return ", ".join(parts)


def may_quote_failure(reason: str | None, error: str | None) -> bool:
    """Whether a job's error text may quote the error of another job: a failed dependency, or a
    failed child that the job started with `steps.start`."""
    return reason in DEPENDENCY_REASONS or (error or "").startswith("StepFailedError: ")


class FirstFailures:
    """Finds the job that failed first, for jobs that have failed because of a dependency.

    An instance caches what it reads. Use one instance for a whole list of failed jobs, because
    thousands of them may have failed due to the same job, which may be large. `error_of` returns
    the text to display for a job's error.
    """

    def __init__(
        self, manager: Manager, error_of: Callable[[Job], str | None] = lambda job: job.error
    ) -> None:
        self._manager = manager
        self._error_of = error_of
        self._read_jobs: dict[str, tuple[str | None, str]] = {}
        self._cancelled: set[str] = set()

    def describe(self, reason: str | None, error: str | None) -> str:
        """Traces a job's error back through its dependencies to the job that failed first, and
        returns "<name> failed: <error>" or "<name> was cancelled" for that first job. Returns "" if
        no other job has caused the error, or if the first job has since been retried or deleted."""
        return self._trace(reason, error)[1]

    def is_cancellation(self, reason: str | None, error: str | None) -> bool:
        """Whether the job that `describe` names was cancelled."""
        return self._trace(reason, error)[0] in self._cancelled

    def _trace(self, reason: str | None, error: str | None) -> tuple[str | None, str]:
        """Returns the id and the description of the job that failed first."""
        job_id = _quoted_job(reason, error)
        for _ in range(_MAX_READS):
            if job_id is None:
                break
            if job_id not in self._read_jobs:
                self._read_jobs[job_id] = self._read(job_id)
            earlier_id, text = self._read_jobs[job_id]
            if earlier_id is None:
                return job_id, text
            job_id = earlier_id
        return None, ""

    def summary(self, reason: str | None, error: str | None) -> str:
        """Returns a job's error in one line. If a failed dependency has caused the error, returns
        the name and error of the job that failed first instead, if that job is found."""
        return one_line(self.describe(reason, error) or error or "")

    def _read(self, job_id: str) -> tuple[str | None, str]:
        """Reads one job in a chain of failures. Returns `(id, "")` if the job has failed because of
        the job with that id, and `(None, description)` if it has failed by itself. Returns
        `(None, "")` if the job was retried or deleted."""
        job = self._manager.get_job(job_id)
        if job is None or job.state not in UNSUCCESSFUL_STATES:
            return None, ""
        if job.state == "cancelled":
            self._cancelled.add(job_id)
            why = _CANCELLATION.sub("", self._error_of(job) or "")
            return None, f"{job.name} was cancelled{why and ': '}{why}"
        if earlier_id := _quoted_job(job.failed_reason, job.error):
            return earlier_id, ""
        return None, f"{job.name} failed: {self._error_of(job)}"


def quoted_jobs(error: str) -> list[str]:
    """Returns the ids of the failed dependencies whose errors this error quotes."""
    return _FAILED_DEPENDENCY.findall(error)


def _quoted_job(reason: str | None, error: str | None) -> str | None:
    # A job's error quotes the error of its failed dependency, and so on, so the last id belongs to
    # the earliest quoted failure. Parsing the text is cheaper than reading the flow.
    ids = quoted_jobs(error or "") if may_quote_failure(reason, error) else []
    return ids[-1] if ids else None


def lacks_a_job(manager: Manager, job_id: str) -> bool:
    """Whether the job's flow can never be retried, because a job that it needs was deleted."""
    if isinstance(manager, ReadonlyManager):
        return False  # It cannot tell how a deleted job had ended.
    flow = manager._flow(job_id)
    try:
        flow._plan_retry(flow._read_all(), include_cancelled=True)
    except JobStateError as error:
        return error._obstacle == ("deleted", "")
    return False


def retry_flow(manager: Manager, job_id: str, include_cancelled: bool, if_cancelled: str) -> int:
    """Retries the job's flow, and returns the number of retried jobs. Rewords the errors of
    `Flow.retry` for an operator, who cannot follow advice to call Python methods. `if_cancelled` is
    the advice to give if a cancelled job prevents the retry."""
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
