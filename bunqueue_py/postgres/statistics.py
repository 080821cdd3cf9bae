"""What the PostgreSQL engine reports in `stats()` and to Prometheus.

The metrics of jobs and workers cover all processes. Timings, listeners and maintenance tasks cover
only this process.
"""

from __future__ import annotations

from collections import defaultdict
from typing import TYPE_CHECKING

from bunqueue_py._arguments import ms_to_datetime
from bunqueue_py.core.engine.operation_values import LimitsView, MetricsSnapshot
from bunqueue_py.core.engine.statistics import latency_of, listener_stats, summed
from bunqueue_py.core.engine.throughput import RATE_WEIGHT
from bunqueue_py.core.model.figures import (
    MAX_PAUSED_GROUPS,
    ManagerStats,
    MinuteCount,
    QueueOverview,
    QueueStats,
    StorageStats,
    Throughput,
    Totals,
    queue_overview,
)
from bunqueue_py.core.model.minute_counts import HOUR_MS, MINUTE_MS, sum_by_hour
from bunqueue_py.postgres import wait_reasons
from bunqueue_py.postgres.query import counts_from
from bunqueue_py.postgres.replies import OverviewRow
from bunqueue_py.postgres.webhooks import count_webhooks
from bunqueue_py.types import JobCounts

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine


_COLLECTIONS = """
    jobs queues results results_bytes proofs logged_jobs log_bytes pinned_results depended_on_jobs
    schedulers workers webhooks webhook_deliveries active_jobs completed_bytes completed_jobs
    counted_hours custom_ids dead_letters deadlines deduplication_keys delayed_jobs groups
    ready_jobs waiters watched_jobs
""".split()
"""The keys of `stats().memory`, which are the same for all engines."""


def manager_stats(engine: PostgresEngine) -> ManagerStats:
    db = engine.db
    queues = {
        name: QueueStats(
            counts_from(by_state, paused), paused, Totals(*totals), Throughput(*map(float, rates))
        )
        for name, by_state, paused, totals, rates in db.read("queue_stats", RATE_WEIGHT)
    }
    total = summed([QueueStats(JobCounts(), False, Totals(), Throughput()), *queues.values()])
    hooks = count_webhooks(engine)
    pulled, pull_rate = engine.runs.pull_stats()
    return ManagerStats(
        at=ms_to_datetime(engine.context.now()),
        counts=total.counts,
        totals=total.totals,
        throughput=total.throughput,
        queues=queues,
        times={name: latency_of(each) for name, each in engine.runs.distributions().items()},
        storage=StorageStats(0.0, 0, db.commits, 0, 0, None),
        memory=dict.fromkeys(_COLLECTIONS, 0) | {"workers": len(engine.context.workers)} | hooks,
        listeners=listener_stats(engine.context.events),
        pulled=pulled,
        pull_rate=pull_rate,
    )


def read_metrics(engine: PostgresEngine) -> MetricsSnapshot:
    context = engine.context
    times = engine.runs.distributions()
    return MetricsSnapshot(
        manager_stats(engine), times, context.maintenance_stats.all(), len(context.workers), []
    )


def hour_counts(engine: PostgresEngine, first: int, hours: int) -> list[list[int]]:
    rows = engine.db.table(
        "select at_ms / $2::bigint as number, array[sum(completed), sum(failed)] counts from ("
        " select at_ms, completed, failed from $.minute_count union all"
        " select at_ms, completed, failed from $.tally) parts where at_ms >= $1 group by 1",
        first * HOUR_MS,
        HOUR_MS,
    )
    return sum_by_hour(((row["number"], row["counts"]) for row in rows), first, hours)


def minute_counts(engine: PostgresEngine, queue: str, which: int) -> list[MinuteCount]:
    days = engine.context.retention.completed_metrics_days
    since_ms = (engine.context.now() // HOUR_MS - days * 24) * HOUR_MS
    rows = engine.db.read("count_by_minute", queue, since_ms) if days else ()
    return [MinuteCount(ms_to_datetime(at), ended[which]) for _, at, *ended in rows if ended[which]]


def overview(engine: PostgresEngine) -> list[QueueOverview]:
    first = engine.context.now() // MINUTE_MS - 59
    minutes: dict[str, list[int]] = defaultdict(lambda: [0] * 120)
    for queue, at_ms, *ended in engine.db.read("count_by_minute", None, first * MINUTE_MS):
        at = 2 * (at_ms // MINUTE_MS - first)
        minutes[queue][at : at + 2] = ended
    workers = wait_reasons.workers_by_queue(engine)
    rows: list[OverviewRow] = engine.db.table(
        f"select {wait_reasons.QUEUE_FACTS}, $.count_jobs(name) counts, "
        "$._now() - $.ready_since(name) waited, array("
        " select name from $.lane where queue = q.name and paused order by name limit $1"
        ") paused_groups from $.queue q order by name",
        MAX_PAUSED_GROUPS,
        by_index=True,
    )
    queues = []
    for row in rows:
        name = row["name"]
        paused = row["paused_ms"] is not None
        queues.append(
            queue_overview(
                name,
                counts_from(row["counts"], paused),
                row["waited"],
                paused,
                row["paused_ms"],
                sum(worker.concurrency for worker in workers[name]),
                minutes[name][:120],
                obstacles=wait_reasons.obstacles_from(engine, row, workers[name]),
                paused_groups=row["paused_groups"],
                limits=LimitsView(*row["limits"]).status(),
                overdue=sum(worker.overdue for worker in workers[name]),
            )
        )
    return queues
