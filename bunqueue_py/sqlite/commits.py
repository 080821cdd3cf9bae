"""Writes to the database file: commits changes, shortens the write-ahead log, and returns unused
space to the file system."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import chain, islice
from typing import Any

from bunqueue_py.core.model.job_record import PendingCopy
from bunqueue_py.core.model.rows import DATA, INLINE_BYTES, RESULT, JobRow, Marks, with_data
from bunqueue_py.core.model.steps import STEP_KIND
from bunqueue_py.core.session import Upkeep
from bunqueue_py.sqlite.connection import CORRUPT, Connection, code_of, sqlite3
from bunqueue_py.sqlite.rows import (
    RowEncoder,
    Statement,
    Statements,
    bindable,
    create_pair_view,
    to_json,
    variable_limit,
)

_MIB = 1024 * 1024
MAX_STATEMENT_BYTES = 8 * _MIB
"""Maximum size of the payloads or results in one statement, unless a single one is longer."""

CHECKPOINT_BYTES = 4 * _MIB
"""A checkpoint is made after about this many bytes of log."""
CHECKPOINT_COMMITS = 80
"""A checkpoint is also made after this many commits. SQLite then overwrites the log from its
beginning, and syncing that is faster than syncing a log that grows."""
RARE_CHECKPOINT_BYTES = 16 * _MIB
"""Replaces `CHECKPOINT_BYTES` and `CHECKPOINT_COMMITS` if there is no writer thread. Checkpoints
are then rarer, because the application's own call has to wait for them."""
LOG_BOUND_BYTES = 32 * _MIB
"""The writer empties a log that is longer than this, even if it has to wait for readers."""
FREE_BOUND_BYTES = 16 * _MIB
"""More unused space than this is returned to the file system."""

READER_WAIT_MS = 100
MAX_READER_WAIT_FACTOR = 50
"""Limits how long the writer waits for readers when it empties the write-ahead log. The wait is
`READER_WAIT_MS` for each `LOG_BOUND_BYTES` of log, and at most this many times `READER_WAIT_MS`.

The wait grows with the log because a fixed wait might never be enough. It must outlast two reads,
since a second reader may begin while the writer waits for the first.
"""

RETRY_MS = 5
_never_set = threading.Event()

_IDLE_VACUUM_PAGES = 1024
_BUSY_VACUUM_PAGES = 256
_VACUUM_SEARCH = 4_000_000
"""The most free-list entries that one `incremental_vacuum` statement may have to search, which
takes about 10 ms. This limits the pages per statement, because SQLite may search the whole list of
unused pages for each page that it removes."""
_ROW_OVERHEAD = 300

_HARMLESS_TO_CONNECTION = frozenset((5, 6, 9, 13))
"""Errors after which the connection can still be used: busy, locked, interrupted, disk full."""


FilledStatement = tuple[str, list[Any]]


class Committer(Upkeep):
    """Holds the connection that writes. `Writer` ensures that one thread at a time uses it."""

    def __init__(self, connection: Connection, connect: Callable[[], Connection]) -> None:
        super().__init__()
        self._connect = connect
        self._encoder = RowEncoder()
        self._broken = False
        self._syncs = True
        self._truncate_at_bytes = LOG_BOUND_BYTES
        self._warned_at_bytes = 0
        #: The number of commits since the last checkpoint, and the estimated bytes of their rows.
        self._commits = self._written_bytes = 0
        #: By about how many bytes the log grows for each byte of rows.
        self._log_per_byte = 2.0
        #: The length of the log at the last checkpoint.
        self._checked_log_bytes = 0
        self._use(connection)

    def warn(self, text: str) -> None:
        """Has the writer log a warning after it has released its lock."""
        self.warnings.append(text)

    def _use(self, connection: Connection) -> None:
        self.connection = connection
        self._statements = Statements(variable_limit(connection))
        self._put_pair = create_pair_view(connection, self._statements)
        self._page_size: int = connection.execute("PRAGMA page_size").fetchone()[0]
        # Before SQLite reuses the log from its beginning, it truncates the log to this limit.
        connection.execute(f"PRAGMA journal_size_limit = {LOG_BOUND_BYTES}").fetchone()
        if not self._syncs:
            self.skip_syncing()

    def skip_syncing(self) -> None:
        """Makes commits return before they are on disk. They survive a kill, but no power cut."""
        self._syncs = False
        self.connection.execute("PRAGMA synchronous=OFF")

    # -- writing changes ---------------------------------------------------------------------

    def commit(self, marks: Marks) -> None:
        """Writes all changes in one transaction. If that fails, raises SQLite's error. The next
        call then opens a new connection, if the connection may have caused the error."""
        if marks.payloads and PendingCopy in map(type, marks.payloads.values()):
            marks = _with_copies_in_rows(marks, self.errors.append)
        try:
            self._commit(marks)
        except sqlite3.Error as error:
            if code_of(error) != CORRUPT or None not in marks.payloads.values():
                raise
            # SQLite cannot delete a payload that has a damaged page. Commit again without deleting
            # any payloads, so that the damage does not block all other writes.
            kept = {job_id: data for job_id, data in marks.payloads.items() if data is not None}
            self._commit(marks._replace(payloads={**kept}))
            self.errors.append(
                f"the data of deleted jobs stays in the file, which is damaged: {error}"
            )

    def _commit(self, marks: Marks) -> None:
        self.reconnect()
        try:
            if self.connection.in_transaction:
                # A signal interrupted the last commit, and another interrupted its rollback.
                self.connection.execute("ROLLBACK")
            pair = self._values_of_pair(marks)
            if pair is None:
                self._write(self._statements_for(marks))
            else:
                self.connection.execute(self._put_pair, pair)
        except sqlite3.Error as error:
            self._broken = code_of(error) not in _HARMLESS_TO_CONNECTION
            raise
        self._commits += 1
        self._written_bytes += 2 * self._page_size + _estimated_size(marks)

    def _values_of_pair(self, marks: Marks) -> list[Any] | None:
        """If the changes are exactly one job row and one metadata row, returns the parameters with
        which a single statement writes both; otherwise `None`. For example, the ack of a durable
        job changes the job's row and the metadata row with the journal's position."""
        if len(marks.jobs) != 1 or len(marks.metadata) != 1 or marks.payloads or marks.results:
            return None
        (row,) = marks.jobs.values()
        (((kind, key), body),) = marks.metadata.items()
        if row is None or body is None:
            return None
        values: list[Any] = []
        self._encoder.add((row,), values)
        return [*values, kind, bindable(key), to_json(body)]

    def _write(self, statements: Iterator[FilledStatement]) -> None:
        execute = self.connection.execute
        first = next(statements, None)
        second = next(statements, None)
        if first is None:
            return
        if second is None:
            # A single statement is its own transaction, without BEGIN and COMMIT.
            execute(*first)
            return
        try:
            execute("BEGIN IMMEDIATE")
            for statement in chain((first, second), statements):
                execute(*statement)
            execute("COMMIT")
        except BaseException:
            # SQLite may have ended the transaction already. An error here must not hide the first.
            if self.connection.in_transaction:
                with suppress(sqlite3.Error):
                    execute("ROLLBACK")
            raise

    def _statements_for(self, marks: Marks) -> Iterator[FilledStatement]:
        sql = self._statements
        jobs = marks.jobs
        rows = [row for row in jobs.values() if row is not None]
        for batch in _batches(rows, sql.put_jobs.max_rows):
            values: list[Any] = []
            self._encoder.add(batch, values)
            yield sql.put_jobs.filled(values)
        if len(rows) != len(jobs):
            yield from _deletions(sql.delete_jobs, jobs)
        for put, delete, blobs in (
            (sql.put_payloads, sql.delete_payloads, marks.payloads),
            (sql.put_results, sql.delete_results, marks.results),
        ):
            if blobs:
                yield from _insertions(put, blobs, self.errors.append)
                yield from _deletions(delete, blobs)
        if marks.metadata:
            yield from self._statements_for_metadata(marks.metadata)

    def _statements_for_metadata(
        self, metadata: dict[tuple[str, str], Any]
    ) -> Iterator[FilledStatement]:
        put = self._statements.put_metadata
        delete = self._statements.delete_metadata
        present = [(kind, key, body) for (kind, key), body in metadata.items() if body is not None]
        for batch in _batches(present, put.max_rows):
            values: list[Any] = []
            for kind, key, body in batch:
                values += (kind, bindable(key), to_json(body))
            yield put.filled(values)
        deleted = (kind_and_key for kind_and_key, body in metadata.items() if body is None)
        for batch in _batches(deleted, delete.max_rows):
            values = []
            for kind, key in batch:
                values += (kind, bindable(key))
            yield delete.filled(values)

    def disconnect(self) -> None:
        """Closes the connection until `reconnect` or the next commit."""
        self._broken = True
        # Ignore errors from closing a broken connection. The writer has already reported the error
        # that broke it.
        with suppress(sqlite3.Error):
            self.connection.close()
        self.is_connected = False

    def reconnect(self) -> None:
        """Opens a new connection, if the last one is closed or broken."""
        if self._broken:
            self.disconnect()
            self.connection = self._connect()
            self.is_connected = True
            self._use(self.connection)
            self._broken = False

    # -- the log and unused space ------------------------------------------------------------

    @property
    def needs_checkpoint(self) -> bool:
        """Whether much has been written since the last checkpoint."""
        log_bytes = self._written_bytes * self._log_per_byte
        if self.checkpoints_rarely:
            return log_bytes >= RARE_CHECKPOINT_BYTES
        return log_bytes >= CHECKPOINT_BYTES or self._commits >= CHECKPOINT_COMMITS

    def after_commit(self) -> None:
        if self.needs_checkpoint:
            self._checkpoint()

    def tidy(self, has_time: Callable[[], bool] = lambda: True) -> bool:
        """Empties the log and frees unused space. To be called while there is nothing to write.
        Returns whether more space can be freed."""
        if self._written_bytes or self._checked_log_bytes:
            self._checkpoint(idle=True)
        return self._free_space(_IDLE_VACUUM_PAGES, has_time)

    def shrink(self, has_time: Callable[[], bool] = lambda: True) -> None:
        """Frees a little unused space between two commits, for a file that is never idle."""
        if self._broken or self.connection.in_transaction:
            # Freeing space would commit a partial transaction that Ctrl-C has left open.
            return
        if self.log_bytes > LOG_BOUND_BYTES // 2:
            # A long write-ahead log means that a reader is blocking checkpoints. Freeing space now
            # would only grow the log, and not shrink the file.
            return
        self._free_space(_BUSY_VACUUM_PAGES, has_time)
        self.after_commit()

    def _checkpoint(self, *, idle: bool = False) -> None:
        execute = self.connection.execute
        before = self.log_bytes
        written = self._written_bytes
        if self.checkpoints_rarely:
            # Reset the count before the checkpoint. If the checkpoint fails, each later call of the
            # application would otherwise try it again.
            self._written_bytes = 0
        _, log, done = execute("PRAGMA wal_checkpoint(PASSIVE)").fetchone()
        self._commits = self._written_bytes = 0
        size = max(0, log) * self._page_size
        if written > CHECKPOINT_BYTES // 16 and size != self._checked_log_bytes:
            grown = size - before if size > before else size
            self._log_per_byte = min(32.0, max(0.5, grown / written))
        self._checked_log_bytes = size
        # If the whole log is in the database now, SQLite overwrites the log from its beginning.
        self.log_bytes = 0 if log == done else size
        if size > self._truncate_at_bytes or (idle and log == done and log > 0):
            self._truncate(size)

    def _truncate(self, size: int) -> None:
        execute = self.connection.execute
        (timeout,) = execute("PRAGMA busy_timeout").fetchone()
        # Wait longer for a longer log. New readers cannot block the truncation forever: a read that
        # begins after the whole log has been copied into the database does not use the log.
        wait_ms = READER_WAIT_MS * min(MAX_READER_WAIT_FACTOR, max(1, size // LOG_BOUND_BYTES))
        # Poll instead of using SQLite's `busy_timeout`. With a timeout, SQLite waits for one
        # particular read lock of the log. Readers share those locks, so a series of new readers
        # could hold that lock for the whole timeout.
        execute("PRAGMA busy_timeout=0").fetchone()
        try:
            for _ in range(max(1, wait_ms // RETRY_MS)):
                busy, _, _ = execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchone()
                if not busy:
                    break
                _never_set.wait(RETRY_MS / 1000)
        finally:
            execute(f"PRAGMA busy_timeout={timeout}").fetchone()
        if not busy:
            self.log_bytes = self._checked_log_bytes = self._warned_at_bytes = 0
            self._truncate_at_bytes = LOG_BOUND_BYTES
            return
        # A reader may stay for hours, so the writer tries again only after the log has grown more.
        self._truncate_at_bytes = size + max(LOG_BOUND_BYTES, size) // 4
        if size >= max(LOG_BOUND_BYTES, 2 * self._warned_at_bytes):
            self._warned_at_bytes = size
            self.warnings.append(
                f"the write-ahead log has grown to {size / _MIB:.0f} MiB, because another program "
                "has been reading the database continuously; it shrinks when its long transactions "
                "end"
            )

    def _free_space(self, pages: int, has_time: Callable[[], bool]) -> bool:
        """Removes up to that many unused pages from the file if it has many, in short steps while
        `has_time()`. The file gets shorter with the next checkpoint. Returns whether another call
        would remove more pages."""
        before = self._unused_bytes()
        if before <= FREE_BOUND_BYTES:
            return False
        step = max(1, min(pages, _VACUUM_SEARCH * self._page_size // before))
        for _ in range(pages // step):
            # `execute` would stop after one page, because SQLite reports each one as a row.
            self.connection.executescript(f"PRAGMA incremental_vacuum({step})")
            self._written_bytes += step * self._page_size
            if not has_time():
                break
        return FREE_BOUND_BYTES < self._unused_bytes() < before

    def _unused_bytes(self) -> int:
        pages: int = self.connection.execute("PRAGMA freelist_count").fetchone()[0]
        return pages * self._page_size


def _with_copies_in_rows(marks: Marks, report: Callable[[str], None]) -> Marks:
    """Returns the changes with each `PendingCopy` where its length belongs. A short payload is read
    into its job's row. A long one is read later, when the table `payloads` is written."""
    jobs = dict(marks.jobs)
    payloads = dict(marks.payloads)
    for job_id, copy in marks.payloads.items():
        if isinstance(copy, PendingCopy):
            is_short = len(copy) <= INLINE_BYTES
            if is_short:
                del payloads[job_id]
            # The job may have been deleted or given other data since the copy was asked for.
            row = jobs.get(job_id)
            if row is not None and row[DATA] is None:
                jobs[job_id] = with_data(row, copy.read(report) if is_short else copy)
    return marks._replace(jobs=jobs, payloads=payloads)


def _estimated_size(marks: Marks) -> int:
    """Estimates how many bytes these changes write. Of the job rows, it samples up to 64."""
    step = 1 + len(marks.jobs) // 64
    sample = [row for row in islice(marks.jobs.values(), 0, None, step) if row is not None]
    size = step * sum(map(_row_size, sample))
    for blobs in (marks.payloads, marks.results):
        size += sum(len(data) for data in blobs.values() if data is not None)
    for (kind, _), body in marks.metadata.items():
        if kind == STEP_KIND and body is not None:
            size += len(body[-1] or "")
    return size + _ROW_OVERHEAD * len(marks.metadata)


def _row_size(row: JobRow) -> int:
    return len(row[DATA] or b"") + len(row[RESULT] or b"") + _ROW_OVERHEAD


def _batches(rows: Iterable[Any], size: int) -> Iterator[list[Any]]:
    rows = iter(rows)
    while batch := list(islice(rows, size)):
        yield batch


def _insertions(
    put: Statement, blobs: Mapping[str, bytes | PendingCopy | None], report: Callable[[str], None]
) -> Iterator[FilledStatement]:
    values: list[Any] = []
    size = 0
    for job_id, data in blobs.items():
        if data is None:
            continue
        if values and (size + len(data) > MAX_STATEMENT_BYTES or len(values) == 2 * put.max_rows):
            yield put.filled(values)
            values = []
            size = 0
        values += (job_id, data.read(report) if isinstance(data, PendingCopy) else data)
        size += len(data)
    if values:
        yield put.filled(values)


def _deletions(delete: Statement, changes: dict[str, Any]) -> Iterator[FilledStatement]:
    deleted = (job_id for job_id, value in changes.items() if value is None)
    for batch in _batches(deleted, delete.max_rows):
        yield delete.filled(batch)
