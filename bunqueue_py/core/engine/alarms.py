"""Alarms, by which other threads tell a maintenance task when it is due."""

from __future__ import annotations

import threading
from collections.abc import Callable

from bunqueue_py.core.clock import Clock
from bunqueue_py.core.util.locks import LEAF, holds_engine_locks, make_lock

NEVER = 1 << 62


@holds_engine_locks
class Alarm:
    """The next wake-up time of a thread that runs maintenance tasks. The thread waits in `sleep`.

    Any thread may move the time earlier with `set`. For overdue work, pass the present time, never
    a past one. A late wake-up is taken to mean that the process was frozen for that long.

    `due_ms` may be read without the lock, to skip a needless `set`. `needs_start` is true if a time
    is set but the thread has not been started. The caller must then call `start`, with no lock
    held.
    """

    __slots__ = ("_wakeup", "_lock", "_rung", "due_ms", "needs_start", "served", "start")

    def __init__(self) -> None:
        self._lock = make_lock("alarm", LEAF)
        self._wakeup = threading.Lock()
        self._wakeup.acquire()
        self._rung = False
        self.due_ms = NEVER
        self.served = True
        self.needs_start = False
        self.start: Callable[[], None] = lambda: None

    def set(self, due_ms: int) -> None:
        """Moves the scheduler thread's next wake-up to `due_ms`, if that is earlier. This
        interrupts the thread's sleep, so that it reads the new time."""
        with self._lock:
            if due_ms < self.due_ms:
                # Wake the sleeping thread before changing `due_ms`. In the other order, an
                # exception between the two steps would let the thread sleep past the new time. The
                # thread still sees the new time, because it first waits for `_lock`.
                self._ring()
                self.due_ms = due_ms
                self.needs_start = not self.served

    def move(self, due_ms: int) -> None:
        """Sets the wake-up time, whether earlier or later. A sleeping thread would not notice the
        change, so use this only if no thread waits in `sleep`."""
        self.due_ms = due_ms

    def ring(self) -> None:
        """Wakes the scheduler thread from `sleep` now, even if nothing is due."""
        with self._lock:
            self._ring()

    def clear(self) -> None:
        """Clears the wake-up time. The maintenance loop calls this before it runs the due tasks."""
        with self._lock:
            self.due_ms = NEVER

    def sleep(self, clock: Clock) -> None:
        """Blocks until the time `due_ms`, or until `set` or `ring` wakes this thread earlier."""
        due = self.due_ms
        clock.wait(self._wakeup, None if due >= NEVER else max(0, due - clock.timeline_ms()))
        with self._lock:
            if self._rung:
                # `_ring` may have released `_wakeup` after the wait timed out. Acquire `_wakeup`
                # again, or the next sleep would end at once.
                self._wakeup.acquire(False)
                self._rung = False

    def _ring(self) -> None:
        if not self._rung:
            # Release `_wakeup` before setting `_rung`. An exception in between then causes an extra
            # wake-up at worst, instead of a lost one.
            if self._wakeup.locked():
                self._wakeup.release()
            self._rung = True


@holds_engine_locks
class DueTime:
    """The time at which one maintenance task runs next. The task does not run until `arm` has set a
    time.

    `arm` may be called under a shard's lock, and does not start the scheduler thread. If that
    thread is not running yet, the caller starts it with `Alarm.start`, with no lock held.
    """

    __slots__ = ("_alarm", "_lock", "due_ms")

    def __init__(self, alarm: Alarm) -> None:
        self._alarm = alarm
        self._lock = make_lock("due time", LEAF)
        self.due_ms = NEVER

    def arm(self, due_ms: int) -> None:
        """Schedules the maintenance task for `due_ms`, unless it is already scheduled earlier."""
        if due_ms >= self.due_ms:
            return
        with self._lock:
            if due_ms < self.due_ms:
                self.due_ms = due_ms
        self._alarm.set(due_ms)

    def take(self, now: int) -> int | None:
        """If the task is due, clears the due time and returns how late it is; otherwise `None`."""
        with self._lock:
            late = now - self.due_ms
            if late < 0:
                return None
            self.due_ms = NEVER
            return late
