"""Threads and coroutines that wait for a job. Guarded by the shard's lock."""

from __future__ import annotations

import contextlib
import threading
from collections import deque
from collections.abc import Callable
from itertools import islice

from bunqueue_py.core.util.locks import holds_engine_locks
from bunqueue_py.types import ANY, GroupChoice

LONGEST_S = 60.0


@holds_engine_locks
class Waiter:
    """A thread that waits, for example for a job to claim or for a job's outcome. It blocks on
    `lock` until `wake` releases that lock. After `rearm`, the object can serve another wait."""

    __slots__ = ("wanted_group", "cancelled", "lock", "woken")

    def __init__(self, wanted_group: GroupChoice = ANY) -> None:
        #: The jobs that this waiter takes: those of one group, those without a group (`None`), or
        #: `ANY`.
        self.wanted_group = wanted_group
        self.lock = threading.Lock()
        self.lock.acquire()
        self.woken = False
        self.cancelled = False

    def wake(self) -> None:
        """Ends the current wait, or the next one if the thread is not waiting yet."""
        if not self.woken:
            # Release the lock before setting `woken`, so that an exception in between cannot leave
            # the thread asleep but marked as woken. The next call may then find the lock released
            # already, which raises `RuntimeError`.
            try:  # `contextlib.suppress` would add three function calls to every wake-up.
                self.lock.release()
            except RuntimeError:
                pass
            self.woken = True

    def rearm(self) -> None:
        """Prepares for another wait. No other thread may be calling `wake`."""
        self.lock.acquire(False)
        self.woken = False


class Waiters:
    """The threads that wait for a job, which are woken in order of arrival. Only the first waiter
    also wakes by itself when the next delayed job is due, at `timer_ms`."""

    __slots__ = ("line", "any_for_group", "timer_ms")

    def __init__(self) -> None:
        self.line: deque[Waiter] = deque()
        self.timer_ms: int | None = None
        #: Whether any waiter has ever restricted its jobs by group (`wanted_group` is not `ANY`).
        self.any_for_group = False

    def __len__(self) -> int:
        return len(self.line)

    def join(self, waiter: Waiter, *, first: bool) -> None:
        """Adds a waiter to the end of the line, or with `first` to its front. `first` is for a
        waiter that has found no job after it was woken, or that was at the front before."""
        waiter.rearm()
        if waiter.wanted_group is not ANY:
            self.any_for_group = True
        if first:
            self.line.appendleft(waiter)
        else:
            self.line.append(waiter)

    def leave(self, waiter: Waiter) -> bool:
        """Removes a waiter, if it is still in the line; returns whether it was the first one."""
        if self.line and self.line[0] is waiter:
            self.line.popleft()
            self.timer_ms = None
            return True
        if waiter in self.line:
            self.line.remove(waiter)
        return False

    def wake(self, n: int = 1) -> None:
        """Wakes the first n waiters."""
        line = self.line
        if n > 0:
            self.timer_ms = None
        while n > 0 and line:
            line[0].wake()
            line.popleft()
            n -= 1

    def wake_eligible(self, n: int, eligible: Callable[[GroupChoice], bool]) -> None:
        """Wakes the first n waiters for whose group `eligible` returns true."""
        for waiter in list(islice((w for w in self.line if eligible(w.wanted_group)), n)):
            waiter.wake()
            self.leave(waiter)

    def due(self, time_ms: int) -> None:
        """Notes that a job is due at `time_ms`. If the first waiter would sleep past that time,
        wakes the waiter so that it sets a new timer."""
        if self.line and (self.timer_ms is None or time_ms < self.timer_ms):
            self.wake(1)


class LoopWaiter(Waiter):
    """A coroutine that waits on the running event loop, for example for a job to claim.

    Waking the coroutine calls into the event loop, which must not happen while a lock is held. So
    `wake` passes that call to the function `post`, which runs it soon on another thread.
    """

    __slots__ = ("_event", "_loop", "_post")

    def __init__(
        self, post: Callable[[Callable[[], None]], None], wanted_group: GroupChoice = ANY
    ) -> None:
        import asyncio

        super().__init__(wanted_group)
        self._loop = asyncio.get_running_loop()
        self._event = asyncio.Event()
        self._post = post

    def wake(self) -> None:
        """Ends the coroutine's current wait, or the next one if it is not waiting yet."""
        if not self.woken:
            super().wake()
            self._post(self._ring)

    def rearm(self) -> None:
        """Prepares for another wait. No other thread may be calling `wake`."""
        super().rearm()
        self._event.clear()

    async def sleep(self, timeout_ms: int | None) -> None:
        """Waits until it is woken or the time has passed. May end early."""
        seconds = LONGEST_S if timeout_ms is None else min(timeout_ms / 1000, LONGEST_S)
        alarm = self._loop.call_later(seconds, self._event.set)
        try:
            await self._event.wait()
        finally:
            alarm.cancel()

    def _ring(self) -> None:
        # the loop may have been closed in the meantime
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(self._event.set)
