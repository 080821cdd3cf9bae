"""What this process is, such as a worker process or a command that is starting."""

from __future__ import annotations

import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager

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


#: `None` until a command has begun
_is_starting: bool | None = None


@contextmanager
def starting_service() -> Iterator[None]:
    """Marks the block as the start of the command `run` or `keep`. Put it around the import of the
    application, and end it before handlers run. Otherwise a handler that opens a manager for each
    job would start a keeper each time."""
    global _is_starting
    _is_starting = True
    try:
        yield
    finally:
        _is_starting = False


def is_starting_service() -> bool:
    if _is_starting is not None:
        return _is_starting
    # Django imports the project's apps, which may open a manager, before it loads our command.
    is_our_command = sys.argv[1:2] == ["bunqueue"] and "django.core.management" in sys.modules
    return is_our_command and not in_multiprocessing_child()


def is_django_loading_for_keep() -> bool:
    """Whether Django is still importing the project for `manage.py bunqueue keep`."""
    return _is_starting is None and is_starting_service() and sys.argv[2:3] == ["keep"]
