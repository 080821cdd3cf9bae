"""A traceback as the lines that are stored: formatting them, and choosing which to keep.

The lines are those that Python prints, without the first `Traceback (most recent call last):`. An
exception's own line, with its class and message, is one entry even if the message has line
breaks.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from enum import IntEnum, auto
from traceback import StackSummary, TracebackException, walk_tb
from types import FrameType, TracebackType
from typing import Any, NamedTuple

from bunqueue_py import errors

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
