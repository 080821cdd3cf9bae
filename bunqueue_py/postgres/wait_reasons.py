"""The reasons why jobs wait: the facts that `core/engine/explain.py` puts into words."""

from __future__ import annotations

from collections import defaultdict
from functools import partial
from typing import TYPE_CHECKING

from bunqueue_py.core.engine import explain
from bunqueue_py.core.engine.error_texts import not_visible_error
from bunqueue_py.core.engine.operation_values import LimitsView
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.figures import MAX_PAUSED_GROUPS
from bunqueue_py.core.model.states import PENDING_STATES
from bunqueue_py.postgres.query import get_job, group_of, head_before, limits_of
from bunqueue_py.postgres.replies import QueueRow, WorkerRow, worker_row
from bunqueue_py.postgres.rows import record_of
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine


_HAS_READY_JOB = (
    "exists (select from $.job where queue = l.queue and grp = l.name and state <= 'prioritized')"
)

PASSED_OVER_MS = """case when paused_ms is null
    and exists (select from $.lane where queue = q.name and turn is not null)
    and (exists (select from $.job where queue = q.name and in_line)
      or exists (select from $.job where queue = q.name and state <= 'prioritized' and grp is null
        and not in_line))
  then (to_jsonb(q)->>'passed_over_ms')::bigint end"""
"""`QueueFacts.passed_over_ms` of the queue `q`. An older schema lacks the column."""

QUEUE_FACTS = f"""
    name, paused_ms, group_concurrency, {PASSED_OVER_MS} passed_over_ms,
    $.get_limits(name, '') limits,
    array(
      select json_build_array(l.name, l.paused, $.get_limits(l.queue, l.name)) from $.lane l
      where l.queue = q.name and l.name <> '' and (l.paused or l.turn is null) and {_HAS_READY_JOB}
      order by not l.paused, l.name limit {MAX_PAUSED_GROUPS}) groups
"""
"""The columns that explain why a queue's jobs wait, for a query of `$.queue q`. `groups` lists the
groups that have ready jobs, but are paused or were not in the round-robin at the last claim."""

_LIVING_WORKERS = """array(
  select figures - 'job_ids' from $.worker where queue = $1 and seen_ms > $._now() - $2
  order by number)"""


def why_waiting(engine: PostgresEngine, job_id: str) -> str | None:
    job = get_job(engine, job_id)
    if job is None:
        raise not_visible_error(job_id)

    def obstacles() -> list[str]:
        engine.session.report_workers()
        return job_obstacles(engine, job)

    return explain.why_waiting(record_of(job), job.state, describe(engine, job), obstacles)


def describe(engine: PostgresEngine, job: Job) -> str:
    now = engine.context.now()
    return explain.describe_job(record_of(job), job.state, now, now, partial(_place_of, engine))


def _place_of(engine: PostgresEngine, job_id: str) -> tuple[JobState, str] | None:
    job = get_job(engine, job_id)
    return None if job is None else (job.state, job.queue)


def workers_by_queue(engine: PostgresEngine) -> dict[str, list[explain.WorkerLoad]]:
    loads = defaultdict(list)
    for row in engine.session.workers():
        if not row["stale"]:
            loads[row["queue"]].append(_reported_load(row))
    return loads


def _reported_load(row: WorkerRow) -> explain.WorkerLoad:
    reported = row["name"], row["concurrency"], row["busy"], row["paused"], row["opens_ms"]
    replaced = sum(is_replaced for _, _, is_replaced in row["hung"])
    hung = row["overdue"], row["busy_since_ms"], replaced
    return explain.WorkerLoad(*reported, None, *hung, row["waits_for_pool"])


def _workers_of(engine: PostgresEngine, queue: str) -> list[explain.WorkerLoad]:
    """Returns the load of each live worker of the queue, in all processes.

    Thousands of waits may ask at once, so this does not first report this process's running jobs to
    the server. Values that depend on those jobs, such as how many hang, are as old as the last
    pulse."""
    context = engine.context
    if not engine.runs_threads:  # Without threads there is no regular pulse.
        engine.session.report_workers()
    rows = engine.db.value(_LIVING_WORKERS, queue, context.periods.worker_stale_after)
    loads = {row["id"]: _reported_load(worker_row(row)) for row in rows}
    for entry in context.workers.of_queue(queue):
        if load := loads.get(entry.id):
            status = entry.status
            loads[entry.id] = load._replace(
                concurrency=status.concurrency,
                busy=status.busy,
                paused=status.paused,
                opens_ms=status.opens_ms(context.now()),
                loop=status.loop,
                waits_for_pool=status.waits_for_pool,
            )
    return list(loads.values())


def may_hold_up(engine: PostgresEngine, caller: explain.Caller, job_id: str | None) -> bool:
    """Whether the caller could be blocking what it waits for. Does not query the server, since
    every wait in a handler makes this check."""
    if not any(caller):
        return False
    if caller.job is not None and job_id in (None, caller.job._id):
        return True
    statuses = (entry.status for entry in engine.context.workers.entries())
    return any(caller.may_block(status.concurrency, status.loop) for status in statuses)


def held_up(
    engine: PostgresEngine, caller: explain.Caller, queue: str, job: Job | None
) -> str | None:
    """Returns a text that explains how the caller itself blocks the job or the queue that it waits
    for, or `None` if it does not."""
    job_id = None if job is None else job.id
    if not may_hold_up(engine, caller, job_id):
        return None
    holder = engine.db.value(
        "select array[owner] from $.job where id = $1 and state = 'active'", job_id
    )
    runs = caller.job is not None and caller.job.token in engine.runs
    return caller.holds_up(queue, _workers_of(engine, queue), job_id, holder or [], runs=runs)


def job_obstacles(engine: PostgresEngine, job: Job) -> list[str]:
    if job.sequence is not None and (head := head_before(engine, job.id)) is not None:
        obstacles = job_obstacles(engine, head) if head.state in PENDING_STATES else []
        return [explain.behind_head(record_of(head), [describe(engine, head), *obstacles])]
    row = _read_queue(engine, job.queue)
    group = None
    if job.group is not None:
        limit = _limit(limits_of(engine, job.queue, job.group), row["group_concurrency"])
        paused = group_of(engine, job.queue, job.group).paused
        group = explain.GroupFacts(job.group, paused, limit)
    facts = _facts(engine, row, _workers_of(engine, job.queue))
    return explain.job_obstacles(job.state, facts, group)


def queue_obstacles(engine: PostgresEngine, queue: str) -> list[str]:
    return obstacles_from(engine, _read_queue(engine, queue), _workers_of(engine, queue))


def obstacles_from(
    engine: PostgresEngine, row: QueueRow, workers: list[explain.WorkerLoad]
) -> list[str]:
    """Returns why a queue's jobs cannot start, given its row of `QUEUE_FACTS`. Makes no query."""
    groups = [
        explain.GroupFacts(name, paused, _limit(LimitsView(*limits), row["group_concurrency"]))
        for name, paused, limits in row["groups"]
    ]
    return explain.queue_obstacles(_facts(engine, row, workers), groups)


def _read_queue(engine: PostgresEngine, queue: str) -> QueueRow:
    # with a join, so that there is a row even if the queue was deleted just now
    table = "(select $1::text name) wanted left join $.queue using (name)"
    rows: list[QueueRow] = engine.db.table(
        f"select {QUEUE_FACTS} from (select * from {table}) q", queue
    )
    return rows[0]


def _facts(
    engine: PostgresEngine, row: QueueRow, workers: list[explain.WorkerLoad]
) -> explain.QueueFacts:
    name = row["name"]
    return explain.QueueFacts(
        name,
        engine.context.now(),
        row["paused_ms"] is not None,
        _limit(LimitsView(*row["limits"])),
        workers,
        pulled=engine.signals.is_awaited(("ready", name)),
        has_unstarted_worker=engine.context.workers.waits_for_start(name),
        passed_over_ms=row["passed_over_ms"],
    )


def _limit(limits: LimitsView, default: int | None = None) -> explain.Limit:
    bound = limits.concurrency or default
    return explain.Limit(bound is not None and limits.active >= bound, limits.opens_ms)
