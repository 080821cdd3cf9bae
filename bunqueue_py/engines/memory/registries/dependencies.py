"""Which jobs wait for which others, and which ends of jobs their dependents do not know yet."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable
from typing import NamedTuple

from bunqueue_py._util.sync import LEAF, make_lock

LIVE = -1
"""The state of a dependency that is pending, blocked or active."""
DONE, DEAD, GONE, FREED, KEPT, RETRIED, REVIEW_ALL = range(7)
"""The kinds of effects. The job completed (DONE), failed for good (DEAD), or was deleted without
having completed (GONE). It left a proof that no job needs any more (FREED), or that a new dependent
needs (KEPT). It had ended and runs again (RETRIED). Or everything is to be checked again
(REVIEW_ALL)."""


class Effect(NamedTuple):
    """What the dependents of `job_id` must be told. `queue`: where that job is or was."""

    kind: int
    job_id: str
    queue: str


class Dependencies:
    """Maps each job to the live jobs that depend on it, or have depended on it: to a single id,
    since there is nearly always one, or to several.

    `dependents` may be read without the lock, to skip everything here for jobs without dependents.

    `pending` are the effects that are to be applied, oldest first, by one thread at a time. An
    effect stays in it until it is applied, so that an exception loses none; applying one twice does
    no harm. `apply_effects` applies them; the engine sets it.
    """

    __slots__ = ("_head", "_lock", "_since_ms", "_turn", "apply_effects", "dependents", "pending")

    def __init__(self) -> None:
        self._lock = make_lock("dependencies", LEAF)
        #: held by the thread that applies effects. No other thread ever waits for it
        self._turn = threading.Lock()
        self._head: Effect | None = None
        self._since_ms = 0
        self.dependents: dict[str, str | dict[str, None]] = {}
        self.pending: deque[Effect] = deque()
        self.apply_effects: Callable[[], object] = lambda: None

    def register(self, job_id: str, waits_for: Iterable[str]) -> None:
        """Makes the job a dependent of those others."""
        with self._lock:
            dependents = self.dependents
            for other in waits_for:
                known = dependents.setdefault(other, job_id)
                if not isinstance(known, str):
                    known[job_id] = None
                elif known != job_id:
                    # a new dictionary: other threads read the old value without the lock
                    dependents[other] = {known: None, job_id: None}

    def unregister(self, job_id: str, waited_for: Iterable[str]) -> list[str]:
        """Ends that the job is a dependent of those others. Returns those without a dependent
        now."""
        freed: list[str] = []
        with self._lock:
            dependents = self.dependents
            for other in waited_for:
                known = dependents.get(other)
                if known is job_id or known == job_id:
                    del dependents[other]
                    freed.append(other)
                elif isinstance(known, dict) and job_id in known:
                    del known[job_id]
                    if not known:
                        del dependents[other]
                        freed.append(other)
        return freed

    def waiting_for(self, job_id: str) -> tuple[str, ...]:
        """The ids of the job's dependents."""
        known = self.dependents.get(job_id, ())
        # `tuple` copies in one step of the interpreter, which needs no lock
        return (known,) if isinstance(known, str) else tuple(known)

    def everything(self) -> dict[str, tuple[str, ...]]:
        """Every job that has dependents, with their ids."""
        with self._lock:
            return {
                job_id: (known,) if isinstance(known, str) else tuple(known)
                for job_id, known in self.dependents.items()
            }

    # -- effects -----------------------------------------------------------------------------

    def begin(self, *, force: bool = False) -> bool:
        """Returns whether the caller may apply effects, and then has to call `end`: no other thread
        does. `force`: take over from a thread that was interrupted."""
        return self._turn.acquire(False) or force

    def end(self) -> None:
        """The caller has stopped applying effects. It must look at `pending` once more after this:
        a thread that has added one in between relied on it."""
        try:
            self._turn.release()
        except RuntimeError:  # after `force` two threads end, and the other one was first
            return

    def stuck_for(self, now: int) -> int:
        """How long (ms) the same effect has been in work, as far as earlier calls of this have
        seen it; 0 if none is."""
        head = self.pending[0] if self.pending and self._turn.locked() else None
        if head is None or head is not self._head:
            self._head, self._since_ms = head, now
        return now - self._since_ms

    def check(self) -> None:
        """Asserts its invariants."""
        assert all(self.dependents.values()), "a job that nobody waits for"
