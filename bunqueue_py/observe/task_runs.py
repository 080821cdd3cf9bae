"""Counts and times the runs of a manager's workers, by task."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import NamedTuple

from bunqueue_py._util.sync import LEAF, make_lock
from bunqueue_py.job import Job
from bunqueue_py.model.figures import Distribution
from bunqueue_py.model.rows import NAME

OUTCOMES = ("completed", "failed", "timeout", "lost", "postponed", "cancelled")
BOUNDS_S = (0.005, 0.025, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 120, 300, 900, 3600, 10800, 43200)
_BOUNDS_NS = [round(seconds * 1e9) for seconds in BOUNDS_S]
MAX_TASKS = 500
"""Maximum number of tasks with labels of their own. Each job may have another name."""
OTHERS = "(other)"
"""The label of all queues and tasks beyond their limits. It is not a valid queue name."""


class TaskTotals(NamedTuple):
    queue: str
    name: str
    outcomes: dict[str, int]
    durations: Distribution


@dataclass(slots=True)
class _Counts:
    outcomes: dict[str, int] = field(default_factory=lambda: dict.fromkeys(OUTCOMES, 0))
    buckets: list[int] = field(default_factory=lambda: [0] * (len(BOUNDS_S) + 1))
    total_ns: int = 0

    def add(self, outcome: str, times_ns: list[int]) -> None:
        total_ns = sum(times_ns)
        self.outcomes[outcome] += len(times_ns)
        self.total_ns += total_ns
        if total_ns <= _BOUNDS_NS[0]:  # A search for each bucket would slow such short jobs down.
            self.buckets[0] += len(times_ns)
            return
        for time_ns in times_ns:
            self.buckets[bisect_left(_BOUNDS_NS, time_ns)] += 1

    def totals(self, queue: str, name: str) -> TaskTotals:
        durations = Distribution(BOUNDS_S, tuple(self.buckets), self.total_ns / 1e9)
        return TaskTotals(queue, name, dict(self.outcomes), durations)


class TaskRuns:
    """Any thread may call this."""

    def __init__(self) -> None:
        self._lock = make_lock("task runs", LEAF)
        self._counts: dict[tuple[str, str], _Counts] = {}

    def declare(self, queue: str, names: Iterable[str]) -> None:
        """Begins the counters of these tasks at 0. Otherwise Prometheus would see no increase at a
        task's first failure."""
        for name in names:
            with self._lock:
                self._counts_of(queue, name)

    def add(self, queue: str, jobs: Sequence[Job], outcome: str) -> None:
        by_name: dict[str, list[int]] = {}
        name = None
        for job in jobs:
            if job._row[NAME] != name:
                name = job._row[NAME]
                times_ns = by_name.setdefault(name, [])
            times_ns.append(job._ran_ns)
        for name, times_ns in by_name.items():
            with self._lock:
                self._counts_of(queue, name).add(outcome, times_ns)

    def _counts_of(self, queue: str, name: str) -> _Counts:
        key = (queue, name)
        if key not in self._counts and len(self._counts) >= MAX_TASKS:
            key = (OTHERS, OTHERS)
        return self._counts.get(key) or self._counts.setdefault(key, _Counts())

    def read(self) -> list[TaskTotals]:
        with self._lock:
            return list(counts.totals(*key) for key, counts in self._counts.items())
