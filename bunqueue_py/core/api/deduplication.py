"""`queue.deduplication`: the deduplication keys of a queue."""

from __future__ import annotations

from bunqueue_py.core.api.queue_part import QueuePart
from bunqueue_py.core.model.checks import checked_name


class DeduplicationKeys(QueuePart):
    """`queue.deduplication`: the deduplication keys of one queue."""

    def owner(self, key: str) -> str | None:
        """Returns the id of the job that owns the key, `None` if the key is free. With
        `hold="ttl"`, that job may be finished."""
        return self._engine.key_owner(self._queue, checked_name(key, "key"))

    def release(self, key: str) -> bool:
        """Frees the key, so that another job can be added with it. The job that owned the key is
        not changed. Returns True if a job owned the key, and False if the key was already free."""
        return self._engine.release_key(self._queue, checked_name(key, "key"))
