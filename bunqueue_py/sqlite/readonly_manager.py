"""`ReadonlyManager`: reads the file of a manager that runs in another process, or has ended."""

from __future__ import annotations

import os
from collections.abc import Callable
from typing import Any, NoReturn

from typing_extensions import Self

from bunqueue_py._arguments import shown
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.clock import Clock, SystemClock
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.model.checks import check_clock
from bunqueue_py.core.serializers import JsonSerializer, Serializer
from bunqueue_py.errors import SerializationError, StorageError
from bunqueue_py.managers.file_paths import absolute
from bunqueue_py.sqlite.database import read_meta
from bunqueue_py.sqlite.reader import Reader
from bunqueue_py.sqlite.readonly_engine import ReadonlyEngine
from bunqueue_py.types import Duration, PathInput


def open_readonly(
    path: PathInput, serializer: Serializer | None = None, *, clock: Clock | None = None
) -> ReadonlyManager:
    """Opens a file for reading only; see `QueueManager.open_readonly`. If the file was written with
    a serializer other than `JsonSerializer` and none is given, everything but data and results can
    be read."""
    if serializer is not None:
        ManagerConfig(serializer=serializer)  # checks the serializer
    check_clock(clock)
    reader = Reader(os.path.realpath(absolute(path, "path")))
    stored_name = reader.read(lambda connection: read_meta(connection, "serializer"))
    if serializer is None:
        serializer = JsonSerializer()
        if stored_name not in (None, serializer.name):
            return ReadonlyManager(reader, _unknown_serializer(stored_name), clock)
    elif stored_name not in (None, serializer.name):
        raise StorageError(
            f"{shown(reader.path)} was written with the serializer {stored_name!r}, and "
            f"{serializer.name!r} cannot read what it wrote: pass the original serializer"
        )
    return ReadonlyManager(reader, serializer.loads, clock, _serializer=serializer)


def _unknown_serializer(stored_name: object) -> Callable[[bytes], Any]:
    def loads(data: bytes) -> NoReturn:
        raise SerializationError(
            f"the file was written with the serializer {stored_name!r}: give it to "
            "open_readonly(serializer=...) to see data and results"
        )

    return loads


class ReadonlyManager(Manager):
    """Reads the file of a manager without changing it; returned by `QueueManager.open_readonly`.

    Each call reads the file as it is at the time of the call. The manager's latest changes, up to
    `max_lag` old, may not be in the file yet. After a crash, the view also reads the journal.
    `Queue("emails", view)` reads one queue, including its `dlq`, `metrics()` and `schedulers`, and
    does not create it.

    Calls that would change something, wait or run jobs raise `StorageError`, including such calls
    on the returned jobs. So do calls about limits, groups, deduplication keys and `stats()`, which
    only a running manager can answer.

    A job whose row is damaged is skipped and logged; `get_job` with its id raises `StorageError`.
    Which delayed jobs are due is decided by the clock of this process.
    """

    _engine: ReadonlyEngine  # type: ignore[assignment]
    _is_readonly = True

    def __init__(
        self,
        reader: Reader,
        loads: Callable[[bytes], Any],
        clock: Clock | None = None,
        *,
        _serializer: Serializer | None = None,
    ) -> None:
        self._config = ManagerConfig(serializer=_serializer or JsonSerializer())
        self._use(
            ReadonlyEngine(self, reader, loads, clock or SystemClock())  # type: ignore[arg-type]
        )

    def __repr__(self) -> str:
        state = "closed" if self._engine.closed else "open"
        return f"<ReadonlyManager of {shown(self._engine.reader.path)}, {state}>"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    def close(self, timeout: Duration | None = None) -> bool:
        """Closes the view. Every later call raises `ManagerClosedError`. Always returns True."""
        self._engine.closed = True
        return True


READS = frozenset(
    """
    close counts counts_per_priority cron decode dlq_causes find_jobs get_job get_jobs get_result
    get_state is_paused iter_jobs job_logs job_steps now overview queues recent_flows schedulers
    task_overview why_waiting
    """.split()
)
"""The methods of the manager that a read-only view supports. The others raise `StorageError` before
they check their arguments. Add each new query of `Manager` here."""

_CALLS_OF_QUEUE_MANAGER = ("backup", "joining", "verify")


def _refusing_call(name: str) -> Callable[..., NoReturn]:
    def refuse(self: ReadonlyManager, *args: object, **options: object) -> NoReturn:
        self._engine.refuse(name)

    refuse.__name__ = name
    refuse.__doc__ = "Raises `StorageError`: this manager only reads."
    return refuse


for _name in {*dir(Manager), *_CALLS_OF_QUEUE_MANAGER} - READS:
    if not _name.startswith("_"):
        setattr(ReadonlyManager, _name, _refusing_call(_name))
for _name in ("events", "metrics", "webhooks"):
    setattr(ReadonlyManager, _name, property(_refusing_call(_name)))
ReadonlyManager.backend = property(  # type: ignore[assignment]
    _refusing_call("run workers or listen to events")
)
