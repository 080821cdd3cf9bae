"""Connections to SQLite files, which raise the errors of this package.

Never open a database file by other means than SQLite, not even to read its header. On POSIX,
closing any descriptor of a file removes all locks that the process has on it, including SQLite's.
Another process could then write into a running transaction.
"""

from __future__ import annotations

import errno
import os
import stat
import sys
from collections.abc import Callable
from contextlib import closing
from typing import NamedTuple, TypeVar
from urllib.parse import quote

from bunqueue_py._arguments import shown
from bunqueue_py.errors import StorageCorruptError, StorageError, StorageFullError
from bunqueue_py.sqlite.fork_safety import (
    check_not_inherited,
    outdated_error,
    short_read,
    uses_deleted_log,
)
from bunqueue_py.sqlite.paths import may_be_in_use

try:
    import sqlite3 as sqlite3
    from sqlite3 import Connection as Connection
except ImportError:  # pragma: no cover - a Python without sqlite3

    class _Missing:
        """A placeholder for `sqlite3` in builds of Python that lack it, so that in-memory queues
        still work. Opening a file raises in `check_sqlite`. The placeholder has only the names that
        modules use at import and in `except` clauses."""

        sqlite_version = "missing (it was built without its module sqlite3)"
        sqlite_version_info = (0,)

        class Error(Exception):
            """Never raised."""

        DatabaseError = OperationalError = IntegrityError = InterfaceError = Error
        ProgrammingError = Error

    sqlite3 = _Missing  # type: ignore[assignment]
    Connection = object  # type: ignore[assignment, misc]


T = TypeVar("T")

MIN_SQLITE = (3, 33)  # This is the first version with UPDATE ... FROM.
_JSON_BUILT_IN = (3, 38)  # Earlier versions have the JSON functions only as an option.
BUSY_SECONDS = 5.0
"""How long SQLite waits for another program's lock before it reports an error."""

_FULL = 13
READONLY = 8
_IOERR = 10
CORRUPT = 11
_NOTADB = 26
_CANTOPEN = 14
_PERM = 3
_AUTH = 23
BUSY = 5
_LOCKED = 6
_PROTOCOL = 15
_READONLY_DBMOVED = 1032

TEMPORARY_FOLDER_CODES = (_FULL, _IOERR, _CANTOPEN)
"""SQLite sorts many rows in the system's temporary folder. A read fails with one of these codes if
that folder is read-only or full."""

# Python 3.10 has only SQLite's message, not its code. These messages have never changed.
_CODE_BY_MESSAGE = {
    "database or disk is full": _FULL,
    "attempt to write a readonly database": READONLY,
    "disk I/O error": _IOERR,
    "database disk image is malformed": CORRUPT,
    "malformed database schema": CORRUPT,
    "file is not a database": _NOTADB,
    "file is encrypted or is not a database": _NOTADB,
    "unable to open database file": _CANTOPEN,
    "access permission denied": _PERM,
    "authorization denied": _AUTH,
    "database is locked": BUSY,
    "database table is locked": _LOCKED,
    "database schema is locked": _LOCKED,
    "locking protocol": _PROTOCOL,
}
_ADVICE = {
    _FULL: "the disk is full, or the file has reached its size limit: free some space. Nothing "
    "that was written before is lost",
    READONLY: "it cannot be written to: the file system is mounted read-only, or this process "
    "has lost permission to write the file, or files beside it",
    _IOERR: "the disk or the file system reported a failure: check the system log",
    CORRUPT: 'it is damaged: open a backup of it, or see "Salvaging jobs" in the manual',
    _NOTADB: "it is not an SQLite database, or its first page is damaged: name another file, or "
    "open a backup",
    _CANTOPEN: "it cannot be opened: check whether the folder exists, whether this process may "
    "read the file and create files beside it, and how many files it has open",
    _PERM: "access is denied",
    _AUTH: "access is denied",
    BUSY: "another program holds it locked: end the transaction that it left open (a database "
    "shell, a backup tool)",
}
_ADVICE[_LOCKED] = _ADVICE[_PROTOCOL] = _ADVICE[BUSY]


SQLITE_ERRORS = (sqlite3.Error, UnicodeDecodeError)
"""What a call of SQLite can raise. Python raises `UnicodeDecodeError` if SQLite's error message
quotes a damaged schema."""


def code_of(error: BaseException) -> int | None:
    """Returns SQLite's primary result code, `None` if it is not known."""
    code: int | None = getattr(error, "sqlite_errorcode", None)
    if code is None:
        text = str(error)
        if not text and type(error) is sqlite3.DatabaseError:  # pragma: no cover - Python 3.10
            # Python 3.10 leaves the message empty if it cannot decode it, which happens when SQLite
            # quotes a damaged schema.
            return CORRUPT
        return next(
            (code for start, code in _CODE_BY_MESSAGE.items() if text.startswith(start)), None
        )
    return code & 0xFF


def explained(error: sqlite3.Error | UnicodeDecodeError | OSError, path: str) -> StorageError:
    """Returns the `StorageError` to raise `from error`. It says what happened to the file at `path`
    and what to do."""
    where = shown(path)
    if isinstance(error, OSError):
        return _explained_os_error(error, where)
    if isinstance(error, UnicodeDecodeError):
        return StorageCorruptError(f"{where}: {_ADVICE[CORRUPT]}")
    code = code_of(error)
    detail = f" (SQLite: {error})"
    if code == _FULL or (code == _IOERR and _is_disk_full(path)):
        return StorageFullError(f"{where}: {_ADVICE[_FULL]}{detail}")
    if code in (CORRUPT, _IOERR) and uses_deleted_log(path):
        return outdated_error(path)  # With an old `-shm` file, a sound database looks damaged.
    if code in (CORRUPT, _NOTADB):
        return StorageCorruptError(f"{where}: {_ADVICE[code]}{detail}")
    if getattr(error, "sqlite_errorcode", None) == _READONLY_DBMOVED:
        return StorageError(f"{where}: the file was moved, replaced or deleted while open{detail}")
    if code is None or code not in _ADVICE:
        return StorageError(f"{where}: SQLite reports: {error}")
    return StorageError(f"{where}: {_ADVICE[code]}{detail}")


def _explained_os_error(error: OSError, where: str) -> StorageError:
    if error.errno in (errno.ENOSPC, errno.EDQUOT):
        return StorageFullError(f"{where}: {_ADVICE[_FULL]}")
    if error.errno in (errno.ENOLCK, errno.ENOSYS, errno.EOPNOTSUPP):
        return StorageError(
            f"{where}: {error.strerror}. The file system lacks locks or another feature that "
            "SQLite needs: keep the file on a local disk, or use PostgreSQL"
        )
    if may_be_in_use(error):
        return StorageError(
            f"{where}: {error.strerror}. If another program has the file open, such as a "
            "database viewer or a virus scanner, close that program and try again"
        )
    return StorageError(f"{where}: {error.strerror or error}")


def _is_disk_full(path: str) -> bool:
    # Ask the file system, because SQLite does not always report a full disk as such. It reports a
    # general I/O error if it cannot extend the index of its write-ahead log.
    if sys.platform == "win32":  # Windows has no `os.statvfs`.
        return False
    try:
        free = os.statvfs(os.path.dirname(path))
    except OSError:
        return False
    return free.f_bavail * free.f_frsize < 65_536


def check_sqlite() -> None:
    """Raises `StorageError` if Python's SQLite is too old, or lacks the JSON functions."""
    if sqlite3.sqlite_version_info < MIN_SQLITE:
        raise StorageError(
            f"the SQLite library of this Python is {sqlite3.sqlite_version}, and bunqueue_py needs "
            "3.33 or newer: install a newer Python, or the system's newer libsqlite3; without a "
            "file (storage=None) it is not needed"
        )
    if sqlite3.sqlite_version_info < _JSON_BUILT_IN and not _has_json():
        raise StorageError(
            f"the SQLite library of this Python ({sqlite3.sqlite_version}) was built without the "
            "JSON functions, which bunqueue_py needs for a file: install a newer Python, or a "
            "libsqlite3 of 3.38 or newer"
        )


def _has_json() -> bool:
    with closing(sqlite3.connect(":memory:")) as connection:
        try:
            connection.execute("SELECT json_valid('1')")
        except sqlite3.DatabaseError:
            return False
    return True


def open_connection(path: str, query: str, busy_seconds: float = BUSY_SECONDS) -> Connection:
    """Returns a connection that any thread may use, one at a time. `query` is the query string of
    SQLite's URI. Transactions begin only with an explicit BEGIN."""
    check_sqlite()
    check_not_inherited(path)
    return sqlite3.connect(
        _uri(path, query),
        timeout=busy_seconds,
        isolation_level=None,
        check_same_thread=False,
        uri=True,
    )


def _uri(path: str, query: str) -> str:
    # Keep the backslashes of a Windows path. The long-path prefix `\\?\` is not valid with slashes.
    scheme = "file:" if sys.platform == "win32" else "file://"
    return scheme + quote(os.fsencode(path)) + "?" + query


def connect_writable(path: str, *, create: bool = False) -> Connection:
    """Opens a connection for writing, for the process that owns the file. Its commits survive a
    power cut, and SQLite's automatic checkpoints are turned off."""
    connection = open_connection(path, "mode=rwc" if create else "mode=rw")
    try:
        for pragma in (
            "synchronous = FULL",
            "fullfsync = ON",  # for macOS, where fsync leaves data in the drive's cache
            "checkpoint_fullfsync = ON",
            "trusted_schema = OFF",
            "wal_autocheckpoint = 0",
            # Otherwise a statement with many rows copies the pages that it changes to the system's
            # temporary folder, which may be read-only or full.
            "temp_store = MEMORY",
            # Some builds of SQLite overwrite every freed page. Deleting a backlog would then need
            # as much space in the write-ahead log as the backlog has.
            "secure_delete = FAST",
        ):
            connection.execute(f"PRAGMA {pragma}").fetchall()
    except BaseException:
        connection.close()
        raise
    return connection


def enable_wal(connection: Connection, path: str) -> None:
    """Switches the database to a write-ahead log. Raises `StorageError` if the file system cannot
    have one."""
    mode = connection.execute("PRAGMA journal_mode = WAL").fetchone()[0]
    if mode != "wal":
        raise StorageError(
            f"{shown(path)}: the file system does not support SQLite's write-ahead log (SQLite "
            f"stays with {mode!r}), like some network file systems: choose a local folder"
        )


def connect_readonly(path: str) -> Connection:
    """Opens a read-only connection, which works even while another process writes to the file.

    SQLite creates the files -wal and -shm if they are missing, and leaves them there.
    """
    connection = open_connection(path, "mode=ro")
    connection.execute("PRAGMA trusted_schema = OFF").fetchall()
    return connection


def connect_immutable(path: str) -> Connection:
    """Returns a connection that reads the database file alone, without its log. It locks nothing
    and creates no files. Only for a file that does not change meanwhile."""
    return open_connection(path, "mode=ro&immutable=1")


class Header(NamedTuple):
    """Header of a database. `tables` counts indexes and views too."""

    application_id: int
    version: int
    tables: int

    @property
    def blank(self) -> bool:
        """Whether the database is empty. A header that was read through `connect_immutable` ignores
        the write-ahead log, so it can be blank although the log holds data."""
        return self == (0, 0, 0)


def read_header(connection: Connection) -> Header:
    queries = ("PRAGMA application_id", "PRAGMA user_version", "SELECT COUNT(*) FROM sqlite_schema")
    return Header(*(connection.execute(query).fetchone()[0] for query in queries))


def has_log(path: str) -> bool:
    """Whether there is a log or journal beside the database, which may have newer content."""
    return os.path.exists(path + "-wal") or os.path.exists(path + "-journal")


_MAX_READ_ATTEMPTS = 20


def read_transaction(path: str, action: Callable[[Connection], T]) -> T:
    """Calls `action(connection)` in one read transaction, and returns its result. This is for
    reading a database that another process may have open for writing.

    If the database has no write-ahead log or journal, no writer has it open. It is then read as
    immutable, so that SQLite creates no files beside it. If a writer opens the database meanwhile,
    the read starts again, so `action` may be called several times. The read also starts again, and
    sorts in memory, if the system's temporary folder may have caused its failure.
    """
    failure: BaseException | None = None
    sorts_in_memory = False
    for _ in range(_MAX_READ_ATTEMPTS):
        before = _fingerprint_if_closed(path)
        immutable = before is not None
        try:
            with short_read(path):
                result = _read_once(path, immutable, sorts_in_memory, action)
        except Exception as error:  # A half-written page can make `action` raise anything.
            failure = error
            if code_of(error) in TEMPORARY_FOLDER_CODES and not sorts_in_memory:
                sorts_in_memory = True
                continue
            if _fingerprint_if_closed(path) != before or (
                not immutable and code_of(error) == _CANTOPEN
            ):
                # Try again: during the read, a writer has opened the file, or has closed it and
                # removed the write-ahead log.
                continue
            break
        if not immutable or _fingerprint_if_closed(path) == before:
            return result
        failure = StorageError(f"{shown(path)} is opened and closed again and again; try later")
    if isinstance(failure, SQLITE_ERRORS):
        raise explained(failure, path) from failure
    assert failure is not None
    raise failure


def _read_once(
    path: str, immutable: bool, sorts_in_memory: bool, action: Callable[[Connection], T]
) -> T:
    connection = connect_immutable(path) if immutable else connect_readonly(path)
    try:
        if sorts_in_memory:
            connection.execute("PRAGMA temp_store = MEMORY")
        connection.execute("BEGIN")
        return action(connection)
    finally:
        connection.close()


def _fingerprint_if_closed(path: str) -> tuple[int, int, int, int] | None:
    """Returns values that change whenever the file does. Returns `None` if the file has a log,
    which means that it may be open."""
    try:
        status = os.stat(path)
    except OSError as error:
        raise explained(error, path) from error
    if not stat.S_ISREG(status.st_mode):
        raise StorageError(f"{shown(path)} is not a file")
    # SQLite deletes the log of a file of 0 or 1 bytes, unless it reads that file as immutable.
    if status.st_size > 1 and has_log(path):
        return None
    return status.st_dev, status.st_ino, status.st_size, status.st_mtime_ns
