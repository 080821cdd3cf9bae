"""The lists "later" and "retrying" of the command and the dashboard."""

from __future__ import annotations

from typing_extensions import Unpack

from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.job import SearchResult
from bunqueue_py.model.checks import checked_queue_name
from bunqueue_py.model.search import SearchTerms, job_filter
from bunqueue_py.types import JobState


def find_later(
    manager: BaseManager,
    queue: str | None,
    *,
    retrying: bool = False,
    offset: int = 0,
    limit: int = 100,
    look_at: int = 10_000,
    **terms: Unpack[SearchTerms],
) -> SearchResult:
    """Searches the delayed jobs of the queue (`None`: of all queues), soonest first, and then the
    jobs that wait for other jobs, newest first. It looks at `look_at` jobs of each kind.

    With `retrying`, searches only the delayed jobs that wait for another attempt after a failed
    one. Other delayed jobs then count towards neither `look_at` nor `total`, except under an older
    owner of a shared file. The search was cut short if `looked_at` is below `total`.
    """
    name = None if queue is None else checked_queue_name(queue)
    wanted = job_filter(terms)
    engine = manager._engine
    delayed = SearchResult(*engine.find_delayed(name, retrying, wanted, offset, limit, look_at))
    if retrying:
        return delayed
    skip = max(0, offset - delayed.matches)
    room = limit - min(limit, max(0, delayed.matches - offset))
    states = [JobState.WAITING_CHILDREN]
    blocked = SearchResult(*engine.find_jobs(name, states, wanted, skip, room, look_at))
    return SearchResult(
        [*delayed.jobs, *blocked.jobs],
        delayed.matches + blocked.matches,
        delayed.looked_at + blocked.looked_at,
        delayed.total + blocked.total,
    )
