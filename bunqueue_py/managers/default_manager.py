"""The default manager, for programs that need only one. The engine's modules are imported only when
a manager is opened, not when it is configured."""

from __future__ import annotations

import os
from typing import Literal

from typing_extensions import Unpack

import bunqueue_py
from bunqueue_py._arguments import shown
from bunqueue_py.core.config import ConfigFields, ManagerConfig
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import unranked_lock
from bunqueue_py.core.util.process_role import child_is_ready
from bunqueue_py.errors import BunqueueError, StorageError, ValidationError
from bunqueue_py.managers.declared_storages import (
    Declared,
    DeclaredFile,
    as_in_parent,
    declare_storage,
)
from bunqueue_py.managers.lazy_manager import is_current, manager_class
from bunqueue_py.managers.storages import is_own_storage, is_sqlite
from bunqueue_py.managers.suites import Application, current_suite
from bunqueue_py.types import PathInput

DATA_PATH = "BUNQUEUE_DATA_PATH"
SHARE = "BUNQUEUE_SHARE"

_lock = unranked_lock()
_manager: bunqueue_py.QueueManager | None = None
_settings: tuple[Declared, bool | Literal["join"], ManagerConfig] | None = None
_arguments: tuple[object, ...] = ()
"""The arguments of the last successful `configure` call, kept to recognize a repeated call."""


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
    open_manager = manager_class()
    with _lock:
        if not is_current(_manager) or (child_is_ready.is_set() and _stays_inert(_manager)):
            if _settings is not None:
                storage, share, config = _settings
                storage = as_in_parent(storage)
                _manager = open_manager(storage, config=config, share=share, _may_join=True)
            else:
                _manager = _from_environment(open_manager)
        return _manager


def _stays_inert(manager: bunqueue_py.QueueManager) -> bool:
    # Test `_is_deferred` first, since asking a deferred manager could make it connect.
    return not manager._is_deferred and manager._is_inert


def has_default_manager() -> bool:
    """Whether `get_default_manager` would return without opening a storage."""
    return is_current(_manager) and not (_manager._is_deferred or _manager._is_inert)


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
        storage = as_in_parent(declare_storage(path))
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
    from bunqueue_py.core.api.exit_hooks import open_managers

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
    declared = declare_storage(storage)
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


def _comparable(storage: Declared) -> object:
    """Returns a value that is equal for storages with the same location and settings."""
    if storage is None or isinstance(storage, str) or is_own_storage(storage):
        return storage
    if isinstance(storage, DeclaredFile):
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
