"""Builds what `stats()` returns, in the same way for all engines."""

from __future__ import annotations

from collections.abc import Iterable

from bunqueue_py.core.engine.context import Context
from bunqueue_py.core.engine.latency import RunTimes
from bunqueue_py.core.engine.subscriptions import Subscriptions
from bunqueue_py.core.model.figures import (
    Distribution,
    Latency,
    ListenerBuffer,
    ListenerStats,
    QueueStats,
    Throughput,
    distribution,
    sum_totals,
)
from bunqueue_py.types import JobCounts

WAIT_BUCKETS = 32

COUNTED = tuple(JobCounts.__dataclass_fields__)
NO_LISTENERS = ListenerStats()


def listener_stats(events: Subscriptions, others: ListenerStats = NO_LISTENERS) -> ListenerStats:
    """Returns the statistics of this process's listeners, added to those in `others`."""
    own = (ListenerBuffer(box.name, box.backlog, box.lost) for box in events.buffers())
    each = (*others.each, *own)
    backlog = sum(one.backlog for one in each)
    return ListenerStats(len(each), backlog, others.lost + events.lost, each)


def latency_of(times: Distribution) -> Latency:
    count = times.count
    mean = times.total / count if count else 0.0
    return Latency(count, mean, *(times.quantile(share) for share in (0.5, 0.95, 0.99)))


def summed(queues: list[QueueStats]) -> QueueStats:
    counts = JobCounts(*(sum(getattr(q.counts, name) for q in queues) for name in COUNTED))
    totals = sum_totals(*(q.totals for q in queues))
    rates = Throughput(*(sum(part) for part in zip(*(q.throughput for q in queues), strict=True)))
    return QueueStats(counts, False, totals, rates)


def time_distributions(context: Context, runs: Iterable[RunTimes]) -> dict[str, Distribution]:
    """Returns the distributions of how long calls took ("push", "pull", "ack") and of how long jobs
    waited and ran ("wait", "run"). The result is empty if `measure_times` is off. No other thread
    may change `runs` during the call."""
    if context.timings is None:
        return {}
    by_name = context.timings.read()
    pairs = [[(list(h.counts), h.total) for h in (each.waits, each.runs)] for each in runs]
    for i, name in enumerate(("wait", "run")):
        by_name[name] = distribution((pair[i] for pair in pairs), 0.001, WAIT_BUCKETS)
    return by_name
