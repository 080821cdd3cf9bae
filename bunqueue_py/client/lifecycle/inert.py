"""Inert managers, which open nothing and refuse all calls.

A worker process, or a command that only inspects the application, imports the application's
modules, and these may create managers. Such a manager is inert, so that the imports add no jobs and
start no workers. Once a worker process is ready, its handlers can use a manager on PostgreSQL, one
with `share="join"`, and the default manager with `share=True`. These get a `DeferredEngine`.
"""

from __future__ import annotations

import threading
from collections.abc import Callable
from typing import Any

from bunqueue_py._util.locations import is_postgres_address
from bunqueue_py._util.process_role import child_is_ready, in_child_of_worker, is_inspecting
from bunqueue_py._util.service_start import is_django_loading_for_keep
from bunqueue_py.engines.interface import Engine
from bunqueue_py.storage.postgres import PostgresStorage

_NEED_NO_CONNECTION = frozenset(
    "attached decode deliver_events is_forked is_harness off_loop off_loop_if_possible "
    "serializer".split()
)
_READ_BY_NEW_QUEUES_AND_WORKERS = frozenset({"clock", "current", "is_inert"})


def must_be_inert(storage: object, share: object) -> bool:
    """Whether a new manager must open nothing and refuse all calls."""
    if is_inspecting.is_set() or is_django_loading_for_keep():
        return True
    return in_child_of_worker() and not (is_client(storage, share) and child_is_ready.is_set())


def is_client(storage: object, share: object) -> bool:
    """Whether a manager with these arguments only connects to another process: a PostgreSQL server,
    or the process that owns a shared file."""
    return share == "join" or isinstance(storage, PostgresStorage) or is_postgres_address(storage)


class DeferredEngine:
    """A proxy for an engine in a worker process, which connects on first use.

    While the process imports its modules, the proxy passes everything to an inert engine. After
    that, reading almost any attribute calls `connect` once, and uses the engine that it returns. If
    `connect` raises, the next read tries again.

    Connecting waits for the file's owner, and there may be none. With `owner_is_optional`, merely
    creating a `Queue` or `Worker` therefore does not connect.
    """

    is_deferred = True
    is_in_memory = False

    def __init__(
        self,
        inert: Engine,
        connect: Callable[[], Engine],
        *,
        threaded: bool,
        owner_is_optional: bool,
    ) -> None:
        self.runs_threads = self.may_block = threaded
        self._engine = inert
        self._is_closing = False
        self._connect: Callable[[], Engine] | None = connect
        self._offline_names = _NEED_NO_CONNECTION
        if owner_is_optional:
            self._offline_names |= _READ_BY_NEW_QUEUES_AND_WORKERS
        # The lock is reentrant, because a log handler may use the manager while it connects.
        self._lock = threading.RLock()

    def __getattr__(self, name: str) -> Any:
        if name not in self._offline_names and child_is_ready.is_set() and not self._is_closing:
            self._connect_once()
        return getattr(self._engine, name)

    def _connect_once(self) -> None:
        with self._lock:
            connect, self._connect = self._connect, None
            try:
                if connect is not None:
                    self._engine = connect()
            except BaseException:
                self._connect = connect  # The next use of the proxy tries to connect again.
                raise

    def check_not_forked(self) -> None:
        """Does nothing. A forked child may close this manager, since the manager has not opened a
        file or connection in the parent."""

    def begin_to_close(self) -> None:
        self._is_closing = True
        self._engine.begin_to_close()

    def __repr__(self) -> str:
        return repr(self._engine)
