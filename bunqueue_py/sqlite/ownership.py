"""Makes one manager the owner of a database file, by a lock on a file beside it.

The operating system frees the lock when its process ends, even after a kill. So a lock file that
is left over blocks no one. It contains the process id of the owner, for error messages.

Because people delete lock files that look stale, the owner also locks SQLite's write-ahead log,
which exists while the database is open. SQLite itself never locks that file. The lock is made
with `flock`, so closing its descriptor does not free SQLite's own locks. A third lock, on the
database itself, refuses a manager that reaches the file by another path; see `file_locks.py`.
"""

from __future__ import annotations

import errno
import os
import re
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import NamedTuple

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import allowing_forks
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageError, StorageLockedError
from bunqueue_py.sqlite.connection import explained
from bunqueue_py.sqlite.file_locks import CONNECTED_BYTES, INDEX_BYTE, OWNER_BYTE, FileLock
from bunqueue_py.sqlite.fork_safety import check_not_inherited, outdated_error, uses_deleted_log


def refuse_mounted_file(path: str) -> None:
    """Raises `StorageError` if the file is itself a mount point, as in a container that mounts it
    without its folder. The log and the journal would then be lost with the container. `path` must
    have no symbolic links."""
    escaped = re.sub(rb"[ \t\n\\]", lambda match: b"\\%03o" % match[0][0], os.fsencode(path))
    with suppress(OSError), open("/proc/self/mountinfo", "rb") as mounts:
        if any(line.split(b" ")[4:5] == [escaped] for line in mounts):
            raise StorageError(
                f"{shown(path)} is mounted without its folder. The latest changes would be in "
                "files beside it, and be lost with this container: mount the folder instead"
            )


if sys.platform == "win32":
    import msvcrt
else:
    import fcntl

_log = get_logger("bunqueue_py.storage")
_never_set = threading.Event()

is_keeper = False
"""Whether this process is a keeper: a process that only owns a shared file. This is recorded in the
lock file, where the processes that were connected can still read it after the keeper has exited."""

_SHARED = "shared"
_KEEPER = "keeper"
_POLL_MS = 50
_FIRST_POLL_MS = 5
_MAX_RELOCK_ATTEMPTS = 10
OLDER_PEERS_MS = 10_000
"""How long a file that needs a migration is left to the processes of its last owner."""
_LOCKED_BYTE = 1 << 30
"""Position of the byte that is locked on Windows. It is far behind the file's text, because other
processes cannot read locked bytes."""

_LOCKED_BY_OTHER = (errno.EACCES, errno.EAGAIN, errno.EDEADLK)


class OwnedByOtherPath(StorageLockedError):
    """The owner has opened the file by another path, so no process can connect to it."""


class Ownership:
    """Ownership of one database file. It lasts from `take` until `release`, or until `disown` in a
    forked child. Only one thread at a time may use it."""

    def __init__(
        self, path: str, lock_path: str, descriptor: int, *, shared: bool, peers_before: int
    ) -> None:
        self.path = path
        self._shared = shared
        #: The number of processes that are connected to this owner, as recorded in the lock file.
        #: It starts at the previous owner's count, so that the count is not lost if this process
        #: dies before it calls `count_peers`.
        self._peers = peers_before if shared else 0
        #: How many processes were connected to the previous owner when it exited.
        self.peers_before = peers_before
        self._lock_path = lock_path
        self._descriptor: int | None = descriptor
        self._pid = os.getpid()
        # `find_problem` notices a replaced file by comparing these (device, inode) pairs.
        self._database_identity: tuple[int, int] | None = None
        self._log_files: dict[str, tuple[int, int] | None] = {}
        self._log_descriptor: int | None = None
        self._file_lock = FileLock(path, OWNER_BYTE)
        self._connected_lock = FileLock(path, CONNECTED_BYTES)
        self._index_lock = FileLock(path + "-shm", INDEX_BYTE)

    @classmethod
    def take(
        cls,
        path: str,
        timeout_ms: int | None,
        clock: Clock,
        *,
        shared: bool = False,
        is_outdated: Callable[[str], bool] = lambda path: False,
    ) -> Ownership:
        """Becomes the owner of the database at the real path `path`, which may not exist yet.

        Waits up to `timeout_ms` (`None`: forever) while another manager owns it, in this process or
        another one. Then raises `StorageLockedError`, which names the owner.

        A caller that will migrate the file passes `is_outdated`, which says whether it needs that.
        """
        check_not_inherited(path)
        refuse_mounted_file(path)
        lock_path = path + ".lock"
        start = clock.effort()[0]
        pause = _FIRST_POLL_MS
        while True:
            peers = read_owner(lock_path).peers
            descriptor = None
            if not peers or _may_take_from_peers(path, clock, is_outdated):
                descriptor = _open_locked(lock_path, shared, peers if shared else 0)
            by_other_path = False
            if descriptor is not None:
                ownership = cls(path, lock_path, descriptor, shared=shared, peers_before=peers)
                if ownership._lock_log():
                    if ownership._file_lock.take():
                        return ownership
                    by_other_path = True
                # This process got the lock file, but another manager has locked the write-ahead log
                # or the database itself, and so is still the owner. That manager's lock file was
                # deleted, or is at another path.
                ownership.release()
            if timeout_ms is not None:
                # An exiting process may release the lock file just before its lock on the database,
                # which sets `by_other_path` wrongly. So in that case retry briefly, even if
                # `timeout_ms` is 0.
                limit_ms = max(timeout_ms, 4 * _POLL_MS) if by_other_path else timeout_ms
                left = limit_ms - (clock.effort()[0] - start)
                if left <= 0 and by_other_path:
                    raise _other_path_error(path)
                if left <= 0:
                    raise _locked_error(path, lock_path, timeout_ms)
                pause = min(pause, int(left) + 1)
            _sleep(clock, pause)
            pause = min(pause * 2, _POLL_MS)

    @classmethod
    def take_offline(
        cls, path: str, clock: Clock, *, is_outdated: Callable[[str], bool] = lambda path: False
    ) -> Ownership:
        """Becomes the owner of the database, for work that needs every manager to be closed. Raises
        `StorageLockedError` instead of waiting if the database has an owner."""
        try:
            return cls.take(path, 0, clock, is_outdated=is_outdated)
        except OwnedByOtherPath:
            raise
        except StorageLockedError as error:
            raise StorageLockedError(
                f"{shown(path)} is open in {read_owner(path + '.lock')}, and nothing was changed: "
                "stop every process that uses the file first",
                pid=error.pid,
            ) from None

    def remember_database(self) -> None:
        """Locks the opened database and records the inodes of its files, so that `find_problem` can
        notice if a file is deleted or replaced."""
        if not self._file_lock.take():
            raise _other_path_error(self.path)
        status = os.stat(self.path)
        self._database_identity = (status.st_dev, status.st_ino)
        if self._descriptor is not None:
            # Give these files the database's permissions now. A new database did not exist yet when
            # its lock file was created, and the log of a killed process may be older than a chmod.
            for file in (self._descriptor, self.path + "-wal", self.path + "-shm"):
                with suppress(OSError):
                    give_access_like(self.path, file)
        self.remember_log()

    def remember_log(self) -> None:
        """Locks SQLite's `-wal` file, and takes the copies of SQLite's own locks. Records the
        inodes of the `-wal` and `-shm` files so that `find_problem` can notice a replacement.
        SQLite itself keeps both files until its last connection is closed. Raises
        `StorageLockedError` if another manager has opened the database meanwhile."""
        if not self._lock_log():
            raise _locked_error(self.path, self._lock_path, 0)
        names = [self.path + ending for ending in ("-wal", "-shm")]
        self._log_files = {name: _identity(name) for name in names}
        if uses_deleted_log(self.path):
            raise outdated_error(self.path)
        self._connected_lock.take(shared=True)
        self._index_lock.take(shared=True)

    def forget_log(self) -> None:
        """Stops watching the log until the next `remember_log`. Except on Linux, SQLite deletes the
        log when the owner closes its connections."""
        self._log_files = {}

    def release_connection_locks(self) -> None:
        """Ends the copies of SQLite's locks, which would keep SQLite from deleting the log. Call
        this right before the last connection is closed: from now on, another process may empty the
        `-shm` file, and any further statement could crash this process."""
        self._index_lock.release()
        self._connected_lock.release()

    def _lock_log(self) -> bool:
        """Locks SQLite's write-ahead log, if there is one. Returns `False` if another manager has
        locked it."""
        # Locking the log only matters if someone deletes the `.lock` file, which Windows does not
        # allow while that file is open. Keeping the log open there would also keep SQLite from
        # deleting the log.
        if sys.platform == "win32":
            return True
        name = self.path + "-wal"
        try:
            descriptor = os.open(name, os.O_RDWR | getattr(os, "O_CLOEXEC", 0))
        except FileNotFoundError:
            return True
        except OSError as error:
            raise explained(error, name) from error
        before = self._log_descriptor
        if before is not None and _identity_of(before) == _identity_of(descriptor):
            os.close(descriptor)
            return True
        try:
            locked = _lock(descriptor, name)
        except BaseException:
            os.close(descriptor)
            raise
        if not locked:
            os.close(descriptor)
            return False
        self._log_descriptor = descriptor
        if before is not None:
            os.close(before)
        return True

    def find_problem(self, warn: Callable[[str], object] = _log.warning) -> str | None:
        """Checks that the files are still the ones that were opened, and that the lock holds.
        Returns an error message, or `None` if all is well. Replaces a deleted lock file, and tells
        `warn` of that."""
        if self._descriptor is None:
            return f"{shown(self.path)} is no longer owned by this manager"
        if (problem := self._missing_file()) is not None:
            return problem
        if _identity(self._lock_path) == _identity_of(self._descriptor):
            return None
        descriptor = _open_locked(self._lock_path, self._shared, self._peers)
        for _ in range(_MAX_RELOCK_ATTEMPTS):
            if descriptor is not None:
                break
            # Retry, because a manager that is trying to open the database holds the lock file only
            # until it finds that this manager has locked the write-ahead log.
            _never_set.wait(_FIRST_POLL_MS / 1000)
            descriptor = _open_locked(self._lock_path, self._shared, self._peers)
        if descriptor is None:
            return (
                f"the lock file {shown(self._lock_path)} was deleted or replaced, and "
                f"{read_owner(self._lock_path)} has taken it: two managers have the database "
                "open. Stop one of them"
            )
        os.close(self._descriptor)
        self._descriptor = descriptor
        warn(
            f"{self._lock_path} was deleted while this manager had the database open; it has been "
            "created again. Never delete it: a lock file left by a dead process does no harm"
        )
        return None

    def has_files(self) -> bool:
        """Whether the database and its log are still the files that were opened."""
        return self._missing_file() is None

    def _missing_file(self) -> str | None:
        current = _identity(self.path)
        if self._database_identity is not None and current != self._database_identity:
            what = "deleted or moved away" if current is None else "replaced by another file"
            return (
                f"{shown(self.path)} was {what} while this manager had it open: what is written "
                "goes to the old file, which is lost with this process. Restart with the right "
                "file in place"
            )
        for name, identity in self._log_files.items():
            if identity is not None and _identity(name) != identity:
                return (
                    f"{shown(name)}, a part of the database, was deleted or replaced while this "
                    "manager had it open: what is written would be lost if this process died. "
                    "Close the manager and open it again; that writes all changes to the database"
                )
        return None

    def count_peers(self, peers: int) -> None:
        """Records in the lock file how many processes are connected."""
        self._peers = peers
        if self._descriptor is not None:
            _write_owner(self._descriptor, self._shared, peers)

    def release(self) -> None:
        """Ends the ownership and deletes the lock file. Every connection must be closed before. A
        second call does nothing. Raises no `OSError`, which would hide the caller's own error."""
        self.release_connection_locks()
        self._file_lock.release()
        log, self._log_descriptor = self._log_descriptor, None
        if log is not None:
            _unlock_and_close(log)
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is None:
            return
        try:
            # If other processes are still connected, keep the lock file, which tells the next owner
            # how many there are. Otherwise delete the file while it is still locked, so that this
            # never deletes the next owner's file. A process that has already opened the deleted
            # file notices that, and tries again.
            if self._peers:
                _write_owner(descriptor, self._shared, self._peers, is_gone=True)
            elif _identity(self._lock_path) == _identity_of(descriptor):
                if sys.platform == "win32":
                    # Erase this process's id, in case the deletion below fails.
                    os.ftruncate(descriptor, 0)
                else:
                    os.unlink(self._lock_path)
        except OSError:
            pass  # A lock file that is left over blocks no one.
        finally:
            _unlock_and_close(descriptor)
        if sys.platform == "win32" and not self._peers:
            # Windows deletes no file that is open, so this cannot delete the next owner's file.
            with suppress(OSError):
                os.unlink(self._lock_path)

    def __del__(self) -> None:
        # Ctrl-C while the database is being opened can drop this object without a call of
        # `release`. Free its locks here, since no other code can.
        with suppress(Exception):
            if os.getpid() == self._pid:
                self.release()
            else:
                self.disown()

    def disown(self) -> None:
        """In a forked child: closes the child's copies of the locked files. The parent remains the
        owner."""
        for lock in (self._file_lock, self._connected_lock, self._index_lock):
            lock.disown()
        for descriptor in (self._log_descriptor, self._descriptor):
            if descriptor is not None:
                os.close(descriptor)
        self._log_descriptor = self._descriptor = None


def _may_take_from_peers(path: str, clock: Clock, is_outdated: Callable[[str], bool]) -> bool:
    """Whether this process may try to own a file whose last owner had connected processes.

    They may be alive and running jobs. After a migration they could not report those jobs, which
    would run twice. So an outdated file is first left free for a while, in which a living process
    takes it over. The count in the lock file alone proves nothing, since it outlasts a kill.
    """
    lock_path = path + ".lock"
    while not is_locked(lock_path):
        if not (read_owner(lock_path).peers and is_outdated(path)):
            return True
        _log.warning(
            "%s needs an upgrade, and processes of an older version may still be running: waiting "
            "%d s for one of them to take the file over",
            path,
            OLDER_PEERS_MS // 1000,
        )
        if _stays_unchanged(lock_path, clock):
            return True
    return False


def _stays_unchanged(lock_path: str, clock: Clock) -> bool:
    """Watches the lock file for `OLDER_PEERS_MS`. Every new owner writes to that file."""
    start = clock.effort()[0]
    written = _time_of_change(lock_path)
    # Do not test the lock instead. Other new processes would mistake that test for an owner.
    while _time_of_change(lock_path) == written:
        if clock.effort()[0] - start >= OLDER_PEERS_MS:
            return True
        _sleep(clock, _POLL_MS)
    return False


def _time_of_change(path: str) -> int | None:
    try:
        return os.stat(path).st_mtime_ns
    except OSError:
        return None


def _sleep(clock: Clock, duration_ms: int) -> None:
    never_released = threading.Lock()
    never_released.acquire()
    with allowing_forks():
        clock.wait(never_released, duration_ms)


class SideLock:
    """A lock between processes that uses a separate file beside the database, such as
    `jobs.db.keeper`. Releasing the lock deletes the file."""

    def __init__(self, path: str, descriptor: int) -> None:
        self._path = path
        self._descriptor: int | None = descriptor
        forks.on_fork(self._disown)

    @classmethod
    def take(cls, path: str) -> SideLock | None:
        """Creates and locks the file, without waiting. Returns `None` if another process holds the
        lock, or if the file cannot be created."""
        try:
            descriptor = _open_locked(path, shared=True, peers=0)
        except StorageError:
            return None
        return None if descriptor is None else cls(path, descriptor)

    def release(self) -> None:
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is None:
            return
        # Delete the file before unlocking it, so that this never deletes a file that another
        # process has just locked. Windows cannot delete an open file, so there the order is
        # reversed.
        if sys.platform != "win32":
            with suppress(OSError):
                os.unlink(self._path)
        _unlock_and_close(descriptor)
        if sys.platform == "win32":
            with suppress(OSError):
                os.unlink(self._path)

    def _disown(self) -> None:
        """Closes a forked child's copy of the descriptor. Otherwise the lock would still be held
        after the parent's death."""
        descriptor, self._descriptor = self._descriptor, None
        if descriptor is not None:
            os.close(descriptor)


def is_locked(lock_path: str) -> bool:
    """Whether a process holds the lock on this file. The test takes the lock briefly, which can
    make another process fail to get it."""
    try:
        descriptor = os.open(lock_path, os.O_RDWR | getattr(os, "O_NOFOLLOW", 0))
    except OSError:
        return False
    try:
        if not _lock(descriptor, lock_path):
            return True
        _unlock(descriptor)
        return False
    finally:
        os.close(descriptor)


def _unlock_and_close(descriptor: int) -> None:
    """Unlocks and closes the file. Ignores errors: both calls can fail once the file system has
    shut down."""
    # Unlock explicitly. Closing alone would not release the lock while a forked child that has not
    # yet called exec still has a copy of the descriptor.
    with suppress(OSError):
        _unlock(descriptor)
    with suppress(OSError):
        os.close(descriptor)


def open_like(database: str, path: str, flags: int) -> int:
    """An `opener` for `open`. The new file has the database's permissions, user and group before
    it has any content, as far as its file system allows."""
    descriptor = os.open(path, flags, _mode_like(os.stat(database)))
    with suppress(OSError):
        give_access_like(database, descriptor)
    return descriptor


def _mode_like(status: os.stat_result) -> int:
    # The copy of a read-only database must be writable for its owner.
    return status.st_mode & 0o666 | 0o600


def give_access_like(database: str, file: str | int) -> None:
    """Gives a file the permissions of the database, and its user and group if that is allowed.
    Where `chmod` is refused, raises `OSError` only if the file is left more open than it should
    be."""
    if sys.platform != "win32":  # On Windows, both inherit the access list of their folder.
        status = os.stat(database)
        for user, group in ((-1, status.st_gid), (status.st_uid, -1)):
            with suppress(OSError):
                os.chown(file, user, group, follow_symlinks=isinstance(file, int))
        mode = _mode_like(status)
        try:
            os.chmod(file, mode)
        except OSError:
            if os.stat(file).st_mode & 0o666 & ~mode:
                raise


def _open_locked(lock_path: str, shared: bool, peers: int) -> int | None:
    """Creates and locks the lock file, whose path is the database's path with one more extension.
    Returns its descriptor, or `None` if the lock is taken."""
    while True:
        try:
            descriptor = _open_lock_file(lock_path)
        except OSError as error:
            raise explained(error, lock_path) from error
        try:
            if not _lock(descriptor, lock_path):
                os.close(descriptor)
                return None
            if _identity(lock_path) == _identity_of(descriptor):
                # Give the lock file the database's permissions, so that another user's process can
                # take it over if this process is killed.
                with suppress(OSError):
                    give_access_like(os.path.splitext(lock_path)[0], descriptor)
                _write_owner(descriptor, shared, peers)
                return descriptor
        except BaseException:
            os.close(descriptor)
            raise
        # The previous owner deleted the lock file just before this process locked it. A lock on a
        # deleted file keeps no one out, so try again.
        os.close(descriptor)


def _open_lock_file(lock_path: str) -> int:
    flags = os.O_RDWR | os.O_CREAT
    for name in ("O_NOFOLLOW", "O_CLOEXEC", "O_BINARY"):
        flags |= getattr(os, name, 0)
    if sys.platform == "win32":
        for _ in range(_MAX_RELOCK_ATTEMPTS):
            with suppress(PermissionError):  # the previous owner may be deleting it
                return os.open(lock_path, flags, 0o666)
            _never_set.wait(_POLL_MS / 1000)
    return os.open(lock_path, flags, 0o666)


def _write_owner(descriptor: int, shared: bool, peers: int, *, is_gone: bool = False) -> None:
    pid = "" if is_gone else os.getpid()
    lines = f"{pid}\n{_host()}\n{_SHARED if shared else ''}\n{peers}\n"
    if is_keeper:
        lines += f"{_KEEPER}\n"
    text = lines.encode()
    # Ignore a failed write, so that the database can be opened on a full disk. The lock still
    # works, but other processes cannot read who holds it.
    with suppress(OSError):
        os.lseek(descriptor, 0, os.SEEK_SET)
        os.write(descriptor, text)
        os.ftruncate(descriptor, len(text))


def _locked_error(path: str, lock_path: str, timeout_ms: int) -> StorageLockedError:
    owner = read_owner(lock_path)
    waited = f" after waiting {timeout_ms / 1000:g} s" if timeout_ms else ""
    advice = owner.advice_when_locked(
        "open it with share=True in both, close that manager, wait for it with "
        "SqliteStorage(lock_timeout=...), or read the file with QueueManager.open_readonly"
    )
    return StorageLockedError(
        f"{shown(path)} is owned by {owner}{waited}: a file serves one manager at a time, so "
        f"{advice}",
        pid=owner.pid,
    )


def _other_path_error(path: str) -> OwnedByOtherPath:
    return OwnedByOtherPath(
        f"{shown(path)} is owned by a manager that has opened it by another path: the file has "
        "a second name, or was moved while open. Use the same path everywhere, or close that "
        "manager"
    )


class Owner(NamedTuple):
    """The content of a lock file, which describes the process that owns the database. Its `str` is
    used in error messages.

    - `pid`: the owner's process id, or `None` if it cannot be read.
    - `shared`: whether other processes may connect to the owner.
    - `peers`: the number of connected processes.
    - `is_keeper`: whether the owner is a process whose only job is to own the file.
    """

    pid: int | None
    host: str
    shared: bool
    peers: int
    is_keeper: bool = False

    @property
    def may_live(self) -> bool:
        """`False` if the owner's process is known not to exist. This does not test the lock,
        because taking the lock even briefly could make a program that is just starting fail."""
        if self.pid is None or self.host != _host():
            return self.pid is not None
        try:
            return _is_running(self.pid)
        except (OSError, OverflowError) as error:
            return isinstance(error, PermissionError)

    def advice_when_locked(self, for_other_process: str) -> str:
        """Returns the advice for the error that the database is locked. If another process owns the
        database, the advice is `for_other_process`.

        If this process owns it, the advice is to reuse the open manager. Suggesting `share=True`
        would lead users to open a manager for each request, and run out of file descriptors.
        """
        if (self.pid, self.host) != (os.getpid(), _host()):
            return for_other_process
        return (
            "reuse that manager (with Tasks, tasks.manager), or close it. Open one for each "
            "process, not for each request"
        )

    def __str__(self) -> str:
        if self.pid is None:
            return "another process"
        if self.host and self.host != _host():
            return f"process {self.pid} on {self.host}"
        if self.pid == os.getpid():
            return f"another manager of this process ({self.pid})"
        return f"process {self.pid}"


def read_owner(lock_path: str) -> Owner:
    """Reads a lock file. If the file is missing or damaged, the result has no `pid`."""
    try:
        with open(lock_path, encoding="utf-8", errors="replace") as file:
            pid, host, shared, peers, kind, *_ = [*file.read(1000).split("\n"), "", "", "", ""]
        owner_id = int(pid) if pid else None
        return Owner(owner_id, host, shared == _SHARED, int(peers or 0), kind == _KEEPER)
    except (OSError, ValueError):
        return Owner(None, "", False, 0)


def _host() -> str:
    return os.uname().nodename if hasattr(os, "uname") else os.environ.get("COMPUTERNAME", "")


def _identity(path: str) -> tuple[int, int] | None:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_dev, status.st_ino


def _identity_of(descriptor: int) -> tuple[int, int]:
    status = os.fstat(descriptor)
    return status.st_dev, status.st_ino


if sys.platform == "win32":

    def _is_running(pid: int) -> bool:
        import _winapi  # not `os.kill`, which sends Ctrl-C for signal 0

        process = _winapi.OpenProcess(_winapi.SYNCHRONIZE, False, pid)
        try:
            return _winapi.WaitForSingleObject(process, 0) == _winapi.WAIT_TIMEOUT
        finally:
            _winapi.CloseHandle(process)

    def _lock(descriptor: int, lock_path: str) -> bool:
        os.lseek(descriptor, _LOCKED_BYTE, os.SEEK_SET)
        try:
            msvcrt.locking(descriptor, msvcrt.LK_NBLCK, 1)
        except OSError as error:
            if error.errno in _LOCKED_BY_OTHER:
                return False
            raise explained(error, lock_path) from error
        return True

    def _unlock(descriptor: int) -> None:
        os.lseek(descriptor, _LOCKED_BYTE, os.SEEK_SET)
        msvcrt.locking(descriptor, msvcrt.LK_UNLCK, 1)

else:

    def _is_running(pid: int) -> bool:
        os.kill(pid, 0)
        return True

    def _lock(descriptor: int, lock_path: str) -> bool:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except OSError as error:
            if error.errno in _LOCKED_BY_OTHER:
                return False
            raise explained(error, lock_path) from error
        return True

    def _unlock(descriptor: int) -> None:
        fcntl.flock(descriptor, fcntl.LOCK_UN)
