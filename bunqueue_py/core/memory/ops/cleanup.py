"""The periodic clean-up. It deletes obsolete index entries, expired deduplication keys and rate
limits, empty queues, and the oldest completed jobs if too many are kept.

The functions hold one shard's lock at a time, and only briefly. They touch no unfinished job.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from heapq import heapify, heappop
from typing import NamedTuple

from bunqueue_py.core.memory.ops.locking import DEFER, transact
from bunqueue_py.core.memory.ops.minute_counts import keep_counters
from bunqueue_py.core.memory.persistence.marks import mark_queue
from bunqueue_py.core.memory.shard.deadlines import SWEEP_AT
from bunqueue_py.core.memory.shard.groups import Groups
from bunqueue_py.core.memory.shard.queue_state import QueueState, settings_body
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import REMOVED

ENTRIES_AT_ONCE = 512
"""Maximum number of deadlines or index entries that one step of the clean-up checks."""

KEYS_AT_ONCE = 256
QUEUES_AT_ONCE = 32


def clean_up_soon(state: State) -> None:
    """Schedules a clean-up for at most `cleanup_interval` from now. Does not start the scheduler
    thread, which is left to the caller."""
    state.cleanup_due.arm(state.now() + state.periods.cleanup_interval)


def request_cleanup(state: State) -> None:
    """Schedules a clean-up, and starts the scheduler thread if necessary. Called without a lock,
    for example after jobs were deleted."""
    clean_up_soon(state)
    if state.alarm.needs_start:
        state.alarm.start()


def request_cleanup_at(state: State, queue: QueueState, time_ms: int | None) -> None:
    """Schedules the queue's clean-up for the time at which a setting expires (`None`: never).
    Called without a lock."""
    if time_ms is not None and time_ms > state.now():
        state.expiries.plan(queue.name, time_ms)
        if state.alarm.needs_start:
            state.alarm.start()


def deadlines_need_sweep(shard: Shard, share: float) -> bool:
    """Whether the shard's deadline heap needs cleaning: more than the fraction `share` of its
    entries is obsolete, or an earlier cleaning is unfinished. Takes no lock, so this is an
    estimate."""
    deadlines = shard.deadlines
    if deadlines.old:
        return True
    return deadlines.stale > SWEEP_AT and deadlines.stale > share * len(deadlines)


def sweep_deadlines(state: State, shard: Shard, *, begin: bool) -> tuple[int, bool]:
    """Runs one step of a sweep, which deletes the obsolete entries from the shard's deadline heap.
    Checks up to 512 entries. Returns how many were deleted, and whether any are left to check.
    `begin` starts a new sweep unless one is under way."""

    def sweep(_: int) -> tuple[int, bool]:
        deadlines = shard.deadlines
        if begin and not deadlines.old:
            deadlines.begin_sweep()
        gone = deadlines.sweep_some(ENTRIES_AT_ONCE)
        return gone, bool(deadlines.old)

    return transact(state, shard, sweep, DEFER)


def has_stale_heads(shard: Shard) -> bool:
    """Whether the shard's heap of oldest completed jobs consists mostly of entries for deleted
    jobs, or is being rebuilt. Takes no lock."""
    return bool(shard.oldest_completed.old) or len(shard.oldest_completed) > SWEEP_AT + 2 * len(
        shard.queues
    )


def rebuild_oldest_step(state: State, shard: Shard, names: Sequence[str], *, begin: bool) -> None:
    """Runs one step of rebuilding the heap `shard.oldest_completed`: adds an entry for the oldest
    completed job of each named queue. `begin` is true for the first step, which starts a new
    heap."""

    def add_entries(_: int) -> None:
        if begin:
            shard.oldest_completed.begin_rebuild()
        for name in names:
            queue = shard.queues.get(name)
            if queue is not None:
                shard.oldest_completed.push(queue)

    transact(state, shard, add_entries, DEFER)


def end_oldest_rebuild(state: State, shard: Shard) -> int:
    """Ends the rebuild of `shard.oldest_completed`. Returns how many entries the old heap had."""
    before = transact(state, shard, lambda _: shard.oldest_completed.end_rebuild(), DEFER)
    # The entries are freed without the lock, because freeing a million of them takes time.
    gone = len(before)
    before.clear()
    return gone


class QueueCleanup(NamedTuple):
    """The result of cleaning up one queue.

    - `done`: how many expired entries were deleted.
    - `again`: whether more expired entries may be left.
    - `next_ms`: when the next entry expires, or `None` if none does.
    """

    done: int
    again: bool
    next_ms: int | None


def clean_up_queues(
    state: State, shard: Shard, names: Sequence[str]
) -> list[tuple[str, QueueCleanup]]:
    """Deletes the expired deduplication keys, limits and groups of the named queues, and returns a
    result for each queue. Handles at most 256 keys and 256 groups per queue."""

    def clean_up(now: int) -> list[tuple[str, QueueCleanup]]:
        queues = [shard.queues[name] for name in names if name in shard.queues]
        return [(queue.name, _clean_up_queue(queue, now)) for queue in queues]

    return transact(state, shard, clean_up, DEFER)


def _clean_up_queue(queue: QueueState, now: int) -> QueueCleanup:
    keys = queue.unique_keys.delete_expired(now, KEYS_AT_ONCE)
    done = keys
    times_ms = [queue.unique_keys.next_ms()]
    if queue.limits is not None:
        if queue.limits.is_idle(now):
            queue.limits = None
            mark_queue(queue)
            done += 1
        else:
            times_ms.append(queue.limits.ends_ms())
    passed = 0
    if queue.groups is not None:
        _sweep_groups(queue.groups)
        passed = _delete_ended_groups(queue.groups, now)
        times_ms.append(queue.groups.expiring[0][0] if queue.groups.expiring else None)
    ahead = min((m for m in times_ms if m is not None and m > now), default=None)
    return QueueCleanup(done + passed, keys >= KEYS_AT_ONCE or passed >= KEYS_AT_ONCE, ahead)


def _delete_ended_groups(groups: Groups, now: int) -> int:
    """Deletes groups without jobs that were kept only for a temporary limit, which has now expired.
    Returns how many entries of `groups.expiring` were checked."""
    passed = 0
    expiring = groups.expiring
    while expiring and expiring[0][0] <= now and passed < KEYS_AT_ONCE:
        groups.delete_if_empty(heappop(expiring)[2], now)
        passed += 1
    return passed


def _sweep_groups(groups: Groups) -> None:
    """Deletes stale entries from the heaps of `groups` if they far outnumber the groups."""
    most = SWEEP_AT + 2 * len(groups.by_name)
    if len(groups.timers) > most:
        groups.timers = [entry for entry in groups.timers if entry[2].timer_ms == entry[0]]
        heapify(groups.timers)
    if len(groups.expiring) > most:
        # Keep only the earliest entry of each group that still exists.
        first = {entry[2].name: entry for entry in sorted(groups.expiring, reverse=True)}
        groups.expiring = [e for e in first.values() if groups.by_name.get(e[2].name) is e[2]]
        heapify(groups.expiring)


def is_unused(queue: QueueState) -> bool:
    """Whether the queue has no jobs, keys, settings or waiting callers. Its shard's lock is
    held."""
    groups = queue.groups
    return not (
        not queue.is_idle
        or len(queue.completed)
        or len(queue.dead)
        or len(queue.cancelled)
        or queue.custom_ids
        or len(queue.unique_keys)
        or queue.waiters.line
        or queue.empty_waiters
        or (groups is not None and (groups.by_name or groups.defaults))
        or settings_body(queue) is not None
    )


def delete_unused_queue(
    state: State, shard: Shard, name: str, after: int
) -> tuple[bool, int | None]:
    """Deletes the queue if it has been unused for `after` ms. Returns whether it was deleted, and
    otherwise when to try again (`None`: not until `plan_queue_deletion` schedules a new attempt).

    Another thread may have looked the queue up and be waiting for its lock. That thread finds
    `queue.deleted` set, and creates the queue again if it has something to add.
    """

    def delete(now: int) -> tuple[bool, int | None]:
        queue = shard.queues.get(name)
        if queue is None or queue.admitted != queue.departed:
            return False, None
        if not is_unused(queue):
            # The queue still has a setting, a deduplication key or a waiting caller. Nothing
            # reports when those are gone, so count the queue as used until now, and check later.
            queue.empty_since_ms = now
            return False, now + after
        if queue.empty_since_ms + after > now:
            return False, queue.empty_since_ms + after
        if queue in shard.unsaved_counters or state.schedules.refer_to(name):
            return False, now + after
        # Keep the order of these three lines. Otherwise Ctrl-C could leave a queue in
        # `state.queues` with `deleted` set, or remove a queue from its shard without setting
        # `deleted`.
        state.queues.pop(name, None)
        queue.deleted = True
        del shard.queues[name]
        keep_counters(queue)
        # Stale index entries and the last pull refer back to the queue. Only the garbage collector
        # could free those cycles.
        queue.clear()
        queue.last_pull = None
        return True, None

    return transact(state, shard, delete, DEFER)


def delete_strays(state: State, records: Sequence[JobRecord]) -> int:
    """Deletes records of removed jobs that are still in the index; returns how many."""

    def delete(record: JobRecord, _: int) -> bool:
        is_stray = record.state == REMOVED and state.index.get(record.id) is record
        if is_stray:
            del state.index[record.id]
        return is_stray

    removed = [record for record in records if record.state == REMOVED]
    return sum(transact(state, r.queue.shard, partial(delete, r), DEFER) for r in removed)
