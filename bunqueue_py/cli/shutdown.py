"""The shutdown of a command after its workers have stopped: saves the queue, and makes sure that
the process exits."""

from __future__ import annotations

import atexit
import logging
import os
import sys
import threading
from collections.abc import Sequence
from contextlib import ExitStack, suppress
from typing import NoReturn

from bunqueue_py.cli.output import (
    EXIT_NEGATIVE,
    EXIT_OK,
    EXIT_STUCK,
    EXIT_UNAVAILABLE,
    say,
    without_password,
)
from bunqueue_py.core.api.exit_hooks import EXIT_TIMEOUT, find_activity
from bunqueue_py.core.util import cpython
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.open_pools import open_pools_have_tasks
from bunqueue_py.core.util.threads import flush_output, spawn
from bunqueue_py.core.workers.control import Ending, WorkerControl
from bunqueue_py.core.workers.hung_handlers import StuckWorkerError
from bunqueue_py.core.workers.supervisor import by_close_timeout
from bunqueue_py.core.workers.worker import Worker
from bunqueue_py.errors import ManagerClosedError, StorageError, WaitTimeoutError
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.processes.open_files import flush_open_files
from bunqueue_py.share.engine import SharedEngine

_log = get_logger("bunqueue_py.worker")

ATEXIT_S = 10.0
"""How long a hard exit waits for the `atexit` functions, which may wait for the abandoned work."""
_LAST_WAIT_S = 1.0
_POLL_S = 0.05
_SIGKILL = 9  # Windows has no name for it.

# Python calls `atexit` functions in reverse order. This one is registered before the application
# is imported, so that the application's functions can still use their child processes.
_after_atexit = ExitStack()
atexit.register(_after_atexit.close)


def exit_code_of(error: Exception) -> int:
    if isinstance(error, StuckWorkerError):
        return EXIT_STUCK
    return EXIT_UNAVAILABLE if isinstance(error, StorageError) else EXIT_NEGATIVE


def save(manager: QueueManager) -> None:
    """Writes the manager's changes now, because an error from its close in `atexit` could not set
    the exit code. If the write fails, closes the manager, which raises `StorageError` if the
    changes cannot be saved. Otherwise the manager stays open, because the application's threads and
    `atexit` functions may still use it."""
    try:
        if isinstance(engine := manager.backend, SharedEngine):
            # This waits for a new owner of the file only if some calls are still unsaved. If a
            # shutdown has stopped the owner, there may never be another.
            engine.calls.flush_at_exit(EXIT_TIMEOUT)
        else:
            manager.flush(EXIT_TIMEOUT)
    except ManagerClosedError:
        pass  # The application has closed the manager, and has got any error itself.
    except (StorageError, WaitTimeoutError):
        manager.close(EXIT_TIMEOUT)


def end_abandoned_work(workers: Sequence[Worker], error: Exception | None) -> None:
    """Ends the process if handlers that outlasted the close timeout have left work in a thread pool
    or a process pool, and that work does not end soon. The work would delay the exit, and duplicate
    the job's next run. `error` is what the command is about to raise."""
    seconds = _seconds_for_abandoned_work(
        [WorkerControl(worker).ending() for worker in by_close_timeout(workers)]
    )
    if seconds is None:
        return
    for worker in workers:
        # Otherwise the manager's close would wait for the handlers again.
        WorkerControl(worker).abandon_handlers()
    if _pools_stay_busy(seconds):
        _limit_exit_of_multiprocessing(0)
        _hard_exit(error)
    _limit_exit_of_multiprocessing(seconds)


def explain_slow_exit() -> None:
    """Logs what the process waits for, if the application keeps it from exiting soon."""

    def log_if_still_waiting() -> None:
        threading.Event().wait(_LAST_WAIT_S)
        if awaited := _awaited_at_exit():
            text = "the workers have stopped, but the process waits for your application's %s"
            _log.warning(text, " and ".join(awaited))

    if _awaited_at_exit():
        spawn("slow exit", log_if_still_waiting)


def _awaited_at_exit() -> list[str]:
    threads, busy_pool_threads = find_activity(with_pools_of_handlers=True)
    awaited = []
    if busy_pool_threads:
        awaited.append(f"pool of concurrent.futures ({', '.join(busy_pool_threads)})")
    if open_pools_have_tasks():
        awaited.append("multiprocessing.Pool")
    if threads:
        awaited.append(f"threads ({', '.join(threads)})")
    return awaited


def _seconds_for_abandoned_work(endings: Sequence[Ending]) -> float | None:
    """Returns how much longer the work of abandoned handlers may run. Returns `None` if there is no
    such work, or if the close has no timeout."""
    if any(each.is_still_busy for each in endings):
        return _LAST_WAIT_S
    seconds_left = endings[-1].seconds_left
    if seconds_left is None or not any(each.has_cancelled_coroutine for each in endings):
        return None
    # The remaining work may also be the application's own, so it gets the whole close timeout.
    return max(_LAST_WAIT_S, seconds_left)


def _pools_stay_busy(seconds: float) -> bool:
    """Whether a pool still has tasks after `seconds`. Python's regular exit, or an `atexit`
    function that joins the pool, would wait for the tasks."""
    for _ in range(round(seconds / _POLL_S)):
        _, busy_pool_threads = find_activity(with_pools_of_handlers=True)
        if not (busy_pool_threads or open_pools_have_tasks()):
            return False
        threading.Event().wait(_POLL_S)
    return True


def _limit_exit_of_multiprocessing(seconds: float) -> None:
    """Replaces the `atexit` function of `multiprocessing`, which waits for all child processes,
    with one that kills the remaining children after `seconds`."""
    exit_function = cpython.multiprocessing_exit_function()
    if exit_function is None:
        return
    is_exiting = threading.Event()

    def clean_up() -> None:
        is_exiting.wait()
        exit_function()

    def wait_and_kill() -> None:
        is_exiting.set()
        thread.join(seconds)
        _kill_children()

    thread = spawn("children", clean_up)  # Python starts no threads in an `atexit` function.
    atexit.unregister(exit_function)
    _after_atexit.callback(wait_and_kill)


def _kill_children() -> None:
    multiprocessing = sys.modules.get("multiprocessing")
    if multiprocessing is None:
        return
    for child in multiprocessing.active_children():
        # Another thread may have closed the object, and joblib's processes lack `kill()`.
        with suppress(OSError, ValueError):
            os.kill(child.pid, _SIGKILL)


def _hard_exit(error: Exception | None) -> NoReturn:
    """Calls the `atexit` functions, which also close the managers and flush the logs. Then exits
    without waiting for threads."""
    code = EXIT_OK
    if error is not None:
        say(without_password(f"bunqueue-py: {type(error).__name__}: {error}"))
        code = exit_code_of(error)
    text = "handlers were given up, and a pool is still working: exiting without waiting for it"
    _log.warning(text)

    def exit_now() -> NoReturn:
        try:
            flush_open_files()
            flush_output()
            _kill_children()
        finally:
            os._exit(code)

    def exit_when_overdue() -> None:
        threading.Event().wait(ATEXIT_S)
        _log.warning("the atexit functions have not returned after %g s", ATEXIT_S)
        logging.shutdown()
        exit_now()

    spawn("exit", exit_when_overdue)
    cpython.run_atexit_functions()
    exit_now()
