"""The paths of a database and of the files beside it."""

from __future__ import annotations

import os
import stat
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

from bunqueue_py._arguments import shown
from bunqueue_py.errors import StorageError, ValidationError
from bunqueue_py.managers.file_paths import check_length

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
