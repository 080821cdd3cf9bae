"""`queue.limits`: the limits of a queue."""

from __future__ import annotations

from bunqueue_py._arguments import to_ms
from bunqueue_py.core.api.arguments import checked_concurrency, checked_rate_limit
from bunqueue_py.core.api.queue_part import QueuePart
from bunqueue_py.types import Duration, LimitStatus


class QueueLimits(QueuePart):
    """`queue.limits`: the limits of one queue, shared by all workers and pulls.

    >>> from bunqueue_py import Queue, QueueManager
    >>> with QueueManager() as manager:
    ...     mails = Queue("mails", manager)
    ...     mails.limits.set_rate_limit(100, per=60)
    ...     mails.limits.status().rate_limit.max
    100
    """

    def set_concurrency(self, bound: int | None) -> None:
        """Allows at most `bound` (1 to 100,000) active jobs in the queue; `None` removes the
        limit."""
        self._engine.set_concurrency(self._queue, None, checked_concurrency(bound))

    def set_rate_limit(self, max: int, per: Duration = 1, ttl: Duration | None = None) -> None:
        """Allows at most `max` jobs (1 to 100,000) to start in any period of length `per`. With
        `ttl`, the limit expires after that duration.

        A new limit counts the starts that the previous one has recorded, unless you call
        `clear_rate_limit` first.
        """
        self._engine.set_rate(self._queue, None, *checked_rate_limit(max, per, ttl))

    def clear_rate_limit(self) -> None:
        """Removes the rate limit."""
        self._engine.clear_rate(self._queue, None)

    def cool_down(self, duration: Duration) -> None:
        """Starts no jobs for the given duration. A longer cool-down stays, but 0 ends it."""
        self._engine.cool_down(self._queue, None, to_ms(duration, "duration"))

    def status(self) -> LimitStatus:
        """Returns the limits, and their current usage."""
        return self._engine.limits_of(self._queue).status()
