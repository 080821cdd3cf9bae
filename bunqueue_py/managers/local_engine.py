"""`LocalEngine`: the memory engine that `QueueManager` opens, joined with its add-ons."""

from __future__ import annotations

from typing import TYPE_CHECKING

from bunqueue_py.core.engine.interface import Transaction
from bunqueue_py.core.memory.engine import MemoryEngine
from bunqueue_py.core.session import file_of, unsupported
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.logs import get_logger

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
