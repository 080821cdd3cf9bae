"""What a command does after its workers have stopped: it saves the queue, and makes sure that the
process exits."""

from __future__ import annotations

import atexit
import logging
import os
import sys
import threading
from contextlib import suppress
from typing import TYPE_CHECKING, NoReturn

from bunqueue_py._util.sync import flush_output, spawn
from bunqueue_py.client.at_exit import EXIT_TIMEOUT, find_activity
from bunqueue_py.client.manager import QueueManager
from bunqueue_py.errors import ManagerClosedError, StorageError, WaitTimeoutError
from bunqueue_py.model.events import log

if TYPE_CHECKING:
    from multiprocessing.process import BaseProcess

_log = logging.getLogger("bunqueue_py.worker")

ATEXIT_S = 10.0
"""How long a hard exit waits for the `atexit` functions, which may wait for the abandoned work."""
_POLL_S = 0.05


def save(manager: QueueManager) -> None:
    """Raises `StorageError` if changes cannot be saved. In `atexit`, where the manager closes, that
    error could not set the exit code. After a successful write the manager stays open, because the
    application's threads and `atexit` functions may still use it."""
    try:
        manager.flush(EXIT_TIMEOUT)
    except ManagerClosedError:
        pass  # The application has closed the manager, and has got any error itself.
    except (StorageError, WaitTimeoutError):
        manager.close(EXIT_TIMEOUT)


def exit_stays_blocked(seconds: float) -> bool:
    """Whether threads or processes that Python's regular exit waits for run longer than that."""
    for _ in range(round(seconds / _POLL_S)):
        has_threads, has_pool_tasks = find_activity(with_pools_of_handlers=True)
        has_processes = any(not child.daemon for child in _children())
        if not (has_threads or has_pool_tasks or has_processes):
            return False
        threading.Event().wait(_POLL_S)
    return True


def hard_exit(code: int) -> NoReturn:
    """Calls the `atexit` functions, which also close the managers and flush the logs. Then exits
    without waiting for threads, and kills the children of `multiprocessing`."""
    text = "handlers were given up, and threads or processes still run: exiting without them"
    log(_log, logging.WARNING, text)

    def exit_when_overdue() -> None:
        threading.Event().wait(ATEXIT_S)
        log(_log, logging.WARNING, "the atexit functions have not returned after %g s", ATEXIT_S)
        logging.shutdown()
        _exit_now(code)

    spawn("exit", exit_when_overdue)
    if multiprocessing_util := sys.modules.get("multiprocessing.util"):
        atexit.unregister(multiprocessing_util._exit_function)  # It would wait for the children.
    atexit._run_exitfuncs()
    _exit_now(code)


def _exit_now(code: int) -> NoReturn:
    flush_output()
    for child in _children():
        # Another thread may have closed the object, and joblib's processes lack `kill()`.
        with suppress(OSError, ValueError):
            if child.pid is not None:
                os.kill(child.pid, 9)
    os._exit(code)


def _children() -> list[BaseProcess]:
    multiprocessing = sys.modules.get("multiprocessing")
    return [] if multiprocessing is None else multiprocessing.active_children()
