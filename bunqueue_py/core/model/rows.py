"""`JobRow`: a job as one tuple, for snapshots, storage and worker processes.

It has everything of the record except the delivery, of which only a connected process's lock is
stored. It is copied from the record under the shard's lock, and encoded later.
"""

from __future__ import annotations

from contextvars import ContextVar
from typing import Any, Final, NamedTuple

from typing_extensions import Self

from bunqueue_py.core.model.deduplication import SKIP, AnyDedupPolicy, DedupPolicy
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import (
    ACTIVE,
    NOWHERE,
    PENDING,
    ExtrasRow,
    JobRecord,
    OnDisk,
    PendingCopy,
    extras_from,
    extras_row,
    lock_of,
    named_queue,
)
from bunqueue_py.core.model.links import (
    FAIL,
    MET,
    SKIPPED,
    UNLINKED,
    UNMET,
    is_child,
    policy_of,
    status_of,
)
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.run import NO_RUN, Run, new_run
from bunqueue_py.core.model.steps import StepState
from bunqueue_py.core.util import logs
from bunqueue_py.core.util.threads import library_thread
from bunqueue_py.errors import ResultExpiredError
from bunqueue_py.types import JobState

INLINE_BYTES = 4096
"""Up to this length, a payload or result is stored in the job's row. A longer one has a row of its
own, so that a change of state does not write it again."""

DedupRow = tuple[str, int | None, int, bool, int | None]
"""key, ttl_ms, mode, held, until_ms"""

JobRow = tuple[
    str,
    str,
    int,
    int,
    int,
    int,
    int,
    int,
    int | None,
    int,
    str,
    Options,
    str | None,
    DedupRow | None,
    ExtrasRow | None,
    bytes | None,
    bytes | None,
    int,
]
"""A plain tuple, for speed. The constants below are the positions of its fields.

DATA is `None` if the payload was not read, and a write of such a row keeps the stored payload.
RESULT is only set for a job that has just completed. Otherwise it is `None`, and RESULT_SIZE says
whether there is a stored result.

Only inside the storage, and on its way from there to `record_from`, may a row have an `OnDisk` as
its DATA.
"""

ID: Final = 0
QUEUE: Final = 1
SEQ: Final = 2
STATE: Final = 3
PRIORITY: Final = 4
RUN_AT: Final = 5
ENTERED: Final = 6
CREATED: Final = 7
STARTED: Final = 8
ATTEMPTS_MADE: Final = 9
NAME: Final = 10
OPTIONS: Final = 11
CUSTOM_ID: Final = 12
DEDUP: Final = 13
EXTRAS: Final = 14
DATA: Final = 15
RESULT: Final = 16
RESULT_SIZE: Final = 17

_NO_EXTRAS = ExtrasRow()


def tail_mark(size: int) -> int:
    """Returns the RESULT_SIZE that marks a job as waiting in the tail of its queue. Such a job has
    no result, so the mark holds `size`, the job's bytes in the backlog. It is always below -1."""
    return -2 - size


def size_in_mark(marks: int, count: int = 1) -> int:
    """Returns the size in a `tail_mark`, or the total size in the sum of `count` marks."""
    return -2 * count - marks


def row_of(record: JobRecord, seq: int, result: bytes | None = None) -> JobRow:
    """Returns the row of a record. `seq` is its admission number, `result` the encoded result if it
    has just completed."""
    key = record.unique_key
    extras = record.extras
    data = record.data
    return (
        record.id,
        record.queue.name,
        seq,
        record.state,
        record.priority,
        record.run_at_ms,
        record.entered_ms,
        record.created_ms,
        record.started_ms,
        record.attempts_made,
        record.name,
        record.options,
        record.custom_id,
        None if key is None else dedup_row(key, record.dedup_policy),
        None if extras is None else extras_row(extras),
        data if type(data) is bytes else None,
        result,
        record.result_size,
    )


def stored_row(record: JobRecord, seq: int, result: bytes | None = None) -> JobRow:
    """Returns the row to store. A job whose handler has not begun is stored as pending, so that
    after a crash it does not count as a lost run. A job that a connected process holds is stored
    with its lock."""
    row = row_of(record, seq, result)
    delivery = record.delivery
    if record.state != ACTIVE or delivery is None:
        return row
    if delivery.process:
        *others, _, unknown = row[EXTRAS] or _NO_EXTRAS
        extras = tuple.__new__(ExtrasRow, (*others, lock_of(delivery), unknown))
        row = with_extras(row, extras)
    if delivery.begun:
        return row
    before_ms = getattr(delivery, "before_ms", None)
    return (*row[:STATE], PENDING, *row[PRIORITY:STARTED], before_ms, *row[ATTEMPTS_MADE:])


def with_data(row: JobRow, data: bytes | OnDisk | None) -> JobRow:
    """Returns the row with another payload."""
    return (*row[:DATA], data, *row[RESULT:])  # type: ignore[return-value]


def with_start(row: JobRow, started_ms: int) -> JobRow:
    """Returns the row with another start time."""
    return (*row[:STARTED], started_ms, *row[ATTEMPTS_MADE:])


def with_extras(row: JobRow, extras: ExtrasRow) -> JobRow:
    """Returns the row with other extras."""
    return (*row[:EXTRAS], extras, *row[DATA:])


def without_data(row: JobRow) -> JobRow:
    """Returns the row without its payload."""
    return with_data(row, None)


def keeps_result(row: JobRow) -> bool:
    """Whether the job has an inline result that this row lacks. A write of this row must then keep
    the result from the previously stored row."""
    return row[RESULT] is None and 0 <= row[RESULT_SIZE] <= INLINE_BYTES


def with_older_result(row: JobRow, older: JobRow | None) -> JobRow:
    """Returns the row with the result of an older row of the same job, if it must be kept."""
    if older is None or older[RESULT] is None or not keeps_result(row):
        return row
    return (*row[:RESULT], older[RESULT], row[RESULT_SIZE])


def record_from(row: JobRow, queue: Any, data: bytes | None = None) -> JobRecord[Any]:
    """Returns a new record with the fields of the row. `data` is the payload if the row has none.

    The record is in no index yet. If it is active, it has no delivery, and the caller decides how
    that run ended.
    """
    record: JobRecord[Any] = _new(JobRecord)
    record.queue = queue
    (
        record.id,
        _,
        _,
        # This sets the initial state, so it needs no transition method.
        record.state,
        record.priority,
        record.run_at_ms,
        record.entered_ms,
        record.created_ms,
        record.started_ms,
        record.attempts_made,
        record.name,
        record.options,
        record.custom_id,
        dedup,
        extras,
        inline,
        _,
        record.result_size,
    ) = row
    record.key = NOWHERE
    record.delivery = record.last_token = record.unique_key = record.dedup_policy = (
        record.extras
    ) = None
    if dedup is not None:
        record.unique_key, record.dedup_policy = _dedup_policy_from(dedup)
    if extras is not None:
        record.extras = extras_from(extras, record.options.max_timeline)
    payload = inline if data is None else data
    assert payload is not None, f"the payload of job {record.id} is missing"
    record.data = payload
    return record


_new = JobRecord.__new__


def dedup_row(key: str, dedup: AnyDedupPolicy) -> DedupRow:
    """Returns a deduplication key and its policy in the form that rows use."""
    if isinstance(dedup, DedupPolicy):
        return key, dedup.ttl_ms, dedup.mode, dedup.held, dedup.until_ms
    return key, dedup, SKIP, False, None


def _dedup_policy_from(row: DedupRow) -> tuple[str, AnyDedupPolicy]:
    key, ttl_ms, mode, held, until_ms = row
    if mode == SKIP and not held and until_ms is None:
        return key, ttl_ms
    return key, DedupPolicy(ttl_ms, mode, held, until_ms)


class Marks(NamedTuple):
    """Changes that are not on disk: the latest value by key, `None` if it was deleted.

    `payloads` and `results` have the values that are stored outside of their job's row. `metadata`
    has everything else by (kind, key), as data for JSON.
    """

    jobs: dict[str, JobRow | None]
    payloads: dict[str, bytes | PendingCopy | None]
    results: dict[str, bytes | None]
    metadata: dict[tuple[str, str], Any]

    def size(self) -> int:
        """Number of rows to write."""
        return len(self.jobs) + len(self.payloads) + len(self.results) + len(self.metadata)

    def merge_into(self, older: Marks) -> None:
        """Adds these changes to `older`, replacing its values for the same keys."""
        for job_id in self.jobs.keys() & older.jobs.keys():
            row = self.jobs[job_id]
            if row is not None:
                self.jobs[job_id] = with_older_result(row, older.jobs[job_id])
        older.jobs.update(self.jobs)
        older.payloads.update(self.payloads)
        older.results.update(self.results)
        older.metadata.update(self.metadata)


def no_marks() -> Marks:
    """Returns empty marks."""
    return Marks({}, {}, {}, {})


UNREAD: Any = object()
"""In place of the payload of a snapshot: it is not decoded yet."""


def _place(i: int) -> Any:
    return property(lambda self: self._row[i])


CURRENT_JOB: ContextVar[JobSnapshot | None] = logs.JOB
"""The job, in the context of its handler. Code that a worker's thread runs in another context, such
as a listener, finds the job in `LibraryThread.slot`."""


def current_snapshot() -> JobSnapshot | None:
    """Returns the job of the handler that calls this; `None` outside of a handler."""
    job = CURRENT_JOB.get()
    if job is None:
        thread = library_thread()
        if thread is not None and thread.slot is not None:
            job = thread.slot.current
    return job


class JobSnapshot:
    """A copy of a job: its row, and its state as users see it. The base class of `Job`."""

    __slots__ = (
        "_id",
        "_manager",
        "_row",
        "_run",
        "_state",
        "_value",
        "duplicate",
        "token",
    )

    _queue: str = _place(QUEUE)
    _name: str = _place(NAME)
    _options: Options = _place(OPTIONS)
    _priority: int = _place(PRIORITY)
    _created_ms: int = _place(CREATED)
    _run_at_ms: int = _place(RUN_AT)
    _entered_ms: int = _place(ENTERED)
    _started_ms: int | None = _place(STARTED)
    _attempts_made: int = _place(ATTEMPTS_MADE)
    _custom_id: str | None = _place(CUSTOM_ID)
    _deduplication: DedupRow | None = _place(DEDUP)
    _extras: ExtrasRow | None = _place(EXTRAS)

    _manager: Any
    _value: Any
    _row: JobRow
    _id: str
    _state: JobState
    _run: Run
    token: str | None
    #: true if a call that adds a job found this one, and added none
    duplicate: bool

    # There is no `__init__`, because every push and pull creates a snapshot, and the call would
    # cost more than what it does.

    @classmethod
    def of(
        cls,
        manager: Any,
        row: JobRow,
        state: JobState,
        token: str | None = None,
        duplicate: bool = False,
    ) -> Self:
        """Creates a snapshot whose payload is not decoded yet."""
        view = cls()
        view._manager = manager
        view._value = UNREAD
        view._run = NO_RUN if token is None else new_run()
        view.duplicate = duplicate
        view._id = row[0]
        view.token = token
        view._row = row
        view._state = state
        return view

    def _snapshot(self) -> Self:
        """Returns another snapshot of the same run, which decodes its own data."""
        other = self.of(self._manager, self._row, self._state)
        other.token = self.token
        other._run = self._run
        return other

    def _forgive_attempts(self) -> None:
        """Stops counting this snapshot's failed attempts against its limit. The engine does the
        same to the job when a run stores a step."""
        if self._attempts_made:
            state = StepState(forgiven=self._attempts_made)
            extras = (self._extras or ExtrasRow())._replace(step_state=state)
            self._row = with_extras(self._row, extras)

    def detach(self, *, with_data: bool = True) -> Self:
        """Deletes the token, because reading a job does not allow ending its run, and optionally
        the payload. Returns itself."""
        self.token = None
        if not with_data:
            self._row = without_data(self._row)
        return self


def as_finished(row: JobRow, failure: Failure | None, now: int) -> JobRow:
    """Returns the row of a job that has just ended, and whose own last row is deleted."""
    parts: list[Any] = list(row)
    parts[ENTERED] = now
    if failure is not None:
        parts[EXTRAS] = (row[EXTRAS] or _NO_EXTRAS)._replace(failure=failure)
    return tuple(parts)


def record_without_data(job: JobSnapshot) -> JobRecord:
    """Converts a snapshot to a record with an empty payload, since search filters take records."""
    return record_from(job._row, named_queue(job._queue), b"")


def loaded_data_size(job: JobSnapshot) -> int | None:
    """The bytes of the encoded data, or `None` if the job was read without its data."""
    data = job._row[DATA]
    return None if data is None else len(data)


def step_state_of(job: JobSnapshot) -> StepState | None:
    """Returns `None` if the job has begun no step."""
    return None if job._extras is None else job._extras.step_state


def had_completed(job: JobSnapshot, other: str) -> bool:
    """Whether the snapshot shows that the job's dependency has completed."""
    return (other, MET) in edges_of(job)


def retried_error(job_id: str, other: str) -> ResultExpiredError:
    return ResultExpiredError(
        f"job {job_id} waited for job {other}, whose result was deleted by a retry. There is no "
        "new result yet"
    )


def edges_of(job: JobSnapshot, page: slice = slice(None)) -> list[tuple[str, int]]:
    """The id and the status of each dependency in the snapshot, or of those in `page`."""
    edges = codes_of(job)
    # A run keeps the list, because its handler may read many pages.
    source, listed = getattr(job._run, "listed", (None, []))
    if source is not edges:
        listed = [(i, status_of(code)) for i, code in edges.items() if status_of(code) != UNLINKED]
        if job._run is not NO_RUN:
            job._run.listed = edges, listed
    return listed[page]


def codes_of(job: JobSnapshot) -> dict[str, int]:
    """The edges of the snapshot. Reads them now if `get_job` has left them out."""
    extras = job._extras
    if extras is None or extras.links is None:
        return {}
    if not isinstance(extras.links.edges, int):
        return extras.links.edges
    present = [each._extras for each in job._manager._engine.get_many([job._id])]
    edges: dict[str, int] = present[0].links.edges if present else {}
    job._row = with_extras(job._row, extras._replace(links=extras.links._replace(edges=edges)))
    return edges


def linked_ids(job: JobSnapshot) -> list[str]:
    """The ids of all dependencies in the snapshot, also those that are `UNLINKED`."""
    return list(codes_of(job))


def ids_of(job: JobSnapshot, *, children: bool) -> tuple[str, ...]:
    """The ids of the job's children, or of its other dependencies."""
    edges = codes_of(job).items()
    return tuple(i for i, c in edges if is_child(c) is children and status_of(c) != UNLINKED)


def unmet_requirements(job: JobSnapshot) -> list[str]:
    """The ids of the dependencies that have not completed, and whose failure fails the job."""
    edges = codes_of(job).items()
    return [i for i, c in edges if status_of(c) in (UNMET, SKIPPED) and policy_of(c) == FAIL]
