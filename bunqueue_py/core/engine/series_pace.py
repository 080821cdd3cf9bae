"""Keeps the pace of a series that is replaced during one of its runs, as when its handler adds it
again. The first run of the new series would otherwise be due at once, and so would every run."""

from __future__ import annotations

from dataclasses import replace

from bunqueue_py.core.engine.context import Context
from bunqueue_py.core.engine.repeating_jobs import begin_ttl_when_due, next_time
from bunqueue_py.core.model.deduplication import REPLACE, SKIP, DedupPolicy
from bunqueue_py.core.model.job_record import JobRecord, QueueT
from bunqueue_py.core.model.options import PerJobOptions
from bunqueue_py.core.model.timing import Plan


def may_replace_series(record: JobRecord[QueueT]) -> bool:
    """Whether the new job begins a series under a replacing key."""
    policy = record.dedup_policy
    return (
        record.options.begins_series and isinstance(policy, DedupPolicy) and policy.mode == REPLACE
    )


def keep_pace(
    context: Context, record: JobRecord[QueueT], per_job: PerJobOptions, running: Plan
) -> PerJobOptions:
    """Schedules the new job as the run that follows `running`, unless it is due later anyway.
    Returns its per-job options. If its series ends before then, the job becomes a duplicate."""
    plan = record.options.repeat
    policy = record.dedup_policy
    assert plan is not None
    assert isinstance(policy, DedupPolicy)
    now, wall = context.now(), context.wall()
    by_wall = plan.timing.by_wall
    last_ms = running.planned_ms
    if by_wall != running.timing.by_wall:
        last_ms += context.wall_lead_ms() if by_wall else -context.wall_lead_ms()
    time_ms = next_time(context, plan._replace(planned_ms=last_ms), now, wall)
    if time_ms is None:
        policy.mode = SKIP
    if time_ms is None or time_ms <= plan.planned_ms:
        return per_job
    record.options = replace(record.options, repeat=plan._replace(planned_ms=time_ms))
    begin_ttl_when_due(record, now, time_ms - (wall if by_wall else now))
    if by_wall:
        return per_job._replace(delay_ms=0, run_at_wall_ms=time_ms)
    return per_job._replace(delay_ms=time_ms - now, run_at_wall_ms=None)
