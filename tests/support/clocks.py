"""Clocks for tests that need real threads, and must not depend on how quickly they run."""

from bunqueue_py import QueueManager
from bunqueue_py.core.clock import SystemClock
from tests.support.internals import postgres_engine


def short_timeout(manager: QueueManager) -> float:
    """Returns a job timeout that does not expire before the handler starts, if the manager has a
    `StandingClock`. PostgreSQL goes by the server's clock, and so needs a margin."""
    return 3 if postgres_engine(manager) else 0.2


class StandingClock(SystemClock):
    """The timeline is frozen until `advance` moves it. Waits are real, so a thread notices the new
    time when its wait ends: keep the durations short."""

    def __init__(self) -> None:
        super().__init__()
        self._real_ms = self.timeline_ms
        self._now_ms = self._real_ms()
        self._is_frozen = True
        self.timeline_ms = lambda: self._now_ms if self._is_frozen else self._real_ms()

    def advance(self, seconds: float) -> None:
        self._now_ms += round(seconds * 1000)

    def resume(self) -> None:
        """Makes the timeline show the real time from now on. Do not combine it with `advance`."""
        self._is_frozen = False


class WallClock(SystemClock):
    """A clock for a read-only view that counts jobs right after their add. The timeline of a
    `SystemClock` can lag by milliseconds, and the view would then count a new job as delayed."""

    def __init__(self) -> None:
        super().__init__()
        self.timeline_ms = self.wall_ms
