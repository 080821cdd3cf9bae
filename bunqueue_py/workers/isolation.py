"""Lets a job that was lost twice run alone in its process, so that the next crash has one suspect.

A crash ends the handlers of all queues, so all workers of a process share one `Isolation`. From the
claim of such a job until its outcome is reported, the isolation blocks the start of other jobs. The
job itself starts when the running handlers have returned.

A handler may wait for another job, which would then never start. So the isolation has a deadline,
which is renewed whenever a job starts alone. After the deadline nothing is blocked, until all
isolated jobs of the process have ended.
"""

from __future__ import annotations

from bunqueue_py._util import forks
from bunqueue_py._util.sync import LEAF, make_lock
from bunqueue_py.clock import Clock

LIMIT_MS = 60_000
"""How long a job waits to be alone, and how long it then keeps other jobs from starting."""
POLL_S = 0.01
"""How often a blocked worker checks again. Polling spares ordinary jobs a notification."""


class Isolation:
    """Decides which handlers may start. A `runner` is whatever calls a handler: a slot, or the call
    of a coroutine. Ordinary jobs take no lock while there is no isolated job."""

    def __init__(self, limit_ms: int) -> None:
        self._limit_ms = limit_ms
        self.reset()

    def reset(self) -> None:
        """Forgets all jobs and runners. A forked child has none of its parent's."""
        self._lock = make_lock("isolation", LEAF)
        self._runners: set[object] = set()
        #: the tokens of the isolated jobs, from their claim until their end
        self.tokens: set[str | None] = set()
        #: The deadline comes with its clock, because each manager may have another one.
        self._deadline: tuple[Clock, int] | None = None

    @property
    def is_blocking(self) -> bool:
        """Whether ordinary jobs must not start now."""
        if not self.tokens or self._deadline is None:
            return False
        clock, until_ms = self._deadline
        return clock.timeline_ms() < until_ms

    def add(self, token: str | None, clock: Clock) -> None:
        """Notes that a worker has claimed a job that must run alone."""
        with self._lock:
            if not self.tokens:
                self._renew_deadline(clock)
            self.tokens.add(token)

    def remove(self, token: str | None) -> None:
        """Notes that an isolated job has ended or was requeued."""
        self.tokens.discard(token)

    def enter(self, runner: object) -> bool:
        """Returns whether the runner may start ordinary jobs. If so, it must call `leave` later."""
        # Add the runner before the check. An isolated job that is claimed at this instant then
        # either sees the runner, or is seen by it.
        self._runners.add(runner)
        if not self.tokens:
            return True
        with self._lock:
            if self.is_blocking:
                self._runners.discard(runner)
                return False
            return True

    def enter_alone(self, runner: object, clock: Clock) -> bool:
        """Like `enter`, for an isolated job."""
        with self._lock:
            if not self._runners:
                self._renew_deadline(clock)
            elif self.is_blocking:
                return False
            self._runners.add(runner)
            return True

    def leave(self, runner: object) -> None:
        self._runners.discard(runner)

    def _renew_deadline(self, clock: Clock) -> None:
        self._deadline = clock, clock.timeline_ms() + self._limit_ms


process_isolation = Isolation(LIMIT_MS)
forks.on_fork(process_isolation.reset)
