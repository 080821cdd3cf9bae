"""Locks on the database and its `-shm` file that belong to a descriptor, not to the process. Only
Linux has such locks.

One lock keeps a second manager from opening the database by another path. Two more are copies of
the locks by which SQLite shows other processes that the database is open. SQLite's own locks end
as soon as the application closes any descriptor of these files, as it does when it copies their
folder. Without the copies, the next reader would then empty the `-shm` file, which crashes the
owner, or delete the log.
"""

from __future__ import annotations

import errno
import os
import struct
import sys
from contextlib import suppress

from bunqueue_py.core.util import forks

if sys.platform == "linux":
    import fcntl

# These numbers are the same on all Linux systems. A Python that was compiled with old headers, as
# many of conda's were, has no names for them in `fcntl`.
_F_OFD_GETLK = 36
_F_OFD_SETLK = 37

_SQLITE_BYTES = 1 << 30, 512
"""The start and length of the range of the database that SQLite locks."""
OWNER_BYTE = sum(_SQLITE_BYTES) + 1, 1
"""The owner has a write lock on this byte of the database, which SQLite never locks."""
CONNECTED_BYTES = _SQLITE_BYTES[0] + 2, 510
"""Every connection has a read lock on this range of the database. The last one deletes the log."""
INDEX_BYTE = 128, 1
"""Every connection has a read lock on this byte of the `-shm` file. The first empties that file."""

_NO_FILE = -1, -1
"""A placeholder (device, inode) for a descriptor whose `fstat` has failed. It matches no file, so
`_open` never reuses that descriptor."""

_unclosed: dict[int, tuple[int, int]] = {}
"""Maps each unused but still open descriptor of a locked file to the file's (device, inode).
Closing the descriptor while a connection uses the file would release that connection's locks."""


class FileLock:
    """A lock on one of the ranges above. Except on Linux, this class does nothing."""

    def __init__(self, path: str, span: tuple[int, int]) -> None:
        self._path = path
        self._span = span
        self._descriptor: int | None = None

    def take(self, *, shared: bool = False) -> bool:
        """Locks the file, if there is one. Returns `False` if another lock is in the way."""
        if sys.platform == "linux" and self._descriptor is None:
            kind = fcntl.F_RDLCK if shared else fcntl.F_WRLCK
            try:
                self._descriptor = _open(self._path)
                _control(self._descriptor, _F_OFD_SETLK, kind, self._span)
            except OSError as error:
                # Only EAGAIN means that another process holds a lock, so ignore other errors. If
                # the file cannot be opened, SQLite reports that later. If the file system lacks
                # these locks, the separate `.lock` file still protects the database.
                return error.errno != errno.EAGAIN
        return True

    def release(self) -> None:
        """Ends the lock. A second call does nothing."""
        descriptor, self._descriptor = self._descriptor, None
        if sys.platform == "linux" and descriptor is not None:
            with suppress(OSError):
                _control(descriptor, _F_OFD_SETLK, fcntl.F_UNLCK, self._span)
            try:
                status = os.fstat(descriptor)
                _unclosed[descriptor] = status.st_dev, status.st_ino
            except OSError:  # The file system has shut down.
                _unclosed[descriptor] = _NO_FILE
            # Closing a descriptor ends all of SQLite's locks on that file in this process. So the
            # descriptor stays open while any connection, such as a read-only view, holds a lock.
            for unused in list(_unclosed):
                if (identity := _unclosed.pop(unused, None)) is not None:
                    if _is_in_use(unused):
                        _unclosed[unused] = identity
                    else:
                        with suppress(OSError):
                            os.close(unused)

    def disown(self) -> None:
        """In a forked child: closes its copy of the descriptor. The parent keeps the lock."""
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            os.close(descriptor)


def _open(path: str) -> int:
    status = os.stat(path)
    for descriptor, identity in _unclosed.copy().items():
        # Reuse a descriptor of this file, unless another thread has just taken it.
        if (
            identity == (status.st_dev, status.st_ino)
            and _unclosed.pop(descriptor, None) is not None
        ):
            return descriptor
    return os.open(path, os.O_RDWR)


if sys.platform == "linux":

    def _control(descriptor: int, command: int, kind: int, span: tuple[int, int]) -> int:
        """Sets or tests a lock with `fcntl`. Returns the type of lock in the answer."""
        answer = fcntl.fcntl(descriptor, command, struct.pack("hhqqi4x", kind, 0, *span, 0))
        return int(struct.unpack_from("h", answer)[0])

    def _is_in_use(descriptor: int) -> bool:
        """Whether a connection has a lock on this database or `-shm` file."""
        with suppress(OSError):
            kind = _control(descriptor, _F_OFD_GETLK, fcntl.F_WRLCK, (0, sum(_SQLITE_BYTES)))
            return kind != fcntl.F_UNLCK
        return False


def _close_inherited() -> None:
    """Closes the unused descriptors in a forked child. Otherwise, if the parent reused one of them
    for a lock, the child would hold that lock too."""
    while _unclosed:
        os.close(_unclosed.popitem()[0])


forks.on_fork(_close_inherited)
