"""The option `on_failure` of a task or a worker: its checks, and the call of its function.

See `core/model/failure_calls.py` for the mechanism.
"""

from __future__ import annotations

import inspect
import json
from collections.abc import Callable, Sequence
from typing import Any

from bunqueue_py._arguments import shown
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import is_function
from bunqueue_py.core.model.failure import CANCELLED_REASONS
from bunqueue_py.core.model.failure_calls import ON_FAILURE_TAG
from bunqueue_py.core.model.rows import DATA
from bunqueue_py.core.util.signatures import signature_of
from bunqueue_py.errors import UnrecoverableError, ValidationError
from bunqueue_py.types import JobState

OnFailure = Callable[[Job], object]


def check_on_failure(fn: Any) -> None:
    """Raises `ValidationError` unless `fn` is a plain or async function that can take one `Job`.
    The mistake would otherwise show only at the first failure, perhaps months later."""
    generators = inspect.isgeneratorfunction, inspect.isasyncgenfunction
    if not callable(fn) or any(is_function(is_kind, fn) for is_kind in generators):
        raise ValidationError(
            f"on_failure needs a plain or async function that takes a Job, not {shown(fn)}"
        )
    try:
        signature = signature_of(fn)
    except ValueError:
        return  # A built-in function may have no signature.
    try:
        signature.bind(None)
    except TypeError:
        raise ValidationError(
            f"on_failure calls {shown(fn)} with one argument, the failed Job, but its parameters "
            f"are {signature}"
        ) from None


def is_async_function(fn: Callable[..., object]) -> bool:
    """Whether `fn` is an async function, or a plain wrapper around one, such as an async task."""
    return any(is_function(inspect.iscoroutinefunction, each) for each in (fn, inspect.unwrap(fn)))


def with_failure_tag(options: dict[str, Any]) -> dict[str, Any]:
    """Returns the options for a job whose failure must be reported."""
    tags = options.get("tags", ())
    if isinstance(tags, str) or not isinstance(tags, Sequence):
        return options  # The check of the options refuses these tags.
    if ON_FAILURE_TAG in tags:
        return options
    return {**options, "tags": [*tags, ON_FAILURE_TAG]}


def failed_job_of(call: Job) -> Job:
    """Returns the job whose failure this job reports, as that job was when it failed."""
    from bunqueue_py.core.model.codec import row_from_parts

    text = None if call._extras is None else call._extras.failed_job
    if text is None:
        raise UnrecoverableError(f"only the queue itself can add a job named {call.name!r}")
    row = row_from_parts(json.loads(text), call._row[DATA], call._options.max_timeline)
    job = Job.of(call._manager, row, JobState.FAILED)
    if job.failed_reason in CANCELLED_REASONS:
        job._state = JobState.CANCELLED
    return job


def call_on_failure(fn: OnFailure, failed: Job) -> None:
    """Calls the function outside of an event loop. A lambda may still return a coroutine."""
    if inspect.iscoroutine(outcome := fn(failed)):
        import asyncio

        asyncio.run(outcome)


async def await_on_failure(fn: OnFailure, failed: Job) -> None:
    """Calls a function for which `is_async_function` is true."""
    if inspect.isawaitable(outcome := fn(failed)):
        await outcome
