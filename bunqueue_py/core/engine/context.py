"""`Context`: the settings, measurements and registries that every engine has in its own process."""

from __future__ import annotations

import logging
from collections import Counter, defaultdict, deque
from collections.abc import Callable
from dataclasses import dataclass
from heapq import nlargest
from typing import Any, NamedTuple

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock, Ids, WallLead
from bunqueue_py.core.config import RETENTION_DEFAULTS, ManagerConfig, Periods
from bunqueue_py.core.engine.loop import Alarm, DueTime, MaintenanceRegistry
from bunqueue_py.core.engine.runs import WorkerRegistry
from bunqueue_py.core.engine.subscriptions import Subscriptions
from bunqueue_py.core.job import JobManager
from bunqueue_py.core.model.failure import (
    CANCELLED_REASONS,
    Failure,
    as_text,
    group_members,
    one_line,
    place_of,
)
from bunqueue_py.core.model.figures import Distribution, Histogram, distribution
from bunqueue_py.core.model.job_record import JobRecord
from bunqueue_py.core.model.options import OptionsCache, PerJobOptions
from bunqueue_py.core.serializers import Serializer, bounded_dumps, too_large_error
from bunqueue_py.core.util.display import time_span
from bunqueue_py.core.util.locks import LEAF, holds_engine_locks, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import PERIOD_MS, LogThrottle
from bunqueue_py.errors import SerializationError
from bunqueue_py.types import FailureReason

# -- faults ----------------------------------------------------------------------------------------
# `Faults`: errors that keep jobs from being accepted, delivered or completed while they last.
#
# A loop that retries reports each failure here instead of logging it. The error is then logged
# once, and `health()` names it until the loop succeeds again.


_storage_log = get_logger("bunqueue_py.storage")


@holds_engine_locks
class Faults:
    """The ongoing errors of one engine, which `health()` reports. Any thread may call the methods.
    They log, so the caller must not hold a shard's lock."""

    def __init__(self) -> None:
        self._lock = make_lock("faults", LEAF)
        self._texts: dict[str, str] = {}
        self.on_begin: Callable[[], None] = lambda: None

    def begin(self, key: str, text: str, error: BaseException | None = None) -> None:
        """Records that the operation named `key` has failed, so that `health()` shows `text` until
        `end(key)` is called. Of consecutive failures only the first is logged, with the traceback
        of `error`."""
        with self._lock:
            is_new = key not in self._texts
            self._texts[key] = text
        if is_new:
            _storage_log.error("%s", text, exc_info=error)
            self.on_begin()

    def end(self, key: str) -> None:
        """Records that the operation named `key` has succeeded, which removes its error from
        `health()`. The call is cheap if the operation had not failed."""
        if key not in self._texts:
            return
        with self._lock:
            text = self._texts.pop(key, None)
        if text is not None:
            _storage_log.info("recovered from: %s", text)

    def by_key(self) -> dict[str, str]:
        """The texts of the current faults, oldest first."""
        with self._lock:
            return dict(self._texts)


# -- latency ---------------------------------------------------------------------------------------
# The measured durations of calls and runs.


UNIT_NS = 6_250
BUCKETS = 22
"""The number of histogram buckets. Their bounds double from 6.25 microseconds to 13.1 s, so that
one bound is exactly 0.1 ms."""


def is_sampled(count: int) -> bool:
    """Whether the call with this number is timed. Only one call in 32 is, beginning with the first,
    because timing makes a call about 10 % slower."""
    return count % 32 == 0


@holds_engine_locks
class OperationTimes:
    """A histogram of the durations of one operation's sampled calls."""

    __slots__ = ("_elapsed_ns", "_lock", "_spread")

    def __init__(self, name: str, elapsed_ns: Callable[[], int]) -> None:
        self._elapsed_ns = elapsed_ns
        self._lock = make_lock(f"latencies of {name}", LEAF)
        self._spread = Histogram()

    def end(self, began_ns: int) -> None:
        """Notes the duration of a call that began at `began_ns` and ends now."""
        units = (self._elapsed_ns() - began_ns) // UNIT_NS
        with self._lock:
            self._spread.note(units)

    def read(self) -> Distribution:
        """The distribution of the durations so far."""
        with self._lock:
            pair = list(self._spread.counts), self._spread.total
        return distribution([pair], UNIT_NS / 1e9, BUCKETS)


class Timings:
    """How long push, pull and ack take. Exists only if `ManagerConfig.measure_times` is set."""

    __slots__ = ("ack", "now_ns", "pull", "push")

    def __init__(self, elapsed_ns: Callable[[], int]) -> None:
        self.now_ns = elapsed_ns
        self.push, self.pull, self.ack = (
            OperationTimes(name, elapsed_ns) for name in ("push", "pull", "ack")
        )

    def read(self) -> dict[str, Distribution]:
        """The distributions so far, by operation."""
        return {"push": self.push.read(), "pull": self.pull.read(), "ack": self.ack.read()}


class RunTimes:
    """Histograms of how long finished jobs waited in the queue and how long they ran, in ms."""

    __slots__ = ("runs", "waits")

    def __init__(self) -> None:
        self.waits = Histogram()
        self.runs = Histogram()


def note_run(times: RunTimes, record: JobRecord, now: int) -> None:
    """Adds a run that ends now to `times`: how long the job waited to start, and how long it
    ran."""
    started = record.started_ms
    if started is None:
        return
    waits = times.waits
    runs = times.runs
    waited = started - record.run_at_ms
    took = now - started
    # `Histogram.note` is inlined here for speed, because this code runs for every measured job.
    if waited > 0:
        waits.total += waited
        waits.counts[waited.bit_length()] += 1
    else:
        waits.counts[0] += 1
    if took > 0:
        runs.total += took
        runs.counts[took.bit_length()] += 1
    else:
        runs.counts[0] += 1


# -- throughput ------------------------------------------------------------------------------------
# `PullCounter`: how many jobs were pulled, and how many are pulled per second.


RATE_WEIGHT = 0.3
"""The weight of the last second in the moving average of a throughput."""


class PullCounter:
    """Counts pulled jobs, and keeps a moving average of the jobs per second.

    The counter has no lock, so the object that contains it must guard it. Before adding to `total`,
    call `advance` if the time `next_ms` has come. The average is thus updated once a second, and
    most pulls only compare two times.
    """

    __slots__ = ("_in_rate", "_rate", "next_ms", "total")

    def __init__(self) -> None:
        self.total = 0
        #: when the current one-second interval ends, and `advance` must update the average
        self.next_ms = 0
        #: the value of `total` when the moving average `_rate` was last updated
        self._in_rate = 0
        self._rate = 0.0

    def advance(self, now: int) -> float:
        """Returns the moving average of pulled jobs per second, after updating it for each whole
        second that has ended by `now`."""
        if now >= self.next_ms:
            idle_seconds = (now - self.next_ms) // 1000
            self._rate += (self.total - self._in_rate - self._rate) * RATE_WEIGHT
            self._rate *= (1 - RATE_WEIGHT) ** idle_seconds
            self._in_rate = self.total
            self.next_ms = now - now % 1000 + 1000
        return self._rate


# -- retention -------------------------------------------------------------------------------------
# `Retention`: the settings that delete data, as they apply to a storage now.


NamedRetention = dict[str, int | None]
"""The retention settings that some process has named, by their names in `ManagerConfig`."""

KEEP_ALL: NamedRetention = {
    "keep_completed": None,
    "keep_logs_jobs": 1_000_000,
    "completed_metrics_days": 366,
    "max_timeline": 1_000,
}
"""The settings with which a process deletes nothing that another process may want to keep."""


class Retention:
    """The value of each retention setting: the named one, or else the one in `fallback`. Engines
    read these values instead of their `ManagerConfig`, because another process may change them.

    `has_kept_all`: whether `keep_completed` has been `None` at any time since the engine opened.
    """

    __slots__ = (*RETENTION_DEFAULTS, "fallback", "has_kept_all", "named")

    keep_completed: int | None
    max_completed_bytes: int
    keep_results: int
    keep_logs_jobs: int
    completed_metrics_days: int
    max_timeline: int

    def __init__(self, named: NamedRetention) -> None:
        self.fallback: NamedRetention = {}
        self.has_kept_all = False
        self.follow(named)

    def follow(self, named: NamedRetention) -> None:
        """Replaces all named settings."""
        values = RETENTION_DEFAULTS | self.fallback | named
        self.has_kept_all |= values["keep_completed"] is None
        for name in RETENTION_DEFAULTS:
            setattr(self, name, values[name])
        self.named = named


# -- diagnostics -----------------------------------------------------------------------------------
# The logging of failed runs.


LINES_OF_TASK = 10
"""How many failures of one task are logged per minute. So that one kind of failure cannot hide
another, the limit applies separately to:

- failures that are retried, and permanent failures;
- failures with and without an exception. Sentry learns of the latter only from this log;
- failures that a failed dependency has caused, of which one flow can have thousands.
"""
LINES_IN_ALL = 100
"""How many failures of all tasks together are logged per minute. The limit applies separately to
each `_Kind` of failure, such as retried or permanent."""
_QUEUES_NAMED = 5
UNKNOWN_WAIT = -1
"""Passed as `wait_ms` if the job will be retried, but only another process knows when."""

_log = get_logger("bunqueue_py.jobs")


_IDENTIFYING_ARGUMENTS = 5
"""The number of leading arguments of a failure's log record that identify the job and the
attempt."""
_worker_copies: deque[tuple[object, ...]] = deque(maxlen=1_000)


def _is_new_here(record: logging.LogRecord) -> bool:
    """A log filter that keeps a job's failure from being logged twice in this process.

    A keeper is a child process that owns a shared file, and sends its log records to its parent. If
    the parent dies, the keeper saves the records in the file, and the next process to own the file
    logs them with `is_replayed`. This filter drops such a record if a worker in this process has
    already logged the same attempt.
    """
    attempt = tuple(record.args or ())[:_IDENTIFYING_ARGUMENTS]
    if getattr(record, "is_worker_copy", False):
        _worker_copies.append(attempt)
    is_replayed = getattr(record, "is_replayed", False)
    return not (is_replayed and attempt and attempt in _worker_copies.copy())


_log.logger.addFilter(_is_new_here)


def _when(wait_ms: int) -> str:
    if wait_ms == UNKNOWN_WAIT:
        return "after its back-off"
    if wait_ms <= 0:
        return "at once"
    return f"in {wait_ms / 1000:g} s" if wait_ms < 60_000 else f"in {time_span(wait_ms / 1000)}"


def _by_queue(failures: Counter[tuple[str, str, bool]]) -> str:
    """Lists the queues with the most failures, each with the task that failed most often."""
    queues: defaultdict[str, Counter[str]] = defaultdict(Counter)
    for (queue, name, _), number in failures.items():
        queues[queue][name] += number
    parts = []
    for queue in nlargest(_QUEUES_NAMED, queues, key=lambda queue: queues[queue].total()):
        ((name, number),) = queues[queue].most_common(1)
        parts.append(f"{queues[queue].total():,} of queue {queue!r} ({number:,} of {name!r})")
    if len(queues) > _QUEUES_NAMED:
        parts.append(f"the rest of {len(queues) - _QUEUES_NAMED:,} other queues")
    return ", ".join(parts)


class _Kind(NamedTuple):
    is_final: bool
    has_exception: bool
    is_follow_up: bool


@holds_engine_locks
class FailureLog:
    """Logs each failed run: a warning if the job runs again, else an error with the traceback.

    It logs the first 10 failures in a minute for each task and kind of failure. If there are more,
    `due` schedules `sum_up` for the end of the minute, to log how many. Callers must hold no lock.
    """

    def __init__(
        self, due: DueTime, timeline_ms: Callable[[], int], *, is_worker_copy: bool = False
    ) -> None:
        self.due = due
        self._is_worker_copy = is_worker_copy
        self._now = timeline_ms
        self._lock = make_lock("failures", LEAF)
        self._ends_ms = 0
        self._shown: Counter[tuple[str, str, _Kind]] = Counter()
        self._lines: Counter[_Kind] = Counter()
        self._more: Counter[tuple[str, str, bool]] = Counter()

    def failed(
        self,
        queue: str,
        name: str,
        job_id: str,
        attempt: tuple[int, int] | None,
        failure: Failure,
        wait_ms: int | None,
    ) -> None:
        """Logs one failure.

        - `attempt`: the attempt's number and the maximum, or `None` if no attempt was used.
        - `wait_ms`: the time until the next attempt, or `None` if there is none.
        """
        final = wait_ms is None
        level = logging.ERROR if final else logging.WARNING
        if failure.reason in CANCELLED_REASONS or not _log.isEnabledFor(level):
            return
        is_follow_up = failure.reason is FailureReason.DEPENDENCY_FAILED
        kind = _Kind(final, has_exception=bool(failure.stack), is_follow_up=is_follow_up)
        if not self._has_room(queue, name, kind):
            return
        which = "" if attempt is None else ", attempt {} of {}".format(*attempt)
        text = one_line(failure.error)
        if wait_ms is None:
            after = f"\n{as_text(failure.stack)}" if failure.stack else ""
        else:
            if place := place_of(failure.stack):
                text += f" (at {place})"
            # List the members of an exception group, since its own message does not say what went
            # wrong.
            if members := group_members(failure.stack):
                text += f" [{one_line('; '.join(members))}]"
            after = f"; runs again {_when(wait_ms)}"
        _log.log(
            level,
            "queue %r: job %r (%s) failed%s%s: %s%s",
            queue,
            name,
            job_id,
            " permanently" if final else "",
            which,
            text,
            after,
            # Use only plain types in `extra`. If a child process (the keeper) owns the shared file,
            # it drops other values when it sends a log record to its parent or saves the record.
            extra={
                "queue": queue,
                "job_id": job_id,
                "job_name": name,
                "failure_reason": failure.reason.value,
                "has_exception": kind.has_exception,
                "is_follow_up": kind.is_follow_up,
                "is_worker_copy": self._is_worker_copy,
            },
        )

    def _has_room(self, queue: str, name: str, kind: _Kind) -> bool:
        """Returns whether this failure is within the limits on log lines per minute. If not, counts
        it for the summary that `sum_up` logs."""
        now = self._now()
        if now >= self._ends_ms:
            self.sum_up()
        with self._lock:
            if not self._shown:
                self._ends_ms = now + PERIOD_MS
            if self._shown[queue, name, kind] < LINES_OF_TASK and self._lines[kind] < LINES_IN_ALL:
                self._shown[queue, name, kind] += 1
                self._lines[kind] += 1
                return True
            self._more[queue, name, kind.is_final] += 1
            ends_ms = self._ends_ms
        self.due.arm(ends_ms)
        return False

    def sum_up(self) -> int:
        """Logs how many failures were not logged because of the limits per minute, and returns that
        number. Also resets the counts for the next minute."""
        with self._lock:
            more, self._more = self._more, Counter()
            self._shown.clear()
            self._lines.clear()
        if not more:
            return 0
        number = sum(more.values())
        final = sum(n for (_, _, ended), n in more.items() if ended)
        _log.log(
            logging.ERROR if final else logging.WARNING,
            "%s more failures in the last minute, %s of them permanent: %s",
            f"{number:,}",
            f"{final:,}" if final else "none",
            _by_queue(more),
            extra={"is_worker_copy": self._is_worker_copy},
        )
        return number


# -- context ---------------------------------------------------------------------------------------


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
