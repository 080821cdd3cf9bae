"""`Job`: the snapshot of a job, whose methods act on it and on its `Flow`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Generator, Iterable, Sequence, Sized
from datetime import datetime
from functools import partial
from typing import Any, Generic, NamedTuple, Protocol, SupportsFloat, cast

from typing_extensions import Self, TypeVar

from bunqueue_py._arguments import ms_to_datetime, optional_datetime, shown, to_ms
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.model.bulk_order import Unfinished, batches, cancel_all, retry_all
from bunqueue_py.core.model.cancellation import Cancellation
from bunqueue_py.core.model.checks import AnyCaseLogLevel, checked_bool
from bunqueue_py.core.model.failure import Failure, cancellation, undecodable_of
from bunqueue_py.core.model.failure_calls import ON_FAILURE_TAG
from bunqueue_py.core.model.flow_node import FlowNode
from bunqueue_py.core.model.job_record import AttemptRow, forgiven_attempts, plain_timeline
from bunqueue_py.core.model.links import FAIL, MET, REMOVED_CHILD, SKIPPED, UNMET, WAIT, policy_of
from bunqueue_py.core.model.rows import (
    DATA,
    UNREAD,
    JobRow,
    JobSnapshot,
    codes_of,
    edges_of,
    ids_of,
    step_state_of,
)
from bunqueue_py.core.model.run import NO_RUN, Wait, new_run
from bunqueue_py.core.model.selection import Scope
from bunqueue_py.core.model.sequences import Turn, with_predecessors
from bunqueue_py.core.model.states import FINISHED, UNFINISHED, UNSUCCESSFUL_STATES
from bunqueue_py.core.model.steps import (
    AT_MOST_ONCE,
    Step,
    StepDatabase,
    StepKey,
    StepRow,
    StepStatus,
)
from bunqueue_py.core.watch import JobWatch
from bunqueue_py.errors import (
    JobNotFoundError,
    JobStateError,
    ManagerClosedError,
    ResultExpiredError,
    ResultNotStoredError,
    SerializationError,
    ValidationError,
)
from bunqueue_py.types import (
    Attempt,
    Duration,
    FailureReason,
    JobCounts,
    JobState,
    LogPage,
    Reason,
    TimelineEntry,
)

Data = TypeVar("Data", default=Any, covariant=True)
Result = TypeVar("Result", default=Any, covariant=True)
T = TypeVar("T")


class CancellationSource(Protocol):
    """The part of an engine that a `Job` uses."""

    @property
    def clock(self) -> Clock: ...
    def cancellation(self, job_id: str, token: str | None, /) -> Cancellation: ...


class RunManager(Protocol):
    """The part of `JobManager` that is also available in a worker process."""

    decode: Callable[[bytes], Any]

    @property
    def backend(self) -> CancellationSource: ...
    @property
    def now(self) -> datetime: ...
    def update_progress(self, job: Job, percent: SupportsFloat, message: str | None, /) -> None: ...
    def add_log(self, job: Job, text: str | BaseException, level: AnyCaseLogLevel, /) -> None: ...
    def extend_lock(self, job: Job, duration: Duration, /) -> bool: ...
    def update_data(self, job: Job, data: Any, /) -> bool: ...
    def children_values(self, job: Job, offset: int, limit: int | None, /) -> dict[str, Any]: ...
    def child_result(self, job: Job, name: str, /) -> Any: ...
    def failed_children(self, job: Job, /) -> dict[str, str]: ...
    def ignored_failures(self, job: Job, /) -> dict[str, str]: ...
    def unprocessed_children(self, job: Job, /) -> list[str]: ...
    def job_steps(self, job_id: str, /) -> list[Step]: ...
    def _note_wait(self, job: Job, wait: Wait, begins: bool, /) -> None: ...
    def _refuse_deadlock(self, job: Job, /) -> None: ...
    def _begin_steps(self, job: Job, /) -> list[StepRow]: ...
    def _save_step(
        self, job: Job, key: StepKey, status: StepStatus, value: bytes | None, /
    ) -> StepRow | None: ...
    def _start_step(self, job: Job, name: str, node: FlowNode, /) -> str: ...
    def _step_database(self, refresh: bool, /) -> StepDatabase: ...
    def _settled_steps(self, job: Job, /) -> list[StepRow]: ...
    def _allow_classes(self, classes: list[type], /) -> None: ...
    def _encode(self, value: Any, what: str, /) -> bytes: ...
    async def _call_async(self, call: Callable[[], T], /) -> T: ...


class JobManager(RunManager, Protocol):
    """Everything that a `Job` needs of its manager. `Manager` documents the methods."""

    def get_job(self, job_id: str, /) -> Job | None: ...
    def get_result(self, job_id: str, /) -> Any: ...
    def why_waiting(self, job_id: str, /) -> str | None: ...
    def wait_for(self, job: Job, timeout: Duration | None, /) -> Any: ...
    async def wait_for_async(self, job: Job, /) -> Any: ...
    def job_logs(self, job_id: str, offset: int, limit: int, /) -> LogPage: ...
    def remove(self, job: Job, /) -> bool: ...
    def retry(self, job_id: str, /, *, fresh: bool) -> bool: ...
    def signal(self, job_id: str, name: str, value: Any, /) -> bool: ...
    def step_result(self, job_id: str, name: str, timeout: Duration | None, /) -> Any: ...
    def promote(self, job_id: str, /) -> bool: ...
    def cancel(self, job: Job | str, reason: str | None, /) -> bool: ...
    def discard(self, job: Job | str, /) -> bool: ...
    def change_priority(self, job_id: str, priority: int, lifo: bool | None, /) -> bool: ...
    def change_delay(self, job_id: str, delay: Duration, /) -> bool: ...
    def _flow(self, job: Job, /) -> Flow: ...
    def _watch(self, job: Job, interval_ms: int, /) -> JobWatch[Any]: ...
    def add_child(self, job: Job, node: FlowNode, /) -> Job: ...
    def remove_dependency(self, job_id: str, other: Job | str, /) -> bool: ...
    def remove_unprocessed_children(self, job_id: str, /) -> list[str]: ...


class Job(JobSnapshot, Generic[Data, Result]):
    """A snapshot of a job; `refresh()` reads its current state. For type checkers,
    `Job[Order, Receipt]` is a job whose data is an `Order` and whose result is a `Receipt`. Both
    types default to `Any`.

    - `token`: identifies the run for `ack` and `fail`. It is set if the job was pulled, or passed
      to a handler, and `None` if it was only looked up.
    - `duplicate`: whether an add returned this existing job instead of adding one, because of its
      custom id or deduplication key.

    >>> from bunqueue_py import QueueManager
    >>> with QueueManager() as manager:
    ...     job = manager.push("emails", {"to": "ada@example.com"}, name="welcome")
    ...     job.name, job.data["to"], str(job.state)
    ('welcome', 'ada@example.com', 'waiting')
    """

    __slots__ = ()
    _manager: JobManager
    _why_not_stored = "Store its id. If the new job is a task, it can take result_of(job)."

    def __repr__(self) -> str:
        return f"<Job {self._id} {self._name!r} of {self._queue!r}: {self._state}>"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Job) and other._id == self._id

    def __hash__(self) -> int:
        return hash(self._id)

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        # Django's `TestCase` deep-copies the attributes that `setUpTestData` sets, which may be
        # jobs. A manager cannot be copied, so the copy shares the manager of the original job.
        return self.of(self._manager, self._row, self._state, self.token, self.duplicate)

    # -- values --------------------------------------------------------------------------------

    @property
    def id(self) -> str:
        """The job's id, a UUIDv7 as text."""
        return self._id

    @property
    def queue(self) -> str:
        """The name of the job's queue."""
        return self._queue

    @property
    def name(self) -> str:
        """The kind of job. Workers with several handlers choose one by this name."""
        return self._name

    @property
    def data(self) -> Data:
        """The job's data, decoded on first access. This is a copy of the object that was added.

        Raises `SerializationError` if it cannot be decoded. If a handler raises that error, the job
        fails permanently, with the reason `undecodable`.
        """
        data = self._value
        if data is UNREAD:
            encoded = self._row[DATA]
            if encoded is None:
                stored = self._manager.get_job(self._id)
                if stored is None:
                    raise self._gone()
                data = stored.data
            else:
                decode = self._manager.decode
                try:
                    data = decode(encoded)
                except MemoryError:
                    raise
                except SerializationError as error:
                    undecodable_of(error, self._id)
                    raise
                except Exception as error:  # the application's own serializer may raise anything
                    wrapped = SerializationError(
                        f"the data of job {self._id} cannot be decoded: {error!r}"
                    )
                    undecodable_of(wrapped, self._id)
                    raise wrapped from error
            # A handler and a listener can decode the data at once. Both must get the same object.
            if (first := self._value) is not UNREAD:
                return first  # type: ignore[no-any-return]
            if self._row[DATA] == encoded:  # Otherwise `refresh` has read newer data meanwhile.
                self._value = data
        return data  # type: ignore[no-any-return]

    @property
    def state(self) -> JobState:
        """The job's state."""
        return self._state

    @property
    def priority(self) -> int:
        """The job's priority. Jobs with a higher priority run first."""
        return self._priority

    @property
    def created_at(self) -> datetime:
        """When the job was added."""
        return ms_to_datetime(self._created_ms)

    @property
    def planned_at(self) -> datetime | None:
        """The time for which a scheduler or `repeat` planned the job; otherwise `None`. Retries do
        not change it. If a scheduler makes up for missed runs (`catch_up`), this is the first
        missed time. If the run was requested with `immediately` or `run_now`, this is the time of
        the request."""
        plan = self._options.repeat
        return optional_datetime(self._options.planned_ms if plan is None else plan.planned_ms)

    @property
    def run_at(self) -> datetime:
        """The earliest time of the job's next run."""
        return ms_to_datetime(self._run_at_ms)

    @property
    def entered_at(self) -> datetime:
        """When the job entered its current state."""
        # A delayed job is ready from its due time on, even before the engine records that change.
        ready = self._state in (JobState.WAITING, JobState.PRIORITIZED)
        return ms_to_datetime(max(self._entered_ms, self._run_at_ms if ready else 0))

    @property
    def started_at(self) -> datetime | None:
        """When the job's latest run started."""
        return optional_datetime(self._started_ms)

    @property
    def finished_at(self) -> datetime | None:
        """When the job completed, failed permanently or was cancelled."""
        finished = self._state in FINISHED
        return ms_to_datetime(self._entered_ms) if finished else None

    @property
    def attempt(self) -> int:
        """The number of the current or next attempt, starting at 1. For a finished job, the number
        of its last attempt."""
        if self._state in UNSUCCESSFUL_STATES:
            return max(1, self._attempts_made)
        return self._attempts_made + 1

    @property
    def attempts_made(self) -> int:
        """The number of attempts that have failed so far."""
        return self._attempts_made

    @property
    def max_attempts(self) -> int:
        """The maximum number of attempts, normally the job's `attempts` option. For a job with
        steps, attempts that failed before the latest step was stored do not count against that
        option, so they are added to this number."""
        return self._options.attempts + forgiven_attempts(self._extras)

    @property
    def progress(self) -> float:
        """The job's progress, 0 to 100, as last reported by its handler."""
        extras = self._extras
        return 0 if extras is None else extras.progress

    @property
    def progress_message(self) -> str | None:
        """The message that the handler last reported with the progress."""
        extras = self._extras
        return None if extras is None else extras.progress_message

    @property
    def return_value(self) -> Result | None:
        """The result of a completed job; `None` in every other state. Raises `ResultExpiredError`
        if the job was deleted and its result is gone, and `ResultNotStoredError`."""
        if self._state is not JobState.COMPLETED:
            return None
        return cast(Result, self._manager.get_result(self._id))

    @property
    def failed_reason(self) -> Reason | None:
        """The `FailureReason` of a job that failed permanently or was cancelled."""
        extras = self._extras
        if extras is None or extras.failure is None or self._state not in UNSUCCESSFUL_STATES:
            return None
        return extras.failure.reason.value

    @property
    def error(self) -> str | None:
        """The error of the last failed attempt, as text. `None` once the job has completed;
        `failed_attempts` keeps the history."""
        extras = self._extras
        if extras is None or extras.failure is None or self._state is JobState.COMPLETED:
            return None
        return extras.failure.error

    @property
    def error_type(self) -> str | None:
        """The class of the exception behind `error`, such as "ValueError" or "shop.bank.Declined".
        `None` if there was no exception, as after a timeout or a cancellation."""
        extras = self._extras
        if extras is None or extras.failure is None or self.error is None or not extras.attempts:
            return None
        failure, last = extras.failure, extras.attempts[-1]
        # The last attempt's error type applies only if that attempt caused the failure. A job may
        # also fail outside a run, after earlier attempts have raised.
        same_reason = failure.reason in (last.failure.reason, FailureReason.MAX_ATTEMPTS_EXCEEDED)
        return last.error_type if same_reason and failure.error == last.failure.error else None

    @property
    def error_message(self) -> str | None:
        """The text of `error` without the leading name of the exception's class. If no exception
        caused the failure, this is the same as `error`."""
        error = self.error
        return error if error is None or self.error_type is None else error.partition(": ")[2]

    @property
    def stacktrace(self) -> list[str]:
        """The traceback lines of `error`, shortened to `stack_trace_limit`."""
        extras = self._extras
        if extras is None or extras.failure is None or self.error is None:
            return []
        return list(extras.failure.stack)

    @property
    def failed_attempts(self) -> list[Attempt]:
        """The job's last 50 failed attempts, oldest first. A manual retry keeps them."""
        extras = self._extras
        return [] if extras is None else [_attempt_from(row) for row in extras.attempts]

    @property
    def custom_id(self) -> str | None:
        """The `custom_id` that the job was added with."""
        return self._custom_id

    @property
    def deduplication_key(self) -> str | None:
        """The deduplication key that the job was added with. Another job may own the key now; see
        `queue.deduplication.owner(key)`."""
        return None if self._deduplication is None else self._deduplication[0]

    @property
    def group(self) -> str | None:
        """The name of the job's group."""
        extras = self._extras
        return None if extras is None else extras.group

    @property
    def sequence(self) -> str | None:
        """The name of the job's sequence."""
        extras = self._extras
        return None if extras is None else extras.sequence

    @property
    def holds_sequence(self) -> bool:
        """Whether the job is a dead letter that the later jobs of its sequence wait for."""
        is_dead = self._state is JobState.FAILED and self.sequence is not None
        return is_dead and self._options.sequence_on_fail == "hold"

    @property
    def tags(self) -> tuple[str, ...]:
        """The tags that the job was added with."""
        extras = self._extras
        return () if extras is None else extras.tags

    @property
    def parent_id(self) -> str | None:
        """The id of the parent job."""
        extras = self._extras
        return None if extras is None or extras.links is None else extras.links.parent_id

    @property
    def children_ids(self) -> tuple[str, ...]:
        """The ids of the job's children, in the order in which they were added."""
        return ids_of(self, children=True)

    @property
    def depends_on(self) -> tuple[str, ...]:
        """The ids of the jobs that must complete before this job runs, excluding its children."""
        return ids_of(self, children=False)

    @property
    def stall_count(self) -> int:
        """How many of the job's runs have stalled: the lock expired or, for a run without a lock,
        the heartbeats stopped."""
        extras = self._extras
        return 0 if extras is None else extras.stall_count

    @property
    def timeline(self) -> list[TimelineEntry]:
        """The states that the job has entered and their timestamps, up to `max_timeline`
        entries."""
        extras = self._extras
        steps = None if extras is None else extras.timeline
        if not isinstance(steps, tuple):
            steps = plain_timeline(self._created_ms, self._run_at_ms, self._started_ms, steps)
            if self._state in FINISHED:
                steps = (*steps, (str(self._state), self._entered_ms))
            steps = steps[-self._options.max_timeline :]
        return [TimelineEntry(step, ms_to_datetime(at_ms)) for step, at_ms in steps]

    @property
    def cancelled(self) -> Cancellation:
        """In a handler: an event that is set when the handler should stop. It is like a
        `threading.Event` with a `reason`; see `Cancellation`. Raises `LockError` if this object
        does not belong to a run, such as a job from `get_job`."""
        cancellation = self._run.cancellation
        if cancellation is None:
            cancellation = self._manager.backend.cancellation(self._id, self.token)
            if self._run is NO_RUN:
                # The application has set `token` itself, so this object has no run state yet.
                # `NO_RUN` is a shared placeholder, and must not hold this job's cancellation.
                self._run = new_run()
            self._run.cancellation = cancellation
        return cancellation

    @property
    def now(self) -> datetime:
        """The current time of the manager's clock, which a test can set."""
        return self._manager.now

    # -- calls ---------------------------------------------------------------------------------

    def result(self, timeout: Duration | None = None) -> Result:
        """Waits until the job has completed, and returns its result.

        Raises `JobFailedError`, `JobNotFoundError` if it was removed, `ResultExpiredError`,
        `WaitTimeoutError`, `ManagerClosedError`.

        In a coroutine, write `await job`, and limit the wait with `asyncio.wait_for`.
        `await asyncio.gather(*jobs, return_exceptions=True)` returns each job's result or error.

        In a handler, the wait raises `JobStateError` once waiting handlers occupy all slots of the
        worker, and can hang if several processes serve the queue. Use `steps.start` instead.
        """
        return self._manager.wait_for(self, timeout)  # type: ignore[no-any-return]

    def __await__(self) -> Generator[Any, None, Result]:
        """`await job` is like `job.result()`, but does not block the event loop."""
        return self._manager.wait_for_async(self).__await__()

    def watch(self, interval: Duration = 0.25) -> JobWatch[Self]:
        """Follows the job in a `for` or `async for` loop. The loop gets a snapshot of the job now,
        another whenever its state, attempts or progress differ, and the finished job last.

        The job is read once in each `interval`, so the changes within one may merge. Its end comes
        at once, also if it is deleted as it finishes. The loop raises `JobNotFoundError` if the job
        is deleted without an outcome.

        >>> from bunqueue_py import QueueManager, Queue, Worker
        >>> with QueueManager() as manager, Worker(Queue("q", manager), lambda job: 42):
        ...     *_, last = manager.push("q").watch()
        ...     last.return_value
        42
        """
        return self._manager._watch(self, to_ms(interval, "interval", zero=False))

    def refresh(self) -> Self:
        """Reads the job again, and updates this object. Raises `JobNotFoundError`."""
        stored = self._manager.get_job(self._id)
        if stored is None:
            raise self._gone()
        # Both are assigned in one statement, so that another thread does not see the new row with
        # the old state.
        self._row, self._state = stored._row, stored._state
        self._value = UNREAD
        return self

    def why_waiting(self) -> str | None:
        """Returns why the job has not started, in one sentence for people to read: no worker, no
        free slot, a pause, a limit, a delay or back-off, or the jobs that it depends on.

        Returns `None` if the job is active or has finished, or if nothing keeps it from starting.
        A read-only view knows neither workers nor limits. Raises `JobNotFoundError`.

        >>> from bunqueue_py import QueueManager
        >>> with QueueManager() as manager:
        ...     manager.push("emails").why_waiting()
        "no worker runs for queue 'emails'"
        """
        return self._manager.why_waiting(self._id)

    def remove(self) -> bool:
        """Removes the job; see `Queue.remove`."""
        return self._manager.remove(self)

    def retry(self, *, fresh: bool = False) -> bool:
        """Runs a finished job again; see `Queue.retry`."""
        return self._manager.retry(self._id, fresh=fresh)

    def signal(self, name: str, value: Any = None) -> bool:
        """Sends a signal to the job. In the job's handler, `steps.wait(name, ...)` then returns
        `value`. The signal may be sent before the handler waits for it, and is on disk when this
        call returns.

        Returns False, and changes nothing, if the job has finished, the wait has timed out, or the
        signal was sent before with an unequal value. Raises `JobNotFoundError`, and
        `SerializationError` or `ValidationError` if the value cannot be encoded, or the job's steps
        and signals would be too many or too large.
        """
        return self._manager.signal(self._id, name, value)

    def steps(self) -> list[Step]:
        """Returns the job's steps and signals, in the order in which they were stored. Raises
        `JobNotFoundError`."""
        return self._manager.job_steps(self._id)

    def step_result(self, name: str, timeout: Duration | None = None) -> Any:
        """Waits until the job has stored the step `name`, and returns its value. For `steps.start`,
        the value is the child's id.

        Raises `StepFailedError` if the step has failed permanently, `JobStateError` if the job has
        finished without it, `SerializationError` if this process does not know the value's class,
        `JobNotFoundError`, `WaitTimeoutError`, `ManagerClosedError`.

        >>> from bunqueue_py import Queue, QueueManager, Worker, steps
        >>> def book(job):
        ...     steps.run("reference", str, 17)
        ...     steps.wait("confirmed", timeout=3600)
        >>> with QueueManager() as manager, Worker(Queue("trips", manager), book):
        ...     manager.push("trips").step_result("reference", timeout=10)
        '17'
        """
        return self._manager.step_result(self._id, name, timeout)

    def promote(self) -> bool:
        """Makes a delayed job ready at once; see `Queue.promote`."""
        return self._manager.promote(self._id)

    def cancel(self, reason: str | None = None) -> bool:
        """Cancels the job, whether it waits or runs. Returns False if it has finished;
        see `Worker.cancel`."""
        return self._manager.cancel(self._id, reason)

    def discard(self) -> bool:
        """Cancels a waiting job; see `Queue.discard`."""
        return self._manager.discard(self._id)

    def update_data(self, data: Data) -> bool:  # type: ignore[misc]
        """Replaces the job's data; see `Queue.update_data`. This object keeps the old data until
        `refresh()`. In a handler, raises `LockError` if this run has lost its lock."""
        return self._manager.update_data(self, data)

    def change_priority(self, priority: int, lifo: bool | None = None) -> bool:
        """Changes the priority of a waiting job; see `Queue.change_priority`."""
        return self._manager.change_priority(self._id, priority, lifo)

    def change_delay(self, delay: Duration) -> bool:
        """Changes the delay of a waiting job; see `Queue.change_delay`."""
        return self._manager.change_delay(self._id, delay)

    def update_progress(self, percent: SupportsFloat, message: str | None = None) -> None:
        """In a handler: reports the progress, 0 to 100. A rounding error beyond these bounds is
        ignored. Raises `LockError` if this run has lost its lock,
        `JobNotFoundError` if the job was removed."""
        self._manager.update_progress(self, percent, message)

    def log(self, text: str | BaseException, level: AnyCaseLogLevel = "info") -> None:
        """In a handler: adds a line to the job's log.

        `text` is truncated to 10,000 characters. An exception is logged as its class and message.
        `level`: debug, info, warning, error or critical, in lower or upper case.

        A job keeps its last 100 lines. Logs are kept for the 10,000 jobs that were last written to
        (`keep_logs_jobs`), as long as the job is in memory. Raises `LockError` if this run has lost
        its lock, `JobNotFoundError` if the job was removed.
        """
        self._manager.add_log(self, text, level)

    def logs(self, offset: int = 0, limit: int = 100) -> LogPage:
        """Returns a page of the job's log, oldest line first; see `Queue.logs`."""
        return self._manager.job_logs(self._id, offset, limit)

    def extend_lock(self, duration: Duration) -> bool:
        """In a handler: makes the job's lock expire `duration` from now. Each later heartbeat also
        renews the lock for `duration`. Returns False if the lock was lost."""
        return self._manager.extend_lock(self, duration)

    def flow(self) -> Flow:
        """Returns the `Flow` of this job and all jobs that it waits for, to count, cancel or retry
        them together. This call reads nothing, so it never blocks."""
        return self._manager._flow(self)

    def add_child(self, node: FlowNode) -> Job:
        """Adds a child to this job, and returns it. The node may have children of its own.

        If this job has not started, it waits for the child. If this job is running, it continues,
        and its handler may raise `WaitForChildren`. Raises `JobStateError` if this job is finished
        or this run has lost its lock, `JobNotFoundError`, and the errors of `FlowProducer.add`.

        After a retry, add only the children that `children_ids` lacks. `steps.start` does that for
        you. For thousands of children, start one node that has them as its `children`.
        """
        return self._manager.add_child(self, node)

    def children_values(self, offset: int = 0, limit: int | None = None) -> dict[str, Any]:
        """Returns the results of the job's children and dependencies, by id, in the order in which
        they were added. Jobs that have not completed are left out, but `offset` and `limit` count
        them. So a short page need not be the last: take the total from `children_ids` and
        `depends_on`. A deleted result raises `ResultExpiredError`.

        In a handler that has lost its lock, all reads of children raise `LockError`, unless the job
        has finished.
        """
        return self._manager.children_values(self, offset, limit)

    def child_result(self, name: str) -> Any:
        """Returns the result of the child or dependency with that name.

        Raises `FlowError` unless exactly one has the name, or if one of them was removed and its
        name is no longer known. Raises `JobStateError` if that child has not completed.
        """
        return self._manager.child_result(self, name)

    def failed_children(self) -> dict[str, str]:
        """Returns the errors of the children and dependencies that have failed permanently, by id,
        excluding those in `ignored_failures()`."""
        return self._manager.failed_children(self)

    def ignored_failures(self) -> dict[str, str]:
        """Returns the errors of the children and dependencies that have failed permanently and have
        `on_failure="ignore_dependency"`, by id."""
        return self._manager.ignored_failures(self)

    def unprocessed_children(self) -> list[str]:
        """Returns the ids of the children that have neither completed nor failed permanently. A
        child that was retried after its outcome had taken effect is left out."""
        return self._manager.unprocessed_children(self)

    def remove_dependency(self, job: Job | str) -> bool:
        """Stops this job from waiting for the given job, which is not changed. If that job has
        completed, its result leaves `children_values()`. Returns False if it is neither a child nor
        a dependency. Raises `JobStateError` if this job has completed."""
        return self._manager.remove_dependency(self._id, job)

    def remove_unprocessed_children(self) -> list[str]:
        """Removes the children that have not started or that wait for a retry, and returns their
        ids. Their descendants in those states are removed too, unless a remaining job waits for
        them. This also works after a child has failed with `continue_parent`. Raises
        `JobStateError` if this job has completed."""
        return self._manager.remove_unprocessed_children(self._id)

    def to_dict(self) -> dict[str, Any]:
        """Returns the job's fields as a dictionary, with times as ISO 8601 text.

        For a completed job, this reads the result from the storage. `return_value` is `None` if the
        result has expired or cannot be decoded, or if the manager is closed. The key is missing if
        the result could not be stored.
        """
        try:
            result = {"return_value": self.return_value}
        except ResultNotStoredError:
            result = {}
        except (ResultExpiredError, SerializationError, ManagerClosedError):
            result = {"return_value": None}
        return {
            "id": self.id,
            "queue": self.queue,
            "name": self.name,
            "data": self.data,
            "state": str(self.state),
            "priority": self.priority,
            "created_at": self.created_at.isoformat(),
            "run_at": self.run_at.isoformat(),
            "started_at": None if self.started_at is None else self.started_at.isoformat(),
            "finished_at": None if self.finished_at is None else self.finished_at.isoformat(),
            "attempt": self.attempt,
            "attempts_made": self.attempts_made,
            "max_attempts": self.max_attempts,
            "progress": self.progress,
            "progress_message": self.progress_message,
            **result,
            "failed_reason": self.failed_reason,
            "error": self.error,
            "stacktrace": self.stacktrace,
            "custom_id": self.custom_id,
            "deduplication_key": self.deduplication_key,
            "group": self.group,
            "sequence": self.sequence,
            "tags": list(self.tags),
            "parent_id": self.parent_id,
            "children_ids": list(self.children_ids),
            "depends_on": list(self.depends_on),
            "stall_count": self.stall_count,
        }

    def _gone(self) -> JobNotFoundError:
        return JobNotFoundError(
            f"job {self._id} no longer exists, or its transaction has not committed",
            job_id=self._id,
        )


class Ack(NamedTuple):
    """One item of `ack_batch`.

    - `job`: a pulled job, or its id.
    - `result`: the job's result.
    - `token`: the token of the pull, if `job` is an id.

    >>> Ack("0190-...", result=42, token="...").result
    42
    """

    job: Job | str
    result: Any = None
    token: str | None = None


def _attempt_from(row: AttemptRow) -> Attempt:
    started = row.started_ms
    return Attempt(
        attempt=row.attempt,
        started_at=optional_datetime(started),
        failed_at=ms_to_datetime(row.failed_ms),
        reason=row.failure.reason.value,
        error=row.failure.error,
        duration=None if started is None else (row.failed_ms - started) / 1000,
        error_type=row.error_type,
        worker=row.worker,
    )


class UncommittedJob(Job[Data, Result]):
    """A job that was added in the application's database transaction, inside `manager.joining()` or
    Django's `atomic`. The job reaches the queue only after the commit. The values that it was added
    with, such as `name` and `data`, can be read at once. Calls that need the queue raise
    `JobStateError` until the job is enqueued."""

    __slots__ = ("_duplicate",)
    #: Whether the queue already had this job. With a custom id or deduplication key, the answer is
    #: unknown (`None`) until the job is enqueued.
    _duplicate: bool | None

    @classmethod
    def written(
        cls,
        manager: JobManager,
        row: JobRow,
        find_id: Callable[[str], str | None],
        *,
        in_flow: bool,
    ) -> Self:
        """Creates the job for a row that was just written in the transaction. `find_id` returns the
        id that the job has in the queue, or `None` before it is enqueued."""
        job = cls.of(manager, row, JobState.WAITING)
        job._manager = _AfterCommit(job, manager, find_id)
        if not in_flow and (job._custom_id is not None or job._deduplication is not None):
            job._duplicate = None
        return job

    @property
    def id(self) -> str:
        """The job's id or, for a duplicate, the id of the existing job."""
        if self._duplicate is None:
            self._find_in_queue()
        return self._id

    @property
    def duplicate(self) -> bool:
        """Whether the queue already had a job with the same custom id or deduplication key."""
        if self._duplicate is None:
            self._find_in_queue()
        return bool(self._duplicate)

    @duplicate.setter
    def duplicate(self, value: bool) -> None:
        self._duplicate = value

    def __deepcopy__(self, memo: dict[int, Any]) -> Self:
        job = self.of(self._manager, self._row, self._state)
        job._id, job._duplicate = self._id, self._duplicate
        proxy: object = self._manager
        if isinstance(proxy, _AfterCommit):
            job._manager = _AfterCommit(job, proxy.manager, proxy.find_id)
        return job

    def _find_in_queue(self) -> None:
        proxy: object = self._manager
        if not isinstance(proxy, _AfterCommit):
            return
        job_id = proxy.find_id(self._row[0])
        if job_id is None:
            raise JobStateError(
                f"job {self._id} was added in a transaction and is not in the queue: this call is "
                "possible only after the commit. If the transaction has ended, it was rolled "
                "back, or health() reports why the job cannot be enqueued. To wait for the job in "
                "the same transaction, pass depends_on=[job] instead of result_of(job) or job.id",
                job_id=self._id,
            )
        self._id = job_id
        self._duplicate = job_id != self._row[0]
        self._manager = proxy.manager


class _AfterCommit:
    """A proxy for the manager of an `UncommittedJob`, until the job is enqueued.

    The job's id can change when the job is enqueued: a duplicate takes the id of the existing job.
    So each access to a public method of the proxy first finds the job in the queue, and updates the
    job's `_id`. A call such as `self._manager.cancel(self._id)` gets the updated id, because Python
    looks up the method before it evaluates the argument.
    """

    def __init__(
        self, job: UncommittedJob, manager: JobManager, find_id: Callable[[str], str | None]
    ) -> None:
        self.find_id = find_id
        self._job = job
        self.manager = manager
        self.decode = manager.decode

    def _flow(self, job: Job) -> Flow:
        # Skip the look-up that `__getattr__` makes, because `Job.flow` must not block. The methods
        # of the `Flow` look the job up in the queue later.
        return self.manager._flow(job)

    def _watch(self, job: Job, interval_ms: int) -> JobWatch[Any]:
        self._job._find_in_queue()
        return self.manager._watch(job, interval_ms)

    # These three calls withdraw a job that the caller's transaction holds. So they leave the
    # look-up to the manager, by passing the job instead of its id.

    def cancel(self, job: Job | str, reason: str | None) -> bool:
        return self.manager.cancel(self._job, reason)

    def discard(self, job: Job | str) -> bool:
        return self.manager.discard(self._job)

    def remove(self, job: Job) -> bool:
        return self.manager.remove(job)

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        self._job._find_in_queue()
        return getattr(self.manager, name)


def id_and_token(job: Job | str, token: str | None) -> tuple[str, str | None]:
    """Returns the id and token of a job given as a `Job` or by id. `token` overrides the job's
    token."""
    if token is not None and not isinstance(token, str):
        token = "?"  # Every engine treats this as a token that was never issued.
    if job.__class__ is Job:
        return job._id, job.token if token is None else token
    if isinstance(job, UncommittedJob):
        job._find_in_queue()
    if isinstance(job, Job):
        return job.id, job.token if token is None else token
    if not isinstance(job, str):
        raise ValidationError(f"job must be a Job or a job id, not {shown(job)}")
    return job, token


def id_of_job(job: Job | str) -> str:
    return id_and_token(job, None)[0]


def not_found_error(job_id: str) -> JobNotFoundError:
    return JobNotFoundError(
        f"there is no job {job_id!r}: it never existed or was removed", job_id=job_id
    )


_KEPT_DATA_BYTES = 1_000
"""When a `Flow` reads its jobs, each `Job` object keeps its data only up to this size, so that a
large flow does not fill the memory. Larger data is read again when `job.data` is first accessed."""


class FlowEngine(Protocol):
    """The part of an engine that a `Flow` uses. `Operations` documents the methods."""

    def get_job(self, job_id: str, /) -> Job | None: ...
    def get_many(self, job_ids: Sequence[str], /) -> list[Job]: ...
    def ids_below(self, job_id: str, /) -> list[str]: ...
    def completed_before_deletion(self, job_ids: Sequence[str], /) -> list[str]: ...
    def read_steps(self, job_id: str, /) -> list[StepRow]: ...
    def key_owner(self, queue: str, key: str, /) -> str | None: ...
    def retry_jobs(self, job_ids: Sequence[str], scope: Scope, /) -> Sized: ...
    def cancel_jobs(self, job_ids: Sequence[str], scope: Scope, failure: Failure, /) -> Sized: ...


class FlowManager(Protocol):
    """Everything that a `Flow` needs of its manager."""

    @property
    def _engine(self) -> FlowEngine: ...
    async def _call_async(self, call: Callable[[], T], /) -> T: ...


class Flow:
    """A job and all jobs that it waits for: its children and dependencies, theirs, and so on.
    `Job.flow` returns it. That job is called the flow's last job, because it runs last.

    Each call reads the jobs again, and raises `JobNotFoundError` if the last job no longer exists.
    No call is atomic. If `cancel` or `retry` is interrupted, call it again.

    Cancelling only the last job leaves the others running. If a job that needs a retry was deleted,
    add the flow again.

    >>> from bunqueue_py import QueueManager
    >>> with QueueManager() as manager:
    ...     flow = manager.push("books", depends_on=[manager.push("pages")]).flow()
    ...     flow.counts().total, flow.cancel(), flow.retry(include_cancelled=True)
    (2, 2, 2)
    """

    def __init__(self, manager: FlowManager, job: Job | str) -> None:
        self._manager = manager
        self._last_job = job

    def __repr__(self) -> str:
        job = self._last_job
        return f"<Flow of job {job if isinstance(job, str) else job._id}>"

    @property
    def aio(self) -> AsyncFlow:
        """The same calls as coroutines: `await flow.aio.counts()`."""
        return AsyncFlow(self)

    def jobs(self) -> list[Job]:
        """Returns the flow's jobs that still exist, each once. The last job comes first, then the
        jobs that it waits for, level by level. Long `data` is read on first access."""
        return list(self._read_all().values())

    def counts(self) -> JobCounts:
        """Returns how many of the flow's jobs are in each state, including the last job.

        A deleted job counts as completed if it had completed, and otherwise as failed. The
        dependencies of a deleted job are no longer counted, unless another job of the flow also
        depends on them. So the total can shrink.
        """
        jobs = self._read_all()
        states = Counter(str(job.state).replace("-", "_") for job in jobs.values())
        edges = [edge for job in jobs.values() for edge in edges_of(job)]
        deleted = {other for other, _ in edges if other not in jobs}
        met = {other for other, status in edges if status == MET}
        lost = self._never_completed(deleted - met)
        states.update(completed=len(deleted) - len(lost), failed=len(lost))
        return JobCounts(**states)

    def cancel(self, reason: str | None = None) -> int:
        """Cancels the flow's unfinished jobs as `Job.cancel` does, and returns how many. This
        includes running jobs, and jobs that another flow also needs."""
        if reason is not None and not isinstance(reason, str):
            raise ValidationError(f"reason must be text, not {shown(reason)}")
        total = 0
        jobs = self._read_all()
        seen = set(jobs)
        while unfinished := [job for job in jobs.values() if job.finished_at is None]:
            total += self._cancel_jobs(unfinished, reason or "with its flow")
            # A job may have added children after it was read and before it was cancelled. Read the
            # cancelled jobs again, so that the next iteration cancels those children too.
            cancelled = self._read(job.id for job in unfinished).values()
            jobs = self._read_levels(_new_dependencies(cancelled, seen), seen, {})
        return total

    def retry(self, *, include_cancelled: bool = False) -> int:
        """Retries the failed jobs that keep the last job from completing, and returns how many.
        Completed jobs do not run again, and neither do jobs whose failure was ignored.

        Raises `JobStateError` and changes nothing if a job that needs a retry:

        - was cancelled or discarded, unless `include_cancelled` is set;
        - has `at_most_once` and has started;
        - has a deduplication key that now belongs to an unfinished job; or
        - was deleted.
        """
        checked_bool(include_cancelled, "include_cancelled")
        jobs = self._read_all()
        needs = self._plan_retry(jobs, include_cancelled)
        failed = {job.id for job in jobs.values() if job.state in UNSUCCESSFUL_STATES}
        scope = Scope(None, UNSUCCESSFUL_STATES if include_cancelled else [JobState.FAILED])
        turns = turns_of(jobs[job_id] for job_id in needs if job_id in failed)
        return retry_all(
            lambda ids: self._manager._engine.retry_jobs(ids, scope),
            failed,
            with_predecessors(needs, turns),
        )

    # -- reading -------------------------------------------------------------------------------

    def _read_all(self) -> dict[str, Job]:
        """Returns the flow's existing jobs by id, in the order of `jobs()`."""
        last_id = id_of_job(self._last_job)
        # Prefetch the flow's jobs in bulk, since reading them level by level would take one request
        # for each job of a long chain. `ids_below` may miss some jobs, which `_read_levels` then
        # reads.
        read_ahead = self._read([last_id, *self._manager._engine.ids_below(last_id)])
        if last_id not in read_ahead:
            raise not_found_error(last_id)
        return self._read_levels([last_id], {last_id}, read_ahead)

    def _read_levels(
        self, level: list[str], seen: set[str], read_ahead: dict[str, Job]
    ) -> dict[str, Job]:
        """Returns the jobs with the ids in `level`, their children and dependencies, theirs, and so
        on. Does not descend to the ids in `seen`, and adds the ids that it finds to `seen`.
        `read_ahead` has the jobs that were already read."""
        jobs: dict[str, Job] = {}
        while level:
            read_ahead |= self._read(each for each in level if each not in read_ahead)
            found = {each: read_ahead[each] for each in level if each in read_ahead}
            jobs |= found
            level = _new_dependencies(found.values(), seen)
        return jobs

    def _read(self, ids: Iterable[str]) -> dict[str, Job]:
        """Reads the jobs with these ids, and returns them by id. Leaves out jobs that do not
        exist."""
        return {
            job.id: job.detach(with_data=len(job._row[DATA] or b"") <= _KEPT_DATA_BYTES)
            for page in batches(list(ids))
            for job in self._manager._engine.get_many(page)
        }

    def _never_completed(self, deleted_ids: set[str]) -> set[str]:
        """Returns the ids in `deleted_ids` whose jobs were deleted without having completed.

        A `Job` object also records which of its dependencies have completed, but a dependency may
        have completed since that object was read. So this method asks the engine.
        """
        pages = batches(list(deleted_ids))
        return deleted_ids.difference(*map(self._manager._engine.completed_before_deletion, pages))

    # -- cancelling and retrying ---------------------------------------------------------------

    def _cancel_jobs(self, jobs: list[Job], reason: str) -> int:
        awaited = {job.id: _awaited(job) for job in jobs}
        # `cancel_all` cancels the jobs in `running` last, and other jobs before their children. An
        # active job with unfinished children is left out of `running`, because it may begin to wait
        # for those children at any time.
        running = {job.id for job in jobs if job.state is JobState.ACTIVE and not awaited[job.id]}
        return cancel_all(
            lambda ids: self._manager._engine.cancel_jobs(
                ids, Scope(None, UNFINISHED), cancellation(reason)
            ),
            awaited,
            Unfinished(with_predecessors(awaited, turns_of(jobs)), running),
            may_copy_data=any(ON_FAILURE_TAG in job.tags for job in jobs),
        )

    def _plan_retry(self, jobs: dict[str, Job], include_cancelled: bool) -> dict[str, list[str]]:
        """Finds the jobs that must still complete for the flow to complete. Returns a mapping from
        each such job's id to the ids of the jobs that it must wait for. Raises `JobStateError` if
        one of the jobs needs a retry and cannot be retried."""
        needs: dict[str, list[str]] = {}
        deleted: set[str] = set()
        todo = [next(iter(jobs.values()))]
        for job in todo:  # The loop appends to `todo`.
            if job.id in needs or job.state is JobState.COMPLETED:
                continue
            has_steps = step_state_of(job) is not None
            steps = self._manager._engine.read_steps(job.id) if has_steps else []
            if job.state in UNSUCCESSFUL_STATES:
                self._check_retry(job, steps, include_cancelled)
            needs[job.id] = _needed(job, steps)
            todo += [jobs[other] for other in needs[job.id] if other in jobs]
            deleted |= _required(job) & {other for other in needs[job.id] if other not in jobs}
        if lost := self._never_completed(deleted):
            why = (
                "was deleted. If a task takes its result with result_of, enqueue the pipeline "
                "again. Otherwise call remove_dependency() on its dependents"
            )
            raise _refusal(min(lost), why, ("deleted", ""))
        return needs

    def _check_retry(self, job: Job, steps: list[StepRow], include_cancelled: bool) -> None:
        """Raises if the failed job must not be retried with its flow."""
        if any(step.name.startswith(AT_MOST_ONCE) for step in steps):
            why = "has at_most_once and has started. Retry it by itself"
            raise _refusal(job.id, why, ("at_most_once", job.name))
        if job.state is JobState.CANCELLED and not include_cancelled:
            why = f"was {job.failed_reason}. Pass include_cancelled=True"
            raise _refusal(job.id, why, (str(job.failed_reason), job.name))
        if job.deduplication_key is not None:
            engine = self._manager._engine
            owner_id = engine.key_owner(job.queue, job.deduplication_key)
            owner = None if owner_id is None else engine.get_job(owner_id)
            if owner is not None and owner.finished_at is None:
                why = f"has lost its deduplication key to job {owner_id}. Wait until that has ended"
                raise _refusal(job.id, why)


class AsyncFlow:
    """`flow.aio`: the calls of a `Flow` as coroutines, which do not block the event loop while they
    wait for the storage. If the caller is cancelled, the call may still take effect."""

    def __init__(self, flow: Flow) -> None:
        self._flow = flow
        self._manager = flow._manager

    async def jobs(self) -> list[Job]:
        """See `Flow.jobs`."""
        return await self._manager._call_async(self._flow.jobs)

    async def counts(self) -> JobCounts:
        """See `Flow.counts`."""
        return await self._manager._call_async(self._flow.counts)

    async def cancel(self, reason: str | None = None) -> int:
        """See `Flow.cancel`."""
        return await self._manager._call_async(partial(self._flow.cancel, reason))

    async def retry(self, *, include_cancelled: bool = False) -> int:
        """See `Flow.retry`."""
        retry = partial(self._flow.retry, include_cancelled=include_cancelled)
        return await self._manager._call_async(retry)


def _new_dependencies(jobs: Iterable[Job], seen: set[str]) -> list[str]:
    """Returns the ids of the jobs' children and dependencies that are not in `seen` yet, and adds
    these ids to `seen`."""
    others = dict.fromkeys(other for job in jobs for other, _ in edges_of(job))
    new = [other for other in others if other not in seen]
    seen.update(new)
    return new


def turns_of(jobs: Iterable[Job]) -> dict[str, Turn]:
    """Returns the turns of those jobs that have a sequence, by id."""
    return {
        job._id: Turn(job._queue, extras.sequence, extras.turn)
        for job in jobs
        if (extras := job._extras) is not None and extras.sequence is not None
    }


def _awaited(job: Job) -> list[str]:
    """Returns the ids of the jobs that this job is still waiting for, or may wait for again."""
    statuses = (UNMET,) if job.state is JobState.COMPLETED else (UNMET, SKIPPED)
    return [other for other, status in edges_of(job) if status in statuses]


def _required(job: Job) -> set[str]:
    """Returns the ids of the jobs whose failure this job cannot ignore."""
    edges = codes_of(job).items()
    return {i for i, code in edges if policy_of(code) in (FAIL, WAIT) and code != REMOVED_CHILD}


def _needed(job: Job, steps: list[StepRow]) -> list[str]:
    """Returns the ids of the jobs that this job waits for, or will wait for after a retry.

    A child that was added with `steps.start` is left out if `steps` already has the child's
    outcome, and a retry will keep that outcome. Otherwise a failed job needs that child again.
    """
    state = step_state_of(job)
    kept = {(step.kind, step.name) for step in steps} - set(() if state is None else state.redo)
    needed = dict.fromkeys(_awaited(job))
    for step in steps:
        if step.kind == "start":
            child_id = (step.value or b"").decode()
            if ("result", step.name) in kept:
                needed.pop(child_id, None)
            elif job.state in UNSUCCESSFUL_STATES:
                needed[child_id] = None
    return list(needed)


def _refusal(job_id: str, why: str, obstacle: tuple[str, str] | None = None) -> JobStateError:
    message = f"nothing was retried, because job {job_id} of this flow {why}"
    error = JobStateError(message, job_id=job_id)
    error._obstacle = obstacle
    return error
