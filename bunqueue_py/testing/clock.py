"""Time, ids and random numbers for tests: the same in every run."""

from __future__ import annotations

import random
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from functools import partial
from itertools import count
from threading import Lock

from bunqueue_py._arguments import datetime_to_ms, ms_to_datetime
from bunqueue_py.errors import BunqueueError, ValidationError

START = datetime(2030, 1, 1, tzinfo=timezone.utc)


class VirtualClock:
    """A clock that is frozen until `advance` is called. The wall clock can also be set separately.

    >>> clock = VirtualClock()
    >>> clock.advance(days=3)
    >>> clock.now.isoformat()
    '2030-01-04T00:00:00+00:00'
    """

    is_virtual = True

    def __init__(self, start: datetime = START) -> None:
        now = datetime_to_ms(start, "start")
        #: the times of the timeline and of the wall clock. They are read dozens of times for each
        #: job, so the readers are built-in functions
        self._times = times = [now, now]
        self.timeline_ms: Callable[[], int] = partial(times.__getitem__, 0)
        self.wall_ms: Callable[[], int] = partial(times.__getitem__, 1)
        self.elapsed_ns: Callable[[], int] = lambda: times[0] * 1_000_000

    @property
    def now(self) -> datetime:
        """The current virtual time."""
        return ms_to_datetime(self._times[0])

    def advance(self, **parts: float) -> None:
        """Moves the timeline and the wall clock forward by `timedelta(**parts)`."""
        # rounded up, as every duration is
        ms = -((-timedelta(**parts)) // timedelta(milliseconds=1))
        if ms < 0:
            raise ValidationError("the timeline never goes back; use set_wall_clock for that")
        self._advance_ms(ms)

    def set_wall_clock(self, moment: datetime) -> None:
        """Sets only the wall clock."""
        self._times[1] = datetime_to_ms(moment, "moment")

    def _advance_ms(self, ms: int) -> None:
        times = self._times
        times[:] = times[0] + ms, times[1] + ms

    def effort(self) -> tuple[float, float]:
        """Returns the virtual time in ms, and a CPU time of 0; see `Clock.effort`."""
        return self._times[0], 0.0

    def wait(self, lock: Lock, timeout_ms: int | None) -> bool:
        """Takes the lock if it is free. Otherwise this wait could never end, since the clock is
        frozen, so the call raises, unless `timeout_ms` is 0."""
        if lock.acquire(False):
            return True
        if timeout_ms is not None and timeout_ms <= 0:
            return False
        raise BunqueueError(
            "this wait can never end: the virtual clock is frozen and nothing is due now. "
            "advance() the clock and run_pending() before waiting"
        )


class SeededIds:
    """Job ids, tokens and random numbers that are determined by the seed. On a file, they also
    depend on how often the file was opened before. Ids have the form of UUIDv7.

    >>> SeededIds(0).job_id() == SeededIds(0).job_id()
    True
    """

    def __init__(self, seed: int = 0) -> None:
        rng = random.Random(seed)
        numbers = count(1)
        tokens = count(1)

        def start_at(opening: int) -> None:
            nonlocal numbers, tokens
            first = ((opening - 1) << 32) + 1
            numbers = count(first)
            tokens = count(first)

        def job_id() -> str:
            tail = rng.getrandbits(60)
            n = next(numbers)
            parts = n >> 16, n & 0xFFFF, tail >> 48, tail & 0xFFFFFFFFFFFF
            # twice as fast as an f-string
            return "%08x-%04x-7%03x-a000-%012x" % parts  # noqa: UP031

        def token() -> str:
            return f"t{seed}-{next(tokens)}"

        #: takes how often the file has been opened, and moves ids and tokens to a new range
        self.start_at: Callable[[int], None] = start_at
        self.job_id: Callable[[], str] = job_id
        self.token: Callable[[], str] = token
        self.random: Callable[[], float] = rng.random
