"""Tells a running handler to stop."""

from __future__ import annotations

from bunqueue_py.core.engine.error_texts import job_without_run_error, not_issued_error
from bunqueue_py.core.memory.ops.job_locks import check_token
from bunqueue_py.core.memory.ops.locking import check_open, read
from bunqueue_py.core.memory.ops.notify import cancel_reason
from bunqueue_py.core.memory.persistence.look_up import load_job
from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.cancellation import CLOSING, LOCK_LOST, Cancellation, reason_for_handler
from bunqueue_py.core.model.job_record import previous_token


def cancellation_of(state: State, job_id: str, token: str | None) -> Cancellation:
    """The `Cancellation` of the run with that token, already set if the run has ended. Raises
    `LockError` for a token that is missing or was never issued."""
    if token is None:
        raise job_without_run_error(job_id)
    record = state.index.get(job_id) or load_job(state, job_id)
    if record is None:
        check_open(state)
        return Cancellation(state.clock, LOCK_LOST)

    def look(_: int) -> Cancellation:
        delivery = record.delivery
        if delivery is not None and delivery.token == token:
            return _cancellation_for(state, delivery)
        issued, _ = record.issued(token)
        if not issued:
            raise not_issued_error(job_id)
        return Cancellation(state.clock, reason_for_handler(reason_of_past_run(record, token)))

    return read(state, record.queue.shard, look)


def announce_closing(state: State, job_id: str, token: str | None) -> None:
    record = state.index.get(job_id)
    if record is None:
        return

    def announce(_: int) -> None:
        delivery = record.delivery
        if delivery is not None and check_token(record, token, late_ack=False) is None:
            _cancellation_for(state, delivery).set(CLOSING)

    read(state, record.queue.shard, announce)


def has_closing_runs(state: State) -> bool:
    """Whether a worker that is closing still runs a job."""
    for queue in state.queues.copy().values():
        deliveries = [record.delivery for record in list(queue.active.values())]
        for delivery in deliveries:
            cancellation: Cancellation | None = getattr(delivery, "cancellation", None)
            if cancellation is not None and cancellation.reason == CLOSING:
                return True
    return False


def _cancellation_for(state: State, delivery: Delivery) -> Cancellation:
    cancellation: Cancellation | None = getattr(delivery, "cancellation", None)
    if cancellation is None:
        cancellation = delivery.cancellation = Cancellation(state.clock)
    return cancellation


def reason_of_past_run(record: JobRecord, token: str) -> str:
    """Returns the reason that the worker gets for a run that has already ended. For the job's
    latest run, the reason follows from the recorded failure. Otherwise it is `LOCK_LOST`."""
    extras = record.extras
    if extras is None or not extras.attempts or previous_token(record) != token:
        return LOCK_LOST
    return cancel_reason(extras.attempts[-1].failure)
