"""`manager.workers`, which lists the running workers."""

from __future__ import annotations

from bunqueue_py._arguments import shown
from bunqueue_py.core.api import lazy_types
from bunqueue_py.core.model.figures import WorkerInfo
from bunqueue_py.errors import ValidationError


class Workers:
    """`manager.workers`: the running workers."""

    def __init__(self, manager: lazy_types.Manager) -> None:
        self._manager = manager

    def list(self) -> list[WorkerInfo]:
        """All workers that have started and not ended, in the order in which they started.

        >>> from bunqueue_py import Queue, QueueManager, Worker
        >>> with QueueManager() as manager:
        ...     with Worker(Queue("sums", manager), lambda job: 1, name="adder", concurrency=2):
        ...         [(info.name, info.concurrency, info.stale) for info in manager.workers.list()]
        [('adder', 2, False)]
        """
        return self._manager.backend.worker_infos()

    def get(self, worker_id: str) -> WorkerInfo | None:
        """The worker with that id; `None` if there is none, or it has ended."""
        infos = self.list()
        if not isinstance(worker_id, str):
            raise ValidationError(f"worker_id must be text, not {shown(worker_id)}")
        return next((info for info in infos if info.id == worker_id), None)
