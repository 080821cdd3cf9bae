"""The library's sources of time and randomness. Engines get the time from a `Clock`, and ids and
random numbers from an `Ids` object, so that a test can control both. Code that needs real time,
even in a test, uses `elapsed`."""

from __future__ import annotations

import os
import random
import sys
import time
from collections.abc import Callable
from functools import partial
from importlib.util import module_from_spec
from itertools import count
from threading import Lock, current_thread, main_thread
from typing import TYPE_CHECKING, Protocol

import uuid_utils

from bunqueue_py.core.util import forks

if TYPE_CHECKING:
    import asyncio


MAX_WAIT_MS = 60_000
"""The longest time that one call of `SystemClock.wait` blocks. A timeout may stop counting while
the machine is suspended. With this limit, a waiting thread still reads the clock soon after the
machine resumes."""

SUSPENSION_CHECK_NS = 10_000_000
"""How often `SystemClock.timeline_ms` checks whether the machine was suspended."""

CLOCK_TOLERANCE_MS = 50
"""Up to this difference, the timeline and the system's time count as equal."""

_STEP_S = 0.5


class ElapsedTime(Protocol):
    """The functions of the module `time` that measure elapsed time."""

    def monotonic(self) -> float: ...
    def monotonic_ns(self) -> int: ...
    def perf_counter(self) -> float: ...
    def perf_counter_ns(self) -> int: ...
    def thread_time(self) -> float: ...
    def clock_gettime_ns(self, clock_id: int, /) -> int: ...


def _unpatched_time() -> ElapsedTime:
    """Returns a private copy of the module `time`. Tests that freeze time (freezegun, `mock.patch`)
    patch only the regular module. The copy's clocks keep running, so the library's timeouts still
    expire in such tests."""
    spec = time.__spec__
    assert spec is not None and spec.loader is not None
    module = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


elapsed = _unpatched_time()


def is_date_set_by_test() -> bool:
    """Whether freezegun or time-machine is active, with either a frozen or a running clock."""
    time_machine = getattr(sys.modules.get("time_machine"), "escape_hatch", None)
    is_travelling = time_machine is not None and time_machine.is_travelling()
    return is_travelling or getattr(time.time_ns, "__module__", None) == "freezegun.api"


def wait_in_steps(wait: Callable[[float], bool], timeout_s: float | None) -> bool:
    """Calls `wait` with short timeouts, until it returns True or `timeout_s` has passed.

    Short waits keep the program responsive to Ctrl-C, which cannot always interrupt a wait for a
    lock, event or thread. Ctrl-C is delayed until the wait ends on Windows with older versions of
    Python, and on any system if the signal comes just before the wait begins.
    """
    deadline = None if timeout_s is None else elapsed.monotonic() + timeout_s
    while timeout_s is None or timeout_s > _STEP_S:
        if wait(_STEP_S):
            return True
        if deadline is not None:
            timeout_s = deadline - elapsed.monotonic()
    return wait(max(0, timeout_s))


def new_event_loop() -> asyncio.AbstractEventLoop:
    """An event loop whose timers work while a test has frozen time."""
    import asyncio

    loop = asyncio.new_event_loop()
    if isinstance(loop, asyncio.BaseEventLoop):
        loop.time = elapsed.monotonic  # type: ignore[method-assign]
    return loop


class Clock(Protocol):
    """An engine's source of time.

    - `timeline_ms`: a monotonic clock, which never jumps and never goes back.
    - `wall_ms`: the system's date and time, which may jump in either direction.

    Both return milliseconds since 1970. They are attributes rather than methods, which saves a
    method lookup on the hot path.
    """

    timeline_ms: Callable[[], int]
    wall_ms: Callable[[], int]

    elapsed_ns: Callable[[], int]
    """Reads a counter of nanoseconds, for measuring short durations."""

    def effort(self) -> tuple[float, float]:
        """Elapsed time and the calling thread's CPU time, in milliseconds. Only differences between
        two calls have a meaning."""

    def wait(self, lock: Lock, timeout_ms: int | None) -> bool:
        """Blocks until it has acquired `lock`, or until the timeout (`None`: never). Returns
        whether it has acquired it. May return `False` early, so callers check the time and call
        again."""


class SystemClock:
    """The `Clock` that uses real time. `timeline_ms` starts at the wall-clock time at which this
    object is created. It then advances with elapsed time, even while the machine is suspended."""

    def __init__(self) -> None:
        # The wall clock comes from the regular `time` module, so that a test which sets the date
        # affects this clock too.
        wall_ns = time.time_ns
        # On Linux and macOS, `monotonic` stops while the machine is suspended, so look for a clock
        # that keeps counting. On Windows, `monotonic` itself keeps counting.
        name = "CLOCK_MONOTONIC_RAW" if sys.platform == "darwin" else "CLOCK_BOOTTIME"
        boot = getattr(elapsed, name, None)
        # A pause between the readings of two clocks makes their difference too small, so each
        # branch takes the larger of two differences.
        if boot is None:
            elapsed_ns: Callable[[], int] = elapsed.monotonic_ns
            offset_ns = max(wall_ns() - elapsed_ns() for _ in range(2))

            def timeline_ms() -> int:
                return (elapsed_ns() + offset_ns) // 1_000_000
        else:
            clock_ns: Callable[[int], int] = elapsed.clock_gettime_ns
            awake_ns: Callable[[], int] = elapsed.monotonic_ns
            start_ns = max(wall_ns() - clock_ns(boot) for _ in range(2))
            offset_ns = start_ns + clock_ns(boot) - awake_ns()
            next_check_ns = 0
            # `current` caches the result of `timeline_ms`, as `(until_ns, time_ms)`. The result
            # `time_ms` is valid until `awake_ns()` reaches `until_ns`. The values share one tuple,
            # so that a thread always reads a matching pair.
            current = (0, 0)

            def timeline_ms() -> int:
                now_ns = awake_ns()
                until_ns, time_ms = current
                return time_ms if now_ns < until_ns else next_ms(now_ns)

            def next_ms(now_ns: int) -> int:
                # Add the time that the machine has spent suspended to `offset_ns`. The boot clock
                # counts that time, and `awake_ns` does not. The boot clock is slower to read, so it
                # is read only now and then. Read it before `awake_ns`: a delay between the two
                # readings then makes the computed suspension too short, never too long.
                nonlocal offset_ns, next_check_ns, current
                if now_ns >= next_check_ns:
                    found_ns = start_ns + clock_ns(boot) - awake_ns()
                    next_check_ns = now_ns + SUSPENSION_CHECK_NS
                    if found_ns > offset_ns:
                        offset_ns = found_ns
                time_ms = (now_ns + offset_ns) // 1_000_000
                current = (min((time_ms + 1) * 1_000_000 - offset_ns, next_check_ns), time_ms)
                return time_ms

        self.timeline_ms: Callable[[], int] = timeline_ms
        self.wall_ms: Callable[[], int] = lambda: wall_ns() // 1_000_000
        self.elapsed_ns: Callable[[], int] = elapsed.perf_counter_ns

    def effort(self) -> tuple[float, float]:
        """See `Clock.effort`."""
        return elapsed.perf_counter() * 1000, elapsed.thread_time() * 1000

    def wait(self, lock: Lock, timeout_ms: int | None) -> bool:
        """See `Clock.wait`. Waits at most `MAX_WAIT_MS`."""
        if timeout_ms is None or timeout_ms > MAX_WAIT_MS:
            timeout_ms = MAX_WAIT_MS
        if timeout_ms <= 0:
            return lock.acquire(False)
        if sys.platform == "win32" and current_thread() is main_thread():
            return wait_in_steps(partial(lock.acquire, True), timeout_ms / 1000)
        return lock.acquire(True, timeout_ms / 1000)


class WallLead:
    """Measures how far the wall clock is ahead of the monotonic clock `Clock.timeline_ms`. The
    offset converts a timestamp from one clock to the other."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._lead_ms = 0

    def read_ms(self) -> int:
        """Returns how many milliseconds the wall clock is ahead of `Clock.timeline_ms`.

        Keeps returning the previous offset while that still fits the clocks' readings. Subtracting
        the readings on every call would make the offset jitter, because time passes between them
        and each is rounded down.
        """
        before = self._clock.timeline_ms()
        wall = self._clock.wall_ms()
        after = self._clock.timeline_ms()
        # Under a frozen date, the offset shrinks all the time. With the previous offset, a job with
        # `run_at=now` would be dated 1 ms early, and overtake the job before it.
        earliest = before if is_date_set_by_test() else before - 1
        if not earliest <= wall - self._lead_ms <= after + 1:
            self._lead_ms = wall - after
        return self._lead_ms


_ABSURD_DATE_MS = 1 << 43
"""A date after the year 2248 is ignored, because a job with a far later time could not be read."""


class SystemLead:
    """Converts between the timeline and the system's time, in which times are stored and sent.

    Unlike `WallLead`, this is cheap enough for every write. It ignores small differences, so it
    stays 0 until the system's clock is set. It also stays the same while a test freezes the date.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._wall_ms = clock.wall_ms
        self._is_virtual = getattr(clock, "is_virtual", False)
        self._checked_ms = -CLOCK_TOLERANCE_MS - 1
        self._lead_ms = 0

    def read_ms(self) -> int:
        """Returns what must be added to a time on the timeline to get the system's time."""
        wall = self._wall_ms()
        if not 0 <= wall - self._checked_ms <= CLOCK_TOLERANCE_MS or self._is_virtual:
            if abs(wall - self._clock.timeline_ms() - self._lead_ms) > CLOCK_TOLERANCE_MS:
                self._measure()
            self._checked_ms = wall
        return self._lead_ms

    def _measure(self) -> None:
        # A pause between the readings of the two clocks must not pass for a change of the date.
        now = self._clock.timeline_ms
        for _ in range(5):
            before, wall, after = now(), self._wall_ms(), now()
            if after - before <= 1:
                break
        lead_ms = wall - after
        is_usable = abs(lead_ms) > CLOCK_TOLERANCE_MS and wall < _ABSURD_DATE_MS
        self._lead_ms = lead_ms if is_usable else 0


class Ids(Protocol):
    """Where job ids, delivery tokens and random numbers come from. All three are attributes, so
    the hot path pays no method lookup."""

    job_id: Callable[[], str]
    token: Callable[[], str]
    random: Callable[[], float]


class SystemIds:
    """Job ids are UUIDv7, which sort by creation time. No two managers issue the same token."""

    def __init__(self) -> None:
        uuid7 = uuid_utils.uuid7
        prefix = os.urandom(8).hex() + "-"
        numbers = count(1)

        def job_id() -> str:
            return f"{uuid7()!s}"  # faster than calling `str`

        def token() -> str:
            return f"{prefix}{next(numbers)!r}"

        def salted_job_id() -> str:
            return f"{uuid7()!s:.28}{prefix:.8}"

        # After a fork that bypasses Python's fork hooks, uuid_utils produces the same random bits
        # in all child processes, so job ids could collide. Only the thread that forked could reseed
        # uuid_utils. Instead, `salted_job_id` ends each id with a part of the random `prefix`.
        self.job_id: Callable[[], str] = salted_job_id if forks.missed_hooks else job_id
        self.token: Callable[[], str] = token
        self.random: Callable[[], float] = random.Random().random


def new_secret() -> str:
    """Returns 32 random hexadecimal digits that cannot be guessed."""
    return os.urandom(16).hex()
