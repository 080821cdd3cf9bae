"""The part of `wait_until_empty` that waits for the jobs of due schedulers. Without it, a short
program could find its queue empty and exit before the scheduler thread has added those jobs."""

from __future__ import annotations

import threading
from typing import TYPE_CHECKING

from bunqueue_py.core.api.polling import next_pause_ms
from bunqueue_py.core.model.patience import fail_fast
from bunqueue_py.errors import StorageError

if TYPE_CHECKING:
    from bunqueue_py.core.engine.interface import Engine


LONGEST_WAIT_MS = 5_000


class DueSchedulers:
    """Waits until the queue's schedulers that are due now have added their jobs. Gives up after
    `LONGEST_WAIT_MS` or the caller's `timeout_ms`, whichever is shorter."""

    def __init__(self, engine: Engine, queue: str, timeout_ms: int | None) -> None:
        self._engine = engine
        self._queue = queue
        self._timeout_ms = timeout_ms
        self._limit_ms = LONGEST_WAIT_MS if timeout_ms is None else min(LONGEST_WAIT_MS, timeout_ms)
        self._began_ms = engine.clock.timeline_ms()
        self.is_over = timeout_ms == 0 or not engine.runs_threads

    def _waited_ms(self) -> int:
        return self._engine.clock.timeline_ms() - self._began_ms

    def _is_late(self) -> bool:
        return self._waited_ms() >= self._limit_ms

    def poll(self) -> None:
        """Ends the wait if all the schedulers have added their jobs, or if no time is left."""
        if not self.is_over and (self._is_late() or not self._ask_engine()):
            self.is_over = True

    def _ask_engine(self) -> bool:
        try:
            with fail_fast(self._is_late):
                return self._engine.has_due_scheduler(self._queue, self._waited_ms())
        except StorageError:
            return False  # The storage is unavailable, so stop waiting for the schedulers.

    def wait(self) -> int | None:
        """Blocks until the due schedulers have added their jobs, or the time limit has passed.
        Returns the milliseconds left of the caller's timeout, or `None` if there is no timeout."""
        held = threading.Lock()  # Nobody releases it, so each wait lasts for its whole pause.
        held.acquire()
        self.poll()
        while not self.is_over:
            self._engine.clock.wait(held, next_pause_ms(self._waited_ms(), self._limit_ms))
            self.poll()
        if self._timeout_ms is None or self._timeout_ms == 0:
            return self._timeout_ms
        # Return at least 1 ms, since the caller uses the result as the timeout of its next wait.
        # With a timeout of 0, that wait would block during an outage of the storage.
        return max(1, self._timeout_ms - self._waited_ms())
