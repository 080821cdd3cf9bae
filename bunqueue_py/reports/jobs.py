"""What the command and the dashboard say about jobs and flows."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from datetime import datetime
from typing import NamedTuple

from typing_extensions import Unpack

from bunqueue_py._arguments import datetime_to_ms
from bunqueue_py.core.api.arguments import search
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.api.search_result import SearchResult
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import UNSUCCESSFUL_STATES, checked_queue_name
from bunqueue_py.core.model.failure import CANCELLED_REASONS, DEPENDENCY_REASONS, one_line
from bunqueue_py.core.model.figures import HealthReport, HungRun
from bunqueue_py.core.model.options import Keep, Options
from bunqueue_py.core.model.rows import edges_of
from bunqueue_py.core.model.search import Order, Scope, SearchTerms, job_filter
from bunqueue_py.core.model.timing import Backoff
from bunqueue_py.core.util.display import time_span
from bunqueue_py.errors import JobStateError
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.sqlite.readonly import ReadonlyManager
from bunqueue_py.types import DlqCause, JobCounts, JobState

# -- delayed jobs ----------------------------------------------------------------------------------
# Finds the delayed jobs that the command line and the dashboard list as "later" or "retrying".


LATER = {JobState.DELAYED: Order.SOONEST, JobState.WAITING_CHILDREN: Order.NEWEST}
"""The two parts of the list, each with its order."""
_IN_BLOCKED = "blocked."
"""The start of a cursor that points into the second part."""


def find_later(
    manager: Manager,
    queue: str | None,
    *,
    retrying: bool = False,
    offset: int = 0,
    limit: int = 100,
    look_at: int = 10_000,
    cursor: str | None = None,
    **terms: Unpack[SearchTerms],
) -> SearchResult:
    """Searches the delayed jobs of the queue (`None`: of all queues), soonest first, and then the
    jobs that wait for other jobs, newest first. Examines at most `look_at` jobs of each kind. The
    search was cut short if the result's `looked_at` is below its `total`, and goes on with its
    `cursor`.

    With `retrying`, searches only the delayed jobs that wait for a retry. Other delayed jobs then
    do not count towards `look_at`.
    """
    name = None if queue is None else checked_queue_name(queue)
    wanted = job_filter(terms)._replace(retrying=retrying)

    def find(state: JobState, offset: int, limit: int, cursor: str | None) -> SearchResult:
        return search(
            manager._engine,
            Scope(name, [state]),
            wanted,
            order=LATER[state],
            offset=offset,
            limit=limit,
            look_at=look_at,
            cursor=cursor,
        )

    if retrying:
        return find(JobState.DELAYED, offset, limit, cursor)
    if cursor is not None and cursor.startswith(_IN_BLOCKED):
        passed = manager._engine.count(name, [JobState.DELAYED])
        delayed = SearchResult([], 0, passed, passed)
        cursor = cursor.removeprefix(_IN_BLOCKED) or None
    else:
        delayed = find(JobState.DELAYED, offset, limit, cursor)
        cursor = None
    if delayed.looked_at < delayed.total:
        unsearched = manager._engine.count(name, [JobState.WAITING_CHILDREN])
        return replace(delayed, total=delayed.total + unsearched)
    room = limit - min(limit, max(0, delayed.matches - offset))
    blocked = find(JobState.WAITING_CHILDREN, max(0, offset - delayed.matches), room, cursor)
    if blocked.matches and limit and not room:
        following: str | None = _IN_BLOCKED
    else:
        following = blocked.cursor and _IN_BLOCKED + blocked.cursor
    return SearchResult(
        [*delayed.jobs, *blocked.jobs],
        delayed.matches + blocked.matches,
        delayed.looked_at + blocked.looked_at,
        delayed.total + blocked.total,
        delayed.cursor or following,
    )


# -- hung jobs -------------------------------------------------------------------------------------
# Describes hung jobs for the dashboard and the command line. A job is hung if its handler still
# runs after its attempt has ended, for example by a timeout.


RETRY_WARNING = "A retry may run beside the old call, and repeat its effects."

_SLOT_TEXTS = {
    True: " Its slot was replaced, so other jobs can run.",
    False: " It occupies its slot until it returns.",
}


class HungJob(NamedTuple):
    """A job whose function still runs although its run has ended.

    - `run`: the engine's record of that run.
    - `name`: the job's name, or `None` if the job was removed.
    - `seconds`: for how long the function has been running, if that is known.
    """

    run: HungRun
    name: str | None
    seconds: float | None

    @property
    def description(self) -> str:
        started = "" if self.seconds is None else f", where it began {time_span(self.seconds)} ago"
        return (
            f"Its attempt has ended, but the function still runs in worker {self.run.worker!r}"
            f"{started}.{_SLOT_TEXTS[self.run.is_replaced]}"
        )

    def __str__(self) -> str:
        task = "a removed job" if self.name is None else self.name
        return f"{task} of {self.run.queue} hangs (job {self.run.job_id}). {self.description}"


def hung_jobs(manager: Manager, job_id: str | None = None) -> list[HungJob]:
    """Returns the jobs whose handlers still run after their attempts have ended, oldest first.
    `job_id` limits the result to one job. For a read-only manager, the list is empty."""
    if not isinstance(manager, QueueManager):
        return []
    runs = [run for run in manager.backend.hung_runs() if job_id in (None, run.job_id)]
    if not runs:
        return []
    names = {job.id: job.name for job in manager._engine.get_many([run.job_id for run in runs])}
    now_ms = datetime_to_ms(manager.now, "now")
    return [
        HungJob(
            run,
            names.get(run.job_id),
            None if run.started_ms is None else (now_ms - run.started_ms) / 1000,
        )
        for run in sorted(runs, key=lambda run: run.started_ms or 0)
    ]


def hung_of_tasks(manager: Manager, causes: Iterable[DlqCause]) -> list[HungJob]:
    """Returns the hung jobs that may be among these groups of dead letters. Matches by queue and
    name, since a `DlqCause` does not list the ids of its jobs."""
    tasks = {(cause.queue, cause.name) for cause in causes}
    return [hung for hung in hung_jobs(manager) if (hung.run.queue, hung.name) in tasks]


def other_problems(report: HealthReport, hung: list[HungJob]) -> list[str]:
    """Returns the problems of a health report, except those about the jobs in `hung`, which have a
    better description of their own."""
    ids = {job.run.job_id for job in hung}
    overdue = (each for each in report.findings if each.reason == "handler_overdue")
    covered = {each.message for each in overdue if each.subject in ids}
    return [problem for problem in report.problems if problem not in covered]


# -- job details -----------------------------------------------------------------------------------
# The details of a job that the command and the dashboard show: its times, options and origin.


_MAX_HISTORIES = 200


def times_of(job: Job) -> dict[str, datetime]:
    was_delayed = job.state is JobState.DELAYED or job.run_at > job.created_at
    times = {
        "added": job.created_at,
        "due": job.run_at if was_delayed else None,
        "started": job.started_at,
        "ended": job.finished_at,
    }
    return {title: time for title, time in times.items() if time is not None}


def run_time_of(job: Job) -> float | None:
    """Returns how many seconds the last run of a finished job took, or `None` if that is
    unknown."""
    if job.state is JobState.COMPLETED and job.started_at is not None:
        return (job.entered_at - job.started_at).total_seconds()
    # Use the attempt's own duration, since a job may have been cancelled long after its last run.
    attempts = job.failed_attempts if job.state in UNSUCCESSFUL_STATES else []
    return attempts[-1].duration if attempts else None


def options_of(job: Job) -> dict[str, str]:
    """Returns the job's options that differ from their defaults, as text by name. Leaves out the
    options that contain the application's own text, such as tags."""
    texts = {"priority": str(job.priority)} if job.priority else {}
    defaults = Options()
    names = "attempts backoff timeout_ms ttl_ms stall_timeout_ms lifo durable stack_trace_limit"
    for name in (*names.split(), "remove_on_complete", "remove_on_fail", "sequence_on_fail"):
        value = getattr(job._options, name)
        if value != getattr(defaults, name):
            texts[name.removesuffix("_ms")] = _option_text(name, value)
    if job._options.repeat is not None:
        texts["repeat"] = f"run {job._options.repeat.run:,}"
    return texts


def _option_text(name: str, value: object) -> str:
    if isinstance(value, Backoff):
        return value.kind if value.fn else f"{value.kind}, {value.delay_ms / 1000:g} s"
    if isinstance(value, Keep):
        return f"KeepJobs(count={value.count}, age={value.age_ms and value.age_ms / 1000})"
    if isinstance(value, int) and name.endswith("_ms"):
        return f"{value / 1000:,.13g} s"
    return str(value)


def schedule_of(manager: Manager, job: Job) -> str | None:
    """Returns the id of the schedule that has added the job, or `None` if none is found. A schedule
    remembers only its last ten jobs."""
    candidates = manager.schedulers.list(job.queue, with_data=False)
    candidates.sort(key=lambda each: (each.last_job_id != job.id, each.job.name != job.name))
    keys = [(each.queue, each.id) for each in candidates[:_MAX_HISTORIES]]
    for each, history in zip(candidates, manager._engine.schedule_histories(keys), strict=False):
        if any(run.job_id == job.id for run in history or ()):
            return each.id
    return None


# -- flow status -----------------------------------------------------------------------------------
# Reads and describes the status of a flow, and retries flows, for the command line and the
# dashboard.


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
