"""`queue.schedulers` and `manager.schedulers`. A scheduler adds a job at each of its scheduled
times."""

from __future__ import annotations

from datetime import datetime
from typing import Any, Generic
from zoneinfo import ZoneInfo

from typing_extensions import TypeVar

from bunqueue_py._arguments import shown
from bunqueue_py.core.api import lazy_types
from bunqueue_py.core.api.new_jobs import NOT_IN_SCHEDULES, with_defaults
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import checked_bool, checked_int, checked_name, name_of_queue
from bunqueue_py.core.model.options import JobSpec, without
from bunqueue_py.core.model.schedule import ScheduledJob, ScheduleFlags, Scheduler
from bunqueue_py.core.model.states import UNFINISHED
from bunqueue_py.core.model.timing import MAX_RUNS, checked_timing
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import Duration, JobState

MAX_PREVIEW = 1_000

_T = TypeVar("_T")
Data = TypeVar("Data", default=Any)

# These aliases are needed because the classes below have a method `list`, which hides the built-in
# type in their annotations.
Datetimes = list[datetime]
Schedulers = list[Scheduler]
ScheduledJobs = list[ScheduledJob]


class QueueSchedulers(Generic[Data]):
    """`queue.schedulers`: the schedulers of one queue. Each scheduler adds one job at every
    scheduled time. With a file or PostgreSQL, schedulers survive restarts and crashes.

    Pausing or draining a queue does not stop its schedulers. If a machine lacks a stored
    scheduler's time zone or the extra `cron`, the scheduler does not run, and `manager.health()`
    says why. Jobs that are due appear shortly after the manager opens, so a script that pulls them
    should give its first `pull` a timeout.

    The fields of a cron expression are second (optional), minute, hour, day of the month, month and
    day of the week. A field is `*`, a list (`1,15`), a range (`9-17`), or has steps: `*/10`,
    `10-40/10`, or `5/20` for 5, 25 and 45. Months and days have three-letter English names, and
    Sunday is also 0 or 7. `L`, `LW`, `5L` and `MON#2` are the month's last day, last weekday, last
    Friday and second Monday. The shortcuts are `@hourly`, `@daily`, `@midnight`, `@weekly`,
    `@monthly` and `@yearly`.

    If you give both a day of the month and a day of the week, either one is enough, unless one of
    the two fields begins with `*`. A time that daylight saving time skips or repeats runs once, but
    an expression whose hour contains `*` or `/` follows elapsed time.

    >>> from bunqueue_py import JobSpec, Queue, QueueManager
    >>> with QueueManager() as manager:
    ...     reports = Queue("reports", manager)
    ...     nightly = reports.schedulers.upsert(
    ...         "nightly", every=86_400, job=JobSpec("report", {"kind": "sales"})
    ...     )
    ...     nightly.runs, len(reports.schedulers)
    (0, 1)
    """

    def __init__(
        self,
        manager: lazy_types.Manager,
        queue: str,
        _defaults: dict[str, Any] | None = None,
    ) -> None:
        self._manager = manager
        self._queue = queue
        self._defaults = without(_defaults or {}, NOT_IN_SCHEDULES)

    @property
    def _engine(self) -> Engine:
        return self._manager._engine

    def _found(self, id: str, result: _T | None) -> _T:
        """Returns an operation's result. Raises `ValidationError` if the result is `None`, which
        means that there is no such scheduler."""
        if result is None:
            raise ValidationError(f"queue {self._queue!r} has no scheduler {id!r}")
        return result

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self._queue!r}>"

    def __len__(self) -> int:
        return len(self.list())

    def __bool__(self) -> bool:
        return True

    def upsert(
        self,
        id: str,
        *,
        cron: str | None = None,
        every: Duration | None = None,
        tz: str | ZoneInfo = "UTC",
        limit: int | None = None,
        immediately: bool = False,
        catch_up: bool = True,
        skip_if_no_worker: bool = False,
        prevent_overlap: bool = True,
        job: JobSpec[Data] | None = None,
    ) -> Scheduler:
        """Creates or updates the scheduler with that id, and returns it. Programs usually call this
        at every start.

        If the definition is the same as before, nothing changes, except that a suspended
        scheduler goes on. A new definition takes effect from the next run; the run count and the
        jobs that were added on time are kept. A job that makes up for missed times and has not
        started follows the new definition: it runs with the new data, and only if one of the new
        times has passed since the last run.

        - `every`: the time between two runs, in seconds or as a `timedelta`. Give either `every` or
          `cron`.
        - `cron`: five fields, six with seconds, or a name like `@daily` (needs the extra `cron`).
        - `tz`: the time zone of `cron`.
        - `limit`: the maximum number of runs.
        - `immediately`: also run at once when the scheduler, or its timing, is new. This adds a
          run, and replaces none.
        - `catch_up`: if runs were missed while no process ran, or blocked by `prevent_overlap`, a
          single job makes up for them. With `False`, they are skipped.
        - `skip_if_no_worker`: add no job while no worker takes jobs of the queue.
        - `prevent_overlap`: add no job while the previous one is unfinished.
        - `job`: the job to add. By default a job without data, named like the scheduler. It cannot
          have `run_at`, `repeat`, `depends_on` or `on_dependency_failure`. It gets the other
          `defaults` of the `Queue`.

        An interval counts from the previous scheduled time. If the job that blocks a run has not
        started, it makes up for that run itself.

        Raises `CronError`, `ValidationError` or `SerializationError`; in these cases, nothing is
        changed.
        """
        given_id = id
        id = checked_name(id, "id")
        flags = ScheduleFlags(
            checked_bool(immediately, "immediately"),
            checked_bool(catch_up, "catch_up"),
            checked_bool(skip_if_no_worker, "skip_if_no_worker"),
            checked_bool(prevent_overlap, "prevent_overlap"),
        )
        if limit is not None:
            limit = checked_int(limit, "limit", 1, MAX_RUNS)
        timing = checked_timing(every, cron, tz)
        spec = JobSpec(id) if job is None else job
        if not isinstance(spec, JobSpec):
            raise ValidationError(f"job must be a JobSpec, not {shown(job)}")
        if self._defaults:
            spec = with_defaults(spec, self._defaults)
        scheduler = self._engine.upsert_schedule(self._queue, id, timing, limit, flags, spec)
        if str(given_id) != id:
            self._remove_former(str(given_id), scheduler)
            scheduler = self.get(id) or scheduler
        return scheduler

    def _remove_former(self, former_id: str, successor: Scheduler) -> None:
        """Removes the copy of the scheduler `successor` that is stored under `former_id`.

        If a scheduler's id was an enum member, releases up to 0.12 stored it in a file under the
        member's name instead of its value. Without the removal, both copies would add jobs. If the
        old copy was paused, `successor` is paused. If the old copy has missed a run, a `successor`
        with `catch_up` makes up for it.
        """
        former = self._engine.get_schedule(self._queue, former_id)
        if former is None:
            return
        [history] = self._engine.schedule_histories([(self._queue, former_id)])
        if self._engine.remove_schedule(self._queue, former_id):
            if former.paused:
                self.pause(successor.id)
            is_due = former.next_run_at is not None and former.next_run_at <= self._manager.now
            was_withdrawn = any(
                job.state in UNFINISHED and self._engine.get_state(job.job_id) is JobState.UNKNOWN
                for job in history or ()
            )
            if (is_due or was_withdrawn) and successor.catch_up and not successor.immediately:
                self._engine.run_schedule_now(self._queue, successor.id)

    def get(self, id: str) -> Scheduler | None:
        """Returns the scheduler with that id; `None` if there is none."""
        return self._engine.get_schedule(self._queue, checked_name(id, "id"))

    def remove(self, id: str) -> bool:
        """Removes the scheduler, and returns whether it existed. Its jobs are kept, except for a
        job that makes up for missed times and has not started."""
        return self._engine.remove_schedule(self._queue, checked_name(id, "id"))

    def list(self) -> Schedulers:
        """Returns all schedulers of the queue, sorted by id."""
        return self._engine.list_schedules(self._queue, True)

    def preview(self, id: str, n: int) -> Datetimes:
        """Returns the next `n` (0 to 1,000) scheduled times, or fewer if the scheduler ends
        earlier. Raises `ValidationError` if there is no such scheduler."""
        checked_int(n, "n", 0, MAX_PREVIEW)
        return self._found(
            id, self._engine.preview_schedule(self._queue, checked_name(id, "id"), n)
        )

    def run_now(self, id: str) -> Job:
        """Adds the scheduler's job at once, even during a pause or while the previous job is
        running. The schedule and the run count do not change. Raises like `preview` and
        `Queue.add`."""
        return self._found(id, self._engine.run_schedule_now(self._queue, checked_name(id, "id")))

    def pause(self, id: str) -> None:
        """Pauses the scheduler: it adds no jobs until `resume`. The pause survives restarts and
        `upsert`. Raises like `preview`."""
        self._found(id, self._engine.set_schedule_paused(self._queue, checked_name(id, "id"), True))

    def resume(self, id: str) -> None:
        """Resumes the scheduler. A cron time that has passed during the pause is not made up. An
        interval keeps its times, and with `catch_up` runs at once if one of them has passed."""
        self._found(
            id, self._engine.set_schedule_paused(self._queue, checked_name(id, "id"), False)
        )

    def history(self, id: str) -> ScheduledJobs:
        """Returns the scheduler's last ten jobs with their states, newest first. Raises like
        `preview`."""
        [history] = self._engine.schedule_histories([(self._queue, checked_name(id, "id"))])
        return self._found(id, history)


class ManagerSchedulers:
    """`manager.schedulers`: the schedulers of all queues. The methods are those of
    `queue.schedulers`, with the queue (its name or a `Queue`) as first argument."""

    def __init__(self, manager: lazy_types.Manager) -> None:
        self._manager = manager

    def __len__(self) -> int:
        return len(self.list())

    def __bool__(self) -> bool:
        return True

    def _of(self, queue: lazy_types.Queue | str) -> QueueSchedulers:
        return QueueSchedulers(self._manager, name_of_queue(queue))

    def upsert(self, queue: lazy_types.Queue | str, id: str, **options: Any) -> Scheduler:
        """See `QueueSchedulers.upsert`."""
        defaults = self._manager._defaults_of(queue)
        return QueueSchedulers(self._manager, name_of_queue(queue), defaults).upsert(id, **options)

    def get(self, queue: lazy_types.Queue | str, id: str) -> Scheduler | None:
        """See `QueueSchedulers.get`."""
        return self._of(queue).get(id)

    def remove(self, queue: lazy_types.Queue | str, id: str) -> bool:
        """See `QueueSchedulers.remove`."""
        return self._of(queue).remove(id)

    def list(
        self, queue: lazy_types.Queue | str | None = None, *, with_data: bool = True
    ) -> Schedulers:
        """Returns the schedulers of that queue, or of all queues, sorted by queue and id.
        `with_data=False` leaves out the data of their jobs, so that no data has to be decoded."""
        name = None if queue is None else name_of_queue(queue)
        return self._manager._engine.list_schedules(name, checked_bool(with_data, "with_data"))

    def preview(self, queue: lazy_types.Queue | str, id: str, n: int) -> Datetimes:
        """See `QueueSchedulers.preview`."""
        return self._of(queue).preview(id, n)

    def run_now(self, queue: lazy_types.Queue | str, id: str) -> Job:
        """See `QueueSchedulers.run_now`."""
        return self._of(queue).run_now(id)

    def pause(self, queue: lazy_types.Queue | str, id: str) -> None:
        """See `QueueSchedulers.pause`."""
        self._of(queue).pause(id)

    def resume(self, queue: lazy_types.Queue | str, id: str) -> None:
        """See `QueueSchedulers.resume`."""
        self._of(queue).resume(id)

    def history(self, queue: lazy_types.Queue | str, id: str) -> ScheduledJobs:
        """See `QueueSchedulers.history`."""
        return self._of(queue).history(id)
