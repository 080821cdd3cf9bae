"""Steps as they are stored, and what a run that uses steps tells its worker.

A job has one row for each kind and name. An open row may be replaced; a done or failed row never
is. That rule settles every race between runs and signals.
"""

from __future__ import annotations

import json
from binascii import a2b_base64, b2a_base64
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextvars import ContextVar
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any, Literal, NamedTuple, cast, get_args

from bunqueue_py._arguments import ms_to_datetime
from bunqueue_py.core.model import results
from bunqueue_py.core.model.failure import plain_attribute
from bunqueue_py.errors import SerializationError, ValidationError

StepKind = Literal["run", "loop", "sleep", "signal", "start", "result"]
StepStatus = Literal["open", "done", "failed"]
StepKey = tuple[StepKind, str]

MAX_STEPS = 10_000
WAITS = {"signal": "waits for", "sleep": "sleeps in"}
"""The kinds of steps that wait, and how the command and the dashboard word an open one."""
STEP_KIND = "step"
"""The kind under which a file stores the rows of steps."""


class StepRow(NamedTuple):
    """One stored step of a job.

    - `at_ms`: when the row was written; for an open sleep or signal, when the wait ends.
    - `value`: a `failure_value` if the step has failed, the child's id for `steps.start`, and
      otherwise the encoded value, if that is not `None`."""

    kind: StepKind
    name: str
    status: StepStatus
    at_ms: int
    value: bytes | None


AT_MOST_ONCE = "at_most_once:"
"""The start of the name of the step that a task with `at_most_once` stores before it runs."""


class StepState(NamedTuple):
    """The part of a job's extras that exists once a run has stored a step: the job has begun.

    - `forgiven`: the job's `attempts_made` when it last stored a step. These attempts do not count
      against its limit.
    - `awaits`: the sleep or signal for which the job was suspended, until its next run has ended.
    - `redo`: the failed steps that a retry of this dead letter deletes.
    """

    forgiven: int = 0
    awaits: StepKey | None = None
    redo: tuple[StepKey, ...] = ()


class StepDatabase(NamedTuple):
    """What `steps.transaction` needs to store a step through the application's connection.
    `identity` tells the database from all others. `virtual_now` is empty on the real clock."""

    schema: str
    identity: str
    max_bytes: int
    virtual_now: str


class JobSteps:
    """The rows of one job with their numbers, in the order in which they were first stored.
    `size`: the bytes of all values. `children`: by the id of each started child, its step's name.
    `in_file`: the lengths of the values that only the file has; their rows have `None` instead.
    """

    __slots__ = ("children", "in_file", "last_number", "rows", "size")

    def __init__(self, numbered: Iterable[tuple[int, StepRow]] = ()) -> None:
        self.rows = {(row.kind, row.name): (number, row) for number, row in sorted(numbered)}
        self.in_file: dict[StepKey, int] = {}
        self.recount()

    def recount(self) -> None:
        without_value = {key for key, (_, row) in self.rows.items() if row.value is None}
        self.in_file = {key: size for key, size in self.in_file.items() if key in without_value}
        self.size = sum(len(row.value or b"") for row in self.all()) + sum(self.in_file.values())
        self.last_number = max((number for number, _ in self.rows.values()), default=0)
        starts = (row for row in self.all() if row.kind == "start")
        self.children = {(row.value or b"").decode(errors="replace"): row.name for row in starts}

    def leave_to_file(self, longer_than: int) -> None:
        """Drops the long values, except for those that the engine reads under a lock: the ids of
        children, and the failures, from which a retry reopens a loop."""
        for key, (number, row) in self.rows.items():
            size = len(row.value or b"")
            if size > longer_than and row.kind != "start" and row.status != "failed":
                self.in_file[key] = size
                self.rows[key] = number, row._replace(value=None)

    def has_outcome_of(self, child_id: str) -> bool:
        """Whether a step has started that child, and another has stored its outcome."""
        return ("result", self.children.get(child_id, "")) in self.rows

    def all(self) -> list[StepRow]:
        return [row for _, row in self.rows.values()]

    def get(self, key: StepKey) -> StepRow | None:
        return self.rows[key][1] if key in self.rows else None

    def size_with(self, row: StepRow) -> int:
        """What `size` would be after `put(row)`."""
        key = (row.kind, row.name)
        old = self.get(key)
        old_size = self.in_file.get(key) or len((old and old.value) or b"")
        return self.size + len(row.value or b"") - old_size

    def put(self, row: StepRow) -> None:
        key = (row.kind, row.name)
        size = self.size_with(row)
        self.last_number += key not in self.rows
        self.rows[key] = self.rows[key][0] if key in self.rows else self.last_number, row
        self.in_file.pop(key, None)
        self.size = size
        if row.kind == "start":
            self.children[(row.value or b"").decode(errors="replace")] = row.name


def is_stored(existing: StepRow | None, status: StepStatus, value: bytes | None) -> bool:
    """Whether a step is stored with that status and value. `existing` is what `save_step` has
    returned: `None` after a write, or else the existing row. An equal row counts too, since an
    earlier try may have written it, and then failed to reach the disk or lost its reply."""
    return existing is None or (existing.status, existing.value) == (status, value)


def too_many_error(job_id: str) -> ValidationError:
    return ValidationError(
        f"job {job_id} has {MAX_STEPS:,} steps and signals, which is the limit: use steps.loop, "
        "which is one step however many turns it has"
    )


def too_large_steps_error(job_id: str, size: int, bound: int) -> SerializationError:
    return SerializationError(
        f"the steps and signals of job {job_id} would take {size:,} bytes together; the limit "
        f"max_data_bytes is {bound:,}. Keep large data elsewhere and pass its name"
    )


# -- in a file -------------------------------------------------------------------------------------


def step_name(job_id: str, key: StepKey) -> str:
    """The key of a row in the storage."""
    return f"{job_id}\0{key[0]}\0{key[1]}"


def step_body(number: int, row: StepRow) -> list[Any]:
    text = None if row.value is None else b2a_base64(row.value, newline=False).decode()
    return [number, row.status, row.at_ms, text]


def read_step(key: str, body: Any) -> tuple[int, StepRow]:
    """Returns a step's number and row from its stored key and body. Raises `ValueError` or
    `TypeError` if they are damaged."""
    _, kind, name = key.split("\0")
    number, status, at_ms, text = body
    if status not in get_args(StepStatus) or {number.__class__, at_ms.__class__} != {int}:
        raise ValueError("a step has a number, a status and a time")
    row = StepRow(
        *read_key([kind, name]), status, at_ms, None if text is None else a2b_base64(text)
    )
    if status == "failed":
        read_failure(row)
    return number, row


def read_key(parts: Any) -> StepKey:
    kind, name = parts
    if kind not in get_args(StepKind) or name.__class__ is not str:
        raise ValueError("a step has a kind and a name")
    return kind, name


def failure_value(
    reason: str, nested: Sequence[StepKey] = (), cursor: bytes | None = None
) -> bytes:
    """Encodes the value of a failed step's row. `nested` has the steps that failed inside this one,
    which a retry must redo with it. `cursor` is where a retry continues a failed loop."""
    kept = [] if cursor is None else [b2a_base64(cursor, newline=False).decode()]
    return json.dumps([reason, nested, *kept]).encode()


def read_failure(row: StepRow) -> tuple[str, list[StepKey]]:
    reason, nested, *_ = json.loads(row.value or b"")
    return str(reason), list(map(read_key, nested))


def reopened(row: StepRow) -> StepRow | None:
    """Returns the row that replaces a failed step when its job is retried: an open row for a loop
    that has stored a cursor, and otherwise `None`."""
    kept = json.loads(row.value or b"")[2:] if row.status == "failed" else None
    return row._replace(status="open", value=a2b_base64(kept[0])) if kept else None


# -- for users -------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Step:
    """A stored step of a job, or a signal to it; see `Job.steps`.

    - `name`: the name of the step or signal.
    - `kind`: "run", "loop", "sleep", "signal", "start" or "result" (of a child).
    - `status`: "open", "done" or "failed".
    - `at`: when it was stored, or when an open sleep or signal is due.
    """

    name: str
    kind: StepKind
    status: StepStatus
    at: datetime
    _load: Callable[[], Any] = field(repr=False, compare=False)

    @property
    def value(self) -> Any:
        """The result, a loop's cursor, a signal's value, the id of a child that was started, or
        the reason of a failure. Raises `SerializationError` if it cannot be decoded."""
        return self._load()


def step_view(row: StepRow, decode: Callable[[bytes], Any]) -> Step:
    at = ms_to_datetime(row.at_ms)
    return Step(row.name, row.kind, row.status, at, lambda: value_of(row, decode))


def value_of(row: StepRow, decode: Callable[[bytes], Any]) -> Any:
    if row.value is None:
        return None
    if row.status == "failed":
        return read_failure(row)[0]
    if row.kind == "start":
        return row.value.decode()
    return results.decode(decode, row.value, f"step {row.name!r}")


# -- for workers -----------------------------------------------------------------------------------


class RunNote:
    """What a worker needs to know about a run that uses steps; kept in `Run.steps`.

    If `ending` is set, the worker treats it as the handler's exception, whatever the handler has
    returned or raised. So a bare `except:` cannot undo a wait."""

    ending: BaseException | None = None
    #: whether the handler's asyncio task was cancelled because another task has ended the run
    has_cancelled_handler = False

    def raise_ending(self) -> None:
        if self.ending is not None:
            raise self.ending

    def forget_errors(self) -> None:
        """Drops the exceptions of the steps, once the run's outcome no longer needs them. Their
        tracebacks refer to the job, and that cycle would keep the handler's local variables in
        memory."""

    async def finish_steps(self) -> None:
        """Called when a coroutine handler has raised. Lets the steps that still run beside it
        store their results, so that the next run does not repeat them."""


HANDLER_TASK: ContextVar[Any] = ContextVar("bunqueue_py handler task", default=None)
"""The asyncio task that awaits the handler, as opposed to the tasks that the handler creates."""

IN_BATCH = RunNote()
"""Set as `Run.steps` of a batch's first job, so that a step in a batch handler raises an error."""


class Suspension(BaseException):
    """Ends a run whose job must sleep or wait for a signal. Its `args` are the step's kind, the
    step's name and the delay in ms."""


REDO = "_bunqueue_redo"
"""The attribute of an exception that has its `steps_to_redo`."""


def steps_to_redo(error: BaseException | str, keys: list[StepKey] | None = None) -> list[StepKey]:
    """Returns the failed steps that a retry deletes if this error fails the job. If `keys` is
    given, first stores them on `error` as those steps."""
    if keys is not None:
        object.__setattr__(error, REDO, keys)
    found = (plain_attribute(part, REDO) for part in error_and_causes(error))
    return next((keys for keys in found if keys is not None), [])


def error_and_causes(error: object) -> Iterator[BaseException]:
    """The error, its causes, and the members of exception groups among them."""
    todo = [error]
    seen = set()
    for part in todo:
        if issubclass(type(part), BaseException) and id(part) not in seen:
            seen.add(id(part))
            yield cast(BaseException, part)
            members = plain_attribute(part, "exceptions")
            todo += (
                plain_attribute(part, "__cause__"),
                *(members if type(members) is tuple else ()),
            )
