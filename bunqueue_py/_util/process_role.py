"""What this process is: a worker process, another child, or a command that inspects the app."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable

CHILD_NAME = "bunqueue-child"
"""The names of the processes of workers begin with this."""


is_inspecting = threading.Event()
"""Set while a command imports the application to learn its settings. Managers are then inert."""

child_is_ready = threading.Event()
"""Set in a worker's process when it has imported its handlers."""


class DeferredOpening:
    """Opens a manager that a worker process has created during its imports, when a handler first
    uses the manager. Until then it is inert, so that the imports add no jobs and start no workers.
    """

    def __init__(self, open_manager: Callable[[], None]) -> None:
        self._open_manager = open_manager
        self._is_opening = self._is_open = False
        # The lock is reentrant, because a manager uses itself while it opens.
        self._lock = threading.RLock()

    def open_if_ready(self) -> bool:
        """Returns whether the manager is open. After an error, the next call tries again."""
        with self._lock:
            if child_is_ready.is_set() and not (self._is_opening or self._is_open):
                self._is_opening = True
                try:
                    self._open_manager()
                finally:
                    self._is_opening = False
                self._is_open = True
            return self._is_open


def in_child_of_worker() -> bool:
    """Whether this process belongs to a worker with `executor="process"`.

    The process is recognized by its name. The answer is needed while `multiprocessing` imports the
    main module, before any code of the worker can set a flag. An environment variable would also
    reach the programs that a handler starts.
    """
    process = sys.modules.get("multiprocessing.process")
    return process is not None and process.current_process().name.startswith(CHILD_NAME)


def in_multiprocessing_child() -> bool:
    """Whether `multiprocessing` has started this process. It may then end without `atexit`."""
    process = sys.modules.get("multiprocessing.process")
    return process is not None and process.parent_process() is not None
