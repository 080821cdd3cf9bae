"""In which order, and how many at a time, the calls on many jobs change them."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence, Sized
from itertools import groupby

from typing_extensions import NamedTuple

from bunqueue_py.core.model.links import dependencies_first
from bunqueue_py.core.model.selection import Linked, dependencies_among, turns_among
from bunqueue_py.core.model.sequences import last_turns_first

BATCH = 500
"""How many jobs one request reads or changes."""
MAX_CANCEL_BATCH = 50
"""Cancelling a job can copy its data for an `on_failure` call. With long data, a larger batch could
take longer than a call may wait for its reply."""
EDGES_PER_JOB = 20
"""On PostgreSQL, a retry needs as long for about this many dependencies as for one job."""

Change = Callable[[Sequence[str]], Sized]
"""Changes the jobs with these ids, and returns the refusals of those that it has skipped."""
Dependencies = Mapping[str, Sequence[str]]


class Unfinished(NamedTuple):
    """The dependencies of unfinished jobs, and the ids of the running ones. They decide the order
    in which `cancel_all` cancels jobs."""

    dependencies: Dependencies
    running: Container[str]


def batches(ids: Sequence[str], max_size: int = BATCH) -> Iterator[Sequence[str]]:
    size = min(max_size, BATCH)
    return (ids[start : start + size] for start in range(0, len(ids), size))


def change_all(change: Change, pages: Iterable[Sequence[str]]) -> int:
    """Returns how many jobs were changed."""
    return sum(len(page) - len(change(page)) for page in pages)


def in_removal_order(
    ids: Sequence[str], linked: Mapping[str, Linked]
) -> tuple[Sequence[str], Sequence[str]]:
    """Returns the jobs to delete first, and the children with `continue_parent`. Deleting such a
    child lets its parent run, and a parent that also loses a required child must fail instead. The
    two parts must not share a page, because PostgreSQL deletes a page's jobs in any order."""
    ids = last_turns_first(ids, turns_among(linked))
    last = {job_id: None for job_id, each in linked.items() if each.continues_parent}
    return [job_id for job_id in ids if job_id not in last] if last else ids, list(last)


def retry_batches(ids: Iterable[str], dependencies: Dependencies) -> list[list[str]]:
    """Splits the ids into batches. Jobs with many dependencies get smaller batches, or the call for
    one batch could time out."""
    found: dict[int, list[str]] = {}
    weight = 0
    for job_id in ids:
        found.setdefault(weight // BATCH, []).append(job_id)
        weight += 1 + len(dependencies[job_id]) // EDGES_PER_JOB
    return list(found.values())


def retry_batches_by_queue(
    ids_by_queue: Mapping[str, Sequence[str]], linked: Mapping[str, Linked]
) -> Iterator[tuple[str, Sequence[str]]]:
    """Yields batches of ids, each with its queue, and with dependencies before their dependents.

    A batch has jobs of only one queue, because each queue has its own spread. To keep the batches
    large, a job joins the round after those of its dependencies in other queues, and each round is
    sorted by queue."""
    dependencies = dependencies_among(linked)
    if not any(dependencies.values()):
        yield from ids_by_queue.items()
        return
    queues = {job_id: queue for queue, ids in ids_by_queue.items() for job_id in ids}
    needs = {job_id: dependencies.get(job_id, ()) for job_id in queues}
    rounds: dict[str, tuple[int, str]] = {}
    for job_id in dependencies_first(needs):
        queue = queues[job_id]
        earlier = filter(None, map(rounds.get, needs[job_id]))
        rounds[job_id] = max((n + (other != queue) for n, other in earlier), default=0), queue
    for (_, queue), ids in groupby(sorted(rounds, key=rounds.__getitem__), rounds.__getitem__):
        yield from ((queue, batch) for batch in retry_batches(ids, needs))


def retry_all(retry: Change, ids: Container[str], dependencies: Dependencies) -> int:
    """Retries the jobs in batches, and returns how many were retried. Dependencies come first,
    because a job is refused until they have been retried."""
    ordered = [job_id for job_id in dependencies_first(dependencies) if job_id in ids]
    return change_all(retry, retry_batches(ordered, dependencies))


def cancel_all(
    cancel: Change, ids: Iterable[str], jobs: Unfinished, *, may_copy_data: bool = True
) -> int:
    """Cancels the jobs in batches, and returns how many were cancelled. Dependents come first,
    because the failure of a dependency could start them. Running jobs come last, because their
    workers would start the next jobs. The others keep their order."""
    ranks = {job_id: -i for i, job_id in enumerate(dependencies_first(jobs.dependencies), 1)}
    ordered = sorted(ids, key=lambda job_id: (job_id in jobs.running, ranks.get(job_id, 0)))
    return change_all(cancel, batches(ordered, MAX_CANCEL_BATCH if may_copy_data else BATCH))
