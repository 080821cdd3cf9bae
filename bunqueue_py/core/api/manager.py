"""`Manager`: the core's part of `QueueManager`.

`push`, `pull`, `ack` and the other calls for jobs are inherited from `BaseManager`.
"""

from __future__ import annotations

import atexit
import contextlib
import threading
from collections.abc import Callable
from datetime import datetime
from functools import partial
from math import inf
from types import TracebackType
from typing import TYPE_CHECKING

from typing_extensions import Self

from bunqueue_py._arguments import optional_datetime, timeout_to_ms
from bunqueue_py.core.api.aio import AsyncCalls
from bunqueue_py.core.api.base_manager import BaseManager
from bunqueue_py.core.api.closing import FLUSH_RESERVE_MS, Closable, ClosingWorker, WorkersClosing
from bunqueue_py.core.api.interrupted_calls import interrupts_locked_call, may_wait_for_close
from bunqueue_py.core.api.last_events import wait_for_listeners
from bunqueue_py.core.api.listeners import EventHub
from bunqueue_py.core.api.worker_list import Workers
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.events import Inbox
from bunqueue_py.core.model.figures import HealthReport, TaskRuns
from bunqueue_py.core.model.run import Wait
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import MANAGER, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import library_thread, spawn, wait_for_event
from bunqueue_py.errors import (
    BunqueueError,
    ForkedManagerError,
    LockError,
    ManagerClosedError,
    StorageError,
)
from bunqueue_py.types import Duration

if TYPE_CHECKING:
    from bunqueue_py.core.api.exit_hooks import AtExit


_log = get_logger("bunqueue_py.manager")


class Manager(BaseManager):
    """A manager's life: its workers, its listeners, and its close."""

    _handler_package: str | None = None
    """The package at whose frames `interrupts_locked_call` stops searching the stack for engine
    calls that may hold a lock. Only the testing kit's manager sets this, to its own package. The
    kit runs job handlers inside waiting engine calls, which hold no lock at that time."""
    _at_exit: AtExit

    workers: Workers
    """Lists the registered workers."""
    aio: AsyncCalls
    """Coroutine versions of the manager's blocking methods."""

    def _begin(self, engine: Engine) -> None:
        """Completes a new manager. The caller then opens the engine."""
        self._start_anew(engine)
        self._closed: threading.Event | None = None
        #: the error of a close in the background, until a call of `close` has raised it
        self._close_error: StorageError | None = None
        self._task_runs = TaskRuns()
        self.workers = Workers(self)
        self.aio = AsyncCalls(self)

    @property
    def _closes(self) -> Closable:
        """What the manager closes after its workers."""
        return self._engine

    @property
    def events(self) -> EventHub:
        """Listeners for the events of all queues."""
        forks.notice()
        return self._events

    @events.setter
    def events(self, hub: EventHub) -> None:
        self._events = hub

    @events.deleter
    def events(self) -> None:
        # `mock.patch.object` needs this deleter: it deletes its mock before it restores the
        # original.
        del self._events

    def _start_anew(self, engine: Engine) -> None:
        """Makes the manager use `engine`, with new locks and no listeners. Called when the manager
        opens, and again in a forked child. The parent's workers, listeners and threads do not exist
        in the child, and may have held any lock at the fork."""
        self._lifecycle = make_lock("manager lifecycle", MANAGER)
        #: the workers that have started, until they and their lifespans have ended
        self._open_workers: dict[ClosingWorker, None] = {}
        super().__init__(engine)
        self._events = EventHub(self)

    def _note_wait(self, job: Job, wait: Wait, begins: bool) -> None:
        super()._note_wait(job, wait, begins)
        if begins:
            for worker in self._open_workers.copy():
                worker._note_wait()

    def _refuse_deadlock(self, job: Job) -> None:
        if self._engine.runs_threads:
            for worker in list(self._open_workers.copy())[:1]:
                worker._refuse_deadlock(job)

    def __repr__(self) -> str:
        return f"<QueueManager {self._engine!r}, {'open' if self._closed is None else 'closed'}>"

    # -- lifecycle -----------------------------------------------------------------------------

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        try:
            try:
                if isinstance(error, Exception) and self._pulled:
                    self._fail_pulled_job(error)
            finally:
                self.close()
        except ForkedManagerError:
            pass  # This is a forked child, and only the parent may close the manager.
        except StorageError as problem:
            if error is None:
                raise
            # The block's own error is more important, so the failed close must not replace it.
            _log.error("%s", problem)
            if hasattr(error, "add_note"):
                error.add_note(f"And when the manager closed: {problem}")

    def _fail_pulled_job(self, error: Exception) -> None:
        """Fails the attempt of the first unfinished job that this thread has pulled. Otherwise a
        job that always raises would be the first in its queue at every start."""
        try:
            for job, token in self._pulled.of_this_thread(self._engine):
                with contextlib.suppress(LockError):
                    if self.fail(job, error, token).applied:
                        return
        except (ManagerClosedError, ForkedManagerError):
            pass
        except BunqueueError as problem:
            _log.error("the failure of the pulled job may not be stored: %s", problem)

    def close(self, timeout: Duration | None = None) -> bool:
        """Closes the workers, the queues, the listeners and all threads. Every later call raises
        `ManagerClosedError`. Returns whether everything ended in time.

        All workers stop taking jobs at once, except those jobs that a running handler waits for.
        Each waits for its handlers, up to `timeout`, or by default up to its own `close_timeout`.
        Listeners then handle the events so far, and the manager still answers their calls. May be
        called several times, and from a listener.

        A caller that the close would wait for only starts it, and gets False: a handler, a
        lifespan, the event loop of either, or a signal handler that has interrupted a call of the
        library. In a connected process, that signal handler first waits for the running jobs. The
        next `close()`, or else the program's exit, waits for the end, and raises the
        `StorageError` if changes could not be saved.
        """
        timeout_ms = timeout_to_ms(timeout)
        self._engine.check_not_forked()
        if self._actual is not self:  # Another manager has just taken the place of this one.
            return self.close(timeout)
        if interrupts_locked_call(self._handler_package):
            # This thread may hold a lock that even the first steps need.
            self._close_for_signal_handler(timeout_ms)
            return False
        closing = self._closing_of_workers(timeout_ms)
        if closing is not None and closing.waits_for_caller(with_lifespans=True):
            self._only_start_close(closing, timeout_ms)
            return False
        return self._close(timeout_ms)

    def _close(self, timeout_ms: int | None, *, at_exit: bool = False) -> bool:
        closing = self._closing_of_workers(timeout_ms, at_exit=at_exit)
        try:
            if self._is_first_to_close():
                return self._close_workers_and_engine(closing, timeout_ms)
            return self._wait_for_first_close(timeout_ms)
        finally:
            is_over = self._closed is not None and self._closed.is_set()
            if is_over and self._close_error is None and not self._engine.storage_is_open:
                atexit.unregister(self._at_exit)

    def _is_first_to_close(self) -> bool:
        with self._lifecycle:
            is_first = self._closed is None
            if is_first:
                self._closed = threading.Event()
        return is_first

    def _closing_of_workers(
        self, timeout_ms: int | None, *, at_exit: bool = False
    ) -> WorkersClosing | None:
        for worker in self._open_workers.copy():
            return worker._closing_with_manager(self._workers_share(timeout_ms), at_exit=at_exit)
        return None

    def _workers_share(self, timeout_ms: int | None) -> int | None:
        """Returns the part of the timeout that is for workers and listeners. The rest remains for
        saving the last changes, even if a handler hangs."""
        if timeout_ms is None or not self._engine.may_block:
            return timeout_ms
        return timeout_ms - min(FLUSH_RESERVE_MS, timeout_ms * 2 // 5)

    def _only_start_close(self, closing: WorkersClosing, timeout_ms: int | None) -> None:
        if not self._engine.runs_threads:
            # Under the Harness, the caller's worker ends when its handler returns.
            closing.begin()
            closing.after_caller(self.close)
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
            closing = self._closing_of_workers(timeout_ms)
            is_first = self._is_first_to_close()
            try:
                if is_first and closing is not None and may_wait:
                    closing.finish()
            finally:
                workers_ended.set()
                if is_first:
                    self._close_workers_and_engine(closing, timeout_ms, keeps_error=True)

        workers = self._closing_of_workers(timeout_ms) if self._closed is None else None
        may_wait = workers is not None and may_wait_for_close(self._engine, workers)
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
        engine = self._engine
        if not wait_for_event(closed, None if timeout_ms is None else timeout_ms / 1000):
            return False
        # Try to close the storage again, since Ctrl-C or a hanging disk may have kept the first
        # `close()` from doing so.
        deadline = None if timeout_ms is None else engine.clock.timeline_ms() + timeout_ms
        problem, self._close_error = self._close_error, None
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
        self._closes.begin_to_close()
        # Read the engine anew. It changes if this process has just become the owner of a shared
        # file.
        engine = self._engine
        now = engine.clock.timeline_ms
        deadline = None if timeout_ms is None else now() + timeout_ms
        share_ms = self._workers_share(timeout_ms)
        workers_deadline = None if share_ms is None else now() + share_ms

        def ms_left() -> int | None:
            return None if workers_deadline is None else max(0, workers_deadline - now())

        def close_new_workers() -> None:
            """Closes the workers that a handler or a listener has started meanwhile."""
            while running := [each for each in self._open_workers.copy() if not each.is_closed]:
                workers_ended.append(
                    running[0]._closing_with_manager(ms_left(), at_exit=False).finish()
                )

        def let_listeners_finish(inboxes: list[Inbox]) -> None:
            # Wait only half of the remaining time. A listener may be blocked until the engine
            # closes, and needs time to finish after that.
            seconds = inf if (left := ms_left()) is None else left / 2000
            wait_for_listeners([*inboxes, *self.events._ending_mailboxes()], seconds)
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
                ended, problem = self._closes.close(deadline)
                if keeps_error and problem is not None:
                    _log.error("%s", problem)
                    self._close_error = problem
                ended = self.events._wait_for_ended(deadline) and ended
            finally:
                closed.set()
        if problem is not None and not keeps_error:
            raise problem
        return ended and all(workers_ended)

    def _outside_locks(self, clean_up: Callable[[], None]) -> None:
        """Calls `clean_up`, on a new thread if this thread may hold an engine's lock. Generators
        use this to avoid a deadlock, since the garbage collector can finalize a generator in the
        middle of any call."""
        if interrupts_locked_call(self._handler_package):
            spawn("clean-up", clean_up)
        else:
            clean_up()

    def run_pending(self) -> int:
        """With `background=False`: does the maintenance work that is due now, such as deadlines and
        calls of listeners. Returns the amount of work done."""
        return self._engine.run_pending()

    def next_due(self) -> datetime | None:
        """When the next deadline or delayed job is due; `None` if there is none."""
        return optional_datetime(self._engine.next_due())

    def health(self) -> HealthReport:
        """Reports the state of maintenance tasks, storage and workers, handlers that are overdue,
        and any problems, as sentences. Does not block, except for a few seconds at most on
        PostgreSQL, or while the owner of a shared file does not answer."""
        return self._engine.health()
