"""Every operation on jobs and queues, as an abstract method. This is their only documentation.

The memory and PostgreSQL engines each fill them in with one table, which mypy checks. The methods
of a shared file's engine, and the refusals of a read-only view, are derived from the declarations
here.

The client has checked the arguments, except for a new job's name, data and options. Durations and
timestamps are milliseconds. Results, and data that replaces a job's data, are encoded already. If
an operation takes both a job and a queue, a job of another queue is not found; `None` allows any
queue. All operations raise `ManagerClosedError` once the engine is closed.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import datetime
from enum import Enum, auto
from typing import Any, TypeVar

from bunqueue_py.core.engine.operation_values import (
    APPLIED,
    AckItems,
    DeadLetterStats,
    FailResult,
    FlowParent,
    Found,
    GroupView,
    LimitsView,
    MetricsSnapshot,
    Page,
    Place,
    Refusals,
)
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.figures import (
    HungRun,
    ManagerStats,
    MinuteCount,
    QueueOverview,
    TaskOverview,
    WorkerInfo,
)
from bunqueue_py.core.model.flow_node import FlowPlan
from bunqueue_py.core.model.job_logs import LogLine
from bunqueue_py.core.model.options import JobSpec
from bunqueue_py.core.model.queue_settings import DlqSettings, StallSettings
from bunqueue_py.core.model.request_types import (
    Bound,
    DurationMs,
    IntervalMs,
    Level,
    Name,
    Priority,
)
from bunqueue_py.core.model.schedule import ScheduledJob, ScheduleFlags, Scheduler
from bunqueue_py.core.model.search import ALL_JOBS, CauseCount, JobFilter
from bunqueue_py.core.model.selection import Load, Order, Scope, Window
from bunqueue_py.core.model.steps import StepKind, StepRow, StepStatus
from bunqueue_py.core.model.timing import Timing
from bunqueue_py.errors import StorageError
from bunqueue_py.types import AnyGroup, FailureReason, JobCounts, JobState, Outcome

F = TypeVar("F", bound=Callable[..., Any])


class Replay(Enum):
    """What happens to a call if the owner of a shared file exits before it replies.

    Each operation outside `Queries` is decorated with its policy. There is no default: an operation
    without a policy needs a method of its own in `SharedEngine`.
    """

    REPEATABLE = auto()
    """The call is sent to the next owner. It changes nothing, or does no harm if it runs twice."""
    RESENT = auto()
    """The call makes an idempotent change. The owner journals the change before it replies, and
    the call is resent until an owner has replied, even after its caller has timed out."""
    CONDITIONAL = auto()
    """Like `RESENT`, for a call that returns False or raises if its change has been made already.
    Such an answer from the next owner proves nothing, so the call raises `StorageError` instead."""
    SETS_VALUE = auto()
    """Like `CONDITIONAL`, for a call whose False means that the job has the given value. If the
    next owner answers False, the call has reached its goal, and returns True."""
    ONCE = auto()
    """The call raises `StorageError`. Its change is not idempotent, so it is never sent again."""

    def __call__(self, operation: F) -> F:
        """Declares that the operation has this policy."""
        REPLAY[operation.__name__] = self
        return operation


REPLAY: dict[str, Replay] = {}
"""The policy of each decorated operation, by name."""

RESULT_IF_ENDED: dict[str, object] = {}
"""For each operation that ends a run: what a resent call returns if the run has ended already."""

repeatable = Replay.REPEATABLE
resent = Replay.RESENT
once = Replay.ONCE
conditional = Replay.CONDITIONAL
sets_value = Replay.SETS_VALUE


def ends_run(*, if_ended: object) -> Callable[[F], F]:
    """Returns the decorator for an operation that ends a run. The operation gets the policy
    `RESENT`, and a resent call returns `if_ended` if the run has ended already. The operation's
    first two arguments must be the job's id and the run's token."""

    def declare(operation: F) -> F:
        RESULT_IF_ENDED[operation.__name__] = if_ended
        return resent(operation)

    return declare


class Queries(ABC):
    """The operations that every engine has, including the one that only reads a file. All of them
    are `Replay.REPEATABLE`."""

    # -- jobs ----------------------------------------------------------------------------------

    @abstractmethod
    def get_job(self, job_id: str, all_edges: bool = True, /) -> Job | None:
        """The job; `None` if there is none. Without `all_edges`, a job that waits may lack its
        edges if it has more than `MANY_EDGES`, so that each child can read it quickly."""

    @abstractmethod
    def get_many(self, job_ids: Sequence[str], with_data: bool = True, /) -> list[Job]:
        """Those of the jobs that exist, in the given order. Without `with_data`, they may lack
        their data."""

    @abstractmethod
    def ids_below(self, job_id: str, /) -> list[str]:
        """The ids of the job's children and dependencies, of theirs, and so on. The list may be
        incomplete, or name deleted jobs: it only saves the caller a request for each level."""

    @abstractmethod
    def completed_before_deletion(self, job_ids: Sequence[str], /) -> list[str]:
        """Those of the deleted jobs that had completed. An engine knows this at least while a job
        that has not completed depends on them."""

    @abstractmethod
    def get_by_custom_id(self, queue: str, custom_id: str, /) -> Job | None:
        """The queue's newest job with that custom id; `None` if there is none."""

    @abstractmethod
    def get_state(self, job_id: str, /) -> JobState:
        """The job's current state; `UNKNOWN` if there is no such job."""

    @abstractmethod
    def get_result(self, job_id: str, /) -> Any:
        """The decoded result of a completed job; `None` in any other state. Raises
        `ResultExpiredError` if the result was evicted."""

    @abstractmethod
    def why_waiting(self, job_id: str, /) -> str | None:
        """Why the job has not started; `None` if it has, or if nothing keeps it from starting.
        Raises `JobNotFoundError`."""

    @abstractmethod
    def head_before(self, job_id: str, /) -> Job | None:
        """The head of the job's sequence, which may lack its data; `None` unless the job exists
        and is behind that head."""

    @abstractmethod
    def dependents_above(self, job_id: str, /) -> dict[str, list[str]]:
        """Maps the job's id to the ids of its parent and dependents, each of those ids to its own
        parent and dependents, and so on. Leaves out completed dependents, and has no empty
        lists."""

    @abstractmethod
    def read_steps(self, job_id: str, /) -> list[StepRow]:
        """The job's steps, in the order in which they were first stored. Raises
        `JobNotFoundError`."""

    @abstractmethod
    def log_page(self, job_id: str, offset: int, limit: int, /) -> tuple[list[LogLine], int]:
        """A page of the job's log, and how many lines the job has ever written. Empty for an
        unknown job."""

    @abstractmethod
    def select(self, scope: Scope, wanted: JobFilter, window: Window, /) -> Page:
        """The jobs in the scope that match the filter, or the window's part of them. No job comes
        twice. Completed jobs that memory has left to a file are listed only by a view of it."""

    def iter_jobs(self, queue: str, states: Sequence[JobState], /) -> Iterator[Job]:
        """Every job of the queue in those states, read page by page; see `Order.ANY`."""
        window = Window(Order.ANY, Load.DATA)
        while True:
            page = self.select(Scope(queue, states), ALL_JOBS, window)
            yield from page.jobs
            if page.cursor is None:
                return
            window = window._replace(cursor=page.cursor)

    @abstractmethod
    def count(self, queue: str | None, states: Sequence[JobState], /) -> int:
        """The number of jobs in those states, in the queue or (`None`) in all queues. The ready
        jobs of a paused queue count as waiting or prioritized."""

    @abstractmethod
    def recent_flows(self, limit: int, look_at: int, /) -> Found:
        """The roots of flows among the `look_at` jobs that were added last, newest first."""

    # -- queues --------------------------------------------------------------------------------

    @abstractmethod
    def make_queue(self, queue: str, /) -> None:
        """Creates the queue if it is new. A read-only engine does nothing."""

    @abstractmethod
    def queue_names(self) -> list[str]:
        """The names of all queues, sorted."""

    @abstractmethod
    def counts(self, queue: str, /) -> JobCounts:
        """The number of the queue's jobs in each state."""

    @abstractmethod
    def total_counts(self) -> JobCounts:
        """The sum of the counts of all queues, which may be read one after the other."""

    @abstractmethod
    def counts_per_priority(self, queue: str, /) -> dict[int, int]:
        """The number of ready and delayed jobs for each priority."""

    @abstractmethod
    def is_paused(self, queue: str, /) -> bool:
        """Whether the queue is paused."""

    @abstractmethod
    def overview(self) -> list[QueueOverview]:
        """All queues, sorted by name. They may be read one after the other."""

    @abstractmethod
    def task_overview(self, queue: str | None, /) -> list[TaskOverview]:
        """The counts and run times for each job name of the queue, or of all queues sorted by name.
        Queues and states may be read one after the other."""

    @abstractmethod
    def minute_counts(self, queue: str, which: int, /) -> list[MinuteCount]:
        """How many of the queue's jobs completed (`which` is 0) or failed (1) in each minute,
        oldest first. Minutes without any are left out."""

    @abstractmethod
    def hour_counts(self, first: int, hours: int, /) -> list[list[int]]:
        """How many jobs of all queues completed (first list) and failed (second list) in each of
        `hours` hours. `first` counts hours since 1970."""

    # -- dead letters --------------------------------------------------------------------------

    @abstractmethod
    def dead_letter_stats(self, queue: str, /) -> DeadLetterStats:
        """Statistics of all dead letters of the queue."""

    @abstractmethod
    def dead_letter_causes(self, scope: Scope, wanted: JobFilter, /) -> list[CauseCount]:
        """The matching jobs in a scope of failed or cancelled jobs, grouped by queue, job name and
        cause."""

    # -- schedulers ----------------------------------------------------------------------------

    @abstractmethod
    def get_schedule(self, queue: str, schedule_id: str, /) -> Scheduler | None:
        """The scheduler; `None` if there is none. Raises `SerializationError` if its data cannot be
        decoded."""

    @abstractmethod
    def list_schedules(self, queue: str | None, with_data: bool, /) -> list[Scheduler]:
        """The schedulers of the queue (`None`: of all queues), sorted by queue and id. Skips and
        logs those whose data cannot be decoded."""

    @abstractmethod
    def preview_schedule(self, queue: str, schedule_id: str, n: int, /) -> list[datetime] | None:
        """The next `n` scheduled times, or fewer if there are no more; `None` if there is no such
        scheduler."""

    @abstractmethod
    def schedule_histories(
        self, keys: Sequence[tuple[str, str]], /
    ) -> list[list[ScheduledJob] | None]:
        """For each (queue, id), the scheduler's last jobs, newest first; `None` if there is no such
        scheduler."""


class Operations(Queries):
    """All operations of an engine that can change jobs."""

    # -- adding --------------------------------------------------------------------------------

    @abstractmethod
    def push(self, queue: str, data: Any, name: Name, options: dict[str, Any], /) -> Job:
        """Adds a job, or returns the job that has its custom id or deduplication key. May empty
        `options`. Raises `ValidationError`, `SerializationError` and `GroupFullError`."""

    @abstractmethod
    def push_batch(self, queue: str, specs: Iterable[JobSpec | tuple[str, Any]], /) -> list[Job]:
        """Adds the jobs and returns them in the given order. An invalid entry refuses the whole
        batch. If a job is refused because of what is in the queue, the jobs before it stay, and
        `BulkAddError` names them."""

    @abstractmethod
    def add_flows(
        self, plan: FlowPlan, /, *, chain: bool = False, parent: FlowParent | None = None
    ) -> list[Job]:
        """Adds all jobs of the plan or none, and returns them in its order. `chain`: each root
        waits for the one before. Raises `FlowError` and the errors of `push`.

        With `parent.step`, also saves that start step, like `save_step` and in the same commit.
        Raises `DuplicateJobError` if the step exists.
        """

    # -- running -------------------------------------------------------------------------------

    @abstractmethod
    def pull(
        self,
        queue: str,
        limit: int,
        timeout_ms: int | None,
        lease_ms: DurationMs | None,
        holder: str | None,
        group: Name | AnyGroup | None,
        /,
    ) -> list[Job]:
        """Starts up to `limit` jobs, each with a new token. Waits up to `timeout_ms` (`None`:
        without limit) for the first. Without `lease_ms`, the jobs are not locked."""

    @ends_run(if_ended=APPLIED)
    @abstractmethod
    def ack(self, job_id: str, token: str | None, result: bytes | None, /) -> Outcome:
        """Completes the job of a run. Raises `LockError` for a token that was never issued."""

    @abstractmethod
    def ack_batch(self, items: AckItems, /) -> tuple[list[Outcome], StorageError | None]:
        """`ack` for each (id, token, result), in order. A token that was never issued gives the
        outcome `not_issued`. Also returns the error if durable jobs could not be written yet."""

    @ends_run(if_ended=FailResult(APPLIED, will_retry=True))
    @abstractmethod
    def fail(
        self,
        job_id: str,
        token: str | None,
        text: str,
        stack: tuple[str, ...],
        error: BaseException | str,
        /,
        *,
        unrecoverable: bool,
        work_done: bool = False,
        cause: FailureReason = FailureReason.UNKNOWN,
        error_type: str | None = None,
        wait_ms: DurationMs | None = None,
    ) -> FailResult:
        """Ends a run that failed. Counts the attempt, then schedules a retry or fails the job.

        - `text`, `stack`, `error_type`: stored with the job.
        - `error`: passed to a custom back-off. A dead letter also keeps `steps_to_redo(error)`, the
          failed steps that its retry deletes.
        - `cause`: the failure's reason if the handler gave none.
        - `work_done`: the handler had finished, and only its result could not be used. Then even a
          run that was declared lost fails its job if the job is pending, so that the work is not
          done twice.
        - `wait_ms`: the back-off, if it is known already.

        Raises `StorageError` with `accepted` if a durable job has failed permanently and that could
        not be written yet."""

    @ends_run(if_ended=True)
    @abstractmethod
    def wait_for_children(self, job_id: str, token: str | None, /) -> bool:
        """Ends a run without using an attempt: the job waits for its children. It is ready at once
        if they have completed, and fails at once if a child that it needs has failed. Returns False
        if the run had ended. Raises `LockError` like `ack`."""

    @ends_run(if_ended=True)
    @abstractmethod
    def release(self, job_id: str, token: str | None, delay_ms: DurationMs, /) -> bool:
        """Requeues an active job without using an attempt: at its old position, or to run after
        `delay_ms`. Returns False if the run had ended. Raises `LockError` like `ack`."""

    @ends_run(if_ended=True)
    @abstractmethod
    def give_up(self, job_id: str, token: str | None, /) -> bool:
        """Like `release`, for a run whose handler a close has stopped waiting for. The run becomes
        an overrun; see `end_overruns`."""

    @ends_run(if_ended="kept")
    @abstractmethod
    def release_rate_limited(self, job_id: str, token: str | None, cool_down_ms: int, /) -> Place:
        """Like `release`, for a run that has ended with `RateLimited`. Counts such runs, and moves
        the job back as `core/engine/rate_limited.py` says."""

    @ends_run(if_ended=True)
    @abstractmethod
    def refuse_job(
        self, job_id: str, token: str | None, delay_ms: DurationMs, parks: bool, /
    ) -> bool:
        """Like `release`, for a worker that has no handler for the job. The run does not count as
        a start, not even for the rate limits of its queue and group. The job keeps the time of its
        first refusal until it uses an attempt. `parks`: the job is a row that waits for its map."""

    @abstractmethod
    def release_unstarted(self, items: Sequence[tuple[str, str | None]], /) -> None:
        """Requeues jobs of one queue, by id and token, that were claimed together and whose
        handlers have not started."""

    @once
    @abstractmethod
    def release_owner(self, holder: str, /) -> int:
        """Requeues all active jobs of that holder without using an attempt. Returns how many."""

    @repeatable
    @abstractmethod
    def renew(self, job_id: str, token: str | None, duration_ms: DurationMs | None, /) -> bool:
        """Renews the lease of a run. `duration_ms` replaces its duration, also for later renewals.
        For a run without a lease, this is a heartbeat. Returns False if the run has ended. Raises
        `LockError` like `ack`."""

    @repeatable
    @abstractmethod
    def renew_batch(self, items: Sequence[tuple[str, str | None]], /) -> list[bool]:
        """`renew` for each (id, token). A token that was never issued gives False. Any other error
        is raised only after all have been renewed, so that the other runs keep their leases."""

    @repeatable
    @abstractmethod
    def end_overruns(self, queue: str, tokens: list[str], /) -> None:
        """Reports that the handlers of these runs have returned. After a timeout, a cancellation or
        `give_up`, a worker's run is an overrun: it keeps its place in the concurrency limits until
        this call, or for one more lease. Meanwhile no job with its id, custom id or deduplication
        key starts. Other tokens are ignored.

        The overrun of a process that has died ends sooner. On PostgreSQL it ends with the run's
        lock, unless `renew_batch` gets its token."""

    @repeatable
    @abstractmethod
    def update_progress(
        self, job_id: str, token: str | None, percent: float, message: str | None, /
    ) -> bool:
        """Stores the progress of the current run. Emits at most ten events a second for each job,
        and returns whether this report lacks an event.
        Raises `JobNotFoundError`, and `LockError` for any token but the current one."""

    @repeatable
    @abstractmethod
    def add_log(self, job_id: str, token: str | None, text: str, level: Level, /) -> None:
        """Adds a line to the log of an active job. Raises the errors of `update_progress`."""

    @abstractmethod
    def announce_closing(self, job_id: str, token: str | None, /) -> None:
        """Signals the handler of this run that its worker is closing. The run keeps its lease."""

    # -- steps ---------------------------------------------------------------------------------
    # Each of these operations stores a step as a `StepRow`, and returns when the row is on disk.
    # When a run stores a row, the job gets a `StepState`, its failed attempts so far no longer
    # count against its limit, and its stalls are reset. A repeated call finds the row that the
    # first call has stored.

    @repeatable
    @abstractmethod
    def save_step(
        self,
        job_id: str,
        token: str | None,
        kind: StepKind,
        name: Name,
        status: StepStatus,
        value: bytes | None,
        /,
    ) -> StepRow | None:
        """Stores a step of the job, and returns `None`. If the step exists and its status is not
        `open`, or it is a sleep or signal that is not due yet, returns the existing row instead.

        Raises `LockError` for any token but the current one or if the job is gone,
        `ValidationError` for too many steps, and `SerializationError` if the steps are too large
        together."""

    @ends_run(if_ended=True)
    @abstractmethod
    def suspend(
        self, job_id: str, token: str | None, kind: StepKind, name: Name, delay_ms: DurationMs, /
    ) -> bool:
        """Ends a run without using an attempt, and delays the job until the named sleep or signal
        is due. If that step is no longer `open`, the job is ready at once. If the step does not
        exist, stores an open one that is due after `delay_ms`. Returns and raises like
        `release`."""

    @repeatable
    @abstractmethod
    def signal(self, job_id: str, queue: str | None, name: Name, value: bytes | None, /) -> bool:
        """Stores the signal as a step with the status `done`, unless the job has finished or the
        step exists and is not `open`. Makes the job ready if it awaits this signal. Returns whether
        the step is now done with this value.

        Raises `JobNotFoundError`, `ValidationError` for too many steps, and `SerializationError` if
        the steps are too large together."""

    # -- waiting -------------------------------------------------------------------------------

    @abstractmethod
    def wait_for_result(self, job_id: str, timeout_ms: int | None, /) -> Any:
        """Returns the decoded result once the job has completed. Raises `JobFailedError`,
        `JobNotFoundError`, `ResultExpiredError` and `WaitTimeoutError`."""

    @abstractmethod
    async def wait_for_result_async(self, job_id: str, timeout_ms: int | None, /) -> Any:
        """`wait_for_result` for a coroutine. Blocks no thread."""

    @abstractmethod
    def wait_until_empty(self, queue: str, timeout_ms: int | None, /) -> None:
        """Returns once all jobs of the queue have finished. Raises `WaitTimeoutError`."""

    @abstractmethod
    def has_due_scheduler(self, queue: str, age_ms: int, /) -> bool:
        """Whether a scheduler of the queue was due `age_ms` ago, and is about to add that job.
        One with `skip_if_no_worker` does not count, since its worker may start after the wait."""

    @repeatable
    @abstractmethod
    def flush(self, timeout_ms: int | None, /) -> None:
        """Returns once everything that was accepted so far is on disk."""

    # -- changing one job ----------------------------------------------------------------------

    @sets_value
    @abstractmethod
    def update_data(
        self, job_id: str, queue: str | None, token: str | None, data: bytes, /
    ) -> bool:
        """Replaces the job's data. Returns False if the data is the same. With a token, this works
        only for the current run. Without one, it works for a job that waits to run, has failed,
        or was pulled without a lease. Raises `LockError` if another run has the job,
        `JobStateError` once the job has completed, and `JobNotFoundError`."""

    @sets_value
    @abstractmethod
    def change_priority(
        self, job_id: str, queue: str | None, priority: Priority, lifo: bool | None, /
    ) -> bool:
        """Changes the priority of a job that is waiting to run, and `lifo` unless that is `None`.
        Returns False if nothing changes. Raises `JobNotFoundError`, and `JobStateError` for an
        active or finished job."""

    @conditional
    @abstractmethod
    def change_delay(self, job_id: str, queue: str | None, delay_ms: DurationMs, /) -> bool:
        """Schedules a ready or delayed job to run `delay_ms` from now, and moves the end of the
        sleep or signal that it awaits. Returns False if nothing changes. Raises `JobNotFoundError`,
        `JobStateError` in any other state, and `ValidationError` if the job would expire first."""

    # -- removing, retrying, cancelling and promoting ------------------------------------------
    # Each of the four operations changes those of the given jobs that are still in the scope, in
    # the given order. The caller keeps the list short, and names no job twice. A job that a worker
    # of the engine's own process has prefetched counts as waiting too. A job whose time of entry is
    # in the future has entered before the clock was set back, so `until_ms` does not exclude it.
    # `JobCalls` builds the public calls on these operations.

    @once
    @abstractmethod
    def remove_jobs(
        self, job_ids: Sequence[str], scope: Scope, /, *, quietly: bool = False
    ) -> Refusals:
        """Deletes the jobs. The scope has no active jobs. With `quietly`, no event is emitted, and
        the caller ends with `announce_removal`."""

    @once
    @abstractmethod
    def retry_jobs(
        self,
        job_ids: Sequence[str],
        scope: Scope,
        /,
        *,
        fresh: bool = False,
        announces_skips: bool = False,
        delays_ms: Sequence[DurationMs] = (),
    ) -> Refusals:
        """Runs finished jobs again, with all their attempts. Refuses a job if an
        unfinished job has its custom id or deduplication key, or if it needs a dependency that has
        failed or is gone.

        - `fresh`: the job loses all steps, as a completed job always does. Otherwise it loses the
          steps in `StepState.redo`.
        - `announces_skips`: a refusal emits `dlq_skipped`, as in a retry of many dead letters.
        - `delays_ms`: if given, each job that is retried gets the next of these delays.
        """

    @once
    @abstractmethod
    def cancel_jobs(self, job_ids: Sequence[str], scope: Scope, failure: Failure, /) -> Refusals:
        """Cancels unfinished jobs, and signals the handlers of the active ones."""

    @once
    @abstractmethod
    def promote_jobs(self, job_ids: Sequence[str], scope: Scope, /) -> Refusals:
        """Makes delayed jobs ready, behind the jobs that are ready already. Ends a sleep. Refuses a
        job that awaits a signal."""

    @once
    @abstractmethod
    def announce_removal(
        self, queue: str, event: str, count: int, were_unfinished: bool, /
    ) -> None:
        """Emits the event of a bulk removal, and then `empty` if it has emptied the queue."""

    @repeatable
    @abstractmethod
    def now_ms(self) -> int:
        """The time on the clock by which jobs enter their states."""

    @once
    @abstractmethod
    def obliterate(self, queue: str, /, *, force: bool) -> int:
        """Deletes all jobs of the queue, and returns how many. Raises `JobStateError` while jobs
        are active, unless `force` is set; their handlers then find the job gone."""

    # -- dependencies --------------------------------------------------------------------------

    @repeatable
    @abstractmethod
    def dependency_results(self, job_id: str, offset: int, limit: int | None, /) -> dict[str, Any]:
        """The results of the job's completed dependencies by id, in the order in which they were
        added: `limit` of them after the first `offset`. Raises `JobNotFoundError`, and
        `ResultExpiredError` if a result was evicted."""

    @repeatable
    @abstractmethod
    def names_of_deleted(self, job_ids: Sequence[str], /) -> dict[str, str]:
        """The names of those of the deleted jobs that had finished, by id. An engine knows them at
        least while a job that has not completed depends on them."""

    @repeatable
    @abstractmethod
    def failed_dependencies(self, job_id: str, /) -> dict[str, str]:
        """The errors of the dependencies that failed permanently and were not ignored, by id."""

    @repeatable
    @abstractmethod
    def ignored_failures(self, job_id: str, /) -> dict[str, str]:
        """The errors of the dependencies that failed permanently and were ignored, by id."""

    @repeatable
    @abstractmethod
    def unprocessed_children(self, job_id: str, /) -> list[str]:
        """The ids of the job's children that have not finished."""

    @conditional
    @abstractmethod
    def remove_dependency(self, job_id: str, other: str, /) -> bool:
        """Stops the job from waiting for the other job, which continues. Returns whether the job
        depended on it. Raises `JobNotFoundError`, and `JobStateError` for a completed job."""

    @once
    @abstractmethod
    def remove_unprocessed_children(self, job_id: str, /) -> list[str]:
        """Deletes the job's children that have not started, and their children if no other job
        waits for them. Returns the ids of the job's own children. The job becomes ready if it waits
        for nothing else. Raises the errors of `remove_dependency`."""

    # -- deduplication keys --------------------------------------------------------------------

    @repeatable
    @abstractmethod
    def key_owner(self, queue: str, key: str, /) -> str | None:
        """The id of the job that holds the deduplication key; `None` if the key is free."""

    @conditional
    @abstractmethod
    def release_key(self, queue: str, key: str, /) -> bool:
        """Frees the deduplication key. Returns whether a job held it."""

    # -- pauses, limits and groups -------------------------------------------------------------

    @resent
    @abstractmethod
    def set_paused(self, queue: str, paused: bool, /) -> None:
        """Pauses or resumes the queue."""

    @resent
    @abstractmethod
    def set_group_paused(self, queue: str, group: Name, paused: bool, /) -> None:
        """Pauses or resumes the group."""

    @resent
    @abstractmethod
    def set_concurrency(self, queue: str, group: Name | None, bound: Bound | None, /) -> None:
        """Limits the queue or group to `bound` jobs at once; `None` removes the limit."""

    @abstractmethod
    def set_worker_group_concurrency(
        self, queue: str, worker: object, bound: Bound | None, /
    ) -> None:
        """Sets the concurrency that a running worker wants for each group without a limit of its
        own. `None` when the worker stops."""

    @resent
    @abstractmethod
    def set_rate(
        self,
        queue: str,
        group: Name | None,
        max_starts: Bound,
        per_ms: IntervalMs,
        ttl_ms: DurationMs | None,
        /,
    ) -> None:
        """Limits the queue or group to `max_starts` in any window of `per_ms`. The limit lasts for
        `ttl_ms` (`None`: until it is cleared)."""

    @resent
    @abstractmethod
    def clear_rate(self, queue: str, group: Name | None, /) -> None:
        """Removes the rate limit of the queue or group."""

    @resent
    @abstractmethod
    def cool_down(self, queue: str, group: Name | None, duration_ms: DurationMs, /) -> None:
        """Lets no job of the queue or group start for that long. A cool-down that ends later stays,
        but 0 ends it."""

    @repeatable
    @abstractmethod
    def limits_of(self, queue: str, /) -> LimitsView:
        """The limits of the queue, and how much of them is in use."""

    @repeatable
    @abstractmethod
    def group_of(self, queue: str, group: Name, /) -> GroupView:
        """The group; an empty one if there is none of that name."""

    @repeatable
    @abstractmethod
    def group_names(self, queue: str, /) -> list[str]:
        """The names of the groups that have jobs or settings, sorted."""

    @resent
    @abstractmethod
    def take_failure_calls(self, queue: str, /) -> None:
        """Makes the queue get a job for each permanent failure in the queue that it is named after;
        see `model/failure_calls.py`. `obliterate` ends that, unless a worker serves the queue."""

    @repeatable
    @abstractmethod
    def pending_failure_calls(
        self, queue: str, names: Sequence[str], are_held: bool, limit: int, /
    ) -> list[str]:
        """The ids of up to `limit` calls of `on_failure` with these names, in a queue of tasks: the
        next ready ones, or with `are_held` those that wait for an overrun. Does not search the
        queue's backlog."""

    @resent
    @abstractmethod
    def configure_stalls(self, queue: str, settings: StallSettings, /) -> None:
        """Sets how the queue detects stalled runs. Also applies to the current runs."""

    @repeatable
    @abstractmethod
    def get_stall_settings(self, queue: str, /) -> StallSettings:
        """How the queue detects stalled runs."""

    # -- dead letters --------------------------------------------------------------------------

    @resent
    @abstractmethod
    def configure_dead_letters(self, queue: str, settings: DlqSettings, /) -> None:
        """Sets how the queue keeps its dead letters. Existing ones get new deadlines, and the
        oldest beyond the maximum are deleted."""

    @repeatable
    @abstractmethod
    def get_dlq_settings(self, queue: str, /) -> DlqSettings:
        """How the queue keeps its dead letters."""

    # -- schedulers ----------------------------------------------------------------------------

    @resent
    @abstractmethod
    def upsert_schedule(
        self,
        queue: str,
        schedule_id: Name,
        timing: Timing,
        limit: int | None,
        flags: ScheduleFlags,
        job: JobSpec,
        /,
    ) -> Scheduler:
        """Adds or changes the scheduler. With another definition the scheduler continues from
        its next run, and keeps its count. The same definition only ends a suspension. Raises
        `ValidationError` and `SerializationError` for a bad `job`."""

    @repeatable
    @abstractmethod
    def schedules_with_prefix(self, prefix: str, /) -> list[Scheduler]:
        """The schedulers of all queues whose ids begin with the prefix, which ends with a colon.
        They have no data and no order. The cost does not depend on the other schedulers."""

    @conditional
    @abstractmethod
    def remove_schedule(self, queue: str, schedule_id: Name, /) -> bool:
        """Deletes the scheduler, and its waiting jobs that make up for missed times. Returns
        whether there was one."""

    @resent
    @abstractmethod
    def set_schedule_paused(self, queue: str, schedule_id: Name, paused: bool, /) -> bool | None:
        """Pauses the scheduler, or resumes it. Returns whether that changed anything; `None` if
        there is no such scheduler."""

    @resent
    @abstractmethod
    def suspend_schedule(self, queue: str, schedule_id: Name, /) -> bool:
        """Stops the scheduler until its next `upsert_schedule`, and keeps its pause and its next
        time. Returns whether that changed anything."""

    @once
    @abstractmethod
    def run_schedule_now(self, queue: str, schedule_id: Name, /) -> Job | None:
        """Adds the scheduler's job at once, and waits until it is on disk. Returns `None` if there
        is no such scheduler."""

    # -- metrics -------------------------------------------------------------------------------

    @repeatable
    @abstractmethod
    def manager_stats(self) -> ManagerStats:
        """What `stats()` returns. The queues may be read one after the other."""

    @repeatable
    @abstractmethod
    def read_metrics(self) -> MetricsSnapshot:
        """Everything that the Prometheus metrics are made from."""

    @repeatable
    @abstractmethod
    def worker_infos(self) -> list[WorkerInfo]:
        """The workers of all processes that have started and not ended, in the order of their
        start."""

    @repeatable
    @abstractmethod
    def hung_runs(self) -> list[HungRun]:
        """The handlers of all processes that still run although their runs have ended."""


class OutboxOperations(ABC):
    """What an `OutboxTransaction` needs. PostgreSQL adds jobs in the application's transaction
    itself, so it has none of these."""

    @repeatable
    @abstractmethod
    def register_outbox(self, database: str, /) -> str:
        """Stores that the database has an outbox, so that the next start looks there. Returns the
        `target` of the rows that are meant for this engine."""

    @repeatable
    @abstractmethod
    def leave_deletion_to_adds(self, database: str, /) -> None:
        """Stores that the relay, which enqueues the outbox's rows, must not write to the database.
        From now on the application's own connections delete the relayed rows, when they add
        jobs."""

    @repeatable
    @abstractmethod
    def watch_outbox(self, database: str, row_id: str, has_sequence: bool, /) -> list[str]:
        """Tells the engine that an open transaction has written that outbox row. Returns the ids of
        rows that were enqueued already, which the transaction should delete. If it does not, a
        later transaction gets those ids. If one of the new jobs `has_sequence`, first enqueues the
        committed rows of other outboxes, which that job must not overtake."""

    @repeatable
    @abstractmethod
    def id_in_queue(self, job_id: str, /) -> str | None:
        """The id that a job from an outbox has in the queue; `None` if it has not arrived."""
