"""The memory engines that `QueueManager` opens: the usual one, and placeholders that open
nothing."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from bunqueue_py._locations import is_postgres_address
from bunqueue_py._storages import is_postgres
from bunqueue_py.core.engine.interface import Engine, Transaction
from bunqueue_py.core.engine.job_calls import closed_error
from bunqueue_py.core.memory.engine import MemoryEngine
from bunqueue_py.core.memory.shard.shard import CLOSED
from bunqueue_py.core.session import file_of, unsupported
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.process import (
    child_is_ready,
    in_child_of_worker,
    is_django_loading_for_keep,
    is_importing,
    is_inspecting,
)
from bunqueue_py.errors import ForkedManagerError

if TYPE_CHECKING:
    from bunqueue_py.transactions.relay import Relay
    from bunqueue_py.webhooks.memory import MemoryWebhooks


_log = get_logger("bunqueue_py.manager")


class LocalEngine(MemoryEngine):
    """The core's memory engine, joined with webhooks and transactions. Loads each add-on when a
    call or a stored row first needs it."""

    holds_webhooks = False
    """Whether webhooks are sent only on request, as on a harness."""
    syncs_outboxes = True
    """Whether the application's commits to an outbox must survive a power cut if the jobs do."""

    _webhooks: MemoryWebhooks | None = None
    _relay: Relay | None = None

    def _offer_add_ons(self) -> None:
        self.state.reserved.load = lambda: self.webhooks.registry
        self.state.outboxes.load_relay = lambda: self.relay

    @property
    def webhooks(self) -> MemoryWebhooks:
        if self._webhooks is None:
            with forks.barrier:  # This also keeps a second thread from making another object.
                from bunqueue_py.webhooks.memory import MemoryWebhooks

                if self._webhooks is None:
                    webhooks = MemoryWebhooks(self.state, threaded=self.runs_threads)
                    webhooks.is_held = self.holds_webhooks
                    self._webhooks = webhooks
        return self._webhooks

    @property
    def relay(self) -> Relay:
        if self._relay is None:
            with forks.barrier:
                from bunqueue_py.transactions.relay import Relay

                if self._relay is None:
                    syncs = self.syncs_outboxes and not self.is_in_memory
                    self._relay = Relay(self.state, threaded=self.runs_threads, syncs=syncs)
        return self._relay

    def transaction(self, connection: object) -> Transaction:
        with forks.barrier:
            from bunqueue_py.transactions.outbox import OutboxTransaction

        state = self.state
        assert state.manager is not None
        self.check_not_own_storage("joining()")
        return OutboxTransaction(state.manager, connection, state.config, state.clock, state.ids)

    def check_not_own_storage(self, feature: str) -> None:
        """Refuses a feature that works in memory and with a file, but with no other storage."""
        storage = self.state.storage
        if self.state.is_stored and file_of(storage) is None:
            raise unsupported(feature, type(storage).__name__)

    def open(self) -> None:
        super().open()
        if self.state.reserved:
            self.webhooks.wake()
        if self.state.outboxes.databases:
            self.relay.start()

    def take_outboxes_at_start(self) -> None:
        """Enqueues the committed rows of the stored outboxes, before the engine is open."""
        if self.state.outboxes.databases:
            self.relay.take_at_start()

    def step_relay(self) -> int:
        """Without threads: polls the outboxes, and returns how much work that was."""
        return 0 if self._relay is None else self._relay.step()

    def _run_maintenance(self) -> int:
        return self.step_relay() + super()._run_maintenance()

    def run_pending(self) -> int:
        done = super().run_pending()
        tries = 0 if self._webhooks is None else self._webhooks.step()
        if tries:
            self.state.writer.step_and_maintain()
        return done + tries

    def finish_webhooks(self, deadline: int | None) -> None:
        """Sends the last deliveries. Leaves half of the time for closing the file."""
        left = self._seconds_left(deadline)
        self._close_webhooks(None if left is None else left / 2)

    def _close_webhooks(self, timeout: float | None) -> bool:
        return self._webhooks is None or self._webhooks.close(timeout)

    def _finish_add_ons(self, deadline: int | None) -> bool:
        ended = self._relay is None or self._relay.close(self._seconds_left(deadline))
        self.finish_webhooks(deadline)
        return ended

    def _stop_add_ons(self, timeout: float | None) -> bool:
        # Another thread may have loaded the relay since `_finish_add_ons`.
        if self._relay is not None:
            self._relay.close(0)
        return self._close_webhooks(timeout)

    def abort_open(self) -> None:
        try:
            super().abort_open()
        finally:
            self._stop_add_ons(0)

    def _warn_of_lost_jobs(self) -> None:
        super()._warn_of_lost_jobs()
        undelivered = len(self.state.reserved.records)
        if undelivered and self.is_in_memory:
            _log.warning(
                "closed with undelivered events of webhooks, which are lost since they were only "
                "in memory: %s",
                f"{undelivered:,}",
            )


# -- inert -----------------------------------------------------------------------------------------
# Inert managers, which open nothing and refuse all calls.
#
# A worker process, or a command that only inspects the application, imports the application's
# modules, and these may create managers. Such a manager is inert, so that the imports add no jobs
# and start no workers. Once a worker process is ready, its handlers can use a manager on
# PostgreSQL, one with `share="join"`, and the default manager with `share=True`. These get a
# `DeferredEngine`.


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
