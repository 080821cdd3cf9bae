"""The operations that read jobs, counts and settings."""

from __future__ import annotations

import json
from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple

from bunqueue_py._util.durations import ms_to_datetime
from bunqueue_py.engines.postgres.rows import jobs_from, record_of
from bunqueue_py.engines.rules.errors import expired_dependency_error
from bunqueue_py.engines.runtime.context import decode
from bunqueue_py.engines.values import DeadLetterStats, Found, GroupView, LimitsView
from bunqueue_py.job import Job
from bunqueue_py.model.logs import LogLine
from bunqueue_py.model.rows import DATA, INLINE_BYTES
from bunqueue_py.model.search import (
    ALL_JOBS,
    SEARCHED_BYTES,
    CauseCount,
    JobFilter,
    cannot_match,
    count_causes,
    exact_terms,
    flow_roots,
    is_selected,
)
from bunqueue_py.model.settings import (
    ALL_DEAD_LETTERS,
    DeadLetterFilter,
    DlqSettings,
    StallSettings,
)
from bunqueue_py.types import JobCounts, JobState

if TYPE_CHECKING:
    from bunqueue_py.engines.postgres.engine import PostgresEngine

PAGE = 500
ALL_DATA = 1 << 30

# -- jobs ------------------------------------------------------------------------------------------


def get_job(engine: PostgresEngine, job_id: str) -> Job | None:
    return next(iter(jobs_from(engine.context, engine.db.rows("get_jobs", [job_id]))), None)


def get_many(engine: PostgresEngine, ids: Sequence[str], data_bytes: int = ALL_DATA) -> list[Job]:
    query = "select id, tag, substring(data for $2), fields from $.get_jobs($1)"
    jobs = {j.id: j for j in jobs_from(engine.context, engine.db.select(query, ids, data_bytes))}
    return [jobs[job_id] for job_id in ids if job_id in jobs]


def ids_below(engine: PostgresEngine, job_id: str) -> list[str]:
    # With a join instead of the subquery, the planner could scan all edges for each level.
    query = """array(
        with recursive below (id) as (
          select other from $.listed_edge where job = $1
          union select unnest(array(select other from $.listed_edge where job = id)) from below)
        select id from below)"""
    return list(engine.db.value(query, job_id, by_index=True))


def completed_before_deletion(engine: PostgresEngine, job_ids: Sequence[str]) -> list[str]:
    query = """array(
        select id from $.outcome
        where id = any(array(select jsonb_array_elements_text($1))) and failure is null)"""
    return list(engine.db.value(query, job_ids))


def get_by_custom_id(engine: PostgresEngine, queue: str, custom_id: str) -> Job | None:
    rows = engine.db.rows("get_by_custom_id", queue, custom_id)
    return next(iter(jobs_from(engine.context, rows)), None)


def ids_ending_with(engine: PostgresEngine, suffix: str, limit: int) -> list[str]:
    query = "array(select id from $.job where right(id, length($1)) = $1 limit $2)"
    return list(engine.db.value(query, suffix, limit))


# `offset 0` keeps each level a lookup in the indexes. As a join, a long chain could read the whole
# table once for each of its jobs.
_DEPENDENTS_ABOVE = """with recursive above (other, job) as (
  select null::text collate "C", $1::text collate "C"
  union
  select e.other::text, e.job::text from above a, lateral (
    select other, job from $.edge
    where other = a.job and status <> 'unlinked'
      and (select state from $.job where id = edge.job) <> 'completed'
    offset 0) e)
select other, job from above where other is not null"""


def dependents_above(engine: PostgresEngine, job_id: str) -> dict[str, list[str]]:
    above: dict[str, list[str]] = {}
    for row in engine.db.table(_DEPENDENTS_ABOVE, job_id, by_index=True):
        above.setdefault(row["other"], []).append(row["job"])
    return above


def get_state(engine: PostgresEngine, job_id: str) -> JobState:
    state = engine.db.read("state_of", job_id)
    return JobState(state or JobState.UNKNOWN)


def get_result(engine: PostgresEngine, job_id: str) -> Any:
    rows = engine.db.rows("get_outcome", job_id)
    return decoded_result(engine, job_id, rows[0][2] if rows else None)


def decoded_result(engine: PostgresEngine, job_id: str, data: bytes | None) -> Any:
    return None if data is None else decode(engine.decode, data, f"the result of job {job_id}")


def log_page(
    engine: PostgresEngine, job_id: str, offset: int, limit: int
) -> tuple[list[LogLine], int]:
    rows = engine.db.table(
        "select number, level, at_ms, line from $.log_line where job = $1 order by number", job_id
    )
    lines = [LogLine(*row.values()) for row in rows]
    return lines[offset : offset + limit], lines[-1].number + 1 if lines else 0


# -- listings --------------------------------------------------------------------------------------


def _begin_listing(engine: PostgresEngine, queue: str) -> int:
    while (newest := engine.db.repeatable("prepare_listing", queue)) is None:
        pass
    return int(newest)


def scan_jobs(
    engine: PostgresEngine,
    queue: str,
    states: Sequence[JobState],
    data_bytes: int | None = None,
    *,
    newest_first: bool = False,
) -> Iterator[Job]:
    """The jobs that are in those states at the start, in the order in which they entered them, with
    the first `data_bytes` of their data. Reads a page at a time."""
    newest = _begin_listing(engine, queue)
    cursor = None
    while True:
        engine.check_open()
        rows = engine.db.rows(
            "list_jobs", queue, states, newest_first, 0, PAGE, data_bytes, cursor, newest
        )
        yield from jobs_from(engine.context, rows)
        if len(rows) < PAGE:
            return
        cursor = rows[-1][1].decode()


def iter_jobs(engine: PostgresEngine, queue: str, states: Sequence[JobState]) -> Iterator[Job]:
    return scan_jobs(engine, queue, states, ALL_DATA)


def get_jobs(
    engine: PostgresEngine,
    queue: str,
    states: Sequence[JobState],
    offset: int,
    limit: int,
    *,
    newest_first: bool,
    with_data: bool,
) -> list[Job]:
    _begin_listing(engine, queue)
    data_bytes = ALL_DATA if with_data else None
    rows = engine.db.rows("list_jobs", queue, states, newest_first, offset, limit, data_bytes)
    return jobs_from(engine.context, rows)


_HAS_TERMS = """($5::text is null or name = $5)
        and ($6::text is null or extras->'tags' ? $6)
        and ($7::text is null or grp = $7)"""

# Each queue and state is read from the end of its index. Delayed jobs that are due are listed as
# ready without being changed, so that a role that may only read can search.
_NEWEST_IDS = f"""array(select id from (
  select j.* from $.queue q, lateral (
    select l.* from jsonb_array_elements_text($2) wanted, lateral (
      select id, entered_ms, arrival, {_HAS_TERMS} has_terms from $.listed
      where queue = q.name and state = wanted::$.job_state
        and (state <> 'delayed' or run_at_ms > (select $._now()))
      order by entered_ms desc, arrival desc limit $3::bigint + $4::bigint) l
    union all
    select id, run_at_ms, arrival, {_HAS_TERMS} from $.job
    where queue = q.name and state = 'delayed' and run_at_ms <= (select $._now())
      and $2 ? case when priority > 0 then 'prioritized' else 'waiting' end) j
  where $1::text is null or q.name = $1
  order by entered_ms desc, arrival desc offset $3 limit $4
) newest where has_terms order by entered_ms desc, arrival desc)"""

_MATCHING_IDS = """array(
  select id from $.listed
  where queue = $1
    and ($3::text is null or name = $3)
    and ($4::text is null or extras->'tags' ? $4)
    and ($5::text is null or grp = $5)
    and $2::jsonb ? case
      when state <> 'delayed' or run_at_ms > (select $._now()) then state::text
      when priority > 0 then 'prioritized'
      else 'waiting' end)"""


def _newest_ids(
    engine: PostgresEngine,
    queue: str | None,
    states: Sequence[JobState],
    offset: int,
    limit: int | None,
    wanted: JobFilter = ALL_JOBS,
) -> list[str]:
    """Returns the ids of the jobs, among the `limit` newest after `offset`, that have the filter's
    name, tag and group. The server compares these, because loading every job would take many times
    as long."""
    if cannot_match(wanted):
        return []
    values = queue, states, offset, limit, *exact_terms(wanted)
    return list(engine.db.value(_NEWEST_IDS, *values, by_index=True))


def matching_ids(
    engine: PostgresEngine, queue: str, states: Sequence[JobState], wanted: JobFilter
) -> list[str]:
    if cannot_match(wanted):
        return []
    return list(engine.db.value(_MATCHING_IDS, queue, states, *exact_terms(wanted)))


def _load_in_pages(
    engine: PostgresEngine, ids: Sequence[str], states: Sequence[JobState], data_bytes: int
) -> Iterator[Job]:
    """The jobs that are still in those states, with the first `data_bytes` of their data. Reads a
    page at a time, because the data of all jobs may not fit in memory."""
    for start in range(0, len(ids), PAGE):
        engine.check_open()
        jobs = get_many(engine, ids[start : start + PAGE], data_bytes)
        yield from (job for job in jobs if job._state in states)


def find_jobs(
    engine: PostgresEngine,
    queue: str | None,
    states: Sequence[JobState],
    wanted: JobFilter,
    offset: int,
    limit: int,
    look_at: int,
) -> Found:
    total = count_in_states(engine, queue, states)
    looked_at = min(total, look_at)
    if wanted == ALL_JOBS:
        most = max(0, min(limit, look_at - offset))
        ids = _newest_ids(engine, queue, states, offset, most)
        jobs, _ = matching_page(engine, ids, states, wanted, 0, most)
        return jobs, looked_at, looked_at, total
    ids = _newest_ids(engine, queue, states, 0, look_at, wanted)
    jobs, matches = matching_page(engine, ids, states, wanted, offset, limit)
    return jobs, matches, looked_at, total


def count_in_states(engine: PostgresEngine, queue: str | None, states: Sequence[JobState]) -> int:
    by_queue = engine.db.value(
        "array(select $.count_jobs(name) from $.queue where $1::text is null or name = $1)", queue
    )
    return sum(by_state.get(state, 0) for by_state in by_queue for state in states)


def matching_page(
    engine: PostgresEngine,
    ids: Sequence[str],
    states: Sequence[JobState],
    wanted: JobFilter,
    offset: int,
    limit: int,
) -> tuple[list[Job], int]:
    """A page of the matching jobs, and the number of matches. The server has already compared the
    name, the tag and the group of the jobs in `ids`."""
    if not (wanted.error or wanted.cause or wanted.text):
        matches = len(ids)
        jobs = list(_load_in_pages(engine, ids[offset : offset + limit], states, INLINE_BYTES + 1))
    else:
        jobs = []
        matches = 0
        for job in _load_in_pages(engine, ids, states, _searched_bytes(wanted)):
            if wanted.matches(record_of(job)):
                matches += 1
                if offset < matches <= offset + limit:
                    jobs.append(job)
    return [_without_cut_data(job) for job in jobs], matches


def select_ids(
    engine: PostgresEngine,
    queue: str,
    states: Sequence[JobState],
    wanted: JobFilter,
    until_ms: int | None,
    limit: int,
) -> list[str]:
    newest = _newest_ids(engine, queue, states, 0, None, wanted)
    ids = (
        job.id
        for job in _load_in_pages(engine, newest, states, _searched_bytes(wanted))
        if (until_ms is None or job.entered_at <= ms_to_datetime(until_ms))
        and is_selected(record_of(job), wanted)
    )
    return list(islice(ids, limit))


def _searched_bytes(wanted: JobFilter) -> int:
    return INLINE_BYTES + 1 if wanted.text is None else SEARCHED_BYTES


def _without_cut_data(job: Job) -> Job:
    return job.detach(with_data=len(job._row[DATA] or b"") <= INLINE_BYTES)


def recent_flows(engine: PostgresEngine, limit: int, look_at: int) -> Found:
    rows = engine.db.rows("recent_dependents", look_at)
    jobs = {job.id: job for job in jobs_from(engine.context, rows)}
    roots = flow_roots(map(record_of, jobs.values()))
    total = engine.db.value("select count(*) from $.job")
    return [jobs[root.id] for root in roots[:limit]], len(roots), min(total, look_at), total


# -- queues ----------------------------------------------------------------------------------------


def counts_from(by_state: dict[str, int], paused: bool) -> JobCounts:
    fields = {state.replace("-", "_"): n for state, n in by_state.items()}
    if paused:
        fields["paused"] = fields.pop("waiting", 0) + fields.pop("prioritized", 0)
    return JobCounts(**fields)


def counts(engine: PostgresEngine, queue: str | None = None) -> JobCounts:
    sums: Counter[str] = Counter()
    for row in engine.db.table(
        "select $.count_jobs(name), paused_ms is not null from $.queue "
        "where $1::text is null or name = $1",
        queue,
    ):
        sums.update(vars(counts_from(*row.values())))
    return JobCounts(**sums)


def counts_per_priority(engine: PostgresEngine, queue: str) -> dict[int, int]:
    rows = engine.db.table(
        "select priority, count(*) from $.listed where queue = $1 and state <= 'delayed' "
        "group by 1 order by 1 desc",
        queue,
    )
    return {row["priority"]: row["count"] for row in rows}


def is_paused(engine: PostgresEngine, queue: str) -> bool:
    return engine.db.value("select paused_ms from $.queue where name = $1", queue) is not None


def queue_names(engine: PostgresEngine) -> list[str]:
    return list(engine.db.value("array(select name from $.queue order by 1)"))


def get_stall_settings(engine: PostgresEngine, queue: str) -> StallSettings:
    fields = engine.db.value("select stalls from $.queue where name = $1", queue)
    return StallSettings(**fields or {})


def get_dlq_settings(engine: PostgresEngine, queue: str) -> DlqSettings:
    return DlqSettings(**engine.db.value("select dlq from $.queue where name = $1", queue) or {})


def limits_of(engine: PostgresEngine, queue: str, group: str = "") -> LimitsView:
    return LimitsView(*engine.db.read("get_limits", queue, group))


def group_of(engine: PostgresEngine, queue: str, group: str) -> GroupView:
    pending, active, paused = engine.db.read("get_group", queue, group)
    return GroupView(dict(pending), active, paused)


# -- dead letters ----------------------------------------------------------------------------------


def matching_dead_letters(
    engine: PostgresEngine, queue: str, wanted: DeadLetterFilter
) -> Iterator[Job]:
    """The matching dead letters, in the order in which they failed. Long data is loaded on first
    access."""
    for job in scan_jobs(engine, queue, [JobState.FAILED], _searched_bytes(wanted.search)):
        record = record_of(job)
        if wanted.matches_entry(record) and wanted.search.matches(record):
            yield _without_cut_data(job)


def list_dead_letters(
    engine: PostgresEngine, queue: str, wanted: DeadLetterFilter, offset: int, limit: int
) -> list[Job]:
    if wanted == ALL_DEAD_LETTERS:
        states = [JobState.FAILED]
        return get_jobs(engine, queue, states, offset, limit, newest_first=False, with_data=True)
    return list(islice(matching_dead_letters(engine, queue, wanted), offset, offset + limit))


def count_dead_letters(engine: PostgresEngine, queue: str) -> int:
    query = "select count(*) from $.listed where queue = $1 and state = 'failed'"
    return int(engine.db.value(query, queue))


def dead_letter_stats(engine: PostgresEngine, queue: str) -> DeadLetterStats:
    rows = engine.db.table(
        "select extras#>>'{failure,0}' reason, count(*), count(extras#>>'{letter,2}') retriable, "
        " count(*) filter (where extras->'retries' > '0') retried, min(since), max(since) "
        "from $.listed, cast(extras#>'{letter,0}' as bigint) since "
        "where queue = $1 and state = 'failed' group by 1 order by min(arrival)",
        queue,
    )
    return DeadLetterStats(
        Counter({row["reason"]: row["count"] for row in rows}),
        sum(row["retriable"] for row in rows),
        sum(row["retried"] for row in rows),
        min((row["min"] for row in rows), default=None),
        max((row["max"] for row in rows), default=None),
    )


def dead_letter_causes(
    engine: PostgresEngine, queue: str | None, wanted: DeadLetterFilter
) -> list[CauseCount]:
    states = [JobState.FAILED]
    oldest_first = _newest_ids(engine, queue, states, 0, None)[::-1]
    jobs = _load_in_pages(engine, oldest_first, states, _searched_bytes(wanted.search))
    records = filter(wanted.matches_entry, map(record_of, jobs))
    return count_causes(filter(wanted.search.matches, records))


# -- dependencies ----------------------------------------------------------------------------------


class _Dependency(NamedTuple):
    id: str
    standing: str
    result: bytes | None
    status: str
    is_child: bool
    error: str

    @property
    def is_open(self) -> bool:
        return self.status in ("unmet", "skipped")


def _dependencies(
    engine: PostgresEngine,
    job_id: str,
    results: bool = False,
    offset: int = 0,
    limit: int | None = None,
) -> Iterator[_Dependency]:
    rows = engine.db.rows("list_dependencies", job_id, results, offset, limit)
    for other, standing, data, fields in rows:
        yield _Dependency(other.decode(), standing.decode(), data, *json.loads(fields))


def dependency_results(
    engine: PostgresEngine, job_id: str, offset: int, limit: int | None
) -> dict[str, Any]:
    results = {}
    for other in _dependencies(engine, job_id, True, offset, limit):
        if other.standing == "done":
            results[other.id] = decoded_result(engine, other.id, other.result)
        elif (other.standing, other.status) == ("gone", "met"):
            raise expired_dependency_error(job_id, other.id)
    return results


def failed_dependencies(engine: PostgresEngine, job_id: str) -> dict[str, str]:
    return {
        other.id: other.error
        for other in _dependencies(engine, job_id)
        if other.status == "failed_child" or (other.is_open and other.standing == "dead")
    }


def ignored_failures(engine: PostgresEngine, job_id: str) -> dict[str, str]:
    return {d.id: d.error for d in _dependencies(engine, job_id) if d.status == "ignored"}


def unprocessed_children(engine: PostgresEngine, job_id: str) -> list[str]:
    return [
        d.id
        for d in _dependencies(engine, job_id)
        if d.is_child and d.is_open and d.standing == "live"
    ]
