"""The type of a handler, and the functions with which a manager traces handlers."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

Handler = Callable[[Any], Any]


def _unchanged(handler: Handler) -> Handler:
    return handler


def _no_trace() -> None:
    return None


@dataclass(frozen=True)
class Tracing:
    """How a manager traces handlers; by default it does not.

    `wrap` returns the traced form of a handler. `in_process` is the import path of a function that
    does the same in a worker's process. `carried` returns the current trace as text, for that
    process.
    """

    wrap: Callable[[Handler], Handler] = _unchanged
    in_process: str | None = None
    carried: Callable[[], str | None] = _no_trace
