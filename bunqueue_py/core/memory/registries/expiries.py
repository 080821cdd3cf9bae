"""Tracks when each queue next needs a clean-up, as when one of its keys expires."""

from __future__ import annotations

from heapq import heappop, heappush

from bunqueue_py.core.engine.alarms import NEVER, Alarm, DueTime
from bunqueue_py.core.util.locks import LEAF, make_lock


class Expiries:
    """The time of each queue's next clean-up. Only the earliest time of a queue is kept, because
    each clean-up schedules the following one. This object has its own lock, under which no other
    lock is taken."""

    def __init__(self, alarm: Alarm) -> None:
        self.due = DueTime(alarm)
        self._lock = make_lock("expiries", LEAF)
        self._times_ms: dict[str, int] = {}
        #: A heap of (clean-up time, queue name). An entry is ignored if `_times_ms` has another
        #: time for its queue.
        self._heap: list[tuple[int, str]] = []

    def plan(self, queue: str, time_ms: int | None) -> None:
        """Schedules a clean-up of the queue for `time_ms` at the latest. Does nothing for
        `None`."""
        if time_ms is not None:
            self.note(queue, time_ms)
            self.due.arm(time_ms)

    def note(self, queue: str, time_ms: int) -> None:
        """Records when the queue needs a clean-up, without waking or starting the scheduler
        thread. The thread sees this time only when it next cleans up, as after a call of `plan` for
        any queue."""
        if time_ms >= self._times_ms.get(queue, NEVER):
            return
        with self._lock:
            if len(self._heap) > 2 * len(self._times_ms):
                self._heap = sorted((ms, name) for name, ms in self._times_ms.items())
            heappush(self._heap, (time_ms, queue))
            self._times_ms[queue] = min(time_ms, self._times_ms.get(queue, NEVER))

    def take(self, now: int) -> str | None:
        """Removes and returns a queue that is due, or returns `None`."""
        with self._lock:
            # `while True` avoids a bug of Python 3.13 and 3.14: in a loop with a condition, Ctrl-C
            # can skip the release of the lock (see locking.md).
            while True:
                if not self._heap:
                    return None
                time_ms, queue = self._heap[0]
                if self._times_ms.get(queue) == time_ms:
                    if time_ms > now:
                        return None
                    del self._times_ms[queue]
                    return queue
                heappop(self._heap)

    def next_ms(self) -> int | None:
        """Returns a time no later than the next clean-up of any queue, or `None` if none is
        left."""
        with self._lock:
            return self._heap[0][0] if self._heap else None
