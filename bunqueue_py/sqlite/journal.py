"""The journal: the changes since the last commit, in a mapped file that survives a kill.

A record has all changes since the record before it. Records are numbered, and each commit stores
the number of the last record that it contains. When the database is next opened, the records with
higher numbers are applied to it; see `recovery.py`. The file is never synced, so it does not
protect against a power cut.
"""

from __future__ import annotations

import mmap
import os
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import new_secret
from bunqueue_py.core.model.rows import Marks
from bunqueue_py.core.storage import StorageChanges
from bunqueue_py.core.util.locks import LEAF, AnyLock, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.sqlite import database
from bunqueue_py.sqlite.connection import Connection
from bunqueue_py.sqlite.journal_records import BodyEncoder, packed
from bunqueue_py.sqlite.ownership import open_like
from bunqueue_py.sqlite.paths import remove_file
from bunqueue_py.sqlite.rows import to_json

if sys.platform != "win32":
    import fcntl

_log = get_logger("bunqueue_py.storage")

SUFFIX = ".recent"
POSITION = ("journal", "")
"""The (kind, key) of the row in the table `rest` that links the database to its journal.

The row holds four numbers: the schema version plus `BINARY_ROWS`, how often the database had been
opened, the salt of the checksums, and the number of the last journal record in the database.
"""

CLOSED = ("closed", "")
"""The last record of a closed manager deletes this row of the table `rest`, which never exists. It
tells the next opening that no run was lost in a crash."""

BINARY_ROWS = 1000
"""An offset that is added to the schema version in the row `POSITION`, to show that the journal may
have binary records. An older release that cannot read them then reports an unknown version.
Otherwise it would report the journal as damaged, and advise the user to move the file away."""

HALF = 1 << 20
"""Half the size of the journal file, in bytes. Records fill the two halves alternately, and a half
is overwritten only after all its records are committed to the database."""
_PIECE = 1 << 15
"""The number of zero bytes per write when the journal file is created. Linux may cache the bytes of
one write as a unit, so after a large write, each small change would rewrite the whole unit to
disk."""
MAX_ROWS = 2500
"""The maximum number of changed rows in one journal record. Larger changes are saved only by the
database commit, because journaling them would hold locks for too long."""


def try_to_lock(descriptor: int, *, shared: bool) -> bool:
    """Locks a journal file. Returns `False` only if another lock is known to be in the way."""
    if sys.platform != "win32":
        try:
            fcntl.flock(descriptor, (fcntl.LOCK_SH if shared else fcntl.LOCK_EX) | fcntl.LOCK_NB)
        except OSError as error:
            return not isinstance(error, BlockingIOError)
    return True


class _JournalFile:
    """Creates and deletes the journal's file, and notices if another program has deleted it.

    `why_missing`: the reason why the last attempt to create the file failed, if it did.
    """

    def __init__(self, database_path: str) -> None:
        self._database = database_path
        self._status: os.stat_result | None = None
        self.path = database_path + SUFFIX
        self.why_missing: str | None = None

    def create(self) -> mmap.mmap:
        """Creates the file and maps it into memory. Raises `OSError`."""
        opener = partial(open_like, self._database)
        with open(self.path, "x+b", buffering=0, opener=opener) as file:
            self._status = os.lstat(self.path)
            # Fill the file with zeros to reserve its disk space. With a sparse file, a write
            # through the memory map would crash the process with SIGBUS if the disk were full.
            left = 2 * HALF
            while left:
                left -= file.write(bytes(min(left, _PIECE)))
            # The lock tells readers that this journal is in use. It lasts as long as the mapping,
            # which has a copy of the descriptor.
            try_to_lock(file.fileno(), shared=False)
            return mmap.mmap(file.fileno(), 2 * HALF)

    def is_in_place(self) -> bool:
        """Whether the path still names the file that `create` has made."""
        status = self._status
        if os.name == "nt":
            # Skip the comparison: Windows may not report a file's identity, and lets nobody delete
            # or replace a mapped file anyway.
            return status is not None
        try:
            return status is not None and os.path.samestat(os.lstat(self.path), status)
        except OSError:
            return False

    def close(self, *, remove: bool) -> None:
        """Forgets the file. `remove` also deletes it, unless another file has taken its place."""
        if remove and self.is_in_place():
            with suppress(OSError):
                remove_file(self.path)
        self._status = None


class Journal:
    """Writes uncommitted changes to a memory-mapped file, so that they survive a kill.

    A new `Journal` is created each time the database is opened. `lock` is the session's
    `record_lock`, under which no other lock is taken.
    """

    def __init__(self, database_path: str, opening: int, lock: AnyLock) -> None:
        self._file = _JournalFile(database_path)
        self._opening = opening
        # The salt of the checksums must differ between databases. So it does not come from the
        # generator of job ids, which can be seeded.
        self._salt = int(new_secret()[:8], 16)
        self._lock = lock
        self._encoder = BodyEncoder()
        self._map: mmap.mmap | None = None
        #: The offset at which the next record is written.
        self._offset = 0
        #: Sequence numbers of journal records:
        #: - `_last`: the newest record.
        #: - `_last_in_commit`: the newest record that the current database commit includes.
        #: - `_last_in_database`: the newest record that is committed.
        #: - `_last_in_other_half`: the newest record in the half of the file not being written.
        self._last = self._last_in_commit = self._last_in_database = self._last_in_other_half = 0
        #: The newest record of each database commit that is not on disk, by the commit's number.
        self._last_by_commit: dict[int, int] = {}
        #: While the journal is full, the number of the database commit after which it accepts
        #: records again. 0 if the journal is not full.
        self._full_until = 0

    # -- journaling --------------------------------------------------------------------------

    def record(self, changes: StorageChanges) -> bool:
        """Appends `changes` to the journal as one record. Returns `False` if there is no room. The
        caller holds the lock."""
        if self._full_until:
            return False
        mapped = self._map
        row = changes._job_row
        body = None
        if row is not None:
            body = self._encoder.one_row(row)
        elif mapped is not None and sum(map(Marks.size, changes._parts)) <= MAX_ROWS:
            body = self._encoder.changes(changes._parts, HALF)
        # Treat the journal as full until this record is complete. Ctrl-C could leave a gap in
        # the record numbers, which recovery would report as damage. So after an interruption,
        # the journal accepts no record until the next database commit has covered the gap.
        commit = self._full_until = changes.commit
        if body is None or mapped is None:
            return False
        record = packed(self._last + 1, self._last_in_database, body, self._salt)
        at = self._offset
        size = len(record)
        if at % HALF + size >= HALF:
            if size >= HALF or self._last_in_other_half > self._last_in_database:
                return False
            self._last_in_other_half = self._last
            at = self._offset = HALF if at < HALF else 0
        self._last_by_commit[commit] = self._last = self._last + 1
        mapped[at : at + size] = record
        self._offset = at + size
        self._full_until = 0
        return True

    def record_close(self, commit: int) -> bool:
        """See `Session.record_close`."""
        with self._lock:
            if self._full_until:
                return False
            self.record(StorageChanges(commit, [Marks({}, {}, {}, {CLOSED: None})]))
        return self.is_in_place()

    # -- commits -----------------------------------------------------------------------------

    @property
    def awaits_commit(self) -> bool:
        """Whether the journal has uncommitted records, or is full. Otherwise a commit needs neither
        `with_position` nor `committed`."""
        return bool(self._last_by_commit or self._full_until)

    def with_position(self, commit: int, marks: Marks) -> Marks:
        """Returns the changes to commit: `marks`, plus the row `POSITION`, which says up to which
        journal record the database is current.

        The row is left out if it has not changed, so that adding a durable job writes one database
        page less.
        """
        with self._lock:
            for number, last in self._last_by_commit.items():
                if number <= commit:
                    self._last_in_commit = last
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue
        if self._last_in_commit == self._last_in_database:
            return marks
        metadata = marks.metadata | {POSITION: self._position()}
        return Marks(marks.jobs, marks.payloads, marks.results, metadata)

    def committed(self, commit: int) -> None:
        """Tells the journal that the database commit number `commit` is on disk, so that the
        records which it includes may be overwritten."""
        with self._lock:
            self._last_in_database = self._last_in_commit
            for number in [*self._last_by_commit]:
                if number <= commit:
                    del self._last_by_commit[number]
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue
            if self._full_until <= commit:
                self._full_until = 0

    def _position(self) -> list[int]:
        return [BINARY_ROWS + database.VERSION, self._opening, self._salt, self._last_in_commit]

    # -- the file ----------------------------------------------------------------------------

    def register(self, connection: Connection) -> None:
        """Stores this journal's identity (the row `POSITION`) in the database, in the caller's
        transaction. After a kill, recovery needs this row to recognize the journal and apply it."""
        row = (*POSITION, to_json(self._position()))
        connection.execute("INSERT OR REPLACE INTO rest VALUES (?, ?, ?)", row)

    def create(self, warn: Callable[[str], object] = _log.warning) -> None:
        """Creates the journal file. If that fails, operations that change jobs wait for the
        database commit instead of journaling."""
        self.close(remove=False)
        file = self._file
        try:
            mapped = file.create()
        except OSError as error:
            file.close(remove=True)
            is_new, file.why_missing = file.why_missing is None, error.strerror or str(error)
            if is_new:
                warn(str(self.problem(disk_fails=False)))
            return
        with self._lock:
            if self._last > self._last_in_database:
                # The previous file had uncommitted records, which the new file lacks. Recovery
                # would find that gap, so accept no records until their commit is on disk.
                self._full_until = max(self._full_until, *self._last_by_commit, 1)
            self._offset = self._last_in_other_half = 0
            self._map = mapped
            file.why_missing = None

    def restore_file(self, warn: Callable[[str], object]) -> None:
        """Creates the file again if it was deleted, or could not be created."""
        if self._file.why_missing is not None or self._is_deleted():
            self.create(warn)

    def is_in_place(self) -> bool:
        """Whether there is a journal file, which the next opening would find."""
        return self._map is not None and self._file.is_in_place()

    def _is_deleted(self) -> bool:
        return self._map is not None and not self._file.is_in_place()

    def problem(self, *, disk_fails: bool) -> str | None:
        """Returns a warning if the journal is not working, or else `None`. `disk_fails`: whether
        commits to the database are failing."""
        with self._lock:
            why = self._file.why_missing
            is_full = self._full_until > 0
        name = f"the journal {shown(self._file.path)}"
        if self._is_deleted():
            return f"{name} was deleted: until it is created again, a kill loses recent changes"
        if disk_fails and (is_full or why is not None):
            state = "is full" if why is None else "is missing"
            return f"{name} {state} and writing fails, so calls that make changes are refused"
        if why is not None:
            return f"{name} cannot be created, so each call waits for its commit: {why}"
        return None

    def close(self, *, remove: bool) -> None:
        """Stops journaling. `remove`: deletes the file, unless another file has taken its place."""
        with self._lock:
            mapped, self._map = self._map, None
        # Unmap first, because Windows cannot delete a file that is mapped.
        if mapped is not None:
            mapped.close()
        self._file.close(remove=remove)

    def disown(self) -> None:
        """Stops journaling in a forked child, without deleting the file, which the parent uses."""
        # The thread that held the old lock may not exist in this process.
        self._lock = make_lock("journal", LEAF)
        self.close(remove=False)
