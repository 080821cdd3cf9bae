"""The circuit breaker of maintenance tasks: their failures, and when they run again."""

from __future__ import annotations

from collections.abc import Callable
from copy import copy
from dataclasses import dataclass
from typing import NamedTuple

from bunqueue_py.core.util.locks import LEAF, holds_engine_locks, make_lock


@dataclass(slots=True)
class TaskStats:
    """The statistics of one maintenance task. Times are ms on the engine's monotonic clock.

    - `failures`: how many runs of the task have failed in all.
    - `in_a_row`: how many have failed since the last success.
    - `open_since_ms`: when the task's circuit breaker opened, or `None` while it is closed.
    """

    name: str
    runs: int = 0
    failures: int = 0
    in_a_row: int = 0
    last_run_ms: int | None = None
    duration_ms: float = 0.0
    late_ms: int = 0
    error: str | None = None
    open_since_ms: int | None = None

    def ran(self, at_ms: int, duration_ms: float, late_ms: int) -> None:
        """Records one run of the maintenance task."""
        self.runs += 1
        self.last_run_ms = at_ms
        self.duration_ms = duration_ms
        self.late_ms = late_ms


@holds_engine_locks
class MaintenanceRegistry:
    """The statistics of all maintenance tasks, in the order in which the tasks were added."""

    def __init__(self, circuit_failures: int) -> None:
        self._circuit_failures = circuit_failures
        self._lock = make_lock("maintenance tasks", LEAF)
        self._tasks: dict[str, TaskStats] = {}

    def add(self, name: str) -> TaskStats:
        """Creates and returns the statistics of a maintenance task. For speed, the task's thread
        updates them through `TaskStats.ran` without taking `_lock`: a worker's heartbeat task may
        run hundreds of times a second."""
        with self._lock:
            stats = self._tasks[name] = TaskStats(name)
        return stats

    def remove(self, name: str) -> None:
        """Deletes the task's statistics."""
        with self._lock:
            self._tasks.pop(name, None)

    def recovered(self, stats: TaskStats) -> bool:
        """Records that a maintenance task has succeeded after failures, and closes its circuit
        breaker. Returns whether the breaker was open."""
        with self._lock:
            was_open = stats.open_since_ms is not None
            stats.in_a_row = 0
            stats.open_since_ms = None
            return was_open

    def failed(self, stats: TaskStats, at_ms: int, error: str) -> bool:
        """Records that a maintenance task has raised an exception. Returns whether this failure has
        opened the task's circuit breaker."""
        with self._lock:
            stats.failures += 1
            stats.in_a_row += 1
            stats.error = error
            opens = stats.open_since_ms is None and stats.in_a_row >= self._circuit_failures
            if opens:
                stats.open_since_ms = at_ms
            return opens

    def all(self) -> tuple[TaskStats, ...]:
        """Copies of the statistics of all tasks."""
        with self._lock:
            return tuple(map(copy, self._tasks.values()))


class RetryPolicy(NamedTuple):
    """When a failed maintenance task runs again.

    - `first`: the delay in ms after the first failure. It doubles with each further failure.
    - `slow`: the longest delay in ms, which also applies while the task's circuit is open.
    - `on_change`: called with the task's name when its circuit opens (with the last error) or
      closes (with `None`). No lock is held during the call.
    """

    first: int = 1_000
    slow: int = 60_000
    on_change: Callable[[str, str | None], None] = lambda name, error: None
