"""`Prefetch`: lets a thread claim several short jobs at once, and ack them together.

The jobs of one claim are a *round*. Its first job counts as started, and the others wait in the
slot. While a handler is slow, the heartbeat thread does what the slot cannot; see `Prefetch.beat`.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

from bunqueue_py.core.engine.interface import ClaimSpec, Engine, Start
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import CUSTOM_ID, DEDUP, OPTIONS, with_start
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.workers.claim_lock import ClaimLock
from bunqueue_py.core.workers.executor import ExecutorSetup, Finished, Slot
from bunqueue_py.core.workers.pending_acks import PendingAcks
from bunqueue_py.core.workers.prefetch_tuner import KEEP_CLAIM_LOCK_AT, PrefetchTuner

CLAIM_WAIT_S = 30
"""How long `without_prefetch` waits for a claim that is under way. Only an outage takes so long."""


@dataclass(slots=True, eq=False, repr=False)
class _Round:
    """The latest round of one slot."""

    #: The jobs that have not started. Other threads take them too, to requeue them. Each pop is
    #: atomic, so every job is taken exactly once.
    jobs: deque[Job] = field(default_factory=deque)
    size: int = 0
    began_ms: int = 0
    began_ns: int = 0
    #: the thread's CPU time at the beginning, if the slot keeps the claim lock during the round
    began_cpu_ms: float | None = None
    #: the last job of whose start the engine knows; `None` unless prefetched jobs are being run
    reported: Job | None = None
    #: held from the start of a claim that may prefetch, until its jobs are in `jobs`
    fetch_lock: threading.RLock = field(default_factory=threading.RLock)
    #: held while jobs are on their way back to the queue
    requeue_lock: threading.RLock = field(default_factory=threading.RLock)
    #: Whether `requeue_lock` is held. The slot must not claim meanwhile, or later jobs would run
    #: before the requeued ones.
    is_requeuing: bool = False


class Prefetch:
    """The prefetched jobs of one worker. For each round, a slot calls `claim`, `begin_round`, then
    `holds_ack` and `next_job` after each handler, and `end_round`."""

    def __init__(
        self,
        setup: ExecutorSetup,
        claim_lock: ClaimLock,
        acks: PendingAcks,
        requeue: Callable[[list[Job]], None],
        send_overdue_acks: Callable[[Slot], None],
        *,
        shares_gil: bool,
    ) -> None:
        options = setup.options
        self._queue = setup.queue
        self._claim_lock = claim_lock
        self._acks = acks
        self._requeue = requeue
        self._send_overdue_acks = send_overdue_acks
        fixed = 1 if options.rate or options.batch or options.pool else options.prefetch
        self._tuner = PrefetchTuner(fixed, setup.engine.batch_ms, shares_gil=shares_gil)
        self._rounds: dict[Slot, _Round] = {}
        self._lock = make_lock(f"prefetch of {setup.name}", LEAF)
        #: how many calls of `without_prefetch` are under way
        self._bans = 0
        #: how often `requeue_prefetched` was called
        self._requeues = 0
        #: whether the heartbeat thread may be sending acks or requeuing jobs in place of a slot
        self.is_checking = False
        self.bind(setup.engine)

    def bind(self, engine: Engine) -> None:
        self._engine = engine
        self._tuner.batch_ms = engine.batch_ms
        #: the ids of jobs whose outcome a caller waits for. Their acks are not held
        self._watched = engine.watched(self._queue)

    def add_slot(self, slot: Slot) -> None:
        # A new dict, because other threads may be iterating over the old one.
        self._rounds = {**self._rounds, slot: _Round()}

    def jobs(self) -> list[Job]:
        """Returns the jobs that have not started."""
        return [job for each in self._rounds.values() for job in each.jobs.copy()]

    @property
    def is_in_round(self) -> bool:
        """Whether a slot is running a round of several jobs."""
        rounds = self._rounds.items()
        return any(slot.is_busy and each.reported is not None for slot, each in rounds)

    def has_jobs(self, slot: Slot) -> bool:
        return bool(self._rounds[slot].jobs)

    def claim(
        self, slot: Slot, claim: ClaimSpec, send: Callable[[Slot, ClaimSpec], list[Job]]
    ) -> Job | None:
        """Makes a claim of one job larger if jobs are short, and passes it to `send`. Returns the
        first job, and keeps the others for `next_job`."""
        round_ = self._rounds[slot]
        if round_.jobs:  # An error has ended the last round.
            self.requeue(slot)
        if (limit := self._tuner.jobs_at_once) > 1:
            with round_.fetch_lock:
                requeues = self._requeues
                if not self._bans:
                    claim.limit = limit
                    claim.prefetch = True
                    claim.with_deadlines = not self._tuner.is_adaptive
                    jobs = send(slot, claim)
                    if len(jobs) > 1:
                        round_.began_ms = self._engine.clock.timeline_ms()
                        round_.jobs.extend(jobs[1:])
                        if self._requeues != requeues:
                            self.requeue(slot)
                    return jobs[0] if jobs else None
        jobs = send(slot, claim)
        return jobs[0] if jobs else None

    def begin_round(self, slot: Slot, first: Job) -> None:
        """Releases the claim lock, unless the jobs are so short that other threads would only slow
        them down."""
        round_ = self._rounds[slot]
        clock = self._engine.clock
        round_.size = size = 1 + len(round_.jobs)
        round_.began_cpu_ms = round_.reported = None
        if size > 1:
            round_.reported = first
            self._engine.beat_at(round_.began_ms + self._engine.batch_ms)
            if slot.has_claim_lock and self._tuner.keeps_claim_lock(size):
                self._claim_lock.keep(slot)
                round_.began_cpu_ms = clock.effort()[1]  # This costs a system call.
        if slot.has_claim_lock:
            self._claim_lock.release(slot)
        round_.began_ns = clock.elapsed_ns()

    def holds_ack(self, slot: Slot, finished: Finished) -> bool:
        """Takes charge of an ack that can wait for the round's other jobs. Returns False if the
        caller must send it."""
        job = finished[0]
        row = job._row
        # The heartbeat thread may send a held ack, and must never wait for the disk.
        if not self._rounds[slot].jobs or row[OPTIONS].durable:
            return False
        # Until the ack, an add with the job's key would be dropped as a duplicate.
        if (row[CUSTOM_ID] is not None or row[DEDUP] is not None) and not row[OPTIONS].map_row:
            return False
        self._acks.hold(slot, finished)
        if job._id in self._watched:
            self._acks.send(slot)
        return True

    def sends_own_acks(self, slot: Slot) -> bool:
        """Whether the slot's acks must not wait for its next claim, because it has more jobs to
        run. Nor do those of a large round, which gain little, and would delay other claims."""
        round_ = self._rounds[slot]
        return bool(round_.jobs) or round_.size >= KEEP_CLAIM_LOCK_AT

    def next_job(self, slot: Slot) -> Job | None:
        """Starts the round's next job, or returns `None` if none is left."""
        jobs = self._rounds[slot].jobs
        while jobs:
            try:
                job = jobs.popleft()
            except IndexError:  # Another thread has just requeued the remaining jobs.
                break
            if self._engine.begin(job._id, job.token):
                if job._row[OPTIONS].timeout_ms is not None:
                    job._row = with_start(job._row, self._engine.clock.timeline_ms())
                return job
            self._tuner.record_taken_back()
        return None

    def end_round(self, slot: Slot) -> None:
        """Sends the acks that are still held, and adjusts the size of the next claim."""
        round_ = self._rounds[slot]
        round_.reported = None
        if round_.is_requeuing:
            with round_.requeue_lock:  # Otherwise the next claim would overtake the requeued jobs.
                pass
        self._acks.send(slot)
        if not self._tuner.is_adaptive:
            self._tuner.record_fixed_round()
            return
        clock = self._engine.clock
        took_ms = (clock.elapsed_ns() - round_.began_ns) / 1e6
        self._tuner.record(round_.size, took_ms)
        if round_.began_cpu_ms is not None:
            self._tuner.record_cpu(took_ms, clock.effort()[1] - round_.began_cpu_ms)
            slot.has_claim_lock = self._claim_lock.stop_keeping(slot)

    def requeue(self, slot: Slot, first: Job | None = None) -> list[Job]:
        """Requeues and returns the jobs that the slot has not started, including `first`."""
        round_ = self._rounds[slot]
        if first is not None:
            round_.jobs.appendleft(first)
        if not round_.jobs:
            return []
        with round_.requeue_lock:
            round_.is_requeuing = True
            try:
                jobs = _take_all(round_.jobs)
                self._requeue(jobs)
            finally:
                round_.is_requeuing = False
        return jobs

    def discard(self, slot: Slot) -> None:
        """Drops the jobs that the slot has not started, as the death of its process would."""
        self._rounds[slot].jobs.clear()

    def requeue_prefetched(self) -> list[Job]:
        """Requeues and returns the jobs that have not started. Of a claim that is under way, only
        the first job may still start."""
        with self._lock:
            self._requeues += 1
        jobs = [job for slot in self._rounds for job in self.requeue(slot)]
        if jobs:
            self._tuner.record_taken_back()
        return jobs

    @contextmanager
    def without_prefetch(self) -> Iterator[list[Job]]:
        """Requeues and yields the jobs that have not started. Prefetches none during the block."""
        with self._lock:
            self._bans += 1
        try:
            for slot, round_ in self._rounds.items():
                if not _wait_for_lock(round_.fetch_lock, 0):
                    self._engine.cancel_wait(self._queue, slot.handle)
                    _wait_for_lock(round_.fetch_lock, CLAIM_WAIT_S)
            requeued = self.requeue_prefetched()
            for round_ in self._rounds.values():
                _wait_for_lock(round_.requeue_lock, CLAIM_WAIT_S)
            yield requeued
        finally:
            with self._lock:
                self._bans -= 1

    def beat(self) -> int | None:
        """Does what slow handlers keep their threads from doing: sends overdue acks, releases the
        claim lock, requeues the jobs that have waited too long, and reports the starts of running
        jobs. Called on the heartbeat thread. Returns when to call it again, if soon."""
        now = self._engine.clock.timeline_ms()
        busy = [slot for slot in self._rounds if self._has_deferred_work(slot)]
        try:
            self.is_checking = True
            for slot in busy:
                with slot.report_lock:
                    self._check_slot(slot, now)
        finally:
            self.is_checking = False
        self._report_starts(busy, now)
        if self._claim_lock.is_kept or any(map(self._has_deferred_work, busy)):
            return now + self._engine.batch_ms
        return None

    def _has_deferred_work(self, slot: Slot) -> bool:
        round_ = self._rounds[slot]
        # A job leaves `jobs` before it becomes `current`, so read them in that order.
        if round_.jobs or self._acks.held[slot]:
            return True
        is_reported = round_.reported is None or round_.reported is slot.current
        return not is_reported or self._claim_lock.is_kept_by(slot)

    def _check_slot(self, slot: Slot, now: int) -> None:
        waited_ms = now - self._rounds[slot].began_ms
        if waited_ms >= self._engine.batch_ms:
            self._send_overdue_acks(slot)
            self._claim_lock.revoke(slot)
        elif any(job.id in self._watched for job in self._acks.jobs_of(slot)):
            self._send_overdue_acks(slot)
        if waited_ms >= self._engine.return_after_ms:
            # No other thread can run these jobs, and none of a higher priority can overtake them.
            self.requeue(slot)

    def _report_starts(self, slots: list[Slot], now: int) -> None:
        """Tells the engine how long the handlers of prefetched jobs have run."""
        now_ns = self._engine.clock.elapsed_ns()
        running: dict[_Round, Job] = {}
        starts: list[Start] = []
        for slot in slots:
            round_ = self._rounds[slot]
            job = slot.current
            is_due = round_.reported is not None and now - round_.began_ms >= self._engine.batch_ms
            if not is_due or job is None or job is round_.reported:
                continue
            if (since_ns := job._run.handler_since_ns) is not None:
                running[round_] = job
                starts.append((job.id, job.token, max(0, now_ns - since_ns) // 1_000_000))
        if starts and self._engine.mark_begun(starts):
            for round_, job in running.items():
                round_.reported = job


def _take_all(jobs: deque[Job]) -> list[Job]:
    """Empties a deque from which other threads take jobs too, and returns the jobs that it got."""
    taken = []
    # Take the last job first, so that a job that starts meanwhile overtakes none.
    with suppress(IndexError):
        while jobs:
            taken.append(jobs.pop())
    return taken[::-1]


def _wait_for_lock(lock: threading.RLock, timeout_s: float) -> bool:
    """Waits until no other thread holds the lock, and returns whether that has happened."""
    if is_free := lock.acquire(timeout=timeout_s):
        lock.release()
    return is_free
