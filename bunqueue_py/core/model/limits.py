"""The limits of a queue or group: concurrency, rate limit and pauses after `RateLimited`. Guarded
by the shard's lock."""

from __future__ import annotations

from collections import OrderedDict, deque
from contextlib import suppress

MAX_PER_WINDOW = 100_000


class RateWindow:
    """Allows at most `max` starts in any period of `per_ms`.

    It keeps the times of the last `max` starts. The next job may start when the oldest of them is
    `per_ms` ago. A counter for each fixed period, or a token bucket, would allow nearly twice as
    many within some periods. O(1) a start.

    Two timestamps tell a restart which stored starts count.
    `set_ms`: since when there has been a rate limit; `None` if the file does not say.
    `oldest_ms`: no earlier start counts, even if the period has been made longer.
    """

    __slots__ = ("max", "oldest_ms", "per_ms", "set_ms", "starts")

    def __init__(self, max_starts: int, per_ms: int) -> None:
        self.max = max_starts
        self.per_ms = per_ms
        self.starts: deque[int] = deque()
        self.set_ms: int | None = None
        self.oldest_ms = 0

    def room(self, now: int) -> int:
        """Returns how many jobs may start now."""
        starts = self.starts
        while starts and starts[0] + self.per_ms <= now:
            starts.popleft()
        return self.max - len(starts)

    def next_ms(self) -> int:
        """When the next job may start. Only call it if there is no room."""
        return self.starts[0] + self.per_ms

    def opens_ms(self, now: int) -> int | None:
        """When the next job may start; `None` if one may start now. Needs no lock."""
        try:
            opens = self.starts[0] + self.per_ms
        except IndexError:
            return None
        return opens if opens > now and len(self.starts) >= self.max else None

    def take(self, now: int) -> None:
        """Counts a start."""
        self.starts.append(now)


UNBOUNDED = 1 << 30


class Limits:
    """The limits of a queue or group. `None` means no limit.

    `window`: the rate limit, which ends at `window_ends_ms` if that is set. `cool_until_ms`: until
    then no job may start. `cool_from_ms`: when that was set, or 0.
    """

    __slots__ = ("concurrency", "cool_from_ms", "cool_until_ms", "rows", "window", "window_ends_ms")

    def __init__(self) -> None:
        self.concurrency: int | None = None
        self.window: RateWindow | None = None
        self.window_ends_ms: int | None = None
        self.cool_from_ms = self.cool_until_ms = 0
        #: with a storage, the time of each stored start by the number of its row, oldest first
        self.rows: OrderedDict[int, int] = OrderedDict()

    def room(self, active: int, now: int, default: int | None = None) -> int:
        """Returns how many more jobs may start now. `default` is used if no concurrency is set."""
        if self.cool_until_ms > now:
            return 0
        bound = default if self.concurrency is None else self.concurrency
        room = UNBOUNDED if bound is None else max(0, bound - active)
        window = self.live_window(now)
        return room if window is None else min(room, max(0, window.room(now)))

    def live_window(self, now: int) -> RateWindow | None:
        """Returns the rate limit, and deletes it first if it has expired."""
        if self.window_ends_ms is not None and self.window_ends_ms <= now:
            self.window = self.window_ends_ms = None
        return self.window

    def opens_ms(self, now: int) -> int | None:
        """Returns the time at which the rate limit and the cool-down allow the next start, or
        `None` if they allow a start now. Ignores the concurrency limit."""
        times_ms = []
        if self.cool_until_ms > now:
            times_ms.append(self.cool_until_ms)
        window = self.live_window(now)
        if window is not None and window.room(now) <= 0:
            opens = window.next_ms()
            if self.window_ends_ms is not None:
                opens = min(opens, self.window_ends_ms)
            times_ms.append(opens)
        return max(times_ms, default=None)

    def started(self, now: int) -> None:
        """Counts a start."""
        if self.window is not None:
            self.window.take(now)

    def forget_start(self, started_ms: int) -> None:
        """Takes back a start, unless it no longer counts."""
        if self.window is not None:
            with suppress(ValueError):
                self.window.starts.remove(started_ms)

    def set_window(self, max_starts: int, per_ms: int, ends_ms: int | None, now: int) -> None:
        """Sets the rate limit. Recent starts count against the new one as well."""
        window = RateWindow(max_starts, per_ms)
        before = self.live_window(now)
        if before is not None:
            # deletes starts that no longer count
            before.room(now)
            window.starts.extend(list(before.starts)[-max_starts:])
        window.set_ms = now if before is None or before.set_ms is None else before.set_ms
        window.oldest_ms = window.starts[0] if window.starts else now
        self.window = window
        self.window_ends_ms = ends_ms

    def clear_window(self) -> None:
        """Ends the rate limit."""
        self.window = self.window_ends_ms = None

    @property
    def has_any_limit(self) -> bool:
        """Whether there is a concurrency or rate limit."""
        return self.concurrency is not None or self.window is not None

    def ends_ms(self) -> int | None:
        """When all limits will have expired; `None` if one of them has no end."""
        if self.concurrency is not None or (
            self.window is not None and self.window_ends_ms is None
        ):
            return None
        return max(self.cool_until_ms, self.window_ends_ms or 0)

    def is_idle(self, now: int) -> bool:
        """Whether there is no limit, or all have expired."""
        return (
            self.concurrency is None and self.live_window(now) is None and self.cool_until_ms <= now
        )
