"""Runs plain handlers on threads: one job at a time (`ThreadExecutor`), or several
(`ThreadBatchExecutor`)."""

from __future__ import annotations

import os
import threading
from collections import deque
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from bunqueue_py._util.sync import LEAF, join_thread, make_lock, spawn
from bunqueue_py.engines.interface import Engine
from bunqueue_py.errors import (
    BunqueueError,
    ForkedManagerError,
    ManagerClosedError,
    RateLimited,
    StorageError,
)
from bunqueue_py.job import Job
from bunqueue_py.model.fail_fast import fail_fast
from bunqueue_py.model.limits import RateWindow
from bunqueue_py.model.rows import OPTIONS
from bunqueue_py.workers.executor import (
    FIRST_PAUSE_MS,
    Executor,
    ExecutorSetup,
    ExecutorStatus,
    Finished,
    Slot,
    next_pause,
)
from bunqueue_py.workers.options import BatchSettings, Handler
from bunqueue_py.workers.outcomes import RunError, RunOutcome, outcome_of, outcomes_of_batch

LET_OTHERS_RUN_MS = 1
AUTO_PREFETCH = 256
"""Maximum number of jobs that a thread takes at once with `prefetch="auto"`."""
KEEP_TURN_AT = 16
"""If a thread takes at least this many jobs at once, they are so short that a second thread would
only compete for the GIL."""
PROBE_EVERY = 64
"""If short handlers wait for I/O, threads run side by side. Every 64th time a thread runs its jobs
alone, to measure whether the handlers still wait."""


class ClaimLock:
    """Decides which slot may claim jobs. The others wait without using the CPU.

    A slot passes the turn on before it runs its jobs. If jobs are very short, it keeps the turn
    meanwhile, because a second thread would only compete for the GIL. If such a handler blocks, the
    heartbeat thread takes the turn away from it.
    """

    __slots__ = ("_guard", "_keeper", "lock")

    def __init__(self) -> None:
        #: held by the slot that has the turn
        self.lock = threading.Lock()
        self._guard = make_lock("turn", LEAF)
        self._keeper: Slot | None = None

    def take(self) -> None:
        """Waits for the turn."""
        self.lock.acquire()

    def give(self) -> None:
        """Passes the turn on."""
        self.lock.release()

    def keep(self, slot: Slot) -> None:
        """Called when the slot runs jobs without passing the turn on."""
        with self._guard:
            self._keeper = slot

    def resume(self, slot: Slot) -> bool:
        """Ends `keep`. Returns whether the slot still has the turn."""
        with self._guard:
            kept = self._keeper is slot
            if kept:
                self._keeper = None
            return kept

    @property
    def is_kept(self) -> bool:
        """Whether a slot runs jobs and keeps the turn."""
        return self._keeper is not None

    def take_away(self, slot: Slot) -> None:
        """Passes the turn on if the slot keeps it."""
        if self._keeper is slot and self.resume(slot):
            self.lock.release()


class PrefetchTuner:
    """Decides how many jobs a slot takes at once, by how long earlier ones took. All slots share
    one `PrefetchTuner` without a lock: the worst effect is a bad guess."""

    __slots__ = ("_handlers_wait", "_rounds", "batch_ms", "jobs_at_once", "learns")

    def __init__(self, fixed: int | None, batch_ms: int) -> None:
        #: how long the jobs taken at once should run
        self.batch_ms = batch_ms
        self.learns = fixed is None
        self.jobs_at_once = 1 if fixed is None else fixed
        self._handlers_wait = False
        self._rounds = 0

    def keeps_turn(self, took: int) -> bool:
        """Whether a slot that has taken that many jobs keeps the turn while it runs them."""
        if not self.learns or took < self.jobs_at_once or took < KEEP_TURN_AT:
            return False
        self._rounds += 1
        return not self._handlers_wait or not self._rounds % PROBE_EVERY

    def learn(self, ran: int, took_ms: float, cpu_ms: float, *, alone: bool) -> None:
        """Notes how long a number of jobs took. `alone`: the slot kept the turn meanwhile."""
        if not self.learns:
            return
        if took_ms > self.batch_ms:
            self.jobs_at_once = max(1, min(self.jobs_at_once, int(ran * self.batch_ms / took_ms)))
        elif ran >= self.jobs_at_once and took_ms * 2 <= self.batch_ms:
            self.jobs_at_once = min(AUTO_PREFETCH, self.jobs_at_once * 2)
        if alone:
            # a third, since a handler that never waits still gets half the CPU time beside one
            # other busy thread
            self._handlers_wait = cpu_ms * 3 < took_ms


class ThreadExecutor(Executor):
    """Runs the jobs of one worker on threads, one in each slot.

    Outcomes and unstarted jobs are kept in the slot for some milliseconds, so that several jobs
    need one call. The heartbeat thread makes sure that this does not take longer; see `beat`.
    """

    def __init__(self, setup: ExecutorSetup, call: Handler) -> None:
        super().__init__(setup)
        engine, options = setup.engine, setup.options
        self._handler = call
        fixed = 1 if options.rate is not None or options.batch is not None else options.prefetch
        self._pace = PrefetchTuner(fixed, engine.batch_ms)
        self._turn = ClaimLock()
        #: the slots that wait for the turn, and the jobs that the slot before has claimed for them
        self._idle: set[Slot] = set()
        self._for_idle: deque[Job] = deque()
        self._last_claimed = 0
        #: finished jobs whose acks wait for the others of that claim; see `_flush_left`
        self._left: deque[Finished] = deque()
        self._left_lock = threading.Lock()
        #: the acks that are on their way, by the id of their list
        self._acking: dict[int, list[Finished]] = {}
        self._watched = engine.watched(self._queue)
        self._contended = engine.contended(self._queue)
        self._lock = make_lock(f"executor {self._name}", LEAF)
        self._live_threads = 0
        self._paused: threading.Event | None = None
        #: released when the executor stops. Waits for a time use it, so that a stop ends them
        self._stop_bell = threading.Lock()
        self._stop_bell.acquire()
        self.slots = [Slot(engine) for _ in range(options.concurrency)]
        self.status = ExecutorStatus(self._name, self.slots, options.lease_ms, options.beat_ms)
        self.status.window = self._window

    def switch_engine(self, engine: Engine) -> None:
        """See `Executor.switch_engine`."""
        with self._lock:
            before = [slot.source for slot in self.slots]
            super().switch_engine(engine)
            self._watched = engine.watched(self._queue)
            self._contended = engine.contended(self._queue)
            self._pace.batch_ms = engine.batch_ms
            self._renew_sources()
        for slot, (old, handle) in zip(self.slots, before, strict=True):
            with suppress(BunqueueError):  # the old engine may be closed
                old.cancel_wait(self._queue, handle)
                self._return_queued(slot, old)

    def _renew_sources(self) -> None:
        """Gives the slots new handles from the current engine, since a cancelled handle cannot be
        used again. Not while the worker is paused or stops, when slots may claim nothing."""
        if self._paused is None and not self.stopping:
            for slot in self.slots:
                slot.source = self._engine, self._engine.wait_handle()

    # -- life --------------------------------------------------------------------------------

    def start(self) -> None:
        """Starts a thread for each slot."""
        # the turn is taken, so that no slot runs jobs before all threads are started: these would
        # delay the other starts
        with self._turn.lock:
            for i, slot in enumerate(self.slots):
                self._start_slot(i, slot)

    def _start_slot(self, number: int, slot: Slot) -> None:
        with self._lock:
            self._live_threads += 1
        try:
            slot.thread = spawn(f"{self._name}-{number}", partial(self._serve, slot))
        except BaseException:  # the system may refuse another thread; then the worker is closed
            with self._lock:
                self._live_threads -= 1
            raise

    def pause(self) -> None:
        """Takes no more jobs until `resume`, and gives back those that have not started."""
        with self._lock:
            if self._paused is not None:
                return
            self._paused = threading.Event()
            self.status.paused = True
        self._interrupt_claims()

    def resume(self) -> None:
        """Ends a pause."""
        with self._lock:
            paused, self._paused = self._paused, None
            self.status.paused = False
            if paused is not None:
                self._renew_sources()
        if paused is not None:
            paused.set()

    @property
    def is_paused(self) -> bool:
        """Whether it is paused."""
        return self._paused is not None

    def stop(self) -> None:
        """Takes no more jobs, gives back those that have not started, and notifies running
        handlers."""
        with self._lock:
            first = not self.stopping
            self.stopping = True
        if first:
            self._stop_bell.release()
        self._interrupt_claims()
        paused = self._paused
        if paused is not None:
            paused.set()
        if first:
            self._announce_closing(self._started_jobs())

    def _interrupt_claims(self) -> None:
        for slot in self.slots:
            self._turn.take_away(slot)
            engine, handle = slot.source
            try:
                engine.cancel_wait(self._queue, handle)
                with fail_fast():
                    self._return_queued(slot)
            except ManagerClosedError:
                return

    def _started_jobs(self) -> list[Job]:
        """The jobs whose handlers have not returned."""
        return [job for slot in self.slots if (job := slot.current) is not None]

    def wind_up(self, deadline: int | None) -> tuple[list[str], bool]:
        """Called after `stop`. Waits for the handlers until the deadline (timeline ms), and gives
        back the jobs of the others. Returns the ids of these jobs, and whether all handlers have
        returned in time."""
        late = self.join(deadline)
        given_back: list[str] = []
        for slot in late:
            try:
                given_back += self.abandon(slot)
            except BunqueueError as error:
                self._report(error)
        return given_back, not late

    def join(self, deadline: int | None) -> list[Slot]:
        """Waits for the threads to end, except the calling one. Returns the slots whose threads
        have not ended by the deadline (timeline ms)."""
        now = self._engine.clock.timeline_ms
        me = threading.current_thread()
        late = []
        for slot in self.slots:
            thread = slot.thread
            if thread is None or thread is me:
                continue
            seconds = None if deadline is None else max(0, deadline - now()) / 1000
            if not join_thread(thread, seconds):
                late.append(slot)
        return late

    def abandon(self, slot: Slot) -> list[str]:
        """Gives back the job of a handler that did not return in time, and returns its id."""
        self._resend_at_close()
        self._flush(slot)
        job = slot.current
        if job is not None and self._engine.release(job.id, job.token, 0):
            return [job.id]
        return []

    @property
    def runs_caller(self) -> bool:
        """Whether this is called on a thread of the executor, such as by a handler."""
        me = threading.current_thread()
        return any(slot.thread is me for slot in self.slots)

    # -- a slot's thread ---------------------------------------------------------------------

    def _serve(self, slot: Slot) -> None:
        # read by `current_job`, for `JobLogFilter`
        threading.current_thread().bunqueue_slot = slot  # type: ignore[attr-defined]
        pause_ms = 0
        try:
            while not self.stopping:
                try:
                    self._round(slot)
                    pause_ms = 0
                except ForkedManagerError:
                    # the handler has forked, and this is the child. Nothing works here: the other
                    # threads do not exist, and may have held locks at the fork
                    os._exit(0)
                except ManagerClosedError:
                    if not self._is_open:
                        return
                    self._pass_turn(slot)
                except BaseException as error:  # the thread goes on after a pause
                    slot.current = None
                    self._pass_turn(slot)
                    self._report(error)
                    pause_ms = next_pause(pause_ms)
                    self._rest(pause_ms)
        finally:
            self._pass_turn(slot)
            self._leave(slot)

    def _leave(self, slot: Slot) -> None:
        try:
            self._flush_left(slot)
            self._return_queued(slot)
        except BunqueueError as error:
            self._report_lost([job for job, _ in tuple(slot.held)], error)
            slot.held.clear()
        with self._lock:
            self._live_threads -= 1
            last = self._live_threads == 0
        if last:
            self._resend_at_close()
        if last and self.stopping:
            self._ended()
        elif last:
            self._engine.died(self.status)

    def _rest(self, pause_ms: int) -> None:
        bell = threading.Lock()
        bell.acquire()
        clock = self._engine.clock
        until = clock.timeline_ms() + pause_ms
        while not self.stopping and clock.timeline_ms() < until:
            clock.wait(bell, min(FIRST_PAUSE_MS, until - clock.timeline_ms()))

    def _pass_turn(self, slot: Slot) -> None:
        if slot.has_turn or self._turn.resume(slot):
            slot.has_turn = False
            self._turn.give()

    def _round(self, slot: Slot) -> None:
        """Claims jobs and runs them."""
        pace, paused = self._pace, self._paused
        if paused is not None:
            self._pass_turn(slot)
            self._flush_left(slot)
            paused.wait()
            return
        if not slot.has_turn:
            self._idle.add(slot)
            self._turn.take()
            self._idle.discard(slot)
            slot.has_turn = True
            if self.stopping and not self._for_idle:
                return
        if self._window is not None and not self._await_window(self._window):
            return
        jobs = [self._for_idle.popleft()] if self._for_idle else self._claim_jobs(slot)
        alone = pace.learns and pace.keeps_turn(len(jobs))
        slot.has_turn = False
        self._count_starts(jobs)
        if alone:
            self._turn.keep(slot)
        else:
            self._turn.give()
        if not pace.learns:
            if jobs:
                self._run_all(slot, jobs)
        elif jobs:
            effort = self._engine.clock.effort
            wall, cpu = effort()
            ran = self._run_all(slot, jobs)
            wall_after, cpu_after = effort()
            pace.learn(ran, wall_after - wall, cpu_after - cpu, alone=alone)
        if alone:
            slot.has_turn = self._turn.resume(slot)

    def _claim_jobs(self, slot: Slot) -> list[Job]:
        wanted, lease_ms = self._pace.jobs_at_once, self._options.lease_ms
        if self._contended():
            self._let_others_run()
        engine, handle = slot.source
        if engine.is_remote:
            self._flush_left(slot)
        if wanted > 1 or not engine.is_remote or self._window is not None:
            return engine.claim(self._queue, wanted, lease_ms, self._holder, handle)
        if len(self._idle) + 1 < self._last_claimed:
            self._let_others_run()  # jobs that began together often end together
        wanted += len(self._idle)
        jobs = engine.claim(self._queue, wanted, lease_ms, self._holder, handle, begun=True)
        self._last_claimed = len(jobs)
        self._for_idle.extend(jobs[1:])
        return jobs[:1]

    def _let_others_run(self) -> None:
        """Sleeps a moment, so that the thread that has the queue's lock gets the GIL and goes on.
        If this thread waited for the lock instead, the two would switch at every job."""
        self._engine.clock.wait(self._stop_bell, LET_OTHERS_RUN_MS)

    def _await_window(self, window: RateWindow) -> bool:
        """Waits until the worker's own rate limit allows another start. Returns False if the worker
        stops. Only the slot that has the turn calls this."""
        clock = self._engine.clock
        while not self.stopping:
            now = clock.timeline_ms()
            if window.room(now) > 0:
                return True
            clock.wait(self._stop_bell, window.next_ms() - now)
        return False

    def _run_all(self, slot: Slot, jobs: list[Job]) -> int:
        """Runs the jobs that the slot has claimed, and returns how many that were."""
        engine = self._engine
        began = slot.began_ms = engine.clock.timeline_ms()
        self._expect_beat(began)
        if len(jobs) == 1:
            self._run(slot, jobs[0])
        else:
            queued = slot.queued
            queued.extend(jobs)
            # by then `beat` must check the unstarted jobs and the held outcomes
            engine.beat_at(began + engine.batch_ms)
            first = True
            while queued and not self.stopping:
                try:
                    job = queued.popleft()
                except IndexError:  # the heartbeat thread has given the last one back
                    break
                # the first was marked as started by the claim
                if first:
                    first = False
                elif engine.begin(job._id, job.token):
                    slot.begun = job
                else:
                    continue
                self._run(slot, job)
        if slot.held:
            self._flush(slot)
        return len(jobs)

    def _run(self, slot: Slot, job: Job) -> None:
        slot.current = job
        if "active" in self.wanted_events:
            self._emit("active", job)
        try:
            result = slot.call(self._handler, job)
        except BaseException as error:  # also SystemExit: it fails the job, not the worker
            self._handler_failed(job, error)
        else:
            data = None if result is None else outcome_of(result, self._engine.encode)
            if data is not None and isinstance(data, RunError):
                self._handler_failed(job, data.error, work_done=data.work_done)
            elif job._row[OPTIONS].durable:
                # not added to `held`, since the heartbeat thread must not wait for a disk
                self._flush(slot, (job, data))
            elif self._for_idle or self._left:
                self._left.append((job, data))
                if not self._for_idle:
                    self._flush_left(slot)
            else:
                slot.held.append((job, data))
                if not slot.queued or job._id in self._watched:
                    if self._contended():
                        self._let_others_run()
                    self._flush(slot)
        slot.current = None

    def _handler_failed(self, job: Job, error: BaseException, *, work_done: bool = False) -> None:
        self._end_failed(job, error, work_done=work_done)
        if issubclass(type(error), RateLimited):
            # the unstarted jobs must wait too
            for slot in self.slots:
                self._return_queued(slot)

    def _flush_left(self, slot: Slot) -> None:
        """`_flush`, with the acks that slots have left.

        While `_for_idle` has jobs, a slot leaves its ack and asks for the next job, so that short
        jobs share one call. Some slot then finds no job, and comes here before it claims, pauses or
        ends. The lock has it wait for acks on their way, or a worker could have more jobs than
        slots.
        """
        with self._left_lock:
            for _ in range(len(self._left)):
                slot.held.append(self._left.popleft())
            self._flush(slot)

    def _flush(self, slot: Slot, last: Finished | None = None) -> None:
        """Acks the held jobs of the slot, and `last`. The thread of the slot and the heartbeat
        thread may call this at the same time."""
        batch: list[Finished] = []
        held = slot.held
        while held:
            try:
                batch.append(held.popleft())
            except IndexError:  # the other thread took the last one
                break
        if last is not None:
            batch.append(last)
        if not batch:
            return
        try:
            self._acking[id(batch)] = batch
            outcomes, problem = self._send_acks(batch)
        except BaseException:
            # the handlers have done their work, so these jobs are acked with the next ones
            held.extendleft(reversed(batch))
            self._engine.beat_at(self.status.next_beat_ms)
            raise
        finally:
            self._acking.pop(id(batch), None)
        self._after_ack(batch, outcomes, problem)

    def _return_queued(self, slot: Slot, engine: Engine | None = None) -> None:
        """Gives back the jobs that the slot has not started. All in one call, so that no other
        worker gets a later job before an earlier one is back."""
        back = []
        while slot.queued:
            try:
                back.append(slot.queued.pop())
            except IndexError:  # the slot took the last one
                break
        if back:
            items = [(job.id, job.token) for job in back]
            send = (
                partial(self._send, lambda current: current.release_unstarted(items))
                if engine is None
                else partial(engine.release_unstarted, items)
            )
            # a worker that closes leaves them to their locks, rather than wait for an outage to end
            self._deliver(() if self.stopping else back, send)

    def _job_of(self, token: str) -> Job | None:
        for slot in self.slots:
            job = slot.current
            if job is not None and job.token == token:
                return job
        return None

    # -- heartbeats --------------------------------------------------------------------------

    def _held_jobs(self) -> list[tuple[str, str | None]]:
        held: list[tuple[str, str | None]] = []
        for slot in self.slots:
            current = slot.current
            if current is not None:
                held.append((current.id, current.token))
            held += [(job.id, job.token) for job in tuple(slot.queued)]
        # a job that is being acked may still be its slot's current one
        return list(dict.fromkeys(held + self._unacked()))

    def _unacked(self) -> list[tuple[str, str | None]]:
        """Id and token of each finished job. It needs its lock until its ack has been taken."""
        parts = self._left, *(slot.held for slot in self.slots), *self._acking.copy().values()
        return [(job.id, job.token) for part in parts for job, _ in tuple(part)]

    def beat(self) -> tuple[int, int | None]:
        """See `Executor.beat`. Also acks jobs that are held for too long, gives back jobs that wait
        too long for their start, and takes away a turn that is kept for too long."""
        now = self._engine.clock.timeline_ms()
        busy = [s for s in self.slots if s.current is not None or s.queued or s.held]
        if not (busy or self._left or self._acking or self._unsent):
            return 0, None
        begun = []
        try:
            for slot in busy:
                begun += self._check_slot(slot, now)
            if begun:
                self._engine.mark_begun(begun)
        finally:  # an ack that keeps failing must not cost the running jobs their locks
            renewed, due = self._renew(self._held_jobs())
        if self._turn.is_kept or any(
            slot.held or slot.queued or slot.begun is not slot.reported for slot in busy
        ):
            due = min(now + self._engine.batch_ms, due)
        return renewed, due

    def _check_slot(self, slot: Slot, now: int) -> list[tuple[str, str | None]]:
        """Does the additional work of `beat` for one slot. Returns the running job, if
        `Engine.mark_begun` must be called for it."""
        since, late = now - slot.began_ms, []
        if slot.held and (since >= self._engine.batch_ms or self._has_awaited_outcome(slot)):
            self._flush(slot)
        if since >= self._engine.batch_ms:
            self._turn.take_away(slot)
            begun = slot.begun
            if begun is not slot.reported:
                if begun is not None and begun is slot.current:
                    late.append((begun.id, begun.token))
                slot.reported = begun
        if since >= self._engine.return_after_ms:
            # while they wait here, other threads cannot run them, and priorities and pauses have no
            # effect on them
            self._return_queued(slot)
        return late

    def _has_awaited_outcome(self, slot: Slot) -> bool:
        return any(job.id in self._watched for job, _ in tuple(slot.held))


class ThreadBatchExecutor(ThreadExecutor):
    """A executor whose slots run one batch at a time. All jobs of a batch are marked as started
    when they are claimed. Heartbeats renew their locks while the batch fills and while it runs."""

    def __init__(self, setup: ExecutorSetup, call: Handler) -> None:
        super().__init__(setup, call)
        assert setup.options.batch is not None
        self._batch: BatchSettings = setup.options.batch
        #: by slot and token: the jobs whose runs have not ended. The thread that removes a job from
        #: here reports how it ended
        self._unfinished: dict[Slot, dict[str, Job]] = {slot: {} for slot in self.slots}
        self.status.held = lambda: sum(map(len, self._unfinished.values()))

    def _round(self, slot: Slot) -> None:
        self._flush(slot)  # acks that have failed
        paused = self._paused
        if paused is not None:
            self._pass_turn(slot)
            paused.wait()
            return
        if self._window is not None and not self._await_window(self._window):
            return
        jobs = self._gather(slot)
        if jobs:
            self._run_batch(slot, jobs)

    def _gather(self, slot: Slot) -> list[Job]:
        """Claims the next batch, waiting up to `max_wait` until it is full. Slots do this in turn,
        so that two slots do not get half a batch each."""
        batch, unfinished = self._batch, self._unfinished[slot]
        self._turn.take()
        slot.has_turn = True
        try:
            if self.stopping:
                return []
            jobs = self._claim(slot, batch.size, None)
            if not jobs:
                return []
            now = self._engine.clock.timeline_ms
            until = now() + batch.max_wait_ms
            while len(jobs) < batch.size and now() < until and not self.stopping:
                if self._window is not None and self._window.room(now()) <= 0:
                    break
                try:
                    jobs += self._claim(slot, batch.size - len(jobs), until - now())
                except StorageError as error:  # the jobs that it has claimed must still run
                    self._report(error)
                    break
                if self._paused is not None:
                    break
        finally:
            slot.has_turn = False
            self._turn.give()
        return [job for job in jobs if job.token in unfinished]

    def _claim(self, slot: Slot, limit: int, timeout_ms: int | None) -> list[Job]:
        window = self._window
        now = self._engine.clock.timeline_ms
        if window is not None:
            limit = min(limit, window.room(now()))
            if limit <= 0:
                return []
        engine, handle = slot.source
        jobs = engine.claim(
            *(self._queue, limit, self._options.lease_ms, self._holder, handle),
            timeout_ms=timeout_ms,
            begun=True,
        )
        self._count_starts(jobs)
        unfinished = self._unfinished[slot]
        for job in jobs:
            unfinished[str(job.token)] = job
        if jobs:
            self._expect_beat(now())
        return jobs

    def _run_batch(self, slot: Slot, jobs: Sequence[Job]) -> None:
        slot.current = jobs[0]
        self._emit_active(jobs)
        outcomes: list[RunOutcome]
        try:
            results = slot.call(self._handler, list(jobs))
        except BaseException as error:  # also SystemExit: it fails the jobs, not the worker
            outcomes = [RunError(error)] * len(jobs)
        else:
            outcomes = outcomes_of_batch(results, len(jobs), self._engine.encode)
        finally:
            slot.current = None
        self._finish_batch(slot, jobs, outcomes)

    def _finish_batch(self, slot: Slot, jobs: Sequence[Job], outcomes: list[RunOutcome]) -> None:
        """Reports the outcomes, except for runs that something else has ended already."""
        unfinished = self._unfinished[slot]
        completed: list[Finished] = []
        for job, outcome in zip(jobs, outcomes, strict=True):
            if unfinished.pop(str(job.token), None) is None:
                continue
            if isinstance(outcome, RunError):
                self._handler_failed(job, outcome.error, work_done=outcome.work_done)
            else:
                completed.append((job, outcome))
        slot.held.extend(completed)
        self._flush(slot)

    def _job_of(self, token: str) -> Job | None:
        for unfinished in self._unfinished.values():
            job = unfinished.get(token)
            if job is not None:
                return job
        return None

    def _started_jobs(self) -> list[Job]:
        return [
            job for unfinished in self._unfinished.values() for job in unfinished.copy().values()
        ]

    def abandon(self, slot: Slot) -> list[str]:
        """Gives back the jobs of a handler that did not return in time, and returns their ids."""
        self._resend_at_close()
        self._flush(slot)
        back = []
        unfinished = self._unfinished[slot]
        for token, job in unfinished.copy().items():
            if unfinished.pop(token, None) is not None and self._engine.release(job.id, token, 0):
                back.append(job.id)
        return back

    def _held_jobs(self) -> list[tuple[str, str | None]]:
        return [(job.id, job.token) for job in self._started_jobs()] + self._unacked()

    def beat(self) -> tuple[int, int | None]:
        """See `Executor.beat`. The other duties of `ThreadExecutor.beat` do not apply to
        batches."""
        return Executor.beat(self)
