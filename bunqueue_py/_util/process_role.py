"""What this process is: a worker process, another child, or a command that inspects the app."""

from __future__ import annotations

import sys
import threading

CHILD_NAME = "bunqueue-child"
"""The names of the processes of workers begin with this."""


is_inspecting = threading.Event()
"""Set while a command imports the application to learn its settings. New managers then open nothing
and refuse all calls."""

child_is_ready = threading.Event()
"""Set in a worker's process when it has imported its handlers."""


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
