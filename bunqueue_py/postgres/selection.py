"""`select` and the other reads of many jobs. The server compares a filter's labels, because loading
every job would take many times as long. The other terms are compared here."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any, cast

from bunqueue_py.core.engine.operation_values import Page
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.job_record import JobRecord
from bunqueue_py.core.model.rows import DATA, INLINE_BYTES
from bunqueue_py.core.model.search import (
    ALL_JOBS,
    SEARCHED_BYTES,
    CauseCount,
    JobFilter,
    cannot_match,
    count_causes,
)
from bunqueue_py.core.model.selection import (
    NO_LIMIT,
    Cursor,
    Load,
    Order,
    Scope,
    Window,
    linked_among,
    take,
)
from bunqueue_py.postgres.query import ALL_DATA, IS_DUE, read_jobs
from bunqueue_py.postgres.rows import jobs_from, record_of
from bunqueue_py.postgres.sequences import has_sequences
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine


PAGE = 500
_BEHIND = cast(JobState, "behind")
"""The stored state of a waiting job that is behind the head of its sequence."""
_DATA_BYTES = {Load.NO_DATA: None, Load.SHORT_DATA: INLINE_BYTES + 1, Load.DATA: ALL_DATA}


def select(engine: PostgresEngine, scope: Scope, wanted: JobFilter, window: Window) -> Page:
    scope = scope._replace(states=_known(engine, scope.states))
    if window.order is Order.ANY:
        return _next_page(engine, scope, window)
    if window.is_plain_page(scope, wanted):
        _begin_listing(engine, scope.queue)
        page = window.order is Order.NEWEST, window.offset, window.limit, _DATA_BYTES[window.load]
        rows = engine.db.rows("list_jobs", scope.queue, scope.states, *page)
        return Page([_as_loaded(job, window.load) for job in jobs_from(engine.context, rows)])
    matching = partial(_matching_ids, engine, scope, wanted)
    needed = window.needed(wanted)
    # A short page of matches is usually among the first jobs, so try those before reading all ids.
    sizes = [PAGE, needed] if needed >= NO_LIMIT > window.limit else [needed]
    for size in sizes:
        candidates, times_ms, linked_ids = _candidates(engine, scope, wanted, window, size)
        ids, matches, is_cut_short, last = take(window, candidates, matching)
        if len(ids) == window.limit or len(candidates) < size:
            break
    cursor = None if last is None else (times_ms[candidates.index(last)], last)
    if window.load is Load.IDS:
        linked = _loaded(engine, filter(set(linked_ids).__contains__, ids), scope, None)
        return Page((), ids, linked_among(map(record_of, linked)), matches, is_cut_short, cursor)
    jobs = [
        _as_loaded(j, window.load) for j in _loaded(engine, ids, scope, _DATA_BYTES[window.load])
    ]
    return Page(jobs, (), {}, matches, is_cut_short, cursor)


def _known(engine: PostgresEngine, states: Sequence[JobState]) -> Sequence[JobState]:
    """Returns the stored states that users see as these. Leaves out those that a schema lacks if it
    is only read, and has not been upgraded."""
    known = [each for each in states if each != "cancelled" or engine.server.version >= 5]
    return [*known, _BEHIND] if JobState.WAITING in states and has_sequences(engine) else known


def _as_loaded(job: Job, load: Load) -> Job:
    """Drops data that was cut."""
    return job.detach(with_data=load.includes(len(job._row[DATA] or b"")))


def _begin_listing(engine: PostgresEngine, queue: str | None) -> int:
    while (newest := engine.db.repeatable("prepare_listing", queue)) is None:
        pass
    return int(newest)


def _next_page(engine: PostgresEngine, scope: Scope, window: Window) -> Page:
    past, newest = window.cursor or (None, _begin_listing(engine, scope.queue))
    page = False, 0, PAGE, _DATA_BYTES[window.load], past, newest
    rows = engine.db.rows("list_jobs", scope.queue, scope.states, *page)
    cursor = None if len(rows) < PAGE else (rows[-1][1].decode(), newest)
    return Page(jobs_from(engine.context, rows), cursor=cursor)


# -- the server's part -----------------------------------------------------------------------------
# These are plain statements that change nothing, so that a role that may only read can search, also
# in the schema of an earlier release. That is why a delayed job that is due needs a part of its
# own.

_HAS_DUE_STATE = "$2::jsonb ? case when priority > 0 then 'prioritized' else 'waiting' end"

_SKIPPED = {
    "steps": "state <= 'active' and extras ? 'steps'",
    "failure_call": "state <= 'active' and extras ? 'failed_job'",
    "attempted": "attempts_made > 0",
    "expired": "state = 'failed' and extras#>>'{failure,0}' = 'ttl_expired'",
}
"""The SQL form of `Scope.is_skipped`. The function `_is_in_scope` has the same conditions, and also
one for `single_call`, which only a change uses."""

_HAS_LABELS = """($4::text is null or name = $4)
  and ($5::text is null or extras->'tags' ? $5)
  and ($6::text is null or grp = $6)
  and ($7::text is null or right(id, length($7)) = $7)
  and (not $8::boolean or attempts_made > 0 and extras#>>'{steps,1}' is null)
  and ($9::text is null or extras->>'sequence' = $9)
  and (not $10::boolean
    or state::text = 'failed' and extras ? 'sequence' and not options ? 'sequence_on_fail')"""


def _candidates(
    engine: PostgresEngine, scope: Scope, wanted: JobFilter, window: Window, needed: int
) -> tuple[list[str], list[int], list[str]]:
    """Returns the ids of the first `needed` jobs in the scope that have the filter's labels, in
    order. Also returns the time by which each is sorted if the window has a bound, and the ids of
    those with links or a sequence."""
    if cannot_match(wanted):
        return [], [], []
    labels = wanted.name, wanted.tag, wanted.group, wanted.id_suffix, wanted.retrying
    values: list[Any] = [
        scope.queue,
        scope.states,
        needed,
        *labels,
        wanted.sequence,
        wanted.holding,
    ]
    query = _query(scope, window, values)
    # One statement reads all ids, so that they are from one moment. It gets time for each of them.
    is_whole = needed >= NO_LIMIT and wanted.labels() == ALL_JOBS
    size = count(engine, scope.queue, scope.states) if is_whole else 0
    ids, times_ms, linked_ids = engine.db.value(query, *values, by_index=True, size=size)
    return ids or [], times_ms or [], linked_ids or []


def _query(scope: Scope, window: Window, values: list[Any]) -> str:
    """Returns the statement of `_candidates`, and appends its other parameters to `values`. Each
    queue and state is read from one end of its index."""

    def parameter(value: object, kind: str) -> str:
        values.append(value)
        return f"${len(values)}::{kind}"

    is_by_due_time = window.order is Order.SOONEST
    direction = "desc" if window.order is Order.NEWEST else "asc"
    tie = "seq" if is_by_due_time else "arrival"
    until = None if scope.until_ms is None else parameter(scope.until_ms, "bigint")
    cursor: Cursor = window.cursor or ()
    past = [parameter(*each) for each in zip(cursor, ("bigint", "text"), strict=False)]

    def part(source: str, condition: str, time: str) -> str:
        conditions = [condition, _HAS_LABELS, *(f"not ({_SKIPPED[each]})" for each in scope.skips)]
        if until is not None:
            conditions.append(f"{'entered_ms' if is_by_due_time else time} <= {until}")
        if past:
            conditions.append(_after(past, time, tie, "<" if direction == "desc" else ">"))
        return f"""(
          select id, {time} at_ms, {tie} tie, extras ?| '{{links,sequence}}' is_linked
          from {source} where queue = q.name and {" and ".join(conditions)}
          order by {time} {direction}, {tie} {direction} limit $3)"""

    if is_by_due_time:
        is_delayed = "$2::jsonb ? 'delayed' and state = 'delayed' and run_at_ms > (select $._now())"
        jobs = part("$.job", is_delayed, "run_at_ms")
    else:
        stored = part("$.listed", f"state = wanted::$.job_state and not ({IS_DUE})", "entered_ms")
        due = part("$.job", f"{IS_DUE} and {_HAS_DUE_STATE}", "run_at_ms")
        jobs = f"select l.* from jsonb_array_elements_text($2) wanted, lateral {stored} l"
        jobs += f" union all {due}"
    times = "null" if window.look_at is None else "array_agg(at_ms)"
    return f"""
      select json_build_array(array_agg(id), {times}, array_agg(id) filter (where is_linked)) from (
        select j.* from $.queue q, lateral ({jobs}) j where $1::text is null or q.name = $1
        order by at_ms {direction}, tie {direction}, id {direction} limit $3) found"""


def _after(past: Sequence[str], time: str, tie: str, sign: str) -> str:
    """The condition that a job comes after the cursor's job. If that job has gone or moved, all
    jobs of its millisecond do."""
    at_ms, job_id = past
    last = f"""(select {tie} from $.job where id = {job_id} and {at_ms} = case
      when {IS_DUE} then run_at_ms else {"run_at_ms" if tie == "seq" else "entered_ms"} end)"""
    return f"{time} {sign}= {at_ms} and ({time} <> {at_ms} or ({tie} {sign} {last}) is not false)"


_COUNT = f"""select coalesce(sum(
  (select sum(n) from jsonb_array_elements_text($2) wanted, lateral (
    select count(*) n from $.listed where queue = q.name and state = wanted::$.job_state) stored)
  + (select coalesce(sum(({_HAS_DUE_STATE})::int - ($2 ? 'delayed')::int), 0)
    from $.job where queue = q.name and {IS_DUE})), 0)
from $.queue q where $1::text is null or q.name = $1"""
"""Counts the stored states in their index alone, so that a search reads each row only once. Then
moves the delayed jobs that are due to the states that users see."""


def count(engine: PostgresEngine, queue: str | None, states: Sequence[JobState]) -> int:
    return int(engine.db.value(_COUNT, queue, _known(engine, states), by_index=True))


# -- the other terms -------------------------------------------------------------------------------


def _loaded(
    engine: PostgresEngine, job_ids: Iterable[str], scope: Scope, data_bytes: int | None
) -> Iterator[Job]:
    """The jobs that are still in the scope's states, with the first `data_bytes` of their data.
    Reads a page at a time, because the data of all jobs may not fit in memory."""
    remaining = iter(job_ids)
    while page := list(islice(remaining, PAGE)):
        engine.check_open()
        yield from (
            job for job in read_jobs(engine, page, data_bytes) if job._state in scope.states
        )


def _matching(
    engine: PostgresEngine, scope: Scope, wanted: JobFilter, job_ids: Iterable[str]
) -> Iterator[JobRecord]:
    jobs = _loaded(engine, job_ids, scope, None if wanted.text is None else SEARCHED_BYTES)
    return filter(wanted.matches, map(record_of, jobs))


def _matching_ids(
    engine: PostgresEngine, scope: Scope, wanted: JobFilter, job_ids: Iterable[str]
) -> Iterator[str]:
    if wanted == wanted.labels():
        return iter(job_ids)
    return (record.id for record in _matching(engine, scope, wanted, job_ids))


def dead_letter_causes(engine: PostgresEngine, scope: Scope, wanted: JobFilter) -> list[CauseCount]:
    scope = scope._replace(states=_known(engine, scope.states))
    ids, _, _ = _candidates(engine, scope, wanted, Window(Order.OLDEST, Load.IDS), NO_LIMIT)
    return count_causes(_matching(engine, scope, wanted, ids))
