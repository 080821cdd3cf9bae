"""`PostgresEngine`: keeps no jobs in memory, and runs each operation as SQL on the server."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager, contextmanager, nullcontext, suppress
from dataclasses import replace
from typing import Protocol

from bunqueue_py.core.clock import Clock, Ids, SystemIds
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.base import EngineBase
from bunqueue_py.core.engine.circuit_breaker import RetryPolicy
from bunqueue_py.core.engine.context import build_context
from bunqueue_py.core.engine.error_texts import closed_error, trimmed_text
from bunqueue_py.core.engine.health import report_from
from bunqueue_py.core.engine.interface import (
    AckedAndClaimed,
    ClaimSpec,
    Engine,
    EventSubscription,
    Start,
    Transaction,
    WaitHandle,
)
from bunqueue_py.core.engine.operation_values import AckItems
from bunqueue_py.core.engine.prefetch_controls import obeyed_by_own_workers
from bunqueue_py.core.engine.waiters import LoopWaiter, Waiter
from bunqueue_py.core.engine.worker_registry import WorkerEntry
from bunqueue_py.core.job import Job, JobManager
from bunqueue_py.core.model.cancellation import Cancellation
from bunqueue_py.core.model.figures import HealthReport
from bunqueue_py.core.model.mailbox import Inbox
from bunqueue_py.core.model.steps import StepDatabase, StepRow
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import unranked_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.thread_pool import ThreadPool
from bunqueue_py.errors import SchemaVersionError, StorageError, ValidationError
from bunqueue_py.postgres import wait
from bunqueue_py.postgres.acks import Acks
from bunqueue_py.postgres.changes import read_steps
from bunqueue_py.postgres.connection import drop_inherited_connections
from bunqueue_py.postgres.database import Database, Note
from bunqueue_py.postgres.health import DatabaseChecks, read_health, verify
from bunqueue_py.postgres.maintenance import Maintenance, ServerClock
from bunqueue_py.postgres.operations import PostgresOperations
from bunqueue_py.postgres.push import MAX_CALL_BYTES, PoolAdder, TransactionAdder
from bunqueue_py.postgres.query import PageEnds
from bunqueue_py.postgres.rows import failure_from
from bunqueue_py.postgres.runs import Runs
from bunqueue_py.postgres.schema import IDENTITY, Server, prepare
from bunqueue_py.postgres.session import EventFeed, Session
from bunqueue_py.postgres.signals import Signal, Signals
from bunqueue_py.postgres.storage import PostgresStorage
from bunqueue_py.postgres.wait import is_empty
from bunqueue_py.postgres.webhooks import StoredWebhooks
from bunqueue_py.types import PathInput, Report

LAST_READ_MS = 2_000
"""How long a closing manager reads events at most, before it begins to refuse calls."""

_log = get_logger("bunqueue_py.postgres")


_inherited: list[PostgresEngine] = []
"""Keeps the engines inherited from a parent process alive. If they were collected, their pools
would wait for threads that exist only in the parent."""

_timeouts_applied_here: deque[str] = deque(maxlen=1_000)
"""The notes of the latest timeouts that any manager of this process has applied, and so logged."""


class PostgresManager(JobManager, Protocol):
    """What a `PostgresEngine` needs of its `QueueManager`."""

    def close(self) -> bool: ...
    def _start_anew(self, engine: Engine) -> None: ...


@obeyed_by_own_workers
class PostgresEngine(EngineBase, PostgresOperations):
    """The `Engine` whose jobs are in a PostgreSQL database.

    `server`: given if the schema is known to be ready.
    """

    webhooks: StoredWebhooks
    is_shared = True
    is_in_memory = False
    uses_network = True
    #: every accepted change is on the server already
    storage_is_open = False

    def __init__(
        self,
        manager: PostgresManager,
        config: ManagerConfig,
        clock: Clock,
        ids: Ids,
        storage: PostgresStorage,
        *,
        threaded: bool = True,
        server: Server | None = None,
    ) -> None:
        if config.max_backlog_bytes is not None:
            raise ValidationError(
                "max_backlog_bytes limits the jobs that are held in memory, but PostgreSQL keeps "
                "them in the database: remove this setting"
            )
        virtual = getattr(clock, "is_virtual", False)
        if server is None:
            server = prepare(
                storage,
                config.serializer.name,
                virtual_clock=virtual,
                retention=config._named_retention(),
            )
            clock = clock if virtual else ServerClock(clock, server.now_ms)
        self.manager = manager
        context = build_context(
            config,
            clock,
            ids,
            manager,
            persistent=True,
            max_data_bytes=min(config.max_data_bytes, MAX_CALL_BYTES),
        )
        # all processes use the server's clock
        context = replace(context, wall=clock.timeline_ms, wall_lead_ms=lambda: 0)
        context.follow_retention(server.retention)
        super().__init__(context, threaded=threaded)
        self.storage = storage
        self.server = server
        self.batch_ms = 50 if virtual else min(max(50, round(10 * server.round_trip_ms)), 500)
        self.return_after_ms = 4 * self.batch_ms
        self.may_block = self.claims_with_acks = threaded
        self.ack_calls = self._threads if threaded else None
        #: Async waits for results have their own threads. Otherwise claims and acks would queue up
        #: behind the thousands of calls of a `gather`, until their leases expire.
        self.outcome_calls = ThreadPool()
        self.outcome_slots = threading.Semaphore(max(1, storage._connections // 2))
        self.is_closed = self._has_started = False
        self._start_lock = unranked_lock()
        #: set when a newer release has migrated the schema
        self.version_error: SchemaVersionError | None = None
        #: why `finish_listeners` could not read the last events
        self._last_read_error: StorageError | None = None
        self.db = Database(storage, clock, context.faults, needs_begin=server.needs_begin)
        # After a `begin`, nothing is committed unless the client stays to send the `commit`.
        self.finishes_abandoned_calls = not server.needs_begin
        self.db.on_notes = self._take_notes
        self.place = f"schema {storage.schema!r} of {self.db.address}"
        self.checks = DatabaseChecks(self)
        # Maintenance tasks retry soon even after a long outage, because leases get only a few
        # seconds of grace when the server is back.
        self.retry = RetryPolicy(500, 1_000, self.checks.circuit_changed)
        self.signals = Signals(
            self.db, storage, context.faults, self._take_signal, self.check_open, threaded=threaded
        )
        self.session = Session(self)
        self.adder = PoolAdder(self)
        self.runs = Runs(self)
        self.acks = Acks(self)
        self.page_ends = PageEnds()
        #: the full tracebacks of the failures that are being reported and are not logged yet, by
        #: thread, job id and error. The server gets only the lines that it stores
        self.full_stacks: dict[tuple[int, str, str], tuple[str, ...]] = {}
        self.maintenance = Maintenance(self)
        self.feed = EventFeed(self)
        self.webhooks = StoredWebhooks(self)
        self.loop.on_pass = self.checks.pass_began
        forks.on_fork(self._replace_in_child)

    def __repr__(self) -> str:
        return f"in {self.place}{', leader' if self.maintenance.is_leader else ''}"

    # -- opening and closing -----------------------------------------------------------------

    def open(self) -> None:
        """Opens the pool and starts the maintenance tasks; in a forked child, at its first call."""
        with self._start_lock:
            if not self._has_started:
                self.db.open()
                if not self.storage._reads_only:
                    self.maintenance.make_due()
                    self.loop.start()
                self._has_started = True

    def check_open(self) -> None:
        self.db.check_not_inherited()
        if self.is_closed:
            raise closed_error()
        self.check_version()
        if not self._has_started:
            self.open()

    @property
    def location(self) -> object:  # type: ignore[override]
        return self.server.identity, self.storage.schema

    @property
    def is_forked(self) -> bool:
        return self.db.is_inherited

    def check_version(self) -> None:
        if self.version_error is not None:
            raise SchemaVersionError(*self.version_error.args)

    def _replace_in_child(self) -> None:
        """Gives the manager of a forked child connections and tokens of its own."""
        drop_inherited_connections()
        if self.is_closed:
            return
        self.is_closed = True
        _inherited.append(self)
        self.warn_of_inherited_workers()
        manager = self.manager
        manager._start_anew(
            PostgresEngine(
                manager,
                self.context.config,
                self.clock,
                SystemIds(),
                self.storage,
                threaded=self.runs_threads,
                server=self.server._replace(retention=self.retention.named),
            )
        )

    def begin_to_close(self) -> None:
        self.db.begin_to_close()

    def finish_listeners(self, wait: Callable[..., None], deadline: int | None) -> None:
        now = self.context.now()
        end = now + (LAST_READ_MS if deadline is None else min(LAST_READ_MS, (deadline - now) // 2))
        if self.context.events.buffers() and self.version_error is None:
            try:
                self.feed.read_until(end)  # `close` reads the rest, while calls are refused.
            except StorageError as error:
                self._last_read_error = error
                return  # The listeners' calls would fail too.
        wait(self.context.events.mailboxes())

    def close(self, deadline: int | None) -> tuple[bool, StorageError | None]:
        """Ends the threads, the session and the connections. Returns whether the threads have ended
        in time, and never an error: an unreachable server is only logged."""
        self.is_closed = True
        self.db.begin_to_close()
        self.signals.wake_all()
        ended = True
        try:
            for end in (
                self.loop.stop,
                self.beats.stop,
                self.feed.loop.stop,
                self._threads.close,
                self.outcome_calls.close,
                self.webhooks.close,
            ):
                ended = end(self._seconds_left(deadline)) and ended
            if self._last_read_error is not None:
                raise self._last_read_error  # Another try would make the close twice as long.
            if self._has_started and self.version_error is None and not self.storage._reads_only:
                self.feed.read()
                self.session.end()
        except StorageError as error:
            _log.warning("closed without notifying the server: %s", error)
        finally:
            ended = self.signals.close(self._seconds_left(deadline)) and ended
            self.db.close()
            ended = self._close_listeners(self._seconds_left(deadline)) and ended
            # The waker closes last, since it tells event loops that their listeners have ended.
            ended = self._loop_waker.close(self._seconds_left(deadline)) and ended
            self.context.failures.sum_up()
        return ended, None

    def abort_open(self) -> None:
        self.close(self.context.now())

    def _run_maintenance(self) -> int:
        self.maintenance.make_due()
        done = self.loop.run_pass()
        self.feed.read()
        return done

    def run_pending(self) -> int:
        return super().run_pending() + self.webhooks.step()

    def next_due(self) -> int | None:
        self.check_open()
        due: int | None = self.db.repeatable("next_due")
        return due

    def health(self) -> HealthReport:
        with suppress(SchemaVersionError):  # the report lists it as a problem
            self.check_open()
        behind_ms = self.loop.behind_ms(self.context.now()) if self.runs_threads else 0
        return report_from(self.context, read_health(self, behind_ms))

    def verify(self) -> Report:
        self.check_open()
        return verify(self)

    def has_other_processes(self) -> bool:
        self.check_open()
        return self.session.has_others()

    def backup(self, path: PathInput) -> None:
        raise ValidationError(
            f"backup() copies a file, and these queues are in PostgreSQL: "
            f"use pg_dump --schema={self.storage.schema}"
        )

    # -- calls -------------------------------------------------------------------------------

    def transaction(self, connection: object) -> Transaction:
        return TransactionAdder(self, connection)

    def step_database(self, *, refresh: bool) -> StepDatabase:
        if refresh:
            self.server = self.server._replace(identity=self.db.value(IDENTITY))
        now = str(self.context.now()) if getattr(self.clock, "is_virtual", False) else ""
        max_bytes = self.context.max_data_bytes
        return StepDatabase(self.storage.schema, self.server.identity, max_bytes, now)

    def read_settled_steps(self, job_id: str) -> list[StepRow]:
        return read_steps(self, job_id, settled=True)

    def timed(self, operation: str) -> AbstractContextManager[None]:
        """Measures the block, with `ManagerConfig.measure_times`."""
        return nullcontext() if self.context.timings is None else self._measured(operation)

    @contextmanager
    def _measured(self, operation: str) -> Iterator[None]:
        began_ns = self.clock.elapsed_ns()
        yield
        getattr(self.context.timings, operation).end(began_ns)

    def logs_failure_here(self, token: str | None, *, timed_out: bool) -> bool:
        return not timed_out or f"timeout {token}" in _timeouts_applied_here.copy()

    def _take_notes(self, notes: Sequence[Note]) -> None:
        signals: list[Signal] = []
        for kind, subject in notes:
            if kind == "ended" and subject.startswith("timeout "):
                _timeouts_applied_here.append(subject)
            elif kind == "events":
                self.webhooks.has_written_events = True
            if kind in ("ready", "outcome", "events") or (
                kind == "ended" and not self._run_ended(subject)
            ):
                signals.append((kind, subject))
            elif kind == "failure":
                queue, name, job_id, attempt, (reason, text, stack), wait_ms = subject
                stack = self.full_stacks.pop((threading.get_ident(), job_id, text), stack)
                failure = failure_from((reason, text, stack))
                self.context.failures.failed(queue, name, job_id, attempt, failure, wait_ms)
            elif kind == "trimmed":
                self.context.waits.warning(trimmed_text(*subject))
            elif kind == "firing" and self.storage._duties:
                self.maintenance.schedules_due.arm(self.context.now())
            elif kind == "deliveries":
                self.webhooks.wake()
        if signals:
            self.signals.send(signals)

    def _take_signal(self, signal: Signal) -> None:
        if signal[0] == "events":
            self.feed.announce()
        elif signal[0] == "ended":
            self._run_ended(signal[1])

    def _run_ended(self, subject: str) -> bool:
        reason, _, token = subject.partition(" ")
        return self.runs.ended(token, reason)

    # -- how workers take jobs ---------------------------------------------------------------

    def claim(
        self, claim: ClaimSpec, handle: WaitHandle, timeout_ms: int | None = None
    ) -> list[Job]:
        assert isinstance(handle, Waiter)
        return wait.take(self, claim, handle, timeout_ms)

    def ack_and_claim(self, items: AckItems, claim: ClaimSpec) -> AckedAndClaimed:
        self.check_open()
        return self.acks.ack_and_claim(items, claim)

    def is_empty(self, queue: str) -> bool:
        # The inherited method would count the whole backlog, for a timeout error that it discards.
        self.check_open()
        return is_empty(self, queue)

    async def claim_async(
        self, claim: ClaimSpec, handle: WaitHandle, timeout_ms: int | None = None
    ) -> list[Job]:
        assert isinstance(handle, LoopWaiter)
        return await wait.take_async(self, claim, handle, timeout_ms)

    def cancel_wait(self, queue: str, handle: WaitHandle) -> None:
        assert isinstance(handle, Waiter)
        handle.cancelled = True
        self.signals.wake(handle)

    def begin(self, job_id: str, token: str | None) -> bool:
        self.db.check_not_inherited()
        return token in self.runs

    def start_isolated(self, job_id: str, token: str | None) -> bool:
        return self.runs.start_isolated(job_id, token)

    def mark_begun(self, starts: Sequence[Start]) -> bool:
        tokens = {job_id: token for job_id, token, _ in starts}
        ran_ms = {job_id: ms for job_id, _, ms in starts}
        if (due_ms := self.db.repeatable("mark_begun", tokens, ran_ms)) is not None:
            self.maintenance.deadlines_due.arm(due_ms)
        return True

    def cancellation(self, job_id: str, token: str | None) -> Cancellation:
        return self.runs.cancellation(job_id, token)

    # -- workers and listeners ---------------------------------------------------------------

    def new_worker_name(self) -> str:
        self.check_open()
        number = self.db.value("nextval('$.worker_numbers')")
        return f"worker-{number}"

    @property
    def worker_id_prefix(self) -> str:
        # containers may have the same host name and process id
        return f"{super().worker_id_prefix}:{self.session.id[:8]}"

    def _worker_joined(self, entry: WorkerEntry) -> None:
        self.check_open()
        self.context.workers.join(entry)
        self.session.try_to_report()

    def _worker_left(self, entry: WorkerEntry) -> None:
        self.context.workers.leave(entry.id)
        self.session.try_to_report()
        self._worker_died(entry)

    def _worker_died(self, entry: WorkerEntry) -> None:
        entry.lost_ms = self.context.now()
        name = entry.status.name
        if self.version_error is None and not self.context.workers.has_namesake(entry):
            self.runs.release_all_of(name)

    def listen(
        self, inbox: Inbox, queue: str | None, types: frozenset[str] | None
    ) -> EventSubscription:
        self.check_open()
        return self.feed.listen(inbox, queue, types)
