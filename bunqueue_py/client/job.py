"""`Job`: a snapshot of a job, with methods that act on the job itself."""

from __future__ import annotations

import logging
from collections.abc import Generator, Sequence
from dataclasses import dataclass
from datetime import datetime
from typing import TYPE_CHECKING, Any, Generic, NamedTuple

from typing_extensions import Self, TypeVar

from ..durations import ms_to_moment, optional_moment
from ..errors import JobNotFoundError, JobStateError, SerializationError
from ..model.cancel import Cancellation
from ..model.failure import undecodable_of
from ..model.flow_node import FlowNode
from ..model.job import AttemptRow, plain_timeline
from ..model.rows import DATA, UNREAD, JobRow, JobSnapshot, current_snapshot
from ..ops.outbox import id_in_queue
from ..types import Attempt, Duration, JobState, LogPage, TimelineEntry

if TYPE_CHECKING:
    from .calls import ManagerCalls


R = TypeVar("R", default=Any, covariant=True)


class Job(JobSnapshot, Generic[R]):
    """A job, with the values that it had when it was read; `refresh()` reads them again. `token` is
    set if the job was pulled, or handed to a handler, and `None` if it was only looked up. For
    type checkers, `Job[str]` is a job whose result is a `str`.

    >>> from bunqueue_py import QueueManager
    >>> with QueueManager() as manager:
    ...     job = manager.push("emails", {"to": "ada@example.com"}, name="welcome")
    ...     job.name, job.data["to"], str(job.state)
    ('welcome', 'ada@example.com', 'waiting')
    """

    __slots__ = ()
    _manager: ManagerCalls

    def __repr__(self) -> str:
        return f"<Job {self._id} {self._name!r} of {self._queue!r}: {self._state}>"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Job) and other._id == self._id

    def __hash__(self) -> int:
        return hash(self._id)

    # -- values ------------------------------------------------------------------------------

    @property
    def id(self) -> str:
        """Its id, a UUIDv7 as text."""
        return self._id

    @property
    def queue(self) -> str:
        """The name of its queue."""
        return self._queue

    @property
    def name(self) -> str:
        """The kind of job. Workers with several handlers choose one by this name."""
        return self._name

    @property
    def data(self) -> Any:
        """Its data, decoded at the first access. This is a copy of the object that was added.

        Raises `SerializationError` if it cannot be decoded. If a handler ends with that error, the
        job fails for good, with the reason `undecodable`.
        """
        data = self._value
        if data is UNREAD:
            encoded = self._row[DATA]
            if encoded is None:
                found = self._manager.get_job(self._id)
                if found is None:
                    raise self._gone()
                data = found.data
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
            self._value = data
        return data

    @property
    def state(self) -> JobState:
        """Its state."""
        return self._state

    @property
    def priority(self) -> int:
        """Its priority. Jobs with a higher one run first."""
        return self._priority

    @property
    def created_at(self) -> datetime:
        """When it was added."""
        return ms_to_moment(self._created_ms)

    @property
    def run_at(self) -> datetime:
        """The earliest time of its next run."""
        return ms_to_moment(self._run_at_ms)

    @property
    def entered_at(self) -> datetime:
        """When it entered its state."""
        # nothing is noted at the moment when a delayed job becomes due
        ready = self._state in (JobState.WAITING, JobState.PRIORITIZED)
        return ms_to_moment(max(self._entered_ms, self._run_at_ms if ready else 0))

    @property
    def started_at(self) -> datetime | None:
        """When its latest run started."""
        return optional_moment(self._started_ms)

    @property
    def finished_at(self) -> datetime | None:
        """When it completed or failed for good."""
        finished = self._state in (JobState.COMPLETED, JobState.FAILED)
        return ms_to_moment(self._entered_ms) if finished else None

    @property
    def attempt(self) -> int:
        """The number of the current or next run, from 1. For a finished job: of its last run."""
        if self._state is JobState.FAILED:
            return max(1, self._attempts_made)
        return self._attempts_made + 1

    @property
    def attempts_made(self) -> int:
        """How many runs have failed so far."""
        return self._attempts_made

    @property
    def max_attempts(self) -> int:
        """How many runs it may have."""
        return self._options.attempts

    @property
    def progress(self) -> float:
        """Its progress, 0 to 100, as last reported by its handler."""
        extras = self._extras
        return 0 if extras is None else extras.progress

    @property
    def progress_message(self) -> str | None:
        """The message that its handler has reported with the progress."""
        extras = self._extras
        return None if extras is None else extras.progress_message

    @property
    def return_value(self) -> Any:
        """The result of a completed job; `None` in every other state. Raises `ResultExpiredError`
        if it was deleted to make room for newer ones."""
        if self._state is not JobState.COMPLETED:
            return None
        return self._manager.get_result(self._id)

    @property
    def failed_reason(self) -> str | None:
        """The `FailureReason` of a job that failed for good."""
        extras = self._extras
        if extras is None or extras.failure is None or self._state is not JobState.FAILED:
            return None
        return str(extras.failure.reason)

    @property
    def error(self) -> str | None:
        """The error of its last failed run, as text."""
        extras = self._extras
        return None if extras is None or extras.failure is None else extras.failure.error

    @property
    def stacktrace(self) -> list[str]:
        """The lines of that error's traceback, shortened to `stack_trace_limit`."""
        extras = self._extras
        return [] if extras is None or extras.failure is None else list(extras.failure.stack)

    @property
    def failed_attempts(self) -> list[Attempt]:
        """Its last 50 failed runs, oldest first. A retry by hand keeps them."""
        extras = self._extras
        return [] if extras is None else [_attempt_from(row) for row in extras.attempts]

    @property
    def custom_id(self) -> str | None:
        """The `custom_id` that it was added with."""
        return self._custom_id

    @property
    def deduplication_key(self) -> str | None:
        """The deduplication key that it was added with. Another job may own the key now; see
        `queue.deduplication.owner(key)`."""
        return None if self._terms is None else self._terms[0]

    @property
    def group(self) -> str | None:
        """The name of its group."""
        extras = self._extras
        return None if extras is None else extras.group

    @property
    def tags(self) -> tuple[str, ...]:
        """The tags that it was added with."""
        extras = self._extras
        return () if extras is None else extras.tags

    @property
    def parent_id(self) -> str | None:
        """The id of its parent job."""
        extras = self._extras
        return None if extras is None or extras.links is None else extras.links.parent_id

    @property
    def children_ids(self) -> tuple[str, ...]:
        """The ids of its children, in the order of adding."""
        extras = self._extras
        return () if extras is None or extras.links is None else extras.links.others(children=True)

    @property
    def depends_on(self) -> tuple[str, ...]:
        """The ids of the jobs that must complete before it runs, without its children."""
        extras = self._extras
        return () if extras is None or extras.links is None else extras.links.others(children=False)

    @property
    def stall_count(self) -> int:
        """How many of its runs have stalled: their lock expired, or without a lock their heartbeats
        ended."""
        extras = self._extras
        return 0 if extras is None else extras.stall_count

    @property
    def timeline(self) -> list[TimelineEntry]:
        """Its states so far and when it entered them, up to `max_timeline` steps."""
        extras = self._extras
        steps = None if extras is None else extras.timeline
        if not isinstance(steps, tuple):
            steps = plain_timeline(self._created_ms, self._run_at_ms, self._started_ms, steps)
            if self._state in (JobState.COMPLETED, JobState.FAILED):
                steps = (*steps, (str(self._state), self._entered_ms))
            steps = steps[-self._options.max_timeline :]
        return [TimelineEntry(step, ms_to_moment(at_ms)) for step, at_ms in steps]

    @property
    def cancelled(self) -> Cancellation:
        """In a handler: tells when the run should end, like a `threading.Event` with a `reason`;
        see `Cancellation`. Raises `LockError` if the job was only looked up."""
        try:
            return self._cancelled
        except AttributeError:
            pass
        self._cancelled: Cancellation = self._manager.backend.cancellation(self._id, self.token)
        return self._cancelled

    @property
    def now(self) -> datetime:
        """The current time of the manager's clock, which a test can set."""
        return self._manager.now

    # -- calls -------------------------------------------------------------------------------

    def result(self, timeout: Duration | None = None) -> R:
        """Waits until the job has completed, and returns its result.

        Raises `JobFailedError`, `JobNotFoundError` if it was removed, `ResultExpiredError`,
        `WaitTimeoutError`, `ManagerClosedError`.
        """
        return self._manager.wait_for(self._id, timeout)  # type: ignore[no-any-return]

    def __await__(self) -> Generator[Any, None, R]:
        """`await job` is like `job.result()`, but does not block the event loop."""
        return self._manager.wait_for_async(self._id).__await__()

    def refresh(self) -> Self:
        """Reads the job again, and updates this object. Raises `JobNotFoundError`."""
        found = self._manager.get_job(self._id)
        if found is None:
            raise self._gone()
        self._row, self._state = found._row, found._state
        self._value = UNREAD
        return self

    def remove(self) -> bool:
        """Removes the job; see `Queue.remove`."""
        return self._manager.remove(self._id)

    def retry(self) -> bool:
        """Has a finished job run again; see `Queue.retry`."""
        return self._manager.retry(self._id)

    def promote(self) -> bool:
        """Makes a delayed job ready at once; see `Queue.promote`."""
        return self._manager.promote(self._id)

    def discard(self) -> bool:
        """Fails a waiting job for good; see `Queue.discard`."""
        return self._manager.discard(self._id)

    def update_data(self, data: Any) -> bool:
        """Replaces its data; see `Queue.update_data`. This object keeps the old data until
        `refresh()`. In a handler, raises `LockError` if this run has lost its lock.
        """
        return self._manager.update_data(self, data)

    def change_priority(self, priority: int, lifo: bool | None = None) -> bool:
        """Changes its priority while it waits; see `Queue.change_priority`."""
        return self._manager.change_priority(self._id, priority, lifo)

    def change_delay(self, delay: Duration) -> bool:
        """Changes its delay while it waits; see `Queue.change_delay`."""
        return self._manager.change_delay(self._id, delay)

    def update_progress(self, percent: float, message: str | None = None) -> None:
        """In a handler: reports the progress, 0 to 100. Raises `LockError` if this run has lost its
        lock, `JobNotFoundError` if the job was removed."""
        self._manager.update_progress(self, percent, message)

    def log(self, text: str, level: str = "info") -> None:
        """In a handler: adds a line to the job's log.

        `text` is cut at 10,000 characters. `level`: debug, info, warning, error or critical. A job
        keeps its last 100 lines. Logs are kept for the 10,000 jobs that were last written to
        (`keep_logs_jobs`), as long as the job is in memory. Raises `LockError` if this run has lost
        its lock, `JobNotFoundError` if the job was removed.
        """
        self._manager.add_log(self, text, level)

    def logs(self, offset: int = 0, limit: int = 100) -> LogPage:
        """Returns a page of its log, oldest line first; see `Queue.logs`."""
        return self._manager.job_logs(self._id, offset, limit)

    def extend_lock(self, duration: Duration) -> bool:
        """In a handler: locks the job for `duration` from now, and again for that long at each
        heartbeat. Returns False if the lock was lost."""
        return self._manager.extend_lock(self, duration)

    def add_child(self, node: FlowNode) -> Job:
        """Adds a child to this job, and returns it. The node may have children of its own.

        If this job has not started, it waits for the child. If it runs, it goes on, and its handler
        may raise `WaitForChildren`. Raises `JobStateError` if this job is finished or this run has
        lost its lock, `JobNotFoundError`, and the errors of `FlowProducer.add`.
        """
        return self._manager.add_child(self, node)

    def children_values(self, offset: int = 0, limit: int | None = None) -> dict[str, Any]:
        """Returns the results of its children and of the jobs it depends on, by id, in the order of
        adding. Jobs that have not completed are left out. `offset` and `limit` choose a page of
        these jobs. Raises `ResultExpiredError` if a result was deleted."""
        return self._manager.children_values(self._id, offset, limit)

    def failed_children(self) -> dict[str, str]:
        """Returns the errors of the children and dependencies that have failed for good, by id,
        without those in `ignored_failures()`."""
        return self._manager.failed_children(self._id)

    def ignored_failures(self) -> dict[str, str]:
        """Returns the errors of the children and dependencies that have failed for good and have
        `on_failure="ignore_dependency"`, by id."""
        return self._manager.ignored_failures(self._id)

    def unprocessed_children(self) -> list[str]:
        """Returns the ids of the children that have neither completed nor failed for good."""
        return self._manager.unprocessed_children(self._id)

    def remove_dependency(self, job: Job | str) -> bool:
        """Has this job no longer wait for that one, which itself does not change. Returns False if
        it did not wait for it. Raises `JobStateError` if this job has completed."""
        return self._manager.remove_dependency(self._id, job)

    def remove_unprocessed_children(self) -> list[str]:
        """Removes the children that have not started, with all jobs that only they wait for.
        Returns their ids. Raises `JobStateError` if this job has completed."""
        return self._manager.remove_unprocessed_children(self._id)

    def to_dict(self) -> dict[str, Any]:
        """Returns its values as a dictionary, with times as ISO 8601 text."""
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
            "failed_reason": self.failed_reason,
            "error": self.error,
            "stacktrace": self.stacktrace,
            "custom_id": self.custom_id,
            "deduplication_key": self.deduplication_key,
            "group": self.group,
            "tags": list(self.tags),
            "parent_id": self.parent_id,
            "children_ids": list(self.children_ids),
            "depends_on": list(self.depends_on),
            "stall_count": self.stall_count,
        }

    def _gone(self) -> JobNotFoundError:
        return JobNotFoundError(f"job {self._id} is gone", job_id=self._id)


class Ack(NamedTuple):
    """One item of `ack_batch`: a pulled job, or its id and token, and its result.

    >>> Ack("0190-...", result=42, token="...").result
    42
    """

    job: Job | str
    result: Any = None
    token: str | None = None


@dataclass(frozen=True)
class SearchResult:
    """What a search has found. `jobs` is a page of its `matches`; long data is read at the first
    access. Of the `total` jobs that it could have searched, it has `looked_at` the newest."""

    jobs: Sequence[Job]
    matches: int
    looked_at: int
    total: int


@dataclass(frozen=True)
class DlqEntry:
    """A dead letter: a job that has failed for good.

    `entered_at`: when it first failed for good. A failed automatic retry does not change this, nor
    `expires_at`. `retry_count`: how often it was retried from the dead letters. `next_retry_at`:
    the next automatic retry; `None` if there is none. `expires_at`: when it will be removed;
    `None`: never.
    """

    job: Job
    entered_at: datetime
    reason: str
    error: str
    attempts: Sequence[Attempt]
    retry_count: int
    last_retry_at: datetime | None
    next_retry_at: datetime | None = None
    expires_at: datetime | None = None


def dlq_entry(job: Job) -> DlqEntry:
    """Converts the snapshot of a failed job."""
    extras = job._extras
    assert extras is not None and extras.failure is not None and extras.dead_letter is not None
    return DlqEntry(
        job=job,
        entered_at=ms_to_moment(extras.dead_letter.since_ms),
        reason=str(extras.failure.reason),
        error=extras.failure.error,
        attempts=job.failed_attempts,
        retry_count=extras.dlq_retries,
        last_retry_at=optional_moment(extras.last_retry_ms),
        next_retry_at=optional_moment(extras.dead_letter.next_retry_ms),
        expires_at=optional_moment(extras.dead_letter.expires_ms),
    )


def _attempt_from(row: AttemptRow) -> Attempt:
    started = row.started_ms
    return Attempt(
        attempt=row.attempt,
        started_at=optional_moment(started),
        failed_at=ms_to_moment(row.failed_ms),
        reason=str(row.failure.reason),
        error=row.failure.error,
        duration=None if started is None else (row.failed_ms - started) / 1000,
        error_type=row.error_type,
        worker=row.worker,
    )


def current_job() -> Job | None:
    """Returns the job of the handler or task that calls this; `None` outside of one. In a batch it
    is the first job.

    >>> current_job() is None
    True
    """
    return current_snapshot()  # type: ignore[return-value]


class JobLogFilter(logging.Filter):
    """Gives every log record made in a handler a `job_id` and a `queue`; other records get `"-"`.
    Records of the library itself about a job have them already.

    Add it to a handler of `logging`, and name the two attributes in its format. In a batch they
    are those of the first job. The filter never drops a record.

    >>> import logging
    >>> handler = logging.StreamHandler()
    >>> handler.addFilter(JobLogFilter())
    >>> handler.setFormatter(logging.Formatter("%(queue)s %(job_id)s %(message)s"))
    """

    def filter(self, record: logging.LogRecord) -> bool:
        """Adds the two attributes."""
        job = current_snapshot()
        if not hasattr(record, "job_id"):
            record.job_id = "-" if job is None else job._id
            record.queue = "-" if job is None else job._queue
        return True


class UncommittedJob(Job[R]):
    """A job that was added inside `manager.joining()`. It knows what it was added with. For
    everything else it first looks whether it has come into the queue."""

    __slots__ = ("_duplicate",)
    #: `None` while only the queue can tell
    _duplicate: bool | None

    @classmethod
    def written(cls, manager: ManagerCalls, row: JobRow, *, in_flow: bool) -> Self:
        """The job of a row that was written just now."""
        job = cls.of(manager, row, JobState.WAITING)
        job._manager = _AfterCommit(job, manager)  # type: ignore[assignment]
        if not in_flow and (job._custom_id is not None or job._terms is not None):
            job._duplicate = None
        return job

    @property
    def id(self) -> str:
        """Its id, or that of the job whose duplicate it is."""
        if self._duplicate is None:
            self._find_in_queue()
        return self._id

    @property
    def duplicate(self) -> bool:
        """Whether the queue had a job with its custom id or key."""
        if self._duplicate is None:
            self._find_in_queue()
        return bool(self._duplicate)

    @duplicate.setter
    def duplicate(self, value: bool) -> None:
        self._duplicate = value

    def _find_in_queue(self) -> None:
        waiting: object = self._manager
        if not isinstance(waiting, _AfterCommit):
            return
        found = waiting.manager._do(id_in_queue, self._row[0])
        if found is None:
            raise JobStateError(
                f"job {self._id} was added in a transaction and is not in the queue: this has to "
                "wait for the commit. If the transaction has ended, it was rolled back, or "
                "health() tells why the job cannot be taken over",
                job_id=self._id,
            )
        self._id, self._duplicate, self._manager = found, found != self._row[0], waiting.manager


class _AfterCommit:
    """Stands for the manager of an `UncommittedJob` until that is in the queue.

    In `self._manager.remove(self._id)`, Python looks the method up before it reads the argument. So
    the call gets the id that the job has in the queue.
    """

    def __init__(self, job: UncommittedJob[Any], manager: ManagerCalls) -> None:
        self._job, self.manager, self.decode = job, manager, manager.decode

    def __getattr__(self, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        self._job._find_in_queue()
        return getattr(self.manager, name)
