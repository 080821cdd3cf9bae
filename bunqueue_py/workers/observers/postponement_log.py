"""Warns of a job that is postponed again and again, probably by mistake.

A postponed job uses no attempt, so it never fails. A request that a service always refuses with
`RateLimited` would block its queue or group forever. A job that computes its `DelayJob` from a
deadline that has passed would run once a second forever.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from bunqueue_py._util.concurrency.locks import LEAF, make_lock
from bunqueue_py._util.loggers import get_logger
from bunqueue_py.errors import DelayJob, RateLimited
from bunqueue_py.job import Job
from bunqueue_py.model.failure import describe, one_line, plain_attribute
from bunqueue_py.workers.observers.runs import RunEnd, RunObserver

_log = get_logger("bunqueue_py.worker")

WARN_AT = frozenset(10 * 2**n for n in range(40))
"""A warning is logged when a job has raised `RateLimited`, or `DelayJob` with a negative delay,
this many times in a row: 10, 20, 40 and so on."""
MAX_JOBS = 10_000
"""The most jobs whose postponements are counted. The oldest counts are dropped, because another
worker may have finished their jobs."""

_Warn = Callable[[Job, int, BaseException | None], None]


class PostponementLog(RunObserver):
    def __init__(self) -> None:
        self._lock = make_lock("postponement log", LEAF)
        #: by job id: the warning function for the job's latest kind of postponement, and how many
        #: times in a row the job was postponed in that way
        self._counts: dict[str, tuple[_Warn, int]] = {}

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        if end.outcome == "postponed" and (warn := _warning_for(end.error)):
            count = self._count(jobs[0], warn)
            if count in WARN_AT:
                warn(jobs[0], count, end.error)
        elif self._counts:
            for job_id in [job._id for job in jobs if job._id in self._counts]:
                with self._lock:
                    self._counts.pop(job_id, None)

    def _count(self, job: Job, warn: _Warn) -> int:
        with self._lock:
            earlier, count = self._counts.pop(job.id, (warn, 0))
            count = count + 1 if earlier is warn else 1
            self._counts[job.id] = warn, count
            if len(self._counts) > MAX_JOBS:
                del self._counts[next(iter(self._counts))]
        return count


def _warning_for(error: BaseException | None) -> _Warn | None:
    if issubclass(type(error), RateLimited):
        return _warn_of_rate_limit
    if issubclass(type(error), DelayJob) and plain_attribute(error, "_was_negative"):
        return _warn_of_negative_delay
    return None


def _warn_of_negative_delay(job: Job, count: int, error: BaseException | None) -> None:
    _log.warning(
        "queue %r: job %r (%s) has raised DelayJob with a negative delay %d times in a row, and "
        "runs again every second. If its deadline has passed, raise UnrecoverableError instead",
        job.queue,
        job.name,
        job.id,
        count,
        extra={"queue": job.queue, "job_id": job.id},
    )


def _warn_of_rate_limit(job: Job, count: int, error: BaseException | None) -> None:
    cause = plain_attribute(error, "__cause__")
    if cause is None and not plain_attribute(error, "__suppress_context__"):
        cause = plain_attribute(error, "__context__")
    _log.warning(
        "queue %r: job %r (%s) has raised RateLimited %d times in a row, and holds up its %s. "
        "Cancel the job if it can never succeed%s",
        job.queue,
        job.name,
        job.id,
        count,
        "queue" if job.group is None else "group",
        "" if cause is None else f". The cause: {one_line(describe(cause)[0])}",
        extra={"queue": job.queue, "job_id": job.id},
    )
