"""The banner: the first lines of the commands that run workers, which tell the operator what
runs."""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Sequence

from bunqueue_py._arguments import to_ms
from bunqueue_py.cli.location import describe_storage
from bunqueue_py.cli.schedules import describe_timing
from bunqueue_py.core.api.queue import queue_without_creating
from bunqueue_py.core.model.worker_options import Errors, name_of_function
from bunqueue_py.core.workers.control import WorkerControl
from bunqueue_py.core.workers.extensions import Extensions
from bunqueue_py.core.workers.options import WorkerOptions
from bunqueue_py.core.workers.worker import Worker
from bunqueue_py.errors import StorageError
from bunqueue_py.managers.storages import checked_storage
from bunqueue_py.processes import stderr_handler
from bunqueue_py.tasks.registry import PERIODIC_PREFIX

_MAX_NAMES = 100
_DEFAULT_MS = 30_000
"""The default of both `close_timeout` and `lock_duration`."""


class Banner:
    """Prints the storage, queues and schedules with which the workers start. The lines look like
    log lines, but appear whatever the log's level and destination are."""

    def __init__(self, workers: Sequence[Worker], say: Callable[[str], None]) -> None:
        self._workers = workers
        self._manager = WorkerControl(workers[0]).manager
        self._say = say

    def begin(self) -> None:
        """Prints the storage now, and the queues once all workers have started."""
        storage = checked_storage(self._manager._source)  # noqa: SLF001
        self._print(f"the jobs are {describe_storage(storage)}")
        if storage is None:
            self._print(
                "jobs in memory are lost at exit, and no other process can add any: name a file, "
                'as in Tasks("jobs.db")',
                level=logging.WARNING,
            )
        for worker in self._workers:
            WorkerControl(worker).extend(Extensions(is_announced=True))
        self._workers[-1].on("ready", self._print_queues)

    def _print_queues(self) -> None:
        schedules = self._schedules_by_queue()
        for worker in map(WorkerControl, self._workers):
            queue = f"queue {worker.queue!r}"
            concurrency = f"concurrency {worker.options.concurrency} {_where(worker)}"
            names = worker.extensions.announced_names or worker.handler_names
            self._print(f"{queue}, {concurrency}: {_listed(names)}")
            if options := _changed_options(worker.options):
                self._print(f"{queue}, options: {', '.join(options)}")
            self._print_limits(worker.queue)
            if worker.queue in schedules:
                self._print(f"{queue}, schedules: {_listed(schedules[worker.queue])}")
        self._say(runs_until_line())

    def _print_limits(self, queue: str) -> None:
        """Prints the stored limits, which include those that another process has set."""
        try:
            status = queue_without_creating(queue, self._manager).limits.status()
        except StorageError as error:
            self._print(f"the limits of {queue!r} cannot be read: {error}", level=logging.WARNING)
            return
        limits = []
        if status.concurrency is not None:
            limits.append(f"concurrency={status.concurrency}")
        if (rate := status.rate_limit) is not None:
            limits.append(f"rate_limit={rate.max} per {to_ms(rate.per, 'per') / 1000:g} s")
        if limits:
            self._print(f"queue {queue!r}, limits: {', '.join(limits)}")

    def _schedules_by_queue(self) -> dict[str, list[str]]:
        """Describes the schedules that the code declares, by queue. Other schedules are left out,
        because an application may have one for each of its users."""
        found: dict[str, list[str]] = {}
        upkeeps = [WorkerControl(worker).extensions.upkeep for worker in self._workers]
        schedulers = []
        try:
            for prefix in {upkeep.prefix for upkeep in upkeeps if upkeep is not None}:
                schedulers += self._manager.backend.schedules_with_prefix(prefix)
        except StorageError as error:
            self._print(f"the schedules cannot be listed: {error}", level=logging.WARNING)
            return found
        for scheduler in schedulers:
            paused = ", paused" if scheduler.paused else ""
            name = scheduler.job.name
            if scheduler.id.startswith(PERIODIC_PREFIX):  # A task may have several schedules.
                name = scheduler.id.removeprefix(PERIODIC_PREFIX)
            text = f"{name} {describe_timing(scheduler)}{paused}"
            found.setdefault(scheduler.queue, []).append(text)
        return found

    def _print(self, text: str, level: int = logging.INFO) -> None:
        self._say(log_line(text, level))


def log_line(text: str, level: int = logging.INFO) -> str:
    record = logging.LogRecord("bunqueue_py", level, "", 0, text, (), None)
    return stderr_handler.Formatter().format(record)


def runs_until_line() -> str:
    # Scripts wait for these words.
    return log_line(f"process {os.getpid()} runs until SIGTERM or Ctrl-C")


def _changed_options(options: WorkerOptions) -> list[str]:
    """The options that differ from their defaults, wherever they were set."""
    rate = options.rate
    values = {
        "close_timeout": _unless_default(options.close_timeout_ms, _DEFAULT_MS),
        "group_concurrency": options.group_concurrency,
        "heartbeat_interval": _unless_default(options.beat_ms, options.lease_ms // 3),
        "lock_duration": _unless_default(options.lease_ms, _DEFAULT_MS),
        "max_hung": options.max_hung,
        "no_retry_on": _names(options.retry_rules.no_retry_on),
        "pool": options.pool and f"{options.pool.concurrency} slots",
        "prefetch": options.prefetch,
        "rate_limit": rate and f"{rate[0]} per {rate[1] / 1000:g} s",
        "recycle": options.recycle,
        "retry_on": _names(options.retry_rules.retry_on),
        "weight": None if options.weight == 1 else options.weight,
    }
    return [f"{name}={value}" for name, value in values.items() if value is not None]


def _unless_default(ms: int | None, default_ms: int) -> str | None:
    if ms == default_ms:
        return None
    return "None" if ms is None else f"{ms / 1000:g} s"


def _names(errors: Errors | None) -> str | None:
    if errors is None:
        return None
    names = [*(cls.__name__ for cls in errors.classes), *map(name_of_function, errors.functions)]
    return f"({', '.join(names)})"


def _where(worker: WorkerControl) -> str:
    if worker.options.executor == "process":
        return "in processes"
    return "on the event loop" if worker.has_coroutines else "on threads"


def _listed(names: Sequence[str]) -> str:
    text = ", ".join(sorted(names)[:_MAX_NAMES])
    if len(names) > _MAX_NAMES:
        text += f" and {len(names) - _MAX_NAMES:,} more"
    return text
