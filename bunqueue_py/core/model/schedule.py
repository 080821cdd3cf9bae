"""Schedulers: what a user defined (`Definition`), its run state (`Progress`), and what users see
(`Scheduler`)."""

from __future__ import annotations

from base64 import b64decode, b64encode
from collections.abc import Callable
from dataclasses import dataclass
from datetime import datetime
from types import NoneType
from typing import Any, NamedTuple

from bunqueue_py._arguments import (
    MAX_DURATION_MS,
    duration_of,
    ms_to_datetime,
    optional_datetime,
    shown,
    to_ms,
)
from bunqueue_py.core.model.checks import checked_bool, checked_int, checked_name
from bunqueue_py.core.model.codec import LIMIT
from bunqueue_py.core.model.import_paths import ByPath, import_path
from bunqueue_py.core.model.moved_times import moved
from bunqueue_py.core.model.options import MAX_WAIT, TASK_MODULE, JobSpec, check_known, without
from bunqueue_py.core.model.timing import Backoff, Timing, backoff_parts, plain_backoff, timing_from
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import Deduplication, JobState, KeepJobs

SCHEDULE_KIND = "schedule"
PROGRESS_KIND = "schedule_run"
HISTORY_KIND = "schedule_jobs"
SCHEDULE_KINDS = (SCHEDULE_KIND, PROGRESS_KIND, HISTORY_KIND)
"""The kinds of the stored parts of a scheduler. The first does not change when it runs."""

MAX_HISTORY = 10
History = dict[str, tuple[int, JobState]]
"""The last jobs of a scheduler by id, oldest first: when each was added, and how it had ended when
it was deleted. The state of a job that still exists is looked up instead."""

_DURATIONS = frozenset(("delay", "timeout", "ttl", "stall_timeout", MAX_WAIT))
_UNCHANGED = frozenset(
    (
        "priority",
        "attempts",
        "custom_id",
        "group",
        "group_limit",
        "lifo",
        "sequence_on_fail",
        "stack_trace_limit",
        "durable",
        TASK_MODULE,
    )
)


@dataclass(frozen=True)
class Scheduler:
    """A snapshot of a scheduler; see `QueueSchedulers.upsert`.

    - `id`: the scheduler's id within its queue.
    - `queue`: the queue's name.
    - `every`: seconds between two runs; `None` with `cron`.
    - `cron`: the cron expression; `None` with `every`.
    - `tz`: the time zone of `cron`.
    - `limit`: the maximum number of runs (`None`: no limit).
    - `immediately`: whether it also runs at once when it, or its timing, is new.
    - `catch_up`: whether a single job makes up for the runs that were missed while no process ran,
      or that `prevent_overlap` has blocked.
    - `skip_if_no_worker`: whether it adds no job while no worker takes jobs of the queue.
    - `prevent_overlap`: whether it adds no job while the previous one is unfinished.
    - `job`: the job that the scheduler adds.
    - `runs`: number of jobs that it has added, not counting those of `run_now`.
    - `skipped`: number of scheduled times at which it added none although a manager was open,
      including the blocked times that another job makes up for.
    - `next_run_at`: the next scheduled time; `None` when its `limit` is reached, or it is `paused`
      or `suspended`.
    - `last_run_at`: when it added `last_job_id`.
    - `last_planned_at`: the scheduled time of that job.
    - `last_job_id`: the id of the last job that it added on schedule; `None` before the first.
    - `problem`: why it cannot run, if this machine does not know its time zone or the extra `cron`
      is not installed.
    - `paused`: whether the scheduler is paused.
    - `suspended`: whether workers have stopped it, because their application has no task left in
      its queue. It goes on when a worker declares it again.
    """

    id: str
    queue: str
    every: float | None
    cron: str | None
    tz: str
    limit: int | None
    immediately: bool
    catch_up: bool
    skip_if_no_worker: bool
    prevent_overlap: bool
    job: JobSpec
    runs: int
    skipped: int
    next_run_at: datetime | None
    last_run_at: datetime | None
    last_planned_at: datetime | None
    last_job_id: str | None
    problem: str | None = None
    paused: bool = False
    suspended: bool = False


@dataclass(frozen=True)
class ScheduledJob:
    """A job that a scheduler has added.

    - `job_id`: the job's id.
    - `added_at`: when the scheduler added the job.
    - `state`: the job's state, which is kept after a finished job is deleted. It is `unknown` for a
      job that was removed before it finished.
    """

    job_id: str
    added_at: datetime
    state: JobState


class ScheduleFlags(NamedTuple):
    """The boolean arguments of `upsert`."""

    immediately: bool
    catch_up: bool
    skip_if_no_worker: bool
    prevent_overlap: bool


class Definition(NamedTuple):
    """The checked arguments of `upsert`. `options` are those of the job, as `option_parts` returns
    them."""

    timing: Timing
    limit: int | None
    immediately: bool
    catch_up: bool
    skip_if_no_worker: bool
    prevent_overlap: bool
    name: str
    data: bytes
    options: dict[str, Any]

    def spec(self, loads: Callable[[bytes], Any] | None) -> JobSpec:
        """Returns the job that the scheduler adds. Its data is `None` unless `loads` is given."""
        options = without(options_of(self.options), (MAX_WAIT, TASK_MODULE))
        return JobSpec(self.name, loads and loads(self.data), **options)


class CatchUp(NamedTuple):
    """A job that makes up for missed or blocked times, with what is needed to withdraw it.

    - `since_ms`: the scheduler's `covered_ms` before this job.
    - `is_counted`: whether the job counts in `runs`, which a job of `run_now` does not.
    """

    job_id: str
    since_ms: int
    is_counted: bool


class Progress(NamedTuple):
    """The run state of a scheduler.

    - `planned_ms`: the next scheduled time, `None` if there is none. A paused or suspended
      scheduler keeps this time, but is not due.
    - `last_ms`: the last one. Both are on the clock of its timing.
    - `fired_ms`: when the last job was added, on the timeline.
    - `resume_ms`: set if the next run is the extra one of `immediately`; then the run after it is
      the first one after this time.
    - `covered_ms`: up to when its jobs stand for its times, or when it was created. `since_ms` is
      the value before the last job. Progress that 0.20 has stored has neither.
    - `owed_ms`: the first time that has passed, and that no job makes up for yet.
    - `is_blocked`: whether the job for `owed_ms` waits for the end of an earlier job.
    - `catch_ups`: its jobs that make up for other times, and may be unfinished.
    - `outdated`: the ids of its waiting jobs whose name, data or options it has changed since.
    """

    planned_ms: int | None
    resume_ms: int | None = None
    runs: int = 0
    skipped: int = 0
    last_ms: int | None = None
    fired_ms: int | None = None
    job_id: str | None = None
    paused: bool = False
    suspended: bool = False
    covered_ms: int | None = None
    since_ms: int | None = None
    owed_ms: int | None = None
    is_blocked: bool = False
    catch_ups: tuple[CatchUp, ...] = ()
    outdated: tuple[str, ...] = ()

    @property
    def due_ms(self) -> int | None:
        """When the scheduler fires next; `None` if it does not."""
        if self.paused or self.suspended:
            return None
        if self.owed_ms is None or self.is_blocked:
            return self.planned_ms
        return self.owed_ms if self.planned_ms is None else min(self.owed_ms, self.planned_ms)

    def covered_before(self, time_ms: int, timing: Timing) -> int:
        """Returns `covered_ms`, or an estimate of it. No job stands for `time_ms` yet."""
        if self.covered_ms is not None:
            return self.covered_ms
        if self.fired_ms is not None:
            return max(self.fired_ms, self.last_ms or 0)
        return time_ms - (timing.every_ms or 1)

    def moved(self, by_ms: int, timing: Timing) -> Progress:
        """Returns the progress with its times on the timeline `by_ms` later."""
        progress = self._replace(fired_ms=moved(self.fired_ms, by_ms))
        if timing.by_wall:
            return progress
        return progress._replace(
            **{name: moved(getattr(self, name), by_ms) for name in _SCHEDULED_TIMES},
            catch_ups=tuple(
                each._replace(since_ms=moved(each.since_ms, by_ms)) for each in self.catch_ups
            ),
        )


_SCHEDULED_TIMES = ("planned_ms", "resume_ms", "last_ms", "covered_ms", "since_ms", "owed_ms")
"""The fields of a `Progress` that are on the clock of the scheduler's timing."""


def schedule_name(queue: str, schedule_id: str) -> str:
    """Returns the key of a scheduler in the storage. A queue's name has no NUL."""
    return f"{queue}\0{schedule_id}"


def scheduler_view(
    queue: str,
    schedule_id: str,
    definition: Definition,
    progress: Progress,
    loads: Callable[[bytes], Any] | None,
) -> Scheduler:
    """Returns what users see of a scheduler."""
    timing = definition.timing
    problem = timing.problem()
    return Scheduler(
        id=schedule_id,
        queue=queue,
        every=None if timing.every_ms is None else timing.every_ms / 1000,
        cron=timing.cron if timing.by_wall else None,
        tz=timing.tz,
        limit=definition.limit,
        immediately=definition.immediately,
        catch_up=definition.catch_up,
        skip_if_no_worker=definition.skip_if_no_worker,
        prevent_overlap=definition.prevent_overlap,
        job=definition.spec(loads),
        runs=progress.runs,
        skipped=progress.skipped,
        next_run_at=None if problem else optional_datetime(progress.due_ms),
        last_run_at=optional_datetime(progress.fired_ms),
        last_planned_at=optional_datetime(progress.last_ms),
        last_job_id=progress.job_id,
        problem=problem,
        paused=progress.paused,
        suspended=progress.suspended,
    )


def scheduled_times(definition: Definition, progress: Progress, n: int) -> list[datetime]:
    """Returns up to `n` scheduled times of the next runs."""
    if definition.limit is not None:
        n = min(n, definition.limit - progress.runs)
    times: list[datetime] = []
    time_ms = progress.due_ms
    resume = progress.resume_ms
    if n > 0 and time_ms is not None and time_ms != progress.planned_ms:
        times.append(ms_to_datetime(time_ms))  # This run makes up for `owed_ms`.
        time_ms = progress.planned_ms
    while time_ms is not None and len(times) < n:
        times.append(ms_to_datetime(time_ms))
        time_ms = definition.timing.next_ms(time_ms if resume is None else resume)
        resume = None
    return times


def definition_body(definition: Definition) -> dict[str, Any]:
    """Returns the definition as data for JSON."""
    body = definition._asdict()
    body["timing"] = definition.timing.parts()
    body["data"] = b64encode(definition.data).decode()
    return body


def definition_from(body: Any) -> Definition:
    """Reverses `definition_body`. Damaged data raises `ValueError` or another exception."""
    fields = dict(body)
    fields["timing"] = timing_from(fields["timing"])
    fields["data"] = b64decode(fields["data"], validate=True)
    definition = Definition(**fields)
    limit = definition.limit
    if limit is not None and (limit.__class__ is not int or limit < 1):
        raise ValueError("a limit that is not a number")
    if {value.__class__ for value in definition[2:6]} != {
        bool
    } or definition.name.__class__ is not str:
        raise ValueError("a value is not of its kind")
    options_of(definition.options)
    return definition


def progress_body(progress: Progress, now: int, wall: int) -> list[Any]:
    """Returns the progress as data for JSON, with the time of writing on both clocks."""
    return [now, wall, *progress]


def progress_from(body: Any) -> tuple[Progress, int, int]:
    """Returns a stored progress, and the time of its writing on the timeline and on the wall clock.
    Damaged data raises `ValueError` or another exception."""
    now, wall, *fields = body
    if now.__class__ is not int or wall.__class__ is not int or max(abs(now), abs(wall)) >= 1 << 53:
        raise ValueError("a number is not of its kind")
    return checked_progress(Progress(*fields)), now, wall


def checked_progress(stored: Progress) -> Progress:
    """Checks a progress whose fields come from JSON, and converts its lists. Damaged data raises
    `ValueError` or another exception."""
    catch_ups = tuple(CatchUp(*each) for each in stored.catch_ups)
    times_ms = [getattr(stored, name) for name in ("fired_ms", *_SCHEDULED_TIMES)]
    numbers = [stored.runs, stored.skipped, *(each.since_ms for each in catch_ups)]
    numbers += [time_ms for time_ms in times_ms if time_ms is not None]
    if any(n.__class__ is not int or abs(n) >= 1 << 53 for n in numbers):
        raise ValueError("a number is not of its kind")
    ids = [*stored.outdated, *(each.job_id for each in catch_ups)]
    if any(each.__class__ is not str for each in ids) or not isinstance(stored.job_id, str | None):
        raise ValueError("an id that is not text")
    flags = (stored.paused, stored.suspended, stored.is_blocked)
    for flag in (*flags, *(each.is_counted for each in catch_ups)):
        checked_bool(flag, "a flag")
    return stored._replace(catch_ups=catch_ups, outdated=tuple(stored.outdated))


def timeline_gap_ms(now: int, wall: int, lead_ms: int = 0) -> int:
    """Returns what must be added to the times of a progress that was written at `now` and `wall`,
    for a timeline that is `lead_ms` behind the system's time. Ignores up to a second."""
    gap_ms = wall - now - lead_ms
    return gap_ms if abs(gap_ms) > 1000 else 0


def history_from(body: Any) -> History:
    """Reads a stored history. Damaged data raises `ValueError` or `TypeError`."""
    return {
        checked_name(job_id, "job_id"): (checked_int(at_ms, "time", 0, LIMIT), JobState(end))
        for job_id, (at_ms, end) in dict(body).items()
    }


def history_view(history: History, state_of: Callable[[str], JobState]) -> list[ScheduledJob]:
    """Returns what users see of a history, newest first. `state_of` looks a job up."""
    jobs = []
    for job_id, (at_ms, end) in reversed(history.items()):
        state = state_of(job_id)
        jobs.append(
            ScheduledJob(job_id, ms_to_datetime(at_ms), end if state is JobState.UNKNOWN else state)
        )
    return jobs


def option_parts(options: dict[str, Any]) -> dict[str, Any]:
    """Returns checked job options as data for JSON, with durations in milliseconds.

    Raises `ValidationError` for an option that only makes sense for a single job.
    """
    parts: dict[str, Any] = {}
    for option, value in options.items():
        if value is None or option in _UNCHANGED:
            # an int may be a member of an `IntEnum`
            parts[option] = value if isinstance(value, (str, bool, NoneType)) else int(value)
        elif option in _DURATIONS:
            parts[option] = to_ms(value, option)
        elif option == "backoff":
            parts[option] = _backoff_option_parts(value)
        elif option in ("remove_on_complete", "remove_on_fail"):
            parts[option] = _keep_option_parts(option, value)
        elif option == "deduplication":
            ttl = None if value.ttl is None else to_ms(value.ttl, "ttl")
            parts[option] = [value.key, ttl, value.mode, value.hold]
        elif option == "tags":
            parts[option] = list(value)
        else:
            raise ValidationError(
                f"the job of a scheduler cannot have {option}, which applies only to a single "
                f"job; not {shown(value)}"
            )
    return parts


def options_of(parts: dict[str, Any]) -> dict[str, Any]:
    """Converts a scheduler's stored job options to keyword arguments, with durations in seconds."""
    check_known(parts)
    options: dict[str, Any] = {}
    for option, value in parts.items():
        if value is None or option in _UNCHANGED:
            options[option] = value
        elif option in _DURATIONS:
            options[option] = duration_of(value)
        elif option == "backoff":
            options[option] = _backoff_option(value)
        elif option in ("remove_on_complete", "remove_on_fail"):
            options[option] = value if value.__class__ is bool else _keep_option(*value)
        elif option == "deduplication":
            key, ttl, mode, hold = value
            options[option] = Deduplication(key, ttl and duration_of(ttl), mode, hold)
        elif option == "tags":
            options[option] = tuple(value)
        else:
            raise ValueError(f"an option that no scheduler keeps: {option}")
    return options


def _backoff_option_parts(value: Any) -> list[Any]:
    rule = value if isinstance(value, Backoff) else Backoff.exponential(value)
    if rule.fn is not None:
        # functions without an import path are refused unless the storage is in memory
        return ["custom", import_path(rule.fn) or rule.fn]
    return backoff_parts(rule)


def _backoff_option(parts: Any) -> Backoff:
    kind, *arguments = parts
    if kind == "custom":
        (fn,) = arguments
        return Backoff.custom(ByPath(fn) if isinstance(fn, str) else fn)
    delay_ms, max_delay_ms, jitter = arguments
    # Older versions stored any values here, and one such row must not stop the other schedulers.
    if kind == "fixed":
        return plain_backoff(Backoff(kind, delay_ms, MAX_DURATION_MS, jitter))
    rule = plain_backoff(Backoff("exponential", delay_ms, max_delay_ms, jitter))
    return rule if rule.max_delay_ms else Backoff.exponential(0, 0, rule.jitter)


def _keep_option_parts(option: str, value: bool | KeepJobs) -> Any:
    if isinstance(value, bool):
        return value
    count = None if value.count is None else int(value.count)
    return [count, None if value.age is None else to_ms(value.age, option)]


def _keep_option(count: int | None, age_ms: int | None) -> KeepJobs:
    return KeepJobs(count, None if age_ms is None else duration_of(age_ms))
