"""Calls the function of a task with `at_most_once`.

A run stores a step before it calls the function. A stored step is never replaced, so a later run
finds that step and fails. See `docs/internals/add_ons.md`.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any

from typing_extensions import TypeVar

from bunqueue_py.core.clock import SystemIds
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.cancellation import CLOSING
from bunqueue_py.core.model.failure import describe, is_instance_of, members_of
from bunqueue_py.core.model.steps import AT_MOST_ONCE, Suspension, is_stored
from bunqueue_py.errors import (
    DelayJob,
    JobInterrupted,
    RateLimited,
    UnrecoverableError,
    WaitForChildren,
)
from bunqueue_py.steps.tracking import StepCall

_R = TypeVar("_R")

_RULE = "The task has at_most_once, so only a manual retry runs it again"


def call_once(job: Job, fn: Callable[[], _R]) -> _R:
    """Returns `fn()`, or makes the job a dead letter if an earlier run may have called `fn`."""
    with StepCall("run", _step_name(job)) as start:
        _store_start(start)
    with _NoLaterRun(start):
        return fn()


async def await_once(job: Job, fn: Callable[[], Awaitable[_R]]) -> _R:
    """Awaits `fn()`, or makes the job a dead letter if an earlier run may have called `fn`."""
    with StepCall("run", _step_name(job)) as start:
        await start.manager._call_async(partial(_store_start, start))
    with _NoLaterRun(start):
        return await fn()


def _step_name(job: Job) -> str:
    """Returns the name of the step that records the function's start. A retry of a dead letter
    keeps the job's steps, so each retry needs a new name."""
    retries = 0 if job._extras is None else job._extras.dlq_retries
    return f"{AT_MOST_ONCE}{retries}"


def _store_start(start: StepCall) -> None:
    """Stores the step that records the function's start, and waits until it is on disk. Ends the
    run if the function must not be called."""
    job = start.job
    if job.attempts_made or _is_automatic_retry(job):
        start.refuse(_earlier_failure(job))
    # The first read of `job.cancelled` may query the storage.
    cancelled = start.with_retries(lambda: job.cancelled)
    if cancelled.reason is not None:
        start.end_run(JobInterrupted(cancelled.reason))
    # A save whose reply was lost is sent again. The value tells this run's step from another's.
    value = start.encoded(SystemIds().token())
    with start.refusing():
        existing = start.with_retries(start.manager._save_step, job, start.key, "done", value)
    if not is_stored(existing, "done", value):
        start.refuse(
            "the job was interrupted by a shutdown or a crash, or postponed, after its start, and "
            f"may have done its work. {_RULE}"
        )
    # After a slow save, the job may be a dead letter already. A shutdown waits for the function.
    if (reason := job.cancelled.reason) is not None and reason != CLOSING:
        start.end_run(JobInterrupted(reason))


def _is_automatic_retry(job: Job) -> bool:
    dead_letter = None if job._extras is None else job._extras.dead_letter
    return dead_letter is not None and dead_letter.auto_retries > 0


def _earlier_failure(job: Job) -> str:
    """Returns the message for refusing a job that has failed before. The message includes the job's
    last error, which it is going to replace."""
    error = job.failed_attempts[-1].error if job.failed_attempts else "the job has failed before"
    if error.endswith(_RULE):
        return error.removeprefix(f"{UnrecoverableError.__name__}: ")
    return f"{error}. {_RULE}"


class _NoLaterRun:
    """The block in which the function runs. Turns an outcome that would requeue the job into a
    permanent failure. The next run would fail too, but later, and without knowing the cause."""

    def __init__(self, start: StepCall) -> None:
        self._job = start.job
        self._run = start.run

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: BaseException | None, _: Any) -> None:
        cause = self._cause_of_requeue(self._run.ending or error)
        if cause is not None:
            # A worker requeues a job whose handler has noticed the close, whatever the outcome.
            self._job._run.forget_close()
            self._run.ending = UnrecoverableError(f"{cause}. {_RULE}")
            raise self._run.ending from error

    def _cause_of_requeue(self, error: BaseException | None) -> str | None:
        # A worker has loaded this module by now. A program that only defines tasks must not.
        from bunqueue_py.core.workers.stop_errors import is_caused_by_stop

        job = self._job
        if error is None:
            has_stopped = job._run.has_seen_close
        else:
            has_stopped = job.cancelled.reason == CLOSING and is_caused_by_stop(error)
        if has_stopped or job._run.was_interrupted:
            return "the job was interrupted by a shutdown"
        if error is None or is_instance_of(error, (UnrecoverableError,)):
            return None
        if type(error) is Suspension:
            return f"the job cannot wait in step {error.args[1]!r}"
        for part in members_of(error) or [error]:
            if is_instance_of(part, (DelayJob, RateLimited, WaitForChildren)):
                return f"the job cannot be postponed ({describe(part)[0]})"
        if job.max_attempts > 1 and is_instance_of(error, (Exception,)):
            return describe(error)[0]
        return None
