"""`Context`: what every engine has in its own process, such as its settings."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock, Ids, WallLead
from bunqueue_py.core.config import ManagerConfig, Periods
from bunqueue_py.core.engine.alarms import Alarm, DueTime
from bunqueue_py.core.engine.circuit_breaker import MaintenanceRegistry
from bunqueue_py.core.engine.failure_log import FailureLog
from bunqueue_py.core.engine.faults import Faults
from bunqueue_py.core.engine.latency import Timings
from bunqueue_py.core.engine.retention import NamedRetention, Retention
from bunqueue_py.core.engine.subscriptions import Subscriptions
from bunqueue_py.core.engine.worker_registry import WorkerRegistry
from bunqueue_py.core.job import JobManager
from bunqueue_py.core.model.options import PerJobOptions
from bunqueue_py.core.model.options_cache import OptionsCache
from bunqueue_py.core.serializers import Serializer, bounded_dumps, too_large_error
from bunqueue_py.core.util.log_throttle import LogThrottle
from bunqueue_py.errors import SerializationError


@dataclass(frozen=True, eq=False, repr=False)
class LatestRuns:
    """A cache for one queue, valid until `until_ms`. For each repeating job, `by_series` has the
    scheduled time and the job id of the latest unfinished run."""

    until_ms: int
    by_series: dict[str, tuple[int, str]]


class _WeaklyReferable:
    """Base class that allows weak references to a dataclass with slots."""

    __slots__ = ("__weakref__",)


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class Context(_WeaklyReferable):
    """An engine's settings, clock, serializer and registries, but not its jobs. The functions in
    this package take this instead of an engine."""

    config: ManagerConfig
    retention: Retention
    periods: Periods
    clock: Clock
    ids: Ids

    # Functions of `clock`, `ids` and the serializer, looked up once for speed. Hot code copies them
    # to a local first: Python treats `context.now()` as a method, and searches the class each time.
    now: Callable[[], int]
    wall: Callable[[], int]
    wall_lead_ms: Callable[[], int]
    new_id: Callable[[], str]
    new_token: Callable[[], str]
    dumps: Callable[[Any], bytes]
    dumps_result: Callable[[Any], bytes]
    loads: Callable[[bytes], Any]

    manager: JobManager | None
    """The manager that new `Job` objects refer to. It is `None` where these objects never reach
    application code:

    - in a keeper, the child process that owns a shared file for its parent;
    - in requests from another process on a shared file;
    - while new jobs are encoded for an outbox table, or jobs are moved to PostgreSQL.
    """
    options: OptionsCache
    max_data_bytes: int

    events: Subscriptions
    workers: WorkerRegistry
    maintenance_stats: MaintenanceRegistry
    alarm: Alarm
    """Wakes the thread of the maintenance tasks."""
    beat_alarm: Alarm
    """Wakes the thread of the heartbeats."""
    timings: Timings | None
    """The durations of push, pull and ack calls; `None` if `measure_times` is off."""
    failures: FailureLog
    faults: Faults
    waits: LogThrottle
    """A rate-limited logger for warnings that could repeat often, such as the warning that a wait
    for a job may never end."""
    latest_runs: dict[str, LatestRuns]
    """For each queue, a short-lived cache of the latest runs of its repeating jobs. See
    `drafts.py`."""

    def follow_retention(self, named: NamedRetention) -> None:
        """Applies the storage's retention settings in this process."""
        self.retention.follow(named)
        self.options.set_limits(self.retention.max_timeline, named.get("keep_completed"))

    def resolve_dependencies(self, per_job: PerJobOptions) -> PerJobOptions:
        """Returns a new job's options unchanged. A subclass may override this method to replace the
        ids in `depends_on` with the ids under which its engine knows those jobs."""
        return per_job


def build_context(
    config: ManagerConfig,
    clock: Clock,
    ids: Ids,
    manager: JobManager | None,
    *,
    persistent: bool,
    max_data_bytes: int,
) -> Context:
    """Creates the `Context` of a new engine.

    - `persistent`: whether jobs are stored. If so, job options that cannot be stored are refused.
    - `max_data_bytes`: the effective limit, which depends on the storage as well as on `config`.
    """
    alarm = Alarm()
    retention = Retention(config._named_retention())
    return Context(
        config=config,
        retention=retention,
        periods=config.periods(),
        clock=clock,
        ids=ids,
        now=clock.timeline_ms,
        wall=clock.wall_ms,
        wall_lead_ms=WallLead(clock).read_ms,
        new_id=ids.job_id,
        new_token=ids.token,
        dumps=bounded_dumps(config.serializer, config.max_data_bytes),
        dumps_result=bounded_dumps(config.serializer, config.max_data_bytes, "result"),
        loads=config.serializer.loads,
        manager=manager,
        options=OptionsCache(
            retention.max_timeline, retention.named.get("keep_completed"), persistent=persistent
        ),
        max_data_bytes=max_data_bytes,
        events=Subscriptions(),
        workers=WorkerRegistry(),
        maintenance_stats=MaintenanceRegistry(config.circuit_failures),
        alarm=alarm,
        beat_alarm=Alarm(),
        timings=Timings(clock.elapsed_ns) if config.measure_times else None,
        failures=FailureLog(DueTime(alarm), clock.timeline_ms),
        faults=Faults(),
        waits=LogThrottle("bunqueue_py.jobs", clock.timeline_ms),
        latest_runs={},
    )


def encode(context: Context, result: Any, what: str = "the result") -> bytes:
    """Serializes a job's result, the value of a durable step, or a row of a `map` call. Raises an
    error if the encoded value is larger than `max_data_bytes`."""
    encoded = context.dumps_result(result)
    if encoded.__class__ is not bytes:
        raise not_bytes_error(context.config.serializer, encoded)
    if len(encoded) > context.max_data_bytes:
        raise too_large_error(what, len(encoded), context.max_data_bytes)
    return encoded


def encode_data(context: Context, data: Any, what: str, bound: int | None = None) -> bytes:
    """Serializes a job's data. Raises an error if the encoded data is larger than `max_data_bytes`
    or `bound`."""
    encoded = context.dumps(data)
    if encoded.__class__ is not bytes:
        raise not_bytes_error(context.config.serializer, encoded)
    bound = context.max_data_bytes if bound is None else min(bound, context.max_data_bytes)
    if len(encoded) > bound:
        raise too_large_error(what, len(encoded), bound)
    return encoded


def not_bytes_error(serializer: Serializer, encoded: Any) -> SerializationError:
    name = serializer.name
    return SerializationError(f"serializer {name!r} returned {shown(encoded)} instead of bytes")
