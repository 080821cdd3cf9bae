"""`Queue`: adds jobs to one queue, reads them, and controls the queue.

A method calls the manager if that has the same operation. Otherwise it checks its arguments and
calls the engine. The manager never calls a `Queue`.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any, Generic, Literal, Protocol, get_origin, overload

from typing_extensions import TypeVar, Unpack

from bunqueue_py._arguments import shown, timeout_to_ms
from bunqueue_py.core.add_ons import add_ons
from bunqueue_py.core.api import lazy_types
from bunqueue_py.core.api.arguments import States
from bunqueue_py.core.api.dead_letters import DeadLetterQueue
from bunqueue_py.core.api.deduplication import DeduplicationKeys
from bunqueue_py.core.api.deferred_adds import captured_specs, data_capture
from bunqueue_py.core.api.groups import QueueGroups
from bunqueue_py.core.api.limits import QueueLimits
from bunqueue_py.core.api.schedulers import QueueSchedulers
from bunqueue_py.core.api.search_result import SearchResult
from bunqueue_py.core.api.stalls import StallCheck
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import checked_queue_name, name_of_queue
from bunqueue_py.core.model.figures import MinuteCount, ending_index
from bunqueue_py.core.model.options import (
    JobOptions,
    JobSpec,
    OtherOptions,
    check_known,
    copied_options,
    merged_options,
)
from bunqueue_py.core.model.options_cache import check_defaults
from bunqueue_py.core.model.search import SearchTerms
from bunqueue_py.core.model.type_hints import DeclaredTypes
from bunqueue_py.core.util.patchable import kept_part
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import Deduplication, Duration, JobCounts, JobState, LogPage, StateName

if TYPE_CHECKING:
    from bunqueue_py.core.engine.interface import Engine


Data = TypeVar("Data", default=Any)
Result = TypeVar("Result", default=Any)


class _NotGiven:
    def __repr__(self) -> str:
        return "<queue default>"


NOT_GIVEN: Any = _NotGiven()
"""Marks an option that the caller has left out. `None` cannot mark that, since passing `None`
overrides the queue's default."""


class _TakesNone(Protocol):
    """A queue whose data may be `None`. Only such a queue lets an add leave out the data."""

    def add_bulk(self, jobs: list[tuple[str, None]], /) -> object: ...


class AsyncQueue(Generic[Data, Result]):
    """`queue.aio`: calls of a queue as coroutines that never block the event loop. If an add
    is cancelled, the jobs may still be added."""

    def __init__(self, queue: Queue[Data, Result]) -> None:
        self._queue = queue

    @overload
    async def add(
        self: _TakesNone, name: str, data: Data = ..., **options: Unpack[JobOptions]
    ) -> Job[Data, Result]: ...
    @overload
    async def add(
        self, name: str, data: Data, **options: Unpack[JobOptions]
    ) -> Job[Data, Result]: ...
    async def add(
        self, name: str, data: Any = None, **options: Unpack[JobOptions]
    ) -> Job[Data, Result]:
        """See `Queue.add`."""
        queue = self._queue
        if capture := data_capture(queue.manager, queue.add, queue.manager.push):
            data = capture(data)
        fixed = copied_options(options)
        return await queue.manager._add_async(lambda: queue.add(name, data, **fixed))

    async def add_bulk(
        self, jobs: Iterable[JobSpec[Data] | tuple[str, Data]]
    ) -> list[Job[Data, Result]]:
        """See `Queue.add_bulk`. Do not change the jobs' data until the call returns."""
        queue = self._queue
        # Consume `jobs` on the caller's thread. The add may run on another thread, and a generator
        # may use objects that work only on this one.
        specs = await captured_specs(queue.manager, jobs, queue.add_bulk, queue.manager.push_batch)
        return await queue.manager._add_async(lambda: queue.add_bulk(specs))

    async def wait_until_empty(self, timeout: Duration | None = None) -> None:
        """See `Queue.wait_until_empty`. The wait can be cancelled. It checks the queue at least
        twice a second, so it may miss a queue that is empty only briefly."""
        queue = self._queue
        if not await queue.manager._becomes_empty(queue.name, timeout_to_ms(timeout)):
            # The time is up. Call the synchronous method, so that it raises `WaitTimeoutError`. Use
            # another thread, or the error's message would blame the caller for blocking the loop.
            await queue._engine.off_loop(lambda: queue.wait_until_empty(0))


class Queue(Generic[Data, Result]):
    """A named queue of jobs. The queue is created in the manager (by default in
    `get_default_manager()`) if needed.

    Create the queue as `Queue[Order, Receipt]`, or from a subclass of that type, to declare the
    types of its jobs' data and results. Both default to `Any`. Type checkers then check adds and
    handlers, and the manager stores the dataclasses, enums and pydantic models in these types
    without registration.

    - `name`: 1 to 256 of the characters `A-Z a-z 0-9 _ . : -`; or another `Queue`, whose types then
      apply, and whose manager is the default.
    - `defaults`: options for all jobs that are added through this object, unless the call overrides
      them. They also apply where the object is given in place of a name: to `push`, a `FlowNode`,
      a scheduler or a task.

    `len(queue)` is the number of pending jobs; `bool(queue)` is always True.

    Put the types in the call: an annotation such as `orders: Queue[Order] = Queue("orders")`
    declares no class. For a class that the types do not name, even a subclass of a declared one,
    call `register` on a `JsonSerializer`, and pass that as `ManagerConfig(serializer=...)`.

    >>> from bunqueue_py import QueueManager
    >>> with QueueManager() as manager:
    ...     emails = Queue("emails", manager, defaults={"attempts": 5})
    ...     job = emails.add("welcome", {"to": "ada@example.com"})
    ...     len(emails), job.max_attempts
    (1, 5)
    """

    #: the types that the queue and its classes have declared
    _declared_types: tuple[DeclaredTypes, ...] = ()

    def __init_subclass__(cls, **options: Any) -> None:
        super().__init_subclass__(**options)
        inherited = [
            types for base in cls.__bases__ for types in getattr(base, "_declared_types", ())
        ]
        own = [
            DeclaredTypes(base, cls.__module__)
            for base in vars(cls).get("__orig_bases__", ())
            if Queue in getattr(get_origin(base), "__mro__", ())
        ]
        cls._declared_types = (*inherited, *own)

    def __init__(
        self,
        name: Queue[Data, Result] | str,
        manager: lazy_types.Manager | None = None,
        *,
        defaults: JobOptions | None = None,
    ) -> None:
        if isinstance(name, Queue):
            manager = name.manager if manager is None else manager
            self._declared_types += name._declared_types
            name = name.name
        checked_queue_name(name)
        if defaults is not None and not isinstance(defaults, dict):
            raise ValidationError(f"defaults must be a dict of job options, not {shown(defaults)}")
        self._defaults: dict[str, Any] = copied_options(defaults or {})
        check_known(self._defaults)
        if manager is None:
            manager = add_ons.default_manager()
        if not hasattr(manager, "push_batch"):
            raise ValidationError(f"manager must be a QueueManager, not {shown(manager)}")
        if self._defaults:
            check_defaults(self._defaults)
        self._manager = manager
        self._name = name
        for types in self._declared_types:
            manager._declare_types(types)
        self._engine.make_queue(name)

    @property
    def __orig_class__(self) -> object:
        """The alias that has created this queue, such as `Queue[Order, Receipt]`. `typing` sets
        this attribute after `__init__`, and tells an object its type arguments in no other way."""
        return self._alias

    @__orig_class__.setter
    def __orig_class__(self, alias: object) -> None:
        self._alias = alias
        types = DeclaredTypes(alias, None)
        self._declared_types += (types,)
        self._manager._declare_types(types)

    @property
    def _engine(self) -> Engine:
        return self._manager._engine

    @property
    def _storage_location(self) -> str | None:
        return getattr(self._manager, "_storage_location", None)  # A test's fake manager has none.

    def __repr__(self) -> str:
        return f"<Queue {self._name!r}>"

    def __bool__(self) -> bool:
        return True

    def __len__(self) -> int:
        """The number of pending jobs: waiting, prioritized, delayed and paused."""
        counts = self.counts()
        return counts.waiting + counts.prioritized + counts.delayed + counts.paused

    @property
    def name(self) -> str:
        """The queue's name."""
        return self._name

    @property
    def manager(self) -> lazy_types.QueueManager:
        """The queue's manager. For a queue of a read-only view, this is the view."""
        return self._manager  # type: ignore[return-value]

    @property
    def dlq(self) -> DeadLetterQueue[Data, Result]:
        """The queue's dead letters."""
        return kept_part(self, DeadLetterQueue(self._manager, self._name))

    @property
    def deduplication(self) -> DeduplicationKeys:
        """The queue's deduplication keys."""
        return kept_part(self, DeduplicationKeys(self._manager, self._name))

    @property
    def stalls(self) -> StallCheck:
        """The settings for stalled jobs."""
        return kept_part(self, StallCheck(self._manager, self._name))

    @property
    def groups(self) -> QueueGroups[Data, Result]:
        """The queue's groups: `queue.groups["acme"].pause()`."""
        return kept_part(self, QueueGroups(self._manager, self._name))

    @property
    def limits(self) -> QueueLimits:
        """The queue's concurrency and rate limits."""
        return kept_part(self, QueueLimits(self._manager, self._name))

    @property
    def schedulers(self) -> QueueSchedulers[Data]:
        """The queue's schedulers, which add jobs at scheduled times."""
        schedulers = QueueSchedulers(self._manager, self._name, self._defaults)
        return kept_part(self, schedulers)

    @property
    def aio(self) -> AsyncQueue[Data, Result]:
        """`add`, `add_bulk` and `wait_until_empty` as coroutines: `await queue.aio.add(...)`."""
        return kept_part(self, AsyncQueue(self))

    # -- adding --------------------------------------------------------------------------------

    @overload
    def add(
        self: _TakesNone, name: str, data: Data = ..., **options: Unpack[JobOptions]
    ) -> Job[Data, Result]: ...
    @overload
    def add(self, name: str, data: Data, **options: Unpack[JobOptions]) -> Job[Data, Result]: ...
    def add(
        self,
        name: str,
        data: Any = None,
        *,
        custom_id: str | None = NOT_GIVEN,
        deduplication: Deduplication | None = NOT_GIVEN,
        **options: Unpack[OtherOptions],
    ) -> Job[Data, Result]:
        """Adds a job and returns it. If an unfinished job of this queue has the same `custom_id`,
        or a job owns the `deduplication` key, returns that job instead, with `duplicate=True`.

        `name` is the kind of job, and `data` is what the handler gets as `job.data`. All options
        are keyword arguments, and override the queue's `defaults`. Durations are seconds or a
        `timedelta`.

        - `priority`: -1,000,000 to 1,000,000, by default 0. Jobs with a higher priority run first.
        - `delay`: how long to wait before the job may run.
        - `run_at`: the earliest time at which the job may run, with a time zone. Excludes `delay`.
        - `attempts`: the maximum number of attempts, including the first; 1 to 1000, by default 3.
        - `backoff`: the wait between attempts: a `Backoff`, or a duration that grows exponentially.
        - `timeout`: the maximum duration of one attempt.
        - `ttl`: the job fails with `ttl_expired` if its first run has not started within this time.
        - `custom_id`: your own id. No job is added while an unfinished job of the queue has this
          id.
        - `deduplication`: a `Deduplication` key that only one job of the queue can own at a time.
        - `group`: the name of the job's group. Groups are served round-robin.
        - `group_limit`: raise `GroupFullError` if this many jobs of the group are already waiting.
        - `sequence`: the queue's jobs with the same value run one at a time, in the order of their
          adds, also across retries.
        - `sequence_on_fail`: whether the job stops its sequence if it becomes a dead letter
          (`"hold"`, the default) or not (`"continue"`).
        - `lifo`: run before the first-in, first-out jobs of the same priority.
        - `remove_on_complete`: `True` removes the job when it completes; a `KeepJobs` keeps it for
          a limited time or count.
        - `remove_on_fail`: the same for a job that fails permanently.
        - `tags`: labels for your own use.
        - `stack_trace_limit`: how many traceback lines are kept; 0 to 1000, by default 10.
        - `stall_timeout`: how long a run without a lock may go without a heartbeat; by default the
          queue's stall interval.
        - `durable`: write the job to disk before the call returns, and its outcome before the call
          that finishes the job returns. Has no effect with memory storage.
        - `repeat`: a `Repeat` rule. Each time the job completes, its next run is scheduled.
        - `depends_on`: the jobs that must complete before this job runs, as `Job` objects or ids.
          In `add_bulk`, also a `JobSpec` of the same call.
        - `on_dependency_failure`: what happens if a dependency fails permanently. With `"fail"`
          (the default) this job fails too, with `"wait"` it waits until the dependency is retried
          and completes, and with `"ignore"` it runs without the dependency.

        Raises `ValidationError`, `SerializationError`, and `TypeError` for an unknown option. In
        these cases, nothing is changed.
        """
        if options or self._defaults:
            job_options: dict[str, Any] = {**options}
            if custom_id is not NOT_GIVEN:
                job_options["custom_id"] = custom_id
            if deduplication is not NOT_GIVEN:
                job_options["deduplication"] = deduplication
            if self._defaults:
                job_options = merged_options(self._defaults, job_options)
            return self._manager.push(self._name, data, name=name, **job_options)
        # This separate call is for speed: it avoids the dictionaries that `**job_options` needs.
        return self._manager.push(
            self._name,
            data,
            name=name,
            custom_id=None if custom_id is NOT_GIVEN else custom_id,
            deduplication=None if deduplication is NOT_GIVEN else deduplication,
        )

    def add_bulk(self, jobs: Iterable[JobSpec[Data] | tuple[str, Data]]) -> list[Job[Data, Result]]:
        """Adds up to 100,000 jobs at once, each a `JobSpec` or (name, data), and returns them in
        order. If one is invalid, none is added; the error names it as `jobs[i]`.

        A full group, an unknown dependency, or a custom id that another task holds instead stops
        the batch at that job. `BulkAddError` then lists the jobs that were added before it.
        """
        return self._manager.push_batch(self if self._defaults else self._name, jobs)

    # -- reading -------------------------------------------------------------------------------

    def get_job(
        self, job_id: str | None = None, *, custom_id: str | None = None
    ) -> Job[Data, Result] | None:
        """Returns the job of this queue with that id, or that custom id; `None` if there is
        none."""
        if job_id is not None and custom_id is not None:
            raise ValidationError("give job_id or custom_id, not both")
        if custom_id is not None:
            return self._manager.get_job(queue=self._name, custom_id=custom_id)
        job = self._manager.get_job(job_id)
        return job if job is not None and job.queue == self._name else None

    def get_jobs(
        self,
        states: States = None,
        *,
        offset: int = 0,
        limit: int = 100,
        newest_first: bool = False,
        with_data: bool = True,
    ) -> list[Job[Data, Result]]:
        """Returns a page of the jobs in those states (`None`: all), in the order in which they
        entered their state. With `with_data=False` their data is read on first access to
        `job.data`. Takes O(offset + limit) time."""
        return self._manager.get_jobs(
            self._name,
            states,
            offset=offset,
            limit=limit,
            newest_first=newest_first,
            with_data=with_data,
        )

    def find(
        self,
        states: States = None,
        *,
        offset: int = 0,
        limit: int = 100,
        look_at: int = 10_000,
        cursor: str | None = None,
        **terms: Unpack[SearchTerms],
    ) -> SearchResult[Data, Result]:
        """Returns a page of the jobs in those states (`None`: all) that match all terms, newest
        first.

        - `name`: the job's name.
        - `tag`: one of its tags.
        - `group`: its group.
        - `sequence`: its sequence.
        - `error`: a part of its last error.
        - `cause`: the cause of that error, as in `dlq.causes()`.
        - `text`: its id or at least the last eight characters of that, or a part of its custom id,
          name, last error, or of the first 64 KiB of its encoded data.

        Case does not matter for `error` and `text`.

        `name`, `tag`, `group` and `sequence` are looked for among all jobs. Of the jobs that have
        them, one call searches the newest `look_at` (1 to 1,000,000). To go on, pass the result's
        `cursor` until it is `None`. A job that changes its state meanwhile may be missed.

        >>> from bunqueue_py import QueueManager
        >>> with QueueManager() as manager:
        ...     emails = Queue("emails", manager)
        ...     jobs = emails.add_bulk([("welcome", "Ada"), ("welcome", "Bob")])
        ...     found = emails.find(text="bob")
        ...     found.jobs[0].data, found.matches, found.looked_at
        ('Bob', 1, 2)
        """
        return self._manager.find_jobs(
            self._name, states, offset=offset, limit=limit, look_at=look_at, cursor=cursor, **terms
        )

    def iter_jobs(
        self,
        states: States = None,
        *,
        name: str | None = None,
        tag: str | None = None,
        group: str | None = None,
        sequence: str | None = None,
    ) -> Iterator[Job[Data, Result]]:
        """Iterates over all jobs in those states (`None`: all), in no particular order. Reads one
        page at a time, so memory does not grow with the queue.

        `name`, `tag`, `group` and `sequence` select jobs as in `find`. The call then collects the
        ids of the matching jobs, and reads only those jobs.

        Jobs may change during the iteration. Each job is returned at most once. Jobs that are
        added, or that change their state or position, during the iteration may be missing.
        """
        return self._manager.iter_jobs(
            self._name, states, name=name, tag=tag, group=group, sequence=sequence
        )

    def counts_per_priority(self) -> dict[int, int]:
        """Returns the number of pending jobs, ready or delayed, by priority, highest first."""
        return self._manager.counts_per_priority(self._name)

    def counts(self) -> JobCounts:
        """Returns how many jobs are in each state. Takes O(log n) time, or O(n) on PostgreSQL."""
        return self._engine.counts(self._name)

    def logs(self, job_id: Job | str, offset: int = 0, limit: int = 100) -> LogPage:
        """Returns a page of the job's log: `entries`, oldest first, and `total`, the number of
        lines ever written, including those that were deleted. `offset` counts only the lines that
        are kept. Empty for an unknown job."""
        return self._manager.job_logs(job_id, offset, limit)

    def metrics(self, kind: Literal["completed", "failed"]) -> list[MinuteCount]:
        """Returns how many jobs completed, or failed permanently, in each minute of the last 14
        days (`completed_metrics_days`), oldest first, omitting minutes without any. The counts are
        kept in the file, if there is one; a crash may lose the counts of the last seconds."""
        return self._engine.minute_counts(self._name, ending_index(kind))

    # -- control -------------------------------------------------------------------------------

    def pause(self) -> None:
        """Pauses the queue: no more jobs start. Active jobs continue, and so do the queue's
        schedulers. With a file or PostgreSQL, the pause survives restarts."""
        self._manager.pause(self._name)

    def resume(self) -> None:
        """Resumes the queue."""
        self._manager.resume(self._name)

    @property
    def is_paused(self) -> bool:
        """Whether the queue is paused."""
        return self._manager.is_paused(self._name)

    def drain(self, delayed: bool = True) -> int:
        """Removes the waiting jobs, and returns their number. With `delayed=False`, delayed jobs
        are kept. Jobs that wait for other jobs, jobs that have stored a step, and pending calls of
        a task's `on_failure` function are kept too. A job that waits for a removed job may fail.
        Jobs that are added during the call stay."""
        return self._manager.drain(self._name, delayed)

    def obliterate(self, force: bool = False) -> int:
        """Removes all jobs, including finished jobs and dead letters. Returns the number of removed
        jobs. Raises `JobStateError` while jobs are active, unless `force` is set: their handlers
        then keep running, but their results are ignored."""
        return self._manager.obliterate(self._name, force)

    def remove(self, job: Job | str) -> bool:
        """Removes a job. Raises `JobNotFoundError`, and `JobStateError` if it is active.

        Removing the job that `add` has returned for a `repeat` also ends the series: its next run
        is removed, and a later run that is active is cancelled.
        """
        return self._manager.remove(job, self._name)

    def retry(self, job: Job | str, *, fresh: bool = False) -> bool:
        """Runs a finished job again with a fresh set of attempts. A failed or cancelled job resumes
        after its stored steps, unless `fresh` is set; a completed job starts over.

        Raises `JobNotFoundError`, `JobStateError` for a job that is pending or active, and
        `DuplicateJobError` if another unfinished job owns its deduplication key.

        The job keeps its options. If it has never started, it also keeps its due time.
        """
        return self._manager.retry(job, self._name, fresh=fresh)

    def signal(self, job: Job | str, name: str, value: Any = None) -> bool:
        """Sends a job of this queue a signal; see `Job.signal`."""
        return self._manager.signal(job, name, value, self._name)

    def retry_all(
        self,
        state: JobState | StateName = JobState.FAILED,
        limit: int | None = None,
        *,
        skip_cancelled: bool = True,
    ) -> int:
        """Runs all failed (or cancelled, or completed) jobs again, or the oldest `limit` of them,
        except those that `retry()` would refuse. Returns the number of retried jobs. Works in small
        steps, so an interrupted call may have retried some of them.

        See `DeadLetterQueue.retry_all` for `skip_cancelled`, `at_most_once` and expired jobs."""
        return self._manager.retry_all(self._name, state, limit, skip_cancelled=skip_cancelled)

    def clean(
        self, older_than: Duration, *, state: JobState | StateName, limit: int | None = None
    ) -> list[str]:
        """Removes all jobs that entered `state` at least `older_than` ago, or the oldest `limit` of
        them. Returns their ids. `state`: waiting, prioritized, delayed, completed, failed or
        cancelled."""
        return self._manager.clean(self._name, older_than, state=state, limit=limit)

    def promote(self, job: Job | str) -> bool:
        """Makes a delayed job ready now, behind the jobs that are already ready. Returns False if
        the job was already ready. Raises `JobNotFoundError`, and `JobStateError` for a job that is
        not waiting."""
        return self._manager.promote(job, self._name)

    def promote_all(self, limit: int | None = None) -> int:
        """Makes the delayed jobs ready now, except those that have stored a step. With `limit`,
        promotes at most that many, soonest first. Returns the number of promoted jobs. A job that
        is delayed during the call, such as a promoted job that fails, keeps its delay."""
        return self._manager.promote_all(self._name, limit)

    def discard(self, job: Job | str) -> bool:
        """Cancels a waiting job, with the reason `discarded`.
        Raises `JobNotFoundError`, and `JobStateError` for a job that is not waiting."""
        return self._manager.discard(job, self._name)

    def update_data(self, job: Job | str, data: Data) -> bool:
        """Replaces the data of a waiting or failed job. For an active job, `job` must be the `Job`
        that was pulled. Returns False if the data is the same as before.

        Raises `SerializationError`, `JobNotFoundError`, `LockError` for an active job without its
        lock, and `JobStateError` for a completed job.
        """
        return self._manager.update_data(job, data, self._name)

    def change_priority(self, job: Job | str, priority: int, lifo: bool | None = None) -> bool:
        """Changes the priority of a waiting job, and its `lifo` option if given. The job moves to
        the position that it would have if it had been added with these values. Returns False if
        nothing changes. Raises `JobNotFoundError`, and `JobStateError` for a job that is not
        waiting."""
        return self._manager.change_priority(job, priority, lifo, self._name)

    def change_delay(self, job: Job | str, delay: Duration) -> bool:
        """Delays a waiting job until `delay` from now; 0 makes it ready. Returns False if nothing
        changes. Raises `JobNotFoundError`, `JobStateError` for a job that is not waiting, and
        `ValidationError` if the job would reach its `ttl` first."""
        return self._manager.change_delay(job, delay, self._name)

    def wait_until_empty(self, timeout: Duration | None = None) -> None:
        """Waits until no job of the queue is pending or active. Raises `WaitTimeoutError`, and
        `SequenceHeldError` if dead letters hold all the jobs that are left.
        First waits up to 5 s until the queue's schedulers that are due have added their jobs."""
        self._manager.wait_until_empty(self._name, timeout)


def queue_without_creating(name: Queue | str, manager: lazy_types.Manager) -> Queue:
    """Returns a `Queue` object without creating the queue in the engine. A call that only reads, or
    that has a mistyped name, must not leave a new queue behind."""
    queue = Queue.__new__(Queue)
    queue._manager = manager
    queue._name = name_of_queue(name)
    queue._defaults = {}
    return queue
