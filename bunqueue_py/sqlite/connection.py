"""Connections to SQLite files, their paths, and SQLite's errors as errors of this package."""

from __future__ import annotations

import errno
import os
import stat
import sys
import threading
from collections.abc import Callable, Collection, Iterator
from contextlib import closing, contextmanager, suppress
from typing import NamedTuple, TypeVar
from urllib.parse import quote

from bunqueue_py._arguments import shown
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import delaying_forks, let_forks_pass
from bunqueue_py.errors import (
    StorageCorruptError,
    StorageError,
    StorageFullError,
    StorageLockedError,
    ValidationError,
)
from bunqueue_py.managers.file_paths import check_length

# -- fork safety -----------------------------------------------------------------------------------
# Keeps a forked child from using a file to which it has inherited an SQLite connection.
#
# SQLite keeps one record of its locks and of the `-shm` file for all connections of a process. A
# child inherits that record, but not the locks. So while an inherited connection is open, the
# child's new connections take no lock that shows the file to be in use, and may use a deleted
# `-shm` file. The child would miss what others have written, and overwrite it. Closing the
# connection is no safer, because that can delete the log of another owner.
#
# So the parent closes its connections for a fork, and a fork waits for short reads. A connection
# still crosses a fork that bypasses Python's hooks, or that has waited `forks.WAIT_S` in vain. The
# child then never closes that connection, and never opens the file.
#
# A connection of the application can be noticed only on Linux, once its log has been deleted.


_DESCRIPTORS = "/proc/self/fd"
_DELETED_LOG = "-wal (deleted)"

_inherited: dict[str, list[Connection]] = {}
"""The connections that this process has inherited, by the real path of their database."""
_reads: dict[object, str] = {}
"""The path of each `short_read` in progress."""


def inherit(path: str, *connections: Connection) -> None:
    """In a forked child: bars the file, and keeps Python from ever closing the connections."""
    _inherited.setdefault(path, []).extend(connections)
    with suppress(ImportError):  # Without ctypes, they are closed at the exit.
        import ctypes

        for connection in connections:
            ctypes.pythonapi.Py_IncRef(ctypes.py_object(connection))


def inherited_error(path: str) -> StorageLockedError | None:
    """Returns the error to raise if this process must not open the file, or else `None`."""
    forks.notice()
    if path not in _inherited:
        return None
    return StorageLockedError(
        f"{shown(path)} cannot be opened in this process, which was forked while its parent had a "
        "connection to the file. It can only connect to another process that has opened the file "
        "with share=True. Open the manager after the fork, as with uWSGI's lazy-apps"
    )


def check_not_inherited(path: str) -> None:
    if (error := inherited_error(path)) is not None:
        raise error


@contextmanager
def short_read(path: str) -> Iterator[None]:
    """A block that opens and closes a connection to the file. A fork waits for its end."""
    forks.notice()
    let_forks_pass()
    key = object()
    with delaying_forks():
        try:
            _reads[key] = path
            yield
        finally:
            _reads.pop(key, None)


def _inherit_reads() -> None:
    # The threads of these reads do not exist in the child, so nothing closes their connections.
    while _reads:
        inherit(_reads.popitem()[1])


forks.on_fork(_inherit_reads)


def uses_deleted_log(path: str) -> bool:
    """Whether this is a forked child in which a connection still has a deleted log open. SQLite
    then uses the deleted `-shm` file of that log for new connections too."""
    if forks.generation == 0 or path + _DELETED_LOG not in _open_files(stat.S_IWUSR):
        return False
    # If the database was replaced too, SQLite has a separate record for the new one.
    return f"{path} (deleted)" not in _open_files(stat.S_IRUSR)


def outdated_error(path: str) -> StorageError:
    """Returns the error for a process that cannot use the file, because it `uses_deleted_log`."""
    return StorageError(
        f"{shown(path)} cannot be used safely in this forked process, which has had another SQLite "
        "connection to the file. Open the file in another process, or restart this one. To avoid "
        'this, see "Forking and multiprocessing" in the manual\'s page on deployment'
    )


def check_log_is_visible(path: str) -> None:
    """Raises `StorageError` if the log has changes that this process would miss and overwrite."""
    with suppress(FileNotFoundError):
        if os.path.getsize(path + "-wal") > 0 and uses_deleted_log(path):
            raise outdated_error(path)


def _open_files(access: int) -> list[str]:
    """Returns the path of each descriptor that is open for reading (`S_IRUSR`) or for writing
    (`S_IWUSR`). Returns nothing if the system does not list them."""
    paths = []
    with suppress(OSError):
        for number in os.listdir(_DESCRIPTORS):
            link = f"{_DESCRIPTORS}/{number}"
            with suppress(OSError):  # The descriptor was closed meanwhile.
                if os.lstat(link).st_mode & access:
                    paths.append(os.readlink(link))
    return paths


# -- paths -----------------------------------------------------------------------------------------
# Checks the paths of database files, and syncs, renames and deletes the files beside them.


if sys.platform != "win32":
    import fcntl


_IN_USE_PAUSES_S = (0.01, 0.02, 0.05, 0.1, 0.2, *[0.25] * 10)
"""The pauses between attempts to use a file that another process has open: about 3 s in all."""

_T = TypeVar("_T")


def usable_path(path: str, option: str = "storage") -> str:
    """Returns the real path, without symbolic links. Raises `ValidationError` or `StorageError` if
    a database can neither be opened nor created there."""
    real = os.path.realpath(path)
    check_length(real, option)
    try:
        status: os.stat_result | None = os.stat(real)
    except FileNotFoundError:
        status = None
    except OSError as error:
        raise StorageError(f"{shown(path)} cannot be reached: {error.strerror}") from error
    if status is not None:
        _check_regular_file(real, status, option)
    folder = existing_folder(path)
    if not os.access(folder, os.W_OK | os.X_OK):
        raise StorageError(
            f"{shown(real)} cannot be opened: files cannot be created in {shown(folder)}, and "
            "SQLite keeps two more beside the database (-wal and -shm). Give this process "
            "permission to write there, or choose another folder"
        )
    return real


def existing_folder(path: str) -> str:
    """Returns the real folder of a file. Raises `StorageError` if that folder is missing."""
    real = os.path.realpath(path)
    folder = os.path.dirname(real)
    if not os.path.isdir(folder):
        hint = '; "~" is not expanded here, os.path.expanduser does it' if "~" in path else ""
        raise StorageError(
            f"{shown(real)} cannot be opened: there is no folder {shown(folder)}{hint}"
        )
    return folder


def _check_regular_file(real: str, status: os.stat_result, option: str) -> None:
    if stat.S_ISDIR(status.st_mode):
        raise ValidationError(f"{option} must name a file, and {shown(real)} is a folder")
    if not stat.S_ISREG(status.st_mode):
        raise ValidationError(
            f"{option} must name a regular file, and {shown(real)} is a device, pipe or socket"
        )
    if status.st_nlink > 1:
        # The log and the lock file are named after the database. Two managers that opened it under
        # two names would not notice each other, and would damage it.
        raise StorageError(
            f"{shown(real)} has {status.st_nlink} names (hard links), and SQLite keeps its log by "
            "the name: remove the other names, or copy the file"
        )
    if not os.access(real, os.R_OK | os.W_OK):
        raise StorageError(
            f"{shown(real)} cannot be written to: give this process write permission, or read it "
            "with QueueManager.open_readonly"
        )


def may_be_in_use(error: OSError) -> bool:
    """Whether the error may mean that another process has the file open. Windows then refuses to
    rename or delete the file, with the same error as for missing permissions."""
    return sys.platform == "win32" and isinstance(error, PermissionError)


def _retry_while_in_use(action: Callable[[], _T]) -> _T:
    """Repeats the action while the file is in use. On Windows, virus scanners and search indexers
    open every new file for a moment."""
    for pause_s in _IN_USE_PAUSES_S:
        try:
            return action()
        except OSError as error:
            if not may_be_in_use(error):
                raise
        threading.Event().wait(pause_s)
    return action()


def replace_file(source: str, target: str) -> None:
    """Like `os.replace`, but waits a while for another process to close either file."""
    _retry_while_in_use(lambda: os.replace(source, target))


def remove_file(path: str) -> None:
    """Deletes the file if it exists. Waits a while for another process to close it."""
    with suppress(FileNotFoundError):
        _retry_while_in_use(lambda: os.unlink(path))


def log_files(path: str) -> tuple[str, ...]:
    """The files in which SQLite may keep a part of the database at `path`."""
    return tuple(path + ending for ending in ("-journal", "-wal", "-shm"))


def remove_database(path: str) -> None:
    """Deletes the database and its log, if they exist."""
    for name in (path, *log_files(path)):
        remove_file(name)


def sync_file(path: str) -> None:
    """Waits until the file's content is on disk."""
    _sync(path, os.O_RDWR)


def sync_folder(path: str) -> None:
    """Waits until the creation, renaming and deletion of the folder's files are on disk."""
    if os.name != "nt":  # Windows cannot open a folder.
        _sync(path, os.O_RDONLY)


def _sync(path: str, flags: int) -> None:
    descriptor = _retry_while_in_use(lambda: os.open(path, flags))
    try:
        os.fsync(descriptor)
        if sys.platform != "win32" and (full := getattr(fcntl, "F_FULLFSYNC", None)):
            # On macOS, fsync leaves data in the drive's cache. Some file systems lack F_FULLFSYNC.
            with suppress(OSError):
                fcntl.fcntl(descriptor, full)
    finally:
        os.close(descriptor)


# -- connection ------------------------------------------------------------------------------------
# Never open a database file by other means than SQLite, not even to read its header. On POSIX,
# closing any descriptor of a file removes all locks that the process has on it, including SQLite's.
# Another process could then write into a running transaction.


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


# -- integrity -------------------------------------------------------------------------------------
# Checks the integrity of a file that may also have tables of the application.
#
# SQLite can refuse to check the application's tables, or report their sound rows as damaged. The
# causes are bugs in SQLite, and collations or functions that only the application's connections
# have. So only a broken page or a wrong row count is damage in such a table.


_TABLES = "SELECT name, quote(name), rootpage = 0 FROM sqlite_master WHERE type = 'table'"
"""Lists each table's name, its quoted name, and whether the table is virtual."""

_COLLATIONS = """SELECT DISTINCT coll FROM sqlite_master AS object, pragma_index_xinfo(object.name)
WHERE upper(coll) NOT IN ('BINARY', 'NOCASE', 'RTRIM') AND coll NOT GLOB '*[^0-9A-Za-z_]*'"""
"""Lists the application's collations. Leaves out a name with a character such as a hyphen, because
Python 3.10 cannot register a collation under that name."""

_FALSE_ALARMS = """SELECT 'wrong # of entries in index ' || list.name
FROM sqlite_master AS object, pragma_index_list(object.name) AS list WHERE list.partial"""
"""Lists the report of a wrong count for each partial index. SQLite miscounts a sound partial index
if the application has replaced a built-in function such as `lower`."""


def find_damage(connection: Connection, check: str, queue_tables: Collection[str]) -> list[str]:
    """Returns the first broken page or wrong row count, or else the problems of the queue's tables.
    `check` is "integrity_check" or "quick_check". Never write with `connection` afterwards, since
    it may have dummy collations."""
    if _try_check(connection, f"{check}(1)") == ["ok"]:
        return []
    # SQLite refuses to check the pages while a collation is missing. The check of pages compares no
    # text, so a dummy collation is enough.
    for (name,) in connection.execute(_COLLATIONS).fetchall():
        connection.create_collation(name, lambda a, b: 0)
    false_alarms = [text for (text,) in connection.execute(_FALSE_ALARMS)]
    for text in _check_pages_and_other_tables(connection, check, queue_tables):
        is_page_or_count = text.startswith(("*** in database", "wrong # of entries"))
        if is_page_or_count and text not in false_alarms:
            return [text]
    return [text for text in _check_queue_tables(connection, queue_tables) if text != "ok"]


def _check_pages_and_other_tables(
    connection: Connection, check: str, queue_tables: Collection[str]
) -> Iterator[str]:
    """Yields SQLite's first report about the whole file, which names a broken page if there is one.
    Then yields the reports about each table of the application."""
    yield from _try_check(connection, "quick_check(1)")
    for name, quoted, is_virtual in connection.execute(_TABLES).fetchall():
        if name not in queue_tables and not is_virtual:
            reports = _try_check(connection, f"{check}({quoted})")
            # The quick check may still work, since it does not call the functions of an index.
            yield from reports or _try_check(connection, f"quick_check({quoted})")


def _check_queue_tables(connection: Connection, queue_tables: Collection[str]) -> Iterator[str]:
    """Yields the reports about the queue's tables, the schema and the free pages."""
    names = [name for name, _, _ in connection.execute(_TABLES) if name in queue_tables]
    for name in [*sorted(names), "sqlite_master"]:
        yield from _check(connection, f"integrity_check({name})")


def _try_check(connection: Connection, pragma: str) -> list[str]:
    """Returns the reports of the check, or none if it needs the application's code."""
    try:
        return _check(connection, pragma)
    except (UnicodeDecodeError, SystemError):
        # Python raises either error if the text for a dummy collation is not UTF-8.
        return []
    except sqlite3.OperationalError as error:
        # The code 1 is SQLite's generic error. Python 3.10 gives no code for that error.
        if code_of(error) not in (1, None):
            raise
        return []


def _check(connection: Connection, pragma: str) -> list[str]:
    return [str(text) for (text,) in connection.execute(f"PRAGMA {pragma}").fetchall()]
