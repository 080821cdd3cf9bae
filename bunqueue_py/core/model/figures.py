"""The figures that a manager reports about itself, as in `stats()` and `health()`."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from datetime import datetime
from heapq import nsmallest
from typing import NamedTuple

from bunqueue_py._arguments import optional_datetime, shown
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import JobCounts, LimitStatus

ENDINGS = ("completed", "failed")


def ending_index(kind: object) -> int:
    """Returns the position of `kind` in `ENDINGS`. Raises `ValidationError`."""
    if kind not in ENDINGS:
        raise ValidationError(f"kind must be 'completed' or 'failed', not {shown(kind)}")
    return ENDINGS.index(kind)


class Totals(NamedTuple):
    """Numbers of jobs since the manager was opened or, on PostgreSQL, since the queue was created.

    - `added`: jobs that were added.
    - `completed`: jobs that completed.
    - `failed`: permanent failures. A dead letter that is retried and fails counts again.
    """

    added: int = 0
    completed: int = 0
    failed: int = 0


def sum_totals(*each: Totals) -> Totals:
    return Totals(*map(sum, zip(Totals(), *each, strict=True)))


class Throughput(NamedTuple):
    """Jobs per second, as moving averages in which each new second has a weight of 0.3.

    - `added`: jobs added per second.
    - `completed`: jobs completed per second.
    - `failed`: permanent failures per second.

    Jobs that were added since a job of the queue last ended count as spread evenly over that time.
    On PostgreSQL, the rates cover the last 30 seconds instead.
    """

    added: float = 0.0
    completed: float = 0.0
    failed: float = 0.0


@dataclass(frozen=True)
class MinuteCount:
    """How many jobs ended in one minute.

    - `at`: the beginning of the minute.
    - `count`: the number of jobs.
    """

    at: datetime
    count: int


@dataclass(frozen=True)
class Latency:
    """How long something took. Quantiles are accurate to a factor of two.

    - `count`: the number of measurements. Frequent calls are only sampled.
    - `mean`: the average, in seconds.
    - `p50`: the median, in seconds.
    - `p95`: the 95th percentile, in seconds.
    - `p99`: the 99th percentile, in seconds.
    """

    count: int
    mean: float
    p50: float
    p95: float
    p99: float


class QueueStats(NamedTuple):
    """The metrics of one queue.

    - `counts`: the number of jobs in each state.
    - `paused`: whether the queue is paused.
    - `totals`: how many jobs were added, completed and failed.
    - `throughput`: the same in jobs per second.
    """

    counts: JobCounts
    paused: bool
    totals: Totals
    throughput: Throughput


@dataclass(frozen=True)
class QueueOverview:
    """One queue at a glance.

    - `name`: the queue's name.
    - `counts`: the number of jobs in each state.
    - `oldest_ready_age`: for how many seconds its oldest ready job has been ready; `None` if none
      is.
    - `paused`: whether the queue is paused.
    - `paused_since`: when the queue was paused; `None` if it is not `paused`, or if the file does
      not record the time.
    - `concurrency`: how many jobs its workers can run at once; `None` in a read-only view.
    - `completed_by_minute`: how many jobs have completed in each of the last 60 minutes, ending
      with the current minute.
    - `failed_by_minute`: the same for jobs that have failed permanently.
    - `why_waiting`: why its ready jobs do not start, as in `Job.why_waiting`.
    - `limits`: the queue's limits and their usage; `None` if it has none, and in a read-only view.
    - `paused_groups`: the first 100 names, sorted.
    - `overdue`: how many handlers still occupy its workers although their runs have ended.
    """

    name: str
    counts: JobCounts
    oldest_ready_age: float | None
    paused: bool
    paused_since: datetime | None
    concurrency: int | None
    completed_by_minute: tuple[int, ...] = field(repr=False)
    failed_by_minute: tuple[int, ...] = field(repr=False)
    why_waiting: str | None = None
    limits: LimitStatus | None = None
    paused_groups: tuple[str, ...] = ()
    overdue: int = 0

    @property
    def ready(self) -> int:
        """How many jobs wait for a worker, or for the end of the pause."""
        return self.counts.waiting + self.counts.prioritized + self.counts.paused


MAX_PAUSED_GROUPS = 100


def queue_overview(
    name: str,
    counts: JobCounts,
    waited_ms: int | None,
    paused: bool,
    paused_ms: int | None,
    concurrency: int | None,
    minutes: list[int],
    *,
    obstacles: list[str],
    paused_groups: Iterable[str],
    limits: LimitStatus | None = None,
    overdue: int = 0,
) -> QueueOverview:
    """Builds a `QueueOverview` from an engine's raw values. `minutes` has two counts for each
    minute: the completed jobs, then the failed ones."""
    has_limits = limits and (limits.concurrency or limits.rate_limit or limits.cooling_until)
    return QueueOverview(
        name,
        counts,
        None if waited_ms is None else max(0, waited_ms) / 1000,
        paused,
        optional_datetime(paused_ms) if paused else None,
        concurrency,
        tuple(minutes[::2]),
        tuple(minutes[1::2]),
        why_waiting=None if waited_ms is None else "; ".join(obstacles) or None,
        limits=limits if has_limits else None,
        paused_groups=tuple(nsmallest(MAX_PAUSED_GROUPS, paused_groups)),
        overdue=overdue,
    )


@dataclass(frozen=True)
class TaskOverview:
    """The kept jobs of one queue that have one name.

    - `queue`: the queue's name.
    - `name`: the name of the jobs; `None` in the row that sums up the rarest names of a queue with
      more than 1,000 names.
    - `waiting`: ready jobs, with or without a priority, even if the queue is paused.
    - `running`: active jobs.
    - `later`: jobs that are delayed or wait for other jobs.
    - `completed`: completed jobs that are still kept.
    - `dead`: dead letters.
    - `oldest`: for how many seconds the oldest ready job has been ready; `None` if none is.
    - `run_p50`: the median duration of the completed jobs' last runs, in seconds; `None` without a
      completed job.
    - `run_p95`: the 95th percentile of those runs, in seconds, or `None`.
    - `run_total`: the sum of those runs and of the failed attempts, in seconds.
    - `since`: when the oldest completed job that was counted finished, or `None`.
    - `partial`: whether jobs were left out, because the queue has more than 100,000 in one state.

    `since` and `partial` are the same in all rows of a queue. Times of less than 0.1 seconds are
    estimates, because prefetched jobs are timed in batches.

    Jobs that were removed on completion do not count. `run_total` omits stalled attempts, runs that
    ended to wait for a step, and all but a job's last 50 failed attempts. With a batch handler,
    each job counts the time of its whole batch. In memory and on a file, a job that changes its
    state during the call may be counted twice or missed.
    """

    queue: str
    name: str | None
    waiting: int
    running: int
    later: int
    completed: int
    dead: int
    oldest: float | None
    run_p50: float | None
    run_p95: float | None
    run_total: float
    since: datetime | None
    partial: bool


class StorageStats(NamedTuple):
    """The state of writing to the file. On PostgreSQL, only `commits` is measured.

    - `lag`: age of the oldest change that is not on disk, in seconds.
    - `rows_waiting`: number of changes that are not on disk.
    - `commits`: number of commits since the manager was opened.
    - `rows_written`: number of rows written since then.
    - `log_bytes`: the estimated size of SQLite's write-ahead log.
    - `error`: why writing fails; `None` while writing works.
    """

    lag: float
    rows_waiting: int
    commits: int
    rows_written: int
    log_bytes: int
    error: str | None


class ListenerBuffer(NamedTuple):
    """The buffer of one listener.

    - `name`: the name of its thread, if it has one.
    - `backlog`: number of events that are not delivered yet.
    - `lost`: number of events that were lost.
    """

    name: str
    backlog: int
    lost: int


@dataclass(frozen=True)
class ListenerStats:
    """The listeners of events.

    - `count`: their number.
    - `backlog`: number of events that are not delivered yet.
    - `lost`: number of events that were lost because a listener was too slow, including listeners
      that have ended.
    - `each`: every subscription, callback and iterator of `QueueEvents`.
    """

    count: int = 0
    backlog: int = 0
    lost: int = 0
    each: tuple[ListenerBuffer, ...] = ()


@dataclass(frozen=True)
class ManagerStats:
    """The metrics of a manager. The queues are read one after the other.

    - `at`: when the metrics were read.
    - `counts`: the number of jobs in each state, in all queues.
    - `totals`: how many jobs were added, completed and failed, in all queues.
    - `throughput`: the same in jobs per second.
    - `queues`: the metrics of each queue, by its name.
    - `times`: a `Latency` for "push", "pull" (without waiting), "ack", and the "wait" and "run" of
      jobs. It is empty without `ManagerConfig(measure_times=True)`.
    - `storage`: the state of writing; `None` with memory storage.
    - `memory`: the number of entries in each collection, or the bytes if its name ends in `bytes`.
    - `listeners`: the buffers of the event listeners.
    - `pulled`: how many jobs were handed out. On PostgreSQL, only this manager's pulls count.
    - `pull_rate`: the same in jobs per second.
    """

    at: datetime
    counts: JobCounts
    totals: Totals
    throughput: Throughput
    queues: dict[str, QueueStats] = field(default_factory=dict)
    times: dict[str, Latency] = field(default_factory=dict)
    storage: StorageStats | None = None
    memory: dict[str, int] = field(default_factory=dict)
    listeners: ListenerStats = field(default_factory=ListenerStats)
    pulled: int = 0
    pull_rate: float = 0.0


BUCKETS = 64


class Histogram:
    """Counts values by their `bit_length`.

    Bucket 0 counts zeros, and bucket k values from 2**(k-1) to below 2**k. `note` is O(1) and
    creates no object.
    """

    __slots__ = ("counts", "total")

    def __init__(self) -> None:
        self.counts = [0] * BUCKETS
        self.total = 0

    def note(self, value: int) -> None:
        """Counts one value. A negative value counts as 0."""
        if value < 0:
            value = 0
        self.counts[min(value.bit_length(), BUCKETS - 1)] += 1
        self.total += value


@dataclass(frozen=True)
class Distribution:
    """An immutable copy of one or several histograms, in seconds.

    `bounds[k]`: upper bound of bucket k. `counts[k]`: number of values in it; the last bucket has
    no bound. `total`: the sum of all values.
    """

    bounds: tuple[float, ...]
    counts: tuple[int, ...]
    total: float

    @property
    def count(self) -> int:
        """Number of values."""
        return sum(self.counts)

    def quantile(self, share: float) -> float:
        """Returns the value that `share` of all values do not exceed; 0 if there are none.

        Assumes that the values are spread evenly in each bucket.
        """
        count = self.count
        wanted = share * count
        seen = 0
        for k, n in enumerate(self.counts):
            if n and seen + n >= wanted:
                low = self.bounds[k - 1] if k else 0.0
                high = self.bounds[k] if k < len(self.bounds) else low
                return low + (high - low) * max(0.0, wanted - seen) / n
            seen += n
        return 0.0


def distribution(
    spreads: Iterable[tuple[list[int], int]], unit_seconds: float, buckets: int
) -> Distribution:
    """Adds up histograms, given as (counts, total), in `buckets` buckets and one for larger values.

    A value of 1 is `unit_seconds` seconds.
    """
    sums = [0] * (buckets + 1)
    total = 0
    for counts, part in spreads:
        for k, n in enumerate(counts):
            if n:
                sums[min(k, buckets)] += n
        total += part
    bounds = tuple(round(unit_seconds * (1 << k), 9) for k in range(buckets))
    return Distribution(bounds, tuple(sums), total * unit_seconds)


@dataclass(frozen=True)
class TaskHealth:
    """One maintenance task.

    - `name`: the name of the maintenance task.
    - `runs`: number of runs since the manager was opened.
    - `last_run`: when it last ran; `None` before its first run.
    - `duration`: how long the last run took, in seconds.
    - `lateness`: how late the last run began, in seconds.
    - `failures`: number of failed runs since the manager was opened.
    - `failures_in_a_row`: number of failed runs since the last success.
    - `circuit`: "closed", or "open" after `circuit_failures` failures in a row.
    - `error`: the error of the last run; `None` unless that run failed.
    """

    name: str
    runs: int
    last_run: datetime | None
    duration: float
    lateness: float
    failures: int
    failures_in_a_row: int
    circuit: str
    error: str | None

    def __str__(self) -> str:
        last = "never" if self.last_run is None else self.last_run.isoformat()
        # "closed", the healthy state of a circuit, would read as if the task had stopped.
        state = "failing" if self.failures_in_a_row else "ok"
        counts = f"{self.runs:,} runs, {self.failures:,} failures"
        text = f"maintenance task {self.name}: {state}, {counts}"
        return f"{text}, last {last}" + ("" if self.error is None else f", {self.error}")


@dataclass(frozen=True)
class StorageStatus:
    """The state of the storage.

    - `persistent`: false with memory storage; then the other fields have their defaults.
    - `failing_since`: when writing began to fail; `None` while writing works.
    - `error`: why writing fails; `None` while writing works.
    - `rows_waiting`: number of changes that are not on disk.
    - `lag`: the age of the oldest of those changes, in seconds.
    """

    persistent: bool
    failing_since: datetime | None = None
    error: str | None = None
    rows_waiting: int = 0
    lag: float = 0.0


@dataclass(frozen=True)
class OverdueHandler:
    """A handler that still runs although its run has ended, after a timeout or because it lost its
    lock.

    The manager no longer counts the run, but the handler occupies its slot until it returns, unless
    `max_hung` has replaced the slot.

    - `job_id`: the id of the handler's job.
    - `queue`: the name of the job's queue.
    - `worker`: the worker's name.
    - `started_at`: when the run started, if that is known.
    - `timeout`: the job's timeout in seconds; `None` if it had none.
    """

    job_id: str
    queue: str
    worker: str
    started_at: datetime | None
    timeout: float | None


class HungRun(NamedTuple):
    """A handler, in any process, that is still running although its run has ended. `is_replaced`:
    whether `max_hung` has given its slot to other jobs."""

    job_id: str
    queue: str
    worker_id: str
    worker: str
    started_ms: int | None
    is_replaced: bool


@dataclass(frozen=True)
class WorkerInfo:
    """One worker of this manager.

    - `id`: the worker's unique id.
    - `name`: the worker's name in logs and errors.
    - `queues`: the names of the queues whose jobs it takes.
    - `concurrency`: how many handlers it can run at once.
    - `host`: the name of its machine.
    - `pid`: the id of its process.
    - `active`: number of jobs that the worker holds, including prefetched jobs.
    - `processed`: number of jobs that it has completed.
    - `failed`: number of runs that failed.
    - `started_at`: when it was started.
    - `last_seen`: the last heartbeat of a busy worker, the current time for an idle one.
    - `stale`: it has not been seen for `worker_stale_after`.
    - `job_ids`: the jobs whose handlers it has started.
    - `overdue`: how many of its handlers still run although their runs have ended.
    - `declarations`: for a worker of `Tasks` or Django, the prefix of its application's scheduler
      ids and a digest of the schedules that it declares for its queue; otherwise `None`.
    """

    id: str
    name: str
    queues: tuple[str, ...]
    concurrency: int
    host: str
    pid: int
    active: int
    processed: int
    failed: int
    started_at: datetime
    last_seen: datetime
    stale: bool
    job_ids: tuple[str, ...] = ()
    overdue: int = 0
    declarations: tuple[str, str] | None = None


@dataclass(frozen=True)
class HealthFinding:
    """Something that `health()` has found.

    - `reason`: its kind, as in the `health` event that reports it, such as "queue_idle".
    - `subject`: the name or id of what it is about, or "" for the whole manager.
    - `message`: a sentence that describes it.
    - `is_problem`: false for a sign of load, such as a large queue, which does not affect `ok`.
    """

    reason: str
    subject: str
    message: str
    is_problem: bool


@dataclass(frozen=True)
class HealthReport:
    """The health of a manager.

    - `ok`: whether there are no `problems`.
    - `problems`: sentences, one for each problem.
    - `tasks`: the state of each maintenance task.
    - `storage`: the state of the storage.
    - `workers`: the registered workers.
    - `overdue`: the handlers that still run although their runs have ended.
    - `scheduler_late`: how late the scheduler thread is at the moment, in seconds.
    - `owner`: the id of the process that owns the jobs; `None` on PostgreSQL.
    - `joined`: the ids of the processes that are connected to the owner of a shared file.
    - `findings`: the problems and the signs of load, each with its reason and subject.

    >>> from bunqueue_py import QueueManager
    >>> with QueueManager() as manager:
    ...     report = manager.health()
    >>> report.ok, [task.name for task in report.tasks][:2]
    (True, ['deadlines', 'schedules'])
    """

    ok: bool
    problems: tuple[str, ...]
    tasks: tuple[TaskHealth, ...]
    storage: StorageStatus
    workers: tuple[WorkerInfo, ...]
    overdue: tuple[OverdueHandler, ...]
    scheduler_late: float
    owner: int | None = None
    joined: tuple[int, ...] = ()
    findings: tuple[HealthFinding, ...] = ()

    def __str__(self) -> str:
        head = "healthy" if self.ok else "\n".join(self.problems)
        return "\n".join([head, *map(str, self.tasks)])
