"""The periodic clean-up, and the stored settings that say what it keeps."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from heapq import heapify, heappop
from typing import NamedTuple

from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.context import KEEP_ALL, NamedRetention
from bunqueue_py.core.memory.ops.finish import delete_oldest_completed, pin_tombstone
from bunqueue_py.core.memory.ops.locking import DEFER, transact, wait_for_writer
from bunqueue_py.core.memory.ops.look_up import (
    NoRow,
    archived_steps,
    newest_mark,
    pin_result,
    read_archived_job,
)
from bunqueue_py.core.memory.ops.marks import (
    file_keeps_completed,
    is_written,
    keep_counters,
    mark_queue,
    mark_steps_deleted,
)
from bunqueue_py.core.memory.results import Tombstone
from bunqueue_py.core.memory.shard.deadlines import SWEEP_AT
from bunqueue_py.core.memory.shard.groups import Groups
from bunqueue_py.core.memory.shard.queue_state import QueueState, finished_size, settings_body
from bunqueue_py.core.memory.shard.ready_queue import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import REMOVED
from bunqueue_py.core.model.rows import INLINE_BYTES, RESULT_SIZE
from bunqueue_py.core.model.steps import JobSteps
from bunqueue_py.core.storage import Recovered
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import ValidationError

# -- cleanup ---------------------------------------------------------------------------------------
# The periodic clean-up. It deletes obsolete index entries, expired deduplication keys and rate
# limits, empty queues, and the oldest completed jobs if too many are kept.
#
# The functions hold one shard's lock at a time, and only briefly. They touch no unfinished job.


ENTRIES_AT_ONCE = 512
"""Maximum number of deadlines or index entries that one step of the clean-up checks."""

KEYS_AT_ONCE = 256
QUEUES_AT_ONCE = 32
_TRIM_BATCH = 256
_PURGE_BATCH = 1000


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
        # Stale index entries refer back to the queue. Without `clear`, only the garbage collector
        # could free this cycle.
        queue.clear()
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


# -- completed jobs beyond the limits --------------------------------------------------------------


def trim_completed(state: State, let_others_run: Callable[[], None] | None = None) -> None:
    """Deletes the oldest completed jobs if they exceed `keep_completed` or `max_completed_bytes`,
    and a few more to leave room. Each deleted job leaves a tombstone, which records its outcome.
    With a database file and `keep_completed=None`, the jobs stay in the file, except for those that
    set `remove_on_complete`.
    Called without a lock. Calls `let_others_run` between batches.

    Several threads may run this function at once, so each checks the limits before each batch.
    """
    if _excess(state, 0) == (0, 0):
        return
    keep = state.retention.keep_completed
    room = 0 if keep is None else min(keep // 50, 1000)
    while True:
        jobs, size = _excess(state, room)
        times_ms = [(shard.oldest_completed.next_ms(), shard) for shard in state.shards.shards]
        oldest = sorted((ms, shard.index) for ms, shard in times_ms if ms is not None)
        if not (jobs or size) or not oldest:
            return
        until = oldest[1][0] if len(oldest) > 1 else None
        shard = state.shards.shards[oldest[0][1]]
        trim = partial(_trim_queue, state, shard, until, jobs, size)
        if not transact(state, shard, trim, DEFER):
            # The oldest job must stay in memory until it is in the file. A clean-up tries again.
            clean_up_soon(state)
            return
        if let_others_run is not None:
            let_others_run()


def _excess(state: State, room: int) -> tuple[int, int]:
    """Returns how many completed jobs exceed `keep_completed`, and how many bytes exceed
    `max_completed_bytes`.

    A nonzero `room` adds a margin, so that the next completion does not exceed the limits again:
    `room` more jobs, and 2 % of the byte limit if that limit is exceeded.
    """
    keep = state.retention.keep_completed
    most_bytes = state.retention.max_completed_bytes
    finished = 0
    size = -most_bytes
    for shard in state.shards.shards:
        finished += shard.finished
        size += shard.finished_bytes
    jobs = 0 if keep is None else finished - keep + room
    if room and size > 0:
        size += most_bytes // 50
    return max(0, jobs), max(0, size)


def _trim_queue(
    state: State, shard: Shard, until: int | None, jobs: int, size: int, _: int
) -> bool:
    """Deletes up to 256 completed jobs, oldest first, from the queue that has the shard's oldest
    completed job. Stops at a job that finished after `until`, or after the oldest job of another
    queue. `jobs` and `size` say how many jobs and bytes need to be deleted. Returns `False` if no
    job may be deleted now."""
    queue = shard.oldest_completed.pop()
    if queue is None:
        return True
    other = shard.oldest_completed.next_ms()
    bound = min((ms for ms in (until, other) if ms is not None), default=None)
    gone = _count_excess(state, queue, bound, jobs, size)
    delete_oldest_completed(state, queue, gone)
    shard.oldest_completed.push(queue)
    return gone > 0


def _count_excess(
    state: State, queue: QueueState, until: int | None, excess: int, excess_bytes: int
) -> int:
    gone = 0
    if state.is_stored and state.retention.keep_completed is None:
        unwritten = state.writer.unwritten()
    else:
        unwritten = None
    if until is None and unwritten is None and excess_bytes <= 0:
        return min(excess, len(queue.completed), _TRIM_BATCH)
    for record in queue.completed.first(_TRIM_BATCH):
        if gone >= excess and excess_bytes <= 0:
            break
        if gone and until is not None and record.entered_ms > until:
            break
        if unwritten is not None and not is_written(queue, record, unwritten):
            break
        excess_bytes -= finished_size(record)
        gone += 1
    return gone


def purge_from_file(state: State, queue: QueueState, until_ms: int, limit: int) -> list[str]:
    """Deletes completed jobs of the queue that are only in the file and ended at `until_ms` or
    before: the oldest first, up to `limit`. Returns their ids. Works in batches and reads the disk
    without the lock."""
    gone: list[str] = []
    at = (-1, -1)
    if not file_keeps_completed(state):
        return gone
    until_ms += state.system_lead_ms()
    while len(gone) < limit:
        with state.recalling:
            rows = state.reader.completed_ids(queue.name, until_ms, at, _PURGE_BATCH)
            if not rows:
                return gone
            at = rows[-1][:2]
            gone += _purge_batch(state, queue, rows, limit - len(gone))
        wait_for_writer(state)
    return gone


def _purge_batch(
    state: State, queue: QueueState, rows: list[tuple[int, int, str]], limit: int
) -> list[str]:
    """Deletes up to `limit` of the jobs in `rows` that are only in the file, and returns their ids.
    The caller holds `state.recalling`, so no other thread loads or deletes these jobs."""
    archived = [
        (job_id, ended_ms - state.system_lead_ms())
        for ended_ms, _, job_id in rows
        if job_id not in state.index and _is_on_file(state, job_id)
    ]
    ended = dict(archived[:limit])
    steps = {job_id: archived_steps(state, job_id) for job_id in ended}
    without_result = set()
    for job_id in ended:
        if job_id in state.dependencies.dependents:
            pin_result(state, job_id)
            row = read_archived_job(state, job_id)
            if row is not None and row[RESULT_SIZE] < 0:
                without_result.add(job_id)

    def delete(_: int) -> None:
        for job_id, ended_ms in ended.items():
            # The loop above may not have kept the job's result: the result is damaged, or a
            # dependent was added later. The dependent must then get an error rather than `None`. So
            # if in doubt, the tombstone says that the job had a result.
            tombstone = Tombstone(queue.name, ended_ms, job_id not in without_result, None)
            _delete_from_file(state, queue, job_id, tombstone, steps[job_id])

    transact(state, queue.shard, delete, DEFER)
    for job_id in ended:
        state.results.erase(job_id)
    return list(ended)


def _delete_from_file(
    state: State, queue: QueueState, job_id: str, tombstone: Tombstone, steps: JobSteps | None
) -> None:
    if job_id in state.dependencies.dependents:
        # The job's dependents may still ask how it ended.
        pin_tombstone(state, queue.shard, job_id, tombstone)
    assert queue.shard.dirty is not None
    # Long data and long results have rows of their own. This job's sizes are unknown, so pass sizes
    # that count as long, which deletes those rows too.
    queue.shard.dirty.delete(job_id, INLINE_BYTES + 1, INLINE_BYTES + 1)
    if steps is not None:
        mark_steps_deleted(queue, job_id, steps.rows)


def _is_on_file(state: State, job_id: str) -> bool:
    """Whether a job that was read from the file still exists, which means that no deletion of the
    job is waiting to be written."""
    marked = newest_mark(state, job_id)
    if marked is not NoRow.UNMARKED:
        return marked is not NoRow.DELETED
    for part in state.writer.unwritten():
        if job_id in part.jobs:
            return part.jobs[job_id] is not None
    return True


# -- retention -------------------------------------------------------------------------------------
# Reads and changes the retention settings that the database file stores.


RETENTION_KIND = "retention"
"""The kind of the metadata rows that have the settings. A row's key is the name of a setting, and
its body is a list with the value, because the body `None` would delete the row."""

_log = get_logger("bunqueue_py.storage")


def stored_retention(recovered: Recovered) -> NamedRetention:
    """Returns the file's settings. A damaged setting gets the value that deletes least."""
    stored: NamedRetention = {}
    for kind, name, body in recovered.metadata:
        if kind != RETENTION_KIND:
            continue
        try:
            (value,) = body
            stored |= ManagerConfig(**{name: value})._named_retention()
        except (TypeError, ValueError, ValidationError):
            _log.warning("the stored setting %r is damaged: pass it in a ManagerConfig", name)
            if name in KEEP_ALL:
                stored[name] = KEEP_ALL[name]
    return stored


def open_retention(state: State, recovered: Recovered) -> None:
    """Stores the settings that this process names, and applies all stored settings. Called before
    the jobs are loaded."""
    session = state.writer.session
    stored = stored_retention(recovered)
    named = state.retention.named
    if session.is_for_command and not stored:
        # An earlier release may have written the file, under limits that it did not store.
        state.retention.fallback = KEEP_ALL
    state.follow_retention(stored | named)
    rows = [(RETENTION_KIND, name, [value]) for name, value in named.items()]
    session.prepare_loading(state.options.default, rows)


def change_retention(state: State, named: NamedRetention) -> NamedRetention:
    """Stores and applies the settings that a connected process names. Returns all settings."""
    shard = state.shards.shards[0]

    def change(_: int) -> None:
        if shard.dirty is not None:
            for name, value in named.items():
                shard.dirty.mark_metadata(RETENTION_KIND, name, [value])
        state.follow_retention(state.retention.named | named)

    transact(state, shard, change)
    trim_completed(state)
    return state.retention.named
