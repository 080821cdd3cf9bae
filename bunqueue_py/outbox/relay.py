"""`Relay`: moves committed jobs from outboxes into the queue.

SQLite does not tell of commits. So each write to an outbox is announced, and the relay reads the
table until it sees that row. It deletes rows only when the writes have paused, since a second
writer can make transactions of the application fail. With nothing left to do, it has no thread.
"""

from __future__ import annotations

import logging
import os
import threading
from contextlib import suppress
from dataclasses import dataclass, field

from ..clock import SystemIds
from ..errors import BunqueueError, ManagerClosedError, StorageError
from ..model.events import log
from ..ops.outbox import drop_receipts, take_row
from ..state import State
from ..storage.sqlite.storage import SqliteStorage
from ..sync import LEAF, make_lock, spawn
from .table import DatabaseLocked, Row, lock_and_delete, read_rows

_log = logging.getLogger("bunqueue_py.storage")

POLL_MS = 10
PAUSE_MS = 1_000
"""Rows are deleted after this time without a write, or when `MAX_RECEIPTS` have been taken."""
MAX_RECEIPTS = 10_000
RETRY_MS = 5_000
"""After this time, rows that were refused and databases that failed are tried again."""
_PATIENCE_S = 2.0
"""How long a caller that needs the committed rows now waits for a locked database."""
_UNKNOWN = "a row that was written before the start"


@dataclass
class _Watch:
    """A database that may have rows to take or to delete."""

    database: str
    #: The id of the row that was written last, and the last of these whose transaction has ended.
    #: There is one writer at a time, so all earlier transactions have ended too.
    written: str = _UNKNOWN
    ended: str | None = None
    #: rows up to this number have been read
    last_number: int = 0
    delete_ms: int = 0
    retry_ms: int = 0
    #: since when a read is due, and has not succeeded
    unread_ms: int = 0
    #: why rows were refused, by their id
    refused: dict[str, str] = field(default_factory=dict)
    error: str | None = None

    @property
    def awaits_commit(self) -> bool:
        """Whether new rows may appear at any moment."""
        return self.ended != self.written

    def problem(self) -> str | None:
        """What keeps its jobs from the queue."""
        refused = list(self.refused.items())
        if self.error is not None:
            return f"the outbox in {self.database!r} cannot be emptied: {self.error}"
        if refused:
            return (
                f"the outbox in {self.database!r} has rows that cannot be taken over "
                f"({len(refused):,}), such as {refused[0][0]}: {refused[0][1]}"
            )
        return None


class Relay:
    """Takes the rows of one engine. Without threads, `step` does that."""

    def __init__(self, state: State, *, threaded: bool) -> None:
        self._state = state
        self._threaded = threaded
        self._lock = make_lock("watched outboxes", LEAF)
        #: held from reading rows until they have receipts, and to drop receipts
        self._taking = threading.RLock()
        self._watches: dict[str, _Watch] = {}
        self._thread: threading.Thread | None = None
        self._runs = False
        self._wake = threading.Event()
        outboxes, storage = state.outboxes, state.storage
        outboxes.watch, outboxes.take_committed = self.watch, self.take_committed
        if isinstance(storage, SqliteStorage):
            outboxes.name = storage.real_path
        else:
            outboxes.name = f"memory {SystemIds().job_id()}"

    def start(self) -> None:
        """Takes what was committed while no manager was open."""
        self.take_at_start()
        for database in list(self._state.outboxes.databases):
            self.watch(database, _UNKNOWN)

    def take_at_start(self) -> None:
        """The part of `start` that needs no thread, for an engine that is not open yet."""
        for database in list(self._state.outboxes.databases):
            with suppress(DatabaseLocked, StorageError):
                self._take(_Watch(database), _PATIENCE_S / 10)

    def watch(self, database: str, row_id: str) -> None:
        """A transaction that is still open has written that row."""
        now = self._state.now()
        with self._lock:
            if database not in self._watches:
                self._watches[database] = _Watch(database, ended=_UNKNOWN, retry_ms=now + RETRY_MS)
            watch = self._watches[database]
            if not watch.awaits_commit:
                watch.unread_ms = now
                self._wake.set()
            watch.written, watch.ended = row_id, None
            if len(self._receipts(watch)) < MAX_RECEIPTS:
                watch.delete_ms = now + PAUSE_MS
            if self._threaded and not self._runs:
                with suppress(RuntimeError):  # Python is ending: `close` takes the rows
                    self._thread = spawn("outbox", self._run)
                    self._runs = True

    def take_committed(self) -> None:
        """Takes the rows that are committed now. Raises `StorageError` for a database that stays
        locked; of other errors `problems` will tell."""
        for watch in list(self._watches.values()):
            try:
                if watch.awaits_commit:
                    with suppress(StorageError):
                        self._take(watch, _PATIENCE_S)
            except DatabaseLocked as error:
                raise StorageError(
                    f"jobs may wait in the outbox in {watch.database!r}, which is locked: this has "
                    "to wait for the commit of the transaction that holds the lock"
                ) from error

    def problems(self) -> list[str]:
        """Sentences for `health()`."""
        return [text for watch in list(self._watches.values()) if (text := watch.problem())]

    def close(self, timeout: float | None) -> bool:
        """Ends the thread, and takes the last rows. Returns whether the thread ended in time."""
        with self._lock:
            self._threaded = False
            self._wake.set()
        if self._thread is not None:
            self._thread.join(timeout)
            if self._thread.is_alive():
                return False
        for watch in list(self._watches.values()) if timeout != 0 else ():
            watch.delete_ms = 0
            self._look_at(watch)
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
        """Does what is due for each database. Returns how many jobs came in."""
        if not self._watches:
            return 0
        return sum(self._look_at(watch) for watch in list(self._watches.values()))

    def _look_at(self, watch: _Watch) -> int:
        now, written, had_problem = self._state.now(), watch.written, watch.problem()
        if not watch.awaits_commit and now < watch.delete_ms:
            return 0
        taken, is_empty = 0, False
        try:
            taken += self._take(watch, 0, anew=bool(watch.refused) and now >= watch.retry_ms)
            watch.unread_ms = now
            if now >= watch.delete_ms:
                watch.delete_ms = now + (RETRY_MS if watch.refused else PAUSE_MS)
                self._delete_taken(watch)
                # we had the write lock, so a row that is not there now was rolled back
                taken += self._take(watch, 0, anew=True)
                watch.ended, watch.error = written, None
                is_empty = not (watch.refused or self._receipts(watch))
        except DatabaseLocked as error:
            watch.error = str(error) if now - watch.unread_ms > RETRY_MS else None
        except Exception as error:
            watch.ended, watch.delete_ms = written, now + RETRY_MS
            # a deleted database has no jobs for us; each start looks whether it is back
            is_empty = not os.path.exists(watch.database)
            watch.error = None if is_empty else str(error)
        if not had_problem and watch.problem():
            log(_log, logging.WARNING, "%s", watch.problem())
        with self._lock:
            if is_empty and not watch.awaits_commit and self._watches.get(watch.database) is watch:
                del self._watches[watch.database]
        return taken

    def _take(self, watch: _Watch, patience_s: float, *, anew: bool = False) -> int:
        """Takes the new rows, or tries all `anew`. Returns how many jobs came in."""
        taken = 0
        with self._taking:
            refused = {} if anew else watch.refused
            if anew:
                watch.last_number, watch.retry_ms = 0, self._state.now() + RETRY_MS
            while rows := read_rows(watch.database, watch.last_number, patience_s):
                for row in rows:
                    try:
                        taken += self._take_row(watch.database, row)
                    except (StorageError, ManagerClosedError):
                        raise
                    except Exception as error:
                        refused[row.id] = str(error)
                    watch.last_number = row.number
                    if row.id == watch.written:
                        watch.ended = row.id
            watch.refused = refused
        return taken

    def _take_row(self, database: str, row: Row) -> int:
        if row.target == self._state.outboxes.name:
            return take_row(self._state, database, row.id, row.body)
        if os.path.isabs(row.target) and not os.path.exists(row.target):
            raise BunqueueError(f"it is for the queue in {row.target!r}, and there is no such file")
        return 0

    def _receipts(self, watch: _Watch) -> set[str]:
        return self._state.outboxes.receipts.get(watch.database, set())

    def _delete_taken(self, watch: _Watch) -> None:
        state = self._state
        with self._taking:
            row_ids = set(self._receipts(watch))
        if row_ids and state.storage is not None:
            state.storage.flush(RETRY_MS)
        lock_and_delete(watch.database, row_ids)
        with self._taking:
            drop_receipts(state, watch.database, row_ids)
