"""`KeeperChoice`: whether a manager opens its shared file itself, or leaves it to a keeper."""

from __future__ import annotations

import os
import sys

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock, SystemClock, elapsed
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.util.process_role import is_starting_service
from bunqueue_py.errors import StorageError, ValidationError
from bunqueue_py.share.keeper.to_keeper import Keeper, warn_of_no_keeper
from bunqueue_py.sqlite.ownership import SideLock, is_locked, read_owner
from bunqueue_py.sqlite.storage import SqliteStorage

KEEPER = "BUNQUEUE_KEEPER"

START_S = 10.0
"""How long a process waits for another process's keeper to take the file. The other process may be
frozen."""


def _setting() -> bool | None:
    """Reads `BUNQUEUE_KEEPER`: True to always use a keeper, False for never, `None` if unset."""
    text = os.environ.get(KEEPER, "")
    if text not in ("", "0", "1"):
        raise ValidationError(f"{KEEPER} must be 0 or 1, not {shown(text)}")
    return text == "1" if text else None


def _can_start_python() -> bool:
    """Whether `sys.executable` can be used to start a keeper. A program that is frozen into an
    executable has no interpreter to start. In a server that embeds Python, such as uWSGI,
    `sys.executable` may be the server or another installation."""
    if getattr(sys, "frozen", False) or "uwsgi" in sys.modules or "mod_wsgi" in sys.modules:
        return False
    return os.path.basename(sys.executable or "").lower().startswith(("python", "pypy"))


class KeeperChoice:
    """Starts at most one keeper for a manager that may own its file. A keeper that has died is not
    started again, so there can be no restart loop.

    A process holds the lock on `<file>.keeper` while its keeper is starting. Other processes then
    neither start a keeper nor open the file.
    """

    def __init__(self, storage: SqliteStorage, config: ManagerConfig, clock: Clock) -> None:
        self._storage = storage
        self.config = config
        self._path = storage.real_path
        self._lock_timeout_ms = storage.lock_timeout_ms
        setting = _setting()
        # A keeper cannot have the application's clock or its subclass of the storage. A command
        # that opens the file only for a moment must not fire schedules, as a keeper would.
        self._is_allowed = (
            setting is not False
            and type(clock) is SystemClock
            and type(storage) is SqliteStorage
            and not storage._is_for_command
            and _can_start_python()
        )
        self._is_wanted = bool(setting) or is_starting_service()
        self.forget_keeper()

    def forget_keeper(self) -> None:
        """Resets this object to having started no keeper. Also called in a forked child, which does
        not inherit its parent's keeper."""
        self._keeper: Keeper | None = None
        self._has_tried = False
        self._waits_since: float | None = None

    @property
    def is_starting(self) -> bool:
        """Whether this manager's keeper is still looking for the owner or opening the file."""
        return self._keeper is not None and self._keeper.is_starting

    @property
    def owns_file(self) -> bool:
        """Whether this manager's keeper is the owner."""
        return self._keeper is not None and self._keeper.owns_file

    def start_for_service(self) -> None:
        """Starts a keeper if the command `run` or `keep` is starting and keepers are allowed, even
        if the file has an owner. The keeper then stands by, so that a takeover need not wait for
        its start."""
        if self._is_allowed and is_starting_service():
            self._start(SideLock.take(f"{self._path}.keeper"))

    def note_connection(self) -> None:
        """Called when the manager has connected to an owner."""
        self._follow_keeper()
        self._waits_since = None

    def _follow_keeper(self) -> None:
        """Decides to use a keeper if the file's current or last owner is a keeper. Otherwise a
        restart of the worker would leave the file to a web process, which would keep it until its
        own exit."""
        self._is_wanted = self._is_wanted or read_owner(f"{self._path}.lock").is_keeper

    def stop_starting(self) -> None:
        """Prevents any later start of a keeper. A closing manager needs the file only briefly."""
        self._has_tried = True

    def leaves_file_to_keeper(self) -> bool:
        """Whether this process must not open the file now. Starts a keeper if one is due."""
        if self._keeper is not None and self._keeper.is_alive():
            return True
        self._follow_keeper()
        will_start = self._is_allowed and self._is_wanted and not self._has_tried
        lock_path = f"{self._path}.keeper"
        if not will_start:
            return is_locked(lock_path) and self._may_wait()
        lock = SideLock.take(lock_path)
        if lock is None and os.access(lock_path, os.W_OK) and self._may_wait():
            return True
        if is_locked(f"{self._path}.lock"):
            if lock is not None:
                lock.release()
            return True
        return self._start(lock)

    def _may_wait(self) -> bool:
        now = elapsed.monotonic()
        if self._waits_since is None:
            self._waits_since = now
        return bool(now - self._waits_since < START_S)

    def _start(self, lock: SideLock | None) -> bool:
        """Returns whether a keeper is starting."""
        self._has_tried = True

        def release() -> None:
            if lock is not None:
                lock.release()

        settings = self._storage._settings._replace(lock_timeout_ms=self._lock_timeout_ms)
        try:
            self._keeper = Keeper(
                self._storage._path,
                settings,
                self.config,
                release,
                secure_delete=self._storage._secure_delete,
            )
        except (OSError, RuntimeError) as error:  # RuntimeError: Python is exiting.
            warn_of_no_keeper(self._path, error)
        finally:
            if self._keeper is None:
                release()
        return self._keeper is not None

    def close(self, timeout_s: float | None) -> tuple[bool, StorageError | None]:
        """Lets the keeper, if there is one, close the file and exit. Returns whether it has
        finished in time, and the storage's error, if any."""
        self.stop_starting()
        return (True, None) if self._keeper is None else self._keeper.close(timeout_s)
