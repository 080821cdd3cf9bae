"""Jobs with `repeat`: when the first one runs, and which job follows a finished one."""

from __future__ import annotations

import logging
from collections.abc import Callable
from dataclasses import replace

from bunqueue_py.engines.runtime.context import Context
from bunqueue_py.errors import CronError, ValidationError
from bunqueue_py.model.job import JobRecord, QueueT
from bunqueue_py.model.options import (
    ONLY_NAMES,
    AnyDedupPolicy,
    DedupPolicy,
    Options,
    PerJobOptions,
    is_held,
)

_log = logging.getLogger("bunqueue_py.schedules")


def first_run(
    context: Context, options: Options, per_job: PerJobOptions | None, dedup: AnyDedupPolicy
) -> tuple[Options, PerJobOptions | None]:
    """The options of a new job with `repeat`, with its first run scheduled. Raises
    `ValidationError`, also for a key that outlives its job: the next run would be a duplicate."""
    plan = options.repeat
    assert plan is not None
    if is_held(dedup):
        raise ValidationError(
            "repeat cannot be combined with hold='ttl': the next run would be a duplicate of the "
            "last"
        )
    now = context.now()
    wall = context.wall()
    requested = ONLY_NAMES if per_job is None else per_job
    if requested.run_at_wall_ms is None:
        time_ms = wall + requested.delay_ms
    else:
        time_ms = requested.run_at_wall_ms
    if plan.start_ms is not None and time_ms < plan.start_ms:
        time_ms = plan.start_ms
        per_job = requested._replace(delay_ms=0, run_at_wall_ms=time_ms)
    if plan.end_ms is not None and time_ms > plan.end_ms:
        raise ValidationError("repeat: end must not be before the first run")
    time_ms = max(time_ms, wall)
    planned = time_ms if plan.timing.by_wall else now + time_ms - wall
    return replace(options, repeat=plan._replace(run=1, planned_ms=planned)), per_job


def next_run(
    context: Context,
    record: JobRecord[QueueT],
    now: int,
    later: Callable[[Callable[[], None]], object],
) -> tuple[JobRecord[QueueT], PerJobOptions] | None:
    """The job that follows one with `repeat`, if any. `later` defers a call until no lock is
    held."""
    plan = record.options.repeat
    assert plan is not None
    if plan.limit is not None and plan.run >= plan.limit:
        return None
    wall = context.wall()
    by_wall = plan.timing.by_wall
    try:
        time_ms = plan.timing.following(plan.planned_ms, wall if by_wall else now)
    except (CronError, ValidationError) as error:
        text = f"job {record.id} no longer repeats: {error}"
        later(lambda: _log.error("%s", text))
        return None
    if time_ms is None:
        return None
    if plan.end_ms is not None and (time_ms if by_wall else wall + time_ms - now) > plan.end_ms:
        return None
    options = replace(record.options, repeat=plan._replace(run=plan.run + 1, planned_ms=time_ms))
    successor = JobRecord(
        context.new_id(), record.queue, record.name, options, record.priority, record.data
    )
    successor.custom_id = record.custom_id
    successor.unique_key = record.unique_key
    dedup = record.dedup_policy
    if isinstance(dedup, DedupPolicy):
        successor.dedup_policy = DedupPolicy(dedup.ttl_ms, dedup.mode)
    else:
        successor.dedup_policy = dedup
    if options.ttl_ms is not None:
        # The ttl begins at the due time, as after a delayed retry. Older processes know that field.
        successor.need_extras().last_retry_ms = now + max(0, time_ms - (wall if by_wall else now))
    extras = record.extras
    per_job = PerJobOptions(
        0 if by_wall else time_ms - now,
        time_ms if by_wall else None,
        () if extras is None else extras.tags,
        None if extras is None else extras.group,
    )
    return successor, per_job
