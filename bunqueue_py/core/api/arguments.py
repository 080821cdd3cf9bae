"""Checks the arguments that many calls have, and turns a listing's arguments into a `select`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, overload

from bunqueue_py._arguments import ms_to_datetime, shown, to_ms
from bunqueue_py.core.api.search_result import SearchResult
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import (
    ALL_STATES,
    QueueObject,
    checked_int,
    checked_iterable,
    name_of_queue,
)
from bunqueue_py.core.model.handler_options import MAX_PER_WINDOW
from bunqueue_py.core.model.search import (
    ALL_JOBS,
    CauseCount,
    Cursor,
    JobFilter,
    Load,
    Order,
    Scope,
    Window,
)
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import DlqCause, Duration, JobState, StateName

if TYPE_CHECKING:
    from bunqueue_py.core.engine.operations import Queries


# -- arguments -------------------------------------------------------------------------------------
# Checks of the arguments that many calls have: a queue, job states, pages and limits.


MAX_COUNT = 1 << 40
MAX_PAGE = 1_000_000

States = JobState | StateName | Iterable[JobState | StateName] | None
"""One job state or several; `None` stands for all."""


@overload
def name_to_look_up(queue: QueueObject | str) -> str: ...
@overload
def name_to_look_up(queue: None) -> None: ...
def name_to_look_up(queue: QueueObject | str | None) -> str | None:
    """Returns the name of the queue, or `None` for `None`. Unlike `name_of_queue`, it accepts any
    text, and leaves any check of the name to the engine."""
    return queue if queue is None or isinstance(queue, str) else name_of_queue(queue)


def checked_states(states: States) -> tuple[JobState, ...]:
    if states is None:
        return ALL_STATES
    if isinstance(states, str):
        states = (states,)
    wanted: list[JobState] = []
    for state in checked_iterable(states, "states"):
        if state not in ALL_STATES:
            names = ", ".join(ALL_STATES)
            raise ValidationError(f"states must be among {names}, not {shown(state)}")
        if JobState(state) not in wanted:
            wanted.append(JobState(state))
    return tuple(wanted)


def checked_state(state: JobState | StateName, allowed: tuple[JobState, ...]) -> JobState:
    if not isinstance(state, str) or state not in allowed:
        raise ValidationError(f"state must be among {', '.join(allowed)}, not {shown(state)}")
    return JobState(state)


def checked_limit(limit: int | None) -> int | None:
    return None if limit is None else checked_int(limit, "limit", 0, MAX_COUNT)


def check_page(offset: int, limit: int) -> None:
    checked_int(offset, "offset", 0, MAX_COUNT)
    checked_int(limit, "limit", 0, MAX_PAGE)


def checked_concurrency(bound: int | None) -> int | None:
    return None if bound is None else checked_int(bound, "concurrency", 1, MAX_PER_WINDOW)


def checked_rate_limit(
    max: int, per: Duration, ttl: Duration | None
) -> tuple[int, int, int | None]:
    """Checks a rate limit. Returns `max`, followed by `per` and `ttl` in milliseconds."""
    return (
        checked_int(max, "max", 1, MAX_PER_WINDOW),
        to_ms(per, "per", zero=False),
        None if ttl is None else to_ms(ttl, "ttl", zero=False),
    )


# -- listing ---------------------------------------------------------------------------------------
# The calls that list and search jobs, on an engine's `select`.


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
