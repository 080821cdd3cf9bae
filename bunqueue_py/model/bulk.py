"""How flows, the command and the dashboard change many jobs: in which order, and how many at a
time. The functions take the method of an engine that changes one batch."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from typing import NamedTuple

from bunqueue_py.model.links import dependencies_first

BATCH = 500
"""How many jobs one request reads or changes."""
MAX_CANCEL_BATCH = 50
"""Cancelling a job can copy its data for an `on_failure` call. With long data, a larger batch could
take longer than a call may wait for its reply."""
EDGES_PER_JOB = 20
"""On PostgreSQL, a retry needs as long for about this many dependencies as for one job."""

Change = Callable[[Sequence[str]], int]
"""Changes the jobs with these ids, and returns how many it has changed."""
Dependencies = Mapping[str, Sequence[str]]


class Unfinished(NamedTuple):
    """The dependencies of unfinished jobs, and the ids of the running ones. They decide the order
    in which `cancel_all` cancels jobs."""

    dependencies: Dependencies
    running: Container[str]


def batches(ids: Sequence[str], max_size: int = BATCH) -> Iterator[Sequence[str]]:
    size = min(max_size, BATCH)
    return (ids[start : start + size] for start in range(0, len(ids), size))


def retry_batches(ids: Iterable[str], dependencies: Dependencies) -> list[list[str]]:
    """Splits the ids into batches. Jobs with many dependencies get smaller batches, or the call for
    one batch could time out."""
    found: dict[int, list[str]] = {}
    weight = 0
    for job_id in ids:
        found.setdefault(weight // BATCH, []).append(job_id)
        weight += 1 + len(dependencies[job_id]) // EDGES_PER_JOB
    return list(found.values())


def retry_all(retry: Change, ids: Container[str], dependencies: Dependencies) -> int:
    """Retries the jobs in batches, and returns how many were retried. Dependencies come first,
    because a job is refused until they have been retried."""
    ordered = [job_id for job_id in dependencies_first(dependencies) if job_id in ids]
    return sum(map(retry, retry_batches(ordered, dependencies)))


def cancel_all(
    cancel: Change, ids: Iterable[str], jobs: Unfinished, *, may_copy_data: bool = True
) -> int:
    """Cancels the jobs in batches, and returns how many were cancelled. Dependents come first,
    because the failure of a dependency could start them. Running jobs come last, because their
    workers would start the next jobs. The others keep their order."""
    ranks = {job_id: -i for i, job_id in enumerate(dependencies_first(jobs.dependencies), 1)}
    ordered = sorted(ids, key=lambda job_id: (job_id in jobs.running, ranks.get(job_id, 0)))
    return sum(map(cancel, batches(ordered, MAX_CANCEL_BATCH if may_copy_data else BATCH)))
