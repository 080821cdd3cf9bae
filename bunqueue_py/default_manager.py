"""The managers that open on first use, and the test suites that may replace them."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Collection, Hashable
from functools import cache
from importlib import import_module
from typing import Any, Literal, NamedTuple, Protocol, TypeAlias, TypeGuard

from typing_extensions import Unpack

import bunqueue_py
from bunqueue_py._arguments import shown
from bunqueue_py._locations import absolute, address_and_schema, is_postgres_address
from bunqueue_py._storages import checked_storage, is_own_storage, is_path, is_sqlite
from bunqueue_py.core.clock import SystemClock
from bunqueue_py.core.config import ConfigFields, ManagerConfig
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import unranked_lock
from bunqueue_py.core.util.process import (
    DJANGO_TEST_MODULE,
    child_is_ready,
    in_child_of_worker,
    in_django_test,
)
from bunqueue_py.errors import BunqueueError, ManagerClosedError, StorageError, ValidationError
from bunqueue_py.types import Duration, PathInput

# -- test suites -----------------------------------------------------------------------------------
# Tells the library whether a test suite is running, which then replaces the application's storage;
# see `testing/suite.py`.


IMPORTED_MS = SystemClock().wall_ms()
"""Counts as the start of a run of Django's own runner, which is noticed only at the next call."""


class Application(NamedTuple):
    """Describes code that needs a manager, so that a test suite can supply a stand-in instead.
    That code is a `Tasks` object, a Django backend, or any user of the default manager."""

    name: Hashable
    #: the application's real storage: an open manager, or the `storage` argument for opening one
    storage: object
    config: ManagerConfig | None
    share: bool | Literal["join"]
    #: the queues that the application has handlers for; `None` for any queue
    queues: Collection[str] | None = ()
    #: takes names of queues, and returns their `TaskWorkers`
    make_workers: Callable[..., Any] = list


class Suite(Protocol):
    """What the library and its stand-ins need of `testing.suite.Suite`."""

    @property
    def storages(self) -> object: ...
    def takes_over(
        self,
        manager: bunqueue_py.QueueManager,
        storage: object,
        config: ManagerConfig,
        share: bool | Literal["join"],
    ) -> bool: ...
    def stand_in_for(self, application: Application) -> bunqueue_py.QueueManager | None: ...
    def actual_manager(self, stand_in: Any) -> bunqueue_py.QueueManager: ...
    def manager_in_use(self, stand_in: Any) -> bunqueue_py.QueueManager | None: ...


running_suites: list[Suite] = []
"""The test suites that have begun, innermost last."""


def current_suite() -> Suite | None:
    """Returns the running suite. Django announces neither the start nor the end of its tests, so
    this call also begins and ends the suite for Django's own runner."""
    if DJANGO_TEST_MODULE in sys.modules and (running_suites or in_django_test()):
        import_module("bunqueue_py.testing.suite").follow_django()
    return running_suites[-1] if running_suites else None


def is_harness(manager: object) -> bool:
    """Whether the manager belongs to a `Harness`, which runs all handlers on the test's thread."""
    return getattr(manager, "_is_of_harness", False)


def is_inert(manager: object) -> bool:
    """Whether the manager is a placeholder that refuses all calls; see `InertEngine`."""
    return getattr(manager, "_is_inert", False)


# -- default manager -------------------------------------------------------------------------------
# Managers that are opened on first use: the default manager, for programs that need only one, and
# `LazyManager`. The engine's modules are imported only when a manager is opened, not when it is
# configured.


DATA_PATH = "BUNQUEUE_DATA_PATH"
SHARE = "BUNQUEUE_SHARE"

_lock = unranked_lock()
_manager: bunqueue_py.QueueManager | None = None
_settings: tuple[_Declared, bool | Literal["join"], ManagerConfig] | None = None
_arguments: tuple[object, ...] = ()
"""The arguments of the last successful `configure` call, kept to recognize a repeated call."""

declared_files: dict[str, str] = {}
"""The database files that the program has named by a relative path, for managers that open on first
use. Maps each file's absolute path to that relative path."""
files_of_parent: dict[str, str] = {}
"""In a worker process: the parent process's `declared_files`, which maps absolute to relative
paths. With it, a relative path names the same database file as in the parent."""


class _DeclaredFile(NamedTuple):
    """The location of a database file. `given_path` is the path as the program gave it, and `path`
    is the absolute path that it resolved to at that time."""

    path: str
    given_path: str

    def __fspath__(self) -> str:
        return self.path


_Declared: TypeAlias = (
    "_DeclaredFile | str | bunqueue_py.Storage | bunqueue_py.PostgresStorage | None"
)
"""The `storage` argument after it has been checked. A `str` is the address of a database."""


def _declare_storage(argument: object) -> _Declared:
    """Checks and returns a `storage` argument. A relative path is made absolute now, before the
    program can change its working directory."""
    if argument is None:
        return None
    if is_postgres_address(argument):
        address_and_schema(str(argument), None)
        return str(argument)
    if is_path(argument):
        return _declare_file(absolute(argument, "storage"), os.fsdecode(argument))
    storage = checked_storage(argument)
    if is_sqlite(storage):
        _declare_file(storage._path, storage._given_path)
    return storage


def _declare_file(path: str, given_path: str) -> _DeclaredFile:
    if not os.path.isabs(given_path):
        declared_files[path] = given_path
    return _DeclaredFile(path, given_path)


def was_named_by_relative_path(storage: bunqueue_py.SqliteStorage) -> bool:
    return storage._path in declared_files or not os.path.isabs(storage._given_path)


def _as_in_parent(storage: _Declared) -> _Declared:
    """Returns the storage, with a relative path resolved as in the parent of this worker process.

    A worker process imports the program again, in the parent's current working directory. The
    parent may have changed directory since it resolved the path. The same relative path would then
    name a different file in the worker process.
    """
    if isinstance(storage, _DeclaredFile):
        return storage._replace(path=_path_in_parent(*storage))
    if is_sqlite(storage):
        storage._path = _path_in_parent(storage._path, storage._given_path)
    return storage


def _path_in_parent(path: str, given_path: str) -> str:
    by_given_path = {relative: each for each, relative in files_of_parent.items()}
    return path if path in files_of_parent else by_given_path.get(given_path, path)


@cache
def _manager_class() -> type[bunqueue_py.QueueManager]:
    """Imports and returns `QueueManager`, which also imports the engine. Call this function before
    taking a lock, since an import can wait for a thread that needs that lock."""
    # `forks.barrier` makes a fork in another thread wait until this import has ended. Otherwise the
    # child would inherit a half-imported module that it could never finish importing.
    with forks.barrier:
        from bunqueue_py.manager import QueueManager

    return QueueManager


def _is_current(manager: bunqueue_py.QueueManager | None) -> TypeGuard[bunqueue_py.QueueManager]:
    """Whether there is a manager, and no test suite has replaced it or its database."""
    if manager is None or manager._is_stand_in:
        return False
    return manager._django_database is None or not manager._django_database.is_outdated


def get_default_manager() -> bunqueue_py.QueueManager:
    """Returns the default manager of this process, and opens it on first use.

    Its settings are those given to `configure()`. Without that call, the manager keeps its jobs in
    the file or database that the environment variable `BUNQUEUE_DATA_PATH` names, or if that is
    unset or empty, in memory. `BUNQUEUE_SHARE` sets its `share`: `1`, or `join`. Raises the same
    errors as `QueueManager`. Without `configure()` and that variable, also raises
    `ValidationError` while another manager is open.
    """
    global _manager
    suite = current_suite()
    if suite and (
        stand_in := suite.stand_in_for(Application("default manager", *default_source()))
    ):
        return stand_in
    if _manager is None or _manager._in_memory is None:
        forks.notice()
    open_manager = _manager_class()
    with _lock:
        if not _is_current(_manager) or (child_is_ready.is_set() and _stays_inert(_manager)):
            if _settings is not None:
                storage, share, config = _settings
                storage = _as_in_parent(storage)
                _manager = open_manager(storage, config=config, share=share, _may_join=True)
            else:
                _manager = _from_environment(open_manager)
        return _manager


def _stays_inert(manager: bunqueue_py.QueueManager) -> bool:
    # Test `_is_deferred` first, since asking a deferred manager could make it connect.
    return not manager._is_deferred and manager._is_inert


def has_default_manager() -> bool:
    """Whether `get_default_manager` would return without opening a storage."""
    return _is_current(_manager) and not (_manager._is_deferred or _manager._is_inert)


def default_config() -> ManagerConfig | None:
    """The settings of the default manager; `None` if it will have the defaults."""
    if _manager is not None:
        return _manager._config
    return None if _settings is None else _settings[2]


def default_source() -> tuple[object, ManagerConfig | None, bool | Literal["join"]]:
    """The `storage`, `config` and `share` that the default manager is opened with."""
    if _settings is None:
        path = os.environ.get(DATA_PATH) or None
        return path, None, path is not None and _share_from(os.environ.get(SHARE))
    return _settings[0], _settings[2], _settings[1]


def _from_environment(open_manager: type[bunqueue_py.QueueManager]) -> bunqueue_py.QueueManager:
    path = os.environ.get(DATA_PATH)
    if not path:
        _refuse_second_manager()
        return open_manager()
    try:
        storage = _as_in_parent(_declare_storage(path))
        return open_manager(storage, share=_share_from(os.environ.get(SHARE)), _may_join=True)
    except (StorageError, ValidationError) as error:
        # Name the environment variable in the message, since the path did not come from the caller.
        if "share=True" in str(error):
            hint = f". In the environment, share=True is {SHARE}=1"
        else:
            hint = ""
        error.args = (f"{DATA_PATH}: {error}{hint}", *error.args[1:])
        raise


def _refuse_second_manager() -> None:
    """Raises if the program has a manager, since a call has then most likely left it out. That
    call's jobs would stay in memory, where no worker takes them."""
    from bunqueue_py.core.api.manager import open_managers

    for other in open_managers():
        if other._storage_location is None or other._is_of_harness:
            continue
        raise ValidationError(
            f"this call names no manager, although the program has {other!r}. Pass that manager, "
            "as in Queue(name, manager), or call configure() to get a separate default manager"
        )


def _share_from(text: str | None) -> bool | Literal["join"]:
    if text in (None, "", "0"):
        return False
    if text == "1":
        return True
    if text == "join":
        return "join"
    raise ValidationError(f'{SHARE} must be 1, or "join", not {shown(text)}')


def configure(
    storage: bunqueue_py.Storage | bunqueue_py.PostgresStorage | PathInput | None = None,
    *,
    share: bool | Literal["join"] = False,
    **config: Unpack[ConfigFields],
) -> None:
    """Sets the storage of the default manager, and its `share` (see `QueueManager` for both), and
    fields of its `ManagerConfig`. The environment variables are then ignored.

    Repeating the call with the same arguments does nothing; a `serializer` must be the same object.
    Any other call raises `BunqueueError` if the default manager is open already. Raises
    `ValidationError` for a bad argument.
    """
    global _arguments, _manager, _settings
    declared = _declare_storage(storage)
    settings = (declared, share, ManagerConfig(**config))
    arguments = (_comparable(declared), share, config)
    forks.notice()
    with _lock:
        if _settings is not None and arguments == _arguments:
            return
        if _manager is not None and _manager._in_memory and _manager._in_memory.is_forked:
            _manager = None  # This forked child asks for a manager of its own.
        if _manager is not None:
            raise BunqueueError(
                "the default manager is open already, with other settings; call configure() "
                "before its first use"
            )
        _settings = settings
        _arguments = arguments


def _comparable(storage: _Declared) -> object:
    """Returns a value that is equal for storages with the same location and settings."""
    if storage is None or isinstance(storage, str) or is_own_storage(storage):
        return storage
    if isinstance(storage, _DeclaredFile):
        return storage.path
    if is_sqlite(storage):
        return storage._path, storage._settings, storage._secure_delete
    return dict(vars(storage))


def _reset_in_child() -> None:
    """In a forked child, forgets a default manager with an unshared file, so that the child can
    open the file after its parent. A manager that shares its file or uses PostgreSQL is kept, since
    it reconnects by itself. One in memory is kept too, and refuses every call: jobs in a new one
    would never reach the parent's workers."""
    global _lock, _manager
    _lock = unranked_lock()
    if _manager is not None and _manager._sharing is None:
        engine = _manager._current_engine
        if _manager._is_deferred or not (engine.uses_network or engine.is_in_memory):
            _manager = None


forks.on_fork(_reset_in_child)


class LazyManager:
    """Opens a manager on first use, so that importing a module that names a file opens nothing.
    Takes the arguments of `QueueManager`."""

    def __init__(
        self,
        storage: bunqueue_py.Storage | bunqueue_py.PostgresStorage | PathInput,
        config: ManagerConfig | None,
        share: bool | Literal["join"],
    ) -> None:
        self._storage = _declare_storage(storage)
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
        return _is_current(self._manager)

    def get(self) -> bunqueue_py.QueueManager:
        """Returns the manager, and opens it on first use. Opening raises the same errors as
        `QueueManager()`."""
        if _is_current(self._manager):
            return self._manager
        open_manager = _manager_class()
        with self._locks.setdefault(os.getpid(), threading.RLock()):
            if self._closed:
                raise ManagerClosedError("this manager was closed before its first use")
            manager = self._manager if _is_current(self._manager) else self._open(open_manager)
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
            manager = open_manager(_as_in_parent(self._storage), config=self._config, share=share)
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
