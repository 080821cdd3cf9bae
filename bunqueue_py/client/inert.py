"""Inert managers, which open nothing and refuse all calls.

A worker process, or a command that only inspects the application, imports the application's
modules, and these may create managers. Such a manager is inert, so that the imports add no jobs and
start no workers. Once a worker process is ready, its handlers can use two kinds of them:

- A manager on PostgreSQL, or with `share="join"`, opens at its first use; see `defer_opening`.
- The default manager with `share=True` connects to the file's owner; see `join_on_demand`.

`default_manager.py` imports this module, and must load no engine, so some imports are local.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from bunqueue_py._util.locations import is_postgres_address
from bunqueue_py._util.process_role import child_is_ready, in_child_of_worker, is_inspecting
from bunqueue_py._util.service_start import is_django_loading_for_keep

if TYPE_CHECKING:
    from bunqueue_py.client.manager import QueueManager


def must_be_inert(storage: object, share: object) -> bool:
    """Whether a new manager must open nothing and refuse all calls."""
    if is_inspecting.is_set() or is_django_loading_for_keep():
        return True
    return in_child_of_worker() and not (_connects(storage, share) and child_is_ready.is_set())


def can_open_later(storage: object, share: object) -> bool:
    """Whether handlers may use an inert manager with these arguments."""
    return in_child_of_worker() and _connects(storage, share)


def _connects(storage: object, share: object) -> bool:
    """Whether a manager with these arguments is a client of a server or of a file's owner."""
    from bunqueue_py.storage.postgres import PostgresStorage

    return share == "join" or isinstance(storage, PostgresStorage) or is_postgres_address(storage)


class DeferredOpening:
    """Opens an inert manager once, when a handler first uses the manager."""

    def __init__(self, open_manager: Callable[[], None]) -> None:
        self._open_manager = open_manager
        self._is_opening = self._is_open = False
        # The lock is reentrant, because a manager uses itself while it opens.
        self._lock = threading.RLock()

    def open_if_ready(self) -> bool:
        """Returns whether the manager is open. After an error, the next call tries again."""
        with self._lock:
            if child_is_ready.is_set() and not (self._is_opening or self._is_open):
                self._is_opening = True
                try:
                    self._open_manager()
                finally:
                    self._is_opening = False
                self._is_open = True
            return self._is_open


def defer_opening(manager: QueueManager, open_manager: Callable[[], None]) -> None:
    """Arranges that a handler's first use of `manager._engine` calls `open_manager`."""
    manager._deferred = DeferredOpening(open_manager)
    manager._in_memory = None  # Otherwise the fast paths would bypass `_engine`.


def join_on_demand(manager: QueueManager) -> None:
    """Makes an inert manager connect to its file's owner at a handler's first call that needs
    the file. Connecting waits for an owner, so merely creating a `Queue` must not connect."""
    from bunqueue_py.engines.operations import Operations

    inert_engine = manager._current_engine
    reopen = partial(
        manager._open_storage,
        manager._source,
        manager._config,
        clock=None,
        background=True,
        share="join",
    )
    opening = DeferredOpening(reopen)

    def join_and_call(name: str, refuse: Any, /, *args: Any, **kwargs: Any) -> Any:
        if child_is_ready.is_set() and manager._closed is None:
            manager._deferred = opening
        engine = manager._engine  # This property runs the deferred opening.
        method = refuse if engine is inert_engine else getattr(engine, name)
        return method(*args, **kwargs)

    # These calls need the file too, although they are not operations.
    others = ("backup", "check_open", "health", "listen", "transaction", "verify")
    for name in (*Operations.__abstractmethods__, *others):
        setattr(inert_engine, name, partial(join_and_call, name, getattr(inert_engine, name)))
    inert_engine.may_block = True  # Otherwise an async call would connect on the event loop.
    manager._in_memory = None
    manager._joins_on_demand = True


def join_if_pending(manager: QueueManager) -> None:
    """Makes the connection that an inert manager has put off, if handlers may use the manager."""
    engine = manager._engine  # After `defer_opening`, this property makes the connection.
    is_pending = engine.is_inert and manager._joins_on_demand
    if is_pending and child_is_ready.is_set() and manager._closed is None:
        engine.check_open()  # `join_on_demand` has made this method connect.


def stays_inert(manager: QueueManager) -> bool:
    """Whether the manager would refuse all calls of a handler in this worker process."""
    return child_is_ready.is_set() and not manager._joins_on_demand and manager.backend.is_inert


def can_join_on_demand(manager: QueueManager) -> bool:
    """Whether this is a worker process's inert manager of a file, and nothing else will open it."""
    has_no_opening = manager._current_engine.is_inert and manager._deferred is None
    return has_no_opening and manager._source is not None and in_child_of_worker()
