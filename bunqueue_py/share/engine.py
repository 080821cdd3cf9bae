"""`SharedEngine`: reaches the jobs of a file through its owner. If this process takes the file
over, the engine stays, and reaches the owner within the process."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cache, partial
from itertools import count
from math import inf
from typing import Any

from typing_extensions import assert_never

from bunqueue_py.core.clock import Clock, SystemIds
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.alarms import Alarm
from bunqueue_py.core.engine.base import EngineThreads
from bunqueue_py.core.engine.context import Context, build_context, not_bytes_error
from bunqueue_py.core.engine.error_texts import closed_error
from bunqueue_py.core.engine.interface import (
    AckedAndClaimed,
    ClaimSpec,
    Engine,
    EventSubscription,
    FinishAckAndClaim,
    ManagedWorker,
    Start,
    Transaction,
    WaitHandle,
)
from bunqueue_py.core.engine.operation_values import AckItems, FlowParent, MetricsSnapshot
from bunqueue_py.core.engine.operations import Operations
from bunqueue_py.core.engine.prefetch_controls import obeyed_by_own_workers
from bunqueue_py.core.engine.retention import NamedRetention, Retention
from bunqueue_py.core.engine.runs import retry_wait_ms
from bunqueue_py.core.engine.worker_registry import WorkerStatus
from bunqueue_py.core.job import Job, JobManager
from bunqueue_py.core.model.cancellation import Cancellation
from bunqueue_py.core.model.checks import checked_name, list_one_past_limit
from bunqueue_py.core.model.figures import HealthReport, ManagerStats, StorageStatus
from bunqueue_py.core.model.flow_node import FlowPlan
from bunqueue_py.core.model.job_record import Encoded, forgiven_attempts
from bunqueue_py.core.model.mailbox import Inbox
from bunqueue_py.core.model.options import MAX_BATCH, RESERVED_ID, JobSpec
from bunqueue_py.core.model.row_spec import RowSpec
from bunqueue_py.core.serializers import bounded_dumps, too_large_error
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.cpython import running_loop
from bunqueue_py.core.util.thread_pool import ThreadPool
from bunqueue_py.errors import (
    ForkedManagerError,
    SerializationError,
    StorageError,
    WaitTimeoutError,
    _with_batch_index,
)
from bunqueue_py.managers.file_paths import absolute
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.share.add_request import job_from_summary, pack_add
from bunqueue_py.share.calls import Link, OwnerCalls, PendingCall
from bunqueue_py.share.cancellations import Cancellations
from bunqueue_py.share.claims import Claims, Handle
from bunqueue_py.share.codec import AppValue, Codec
from bunqueue_py.share.forwarded_operations import ForwardedOperations
from bunqueue_py.share.listeners import Listeners
from bunqueue_py.share.peer_handlers import PeerChanges
from bunqueue_py.share.peer_runs import PeerRuns
from bunqueue_py.share.protocol import (
    NOTICES,
    EventEmitted,
    Notice,
    Request,
    RunCancelled,
    RunProgressed,
    RunRevoked,
    WatchEnded,
    this_process,
)
from bunqueue_py.share.waits import Waits
from bunqueue_py.share.webhooks import RemoteWebhooks
from bunqueue_py.share.workers import Workers
from bunqueue_py.transactions.outbox import OutboxTransaction
from bunqueue_py.types import ANY, GroupChoice, JobState, Outcome, PathInput, Report

MAX_DATA_BYTES = 1 << 30
"""The size limit for data and results while there is no owner. Otherwise the owner's applies."""
HEALTH_S = 5.0
"""How long `health` and `has_due_scheduler` wait for the owner."""


@obeyed_by_own_workers
class SharedEngine(ForwardedOperations, EngineThreads):
    """The `Engine` of a manager that is connected to the owner of a file.

    Every call is a message to the owner. Job data and results are encoded and decoded in this
    process. State that outlasts a message belongs to one of five parts: `Workers`, `Claims`,
    `Cancellations`, `Waits` and `Listeners`.
    """

    is_in_memory = False
    is_shared = True
    uses_network = False
    _is_forked = False
    storage_is_open = False
    may_block = True
    claims_with_acks = True
    batch_ms = 20
    return_after_ms = 100

    def __init__(
        self,
        manager: JobManager,
        config: ManagerConfig,
        clock: Clock,
        find: Callable[[SharedEngine], None],
        *,
        threaded: bool = True,
        timeout_s: float = 30,
        numbers: Iterator[int] | None = None,
        owner_logs_here: Callable[[], bool] = lambda: True,
        show_presence: Callable[[], None] = lambda: None,
    ) -> None:
        """`numbers` identify this process's workers, listeners and waits in messages."""
        super().__init__(clock, Alarm(), threaded=threaded)
        self._manager = manager
        self._config = config
        #: The owner's retention settings, as they were when this process connected.
        self._retention = Retention({})
        self._worker_stale_ms = config.periods().worker_stale_after
        self._owner_logs_here = owner_logs_here
        self.serializer = serializer = config.serializer
        self.decode = serializer.loads
        self._dumps_within = cache(partial(bounded_dumps, serializer))
        codec = Codec(manager, self._dumps, serializer.loads, clock=clock)
        self.calls = OwnerCalls(codec, lambda: find(self), timeout_s)
        self.calls.on_new_owner = self._introduce
        self.webhooks = RemoteWebhooks(self.calls)
        self._ids = SystemIds()
        self._new_id = self._ids.job_id
        self.worker_calls: ThreadPool = ThreadPool("worker-calls", 1, serves_application=False)
        numbers = count(1) if numbers is None else numbers
        self._workers = Workers(self, self.calls, numbers)
        self._claims = Claims(
            self, self.calls, numbers, self._workers, self.worker_calls, show_presence
        )
        self._cancellations = Cancellations(self, self.calls, self.worker_calls)
        self._waits = Waits(self, self.calls, numbers, self._workers, manager)
        self._listeners = Listeners(self.calls, numbers, self._waits)
        #: waits for the last events of closed iterators, so that no event loop has to
        self._last_events = ThreadPool("last-events", 1, serves_application=False)
        self._close_error: StorageError | None = None

    # -- operations that are more than one plain message -------------------------------------

    def push(self, queue: str, data: Any, name: str, options: dict[str, Any], /) -> Job:
        self.check_open()
        job_id = options.pop(RESERVED_ID, None) or self._new_id()
        if name.__class__ is not str:
            name = checked_name(name, "name")
        encoded = data.dumps() if data.__class__ is Encoded else self.encode_data(data)
        if encoded.__class__ is not bytes:
            raise not_bytes_error(self.serializer, encoded)
        codec = self.calls.codec
        request = pack_add(codec, job_id, queue, name, encoded, options)
        ok, result = self.calls.deliver(PendingCall(request, adds=True))
        if not ok:
            raise result
        if isinstance(result, Job):
            return result
        return job_from_summary(self._manager, codec, request, result)

    def push_batch(self, queue: str, specs: Iterable[JobSpec | tuple[str, Any]], /) -> list[Job]:
        self.check_open()
        entries = [
            (spec[0], AppValue(spec[1])) if isinstance(spec, tuple) and len(spec) == 2 else spec
            for spec in list_one_past_limit(MAX_BATCH, specs, "jobs")
        ]
        ids = [self._new_id() for _ in entries]
        for i, spec in enumerate(entries):
            if isinstance(spec, RowSpec):
                entries[i] = spec = self._encoded_row(i, spec)
            # A new owner recognizes a resent batch by `ids`, so reserved ids must be among them.
            if isinstance(spec, JobSpec) and RESERVED_ID in spec.options:
                entries[i] = sent = spec._copy()
                sent.origin = spec.origin or spec
                ids[i] = sent.options.pop(RESERVED_ID)
        jobs = self.calls.resent(Request(Operations.push_batch, queue, entries), ids=ids)
        if not all(jobs):
            # A resent batch has `None` for each id that the earlier owner did not use; see
            # `PeerChanges.make_again`.
            raise StorageError(
                "the batch was added, but the owner of the shared file exited before reporting "
                "which jobs were duplicates or were refused",
                accepted=True,
            )
        return jobs

    def _encoded_row(self, index: int, row: RowSpec) -> JobSpec:
        """Converts a row of a map to an ordinary `JobSpec`."""
        try:
            spec = JobSpec(row.name, Encoded(row.encoded or self.encode(row.data, "data")))
        except SerializationError as error:
            _with_batch_index(index, error)
            raise
        spec.options = row.options
        return spec

    def add_flows(
        self, plan: FlowPlan, /, *, chain: bool = False, parent: FlowParent | None = None
    ) -> list[Job]:
        self.check_open()
        # A new owner recognizes a resent flow by `ids`, so reserved ids must be among them.
        ids = [node.options.pop(RESERVED_ID, None) or self._new_id() for node in plan.nodes]
        request = Request(Operations.add_flows, plan, chain=chain, parent=parent)
        return self.calls.resent(request, ids=ids)

    def ack_batch(self, items: AckItems, /) -> tuple[list[Outcome], StorageError | None]:
        """Sends the acks to the owner, and again to the next one if it exits before it replies."""
        self.check_open()
        ends = [token for _, token, _ in items]
        return self.calls.resent(Request(Operations.ack_batch, list(items)), ends=ends)

    def back_off_here(self, job: Job, error: BaseException | str) -> int | None:
        """Calls a custom back-off in this process. The owner may be unable to import that function,
        and would not have the original exception to pass to it."""
        options = job._options
        if options.backoff.fn is None:
            return None
        failures = job._attempts_made - forgiven_attempts(job._extras)
        return retry_wait_ms(options, failures, error, self._ids)

    def logs_failure_here(self, token: str | None, *, timed_out: bool) -> bool:
        return self._owner_logs_here()

    def release_unstarted(self, items: Sequence[tuple[str, str | None]], /) -> None:
        self.check_open()
        ends = [token for _, token in items]
        self.calls.resent(Request(Operations.release_unstarted, list(items)), ends=ends)

    def transaction(self, connection: object) -> Transaction:
        return OutboxTransaction(self._manager, connection, self._config, self.clock, self._ids)

    def draft_context(self) -> Context:
        most = self.max_data_bytes
        context = build_context(
            self._config, self.clock, self._ids, None, persistent=True, max_data_bytes=most
        )
        context.follow_retention(self.retention.named)
        return context

    def _dumps(self, data: Any) -> bytes:
        return self._dumps_within(self.max_data_bytes)(data)

    def encode(self, value: Any, what: str = "the result", /) -> bytes:
        most = self.max_data_bytes
        encoded = self._dumps_within(most, "result")(value)
        if encoded.__class__ is bytes and len(encoded) > most:
            raise too_large_error(what, len(encoded), most)
        return encoded

    def encode_data(self, value: Any, what: str = "data", /) -> bytes:
        most = self.max_data_bytes
        encoded = self._dumps_within(most)(value)
        if encoded.__class__ is bytes and len(encoded) > most:
            raise too_large_error(what, len(encoded), most)
        return encoded

    @property
    def retention(self) -> Retention:
        return self._retention

    @property
    def max_data_bytes(self) -> int:
        link = self.calls.link
        return MAX_DATA_BYTES if link is None else link.handshake.max_data_bytes

    @property
    def owner_pid(self) -> int | None:
        """The process that owns the file; `None` if there is none now."""
        link = self.calls.link
        return None if link is None else link.handshake.pid

    def iter_jobs(self, queue: str, states: Sequence[JobState], /) -> Iterator[Job]:
        self.check_open()
        return self._waits.pages(queue, states)

    def wait_for_result(self, job_id: str, timeout_ms: int | None) -> Any:
        return self._waits.wait_for_result(job_id, timeout_ms)

    def has_due_scheduler(self, queue: str, age_ms: int) -> bool:
        self.check_open()
        return self.calls.probe(HEALTH_S, Request(Operations.has_due_scheduler, queue, age_ms))

    def wait_until_empty(self, queue: str, timeout_ms: int | None) -> None:
        self._waits.wait_until_empty(queue, timeout_ms)

    async def wait_for_result_async(self, job_id: str, timeout_ms: int | None) -> Any:
        return await self._waits.wait_for_result_async(job_id, timeout_ms)

    # -- opening and closing -----------------------------------------------------------------

    def check_open(self) -> None:
        forks.notice()
        if self._is_forked:
            raise ForkedManagerError(
                "this worker or listener belongs to the parent process; create a new one in the "
                "child"
            )
        if self.calls.closed:
            raise closed_error()

    @property
    def is_forked(self) -> bool:
        forks.notice()
        return self._is_forked

    def health(self) -> HealthReport:
        self.check_open()
        try:
            report = self.calls.probe(HEALTH_S, Request(Engine.health))
        except StorageError as error:
            storage = StorageStatus(persistent=True, error=str(error))
            report = HealthReport(False, (str(error),), (), storage, (), (), 0, self.owner_pid)
        local_problems = (
            *self._workers.heartbeat_problems(),
            *self._listeners.problems(self._config.listener_backlog_alarm),
            # A worker's problem may not have reached the owner.
            *(problem for problem in self._workers.problems() if problem not in report.problems),
        )
        if local_problems:
            return replace(report, ok=False, problems=report.problems + local_problems)
        return report

    def manager_stats(self) -> ManagerStats:
        return self._listeners.added_to(super().manager_stats())  # type: ignore[safe-super]

    def read_metrics(self) -> MetricsSnapshot:
        snapshot = super().read_metrics()  # type: ignore[safe-super]
        return snapshot._replace(stats=self._listeners.added_to(snapshot.stats))

    def run_pending(self) -> int:
        self.check_open()
        return self.beats.run_pass() + self.deliver_events()

    def has_other_processes(self) -> bool:
        return self.calls.repeatable(Request(LocalEngine.has_processes_besides, this_process()))

    def next_due(self) -> int | None:
        return self.calls.repeatable(Request(Engine.next_due))

    def open(self) -> None:
        """Has the owner store the retention settings that this process names."""
        named = self._config._named_retention()
        if not named.items() <= self._retention.named.items():
            self._follow_retention(self.calls.resent(Request(PeerChanges.change_retention, named)))

    def _follow_retention(self, named: NamedRetention) -> None:
        self._retention.follow(named)
        self.calls.codec.max_timeline = self._retention.max_timeline

    def abort_open(self) -> None:
        self.close(0)

    def begin_to_close(self) -> None:
        """Does nothing: calls must still wait for an owner, to deliver the last results."""

    def backup(self, path: PathInput) -> None:
        self.calls.repeatable(Request(Engine.backup, absolute(path, "path")), waits=inf)

    def verify(self) -> Report:
        return self.calls.repeatable(Request(Engine.verify), waits=inf)

    def __repr__(self) -> str:
        pid = self.owner_pid
        return f"joined to {'no process' if pid is None else f'process {pid}'}"

    def finish_listeners(self, wait: Callable[..., None], deadline: int | None) -> None:
        try:
            if self._sync_with_owner(deadline):
                wait(self._listeners.inboxes())
            self._end_calls(deadline)
        finally:
            # End the link now, or `close` would wait again for an owner that may have exited. The
            # owner has journaled every call of a listener that it has answered.
            self.calls.close()

    def _end_calls(self, deadline: int | None) -> None:
        """Refuses new changes, and lets those that other threads have under way end."""
        if self.calls.closed or self._close_error is not None or not self.runs_threads:
            return
        seconds = self._seconds_left(deadline)
        try:
            self.calls.seal(None if seconds is None else max(1, seconds))
        except StorageError as error:
            self._close_error = error
        except WaitTimeoutError as error:
            self._close_error = StorageError(str(error), accepted=True)

    def _sync_with_owner(self, deadline: int | None) -> bool:
        """Waits until the owner has written this process's changes, and until the events so far
        have arrived. Returns whether both have happened. `close` reports any error."""
        if self.calls.closed:
            return False
        try:
            # A worker that was closed by force may have left outcomes to send.
            self.worker_calls.close(1)
            if self.runs_threads:
                seconds = self._seconds_left(deadline)
                self.calls.flush(None if seconds is None else max(1, seconds))
            # The readers of closed iterators need the link until their last events have arrived.
            self._last_events.close(self._seconds_left(deadline))
            return not self._listeners or self._waits.await_notices()
        except StorageError as error:
            self._close_error = error
        except WaitTimeoutError as error:
            self._close_error = StorageError(str(error), accepted=True)
        return False

    @property
    def is_connected(self) -> bool:
        return self.calls.has_link

    def serves_other_threads(self) -> bool:
        # Each call has a connection of its own, and holds no lock while it waits for the owner.
        return self.calls.are_locks_free()

    def close(self, deadline: int | None) -> tuple[bool, StorageError | None]:
        outcome = self.disconnect(deadline)
        self.join_listeners()
        return outcome

    def disconnect(self, deadline: int | None) -> tuple[bool, StorageError | None]:
        """Waits until the owner has written what this process has changed, then ends the
        connections."""
        try:
            self._sync_with_owner(deadline)
            self._end_calls(deadline)
        finally:
            self.calls.close()
        self._waits.close()
        self._listeners.close()
        self.deliver_events()
        ended = True
        for end in (
            self.calls.join,
            self.beats.stop,
            self._threads.close,
            self._claims.close,
            self.worker_calls.close,
            self._last_events.close,
            self._loop_waker.close,
        ):
            ended = end(self._seconds_left(deadline)) and ended
        return ended, self._close_error

    def join_listeners(self) -> None:
        """Waits up to a second for each listener to handle its remaining events."""
        self._listeners.join()

    def disown(self) -> None:
        """In a forked child: refuses all calls. Takes no lock, since a thread of the parent may
        have held it during the fork."""
        self.calls.closed = True
        self._is_forked = True

    # -- how workers take jobs ---------------------------------------------------------------

    def wait_handle(self) -> WaitHandle:
        return self._claims.new_handle()

    def async_handle(self, group: GroupChoice = ANY) -> WaitHandle:
        return self._claims.new_handle(group)

    def ack_and_claim(self, items: AckItems, claim: ClaimSpec) -> AckedAndClaimed:
        _, finish = self._claims.start_ack_and_claim(items, claim, on_loop=False)
        return finish()

    def start_ack_and_claim(
        self, items: AckItems, claim: ClaimSpec
    ) -> tuple[bool, FinishAckAndClaim]:
        return self._claims.start_ack_and_claim(items, claim, on_loop=True)

    def pull(
        self,
        queue: str,
        limit: int,
        timeout_ms: int | None,
        lease_ms: int | None,
        holder: str | None,
        group: GroupChoice = ANY,
    ) -> list[Job]:
        return self._claims.claim(
            ClaimSpec(queue, limit, lease_ms, holder), Handle(0, group), timeout_ms
        )

    def claim(
        self, claim: ClaimSpec, handle: WaitHandle, timeout_ms: int | None = None
    ) -> list[Job]:
        assert isinstance(handle, Handle)
        return [] if handle.cancelled else self._claims.claim(claim, handle, timeout_ms)

    async def claim_async(
        self, claim: ClaimSpec, handle: WaitHandle, timeout_ms: int | None = None
    ) -> list[Job]:
        return await self._claims.claim_async(claim, handle, timeout_ms)

    def cancel_wait(self, queue: str, handle: WaitHandle) -> None:
        self._claims.cancel_wait(handle)

    def begin(self, job_id: str, token: str | None) -> bool:
        return self.calls.begin(job_id, token)

    def start_isolated(self, job_id: str, token: str | None) -> bool:
        self.check_open()
        return self.calls.repeatable(Request(PeerRuns.begin, job_id, str(token)))

    def mark_begun(self, starts: Sequence[Start]) -> bool:
        # A call that waited for the next owner would bring it outdated times.
        return bool(self.calls.best_effort(Request(PeerRuns.mark_begun, list(starts))))

    # -- workers -----------------------------------------------------------------------------

    def new_worker_name(self) -> str:
        return self.calls.repeatable(Request(Engine.new_worker_name))

    def worker_created(self, worker: ManagedWorker, queue: str) -> None:
        """Does nothing: timeout errors name only the unstarted workers of the owner's process."""

    def attach(
        self,
        worker: ManagedWorker,
        beat: Callable[[], tuple[int, int | None]],
        queue: str,
        status: WorkerStatus,
    ) -> None:
        self._workers.attach(worker, beat, queue, status)
        self._claims.heartbeats.send_within(self._worker_stale_ms)

    def report_workers(self) -> None:
        self._workers.report_workers()

    def report_problem(self, status: WorkerStatus) -> None:
        self._workers.report_problem(status)

    def detach(self, worker: ManagedWorker) -> None:
        self._workers.detach(worker)

    def died(self, status: WorkerStatus) -> None:
        self._workers.died(status)

    def attached(self) -> list[ManagedWorker]:
        return self._workers.attached()

    def cancellation(self, job_id: str, token: str | None) -> Cancellation:
        return self._cancellations.cancellation(job_id, token)

    def announce_closing(self, job_id: str, token: str | None) -> None:
        self._cancellations.announce_closing(job_id, token)

    def set_worker_group_concurrency(self, queue: str, worker: object, bound: int | None) -> None:
        self._workers.set_worker_group_concurrency(queue, worker, bound)

    # -- listeners and notices ---------------------------------------------------------------

    def listen(
        self, inbox: Inbox, queue: str | None, types: frozenset[str] | None
    ) -> EventSubscription:
        self.check_open()
        return self._listeners.listen(inbox, queue, types)

    def unsubscribe_then(self, unsubscribe: Callable[[], None], then: Callable[[], object]) -> None:
        finish = partial(super().unsubscribe_then, unsubscribe, then)
        if self.runs_threads and running_loop() and self._listeners.stop_new_events(unsubscribe):
            with suppress(RuntimeError):  # If the system refuses a thread, the caller has to wait.
                self._last_events.submit(finish)
                return
        finish()

    def deliver_events(self) -> int:
        if self.runs_threads:
            return 0
        return self._listeners.drain()

    def take_notice(self, values: list[Any], blobs: list[bytes]) -> None:
        """Handles a notice: a message from the owner that is not a reply."""
        notice = self._unpack_notice(values, blobs)
        match notice:
            case EventEmitted():
                self._listeners.event_emitted(notice)
            case RunRevoked():
                self._claims.run_revoked(notice)
            case RunProgressed():
                self._claims.run_progressed(notice)
            case RunCancelled():
                self._cancellations.run_cancelled(notice)
            case WatchEnded():
                self._waits.watch_ended(notice)
            case _:
                assert_never(notice)

    def _unpack_notice(self, values: list[Any], blobs: list[bytes]) -> Notice:
        kind = NOTICES[values[0]]
        try:
            return kind(*self.calls.codec.unpack(values[1:], blobs))
        except (SerializationError, StorageError) as error:
            if kind is not WatchEnded:
                raise
            # The result cannot be decoded. Pass the error on, or the coroutine would wait forever.
            return WatchEnded(number=values[1], error=error)

    def _introduce(self, link: Link) -> None:
        """Registers the waiting coroutines, workers and listeners with a new owner."""
        self._follow_retention(link.handshake.retention)
        self._waits.introduce(link)
        self._worker_stale_ms = link.handshake.worker_stale_ms
        if self.attached():
            self._claims.heartbeats.send_within(self._worker_stale_ms)
        self._workers.introduce(link)
        self._listeners.introduce(link)
