"""The overviews that the command line, the dashboard and maps read."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import chain, islice

from bunqueue_py.core.engine.explain import queue_obstacles
from bunqueue_py.core.engine.operation_values import Found
from bunqueue_py.core.engine.worker_registry import WorkerEntry
from bunqueue_py.core.memory.ops import wait_reasons
from bunqueue_py.core.memory.ops.limits import limits_view
from bunqueue_py.core.memory.ops.locking import check_open, read
from bunqueue_py.core.memory.ops.minute_counts import totals_of
from bunqueue_py.core.memory.ops.query import snapshots
from bunqueue_py.core.memory.persistence.look_up import load_oldest
from bunqueue_py.core.memory.persistence.tail_search import TailOutline
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.figures import QueueOverview, queue_overview
from bunqueue_py.core.model.job_record import links_of
from bunqueue_py.core.model.links import UNLINKED, status_of, walk_up
from bunqueue_py.core.model.minute_counts import last_hour
from bunqueue_py.core.model.search import flow_roots
from bunqueue_py.core.model.selection import Load


def overview(state: State) -> list[QueueOverview]:
    check_open(state)
    workers: dict[str, list[WorkerEntry]] = defaultdict(list)
    for entry in state.workers.entries():
        workers[entry.queue].append(entry)
    queues = state.queues.copy()
    return [_overview_of(state, queues[name], workers[name]) for name in sorted(queues)]


def _ready_since(queue: QueueState, now: int, wall: int) -> list[int]:
    """Returns timestamps whose minimum is the time since which the queue's oldest ready job has
    waited. There is one for each collection of ready or due jobs, on the engine's clock."""
    streams = queue.ready_streams(True) + queue.ready_streams(False)
    times_ms = [next(stream).entered_ms for stream in streams]
    for index, shift in ((queue.delayed, 0), (queue.by_wall_clock, now - wall)):
        due = index.next_ms() if index.members else None
        if due is not None and due + shift <= now:
            times_ms.append(due + shift)
    return times_ms


def _overview_of(state: State, queue: QueueState, workers: list[WorkerEntry]) -> QueueOverview:
    loads = wait_reasons.living(state, workers)
    load_oldest(state, queue)

    def look(now: int) -> Callable[[], QueueOverview]:
        wall = state.wall()
        facts = wait_reasons.queue_facts(state, queue, loads)
        hours = {} if queue.counters is None else queue.counters.recent_hours(totals_of(queue), now)
        times_ms = _ready_since(queue, now, wall)
        paused_groups = [] if queue.groups is None else list(queue.groups.paused)
        limits = None if queue.limits is None else limits_view(queue, now).status()
        counts = queue.counts(now, wall)
        paused_ms = queue.paused_ms
        # The rest is computed after the lock is released.
        return lambda: queue_overview(
            queue.name,
            counts,
            now - min(times_ms) if times_ms else None,
            facts.paused,
            paused_ms,
            sum(entry.status.concurrency for entry in workers),
            last_hour(hours, now),
            obstacles=queue_obstacles(facts, wait_reasons.held_groups(state, queue)),
            paused_groups=paused_groups,
            limits=limits,
            overdue=sum(load.overdue for load in loads),
        )

    return read(state, queue.shard, look)()


def chosen_queues(state: State, name: str | None) -> list[QueueState]:
    """The queue of that name if it exists; all queues for `None`."""
    if name is None:
        return list(state.queues.copy().values())
    queue = state.queues.get(name)
    return [] if queue is None else [queue]


def recent_flows(state: State, limit: int, look_at: int) -> Found:
    check_open(state)
    total = state.count_jobs()
    records, looked_at = _newest_jobs(state, look_at)
    roots = flow_roots(records)
    jobs = snapshots(state, roots[:limit], Load.SHORT_DATA)
    return jobs, len(roots), looked_at, max(total, looked_at)


def _newest_jobs(state: State, count: int) -> tuple[list[JobRecord], int]:
    """Looks at the newest `count` jobs. Returns those that are not in a tail, where no job is part
    of a flow, and the number of all."""
    if any(shard.last_tail_seq for shard in state.shards.shards):
        # Jobs from a tail enter the index when they are loaded, so only their ids give their age.
        outlines = [
            read(state, tail.queue.shard, partial(outline_of, state, tail.queue))
            for tail in state.tails.copy().values()
        ]
        loaded = state.index.copy()
        in_tails = (each.newest_ids(count) for each in outlines if each)
        # Each list is nearly in order, so sorting them takes linear time.
        newest = sorted(dict.fromkeys(chain(loaded, *in_tails)))[-count:]
        return [loaded[job_id] for job_id in newest if job_id in loaded], len(newest)
    while True:
        with suppress(RuntimeError):  # Another thread has added or deleted a job.
            records = list(islice(reversed(state.index.values()), count))
            return records, len(records)


def outline_of(state: State, queue: QueueState, _: int) -> TailOutline | None:
    return None if queue.tail is None else TailOutline(state, queue.tail)


def dependents_above(state: State, job_id: str) -> dict[str, list[str]]:
    def is_linked(dependent_id: str, other: str) -> bool:
        record = state.index.get(dependent_id)
        links = None if record is None else links_of(record)
        return links is not None and status_of(links.edges.get(other, UNLINKED)) != UNLINKED

    waiting_for = state.dependencies.waiting_for
    return walk_up(job_id, lambda other: (i for i in waiting_for(other) if is_linked(i, other)))
