"""Passes the runs of a worker to the metrics of its manager."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.job import Job
from bunqueue_py.observe.task_runs import TaskRuns
from bunqueue_py.workers.runs import RunEnd, RunObserver


class RunMetrics(RunObserver):
    def __init__(self, queue: str, runs: TaskRuns) -> None:
        self._queue = queue
        self._runs = runs

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        outcome = end.outcome
        if outcome in ("stalled", "lock_lost"):
            outcome = "lost"
        if outcome != "abandoned":  # That run may have been counted at its timeout.
            self._runs.add(self._queue, jobs, outcome)
