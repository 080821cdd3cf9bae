"""The first lines of the commands that run workers. They tell the operator what runs."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Sequence
from typing import cast

from bunqueue_py._util import logs
from bunqueue_py.cli.location import describe_storage
from bunqueue_py.cli.schedules import describe_timing
from bunqueue_py.client.manager import QueueManager
from bunqueue_py.errors import StorageError
from bunqueue_py.storage.choice import checked_storage
from bunqueue_py.workers.extensions import Extensions
from bunqueue_py.workers.worker import Worker

_MAX_NAMES = 100


class Announcement:
    """Prints lines like those of the log, whatever its level and wherever it goes."""

    def __init__(self, workers: Sequence[Worker], say: Callable[[str], None]) -> None:
        self._workers = workers
        self._manager = cast(QueueManager, workers[0]._manager)
        self._say = say

    def begin(self) -> None:
        """Prints the storage now, and the queues once all workers have started."""
        storage = checked_storage(self._manager._source)
        self._print(f"the jobs are {describe_storage(storage)}")
        if storage is None:
            self._print(
                "jobs in memory are lost at exit, and no other process can add any: name a file, "
                'as in Tasks("jobs.db")',
                level=logging.WARNING,
            )
        for worker in self._workers:
            worker._extend(Extensions(is_announced=True))
        self._workers[-1].on("ready", self._print_queues)

    def _print_queues(self) -> None:
        schedules = self._schedules_by_queue()
        for worker in self._workers:
            queue = f"queue {worker._queue!r}"
            concurrency = f"concurrency {worker._options.concurrency} {_where(worker)}"
            names = worker._extensions.announced_names or worker._handler_names
            self._print(f"{queue}, {concurrency}: {_listed(names)}")
            if worker._queue in schedules:
                self._print(f"{queue}, schedules: {_listed(schedules[worker._queue])}")
        self._say(runs_until_line())

    def _schedules_by_queue(self) -> dict[str, list[str]]:
        found: dict[str, list[str]] = {}
        try:
            schedulers = self._manager.scheduler_list(with_data=False)
        except StorageError as error:
            self._print(f"the schedules cannot be listed: {error}", level=logging.WARNING)
            return found
        for scheduler in schedulers:
            paused = ", paused" if scheduler.paused else ""
            text = f"{scheduler.job.name} {describe_timing(scheduler)}{paused}"
            found.setdefault(scheduler.queue, []).append(text)
        return found

    def _print(self, text: str, level: int = logging.INFO) -> None:
        self._say(log_line(text, level))


def log_line(text: str, level: int = logging.INFO) -> str:
    record = logging.LogRecord("bunqueue_py", level, "", 0, text, (), None)
    return logs.Formatter().format(record)


def runs_until_line() -> str:
    # Scripts wait for these words.
    return log_line(f"process {os.getpid()} runs until SIGTERM or Ctrl-C")


def _where(worker: Worker) -> str:
    if worker._options.executor == "process":
        return "in processes"
    return "on the event loop" if worker._has_coroutines else "on threads"


def _listed(names: Sequence[str]) -> str:
    text = ", ".join(sorted(names)[:_MAX_NAMES])
    if len(names) > _MAX_NAMES:
        text += f" and {len(names) - _MAX_NAMES:,} more"
    return text
