"""Keeps a forked child from using a file to which it has inherited an SQLite connection.

SQLite keeps one record of its locks and of the `-shm` file for all connections of a process. A
child inherits that record, but not the locks. So while an inherited connection is open, the
child's new connections take no lock that shows the file to be in use, and may use a deleted
`-shm` file. The child would miss what others have written, and overwrite it. Closing the
connection is no safer, because that can delete the log of another owner.

So the parent closes its connections for a fork, and a fork waits for short reads. A connection
still crosses a fork that bypasses Python's hooks, or that has waited `forks.WAIT_S` in vain. The
child then never closes that connection, and never opens the file.

A connection of the application can be noticed only on Linux, once its log has been deleted.
"""

from __future__ import annotations

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from bunqueue_py._arguments import shown
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import delaying_forks, let_forks_pass
from bunqueue_py.errors import StorageError, StorageLockedError

if TYPE_CHECKING:
    from bunqueue_py.sqlite.connection import Connection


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
