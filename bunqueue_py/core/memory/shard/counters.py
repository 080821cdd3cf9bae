"""How many jobs of one queue ended in each minute, and how many end per second. Guarded by the
shard's lock.

For speed, most jobs that end only increment their queue's totals and compare one timestamp. The
first job that ends in each second also calls `MinuteCounters.update`, which adds the growth of
the totals to the per-minute counts.
"""

from __future__ import annotations

from bunqueue_py.core.engine.throughput import RATE_WEIGHT
from bunqueue_py.core.model.figures import Throughput, Totals
from bunqueue_py.core.model.minute_counts import (
    HOUR_MINUTES,
    HOUR_MS,
    MINUTE_MS,
    last_two_hours,
    minute_points,
    packed,
    unpacked,
)

TICK_MS = 1_000
COMPLETED, FAILED = 0, 1
"""The indexes into each minute's pair of counts: (completed jobs, failed jobs)."""


_NO_RATES = Throughput()
_tuple = tuple.__new__
_REMAINING = [(1 - RATE_WEIGHT) ** n for n in range(2_000)]
"""`_REMAINING[n]` is the factor by which a moving average of jobs per second decays in `n` idle
seconds. Beyond the end of the list, the factor is taken as 0."""


class MinuteCounters:
    """How many jobs of one queue completed and failed in each minute. The current hour is a list
    with two counts for each minute. Each past hour is packed into a short string."""

    __slots__ = ("base", "closed", "hour", "updated_ms", "minutes", "next_ms", "rates")

    def __init__(self, totals: tuple[int, int, int], now: int) -> None:
        self.base = totals
        self.updated_ms = now
        #: The start of the next whole second after `updated_ms`, when the next update is due.
        self.next_ms = (now // TICK_MS + 1) * TICK_MS
        self.hour = now // MINUTE_MS // HOUR_MINUTES
        #: the completed and failed counts of each minute in the current hour; empty until a job
        #: ends in that hour
        self.minutes: list[int] = []
        #: The per-minute counts of past hours, each packed into a string, by the hour's number.
        self.closed: dict[int, str] = {}
        self.rates = _NO_RATES

    def update(self, totals: tuple[int, int, int], now: int) -> int | None:
        """Updates the per-minute counts and the rates from the queue's `totals` (added, completed,
        failed). Jobs that ended since the previous update count for the minute of that update.

        If an hour has ended since then, moves its counts to `closed` and returns its number.
        """
        self._count(self.minutes, totals)
        self.rates = self.rates_at(totals, now)
        self.base = totals
        self.updated_ms = now
        self.next_ms = now - now % TICK_MS + TICK_MS
        hour = now // HOUR_MS
        if hour == self.hour:
            return None
        over, self.hour = self.hour, hour
        if any(self.minutes):
            self.closed[over] = packed(self.minutes)
        # `restore` may have loaded counts for the new hour from the file. If so, continue from
        # them.
        self.minutes = unpacked(self.closed.pop(hour)) if hour in self.closed else []
        return over

    def _count(self, minutes: list[int], totals: tuple[int, int, int]) -> None:
        _, completed, failed = self.base
        completed = totals[1] - completed
        failed = totals[2] - failed
        if completed or failed:
            if not minutes:
                minutes += [0] * (2 * HOUR_MINUTES)
            at = 2 * (self.updated_ms // MINUTE_MS % HOUR_MINUTES)
            minutes[at] += completed
            minutes[at + 1] += failed

    def rates_at(self, totals: tuple[int, int, int], now: int) -> Throughput:
        """Returns the moving averages of added, completed and failed jobs per second at `now`. Does
        not change `self.rates`."""
        ticks = now // TICK_MS - self.updated_ms // TICK_MS
        base = self.base
        rates = self.rates
        if ticks <= 0 or (totals == base and rates is _NO_RATES):
            return rates
        remaining = _REMAINING[ticks - 1] if ticks <= len(_REMAINING) else 0.0
        # All jobs that finished since the last update did so in the same second as that update,
        # since a job in a later second would have triggered another update. The times of added jobs
        # are unknown, so spread those jobs evenly over the elapsed seconds.
        added, completed, failed = rates
        added_total, completed_total, failed_total = totals
        added_before, completed_before, failed_before = base
        even = (added_total - added_before) / ticks
        return _tuple(
            Throughput,
            (
                even + (added - even) * remaining * (1 - RATE_WEIGHT),
                (completed + (completed_total - completed_before - completed) * RATE_WEIGHT)
                * remaining,
                (failed + (failed_total - failed_before - failed) * RATE_WEIGHT) * remaining,
            ),
        )

    def reset(self, totals: Totals) -> bool:
        """Prepares for the deletion of the queue: if it is created again, its totals begin at 0.

        Returns whether there are any counts to keep.
        """
        self._count(self.minutes, totals)
        self.base = (0, 0, 0)
        self.rates = _NO_RATES
        return bool(self.closed) or any(self.minutes)

    def restore(self, hour: int, text: str) -> None:
        """Adds the counts of an hour that were read from a file."""
        counts = unpacked(text)
        if hour == self.hour:
            self.minutes = [
                a + b for a, b in zip(self.minutes or [0] * len(counts), counts, strict=True)
            ]
        else:
            self.closed[hour] = text

    def delete_before(self, hour: int) -> list[int]:
        """Deletes the counts of all hours before that one; returns the numbers of these hours."""
        old = [past for past in self.closed if past < hour]
        for past in old:
            del self.closed[past]
        return old

    def open_minutes(self, totals: Totals) -> list[int]:
        """Returns the per-minute counts of the current hour, including the jobs that have ended
        since the last `update`."""
        minutes = list(self.minutes)
        self._count(minutes, totals)
        return minutes

    def open_points(self, kind: int, totals: Totals) -> list[tuple[int, int]]:
        """Returns (start in ms, count) for each minute of the current hour in which jobs ended.
        `kind` is `COMPLETED` or `FAILED`."""
        return minute_points(kind, self.hour, self.open_minutes(totals))

    def recent_hours(self, totals: Totals, now: int) -> dict[int, list[int]]:
        """Returns the per-minute counts that cover the last 60 minutes, by the number of their
        hour."""
        hours = {h: unpacked(self.closed[h]) for h in last_two_hours(now) if h in self.closed}
        hours[self.hour] = self.open_minutes(totals)
        return hours

    @staticmethod
    def points_of(kind: int, hour: int, text: str) -> list[tuple[int, int]]:
        """Returns (start in ms, count) of each minute in which jobs ended, for an hour that is
        over. Needs no lock."""
        return minute_points(kind, hour, unpacked(text))
