"""Closes the managers that are still open when the program ends."""

from __future__ import annotations

import atexit
import contextlib
import os
import sys
import threading
import weakref
from collections.abc import Sequence
from functools import cache
from importlib import import_module
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.engine.base import HOST
from bunqueue_py.core.util import cpython, forks
from bunqueue_py.core.util.cpython import call_with_collector_paused
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.process_role import in_multiprocessing_child
from bunqueue_py.core.util.threads import LibraryThread
from bunqueue_py.errors import ForkedManagerError, StorageError

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager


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
    return [manager for manager in _managers() if not manager._closer.has_begun]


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
        if (closing := manager._closer.of_workers(None, at_exit=True)) is not None:
            closing.finish()
    except BaseException:  # A signal handler, such as gunicorn's, may raise `SystemExit`.
        for each in _managers():
            if not each.backend.is_forked and (closing := each._closer.of_workers(0, at_exit=True)):
                closing.finish()
        raise


def _close(manager: Manager, later: Sequence[Manager] = ()) -> None:
    """`later`: the managers that close next. Their handlers may use this one, and so end first."""
    manager._engine.check_not_forked()
    try:
        for each in (manager, *later):
            if not each._closer.has_begun:
                each._closes.begin_to_close()
            close_workers_at_exit(each)
        manager._closer.wait_if_begun()  # Another thread may have begun the close.
    finally:
        manager._closer.finish(round(EXIT_TIMEOUT * 1000), at_exit=True)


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
        if idle_polls < 10 and (closing := manager._closer.of_workers(None, at_exit=True)):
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
