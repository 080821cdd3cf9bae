"""Chooses the observers of a worker's runs, such as its metrics or an error tracker."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any

from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import NAME
from bunqueue_py.core.model.task_runs import TaskRuns
from bunqueue_py.core.workers.run_logs import RunLog, StackLog, WorkerFailureLog
from bunqueue_py.core.workers.run_reporter import COMPLETED, RunEnd, RunObserver


class AttachedObservers(RunObserver):
    """Passes runs on to observers that may be attached after a worker was created. These observers
    belong to no worker, so they get no calls of `beat` and `closed`."""

    def __init__(self) -> None:
        self._observers: dict[str, RunObserver] = {}

    def attach(self, name: str, observer: RunObserver) -> None:
        """Adds the observer, or replaces the observer with that name. What an observer in a worker
        process reports about a failure goes to the observer with the same name in the parent."""
        # Replace the dictionary instead of changing it, since other threads may be iterating over
        # it.
        self._observers = {**self._observers, name: observer}

    def started(self, job: Job) -> None:
        if self._observers:
            for observer in self._observers.values():
                observer.started(job)

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        for observer in self._observers.values():
            observer.ended(jobs, end)

    def pack_failure(self, job: Job, error: BaseException) -> dict[str, Any]:
        return {name: each.pack_failure(job, error) for name, each in self._observers.items()}

    def unpack_failure(self, job: Job, error: BaseException, packed: Any) -> None:
        for name, observer in self._observers.items():
            if packed.get(name) is not None:
                observer.unpack_failure(job, error, packed[name])


ATTACHED = AttachedObservers()


MAX_PENDING = 2_048


class RunMetrics(RunObserver):
    def __init__(self, queue: str, runs: TaskRuns) -> None:
        self._queue = queue
        self._runs = runs
        #: by job name, the list in which `TaskRuns` collects the durations of completed runs
        self._completed: dict[str, list[int]] = {}
        # This counts the durations that are not in the metrics yet. It starts at the limit, so that
        # the first run also flushes the durations that earlier workers have left. Otherwise the
        # lists would grow forever if each worker ran only a few jobs.
        self._pending = MAX_PENDING

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        if end.outcome == "abandoned":
            # Do not count a run that a shutdown has given up. If it timed out earlier, it would be
            # counted twice.
            return
        lists = self._completed if end is COMPLETED else {}
        for job in jobs:
            name = job._row[NAME]
            if name not in lists:
                outcome = "lost" if end.outcome in ("stalled", "lock_lost") else end.outcome
                lists[name] = self._runs.pending(self._queue, name, outcome)
            lists[name].append(job._run.handler_ns)
        self._pending += len(jobs)
        if self._pending >= MAX_PENDING:
            self._pending = 0
            self._completed = {}
            self._runs.count_pending()


def observers_of(
    queue: str, engine: Callable[[], Engine], task_runs: TaskRuns
) -> list[RunObserver]:
    """Returns the observers for a new worker. `engine` is a function because the worker's engine
    changes when this process becomes the owner of a shared file."""
    return [
        ATTACHED,
        RunMetrics(queue, task_runs),
        WorkerFailureLog(engine),
        RunLog(queue, engine),
        StackLog(engine().clock),
    ]
