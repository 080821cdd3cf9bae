"""`DeliveryTail`: the deliveries of a webhook that are only in the file.

A webhook has three lines of deliveries: untried ones, retries and dead letters. An outage moves all
its events through each of them, so each line has a tail for what does not fit into memory.

The rows of a tail are stored like those of a long queue's tail (see `sqlite/tail.py`), under a
reserved queue of their own. So they need no other index, and opening the file only counts them.
Nobody looks a delivery up by its id, so a tail is only appended to, and read from its front.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import Enum
from typing import NamedTuple

from bunqueue_py.core.memory.shard import tail
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import FAILED, PENDING
from bunqueue_py.core.model.moved_times import moved_row
from bunqueue_py.core.model.rows import (
    CREATED,
    RESULT_SIZE,
    SEQ,
    JobRow,
    record_from,
    row_of,
    size_in_mark,
    tail_mark,
)
from bunqueue_py.core.storage import StoredTail
from bunqueue_py.errors import StorageError, WaitTimeoutError
from bunqueue_py.types import FailureReason
from bunqueue_py.webhooks import deliveries as deliveries_module

_COMMIT_WAIT_MS = 5_000
_GIVEN_UP = Failure(FailureReason.MAX_ATTEMPTS_EXCEEDED, "the delivery has failed for three days")


class Line(str, Enum):
    """The value ends the name of the queue that has the line's tail."""

    UNTRIED = "untried"
    RETRIES = "retries"
    DEAD = "dead"

    @classmethod
    def of(cls, record: JobRecord) -> Line:
        """Returns the line of a delivery that is not being sent."""
        if record.state == FAILED:
            return cls.DEAD
        return cls.RETRIES if record.attempts_made else cls.UNTRIED


def tail_queue(queue_name: str, line: Line) -> str:
    """Returns the name under which the file has the tail of a line of the webhook's queue."""
    return f"{queue_name}/{line.value}"


class Extent(NamedTuple):
    """What a tail has. One assignment of this changes the tail, so Ctrl-C cannot split a change.

    - `after`, `last_seq`: its rows have the admission numbers between these, without the first.
    - `deliveries`, `size`: their number, and the bytes of their data.
    - `appended`, `loaded`: the records that the change has moved, until `settle` has seen them.
    """

    after: int = 0
    last_seq: int = 0
    deliveries: int = 0
    size: int = 0
    appended: JobRecord | None = None
    loaded: Sequence[JobRecord] = ()


class Page(NamedTuple):
    """The first rows of a tail, and the tail's extent before they were read."""

    rows: Sequence[JobRow]
    extent: Extent


class DeliveryTail:
    """The tail of one line of a webhook's `queue`. Guarded by the lock of the queue's shard."""

    def __init__(self, state: State, queue: QueueState, line: Line) -> None:
        self._state = state
        self.queue = queue
        self.line = line
        self.name = tail_queue(queue.name, line)
        self.extent = Extent()
        #: After a failed read, the sender leaves the tail alone until this time.
        self.unreadable_until_ms = 0

    def __len__(self) -> int:
        return self.extent.deliveries

    def restore(self, stored: StoredTail) -> None:
        self.extent = Extent(stored.first_seq - 1, stored.last_seq, stored.count, stored.size)

    def append(self, record: JobRecord) -> None:
        """Moves a delivery from memory to the end of the tail."""
        dirty = self.queue.shard.dirty
        assert dirty is not None
        after, last_seq, deliveries, size, *_ = self.extent
        record.extras = None  # The line tells all that matters of the delivery's history.
        dirty.put_row(self._row_of(record, last_seq + 1))
        size += len(record.data)
        self.extent = Extent(after, last_seq + 1, deliveries + 1, size, appended=record)
        self.settle()

    def _row_of(self, record: JobRecord, seq: int) -> JobRow:
        """A row of a tail is pending, and is read with its due time as the time of its entry."""
        due_ms = record.run_at_ms
        head = record.id, self.name, seq, PENDING, 0, due_ms, due_ms
        return (*head, *row_of(record, seq)[CREATED:RESULT_SIZE], tail_mark(len(record.data)))

    def read_page(self) -> Page:
        """Reads the first rows. The caller holds no lock. Raises `StorageError`."""
        extent = self.extent
        rows = self._scan(extent)
        if len(rows) < min(tail.PAGE, extent.deliveries):
            try:
                self._state.writer.flush(_COMMIT_WAIT_MS)  # The last rows are not committed yet.
            except WaitTimeoutError as error:
                raise StorageError(str(error)) from error
            rows = self._scan(extent)
        return Page(rows, extent)

    def _scan(self, extent: Extent) -> Sequence[JobRow]:
        pager = self._state.reader.pager
        assert pager is not None
        bounds = extent.after, extent.last_seq + 1
        return pager.scan_tail(self.name, *bounds, tail.PAGE, False)

    def load(self, page: Page, now: int) -> tuple[Sequence[JobRecord], int]:
        """Moves the page's deliveries to memory, unless another thread was faster. Returns their
        records, which the caller indexes, and how many deliveries the file has lost."""
        after, last_seq, deliveries, size, *_ = self.extent
        if after != page.extent.after:
            return (), 0
        rows = page.rows
        after = rows[-1][SEQ] if len(rows) == tail.PAGE else page.extent.last_seq
        deliveries -= len(rows)
        size -= sum(size_in_mark(row[RESULT_SIZE]) for row in rows)
        missing = 0
        if after == last_seq:
            missing, deliveries, size = deliveries, 0, 0
        lead_ms = self._state.system_lead_ms()
        records = [self.record_from(moved_row(row, -lead_ms), now) for row in rows]
        self.extent = Extent(after, last_seq, deliveries, size, loaded=records)
        self.settle()
        return records, missing

    def record_from(self, row: JobRow, now: int) -> JobRecord:
        """Returns the record of a row of this tail, in the state that its line stands for."""
        record: JobRecord = record_from(row, self.queue)
        record.result_size = -1
        record.extras = (
            None  # A row that cannot be decoded has a failure, but its data may be fine.
        )
        if self.line is Line.DEAD:
            record.fail(_GIVEN_UP, now)
        elif self.line is Line.RETRIES:
            record.attempts_made = max(1, record.attempts_made)
            # The date may have been set back since.
            record.run_at_ms = min(record.run_at_ms, now + deliveries_module.MAX_PAUSE_MS)
        return record

    def settle(self) -> None:
        """Makes the engine's records follow the last change. After an exception, a second call
        completes that."""
        extent = self.extent
        records = self._state.reserved.records
        records.update((record.id, record) for record in extent.loaded)
        if extent.appended is not None:
            assert self.queue.shard.dirty is not None
            # Otherwise the record's ordinary row would replace the row of the tail.
            self.queue.shard.dirty.changed.pop(extent.appended.id, None)
            records.pop(extent.appended.id, None)
        self.extent = Extent(*extent[:4])
