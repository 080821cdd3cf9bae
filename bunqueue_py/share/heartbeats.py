"""`Heartbeats`: tells the owner which runs the workers of a connected process hold."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress

from bunqueue_py.core.engine.base import EngineThreads
from bunqueue_py.core.engine.maintenance_loop import MaintenanceTask, PassResult
from bunqueue_py.core.engine.runs import FROZEN_AFTER_MS
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.errors import StorageError
from bunqueue_py.share.calls import OwnerCalls
from bunqueue_py.share.peer_runs import PeerRuns
from bunqueue_py.share.protocol import Request

BEATS_PER_PERIOD = 3
"""How many heartbeats are sent in the shortest lease, and in `worker_stale_after`."""
MIN_INTERVAL_MS = 100


class Heartbeats:
    """Sends a heartbeat every few seconds once the process has had a worker, even an idle one. An
    idle worker may be the holder of a job whose claim's reply was lost, and only the heartbeats
    that leave that job out tell the owner so.

    `holders` returns the workers' `Holder` objects. `show_presence` renews the process's lock.
    """

    def __init__(
        self,
        engine: EngineThreads,
        calls: OwnerCalls,
        holders: Callable[[], Iterable[Holder]],
        show_presence: Callable[[], None],
    ) -> None:
        self._engine = engine
        self._calls = calls
        self._holders = holders
        self._show_presence = show_presence
        self._interval_ms: int | None = None
        self._sent_ms = 0
        #: the sum of the intervals between heartbeats in which this process was not frozen
        self._running_ms = 0
        engine.beats.add(MaintenanceTask("heartbeats", self._send_if_due))

    def send_within(self, period_ms: int) -> None:
        """From now on, sends several heartbeats in each period of that length."""
        interval_ms = max(period_ms // BEATS_PER_PERIOD, MIN_INTERVAL_MS)
        if self._interval_ms is None or interval_ms < self._interval_ms:
            self._sent_ms = self._engine.clock.timeline_ms()
            self._interval_ms = interval_ms
            self._engine.beat_at(self._sent_ms + interval_ms)

    def _send_if_due(self) -> PassResult:
        if self._interval_ms is None:
            return PassResult(0, None)
        now = self._engine.clock.timeline_ms()
        late_ms = now - self._sent_ms - self._interval_ms
        if late_ms >= 0:
            # After a freeze, the reply to a claim may still be unread. So that time must not count
            # as time in which the workers have lacked the job.
            if late_ms <= FROZEN_AFTER_MS:
                self._running_ms += now - self._sent_ms
            self._sent_ms = now
            with suppress(StorageError):  # The lock is needed only if the owner exits.
                self._show_presence()
            tokens = [token for holder in self._holders() for token in holder.held_tokens()]
            self._calls.best_effort(Request(PeerRuns.heartbeat, tokens, self._running_ms))
        return PassResult(0, self._sent_ms + self._interval_ms)
