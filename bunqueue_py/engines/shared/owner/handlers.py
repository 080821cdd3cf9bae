"""What the owner keeps for one connected process, and the handlers of that process's requests.

`Peer` has one object of each `Peer...` class. Their `state` is the copy of the owner's `State` that
`Peer.__init__` adapts to the process.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from itertools import count, islice
from typing import Any
from weakref import WeakValueDictionary

from bunqueue_py._util.concurrency.locks import LEAF, make_lock
from bunqueue_py.engines.interface import ClaimSpec, EventSubscription
from bunqueue_py.engines.memory.engine import MemoryEngine
from bunqueue_py.engines.memory.operations import MemoryOperations
from bunqueue_py.engines.memory.ops import ack, locking, pull, push, start, workers
from bunqueue_py.engines.memory.ops.control import queue_changes
from bunqueue_py.engines.memory.ops.persistence import retention
from bunqueue_py.engines.memory.ops.queries import query, wait
from bunqueue_py.engines.memory.ops.workflows.dependencies import dependency_status
from bunqueue_py.engines.memory.registries.dependencies import DEAD
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.operations import RESULT_IF_ENDED, Operations
from bunqueue_py.engines.rules.lost_jobs import needs_isolation
from bunqueue_py.engines.runtime.retention import NamedRetention
from bunqueue_py.engines.runtime.waiters import Waiter
from bunqueue_py.engines.runtime.worker_registry import RunningHandler, WorkerEntry
from bunqueue_py.engines.shared.owner.notices import Forwarder, Notices
from bunqueue_py.engines.shared.owner.takeover import Takeover
from bunqueue_py.engines.shared.protocol import (
    AckedAndClaimed,
    Claim,
    R,
    Run,
    RunCancelled,
    RunProgressed,
    RunRevoked,
    WatchEnded,
    WorkerReport,
    message,
    report_message,
)
from bunqueue_py.engines.values import APPLIED, AckItems, FailResult
from bunqueue_py.errors import (
    BulkAddError,
    BunqueueError,
    LockError,
    ManagerClosedError,
    StorageError,
    StorageFullError,
)
from bunqueue_py.job import Job
from bunqueue_py.model.cancel import Holder, reason_for_handler
from bunqueue_py.model.job_record import COMPLETED
from bunqueue_py.storage.sqlite.storage import SqliteStorage
from bunqueue_py.types import JobState, Outcome

PAGE = 100
"""How many jobs of `iter_jobs` are sent in one reply."""

MAX_CANCELLED = 10_000
"""How many cancelled waits of a process are remembered. A cancellation can overtake its claim,
because the two use different connections."""


class CurrentChange(threading.local):
    """The change that this thread is making for a connected process."""

    #: the ids that the process has chosen for new jobs and that are still unused, in reverse order
    unused_ids: list[str] | None = None
    #: The jobs of a resent change may have been accepted already, so no limit may refuse them.
    is_resent = False


class PeerChanges:
    """Journals the changes of a process before the reply, so that they survive the owner's
    death."""

    def __init__(self, engine: MemoryEngine, state: State, current: CurrentChange) -> None:
        self._engine = engine
        self._state = state
        self._current = current
        storage = state.storage
        self._writer = storage.writer if isinstance(storage, SqliteStorage) else None

    @message
    def ping(self) -> None:
        """Shows that the owner is alive."""

    @message
    def change_retention(self, named: NamedRetention) -> NamedRetention:
        """Stores the retention settings that the process names, and returns all stored ones."""
        return retention.change_retention(self._state, named)

    def add(self, job_id: str, queue: str, name: str, data: bytes, options: dict[str, Any]) -> Job:
        """Adds one job with the given id, and journals it. See `add_request.py`."""
        if not self._current.is_resent:
            self.check_can_journal()
        try:
            job = push.push(self._state, queue, None, name, options, data, job_id)
        except StorageError:
            self.journal()
            raise
        if not self.journal():
            raise self.unjournaled_error(accepted=True, job_id=job._id)
        return job

    def add_again(
        self, job_id: str, queue: str, name: str, data: bytes, options: dict[str, Any]
    ) -> Job:
        """Answers a resent add: returns the job if an earlier owner has added it, or else adds
        it."""
        job = query.get_job(self._state, job_id)
        if job is not None:
            return job
        self._current.is_resent = True
        try:
            return self.add(job_id, queue, name, data, options)
        finally:
            self._current.is_resent = False

    def make(
        self, handler: Callable[..., R], args: list[Any], options: dict[str, Any], ids: list[str]
    ) -> R:
        """Calls the request's handler, and journals what it has changed. New jobs get the `ids`."""
        unused = self._current.unused_ids = ids[::-1]
        try:
            result = handler(*args, **options)
        except (BulkAddError, StorageError) as error:
            # The handler may have changed something before it raised, so journal that too. If
            # journaling fails, the caller must get a `StorageError`, which says that the change is
            # not safe.
            if not self.journal() and isinstance(error, BulkAddError):
                raise self.unjournaled_error(accepted=True) from error
            raise
        finally:
            unused.clear()
        if not self.journal():
            raise self.unjournaled_error(accepted=True)
        return result

    def make_again(
        self, handler: Callable[..., Any], args: list[Any], options: dict[str, Any], ids: list[str]
    ) -> object:
        """Makes and journals a resent change. If an earlier owner has added any of the jobs, this
        adds nothing and returns the jobs, with `None` for each id that was not used."""
        jobs = [query.get_job(self._state, job_id) for job_id in ids]
        if any(job is not None for job in jobs):
            return jobs
        self._current.is_resent = True
        try:
            return self.make(handler, args, options, ids)
        finally:
            self._current.is_resent = False

    def journal(self) -> bool:
        """Journals all changes so far, and returns whether they would survive a kill. Returns True
        if the owner has no file, as in some tests."""
        return self._writer is None or locking.journal_changes(self._engine.state)

    def check_can_journal(self) -> None:
        """Raises `StorageError` while the owner cannot even journal the earlier changes."""
        if self._writer is not None and self._writer.troubled and not self.journal():
            raise self.unjournaled_error(accepted=False)

    def unjournaled_error(self, *, accepted: bool, job_id: str | None = None) -> StorageError:
        assert self._writer is not None
        cause = self._writer.health().error
        outcome = "took effect only in the owner's memory" if accepted else "was refused"
        return (StorageFullError if isinstance(cause, StorageFullError) else StorageError)(
            f"the call {outcome}, because the owner cannot write to the shared file, and its "
            f"journal is full or missing: {cause}",
            accepted=accepted,
            job_id=job_id,
        )


class RemoteWorker:
    """The `WorkerStatus` of a worker in another process, as that process last reported it."""

    loop = None

    def __init__(self, name: str, report: WorkerReport, now: int) -> None:
        self.name = name
        self._report = report
        self.update(report, now)

    def update(self, report: WorkerReport, now: int) -> None:
        if report.serial < self._report.serial:
            return
        self.hung = report.hung
        self.problem = report.problem
        self.concurrency = report.concurrency
        self.active = report.active
        self.busy = report.busy
        self.processed = report.processed
        self.failed = report.failed
        self.paused = report.paused
        self.alive = report.alive
        self._report = report
        self._running = {run.token: run for run in report.running}
        self.last_seen_ms = now

    def opens_ms(self, now: int) -> int | None:
        opens_ms = self._report.opens_ms
        return opens_ms if opens_ms is not None and opens_ms > now else None

    def running(self) -> Sequence[RunningHandler]:
        return list(self._running.copy().values())

    def note_acks(self, items: AckItems) -> None:
        """Notes that the worker no longer holds these jobs. Otherwise a handler that returned after
        its timeout would count as overdue until the next report."""
        self.active = max(0, self.active - len(items))
        for _, token, _ in items:
            self._running.pop(token, None)


class PeerWorkers:
    """The workers of a process, which the owner lists beside its own."""

    def __init__(self, engine: MemoryEngine, pid: int, takeover: Takeover) -> None:
        self._state = engine.state
        self._pid = pid
        self._takeover = takeover
        self._entries: dict[int, WorkerEntry] = {}
        #: the queue of each worker that limits the concurrency of groups
        self._limited_queues: dict[int, str] = {}

    @report_message
    def attach(
        self,
        worker_id: str,
        queue: str,
        name: str,
        report: WorkerReport,
        age_ms: int,
        declarations: tuple[str, str] | None,
    ) -> None:
        now = self._state.now()
        host = worker_id.partition(":")[0]
        status = RemoteWorker(name, report, now)
        entry = WorkerEntry(worker_id, queue, status, host, self._pid, now - age_ms, declarations)
        self._entries[report.number] = entry
        workers.worker_joined(self._state, entry)

    @message
    def update_workers(self, reports: list[WorkerReport]) -> None:
        for report in reports:
            entry = self._entries.get(report.number)
            if entry is not None:
                assert isinstance(entry.status, RemoteWorker)
                entry.status.update(report, self._state.now())

    def postpone_removal(self) -> None:
        """Keeps the stale workers of a frozen process, whose removal would requeue their jobs."""
        for entry in list(self._entries.values()):
            if entry.stale_ms is not None:
                entry.suspected_ms = self._state.now()

    def senders_of(self, claim: Claim) -> list[RemoteWorker]:
        """The workers that may have sent the claim. There are several if they share a name."""
        senders = []
        for entry in list(self._entries.values()):
            assert isinstance(entry.status, RemoteWorker)
            if entry.queue == claim.queue and entry.status.name == claim.holder:
                senders.append(entry.status)
        return senders

    @message
    def detach(self, number: int, *, died: bool) -> None:
        entry = self._entries.pop(number, None)
        if entry is not None:
            workers.worker_left(self._state, entry, "died" if died else "closed")
            # During a takeover, jobs under this name may belong to a worker that has yet to attach.
            if self._takeover.ended.is_set():
                workers.release_lost(self._state, entry)

    @report_message
    def limit_groups(self, queue: str, worker: int, bound: int | None) -> None:
        """Sets the concurrency that a worker wants for each group without a limit of its own.
        `None` removes the worker's setting."""
        if bound is None:
            self._limited_queues.pop(worker, None)
        else:
            self._limited_queues[worker] = queue
        queue_changes.set_worker_group_concurrency(self._state, queue, (id(self), worker), bound)

    def clear_group_limits(self) -> None:
        for worker, queue in list(self._limited_queues.items()):
            self.limit_groups(queue, worker, None)

    def detach_all(self, *, died: bool) -> None:
        for number in list(self._entries):
            self.detach(number, died=died)


class PeerRuns:
    """The claims of a process, and its runs, including those that an earlier owner started."""

    def __init__(
        self,
        engine: MemoryEngine,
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
        self.adopted_tokens: set[str] = set()
        #: The runs for which the process is about to resend an ack, a failure or another call that
        #: ends a run, by token.
        self._ending: dict[str | None, Run] = {}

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
        """Completes jobs, journals that, and makes a claim that does not wait. If the claim fails,
        the reply has no jobs, and the worker gets the error from its next ordinary claim."""
        outcomes, problem = self._changes.make(ack.ack_batch, [self._state, items], {}, [])
        senders = self._workers.senders_of(claim)
        for worker in senders:
            worker.note_acks(items)
        if reports:
            self._workers.update_workers(reports)
        # Count these completions, which no report includes yet. If several workers share the name,
        # wait for the sender's next report instead. A count that was added to the wrong worker
        # would stay, since that worker has nothing new to report.
        if len(senders) == 1:
            for outcome in outcomes:
                senders[0].processed += outcome.applied
        if self._takeover.ended.is_set() and not self._is_disconnected:
            try:
                return outcomes, problem, *self._take_jobs(claim, senders)
            except BunqueueError:
                pass
        return outcomes, problem, [], False

    def _take_jobs(
        self, claim: Claim, senders: list[RemoteWorker], waiter: Waiter | None = None
    ) -> tuple[list[Job], bool]:
        """Pulls jobs and journals the change. Returns the jobs, and whether the `active` event has
        a listener."""
        self._changes.check_can_journal()
        holder = claim.holder
        if claim.holder_number is not None:
            holder = self._holder(
                claim.holder_number, holder or "", wants_progress=claim.wants_progress
            )
        prefetch = not claim.start_all
        wanted = ClaimSpec(
            claim.queue, claim.limit, claim.lease_ms, holder, prefetch, claim.group, claim.job_id
        )
        jobs = pull.take(self._state, wanted, waiter, claim.timeout_ms)
        # Journal first: the next owner adopts a run only if it finds the job pending or active.
        if not self._changes.journal():
            self.requeue(jobs)
            raise self._changes.unjournaled_error(accepted=False)
        if claim.holder_number is None:
            self._watch_pulled(jobs)
        else:
            # The jobs count as held by the worker until its next report arrives.
            for worker in senders:
                worker.active += len(jobs)
        return jobs, self._state.events.active is not None

    def _watch_pulled(self, jobs: list[Job]) -> None:
        """Arranges a notice for when another call ends the run of one of these manually pulled
        jobs. They have no worker to notify, so the process would otherwise still report the run to
        the next owner."""
        for job in jobs:
            with suppress(BunqueueError):  # The owner is closing.
                self.watch_cancellation(job._id, str(job.token))

    def requeue(self, jobs: list[Job]) -> None:
        """Releases claimed jobs that the process will never receive."""
        with suppress(ManagerClosedError):  # The close or the next owner requeues them.
            workers.release_unstarted(self._engine.state, [(job._id, job.token) for job in jobs])

    def _holder(self, number: int, name: str, *, wants_progress: bool) -> Holder:
        """Returns the `Holder` for a worker of the process. Its callbacks send notices."""
        holder = self._holders.get((number, name))
        if holder is None:
            holder = self._holders[number, name] = Holder(name)
            holder.is_local = False
            holder.on_end = partial(self._send_revoked, number)
        holder.on_progress = partial(self._send_progressed, number) if wants_progress else None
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
    def mark_begun(self, items: list[tuple[str, str | None]]) -> None:
        """Marks the handlers as running: if the process dies now, the runs count as attempts."""
        for job_id, token in items:
            record = self._state.index.get(job_id)
            delivery = None if record is None else record.delivery
            if delivery is not None and delivery.token == token:
                delivery.begun = True
        self._engine.mark_begun(items)
        self._changes.journal()

    @message
    def watch_cancellation(self, job_id: str, token: str) -> str | None:
        """Returns why the run is cancelled, if it is. A later cancellation sends a notice."""
        cancellation = workers.cancellation_of(self._engine.state, job_id, token)
        cancellation.call_when_set(lambda reason: self._notices.offer(RunCancelled(token, reason)))
        return cancellation.reason

    # -- the runs that an earlier owner started ----------------------------------------------

    @report_message
    def adopt(self, runs: list[Run], ending: list[Run]) -> None:
        """Lets the process continue the `runs` that it began under an earlier owner. `ending`: the
        runs for which it will resend a call that ends them, such as an ack."""
        self._ending = {run.token: run for run in ending}
        with self._takeover.reporting():
            for run in runs:
                reason = self._adopt(run)
                if reason is not None:
                    self._announce_end(run, reason)

    def _announce_end(self, run: Run, reason: str) -> None:
        """Tells the handler and the worker that their run has ended. The earlier owner may have
        exited before it sent these notices, and the handler would then never stop."""
        self._notices.offer(RunCancelled(run.token, reason_for_handler(reason)))
        if run.holder_number is not None:
            self._notices.offer(RunRevoked(run.holder_number, run.job_id, run.token, reason))

    def _adopt(self, run: Run, *, has_started: bool = True) -> str | None:
        """Lets a run of an earlier owner continue. Returns `None`, or the reason why it cannot."""
        self.adopted_tokens.add(run.token)
        holder = run.holder
        if run.holder_number is not None:
            holder = self._holder(run.holder_number, holder or "", wants_progress=True)
        reason = self._takeover.adopt(run, holder, has_started=has_started)
        with suppress(BunqueueError):  # The run could not be adopted.
            self.watch_cancellation(run.job_id, run.token)
        return reason

    @report_message
    def end_report(self) -> None:
        self._takeover.reported()

    @contextmanager
    def _adopted_to_end(
        self, job_id: str, token: str | None, *, has_started: bool = True
    ) -> Iterator[bool]:
        """Adopts a run so that a resent call, such as an ack, can end it. Yields whether the run's
        job exists and is not completed.

        The caller must end the run inside the block, which delays other processes' reports. A later
        run of the same job would be refused if it were reported while this run is active."""
        with self._takeover.reporting():
            if token in self._ending:
                self._adopt(self._ending.pop(token), has_started=has_started)
            record = self._state.index.get(job_id)
            yield record is not None and record.state != COMPLETED

    def end_again(
        self, name: str, end: Callable[..., object], *args: Any, **options: Any
    ) -> object:
        """Answers a resent operation that is declared with `ends_run`."""
        job_id, token = args[:2]
        was_held = token in self._ending
        with self._adopted_to_end(job_id, token) as can_end:
            try:
                if can_end:
                    return end(*args, **options)
            except LockError:
                # If the process held the run until this call, the error means that the earlier
                # owner has applied the call already. An `ack` is the exception: if it had been
                # applied, the job would be completed.
                if not was_held or name == Operations.ack.__name__:
                    raise
        result = RESULT_IF_ENDED[name]
        if isinstance(result, FailResult) and dependency_status(self._state, job_id).kind == DEAD:
            return result._replace(will_retry=False)
        return result

    def ack_batch_again(self, items: AckItems) -> tuple[list[Outcome], StorageError | None]:
        outcomes = []
        problem = None
        for job_id, token, result in items:
            outcome = APPLIED
            with self._adopted_to_end(job_id, token) as can_end:
                if can_end:
                    (outcome,), error = ack.ack_batch(self._state, [(job_id, token, result)])
                    problem = error or problem
            outcomes.append(outcome)
        return outcomes, problem

    def ack_and_claim_again(self, items: AckItems, *_: object) -> AckedAndClaimed:
        """Answers a resent `ack_and_claim`. Applies the acks but claims nothing, because the thread
        that resends the call runs no jobs."""
        return *self.ack_batch_again(items), [], False

    def release_unstarted_again(self, items: Sequence[tuple[str, str | None]]) -> None:
        for job_id, token in items:
            with self._adopted_to_end(job_id, token, has_started=False) as can_end:
                if can_end:
                    workers.release_unstarted(self._state, [(job_id, token)])


class PeerReaders:
    """What a process reads over time: events, the results that it awaits, and pages of jobs."""

    def __init__(
        self, engine: MemoryEngine, state: State, notices: Notices, takeover: Takeover
    ) -> None:
        self._engine = engine
        self._state = state
        self._notices = notices
        self._takeover = takeover
        self._subscriptions: dict[int, EventSubscription] = {}
        #: for each watch, the function that cancels it
        self._watches: dict[int, Callable[[], object]] = {}
        self._iterators: dict[int, Iterator[Job]] = {}

    @report_message
    def listen(self, number: int, queue: str | None, types: frozenset[str] | None) -> None:
        # A listener that starts during a takeover is sent twice: by `listen` and in the report.
        self.unlisten(number)
        forwarder = Forwarder(self._notices, number)
        self._subscriptions[number] = self._engine.listen(forwarder, queue, types)

    @message
    def set_types(self, number: int, types: frozenset[str] | None) -> None:
        # A process that becomes the owner moves its listeners, instead of registering them here.
        if subscription := self._subscriptions.get(number):
            subscription.set_types(types)

    @message
    def unlisten(self, number: int) -> None:
        unsubscribe = self._subscriptions.pop(number, None)
        if unsubscribe is not None:
            unsubscribe()

    @message
    def watch(self, number: int, job_id: str) -> None:
        """Sends `WatchEnded` when the job has finished."""
        has_ended = False

        def done(result: Any, error: BaseException | None) -> None:
            nonlocal has_ended
            has_ended = True
            self._watches.pop(number, None)
            self._notices.offer(WatchEnded(number, result, error))

        self._watches[number] = wait.call_when_done(self._state, job_id, done)
        if has_ended:
            self._watches.pop(number, None)

    @report_message
    def watch_again(self, number: int, job_id: str) -> None:
        """Sends `WatchEnded` when the job has finished, for a coroutine that began to wait under an
        earlier owner. An error goes into that notice too, instead of the reply."""
        try:
            with self._takeover.reporting():
                self.watch(number, job_id)
        except BunqueueError as error:
            self._notices.offer(WatchEnded(number, error=error))

    @message
    def echo(self, number: int) -> None:
        """Sends `WatchEnded`. When that arrives, all earlier notices have arrived too, including
        the events that a takeover has held."""
        self._takeover.events_released.wait()
        self._notices.offer(WatchEnded(number))

    @message
    def next_page(self, number: int, queue: str, states: Sequence[JobState]) -> list[Job]:
        """The next jobs of `iter_jobs`. A page with fewer than `PAGE` jobs is the last."""
        if number not in self._iterators:
            locking.check_open(self._state)
            self._iterators[number] = MemoryOperations(self._state).iter_jobs(queue, states)
        jobs = list(islice(self._iterators[number], PAGE))
        if len(jobs) < PAGE:
            del self._iterators[number]
        return jobs

    @message
    def forget(self, numbers: list[int]) -> None:
        """Drops the iterators and watches that the process has abandoned."""
        for number in numbers:
            self._iterators.pop(number, None)
            cancel_watch = self._watches.pop(number, None)
            if cancel_watch is not None:
                cancel_watch()

    def forget_all(self) -> None:
        self.forget([*self._iterators, *self._watches])
        for number in list(self._subscriptions):
            self.unlisten(number)
