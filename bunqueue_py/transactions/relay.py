"""`Relay`: moves committed jobs from outboxes into the queue, each exactly once.

An outbox is a table in the application's SQLite database. To *take* a row is to enqueue its jobs.
A *receipt* records that a row was taken, so that the row is not taken twice.

SQLite does not report commits to other connections. So the code that writes an outbox row calls
`Relay.watch`, and the relay polls the table until it sees that row. The relay's thread ends when
nothing is left to do.

The relay normally waits for a pause in the application's writes to the outbox before it deletes
taken rows, since a second writer can make the application's transactions fail. Where even that is
unsafe, the application deletes the rows itself when it next adds a job.
"""

from __future__ import annotations

import os
import threading
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

from bunqueue_py.core.clock import SystemIds
from bunqueue_py.core.memory.ops.outbox import drop_receipts
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.session import file_of
from bunqueue_py.core.util.locks import LEAF, holds_engine_locks, make_lock
from bunqueue_py.core.util.threads import join_thread, spawn
from bunqueue_py.errors import BunqueueError, ManagerClosedError, StorageError
from bunqueue_py.transactions.outbox_rows import MissingDependencyError, take_row
from bunqueue_py.transactions.outbox_table import (
    DatabaseLocked,
    Row,
    deleted_rows,
    lock_and_delete,
    read_rows,
)

POLL_MS = 10
PAUSE_MS = 1_000
"""Enqueued rows are deleted from an outbox once the application has not written to it for this
long. After `MAX_RECEIPTS` enqueued rows, further writes no longer postpone the deletion."""
MAX_RECEIPTS = 10_000
RETRY_MS = 5_000
"""After this time, rows that were refused and databases that failed are tried again."""
_BUSY_TIMEOUT_S = 2.0
"""How many seconds `take_committed` and `catch_up` wait for a locked application database."""
_UNKNOWN = "a row that was written before the start"


@dataclass
class _Watch:
    """The polling state of an application database whose outbox may have rows to enqueue or
    delete."""

    database: str
    #: `written` is the id of the last row that the application has reported writing. `ended` gets
    #: that id when the row's transaction has ended. SQLite has one writer at a time, so all earlier
    #: transactions have then ended too.
    written: str = _UNKNOWN
    ended: str | None = None
    #: rows up to this number have been read
    last_number: int = 0
    written_ms: int = 0
    delete_ms: int = 0
    retry_ms: int = 0
    #: the time since which the relay has been trying to read the table without success
    unread_ms: int = 0
    #: why rows were refused, by their id
    refused: dict[str, str] = field(default_factory=dict)
    #: the ids of the jobs in refused rows that may still be added
    postponed: set[str] = field(default_factory=set)
    #: whether the outbox is only read to find the dependency of a row in another outbox
    is_search: bool = False
    error: str | None = None
    #: Whether an error has kept the relay from reading a row that the application has written.
    missed_row: bool = False
    #: whether a caller's wait for the database's lock timed out, and no read has succeeded since
    stays_locked: bool = False

    @property
    def awaits_commit(self) -> bool:
        """Whether the transaction that last wrote to the outbox may still be open, so that its rows
        could appear at any time."""
        return self.ended != self.written

    def problems(self) -> dict[str, str | None]:
        """Returns this outbox's two entries for `state.faults`: one for an error of the database,
        and one for rows that cannot be enqueued. Each key maps to a message, or to `None` if all is
        well."""
        name = f"the outbox in {self.database!r}"
        error = None
        rows = None
        if self.error is not None:
            error = f"{name} cannot be emptied: {self.error}"
        if refused := list(self.refused.items()):
            rows = (
                f"{name} has rows that cannot be enqueued ({len(refused):,}), such as "
                f"{refused[0][0]}: {refused[0][1]}. The rows are retried every "
                f"{RETRY_MS // 1000} seconds. To abandon a row, delete it from the table "
                "bunqueue_outbox"
            )
        return {name: error, f"rows of {name}": rows}


def _is_deleted(path: str) -> bool:
    """Whether the file is known not to exist. Unlike `not os.path.exists`, this is false for a file
    in a folder that may not be read."""
    try:
        os.stat(path)
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


@holds_engine_locks
class Relay:
    """Moves jobs from the application's outbox tables into the queues of one engine. Polls on its
    own thread; if `threaded` is false, the engine must call `step` instead."""

    def __init__(self, state: State, *, threaded: bool, syncs: bool) -> None:
        self._state = state
        self._threaded = threaded
        #: Whether to sync the application's commits to disk. A queue without a file does not need
        #: that, since its jobs do not survive a power cut.
        self._syncs = syncs
        self._lock = make_lock("watched outboxes", LEAF)
        #: Keeps two threads from enqueuing the same row. Held from the reading of rows until they
        #: are recorded as enqueued, and while those records (receipts) are deleted.
        self._taking = threading.RLock()
        self._watches: dict[str, _Watch] = {}
        self._thread: threading.Thread | None = None
        self._runs = False
        self._wake = threading.Event()
        outboxes = state.outboxes
        outboxes.watch = self.watch
        outboxes.take_committed = outboxes.take_others = self.take_committed
        outboxes.catch_up = self.catch_up
        if (path := file_of(state.storage)) is not None:
            outboxes.name = path
        else:
            outboxes.name = f"memory {SystemIds().job_id()}"

    def start(self) -> None:
        """Enqueues the rows that were committed while no manager was open, and starts watching the
        known outboxes."""
        self.take_at_start()
        for database in list(self._state.outboxes.databases):
            self.watch(database, _UNKNOWN)

    def take_at_start(self) -> None:
        """Enqueues the committed rows of all known outboxes that can be read. Starts no thread, so
        it may be called before the engine is open."""
        for database in list(self._state.outboxes.databases):
            with suppress(DatabaseLocked, StorageError):
                self._take(_Watch(database), _BUSY_TIMEOUT_S / 10)

    def watch(self, database: str, row_id: str) -> None:
        """Makes the relay poll the database for the row `row_id`, which a transaction has written
        and not committed yet. Starts the relay's thread if necessary."""
        now = self._state.now()
        no_thread = None
        with self._lock:
            if database not in self._watches:
                self._watches[database] = _Watch(database, ended=_UNKNOWN, retry_ms=now + RETRY_MS)
            watch = self._watches[database]
            if not watch.awaits_commit:
                watch.unread_ms = now
                self._wake.set()
            watch.written = row_id
            watch.written_ms = now
            watch.ended = None
            if len(self._receipts(database)) < MAX_RECEIPTS:
                watch.delete_ms = now + PAUSE_MS
            if self._threaded and not self._runs:
                try:
                    self._thread = spawn("outbox", self._run)
                    self._runs = True
                except RuntimeError as error:
                    no_thread = f"jobs wait in outboxes until a later add starts a thread: {error}"
        # Report that the thread could not start, unless Python is exiting. At exit, `close`
        # enqueues the remaining rows.
        if no_thread and threading.main_thread().is_alive():
            self._state.faults.begin("outbox thread", no_thread)
        else:
            self._state.faults.end("outbox thread")

    def take_committed(self, but: str | None = None) -> None:
        """Enqueues the outbox rows that are committed now. Raises `StorageError` for a database
        that stays locked; `health()` reports other errors."""
        for watch in [each for each in list(self._watches.values()) if each.database != but]:
            try:
                self._take_now(watch, _BUSY_TIMEOUT_S)
            except DatabaseLocked as error:
                raise StorageError(
                    f"jobs may wait in the outbox in {watch.database!r}, which is locked: this "
                    "call is possible only after the transaction that holds the lock commits"
                ) from error

    def catch_up(self) -> None:
        """Enqueues the outbox rows that are committed now. Skips databases that cannot be read."""
        for watch in list(self._watches.values()):
            try:
                # Wait for a locked database only once. The caller's own transaction may hold the
                # lock, and each of its lookups would otherwise wait for the whole timeout.
                self._take_now(watch, 0 if watch.stays_locked else _BUSY_TIMEOUT_S)
            except DatabaseLocked:
                watch.stays_locked = True

    def _take_now(self, watch: _Watch, timeout_s: float) -> None:
        if watch.awaits_commit:
            with suppress(StorageError):  # The next poll gets the same error, and reports it.
                self._take(watch, timeout_s)
            self._report(watch)

    def _report(self, watch: _Watch) -> None:
        # Without the lock, another thread's older report could replace a newer one.
        with self._taking:
            for key, text in watch.problems().items():
                if text is None:
                    self._state.faults.end(key)
                else:
                    self._state.faults.begin(key, text)

    def close(self, timeout: float | None) -> bool:
        """Ends the relay's thread, and enqueues the remaining committed rows. Returns whether the
        thread ended in time."""
        with self._lock:
            self._threaded = False
            self._wake.set()
        if self._thread is not None and not join_thread(self._thread, timeout):
            return False
        if timeout == 0:
            return True
        for watch in list(self._watches.values()):
            watch.delete_ms = 0
            self._look_at(watch)
        for database in list(self._state.outboxes.deleted_by_adds):
            # A failed deletion is harmless: the rows stay recorded as enqueued, so no job is added
            # twice.
            with suppress(DatabaseLocked, StorageError):
                self._delete_taken(database, alone=True)
        return True

    def _run(self) -> None:
        while True:
            with self._lock:
                self._runs = self._threaded and bool(self._watches)
                if not self._runs:
                    return
                self._wake.clear()
                now = self._state.now()
                wait_ms = min(
                    0 if watch.awaits_commit else watch.delete_ms - now
                    for watch in self._watches.values()
                )
            self._wake.wait(max(POLL_MS, wait_ms) / 1000)
            self.step()

    def step(self) -> int:
        """Polls the watched outboxes once: enqueues new rows, and deletes enqueued rows if their
        deletion is due. Returns how many jobs were added."""
        if not self._watches:
            return 0
        return sum(self._look_at(watch) for watch in list(self._watches.values()))

    def _look_at(self, watch: _Watch) -> int:
        now = self._state.now()
        written = watch.written
        if not watch.awaits_commit and now < watch.delete_ms:
            return 0
        taken = 0
        is_empty = False
        try:
            taken += self._take(watch, 0, anew=bool(watch.refused) and now >= watch.retry_ms)
            watch.unread_ms = now
            if now >= watch.delete_ms:
                by_adds = watch.database in self._state.outboxes.deleted_by_adds
                has_ended = self._clear_taken(watch, now, by_adds=by_adds)
                taken += self._take(watch, 0, anew=True)
                if has_ended:
                    # The application's transaction ended before the read above. If its row has not
                    # appeared, it was rolled back, so stop waiting for the row.
                    watch.ended = written
                watch.error = None
                watch.missed_row = False
                is_empty = not watch.refused and (by_adds or not self._receipts(watch.database))
        except DatabaseLocked as error:
            watch.error = str(error) if now - watch.unread_ms > RETRY_MS else None
        except Exception as error:
            watch.missed_row |= watch.ended != written and written != _UNKNOWN
            watch.ended = written
            watch.delete_ms = now + RETRY_MS
            watch.error = str(error)
            # Stop watching a database whose file was deleted. The next manager that opens the queue
            # checks whether the file is back.
            if not watch.missed_row and _is_deleted(watch.database):
                is_empty = True
                watch.error = None
                watch.refused = {}
        self._report(watch)
        with self._lock:
            if is_empty and not watch.awaits_commit and self._watches.get(watch.database) is watch:
                del self._watches[watch.database]
        return taken

    def _clear_taken(self, watch: _Watch, now: int, *, by_adds: bool) -> bool:
        """Deletes the outbox rows that have been enqueued. With `by_adds`, leaves them for the
        application to delete when it next adds a job. Returns whether the application's earlier
        write transactions are known to have ended."""
        watch.delete_ms = now + (RETRY_MS if watch.refused else PAUSE_MS)
        if by_adds:
            return self._offer_taken(watch, now)
        self._delete_taken(watch.database)
        # The deletion got SQLite's only write lock, so all earlier write transactions have ended.
        return True

    def _take(self, watch: _Watch, timeout_s: float, *, anew: bool = False) -> int:
        """Enqueues the outbox rows that are new since the last read, and returns how many jobs were
        added. With `anew`, reads the whole table again, which retries the rows that were
        refused."""
        taken = 0
        with self._taking:
            refused = {} if anew else watch.refused
            if anew:
                watch.last_number = 0
                watch.postponed = set()
                watch.retry_ms = self._state.now() + RETRY_MS
            for row in read_rows(watch.database, watch.last_number, timeout_s, sync=self._syncs):
                try:
                    taken += self._take_row(watch, row)
                except (StorageError, ManagerClosedError):
                    raise
                except Exception as error:
                    refused[row.id] = str(error)
                watch.last_number = row.number
                if row.id == watch.written:
                    watch.ended = row.id
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue
            watch.refused = refused
            watch.stays_locked = False
        return taken

    def _take_row(self, watch: _Watch, row: Row) -> int:
        state = self._state
        if row.target != state.outboxes.name:
            if os.path.isabs(row.target) and not os.path.exists(row.target):
                raise BunqueueError(
                    f"it is for the queue in {row.target!r}, and there is no such file"
                )
            return 0
        take = partial(take_row, state, watch.database, row.id, row.body, watch.postponed)
        try:
            return take(is_final=False)
        except MissingDependencyError:
            if watch.is_search:
                raise
        return self._search_other_outboxes(watch) + take(is_final=True)

    def _search_other_outboxes(self, watch: _Watch) -> int:
        """Takes the committed rows of the other outboxes, since one may have the dependency of a
        row. Raises if one cannot be read, so that the row is tried again."""
        taken = 0
        for database in self._state.outboxes.databases - {watch.database}:
            if not _is_deleted(database):
                search = _Watch(database, postponed=watch.postponed, is_search=True)
                try:
                    taken += self._take(search, 0)
                except (DatabaseLocked, StorageError) as error:
                    raise BunqueueError(f"its dependency may be in {database!r}: {error}") from None
        return taken

    def _receipts(self, database: str) -> set[str]:
        return self._state.outboxes.receipts.get(database, set())

    def _stored_receipts(self, database: str) -> set[str]:
        """Returns the ids of the rows that may be deleted from the outbox. Waits until their jobs
        are on disk, if there is a file."""
        with self._taking:
            row_ids = set(self._receipts(database))
        if row_ids:
            self._state.writer.flush(RETRY_MS)
        return row_ids

    def _delete_taken(self, database: str, *, alone: bool = False) -> None:
        row_ids = self._stored_receipts(database)
        lock_and_delete(database, row_ids, alone=alone)
        with self._taking:
            drop_receipts(self._state, database, row_ids)

    def _offer_taken(self, watch: _Watch, now: int) -> bool:
        """Lists the enqueued outbox rows in `deleted_by_adds`, for the application to delete when
        it next adds a job. Returns whether all transactions that have written to the outbox so far
        are known to have ended."""
        row_ids = self._stored_receipts(watch.database)
        deleted = deleted_rows(watch.database, row_ids)
        with self._taking:
            drop_receipts(self._state, watch.database, deleted)
        self._state.outboxes.deleted_by_adds[watch.database] = list(row_ids - deleted)
        if not watch.awaits_commit:
            return True
        if now < watch.written_ms + PAUSE_MS:
            return False
        # The awaited row may have been rolled back, which a reader cannot tell. Getting the write
        # lock proves that the transaction has ended. This call deletes and commits nothing.
        lock_and_delete(watch.database, ())
        return True
