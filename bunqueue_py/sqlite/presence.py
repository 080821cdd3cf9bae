"""Shows which of the processes that have used a shared file still live, even to a new owner to
which they have not connected.

Each connected manager locks one byte of a file beside the database. The byte's position is the
manager's *process number*, which is stored with its runs. The operating system frees the lock when
the process ends. Process ids cannot serve, because containers and reboots reuse them.

These locks belong to a process and not to a descriptor, so a forked child does not inherit them.
In return, a process cannot see its own locks, and loses them when it closes any descriptor of the
file. So this module keeps one descriptor for each file, and remembers the process's own numbers.
"""

from __future__ import annotations

import errno
import os
import sys
from contextlib import suppress
from typing import NamedTuple

from bunqueue_py.core.clock import new_secret
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.sqlite.connection import explained
from bunqueue_py.sqlite.ownership import give_access_like

if sys.platform == "win32":
    import msvcrt
else:
    import fcntl

SUFFIX = ".processes"
_FLAGS = os.O_RDWR | getattr(os, "O_NOFOLLOW", 0)


class _OpenFile(NamedTuple):
    descriptor: int
    numbers: set[int]


_mutex = make_lock("presence", LEAF)
_open_files: dict[str, _OpenFile] = {}
"""The files in which this process has locks, by the path of their database."""


def new_process_number() -> int:
    """Returns a random position in the file. It is never 0, which stands for the owner."""
    return int(new_secret()[:10], 16) + 1


def prepare_file(database: str) -> None:
    """Creates the file if it is missing, and gives it the permissions of the database. The owner
    does that for a process that connects, which may be unable to write to the folder."""
    with _mutex, suppress(OSError):
        with suppress(FileExistsError):
            os.close(os.open(database + SUFFIX, _FLAGS | os.O_CREAT | os.O_EXCL, 0o600))
        if not os.path.islink(database + SUFFIX):
            give_access_like(database, database + SUFFIX)


def show_presence(database: str, number: int) -> None:
    """Locks the byte `number`. Call this again from time to time: the application may have deleted
    the file, or have freed the lock by copying the file. Raises `StorageError`."""
    path = database + SUFFIX
    if not os.path.exists(path):
        prepare_file(database)
    with _mutex:
        known = _open_files.get(database)
        try:
            if known is None or not os.path.samestat(os.fstat(known.descriptor), os.stat(path)):
                numbers = set() if known is None else known.numbers
                _open_files[database] = _OpenFile(os.open(path, _FLAGS), numbers)
                if known is not None:
                    os.close(known.descriptor)
            descriptor, numbers = _open_files[database]
            numbers.add(number)
            _lock(descriptor, number)
        except OSError as error:
            raise explained(error, path) from error


def end_presence(database: str, number: int) -> None:
    """Frees the byte `number`, if this process has locked it."""
    with _mutex, suppress(OSError):
        known = _open_files.get(database)
        if known is not None and number in known.numbers:
            known.numbers.remove(number)
            if known.numbers:
                _unlock(known.descriptor, number)
            else:
                os.close(_open_files.pop(database).descriptor)


def is_present(database: str, number: int) -> bool:
    """Whether the manager with that process number is open, in any process."""
    with _mutex:
        known = _open_files.get(database)
        if known is not None:
            return number in known.numbers or _is_locked(known.descriptor, number)
        try:
            descriptor = os.open(database + SUFFIX, _FLAGS)
        except FileNotFoundError:
            return False
        except OSError as error:
            raise explained(error, database + SUFFIX) from error
        try:
            return _is_locked(descriptor, number)
        finally:
            os.close(descriptor)


def _is_locked(descriptor: int, number: int) -> bool:
    if not _lock(descriptor, number):
        return True
    _unlock(descriptor, number)
    return False


def _lock(descriptor: int, number: int) -> bool:
    """Returns `False` if the byte is locked already."""
    try:
        if sys.platform == "win32":
            os.lseek(descriptor, number, os.SEEK_SET)
            msvcrt.locking(descriptor, msvcrt.LK_NBLCK, 1)
        else:
            fcntl.lockf(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, number)
    except OSError as error:
        if error.errno in (errno.EACCES, errno.EAGAIN):
            return False
        raise
    return True


def _unlock(descriptor: int, number: int) -> None:
    if sys.platform == "win32":
        os.lseek(descriptor, number, os.SEEK_SET)
        msvcrt.locking(descriptor, msvcrt.LK_UNLCK, 1)
    else:
        fcntl.lockf(descriptor, fcntl.LOCK_UN, 1, number)


def _forget_parents_locks() -> None:
    global _mutex
    _mutex = make_lock("presence", LEAF)
    while _open_files:
        with suppress(OSError):  # A daemon may have closed all its descriptors.
            os.close(_open_files.popitem()[1].descriptor)


forks.on_fork(_forget_parents_locks)
