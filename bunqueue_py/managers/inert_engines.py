"""Inert managers, which open nothing and refuse all calls.

A worker process, or a command that only inspects the application, imports the application's
modules, and these may create managers. Such a manager is inert, so that the imports add no jobs
and start no workers. Once a worker process is ready, its handlers can use a manager on
PostgreSQL, one with `share="join"`, and the default manager with `share=True`. These get a
`DeferredEngine`.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import Any

from bunqueue_py.core.engine.error_texts import closed_error
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.memory.shard.shard import CLOSED
from bunqueue_py.core.util.callers import is_importing
from bunqueue_py.core.util.process_role import (
    child_is_ready,
    in_child_of_worker,
    is_django_loading_for_keep,
    is_inspecting,
)
from bunqueue_py.errors import ForkedManagerError
from bunqueue_py.managers.addresses import is_postgres_address
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.managers.storages import is_postgres

_NEED_NO_CONNECTION = frozenset(
    "attached decode deliver_events is_forked off_loop off_loop_if_possible serializer".split()
)
_READ_BY_NEW_QUEUES_AND_WORKERS = frozenset({"clock", "current", "make_queue"})


def must_be_inert(storage: object, share: object) -> bool:
    """Whether a new manager must open nothing and refuse all calls."""
    if is_inspecting.is_set() or is_django_loading_for_keep():
        return True
    return in_child_of_worker() and not (is_client(storage, share) and child_is_ready.is_set())


def is_client(storage: object, share: object) -> bool:
    """Whether a manager with these arguments only connects to another process: a PostgreSQL server,
    or the process that owns a shared file."""
    return share == "join" or is_postgres(storage) or is_postgres_address(storage)


def _placeholder_error() -> ForkedManagerError:
    return ForkedManagerError(
        'this process runs the handlers of a worker with executor="process", and the manager that '
        "the module opens here is only a placeholder for the one in the parent. In a handler, "
        "return the result and let the parent add jobs; at the top of a module, put what uses the "
        'manager under `if __name__ == "__main__":`'
    )


class InertEngine(LocalEngine):
    """Refuses all calls. A module can still create a `Queue`, and a `Worker` that never starts."""

    def __init__(self, *settings: Any) -> None:
        super().__init__(*settings, threaded=False)
        for shard in self.state.shards.shards:
            shard.status = CLOSED
            shard.closed_error = _placeholder_error

    def _seal(self) -> None:
        super()._seal()
        for shard in self.state.shards.shards:
            shard.closed_error = closed_error

    def make_queue(self, queue: str, /) -> None:
        pass

    def admit_worker(self) -> Callable[[], Engine | None]:
        return lambda: None

    def new_worker_name(self) -> str:
        # The manager may later connect to the process that owns the file. Both processes number
        # their workers from 1, so the process id is needed to keep the names unique.
        return f"worker-{os.getpid()}-{next(self._worker_numbers)}"

    def __repr__(self) -> str:
        return "not connected"


class DeferredEngine:
    """A proxy for an engine in a worker process, which connects on first use.

    While the process imports its modules, the proxy passes everything to an inert engine. After
    that, reading almost any attribute calls `connect` once, and uses the engine that it returns. If
    `connect` raises, the next read tries again.

    Connecting waits for the file's owner, and there may be none. With `owner_is_optional`, merely
    creating a `Queue` or `Worker` therefore does not connect.
    """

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

    def admit_worker(self) -> Callable[[], Engine | None]:
        """The start of a worker connects, unless an import has created that worker, even an import
        by a handler. Otherwise each worker process would start a copy of it."""
        if not child_is_ready.is_set() or is_importing():
            return self._engine.admit_worker()

        def connected() -> Engine | None:
            self.check_open()
            return self._engine.admit_worker()()

        return connected

    def check_not_forked(self) -> None:
        """Does nothing. A forked child may close this manager, since the manager has not opened a
        file or connection in the parent."""

    def begin_to_close(self) -> None:
        self._is_closing = True
        self._engine.begin_to_close()

    def __repr__(self) -> str:
        return repr(self._engine)
