"""The base class of a queue's parts, such as `queue.dlq`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from bunqueue_py.core.api import lazy_types

if TYPE_CHECKING:
    from bunqueue_py.core.engine.interface import Engine


class QueuePart:
    """Base class of `queue.dlq`, `queue.limits` and so on."""

    def __init__(self, manager: lazy_types.Manager, queue: str) -> None:
        self._manager = manager
        self._queue = queue

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self._queue!r}>"

    @property
    def _engine(self) -> Engine:
        return self._manager._engine
