"""What is stored of a failed run, and the jobs that call `on_failure` functions."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Iterator, Sequence
from enum import IntEnum, auto
from functools import lru_cache
from traceback import StackSummary, TracebackException, walk_tb
from types import FrameType, TracebackType
from typing import Any, NamedTuple, TypeVar, cast

from bunqueue_py import errors
from bunqueue_py._arguments import clamped_ms
from bunqueue_py.errors import DelayJob, JobInterrupted, RateLimited, WaitForChildren
from bunqueue_py.types import FailureReason

# -- tracebacks ------------------------------------------------------------------------------------
# A traceback as the lines that are stored: formatting them, and choosing which to keep.
#
# The lines are those that Python prints, without the first `Traceback (most recent call last):`. An
# exception's own line, with its class and message, is one entry even if the message has line
# breaks.


_HEADER = "Traceback (most recent call last):"
_MAX_FRAMES = 500
"""How many frames of each exception are kept, from the innermost. A recursion may have 10,000."""

_CALLERS = re.compile(
    r"(bunqueue_py|asyncio|concurrent|contextlib|asgiref|django\.tasks|django_tasks)(\.|$)"
)
"""The modules through which a worker calls a handler."""

_FRAME = '  File "'
_LIBRARY_FRAME = _FRAME + os.path.dirname(errors.__file__) + os.sep
_PLACE = re.compile(r'  File "(?P<file>.*)", line (?P<line>\d+), in (?P<function>.*)')
# These go by the names of folders, because the lines may come from another installation of Python.
_INSTALLED = re.compile(r"[/\\](site|dist)-packages[/\\]")
_STANDARD = re.compile(r"^<|/lib(64)?/(python|pypy)3\.\d+t?/|\\Lib\\")
#: what Python puts before each line of an exception group
_MARGIN = re.compile(r"^(?: {2})+[|+] ?")
_GROUP = ("  + ", "  | ", "  +-")
_OUTERMOST_MARGIN = len(_GROUP[0])
_DECORATION = re.compile(
    rf"[ ~^]+|(?:Exception Group )?{re.escape(_HEADER)}|(?:-\+)?-{{16}}.*"
    r"|  \[Previous line repeated .*"
)
_LINKS = (
    "The above exception was the direct cause of the following exception:",
    "During handling of the above exception, another exception occurred:",
)


class _Kind(IntEnum):
    """The kinds of lines in a traceback, by importance. Shortening drops the later kinds first."""

    RAISED = auto()  # the line with the class and message of the exception that ended the attempt
    EXCEPTION = auto()  # the same line of a cause, or of a member of a group
    NOTE = auto()
    FRAME = auto()
    DECORATION = auto()
    LIBRARY = auto()


class _Line(NamedTuple):
    kind: _Kind
    margin: int
    text: str


class JobTraceback(Exception):
    """Shows a failed job's traceback in the chain of another exception. Its argument is the lines,
    which are joined only if somebody reads them."""

    def __str__(self) -> str:
        return "\n".join(["the job failed here:", *self.args[0]])


def is_caller(frame: FrameType) -> bool:
    """Whether the frame belongs to a module through which a worker calls a handler."""
    return is_caller_module(str(frame.f_globals.get("__name__")))


def is_caller_module(name: str) -> bool:
    return _CALLERS.match(name) is not None


def _without_callers(trace: TracebackType | None) -> TracebackType | None:
    """Returns the traceback from the application's code on. If it has no such code, returns only
    the frame that has raised the exception."""
    while trace is not None and trace.tb_next is not None and is_caller(trace.tb_frame):
        trace = trace.tb_next
    return trace


def application_frames(trace: TracebackType | None) -> list[tuple[FrameType, int]]:
    """Returns the frames and their line numbers, beginning at the application's code."""
    return list(walk_tb(_without_callers(trace)))[-_MAX_FRAMES:]


def _drop_callers(summary: TracebackException, error: Any) -> None:
    """Makes the tracebacks of an exception and of its causes begin at the application's code."""
    while True:
        del summary.stack[: -len(application_frames(error.__traceback__))]
        if summary.__cause__ is not None:
            summary = summary.__cause__
            error = error.__cause__
        elif summary.__context__ is not None:
            summary = summary.__context__
            error = error.__context__
        else:
            return


def _drop_job_tracebacks(whole: TracebackException, raised: BaseException) -> None:
    """Leaves out the tracebacks of the jobs that a handler has waited for. They may quote values
    that the dashboard hides only on the pages of those jobs."""
    pending: list[tuple[Any, Any]] = [(whole, raised)]
    for summary, error in pending:  # The list grows in the loop.
        if summary is None:
            continue
        context = error.__context__
        if type(context) is JobTraceback and summary.__context__ is not None:
            summary.__suppress_context__ |= context.__suppress_context__
            summary.__context__ = summary.__context__.__context__
            context = context.__context__
        pending += [(summary.__cause__, error.__cause__), (summary.__context__, context)]
        if members := getattr(summary, "exceptions", None):
            pending += zip(members, error.exceptions, strict=False)


def application_traceback(error: BaseException) -> str:
    """Returns what Python prints for the exception, beginning at the application's code."""
    whole = TracebackException.from_exception(error, limit=-_MAX_FRAMES)
    _drop_callers(whole, error)
    return "".join(whole.format())


def traceback_lines(error: BaseException, trace: TracebackType | None, text: str) -> list[str]:
    """Formats an exception with its causes, notes and members. `text` is the line with the
    exception's class and message."""
    try:
        whole = TracebackException(type(error), error, _without_callers(trace), limit=-_MAX_FRAMES)
        _drop_callers(whole, error)
        _drop_job_tracebacks(whole, error)
        parts = list(whole.format())
        last_lines = list(whole.format_exception_only())
        if parts[-len(last_lines) :] == last_lines:  # not for a group, which ends with its members
            # a SyntaxError begins with indented lines
            at = next(i for i, part in enumerate(last_lines) if not part.startswith(" "))
            parts[at - len(last_lines)] = f"{text}\n"
    except BaseException:  # the attributes of the application's exceptions may raise anything
        parts = [*_frames_only(trace), f"{text}\n"]
    lines = []
    for part in parts:
        has_lines = _without_margin(part).startswith((_FRAME, "\n"))
        lines += part[:-1].split("\n") if has_lines else [part.removesuffix("\n")]
    return lines[lines[0] == _HEADER :]


def _frames_only(trace: TracebackType | None) -> list[str]:
    try:
        return StackSummary.extract(iter(application_frames(trace))).format()
    except Exception:  # source files that cannot be read, broken loaders
        return []


def trimmed(stack: tuple[str, ...], limit: int) -> tuple[str, ...]:
    """Returns at most `limit` of the lines. The library's frames are dropped first, then outer
    frames. Each exception's own line and its notes are kept longest.

    >>> trimmed(('  File "a.py", line 1', '  File "b.py", line 2', "KeyError: 1", "a note"), 3)
    ('  File "b.py", line 2', 'KeyError: 1', 'a note')
    """
    if len(stack) <= limit:
        return stack
    # `depth` counts the frames between a line and its exception, which comes below it
    depth = 0
    has_raised = False
    ranks: list[tuple[_Kind, int, bool, int]] = []
    for at, (kind, margin, text) in reversed(list(enumerate(_parse(stack)))):
        if kind is _Kind.FRAME:
            is_first = text.startswith(_FRAME)
            ranks.append((kind, 0 if text in _LINKS else depth, not is_first, -at))
            depth += is_first
        elif kind is not _Kind.LIBRARY:
            if kind is _Kind.EXCEPTION:
                depth = 0
                if not has_raised and margin <= _OUTERMOST_MARGIN:
                    kind = _Kind.RAISED
                    has_raised = True
            ranks.append((kind, 0, False, at))
    return tuple(stack[at] for at in sorted(abs(rank[-1]) for rank in sorted(ranks)[:limit]))


def as_text(stack: Sequence[str]) -> str:
    """Joins the lines as Python prints them, without the last line break."""
    # a group has a header of its own, and a cause that was never raised has none
    needs_header = len(stack) < 2 or stack[0].startswith(_FRAME)
    return "\n".join([_HEADER, *stack] if needs_header else stack)


def has_details(stack: Sequence[str]) -> bool:
    """Whether there is more than one exception, or a note."""
    return sum(line.kind <= _Kind.NOTE for line in _parse(stack)) > 1


def group_members(stack: Sequence[str]) -> list[str]:
    """Returns the line with the class and message of each exception inside an exception group."""
    return [
        text
        for kind, margin, text in _parse(stack)
        if kind is _Kind.EXCEPTION and margin > _OUTERMOST_MARGIN
    ]


def place_of(stack: Sequence[str]) -> str | None:
    """The file, line and function of the application's innermost frame. The application may be an
    installed package itself, so the next choice is the innermost frame of any such package."""
    frames = [
        frame
        for kind, _, text in _parse(stack)
        if kind is _Kind.FRAME and (frame := _PLACE.fullmatch(text))
    ]
    if not frames:
        return None
    installed = [frame for frame in frames if _INSTALLED.search(frame["file"])]
    own = [each for each in frames if each not in installed and not _STANDARD.search(each["file"])]
    return "{file}:{line} in {function}".format_map((own or installed or frames)[-1])


def _parse(stack: Sequence[str]) -> Iterator[_Line]:
    """Yields each line with its kind and the width of its margin. Only the text can show the kind,
    since the lines may have come from another process."""
    kind = frame = _Kind.FRAME
    margin = 0
    for line in stack:
        # a line of source code may look like the margin of a member, but only outside of groups
        text = _without_margin(line) if margin or line.startswith(_GROUP) else line
        before = margin
        margin = len(line) - len(text)
        if not text:
            yield _Line(_Kind.DECORATION, margin, text)
            continue
        if text.startswith(_FRAME):
            kind = frame = _Kind.LIBRARY if text.startswith(_LIBRARY_FRAME) else _Kind.FRAME
        elif _DECORATION.fullmatch(text):
            kind = _Kind.LIBRARY if kind is _Kind.LIBRARY else _Kind.DECORATION
        elif text in _LINKS:
            kind = _Kind.FRAME
        elif kind <= _Kind.NOTE and margin == before:
            kind = _Kind.NOTE
        else:
            kind = frame if text.startswith("    ") else _Kind.EXCEPTION
        yield _Line(kind, margin, text)


def _without_margin(line: str) -> str:
    return _MARGIN.sub("", line, count=1)


# -- failure ---------------------------------------------------------------------------------------
# `Failure`: what is stored of an exception. That is its text and its traceback, both of limited
# length.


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


# -- failure calls ---------------------------------------------------------------------------------
# The jobs that call the `on_failure` function of a task or a worker.
#
# A job of such a task has the tag `ON_FAILURE_TAG`. When the job fails permanently, the engine adds
# a second job in the same change, so no kill can separate the two. The second job, the failure
# call, has the data of the failed job and a copy of its row. That is why the function gets the job
# as it was when it failed, even if the dead letter has been retried or deleted since.
#
# The call is named `<name>.on_failure`, and inherits the job's `remove_on_fail`. While the job's
# handler still runs, the call is delayed; the end of that overrun makes it ready.
#
# A worker's `on_failure` gets its calls from a queue of their own, so that no handler or pull of
# the failed job's queue can take them. The worker gives that queue the setting
# `takes_failure_calls`, and from then on each job that fails permanently causes a call, however and
# wherever it fails.
#
# `_add_failure_call` in `02_jobs.sql` has the same rules for PostgreSQL.


ON_FAILURE_TAG = "bunqueue:on_failure"
FAILURE_CALL_SUFFIX = ".on_failure"
QUEUE_SUFFIX = ":on_failure"


def queue_of_failure_calls(queue: str) -> str:
    """The name of the queue that has the calls of `on_failure` for the workers of this queue."""
    return queue + QUEUE_SUFFIX


def name_of_failure_call(name: str) -> str:
    """The name of the job that reports the failure of a job with this name."""
    return name + FAILURE_CALL_SUFFIX
