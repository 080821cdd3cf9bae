"""Jobs with `repeat`: when the first one runs, and which job follows a finished one."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace
from typing import NamedTuple

from bunqueue_py._arguments import MAX_DURATION_MS
from bunqueue_py.core.engine.context import Context, LatestRuns
from bunqueue_py.core.model.deduplication import AnyDedupPolicy, DedupPolicy, is_held
from bunqueue_py.core.model.job_record import JobRecord, QueueT
from bunqueue_py.core.model.options import ONLY_NAMES, Options, PerJobOptions
from bunqueue_py.core.model.timing import END_OF_PLANS_MS, Plan
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import CronError, ValidationError

_log = get_logger("bunqueue_py.schedules")

SEARCH_LASTS_MS = 1_000
"""How long `Context.latest_runs` caches which job is the latest run of each repeating job in a
queue. Without the cache, each retried job would scan the queue's repeating jobs, and `retry_all`
would take quadratic time."""


class UnfinishedRuns(NamedTuple):
    """The functions with which an engine looks up the unfinished jobs with `repeat` in one
    queue."""

    #: Returns `(scheduled time, job id, series id)` for each unfinished job with `repeat`. A series
    #: consists of all runs of one repeating job.
    read: Callable[[], Iterable[tuple[int, str, str]]]
    includes: Callable[[str], bool]
    #: Whether other processes also complete this queue's jobs. If so, the cache
    #: `Context.latest_runs` may lack the next runs that those processes have added.
    are_shared: bool


def first_run(
    context: Context, options: Options, per_job: PerJobOptions | None, dedup: AnyDedupPolicy
) -> tuple[Options, PerJobOptions | None]:
    """Returns the options of a new job with `repeat`, with its first run scheduled.

    Raises `ValidationError` if the series ends before its first run, or if the deduplication key
    outlives its job, which would make the next run a duplicate.
    """
    plan = options.repeat
    assert plan is not None
    if is_held(dedup):
        raise ValidationError(
            "repeat cannot be combined with hold='ttl': the next run would be a duplicate of the "
            "last"
        )
    wall = context.wall()
    requested = ONLY_NAMES if per_job is None else per_job
    if requested.run_at_wall_ms is None:
        time_ms = wall + requested.delay_ms
    else:
        time_ms = requested.run_at_wall_ms
    if plan.start_ms is not None and time_ms < plan.start_ms:
        # Cap the start at `MAX_DURATION_MS` from now, which is the limit for any `run_at`.
        time_ms = min(plan.start_ms, wall + MAX_DURATION_MS)
        per_job = requested._replace(delay_ms=0, run_at_wall_ms=time_ms)
    if plan.timing.by_wall:
        matching_ms = plan.timing.next_ms(max(time_ms, wall) - 1)
        if matching_ms is None:
            raise ValidationError("repeat: cron matches no time after the start")
        time_ms = matching_ms
        per_job = requested._replace(delay_ms=0, run_at_wall_ms=time_ms)
    if plan.end_ms is not None and time_ms > plan.end_ms:
        raise ValidationError("repeat: end must not be before the first run")
    is_given_timestamp = time_ms in (plan.start_ms, requested.run_at_wall_ms)
    if plan.timing.by_wall:
        planned = time_ms
    elif is_given_timestamp and time_ms >= wall:
        planned = time_ms - context.wall_lead_ms()
    else:
        planned = context.now() + max(0, time_ms - wall)
    return replace(options, repeat=plan._replace(run=1, planned_ms=planned)), per_job


def next_run(
    context: Context,
    record: JobRecord[QueueT],
    now: int,
    later: Callable[[Callable[[], None]], object],
    runs: UnfinishedRuns,
) -> tuple[JobRecord[QueueT], PerJobOptions] | None:
    """Returns the record and the per-job options of the next run of a job with `repeat`, or `None`
    if no run follows. `later` defers a call until no lock is held."""
    plan = record.options.repeat
    assert plan is not None
    if plan.limit is not None and plan.run >= plan.limit:
        return None
    series = record.options.series or record.id
    own = plan.planned_ms, record.id
    if _was_retried(record) and _latest_run(context, record.queue.name, series, own, runs) > own:
        # This job is a retry of an old run, and a later run of the same repeating job is
        # unfinished. Add no next run, or the job would repeat in two parallel series. A retried job
        # continues the series only if the series has ended.
        return None
    wall = context.wall()
    try:
        time_ms = next_time(context, plan, now, wall)
    except (CronError, ValidationError) as error:
        text = f"job {record.id} no longer repeats: {error}"
        later(lambda: _log.error("%s", text))
        return None
    if time_ms is None:
        return None
    following = plan._replace(run=plan.run + 1, planned_ms=time_ms)
    options = replace(record.options, repeat=following, series=series)
    successor = _copy_of(record, context.new_id(), options)
    if latest_runs := _recent_search(context, record.queue.name):
        latest_runs[series] = time_ms, successor.id
    delay_ms = time_ms - (wall if plan.timing.by_wall else now)
    begin_ttl_when_due(successor, now, delay_ms)
    return successor, _per_job_options(record, following, delay_ms)


def begin_ttl_when_due(record: JobRecord[QueueT], now: int, delay_ms: int) -> None:
    """Makes the ttl of a run, if it has one, begin when the run is due."""
    if record.options.ttl_ms is not None:
        # A ttl counts from `last_retry_ms`, so set that field although this is no retry.
        record.ensure_own_extras().last_retry_ms = now + max(0, delay_ms)


def next_time(context: Context, plan: Plan, now: int, wall: int) -> int | None:
    """Returns the scheduled time of the next run, or `None` if the series ends before it. The time
    is on the wall clock for a cron expression, and on the timeline for an interval."""
    by_wall = plan.timing.by_wall
    time_ms = plan.timing.following(plan.planned_ms, wall if by_wall else now)
    if time_ms is None or time_ms >= END_OF_PLANS_MS:
        return None
    lead_ms = 0 if by_wall else context.wall_lead_ms()
    if plan.end_ms is not None and time_ms + lead_ms > plan.end_ms:
        return None
    return time_ms


def _per_job_options(record: JobRecord[QueueT], plan: Plan, delay_ms: int) -> PerJobOptions:
    """Returns the due time of the run that `plan` describes, with the job's tags and group."""
    extras = record.extras
    return PerJobOptions(
        0 if plan.timing.by_wall else delay_ms,
        plan.planned_ms if plan.timing.by_wall else None,
        () if extras is None else extras.tags,
        None if extras is None else extras.group,
    )


def _copy_of(record: JobRecord[QueueT], job_id: str, options: Options) -> JobRecord[QueueT]:
    """A new record with the job's name, priority, data, custom id and deduplication key."""
    copy = JobRecord(job_id, record.queue, record.name, options, record.priority, record.data)
    copy.custom_id = record.custom_id
    copy.unique_key = record.unique_key
    dedup = record.dedup_policy
    if isinstance(dedup, DedupPolicy):
        copy.dedup_policy = DedupPolicy(dedup.ttl_ms, dedup.mode)
    else:
        copy.dedup_policy = dedup
    return copy


def _was_retried(record: JobRecord[QueueT]) -> bool:
    extras = record.extras
    if extras is None or extras.last_retry_ms is None:
        return False
    steps = dict(extras.timeline) if isinstance(extras.timeline, tuple) else {}
    # With a ttl, `last_retry_ms` is also set on runs that were not retried, to mark the start of
    # the ttl. Only the timeline then shows a real retry.
    return record.options.ttl_ms is None or "retried" in steps


def _latest_run(
    context: Context, queue: str, series: str, own: tuple[int, str], runs: UnfinishedRuns
) -> tuple[int, str]:
    """Returns `(scheduled time, job id)` of the latest unfinished run of the repeating job
    `series`. If there is no such run, returns `own`, which is the same pair for the run that has
    just finished."""
    if latest_runs := _recent_search(context, queue):
        latest = latest_runs.get(series, own)
        if latest <= own or runs.includes(latest[1]):
            return latest
        if not runs.are_shared:
            return own
    latest_runs = {each: (planned_ms, job_id) for planned_ms, job_id, each in sorted(runs.read())}
    context.latest_runs[queue] = LatestRuns(context.now() + SEARCH_LASTS_MS, latest_runs)
    return latest_runs.get(series, own)


def _recent_search(context: Context, queue: str) -> dict[str, tuple[int, str]]:
    """Returns the cached scheduled time and id of the latest run of each repeating job in the
    queue. The result is empty if nothing is cached, or if the cache has expired."""
    search = context.latest_runs.get(queue)
    if search is None or context.now() >= search.until_ms:
        context.latest_runs.pop(queue, None)
        return {}
    return search.by_series
