"""`PeerRuns`: the owner's side of the claims and runs of one connected process."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Any
from weakref import WeakValueDictionary

from bunqueue_py.core.engine.interface import ClaimSpec, Start
from bunqueue_py.core.engine.lost_jobs import needs_isolation
from bunqueue_py.core.engine.operation_values import APPLIED, AckItems, FailResult
from bunqueue_py.core.engine.operations import RESULT_IF_ENDED, Operations
from bunqueue_py.core.engine.waiters import Waiter
from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.ops import (
    ack,
    dead_processes,
    pull,
    run_cancellation,
    run_reports,
    start,
)
from bunqueue_py.core.memory.ops.dependencies import dependency_status
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.registries.dependencies import DEAD
from bunqueue_py.core.memory.shard.records import Delivery
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.cancellation import LOCK_LOST, Holder, reason_for_handler
from bunqueue_py.core.model.job_record import COMPLETED
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.errors import BunqueueError, ManagerClosedError, StorageError
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.share.notice_buffer import Notices
from bunqueue_py.share.peer_handlers import PeerChanges, PeerWorkers, RemoteWorker
from bunqueue_py.share.protocol import (
    AckedAndClaimed,
    Claim,
    Run,
    RunCancelled,
    RunProgressed,
    RunRevoked,
    WorkerReport,
    early_message,
    message,
)
from bunqueue_py.share.takeover import Takeover
from bunqueue_py.types import Outcome

MAX_CANCELLED = 10_000
"""How many cancelled waits of a process are remembered. A cancellation can overtake its claim,
because the two use different connections."""


class PeerRuns:
    """The claims of a process, and its runs, including those that an earlier owner started."""

    def __init__(
        self,
        engine: LocalEngine,
        state: State,
        *,
        notices: Notices,
        takeover: Takeover,
        changes: PeerChanges,
        workers: PeerWorkers,
    ) -> None:
        self._engine = engine
        self._state = state
        self._notices = notices
        self._takeover = takeover
        self._changes = changes
        self._workers = workers
        self._lock = make_lock("claims of a peer", LEAF)
        self._numbers = count(1)
        #: the claims that wait for jobs, each with its queue
        self._waiters: dict[int, tuple[str, Waiter]] = {}
        self._cancelled: dict[int, None] = {}
        self._is_disconnected = False
        #: Each `Holder` stays here for as long as a run refers to it.
        self._holders = WeakValueDictionary[tuple[int, str], Holder]()
        #: keeps the latest one between a worker's acks and its claim, when no run refers to it
        self._last_holder: Holder | None = None
        #: how many jobs were requeued because the heartbeats have left them out
        self._unlisted = 0

    @message
    def claim(self, claim: Claim, reports: list[WorkerReport]) -> tuple[list[Job], bool]:
        """Returns the jobs, and whether the process must send `begin` because the `active` event
        has a listener. `reports` come with the claim to save an `update_workers` request."""
        self._workers.update_workers(reports)
        # Every claim needs a number, so that `cancel_all_waits` finds it.
        number = claim.wait_number or -next(self._numbers)
        waiter = Waiter(claim.group)
        with self._lock:
            self._waiters[number] = claim.queue, waiter
            waiter.cancelled = self._is_disconnected or number in self._cancelled
        try:
            return self._take_jobs(claim, self._workers.senders_of(claim), waiter)
        finally:
            with self._lock:
                self._waiters.pop(number, None)

    @message
    def ack_and_claim(
        self,
        items: list[tuple[str, str | None, bytes | None]],
        claim: Claim,
        reports: list[WorkerReport],
    ) -> AckedAndClaimed:
        """Completes jobs, makes a claim that does not wait, and journals both. If the claim fails,
        the reply has no jobs, and the worker gets the error from its next ordinary claim."""
        senders = self._workers.senders_of(claim)
        taken: tuple[list[Job], bool] = [], False

        def take_jobs() -> None:
            nonlocal taken
            for worker in senders:
                worker.note_acks(items)
            if reports:
                self._workers.update_workers(reports)
            if claim.limit and self._takeover.ended.is_set() and not self._is_disconnected:
                with suppress(BunqueueError):
                    taken = self._take_jobs(claim, senders)

        arguments = [self._state, items, take_jobs]
        try:
            outcomes, problem = self._changes.make(ack.ack_batch_before, arguments, {}, [])
        except BaseException:
            self.requeue(taken[0])
            raise
        # Count these completions, which no report includes yet. If several workers share the name,
        # wait for the sender's next report instead. A count that was added to the wrong worker
        # would stay, since that worker has nothing new to report.
        if len(senders) == 1:
            for outcome in outcomes:
                senders[0].processed += outcome.applied
        return outcomes, problem, *taken

    def _take_jobs(
        self, claim: Claim, senders: list[RemoteWorker], waiter: Waiter | None = None
    ) -> tuple[list[Job], bool]:
        """Pulls jobs and journals the change. Returns the jobs, and whether the `active` event has
        a listener."""
        holder = claim.holder
        if claim.holder_number is not None:
            holder = self._holder(
                claim.holder_number, holder or "", wants_progress=claim.wants_progress
            )
        prefetch = not claim.start_all
        wanted = ClaimSpec(
            claim.queue,
            claim.limit,
            claim.lease_ms,
            holder,
            prefetch,
            claim.group,
            claim.job_id,
            claim.fill_ms,
            claim.peek,
            claim.with_deadlines,
        )
        unlisted = self._unlisted
        jobs = pull.take(self._state, wanted, waiter, claim.timeout_ms)
        if self._unlisted != unlisted:
            # The disk may have delayed this reply for so long that its jobs were requeued.
            jobs = [job for job in jobs if self._is_current(job._id, job.token)]
        if claim.holder_number is None:
            self._watch_pulled(jobs)
        else:
            # The jobs count as held by the worker until its next report arrives.
            for worker in senders:
                worker.active += len(jobs)
        return jobs, self._state.events.active is not None

    def _watch_pulled(self, jobs: list[Job]) -> None:
        """Arranges a notice for when another call ends the run of one of these manually pulled
        jobs. They have no worker to notify, so the process would otherwise never forget the run."""
        for job in jobs:
            with suppress(BunqueueError):  # The owner is closing.
                self.watch_cancellation(job._id, str(job.token))

    def requeue(self, jobs: list[Job]) -> None:
        """Releases claimed jobs that the process will never receive."""
        # The close or the next owner requeues them. After a `StorageError`, they are requeued.
        with suppress(ManagerClosedError, StorageError):
            run_reports.release_unstarted(
                self._engine.state, [(job._id, job.token) for job in jobs]
            )

    def _holder(self, number: int, name: str, *, wants_progress: bool) -> Holder:
        """Returns the `Holder` for a worker of the process. Its callbacks send notices."""
        holder = self._holders.get((number, name))
        if holder is None:
            holder = self._holders[number, name] = Holder(name, number)
            holder.on_end = partial(self._send_revoked, number)
        holder.on_progress = partial(self._send_progressed, number) if wants_progress else None
        self._last_holder = holder
        return holder

    def _send_revoked(self, holder_number: int, job_id: str, token: str, reason: str) -> None:
        self._notices.offer(RunRevoked(holder_number, job_id, token, reason))

    def _send_progressed(self, holder_number: int, job_id: str, token: str) -> None:
        self._notices.offer(RunProgressed(holder_number, job_id, token))

    @message
    def cancel_wait(self, number: int) -> None:
        with self._lock:
            self._cancelled[number] = None
            if len(self._cancelled) > MAX_CANCELLED:
                del self._cancelled[next(iter(self._cancelled))]
            waiting = self._waiters.get(number)
        if waiting is not None:
            pull.cancel_wait(self._engine.state, *waiting)

    def cancel_all_waits(self) -> None:
        """Ends the claims that wait now, and lets no later claim wait."""
        with self._lock:
            self._is_disconnected = True
            waiters = list(self._waiters.values())
        for queue, waiter in waiters:
            pull.cancel_wait(self._engine.state, queue, waiter)

    @message
    def begin(self, job_id: str, token: str) -> bool:
        """Starts a prefetched or an isolated job."""
        record = self._state.index.get(job_id)
        if record is not None and needs_isolation(record.extras):
            return start.start_isolated(self._state, job_id, token)
        return start.begin_handler(self._state, job_id, token)

    @message
    def mark_begun(self, starts: list[Start]) -> bool:
        """See `Engine.mark_begun`."""
        self._engine.mark_begun(starts)
        self._changes.journal()
        return True

    @message
    def heartbeat(self, tokens: list[str], running_ms: int) -> None:
        """Notes that the process runs, and which runs its workers hold; see `requeue_unlisted`."""
        self._workers.note_heartbeat()
        state = self._state
        self._unlisted += dead_processes.requeue_unlisted(
            state, state.process, set(tokens), running_ms
        )

    def _is_current(self, job_id: str, token: str | None) -> bool:
        record = self._state.index.get(job_id)
        delivery = None if record is None else record.delivery
        return delivery is not None and delivery.token == token

    @message
    def watch_cancellation(self, job_id: str, token: str) -> str | None:
        """Returns why the run is cancelled, if it is. A later cancellation sends a notice."""
        cancellation = run_cancellation.cancellation_of(self._engine.state, job_id, token)
        cancellation.call_when_set(lambda reason: self._notices.offer(RunCancelled(token, reason)))
        return cancellation.reason

    # -- the runs that an earlier owner started ----------------------------------------------

    @early_message
    def resume_runs(self, runs: list[Run], started: list[str]) -> None:
        """Sends the notices about the process's runs from now on. The file has decided which runs
        continue, so this only makes up for messages that were lost with the earlier owner: the
        notices that some of `runs` have ended, and the starts of the `started` tokens."""
        state = self._state
        starts = set(started)
        listed = starts.union(run.token for run in runs)
        continuing = set()

        def resume(run: Delivery, now: int) -> None:
            continuing.add(run.token)
            if run.token not in listed:
                run.unlisted_ms = dead_processes.UNLISTED_AT_TAKEOVER
            if isinstance(run.owner, Holder) and run.owner.number is not None:
                run.owner = self._holder(run.owner.number, str(run.owner), wants_progress=True)
            # A job that runs alone starts with a call of its own, which is repeated if necessary.
            if run.token in starts and not (run.begun or needs_isolation(run.record.extras)):
                run.begun = True
                mark(run.record.queue, run.record)
                emit(state, run.record.queue, "active", run.record.id, now)

        dead_processes.change_runs_of(state, state.process, resume)
        for run in runs:
            if run.token in continuing:
                self._watch_again(run)
            else:
                self._announce_end(run)

    def _watch_again(self, run: Run) -> None:
        with suppress(BunqueueError):  # The owner is closing.
            self.watch_cancellation(run.job_id, run.token)

    def _announce_end(self, run: Run) -> None:
        record = self._state.index.get(run.job_id)
        reason = (
            LOCK_LOST if record is None else run_cancellation.reason_of_past_run(record, run.token)
        )
        self._notices.offer(RunCancelled(run.token, reason_for_handler(reason)))
        if run.holder_number is not None:
            self._notices.offer(RunRevoked(run.holder_number, run.job_id, run.token, reason))

    @early_message
    def note_reconnected(self) -> None:
        self._takeover.note_reconnected()

    def end_again(
        self, name: str, end: Callable[..., object], *args: Any, **options: Any
    ) -> object:
        """Answers a resent operation that is declared with `ends_run`. The process held the run
        until that call. So if the run has ended, the earlier owner has made the call. An `ack` is
        the exception: if it had been made, the job would be completed."""
        job_id, token = args[:2]
        is_ack = name == Operations.ack.__name__
        if self._is_current(job_id, token) or (is_ack and not self._is_completed(job_id)):
            return end(*args, **options)
        result = RESULT_IF_ENDED[name]
        if isinstance(result, FailResult) and dependency_status(self._state, job_id).kind == DEAD:
            return result._replace(will_retry=False)
        return result

    def _is_completed(self, job_id: str) -> bool:
        record = self._state.index.get(job_id)
        return record is None or record.state == COMPLETED

    def ack_batch_again(self, items: AckItems) -> tuple[list[Outcome], StorageError | None]:
        """Answers a resent `ack_batch`. An ack that the earlier owner made counts as applied."""
        were_made = [self._is_completed(job_id) for job_id, _, _ in items]
        outcomes, problem = ack.ack_batch(self._state, items)
        pairs = zip(were_made, outcomes, strict=True)
        return [APPLIED if was_made else outcome for was_made, outcome in pairs], problem

    def ack_and_claim_again(self, items: AckItems, *_: object) -> AckedAndClaimed:
        """Answers a resent `ack_and_claim`. Applies the acks but claims nothing, because the thread
        that resends the call runs no jobs."""
        return *self.ack_batch_again(items), [], False
