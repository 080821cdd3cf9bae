"""The end of a run that has failed: its job is retried later, or becomes a dead letter."""

from __future__ import annotations

from typing import NamedTuple

from bunqueue_py.core.engine.latency import note_run
from bunqueue_py.core.engine.operation_values import APPLIED, FailResult
from bunqueue_py.core.engine.runs import retry_wait_ms
from bunqueue_py.core.memory.ops.dependencies import follow_dependencies
from bunqueue_py.core.memory.ops.finish import fail_permanently, log_failure
from bunqueue_py.core.memory.ops.job_locks import NO_JOB, check_token, outcome_or_lock_error
from bunqueue_py.core.memory.ops.locking import ENDS_RUN, check_open, commit_if_durable, transact
from bunqueue_py.core.memory.ops.notify import begin_overrun, cancel_reason, emit, interrupt
from bunqueue_py.core.memory.ops.requeue import wake_for_job
from bunqueue_py.core.memory.persistence.look_up import load_job
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.persistence.payloads import recall_for_failure_call
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import seq_of
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.failure import CANCELLED_REASONS, REPLACED, Failure, undecodable_of
from bunqueue_py.core.model.job_record import (
    BLOCKED,
    FAILED,
    PENDING,
    AttemptRow,
    forgiven_attempts,
    is_superseded,
    max_attempts,
)
from bunqueue_py.core.model.steps import steps_to_redo
from bunqueue_py.core.model.tracebacks import trimmed
from bunqueue_py.types import FailureReason


class RetryDecision(NamedTuple):
    """What follows a failed run: a retry at `retry_at_ms` or, if that is `None`, a permanent
    failure for `reason`."""

    retry_at_ms: int | None
    reason: FailureReason


def fail(
    state: State,
    job_id: str,
    token: str | None,
    text: str,
    stack: tuple[str, ...],
    error: BaseException | str,
    *,
    unrecoverable: bool,
    work_done: bool = False,
    cause: FailureReason = FailureReason.UNKNOWN,
    error_type: str | None = None,
    wait_ms: int | None = None,
) -> FailResult:
    record = state.index.get(job_id) or load_job(state, job_id)
    if record is None:
        check_open(state)
        return FailResult(NO_JOB, False)
    queue = record.queue
    delivery = record.delivery
    if wait_ms is None:
        is_running = delivery is not None and token in (delivery.token, None)
        # A custom back-off is application code, so it must run without the lock.
        wait_ms = wait_before_retry(state, record, error) if is_running else 0
    reason = FailureReason.UNRECOVERABLE if unrecoverable else cause
    if undecodable_of(error) == job_id:
        # The job's own data cannot be decoded, so a retry would fail in the same way.
        reason = FailureReason.UNDECODABLE
    recall_for_failure_call(state, record)

    def end_run(now: int) -> FailResult:
        refused = check_token(record, token, late_ack=work_done)
        if refused is not None:
            return FailResult(outcome_or_lock_error(record, refused), False)
        failure = Failure(reason, text, stack)
        if record.delivery is None:
            fail_permanently(state, queue, record, failure, now)
        else:
            fail_run(state, queue, record, failure, wait_ms, now, error_type=error_type)
        if record.state in (PENDING, BLOCKED):
            return FailResult(APPLIED, True)
        extras = record.extras
        if record.state == FAILED and extras is not None and extras.step_state is not None:
            extras.step_state = extras.step_state._replace(redo=tuple(steps_to_redo(error)))
            mark(queue, record)
        commit_if_durable(record)
        return FailResult(APPLIED, False)

    return transact(state, queue.shard, end_run, ENDS_RUN)


def wait_before_retry(state: State, record: JobRecord, error: BaseException | str) -> int:
    """Returns the back-off before the job's next attempt, in milliseconds. A custom back-off is
    application code, so the caller must hold no lock. Reading the attempt count without the lock is
    safe, because the count cannot change during a run."""
    failures = record.attempts_made - forgiven_attempts(record.extras)
    return retry_wait_ms(record.options, failures, error, state.ids) or 0


def decide_retry(
    record: JobRecord, row: AttemptRow, wait_ms: int, now: int, *, lost: bool
) -> RetryDecision:
    """Decides whether the job is retried after the attempt in `row`. Changes nothing."""
    cause = row.failure.reason
    if cause in (FailureReason.UNRECOVERABLE, FailureReason.UNDECODABLE):
        return RetryDecision(None, cause)
    if row.attempt >= max_attempts(record):
        # If the last attempt timed out or was lost, the job fails with that reason. If it raised an
        # ordinary error, the reason is that no attempts are left.
        plain = cause is FailureReason.UNKNOWN
        return RetryDecision(None, FailureReason.MAX_ATTEMPTS_EXCEEDED if plain else cause)
    stalls = (0 if record.extras is None else record.extras.stall_count) + lost
    bound: int = record.queue.stalls.max_stalls
    if lost and bound and stalls >= bound:
        return RetryDecision(None, cause)
    return RetryDecision(now + wait_ms, cause)


def fail_run(
    state: State,
    queue: QueueState,
    record: JobRecord,
    failure: Failure,
    wait_ms: int,
    now: int,
    *,
    lost: bool = False,
    error_type: str | None = None,
) -> None:
    """Ends the failed run of an active job: schedules a retry, or fails the job permanently. The
    shard's lock is held. `lost` means that the worker did not report the failure, but crashed or
    stopped sending heartbeats. If the run's process has died and `wait_ms` is 0, the job keeps its
    place in the queue."""
    untrimmed = failure
    failure = failure._replace(stack=trimmed(failure.stack, record.options.stack_trace_limit))
    row = record.attempt_row(failure, now, error_type)
    if is_superseded(record) and failure.reason not in CANCELLED_REASONS:
        fail_permanently(state, queue, record, REPLACED, now, attempt_row=row, lost=lost)
        return
    decision = decide_retry(record, row, wait_ms, now, lost=lost)
    if decision.retry_at_ms is None:
        untrimmed = untrimmed._replace(reason=decision.reason)
        fail_permanently(state, queue, record, untrimmed, now, attempt_row=row, lost=lost)
        return
    if queue.shard.times is not None:
        note_run(queue.shard.times, record, now)
    begin_overrun(record, cancel_reason(failure), now)
    interrupt(queue.shard, record.delivery, cancel_reason(failure))
    queue.leave_active(record, now)
    keeps_place = failure.reason is FailureReason.WORKER_LOST and not wait_ms
    seq = seq_of(record) if keeps_place else None
    run_at_ms = record.run_at_ms if keeps_place else decision.retry_at_ms
    record.requeue(run_at_ms, now, "retrying", attempt_row=row, lost=lost)
    ready = queue.place(record, now, seq)
    mark(queue, record)
    log_failure(
        state, queue, record, untrimmed, attempt_row=row, wait_ms=decision.retry_at_ms - now
    )
    if state.events.any:
        details = {
            "error": failure.error,
            "attempt": row.attempt,
            "terminal": False,
            "retry_at_ms": decision.retry_at_ms,
        }
        emit(state, queue, "failed", record.id, now, details)
    follow_dependencies(state, record, now)
    wake_for_job(state, queue, now, ready=ready)
