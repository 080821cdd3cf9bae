"""Closes a manager: its workers, then its listeners, then its engine."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from bunqueue_py.core.job import Job
from bunqueue_py.errors import StorageError


class WorkersClosing(Protocol):
    """A close of all workers of a manager; see `Closing` in `core/workers/closing.py`."""

    def waits_for_caller(self, *, with_lifespans: bool = False) -> bool: ...
    def after_caller(self, fn: Callable[[], object]) -> None: ...
    def begin(self) -> None: ...
    def stop_lingering(self) -> None: ...
    def finish(self) -> bool: ...
    def seconds_for_signal_handler(self) -> float | None: ...


class ClosingWorker(Protocol):
    @property
    def is_closed(self) -> bool: ...
    def _closing_with_manager(self, timeout_ms: int | None, *, at_exit: bool) -> WorkersClosing: ...
    def _note_wait(self) -> None: ...
    def _refuse_deadlock(self, job: Job) -> None: ...


FLUSH_RESERVE_MS = 2_000
"""The part of its timeout that `close()` reserves for writing the last jobs to the storage. If the
timeout is under 5 s, `close()` reserves 40 % of the timeout instead."""


class Closable(Protocol):
    """An engine, or whatever owns the engine and closes it; see `Engine.close`."""

    def begin_to_close(self) -> None: ...
    def close(self, deadline: int | None) -> tuple[bool, StorageError | None]: ...
