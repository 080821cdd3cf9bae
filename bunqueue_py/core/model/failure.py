"""`Failure`: what is stored of an exception. That is its text and its traceback, both of limited
length."""

from __future__ import annotations

from collections.abc import Callable
from functools import lru_cache
from typing import Any, NamedTuple, TypeVar, cast

from bunqueue_py._arguments import clamped_ms
from bunqueue_py.core.model.tracebacks import traceback_lines, trimmed
from bunqueue_py.errors import DelayJob, JobInterrupted, RateLimited, WaitForChildren
from bunqueue_py.types import FailureReason

MAX_ERROR_CHARACTERS = 8_192
_MAX_LINE_CHARACTERS = 1_000
_MAX_STACK_LINES = 1_000


class Failure(NamedTuple):
    """Why a run failed: the reason, the text of the error, and the lines of its traceback."""

    reason: FailureReason
    error: str
    stack: tuple[str, ...] = ()


T = TypeVar("T")
_first_equal: Callable[[Any], Any] = lru_cache(256, typed=True)(lambda value: value)


def shared(value: T) -> T:
    """Returns an equal value that was seen recently, if there is one. Jobs mostly fail with the
    same few errors and tracebacks, which then take their memory only once."""
    return cast("T", _first_equal(value))


@lru_cache(32)
def shared_failure(failure: Failure) -> Failure:
    """Returns one object for equal failures. Failures that differ, for example by an id in the
    error's text, still share the equal lines of their tracebacks."""
    return Failure(failure.reason, shared(failure.error), tuple(map(_first_equal, failure.stack)))


def dependency_timeout_failure(timeout_ms: int) -> Failure:
    """Returns the failure of a job that has waited too long for its dependencies."""
    text = f"waited for other jobs beyond the dependency_timeout of {timeout_ms / 1000:.10g} s"
    return Failure(FailureReason.DEPENDENCY_TIMEOUT, text)


REPLACED = Failure(FailureReason.CANCELLED, "replaced by a newer job with its deduplication key")


def timeout_failure(timeout_ms: int) -> Failure:
    return Failure(FailureReason.TIMEOUT, f"ran longer than its timeout of {timeout_ms / 1000:g} s")


class RemoteError(NamedTuple):
    """An exception that was raised in another process: its text, the lines of its traceback, and
    the import paths of its class and base classes, `module:name`."""

    text: str
    stack: tuple[str, ...]
    classes: tuple[str, ...]


class HandlerError(Exception):
    """The error of a job whose worker process has died. An exception that a handler raises in
    another process can be represented by a subclass with that exception's class name."""


def plain_attribute(error: object, name: str) -> Any:
    """Returns an attribute of an exception, or `None`. Does not call the `__getattr__` of its
    class, which belongs to the application and may raise anything."""
    try:
        return object.__getattribute__(error, name)
    except AttributeError:
        return None


def delay_ms_of(error: BaseException) -> int | None:
    """Returns the valid delay of a `DelayJob` or `RateLimited`; `None` if it has none."""
    try:
        return clamped_ms(plain_attribute(error, "delay_ms"))
    except Exception:  # The application's subclass may set `delay_ms` to anything, or not at all.
        return None


def members_of(
    error: BaseException, members: list[BaseException] | None = None
) -> list[BaseException]:
    """Returns the exceptions in an exception group and in its nested groups, without those that a
    worker would treat like an earlier one. The list is empty for any other exception.

    If `members` is given, first stores them on `error`. This is for a group that was raised in a
    worker process.
    """
    if members:
        object.__setattr__(error, "_bunqueue_members", members)
    found: dict[object, BaseException] = {}
    for part in leaves_of(error):
        found.setdefault((id(type(part)), delay_ms_of(part)), part)
    return plain_attribute(error, "_bunqueue_members") or list(found.values())


def leaves_of(error: BaseException) -> list[BaseException]:
    """Returns all exceptions in an exception group and in its nested groups."""
    leaves = []
    todo = [error]
    for part in todo:
        # The class is found by name, because Python 3.10 has it only as a backport.
        if any(cls.__name__ == "BaseExceptionGroup" for cls in type(part).__mro__):
            todo += plain_attribute(part, "exceptions") or ()
        elif part is not error:
            leaves.append(part)
    return leaves


def retry_answer_of(error: BaseException, is_retryable: bool | None = None) -> bool | None:
    """Returns whether a worker process has found the error retryable; `None` if none has decided.

    If `is_retryable` is given, first stores that answer on `error`.
    """
    if is_retryable is not None:
        object.__setattr__(error, "_bunqueue_retry_answer", is_retryable)
    return plain_attribute(error, "_bunqueue_retry_answer")  # type: ignore[no-any-return]


def remote_of(error: BaseException | str, remote: RemoteError | None = None) -> RemoteError | None:
    """Returns the `RemoteError` of an exception; `None` if it was raised here.

    If `remote` is given, first stores it on `error`.
    """
    if remote is not None:
        object.__setattr__(error, "_bunqueue_remote", remote)
    return plain_attribute(error, "_bunqueue_remote")  # type: ignore[no-any-return]


def undecodable_of(error: BaseException | str, job_id: str | None = None) -> str | None:
    """Returns the id of the job whose payload failed to decode with this error, or `None`.

    If `job_id` is given, first stores it on `error`.
    """
    if job_id is not None:
        object.__setattr__(error, "_bunqueue_undecodable", job_id)
    return plain_attribute(error, "_bunqueue_undecodable")  # type: ignore[no-any-return]


def unreadable_of(error: BaseException | str, job_id: str | None = None) -> str | None:
    """Returns the id of the job that `ReadCheck` has refused with this error, or `None`.

    If `job_id` is given, first stores it on `error`.
    """
    if job_id is not None:
        object.__setattr__(error, "_bunqueue_unreadable", job_id)
    return plain_attribute(error, "_bunqueue_unreadable")  # type: ignore[no-any-return]


def bounded(text: str, limit: int = MAX_ERROR_CHARACTERS) -> str:
    """Cuts the text to `limit` characters, and escapes characters that UTF-8 cannot encode."""
    if len(text) > limit:
        text = f"{text[: limit - 40]}... ({len(text):,} characters in all)"
    return text.encode("utf-8", "backslashreplace").decode()[:limit]


def one_line(text: str) -> str:
    """Returns the text without line breaks, cut to 500 characters, for logging."""
    return bounded(" ".join(text[:_MAX_LINE_CHARACTERS].split()), 500)


def describe(error: BaseException | str) -> tuple[str, tuple[str, ...]]:
    """Returns the text of an error and the lines of its traceback, both of limited length.

    Calls the `__str__` of the error, so it must not be called under a lock. Never raises an
    `Exception`.
    """
    # Avoid `isinstance`, which reads `error.__class__` and so may run the application's code.
    if issubclass(type(error), str):
        return bounded(str.__str__(error)), ()  # `str` would give the name of an enum's member.
    remote = remote_of(error)
    if remote is not None:
        return bounded(remote.text), remote.stack
    kind = type(error).__name__
    try:
        message = str(error)
    except BaseException as broken:  # the application's __str__ may raise anything
        message = f"(its text is unavailable: __str__ raised {type(broken).__name__})"
    text = bounded(f"{kind}: {message}" if message else kind)
    trace = plain_attribute(error, "__traceback__")
    lines = traceback_lines(cast("BaseException", error), trace, text)
    stack = tuple(bounded(line, _MAX_LINE_CHARACTERS) for line in lines)
    return text, trimmed(stack, _MAX_STACK_LINES)


def type_of_error(error: BaseException | str) -> str | None:
    """Returns the full name of the exception's class; `None` for an error that is only a text."""
    kind = type(error)
    remote = remote_of(error)
    if issubclass(kind, str) or (remote is not None and not remote.classes):
        return None
    path = class_path(kind) if remote is None else remote.classes[0]
    return bounded(path.removeprefix("builtins:").replace(":", "."), _MAX_LINE_CHARACTERS)


def class_path(cls: type) -> str:
    """Returns `module:name`, which is the same in a worker process and in its parent."""
    # multiprocessing imports the parent's main module under another name.
    module = "__main__" if cls.__module__ == "__mp_main__" else cls.__module__
    return f"{module}:{cls.__qualname__}"


CANCELLED_REASONS = (FailureReason.CANCELLED, FailureReason.DISCARDED)
"""The reasons of the jobs that a user has ended on purpose."""
FINAL_REASONS = (
    FailureReason.UNRECOVERABLE,
    FailureReason.TTL_EXPIRED,
    FailureReason.DEPENDENCY_TIMEOUT,
    FailureReason.DEPENDENCY_REMOVED,
)
"""A dead letter with one of these reasons gets no automatic retry. That would fail again, repeat
work that is done, or run the job too late."""
DEPENDENCY_REASONS = (FailureReason.DEPENDENCY_FAILED, FailureReason.DEPENDENCY_REMOVED)
"""The reasons of the jobs that have failed because a dependency has ended without a result."""


def deciding_member(error: BaseException) -> BaseException:
    """Returns the exception that determines what happens to the job, which is usually `error`
    itself. If `error` is an exception group whose members all ask to run the job later, returns one
    member: `RateLimited` is preferred, and then the longest delay."""
    members = members_of(error)
    kinds = (DelayJob, RateLimited, WaitForChildren, JobInterrupted)
    if not members or not all(issubclass(type(member), kinds) for member in members):
        return error
    return max(members, key=lambda m: (issubclass(type(m), RateLimited), delay_ms_of(m) or 0))


def is_instance_of(error: BaseException, classes: tuple[type[BaseException], ...]) -> bool:
    """Like `isinstance`, but also recognizes the substitute for an error of a worker process."""
    if issubclass(type(error), classes):
        return True
    remote = remote_of(error)
    return remote is not None and any(class_path(cls) in remote.classes for cls in classes)


DISCARDED = Failure(FailureReason.DISCARDED, "discarded while it was pending")


def cancellation(why: str | None) -> Failure:
    """The failure of a cancelled job, which may have been running or waiting."""
    text = "cancelled before it finished" if why is None else f"cancelled: {bounded(why, 4_000)}"
    return Failure(FailureReason.CANCELLED, text)
