"""The calls that the core makes to the packages beside it, without importing them.

The package's `_lazy.py` fills in `add_ons` when it is imported.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any


class AddOns:
    """Each function imports the package that serves it at its first call."""

    default_manager: Callable[[], Any]
    """Returns the manager for a `Queue`, `FlowProducer` or `QueueEvents` that names none."""

    around_callback: Callable[[Callable[..., Any]], Callable[..., Any]]
    """Prepares a plain function of the application, such as a listener, for one of the library's
    threads. A web framework may have to clean up after each call."""

    around_handler: Callable[[Any], Any]
    """Like `around_callback`, for a handler of any kind, or a mapping of handlers."""

    process_executor: Callable[[Any, Any, Any], Any]
    """Takes an `ExecutorSetup`, a handler and its checked function, and returns the executor for
    `executor="process"`."""


add_ons = AddOns()
