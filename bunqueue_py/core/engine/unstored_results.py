"""Decides what becomes of a job whose handler has returned a result that cannot be stored.

The job completes, since a retry would repeat its work. Workers and `ack` share the two exceptions:
the result shows that the work is undone, or another job depends on this one.
"""

from __future__ import annotations

from collections.abc import Awaitable
from itertools import starmap
from types import AsyncGeneratorType, GeneratorType
from typing import Any

from bunqueue_py.core.engine.operations import Queries
from bunqueue_py.core.job import Job, id_of_job
from bunqueue_py.core.model.failure import describe
from bunqueue_py.core.model.results import stand_in
from bunqueue_py.core.util.log_throttle import LogThrottle

# Not every iterator: a response or a database cursor is one too, and its work is done.
_LAZY = (Awaitable, GeneratorType, AsyncGeneratorType, map, filter, starmap)


def is_undone_work(result: Any, depth: int = 2) -> bool:
    """Whether the result would do its work only if it were awaited or iterated, or is a collection
    of such values."""
    cls = type(result)
    if cls in (list, tuple, set, dict):
        parts = list(result.values() if cls is dict else result)
        return depth > 0 and any(is_undone_work(part, depth - 1) for part in parts)
    # A `Job` can be awaited, but it has been added already.
    return issubclass(cls, _LAZY) and not issubclass(cls, Job)


def stand_in_result(engine: Queries, job_id: str, error: BaseException) -> bytes | None:
    """Returns the result with which the job completes. Returns `None` if the job must fail because
    another job depends on it, since a retry of their flow runs only failed jobs again."""
    return None if job_id in engine.dependents_above(job_id) else stand_in(describe(error)[0])


def log_unstored_result(log: LogThrottle, job: Job | str, error: BaseException) -> None:
    """Logs that the job has completed with a stand-in."""
    owner = f"{job.name!r} in queue {job.queue!r}" if isinstance(job, Job) else "a pulled job"
    advice = f", so job {id_of_job(job)} has completed without it. Return None if nobody reads it"
    log.error(f"storing the result of {owner}", error, advice)
