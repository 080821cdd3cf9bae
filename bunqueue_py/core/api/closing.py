"""Closes a manager: its workers, then its listeners, then its engine."""

from __future__ import annotations

import atexit
import threading
from collections.abc import Callable
from functools import partial
from math import inf
from typing import TYPE_CHECKING, Protocol

from bunqueue_py.core.api.interrupted_calls import interrupts_locked_call, may_wait_for_close
from bunqueue_py.core.api.last_events import wait_for_listeners
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.mailbox import Inbox
from bunqueue_py.core.util.locks import MANAGER, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import library_thread, spawn, wait_for_event
from bunqueue_py.errors import StorageError

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager

_log = get_logger("bunqueue_py.manager")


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


class Closer:
    """The close of one manager. The first caller runs it, and later callers wait for its end."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        #: exists from the start of the close, and is set at its end
        self._closed: threading.Event | None = None
        #: the error of a close in the background, until a call of `close` has raised it
        self._error: StorageError | None = None
        self.renew_lock()

    def renew_lock(self) -> None:
        """For a forked child, where a thread of the parent may have held the lock."""
        self._lock = make_lock("manager lifecycle", MANAGER)

    @property
    def has_begun(self) -> bool:
        return self._closed is not None

    @property
    def is_over(self) -> bool:
        return self._closed is not None and self._closed.is_set()

    def wait_if_begun(self) -> None:
        if self._closed is not None:
            wait_for_event(self._closed, None)

    def close(self, timeout_ms: int | None) -> bool:
        """Implements `Manager.close`. Only starts the close if that would wait for the caller."""
        if interrupts_locked_call(self._manager._handler_package):
            # This thread may hold a lock that even the first steps need.
            self._close_for_signal_handler(timeout_ms)
            return False
        closing = self.of_workers(timeout_ms)
        if closing is not None and closing.waits_for_caller(with_lifespans=True):
            self._only_start_close(closing, timeout_ms)
            return False
        return self.finish(timeout_ms)

    def finish(self, timeout_ms: int | None, *, at_exit: bool = False) -> bool:
        """Closes on this thread, or waits for the close that another thread has begun."""
        closing = self.of_workers(timeout_ms, at_exit=at_exit)
        try:
            if self._is_first_to_close():
                return self._close_workers_and_engine(closing, timeout_ms)
            return self._wait_for_first_close(timeout_ms)
        finally:
            if self.is_over and self._error is None and not self._manager._engine.storage_is_open:
                atexit.unregister(self._manager._at_exit)

    def _is_first_to_close(self) -> bool:
        with self._lock:
            is_first = self._closed is None
            if is_first:
                self._closed = threading.Event()
        return is_first

    def of_workers(self, timeout_ms: int | None, *, at_exit: bool = False) -> WorkersClosing | None:
        for worker in self._manager._open_workers.copy():
            return worker._closing_with_manager(self._workers_share(timeout_ms), at_exit=at_exit)
        return None

    def _workers_share(self, timeout_ms: int | None) -> int | None:
        """Returns the part of the timeout that is for workers and listeners. The rest remains for
        saving the last changes, even if a handler hangs."""
        if timeout_ms is None or not self._manager._engine.may_block:
            return timeout_ms
        return timeout_ms - min(FLUSH_RESERVE_MS, timeout_ms * 2 // 5)

    def _only_start_close(self, closing: WorkersClosing, timeout_ms: int | None) -> None:
        if not self._manager._engine.runs_threads:
            # Under the Harness, the caller's worker ends when its handler returns.
            closing.begin()
            closing.after_caller(self._manager.close)
        elif self._is_first_to_close():
            finish = partial(self._close_workers_and_engine, closing, timeout_ms, keeps_error=True)
            try:
                closing.begin()
                spawn("closer", finish)
            except BaseException:
                # The system may refuse the thread. The next `close()` or the exit then takes over.
                self._closed = None
                closing.stop_lingering()
                raise

    def _close_for_signal_handler(self, timeout_ms: int | None) -> None:
        """Closes on another thread, and waits for the workers if that is safe. It cannot wait for
        the engine, whose close needs the interrupted call to end."""
        workers_ended = threading.Event()

        def close() -> None:
            closing = self.of_workers(timeout_ms)
            is_first = self._is_first_to_close()
            try:
                if is_first and closing is not None and may_wait:
                    closing.finish()
            finally:
                workers_ended.set()
                if is_first:
                    self._close_workers_and_engine(closing, timeout_ms, keeps_error=True)

        workers = self.of_workers(timeout_ms) if self._closed is None else None
        may_wait = workers is not None and may_wait_for_close(self._manager._engine, workers)
        spawn("closer", close)
        if workers is not None and may_wait:
            wait_for_event(workers_ended, workers.seconds_for_signal_handler())

    def _wait_for_first_close(self, timeout_ms: int | None) -> bool:
        closed = self._closed
        assert closed is not None
        # The first `close()` waits for listeners. If one of them calls `close()` too, waiting here
        # would deadlock.
        if library_thread() is not None and not closed.is_set():
            return False
        engine = self._manager._engine
        if not wait_for_event(closed, None if timeout_ms is None else timeout_ms / 1000):
            return False
        # Try to close the storage again, since Ctrl-C or a hanging disk may have kept the first
        # `close()` from doing so.
        deadline = None if timeout_ms is None else engine.clock.timeline_ms() + timeout_ms
        problem, self._error = self._error, None
        if engine.storage_is_open:
            problem = engine.close_storage(deadline)
        if problem is not None:
            raise problem
        return True

    def _close_workers_and_engine(
        self, closing: WorkersClosing | None, timeout_ms: int | None, *, keeps_error: bool = False
    ) -> bool:
        """Runs the shutdown. With `keeps_error`, leaves the storage's error to the next `close()`,
        since nobody would get an error that this thread raises."""
        closed = self._closed
        assert closed is not None
        self._manager._closes.begin_to_close()
        # Read the engine anew. It changes if this process has just become the owner of a shared
        # file.
        engine = self._manager._engine
        now = engine.clock.timeline_ms
        deadline = None if timeout_ms is None else now() + timeout_ms
        share_ms = self._workers_share(timeout_ms)
        workers_deadline = None if share_ms is None else now() + share_ms

        def ms_left() -> int | None:
            return None if workers_deadline is None else max(0, workers_deadline - now())

        def close_new_workers() -> None:
            """Closes the workers that a handler or a listener has started meanwhile."""
            while running := [
                each for each in self._manager._open_workers.copy() if not each.is_closed
            ]:
                workers_ended.append(
                    running[0]._closing_with_manager(ms_left(), at_exit=False).finish()
                )

        def let_listeners_finish(inboxes: list[Inbox]) -> None:
            # Wait only half of the remaining time. A listener may be blocked until the engine
            # closes, and needs time to finish after that.
            seconds = inf if (left := ms_left()) is None else left / 2000
            wait_for_listeners([*inboxes, *self._manager.events._ending_mailboxes()], seconds)
            close_new_workers()

        try:
            workers_ended = [closing is None or closing.finish()]
            close_new_workers()
            if engine.runs_threads and ms_left() != 0:
                engine.finish_listeners(let_listeners_finish, deadline)
        except BaseException:
            # After Ctrl-C or an error, the `finally` block closes the engine without waiting.
            deadline = now()
            raise
        finally:
            try:
                ended, problem = self._manager._closes.close(deadline)
                if keeps_error and problem is not None:
                    _log.error("%s", problem)
                    self._error = problem
                ended = self._manager.events._wait_for_ended(deadline) and ended
            finally:
                closed.set()
        if problem is not None and not keeps_error:
            raise problem
        return ended and all(workers_ended)
