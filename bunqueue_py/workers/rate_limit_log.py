"""Warns of a job that raises `RateLimited` again and again.

Such a job keeps its position and uses no attempt. So a request that a service always refuses would
block its queue or group forever, without any failure.
"""

from __future__ import annotations

import logging
from collections.abc import Sequence

from bunqueue_py._util.log_calls import log
from bunqueue_py._util.sync import LEAF, make_lock
from bunqueue_py.errors import RateLimited
from bunqueue_py.job import Job
from bunqueue_py.model.failure import describe, one_line, plain_attribute
from bunqueue_py.workers.runs import RunEnd, RunObserver

_log = logging.getLogger("bunqueue_py.worker")

WARN_AT = frozenset(10 * 2**n for n in range(40))
"""The warnings come at the tenth time, and whenever the count has doubled."""
MAX_JOBS = 10_000
"""Another worker may finish a job that this one has counted, so the oldest counts are dropped."""


class RateLimitLog(RunObserver):
    def __init__(self) -> None:
        self._lock = make_lock("rate limit log", LEAF)
        self._counts: dict[str, int] = {}

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        if end.outcome == "postponed" and issubclass(type(end.error), RateLimited):
            count = self._count(jobs[0])
            if count in WARN_AT:
                _warn(jobs[0], count, end.error)
        elif self._counts:
            for job_id in [job._id for job in jobs if job._id in self._counts]:
                with self._lock:
                    self._counts.pop(job_id, None)

    def _count(self, job: Job) -> int:
        with self._lock:
            count = self._counts[job.id] = self._counts.pop(job.id, 0) + 1
            if len(self._counts) > MAX_JOBS:
                del self._counts[next(iter(self._counts))]
        return count


def _warn(job: Job, count: int, error: BaseException | None) -> None:
    cause = plain_attribute(error, "__cause__")
    if cause is None and not plain_attribute(error, "__suppress_context__"):
        cause = plain_attribute(error, "__context__")
    log(
        _log,
        logging.WARNING,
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
