"""Counts and times the runs of a manager's workers, by task."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable
from typing import NamedTuple

from bunqueue_py.core.model.figures import Distribution
from bunqueue_py.core.util.locks import LEAF, make_lock

OUTCOMES = ("completed", "failed", "timeout", "lost", "postponed", "cancelled")
BOUNDS_S = (0.005, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 120, 300, 900, 3600, 10800, 43200)
_FIRST_BOUND_NS = round(BOUNDS_S[0] * 1e9)
MAX_TASKS = 500
"""Maximum number of tasks with labels of their own. Without a limit, an application that gives each
job a different name would create labels without end."""
OTHERS = "(other)"
"""The label of all queues and tasks beyond their limits. It is not a valid queue name."""


class TaskTotals(NamedTuple):
    queue: str
    name: str
    outcomes: dict[str, int]
    durations: Distribution


class _Counts:
    def __init__(self) -> None:
        self.pending: dict[str, list[int]] = {outcome: [] for outcome in OUTCOMES}
        self._outcomes = dict.fromkeys(OUTCOMES, 0)
        self._buckets = [0] * (len(BOUNDS_S) + 1)
        self._total_ns = 0

    def count_pending(self) -> None:
        for outcome, pending in self.pending.items():
            if pending:
                times_ns = pending.copy()
                del pending[: len(times_ns)]  # Another thread may have appended more meanwhile.
                self._count(outcome, times_ns)

    def _count(self, outcome: str, times_ns: list[int]) -> None:
        self._outcomes[outcome] += len(times_ns)
        self._total_ns += sum(times_ns)
        slower = [time_ns for time_ns in times_ns if time_ns > _FIRST_BOUND_NS]
        self._buckets[0] += len(times_ns) - len(slower)
        for time_ns in slower:
            self._buckets[bisect_left(BOUNDS_S, time_ns / 1e9)] += 1

    def totals(self, queue: str, name: str) -> TaskTotals:
        self.count_pending()
        durations = Distribution(BOUNDS_S, tuple(self._buckets), self._total_ns / 1e9)
        return TaskTotals(queue, name, dict(self._outcomes), durations)


class TaskRuns:
    """The outcomes and durations of runs, by queue and task.

    A worker only appends each run's duration to a list, without a lock. The durations are counted
    in bulk, because a lock and a search for each run would slow short jobs down."""

    def __init__(self) -> None:
        self._lock = make_lock("task runs", LEAF)
        self._counts: dict[tuple[str, str], _Counts] = {}

    def declare(self, queue: str, names: Iterable[str]) -> None:
        """Begins the counters of these tasks at 0. Otherwise Prometheus would see no increase at a
        task's first failure."""
        for name in names:
            self.pending(queue, name, "completed")

    def pending(self, queue: str, name: str, outcome: str) -> list[int]:
        """Returns the list to which a worker appends the duration, in nanoseconds, of each run of
        this task with this outcome. The caller may keep the list."""
        key = (queue, name)
        with self._lock:
            if key not in self._counts and len(self._counts) >= MAX_TASKS:
                key = (OTHERS, OTHERS)
            if key not in self._counts:
                self._counts[key] = _Counts()
            return self._counts[key].pending[outcome]

    def count_pending(self) -> None:
        """Moves the pending durations into the counters, so that their lists stay short even if
        nobody reads the metrics."""
        for counts in self._counts.copy().values():
            with self._lock:
                counts.count_pending()

    def read(self) -> list[TaskTotals]:
        with self._lock:
            return list(counts.totals(*key) for key, counts in self._counts.items())
