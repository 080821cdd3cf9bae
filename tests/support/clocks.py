"""Clocks for tests that need real threads, and must not depend on how quickly they run."""

from bunqueue_py.clock import SystemClock


class StandingClock(SystemClock):
    """The timeline is frozen until `advance` moves it. Waits are real, so a thread notices the new
    time when its wait ends: keep the durations short."""

    def __init__(self) -> None:
        super().__init__()
        self._now_ms = self.timeline_ms()
        self.timeline_ms = lambda: self._now_ms

    def advance(self, seconds: float) -> None:
        self._now_ms += round(seconds * 1000)


class WallClock(SystemClock):
    """A clock for a read-only view that counts jobs right after their add. The timeline of a
    `SystemClock` can lag by milliseconds, and the view would then count a new job as delayed."""

    def __init__(self) -> None:
        super().__init__()
        self.timeline_ms = self.wall_ms
