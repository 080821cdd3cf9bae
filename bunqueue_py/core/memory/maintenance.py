"""The periodic work of a manager's scheduler thread.

Each maintenance task is a function. One call, a *pass*, does a limited amount of work and returns
a `PassResult`: how much was done, and when the task is due next. Some tasks have a `next_...`
function, which returns the due time without doing the work.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice

from bunqueue_py.core.engine.maintenance_loop import PassResult, keep_running
from bunqueue_py.core.engine.runs import MAX_EXTENSIONS
from bunqueue_py.core.engine.worker_registry import WorkerEntry
from bunqueue_py.core.memory.ops import cleanup, run_reports, trimming, worker_presence
from bunqueue_py.core.memory.ops.dependencies import apply_effects
from bunqueue_py.core.memory.ops.dependency_timeout import fail_long_waits
from bunqueue_py.core.memory.ops.expiry import apply_due_deadlines
from bunqueue_py.core.memory.ops.locking import DEFER, hold, transact
from bunqueue_py.core.memory.ops.minute_counts import mark_counts
from bunqueue_py.core.memory.ops.schedule import check_clocks, fire_due, publish_staged
from bunqueue_py.core.memory.ops.stalls import extend_after_delay
from bunqueue_py.core.memory.persistence.eviction import file_keeps_completed
from bunqueue_py.core.memory.shard.deadlines import Entry
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.shard import OPEN, Shard
from bunqueue_py.core.memory.state import State

# -- deadlines: leases, stalls, timeouts, ttl, retention -------------------------------------------

MAX_BATCHES = 16
"""Maximum number of batches of deadlines that one `check_deadlines` call handles in each shard."""


class LatePasses:
    """Decides whether a late check of deadlines (a pass) moves the timeouts of active jobs, and
    the leases of pulled jobs, instead of acting on them. Used only by the scheduler thread.

    A late check shows that the process was frozen. Active jobs therefore get more time, for up to
    `MAX_EXTENSIONS` late checks in a row, so that a timeout also ends a job that freezes it.

    A punctual check resets the count of late checks only if `period_ms` has passed since the last
    late check. The check right after a late check is always punctual, and so proves nothing.
    """

    def __init__(self, period_ms: int) -> None:
        self._period_ms = period_ms
        self.in_a_row = 0
        self.last_ms = 0

    def should_extend_deadlines(self, late_ms: int, now: int) -> bool:
        """Returns whether a check of deadlines that runs `late_ms` late must give active jobs more
        time instead of acting on the deadlines. Also updates the count of late checks in a row."""
        if late_ms * 2 > self._period_ms:
            self.in_a_row += 1
            self.last_ms = now
            if self.in_a_row <= MAX_EXTENSIONS:
                return True
            self.in_a_row = 0
        elif now - self.last_ms >= self._period_ms:
            self.in_a_row = 0
        return False


def next_deadline(state: State) -> int | None:
    """The earliest deadline of all shards, or of the result of a deleted job."""

    def first_of(shard: Shard) -> Entry | None:
        return hold(shard, lambda: shard.deadlines.first())

    times_ms = [first[0] for first in map(first_of, state.shards.shards) if first]
    # Read this last, since a job that is deleted meanwhile passes its deadline on to its result.
    if (erasure_ms := state.results.next_erasure_ms()) is not None:
        times_ms.append(erasure_ms)
    return min(times_ms, default=None)


def check_deadlines(
    state: State,
    late_ms: int,
    late: LatePasses,
    let_others_run: Callable[[], None] = keep_running,
) -> PassResult:
    """Acts on the deadlines that have passed, at most 16 batches of 64 in each shard.

    `late_ms` is how long after its due time this check runs. After a long delay
    (`late.should_extend_deadlines` decides), this check only gives the active jobs more time. The
    next check follows at once and handles the rest, such as ttl and retention.
    """
    broken = any(shard.status != OPEN for shard in state.shards.shards)
    if not (late_ms or broken or late.in_a_row):
        due = next_deadline(state)
        if due is None or due > state.now():
            return PassResult(0, due)
    now = state.now()
    if late.should_extend_deadlines(late_ms, now):
        return PassResult(extend_after_delay(state, late_ms, let_others_run), state.now())
    return _apply_deadlines(state, let_others_run)


def _apply_deadlines(state: State, let_others_run: Callable[[], None]) -> PassResult:
    done = 0
    again = False
    state.results.erase_due(state.now())
    for shard in state.shards.shards:
        for _ in range(MAX_BATCHES):
            looked, more = apply_due_deadlines(state, shard)
            done += looked
            if not more:
                break
            let_others_run()
        else:
            again = True
    if again:
        return PassResult(done, state.now())
    return PassResult(done, next_deadline(state))


# -- schedulers ------------------------------------------------------------------------------------

MAX_FIRED = 256
"""Maximum number of schedulers that fire in one call of `run_schedulers`."""
PUBLISH_RETRY_MS = 1_000

_tuple = tuple.__new__


def next_firing(state: State) -> int | None:
    """Returns when the next scheduler fires, or `None` if none will. Returns the current time if a
    scheduler has created a job that still has to be enqueued once it is on disk."""
    now = state.now()
    if state.schedules.is_dormant:
        return None
    return now if state.schedules.staged else state.schedules.next_ms(now, state.wall())


def run_schedulers(
    state: State, late_ms: int, has_worker: Callable[[str], bool], *, threaded: bool
) -> PassResult:
    """Fires up to 256 schedulers that are due. Also enqueues the jobs that schedulers have created
    and that were held back until they reached the disk.

    If there is a writer thread (`threaded`), this function never waits for the disk. Otherwise the
    function writes the changes itself.
    """
    schedules = state.schedules
    if schedules.is_dormant or not (schedules.of_queue or schedules.staged):
        return PassResult(0, None)
    if late_ms or schedules.doubts_date or state.wall() - state.now() != schedules.offset_ms:
        check_clocks(state, late_ms)
    done = publish_staged(state) if schedules.staged else 0
    fired = fire_due(state, has_worker, MAX_FIRED)
    if schedules.staged:
        if not threaded:
            state.writer.step_and_maintain()
        done += publish_staged(state)
    now = state.now()
    due = now if fired == MAX_FIRED else schedules.next_ms(now, state.wall())
    if schedules.staged and not schedules.asked:
        # Scheduled jobs wait for a commit, and writes to the file are failing. Poll, because the
        # storage does not report when it works again.
        due = now + PUBLISH_RETRY_MS if due is None else min(due, now + PUBLISH_RETRY_MS)
    return _tuple(PassResult, (done + fired, due, schedules.late_ms))


# -- dependencies ----------------------------------------------------------------------------------


def next_effects_ms(state: State) -> int | None:
    """Returns when `apply_pending_effects` should run next, or `None` if it has nothing to do. That
    task updates the dependents of a finished job if the thread that should do so was
    interrupted."""
    if not state.dependencies.pending:
        return None
    now = state.now()
    stuck_ms = now + max(1, state.periods.dependency_fallback - state.dependencies.stuck_for(now))
    overdue_ms = state.dependencies.overdue_ms
    return overdue_ms if now < overdue_ms else stuck_ms


def apply_pending_effects(state: State) -> PassResult:
    """Updates the dependents of jobs that have ended, unless another thread is doing so.

    Normally the thread that ends a job also updates the job's dependents, but an exception such as
    Ctrl-C may interrupt that thread. This function takes over from a thread that has made no
    progress for `dependency_fallback` ms.
    """
    if not state.dependencies.pending:
        return PassResult(0, None)
    if state.now() < state.dependencies.overdue_ms:
        # For now, leave the update of the dependents to the call that ended the job. If this thread
        # took over, that call could return before the update is done.
        return PassResult(0, next_effects_ms(state))
    fallback = state.periods.dependency_fallback
    stuck = state.dependencies.stuck_for(state.now()) >= fallback
    done = apply_effects(state, force=stuck)
    left = bool(state.dependencies.pending)
    return PassResult(done, state.now() + fallback if left else None)


# -- workers ---------------------------------------------------------------------------------------

CONFIRM_MS = 1_000
"""How much longer a worker with an overdue heartbeat may stay silent before it is reported as
stale. If the whole process was frozen, its workers need this time to recover."""
STALE_RECHECK_MS = 5_000
"""The interval between checks of whether a stale (unresponsive) worker responds again."""


def watch_workers(state: State) -> None:
    """Schedules `check_workers` for the time at which a worker could be stale."""
    state.workers_due.arm(state.now() + state.periods.worker_stale_after)


def worker_died(state: State, entry: WorkerEntry) -> None:
    """Records when a worker's threads ended without `close`, and schedules `check_workers`, which
    later reports the worker as stale and removes it."""
    entry.lost_ms = state.now()
    watch_workers(state)
    if state.alarm.needs_start:
        state.alarm.start()


def check_workers(state: State) -> PassResult:
    """Checks every worker that holds jobs or was found dead.

    A worker that has given no sign of life for `worker_stale_after`, nor in the second after that
    was noticed, is reported as stale. After `worker_removed_after` it is removed from the list of
    workers. Its runs end with their leases; see `outlasts_lease`.
    """
    done = 0
    times_ms = []
    for entry in state.workers.entries():
        changed, due = _check_worker(state, entry)
        done += changed
        if due is not None:
            times_ms.append(due)
    return PassResult(done, min(times_ms, default=None))


def _check_worker(state: State, entry: WorkerEntry) -> tuple[int, int | None]:
    now = state.now()
    periods = state.periods
    if entry.status.alive:
        # An earlier check may have considered the worker dead because its threads had not started
        # yet.
        entry.lost_ms = None
    elif entry.lost_ms is None:
        entry.lost_ms = now
    if entry.lost_ms is None and not entry.status.active:
        return worker_presence.note_worker_alive(state, entry, now), None
    silent = now - entry.seen_ms(now)
    if silent < periods.worker_stale_after:
        back = worker_presence.note_worker_alive(state, entry, now)
        return back, now + max(1, periods.worker_stale_after - silent)
    if entry.suspected_ms is None:
        entry.suspected_ms = now
        return 0, now + CONFIRM_MS
    if entry.stale_ms is None:
        if now - entry.suspected_ms < CONFIRM_MS:
            return 0, entry.suspected_ms + CONFIRM_MS
        worker_presence.worker_silent(state, entry, now)
    assert entry.stale_ms is not None
    # Remove the worker no sooner than `grace` after its silence was first noticed. After a long
    # freeze of the process, all workers look silent, and would otherwise be removed at once.
    is_dead = entry.lost_ms is not None
    removed_after = periods.dead_worker_removed_after if is_dead else periods.worker_removed_after
    grace = removed_after - periods.worker_stale_after
    left = max(removed_after - silent, entry.suspected_ms + grace - now)
    if left > 0:
        return 0, now + min(left, STALE_RECHECK_MS)
    worker_presence.worker_left(state, entry, "silent")
    if is_dead:
        run_reports.release_lost(state, entry)
    return 1, None


# -- counts per minute -----------------------------------------------------------------------------

COUNTED_QUEUES = 16
"""Maximum number of queues that `store_counts` handles before it releases the shard's lock."""


def store_counts(state: State) -> PassResult:
    """Marks each queue's changed per-minute job counts to be written to the file. Counts that
    changed in the current second are left for a later call, whose due time is in the result."""
    done = 0
    times_ms: list[int] = []
    for shard in state.shards.shards:
        queues = iter(shard.unsaved_counters.copy())
        while batch := list(islice(queues, COUNTED_QUEUES)):
            store = partial(_store_some_counts, state, shard, batch, times_ms)
            done += transact(state, shard, store, DEFER)
    return PassResult(done, min(times_ms, default=None))


def _store_some_counts(
    state: State, shard: Shard, queues: list[QueueState], times_ms: list[int], now: int
) -> int:
    done = 0
    for queue in queues:
        due = mark_counts(state, queue, now)
        if due is None:
            shard.unsaved_counters.pop(queue, None)
            done += 1
        else:
            times_ms.append(due)
    return done


# -- clean-up --------------------------------------------------------------------------------------

COMPLETIONS = 256
"""After this many completions in a shard, a clean-up is scheduled to delete the index entries that
finished jobs have left behind."""

MAX_STEPS = 64
"""Maximum number of clean-up steps in one call. If work is left, the scheduler thread calls again
at once."""


class Cleanup:
    """Deletes obsolete index entries, expired settings and empty queues, in small steps. Used only
    by the scheduler thread. There are two kinds of clean-up, and each runs only when scheduled:

    - `tick` goes through all queues. It is scheduled on demand, as after a removal or by
      `consider`, and periodically if `dependency_timeout` is set.
    - `visit_due_queues` visits only the queues that are due in `state.expiries`, for example
      because a rate limit has expired or the queue has been empty for long enough.
    """

    def __init__(self, state: State, let_others_run: Callable[[], None] = keep_running) -> None:
        self._state = state
        self._let_others_run = let_others_run
        self._share = state.config.stale_share
        self._round: Iterator[int] | None = None
        self._completions = [0] * len(state.shards.shards)
        self._stray = 0

    def consider(self) -> None:
        """Schedules a clean-up if a shard may need one. O(shards), without a lock."""
        state = self._state
        for shard in state.shards.shards:
            fresh = shard.completions - self._completions[shard.index]
            if fresh >= COMPLETIONS or cleanup.deadlines_need_sweep(shard, self._share):
                cleanup.clean_up_soon(state)
                return

    def tick(self) -> PassResult:
        """Runs up to 64 steps of the clean-up of all queues, continuing where the last call
        stopped. Each step holds a lock only briefly."""
        if self._round is None:
            self._round = self._steps()
        try:
            done = []
            for deleted in islice(self._round, MAX_STEPS):
                done.append(deleted)
                self._let_others_run()
        except BaseException:
            # The exception may have ended the generator, so the next call starts a new clean-up.
            self._round = None
            raise
        if len(done) == MAX_STEPS:
            return PassResult(sum(done), self._state.now())
        self._round = None
        return PassResult(sum(done), None)

    def visit_due_queues(self) -> PassResult:
        """Cleans up at most 64 queues that are due in `state.expiries`."""
        state = self._state
        now = state.now()
        total = 0
        for name in islice(iter(lambda: state.expiries.take(now), None), MAX_STEPS):
            shard = state.shards.of(name)
            done, unfinished = self._tidy_batch(shard, [name])
            if unfinished:
                state.expiries.plan(name, now)
            shard.call_after()
            total += done + self._delete_if_empty(shard, name)
            self._let_others_run()
        next_ms = state.expiries.next_ms()
        return PassResult(total, None if next_ms is None else max(next_ms, state.now()))

    def _steps(self) -> Iterator[int]:
        """Cleans up all shards, step by step. Yields how much each step deleted."""
        state = self._state
        for shard in state.shards.shards:
            self._completions[shard.index] = shard.completions
            yield from self._sweep_deadlines(shard)
            yield from self._tidy_heads(shard)
            yield from self._tidy_queues(shard)
            shard.call_after()
        trimming.trim_completed(state, self._let_others_run)
        yield from self._drop_strays()
        for shard in state.shards.shards:
            for name in list(shard.queues):
                yield self._delete_if_empty(shard, name)
        yield from fail_long_waits(state)

    def _sweep_deadlines(self, shard: Shard) -> Iterator[int]:
        if not cleanup.deadlines_need_sweep(shard, self._share):
            return
        gone, left = cleanup.sweep_deadlines(self._state, shard, begin=True)
        yield gone
        while left:
            gone, left = cleanup.sweep_deadlines(self._state, shard, begin=False)
            yield gone

    def _tidy_heads(self, shard: Shard) -> Iterator[int]:
        if not cleanup.has_stale_heads(shard):
            return
        names = iter(list(shard.queues))
        begin = True
        while batch := list(islice(names, cleanup.KEYS_AT_ONCE)):
            cleanup.rebuild_oldest_step(self._state, shard, batch, begin=begin)
            begin = False
            yield 0
        yield cleanup.end_oldest_rebuild(self._state, shard)

    def _tidy_queues(self, shard: Shard) -> Iterator[int]:
        names = iter(list(shard.queues))
        while batch := list(islice(names, cleanup.QUEUES_AT_ONCE)):
            while batch:
                done, batch = self._tidy_batch(shard, batch)
                yield done

    def _tidy_batch(self, shard: Shard, names: list[str]) -> tuple[int, list[str]]:
        """Deletes the expired deduplication keys, limits and groups of the named queues. Returns
        how many were deleted, and the names of the queues that may have more to delete."""
        results = cleanup.clean_up_queues(self._state, shard, names)
        for name, tidied in results:
            self._state.expiries.plan(name, tidied.next_ms)
        unfinished = [name for name, tidied in results if tidied.again]
        return sum(tidied.done for _, tidied in results), unfinished

    def _drop_strays(self) -> Iterator[int]:
        """Deletes the entries of removed jobs from `state.index`, and yields each batch's count.

        Only an interrupted operation leaves such an entry behind. So the index is searched only if
        its size exceeds the queues' job counts by the same number in two clean-ups in a row.
        """
        state = self._state
        queues = list(state.queues.values())
        stray = state.count_jobs() - sum(q.admitted - q.departed for q in queues)
        before, self._stray = self._stray, stray
        if stray <= 0:
            return
        if stray != before:
            cleanup.clean_up_soon(state)
            return
        records = iter(list(state.index.values()))
        while batch := list(islice(records, cleanup.ENTRIES_AT_ONCE)):
            yield cleanup.delete_strays(state, batch)

    def _delete_if_empty(self, shard: Shard, name: str) -> bool:
        """Deletes the queue if it has been empty and without settings for `empty_queue_after`."""
        state = self._state
        after = state.periods.empty_queue_after
        # If the file keeps completed jobs, it may hold jobs of a queue that looks empty in memory.
        if after is None or file_keeps_completed(state) or state.workers.of_queue(name):
            return False
        is_gone, next_ms = cleanup.delete_unused_queue(state, shard, name, after)
        state.expiries.plan(name, next_ms)
        return is_gone
