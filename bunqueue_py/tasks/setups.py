"""`@tasks.task(setup=...)`: a function that runs once in each process, whichever tasks share it."""

from __future__ import annotations

import inspect
import os
import threading
from collections.abc import Callable, Hashable

from bunqueue_py._arguments import shown
from bunqueue_py.core.api.on_failure import is_async_function
from bunqueue_py.errors import ValidationError

Setup = Callable[[], object]

# The keys have the process id, because a forked child inherits these collections.
_locks: dict[tuple[int, Setup], threading.RLock] = {}
_finished: set[tuple[int, Setup]] = set()


def checked_setup(fn: Setup | None) -> Setup | None:
    if fn is None:
        return None
    is_generator = inspect.isgeneratorfunction(fn) or inspect.isasyncgenfunction(fn)
    is_function = callable(fn) and isinstance(fn, Hashable)
    if not is_function or is_generator or is_async_function(fn):
        raise ValidationError(
            f"setup needs a plain function without parameters, not {shown(fn)}. For async code or "
            "a clean-up, use @tasks.lifespan"
        )
    return fn


def run_once(setup: Setup) -> None:
    """Calls `setup` unless it has already succeeded in this process. Concurrent callers wait for
    that call. If it raises, the next caller tries again."""
    key = os.getpid(), setup
    with _locks.setdefault(key, threading.RLock()):
        if key not in _finished:
            setup()
            _finished.add(key)
