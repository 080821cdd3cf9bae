"""The calls that list and search jobs, on an engine's `select`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING

from bunqueue_py._arguments import ms_to_datetime, shown
from bunqueue_py.core.api.search_result import SearchResult
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.search import ALL_JOBS, CauseCount, JobFilter
from bunqueue_py.core.model.selection import Cursor, Load, Order, Scope, Window
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import DlqCause, JobState

if TYPE_CHECKING:
    from bunqueue_py.core.engine.operations import Queries


_JOBS_PER_READ = 100
_CURSOR = re.compile(r"([0-9]{1,16})\.([0-9a-f-]{1,64})")


def search(
    engine: Queries,
    scope: Scope,
    wanted: JobFilter,
    *,
    order: Order = Order.NEWEST,
    offset: int = 0,
    limit: int,
    look_at: int,
    cursor: str | None = None,
) -> SearchResult:
    """Searches as `Queue.find` describes."""
    window = Window(order, Load.SHORT_DATA, offset, limit, look_at, _checked_cursor(cursor))
    total = engine.count(scope.queue, scope.states)
    page = engine.select(scope, wanted, window)
    jobs = list(page.jobs)
    text = None if page.cursor is None else ".".join(map(str, page.cursor))
    if wanted == ALL_JOBS and cursor is None:
        return SearchResult(jobs, min(total, look_at), min(total, look_at), total, text)
    if page.is_cut_short:
        # Jobs may have been added since they were counted.
        return SearchResult(jobs, page.matches, look_at, max(total, look_at + 1), text)
    return SearchResult(jobs, page.matches, total, total, text)


def _checked_cursor(text: str | None) -> Cursor | None:
    if text is None:
        return None
    match = _CURSOR.fullmatch(text.strip()) if isinstance(text, str) else None
    if match is None:
        raise ValidationError(f"cursor must be the cursor of an earlier search, not {shown(text)}")
    return int(match[1]), match[2]


def matching_jobs(engine: Queries, scope: Scope, wanted: JobFilter) -> Iterator[Job]:
    """Collects the ids of the matching jobs at once. The iterator then reads them, newest first."""
    ids = engine.select(scope, wanted, Window(Order.NEWEST, Load.IDS)).ids
    return load_in_pages(engine, ids, scope.states)


def load_in_pages(engine: Queries, ids: Sequence[str], states: Sequence[JobState]) -> Iterator[Job]:
    """Reads the jobs with these ids, a page at a time, and yields those still in `states`."""
    for start in range(0, len(ids), _JOBS_PER_READ):
        for job in engine.get_many(ids[start : start + _JOBS_PER_READ]):
            if job._state in states:
                yield job.detach()


def causes_of(groups: Iterable[CauseCount]) -> list[DlqCause]:
    return [
        DlqCause(
            name=group.name,
            cause=group.cause,
            count=group.count,
            oldest=ms_to_datetime(group.oldest_ms),
            newest=ms_to_datetime(group.newest_ms),
            newest_id=group.newest_id,
            error=group.error,
            queue=group.queue,
            other_errors=group.other_errors,
        )
        for group in groups
    ]
