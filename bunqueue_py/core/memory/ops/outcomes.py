"""The lock of a run, and the ways in which a run ends: completed, failed or requeued."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import NamedTuple

from bunqueue_py.core.engine.context import is_sampled, note_run
from bunqueue_py.core.engine.job_calls import not_issued_error
from bunqueue_py.core.engine.operations import APPLIED, NOT_ISSUED, AckItems, FailResult
from bunqueue_py.core.engine.runs import retry_wait_ms, was_lost
from bunqueue_py.core.memory.ops.admit import complete_and_repeat
from bunqueue_py.core.memory.ops.cleanup import trim_completed
from bunqueue_py.core.memory.ops.dependencies import (
    follow_dependencies,
    review,
    settle_waiting,
    skip_dependencies,
)
from bunqueue_py.core.memory.ops.failure_calls import start_held_calls
from bunqueue_py.core.memory.ops.finish import complete, fail_permanently, log_failure
from bunqueue_py.core.memory.ops.locking import (
    DEFER,
    ENDS_RUN,
    NO_WAIT,
    WAIT,
    Ending,
    check_open,
    commit_if_durable,
    require_commit,
    transact,
    transact_all,
)
from bunqueue_py.core.memory.ops.look_up import load_job, load_jobs
from bunqueue_py.core.memory.ops.marks import begin_overrun, cancel_reason, emit, interrupt, mark
from bunqueue_py.core.memory.ops.payloads import recall_for_failure_call
from bunqueue_py.core.memory.ops.rebuild import ttl_due
from bunqueue_py.core.memory.shard.deadlines import LEASE, TTL
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import Delivery, JobRecord, seq_of
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.failure import (
    CANCELLED_REASONS,
    REPLACED,
    Failure,
    trimmed,
    undecodable_of,
)
from bunqueue_py.core.model.job_record import (
    BLOCKED,
    ENDED,
    FAILED,
    PENDING,
    REMOVED,
    AttemptRow,
    forgiven_attempts,
    is_superseded,
    links_of,
    max_attempts,
)
from bunqueue_py.core.model.run import LOCK_LOST, Holder
from bunqueue_py.core.model.steps import steps_to_redo
from bunqueue_py.errors import LockError, ManagerClosedError, StorageError
from bunqueue_py.types import FailureReason, Outcome

# -- job locks -------------------------------------------------------------------------------------
# The locks of jobs: the check of a run's token, and heartbeats that renew its lease.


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


# -- requeue ---------------------------------------------------------------------------------------
# Requeues active jobs without counting their runs as attempts.


def wake_for_job(state: State, queue: QueueState, now: int, *, ready: bool) -> None:
    """Wakes a waiter for a job that is pending again."""
    if queue.waiters.line and not queue.paused:
        if ready:
            queue.wake(1, now)
        else:
            # The job must wait, but it no longer counts against the limits, so another may run.
            queue.freed(now)
            queue.update_timer(now, state.wall())


def requeue_run(
    state: State,
    queue: QueueState,
    record: JobRecord,
    now: int,
    delay_ms: int,
    *,
    started: bool,
    lost: bool = False,
    behind_at_ms: int | None = None,
) -> None:
    """Requeues an active job; the run does not count as an attempt. The shard's lock is held.

    - `started`: the handler had started. Otherwise the job keeps the start time of its previous
      run, if any.
    - `delay_ms`: a started job that postpones itself continues without its unfinished dependencies.
    - `lost`: the run was declared lost.
    - `behind_at_ms`: the job loses its place, and is due at this time.
    """
    delivery = record.delivery
    queue.leave_active(record, now)
    interrupt(queue.shard, delivery, LOCK_LOST)
    if delay_ms:
        behind_at_ms = now + delay_ms
        record.ensure_own_extras().rate_limited = None
    seq = seq_of(record) if behind_at_ms is None else None
    record.requeue(behind_at_ms or record.run_at_ms, now, "released", lost=lost)
    if not started:
        record.started_ms = getattr(delivery, "before_ms", None)
        if record.options.ttl_ms is not None and record.started_ms is None:
            queue.shard.deadlines.push(ttl_due(record), TTL, record)
            # Schedule the scheduler thread's wake-up for the end of the ttl. If the ttl has
            # already ended, use `now`, or the thread would be reported as running late.
            state.alarm.set(max(ttl_due(record), now))
    ready = queue.place(record, now, seq)
    mark(queue, record)
    if state.events.any:
        emit(state, queue, "released", record.id, now)
    if started and is_superseded(record):
        fail_permanently(state, queue, record, REPLACED, now)
    elif (links := links_of(record)) is not None and links.edges:
        if started and delay_ms:
            skip_dependencies(record)
        elif started:
            follow_dependencies(state, record, now)
        elif links.unmet:
            settle_waiting(state, record, review(state, record, links), now)
    wake_for_job(state, queue, now, ready=ready)


def is_prefetched_here(record: JobRecord) -> bool:
    """Whether a worker of this process has claimed the job and has not started it. Always false for
    a worker in another process, which reports its starts late and may be running the job. The
    caller is inside `transact`, which keeps the handler from starting after this check."""
    run = record.delivery
    # A job whose earlier run was lost is never prefetched. If such a job has not begun, its worker
    # is waiting to run it alone.
    if run is None or run.begun or was_lost(record.extras):
        return False
    return isinstance(run.owner, Holder) and run.owner.number is None


def take_back(state: State, queue: QueueState, record: JobRecord) -> None:
    """Requeues the job if a worker of this process has prefetched it and not started it. The caller
    can then remove or fail the job like any waiting job."""
    if is_prefetched_here(record):
        requeue_run(state, queue, record, state.now(), 0, started=False)


def take_back_all(state: State, queue: QueueState) -> None:
    """Requeues the jobs that workers of this process have prefetched and not started, so that a
    pause or a new limit applies to these jobs too. A change to a single prefetched job that stays
    in the queue also needs this call: if only that job were requeued, the other prefetched jobs
    would overtake it."""
    if queue.has_prefetched:
        for record in list(queue.active.values()):
            take_back(state, queue, record)
        queue.has_prefetched = False


def requeue_unstarted(
    state: State, queue: QueueState, items: Sequence[tuple[str, str | None]]
) -> None:
    """Requeues claimed jobs of one queue whose handlers have not started. `items` has the id and
    token of each job. The lock is held throughout, so that no worker takes the jobs out of
    order."""

    def requeue(now: int) -> None:
        for job_id, token in items:
            record = state.index.get(job_id)
            if record is None or record.queue is not queue or record.delivery is None:
                continue
            if record.delivery.token == token:
                requeue_run(state, queue, record, now, 0, started=False)

    transact(state, queue.shard, requeue, NO_WAIT)


# -- overruns --------------------------------------------------------------------------------------
# Ends overruns; see `core/memory/shard/groups.py`.


def end_overruns(state: State, queue_name: str, tokens: Sequence[str]) -> None:
    queue = state.queues.get(queue_name)
    if queue is None:
        check_open(state)
        return

    def end(now: int) -> None:
        for overrun in filter(None, map(queue.overruns.by_token.get, tokens)):
            start_held_calls(state, overrun.calls, now)
        queue.wake(queue.end_overruns(tokens, now), now)

    transact(state, queue.shard, end, NO_WAIT)


def end_overruns_of(state: State, process: int) -> None:
    """Ends the overruns of a connected process that has died."""
    for queue in list(state.queues.values()):
        overruns = queue.overruns.by_token.copy()
        if tokens := [token for token, each in overruns.items() if each.process == process]:
            end_overruns(state, queue.name, tokens)


# -- fail ------------------------------------------------------------------------------------------
# The end of a run that has failed: its job is retried later, or becomes a dead letter.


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


# -- ack -------------------------------------------------------------------------------------------
# Acks jobs: records them as completed after their handlers have returned.


def ack(state: State, job_id: str, token: str | None, data: bytes | None) -> Outcome:
    """Completes the job. For a durable job, waits until the completion is on disk."""
    record = state.index.get(job_id) or load_job(state, job_id)
    if record is None:
        check_open(state)
        return NO_JOB
    timings = state.timings
    began_ns = 0
    if timings is not None and is_sampled(record.queue.completed_total):
        began_ns = timings.now_ns()
    outcome = transact(
        state, record.queue.shard, partial(_ack_run, state, record, token, data), ENDS_RUN
    )
    if outcome is not APPLIED:
        return outcome_or_lock_error(record, outcome)
    if timings is not None and began_ns:
        timings.ack.end(began_ns)
    return APPLIED


def ack_batch(
    state: State, items: AckItems, ending: Ending = ENDS_RUN
) -> tuple[list[Outcome], StorageError | None]:
    """Completes the jobs in one transaction. Returns the outcome for each job, and the storage's
    error if there was one."""
    timings = state.timings
    check_open(state)
    began_ns = 0 if timings is None else timings.now_ns()
    load_jobs(state, (item[0] for item in items))
    records = [state.index.get(item[0]) for item in items]
    shards = {record.queue.shard for record in records if record is not None}
    if not shards:
        return [NO_JOB] * len(items), None
    outcomes: list[Outcome] = []

    def ack_all(now: int) -> None:
        for record, (_, token, data) in zip(records, items, strict=True):
            outcomes.append(NO_JOB if record is None else _ack_run(state, record, token, data, now))
        if len(items) > 1:
            next(iter(shards)).follow_up = partial(trim_completed, state)

    try:
        transact_all(state, shards, ack_all, ending)
    except StorageError as error:
        return outcomes, error
    if began_ns and timings is not None:
        timings.ack.end(began_ns)
    return outcomes, None


def ack_batch_before(
    state: State, items: AckItems, change: Callable[[], None]
) -> tuple[list[Outcome], StorageError | None]:
    """Calls `ack_batch`, and then `change`. Unless an ack must wait for the disk, the two share one
    record in the journal."""
    records = [state.index.get(item[0]) for item in items]
    plain = [record for record in records if record is not None and not record.options.durable]
    if not plain or len(plain) < len(records) or state.writer.troubled:
        outcomes, problem = ack_batch(state, items)
        change()
        return outcomes, problem
    outcomes, problem = ack_batch(state, items, DEFER)
    try:
        change()
    finally:
        try:
            transact_all(state, {record.queue.shard for record in plain}, lambda _: None, ENDS_RUN)
        except StorageError as error:
            problem = error
    return outcomes, problem


def _ack_run(
    state: State, record: JobRecord, token: str | None, data: bytes | None, now: int
) -> Outcome:
    """Completes the job if the token allows it, and otherwise returns the reason."""
    delivery = record.delivery
    if delivery is None or delivery.token != token:
        refused = check_token(record, token, late_ack=True)
        if refused is not None:
            return refused
    queue = record.queue
    shard = queue.shard
    options = record.options
    if options.repeat is None:
        complete(state, queue, record, data, now)
    else:
        complete_and_repeat(state, queue, record, data, now)
    if options.durable:
        require_commit(shard, record.id)
    # Delete old completed jobs if too many are kept. Checking for that is slow, so most completions
    # skip the check unless `keep_completed` is small.
    if shard.completions & shard.trim_mask == 0 or shard.finished_bytes > shard.trim_bytes:
        shard.follow_up = partial(trim_completed, state)
    return APPLIED
