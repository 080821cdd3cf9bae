"""Pauses Python's garbage collector, so that it does not examine very many new objects again and
again."""

from __future__ import annotations

import gc
from collections.abc import Callable
from typing import Any, TypeVar

_T = TypeVar("_T")


def call_with_collector_paused(function: Callable[..., _T], *args: Any) -> _T:
    """Stops the garbage collector while the function creates very many objects. It would examine
    all of them again and again, which takes longer than creating them.

    Not a context manager: leaving one creates an object, which starts the collector before the
    caller can drop the objects that it does not need.
    """
    ran = gc.isenabled()
    try:
        # Disable the collector inside the `try`, so that Ctrl-C cannot leave it disabled. Do so
        # only if it was enabled: another thread that had disabled it may have enabled it by now,
        # and this thread would not enable it again.
        if ran:
            gc.disable()
        return function(*args)
    finally:
        if ran:
            gc.enable()
