"""`PullCounter`: how many jobs were pulled, and how many are pulled per second."""

from __future__ import annotations

RATE_WEIGHT = 0.3
"""The weight of the last second in the moving average of a throughput."""


class PullCounter:
    """Counts pulled jobs, and keeps a moving average of the jobs per second.

    The counter has no lock, so the object that contains it must guard it. Before adding to `total`,
    call `advance` if the time `next_ms` has come. The average is thus updated once a second, and
    most pulls only compare two times.
    """

    __slots__ = ("_in_rate", "_rate", "next_ms", "total")

    def __init__(self) -> None:
        self.total = 0
        #: when the current one-second interval ends, and `advance` must update the average
        self.next_ms = 0
        #: the value of `total` when the moving average `_rate` was last updated
        self._in_rate = 0
        self._rate = 0.0

    def advance(self, now: int) -> float:
        """Returns the moving average of pulled jobs per second, after updating it for each whole
        second that has ended by `now`."""
        if now >= self.next_ms:
            idle_seconds = (now - self.next_ms) // 1000
            self._rate += (self.total - self._in_rate - self._rate) * RATE_WEIGHT
            self._rate *= (1 - RATE_WEIGHT) ** idle_seconds
            self._in_rate = self.total
            self.next_ms = now - now % 1000 + 1000
        return self._rate
