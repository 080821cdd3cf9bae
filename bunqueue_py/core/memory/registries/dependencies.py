"""Which jobs wait for which others, and the outcomes that have not reached their dependents yet."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterable
from typing import NamedTuple

from bunqueue_py.core.util.locks import LEAF, make_lock

LIVE = -1
"""The state of a dependency that is pending, blocked or active."""
DONE, DEAD, GONE, FREED, KEPT, NEEDED, RETRIED, REVIEW_ALL, IDLE = range(9)
"""The kinds of `Effect`:

- `DONE`: the job has completed.
- `DEAD`: the job has failed permanently.
- `GONE`: the job was deleted without having completed.
- `FREED`: no dependent needs the job's tombstone any more.
- `KEPT`: a new or retried dependent needs the job's tombstone.
- `NEEDED`: a dependent needs the job's result, which only the file may have.
- `RETRIED`: the job had ended, and runs again.
- `REVIEW_ALL`: all dependencies must be checked again.
- `IDLE`: a dead letter depends on the job, so its result should be left to the file.
"""


class Effect(NamedTuple):
    """A change of job `job_id` that must be applied to its dependents. `queue`: the job's queue."""

    kind: int
    job_id: str
    queue: str


class Dependencies:
    """The dependents of each job, and the changes that have yet to be applied to them.

    - `dependents`: maps a job's id to the unfinished or failed jobs that depend on it, even if they
      no longer wait for it. The value is a plain id in the usual case of one dependent. It may be
      read without the lock, to skip jobs without dependents.
    - `pending`: the effects to apply, oldest first, by one thread at a time. An effect stays here
      until it is applied, so that an exception loses none. Applying one twice does no harm.
    - `apply_effects`: the function that applies them. The engine sets it.
    """

    def __init__(self) -> None:
        self._lock = make_lock("dependencies", LEAF)
        #: Held by the one thread that works through `pending`. Other threads only try the lock, and
        #: leave their entries to that thread if it is held.
        self._applying = threading.Lock()
        self._head: Effect | None = None
        self._since_ms = 0
        self.dependents: dict[str, str | dict[str, None]] = {}
        self.pending: deque[Effect] = deque()
        #: The time from which the scheduler thread applies the effects in `pending`, as a
        #: fallback. Until then, the threads that added the effects are expected to apply them.
        self.overdue_ms = 0
        self.apply_effects: Callable[[], object] = lambda: None

    def register(self, job_id: str, waits_for: Iterable[str]) -> None:
        """Makes the job a dependent of each job in `waits_for`."""
        with self._lock:
            dependents = self.dependents
            for other in waits_for:
                ids = dependents.setdefault(other, job_id)
                if not isinstance(ids, str):
                    ids[job_id] = None
                elif ids != job_id:
                    # A second dependent turns the plain id into a dictionary. Fill the dictionary
                    # before storing it, because other threads read without the lock.
                    dependents[other] = {ids: None, job_id: None}
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue

    def unregister(self, job_id: str, waited_for: Iterable[str]) -> list[str]:
        """Removes the job from the dependents of each job in `waited_for`. Returns the ids of the
        jobs that have lost their last dependent."""
        freed: list[str] = []
        with self._lock:
            dependents = self.dependents
            for other in waited_for:
                ids = dependents.get(other)
                if ids is job_id or ids == job_id:
                    del dependents[other]
                    freed.append(other)
                elif isinstance(ids, dict) and job_id in ids:
                    del ids[job_id]
                    if not ids:
                        del dependents[other]
                        freed.append(other)
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue
        return freed

    def waiting_for(self, job_id: str) -> list[str]:
        """The ids of the job's dependents."""
        ids = self.dependents.get(job_id, ())
        # `list()` copies the ids atomically, so no lock is needed.
        return [ids] if isinstance(ids, str) else list(ids)

    def everything(self) -> dict[str, tuple[str, ...]]:
        """Every job that has dependents, with their ids."""
        with self._lock:
            return {
                job_id: (ids,) if isinstance(ids, str) else tuple(ids)
                for job_id, ids in self.dependents.items()
            }

    # -- effects -----------------------------------------------------------------------------

    def begin(self, *, force: bool = False) -> bool:
        """Tries, without waiting, to get the exclusive right to apply the changes in `pending` to
        dependent jobs. If this returns true, the caller must call `end` later. With `force`, the
        caller takes over from a thread that was interrupted."""
        return self._applying.acquire(False) or force

    def end(self) -> None:
        """Lets other threads apply effects again. The caller must then check `pending` once more,
        because another thread may have added an effect and left it to the caller."""
        try:
            self._applying.release()
        except RuntimeError:
            # After `begin(force=True)`, two threads call `end`. The other thread has released the
            # lock.
            return

    def stuck_for(self, now: int) -> int:
        """Returns for how many ms a thread has been applying the first entry of `pending`, or 0 if
        no thread is applying one. The time counts from the first call of this method that saw the
        entry."""
        head = self.pending[0] if self.pending and self._applying.locked() else None
        if head is None or head is not self._head:
            self._head = head
            self._since_ms = now
        return now - self._since_ms
