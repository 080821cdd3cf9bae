"""Lets a job that was lost twice run alone in its process, so that the next crash has one suspect.

A crash ends the handlers of all queues, so all workers of a process share one `Isolation`. From
the claim of such a job until its outcome is reported, the isolation blocks the start of other
jobs. The job itself starts when the running handlers have returned.

One crash can leave many suspects. So that other queues do not wait for all of them, each job that
has run alone is followed by a turn in which only ordinary jobs start.

A handler may wait for another job, which would then never start. So the isolation has a deadline,
which is renewed whenever a job starts alone. After the deadline nothing is blocked, until all
isolated jobs of the process have ended.
"""

from __future__ import annotations

from bunqueue_py.core.clock import Clock, elapsed
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import LEAF, make_lock

LIMIT_MS = 60_000
"""The time limit for isolating a job that is suspected of a crash. The job waits at most this long
for other handlers to return, and then keeps other jobs from starting for at most this long."""
MIN_TURN_S = 0.05
MAX_TURN_S = 1.0
"""The bounds of a turn: the period after a job has run alone, in which only ordinary jobs start.
Within these bounds, a turn lasts as long as that job has run. Turns use real time even with a
virtual clock, because the workers poll in real time."""
POLL_S = 0.01
"""How often a worker checks whether it may start a job, while some job runs alone or waits to do
so. Because workers poll, an ordinary job need not notify them when it ends."""


class Isolation:
    """Decides which handlers may start, so that a job that is suspected of a crash (an isolated
    job) runs alone in the process.

    A `runner` is whatever calls a handler: a thread's slot, or the call of a coroutine. Ordinary
    jobs take no lock while there is no isolated job.
    """

    def __init__(self, limit_ms: int) -> None:
        self._limit_ms = limit_ms
        self.reset()

    def reset(self) -> None:
        """Forgets all jobs and running handlers. Also called in the child after a fork, where the
        parent's handlers do not run."""
        self._lock = make_lock("isolation", LEAF)
        self._runners: set[object] = set()
        #: the tokens of the jobs that must run alone, from their claim until their end
        self.tokens: set[str | None] = set()
        #: The time until which a job that must run alone keeps other jobs from starting. The time
        #: is stored with its clock, because each manager may have a different clock.
        self._deadline: tuple[Clock, int] | None = None
        #: the runner whose job has started alone, and when it did
        self._alone: object = None
        self._alone_since_s = 0.0
        self._turn_until_s = 0.0

    @property
    def is_blocking(self) -> bool:
        """Whether ordinary jobs must not start now, because a job runs alone or waits to do so."""
        return self._is_before_deadline() and not self._turn_left_s()

    def _turn_left_s(self) -> float:
        return max(0.0, self._turn_until_s - elapsed.monotonic())

    def _is_before_deadline(self) -> bool:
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
        """Forgets a job that had to run alone, after it has ended or was requeued."""
        self.tokens.discard(token)

    def enter(self, runner: object) -> bool:
        """Registers `runner`, a thread's slot or a coroutine call, as running ordinary jobs.
        Returns False instead if a job that must run alone blocks them. After True, the runner must
        call `leave` when its jobs have ended."""
        # Add the runner before checking `tokens`. If another thread claims a job that must run
        # alone at this instant, either that job waits for this runner, or the check finds its
        # token.
        self._runners.add(runner)
        if not self.tokens:
            return True
        with self._lock:
            if self.is_blocking:
                self._runners.discard(runner)
                return False
            return True

    def enter_alone(self, runner: object, clock: Clock) -> bool:
        """Returns whether `runner` may now start a job that must run alone. The job waits until no
        other handler runs, or until the deadline. It also waits out any period that is reserved for
        ordinary jobs. After True, the runner must call `leave` later."""
        with self._lock:
            if self._turn_left_s():
                return False
            if not self._runners:
                self._renew_deadline(clock)
                self._alone = runner
                self._alone_since_s = elapsed.monotonic()
            elif self.is_blocking:
                return False
            self._runners.add(runner)
            return True

    def leave(self, runner: object) -> None:
        if runner is self._alone:
            self._begin_turn()
        self._runners.discard(runner)

    def _begin_turn(self) -> None:
        with self._lock:
            self._alone = None
            assert self._deadline is not None
            clock, until_ms = self._deadline
            if clock.timeline_ms() >= until_ms:
                # The time limit of the isolation has passed, so ordinary jobs can start anyway.
                # There is no need to reserve a period for them.
                return
            now = elapsed.monotonic()
            self._turn_until_s = now + min(max(now - self._alone_since_s, MIN_TURN_S), MAX_TURN_S)
            self._renew_deadline(clock)

    def _renew_deadline(self, clock: Clock) -> None:
        # After a job has run alone, ordinary jobs may start for a short time (`turn_ms`). Add that
        # time, so that the last of them also has the full `_limit_ms` to finish.
        turn_ms = round(self._turn_left_s() * 1000)
        self._deadline = clock, clock.timeline_ms() + turn_ms + self._limit_ms


process_isolation = Isolation(LIMIT_MS)
forks.on_fork(process_isolation.reset)
