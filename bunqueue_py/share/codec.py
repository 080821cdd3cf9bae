"""Encodes the arguments and results of operations for another process, as JSON and blobs.

Nothing in a message is executed. An object of this library is sent as the name of its class and
its values, a function as its import path. Job data and results are sent as the bytes that the
application's serializer made, so the owner of the file never decodes them.

An array in the JSON begins with a letter that says what it stands for:

    ["l", ...], ["t", ...]                    list, tuple
    ["s", ...], ["f", ...]                    set, frozenset
    ["d", key, value, ...]                    dict, unless it is a JSON object
    ["c", key, value, ...]                    Counter
    ["b", blob]                               bytes
    ["a", blob]                               a value of the application
    ["a", blob, error]                        why such a value cannot be encoded
    ["j", blob, state, token, duplicate, row] a job
    ["T", column, ...]                        a list of tuples of one length
    ["S", blob]                               a list of strings, one on each line
    ["R", count, value]                       a list of equal outcomes, or of `None`
    ["J", [job, ids, tokens], ...]            groups of jobs that differ in id, token and data
    ["e", class, name]                        a member of an enum
    ["n", class, ...]                         a named tuple
    ["o", class, name, value, ...]            another object
    ["r", number]                             a `JobSpec` or `FlowNode` in the last value
    ["x", class, args, attributes]            an exception
    ["p", path]                               a function
    ["v", tag, ...]                           a date, a time or another value that JSON lacks
    ["*"], ["+"]                              `ANY`, `APPLIED`
    ["?", text]                               something that cannot be sent, as its `repr`

`blob` is an index into the blobs of the message. The last value of a message is the list of its
`JobSpec` and `FlowNode` objects, which may refer to each other, or 0 if the message has none.

Unpacking raises `StorageError` for an unknown kind, class or field. Ignoring a field could change
the meaning of a request: a filter without one of its terms selects too many jobs.
"""

from __future__ import annotations

import builtins
import os
from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from enum import Enum
from functools import cache, lru_cache
from itertools import chain, groupby, repeat
from types import ModuleType, NoneType
from typing import Any, get_args

from bunqueue_py import errors, types
from bunqueue_py._arguments import shown
from bunqueue_py._version import VERSION
from bunqueue_py.core.clock import Clock, SystemLead
from bunqueue_py.core.engine import circuit_breaker, operation_values, worker_registry
from bunqueue_py.core.job import Job, JobManager
from bunqueue_py.core.model import (
    failure,
    flow_node,
    import_paths,
    job_logs,
    options,
    queue_settings,
    schedule,
    search,
    selection,
    sequences,
    steps,
    timing,
)
from bunqueue_py.core.model.codec import options_text, read_options, row_from_parts, row_parts
from bunqueue_py.core.model.failure import HandlerError
from bunqueue_py.core.model.flow_node import FlowNode
from bunqueue_py.core.model.import_paths import ByPath, import_path
from bunqueue_py.core.model.job_record import Encoded
from bunqueue_py.core.model.moved_times import moved_row
from bunqueue_py.core.model.options import JobSpec, Options, StoredTags
from bunqueue_py.core.model.results import decode
from bunqueue_py.core.model.rows import DATA, ID, QUEUE, RESULT_SIZE, JobRow, JobSnapshot
from bunqueue_py.core.model.steps import REDO, steps_to_redo
from bunqueue_py.core.model.timing import Timing, timing_from
from bunqueue_py.core.util.json_tags import _BUILDERS, _LEAVES, encode_time_subclass
from bunqueue_py.errors import SerializationError, StorageError
from bunqueue_py.share import protocol
from bunqueue_py.share.protocol import Claim
from bunqueue_py.share.sent_times import FIGURES, to_send, with_moved_head, with_moved_times
from bunqueue_py.types import ANY, JobState, Outcome
from bunqueue_py.webhooks import model


def _classes_in(module: ModuleType) -> list[type]:
    classes = [each for each in vars(module).values() if isinstance(each, type)]
    return [cls for cls in classes if cls.__module__ == module.__name__]


_SENT: tuple[type, ...] = (
    *_classes_in(errors),
    *_classes_in(types),
    *FIGURES,
    failure.Failure,
    failure.HandlerError,
    failure.RemoteError,
    flow_node.FlowNode,
    flow_node.FlowPlan,
    import_paths.ByPath,
    circuit_breaker.TaskStats,
    operation_values.DeadLetterStats,
    operation_values.FailResult,
    operation_values.FlowParent,
    operation_values.GroupView,
    operation_values.LimitsView,
    operation_values.MetricsSnapshot,
    operation_values.Page,
    operation_values.Refusal,
    options.JobSpec,
    options.Keep,
    options.Options,
    options.StoredTags,
    protocol.Claim,
    protocol.EventEmitted,
    protocol.Greeting,
    protocol.GreetingReply,
    protocol.Handshake,
    protocol.Run,
    protocol.RunCancelled,
    protocol.RunProgressed,
    protocol.RunRevoked,
    protocol.WatchEnded,
    protocol.WorkerReport,
    worker_registry.RunningHandler,
    schedule.Definition,
    schedule.Progress,
    schedule.ScheduledJob,
    schedule.ScheduleFlags,
    schedule.Scheduler,
    search.CauseCount,
    queue_settings.DlqSettings,
    search.JobFilter,
    selection.Linked,
    selection.Load,
    selection.Order,
    selection.Scope,
    queue_settings.StallSettings,
    selection.Taken,
    selection.Window,
    sequences.Turn,
    steps.Step,
    steps.StepDatabase,
    steps.StepRow,
    steps.StepState,
    job_logs.LogLine,
    timing.Backoff,
    timing.Plan,
    timing.Timing,
    model.Webhook,
    model.WebhookSpec,
    model.WebhookTest,
)
_CLASSES = {cls.__name__: cls for cls in _SENT}
"""The library's classes whose objects may be sent. A message names a class without its module, so
moving a class does not change the protocol."""
_NAMED_TUPLES = frozenset(cls for cls in _CLASSES.values() if issubclass(cls, tuple))
_LENGTHS = {cls: len(cls._fields) for cls in _NAMED_TUPLES if hasattr(cls, "_fields")}
_JOB_LENGTH = len(get_args(JobRow)) - 2
"""The row of a job is sent without its data and its result."""
PLAIN = frozenset({str, int, float, bool, type(None)})
TEXT = frozenset({str})
_LINES_AT_ONCE = 10_000
_MAX_REPEATED = 1_000_000
"""How many items the `R` arrays of one message may stand for, which bounds the memory that a short
message can take."""
_TABLE_ROWS = 4
"""Lists of at least this length are checked for a compact encoding."""
_STATES = {str(state): state for state in JobState}
_CONSTANTS: dict[str, Any] = {"*": ANY, "+": operation_values.APPLIED}
_TAGS_OF_CONSTANTS = {id(value): tag for tag, value in _CONSTANTS.items()}
_SEQUENCES: dict[type, str] = {list: "l", tuple: "t", set: "s", frozenset: "f"}
_MAPPINGS: dict[type, str] = {dict: "d", Counter: "c"}
_MAKERS: dict[str, Callable[[Any], Any]] = {
    "s": set,
    "f": frozenset,
    "d": lambda items: dict(zip(items[::2], items[1::2], strict=True)),
    "c": lambda items: Counter(_MAKERS["d"](items)),
}


class Unsendable:
    """A placeholder for an argument that cannot be sent. The operation refuses it, and shows its
    `repr` in the error."""

    __slots__ = ("_text",)

    def __init__(self, text: str) -> None:
        self._text = text

    def __repr__(self) -> str:
        return self._text


class AppValue:
    """Marks an argument that the application's serializer is to encode."""

    __slots__ = ("value",)

    def __init__(self, value: Any) -> None:
        self.value = value


class _Parts(list[bytes]):
    """The blobs of a message that is being packed or unpacked, and its specs and nodes. Most
    messages have no specs or nodes, so the class saves time by having no `__init__`."""

    shared: list[Any] | None = None
    repeated = 0
    _numbers: dict[int, int]
    #: how far the times of unpacked values are moved
    by_ms = 0

    def add(self, data: bytes) -> int:
        """Adds a blob, and returns its number."""
        self.append(data)
        return len(self) - 1

    def may_repeat(self, count: int) -> bool:
        """Counts the items of an `R` array, and returns whether the message may have them."""
        self.repeated += max(0, count)
        return self.repeated <= _MAX_REPEATED

    def share(self, value: Any) -> int:
        """Returns the index of a `JobSpec` or `FlowNode` in `shared`, and adds it if it is new."""
        if self.shared is None:
            self.shared = []
            self._numbers = {}
        number = self._numbers.setdefault(id(value), len(self.shared))
        if number == len(self.shared):
            self.shared.append(value)
        return number


class Codec:
    """Packs and unpacks the values of messages for one side.

    A connected process passes `dumps` and `loads` of its serializer, and the `manager` to which
    unpacked jobs belong. The owner passes none, and sees job data and results as `Encoded`.
    With the `clock` of its side, the codec converts times to and from the system's time.
    """

    max_timeline = 20
    """The maximum number of entries in a job's timeline. The owner's handshake sets it."""

    def __init__(
        self,
        manager: JobManager | None = None,
        dumps: Callable[[Any], bytes] | None = None,
        loads: Callable[[bytes], Any] | None = None,
        *,
        clock: Clock | None = None,
    ) -> None:
        self.lead_ms: Callable[[], int] = int if clock is None else SystemLead(clock).read_ms
        self._manager = manager
        self._dumps = dumps
        self._loads = loads
        #: the last `Claim` that has arrived, packed and unpacked; see `_packed_claim`
        self._last_claim: tuple[list[Any], Claim | None] = [], None

    def pack(self, values: Sequence[Any]) -> protocol.Packed:
        """Returns the values in a form that JSON can hold, and their blobs."""
        if lead_ms := self.lead_ms():
            values = to_send(values, lead_ms)
        parts = _Parts()
        packed = self._pack_into([], values, parts)
        shared = parts.shared
        packed.append(0 if shared is None else self._pack_shared(shared, parts))
        return packed, parts

    def _pack_shared(self, shared: list[Any], parts: _Parts) -> list[Any]:
        # A spec or node may refer to others, which are appended to `shared` during this loop.
        return [
            self._pack_object(value, JobSpec if isinstance(value, JobSpec) else FlowNode, parts)
            for value in shared
        ]

    def unpack(self, packed: list[Any], blobs: list[bytes]) -> list[Any]:
        """The values that `pack` was given."""
        if list not in map(type, packed) and not (dict in map(type, packed) and self.lead_ms()):
            return packed[:-1]
        parts = _Parts(blobs)
        if lead_ms := self.lead_ms():
            parts.by_ms = -lead_ms
        if packed[-1]:
            self._unpack_shared(packed[-1], parts)
        values = self._unpack_all(packed[:-1], parts)
        return with_moved_head(values, -lead_ms) if lead_ms else values

    def _unpack_shared(self, shared: list[Any], parts: _Parts) -> None:
        parts.shared = [object.__new__(_class_of(cls)) for _, cls, *_ in shared]
        for instance, (_, _, *attributes) in zip(parts.shared, shared, strict=True):
            self._fill(instance, attributes, parts)

    def _pack_into(self, packed: list[Any], values: Iterable[Any], parts: _Parts) -> list[Any]:
        """Appends the values to `packed`, and returns it. The most frequent kinds come first."""
        for value in values:
            kind = value.__class__
            if kind in PLAIN:
                packed.append(value)
            elif kind is list and len(value) >= _TABLE_ROWS:
                packed.append(self._pack_long_list(value, parts))
            elif kind in _SEQUENCES:
                packed.append(self._pack_into([_SEQUENCES[kind]], value, parts))
            elif kind is Job:
                packed.append(_packed_job(value, parts))
            elif kind is Claim:
                packed.append(_packed_claim(value))
            elif kind in _NAMED_TUPLES:
                packed.append(self._pack_into(["n", kind.__name__], value, parts))
            elif id(value) in _TAGS_OF_CONSTANTS:
                packed.append([_TAGS_OF_CONSTANTS[id(value)]])
            else:
                packed.append(self._pack_other(value, kind, parts))
        return packed

    def _pack(self, value: Any, parts: _Parts) -> Any:
        return value if value.__class__ in PLAIN else self._pack_into([], (value,), parts)[0]

    def _pack_other(self, value: Any, kind: type, parts: _Parts) -> Any:
        if kind is AppValue:
            return self._pack_data(value.value, parts)
        if kind in _MAPPINGS:
            if kind is dict and _is_plain_dict(value):
                return value.copy()
            return self._pack_into([_MAPPINGS[kind]], chain.from_iterable(value.items()), parts)
        if kind is bytes:
            return ["b", parts.add(value)]
        if kind is Encoded:
            return ["a", parts.add(value.data)]
        if isinstance(value, JobSnapshot):
            return _packed_job(value, parts)
        if isinstance(value, (JobSpec, FlowNode)):
            return ["r", parts.share(value)]
        return self._pack_rare(value, kind, parts)

    def _pack_long_list(self, items: Sequence[Any], parts: _Parts) -> list[Any]:
        """Packs a list. Some lists whose items all have the same type get a compact form, which is
        much faster."""
        if type(items[0]) is str and (lines := _as_lines(items)) is not None:
            return ["S", parts.add(lines)]
        kinds = set(map(type, items))
        if kinds == {NoneType} and parts.may_repeat(len(items)):
            return ["R", len(items), None]
        elif kinds == {Job}:
            return self._pack_jobs(items, parts)
        elif kinds == {tuple} and items[0] and len(set(map(len, items))) == 1:
            return ["T", *(self._pack_long_list(each, parts) for each in zip(*items, strict=True))]
        elif (
            kinds == {Outcome}
            and items.count(items[0]) == len(items)
            and parts.may_repeat(len(items))
        ):
            return ["R", len(items), self._pack(items[0], parts)]
        return self._pack_into(["l"], items, parts)

    def _pack_jobs(self, jobs: Sequence[Job], parts: _Parts) -> list[Any]:
        """Packs the common fields once: claimed jobs mostly differ only in id, token and data."""
        packed: list[Any] = ["J"]
        for _, alike in groupby(jobs, _common_values):
            first, *others = alike
            values = _packed_job(first, parts)
            if first._row[DATA] is not None:
                parts += [job._row[DATA] or b"" for job in others]
            ids = [job._id for job in others]
            tokens = [job.token for job in others]
            packed.append([values, self._pack(ids, parts), self._pack(tokens, parts)])
        return packed

    def _pack_data(self, value: Any, parts: _Parts) -> list[Any] | None:
        """Packs job data or a result with the application's serializer."""
        if value.__class__ is Encoded:
            return ["a", parts.add(value.data)]
        if self._dumps is None:
            return None  # The owner packs only data that it got encoded; other data is left out.
        try:
            encoded = self._dumps(value)
        except SerializationError as error:
            # Send the error in place of the data. The owner raises it, and says which job it is.
            return ["a", parts.add(b""), self._pack(error, parts)]
        return ["a", parts.add(encoded)]

    def _pack_object(self, value: Any, kind: type, parts: _Parts) -> list[Any]:
        packed: list[Any] = ["o", kind.__name__]
        for name in _fields_of(kind):
            item = getattr(value, name, _MISSING)
            if item is not _MISSING:
                is_data = name == "data" and isinstance(value, (JobSpec, FlowNode))
                packed += name, (self._pack_data if is_data else self._pack)(item, parts)
        return packed

    def _pack_rare(self, value: Any, kind: type, parts: _Parts) -> Any:
        if kind is Options:
            return ["o", "Options", options_text(value), value.max_timeline]
        if kind is Timing:
            return ["o", "Timing", self._pack(value.parts(), parts)]
        if kind in _LEAVES:
            return ["v", *_LEAVES[kind](value)]
        if isinstance(value, BaseException):
            return self._pack_error(value, parts)
        if _CLASSES.get(kind.__name__) is kind:
            if isinstance(value, Enum):
                return ["e", kind.__name__, value.name]
            return self._pack_object(value, kind, parts)
        # An instance of a subclass of a plain type, such as a `StrEnum`, is sent as its value.
        if isinstance(value, str):
            return str.__str__(value)
        if isinstance(value, int):
            return int(value)
        if isinstance(value, float):
            return float(value)
        if (tagged := encode_time_subclass(value)) is not None:
            return ["v", *tagged]
        path = import_path(value) if callable(value) else None
        return ["?", shown(value)] if path is None else ["p", path]

    def _pack_error(self, error: BaseException, parts: _Parts) -> list[Any]:
        kind: type = type(error)
        if kind.__module__.startswith("bunqueue_py.") or issubclass(kind, HandlerError):
            # A private error is sent as the public error that it derives from.
            kind = next((c for c in kind.__mro__ if _CLASSES.get(c.__name__) is c), kind)
        redo = {REDO: keys} if (keys := steps_to_redo(error)) else {}
        if _CLASSES.get(kind.__name__) is not kind and not hasattr(builtins, kind.__name__):
            return ["x", "HandlerError", ["t", _error_text(error)], self._pack(redo, parts), None]
        attributes = redo | {
            name: item
            for name, item in getattr(error, "__dict__", {}).items()
            if not name.startswith("__")
        }
        cause = error.__cause__
        return [
            "x",
            kind.__name__,
            self._pack(tuple(error.args), parts),
            self._pack(attributes, parts),
            None if cause is None else self._pack(cause, parts),
        ]

    def _unpack_all(self, values: Iterable[Any], parts: _Parts) -> list[Any]:
        """Unpacks each of the values. For speed, the most frequent kinds are checked first."""
        unpacked = []
        for value in values:
            if value.__class__ is list:
                tag = value[0]
                if tag == "l":
                    value = self._unpack_all(value[1:], parts)
                elif tag == "t":
                    value = tuple(self._unpack_all(value[1:], parts))
                elif tag in _CONSTANTS:
                    value = _CONSTANTS[tag]
                elif tag == "j":
                    value = self._unpack_job(value, parts)
                elif tag == "n":
                    value = self._unpack_named_tuple(value, parts)
                elif tag == "a":
                    value = self._unpack_data(value, parts)
                else:
                    value = self._unpack_other(tag, value[1:], parts)
            unpacked.append(value)
        return unpacked

    def _unpack(self, packed: Any, parts: _Parts) -> Any:
        return self._unpack_all((packed,), parts)[0] if packed.__class__ is list else packed

    def _unpack_other(self, tag: str, operands: list[Any], parts: _Parts) -> Any:
        if tag in _MAKERS:
            return _MAKERS[tag](self._unpack_all(operands, parts))
        if tag == "b":
            return parts[operands[0]]
        if tag == "J":
            return [job for alike in operands for job in self._unpack_alike(alike, parts)]
        if tag == "T":
            return list(zip(*self._unpack_all(operands, parts), strict=True))
        if tag == "S":
            return parts[operands[0]].decode().split("\n")
        if tag == "R":
            return self._unpack_repeated(parts, *operands)
        if tag == "r":
            return (parts.shared or ())[operands[0]]
        if tag == "e":
            return _member_of(*operands)
        if tag == "o":
            return self._unpack_object(operands, parts)
        if tag == "x":
            return self._unpack_error(operands, parts)
        if tag == "p":
            return ByPath(operands[0])
        if tag == "v":
            return _leaf_value(*operands)
        if tag == "?":
            return Unsendable(operands[0])
        raise _unknown_value_error(f"a value of the kind {shown(tag)}")

    def _unpack_repeated(self, parts: _Parts, count: int, packed: Any) -> list[Outcome | None]:
        value = self._unpack(packed, parts)
        if not (parts.may_repeat(count) and (value is None or isinstance(value, Outcome))):
            raise _unknown_value_error(f"a list of {count} times {shown(value)}")
        return [value] * count

    def _unpack_named_tuple(self, packed: list[Any], parts: _Parts) -> Any:
        last_packed, last_claim = self._last_claim
        if packed == last_packed:
            return last_claim
        cls = _class_of(packed[1])
        items = self._unpack_all(packed[2:], parts)
        if len(items) != _LENGTHS.get(cls) and cls is not StoredTags:
            raise _unknown_value_error(f"a {cls.__name__} with {len(items)} fields")
        # This skips the named tuple's own `__new__`, which is written in Python.
        value = tuple.__new__(cls, items)
        if cls is Claim:
            self._last_claim = packed, value
        return with_moved_times(value, parts.by_ms) if parts.by_ms else value

    def _unpack_job(self, packed: Sequence[Any], parts: _Parts) -> Job:
        _, blob, state, token, duplicate, row = packed
        if len(row) != _JOB_LENGTH or state not in _STATES:
            raise _unknown_value_error(f"a job with {len(row)} fields in the state {shown(state)}")
        data = None if blob is None else parts[blob]
        job_row = row_from_parts(row, data, self.max_timeline)
        if parts.by_ms:
            job_row = moved_row(job_row, parts.by_ms)
        return Job.of(self._manager, job_row, _STATES[state], token, duplicate)

    def _unpack_alike(self, packed: list[Any], parts: _Parts) -> list[Job]:
        first, ids, tokens = self._unpack_all(packed, parts)
        blob = packed[0][1]
        blobs = [None] * len(ids) if blob is None else parts[blob + 1 : blob + 1 + len(ids)]
        columns: list[Any] = list(map(repeat, first._row))
        columns[ID] = ids
        columns[DATA] = blobs
        rows = zip(*columns, strict=False)
        same = repeat(first._state), tokens, repeat(first.duplicate)
        return [first, *map(Job.of, repeat(self._manager), rows, *same)]

    def _unpack_data(self, packed: list[Any], parts: _Parts) -> Any:
        data = parts[packed[1]]
        error = self._unpack(packed[2], parts) if len(packed) > 2 else None
        if not (error is None or isinstance(error, Exception)):
            raise _unknown_value_error(f"the error {shown(error)}")
        if self._loads is None:
            return Encoded(data, error)
        if error is not None:
            raise error
        return decode(self._loads, data, "a value")

    def _unpack_object(self, packed: list[Any], parts: _Parts) -> Any:
        name, *values = packed
        if name == "Options":
            return read_options(*values)
        if name == "Timing":
            return timing_from(self._unpack(values[0], parts))
        instance = object.__new__(_class_of(name))
        self._fill(instance, values, parts)
        return with_moved_times(instance, parts.by_ms) if parts.by_ms else instance

    def _fill(self, instance: Any, attributes: list[Any], parts: _Parts) -> None:
        cls: type = type(instance)
        fields = _fields_of(cls)
        for name, item in zip(attributes[::2], attributes[1::2], strict=True):
            if name not in fields:
                raise _unknown_value_error(f"the field {shown(name)} of {cls.__name__}")
            object.__setattr__(instance, name, self._unpack(item, parts))

    def _unpack_error(self, packed: list[Any], parts: _Parts) -> BaseException:
        name, args, attributes, cause = packed
        cls = _class_of(name)
        error_args = self._unpack(args, parts)
        error: BaseException = cls.__new__(cls, *error_args)
        error.args = error_args
        for attribute, item in self._unpack(attributes, parts).items():
            setattr(error, attribute, item)
        if cause is not None:
            error.__cause__ = self._unpack(cause, parts)
        return error


_MISSING: Any = object()


def _is_plain_dict(value: dict[Any, Any]) -> bool:
    """Whether JSON can hold the dict as an object."""
    return TEXT.issuperset(map(type, value)) and PLAIN.issuperset(map(type, value.values()))


def _packed_job(job: JobSnapshot, parts: _Parts) -> list[Any]:
    data = job._row[DATA]
    blob = None if data is None else parts.add(data)
    return ["j", blob, job._state, job.token, job.duplicate, row_parts(job._row)]


@lru_cache(256)
def _packed_claim(claim: Claim) -> list[Any]:
    """Packs a claim, which needs no blobs. The result is cached, because a worker sends the same
    claim with every ack."""
    return Codec()._pack_into(["n", Claim.__name__], claim, _Parts())


def _common_values(job: JobSnapshot) -> tuple[Any, ...]:
    row = job._row
    return row[QUEUE:DATA], row[DATA] is None, row[RESULT_SIZE], job._state, job.duplicate


def _error_text(error: BaseException) -> str:
    try:
        return str(error)
    except BaseException:  # the __str__ of an application's exception may raise anything
        return type(error).__name__


def _class_of(name: str) -> Any:
    """The class of the library, or the builtin exception, that has this name."""
    if name in _CLASSES:
        return _CLASSES[name]
    cls = getattr(builtins, name, None)
    if isinstance(cls, type) and issubclass(cls, BaseException):
        return cls
    raise _unknown_value_error(f"the class {shown(name)}")


def _as_lines(items: Sequence[Any]) -> bytes | None:
    """Joins the items with line breaks, or returns `None` unless each is one line of ASCII. Works
    in blocks, because joining a million ids in one call would keep the GIL from the owner's other
    threads for too long."""
    blocks = []
    for start in range(0, len(items), _LINES_AT_ONCE):
        block = items[start : start + _LINES_AT_ONCE]
        if set(map(type, block)) != TEXT:
            return None
        lines = "\n".join(block)
        if not lines.isascii() or lines.count("\n") != len(block) - 1:
            return None
        blocks.append(lines.encode())
    return b"\n".join(blocks)


def _leaf_value(kind: str, *fields: Any) -> Any:
    if kind not in _BUILDERS:
        raise _unknown_value_error(f"a value of the kind {shown(kind)}")
    return _BUILDERS[kind](*fields)


def _member_of(enum: str, name: str) -> Any:
    try:
        return _class_of(enum)[name]
    except KeyError:
        raise _unknown_value_error(f"the member {shown(name)} of {enum}") from None


def _unknown_value_error(what: str) -> StorageError:
    return StorageError(
        f"process {os.getpid()} runs bunqueue_py {VERSION}, which does not understand "
        f"{what} in a message: run the same version in all processes that share the file"
    )


@cache
def _fields_of(cls: type) -> tuple[str, ...]:
    fields = getattr(cls, "__dataclass_fields__", None)
    if fields is not None:
        return tuple(fields)
    names: list[str] = []
    for base in reversed(cls.__mro__):
        names += getattr(base, "__slots__", ())
    return tuple(names)
