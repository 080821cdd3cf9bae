"""The statistics of the jobs in memory, for `stats()` and for Prometheus."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from copy import deepcopy
from functools import partial
from typing import TypeVar

from bunqueue_py._arguments import ms_to_datetime
from bunqueue_py.core.engine.operation_values import MetricsSnapshot
from bunqueue_py.core.engine.statistics import (
    COUNTED,
    latency_of,
    listener_stats,
    time_distributions,
)
from bunqueue_py.core.memory.ops.locking import check_open, hold, read
from bunqueue_py.core.memory.ops.minute_counts import totals_of
from bunqueue_py.core.memory.shard.counters import MinuteCounters
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.figures import (
    Distribution,
    ManagerStats,
    MinuteCount,
    QueueStats,
    StorageStats,
    Throughput,
    Totals,
    sum_totals,
)
from bunqueue_py.core.model.minute_counts import sum_by_hour, unpacked
from bunqueue_py.types import JobCounts

QUEUES_AT_ONCE = 64
"""How many queues are read before the shard's lock is released."""

_HOUR_MS = 3_600_000

_NO_RATES = Throughput()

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

_new = object.__new__
_set = object.__setattr__
_tuple = tuple.__new__

_Number = TypeVar("_Number", int, float)


def manager_stats(state: State) -> ManagerStats:
    check_open(state)
    memory: Counter[str] = Counter()
    per_queue: list[_QueueNumbers] = []
    deleted: list[Totals] = []
    for shard in state.shards.shards:
        per_queue += _read_shard(state, shard, memory, deleted)
    queues = {numbers[0]: _queue_stats(numbers) for numbers in per_queue}
    sums = _sums(
        [numbers[2] for numbers in per_queue], len(COUNTED) + len(Totals._fields) + len(_SIZES)
    )
    rates = _sums([numbers[3] for numbers in per_queue], len(Throughput._fields))
    sizes = dict(zip(_SIZES, sums[_TOTALS_END:], strict=True))
    for name in ("active", "completed", "failed"):
        sizes[_COLLECTION_OF_STATE[name]] = sums[COUNTED.index(name)]
    memory.update(sizes)
    pulled, pull_rate = _pull_stats(state)
    return ManagerStats(
        at=ms_to_datetime(state.now()),
        counts=JobCounts(*sums[:_COUNTS_END]),
        totals=sum_totals(Totals(*sums[_COUNTS_END:_TOTALS_END]), *deleted),
        throughput=Throughput(*rates),
        # in the order in which the queues were created
        queues={name: queues[name] for name in list(state.queues) if name in queues},
        times={name: latency_of(d) for name, d in _distributions(state).items()},
        storage=_storage_stats(state),
        memory=_memory_sizes(state, memory),
        listeners=listener_stats(state.events),
        pulled=pulled,
        pull_rate=pull_rate,
    )


_QueueNumbers = tuple[str, bool, tuple[int, ...], Throughput]
"""The statistics of one queue: (name, paused, numbers, rates). `numbers` is one flat tuple of the
job counts by state, the totals, and the sizes named in `_SIZES`."""


def _read_shard(
    state: State, shard: Shard, memory: Counter[str], deleted: list[Totals]
) -> Iterator[_QueueNumbers]:
    """Yields the numbers of the shard's queues. Adds the sizes of its collections to `memory`, and
    the totals of its deleted queues to `deleted`."""

    def read_sizes() -> list[QueueState]:
        deleted.append(shard.deleted_totals)
        memory["deadlines"] += len(shard.deadlines)
        memory["watched_jobs"] += len(shard.watched)
        memory["completed_bytes"] += shard.finished_bytes
        if shard.dirty is not None:
            memory["unwritten_changes"] += len(shard.dirty)
        return list(shard.queues.values())

    def read_queues(page: list[QueueState], now: int) -> list[_QueueNumbers]:
        wall = state.wall()
        # The totals that `read_sizes` has read lack a queue that the clean-up has deleted since.
        deleted.extend(totals_of(queue) for queue in page if queue.deleted)
        return [_read_queue(queue, now, wall) for queue in page if not queue.deleted]

    queues = hold(shard, read_sizes)
    for start in range(0, len(queues), QUEUES_AT_ONCE):
        yield from read(state, shard, partial(read_queues, queues[start : start + QUEUES_AT_ONCE]))


def _read_queue(queue: QueueState, now: int, wall: int) -> _QueueNumbers:
    ready = queue.ready
    groups = queue.groups
    counters = queue.counters
    delayed = len(queue.delayed.members) + len(queue.by_wall_clock.members)
    totals = (queue.admitted + queue.admitted_shift, queue.completed_total, queue.failed_total)
    counts: tuple[int, ...]
    if groups is None and not delayed and not queue.paused and queue.sequences is None:
        # This is a faster form of `queue.by_state` for the usual queue, which has no groups,
        # delayed jobs, pause or sequences.
        size = len(ready.lane.records) - ready.lane.stale + ready.lane.in_file + ready.heaped
        high = ready.heap_high
        ended = queue.completed.size, len(queue.dead.records)
        counts = (
            size - high,
            high,
            0,
            len(queue.blocked),
            len(queue.active),
            *ended,
            0,
            len(queue.cancelled.records),
        )
    else:
        size = queue.ready_count
        counts = queue.by_state(now, wall)
    sizes = (
        size,
        delayed,
        len(queue.custom_ids),
        len(queue.unique_keys.holders),
        len(queue.waiters.line),
        0 if groups is None else len(groups.by_name),
        0 if counters is None else len(counters.closed),
    )
    rates = _NO_RATES if counters is None else counters.rates_at(totals, now)
    return queue.name, queue.paused, counts + totals + sizes, rates


def _queue_stats(queue_numbers: _QueueNumbers) -> QueueStats:
    _, paused, numbers, rates = queue_numbers
    counts = _new(JobCounts)
    # Set the fields directly, because the constructor of a frozen dataclass takes twice as long.
    _set(counts, "__dict__", dict(zip(COUNTED, numbers, strict=False)))
    totals = _tuple(Totals, numbers[_COUNTS_END:_TOTALS_END])
    return _tuple(QueueStats, (counts, paused, totals, rates))


def _sums(rows: Sequence[Sequence[_Number]], width: int) -> list[_Number]:
    return [sum(column) for column in zip(*rows, strict=True)] if rows else [0] * width


def _memory_sizes(state: State, parts: Counter[str]) -> dict[str, int]:
    sizes = {
        "jobs": state.count_jobs(),
        "queues": len(state.queues),
        "results": len(state.results),
        "results_bytes": state.results.size,
        "proofs": len(state.tombstones),
        "logged_jobs": len(state.logs),
        "log_bytes": state.logs.size_in_memory(),
        "pinned_results": len(state.results.pinned),
        "depended_on_jobs": len(state.dependencies.dependents),
        "schedulers": len(state.schedules),
        "workers": len(state.workers),
        "webhooks": len(state.reserved),
        "webhook_deliveries": state.reserved.count_jobs(),
    }
    return {**sizes, **dict(sorted(parts.items()))}


def _storage_stats(state: State) -> StorageStats | None:
    if not state.is_stored:
        return None
    health = state.writer.health()
    return StorageStats(
        lag=health.lag_ms / 1000,
        rows_waiting=health.rows_waiting,
        commits=health.commits,
        rows_written=health.rows_written,
        log_bytes=health.log_bytes,
        error=None if health.error is None else str(health.error),
    )


def _distributions(state: State) -> dict[str, Distribution]:
    copies = []
    for shard in state.shards.shards:
        if shard.times is not None:
            copies.append(hold(shard, partial(deepcopy, shard.times)))
    return time_distributions(state, copies)


def hour_counts(state: State, first: int, hours: int) -> list[list[int]]:
    check_open(state)
    return sum_by_hour(_counted_hours(state, first), first, hours)


def _counted_hours(state: State, first: int) -> Iterator[tuple[int, list[int]]]:
    """Yields (hour, per-minute counts of completed and failed jobs) for each queue, including
    deleted queues. Skips past hours before `first`. Hours are counted from the epoch."""

    def copy_counters(shard: Shard, _: int) -> list[tuple[int, list[int], dict[int, str]]]:
        counters = [(q.counters, totals_of(q)) for q in shard.queues.values() if q.counters]
        counters += [(kept, Totals()) for kept in shard.deleted_counters.values()]
        return [(c.hour, c.open_minutes(totals), c.closed.copy()) for c, totals in counters]

    for shard in state.shards.shards:
        copies = read(state, shard, partial(copy_counters, shard))
        for hour, minutes, closed in copies:
            yield hour, minutes
            yield from ((past, unpacked(text)) for past, text in closed.items() if past >= first)


def minute_counts(state: State, queue_name: str, which: int) -> list[MinuteCount]:
    check_open(state)
    days = state.retention.completed_metrics_days
    if not days:
        return []
    shard = state.shards.of(queue_name)

    def copy_counts(_: int) -> tuple[dict[int, str], list[tuple[int, int]]]:
        queue = shard.queues.get(queue_name)
        counters = shard.deleted_counters.get(queue_name) if queue is None else queue.counters
        if counters is None:
            return {}, []
        totals = Totals() if queue is None else totals_of(queue)
        return counters.closed.copy(), list(counters.open_points(which, totals))

    closed, points = read(state, shard, copy_counts)
    since = state.now() // _HOUR_MS - days * 24
    # the counts of past hours never change, so they are unpacked without the lock
    for past in sorted((h for h in closed if since <= h), reverse=True):
        points[:0] = MinuteCounters.points_of(which, past, closed[past])
    return [MinuteCount(ms_to_datetime(at), n) for at, n in sorted(points)]


def _pull_stats(state: State) -> tuple[int, float]:
    def advance(shard: Shard) -> float:
        return shard.pulls.advance(state.now())

    total = 0
    rate = 0.0
    for shard in state.shards.shards:
        rate += hold(shard, partial(advance, shard))
        total += shard.pulls.total
    return total, rate


def read_metrics(state: State) -> MetricsSnapshot:
    return MetricsSnapshot(
        manager_stats(state),
        _distributions(state),
        state.maintenance_stats.all(),
        len(state.workers.entries()),
        [shard.deleted_totals for shard in state.shards.shards],
    )
