"""`Failure`: what is stored of an exception. That is its text and the end of its traceback, both of
limited length.
"""

from __future__ import annotations

import traceback
from typing import Any, NamedTuple

from ..types import FailureReason

MAX_ERROR_CHARACTERS = 8_192
_MAX_LINE_CHARACTERS = 1_000
_MAX_STACK_LINES = 1_000
_HEADER = "Traceback (most recent call last):\n"


class Failure(NamedTuple):
    """Why a run failed: the reason, the text of the error, and the lines of its traceback."""

    reason: FailureReason
    error: str
    stack: tuple[str, ...] = ()


class RemoteError(NamedTuple):
    """An exception that was raised in another process: its text, the lines of its traceback, and
    the import paths of its class and base classes, `module:name`."""

    text: str
    stack: tuple[str, ...]
    classes: tuple[str, ...]


class HandlerError(Exception):
    """Replaces an exception of a handler in another process, if its class cannot be imported here.

    Its text begins with the name of that class.
    """


def plain_attribute(error: object, name: str) -> Any:
    """Returns an attribute of an exception, or `None`. Does not call the `__getattr__` of its
    class, which belongs to the application and may raise anything."""
    try:
        return object.__getattribute__(error, name)
    except AttributeError:
        return None


def remote_of(error: BaseException | str, remote: RemoteError | None = None) -> RemoteError | None:
    """Returns the `RemoteError` of an exception; `None` if it was raised here.

    With `remote`, sets it first.
    """
    if remote is not None:
        object.__setattr__(error, "_bunqueue_remote", remote)
    return plain_attribute(error, "_bunqueue_remote")  # type: ignore[no-any-return]


def undecodable_of(error: BaseException | str, job_id: str | None = None) -> str | None:
    """Returns the id of the job whose payload failed to decode with this error, or `None`.

    With `job_id`, sets it first.
    """
    if job_id is not None:
        object.__setattr__(error, "_bunqueue_undecodable", job_id)
    return plain_attribute(error, "_bunqueue_undecodable")  # type: ignore[no-any-return]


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
    # isinstance() would ask the error for its __class__
    if issubclass(type(error), str):
        return bounded(str(error)), ()
    remote = remote_of(error)
    if remote is not None:
        return bounded(remote.text), remote.stack
    kind = type(error).__name__
    try:
        message = str(error)
    except BaseException as broken:  # the application's __str__ may raise anything
        message = f"(its text is not to be had: __str__ raised {type(broken).__name__})"
    text = bounded(f"{kind}: {message}" if message else kind)
    return text, _stack(error, text)


def type_of_error(error: BaseException | str) -> str | None:
    """Returns the full name of the exception's class; `None` for an error that is only a text."""
    kind, remote = type(error), remote_of(error)
    if issubclass(kind, str) or (remote is not None and not remote.classes):
        return None
    path = f"{kind.__module__}:{kind.__qualname__}" if remote is None else remote.classes[0]
    # multiprocessing has a name of its own for the main module
    path = path.removeprefix("builtins:").replace("__mp_main__:", "__main__:")
    return bounded(path.replace(":", "."), _MAX_LINE_CHARACTERS)


def _stack(error: BaseException | str, text: str) -> tuple[str, ...]:
    try:
        # only the innermost frames, because a recursion may have 10,000
        frames = traceback.extract_tb(
            plain_attribute(error, "__traceback__"), limit=-_MAX_STACK_LINES // 2
        )
        entries = _cause(error) + frames.format()
        lines = [line for entry in entries for line in entry.rstrip("\n").split("\n")]
    except Exception:  # source files that cannot be read, broken loaders
        lines = []
    lines.append(text)
    return tuple(bounded(line, _MAX_LINE_CHARACTERS) for line in lines[-_MAX_STACK_LINES:])


def _cause(error: BaseException | str) -> list[str]:
    """Returns what Python prints above a traceback about the exceptions that caused it, without the
    first `Traceback` line."""
    cause = plain_attribute(error, "__cause__")
    why = "The above exception was the direct cause of the following exception:"
    if cause is None and not plain_attribute(error, "__suppress_context__"):
        cause = plain_attribute(error, "__context__")
        why = "During handling of the above exception, another exception occurred:"
    if cause is None:
        return []
    limit = -_MAX_STACK_LINES // 2
    try:
        trace = plain_attribute(cause, "__traceback__")
        shown = traceback.format_exception(type(cause), cause, trace, limit=limit)
    except Exception:  # an exception whose attributes cannot be read
        return []
    return [*shown[shown[0] == _HEADER :], f"\n{why}\n\n{_HEADER}"]


def trimmed(stack: tuple[str, ...], limit: int) -> tuple[str, ...]:
    """Returns the last `limit` lines; none for 0."""
    return stack[-limit:] if limit else ()
