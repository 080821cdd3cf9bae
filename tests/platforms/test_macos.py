"""What differs on macOS, simulated on any system."""

import sys
import time

import pytest

from bunqueue_py import Queue, QueueManager
from bunqueue_py.core.clock import SUSPENSION_CHECK_NS, elapsed

HOUR_NS = 3600 * 10**9


class Laptop:
    """The clocks of macOS: `monotonic` stops during sleep, and there is no `CLOCK_BOOTTIME`."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self._slept_ns = self._skipped_ns = 0
        real_ns, wall_ns = elapsed.monotonic_ns, time.time_ns  # noqa: TID251 - to be shifted

        def awake_ns() -> int:
            return real_ns() + self._skipped_ns

        def clock_gettime_ns(clock: int) -> int:
            assert clock == elapsed.CLOCK_MONOTONIC_RAW
            return awake_ns() + self._slept_ns

        monkeypatch.delattr(elapsed, "CLOCK_BOOTTIME", raising=False)
        monkeypatch.setattr(elapsed, "CLOCK_MONOTONIC_RAW", 4, raising=False)
        monkeypatch.setattr(elapsed, "clock_gettime_ns", clock_gettime_ns, raising=False)
        monkeypatch.setattr(elapsed, "monotonic_ns", awake_ns)
        monkeypatch.setattr(time, "time_ns", lambda: wall_ns() + self._slept_ns)
        monkeypatch.setattr(sys, "platform", "darwin")

    def sleep(self, hours: int) -> None:
        self._slept_ns += hours * HOUR_NS
        self._skipped_ns += SUSPENSION_CHECK_NS


def test_system_sleep_time_counts_for_delays_and_timestamps(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    laptop = Laptop(monkeypatch)
    with QueueManager() as manager:
        queue = Queue("q", manager)
        before = queue.add("before", delay=3600)
        laptop.sleep(hours=8)
        after = queue.add("after", delay=3600)

        hours = (after.created_at - before.created_at).total_seconds() / 3600
        assert round(hours) == 8
        assert manager.pull("q", timeout=0).id == before.id
        assert after.refresh().state == "delayed"
