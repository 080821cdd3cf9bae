"""Applies `retry_on` and `no_retry_on` to an error.

A function among the rules must see the real exception, and the parent of a worker process may
have only a substitute. So the process applies such rules itself, and sends its answer with the
error.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager
from inspect import iscoroutine
from typing import Any

from bunqueue_py.core.model.failure import class_path, is_instance_of, leaves_of, members_of
from bunqueue_py.core.model.import_paths import import_object, path_for_process
from bunqueue_py.core.model.rows import CURRENT_JOB, JobSnapshot
from bunqueue_py.core.model.steps import Suspension
from bunqueue_py.core.model.worker_options import Errors, RetryRules, name_of_function
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import (
    DelayJob,
    JobInterrupted,
    RateLimited,
    UnrecoverableError,
    WaitForChildren,
)

_log = get_logger("bunqueue_py.worker")

_NO_FAILURES = (DelayJob, JobInterrupted, RateLimited, Suspension, WaitForChildren)


@contextmanager
def as_current_job(job: JobSnapshot) -> Iterator[None]:
    """Makes `current_job()` return this job inside the block. Functions in `retry_on` and
    `no_retry_on` run outside the handler, but may still call `current_job()`."""
    before = CURRENT_JOB.set(job)
    try:
        yield
    finally:
        CURRENT_JOB.reset(before)


def is_retryable(rules: RetryRules, error: BaseException, *, may_ask: bool = True) -> bool:
    """Whether `retry_on` and `no_retry_on` allow a retry after this error.

    The functions among the rules are called only if `may_ask` is true. A function that is not
    called, or that raises, does not prevent the retry.
    """
    # If a rule is a function, check every exception of an exception group, since the function may
    # treat two errors of one class differently. Otherwise one error of each class is enough.
    members = leaves_of(error) if may_ask and rules.has_functions else members_of(error)

    def matches(errors: Errors, part: BaseException, no_answer: bool) -> bool:
        # A rule may name the class of an exception group, or the class of one of its members.
        if _has_class(part, errors) or _has_class(error, errors):
            return True
        if not may_ask or issubclass(type(part), _NO_FAILURES):
            return no_answer and bool(errors.functions)
        if members and part is error:
            # The functions were already called with each member of this exception group, so do not
            # call them with the group itself.
            return False
        return any(_answer(fn, part, no_answer) for fn in errors.functions)

    def allows(part: BaseException) -> bool:
        if issubclass(type(part), UnrecoverableError):
            return False
        if rules.no_retry_on is not None and matches(rules.no_retry_on, part, no_answer=False):
            return False
        return rules.retry_on is None or matches(rules.retry_on, part, no_answer=True)

    answers = set(map(allows, members))
    return answers.pop() if len(answers) == 1 else allows(error)


def _has_class(error: BaseException, errors: Errors) -> bool:
    if is_instance_of(error, errors.classes):
        return True
    return any(class_path(cls) in errors.class_paths for cls in type(error).__mro__)


def _answer(fn: Callable[[Any], object], error: BaseException, no_answer: bool) -> bool:
    try:
        answer = fn(error)
        if iscoroutine(answer):
            answer.close()
            raise TypeError("the function returned a coroutine, but must return true or false")
        return bool(answer)
    except BaseException:  # The application's function may raise anything.
        _log.error(
            "the function %s of retry_on or no_retry_on failed for a %s, so it allows a retry",
            name_of_function(fn),
            type(error).__name__,
            exc_info=True,
        )
        return no_answer


PackedRules = Sequence["tuple[list[str], list[str]] | None"]
"""The retry rules as they are sent to a worker process: one item for `retry_on` and one for
`no_retry_on`. Each is (import paths of classes, import paths of functions), or `None` if unset."""


def pack_rules(rules: RetryRules) -> PackedRules | None:
    """Returns the rules as import paths for a worker process. Returns `None` if they have no
    functions, since the parent then applies them itself. Raises `ValidationError` for a function
    that a process cannot import."""
    if not rules.has_functions:
        return None
    return [
        errors and (list(map(class_path, errors.classes)), _paths(errors.functions, option))
        for option, errors in rules._asdict().items()
    ]


def _paths(functions: Iterable[Callable[[Any], object]], option: str) -> list[str]:
    return [path_for_process(fn, f"function of {option}") for fn in functions]


def unpack_rules(packed: PackedRules) -> RetryRules:
    """Rebuilds the rules in a worker process, and imports their functions. Classes are compared by
    name, since they need not be importable."""
    retry_on, no_retry_on = (
        paths and Errors((), tuple(map(import_object, paths[1])), tuple(paths[0]))
        for paths in packed
    )
    return RetryRules(retry_on, no_retry_on)
