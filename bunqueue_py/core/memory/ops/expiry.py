"""Acts on the deadlines of jobs and runs that have passed, such as a timeout or a ttl."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial

from bunqueue_py.core.engine.alarms import NEVER
from bunqueue_py.core.memory.ops.dead_letters import apply_dead_letter_deadline
from bunqueue_py.core.memory.ops.fail import fail_run, wait_before_retry
from bunqueue_py.core.memory.ops.finish import delete_record, fail_permanently
from bunqueue_py.core.memory.ops.locking import DEFER, hold, transact
from bunqueue_py.core.memory.ops.rebuild import is_expired, ttl_due
from bunqueue_py.core.memory.ops.stalls import fail_lost_run, has_time_left, outlasts_lease
from bunqueue_py.core.memory.shard.deadlines import LEASE, RETENTION, STALL, TIMEOUT, TTL, Entry
from bunqueue_py.core.memory.shard.finished import retained_from_ms
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model import job_record
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.core.model.failure import Failure, bounded, timeout_failure
from bunqueue_py.core.model.job_record import ACTIVE, COMPLETED, UNSUCCESSFUL
from bunqueue_py.types import FailureReason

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
