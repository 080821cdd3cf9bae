"""Counts the jobs in PostgreSQL by name, with one statement."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from bunqueue_py.core.engine import task_overview as task_overview_module
from bunqueue_py.core.model.figures import TaskOverview
from bunqueue_py.postgres.query import queue_names
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine


# A prefetched job whose start was never reported has the times of its whole batch. The first job of
# the batch already accounts for that time, so the others count as instant.
_STARTED = "case when not begun then entered_ms else started_ms end"

# A stored attempt is [number, start, end, reason, ...].
_LOST = ", ".join(f"'{reason}'" for reason in task_overview_module.LOST_REASONS)
_FAILED_TIME = f"""case when extras ? 'attempts' then (
  select sum(time_ms) from jsonb_array_elements(extras->'attempts') attempt,
    lateral (select (attempt->>2)::bigint - (attempt->>1)::bigint as time_ms) timed
  where time_ms >= {task_overview_module.MIN_FAILED_MS} and attempt->>3 not in ({_LOST})) end"""


def _jobs_in(state: JobState, source: str, order: str, entered: str = "entered_ms") -> str:
    """Returns a subquery for a queue's jobs in one state. It reads one job more than the limit
    `$2`, to find out whether the counts are partial."""
    return f"""(
      select '{state.value}' as state, name, {entered} as entered_ms, {_STARTED} as started_ms,
        {_FAILED_TIME} as failed_ms,
        row_number() over (order by {order} rows unbounded preceding) > $2::bigint as is_extra
      from {source} and queue = chosen.queue_name order by {order} limit $2::bigint + 1)"""


def _listed(state: JobState, order: str) -> str:
    return _jobs_in(state, f"$.listed where state = '{state.value}'", order)


_OLDEST_FIRST = "entered_ms, arrival"
_NEWEST_FIRST = "entered_ms desc, arrival desc"
_DUE = "$.job where state = 'delayed' and run_at_ms <= (select $._now())"
_IS_BEHIND = "$.listed where state > 'delayed' and state < 'waiting-children'"
"""An older schema lacks the state `behind`, so this does not name it."""
_NOT_DUE = "$.job where state = 'delayed' and run_at_ms > (select $._now())"

# Delayed jobs that are due count as ready without being changed, so that a role that may only read
# can ask.
_PARTS = (
    _listed(JobState.WAITING, _OLDEST_FIRST),
    _listed(JobState.PRIORITIZED, _OLDEST_FIRST),
    _jobs_in(JobState.WAITING, _IS_BEHIND, f"listed.state, {_OLDEST_FIRST}"),
    _jobs_in(JobState.WAITING, _DUE, "run_at_ms, seq", entered="run_at_ms"),
    _jobs_in(JobState.DELAYED, _NOT_DUE, "run_at_ms, seq"),
    _listed(JobState.WAITING_CHILDREN, _OLDEST_FIRST),
    _listed(JobState.ACTIVE, _OLDEST_FIRST),
    _listed(JobState.COMPLETED, _NEWEST_FIRST),
    _listed(JobState.FAILED, _NEWEST_FIRST),
)

_GROUPS = f"""array(select json_build_array(queue_name, $._now(), array(
  select json_build_array(
    is_extra, state, name, min(entered_ms), min(started_ms), count(*), sum(failed_ms))
  from ({" union all ".join(_PARTS)}) jobs
  group by is_extra, state, name,
    case when state = 'completed' then entered_ms - started_ms end,
    case when state = 'failed' and failed_ms > 0 then entered_ms end))
  from jsonb_array_elements_text($1::jsonb) chosen(queue_name))"""


def task_overview(engine: PostgresEngine, queue: str | None) -> list[TaskOverview]:
    names = queue_names(engine) if queue is None else [queue]
    by_queue = engine.db.value(_GROUPS, names, task_overview_module.MAX_JOBS, by_index=True)
    return [row for each in by_queue for row in _rows_of(*each)]


def _rows_of(queue: str, now_ms: int, groups: list[Any]) -> list[TaskOverview]:
    tally = task_overview_module.TaskTally(
        queue
    )  # `_STARTED` has corrected the times of prefetched jobs.
    for is_extra, state, name, entered_ms, started_ms, count, failed_ms in groups:
        if is_extra:
            tally.partial = True
            continue
        tally.add(JobState(state), name, entered_ms, started_ms, count)
        if failed_ms:
            tally.add_failed_time(JobState(state), name, entered_ms, failed_ms)
    return tally.rows(now_ms)
