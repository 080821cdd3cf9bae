"""`Dirty`: a shard's unsaved changes, until they are passed to the journal or to the writer that
commits them to the file. Guarded by the shard's lock."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from bunqueue_py.core.memory.shard.ready_queue import seq_of
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.stored_times import moved_marks
from bunqueue_py.core.model.job_record import PendingCopy
from bunqueue_py.core.model.moved_times import moved_row
from bunqueue_py.core.model.rows import (
    DATA,
    ID,
    INLINE_BYTES,
    JobRow,
    Marks,
    no_marks,
    row_of,
    stored_row,
    with_older_result,
)

MAX_CHANGED = 2500
"""When this many records have changed, they are converted to rows. The conversion holds the shard's
lock for a few milliseconds."""


def group_name(queue: str, group: str) -> str:
    """Returns the key under which a group's settings are stored. NUL is a safe separator, because a
    queue's name cannot contain it."""
    return f"{queue}\0{group}"


def held_key_name(queue: str, key: str) -> str:
    """Returns the name under which a deduplication key is stored if the key remains in force after
    its job was deleted."""
    return f"{queue}\0{key}"


class Dirty:
    """A shard's changes that have yet to be passed to the journal or the writer. Only the latest
    value of each item is kept. Marking a change is O(1) amortised.

    - `changed`: the records that have changed. Their rows are made only when they are passed on, or
      when there are many, because a job may change again before that.
    - `inline`: short results of completed jobs, which are stored in the job's own row.
    - `fresh`: the ids of jobs that were never passed to the journal or the writer. If such a job is
      deleted, nothing is written.
    - `notify_writer`: called at the first change after the previous changes were passed on. It runs
      under the shard's lock, so it must not block.
    - `lead_ms`: see `SystemLead`. Changes are kept on the timeline, and passed on in the system's
      time.
    """

    __slots__ = (
        "changed",
        "fresh",
        "inline",
        "jobs",
        "lead_ms",
        "notify_writer",
        "payloads",
        "metadata",
        "results",
        "touched",
    )

    def __init__(self, notify_writer: Callable[[], None], lead_ms: Callable[[], int] = int) -> None:
        self.lead_ms = lead_ms
        self.notify_writer = notify_writer
        self.changed: dict[str, JobRecord] = {}
        self.fresh: set[str] = set()
        self.inline: dict[str, bytes] = {}
        self.touched = False
        self.jobs, self.payloads, self.results, self.metadata = no_marks()

    def add(self, record: JobRecord) -> None:
        """Marks a new job, with its data, to be written to the file."""
        self.fresh.add(record.id)
        if len(record.data) > INLINE_BYTES:
            self.mark_payload(record)
        self.mark(record)

    def mark_payload(self, record: JobRecord) -> None:
        """Marks a job's data to be written to a separate row, as is needed for long data. Does
        nothing if the data is no longer in memory, because the file has it then."""
        if isinstance(record.data, (bytes, PendingCopy)):
            self.payloads[record.id] = record.data

    def mark(self, record: JobRecord) -> None:
        """Marks a job's row to be written to the file. Long data and results are not included; use
        `set_payload` and `set_result` for them."""
        if not self.touched:
            self.touch()
        changed = self.changed
        changed[record.id] = record
        if len(changed) >= MAX_CHANGED:
            self.make_rows()

    def make_rows(self) -> None:
        """Converts the records in `changed` to database rows, and puts the rows into `jobs`."""
        jobs = self.jobs
        inline = self.inline
        for job_id, record in self.changed.items():
            # `stored_row` saves an active job as pending if its handler has not begun. For jobs
            # that are not active, the cheaper `row_of` gives the same row.
            make = row_of if record.delivery is None else stored_row
            row = make(record, seq_of(record) or 0, inline.get(job_id) if inline else None)
            if record.result_size >= 0:
                row = with_older_result(row, jobs.get(job_id))
            jobs[job_id] = row
        # Forget the records last, so that an exception above loses no changes.
        self.changed = {}
        self.inline = {}

    def put_row(self, row: JobRow) -> None:
        """Marks a ready-made job row to be written to the file."""
        if not self.touched:
            self.touch()
        self.jobs[row[ID]] = with_older_result(row, self.jobs.get(row[ID]))

    def rewrite(self, row: JobRow, result: bytes | None) -> None:
        """Marks a job's row, payload and result to be written again, whatever is on disk. Used when
        a shard is repaired after an exception interrupted a change.

        If `result` is `None`, a long result that is stored in a separate row is left unchanged.
        """
        self.put_row(row)
        data = row[DATA]
        if data is not None and len(data) > INLINE_BYTES:
            self.payloads[row[ID]] = data
        if result is not None and len(result) > INLINE_BYTES:
            self.results[row[ID]] = result

    def set_payload(self, job_id: str, data: bytes, before: int) -> None:
        """Marks a job's new data to be written to a row of its own, if the data is too long for the
        job's row. `before` is the length of the old data, and tells whether an old row must be
        deleted. The caller must also `mark` the job."""
        self._mark_long(self.payloads, job_id, data, before)

    def set_result(self, job_id: str, data: bytes | None, before: int) -> None:
        """Marks a job's result to be written to the file, or deleted if `data` is `None`. `before`
        is the length of the old result, or -1 if there was none."""
        if data is not None and len(data) <= INLINE_BYTES:
            self.inline[job_id] = data
        else:
            self.inline.pop(job_id, None)
        self._mark_long(self.results, job_id, data, before)

    def delete(self, job_id: str, data_size: int, result_size: int) -> None:
        """Marks a job as deleted. The sizes are those of its payload and result, -1 for none."""
        self.changed.pop(job_id, None)
        self.inline.pop(job_id, None)
        if job_id in self.fresh:
            self.jobs.pop(job_id, None)
            self.payloads.pop(job_id, None)
            self.results.pop(job_id, None)
            self.fresh.discard(job_id)
            return
        if not self.touched:
            self.touch()
        self.jobs[job_id] = None
        if data_size > INLINE_BYTES:
            self.payloads[job_id] = None
        if result_size > INLINE_BYTES:
            self.results[job_id] = None

    def mark_metadata(self, kind: str, key: str, body: Any) -> None:
        """Marks a row of metadata, such as a queue's settings, to be written to the file. `body` is
        data for JSON; `None` deletes the row."""
        if not self.touched:
            self.touch()
        self.metadata[kind, key] = body

    def move_to(self, into: list[Marks]) -> None:
        """Appends all changes to `into`, and forgets them here."""
        if self.touched:
            into.append(self.release())
            self.clear()

    def release(self) -> Marks:
        """Returns all changes, for the journal or the writer. They also stay here until `clear`.
        So after an exception they may be passed on twice, which does no harm."""
        self.make_rows()
        # Deleting a job in `fresh` writes nothing. These jobs may reach the disk from now on, so
        # their deletions must be written too.
        self.fresh.clear()
        marks = Marks(self.jobs, self.payloads, self.results, self.metadata)
        return moved_marks(marks, lead_ms) if (lead_ms := self.lead_ms()) else marks

    def release_only_row(self) -> JobRow | None:
        """Returns the row of a job for the journal, if that row is the only change. Otherwise
        returns `None`. The change stays here until the caller clears it."""
        if len(self.changed) != 1:
            return None
        if self.jobs or self.payloads or self.results or self.metadata:
            return None
        self.fresh.clear()
        (record,) = self.changed.values()
        delivery = record.delivery
        is_plain = delivery is None or (delivery.begun and not delivery.process)
        make = row_of if is_plain else stored_row
        row = make(record, seq_of(record) or 0, self.inline.get(record.id))
        return moved_row(row, lead_ms) if (lead_ms := self.lead_ms()) else row

    def clear(self) -> None:
        """Forgets the changes that `release` has returned."""
        self.jobs = {}
        self.payloads = {}
        self.results = {}
        self.metadata = {}
        self.touched = False

    def __len__(self) -> int:
        return (
            len(self.changed)
            + len(self.jobs)
            + len(self.payloads)
            + len(self.results)
            + len(self.metadata)
        )

    def touch(self) -> None:
        """Tells the writer that this shard has unsaved changes, and sets `touched` so that further
        changes need not tell it again. Code that writes directly to the dictionaries of this object
        must call this too."""
        self.notify_writer()
        self.touched = True

    def _mark_long(
        self, long_values: dict[str, Any], job_id: str, data: bytes | None, before: int
    ) -> None:
        if not self.touched:
            self.touch()
        if data is not None and len(data) > INLINE_BYTES:
            long_values[job_id] = data
        elif job_id in self.fresh:
            long_values.pop(job_id, None)
        elif before > INLINE_BYTES:
            long_values[job_id] = None
