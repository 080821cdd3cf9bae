"""The owner's handlers for the requests of one connected process.

`Peer` has one object of each `Peer...` class. Their `state` is the copy of the owner's `State` that
`Peer.__init__` adapts to the process.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import Any

from bunqueue_py.core.engine.interface import EventSubscription
from bunqueue_py.core.engine.operation_values import AckItems
from bunqueue_py.core.engine.retention import NamedRetention
from bunqueue_py.core.engine.worker_registry import RunningHandler, WorkerEntry
from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.maintenance import watch_workers
from bunqueue_py.core.memory.operations import MemoryOperations
from bunqueue_py.core.memory.ops import (
    limits,
    locking,
    push,
    query,
    run_reports,
    wait,
    worker_presence,
)
from bunqueue_py.core.memory.persistence import stored_retention
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.request_types import Bound, Name
from bunqueue_py.errors import BulkAddError, BunqueueError, StorageError, ValidationError
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.share.notice_buffer import Forwarder, Notices
from bunqueue_py.share.protocol import Claim, R, WatchEnded, WorkerReport, early_message, message
from bunqueue_py.share.request_checks import check_new_ids
from bunqueue_py.share.takeover import Takeover
from bunqueue_py.types import JobState

PAGE = 100
"""How many jobs of `iter_jobs` are sent in one reply."""


class CurrentChange(threading.local):
    """The change that this thread is making for a connected process."""

    #: the ids that the process has chosen for new jobs and that are still unused, in reverse order
    unused_ids: list[str] | None = None
    #: The jobs of a resent change may have been accepted already, so no limit may refuse them.
    is_resent = False


class PeerChanges:
    """Journals the changes of a process before the reply, so that they survive the owner's
    death."""

    def __init__(self, engine: LocalEngine, state: State, current: CurrentChange) -> None:
        self._engine = engine
        self._state = state
        self._current = current

    @message
    def ping(self) -> None:
        """Shows that the owner is alive."""

    @message
    def change_retention(self, named: NamedRetention) -> NamedRetention:
        """Stores the retention settings that the process names, and returns all stored ones."""
        return stored_retention.change_retention(self._state, named)

    def add(self, job_id: str, queue: str, name: str, data: bytes, options: dict[str, Any]) -> Job:
        """Adds one job with the given id, and journals it. See `add_request.py`."""
        self._check_ids((job_id,))
        return push.push(self._state, queue, None, name, options, data, job_id)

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
        if ids:
            self._check_ids(ids)
        unused = self._current.unused_ids = ids[::-1]
        try:
            result = handler(*args, **options)
        except (BulkAddError, StorageError) as error:
            # The handler may have changed something before it raised, so journal that too. If
            # journaling fails, the caller must get a `StorageError`, which says that the change is
            # not safe.
            if not self.journal() and isinstance(error, BulkAddError):
                raise self._unsaved_error() from error
            raise
        finally:
            unused.clear()
        if not self.journal():
            raise self._unsaved_error()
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

    def _check_ids(self, ids: Sequence[str]) -> None:
        check_new_ids(ids)
        # The ids are new UUIDs, and only a faulty process repeats one. So look only in memory:
        # searching the file too would double the time of every add to a long queue.
        if not self._state.index.keys().isdisjoint(ids):
            raise ValidationError("a request is malformed: a new job has the id of another job")

    def journal(self) -> bool:
        """Journals all changes so far, and returns whether they would survive a kill. Returns True
        if the owner has no file, as in some tests."""
        return locking.journal_changes(self._engine.state)

    def _unsaved_error(self) -> StorageError:
        return self._state.writer.unsaved_error(accepted=True)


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
        self.fill_ms = report.fill_ms
        self.waits_for_pool = report.waits_for_pool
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

    def __init__(self, engine: LocalEngine, pid: int, process: int) -> None:
        self._state = engine.state
        self._pid = pid
        self._process = process
        #: Without threads, time jumps, and an idle process sends no heartbeats meanwhile.
        self._hears_idle_workers = engine.runs_threads
        self._entries: dict[int, WorkerEntry] = {}
        #: the queue of each worker that limits the concurrency of groups
        self._limited_queues: dict[int, str] = {}

    @early_message
    def attach(
        self,
        worker_id: str,
        queue: str,
        name: Name,
        report: WorkerReport,
        age_ms: int,
        declarations: tuple[str, str] | None,
    ) -> None:
        now = self._state.now()
        host = worker_id.partition(":")[0]
        status = RemoteWorker(name, report, now)
        entry = WorkerEntry(worker_id, queue, status, host, self._pid, now - age_ms, declarations)
        entry.process = self._process
        self._entries[report.number] = entry
        self.note_heartbeat()
        worker_presence.worker_joined(self._state, entry)

    @message
    def update_workers(self, reports: list[WorkerReport]) -> None:
        for report in reports:
            entry = self._entries.get(report.number)
            if entry is not None:
                assert isinstance(entry.status, RemoteWorker)
                entry.status.update(report, self._state.now())
                if not report.alive:
                    watch_workers(self._state)

    def note_heartbeat(self) -> None:
        if self._hears_idle_workers:
            for entry in list(self._entries.values()):
                entry.heard_ms = self._state.now()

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
            worker_presence.worker_left(self._state, entry, "died" if died else "closed")
            run_reports.release_lost(self._state, entry)

    @early_message
    def limit_groups(self, queue: str, worker: int, bound: Bound | None) -> None:
        """Sets the concurrency that a worker wants for each group without a limit of its own.
        `None` removes the worker's setting."""
        if bound is None:
            self._limited_queues.pop(worker, None)
        else:
            self._limited_queues[worker] = queue
        limits.set_worker_group_concurrency(self._state, queue, (id(self), worker), bound)

    def clear_group_limits(self) -> None:
        for worker, queue in list(self._limited_queues.items()):
            self.limit_groups(queue, worker, None)

    def detach_all(self, *, died: bool) -> None:
        for number in list(self._entries):
            self.detach(number, died=died)


class PeerReaders:
    """What a process reads over time: events, the results that it awaits, and pages of jobs."""

    def __init__(
        self, engine: LocalEngine, state: State, notices: Notices, takeover: Takeover
    ) -> None:
        self._engine = engine
        self._state = state
        self._notices = notices
        self._takeover = takeover
        self._subscriptions: dict[int, EventSubscription] = {}
        #: for each watch, the function that cancels it
        self._watches: dict[int, Callable[[], object]] = {}
        self._iterators: dict[int, Iterator[Job]] = {}

    @early_message
    def listen(self, number: int, queue: str | None, types: frozenset[str] | None) -> None:
        # A listener that starts during a takeover is sent twice: by `listen` and by `introduce`.
        self.unlisten(number)
        forwarder = Forwarder(self._notices, number)
        self._subscriptions[number] = self._engine.listen(forwarder, queue, types)

    @message
    def set_types(self, number: int, types: frozenset[str] | None) -> None:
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

    @early_message
    def watch_again(self, number: int, job_id: str) -> None:
        """Sends `WatchEnded` when the job has finished, for a coroutine that began to wait under an
        earlier owner. An error goes into that notice too, instead of the reply."""
        try:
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
