"""`Relay`: moves committed jobs from outboxes into the queue.

SQLite does not tell of commits. So the relay watches a database from a write to its outbox until
that transaction has ended and its rows are deleted. At other times it has no thread.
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
from .table import DatabaseLocked, Row, delete_rows, read_rows

_log = logging.getLogger("bunqueue_py.storage")

POLL_MS = 10
RETRY_MS = 5_000
"""After this time, rows that were refused and databases that failed are tried again."""
_PATIENCE_S = 2.0
"""How long a caller that needs the committed rows now waits for a locked database."""


@dataclass
class _Watch:
    """A database that may have rows to take or to delete."""

    database: str
    readable_ms: int
    #: when to begin again with the first row
    retry_ms: int
    #: counts the writes that were announced; when all have ended, only a retry is left to do
    writes: int = 0
    ended_writes: int = 0
    last_number: int = 0
    #: why rows were refused, by their number
    refused: dict[int, str] = field(default_factory=dict)
    error: str | None = None

    @property
    def is_busy(self) -> bool:
        """Whether a transaction may be open, or rows are left to delete."""
        return self.ended_writes < self.writes

    def problem(self) -> str | None:
        """What keeps its jobs from the queue."""
        reasons = list(self.refused.values())
        if self.error is not None:
            return f"the outbox in {self.database!r} cannot be emptied: {self.error}"
        if reasons:
            return (
                f"the outbox in {self.database!r} has rows that cannot be taken over "
                f"({len(reasons):,}), such as {reasons[0]}"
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
            self.watch(database)

    def take_at_start(self) -> None:
        """The part of `start` that needs no thread, for an engine that is not open yet."""
        for database in list(self._state.outboxes.databases):
            with suppress(DatabaseLocked, StorageError):
                self._take(_Watch(database, 0, 0), _PATIENCE_S / 10)

    def watch(self, database: str) -> None:
        """Watches the database until no transaction that has written so far is open."""
        now = self._state.now()
        with self._lock:
            watch = self._watches.setdefault(database, _Watch(database, now, now + RETRY_MS))
            if not watch.is_busy:
                watch.readable_ms = now
                self._wake.set()
            watch.writes += 1
            if self._threaded and not self._runs:
                with suppress(RuntimeError):  # Python is ending: `close` takes the rows
                    self._thread = spawn("outbox", self._run)
                    self._runs = True

    def take_committed(self) -> None:
        """Takes the rows that are committed now. Errors are left to `step`."""
        for watch in list(self._watches.values()):
            with suppress(DatabaseLocked, StorageError):
                self._take(watch, _PATIENCE_S)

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
        if timeout != 0:
            self.step()
        return True

    def _run(self) -> None:
        while True:
            with self._lock:
                self._runs = self._threaded and bool(self._watches)
                if not self._runs:
                    return
                self._wake.clear()
                is_busy = any(watch.is_busy for watch in self._watches.values())
            self._wake.wait((POLL_MS if is_busy else RETRY_MS) / 1000)
            self.step()

    def step(self) -> int:
        """Looks once at each database that is watched. Returns how many jobs came in."""
        if not self._watches:
            return 0
        return sum(self._look_at(watch) for watch in list(self._watches.values()))

    def _look_at(self, watch: _Watch) -> int:
        now, had_problem, taken = self._state.now(), watch.problem(), 0
        again = now >= watch.retry_ms
        if again:
            watch.retry_ms = now + RETRY_MS
        elif not watch.is_busy:
            return 0
        writes = watch.writes
        try:
            taken = self._take(watch, 0, again=again)
            watch.readable_ms = now
            if self._delete_taken(watch) <= watch.last_number:
                watch.ended_writes = writes
            else:
                self.watch(watch.database)
            watch.error = None
        except DatabaseLocked as error:
            self.watch(watch.database)
            watch.error = str(error) if now - watch.readable_ms >= RETRY_MS else None
        except Exception as error:
            watch.ended_writes, watch.error = writes, str(error)
            if not os.path.exists(watch.database):
                # a deleted database has no jobs for us; each start looks whether it is back
                watch.error, watch.refused = None, {}
        problem = watch.problem()
        if problem and not had_problem:
            log(_log, logging.WARNING, "%s", problem)
        with self._lock:
            if not problem and not watch.is_busy:
                self._watches.pop(watch.database, None)
        return taken

    def _take(self, watch: _Watch, patience_s: float, *, again: bool = False) -> int:
        """Takes the new rows, or `again` all. Returns how many jobs came in."""
        taken = 0
        with self._taking:
            after, refused = (0, {}) if again else (watch.last_number, watch.refused)
            while rows := read_rows(watch.database, after, patience_s):
                for row in rows:
                    try:
                        taken += self._take_row(watch.database, row)
                    except (StorageError, ManagerClosedError):
                        raise
                    except Exception as error:
                        refused[row.number] = f"{row.id}: {error}"
                after = rows[-1].number
                if not again:
                    watch.last_number = after
            watch.last_number, watch.refused = after, refused
        return taken

    def _take_row(self, database: str, row: Row) -> int:
        if row.target == self._state.outboxes.name:
            return take_row(self._state, database, row.id, row.body)
        if os.path.isabs(row.target) and not os.path.exists(row.target):
            raise BunqueueError(f"it is for the queue in {row.target!r}, and there is no such file")
        return 0

    def _delete_taken(self, watch: _Watch) -> int:
        """Returns the highest number of the rows that are left."""
        state = self._state
        with self._taking:
            row_ids = set(state.outboxes.receipts.get(watch.database, ()))
        if row_ids and state.storage is not None:
            state.storage.flush(RETRY_MS)
        highest = delete_rows(watch.database, row_ids)
        with self._taking:
            drop_receipts(state, watch.database, row_ids)
        return highest
