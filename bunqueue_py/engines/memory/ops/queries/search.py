"""Operations for the command line and the dashboard: an overview of all queues, searches, recent
flows. They hold a lock only to collect records, and examine the records afterwards."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from itertools import islice, product

from bunqueue_py.engines.memory.ops.control.queue_changes import limits_view
from bunqueue_py.engines.memory.ops.counters import totals_of
from bunqueue_py.engines.memory.ops.locking import check_open, check_usable
from bunqueue_py.engines.memory.ops.persistence.payloads import matching
from bunqueue_py.engines.memory.ops.queries import wait_reasons
from bunqueue_py.engines.memory.ops.queries.query import snapshot_now
from bunqueue_py.engines.memory.shard.copies import copy_newest
from bunqueue_py.engines.memory.shard.queue_state import QueueState
from bunqueue_py.engines.memory.shard.ready_queue import merged
from bunqueue_py.engines.memory.shard.records import JobRecord
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.rules.explain import queue_obstacles
from bunqueue_py.engines.runtime.worker_registry import WorkerEntry
from bunqueue_py.engines.values import Found
from bunqueue_py.job import Job
from bunqueue_py.model.figures import QueueOverview, queue_overview
from bunqueue_py.model.job_record import links_of
from bunqueue_py.model.links import UNLINKED, status_of, walk_up
from bunqueue_py.model.minute_counts import last_hour
from bunqueue_py.model.rows import INLINE_BYTES
from bunqueue_py.model.search import ALL_JOBS, JobFilter, flow_roots
from bunqueue_py.types import JobState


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
    with queue.lock:
        check_usable(state, queue.shard)
        now = state.now()
        wall = state.wall()
        counts = queue.counts(now, wall)
        facts = wait_reasons.queue_facts(state, queue, loads)
        paused_ms = queue.paused_ms
        limits = None if queue.limits is None else limits_view(queue, now).status()
        hours = {} if queue.counters is None else queue.counters.recent_hours(totals_of(queue), now)
        paused_groups = [] if queue.groups is None else list(queue.groups.paused)
        times_ms = _ready_since(queue, now, wall)
    return queue_overview(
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


def chosen_queues(state: State, name: str | None) -> list[QueueState]:
    """The queue of that name if it exists; all queues for `None`."""
    if name is None:
        return list(state.queues.copy().values())
    queue = state.queues.get(name)
    return [] if queue is None else [queue]


def find_jobs(
    state: State,
    queue_name: str | None,
    states: Sequence[JobState],
    wanted: JobFilter,
    offset: int,
    limit: int,
    look_at: int,
) -> Found:
    check_open(state)
    needed = min(look_at, offset + limit) if wanted == ALL_JOBS else look_at
    total = 0
    streams = []
    for queue, each in product(chosen_queues(state, queue_name), states):
        with queue.lock:
            check_usable(state, queue.shard)
            now = state.now()
            wall = state.wall()
            if count := queue.count_listed(each, now, wall):
                total += count
                streams += copy_newest(queue, each, now, wall, needed)
    records = islice(merged(streams, newest_first=True), needed)
    looked_at = min(total, look_at)
    # A job that changed its state meanwhile may be in two streams, so remove duplicates.
    matches = list(dict.fromkeys(matching(state, records, wanted)))
    jobs = [j for j in snapshots(state, matches[offset : offset + limit]) if j._state in states]
    return jobs, looked_at if wanted == ALL_JOBS else len(matches), looked_at, total


def recent_flows(state: State, limit: int, look_at: int) -> Found:
    check_open(state)
    while True:
        try:
            total = len(state.index)
            records = list(islice(reversed(state.index.values()), look_at))
            break
        except RuntimeError:  # another thread has added or deleted a job
            continue
    roots = flow_roots(records)
    return snapshots(state, roots[:limit]), len(roots), len(records), max(total, len(records))


def dependents_above(state: State, job_id: str) -> dict[str, list[str]]:
    def is_linked(dependent_id: str, other: str) -> bool:
        record = state.index.get(dependent_id)
        links = None if record is None else links_of(record)
        return links is not None and status_of(links.edges.get(other, UNLINKED)) != UNLINKED

    waiting_for = state.dependencies.waiting_for
    return walk_up(job_id, lambda other: (i for i in waiting_for(other) if is_linked(i, other)))


def snapshots(state: State, records: Iterable[JobRecord]) -> list[Job]:
    """Snapshots of the jobs that still exist. Long data is left out."""
    jobs = []
    for record in records:
        queue = record.queue
        with queue.lock:
            check_usable(state, queue.shard)
            if state.index.get(record.id) is record:
                job = snapshot_now(state, queue, record)
                jobs.append(job.detach(with_data=len(record.data) <= INLINE_BYTES))
    return jobs
