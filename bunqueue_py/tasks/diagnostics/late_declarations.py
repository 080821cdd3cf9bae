"""Warns of declarations that come too late for the workers that are already running."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary

from bunqueue_py._util.setting_warnings import warn_once
from bunqueue_py.tasks import lazy_types


class _Start(NamedTuple):
    """The queues and schedules with which a worker was started. It has only the id of the `Tasks`,
    since a reference could keep the worker alive."""

    tasks_id: int
    place: tuple[object, ...] | None
    #: the arguments of `Tasks.workers`; empty for all queues
    queues: tuple[str, ...]
    #: by the schedule's queue and name
    timings: dict[tuple[str, str], dict[str, Any]]


_starts: WeakKeyDictionary[lazy_types.Worker, _Start] = WeakKeyDictionary()


def record_start(
    tasks: lazy_types.Tasks,
    manager: lazy_types.QueueManager,
    workers: list[lazy_types.Worker],
    queues: tuple[str, ...],
) -> None:
    timings = {key: schedule.timing for key, schedule in tasks._schedules.items()}
    start = _Start(id(tasks), _place_of(tasks, manager), queues, timings)
    for worker in workers:
        _starts.setdefault(worker, start)


def warn_of_earlier_workers(tasks: lazy_types.Tasks, manager: lazy_types.QueueManager) -> None:
    places = [each.place for each in _running() if each.place and each.tasks_id != id(tasks)]
    if places and _place_of(tasks, manager) in places:
        warn_once(
            f"{tasks._import_path()} was created again, but the workers of the earlier Tasks "
            "object still take jobs, and run the earlier code. Restart the program, or call "
            "close() on the earlier result of workers()"
        )


def warn_of_late_schedule(tasks: lazy_types.Tasks, queue: str, name: str) -> None:
    own = [each for each in _running() if each.tasks_id == id(tasks)]
    stored = [each.timings.get((queue, name)) for each in own if queue in (each.queues or [queue])]
    if stored and tasks._schedules[queue, name].timing not in stored:
        warn_once(
            f"the schedule {name!r} of queue {queue!r} was declared after the workers started, so "
            "the declaration has no effect. Declare it earlier, or create the workers again"
        )


def _running() -> Iterator[_Start]:
    for reference in _starts.keyrefs():  # This is a copy, so other threads may start workers.
        if (worker := reference()) is not None and worker.is_running:
            yield _starts[worker]


def _place_of(
    tasks: lazy_types.Tasks, manager: lazy_types.QueueManager
) -> tuple[object, ...] | None:
    """The module, variable and storage of a global `Tasks`; `None` for a factory or a test."""
    from bunqueue_py.storage.choice import checked_storage, storage_key

    is_in_test = tasks._overrides or manager.backend.is_harness
    if is_in_test or tasks._is_from_factory or (path := tasks._import_path()) is None:
        return None
    storage = checked_storage(manager._source)
    # A script and its second import have the same path, so only `__name__` tells them apart.
    return tasks._globals.get("__name__"), path, storage_key(storage) if storage else id(manager)
