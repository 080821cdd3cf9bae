"""The messages between a worker process and its parent.

A message has a kind, some values as JSON, and a blob of bytes, such as the data of a job. Nothing
but the serializer decodes the blob.
"""

from __future__ import annotations

import json
import pickle
import select
import sys
from collections.abc import Sequence
from contextlib import suppress
from io import BytesIO
from itertools import accumulate, pairwise
from operator import getitem
from typing import Any, Literal, NamedTuple

from bunqueue_py.core.job import Job, RunManager
from bunqueue_py.core.model.codec import row_from_parts, row_parts
from bunqueue_py.core.model.failure import retry_answer_of
from bunqueue_py.core.model.import_paths import import_object, import_path, is_out_of_reach
from bunqueue_py.core.model.job_record import ExtrasRow
from bunqueue_py.core.model.rows import DATA, EXTRAS
from bunqueue_py.core.serializers import JsonSerializer, PickleSerializer, Serializer, _make_encode
from bunqueue_py.core.workers.outcomes import RunError, RunOutcome
from bunqueue_py.errors import ValidationError
from bunqueue_py.processes.remote_errors import pack_error, unpack_error
from bunqueue_py.share.codec import Codec
from bunqueue_py.types import JobState

if sys.platform == "win32":
    from multiprocessing.connection import PipeConnection as Connection
else:
    from multiprocessing.connection import Connection

NO_BLOB = b""

# Create the encoder and decoder once. `json.dumps` would create an encoder for every message.
_to_json = _make_encode(any_value=True)
_from_json = json.JSONDecoder().raw_decode

WORK_KINDS = ("jobs", "stop")
"""The messages for an idle process, which have a pipe of their own."""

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
