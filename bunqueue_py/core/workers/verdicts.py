"""Decides what happens to a job whose run has ended with an exception.

`verdict_on` changes no job, although it may call the application's functions in `retry_on` and
`no_retry_on`. `Executor._end_with_error` sends its verdict. The engine counts the attempts.
"""

from __future__ import annotations

from typing import Literal, NamedTuple

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import (
    deciding_member,
    delay_ms_of,
    retry_answer_of,
    undecodable_of,
)
from bunqueue_py.core.model.steps import Suspension
from bunqueue_py.core.model.worker_options import RetryRules
from bunqueue_py.core.workers.retry_rules import is_retryable
from bunqueue_py.core.workers.stop_errors import is_caused_by_stop, is_interpreter_shutdown
from bunqueue_py.errors import DelayJob, RateLimited, WaitForChildren

EXIT_DELAY_MS = 1_000
"""The delay of a job that is requeued because the interpreter is shutting down."""

Action = Literal[
    # Postpone the job, because its handler has asked for a later run.
    "delay",
    "cool_down",
    "wait_for_children",
    "suspend",
    # Requeue the job, because the error is not its fault.
    "requeue",
    "requeue_for_stop",
    "requeue_for_exit",
    "refuse",
    # Fail the run. Only these two count as an attempt. After `retry`, the engine still fails the
    # job permanently if no attempt is left.
    "retry",
    "fail_permanently",
]


class Verdict(NamedTuple):
    action: Action
    #: the exception to report, which may be one member of an exception group
    error: BaseException
    #: how long the job is delayed. For `cool_down`, how long its whole queue or group is delayed
    delay_ms: int = 0


class Circumstances(NamedTuple):
    """What a verdict depends on, besides the exception."""

    rules: RetryRules
    #: whether the functions in `rules` may be called
    may_ask: bool = True
    #: whether the handler has returned a result that cannot be used. The job is then not retried,
    #: because a retry would repeat its side effects
    work_done: bool = False
    #: whether the handler's process has died. The error then only describes that death
    process_died: bool = False
    #: whether the worker is shutting down
    is_stopping: bool = False
    #: whether `job.cancelled.raise_if_set()` has raised in the handler because of a shutdown
    was_interrupted: bool = False
    #: whether Python has shut down all thread pools, because the main thread has ended
    pools_are_shut_down: bool = False
    #: set if the job's task is unknown here, and may belong to another release of the application:
    #: how long the job is delayed, so that a worker of that release can take it
    delay_of_unknown_ms: int | None = None


def verdict_on(error: BaseException, facts: Circumstances) -> Verdict:
    """Decides whether a job whose run has raised `error` is postponed, requeued, retried or failed
    permanently. The first matching case below wins."""
    deciding = deciding_member(error)
    if not facts.work_done:
        # `isinstance` could call the user's code, because `__class__` can be a property.
        cls = type(deciding)
        delay_ms = delay_ms_of(deciding)
        if issubclass(cls, DelayJob) and delay_ms is not None:
            return Verdict("delay", deciding, delay_ms)
        if issubclass(cls, RateLimited) and delay_ms is not None:
            return Verdict("cool_down", deciding, delay_ms)
        if facts.is_stopping and is_caused_by_stop(deciding):
            return Verdict("requeue_for_stop", deciding)
        if issubclass(cls, WaitForChildren):
            return Verdict("wait_for_children", deciding)
        if cls is Suspension:
            return Verdict("suspend", deciding)
        if is_interpreter_shutdown(deciding, facts.pools_are_shut_down):
            return Verdict("requeue_for_exit", deciding, EXIT_DELAY_MS)
    # Requeue a job that a shutdown has interrupted, whatever the error is. The handler may have
    # caught `JobInterrupted` and raised another error.
    if facts.was_interrupted:
        return Verdict("requeue", deciding)
    if facts.delay_of_unknown_ms is not None:
        return Verdict("refuse", deciding, facts.delay_of_unknown_ms)
    if facts.work_done:
        return Verdict("fail_permanently", error)
    if facts.process_died:
        return Verdict("retry", error)
    # The error may carry a worker process's decision on whether to retry. Ignore that decision if
    # `may_ask` is true: the handler then ran in this process, and may have re-raised another job's
    # error, with that job's decision.
    may_retry = None if facts.may_ask else retry_answer_of(error)
    if may_retry is None:
        may_retry = is_retryable(facts.rules, error, may_ask=facts.may_ask)
    return Verdict("retry" if may_retry else "fail_permanently", error)


def expects_retry(job: Job, error: BaseException | None = None) -> bool:
    """Predicts whether the engine will retry the job after this failed run, for cases in which the
    engine has not reported its decision. `error` is an error that the retry rules allow, or `None`
    for a timeout."""
    if error is not None and undecodable_of(error) == job.id:
        return False
    return job.attempts_made + 1 < job.max_attempts
