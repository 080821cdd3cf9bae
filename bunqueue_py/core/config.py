"""`ManagerConfig`: the settings of a manager, checked when it is created."""

from __future__ import annotations

import os
from dataclasses import dataclass, field, fields, replace
from typing import Any, NamedTuple, TypedDict

from bunqueue_py._arguments import MAX_DURATION_MS, shown, to_ms
from bunqueue_py.core.model.checks import checked_bool, checked_int
from bunqueue_py.core.serializers import JsonSerializer, Serializer
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import Duration

MAX_SHARDS = 64
_MIB = 1024 * 1024
_HOUR_MS = 3_600_000
_DAY_MS = 86_400_000
_DURATIONS = {
    "stall_check_interval": (1_000, 60_000),
    "cleanup_interval": (1_000, _HOUR_MS),
    "dependency_fallback": (1_000, _HOUR_MS),
    "worker_stale_after": (1_000, _DAY_MS),
    "worker_removed_after": (1_000, 7 * _DAY_MS),
    "task_retry_delay": (100, _HOUR_MS),
    "circuit_retry_delay": (100, _DAY_MS),
    "check_interval": (1_000, _HOUR_MS),
    "queue_idle_after": (1_000, 365 * _DAY_MS),
    "worker_saturated_after": (1_000, 365 * _DAY_MS),
    "scheduler_late_after": (100, _DAY_MS),
    "handler_overdue_after": (0, _DAY_MS),
}
"""The allowed minimum and maximum of each duration setting of `ManagerConfig`, in ms."""


class _Unset(int):
    """The default of a retention setting. It reads as the default number, but its type tells that
    the program has not named the setting, also after `dataclasses.replace`."""

    __slots__ = ()


class _DefaultRemoval(int):
    """The default of `worker_removed_after`, which does not apply to every worker."""

    __slots__ = ()


class Periods(NamedTuple):
    """The durations of a `ManagerConfig`, in ms."""

    stall_check_interval: int
    cleanup_interval: int
    dependency_fallback: int
    worker_stale_after: int
    worker_removed_after: int
    task_retry_delay: int
    circuit_retry_delay: int
    check_interval: int
    queue_idle_after: int
    worker_saturated_after: int
    scheduler_late_after: int
    handler_overdue_after: int
    empty_queue_after: int | None
    dead_worker_removed_after: int
    """`worker_removed_after` for a worker whose threads have died, and on PostgreSQL, where a
    silent worker may be dead. Its default is shorter."""


@dataclass(frozen=True)
class ManagerConfig:
    """The settings of a `QueueManager`. Durations are seconds or a `timedelta`.

    Data and results:

    - `serializer`: encodes the data and results of jobs.
    - `max_data_bytes` (1 to 1 GiB; with a file, to 1,000,000,000, of which 1,000 are reserved): the
      maximum encoded size of a job's data, and of its result.
    - `max_backlog_bytes` (at least 1; `None`: no limit): an add raises `BacklogFullError` if the
      encoded data and the tags of all unfinished jobs would exceed this size. PostgreSQL refuses
      this setting.

    Retention. A file or database stores each of these settings that you pass, for all processes. A
    setting that you leave out keeps its stored value, and has the default only if none is stored:

    - `keep_completed` (0 to 100,000,000): how many completed jobs are kept. `None` keeps all; with
      a file, memory then keeps the newest, up to `max_completed_bytes`.
    - `max_completed_bytes`: the size limit for the data and results of completed jobs, and
      separately for the results that `keep_results` counts.
    - `keep_results` (0 to 100,000,000): how many results of deleted jobs are kept. With a file, the
      limit includes the results that are cached in memory. A job that exists always has its result.
    - `keep_logs_jobs` (0 to 1,000,000): how many jobs keep their logs; the most recently written
      logs are kept.
    - `completed_metrics_days` (0 to 366): for how many days `queue.metrics()` goes back.
    - `max_timeline` (1 to 1,000): how many steps of a job's timeline are kept.

    Observability:

    - `measure_times`: measure how long push, pull and ack take, and how long jobs wait and run, for
      `stats()` and `metrics`.
    - `tracing`: create OpenTelemetry spans for adding and running jobs, with the global
      `TracerProvider` (`True`) or the given one.
    - `allow_private_webhooks`: allow webhooks to addresses that are not public.
    - `disable_failing_webhooks`: disable a webhook if ten or more new events fail over three days
      without a success.

    Maintenance:

    - `shards`: the number of locks over which the queues are spread; a power of two from 1 to 64.
      `None`: as many as there are CPUs, rounded up to a power of two.
    - `stall_check_interval` (1 to 60 s): applies to a job that was pulled without a lock, and whose
      heartbeat is overdue. The job counts as stalled if no heartbeat comes within this further
      time.
    - `cleanup_interval` (1 s to 1 h): how soon expired entries are cleaned up.
    - `stale_share` (0.05 to 0.9): the fraction of the deadlines in memory that may be obsolete
      before the clean-up deletes those.
    - `empty_queue_after` (1 min to 36,500 days; `None`: never): how long a queue without jobs,
      settings or waiting callers is kept.
    - `dependency_fallback` (1 s to 1 h): the thread that finishes a job also updates the jobs that
      depend on it. If that thread is interrupted, these jobs are updated after about this time.
    - `dependency_timeout` (1 s to 36,500 days; `None`: no limit): a job that is due, and has waited
      that long for dependencies or children, becomes a dead letter with that reason.
    - `worker_stale_after` (1 s to 1 day): how long after its last heartbeat a worker counts as
      stale.
    - `worker_removed_after` (1 s to 7 days): how long after its last heartbeat a worker is removed
      from the list of workers. In memory and on a file, a silent worker keeps its jobs for that
      long. On PostgreSQL it does not, and the default is 90 s.
    - `task_retry_delay` (0.1 s to 1 h): the wait after the first failure of a maintenance task; it
      doubles with each further failure.
    - `circuit_failures` (1 to 1,000): how many failures in a row open a maintenance task's circuit
      breaker.
    - `circuit_retry_delay` (0.1 s to 1 day): the wait between the runs of a maintenance task whose
      circuit breaker is open, until a run succeeds.

    Thresholds for `health` events:

    - `check_interval` (1 s to 1 h): how often the thresholds are checked.
    - `queue_idle_after` (1 s to 365 days): jobs are ready, but none has started for that long.
    - `queue_size_alarm` (1 to 100,000,000): more jobs than that are pending in one queue.
    - `worker_saturated_after` (1 s to 365 days): a worker has run as many jobs as it can for that
      long, with more jobs waiting.
    - `listener_backlog_alarm` (1 to 100,000): more events than that are buffered for one listener.
    - `scheduler_late_after` (0.1 s to 1 day): maintenance tasks are late by that much.
    - `handler_overdue_after` (0 to 1 day): a handler still runs that long after its job was ended.
    - `backlog_alarm_bytes` (at least 1): the encoded data of all unfinished jobs, dead letters and
      undelivered events of webhooks is larger than that. This also logs a warning. It has no effect
      on PostgreSQL.

    Raises `ValidationError` for a bad value, `TypeError` for an unknown setting.

    >>> ManagerConfig(keep_completed=100).keep_completed
    100
    """

    serializer: Serializer = field(default_factory=JsonSerializer)
    max_data_bytes: int = 10 * _MIB
    keep_completed: int | None = _Unset(50_000)
    max_completed_bytes: int = _Unset(256 * _MIB)
    keep_results: int = _Unset(10_000)
    keep_logs_jobs: int = _Unset(10_000)
    completed_metrics_days: int = _Unset(14)
    measure_times: bool = False
    allow_private_webhooks: bool = False
    tracing: Any = False
    max_timeline: int = _Unset(20)
    shards: int | None = None
    stall_check_interval: Duration = 5
    cleanup_interval: Duration = 10
    dependency_fallback: Duration = 30
    stale_share: float = 0.2
    empty_queue_after: Duration | None = 3_600
    worker_stale_after: Duration = 30
    worker_removed_after: Duration = _DefaultRemoval(1_800)  # noqa: RUF009 - it is immutable
    task_retry_delay: Duration = 1
    circuit_failures: int = 5
    circuit_retry_delay: Duration = 60
    check_interval: Duration = 10
    queue_idle_after: Duration = 300
    queue_size_alarm: int = 100_000
    worker_saturated_after: Duration = 60
    listener_backlog_alarm: int = 10_000
    scheduler_late_after: Duration = 5
    handler_overdue_after: Duration = 5
    backlog_alarm_bytes: int = 1024 * _MIB
    max_backlog_bytes: int | None = None
    dependency_timeout: Duration | None = None
    disable_failing_webhooks: bool = True

    def __post_init__(self) -> None:
        _check_serializer(self.serializer)
        checked_int(self.max_data_bytes, "max_data_bytes", 1, 1024 * _MIB)
        if self.keep_completed is not None:
            checked_int(self.keep_completed, "keep_completed", 0, 100_000_000)
        checked_int(self.max_completed_bytes, "max_completed_bytes", 0, 1 << 50)
        checked_int(self.keep_results, "keep_results", 0, 100_000_000)
        checked_int(self.keep_logs_jobs, "keep_logs_jobs", 0, 1_000_000)
        checked_int(self.completed_metrics_days, "completed_metrics_days", 0, 366)
        checked_bool(self.measure_times, "measure_times")
        checked_bool(self.allow_private_webhooks, "allow_private_webhooks")
        checked_bool(self.disable_failing_webhooks, "disable_failing_webhooks")
        if type(self.tracing) is not bool and not hasattr(self.tracing, "get_tracer"):
            raise ValidationError(
                "tracing must be True, False or an OpenTelemetry TracerProvider, "
                f"not {shown(self.tracing)}"
            )
        checked_int(self.max_timeline, "max_timeline", 1, 1_000)
        if self.shards is not None:
            checked_int(self.shards, "shards", 1, MAX_SHARDS)
            if self.shards & (self.shards - 1):
                raise ValidationError(
                    f"shards must be a power of two from 1 to {MAX_SHARDS}, not {self.shards}"
                )
        checked_int(self.circuit_failures, "circuit_failures", 1, 1_000)
        checked_int(self.queue_size_alarm, "queue_size_alarm", 1, 100_000_000)
        checked_int(self.listener_backlog_alarm, "listener_backlog_alarm", 1, 100_000)
        checked_int(self.backlog_alarm_bytes, "backlog_alarm_bytes", 1, 1 << 50)
        if self.max_backlog_bytes is not None:
            checked_int(self.max_backlog_bytes, "max_backlog_bytes", 1, 1 << 50)
        share = self.stale_share
        if type(share) not in (int, float) or not 0.05 <= share <= 0.9:
            raise ValidationError(
                f"stale_share must be a number from 0.05 to 0.9, not {shown(share)}"
            )
        self._dependency_timeout_ms()
        periods = self.periods()
        if periods.worker_removed_after <= periods.worker_stale_after:
            raise ValidationError(
                "worker_removed_after must be more than worker_stale_after "
                f"({shown(self.worker_stale_after)}), not {shown(self.worker_removed_after)}"
            )

    def periods(self) -> Periods:
        """Returns the durations in milliseconds."""
        durations = {
            name: _duration(name, getattr(self, name), low, high)
            for name, (low, high) in _DURATIONS.items()
        }
        after = self.empty_queue_after
        if after is None:
            empty = None
        else:
            empty = _duration("empty_queue_after", after, 60_000, MAX_DURATION_MS)
        dead_ms = durations["worker_removed_after"]
        if isinstance(self.worker_removed_after, _DefaultRemoval):
            dead_ms = max(90_000, durations["worker_stale_after"] + 1_000)
        return Periods(**durations, empty_queue_after=empty, dead_worker_removed_after=dead_ms)

    def _dependency_timeout_ms(self) -> int | None:
        if self.dependency_timeout is None:
            return None
        return _duration("dependency_timeout", self.dependency_timeout, 1_000, MAX_DURATION_MS)

    def _named_retention(self) -> dict[str, int | None]:
        """Returns the retention settings that the program has passed."""
        values = {name: getattr(self, name) for name in RETENTION_DEFAULTS}
        return {
            name: None if value is None else int(value)
            for name, value in values.items()
            if not isinstance(value, _Unset)
        }

    def _without_retention(self) -> ManagerConfig:
        """Returns a copy that leaves the stored retention settings as they are."""
        unset: dict[str, Any] = {name: _Unset(value) for name, value in RETENTION_DEFAULTS.items()}
        return replace(self, **unset)

    def shard_count(self) -> int:
        """Returns how many shards to create."""
        if self.shards is not None:
            return self.shards
        return min(MAX_SHARDS, 1 << ((os.cpu_count() or 1) - 1).bit_length())


def _duration(name: str, value: Duration, low: int, high: int) -> int:
    ms = to_ms(value, name)
    if not low <= ms <= high:
        raise ValidationError(
            f"{name} must be from {low / 1000:,g} to {high / 1000:,g} seconds, not {shown(value)}"
        )
    return ms


class ConfigFields(TypedDict, total=False):
    """The fields of `ManagerConfig`, as the keywords of `configure`."""

    serializer: Serializer
    max_data_bytes: int
    keep_completed: int | None
    max_completed_bytes: int
    keep_results: int
    keep_logs_jobs: int
    completed_metrics_days: int
    measure_times: bool
    allow_private_webhooks: bool
    tracing: Any
    max_timeline: int
    shards: int | None
    stall_check_interval: Duration
    cleanup_interval: Duration
    dependency_fallback: Duration
    stale_share: float
    empty_queue_after: Duration | None
    worker_stale_after: Duration
    worker_removed_after: Duration
    task_retry_delay: Duration
    circuit_failures: int
    circuit_retry_delay: Duration
    check_interval: Duration
    queue_idle_after: Duration
    queue_size_alarm: int
    worker_saturated_after: Duration
    listener_backlog_alarm: int
    scheduler_late_after: Duration
    handler_overdue_after: Duration
    backlog_alarm_bytes: int
    max_backlog_bytes: int | None
    dependency_timeout: Duration | None
    disable_failing_webhooks: bool


def _check_serializer(serializer: Serializer) -> None:
    if isinstance(serializer, type):
        raise ValidationError(
            f"serializer must be an object, not a class: {shown(serializer)}; add () to "
            "create an instance"
        )
    for part in ("dumps", "loads", "name"):
        if not hasattr(serializer, part):
            raise ValidationError(
                f"serializer must have name, dumps and loads; {shown(serializer)} has no {part}"
            )
    name = serializer.name
    # The name must be plain text, because a database file stores it to detect a different
    # serializer later.
    if not (isinstance(name, str) and 0 < len(name) <= 256 and name.isprintable()):
        raise ValidationError(
            f"a serializer's name must be printable text of 1 to 256 characters, not {shown(name)}"
        )


RETENTION_DEFAULTS: dict[str, Any] = {
    each.name: int(each.default)
    for each in fields(ManagerConfig)
    if isinstance(each.default, _Unset)
}
"""The settings that delete data, and that a file or database therefore stores."""
