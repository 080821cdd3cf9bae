"""Makes a fork safe: handles the connections that the child inherits from the owner of a file.

SQLite keeps one record of its locks and of the `-shm` file for all connections of a process. A
child inherits that record, but not the locks. So while an inherited connection is open, the child's
new connections take no lock that shows the file to be in use. They also keep using the parent's
`-shm` file after it was deleted. The child then misses what others have written to the write-ahead
log, and overwrites those changes if it becomes the owner.

Only closing all inherited connections clears the record. SQLite advises against that, because the
last connection of a process deletes the log, which may belong to another owner by then. So the
connections are closed only if all of the following holds:

- A read-only connection is closed last, since it cannot delete the log.
- No statement or transaction was in progress during the fork.
- The process has no other connection to the file. Such a connection has no locks either, and would
  delete the log when the application closes it.
- SQLite's descriptors are still open. A daemon closes them, and reuses their numbers.

Otherwise the connections stay open until the process ends. If their log is then deleted, the child
can own the file only while the new log is empty and no other process has a connection.

Only Linux lists the files of a process by name, so elsewhere nothing is closed. A child closes the
connections only when it opens the file itself, which most children never do.
"""

from __future__ import annotations

import os
import stat
from contextlib import suppress
from typing import TYPE_CHECKING

from bunqueue_py._util.concurrency import forks
from bunqueue_py._util.reprs import shown
from bunqueue_py.errors import StorageError

if TYPE_CHECKING:
    from sqlite3 import Connection

_DESCRIPTORS = "/proc/self/fd"
_DELETED_LOG = "-wal (deleted)"

_closable: dict[str, tuple[Connection, Connection]] = {}
"""Maps the real path of a database to its inherited writable and read-only connections."""


def leak(connection: Connection) -> None:
    """Keeps Python from closing the connection, in a garbage collection or at the exit."""
    try:
        import ctypes
    except ImportError:  # Without ctypes, only the caller's reference keeps the connection open.
        return
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(connection))


def close_before_next_use(path: str, writable: Connection, readonly: Connection) -> None:
    """Notes idle connections that the child may close before it first opens the database."""
    if not writable.in_transaction:
        _closable[path] = writable, readonly


def close_inherited(path: str) -> None:
    """Closes the inherited connections to the database, if that is safe. Call this before opening
    the database or its log."""
    forks.notice()
    if path not in _closable:
        return
    with forks.barrier:  # Other threads must not connect until both connections are closed.
        connections = _closable.get(path, ())
        # Each connection has the log open for writing, even a read-only one. An application that
        # copies the log does not.
        files = _open_files(stat.S_IWUSR)
        if files.count(path + "-wal") + files.count(path + _DELETED_LOG) == len(connections):
            for connection in connections:
                connection.close()
        _closable.pop(path, None)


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
