"""Acts on deadlines that have passed, on stopped heartbeats, and on processes that have died."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Sequence
from functools import partial
from itertools import islice

from bunqueue_py.core.engine.loop import NEVER, PassResult
from bunqueue_py.core.engine.runs import FROZEN_AFTER_MS, MIN_LEFT_MS
from bunqueue_py.core.memory.ops.by_id import apply_dead_letter_deadline
from bunqueue_py.core.memory.ops.finish import delete_record, fail_permanently
from bunqueue_py.core.memory.ops.locking import DEFER, NO_WAIT, hold, transact, transact_queue
from bunqueue_py.core.memory.ops.marks import emit, mark, mark_queue
from bunqueue_py.core.memory.ops.outcomes import (
    end_overruns_of,
    fail_run,
    requeue_run,
    wait_before_retry,
)
from bunqueue_py.core.memory.ops.rebuild import is_expired, ttl_due
from bunqueue_py.core.memory.shard.deadlines import (
    LEASE,
    RETENTION,
    STALL,
    TIMEOUT,
    TTL,
    Entry,
    stall_deadline,
    watch_for_stall,
)
from bunqueue_py.core.memory.shard.finished import retained_from_ms
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import Delivery, JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model import job_record
from bunqueue_py.core.model.failure import Failure, bounded, timeout_failure
from bunqueue_py.core.model.job_record import ACTIVE, COMPLETED, UNSUCCESSFUL, Silence
from bunqueue_py.core.model.run import Holder
from bunqueue_py.core.model.search import StallSettings
from bunqueue_py.types import FailureReason

# -- stall detection -------------------------------------------------------------------------------
# Stall detection: fails the runs whose heartbeats have stopped. A worker's run outlasts its lease
# for as long as the worker may only be frozen. Other deadlines move if the engine itself was
# frozen.


RUNS_AT_ONCE = 64

STALL_CHECK_MS = 5_000
"""The longest time between two checks of a run whose worker is silent."""


def fail_lost_run(
    state: State, delivery: Delivery, failure: Failure, wait_ms: int, now: int
) -> None:
    """Fails a run whose worker is considered lost, as when its lease has expired or its heartbeats
    have stopped. This counts as an attempt and as a stall. If the handler had not begun, the job is
    only requeued. The caller holds the shard's lock, and has checked that `delivery` is the job's
    current run."""
    record = delivery.record
    if not delivery.begun:
        requeue_run(state, record.queue, record, now, 0, started=False, lost=True)
        return
    if state.events.any:
        emit(state, record.queue, "stalled", record.id, now, {"error": failure.error})
    fail_run(state, record.queue, record, failure, wait_ms, now, lost=True)


def has_time_left(shard: Shard, delivery: Delivery, now: int) -> bool:
    """Checks the heartbeats of a run that has no lease. Returns `False` if the run is lost. When
    its last heartbeat is too old, the run first gets one more period to send another. If the run
    has time left, its next check is scheduled. The shard's lock is held."""
    settings: StallSettings = delivery.record.queue.stalls
    if not settings.enabled or delivery.expires_ms is not None:
        return True
    due = stall_deadline(delivery, settings)
    if due <= now:
        if delivery.suspected_ms is not None:
            return False
        delivery.suspected_ms = now
        due = stall_deadline(delivery, settings)
    delivery.deadline_ms = due
    shard.deadlines.push(due, STALL, delivery)
    return True


def outlasts_lease(
    state: State, delivery: Delivery, due_ms: int, now: int, held_by: Callable[[Holder], set[str]]
) -> bool:
    """Whether a run whose lease has run out continues, because its worker may only be frozen. If
    so, schedules the next check. The shard's lock is held.

    The run continues until its worker has been silent for `worker_removed_after`, or for its lease
    if that is longer. If this check, which was due at `due_ms`, comes late, the engine was frozen
    too, and the time since the last check does not count.
    """
    holder, lease_ms, expires_ms = delivery.owner, delivery.lease_ms, delivery.expires_ms
    if not isinstance(holder, Holder) or lease_ms is None or expires_ms is None:
        return False
    silence = getattr(delivery, "silence", None)
    if silence is None or silence.expires_ms != expires_ms:
        silence = Silence(expires_ms, expires_ms - lease_ms, 0)
    counted_ms = silence.counted_ms
    if now - due_ms <= FROZEN_AFTER_MS:
        # Ask a worker of this process whether it has the job. Others say so in their heartbeats.
        if holder.number is None and delivery.token not in held_by(holder):
            return False
        counted_ms += now - silence.checked_ms
    delivery.silence = Silence(expires_ms, now, counted_ms)
    patience_ms = state.periods.worker_removed_after
    if delivery.timeout_ms is None:  # A frozen worker cannot report the start of a prefetched job.
        patience_ms = min(patience_ms, delivery.record.options.timeout_ms or patience_ms)
    left_ms = max(patience_ms, lease_ms) - counted_ms
    if left_ms <= 0:
        return False
    delivery.deadline_ms = now + min(left_ms, STALL_CHECK_MS)
    delivery.record.queue.shard.deadlines.push(delivery.deadline_ms, LEASE, delivery)
    return True


def configure_stalls(state: State, queue_name: str, settings: StallSettings) -> None:
    """Changes the queue's stall settings, and applies them to its runs. O(active jobs)."""

    def configure(queue: QueueState, now: int) -> None:
        queue.stalls = settings
        mark_queue(queue)
        for record in queue.active.values():
            delivery = record.delivery
            if delivery is not None and delivery.expires_ms is None:
                due = watch_for_stall(queue.shard.deadlines, delivery, settings)
                if due is not None and due < state.alarm.due_ms:
                    state.alarm.set(max(due, now))

    transact_queue(state, queue_name, configure)


def get_stall_settings(state: State, queue_name: str) -> StallSettings:
    queue = state.queues.get(queue_name)
    return StallSettings() if queue is None else queue.stalls


def extend_after_delay(state: State, late_ms: int, let_others_run: Callable[[], None]) -> int:
    """Gives all active jobs `late_ms` more time, after this process was frozen for that long and
    could not handle heartbeats. Returns the number of jobs.

    Timeouts move, and so do the leases and heartbeat times of pulled jobs. Each has at least 5 s
    left afterwards, but never more than its full length. Calls `let_others_run` between batches.

    Only each job's `Delivery` is changed. Its entries in `shard.deadlines` are rescheduled when
    they become due.
    """

    def extend(records: list[JobRecord], now: int) -> int:
        runs = [r.delivery for r in records if r.delivery is not None and r.state == ACTIVE]
        for delivery in runs:
            _extend_run(delivery, late_ms, now)
        return len(runs)

    moved = 0
    for shard in state.shards.shards:
        records = _active_records(shard)
        while batch := list(islice(records, RUNS_AT_ONCE)):
            moved += transact(state, shard, partial(extend, batch), DEFER)
            let_others_run()
    return moved


def _active_records(shard: Shard) -> Iterator[JobRecord]:
    """Yields the shard's active jobs. Takes no lock, since holding it for 100,000 jobs would block
    other threads for too long; `list()` copies atomically. The copy may become outdated, which is
    harmless: a job that starts later needs no lease extension, and callers skip jobs that have
    ended."""
    for queue in list(shard.queues.values()):
        yield from list(queue.active.values())


def _extend_run(delivery: Delivery, late_ms: int, now: int) -> None:
    if delivery.expires_ms is None:
        delivery.beat_ms = min(delivery.beat_ms + late_ms, now)
        delivery.suspected_ms = None
    elif delivery.lease_ms is not None and not isinstance(delivery.owner, Holder):
        moved = max(delivery.expires_ms + late_ms, now + MIN_LEFT_MS)
        # Never shorten the lease, which a heartbeat may have renewed since the delay.
        delivery.expires_ms = max(delivery.expires_ms, min(moved, now + delivery.lease_ms))
    allowed = delivery.record.options.timeout_ms
    if delivery.timeout_ms is not None and allowed is not None:
        moved = max(delivery.timeout_ms + late_ms, now + MIN_LEFT_MS)
        delivery.timeout_ms = max(delivery.timeout_ms, min(moved, now + allowed))


# -- expiry ----------------------------------------------------------------------------------------
# Acts on deadlines that have passed: fails runs that have timed out or stopped sending heartbeats,
# fails jobs whose ttl has run out, and deletes old finished jobs.


DUE_AT_ONCE = 64


def expire(state: State, queue: QueueState, record: JobRecord, now: int) -> bool:
    """Fails a pending job if its ttl ran out before its first start. Returns whether it did."""
    if not is_expired(record, now):
        return False
    assert record.options.ttl_ms is not None
    text = f"not started within its ttl of {record.options.ttl_ms / 1000:g} s"
    fail_permanently(state, queue, record, Failure(FailureReason.TTL_EXPIRED, text), now)
    return True


def apply_due_deadlines(state: State, shard: Shard) -> tuple[int, bool]:
    """Applies up to 64 deadlines of the shard that have passed. Returns how many deadlines were
    checked, and whether there may be more."""
    due: list[Entry] = []

    def put_back() -> None:
        for due_ms, _, kind, subject in due:
            shard.deadlines.push(due_ms, kind, subject)

    try:
        looked, more = transact(state, shard, partial(_collect_due, state, shard, due), DEFER)
        if due:
            # A custom back-off is application code, so `_plan_failure` runs without the lock.
            plans = [_plan_failure(state, entry) for entry in due]
            transact(state, shard, partial(_apply_due, state, shard, plans), DEFER)
    except BaseException:
        # Put the deadlines back. Those that were applied already do no harm a second time.
        hold(shard, put_back)
        raise
    shard.call_after()
    return looked, more


def _collect_due(state: State, shard: Shard, due: list[Entry], now: int) -> tuple[int, bool]:
    """Takes up to 64 passed deadlines out of the heap, and appends those that still apply to `due`.
    Returns how many were checked, and whether there may be more."""
    passed, more = shard.deadlines.take_due(now, DUE_AT_ONCE)
    listed: dict[int, set[str]] = {}

    def held_by(holder: Holder) -> set[str]:
        if id(holder) not in listed:
            listed[id(holder)] = holder.held_tokens()
        return listed[id(holder)]

    for entry in passed:
        if not _put_back_if_moved(state, shard, entry, now, held_by):
            due.append(entry)
    return len(passed), more


def _plan_failure(state: State, entry: Entry) -> tuple[Entry, int, Failure | None]:
    subject = entry[3]
    if not isinstance(subject, job_record.Delivery):
        return entry, 0, None
    failure = _failure_of(state, entry[2], subject)
    return entry, wait_before_retry(state, subject.record, failure.error), failure


def _put_back_if_moved(
    state: State, shard: Shard, entry: Entry, now: int, held_by: Callable[[Holder], set[str]]
) -> bool:
    """Puts a deadline that has been moved to a later time back into the heap, with the new time.
    Returns whether it has done so."""
    due_ms, _, kind, subject = entry
    if kind == LEASE and isinstance(subject, job_record.Delivery):
        expires = subject.expires_ms
        assert expires is not None
        if expires > now:
            subject.deadline_ms = expires
            shard.deadlines.push(expires, LEASE, subject)
            return True
        return outlasts_lease(state, subject, due_ms, now, held_by)
    elif kind == TIMEOUT and isinstance(subject, job_record.Delivery):
        # The timeout may have been extended because the process was frozen.
        if subject.timeout_ms is not None and subject.timeout_ms > now:
            shard.deadlines.push(subject.timeout_ms, TIMEOUT, subject)
            return True
    elif kind == STALL and isinstance(subject, job_record.Delivery):
        return has_time_left(shard, subject, now)
    return False


def _failure_of(state: State, kind: int, delivery: Delivery) -> Failure:
    if kind == TIMEOUT:
        return timeout_failure(delivery.record.options.timeout_ms or 0)
    if kind == STALL:
        silent = (state.now() - delivery.beat_ms) / 1000
        return Failure(FailureReason.STALLED, f"no heartbeat for {silent:g} s")
    held = "" if delivery.owner is None else f" of {bounded(delivery.owner, 300)}"
    silent_ms = delivery.lease_ms or 0
    hint = " (after pull(), call ack, fail or heartbeat within lock_duration)"
    # The owner is a `Holder` only if a `Worker` took the job, and not after a manual `pull()`.
    if isinstance(delivery.owner, Holder):
        hint = ""
        silence = getattr(delivery, "silence", None)
        if silence and state.periods.worker_removed_after <= silence.counted_ms < NEVER:
            silent_ms = max(silent_ms, state.periods.worker_removed_after)
            hint = " (if its process may be frozen for longer, raise worker_removed_after)"
    text = f"the lock{held} expired: no heartbeat for {silent_ms / 1000:g} s{hint}"
    return Failure(FailureReason.STALLED, text)


def _apply_due(
    state: State, shard: Shard, plans: Sequence[tuple[Entry, int, Failure | None]], now: int
) -> None:
    for entry, wait_ms, failure in plans:
        _, _, kind, subject = entry
        if isinstance(subject, job_record.Delivery):
            assert failure is not None
            _end_overdue_run(state, kind, subject, failure, wait_ms, now)
        elif kind == TTL:
            if subject.state < ACTIVE and not expire(state, subject.queue, subject, now):
                # The job has not expired. If a retry has restarted its ttl, add the new
                # deadline.
                due = ttl_due(subject)
                if subject.started_ms is None and due > now:
                    shard.deadlines.push(due, TTL, subject)
        elif kind == RETENTION:
            _delete_if_too_old(state, subject, now)
        else:
            apply_dead_letter_deadline(state, kind, subject, now)


def _end_overdue_run(
    state: State,
    kind: int,
    delivery: Delivery,
    failure: Failure,
    wait_ms: int,
    now: int,
) -> None:
    """Ends a run whose deadline has passed, unless it has ended or its deadline was moved since."""
    record = delivery.record
    if record.delivery is not delivery:
        return
    shard = record.queue.shard
    # The caller has already taken this deadline out of the heap. So set `timeout_ms` or
    # `deadline_ms` to `None` before ending the run. Otherwise the heap's count of obsolete entries
    # would include an entry that is no longer there.
    if kind == TIMEOUT:
        delivery.timeout_ms = None
        fail_run(state, record.queue, record, failure, wait_ms, now)
    elif kind == STALL:
        if not has_time_left(shard, delivery, now):
            delivery.deadline_ms = None
            fail_lost_run(state, delivery, failure, wait_ms, now)
    elif delivery.expires_ms is not None and delivery.expires_ms > now:
        delivery.deadline_ms = delivery.expires_ms
        shard.deadlines.push(delivery.expires_ms, LEASE, delivery)
    else:
        delivery.deadline_ms = None
        fail_lost_run(state, delivery, failure, wait_ms, now)


def _delete_if_too_old(state: State, record: JobRecord, now: int) -> None:
    """Deletes a finished job whose retention age has passed, unless it was retried and finished
    again since."""
    options = record.options
    if record.state == COMPLETED:
        keep = options.remove_on_complete
    elif record.state in UNSUCCESSFUL:
        keep = options.remove_on_fail
    else:
        return
    if isinstance(keep, bool) or keep.age_ms is None:
        return
    due = retained_from_ms(record) + keep.age_ms
    if due > now:
        record.queue.shard.deadlines.push(due, RETENTION, record)
    else:
        delete_record(state, record.queue, record, remember=True)


# -- processes -------------------------------------------------------------------------------------
# The runs of other processes on a shared file. A process loses a run when it has died, or when its
# heartbeats show that it does not hold the run.


UNLISTED_AT_TAKEOVER = -(1 << 62)
"""The `unlisted_ms` of a run that its process did not list when it reconnected. The reply to its
claim was probably lost with the earlier owner, so the job need not wait for a whole lease."""
POLL_MS = 250
"""How often the owner checks whether a process that has not connected to it still lives."""


def change_runs_of(state: State, process: int, change: Callable[[Delivery, int], object]) -> None:
    """Calls `change(delivery, now)` for each run of the process, with one transaction for each
    queue. O(queues + active jobs)."""

    def change_all(held: list[Delivery], now: int) -> None:
        for delivery in held:
            if delivery.record.delivery is delivery:
                change(delivery, now)

    for queue in list(state.queues.values()):
        deliveries = [record.delivery for record in list(queue.active.values())]
        if held := [d for d in deliveries if d is not None and d.process == process]:
            transact(state, queue.shard, partial(change_all, held), NO_WAIT)


def end_runs_of_dead(state: State, process: int, why: str) -> None:
    """Ends the runs of a process that has died. They are lost, and their jobs keep their places."""
    failure = Failure(FailureReason.WORKER_LOST, why)
    change_runs_of(state, process, lambda run, now: fail_lost_run(state, run, failure, 0, now))
    end_overruns_of(state, process)


def requeue_runs_of_closed(state: State, process: int) -> None:
    """Requeues the jobs that the workers of a closed manager have left. Its pulled jobs stay
    active, because another process may ack them, and count as the owner's own from now on."""

    def requeue(run: Delivery, now: int) -> None:
        if isinstance(run.owner, Holder):
            requeue_run(state, run.record.queue, run.record, now, 0, started=run.begun)
        else:
            run.process = 0
            mark(run.record.queue, run.record)

    change_runs_of(state, process, requeue)


def requeue_unlisted(state: State, process: int, held: Container[str], running_ms: int) -> int:
    """Compares the runs of the process's workers with the tokens that its heartbeat lists.
    Requeues a job that the heartbeats have left out for a whole lease, and returns how many.

    One heartbeat proves nothing, since the job may be on its way to the worker. `running_ms` is
    the heartbeat's time on a clock that stops while its process is frozen.
    """
    requeued = 0

    def compare(run: Delivery, now: int) -> None:
        nonlocal requeued
        if run.token in held or not isinstance(run.owner, Holder):
            run.unlisted_ms = None
        elif (since_ms := getattr(run, "unlisted_ms", None)) is None:
            run.unlisted_ms = running_ms
        elif since_ms == UNLISTED_AT_TAKEOVER:
            run.unlisted_ms = running_ms - (run.lease_ms or 0)  # One more omission settles it.
        elif running_ms - since_ms >= (run.lease_ms or 0):
            requeue_run(state, run.record.queue, run.record, now, 0, started=False)
            requeued += 1

    change_runs_of(state, process, compare)
    return requeued


def check_absent(state: State) -> PassResult:
    """Ends the runs of the processes that have died without having connected to this owner."""
    processes = state.processes
    dead = [number for number in processes.absent if not processes.is_alive(number)]
    for number in dead:
        end_runs_of_dead(state, number, "the process that ran it has died")
    processes.absent.difference_update(dead, processes.connected.copy())
    return PassResult(len(dead), state.now() + POLL_MS if processes.absent else None)
