"""Carries an exception from a worker process to its parent.

Retry rules, listeners and error trackers in the parent should see what they would see on a
thread. So the parent rebuilds the exception with its name, message, notes, traceback and cause.
"""

from __future__ import annotations

import builtins
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from types import FunctionType, TracebackType
from typing import Any, NamedTuple

from bunqueue_py.core.model.failure import (
    HandlerError,
    RemoteError,
    bounded,
    class_path,
    delay_ms_of,
    describe,
    members_of,
    plain_attribute,
    remote_of,
    undecodable_of,
    unreadable_of,
)
from bunqueue_py.core.model.steps import Suspension, read_key, steps_to_redo
from bunqueue_py.core.model.tracebacks import application_frames
from bunqueue_py.core.serializers import JsonSerializer, Serializer
from bunqueue_py.errors import (
    DelayJob,
    JobInterrupted,
    RateLimited,
    UnrecoverableError,
    WaitForChildren,
)

_MAX_CAUSES = 5


class _Packed(NamedTuple):
    """An exception as JSON values. `frames`: the module, file, function and line of each frame.
    `cause`, `context` and `members` are packed exceptions too."""

    text: str
    stack: Sequence[str]
    classes: list[str]
    attribute: Any
    arguments: list[Any] | None
    undecodable: str | None
    unreadable: str | None
    redo: Any
    notes: list[str]
    frames: list[tuple[str, str, str, int]]
    cause: Sequence[Any] | None
    context: Sequence[Any] | None
    members: list[Sequence[Any]]


def pack_error(error: BaseException, serializer: Serializer) -> tuple[Sequence[Any], bytes]:
    """Packs an exception into values and a blob for `unpack_error`. The blob has the whole
    exception, if the serializer can encode it."""
    values = _pack(error, _MAX_CAUSES)
    if not isinstance(serializer, JsonSerializer):
        # If encoding fails, the parent rebuilds the exception from `values` alone.
        with suppress(BaseException):
            return values, serializer.dumps(error)
    return values, b""


def _pack(error: BaseException, depth: int) -> _Packed:
    """Converts an exception to JSON values, with up to `depth` levels of its causes."""
    text, stack = describe(error)
    cause = _original(error, "__cause__")
    context = _original(error, "__context__")
    if cause is not None or _original(error, "__suppress_context__"):
        context = None
    notes = _original(error, "__dict__").get("__notes__")
    if type(notes) is not list:
        notes = []
    frames = [
        (str(frame.f_globals.get("__name__")), frame.f_code.co_filename, frame.f_code.co_name, line)
        for frame, line in application_frames(_original(error, "__traceback__"))
    ]
    return _Packed(
        text=text,
        # A worker process names the main module `__mp_main__`. Remove that prefix from class names,
        # so that the traceback reads as it would in the parent.
        stack=[line.replace("__mp_main__.", "") for line in stack],
        classes=[class_path(c) for c in type(error).__mro__ if c not in (BaseException, object)],
        attribute=_library_attribute(error),
        arguments=_builtin_arguments(error),
        undecodable=undecodable_of(error),
        unreadable=unreadable_of(error),
        redo=steps_to_redo(error),
        notes=[bounded(note) for note in notes if type(note) is str],
        frames=frames,
        cause=_pack(cause, depth - 1) if depth and cause is not None else None,
        context=_pack(context, depth - 1) if depth and context is not None else None,
        members=[_pack(member, 0) for member in members_of(error)],
    )


def _original(error: BaseException, name: str) -> Any:
    """An attribute as Python has stored it, even if the application's class overrides the name."""
    return vars(BaseException)[name].__get__(error)


def _library_attribute(error: BaseException) -> Any:
    """Returns what the parent must pass to the constructor to recreate one of this library's
    exceptions, such as the delay of a `DelayJob`. Returns `None` for other exceptions."""
    if issubclass(type(error), (DelayJob, RateLimited)):
        delay_ms = delay_ms_of(error)
        return None if delay_ms is None else delay_ms / 1000
    if issubclass(type(error), JobInterrupted):
        return plain_attribute(error, "reason")
    return error.args if type(error) is Suspension else None


def _builtin_arguments(error: BaseException) -> list[Any] | None:
    """The arguments of a builtin exception, if they are a few values that JSON can hold."""
    if type(error) is not getattr(builtins, type(error).__name__, None) or len(error.args) >= 10:
        return None
    # Try the arguments from `__reduce__` first. Unlike `args`, they include the file names of an
    # `OSError`.
    for arguments in (error.__reduce__()[1], error.args):
        if all(isinstance(a, (str, int, float, type(None))) for a in arguments):
            return [a[:8_000] if isinstance(a, str) else a for a in arguments]
    return None


def unpack_error(values: Sequence[Any], blob: bytes, serializer: Serializer) -> BaseException:
    """Unpacks the exception of `pack_error`: of the same class if possible, otherwise of a
    substitute with the same name."""
    packed = _Packed(*values)
    error = _decoded(blob, serializer)
    if error is None:
        error = _rebuilt(packed)
    # Bypass the exception's own `__setattr__`, which may forbid assignments, as that of a frozen
    # dataclass does.
    assign = object.__setattr__
    assign(error, "__traceback__", _traceback_of(packed.frames))
    if packed.notes:
        assign(error, "__notes__", packed.notes)
    if packed.cause is not None:
        assign(error, "__cause__", unpack_error(packed.cause, b"", serializer))
    if packed.context is not None:
        assign(error, "__context__", unpack_error(packed.context, b"", serializer))
    remote_of(error, RemoteError(packed.text, tuple(packed.stack), tuple(packed.classes)))
    undecodable_of(error, packed.undecodable)
    unreadable_of(error, packed.unreadable)
    members_of(error, [unpack_error(member, b"", serializer) for member in packed.members])
    if packed.redo:
        steps_to_redo(error, list(map(read_key, packed.redo)))
    return error


def _decoded(blob: bytes, serializer: Serializer) -> BaseException | None:
    try:
        error = serializer.loads(blob) if blob else None
    except Exception:  # the exception's class may raise anything
        return None
    return error if issubclass(type(error), BaseException) else None


def _rebuilt(packed: _Packed) -> BaseException:
    classes = packed.classes
    for cls in (DelayJob, RateLimited, JobInterrupted):
        if packed.attribute is not None and class_path(cls) in classes:
            return cls(packed.attribute)
    if class_path(Suspension) in classes:
        return Suspension(*packed.attribute)
    path = classes[0] if classes else class_path(BaseException)
    if packed.arguments is not None:
        with suppress(Exception):
            builtin: BaseException = getattr(builtins, path.partition(":")[2])(*packed.arguments)
            return builtin
    message = packed.text.partition(": ")[2]
    for base in (WaitForChildren, UnrecoverableError):
        if class_path(base) in classes:
            return _substitute(path, base)(message)
    return _substitute(path, HandlerError)(message)


@lru_cache(maxsize=256)
def _substitute(path: str, base: type[BaseException]) -> type[BaseException]:
    """A subclass of `base` that is named like the class at `path`. The real class would not do,
    because its methods may need attributes that have stayed in the worker process."""
    if path == class_path(base):
        return base
    module, _, name = path.partition(":")
    return type(name.rpartition(".")[2], (base,), {"__module__": module, "__qualname__": name})


def _traceback_of(frames: Sequence[tuple[str, str, str, int]]) -> TracebackType | None:
    """Builds a real traceback, since error trackers read frames and not text. Python has no
    constructor for frames, so each one is taken from a renamed generator that never runs."""
    trace = None
    for module, file, function, line in reversed(frames):
        line = max(line or 0, 0)  # Some instructions have no line.
        code = _never_run.__code__.replace(co_filename=file, co_name=function, co_firstlineno=line)
        generator = FunctionType(code, {"__name__": module})()
        # Pass 0 as the index of the bytecode instruction. Django's error report looks that
        # instruction up, so the index must exist.
        trace = TracebackType(trace, generator.gi_frame, 0, line)
    return trace


def _never_run() -> Iterator[None]:  # pragma: no cover - only its frames are used
    yield
