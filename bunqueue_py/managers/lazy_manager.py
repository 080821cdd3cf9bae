"""`LazyManager`: a manager that opens on first use. The engine's modules are imported only then."""

from __future__ import annotations

import os
import threading
from functools import cache
from typing import Literal, TypeGuard

import bunqueue_py
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.process_role import in_child_of_worker
from bunqueue_py.errors import BunqueueError, ManagerClosedError
from bunqueue_py.managers.declared_storages import as_in_parent, declare_storage
from bunqueue_py.managers.storages import is_own_storage
from bunqueue_py.types import Duration, PathInput


def is_inert(manager: object) -> bool:
    """Whether the manager is a placeholder that refuses all calls; see `InertEngine`."""
    return getattr(manager, "_is_inert", False)


@cache
def manager_class() -> type[bunqueue_py.QueueManager]:
    """Imports and returns `QueueManager`, which also imports the engine. Call this function before
    taking a lock, since an import can wait for a thread that needs that lock."""
    # `forks.barrier` makes a fork in another thread wait until this import has ended. Otherwise the
    # child would inherit a half-imported module that it could never finish importing.
    with forks.barrier:
        from bunqueue_py.managers.queue_manager import QueueManager

    return QueueManager


def is_current(manager: bunqueue_py.QueueManager | None) -> TypeGuard[bunqueue_py.QueueManager]:
    """Whether there is a manager, and no test suite has replaced it or its database."""
    if manager is None or manager._is_stand_in:
        return False
    return manager._django_database is None or not manager._django_database.is_outdated


class LazyManager:
    """Opens a manager on first use, so that importing a module that names a file opens nothing.
    Takes the arguments of `QueueManager`."""

    def __init__(
        self,
        storage: bunqueue_py.Storage | bunqueue_py.PostgresStorage | PathInput,
        config: ManagerConfig | None,
        share: bool | Literal["join"],
    ) -> None:
        self._storage = declare_storage(storage)
        self._config = config
        # `True` is the default of `Tasks`, so it applies only to a storage that can be shared.
        self._share = self._storage is not None and share
        if share is True and is_own_storage(self._storage):
            self._share = False
        self._manager: bunqueue_py.QueueManager | None = None
        self._closed = False
        #: While a thread is opening the manager, the id of its process; otherwise `None`.
        self._opening_pid: int | None = None
        #: The lock for opening and closing the manager, by process id. A forked child needs its own
        #: lock, since another thread may have held the parent's lock during the fork. The lock is
        #: reentrant, because a signal handler may call `close` while its thread is in `get`.
        self._locks: dict[int, threading.RLock] = {}

    @property
    def is_open(self) -> bool:
        """Whether `get` would return without opening the storage."""
        return is_current(self._manager)

    def get(self) -> bunqueue_py.QueueManager:
        """Returns the manager, and opens it on first use. Opening raises the same errors as
        `QueueManager()`."""
        if is_current(self._manager):
            return self._manager
        open_manager = manager_class()
        with self._locks.setdefault(os.getpid(), threading.RLock()):
            if self._closed:
                raise ManagerClosedError("this manager was closed before its first use")
            manager = self._manager if is_current(self._manager) else self._open(open_manager)
        if self._closed:
            manager.close()
            raise ManagerClosedError("this manager was closed while it was being opened")
        return manager

    def _open(self, open_manager: type[bunqueue_py.QueueManager]) -> bunqueue_py.QueueManager:
        if self._opening_pid == os.getpid():
            raise BunqueueError(
                "this thread is still opening the manager: a signal handler or a log handler "
                "cannot use it yet"
            )
        # A worker process may be killed at any time, so it must never own a shared database file.
        # With "join", it only connects to the process that owns the file.
        share = "join" if self._share and in_child_of_worker() else self._share
        try:
            self._opening_pid = os.getpid()
            manager = open_manager(as_in_parent(self._storage), config=self._config, share=share)
            if not manager._is_inert:
                self._manager = manager
        finally:
            self._opening_pid = None
        return manager

    def close(self, timeout: Duration | None) -> bool:
        """Closes the manager if it was opened; see `QueueManager.close`. If the caller is a signal
        handler that has interrupted `get`, this returns False, and `get` closes the manager."""
        with self._locks.setdefault(os.getpid(), threading.RLock()):
            self._closed = True
            if self._opening_pid == os.getpid():
                return False
        return self._manager is None or self._manager.close(timeout)


def opening_arguments(
    manager: LazyManager | bunqueue_py.QueueManager,
) -> tuple[object, ManagerConfig | None]:
    """The `storage` and `config` that the manager was or will be opened with. Opens nothing."""
    storage = manager._storage if isinstance(manager, LazyManager) else manager._source
    return storage, manager._config
