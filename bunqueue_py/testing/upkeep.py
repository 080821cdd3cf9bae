"""Runs the upkeep of workers on the virtual clock, in place of its thread."""

from __future__ import annotations

from collections.abc import Iterable

from bunqueue_py.engines.runtime.alarms import NEVER
from bunqueue_py.workers.worker import Worker

ACTIVE_MS = 60_000
"""How long the upkeep runs after a change. The schedules settle within half of that time."""


class SteppedUpkeep:
    """Runs the workers' periodic check of their declared schedules, but only for a while after a
    worker has started or ended. Otherwise a simulated year would stop six million times to find
    that nothing has changed."""

    def __init__(self) -> None:
        self.due_ms = NEVER
        self._interval_ms = 0
        self._until_ms = 0

    def workers_changed(self, workers: Iterable[Worker], now: int) -> None:
        for worker in workers:
            if worker._extensions.upkeep is not None:
                self._interval_ms = worker._extensions.upkeep.interval_ms
                self.due_ms = min(self.due_ms, now + self._interval_ms)
                self._until_ms = now + ACTIVE_MS

    def run(self, workers: Iterable[Worker], now: int) -> None:
        self.due_ms = now + self._interval_ms if now < self._until_ms else NEVER
        for upkeep in dict.fromkeys(worker._extensions.upkeep for worker in workers):
            if upkeep is not None:
                upkeep.update()
