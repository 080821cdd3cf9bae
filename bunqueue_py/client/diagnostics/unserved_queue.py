"""The part of `wait_until_empty` that warns if nothing takes the queue's jobs."""

from __future__ import annotations

from contextlib import suppress

from bunqueue_py.client.diagnostics.missing_worker import WARN_AFTER_MS, MissingWorker
from bunqueue_py.errors import BunqueueError
from bunqueue_py.model.search import ALL_JOBS
from bunqueue_py.model.selection import Load, Order, Scope, Window
from bunqueue_py.types import JobState

FIRST_LOOK_MS = 1_000
"""How long `wait_until_empty` waits before it first checks whether anything takes the queue's jobs.
A queue that empties sooner is never checked, which saves calls of the engine."""
_READY = (JobState.WAITING, JobState.PRIORITIZED)


class UnservedQueue:
    """Warns if `wait_until_empty` has no timeout and nothing takes the queue's jobs.

    Reads the queue twice, and warns if no job has started or ended in between. An empty list of
    workers proves nothing, since a program can also take jobs by calling `pull`.
    """

    def __init__(self, missing: MissingWorker, queue: str, timeout_ms: int | None) -> None:
        self._missing = missing
        self._queue = queue
        self._now = missing.engine().clock.timeline_ms
        self._due_ms = self._now() + FIRST_LOOK_MS
        self._first_look: object = None
        self.is_over = timeout_ms is not None or not missing.engine().runs_threads

    def due_in_ms(self) -> int:
        return max(1, self._due_ms - self._now())

    def poll(self) -> None:
        if not self.is_over and self._now() >= self._due_ms:
            self._due_ms = self._now() + WARN_AFTER_MS - FIRST_LOOK_MS
            self.is_over = True
            with suppress(BunqueueError):  # The storage is unavailable, or the job is gone.
                self._look()

    def _look(self) -> None:
        engine = self._missing.engine()
        queue = self._queue
        if any(queue in w.queues for w in engine.worker_infos()) or engine.counts(queue).active:
            return
        window = Window(Order.OLDEST, Load.NO_DATA, limit=1)
        oldest = list(engine.select(Scope(queue, _READY), ALL_JOBS, window).jobs)
        ended = [engine.minute_counts(queue, which)[-1:] for which in (0, 1)]
        look = (oldest[0].id, oldest[0].attempts_made, ended) if oldest else None
        # Keep this snapshot of the queue, so that the next call can see whether jobs have moved. If
        # no job is ready, `look` is `None`, and the next call takes the first snapshot.
        if self._first_look is None:
            self._first_look = look
            self.is_over = False
        elif look == self._first_look:
            self._missing.warn_of_queue(queue, engine.why_waiting(oldest[0].id) or "")
