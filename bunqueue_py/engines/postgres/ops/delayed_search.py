"""Searches the delayed jobs in the order in which they are due."""

from __future__ import annotations

from typing import TYPE_CHECKING

from bunqueue_py.engines.postgres.ops.query import count_in_states, matching_page
from bunqueue_py.engines.values import Found
from bunqueue_py.model.search import ALL_JOBS, JobFilter, cannot_match, exact_terms
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.engines.postgres.engine import PostgresEngine

_HAS_TERMS = """($3::text is null or name = $3)
    and ($4::text is null or extras->'tags' ? $4)
    and ($5::text is null or grp = $5)"""

_DELAYED = f"""array(
  select id from (
    select j.* from $.queue q, lateral (
      select id, run_at_ms, seq, {_HAS_TERMS} has_terms from $.job
      where queue = q.name and state = 'delayed' and run_at_ms > (select $._now())
      order by run_at_ms, seq limit $2) j
    where $1::text is null or q.name = $1
    order by run_at_ms, seq limit $2) soonest
  where has_terms order by run_at_ms, seq)"""

# The conditions are those of `is_retrying`. No index has them, so one pass both selects and counts.
_RETRYING = f"""with retrying as materialized (
  select id, run_at_ms, seq, {_HAS_TERMS} has_terms from $.job
  where state = 'delayed' and attempts_made > 0 and extras#>>'{{steps,1}}' is null
    and run_at_ms > (select $._now()) and ($1::text is null or queue = $1))
select (select count(*) from retrying) total, array(
  select id from (select * from retrying order by run_at_ms, seq limit $2) soonest
  where has_terms order by run_at_ms, seq) ids"""


def find_delayed(
    engine: PostgresEngine,
    queue: str | None,
    retrying: bool,
    wanted: JobFilter,
    offset: int,
    limit: int,
    look_at: int,
) -> Found:
    states = [JobState.DELAYED]
    needed = min(look_at, offset + limit) if wanted == ALL_JOBS else look_at
    values = (0, None, None, None) if cannot_match(wanted) else (needed, *exact_terms(wanted))
    if retrying:
        total, ids = engine.db.table(_RETRYING, queue, *values)[0].values()
    else:
        total = count_in_states(engine, queue, states)
        ids = engine.db.value(_DELAYED, queue, *values, by_index=True)
    jobs, matches = matching_page(engine, ids, states, wanted, offset, limit)
    looked_at = min(total, look_at)
    return jobs, looked_at if wanted == ALL_JOBS else matches, looked_at, total
