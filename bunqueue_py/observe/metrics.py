"""The figures of a manager: `stats()`, and the same for Prometheus (`manager.metrics`)."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import islice
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

from bunqueue_py._util.durations import ms_to_moment
from bunqueue_py.engines.memory.ops.counters import sum_totals, totals_of
from bunqueue_py.engines.memory.ops.locking import check_gate, check_open
from bunqueue_py.engines.memory.shard.queue_state import QueueState
from bunqueue_py.engines.memory.shard.shard import Shard
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.runtime.alarms import TaskStats
from bunqueue_py.model.figures import (
    Distribution,
    Latency,
    ListenerBuffer,
    ListenerStats,
    ManagerStats,
    MinuteCount,
    QueueStats,
    StorageStats,
    Throughput,
    Totals,
    distribution,
)
from bunqueue_py.types import JobCounts

if TYPE_CHECKING:
    from bunqueue_py.observe.collector import QueueCollector

QUEUES_AT_ONCE = 64
"""Number of queues that are read while the lock is held once."""
WAIT_BUCKETS = 32
_HOUR_MS = 3_600_000
_NO_RATES = Throughput()
COUNTED = tuple(JobCounts.__dataclass_fields__)
_COUNTS_END = len(COUNTED)
_TOTALS_END = _COUNTS_END + len(Totals._fields)
_SIZES = (
    "ready_jobs",
    "delayed_jobs",
    "custom_ids",
    "deduplication_keys",
    "waiters",
    "groups",
    "counted_hours",
)
"""The collections of a queue whose sizes `_read_queue` returns, in this order."""
_COLLECTION_OF_STATE = {
    "active": "active_jobs",
    "completed": "completed_jobs",
    "failed": "dead_letters",
}
_new, _set, _tuple = object.__new__, object.__setattr__, tuple.__new__
_Number = TypeVar("_Number", int, float)


def manager_stats(state: State) -> ManagerStats:
    """What `stats()` returns. The numbers of one queue are of one moment, those of different queues
    need not be."""
    check_open(state)
    memory: Counter[str] = Counter()
    found: list[_QueueNumbers] = []
    for shard in state.shards.shards:
        found += _read_shard(state, shard, memory)
    queues = {numbers[0]: _queue_stats(numbers) for numbers in found}
    sums = _sums(
        [numbers[2] for numbers in found], len(COUNTED) + len(Totals._fields) + len(_SIZES)
    )
    rates = _sums([numbers[3] for numbers in found], len(Throughput._fields))
    sizes = dict(zip(_SIZES, sums[_TOTALS_END:], strict=True))
    for name in ("active", "completed", "failed"):
        sizes[_COLLECTION_OF_STATE[name]] = sums[COUNTED.index(name)]
    memory.update(sizes)
    return ManagerStats(
        at=ms_to_moment(state.now()),
        counts=JobCounts(*sums[:_COUNTS_END]),
        totals=Totals(*sums[_COUNTS_END:_TOTALS_END]),
        throughput=Throughput(*rates),
        # in the order in which the queues were created
        queues={name: queues[name] for name in list(state.queues) if name in queues},
        times={name: _latency(d) for name, d in _distributions(state).items()},
        storage=_storage_stats(state),
        memory=_memory_sizes(state, memory),
        listeners=_listener_stats(state),
    )


_QueueNumbers = tuple[str, bool, tuple[int, ...], Throughput]
"""What is read of a queue under its lock: its name; whether it is paused; its counts, totals and
sizes of collections, one after the other; and its rates."""


def _read_shard(state: State, shard: Shard, memory: Counter[str]) -> Iterator[_QueueNumbers]:
    with shard.lock:
        queues = list(shard.queues.values())
        memory["deadlines"] += len(shard.deadlines)
        memory["watched_jobs"] += len(shard.watched)
        memory["completed_bytes"] += shard.finished_bytes
        if shard.dirty is not None:
            memory["unwritten_changes"] += len(shard.dirty)
    for start in range(0, len(queues), QUEUES_AT_ONCE):
        with shard.lock:
            check_gate(state, shard)
            now, wall = state.now(), state.wall()
            found = [
                _read_queue(queue, now, wall) for queue in queues[start : start + QUEUES_AT_ONCE]
            ]
        yield from found


def _read_queue(queue: QueueState, now: int, wall: int) -> _QueueNumbers:
    ready, groups, tally = queue.ready, queue.groups, queue.tally
    delayed = len(queue.delayed.members) + len(queue.anchored.members)
    totals = (queue.admitted + queue.admitted_shift, queue.completed_total, queue.failed_total)
    counts: tuple[int, ...]
    if groups is None and not delayed and ready.lanes is None and not queue.paused:
        # the same as `by_state`, faster: most queues are like this
        size, high = len(ready.lane.records) - ready.lane.stale + ready.heaped, ready.heap_high
        ended = queue.completed.size, len(queue.dead.records)
        counts = (size - high, high, 0, len(queue.gated), len(queue.active), *ended, 0)
    else:
        size = queue.ready_count
        counts = queue.by_state(now, wall)
    sizes = (
        size,
        delayed,
        len(queue.custom_ids),
        len(queue.unique_keys.owners),
        len(queue.waiters.line),
        0 if groups is None else len(groups.by_name),
        0 if tally is None else len(tally.closed),
    )
    rates = _NO_RATES if tally is None else tally.rates_at(totals, now)
    return queue.name, queue.paused, counts + totals + sizes, rates


def _queue_stats(found: _QueueNumbers) -> QueueStats:
    _, paused, numbers, rates = found
    counts = _new(JobCounts)
    # the constructor of a frozen dataclass takes twice as long
    _set(counts, "__dict__", dict(zip(COUNTED, numbers, strict=False)))
    totals = _tuple(Totals, numbers[_COUNTS_END:_TOTALS_END])
    return _tuple(QueueStats, (counts, paused, totals, rates))


def _sums(rows: Sequence[Sequence[_Number]], width: int) -> list[_Number]:
    return [sum(column) for column in zip(*rows, strict=True)] if rows else [0] * width


def _memory_sizes(state: State, parts: Counter[str]) -> dict[str, int]:
    sizes = {
        "jobs": len(state.index),
        "queues": len(state.queues),
        "results": len(state.results),
        "results_bytes": state.results.size,
        "proofs": len(state.proofs),
        "logged_jobs": len(state.logs),
        "log_bytes": state.logs.size,
        "pinned_results": len(state.results.pinned),
        "depended_on_jobs": len(state.dependencies.dependents),
        "schedulers": len(state.schedules),
        "workers": len(state.workers),
        "webhooks": len(state.webhooks),
        "webhook_deliveries": state.webhooks.waiting(),
    }
    return {**sizes, **dict(sorted(parts.items()))}


def _storage_stats(state: State) -> StorageStats | None:
    if state.storage is None:
        return None
    health = state.storage.health()
    return StorageStats(
        lag=health.lag_ms / 1000,
        rows_waiting=health.rows_waiting,
        commits=health.commits,
        rows_written=health.rows_written,
        log_bytes=health.log_bytes,
        error=None if health.error is None else str(health.error),
    )


def _listener_stats(state: State) -> ListenerStats:
    each = tuple(ListenerBuffer(box.name, box.backlog, box.lost) for box in state.events.buffers())
    return ListenerStats(len(each), sum(one.backlog for one in each), state.events.lost, each)


def _distributions(state: State) -> dict[str, Distribution]:
    """The measured times by name; empty if `measure_times` is off."""
    if state.timings is None:
        return {}
    found = state.timings.read()
    times = []
    for shard in state.shards.shards:
        with shard.lock:
            if shard.times is not None:
                parts = shard.times.waits, shard.times.runs
                times.append([(s.counts_with(shard.times.at_once), s.total) for s in parts])
    for i, name in enumerate(("wait", "run")):
        found[name] = distribution((pair[i] for pair in times), 0.001, WAIT_BUCKETS)
    return found


def _latency(found: Distribution) -> Latency:
    count = found.count
    mean = found.total / count if count else 0.0
    return Latency(count, mean, *(found.quantile(share) for share in (0.5, 0.95, 0.99)))


def minute_counts(state: State, queue_name: str, which: int) -> list[MinuteCount]:
    """How many jobs of the queue completed (`which` is 0) or failed (1) in each minute in which one
    did, oldest first."""
    check_open(state)
    days = state.config.completed_metrics_days
    if not days:
        return []
    shard = state.shards.of(queue_name)
    with shard.lock:
        check_gate(state, shard)
        queue = shard.queues.get(queue_name)
        tally = shard.deleted_tallies.get(queue_name) if queue is None else queue.tally
        if tally is None:
            return []
        since = state.now() // _HOUR_MS - days * 24
        totals = Totals() if queue is None else totals_of(queue)
        closed, points = tally.closed.copy(), list(tally.open_points(which, totals))
        hour = tally.hour
    # the counts of past hours never change, so they are unpacked without the lock
    for past in sorted((h for h in closed if since <= h), reverse=True):
        assert past != hour
        points[:0] = tally.points_of(which, past, closed[past])
    return [MinuteCount(ms_to_moment(at), n) for at, n in sorted(points)]


# -- Prometheus ------------------------------------------------------------------------------------

MAX_LABELLED = 100
"""Maximum number of queues with a label of their own."""
OTHERS = "(other)"
"""The label of all queues beyond the first 100. It is not a valid queue name."""

Labels = dict[str, str]


class Sample(NamedTuple):
    """One line of the output: the suffix of the family's name, the labels and the value."""

    suffix: str
    labels: Labels
    value: float


class Family(NamedTuple):
    """The samples of one name. `kind` is gauge, counter or histogram."""

    name: str
    kind: str
    help: str
    samples: list[Sample]


class Figures(NamedTuple):
    """What the families are made from. `deleted`: the totals of deleted queues, by shard."""

    stats: ManagerStats
    times: dict[str, Distribution]
    tasks: tuple[TaskStats, ...]
    workers: int
    deleted: list[Totals]


def read_figures(state: State) -> Figures:
    """Reads all figures."""
    return Figures(
        manager_stats(state),
        _distributions(state),
        state.tasks.all(),
        len(state.workers.entries()),
        [shard.deleted_totals for shard in state.shards.shards],
    )


class Metrics:
    """`manager.metrics`: the manager's metrics for Prometheus."""

    def __init__(self, do: Callable[..., Any]) -> None:
        #: has the engine run a verb, here `read_figures`
        self._do = do
        #: for `_count_others`, from the last call: the totals of each queue with a label; what all
        #: such queues have counted while they had one; and the totals of `OTHERS`
        self._labelled: dict[str, Totals] | None = None
        self._own = self._others = Totals()

    def render_prometheus(self) -> str:
        """All metrics in Prometheus' text format (version 0.0.4). Needs no optional dependency.
        Costs as much as `stats()`.

        >>> from bunqueue_py import QueueManager
        >>> with QueueManager() as manager:
        ...     job = manager.push("emails")
        ...     text = manager.metrics.render_prometheus()
        >>> 'bunqueue_jobs{queue="emails",state="waiting"} 1' in text.splitlines()
        True
        """
        return render(self.families())

    def collector(self) -> QueueCollector:
        """The same metrics as a collector for a registry of `prometheus_client`:
        `REGISTRY.register(manager.metrics.collector())`. Raises `ImportError` without the extra
        `metrics`."""
        from bunqueue_py.observe.collector import QueueCollector

        return QueueCollector(self.families)

    def families(self) -> list[Family]:
        """Reads all metrics and returns them as metric families."""
        figures: Figures = self._do(read_figures)
        stats = figures.stats
        found = [
            *_queue_families(stats, self._count_others(stats, figures.deleted)),
            *_time_families(figures.times),
        ]
        found.append(_one("bunqueue_workers", "Running workers.", figures.workers))
        found += _storage_families(stats)
        found += _task_families(figures.tasks)
        listeners = stats.listeners
        found.append(
            _one("bunqueue_listener_backlog", "Events to be delivered.", listeners.backlog)
        )
        lost = "Events lost because a listener was too slow."
        found.append(_one("bunqueue_listener_lost_total", lost, listeners.lost, "counter"))
        found.append(
            Family(
                "bunqueue_memory_entries",
                "gauge",
                "Entries per in-memory collection; bytes if its name ends in bytes.",
                [Sample("", {"collection": name}, n) for name, n in stats.memory.items()],
            )
        )
        return found

    def _count_others(self, stats: ManagerStats, deleted: list[Totals]) -> Totals:
        """The totals of all queues without a label of their own. As counters they must never fall,
        and count each job once. So the jobs of deleted queues stay in, and a queue that gets or
        loses a label does not move its earlier jobs."""
        labelled = {name: q.totals for name, q in islice(stats.queues.items(), MAX_LABELLED)}
        everything = sum_totals(*deleted, *(queue.totals for queue in stats.queues.values()))
        for name, totals in labelled.items():
            before = Totals() if self._labelled is None else self._labelled.get(name, totals)
            steps = (max(0, now - then) for now, then in zip(totals, before, strict=True))
            self._own = sum_totals(self._own, Totals(*steps))
        self._labelled = labelled
        counted = (total - own for total, own in zip(everything, self._own, strict=True))
        self._others = Totals(*map(max, self._others, counted))
        return self._others


def _one(name: str, text: str, value: float, kind: str = "gauge") -> Family:
    return Family(name, kind, text, [Sample("", {}, value)])


def _task_families(tasks: Iterable[TaskStats]) -> list[Family]:
    return [
        Family(
            "bunqueue_background_task_failures",
            "gauge",
            "Consecutive failures of a maintenance task.",
            [Sample("", {"task": task.name}, task.in_a_row) for task in tasks],
        ),
        Family(
            "bunqueue_background_task_circuit_open",
            "gauge",
            "1 while a maintenance task has failed so often that it is retried less frequently.",
            [Sample("", {"task": task.name}, task.open_since_ms is not None) for task in tasks],
        ),
    ]


def _queue_families(stats: ManagerStats, others: Totals) -> Iterator[Family]:
    queues = list(stats.queues.items())
    labelled = queues[:MAX_LABELLED]
    if len(queues) > MAX_LABELLED:
        rest = summed([q for _, q in queues[MAX_LABELLED:]])
        labelled.append((OTHERS, rest._replace(totals=others)))
    jobs, ended, added, rates, paused = [], [], [], [], []
    for name, queue in labelled:
        for state in COUNTED:
            labels = {"queue": name, "state": state.replace("_", "-")}
            jobs.append(Sample("", labels, getattr(queue.counts, state)))
        totals, rate = queue.totals, queue.throughput
        added.append(Sample("", {"queue": name}, totals.added))
        for outcome, n in (("completed", totals.completed), ("failed", totals.failed)):
            ended.append(Sample("", {"queue": name, "outcome": outcome}, n))
        for what, each in rate._asdict().items():
            rates.append(Sample("", {"queue": name, "what": what}, each))
        if name != OTHERS:
            paused.append(Sample("", {"queue": name}, float(queue.paused)))
    yield Family("bunqueue_jobs", "gauge", "Jobs by state.", jobs)
    yield Family(
        "bunqueue_jobs_total", "counter", "Jobs finished since the manager was opened.", ended
    )
    yield Family(
        "bunqueue_jobs_added_total", "counter", "Jobs added since the manager was opened.", added
    )
    yield Family("bunqueue_throughput", "gauge", "Jobs per second, as a moving average.", rates)
    yield Family("bunqueue_queue_paused", "gauge", "Whether the queue is paused.", paused)


def summed(queues: list[QueueStats]) -> QueueStats:
    first = queues[0]
    counts = type(first.counts)(
        **{name: sum(getattr(q.counts, name) for q in queues) for name in COUNTED}
    )
    totals = sum_totals(*(q.totals for q in queues))
    rates = Throughput(*(sum(part) for part in zip(*(q.throughput for q in queues), strict=True)))
    return QueueStats(counts, False, totals, rates)


def _time_families(found: dict[str, Distribution]) -> Iterator[Family]:
    if not found:
        return
    operations = [
        sample
        for name in ("push", "pull", "ack")
        for sample in _buckets({"operation": name}, found[name])
    ]
    yield Family(
        "bunqueue_operation_duration_seconds",
        "histogram",
        "How long push, pull (without the wait) and ack took.",
        operations,
    )
    for name, text in (
        ("wait", "How long jobs waited before a run, recorded when the run ends."),
        ("run", "Duration of finished runs."),
    ):
        samples = list(_buckets({}, found[name]))
        yield Family(f"bunqueue_job_{name}_seconds", "histogram", text, samples)


def _buckets(labels: Labels, found: Distribution) -> Iterator[Sample]:
    seen = 0
    for k, n in enumerate(found.counts):
        seen += n
        bound = found.bounds[k] if k < len(found.bounds) else inf
        yield Sample("_bucket", {**labels, "le": number(bound)}, seen)
    yield Sample("_sum", labels, found.total)
    yield Sample("_count", labels, seen)


def _storage_families(stats: ManagerStats) -> Iterator[Family]:
    storage = stats.storage
    if storage is None:
        return
    yield _one("bunqueue_storage_lag_seconds", "Age of the oldest change not on disk.", storage.lag)
    yield _one("bunqueue_storage_rows_waiting", "Changes not on disk.", storage.rows_waiting)
    yield _one("bunqueue_storage_log_bytes", "Size of the write-ahead log.", storage.log_bytes)
    failing = float(storage.error is not None)
    yield _one("bunqueue_storage_failing", "Whether writes are currently failing.", failing)
    for name, text, n in (
        ("commits", "Transactions written.", storage.commits),
        ("rows_written", "Rows written.", storage.rows_written),
    ):
        yield _one(f"bunqueue_storage_{name}_total", text, n, "counter")


def render(families: Iterable[Family]) -> str:
    """The families in Prometheus' text format."""
    lines: list[str] = []
    for family in families:
        lines.append(f"# HELP {family.name} {_escape(family.help)}")
        lines.append(f"# TYPE {family.name} {family.kind}")
        for suffix, labels, value in family.samples:
            parts = ",".join(f'{name}="{_escape_label(text)}"' for name, text in labels.items())
            shown = f"{{{parts}}}" if parts else ""
            lines.append(f"{family.name}{suffix}{shown} {number(value)}")
    return "\n".join(lines) + "\n"


def number(value: float) -> str:
    """The number in Prometheus' text format."""
    if value == inf:
        return "+Inf"
    return str(int(value)) if value == int(value) else repr(float(value))


def _escape(text: str) -> str:
    return text.replace("\\", "\\\\").replace("\n", "\\n")


def _escape_label(text: str) -> str:
    r"""A label's value, for between quotes.

    >>> print(_escape_label('a "quoted" one, a back\\slash and\na line'))
    a \"quoted\" one, a back\\slash and\na line
    """
    return _escape(text).replace('"', '\\"')
