"""`SharedMessages`: lets the threads of a worker share their round trips to the owner of a file, or
to PostgreSQL.

A round trip costs more than a short job, and most jobs must not be prefetched. So a slot whose
handler has returned leaves its ack here, and becomes idle. The slot with the claim lock sends all
such acks in one message, which also claims one job for each idle slot. Acks that become ready
during that message go into the next one.

Any free slot takes the next of the claimed jobs, even one whose own ack is still here. So one
thread usually runs all very short jobs of a message, and no other thread has to wake up for them.

Each job and each batch of acks that waits here has an idle slot of its own. So the worker holds no
more jobs than it has slots, and no job or ack waits for a handler to return.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from typing import TypeVar

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.engine.interface import ClaimSpec, Engine, SendAcksApart
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import OPTIONS
from bunqueue_py.core.workers.claim_lock import ClaimLock
from bunqueue_py.core.workers.executor import Finished, Slot
from bunqueue_py.core.workers.pending_acks import PendingAcks

T = TypeVar("T")

MAX_WAIT_S = 0.001
"""How long after a reply its jobs may still start before the waiting acks are sent."""


class SharedMessages:
    """The acks that wait for a worker's next message, and the jobs that its last one has brought.

    `ack_and_claim` sends acks together with a claim, or with none, and returns the claimed jobs.
    """

    def __init__(
        self,
        claim_lock: ClaimLock,
        acks: PendingAcks,
        ack_and_claim: Callable[[list[Finished], ClaimSpec | None], list[Job]],
        requeue: Callable[[list[Job]], None],
    ) -> None:
        self._claim_lock = claim_lock
        self._acks = acks
        self._ack_and_claim = ack_and_claim
        self._requeue = requeue
        #: the jobs that were claimed for idle slots
        self.jobs: deque[Job] = deque()
        self._send_by_s = 0.0
        #: the acks for the next message, in one batch from each slot
        self._batches: deque[list[Finished]] = deque()
        #: the batches that the engine has refused to take together. Each needs a thread of its own
        self._refused: deque[list[Finished]] = deque()
        #: Held while acks are being sent. A claim that overtook them would let the engine see more
        #: active jobs than the worker has slots.
        self._sending = threading.Lock()
        #: whether a message with acks is under way, which the engine may yet refuse
        self._awaits_reply = False
        #: whether the slot with the claim lock is in a claim that may wait for jobs
        self._is_waiting = False
        #: how many claims are still made for all idle slots, before prefetch is tried again
        self._claims_before_prefetch = 0
        self._last_size = 0
        #: whether the last job may not be prefetched, and so probably the next one neither
        self._last_was_single = False

    @property
    def has_acks(self) -> bool:
        return bool(self._batches)

    def add_acks(self, slot: Slot, last: Finished) -> None:
        """Keeps the slot's acks for the next message. The slot must call `take_job_or_claim_lock`
        or `settle` next."""
        self._batches.append(self._acks.take(slot, last))

    def take_job_or_claim_lock(self, slot: Slot) -> Job | None:
        """Returns a job that another slot has claimed. Returns `None` if there is none, once this
        slot has the claim lock."""
        claim_lock = self._claim_lock
        while True:
            if self.jobs or self._refused:
                if slot.has_claim_lock:
                    claim_lock.release(slot)
                if (job := self._take_job(slot)) is not None:
                    return job
            if slot.has_claim_lock:
                return None
            # This slot has added its acks before it reads these flags, and the slot that sets a
            # flag looks for acks afterwards. So no ack stays behind a lock that is held for long.
            if (self._batches or self._awaits_reply) and (self._is_waiting or claim_lock.is_kept):
                self._send_acks(slot)
            else:
                claim_lock.acquire(slot)

    def _take_job(self, slot: Slot) -> Job | None:
        is_late = self._batches and elapsed.monotonic() > self._send_by_s
        if is_late and not self._sending.locked():
            self._send_acks(slot)
        elif self._refused:
            self._send_refused(slot)
        return _pop(self.jobs)

    def claim(self, slot: Slot, claim: ClaimSpec, engine: Engine) -> list[Job]:
        """Sends the acks, and returns the next jobs of the slot, which holds the claim lock. Waits
        for jobs only if there was no ack to send."""
        try:
            with self._sending:
                if self._refused:  # The idle slots must send these first.
                    return []
                # Count the idle slots before taking the acks, so that none is counted whose ack is
                # left behind.
                self._extend_to_idle_slots(claim)
                self._is_waiting = True
                jobs = None
                if self._batches:
                    self._is_waiting = False
                    jobs = self._send(slot, claim)
            if jobs is None:
                jobs = engine.claim(claim, slot.handle)
        finally:
            self._is_waiting = False
        self._note_claimed(claim, jobs)
        if claim.prefetch or len(jobs) < 2:
            return jobs
        self._send_by_s = elapsed.monotonic() + MAX_WAIT_S
        self.jobs.extend(jobs[1:])
        return jobs[:1]

    def _extend_to_idle_slots(self, claim: ClaimSpec) -> None:
        """Makes the claim take one job for each idle slot, unless it is likely to prefetch."""
        if not claim.prefetch or self._last_was_single or self._claims_before_prefetch > 0:
            claim.prefetch = False
            claim.limit = 1 + len(self._claim_lock.idle_slots)

    def _note_claimed(self, claim: ClaimSpec, jobs: list[Job]) -> None:
        if not jobs:
            return
        options = jobs[-1]._row[OPTIONS]
        self._last_was_single = (
            options.forbids_any_prefetch if claim.with_deadlines else options.forbids_prefetch
        )
        if not claim.prefetch:
            self._last_size = len(jobs)
            self._claims_before_prefetch = min(self._claims_before_prefetch, len(jobs)) - 1
        elif len(jobs) == 1 and self._claim_lock.idle_slots:
            # A limit may forbid prefetch. A claim for the idle slots would have got about
            # `_last_size` jobs, so make that many such claims before the next try.
            self._claims_before_prefetch = max(1, self._last_size)

    def settle(self, slot: Slot) -> None:
        """Requeues the jobs and sends the acks, for a slot that is no longer idle."""
        # The jobs come first: a slot that has taken one of them has added its acks before.
        if self.jobs:
            self._requeue(_pop_all(self.jobs))
        if self._batches or self._refused:
            self._send_acks(slot)

    def leave_acks_to_heartbeat(self, slot: Slot) -> None:
        """Like `settle`, for a slot that backs off after an error, and so must not try to send."""
        for batch in _pop_all(self._batches) + _pop_all(self._refused):
            self._acks.put_back(slot, batch)

    def _send_acks(self, slot: Slot) -> None:
        with self._sending:
            self._send(slot, None)
        self._send_refused(slot)

    def _send(self, slot: Slot, claim: ClaimSpec | None) -> list[Job]:
        if not self._batches:
            return []
        self._awaits_reply = True
        try:
            batches = _pop_all(self._batches)
            return self._send_batches(slot, batches, claim) if batches else []
        finally:
            self._awaits_reply = False

    def _send_batches(
        self, slot: Slot, batches: list[list[Finished]], claim: ClaimSpec | None
    ) -> list[Job]:
        try:
            jobs = self._ack_and_claim([each for batch in batches for each in batch], claim)
        except SendAcksApart:
            self._refused.extend(batches)
            return []
        except BaseException:
            for batch in batches:
                self._acks.put_back(slot, batch)
            raise
        for batch in batches:
            self._acks.forget(batch)
        return jobs

    def _send_refused(self, slot: Slot) -> None:
        """Sends one batch at a time. If one blocks this slot, other slots send the rest."""
        try:
            while (batch := _pop(self._refused)) is not None:
                self._acks.send_taken(slot, batch)
        except BaseException:
            self.leave_acks_to_heartbeat(slot)
            raise


def _pop(items: deque[T]) -> T | None:
    """Takes the first item of a deque from which other threads take items too."""
    try:
        return items.popleft()
    except IndexError:
        return None


def _pop_all(items: deque[T]) -> list[T]:
    taken = []
    while items and (item := _pop(items)) is not None:
        taken.append(item)
    return taken
