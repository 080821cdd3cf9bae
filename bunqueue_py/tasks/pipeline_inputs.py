"""Gives a task's function the results of other jobs, in place of each `ResultOf`."""

from __future__ import annotations

from collections.abc import Container
from functools import cache
from itertools import groupby
from typing import Any

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import edges_of, had_completed, retried_error
from bunqueue_py.errors import JobFailedError, UnrecoverableError
from bunqueue_py.tasks.placeholders import found, replaced
from bunqueue_py.types import FailureReason, ResultOf


def with_results(job: Job, arguments: dict[str, Any]) -> dict[str, Any]:
    """Returns the arguments, with each `ResultOf` replaced by the result of its job, or by a
    `JobFailedError` for an ignored failure. May wait for the storage."""
    input_ids = {each.job_id for each in found(ResultOf, arguments)}
    results = _read_results(job, input_ids)
    ignored_failures = cache(job.ignored_failures)

    def value_of(stored: ResultOf) -> Any:
        other = stored.job_id
        if other in results:
            return results[other]
        if other in ignored_failures():
            error = ignored_failures()[other] or "the job was removed"
            return JobFailedError(other, FailureReason.DEPENDENCY_FAILED, error)
        if had_completed(job, other):
            raise retried_error(job.id, other)
        raise UnrecoverableError(
            f"an argument is the result of job {other}, for which this job no longer waits"
        )

    return replaced(ResultOf, value_of, arguments)


def _read_results(job: Job, wanted: Container[str]) -> dict[str, Any]:
    """Returns the results of the job's dependencies in `wanted`, by id. Skips the jobs that are
    only in `depends_on`: their results may be large, or have expired."""
    results: dict[str, Any] = {}
    offset = 0
    for is_wanted, edges in groupby(edges_of(job), lambda edge: edge[0] in wanted):
        count = len(list(edges))
        if is_wanted:
            results |= job.children_values(offset, count)
        offset += count
    return results
