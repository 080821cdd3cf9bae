"""Puts held adds into their queues once the application's transaction has committed."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from contextlib import ExitStack
from functools import partial
from typing import TYPE_CHECKING, TypeVar, cast

from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import BulkAddError, ManagerClosedError
from bunqueue_py.transactions.held_adds import HeldAdd

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager
    from bunqueue_py.managers.queue_manager import QueueManager

_log = get_logger("bunqueue_py.jobs")

_MAX_LOGGED = 100
"""How many lost jobs of one call the log names."""

_T = TypeVar("_T")


class OpenManagers:
    """Opens a manager's storage once more if the application has closed that manager before the
    commit, as at the end of `with QueueManager(path):`."""

    def __init__(self) -> None:
        self._reopened: dict[object, QueueManager] = {}

    def call(self, manager: Manager, fn: Callable[[Manager], _T]) -> _T:
        """Calls `fn` with the manager, or with its replacement if it is closed."""
        try:
            return fn(manager)
        except ManagerClosedError:
            closed = cast("QueueManager", manager)
            # Only one manager can have a file open, so all closed managers of a file share one.
            key = closed if closed.backend.uses_network else closed._storage_location or closed
            if key not in self._reopened:
                if (reopened := closed._reopen()) is None:
                    raise
                self._reopened[key] = reopened
        return fn(self._reopened[key])

    def close(self) -> None:
        with ExitStack() as stack:
            for manager in self._reopened.values():
                stack.callback(manager.close)


def release(adds: Sequence[HeldAdd]) -> Exception | None:
    """Adds the jobs that the committed transaction has not written itself, and gives all jobs to
    their callers. An error stops nothing, and the first is returned.

    All jobs are written before any callback runs. Callbacks run the application's code, which may
    take long, or may wait for a later job of the transaction.
    """
    errors: list[Exception] = []
    callbacks: list[Callable[[], object]] = []
    managers = OpenManagers()
    for add in adds:
        try:
            if add.unwritten():
                managers.call(add.manager, partial(_write, add))
        except Exception as error:
            _log_lost_jobs(add, error)
            errors.append(error)
        add.announce()
        if add.added and not add.unwritten():
            callbacks += add.callbacks
        callbacks.append(partial(add.manager._added_at_commit, list(add.added.values())))
    return next(iter([*errors, *_errors_of([managers.close, *callbacks])]), None)


def _write(add: HeldAdd, manager: Manager) -> None:
    engine = manager.backend
    try:
        add.write(engine, engine)
    except BulkAddError:
        # The caller has committed and cannot add the rest anymore, so try each of those jobs.
        if errors := _errors_of(partial(write, engine) for write in add.one_by_one()):
            raise errors[0] from None


def _log_lost_jobs(add: HeldAdd, error: Exception) -> None:
    lost = add.unwritten()
    _log.error(
        "the transaction has committed, but adding %d of its jobs has failed: %s",
        len(lost),
        ", ".join(f"{job._id} {job.name!r} of {job.queue!r}" for job in lost[:_MAX_LOGGED]),
        exc_info=error,
    )


def _errors_of(calls: Iterable[Callable[[], object]]) -> list[Exception]:
    """Makes all calls, and returns what they have raised."""
    errors = []
    for call in calls:
        try:
            call()
        except Exception as error:
            errors.append(error)
    return errors
