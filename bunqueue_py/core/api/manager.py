"""`Manager`: the core's part of `QueueManager`, which closes everything in order, at the latest at
exit."""

from __future__ import annotations

import atexit
import contextlib
import os
import sys
import threading
import weakref
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from functools import cache, partial
from importlib import import_module
from itertools import dropwhile
from math import inf
from traceback import walk_stack
from types import FrameType, TracebackType
from typing import Any, Protocol

from typing_extensions import Self

from bunqueue_py._arguments import optional_datetime, shown, timeout_to_ms
from bunqueue_py.core.api.aio import AsyncCalls
from bunqueue_py.core.api.base_manager import BaseManager
from bunqueue_py.core.api.listeners import EventHub
from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.engine.base import HOST
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.events import CLOSE_TIMEOUT, EventMailbox, Inbox
from bunqueue_py.core.model.figures import HealthReport, TaskRuns, WorkerInfo
from bunqueue_py.core.model.run import Wait
from bunqueue_py.core.util import cpython, forks
from bunqueue_py.core.util.cpython import call_with_collector_paused
from bunqueue_py.core.util.locks import MANAGER, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.process import in_multiprocessing_child
from bunqueue_py.core.util.threads import LibraryThread, library_thread, spawn, wait_for_event
from bunqueue_py.errors import (
    BunqueueError,
    ForkedManagerError,
    LockError,
    ManagerClosedError,
    StorageError,
    ValidationError,
)
from bunqueue_py.types import Duration

# -- workers ---------------------------------------------------------------------------------------
# What a closing manager needs of its workers, whose classes belong to a higher layer.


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


# -- interrupted calls -----------------------------------------------------------------------------
# Finds out whether a signal handler or a finalizer has interrupted a call that holds a lock.
#
# Python runs both on the interrupted thread. If they waited for that lock, as `close()` would, the
# thread would wait for itself forever.


_LOCKING_PACKAGES = (
    *(f"bunqueue_py.core.engine.{name}" for name in ("context", "loop", "runs", "subscriptions")),
    *(f"bunqueue_py.{name}." for name in ("core.memory", "postgres", "webhooks")),
    "bunqueue_py.transactions.relay",
)
"""Code in these packages may hold a lock that `close()` needs, whatever it has called."""
_CO_VARARGS = 4  # Importing `inspect` for this flag would slow down every start.


def interrupts_locked_call(handler_package: str | None) -> bool:
    """Whether the caller is a signal handler or finalizer that has interrupted library code, which
    may hold a lock or be closing already. Searches this thread's stack for a frame of such code.

    The search stops at a frame of `handler_package`. That is the testing kit, which runs job
    handlers inside engine calls, but only while those calls hold no lock.

    A flag cannot replace the search: it would have to be set and cleared in every call, and a
    signal can arrive between taking a lock and setting the flag.
    """
    unchecked: list[FrameType] = []
    frame: FrameType | None = sys._getframe(2)
    while frame is not None:
        module = _module_of(frame)
        if module.startswith(_LOCKING_PACKAGES):
            return True
        if handler_package is not None and module.startswith(handler_package):
            return False
        if not module.startswith("bunqueue_py."):
            unchecked.append(frame)
        elif any(_has_interrupted(each, module) for each in unchecked):
            # The rest of the library also calls the application's code in the ordinary way.
            return True
        else:
            unchecked.clear()
        frame = frame.f_back
    return False


def may_wait_for_close(engine: Engine, closing: WorkersClosing) -> bool:
    """Whether a caller for which `interrupts_locked_call` is true can wait while another thread
    closes. That holds for a signal handler in a connected process, unless it has interrupted the
    code of a worker, such as another close."""
    frames = (frame for frame, _ in walk_stack(sys._getframe()))
    for frame in dropwhile(lambda each: _module_of(each).startswith("bunqueue_py."), frames):
        is_locked = _module_of(frame).startswith((*_LOCKING_PACKAGES, "bunqueue_py.core.workers."))
        if is_locked or frame.f_code.co_name == "__del__":
            return False
    return not closing.waits_for_caller(with_lifespans=True) and engine.serves_other_threads()


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def _has_interrupted(frame: FrameType, module: str) -> bool:
    """Whether the frame is that of a signal handler, which gets the frame below it as an argument,
    or that of a finalizer in a call to the owner of a shared file."""
    code = frame.f_code
    if code.co_name == "__del__":
        return module.startswith("bunqueue_py.share.")
    has_varargs = bool(code.co_flags & _CO_VARARGS)
    if code.co_argcount < 2 and not has_varargs:
        return False
    count = code.co_argcount + code.co_kwonlyargcount + has_varargs
    variables = frame.f_locals
    arguments = [variables.get(name) for name in code.co_varnames[:count]]
    if has_varargs and type(arguments[-1]) is tuple:
        arguments += arguments[-1]
    return any(each is frame.f_back for each in arguments)


# -- last events -----------------------------------------------------------------------------------
# Lets listeners handle their last events while a closing manager still accepts their calls.


MAX_GROWTH = 100
"""A closing manager stops waiting for its listeners once a listener's backlog has grown by this
many events. `close()` must deliver the new events too, so letting the backlog grow further would
make closing many times slower."""
_POLL_S = 0.002


def wait_for_listeners(inboxes: Iterable[Inbox], seconds: float) -> None:
    """Waits until the listeners have handled the events that their inboxes hold now, but no longer
    than `seconds`. Gives up if none of them ends a call for `CLOSE_TIMEOUT`, since a listener may
    be blocked in a call that ends only when the manager has closed."""
    deadline = elapsed.monotonic() + seconds
    mailboxes = [inbox for inbox in inboxes if isinstance(inbox, EventMailbox)]
    # In each round, a mailbox delivers the events that it held when the round began. Wait for two
    # rounds to end, because the current round may not include the newest events.
    last_round = {box: box.rounds + 2 for box in mailboxes}
    backlogs = {box: box.backlog for box in mailboxes}
    max_backlog = {box: backlogs[box] + MAX_GROWTH for box in mailboxes}
    last_progress = elapsed.monotonic()
    while busy := [box for box in mailboxes if box.is_busy and box.rounds < last_round[box]]:
        # Read the clock before the backlogs. Otherwise, if this thread stalled between the two,
        # listeners that kept working would look blocked.
        now = elapsed.monotonic()
        earlier, backlogs = backlogs, {box: box.backlog for box in mailboxes}
        if any(backlogs[box] < earlier[box] for box in busy):
            last_progress = elapsed.monotonic()
        is_late = now >= min(deadline, last_progress + CLOSE_TIMEOUT)
        if is_late or any(backlogs[box] >= max_backlog[box] for box in busy):
            break
        threading.Event().wait(_POLL_S)


# -- at exit ---------------------------------------------------------------------------------------
# Closes the managers that are still open when the program ends.


_log = get_logger("bunqueue_py.manager")

EXIT_TIMEOUT = 5.0
"""How many seconds a manager gets at the program's exit for its listeners and its storage, after
its workers have closed."""
_POLL_SECONDS = 0.01

_opened: weakref.WeakKeyDictionary[Manager, None] = weakref.WeakKeyDictionary()


def _managers() -> list[Manager]:
    """Returns the managers that were opened and have not been garbage-collected. Iterates over the
    atomic copy that `keyrefs` makes, since another thread may open a manager meanwhile."""
    return [manager for each in _opened.keyrefs() if (manager := each()) is not None]


def open_managers() -> list[Any]:
    """Returns each `QueueManager` that is open."""
    return [manager for manager in _managers() if manager._closed is None]


def forget(manager: Manager) -> None:
    """Leaves a closed manager out of all later checks."""
    _opened.pop(manager, None)


class AtExit:
    """Closes a manager that is still open when the program ends, unless it was
    garbage-collected."""

    def __init__(self, manager: Manager) -> None:
        self._manager = weakref.ref(manager)
        atexit.register(self)
        _opened[manager] = None
        _call_before_pools_end()

    def __call__(self) -> None:
        manager = self._manager()
        if manager is not None:
            with contextlib.suppress(ForkedManagerError):
                _close(manager)


def close_workers_at_exit(manager: Manager) -> None:
    """Closes the manager's workers, each within its `close_timeout`. Ctrl-C ends that wait, also
    for the workers of the other managers."""
    manager._engine.check_not_forked()
    try:
        if (closing := manager._closing_of_workers(None, at_exit=True)) is not None:
            closing.finish()
    except BaseException:  # A signal handler, such as gunicorn's, may raise `SystemExit`.
        for each in _managers():
            if not each.backend.is_forked and (
                closing := each._closing_of_workers(0, at_exit=True)
            ):
                closing.finish()
        raise


def _close(manager: Manager, later: Sequence[Manager] = ()) -> None:
    """`later`: the managers that close next. Their handlers may use this one, and so end first."""
    manager._engine.check_not_forked()
    try:
        for each in (manager, *later):
            if each._closed is None:
                each._closes.begin_to_close()
            close_workers_at_exit(each)
        if manager._closed is not None:
            wait_for_event(manager._closed, None)  # Another thread has begun the close.
    finally:
        manager._close(round(EXIT_TIMEOUT * 1000), at_exit=True)


@cache
def _call_before_pools_end() -> None:
    # Ignore the error if this version of Python lacks the private exit hook of `threading`. The
    # managers are then still closed, but later, by `atexit`.
    with contextlib.suppress(AttributeError, RuntimeError):
        # `_before_pools_end` must run before the exit hook that shuts down thread pools. Python
        # calls the hooks in reverse order, so first import the module that registers the pools'
        # hook. `forks.barrier` delays forks meanwhile, since a child could never finish a half-done
        # import.
        with forks.barrier:
            import_module("concurrent.futures.thread")
        cpython.register_threading_exit(_before_pools_end)


def _before_pools_end() -> None:
    """Closes the managers that have workers. Runs at exit, just before Python shuts down the pools
    of `concurrent.futures`.

    `atexit` hooks run only after that shutdown, so handlers that use a pool, as
    `asyncio.to_thread()` does, would fail in between. However, if threads of the application are
    still running, they may need the managers. The managers then stay open until `atexit` closes
    them.
    """
    managers = [
        manager
        for manager in _managers()
        if not manager.backend.is_forked and manager._open_workers
    ]
    if managers and not _application_runs(managers):
        for number, manager in enumerate(managers):
            try:
                _close(manager, managers[number + 1 :])
            except StorageError as error:
                # If the storage is still open, the `atexit` hook tries again and reports it.
                if not manager._engine.storage_is_open:
                    _log.error("%s", error)
    if in_multiprocessing_child():
        # A child of `multiprocessing` may never call its `atexit` hooks, but it does wait for
        # non-daemon threads. So such a thread closes the managers.
        LibraryThread(target=_close_after_threads, name="bunqueue-exit", daemon=False).start()


def _close_after_threads() -> None:
    """Closes all managers when the other non-daemon threads have ended, as `atexit` would."""
    me = threading.current_thread()
    while others := [
        t for t in threading.enumerate() if not t.daemon and t is not me and t.is_alive()
    ]:
        others[0].join()
    for manager in _managers():
        try:
            manager._at_exit()
        except StorageError as error:
            _log.error("%s", error)


def _application_runs(managers: Sequence[Manager]) -> bool:
    """Whether the application itself still has threads, or tasks in a pool."""
    threads, busy_pool_threads = find_activity()
    if threads or not busy_pool_threads:
        return bool(threads)
    return _pool_tasks_outlast_handlers(managers)


def _pool_tasks_outlast_handlers(managers: Sequence[Manager]) -> bool:
    """Whether a `concurrent.futures` pool stays busy while no job handler is running. If so, the
    pool works for the application rather than for a handler. Pauses the workers meanwhile, so that
    no new handler starts. Before it returns False, it stops their claims."""
    workers = [worker for manager in managers for worker in manager._engine.attached()]
    workers = [worker for worker in workers if not worker.is_paused]
    for worker in workers:
        worker.pause()
    idle_polls = 0
    timer = threading.Event()
    for _ in range(round(EXIT_TIMEOUT / 2 / _POLL_SECONDS)):
        timer.wait(_POLL_SECONDS)
        idle_polls = 0 if _count_running_handlers(managers) else idle_polls + 1
        if not any(find_activity()):
            idle_polls = 0
            break
        if idle_polls == 10:
            break
    for manager in managers:
        if idle_polls < 10 and (closing := manager._closing_of_workers(None, at_exit=True)):
            closing.begin()
    for worker in workers:
        worker.resume()  # A paused worker would not start a job that a handler waits for.
    return idle_polls == 10


def _count_running_handlers(managers: Sequence[Manager]) -> int:
    infos = [info for manager in managers for info in manager.workers.list()]
    return sum(info.active for info in infos if (info.host, info.pid) == (HOST, os.getpid()))


def find_activity(*, with_pools_of_handlers: bool = False) -> tuple[list[str], list[str]]:
    """Returns two lists of thread names: the program's non-daemon threads outside of pools, and the
    pool threads that have tasks. Reads the threads' stacks, since `concurrent.futures` has no other
    way to tell.

    With `with_pools_of_handlers`, the second list includes daemon threads. The threads that a
    handler has started in a pool are daemons, like the handler's own thread, but Python still waits
    for them at exit.
    """
    # Pause the garbage collector while reading the stacks. In Python 3.11, a collection can let
    # another thread return from the frame that is being read, which crashes the interpreter.
    return call_with_collector_paused(_read_activity, with_pools_of_handlers)


def _read_activity(with_pools_of_handlers: bool) -> tuple[list[str], list[str]]:
    frames = sys._current_frames()
    threads, busy_pool_threads = [], []
    waiting = threading.current_thread(), threading.main_thread()
    for thread in threading.enumerate():
        if thread in waiting or (thread.daemon and not with_pools_of_handlers):
            continue
        is_busy = cpython.pool_thread_has_tasks(thread, frames.get(thread.ident or 0))
        if is_busy:
            busy_pool_threads.append(thread.name)
        elif is_busy is None and not thread.daemon:  # The thread is not in a pool.
            threads.append(thread.name)
    return threads, busy_pool_threads


# -- manager ---------------------------------------------------------------------------------------
# `Manager`: the core's part of `QueueManager`, which closes workers, listeners and the engine.
#
# `push`, `pull`, `ack` and the other calls for jobs are inherited from `BaseManager`.


FLUSH_RESERVE_MS = 2_000
"""The part of its timeout that `close()` reserves for writing the last jobs to the storage. If the
timeout is under 5 s, `close()` reserves 40 % of the timeout instead."""


class Closable(Protocol):
    """An engine, or whatever owns the engine and closes it; see `Engine.close`."""

    def begin_to_close(self) -> None: ...
    def close(self, deadline: int | None) -> tuple[bool, StorageError | None]: ...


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


class Workers:
    """`manager.workers`: the running workers."""

    def __init__(self, manager: BaseManager) -> None:
        self._manager = manager

    def list(self) -> list[WorkerInfo]:
        """All workers that have started and not ended, in the order in which they started.

        >>> from bunqueue_py import Queue, QueueManager, Worker
        >>> with QueueManager() as manager:
        ...     with Worker(Queue("sums", manager), lambda job: 1, name="adder", concurrency=2):
        ...         [(info.name, info.concurrency, info.stale) for info in manager.workers.list()]
        [('adder', 2, False)]
        """
        return self._manager.backend.worker_infos()

    def get(self, worker_id: str) -> WorkerInfo | None:
        """The worker with that id; `None` if there is none, or it has ended."""
        infos = self.list()
        if not isinstance(worker_id, str):
            raise ValidationError(f"worker_id must be text, not {shown(worker_id)}")
        return next((info for info in infos if info.id == worker_id), None)
