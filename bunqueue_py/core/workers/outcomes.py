"""Turns what a handler has returned into the outcome of its run. All executors use this."""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable, Mapping, Sequence
from inspect import iscoroutine
from typing import Any, Literal, NamedTuple, cast

from bunqueue_py.core.engine.unstored_results import is_undone_work
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.cancellation import CLOSING
from bunqueue_py.core.model.rows import current_snapshot
from bunqueue_py.core.model.steps import HANDLER_TASK
from bunqueue_py.errors import (
    DelayJob,
    JobInterrupted,
    RateLimited,
    RunEnded,
    UnrecoverableError,
    ValidationError,
)

Fault = Literal[
    # The handler has raised the error, or has returned it for one job of a batch.
    "raised",
    # The handler has returned work that is undone, or results that do not match its batch. The job
    # fails without a retry, which would repeat the handler's side effects.
    "misused",
    # The handler has done its work, but its result cannot be stored; see `unstored_results.py`.
    "unstorable",
]


class RunError(NamedTuple):
    """The outcome of a run that has ended with an error."""

    error: BaseException
    fault: Fault = "raised"
    #: whether the retry rules allow a retry. Set only by a worker process, and only if the rules
    #: include functions that inspect the error. Otherwise the parent applies the rules itself
    is_retryable: bool | None = None


RunOutcome = bytes | RunError | None
"""The encoded result, an error, or `None` if the handler has returned `None`."""


def outcome_of(result: Any, encode: Callable[[Any], bytes]) -> RunOutcome:
    """Returns the outcome of a run whose handler has returned `result`."""
    if result is None:
        return None
    try:
        return encode(result)
    except BaseException as error:  # a serializer may raise anything
        fault: Fault = "misused" if is_undone_work(result) else "unstorable"
        return RunError(_coroutine_error(result) or error, fault)


_MISMATCH = (
    "a batch handler must return None, a dict from job to result, or a list with one result for "
    "each of its {} jobs (an exception fails that job), {}"
)


def results_by_job(results: Any, jobs: Sequence[Job], given: Sequence[Job]) -> Mapping[Job, Any]:
    """Returns what a batch handler has returned as a dict; see `outcomes_of_batch`."""
    if results is None:
        return dict.fromkeys(jobs)
    if problem := _mismatch(results, jobs, given):
        return dict.fromkeys(jobs, UnrecoverableError(_MISMATCH.format(len(jobs), problem)))
    return results if isinstance(results, Mapping) else dict(zip(jobs, results, strict=True))


def outcomes_of_batch(
    results: Any, jobs: Sequence[Job], given: Sequence[Job], encode: Callable[[Any], bytes]
) -> list[RunOutcome]:
    """Returns one outcome for each job of a batch. A result that is an exception fails its job. If
    `results` cannot be matched with the jobs, they all share one `RunError`. `given` is the copy of
    `jobs` that the handler has got."""
    if results is None:
        return [None] * len(jobs)
    if problem := _mismatch(results, jobs, given):
        return [RunError(ValidationError(_MISMATCH.format(len(jobs), problem)), "misused")] * len(
            jobs
        )
    if isinstance(results, Mapping):
        return [
            _outcome_in_batch(results[job], encode) if job in results else _missing(job)
            for job in jobs
        ]
    return [_outcome_in_batch(result, encode) for result in results]


def _outcome_in_batch(result: Any, encode: Callable[[Any], bytes]) -> RunOutcome:
    is_error = issubclass(type(result), BaseException)
    return RunError(result) if is_error else outcome_of(result, encode)


def _mismatch(results: Any, jobs: Sequence[Job], given: Sequence[Job]) -> str | None:
    """Says why the results cannot be matched with the jobs. The text is logged, so it must not
    contain the results, which may be secret."""
    if isinstance(results, Mapping):
        return "but its dict has a key that is none of the jobs" if results.keys() - jobs else None
    if not isinstance(results, (list, tuple)):
        return f"not {type(results).__name__}"
    if len(results) != len(jobs):
        return f"not a {type(results).__name__} of {len(results)}"
    # A handler may take jobs out of its list as it goes, if the others keep their order.
    remaining = map(id, jobs)
    if not all(id(job) in remaining for job in given):
        return "but it has reordered its jobs, so only a dict can say whose results these are"
    return None


def _missing(job: Job) -> RunError:
    error = ValidationError(f"the dict that the batch handler has returned lacks job {job.id}")
    return RunError(error, "misused")


def with_interruptions(jobs: Sequence[Job], outcomes: list[RunOutcome]) -> list[RunOutcome]:
    """Returns the outcomes of one handler call, replaced by `JobInterrupted` if the handler has
    found `job.cancelled` set for a close. It may then have left its work half done. An error of the
    handler is replaced only after `raise_if_set`, and `DelayJob` and `RateLimited` never are.

    In a batch, the interruption of one job replaces the outcomes of all jobs. But a handler that
    returns `JobInterrupted` for some jobs has said that it has finished the rest. Then only the
    jobs that were themselves interrupted have their outcomes replaced.
    """
    if not any(job._run.has_seen_close for job in jobs):
        return outcomes
    was_interrupted = any(job._run.was_interrupted for job in jobs)
    kept_errors = (DelayJob, RateLimited) if was_interrupted else (BaseException,)
    names_unfinished = any(_has_error(outcome, JobInterrupted) for outcome in outcomes)
    corrected: list[RunOutcome] = []
    for job, outcome in zip(jobs, outcomes, strict=True):
        is_finished = names_unfinished and not job._run.has_seen_close
        if is_finished or _has_error(outcome, *kept_errors):
            corrected.append(outcome)
        else:
            corrected.append(RunError(JobInterrupted(CLOSING)))
    return corrected


def _has_error(outcome: RunOutcome, *classes: type[BaseException]) -> bool:
    """Whether the outcome is an error of the handler itself, of one of these classes."""
    is_error = isinstance(outcome, RunError) and outcome.fault == "raised"
    return is_error and issubclass(type(cast(RunError, outcome).error), classes)


def _coroutine_error(result: Any) -> TypeError | None:
    """Returns an error if the result is a coroutine, which the handler should have awaited."""
    if not iscoroutine(result):
        return None
    result.close()
    return TypeError(
        "the handler returned a coroutine and did not run it: make the handler a coroutine "
        "function itself (async def)"
    )


async def finishing_steps(handler: Awaitable[Any]) -> Any:
    """Awaits a handler and returns its result. If the handler raises, first waits a limited time
    for the durable steps that still run in its other asyncio tasks. These steps can then store
    their results, so that the next run does not repeat them."""
    asyncio = sys.modules["asyncio"]  # Not imported above, as plain handlers do not need it.
    HANDLER_TASK.set(task := asyncio.current_task())
    try:
        return await handler
    except (GeneratorExit, KeyboardInterrupt, SystemExit):
        raise
    except BaseException as error:
        note = None if (job := current_snapshot()) is None else job._run.steps
        is_cancelled = issubclass(type(error), asyncio.CancelledError)
        if note is None or (is_cancelled and not note.has_cancelled_handler):
            raise
        if is_cancelled and hasattr(task, "uncancel"):
            task.uncancel()
        note.has_cancelled_handler = False
        await note.finish_steps()
        if is_cancelled:
            raise RunEnded("another asyncio task of the handler has ended the run") from None
        raise
