"""The messages between a worker process and its parent, and the exceptions in them."""

from __future__ import annotations

import builtins
import json
import pickle
import select
import sys
from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import lru_cache
from io import BytesIO
from itertools import accumulate, pairwise
from operator import getitem
from types import FunctionType, TracebackType
from typing import Any, Literal, NamedTuple

from bunqueue_py.core.job import Job, RunManager
from bunqueue_py.core.model.codec import row_from_parts, row_parts
from bunqueue_py.core.model.failure import (
    HandlerError,
    RemoteError,
    application_frames,
    bounded,
    class_path,
    delay_ms_of,
    describe,
    members_of,
    plain_attribute,
    remote_of,
    retry_answer_of,
    undecodable_of,
    unreadable_of,
)
from bunqueue_py.core.model.functions import import_object, import_path, is_out_of_reach
from bunqueue_py.core.model.job_record import ExtrasRow
from bunqueue_py.core.model.rows import DATA, EXTRAS
from bunqueue_py.core.model.steps import Suspension, read_key, steps_to_redo
from bunqueue_py.core.serializers import JsonSerializer, PickleSerializer, Serializer, _make_encode
from bunqueue_py.core.workers.outcomes import RunError, RunOutcome
from bunqueue_py.errors import (
    DelayJob,
    JobInterrupted,
    RateLimited,
    UnrecoverableError,
    ValidationError,
    WaitForChildren,
)
from bunqueue_py.share.codec import Codec
from bunqueue_py.types import JobState

# -- remote errors ---------------------------------------------------------------------------------
# Carries an exception from a worker process to its parent.
#
# Retry rules, listeners and error trackers in the parent should see what they would see on a
# thread. So the parent rebuilds the exception with its name, message, notes, traceback and cause.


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


# -- messages --------------------------------------------------------------------------------------
# A message has a kind, some values as JSON, and a blob of bytes, such as the data of a job. Nothing
# but the serializer decodes the blob.


if sys.platform == "win32":
    from multiprocessing.connection import PipeConnection as Connection
else:
    from multiprocessing.connection import Connection

NO_BLOB = b""

# Create the encoder and decoder once. `json.dumps` would create an encoder for every message.
_to_json = _make_encode(any_value=True)
_from_json = json.JSONDecoder().raw_decode

Notification = Literal["update_progress", "add_log", "note_wait"]
"""The calls of `RunManager` that a worker process sends to its parent without awaiting a reply."""
Request = Literal[
    "extend_lock",
    "refuse_deadlock",
    "update_data",
    "children_values",
    "child_result",
    "failed_children",
    "ignored_failures",
    "unprocessed_children",
    "begin_steps",
    "save_step",
    "start_step",
    "step_database",
    "settled_steps",
]
"""The calls of `RunManager` that the parent replies to."""


class Message(NamedTuple):
    kind: str
    values: list[Any]
    blob: bytes


def send(pipe: Connection, kind: str, values: list[Any], blob: bytes = NO_BLOB) -> None:
    """Sends one message. Raises `OSError` if the other process has ended."""
    pipe.send_bytes("".join(_to_json([kind, *values], 0)).encode() + b"\n" + blob)


def receive(pipe: Connection) -> Message:
    """Waits for the next message. Raises `EOFError` or `OSError` if the other process has ended."""
    data = pipe.recv_bytes()
    end = data.index(b"\n")
    (kind, *values), _ = _from_json(data[:end].decode())
    return Message(kind, values, data[end + 1 :])


def is_readable(pipe: Connection, seconds: float) -> bool:
    """Waits up to `seconds` until the pipe can be read, and returns whether it can. `pipe.poll`
    does the same, but is slower because it builds a selector for each call."""
    if sys.platform == "win32" or not hasattr(select, "poll"):
        return pipe.poll(seconds)
    poll = select.poll()
    poll.register(pipe.fileno(), select.POLLIN)
    return bool(poll.poll(seconds * 1000))


def is_writable(pipe: Connection) -> bool:
    """Whether a short message can be sent without waiting for the other process to read."""
    if sys.platform == "win32" or not hasattr(select, "poll"):
        return True
    poll = select.poll()
    poll.register(pipe.fileno(), select.POLLOUT)
    return bool(poll.poll(0))


# -- jobs ------------------------------------------------------------------------------------------


def pack_jobs(jobs: Sequence[Job], trace: str | None) -> tuple[list[Any], bytes]:
    """Packs jobs into the values and the blob of a message. `trace`: the trace context in which
    they run."""
    values = []
    payloads = []
    for job in jobs:
        data = job._row[DATA] or NO_BLOB
        payloads.append(data)
        values.append([len(data), job.token, trace, row_parts(job._row)])
    return values, NO_BLOB.join(payloads)


def unpack_jobs(manager: RunManager, message: Message) -> list[Job]:
    """Unpacks the jobs of `pack_jobs`. The methods of the jobs will call `manager`."""
    jobs = []
    offset = 0
    for size, token, trace, parts in message.values:
        row = row_from_parts(parts, message.blob[offset : offset + size])
        if row[EXTRAS] is not None or trace is not None:
            extras = (row[EXTRAS] or ExtrasRow())._replace(trace=trace)
            row = (*row[:EXTRAS], extras, *row[DATA:])
        jobs.append(Job.of(manager, row, JobState.ACTIVE, token))
        offset += size
    return jobs


# -- steps -----------------------------------------------------------------------------------------


def pack_value(value: Any, serializer: Serializer) -> tuple[list[Any], bytes]:
    """Packs one of the library's own values, such as steps or a `FlowNode`."""
    values, blobs = Codec(None, serializer.dumps).pack([value])
    return [values, list(map(len, blobs))], NO_BLOB.join(blobs)


def unpack_value(packed: Sequence[Any], blob: bytes, serializer: Serializer) -> Any:
    values, sizes = packed
    blobs = [blob[start:end] for start, end in pairwise([0, *accumulate(sizes)])]
    return Codec(None, None, serializer.loads).unpack(values, blobs)[0]


# -- outcomes --------------------------------------------------------------------------------------


def pack_outcomes(
    outcomes: Sequence[RunOutcome], serializer: Serializer
) -> tuple[list[Any], bytes]:
    values: list[Any] = []
    blobs = []
    for outcome in outcomes:
        if isinstance(outcome, RunError):
            packed, blob = pack_error(outcome.error, serializer)
            values.append([outcome.fault, len(blob), packed, outcome.is_retryable])
        else:
            blob = outcome or NO_BLOB
            values.append([outcome is not None, len(blob)])
        blobs.append(blob)
    return values, NO_BLOB.join(blobs)


def unpack_outcomes(values: Sequence[Any], blob: bytes, serializer: Serializer) -> list[RunOutcome]:
    outcomes: list[RunOutcome] = []
    offset = 0
    for flag, size, *error in values:
        part = blob[offset : offset + size]
        offset += size
        if error:
            packed, is_retryable = error
            unpacked = unpack_error(packed, part, serializer)
            retry_answer_of(unpacked, is_retryable)
            outcomes.append(RunError(unpacked, flag))
        else:
            outcomes.append(part if flag else None)
    return outcomes


# -- serializers -----------------------------------------------------------------------------------


def pack_serializer(serializer: Serializer) -> list[Any]:
    """Describes a serializer, so that a worker process can create the same one. Raises
    `ValidationError` if that is impossible."""
    if type(serializer) is JsonSerializer:
        paths = serializer.registered()
        unreachable = [path.partition(":")[2] for path in paths if is_out_of_reach(path)]
        if unreachable:
            raise ValidationError(
                'executor="process": a worker process imports the classes that are registered '
                f"with the serializer, and cannot do so with {', '.join(unreachable)}: put it "
                "into a module"
            )
        return ["json", paths]
    if type(serializer) is PickleSerializer:
        return ["pickle", None]
    cls = type(serializer)
    path = import_path(cls)
    try:
        name = None if path is None else cls().name
    except Exception:  # the application's own class may raise anything
        name = None
    if path is None or is_out_of_reach(path) or name != serializer.name:
        raise ValidationError(
            'executor="process" needs a serializer that a worker process can create: '
            f"{cls.__name__} must be a class at module level that takes no arguments"
        )
    return ["class", path]


class _ClassPickler(pickle.Pickler):
    """Pickles a model such as `Page[Order]` as that expression, since its module may lack it."""

    def reducer_override(self, value: Any) -> Any:
        generic = getattr(value, "__dict__", {}).get("__pydantic_generic_metadata__")
        if generic and generic["origin"]:
            return getitem, (generic["origin"], generic["args"])
        return NotImplemented


def pack_declared_classes(serializer: Serializer) -> list[bytes]:
    """Returns references to the classes in the types of the manager's queues, for a worker process.
    Leaves out a class that cannot be imported, since it may belong to another worker's queue."""
    packed = []
    for cls in (
        serializer._tags.classes_of_queues() if isinstance(serializer, JsonSerializer) else ()
    ):
        with suppress(pickle.PicklingError, AttributeError, TypeError), BytesIO() as file:
            _ClassPickler(file).dump(cls)
            packed.append(file.getvalue())
    return packed


def allow_declared_classes(serializer: Serializer, packed: Sequence[bytes]) -> None:
    """In a worker process: imports and allows the classes of `pack_declared_classes`. If a class is
    missing here, only the jobs that contain it fail."""
    if isinstance(serializer, JsonSerializer):
        for reference in packed:
            with suppress(Exception):  # The import runs the application's code.
                serializer._allow([pickle.loads(reference)])


def unpack_serializer(packed: list[Any]) -> Serializer:
    kind, details = packed
    if kind == "pickle":
        return PickleSerializer(allow_unsafe=True)
    if kind == "class":
        instance: Serializer = import_object(details)()
        return instance
    serializer = JsonSerializer()
    for path in details:
        serializer.register(import_object(path))
    return serializer
