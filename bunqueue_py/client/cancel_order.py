"""How the command and the dashboard cancel many jobs: in which order, and how many at a time."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.client.arguments import MAX_PAGE
from bunqueue_py.engines.operations import Queries
from bunqueue_py.model.links import dependencies_first
from bunqueue_py.model.search import ALL_JOBS
from bunqueue_py.types import JobState

MAX_CANCEL_BATCH = 50
"""Cancelling a job can copy its data for an `on_failure` call. With long data, a larger batch could
take longer than a call may wait for its reply."""


def in_cancel_order(engine: Queries, queues: Sequence[str], ids: Sequence[str]) -> list[str]:
    """Sorts the ids of jobs of those queues, which are given newest first.

    Dependents come first, because the failure of a dependency could start them. Running jobs come
    last, because their workers would start the next jobs. The others come oldest first.
    """
    dependencies = {
        job.id: (*job.depends_on, *job.children_ids)
        for queue in queues
        for job in engine.iter_jobs(queue, [JobState.WAITING_CHILDREN])
    }
    ranks = {job_id: -i for i, job_id in enumerate(dependencies_first(dependencies), 1)}
    for queue in queues:
        running = engine.select_ids(queue, [JobState.ACTIVE], ALL_JOBS, None, MAX_PAGE)
        ranks |= dict.fromkeys(running, 1)
    oldest_first = reversed(ids)
    return sorted(oldest_first, key=lambda job_id: ranks.get(job_id, 0))
