"""The rules by which a scheduler fires, for all engines."""

from __future__ import annotations

import shlex
from typing import Any, NamedTuple

from bunqueue_py._arguments import ms_to_datetime
from bunqueue_py.core.engine.context import Context, encode_data
from bunqueue_py.core.model.deduplication import AnyDedupPolicy, DedupPolicy
from bunqueue_py.core.model.job_record import JobRecord
from bunqueue_py.core.model.moved_times import moved
from bunqueue_py.core.model.options import (
    JobSpec,
    Options,
    PerJobOptions,
    StoredTags,
    check_ttl,
    with_planned_time,
)
from bunqueue_py.core.model.schedule import (
    Definition,
    Progress,
    ScheduleFlags,
    option_parts,
    options_of,
)
from bunqueue_py.core.model.sequence_options import refuse_in_scheduler
from bunqueue_py.core.model.timing import CORRECTION_MS, Timing
from bunqueue_py.core.util.display import counted
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import SerializationError, ValidationError

LATE_MS = 60_000
"""If a scheduler is late by more than this many ms, because the process was frozen or the clock
jumped, its run counts as missed."""

MAX_COUNTED = 100
"""A scheduler with a cron expression stops counting its missed runs at this number."""


class Template(NamedTuple):
    """The values from which a scheduler creates each of its jobs. `key` and `terms` are the
    deduplication key and policy. If `per_job` is `None`, the jobs get neither of these, and no
    custom id."""

    name: str
    data: bytes
    options: Options
    priority: int
    per_job: PerJobOptions | None
    custom_id: str | None
    key: str | None
    terms: AnyDedupPolicy


def define_schedule(
    context: Context,
    timing: Timing,
    limit: int | None,
    flags: ScheduleFlags,
    job: JobSpec,
    bound: int | None = None,
) -> tuple[Definition, Template]:
    """Validates a scheduler's job, and returns the scheduler's definition and the template for its
    jobs. `bound` limits the size of the job's data if the storage allows less than
    `max_data_bytes`. Raises `ValidationError` or `SerializationError`."""
    try:
        name = context.options.name(job.name)
        refuse_in_scheduler(job.options)
        resolved = context.options.resolve(dict(job.options), context.wall)
        parts = option_parts(job.options)
        check_ttl(resolved[0], resolved[2], context.wall)
        data = encode_data(context, job.data, "data", bound)
    except ValidationError as error:
        raise ValidationError(f"job: {error}") from error
    except SerializationError as error:
        raise SerializationError(f"job: {error}", path=error.path) from error
    immediately, catch_up, skip_if_no_worker, prevent_overlap = flags
    definition = Definition(
        timing=timing,
        limit=limit,
        immediately=immediately,
        catch_up=catch_up,
        skip_if_no_worker=skip_if_no_worker,
        prevent_overlap=prevent_overlap,
        name=name,
        data=data,
        options=parts,
    )
    return definition, Template(name, data, *resolved)


def template_of(context: Context, definition: Definition) -> Template:
    """Builds the template for a scheduler's jobs from the scheduler's stored definition."""
    options = dict(options_of(definition.options))
    if "tags" in options:
        options["tags"] = StoredTags(options["tags"])
    resolved = context.options.for_accepted_jobs().resolve(options, context.wall)
    return Template(context.options.name(definition.name), definition.data, *resolved)


def scheduled_record(
    job_id: str, queue: Any, template: Template, planned_ms: int
) -> tuple[JobRecord[Any], PerJobOptions | None]:
    name, data, options, priority, per_job, custom_id, key, dedup = template
    # `planned_ms` can be negative if the process started with its clock at 1970. Store 0 instead,
    # because a job with a negative time could not be read back.
    options = with_planned_time(options, max(0, planned_ms))
    record = JobRecord(job_id, queue, name, options, priority, data)
    if per_job is None:
        return record, None
    record.custom_id = custom_id
    record.unique_key = key
    # Each job needs its own policy object, because the object stores when the job's key expires.
    if isinstance(dedup, DedupPolicy):
        record.dedup_policy = DedupPolicy(dedup.ttl_ms, dedup.mode, dedup.held)
    else:
        record.dedup_policy = dedup
    return record, per_job


def first_progress(definition: Definition, now: int) -> Progress:
    if definition.immediately:
        return Progress(now, resume_ms=now, covered_ms=now)
    return Progress(definition.timing.next_ms(now), covered_ms=now)


def changed_progress(
    old: Definition, progress: Progress, definition: Definition, now: int, wall: int
) -> Progress:
    """Returns a scheduler's progress after an `upsert`, which replaces the definition `old` and
    ends a suspension. `now` is the time on the timeline, and `wall` that on the wall clock."""
    timing = definition.timing
    clock = wall if timing.by_wall else now
    if progress.suspended:
        progress = progress._replace(suspended=False)
        if not progress.paused and not old.timing.problem():
            old_clock = wall if old.timing.by_wall else now
            progress = _continued(old._replace(catch_up=definition.catch_up), progress, old_clock)
    if timing != old.timing:
        progress = _retimed(old.timing, progress, definition, now, wall)
    elif progress.owed_ms is not None and not definition.catch_up:
        # `plan_firing` decides whether that time is missed, or only late.
        progress = progress._replace(planned_ms=progress.owed_ms, owed_ms=None, is_blocked=False)
    elif progress.planned_ms is None:
        progress = progress._replace(planned_ms=timing.next_ms(clock))
    return _without_excluded_run(definition, progress, clock)


def _outstanding_ms(progress: Progress, clock: int) -> int | None:
    """The time of a run that is owed or due, if there is one."""
    if progress.owed_ms is not None:
        return progress.owed_ms
    planned = progress.planned_ms
    is_due = planned is not None and planned <= clock and progress.resume_ms is None
    return planned if is_due else None


def _retimed(old: Timing, progress: Progress, new: Definition, now: int, wall: int) -> Progress:
    """Returns the progress of a scheduler whose timing has changed.

    If a run is outstanding, the new times count from the last run, so a run stays due only if one
    of them has passed since. Otherwise a new interval counts from the start of the current one, and
    is due at once if it has elapsed.
    """
    timing = new.timing
    clock = wall if timing.by_wall else now
    old_clock = wall if old.by_wall else now
    planned = progress.planned_ms
    resume = progress.resume_ms
    adds_run = resume is not None or (new.immediately and not progress.paused)
    outstanding = _outstanding_ms(progress, old_clock)
    covered = progress.covered_before(outstanding or planned or old_clock, old) + clock - old_clock
    since = moved(progress.since_ms, clock - old_clock)
    progress = progress._replace(covered_ms=covered, since_ms=since, owed_ms=None, is_blocked=False)
    start = clock
    if outstanding is not None:
        start = min(clock, covered)
    elif planned is not None and old.every_ms is not None and timing.every_ms is not None:
        start = min(clock, planned - old.every_ms if resume is None else resume)
    first = timing.next_ms(start)
    has_passed = first is not None and first <= clock
    if outstanding is not None and has_passed and (new.catch_up or not adds_run):
        return progress._replace(planned_ms=first, resume_ms=None)
    if has_passed:
        return progress._replace(planned_ms=clock, resume_ms=clock if adds_run else None)
    if adds_run:
        return progress._replace(planned_ms=clock, resume_ms=start)
    return progress._replace(planned_ms=first)


def paused_progress(definition: Definition, progress: Progress, paused: bool, now: int) -> Progress:
    """Returns the progress of a scheduler after it is paused, or resumed at the time `now`."""
    progress = progress._replace(paused=paused)
    if not paused:
        progress = _continued(definition, progress, now)
    return _without_excluded_run(definition, progress, now)


def _continued(definition: Definition, progress: Progress, now: int) -> Progress:
    """Returns the progress of a scheduler that goes on after a pause or a suspension. A run that is
    overdue stays due only with `catch_up`."""
    timing = definition.timing
    planned = progress.planned_ms
    # While a scheduler is stopped, it does not notice that the wall clock is set far back.
    if planned is None or (timing.by_wall and planned > now + CORRECTION_MS):
        return progress._replace(planned_ms=timing.next_ms(now), resume_ms=None)
    if planned < now and progress.resume_ms is None and not definition.catch_up:
        return progress._replace(planned_ms=timing.following(planned, now))
    return progress


def _without_excluded_run(definition: Definition, progress: Progress, now: int) -> Progress:
    """Removes the next run if the scheduler has reached its limit. Also removes a future cron time
    of a paused scheduler, because that time is not made up if it passes during the pause."""
    is_done = definition.limit is not None and progress.runs >= definition.limit
    is_future_cron_time = definition.timing.by_wall and (progress.planned_ms or 0) > now
    if is_done:
        return progress._replace(planned_ms=None, resume_ms=None, owed_ms=None, is_blocked=False)
    if progress.paused and is_future_cron_time:
        return progress._replace(planned_ms=None, resume_ms=None)
    return progress


class Firing(NamedTuple):
    """What a scheduler does when its next scheduled time has come.

    - `planned_ms`: the scheduled time that is due.
    - `missed`: how many scheduled times were missed, even if a catch-up job makes up for them.
    - `fires`: whether a job is added.
    - `next_ms`: the next scheduled time.
    """

    planned_ms: int
    missed: int
    fires: bool
    next_ms: int | None


def plan_firing(
    definition: Definition, progress: Progress, clock: int, missed_until: int, max_counted: int
) -> Firing | None:
    """Returns what the scheduler does when its clock shows the time `clock`, or `None` if its
    next scheduled time has not come. A run that was scheduled before `missed_until` counts as
    missed."""
    timing = definition.timing
    planned = progress.planned_ms
    resume = progress.resume_ms
    if planned is None or planned > clock:
        return None
    missed = resume is None and planned < missed_until
    begin = planned if resume is None else resume
    first = planned if missed else timing.next_ms(begin)
    if not missed and (first is None or first > clock):
        # The scheduler is on time, which is the usual case. `first` is its next scheduled time.
        return Firing(planned, missed=0, fires=True, next_ms=first)
    assert first is not None
    count = timing.count(first, clock, max_counted)
    next_ms = timing.following(begin, clock)
    return Firing(planned, missed=count, fires=not missed or definition.catch_up, next_ms=next_ms)


_log = get_logger("bunqueue_py.schedules")

MAX_NAMED = 20


class MissedRuns:
    """Collects the scheduled runs that one round of maintenance finds missed, and logs them in a
    single warning. Otherwise an outage of a service with thousands of schedulers would flood the
    log."""

    def __init__(self) -> None:
        self._first_missed_ms: dict[str, int] = {}

    def note(self, queue: str, schedule_id: str, firing: Firing) -> None:
        if firing.fires:
            return
        # Do not warn of a scheduler that runs frequently. It misses a run in every restart, and its
        # next run follows soon.
        if firing.next_ms is None or firing.next_ms - firing.planned_ms > LATE_MS:
            self._first_missed_ms[f"{queue}/{schedule_id}"] = firing.planned_ms

    def warn(self) -> None:
        if not self._first_missed_ms:
            return
        missed = list(self._first_missed_ms.items())
        named = [
            f"{name!r} since {ms_to_datetime(first_ms):%Y-%m-%d %H:%M:%S} UTC"
            for name, first_ms in missed[:MAX_NAMED]
        ]
        if len(missed) > MAX_NAMED:
            named.append(f"and {counted(len(missed) - MAX_NAMED, 'other schedule')}")
        _log.warning(
            "scheduled runs were missed, because no process was running at their time: %s. Make "
            "up for a run with `bunqueue-py schedules run %s`, or set catch_up=True to do so "
            "automatically",
            ", ".join(named),
            shlex.quote(missed[0][0]) if len(missed) == 1 else "QUEUE/ID",
        )
