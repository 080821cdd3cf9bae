"""The reasons why jobs wait: the facts that `core/engine/explain.py` puts into words."""

from __future__ import annotations

from functools import partial
from heapq import heapify, heappop

from bunqueue_py.core.engine import explain
from bunqueue_py.core.engine.health import overdue_of
from bunqueue_py.core.engine.runs import HandlerScan, scan_interval_ms
from bunqueue_py.core.engine.worker_registry import RunningHandler, WorkerEntry
from bunqueue_py.core.job import Job, not_found_error
from bunqueue_py.core.memory.ops import sequences
from bunqueue_py.core.memory.ops.locking import read
from bunqueue_py.core.memory.ops.query import get_job
from bunqueue_py.core.memory.persistence.look_up import load_job
from bunqueue_py.core.memory.shard.groups import Group
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import ACTIVE, COMPLETED, PENDING
from bunqueue_py.core.model.limits import Limits
from bunqueue_py.errors import WaitTimeoutError
from bunqueue_py.types import JobState

GROUPS_AT_ONCE = 32


def why_waiting(state: State, job_id: str) -> str | None:
    record = state.index.get(job_id) or load_job(state, job_id)
    if record is None:
        if get_job(state, job_id) is not None:  # completed, and only in the file
            return None
        raise not_found_error(job_id)
    queue = record.queue
    workers = _workers_of(state, queue)

    def look(_: int) -> str | None:
        job_state, text = _describe(state, record)
        obstacles = partial(_job_obstacles, state, record, workers)
        return explain.why_waiting(record, job_state, text, obstacles)

    return read(state, queue.shard, look)


def head_before(state: State, job_id: str) -> Job | None:
    record = state.index.get(job_id)
    if record is None:
        return None

    def look(now: int) -> Job | None:
        head = sequences.head_before(record)
        if head is None:
            return None
        job_state = head.queue.state_of(head, now, state.wall())
        return state.snapshot(head, job_state).detach(with_data=False)

    return read(state, record.queue.shard, look)


def unfinished_job(state: State, job_id: str, *, blocking: bool) -> str:
    """Returns a text for the error of a wait that timed out: the job's state, and why the job has
    not finished. `blocking` says that the wait blocks its thread, and may itself be the cause."""
    record = state.index.get(job_id) or load_job(state, job_id)
    if record is None:
        return "it no longer exists"
    queue = record.queue
    workers = _workers_of(state, queue)
    caller = held_up_by_caller(state, queue, record, blocking=blocking)

    def look(_: int) -> str:
        parts = [_describe(state, record)[1]]
        if caller is not None:
            parts.append(caller)
        elif record.state == PENDING:
            parts += _job_obstacles(state, record, workers)
        return "; ".join(parts)

    return read(state, queue.shard, look)


def not_empty_error(state: State, queue: QueueState) -> WaitTimeoutError:
    workers = _workers_of(state, queue)
    caller = held_up_by_caller(state, queue, None, blocking=True)
    held = held_groups(state, queue)

    def look(now: int) -> WaitTimeoutError:
        left = queue.counts(now, state.wall())
        causes = [] if caller is None else [caller]
        due = None
        if caller is None and queue.pending:
            causes = explain.queue_obstacles(queue_facts(state, queue, workers), held)
            due = None if queue.ready_count else queue.next_due(now, state.wall())
        return explain.not_empty_error(queue.name, left, causes, None if due is None else due - now)

    return read(state, queue.shard, look)


def held_groups(state: State, queue: QueueState) -> list[explain.GroupFacts]:
    """Returns paused or limited groups whose ready jobs may not start. The list may be incomplete,
    because `explain.queue_obstacles` names only the first few."""
    groups = queue.groups
    if groups is None:
        return []
    paused, limited = read(
        state, queue.shard, lambda _: (groups.held & groups.paused, groups.held - groups.paused)
    )
    return _first_held(state, queue, list(paused)) + _first_held(state, queue, list(limited))


def _first_held(state: State, queue: QueueState, names: list[str]) -> list[explain.GroupFacts]:
    """Checks the groups in `names` in alphabetical order, and returns those whose jobs may not
    start. Stops once it has found more than `explain.GROUPS_NAMED`, the number that a message
    lists. Several batches may be needed, since `names` can include groups whose limit has ended
    since the last pull."""

    def facts_of(batch: list[str], now: int) -> list[explain.GroupFacts]:
        groups = () if queue.groups is None else map(queue.groups.by_name.get, batch)
        return [group_facts(queue, group, now) for group in groups if group is not None]

    heapify(names)
    held: list[explain.GroupFacts] = []
    while names and len(held) <= explain.GROUPS_NAMED:
        batch = [heappop(names) for _ in names[:GROUPS_AT_ONCE]]
        facts = read(state, queue.shard, partial(facts_of, batch))
        held += [group for group in facts if group.is_held]
    return held


def held_up_by_caller(
    state: State, queue: QueueState, record: JobRecord | None, *, blocking: bool
) -> str | None:
    """Returns a text that says how the waiting caller itself keeps the job from finishing, or
    `None` if the caller does not. If `record` is `None`, the caller waits for the whole queue."""
    caller = explain.Caller.here(state.manager, blocking=blocking)
    if not any(caller):
        return None
    callers_record = None if caller.job is None else state.index.get(caller.job._id)
    job_id, delivery = (None, None) if record is None else (record.id, record.delivery)
    owners = [] if delivery is None else [delivery.owner]
    runs = callers_record is not None and callers_record.state == ACTIVE
    entries = state.workers.of_queue(queue.name)
    may_block = any(caller.may_block(e.status.concurrency, e.status.loop) for e in entries)
    workers = living(state, entries) if may_block else []
    return caller.holds_up(queue.name, workers, job_id, owners, runs=runs)


def is_run_current(state: State, run: RunningHandler) -> bool:
    """Whether the handler's run is still the job's current run. Also true if the job has completed,
    or was deleted and has a tombstone (a record of its outcome), since the handler may then be
    returning normally."""
    record = state.index.get(run.job_id)
    if record is None:
        return state.tombstones.get(run.job_id) is not None
    delivery = record.delivery
    return record.state == COMPLETED or (delivery is not None and delivery.token == run.token)


def scan_handlers(state: State, entry: WorkerEntry) -> HandlerScan:
    now = state.now()
    overdue = overdue_of(entry, now, partial(is_run_current, state))
    replaced = sum(run.is_replaced for run in overdue)
    expires_ms = now + scan_interval_ms(max(entry.status.busy, entry.status.active))
    return HandlerScan(len(overdue), entry.busy_since_ms(), replaced, expires_ms)


def _load_of(state: State, entry: WorkerEntry) -> explain.WorkerLoad:
    now = state.now()
    status = entry.status
    scan = state.workers.scans.get(status)
    if scan is None or now >= scan.expires_ms:
        scan = state.workers.scans[status] = scan_handlers(state, entry)
    return explain.WorkerLoad(
        status.name,
        status.concurrency,
        # A worker in another process reports its busy handlers only with each heartbeat, so `busy`
        # may be too low. Its number of active jobs serves as a second estimate.
        max(status.busy, min(status.active, status.concurrency)),
        status.paused,
        status.opens_ms(now),
        status.loop,
        scan.overdue,
        scan.busy_since_ms,
        scan.replaced,
        status.waits_for_pool,
    )


def _workers_of(state: State, queue: QueueState) -> list[explain.WorkerLoad]:
    return living(state, state.workers.of_queue(queue.name))


def living(state: State, entries: list[WorkerEntry]) -> list[explain.WorkerLoad]:
    """The workers that have neither died nor been silent for too long."""
    now = state.now()
    return [
        _load_of(state, entry)
        for entry in entries
        if entry.status.alive and now - entry.seen_ms(now) < state.periods.worker_stale_after
    ]


def queue_facts(
    state: State, queue: QueueState, workers: list[explain.WorkerLoad]
) -> explain.QueueFacts:
    now = state.now()
    return explain.QueueFacts(
        queue.name,
        now,
        queue.paused,
        _limit(queue.limits, len(queue.active), now),
        workers,
        pulled=bool(queue.waiters.line),
        has_unstarted_worker=not workers and state.workers.waits_for_start(queue.name),
        passed_over_ms=queue.passed_over_ms(now),
    )


def group_facts(queue: QueueState, group: Group, now: int) -> explain.GroupFacts:
    default = None if queue.groups is None else queue.groups.default_concurrency
    limit = _limit(group.limits, group.active, now, default)
    return explain.GroupFacts(group.name, group.paused, limit)


def _limit(
    limits: Limits | None, active: int, now: int, default: int | None = None
) -> explain.Limit:
    limits = limits or Limits()
    return explain.Limit(limits.room(active, now, default) <= 0, limits.opens_ms(now))


def _job_obstacles(state: State, record: JobRecord, workers: list[explain.WorkerLoad]) -> list[str]:
    queue = record.queue
    if (head := sequences.head_before(record)) is not None:
        obstacles = _job_obstacles(state, head, workers) if head.state == PENDING else []
        return [explain.behind_head(head, [_describe(state, head)[1], *obstacles])]
    name = None if record.extras is None else record.extras.group
    group = None if name is None or queue.groups is None else queue.groups.by_name.get(name)
    of_group = None if group is None else group_facts(queue, group, state.now())
    job_state = queue.state_of(record, state.now(), state.wall())
    return explain.job_obstacles(job_state, queue_facts(state, queue, workers), of_group)


def _describe(state: State, record: JobRecord) -> tuple[JobState, str]:
    now = state.now()
    wall = state.wall()
    job_state = record.queue.state_of(record, now, wall)
    return job_state, explain.describe_job(record, job_state, now, wall, partial(_place_of, state))


def _place_of(state: State, job_id: str) -> tuple[JobState, str] | None:
    # the job may be in another shard, whose lock is not held: its state may be slightly out of date
    record = state.index.get(job_id)
    if record is None:
        return None
    return record.queue.state_of(record, state.now(), state.wall()), record.queue.name
