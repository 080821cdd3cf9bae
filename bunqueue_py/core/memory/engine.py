"""`MemoryEngine`: keeps jobs in the memory of this process, and runs the maintenance tasks."""

from __future__ import annotations

import os
from abc import abstractmethod
from collections.abc import Callable, Container, Sequence
from dataclasses import replace
from functools import partial
from itertools import count
from types import MethodType
from typing import Any

from bunqueue_py.core.clock import Clock, Ids
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.alarms import DueTime
from bunqueue_py.core.engine.base import EngineBase
from bunqueue_py.core.engine.circuit_breaker import RetryPolicy
from bunqueue_py.core.engine.context import encode
from bunqueue_py.core.engine.error_texts import closed_error
from bunqueue_py.core.engine.health import report_from
from bunqueue_py.core.engine.interface import ClaimSpec, Start, WaitHandle
from bunqueue_py.core.engine.maintenance_loop import MaintenanceTask, PassResult
from bunqueue_py.core.engine.prefetch_controls import obeyed_by_own_workers
from bunqueue_py.core.engine.subscriptions import Subscription
from bunqueue_py.core.engine.waiters import LoopWaiter, Waiter
from bunqueue_py.core.engine.worker_registry import WorkerEntry
from bunqueue_py.core.job import Job, JobManager
from bunqueue_py.core.memory import maintenance
from bunqueue_py.core.memory.health import MemoryChecks, read_health
from bunqueue_py.core.memory.maintenance import Cleanup, LatePasses
from bunqueue_py.core.memory.operations import MemoryOperations, with_state
from bunqueue_py.core.memory.ops import (
    ack,
    dead_processes,
    dependencies,
    locking,
    pull,
    push,
    run_cancellation,
    run_reports,
    start,
    worker_presence,
)
from bunqueue_py.core.memory.ops.cleanup import clean_up_soon, request_cleanup
from bunqueue_py.core.memory.ops.locking import contention_of, hold
from bunqueue_py.core.memory.persistence import opening_and_closing
from bunqueue_py.core.memory.shard.shard import FORKED, Shard
from bunqueue_py.core.memory.state import build_state
from bunqueue_py.core.model.cancellation import Cancellation
from bunqueue_py.core.model.figures import HealthReport
from bunqueue_py.core.model.mailbox import Inbox
from bunqueue_py.core.session import file_of
from bunqueue_py.core.storage import Storage
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import StorageError
from bunqueue_py.types import PathInput
from bunqueue_py.types import Report as FileReport

_log = get_logger("bunqueue_py.manager")

LAST_FLUSH_MS = 1_000
"""The minimum timeout for writing the last jobs to the file, even if `close()` has less time."""


def _too_large_error(storage: Storage) -> StorageError:
    path = file_of(storage)
    if path is None:
        return StorageError(
            f"there is not enough memory to open {type(storage).__name__}, whose jobs must all "
            "fit in memory. Open it in a process with more memory"
        )
    size = sum(os.path.getsize(file) for file in (path, f"{path}-wal") if os.path.exists(file))
    return StorageError(
        f"there is not enough memory to open {path!r}, which has {size:,} bytes: a record of "
        "each job must fit in memory, except for the plain ready jobs of long queues. The file is "
        "intact. Open it in a process with more memory, "
        "and set max_backlog_bytes to limit the backlog"
    )


@obeyed_by_own_workers
class MemoryEngine(EngineBase, MemoryOperations):
    """The `Engine` whose jobs are in the memory of this process."""

    sees_each_start = True
    uses_network = False
    batch_ms = 5
    return_after_ms = 10

    def __init__(
        self,
        manager: JobManager | None,
        config: ManagerConfig,
        clock: Clock,
        ids: Ids,
        storage: Storage | None = None,
        *,
        threaded: bool = True,
    ) -> None:
        state = build_state(config, clock, ids, manager, storage)
        super().__init__(state, threaded=threaded)
        self.state = state
        self.checks = MemoryChecks(state)
        state.dependencies.apply_effects = partial(dependencies.apply_effects, state)
        self._worker_numbers = count(1)
        #: returns the ids of the processes that use the shared file through this process
        self.joined: Callable[[], tuple[int, ...]] = lambda: ()
        #: Given a `Greeting.process` (`None` for this process), returns whether any other process
        #: uses the shared file.
        self.serves_others: Callable[[str | None], bool] = lambda process: False
        self.retry = self._add_maintenance_tasks()
        self.is_in_memory = not state.is_stored
        self.may_block = state.is_stored and threaded
        # Every job makes these calls, so bind the functions directly. That saves the call of a
        # method that only forwards its arguments.
        self._bind(encode=encode, begin=start.begin_handler, pull=pull.pull, ack=ack.ack)
        self._bind(push=push.push)
        #: False once the storage is closed, or if there is none
        self.storage_is_open = state.is_stored
        self._writes = False
        # This comes before the file is loaded, so that the runs that were lost cause deliveries.
        self._offer_add_ons()
        self._recover: Callable[[], None] | None = None
        if state.is_stored:
            try:
                self._recover = opening_and_closing.open_storage(state)
            except (MemoryError, SystemError) as error:
                # CPython can lose a `MemoryError` while it unwinds the stack without memory, and
                # then raises this `SystemError` in its place.
                if isinstance(error, SystemError) and "without exception set" not in str(error):
                    raise
                raise _too_large_error(state.storage) from error

    def _bind(self, **functions: Callable[..., Any]) -> None:
        for name, function in functions.items():
            setattr(self, name, MethodType(function, self.state))

    def _add_maintenance_tasks(self) -> RetryPolicy:
        """Adds the maintenance tasks to their loop; returns the retry policy for failed tasks."""
        state = self.state
        loop = self.loop
        checks = self.checks
        periods = state.periods
        retry = RetryPolicy(
            periods.task_retry_delay, periods.circuit_retry_delay, checks.circuit_changed
        )
        late = LatePasses(periods.stall_check_interval)
        cleanup = Cleanup(state, loop.let_others_run)

        def check_deadlines() -> PassResult:
            result = maintenance.check_deadlines(state, loop.late_ms, late, loop.let_others_run)
            cleanup.consider()
            if any(entry.status.active for entry in state.workers.entries()):
                maintenance.watch_workers(state)
            return result

        def run_schedulers() -> PassResult:
            result = maintenance.run_schedulers(
                state, loop.late_ms, self.has_worker, threaded=self.runs_threads
            )
            loop.let_others_run()
            return result

        def add(
            name: str,
            tick: Callable[[], PassResult],
            due_time: DueTime | None = None,
            next_due: Callable[[], int | None] | None = None,
        ) -> None:
            loop.add(
                MaintenanceTask(
                    name,
                    tick,
                    due_time,
                    registry=state.maintenance_stats,
                    retry=retry,
                    next_due=next_due,
                )
            )

        # The callbacks below are lambdas, because a call through `partial` costs twice as much.
        add("deadlines", check_deadlines, next_due=lambda: maintenance.next_deadline(state))
        add("schedules", run_schedulers, next_due=lambda: maintenance.next_firing(state))
        add(
            "dependencies",
            lambda: maintenance.apply_pending_effects(state),
            next_due=lambda: maintenance.next_effects_ms(state),
        )
        add("clean-up", cleanup.tick, state.cleanup_due)
        add("workers", lambda: maintenance.check_workers(state), state.workers_due)
        add("processes", lambda: dead_processes.check_absent(state), state.processes.due)
        add("counts", lambda: maintenance.store_counts(state), state.counts_due)
        add("failures", lambda: PassResult(state.failures.sum_up(), None), state.failures.due)
        add("checks", lambda: PassResult(*checks.tick()), checks.due)
        add("expiries", cleanup.visit_due_queues, state.expiries.due)
        loop.needs_pass = lambda: state.schedules.moved(state.now(), state.wall())
        loop.on_pass = checks.pass_began
        return retry

    # -- opening and closing -----------------------------------------------------------------------

    def open(self) -> None:
        """Ends the stored runs that are lost, and starts the storage's writer. Also starts the
        maintenance tasks if the storage had jobs."""
        state = self.state
        recover, self._recover = self._recover, None
        if recover is not None:
            recover()
            self.start_writing()
            if state.queues:
                # Schedule a clean-up, since jobs and deduplication keys may have expired while the
                # file was closed.
                clean_up_soon(state)
            state.backlog.review()
            if state.alarm.needs_start:
                state.alarm.start()
        if state.config.dependency_timeout is not None:
            request_cleanup(state)
        forks.on_fork(self._disown)

    def start_writing(self) -> None:
        """Starts the storage's writer, if it does not run yet."""
        if self.state.is_stored and not self._writes:
            self._writes = True
            opening_and_closing.start_writing(self.state, threaded=self.runs_threads)

    def check_not_forked(self) -> None:
        if self.is_forked:
            self.state.shards.shards[0].refuse()

    def close(self, deadline: int | None) -> tuple[bool, StorageError | None]:
        ended = True
        try:
            try:
                ended = self._finish_add_ons(deadline)
            finally:
                self._seal()
        finally:
            try:
                problem = self.close_storage(deadline)
            finally:
                for end in (
                    self.loop.stop,
                    self.beats.stop,
                    self._close_listeners,
                    self._stop_add_ons,
                    self._threads.close,
                    self._loop_waker.close,
                ):
                    ended = end(self._seconds_left(deadline)) and ended
                self.state.failures.sum_up()
                self._warn_of_lost_jobs()
        return ended, problem

    @abstractmethod
    def _offer_add_ons(self) -> None:
        """Tells the state how to load what stored rows may need; see `Reserved` and `Outboxes`."""

    @abstractmethod
    def _finish_add_ons(self, deadline: int | None) -> bool:
        """Lets the add-ons make their last calls. Returns whether their threads have ended."""

    @abstractmethod
    def _stop_add_ons(self, timeout: float | None) -> bool:
        """Waits for the add-ons' remaining threads, once the storage is closed."""

    def abort_open(self) -> None:
        try:
            self._seal()
        finally:
            self.loop.stop(0)
            self.beats.stop(0)
            self.close_storage(None)

    def _seal(self) -> None:
        try:
            opening_and_closing.close_shards(self.state)
        except BaseException:
            # Ctrl-C may have interrupted the first call, so repeat it. A shard that stayed open
            # would accept jobs that are never written to the file.
            opening_and_closing.close_shards(self.state)
            raise

    def close_storage(self, deadline: int | None) -> StorageError | None:
        """Writes the last changes and closes the storage. Returns a `StorageError` instead of
        raising it, so that the caller can close everything else first."""
        writer = self.state.writer
        left = self._seconds_left(deadline)
        try:
            # Allow at least `LAST_FLUSH_MS`, so that a short timeout does not lose jobs that were
            # added and are not written yet.
            writer.close_storage(None if left is None else max(round(left * 1000), LAST_FLUSH_MS))
        except StorageError as error:
            # If a commit hangs, the file is still in use, so the storage counts as open.
            self.storage_is_open = writer.is_open
            return error
        self.storage_is_open = False
        return None

    def _warn_of_lost_jobs(self) -> None:
        """Warns how many unfinished jobs are lost when a manager without a file closes."""
        if self.state.is_stored:
            return
        queues = self.state.queues.values()
        left = [q.pending + len(q.behind) + len(q.blocked) + len(q.active) for q in queues]
        if any(left):
            _log.warning(
                "closed with unfinished jobs, which are lost since they were only in memory: %s. "
                "Call queue.wait_until_empty() before closing, or keep them in a file with "
                'QueueManager("jobs.db")',
                f"{sum(left):,}",
            )

    # -- without threads ---------------------------------------------------------------------

    def _run_maintenance(self) -> int:
        done = self.loop.run_pass()
        self.state.writer.step_and_maintain()
        return done

    def has_other_processes(self) -> bool:
        return self.serves_others(None)

    def has_processes_besides(self, process: str) -> bool:
        """Answers `has_other_processes` for a connected process."""
        return self.serves_others(process)

    def next_due(self) -> int | None:
        self.check_open()
        state = self.state

        def due_times(shard: Shard) -> list[int | None]:
            now = state.now()
            wall = state.wall()
            of_queues = (queue.next_due(now, wall) for queue in shard.queues.values())
            return [shard.deadlines.next_ms(), *of_queues]

        times_ms = [state.schedules.next_ms(state.now(), state.wall())]
        for shard in state.shards.shards:
            times_ms += hold(shard, partial(due_times, shard))
        return min((m for m in times_ms if m is not None), default=None)

    def health(self) -> HealthReport:
        forks.notice()
        self.check_open()
        behind = self.loop.behind_ms(self.clock.timeline_ms()) if self.runs_threads else 0
        report = report_from(self.state, read_health(self.state, behind))
        return replace(report, owner=os.getpid(), joined=self.joined())

    def backup(self, path: PathInput) -> None:
        self.check_open()
        self.state.writer.session.backup(path)

    def verify(self) -> FileReport:
        self.check_open()
        self.state.writer.flush()
        return self.state.writer.session.verify()

    def __repr__(self) -> str:
        where = f"on {self.state.storage!r}" if self.state.is_stored else "in memory"
        joined = ", ".join(map(str, self.joined()))
        return f"{where}, owned by process {os.getpid()}, joined by {joined}" if joined else where

    # -- calls -------------------------------------------------------------------------------

    def check_open(self) -> None:
        locking.check_open(self.state)

    def new_worker_name(self) -> str:
        return f"worker-{next(self._worker_numbers)}"

    def claim(
        self, claim: ClaimSpec, handle: WaitHandle, timeout_ms: int | None = None
    ) -> list[Job]:
        assert isinstance(handle, Waiter)
        return pull.take(self.state, claim, handle, timeout_ms)

    async def claim_async(
        self, claim: ClaimSpec, handle: WaitHandle, timeout_ms: int | None = None
    ) -> list[Job]:
        assert isinstance(handle, LoopWaiter)
        return await pull.pull_async(self.state, claim, handle, timeout_ms, self.off_loop)

    begin = with_state(start.begin_handler)

    def start_isolated(self, job_id: str, token: str | None) -> bool:
        return start.start_isolated(self.state, job_id, token)

    def mark_begun(self, starts: Sequence[Start]) -> bool:
        for each in starts:
            start.mark_begun(self.state, *each)
        return True

    def cancellation(self, job_id: str, token: str | None) -> Cancellation:
        return run_cancellation.cancellation_of(self.state, job_id, token)

    def cancel_wait(self, queue: str, handle: WaitHandle) -> None:
        assert isinstance(handle, Waiter)
        pull.cancel_wait(self.state, queue, handle)

    def others_wait(self, queue: str) -> bool:
        return pull.others_wait(self.state, queue)

    def watched(self, queue: str) -> Container[str]:
        return self.state.shards.of(queue).watched

    def contended(self, queue: str) -> Callable[[], bool]:
        return contention_of(self.state.shards.of(queue))

    def listen(self, inbox: Inbox, queue: str | None, types: frozenset[str] | None) -> Subscription:
        locking.check_open(self.state)
        subscription = self.state.events.add(inbox, queue, types)
        if subscription is None:
            raise closed_error()
        return subscription

    @property
    def is_forked(self) -> bool:
        forks.notice()
        return self.state.shards.shards[0].status == FORKED

    def _worker_joined(self, entry: WorkerEntry) -> None:
        worker_presence.worker_joined(self.state, entry)

    def _worker_left(self, entry: WorkerEntry) -> None:
        worker_presence.worker_left(self.state, entry, "closed")
        run_reports.release_lost(self.state, entry)

    def _worker_died(self, entry: WorkerEntry) -> None:
        maintenance.worker_died(self.state, entry)
        run_reports.release_lost(self.state, entry)

    def has_worker(self, queue: str) -> bool:
        """Whether a worker of the queue runs, or some caller waits in a pull."""
        entries = self.state.workers.entries()
        return any(entry.queue == queue for entry in entries) or self.others_wait(queue)

    def _disown(self) -> None:
        """Called in a forked child: makes this copy of the engine refuse all calls, so that only
        the parent uses the jobs and the file."""
        opening_and_closing.disown_shards(self.state)
        self.state.writer.disown()
        self.warn_of_inherited_workers()
