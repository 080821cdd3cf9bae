"""The locks of jobs: the check of a run's token, and heartbeats that renew its lease."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from bunqueue_py.core.engine.error_texts import not_issued_error
from bunqueue_py.core.engine.operation_values import APPLIED, NOT_ISSUED
from bunqueue_py.core.memory.ops.locking import DEFER, NO_WAIT, WAIT, Ending, check_open, transact
from bunqueue_py.core.memory.persistence.look_up import load_job
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.shard.deadlines import LEASE
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import BLOCKED, ENDED, PENDING, REMOVED
from bunqueue_py.errors import LockError, ManagerClosedError
from bunqueue_py.types import Outcome

NO_JOB = Outcome(False, "gone")
LEASE_LOST = Outcome(False, "lock_lost")
ALREADY_ENDED = Outcome(False, "already_finalized")


def check_token(record: JobRecord, token: str | None, *, late_ack: bool) -> Outcome | None:
    """Checks whether the worker with this lock token may still act on the job, for example to ack
    it. Returns `None` if so, and otherwise an `Outcome` with the reason for the refusal.

    No token is needed if the job was pulled without a lock. `late_ack` also accepts the token of a
    run that was given up as stalled or crashed, as long as the job is still waiting to run again.
    """
    if record.state == REMOVED:
        return NO_JOB
    delivery = record.delivery
    if delivery is not None and (
        token == delivery.token or (token is None and delivery.lease_ms is None)
    ):
        return None
    issued, lost = record.issued(token)
    if not issued:
        return NOT_ISSUED
    if record.state in ENDED:
        return ALREADY_ENDED
    if late_ack and lost and record.state in (PENDING, BLOCKED):
        return None
    return LEASE_LOST


def outcome_or_lock_error(record: JobRecord, refused: Outcome) -> Outcome:
    """Returns the outcome, but raises `LockError` for a token that was never issued."""
    if refused is NOT_ISSUED:
        raise not_issued_error(record.id)
    return refused


def change_run(
    state: State,
    job_id: str,
    token: str | None,
    change: Callable[[JobRecord, int], object],
    ending: Ending = WAIT,
) -> Outcome:
    """Calls `change(record, now)` in a transaction if the run with this token still holds the job.
    Otherwise returns the reason, or raises `LockError` for a token that was never issued."""
    record = state.index.get(job_id) or load_job(state, job_id)
    if record is None:
        check_open(state)
        return NO_JOB

    def change_if_held(now: int) -> Outcome:
        refused = check_token(record, token, late_ack=False)
        if refused is not None:
            return outcome_or_lock_error(record, refused)
        change(record, now)
        return APPLIED

    return transact(state, record.queue.shard, change_if_held, ending)


def renew(state: State, job_id: str, token: str | None, duration_ms: int | None) -> bool:
    def extend(record: JobRecord, now: int) -> None:
        delivery = record.delivery
        assert delivery is not None
        if duration_ms is not None:
            if delivery.process and duration_ms != delivery.lease_ms:
                mark(record.queue, record)  # The next owner of the file needs the new duration.
            _set_lease(state, record.queue, delivery, duration_ms)
        elif delivery.lease_ms is not None:
            delivery.expires_ms = now + delivery.lease_ms
        else:
            delivery.beat_ms = now
            delivery.suspected_ms = None

    ending: Ending = DEFER if duration_ms is None else NO_WAIT
    return change_run(state, job_id, token, extend, ending).applied


def renew_batch(state: State, items: Sequence[tuple[str, str | None]]) -> list[bool]:
    check_open(state)
    renewed = []
    broken: Exception | None = None
    for job_id, token in items:
        try:
            renewed.append(renew(state, job_id, token, None))
        except LockError:
            renewed.append(False)
        except ManagerClosedError:
            raise
        except Exception as error:  # Renew the other jobs first, and raise after the loop.
            broken = error
    if broken is not None:
        raise broken
    return renewed


def _set_lease(state: State, queue: QueueState, delivery: Delivery, duration_ms: int) -> None:
    shard = queue.shard
    due = state.now() + duration_ms
    if delivery.expires_ms is None and delivery.deadline_ms is not None:
        # The run had no lease until now, only a deadline for detecting a stall. Cancel that
        # deadline, because the lease's expiry replaces it.
        delivery.deadline_ms = None
        shard.deadlines.count_stale()
    delivery.lease_ms = duration_ms
    if delivery.deadline_ms is None or due < delivery.deadline_ms:
        if delivery.deadline_ms is not None:
            shard.deadlines.count_stale()
        delivery.deadline_ms = due
        shard.deadlines.push(due, LEASE, delivery)
    delivery.expires_ms = due
    if due < state.alarm.due_ms:
        state.alarm.set(due)
