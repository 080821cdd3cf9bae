"""`Manager`: the calls of a manager, such as `push`, `pull` and `ack`. Each checks its arguments,
calls one operation of the engine, and converts the result."""

from __future__ import annotations

import contextlib
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import AbstractAsyncContextManager, contextmanager, suppress
from datetime import datetime
from functools import cached_property, partial
from threading import get_ident
from types import TracebackType
from typing import TYPE_CHECKING, Any, Protocol, SupportsFloat, TypeVar, cast

from typing_extensions import Self, Unpack

from bunqueue_py._arguments import ms_to_datetime, optional_datetime, shown, timeout_to_ms, to_ms
from bunqueue_py.core.api.arguments import (
    MAX_COUNT,
    MAX_PAGE,
    States,
    check_page,
    checked_limit,
    checked_state,
    checked_states,
    name_to_look_up,
)
from bunqueue_py.core.api.awaiting import await_in_parts, awaiting, wait_in_parts
from bunqueue_py.core.api.closing import Closable, Closer, ClosingWorker
from bunqueue_py.core.api.dead_letters import retried_states
from bunqueue_py.core.api.deferred_adds import read_specs
from bunqueue_py.core.api.dependency_results import checked_read, require_results, result_by_name
from bunqueue_py.core.api.due_schedulers import DueSchedulers
from bunqueue_py.core.api.exit_hooks import AtExit
from bunqueue_py.core.api.interrupted_calls import interrupts_locked_call
from bunqueue_py.core.api.job_traceback import chain_job_traceback
from bunqueue_py.core.api.joined_transactions import (
    BLOCKS,
    AsyncAdds,
    deciding_block,
    held_jobs,
    in_block,
)
from bunqueue_py.core.api.listeners import EventHub
from bunqueue_py.core.api.listing import causes_of, matching_jobs, search
from bunqueue_py.core.api.missing_worker import WARN_AFTER_MS, MissingWorker
from bunqueue_py.core.api.new_jobs import completed_plan, specs_after_hooks, specs_with_defaults
from bunqueue_py.core.api.polling import poll_async
from bunqueue_py.core.api.pulled_jobs import PulledJobs
from bunqueue_py.core.api.queue import NOT_GIVEN, Queue
from bunqueue_py.core.api.repeated_flows import add_unless_repeated
from bunqueue_py.core.api.schedulers import ManagerSchedulers
from bunqueue_py.core.api.search_result import SearchResult
from bunqueue_py.core.api.sequence_waits import refuse_own_sequence, refuse_own_sequence_async
from bunqueue_py.core.api.step_results import StepWait, has_equal_signal
from bunqueue_py.core.api.worker_list import Workers
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.interface import ClaimSpec, Engine, Transaction
from bunqueue_py.core.engine.operation_values import APPLIED, CLEANABLE, NOT_ISSUED, FlowParent
from bunqueue_py.core.engine.rate_limited import requeue_rate_limited
from bunqueue_py.core.engine.unstored_results import (
    is_undone_work,
    log_unstored_result,
    stand_in_result,
)
from bunqueue_py.core.job import Ack, Flow, Job, JobManager, UncommittedJob, id_and_token, id_of_job
from bunqueue_py.core.model.checks import (
    AnyCaseLogLevel,
    checked_bool,
    checked_int,
    checked_log_line,
    checked_name,
    checked_percent,
    list_one_past_limit,
    name_of_queue,
)
from bunqueue_py.core.model.failure import (
    bounded,
    deciding_member,
    delay_ms_of,
    describe,
    type_of_error,
)
from bunqueue_py.core.model.figures import HealthReport, ManagerStats, QueueOverview, TaskOverview
from bunqueue_py.core.model.flow_node import FlowNode, FlowPlan, Hooks, plan_flow
from bunqueue_py.core.model.handlers import Tracing
from bunqueue_py.core.model.options import (
    MAX_BATCH,
    MAX_PRIORITY,
    JobSpec,
    OtherOptions,
    merged_options,
    without,
)
from bunqueue_py.core.model.queue_settings import dead_letter_filter
from bunqueue_py.core.model.run import NO_RUN, Wait
from bunqueue_py.core.model.search import ALL_JOBS, SearchTerms, job_filter
from bunqueue_py.core.model.selection import NO_LIMIT, Load, Order, Scope, Window
from bunqueue_py.core.model.states import FINISHED, UNSUCCESSFUL_STATES
from bunqueue_py.core.model.steps import (
    Step,
    StepDatabase,
    StepKey,
    StepRow,
    StepStatus,
    is_stored,
    step_view,
)
from bunqueue_py.core.model.task_runs import TaskRuns
from bunqueue_py.core.model.type_hints import DeclaredTypes
from bunqueue_py.core.serializers import JsonSerializer
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.log_throttle import LogThrottle
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.patchable import kept_part
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.core.watch import JobWatch
from bunqueue_py.errors import (
    BunqueueError,
    DelayJob,
    DuplicateJobError,
    ForkedManagerError,
    JobFailedError,
    JobNotFoundError,
    JobStateError,
    LockError,
    ManagerClosedError,
    RateLimited,
    ResultExpiredError,
    SerializationError,
    StorageError,
    UnrecoverableError,
    ValidationError,
    WaitTimeoutError,
)
from bunqueue_py.types import (
    ANY,
    Deduplication,
    DlqCause,
    Duration,
    GroupChoice,
    JobCounts,
    JobState,
    LogEntry,
    LogLevel,
    LogPage,
    Outcome,
    Reason,
    StateName,
)

_T = TypeVar("_T")
_log = get_logger("bunqueue_py.manager")

MAX_ADDED_IDS = 10_000
"""How many of its own jobs a manager remembers. An older one is treated like another process's."""

_open_blocks = BLOCKS.get  # Python would otherwise bind this method anew for every push.


def _is_known_duplicate(job: Job) -> bool:
    # A job that is added in a transaction can tell only after the commit.
    return not isinstance(job, UncommittedJob) and job.duplicate


class AddTracing(Protocol):
    """Makes each add inside a span, and stores the span's context with the job."""

    def push(self, target: Transaction, queue: str, data: Any, name: str, given: Any, /) -> Job: ...
    def push_batch(self, target: Transaction, queue: str, specs: Any, /) -> list[Job]: ...
    def add_flows(self, add: Callable[[FlowPlan], list[Job]], plan: FlowPlan, /) -> list[Job]: ...
    def add_child(self, target: Engine, plan: FlowPlan, parent: FlowParent, /) -> Job: ...


class Manager:
    """The methods that all managers have, regardless of their storage."""

    decode: Callable[[bytes], Any]
    """Decodes a job's data. This attribute holds the serializer's function without a wrapper, to
    save a call whenever `job.data` is decoded."""

    _config = ManagerConfig()
    _tracing = Tracing()
    #: The metrics of the runs of each task. A read-only view has no workers, and lacks this
    #: attribute.
    _task_runs: TaskRuns
    _add_tracer: AddTracing | None = None

    _in_memory: Engine | None = None
    """The engine if it keeps its jobs only in memory, and otherwise `None`. `push`, `pull` and
    `ack` try this attribute first for speed: `QueueManager._engine` is a property that checks
    whether the process has forked."""

    #: the absolute path of the database file if the program gave a relative path; otherwise `None`
    _relative_file: str | None = None

    _is_readonly = False
    _handler_package: str | None = None
    """The package at whose frames `interrupts_locked_call` stops searching the stack for engine
    calls that may hold a lock. Only the testing kit's manager sets this, to its own package. The
    kit runs job handlers inside waiting engine calls, which hold no lock at that time."""
    _at_exit: AtExit

    workers: Workers
    """Lists the registered workers."""

    def _begin(self, engine: Engine) -> None:
        """Completes a new manager. The caller then opens the engine."""
        self._closer = Closer(self)
        self._start_anew(engine)
        self._task_runs = TaskRuns()
        self.workers = Workers(self)

    def _start_anew(self, engine: Engine) -> None:
        """Makes the manager use `engine`, with new locks and no listeners. Called when the manager
        opens, and again in a forked child. The parent's workers, listeners and threads do not exist
        in the child, and may have held any lock at the fork."""
        self._closer.renew_lock()
        self._use(engine)
        self._events = EventHub(self)

    def _use(self, engine: Engine) -> None:
        """Sets what the calls need. A read-only view needs no more than this."""
        #: the workers that have started, until they and their lifespans have ended
        self._open_workers: dict[ClosingWorker, None] = {}
        self._engine = engine
        self.decode = engine.decode
        self._pulled = PulledJobs()
        #: the latest jobs that this manager has added to a shared storage; see `UnreadableJobs`
        self._added_ids: deque[str] = deque(maxlen=MAX_ADDED_IDS)
        self._missing_worker = MissingWorker(lambda: self._engine, self._relative_file)

    def __repr__(self) -> str:
        state = "closed" if self._closer.has_begun else "open"
        return f"<QueueManager {self._engine!r}, {state}>"

    @property
    def events(self) -> EventHub:
        """Listeners for the events of all queues."""
        forks.notice()
        return self._events

    @events.setter
    def events(self, hub: EventHub) -> None:
        self._events = hub

    @events.deleter
    def events(self) -> None:
        # `mock.patch.object` needs this deleter: it deletes its mock before it restores the
        # original.
        del self._events

    @property
    def backend(self) -> Engine:
        """The engine, for workers and the testing kit. Applications do not need it."""
        return self._engine

    @property
    def _actual(self) -> Manager:
        """This manager. A test suite's stand-in returns the manager of the running test instead."""
        return self

    @property
    def now(self) -> datetime:
        """The current time of the manager's clock."""
        return ms_to_datetime(self._engine.clock.timeline_ms())

    @contextmanager
    def _adding_to(self, transaction: Transaction) -> Iterator[None]:
        with in_block({self: transaction}):
            yield

    def _transaction(self) -> Transaction | None:
        """Returns the transaction of the innermost `joining` block, if any."""
        return next(filter(None, (block.get(self) for block in BLOCKS.get())), None)

    def _add_target(self) -> Transaction | Engine:
        """Returns what takes new jobs: a `joining` block, else a framework's transaction, such as
        Django's `atomic`, else the engine."""
        if not _open_blocks():
            return self._engine
        if transaction := self._transaction():
            return transaction
        block = deciding_block()
        return self._engine if block is None else block.transaction_for(self)

    def _added_at_commit(self, jobs: list[Job]) -> None:
        """A hook for the test `Harness`: these jobs of a framework's transaction now exist."""

    async def _call_async(self, call: Callable[[], _T]) -> _T:
        """Runs `call` and returns its result. If the engine may block, as on a disk, `call` runs on
        another thread."""
        engine = self._engine
        return await engine.off_loop(call) if engine.may_block else call()

    async def _connect_async(self) -> None:
        """Connects the engine without blocking the event loop, if it connects on first use."""

    def _joining_async(self, connection: Any) -> AbstractAsyncContextManager[None]:
        """Returns the block of `aio.joining`."""
        raise NotImplementedError

    async def _add_async(self, call: Callable[[], _T]) -> _T:
        """Runs `call`, which adds jobs, and returns its result. Inside a `joining` block, the add
        takes part in the block's transaction. Otherwise it runs through `_call_async`."""
        transaction = self._transaction()
        if isinstance(transaction, AsyncAdds):
            return await transaction.add(call)
        # Inside a synchronous block, run `call` directly. The block's database connection may
        # belong to this thread, and the block must not end before the add.
        if transaction is not None or (_open_blocks() and deciding_block()):
            return call()
        return await self._call_async(call)

    def _reserve_id(self) -> str:
        """Returns an id for a job that is added later."""
        raise NotImplementedError

    def _check_location(self, queue: str, location: object) -> None:
        """Refuses a `Queue` whose own manager uses a different storage, since its workers would
        never get the jobs. `location` is the `_storage_location` of the queue's manager."""

    def _defaults_of(self, queue: Queue | str) -> dict[str, Any]:
        """Returns the default options of a queue to which this manager adds jobs."""
        if not isinstance(queue, Queue):
            return {}
        self._check_location(queue.name, queue._storage_location)
        return queue._defaults

    def _completed(self, plan: FlowPlan, chain: bool = False) -> FlowPlan:
        """Checks the queues of the nodes, and applies their defaults and hooks."""
        with_queues = [node for node in plan.nodes if hasattr(node, "_of_queue")]
        for node in with_queues:
            self._check_location(node.queue, node._of_queue[0])
        if with_queues or Hooks.are_in_use:
            return completed_plan(plan, self._reserve_id, chain)
        return plan

    # -- adding, pulling and finishing jobs ----------------------------------------------------

    def push(
        self,
        queue: Queue | str,
        data: Any = None,
        *,
        name: str = "default",
        custom_id: str | None = NOT_GIVEN,
        deduplication: Deduplication | None = NOT_GIVEN,
        **options: Unpack[OtherOptions],
    ) -> Job:
        """Adds a job and returns it. If an unfinished job has its `custom_id`, or owns its
        `deduplication` key, returns that job instead, with `duplicate=True`. See `Queue.add` for
        the options. If `queue` is a `Queue`, the job gets its `defaults`.

        Raises `ValidationError`, `SerializationError`, `ManagerClosedError`, and `TypeError` for an
        unknown option. In these cases, nothing is changed.
        """
        given: dict[str, Any] = options  # type: ignore[assignment]
        if custom_id is not None and custom_id is not NOT_GIVEN:
            given["custom_id"] = custom_id
        if deduplication is not None and deduplication is not NOT_GIVEN:
            given["deduplication"] = deduplication
        if type(queue) is not str:  # The engine checks a plain name itself.
            if defaults := self._defaults_of(queue):
                keys = {"custom_id": custom_id, "deduplication": deduplication}
                turned_off = [option for option, value in keys.items() if value is None]
                given = merged_options(without(defaults, turned_off), given)
            queue = name_of_queue(queue)
        engine = self._in_memory or self._engine
        if self._add_tracer is not None:
            job = self._add_tracer.push(self._add_target(), queue, data, name, given)
        elif _open_blocks():
            job = self._add_target().push(queue, data, name, given)
        else:
            job = engine.push(queue, data, name, given)
        if engine.is_shared and not _is_known_duplicate(job):
            self._added_ids.append(job._id)
        return job

    def _note_added(self, jobs: list[Job]) -> list[Job]:
        """Remembers that this manager has added the jobs, and returns them."""
        if self._engine.is_shared:
            # A flow that was sent again has `None` for a job that was deleted meanwhile.
            latest = filter(None, jobs[-MAX_ADDED_IDS:])
            self._added_ids.extend([job._id for job in latest if not _is_known_duplicate(job)])
        return jobs

    def push_batch(
        self, queue: Queue | str, specs: Iterable[JobSpec | tuple[str, Any]]
    ) -> list[Job]:
        """Adds up to 100,000 jobs at once and returns them in order. If one is invalid, none is
        added; the error names it as `jobs[i]`."""
        defaults = self._defaults_of(queue)
        if not isinstance(specs, list | tuple):
            specs = read_specs(self, specs)
        elif Hooks.are_in_use:
            specs = list_one_past_limit(MAX_BATCH, specs, "jobs")
            specs = specs_after_hooks(specs, self._reserve_id)
        if defaults:
            specs = specs_with_defaults(list_one_past_limit(MAX_BATCH, specs, "jobs"), defaults)
        target = self._add_target()
        if self._add_tracer is not None:
            return self._note_added(
                self._add_tracer.push_batch(target, name_of_queue(queue), specs)
            )
        return self._note_added(target.push_batch(name_of_queue(queue), specs))

    def pull(
        self,
        queue: Queue | str,
        timeout: Duration | None = 0,
        *,
        lock_duration: Duration | None = 30,
        owner: str | None = None,
        group: GroupChoice = ANY,
    ) -> Job | None:
        """Takes the next job, waiting for one up to `timeout` (`None`: without limit). Returns
        `None` if there is none.

        The job has the `token` that `ack` and `fail` need.

        - `lock_duration`: how long the job is locked (`None`: without a lock).
        - `owner`: a name for the caller, shown if the lock expires.
        - `group`: takes only jobs of that group, with `None` only ungrouped jobs.
        """
        if type(queue) is not str:  # The engine checks a plain name itself.
            queue = name_of_queue(queue)
        # A consumer calls `pull` for every job. For speed, the default timeout and lock duration
        # skip the conversion to milliseconds.
        timeout_ms = 0 if type(timeout) is int and timeout == 0 else timeout_to_ms(timeout)
        is_default_lock = type(lock_duration) is int and lock_duration == 30
        lease_ms = 30_000 if is_default_lock else _lease_ms(lock_duration)
        if owner is not None:
            owner = checked_name(owner, "owner")
        if group is not ANY:
            group = _checked_group(group)
        engine = self._in_memory or self._engine
        pulled = self._pulled
        if len(pulled.runs) > pulled.max_size:
            pulled.prune(engine)
        for job in engine.pull(queue, 1, timeout_ms, lease_ms, owner, group):
            pulled.has_pulled = True
            # This line repeats `PulledJobs.note`, to save a function call for every job.
            pulled.runs[job.token] = job._id, get_ident()
            return job
        return None

    def pull_batch(
        self,
        queue: Queue | str,
        max_jobs: int,
        timeout: Duration | None = 0,
        *,
        lock_duration: Duration | None = 30,
        owner: str | None = None,
        group: GroupChoice = ANY,
    ) -> list[Job]:
        """Takes up to `max_jobs` (1 to 100,000) jobs, as `pull` does. Waits only for the first."""
        checked_int(max_jobs, "max_jobs", 1, MAX_BATCH)
        if len(self._pulled) > self._pulled.max_size:
            self._pulled.prune(self._engine)
        jobs = self._engine.pull(
            name_of_queue(queue),
            max_jobs,
            timeout_to_ms(timeout),
            _lease_ms(lock_duration),
            owner if owner is None else checked_name(owner, "owner"),
            group if group is ANY else _checked_group(group),
        )
        self._pulled.note(jobs)
        return jobs

    def ack(self, job: Job | str, result: Any = None, token: str | None = None) -> Outcome:
        """Completes a pulled job and stores its result.

        The outcome has `applied=False`, and a `reason`, if the lock was lost, or the job is
        finished or was removed. Raises `LockError` if the token is missing or was never issued for
        this job.

        A result that cannot be stored is treated as a handler's: the job completes without it. But
        the job fails permanently (`reason="unserializable"`) if another job depends on it, or if
        the result is an awaitable, a generator or a `map`.
        """
        if type(job) is Job and token is None:
            job_id = job._id
            token = job.token
        else:
            job_id, token = id_and_token(job, token)
        self._pulled.runs.pop(token, None)
        engine = self._in_memory or self._engine
        data = None
        if result is not None:
            try:
                data = engine.encode(result)
            except Exception as error:  # the application's own serializer may raise anything
                return self._unserializable(job, token, result, error)
        return engine.ack(job_id, token, data)

    def ack_batch(self, items: Iterable[Ack]) -> list[Outcome]:
        """Completes up to 100,000 jobs, and returns their outcomes in order. One bad item does not
        stop the others: a token that was never issued gives the reason `not_issued`.

        Raises `StorageError` with `accepted=True` if all jobs are completed, but a durable one
        could not be written yet.
        """
        encoded: list[tuple[str, str | None, bytes | None]] = []
        unserializable: list[tuple[int, Job | str, str | None, Any, Exception]] = []
        tokens: list[str | None] = []
        engine = self._engine
        for item in _checked_items(items):
            if not isinstance(item, tuple) or len(item) != 3:
                raise ValidationError(f"items must be Ack(job, result), not {shown(item)}")
            job, result, token = item
            job_id, token = id_and_token(job, token)
            tokens.append(token)
            data = None
            if result is not None:
                try:
                    data = engine.encode(result)
                except Exception as raised:  # the application's serializer may raise anything
                    unserializable.append((len(encoded), job, token, result, raised))
                    continue
            encoded.append((job_id, token, data))
        for token in tokens:
            self._pulled.runs.pop(token, None)
        outcomes, problem = self._engine.ack_batch(encoded)
        for shift, (i, job, token, result, error) in enumerate(unserializable):
            try:
                outcome = self._unserializable(job, token, result, error)
            except LockError:
                outcome = NOT_ISSUED
            except StorageError as raised:
                outcome = Outcome(False, "unserializable")
                problem = problem or raised
            outcomes.insert(i + shift, outcome)
        if problem is not None:
            raise problem
        return outcomes

    @cached_property
    def _throttle(self) -> LogThrottle:
        return LogThrottle("bunqueue_py.jobs", self._engine.clock.timeline_ms)

    def _unserializable(
        self, job: Job | str, token: str | None, result: Any, error: Exception
    ) -> Outcome:
        """Ends the run of a job whose result cannot be stored."""
        job_id = id_of_job(job)
        if not is_undone_work(result) and (data := stand_in_result(self._engine, job_id, error)):
            if outcome := self._engine.ack(job_id, token, data):
                log_unstored_result(self._throttle, job, error)
            return outcome
        text, stack = describe(error)
        outcome, _ = self._engine.fail(
            job_id,
            token,
            text,
            stack,
            error,
            unrecoverable=True,
            work_done=True,
            error_type=type_of_error(error),
        )
        return Outcome(False, "unserializable") if outcome.applied else outcome

    def fail(
        self,
        job: Job | str,
        error: BaseException | str,
        token: str | None = None,
        *,
        unrecoverable: bool = False,
    ) -> Outcome:
        """Ends the run of a pulled job with an error. The job is retried if it has attempts left,
        unless `unrecoverable` is set or the error is an `UnrecoverableError`. `DelayJob` and
        `RateLimited` postpone the job without using an attempt. Raises `LockError` as `ack`
        does."""
        job_id, token = id_and_token(job, token)
        if not isinstance(error, (str, BaseException)):
            raise ValidationError(f"error must be text or an exception, not {shown(error)}")
        checked_bool(unrecoverable, "unrecoverable")
        unrecoverable = unrecoverable or isinstance(error, UnrecoverableError)
        self._pulled.runs.pop(token, None)
        if isinstance(error, BaseException) and not unrecoverable:
            request = deciding_member(error)
            delay_ms = delay_ms_of(request)
            if delay_ms is not None and issubclass(type(request), (DelayJob, RateLimited)):
                return self._postpone(job, token, request, delay_ms)
        text, stack = describe(error)
        return self._engine.fail(
            job_id,
            token,
            text,
            stack,
            error,
            unrecoverable=unrecoverable,
            error_type=type_of_error(error),
            wait_ms=self._engine.back_off_here(job, error) if isinstance(job, Job) else None,
        ).outcome

    def _postpone(
        self, job: Job | str, token: str | None, request: BaseException, delay_ms: int
    ) -> Outcome:
        engine = self._engine
        job_id = id_of_job(job)
        if issubclass(type(request), DelayJob):
            is_applied = engine.release(job_id, token, delay_ms)
        elif found := job if isinstance(job, Job) else engine.get_job(job_id):
            is_applied = requeue_rate_limited(engine, found, token, delay_ms, self._throttle)
        else:
            is_applied = False
        if is_applied:
            return APPLIED
        state = engine.get_state(job_id)
        if state is JobState.UNKNOWN:
            return Outcome(False, "gone")
        return Outcome(False, "already_finalized" if state in FINISHED else "lock_lost")

    def release(self, job: Job | str, *, token: str | None = None, delay: Duration = 0) -> bool:
        """Requeues a pulled job: at its previous position in the queue, or to run after `delay`.
        Does not count as an attempt. Returns False if the lock was lost."""
        job_id, token = id_and_token(job, token)
        delay_ms = to_ms(delay, "delay")
        self._pulled.runs.pop(token, None)
        return self._engine.release(job_id, token, delay_ms)

    def release_owner(self, owner: str) -> int:
        """Requeues all active jobs that were pulled with that `owner`. For a worker's jobs, the
        owner is the worker's name. The handlers lose their locks, and the runs do not count as
        attempts. Returns the number of requeued jobs."""
        return self._engine.release_owner(checked_name(owner, "owner"))

    def heartbeat(self, job: Job | str, *, token: str | None = None) -> bool:
        """Renews the lock of a pulled job, or shows that a run without a lock is still alive.
        Returns False if the lock was lost."""
        return self._engine.renew(*id_and_token(job, token), None)

    def heartbeat_batch(self, jobs: Iterable[Job | str]) -> list[bool]:
        """Sends a `heartbeat` for each of up to 100,000 pulled jobs. Returns one value for each
        job, which is False if the job's lock was lost."""
        return self._engine.renew_batch([id_and_token(job, None) for job in _checked_items(jobs)])

    def extend_lock(self, job: Job | str, duration: Duration, *, token: str | None = None) -> bool:
        """Makes the lock of a pulled job expire `duration` from now. Each later heartbeat also
        renews the lock for `duration`. Returns False if the lock was lost."""
        job_id, token = id_and_token(job, token)
        return self._engine.renew(job_id, token, to_ms(duration, "duration", zero=False))

    def update_progress(
        self,
        job: Job | str,
        percent: SupportsFloat,
        message: str | None = None,
        *,
        token: str | None = None,
    ) -> None:
        """Stores the progress of a pulled job, 0 to 100. Raises `LockError` if its lock was
        lost."""
        job_id, token = id_and_token(job, token)
        percent = checked_percent(percent)
        if message is not None:
            if not isinstance(message, str):
                raise ValidationError(f"message must be text, not {shown(message)}")
            message = bounded(message)
        run = job._run if isinstance(job, Job) else NO_RUN
        self._engine.report_progress(job_id, token, percent, message, run)

    def add_log(
        self,
        job: Job | str,
        text: str | BaseException,
        level: AnyCaseLogLevel = "info",
        *,
        token: str | None = None,
    ) -> None:
        """Adds a line to the log of a pulled job; see `Job.log`. Raises `LockError` if its lock was
        lost, `JobNotFoundError`, `ValidationError`."""
        job_id, token = id_and_token(job, token)
        self._engine.add_log(job_id, token, *checked_log_line(text, level))

    def flush(self, timeout: Duration | None = None) -> None:
        """Waits until everything accepted so far is on disk; in memory mode returns at once. Raises
        `WaitTimeoutError`, and `StorageError` if a write has failed; the write is retried later."""
        self._engine.flush(timeout_to_ms(timeout))

    # -- reading -------------------------------------------------------------------------------

    def get_job(
        self,
        job_id: Job | str | None = None,
        *,
        queue: Queue | str | None = None,
        custom_id: str | None = None,
    ) -> Job | None:
        """Returns the job with that id, or with that custom id in that queue; `None` if there is
        none. Inside Django's `atomic`, it also finds the jobs that the block has added."""
        held = held_jobs(self) if _open_blocks() else None
        if job_id is not None and queue is None and custom_id is None:
            job = held.by_id(job_id) if held else None
            job = job or self._engine.get_job(id_of_job(job_id), False)
        elif job_id is None and queue is not None and custom_id is not None:
            name = name_of_queue(queue)
            checked_id = checked_name(custom_id, "custom_id")
            job = self._engine.get_by_custom_id(name, checked_id)
            # While an unfinished job has the custom id, a held job is only its duplicate.
            if held and (job is None or job.state in FINISHED):
                job = held.by_custom_id(name, checked_id) or job
        else:
            raise ValidationError("give job_id alone, or queue and custom_id")
        if job is None:
            self._engine.check_open()
        return job

    def get_state(self, job_id: Job | str) -> JobState:
        """Returns the job's state; `JobState.UNKNOWN` if there is no such job."""
        return self._engine.get_state(id_of_job(job_id))

    def get_result(self, job_id: Job | str) -> Any:
        """Returns the result of a completed job; `None` in any other state. Raises
        `ResultExpiredError` if the result was deleted."""
        return self._engine.get_result(id_of_job(job_id))

    def why_waiting(self, job_id: Job | str) -> str | None:
        """See `Job.why_waiting`."""
        reasons = self._engine.why_waiting(id_of_job(job_id))
        return reasons and self._missing_worker.with_file(reasons)

    def wait_for(self, job_id: Job | str, timeout: Duration | None = None) -> Any:
        """Waits until the job has completed, and returns its result. Raises `JobFailedError`,
        `JobNotFoundError`, `ResultExpiredError`, `SequenceHeldError`, `WaitTimeoutError`,
        `ManagerClosedError`."""
        refuse_own_sequence(self._engine, id_of_job(job_id))
        with awaiting([id_of_job(job_id)]):
            return self._wait_for(job_id, timeout)

    def _wait_for(self, job: Job | str, timeout: Duration | None) -> Any:
        engine = self._engine
        wait = partial(engine.wait_for_result, id_of_job(job))
        try:
            if timeout is None and self._engine.runs_threads:
                # Wait briefly for the result first, and check for a missing worker only if none
                # arrives. If the storage is unreachable, this short wait may end with
                # `StorageError`. Ignore that error too, since the caller has set no timeout.
                with suppress(WaitTimeoutError, StorageError):
                    return wait_in_parts(engine, wait, WARN_AFTER_MS)
                self._missing_worker.check_soon(job)
            with self._missing_worker.naming_file():
                return wait_in_parts(engine, wait, timeout_to_ms(timeout))
        except JobFailedError as error:
            chain_job_traceback(error)
            raise

    async def wait_for_async(self, job_id: Job | str, timeout: Duration | None = None) -> Any:
        """`wait_for` as a coroutine. `await job` calls it."""
        await refuse_own_sequence_async(self._engine, id_of_job(job_id))
        with awaiting([id_of_job(job_id)]):
            return await self._wait_for_async(job_id, timeout)

    async def _wait_for_async(self, job: Job | str, timeout: Duration | None) -> Any:
        import asyncio

        engine = self._engine
        wait = partial(engine.wait_for_result_async, id_of_job(job))
        timer = None
        if timeout is None and self._engine.runs_threads:
            loop = asyncio.get_running_loop()
            timer = loop.call_later(WARN_AFTER_MS / 1000, self._missing_worker.check_soon, job)
        try:
            if timer is not None:
                # In an outage, a wait raises `StorageError` after the storage's `timeout`. Ignore
                # the first such error and wait again, as `wait_for` does. Otherwise `await job`
                # would give up sooner than `job.result()`.
                with suppress(StorageError):
                    return await await_in_parts(engine, wait, None)
            with self._missing_worker.naming_file():
                return await await_in_parts(engine, wait, timeout_to_ms(timeout))
        except JobFailedError as error:
            chain_job_traceback(error)
            raise
        finally:
            if timer is not None:
                timer.cancel()

    async def _pull_async(
        self,
        queue: Queue | str,
        max_jobs: int,
        timeout: Duration | None,
        *,
        lock_duration: Duration | None,
        owner: str | None,
        group: GroupChoice,
    ) -> list[Job]:
        # Without background threads, nothing would wake a waiting coroutine, so pull synchronously.
        if not self._engine.runs_threads:
            return self.pull_batch(
                queue, max_jobs, timeout, lock_duration=lock_duration, owner=owner, group=group
            )
        checked_int(max_jobs, "max_jobs", 1, MAX_BATCH)
        group = group if group is ANY else _checked_group(group)
        name = name_of_queue(queue)
        lease_ms = _lease_ms(lock_duration)
        holder = owner if owner is None else checked_name(owner, "owner")
        claim = ClaimSpec(name, max_jobs, lease_ms, holder, group=group)
        waiter = self._engine.async_handle(group)
        return await self._engine.claim_async(claim, waiter, timeout_to_ms(timeout))

    def _watch(self, job: Job, interval_ms: int) -> JobWatch[Any]:
        return JobWatch(self, job, interval_ms)

    def job_logs(self, job_id: Job | str, offset: int = 0, limit: int = 100) -> LogPage:
        """Returns a page of the job's log, oldest line first; see `Queue.logs`."""
        check_page(offset, limit)
        lines, total = self._engine.log_page(id_of_job(job_id), offset, limit)
        entries = [
            LogEntry(cast(LogLevel, line.level), ms_to_datetime(line.at_ms), line.text)
            for line in lines
        ]
        return LogPage(entries, total)

    def stats(self) -> ManagerStats:
        """Returns the manager's metrics: jobs by state, totals, throughput, latencies, storage and
        memory. The queues are read one after the other, so their metrics may be from slightly
        different times.

        >>> from bunqueue_py import QueueManager
        >>> with QueueManager() as manager:
        ...     job = manager.push("sums", [1, 2, 3])
        ...     stats = manager.stats()
        >>> stats.counts.waiting, stats.queues["sums"].totals.added
        (1, 1)
        """
        return self._engine.manager_stats()

    def find_jobs(
        self,
        queue: Queue | str | None,
        states: States = None,
        *,
        offset: int = 0,
        limit: int = 100,
        look_at: int = 10_000,
        cursor: str | None = None,
        **terms: Unpack[SearchTerms],
    ) -> SearchResult:
        """Searches the queue's jobs, or with `None` those of all queues; see `Queue.find`."""
        return search(
            self._engine,
            Scope(None if queue is None else name_of_queue(queue), checked_states(states)),
            job_filter(terms),
            offset=checked_int(offset, "offset", 0, MAX_COUNT),
            limit=checked_int(limit, "limit", 0, MAX_PAGE),
            look_at=checked_int(look_at, "look_at", 1, MAX_PAGE),
            cursor=cursor,
        )

    def queues(self) -> list[str]:
        """Returns the names of all queues, sorted."""
        return self._engine.queue_names()

    def dlq_causes(
        self,
        queue: Queue | str | None,
        reason: Reason | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        **terms: Unpack[SearchTerms],
    ) -> list[DlqCause]:
        """See `DeadLetterQueue.causes`. With `None` for the queue, returns those of all queues."""
        name = None if queue is None else name_of_queue(queue)
        now = self._engine.clock.timeline_ms()
        wanted = dead_letter_filter(now, reason, older_than, newer_than, retriable, terms)
        return causes_of(self._engine.dead_letter_causes(Scope(name, [JobState.FAILED]), wanted))

    def counts(self, queue: Queue | str | None = None) -> JobCounts:
        """Returns how many jobs are in each state, in one queue or in all. `completed` counts those
        in memory; with `keep_completed=None` the file may have more."""
        if queue is None:
            return self._engine.total_counts()
        return self._engine.counts(name_of_queue(queue))

    def overview(self) -> list[QueueOverview]:
        """Returns all queues, sorted by name: their counts, how long jobs have waited, when they
        were paused, and their activity in the last hour.

        >>> from bunqueue_py import QueueManager
        >>> with QueueManager() as manager:
        ...     job = manager.push("sums", [1, 2, 3])
        ...     [(queue.name, queue.ready, queue.paused) for queue in manager.overview()]
        [('sums', 1, False)]
        """
        return self._engine.overview()

    def task_overview(self, queue: str | None = None) -> list[TaskOverview]:
        """Returns counts and run times for each job name, in one queue or in all, sorted by queue
        and name. Each call computes them from the jobs that are kept.

        >>> from bunqueue_py import Queue, QueueManager
        >>> with QueueManager() as manager:
        ...     job = Queue("images", manager).add("resize")
        ...     [(task.queue, task.name, task.waiting) for task in manager.task_overview()]
        [('images', 'resize', 1)]
        """
        return self._engine.task_overview(None if queue is None else name_of_queue(queue))

    # -- whole queues: called by `Queue` -------------------------------------------------------
    # These methods do not create the queue.

    def get_jobs(
        self,
        queue: Queue | str,
        states: States = None,
        *,
        offset: int = 0,
        limit: int = 100,
        newest_first: bool = False,
        with_data: bool = True,
    ) -> list[Job]:
        """See `Queue.get_jobs`."""
        queue = name_of_queue(queue)
        check_page(offset, limit)
        scope = Scope(queue, checked_states(states))
        order = Order.NEWEST if checked_bool(newest_first, "newest_first") else Order.OLDEST
        load = Load.DATA if checked_bool(with_data, "with_data") else Load.NO_DATA
        return list(self._engine.select(scope, ALL_JOBS, Window(order, load, offset, limit)).jobs)

    def iter_jobs(
        self,
        queue: Queue | str,
        states: States = None,
        *,
        name: str | None = None,
        tag: str | None = None,
        group: str | None = None,
        sequence: str | None = None,
    ) -> Iterator[Job]:
        """See `Queue.iter_jobs`."""
        queue = name_of_queue(queue)
        chosen = checked_states(states)
        wanted = job_filter({"name": name, "tag": tag, "group": group, "sequence": sequence})
        if wanted == ALL_JOBS:
            self._engine.check_open()
            return self._engine.iter_jobs(queue, chosen)
        return matching_jobs(self._engine, Scope(queue, chosen), wanted)

    def counts_per_priority(self, queue: Queue | str) -> dict[int, int]:
        """See `Queue.counts_per_priority`."""
        return self._engine.counts_per_priority(name_of_queue(queue))

    def pause(self, queue: Queue | str) -> None:
        """See `Queue.pause`."""
        self._engine.set_paused(name_of_queue(queue), True)

    def resume(self, queue: Queue | str) -> None:
        """See `Queue.resume`."""
        self._engine.set_paused(name_of_queue(queue), False)

    def is_paused(self, queue: Queue | str) -> bool:
        """See `Queue.is_paused`."""
        return self._engine.is_paused(name_of_queue(queue))

    def drain(self, queue: Queue | str, delayed: bool = True) -> int:
        """See `Queue.drain`."""
        return self._engine.drain(name_of_queue(queue), delayed=checked_bool(delayed, "delayed"))

    def obliterate(self, queue: Queue | str, force: bool = False) -> int:
        """See `Queue.obliterate`."""
        return self._engine.obliterate(name_of_queue(queue), force=checked_bool(force, "force"))

    def clean(
        self,
        queue: Queue | str,
        older_than: Duration,
        *,
        state: JobState | StateName,
        limit: int | None = None,
    ) -> list[str]:
        """See `Queue.clean`."""
        queue = name_of_queue(queue)
        limit = checked_limit(limit)
        return self._engine.clean(
            queue,
            to_ms(older_than, "older_than"),
            checked_state(state, CLEANABLE),
            NO_LIMIT if limit is None else limit,
        )

    def retry_all(
        self,
        queue: Queue | str,
        state: JobState | StateName = JobState.FAILED,
        limit: int | None = None,
        *,
        skip_cancelled: bool = True,
    ) -> int:
        """See `Queue.retry_all`."""
        queue = name_of_queue(queue)
        finished = checked_state(state, FINISHED)
        limit = checked_limit(limit)
        states = retried_states(skip_cancelled)
        if finished is JobState.COMPLETED:
            return self._engine.retry_completed(queue, limit)
        if finished is JobState.CANCELLED:
            states = [finished]
        return self._engine.retry_dead_letters(queue, ALL_JOBS, states=states, limit=limit)

    def promote_all(self, queue: Queue | str, limit: int | None = None) -> int:
        """See `Queue.promote_all`."""
        return self._engine.promote_all(name_of_queue(queue), checked_limit(limit))

    def wait_until_empty(self, queue: Queue | str, timeout: Duration | None = None) -> None:
        """See `Queue.wait_until_empty`."""
        queue = name_of_queue(queue)
        left_ms = DueSchedulers(self._engine, queue, timeout_to_ms(timeout)).wait()
        with awaiting(queue=queue), self._missing_worker.naming_file():
            engine = self._engine
            wait = partial(engine.wait_until_empty, queue)
            if timeout is None and engine.runs_threads:
                with suppress(WaitTimeoutError, StorageError):  # As in `_wait_for`.
                    return wait_in_parts(engine, wait, WARN_AFTER_MS)
                self._check_for_worker(queue)
            wait_in_parts(engine, wait, left_ms)

    def _check_for_worker(self, queue: str) -> None:
        if not self._pulled.has_pulled:  # A program with a pull loop needs no worker.
            self._missing_worker.check_queue_soon(queue)

    # -- changing one job: called by `Job` and `Queue` -----------------------------------------
    # If `queue` is given, these methods treat a job of any other queue as not found.

    def _unless_held(
        self, job: Job | str, queue: Queue | str | None, change: Callable[[str, str | None], bool]
    ) -> bool:
        """Cancels or removes a job: withdraws it if the caller's transaction holds it, and
        otherwise calls `change` with its id and the queue's name."""
        queue_name = name_to_look_up(queue)
        if _open_blocks() and (held := held_jobs(self)):
            return held.withdraw(job, queue_name, lambda: change(id_of_job(job), queue_name))
        return change(id_of_job(job), queue_name)

    def remove(self, job: Job | str, queue: Queue | str | None = None) -> bool:
        """See `Queue.remove`."""

        def remove_stored(job_id: str, queue_name: str | None) -> bool:
            if isinstance(job, Job) and job._options.begins_series:
                self._engine.remove_job(job_id, queue_name or job.queue, is_series=True)
            else:
                self._engine.remove_job(job_id, queue_name)
            return True

        return self._unless_held(job, queue, remove_stored)

    def retry(
        self, job: Job | str, queue: Queue | str | None = None, *, fresh: bool = False
    ) -> bool:
        """See `Queue.retry`."""
        self._engine.retry_job(
            id_of_job(job), name_to_look_up(queue), fresh=checked_bool(fresh, "fresh")
        )
        return True

    def promote(self, job: Job | str, queue: Queue | str | None = None) -> bool:
        """See `Queue.promote`."""
        return self._engine.promote_job(id_of_job(job), name_to_look_up(queue))

    def discard(self, job: Job | str, queue: Queue | str | None = None) -> bool:
        """See `Queue.discard`."""
        return self._unless_held(job, queue, self._engine.discard_job)

    def cancel(
        self, job: Job | str, reason: str | None = None, queue: Queue | str | None = None
    ) -> bool:
        """Cancels an unfinished job, whether it waits or runs in any process; see
        `Worker.cancel`."""
        if reason is not None and not isinstance(reason, str):
            raise ValidationError(f"reason must be text, not {shown(reason)}")
        return self._unless_held(job, queue, partial(self._cancel_stored, reason))

    def _cancel_stored(self, reason: str | None, job_id: str, queue: str | None) -> bool:
        try:
            return self._engine.cancel_job(job_id, queue, reason)
        except JobNotFoundError:
            if self._has_only_outcome(job_id):
                return False
            raise

    def _has_only_outcome(self, job_id: str) -> bool:
        """Whether the job has finished and was deleted, but `wait_for` still knows how it ended."""
        if self._engine.get_job(job_id) is not None:
            return False
        try:
            with suppress(JobFailedError, ResultExpiredError, SerializationError):
                self._engine.wait_for_result(job_id, 0)
        except (JobNotFoundError, WaitTimeoutError):
            return False
        return True

    def update_data(
        self,
        job: Job | str,
        data: Any,
        queue: Queue | str | None = None,
        *,
        token: str | None = None,
    ) -> bool:
        """See `Queue.update_data`. `token`: needed for an active job, if `job` is an id."""
        job_id, token = id_and_token(job, token)
        self._engine.check_open()
        encoded = self._engine.encode_data(data)
        try:
            return self._engine.update_data(job_id, name_to_look_up(queue), token, encoded)
        except LockError as error:
            if self._engine.get_state(job_id) not in UNSUCCESSFUL_STATES:
                raise
            text = "To change the dead letter, pass its id: queue.update_data(job.id, data)"
            raise LockError(f"{error}. {text}", job_id=job_id) from None

    def change_priority(
        self,
        job: Job | str,
        priority: int,
        lifo: bool | None = None,
        queue: Queue | str | None = None,
    ) -> bool:
        """See `Queue.change_priority`."""
        priority = checked_int(priority, "priority", -MAX_PRIORITY, MAX_PRIORITY)
        if lifo is not None:
            checked_bool(lifo, "lifo")
        return self._engine.change_priority(id_of_job(job), name_to_look_up(queue), priority, lifo)

    def change_delay(
        self, job: Job | str, delay: Duration, queue: Queue | str | None = None
    ) -> bool:
        """See `Queue.change_delay`."""
        return self._engine.change_delay(
            id_of_job(job), name_to_look_up(queue), to_ms(delay, "delay")
        )

    @property
    def schedulers(self) -> ManagerSchedulers:
        """The schedulers of all queues."""
        return kept_part(self, ManagerSchedulers(self))

    cron = schedulers
    """An alias of `schedulers`."""

    # -- flows: called by `FlowProducer` and `Job` ---------------------------------------------

    def add_flows(self, plan: FlowPlan, *, chain: bool = False) -> list[Job]:
        """Adds the jobs of a flow atomically; see `FlowProducer`."""
        self._engine.check_open()
        if not len(plan):
            return []
        plan = self._completed(plan, chain)
        write = partial(self._add_target().add_flows, chain=chain)
        add = partial(add_unless_repeated, self._engine, chain=chain, add=write)
        if self._add_tracer is not None:
            return self._note_added(self._add_tracer.add_flows(add, plan))
        return self._note_added(add(plan))

    def recent_flows(self, limit: int = 20, look_at: int = 100_000) -> SearchResult:
        """See `FlowProducer.recent`."""
        checked_int(limit, "limit", 0, MAX_PAGE)
        checked_int(look_at, "look_at", 1, MAX_PAGE)
        return SearchResult(*self._engine.recent_flows(limit, look_at))

    def _flow(self, job: Job | str) -> Flow:
        return Flow(self, job)

    def add_child(self, job: Job | str, node: FlowNode, *, _step: str | None = None) -> Job:
        """See `Job.add_child`."""
        self._engine.check_open()
        if self._transaction():
            raise ValidationError(
                "add_child changes a job that is in the queue, which no rollback could undo: "
                "call it outside of joining(), after the commit"
            )
        job_id, token = id_and_token(job, None)
        parent = FlowParent(job_id, token, token is not None, _step)
        plan = self._completed(plan_flow([node], "node"))
        if self._add_tracer is not None:
            return self._note_added([self._add_tracer.add_child(self._engine, plan, parent)])[0]
        return self._note_added(self._engine.add_flows(plan, parent=parent))[-1]

    def children_values(
        self, job: Job | str, offset: int = 0, limit: int | None = None
    ) -> dict[str, Any]:
        """See `Job.children_values`."""
        checked_int(offset, "offset", 0, MAX_COUNT)
        most = checked_limit(limit)
        results = checked_read(
            self, job, lambda job_id: self._engine.dependency_results(job_id, offset, most)
        )
        require_results(self, job, results, slice(offset, None if most is None else offset + most))
        return results

    def child_result(self, job: Job | str, name: str) -> Any:
        """See `Job.child_result`."""
        return result_by_name(self, job, checked_name(name, "name"))

    def failed_children(self, job: Job | str) -> dict[str, str]:
        """See `Job.failed_children`."""
        return checked_read(self, job, self._engine.failed_dependencies)

    def ignored_failures(self, job: Job | str) -> dict[str, str]:
        """See `Job.ignored_failures`."""
        return checked_read(self, job, self._engine.ignored_failures)

    def unprocessed_children(self, job: Job | str) -> list[str]:
        """See `Job.unprocessed_children`."""
        return checked_read(self, job, self._engine.unprocessed_children)

    def remove_dependency(self, job: Job | str, other: Job | str) -> bool:
        """See `Job.remove_dependency`."""
        return self._engine.remove_dependency(id_of_job(job), id_of_job(other))

    def remove_unprocessed_children(self, job: Job | str) -> list[str]:
        """See `Job.remove_unprocessed_children`."""
        return self._engine.remove_unprocessed_children(id_of_job(job))

    # -- steps: called by `Job` and `bunqueue_py.steps` ----------------------------------------

    def signal(
        self, job: Job | str, name: str, value: Any = None, queue: Queue | str | None = None
    ) -> bool:
        """See `Job.signal`."""
        job_id = id_of_job(job)
        name = checked_name(name, "name")
        self._engine.check_open()
        if self._transaction():
            raise ValidationError(
                "signal changes a job that is in the queue, which no rollback could undo: call it "
                "outside of joining(), after the commit"
            )
        encoded = None if value is None else self._engine.encode_data(value, "the signal's value")
        return self._engine.signal(
            job_id, name_to_look_up(queue), name, encoded
        ) or has_equal_signal(self, job_id, name, encoded)

    def step_result(self, job: Job | str, name: str, timeout: Duration | None = None) -> Any:
        """See `Job.step_result`."""
        with awaiting([id_of_job(job)]):
            return self._step_wait(job, name, timeout).wait()

    async def _step_result_async(self, job: Job | str, name: str, timeout: Duration | None) -> Any:
        step = self._step_wait(job, name, timeout)
        with awaiting([id_of_job(job)]):
            await poll_async(lambda: self._call_async(step.is_over), step.timeout_ms)
        return await self._call_async(step.outcome)

    def _run_jobs_until(self, is_over: Callable[[], bool]) -> bool:
        """A hook for the test `Harness`, whose manager overrides it to run jobs until `is_over()`
        is true, and to return whether that happened. This default runs nothing, and returns
        False."""
        return False

    async def _becomes_empty(self, queue: str, timeout_ms: int | None) -> bool:
        """Waits until the queue is empty, and returns False if the timeout passes first. Polls,
        because a blocking wait on another thread could not be cancelled."""

        await self._connect_async()
        schedulers = DueSchedulers(self._engine, queue, timeout_ms)

        def is_empty() -> bool:
            schedulers.poll()
            return schedulers.is_over and self._engine.is_empty(queue)

        poll = partial(poll_async, lambda: self._call_async(is_empty))
        with awaiting(queue=queue):
            if timeout_ms is None:
                if await poll(WARN_AFTER_MS):
                    return True
                self._check_for_worker(queue)
            return await poll(timeout_ms)

    async def _outlast_hold(self, job_id: str, error: Exception, pause_s: float) -> None:
        """Pauses the watcher of a job that a dead letter holds. A `Harness` instead waits for the
        end of the hold, and raises `error` if nothing can end it."""
        import asyncio

        await asyncio.sleep(pause_s)

    def _step_wait(self, job: Job | str, name: str, timeout: Duration | None) -> StepWait:
        name = checked_name(name, "name")
        timeout_ms = timeout_to_ms(timeout)
        return StepWait(self, id_of_job(job), name, timeout_ms)

    def job_steps(self, job: Job | str) -> list[Step]:
        """See `Job.steps`."""
        rows = self._engine.read_steps(id_of_job(job))
        return [step_view(row, self.decode) for row in rows]

    def _note_wait(self, job: Job, wait: Wait, begins: bool) -> None:
        job._run.note_wait(wait, begins)
        if begins:
            for worker in self._open_workers.copy():
                worker._note_wait()

    def _refuse_deadlock(self, job: Job) -> None:
        """Raises `JobStateError` if the waits of the job's handler can never end."""
        if self._engine.runs_threads:
            for worker in list(self._open_workers.copy())[:1]:
                worker._refuse_deadlock(job)

    def _begin_steps(self, job: Job) -> list[StepRow]:
        rows = self._engine.read_steps(job._id)
        # Write the job and its earlier steps to disk before the next step has any side effect.
        # Otherwise a crash could make the earlier steps run again, or lose the job, which the
        # application would then add and run a second time.
        self._engine.flush(None)
        return rows

    def _save_step(
        self, job: Job, key: StepKey, status: StepStatus, value: bytes | None
    ) -> StepRow | None:
        stands = self._engine.save_step(job._id, job.token, *key, status, value)
        if is_stored(stands, status, value):
            job._forgive_attempts()
        return stands

    def _start_step(self, job: Job, name: str, node: FlowNode) -> str:
        """Implements `steps.start(name, ...)`: adds `node` as a child of the running `job`, unless
        an earlier call with this name has added it. Returns the child's id."""
        try:
            with suppress(DuplicateJobError):
                # Despite its type, `add_child` can return `None`. If another process takes over a
                # shared database file, the request is sent again, and the child that the first
                # request added may have been deleted by then.
                if child := self.add_child(job, node, _step=name):
                    job._forgive_attempts()
                    return child._id
        except JobStateError as error:
            raise LockError(str(error), job_id=job._id) from None
        # An earlier call has added the child, but its write may not have reached the disk.
        self._engine.flush(None)
        job._forgive_attempts()
        return next(s.value for s in self.job_steps(job) if (s.kind, s.name) == ("start", name))  # type: ignore[no-any-return]

    def _step_database(self, refresh: bool) -> StepDatabase:
        return self._engine.step_database(refresh=refresh)

    def _settled_steps(self, job: Job) -> list[StepRow]:
        return self._engine.read_settled_steps(job._id)

    def _allow_classes(self, classes: list[type]) -> None:
        if isinstance(serializer := self._engine.serializer, JsonSerializer):
            serializer._allow(classes)

    def _declare_types(self, types: DeclaredTypes) -> None:
        if isinstance(serializer := self._config.serializer, JsonSerializer):
            serializer._declare(types.key, types.classes)

    def _encode(self, value: Any, what: str) -> bytes:
        return self._engine.encode(value, what)

    # -- lifecycle -----------------------------------------------------------------------------

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        try:
            try:
                if isinstance(error, Exception) and self._pulled:
                    self._fail_pulled_job(error)
            finally:
                self.close()
        except ForkedManagerError:
            pass  # This is a forked child, and only the parent may close the manager.
        except StorageError as problem:
            if error is None:
                raise
            # The block's own error is more important, so the failed close must not replace it.
            _log.error("%s", problem)
            if hasattr(error, "add_note"):
                error.add_note(f"And when the manager closed: {problem}")

    def _fail_pulled_job(self, error: Exception) -> None:
        """Fails the attempt of the first unfinished job that this thread has pulled. Otherwise a
        job that always raises would be the first in its queue at every start."""
        try:
            for job, token in self._pulled.of_this_thread(self._engine):
                with contextlib.suppress(LockError):
                    if self.fail(job, error, token).applied:
                        return
        except (ManagerClosedError, ForkedManagerError):
            pass
        except BunqueueError as problem:
            _log.error("the failure of the pulled job may not be stored: %s", problem)

    def close(self, timeout: Duration | None = None) -> bool:
        """Closes the workers, the queues, the listeners and all threads. Every later call raises
        `ManagerClosedError`. Returns whether everything ended in time.

        All workers stop taking jobs at once, except those jobs that a running handler waits for.
        Each waits for its handlers, up to `timeout`, or by default up to its own `close_timeout`.
        Listeners then handle the events so far, and the manager still answers their calls. May be
        called several times, and from a listener.

        A caller that the close would wait for only starts it, and gets False: a handler, a
        lifespan, the event loop of either, or a signal handler that has interrupted a call of the
        library. In a connected process, that signal handler first waits for the running jobs. The
        next `close()`, or else the program's exit, waits for the end, and raises the
        `StorageError` if changes could not be saved.
        """
        timeout_ms = timeout_to_ms(timeout)
        self._engine.check_not_forked()
        if self._actual is not self:  # Another manager has just taken the place of this one.
            return self.close(timeout)
        return self._closer.close(timeout_ms)

    @property
    def _closes(self) -> Closable:
        """What the manager closes after its workers."""
        return self._engine

    def _outside_locks(self, clean_up: Callable[[], None]) -> None:
        """Calls `clean_up`, on a new thread if this thread may hold an engine's lock. Generators
        use this to avoid a deadlock, since the garbage collector can finalize a generator in the
        middle of any call."""
        if interrupts_locked_call(self._handler_package):
            spawn("clean-up", clean_up)
        else:
            clean_up()

    def run_pending(self) -> int:
        """With `background=False`: does the maintenance work that is due now, such as deadlines and
        calls of listeners. Returns the amount of work done."""
        return self._engine.run_pending()

    def next_due(self) -> datetime | None:
        """When the next deadline or delayed job is due; `None` if there is none."""
        return optional_datetime(self._engine.next_due())

    def health(self) -> HealthReport:
        """Reports the state of maintenance tasks, storage and workers, handlers that are overdue,
        and any problems, as sentences. Does not block, except for a few seconds at most on
        PostgreSQL, or while the owner of a shared file does not answer."""
        return self._engine.health()


if TYPE_CHECKING:
    # This makes mypy check that `Manager` implements `JobManager`.
    _implements: type[JobManager] = Manager


def _checked_group(group: GroupChoice) -> GroupChoice:
    return group if group is None or group is ANY else checked_name(group, "group")


def _lease_ms(duration: Duration | None) -> int | None:
    return None if duration is None else to_ms(duration, "lock_duration", zero=False)


def _checked_items(items: Iterable[Any]) -> list[Any]:
    checked = list_one_past_limit(MAX_BATCH, items, "items")
    if len(checked) > MAX_BATCH:
        raise ValidationError(f"a batch takes at most {MAX_BATCH:,} items")
    return checked
