"""`ClaimLock`: lets one thread of a worker claim jobs, while its other idle threads sleep."""

from __future__ import annotations

import threading

from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.workers.executor import Slot


class ClaimLock:
    """Decides which slot (thread) may claim jobs. The other slots wait without using the CPU.

    A slot releases the lock before it runs its jobs. If jobs are very short, it keeps the lock
    while it runs them, because a second thread would only compete for the GIL. If such a handler
    blocks, the heartbeat thread revokes the lock.
    """

    __slots__ = ("_guard", "_kept_by", "idle_slots", "lock")

    def __init__(self) -> None:
        #: held by the slot that may claim jobs
        self.lock = threading.Lock()
        self._guard = make_lock("claim lock", LEAF)
        self._kept_by: Slot | None = None
        #: the slots that wait for the lock
        self.idle_slots: set[Slot] = set()

    def acquire(self, slot: Slot) -> None:
        self.idle_slots.add(slot)
        self.lock.acquire()
        self.idle_slots.discard(slot)
        slot.has_claim_lock = True

    def release(self, slot: Slot) -> None:
        slot.has_claim_lock = False
        self.lock.release()

    def keep(self, slot: Slot) -> None:
        """Records that the slot goes on holding the claim lock while it runs its jobs. From now on,
        another thread can release the lock with `revoke`."""
        slot.has_claim_lock = False
        with self._guard:
            self._kept_by = slot

    def stop_keeping(self, slot: Slot) -> bool:
        """Undoes `keep`, without releasing the claim lock. Returns True if the lock was still held
        for the slot, in which case the caller must use or release it. Returns False if the slot had
        not called `keep`, or the lock was revoked."""
        with self._guard:
            kept = self._kept_by is slot
            if kept:
                self._kept_by = None
            return kept

    @property
    def is_kept(self) -> bool:
        """Whether a slot is running jobs without having released the claim lock."""
        return self._kept_by is not None

    def is_kept_by(self, slot: Slot) -> bool:
        return self._kept_by is slot

    def revoke(self, slot: Slot) -> None:
        """Releases the claim lock if the slot has held on to it while running jobs, so that other
        slots can claim again."""
        if self._kept_by is slot and self.stop_keeping(slot):
            self.lock.release()
