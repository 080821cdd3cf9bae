"""The checkpoint file of `Task.map(checkpoint=...)`. It stores the encoded result of each call of
the task, under a digest of the call's input.

This is a stored format; see `docs/internals/add_ons.md`.
"""

from __future__ import annotations

import json
import os
import re
import sqlite3
import threading
from array import array
from collections.abc import Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple
from zlib import crc32

from bunqueue_py.core.util import forks
from bunqueue_py.errors import SchemaVersionError, StorageCorruptError, StorageError
from bunqueue_py.sqlite.fork_safety import check_not_inherited, inherit
from bunqueue_py.sqlite.paths import existing_folder

_APPLICATION_ID = 0x62714331
_VERSION = 1
_MIN_CALL_BYTES = 16
_PREFIX = re.compile("[0-9a-f]{16}")
_UNREADABLE = "its schema is not valid text"
"""`sqlite3` raises `UnicodeDecodeError` for such a name in a column or in a message."""
_SCHEMA = (
    f"PRAGMA application_id = {_APPLICATION_ID}",
    f"PRAGMA user_version = {_VERSION}",
    "CREATE TABLE settings (serializer TEXT NOT NULL)",
    "CREATE TABLE tasks (id INTEGER PRIMARY KEY, name TEXT UNIQUE, source, defaults, job_prefix)",
    "CREATE TABLE calls (number INTEGER PRIMARY KEY, key BLOB UNIQUE NOT NULL)",
    "CREATE TABLE results (number INTEGER PRIMARY KEY, task INTEGER, checksum INTEGER, data BLOB)",
)
_CODE_TABLE = "CREATE TABLE IF NOT EXISTS code (task INTEGER PRIMARY KEY, checksum INTEGER, record)"


class Code(NamedTuple):
    """The code of a task, for which the file has or will have results. It holds only digests.

    - `fingerprint`: see `tasks/code_fingerprint.py`.
    - `defaults`: for each parameter, its default's part in the keys of the calls.
    - `versions`: the values of `version` that were given so far.
    """

    fingerprint: dict[str, str]
    defaults: dict[str, str]
    versions: list[str]


class History(NamedTuple):
    """What earlier calls of `Task.map` have stored in the checkpoint file for one task.

    - `results`: the number of stored results.
    - `code`: `None` for a new task, or in a file of 0.19 or earlier.
    - `source`, `defaults`: the digests that such a file has instead.
    - `job_prefix`: the random text in the custom ids of the task's jobs; `None` for a new task.
    """

    results: int
    code: Code | None
    source: bytes | None
    defaults: bytes | None
    job_prefix: str | None


class Checkpoint:
    """The connection of one `Task.map` call to its checkpoint file. Call `enter`, `load` and `save`
    inside a `transaction`."""

    def __init__(self, path: str, serializer: str) -> None:
        existing_folder(path)
        self._path = path
        # A new file still counts as empty if it has one byte. On macOS with FAT or exFAT, SQLite
        # writes one byte into each file that it creates.
        self._max_empty_size = 0 if os.path.exists(path) else 1
        self._task_id = 0
        #: how often each input has occurred in this `Task.map` call. The index is the `number` of
        #: the input's digest in the table `calls`. This is an array because a dict of a million
        #: digests would take 100 MB.
        self._repeats = array("I")
        #: the highest `number` that a file of this size can have, as last checked
        self._max_number = 0
        self._serializer = serializer
        self._real_path = os.path.realpath(path)
        self._is_connected = self._is_closed = False
        #: A fork waits for this lock, and closes the connection; see `sqlite/fork_safety.py`.
        self._in_use = threading.RLock()
        forks.wait_for(self, self._in_use)
        forks.pause_for(self, Checkpoint._disconnect_if_idle, lambda _: None)
        forks.on_fork(self._leave_connection)
        with self._in_use, self._naming_file():
            self._connect()

    def _connect(self) -> None:
        check_not_inherited(self._real_path)
        self._db = sqlite3.connect(
            self._real_path, timeout=30, isolation_level=None, check_same_thread=False
        )
        self._is_connected = True
        try:
            self._open(self._serializer)
        except BaseException:
            self._disconnect()
            raise

    def _disconnect(self) -> None:
        if self._is_connected:
            self._is_connected = False
            self._db.close()

    def _disconnect_if_idle(self) -> None:
        """Closes the connection until the next `transaction`, unless this thread is in one."""
        if self._is_connected and not self._db.in_transaction:
            self._disconnect()

    def _leave_connection(self) -> None:
        self._in_use = threading.RLock()
        if self._is_connected:
            self._is_connected = False
            inherit(self._real_path, self._db)

    def _run(self, statement: str, values: Sequence[object] = ()) -> tuple[Any, ...] | None:
        """Runs a statement, and returns its first row."""
        try:
            return self._db.execute(statement, values).fetchone()  # type: ignore[no-any-return]
        except UnicodeDecodeError:
            raise sqlite3.DatabaseError(_UNREADABLE) from None

    def _value(self, query: str) -> Any:
        return (self._run(query) or (None,))[0]

    def _open(self, serializer: str) -> None:
        # Check twice that the file is empty. The first check avoids locking another program's file.
        # The second, under the lock, notices if another map has just created the tables.
        if not self._value("PRAGMA page_count"):
            with self.transaction():
                if os.path.getsize(self._path) <= self._max_empty_size:
                    for statement in _SCHEMA:
                        self._run(statement)
                    self._run("INSERT INTO settings VALUES (?)", (serializer,))
                else:
                    # The file has content, so leave it unchanged. SQLite reports no pages for a
                    # file of one byte, and a commit would overwrite that file.
                    self._db.rollback()
        if self._value("PRAGMA application_id") != _APPLICATION_ID:
            raise sqlite3.Error("the file holds other data. Choose another path")
        if self._value("PRAGMA user_version") != _VERSION:
            raise SchemaVersionError(f"the checkpoint {self._path} needs a newer bunqueue_py")
        stored = self._value("SELECT max(serializer) FROM settings")
        if stored != serializer:
            raise sqlite3.Error(
                f"it was written with the serializer {stored!r}, not {serializer!r}. Use that "
                "serializer, or choose another path"
            )
        # The switch to WAL mode fails at once if another `Task.map` call holds a lock. Ignore that,
        # because the file also works without WAL. Then only a full sync survives a power cut.
        with suppress(sqlite3.OperationalError):
            if self._value("PRAGMA journal_mode = WAL") == "wal":
                self._run("PRAGMA synchronous = NORMAL")
        # On macOS, a plain fsync leaves the data in the drive's cache.
        self._run("PRAGMA checkpoint_fullfsync = ON")
        # Use a large cache and rare WAL checkpoints. Digests are random, so each batch changes
        # pages all over their index.
        self._run("PRAGMA cache_size = -16000")
        self._run("PRAGMA wal_autocheckpoint = 10000")

    def sync(self) -> None:
        """Moves the write-ahead log into the main file, and both to the disk."""
        # After a failure, the results are still in the log.
        with self._in_use, suppress(sqlite3.Error):
            if self._is_connected:
                self._run("PRAGMA wal_checkpoint(PASSIVE)")

    def close(self) -> None:
        forks.notice()
        with self._in_use:
            self._is_closed = True
            self._disconnect()

    @contextmanager
    def _naming_file(self) -> Iterator[None]:
        try:
            yield
        except sqlite3.Error as error:
            text = f"cannot use the checkpoint {self._path}: {error}"
            if type(error) is sqlite3.DatabaseError:
                advice = "The file is damaged, or not a checkpoint. Choose another path"
                raise StorageCorruptError(f"{text}. {advice}") from None
            if getattr(error, "sqlite_errorname", "") == "SQLITE_IOERR_SHMMAP":  # since Python 3.11
                text += ". Its folder does not support shared memory maps: choose a local disk"
            raise StorageError(text) from None

    @contextmanager
    def transaction(self) -> Iterator[None]:
        forks.notice()
        with self._in_use, self._naming_file():
            if not (self._is_connected or self._is_closed):
                self._connect()
            with self._db:
                self._db.rollback()  # Ctrl-C may have left a transaction open.
                self._run("BEGIN IMMEDIATE")
                yield

    def choose_task(self, name: str) -> History:
        """Sets the task whose results `save` stores, and returns what the file has for that task.
        Call this and `store_code` inside one `transaction`."""
        self._run(_CODE_TABLE)
        self._run("INSERT OR IGNORE INTO tasks (name) VALUES (?)", (name,))
        row = self._run(
            "SELECT id, (SELECT count(*) FROM results WHERE task = id), source, defaults, "
            "job_prefix FROM tasks WHERE name = ?",
            (name,),
        )
        if row is None or type(row[0]) is not int:
            raise sqlite3.DatabaseError("the row of the task is malformed")
        self._task_id, results, source, defaults, job_prefix = row
        if (results or job_prefix is not None) and not _PREFIX.fullmatch(f"{job_prefix}"):
            raise sqlite3.DatabaseError("the row of the task is malformed")
        return History(results, self._read_code(), source, defaults, job_prefix)

    def _read_code(self) -> Code | None:
        row = self._run(
            "SELECT CAST(record AS BLOB), checksum FROM code WHERE task = ?", (self._task_id,)
        )
        if row is None:
            return None
        if row[0] is None or row[1] != crc32(row[0]):
            raise sqlite3.DatabaseError("the record of the task's code is malformed")
        return Code(**json.loads(row[0]))

    def store_code(self, code: Code, source: bytes, defaults: bytes, job_prefix: str) -> None:
        record = json.dumps(code._asdict()).encode()
        self._run(
            "INSERT OR REPLACE INTO code VALUES (?, ?, ?)", (self._task_id, crc32(record), record)
        )
        self._run(
            "UPDATE tasks SET source = ?, defaults = ?, job_prefix = ? WHERE id = ?",
            (source, defaults, job_prefix, self._task_id),
        )

    def fingerprint(self) -> dict[str, str]:
        """The task's stored fingerprint, which another map may have replaced."""
        code = self._read_code()
        return {} if code is None else code.fingerprint

    def abandon_jobs(self) -> None:
        """Keeps the next `Task.map` call from reusing this task's existing jobs."""
        with self.transaction():
            query = "UPDATE tasks SET job_prefix = lower(hex(randomblob(8))) WHERE id = ?"
            self._run(query, (self._task_id,))

    def number_of(self, key: bytes) -> int:
        """Returns the row number of a call, without counting the call as an input."""
        return self._number_of(key)[0]

    def enter(self, digest: bytes) -> tuple[int, bytes, bool]:
        """Registers a call of the task by the digest of its input. Returns the call's row number,
        its key, and whether the file had the call already.

        The key is normally the digest. A repeated input counts as a separate call, so its key is
        the digest followed by the number of earlier occurrences.
        """
        number, is_known = self._number_of(digest)
        if number >= len(self._repeats):
            self._repeats += array("I", [0]) * (number + 1 - len(self._repeats))
        earlier = self._repeats[number]
        self._repeats[number] += 1
        if earlier:
            digest += b"%d" % earlier
            number, is_known = self._number_of(digest)
        return number, digest, is_known

    def _number_of(self, key: bytes) -> tuple[int, bool]:
        if row := self._run("SELECT number FROM calls WHERE key = ?", (key,)):
            number = row[0]
        else:
            try:
                number = self._db.execute("INSERT INTO calls (key) VALUES (?)", (key,)).lastrowid
            except UnicodeDecodeError:
                raise sqlite3.DatabaseError(_UNREADABLE) from None
        if type(number) is not int or not 0 < number <= self._max_number:
            self._check_number(number)
        return number, row is not None

    def _check_number(self, number: object) -> None:
        """Calls are numbered without gaps, so a number that the file has no room for is damaged.
        This also bounds `_repeats` by the size of the file."""
        size = self._value("PRAGMA page_count") * self._value("PRAGMA page_size")
        self._max_number = size // _MIN_CALL_BYTES
        if type(number) is not int or not 0 < number <= self._max_number:
            raise sqlite3.DatabaseError("the number of a call is out of bounds")

    def load(self, number: int, key: bytes) -> bytes | None:
        """The call's result, if there is one. Raises `StorageCorruptError` if it is damaged."""
        query = "SELECT checksum, CAST(data AS BLOB) FROM results WHERE number = ?"
        if (row := self._run(query, (number,))) is None:
            return None
        data: bytes = row[1] or b""
        if row[0] != _checksum(key, data):
            raise StorageCorruptError(f"a result in {self._path} has a wrong checksum")
        return data

    def save(self, results: Iterable[tuple[int, bytes, bytes]]) -> None:
        """Stores results, each given as the number and key of its call, and its data."""
        rows = [
            (number, self._task_id, _checksum(key, data), data) for number, key, data in results
        ]
        try:
            self._db.executemany("INSERT OR REPLACE INTO results VALUES (?, ?, ?, ?)", rows)
        except UnicodeDecodeError:
            raise sqlite3.DatabaseError(_UNREADABLE) from None

    def load_saved(self, number: int, key: bytes) -> bytes:
        """Like `load`, for a result that the file must have."""
        if (data := self.load(number, key)) is None:
            raise sqlite3.DatabaseError("a stored result is missing")
        return data


def _checksum(key: bytes, data: bytes) -> int:
    # Include the call's key, so that the checksum also fails if a damaged index returns the result
    # of another call.
    return crc32(data, crc32(key))
