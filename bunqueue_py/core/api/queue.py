"""`Queue`, its parts such as `queue.dlq`, and the manager's methods that repeat a queue's."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import datetime
from functools import partial
from types import EllipsisType
from typing import TYPE_CHECKING, Any, Generic, Literal, Protocol, cast, get_origin, overload

from typing_extensions import TypeVar, Unpack

from bunqueue_py._arguments import optional_datetime, shown, timeout_to_ms, to_ms
from bunqueue_py.core.add_ons import add_ons
from bunqueue_py.core.api import lazy_types
from bunqueue_py.core.api.adds import captured_specs, data_capture
from bunqueue_py.core.api.arguments import (
    States,
    check_page,
    checked_concurrency,
    checked_limit,
    checked_rate_limit,
    checked_state,
    checked_states,
    matching_jobs,
)
from bunqueue_py.core.api.awaiting import awaiting, wait_in_parts
from bunqueue_py.core.api.schedulers import QueueSchedulers
from bunqueue_py.core.api.waits import DueSchedulers
from bunqueue_py.core.engine.operations import CLEANABLE
from bunqueue_py.core.job import DlqEntry, Job, SearchResult, dlq_entry, id_of_job
from bunqueue_py.core.model.checks import (
    FINISHED,
    UNFINISHED,
    UNSUCCESSFUL_STATES,
    checked_bool,
    checked_name,
    checked_queue_name,
    name_of_queue,
)
from bunqueue_py.core.model.figures import MinuteCount, ending_index
from bunqueue_py.core.model.functions import DeclaredTypes
from bunqueue_py.core.model.options import (
    JobOptions,
    JobSpec,
    OtherOptions,
    check_defaults,
    check_known,
    copied_options,
    merged_options,
)
from bunqueue_py.core.model.search import (
    ALL_JOBS,
    NO_LIMIT,
    JobFilter,
    Load,
    Order,
    Scope,
    SearchTerms,
    Window,
    dead_letter_filter,
    dlq_config,
    dlq_settings,
    job_filter,
    stall_config,
    stall_settings,
)
from bunqueue_py.core.util.objects import kept_part
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import (
    Deduplication,
    DlqCause,
    DlqConfig,
    DlqStats,
    Duration,
    JobCounts,
    JobState,
    LimitStatus,
    LogPage,
    Reason,
    StallConfig,
    StateName,
)

if TYPE_CHECKING:
    from bunqueue_py.core.api.base_manager import BaseManager
    from bunqueue_py.core.engine.interface import Engine


# -- queue -----------------------------------------------------------------------------------------
# `Queue`, and its parts for dead letters, deduplication keys, groups, limits and stalled jobs.
#
# A method checks its arguments and calls the engine. It calls the manager instead if the manager
# has the same operation without a queue: adding jobs, changing one job, and searching all queues.


Data = TypeVar("Data", default=Any)
Result = TypeVar("Result", default=Any)


class QueuePart:
    """Base class of `queue.dlq`, `queue.limits` and so on."""

    def __init__(self, manager: lazy_types.BaseManager, queue: str) -> None:
        self._manager = manager
        self._queue = queue

    def __repr__(self) -> str:
        return f"<{type(self).__name__} of {self._queue!r}>"

    @property
    def _engine(self) -> Engine:
        return self._manager._engine


class StallCheck(QueuePart):
    """`queue.stalls`: detects jobs whose run was lost, for example because the process died."""

    def configure(
        self,
        enabled: bool = True,
        interval: Duration = 30,
        max_stalls: int = 3,
        grace: Duration = 5,
    ) -> None:
        """Changes all settings; those not given return to their defaults. Active jobs are affected
        too.

        A job pulled without a lock is suspected when it has sent no heartbeat for `interval` (or
        its own `stall_timeout`), but not in the first `grace` seconds of a run. If there is still
        no heartbeat 5 s later, the job has stalled and runs again. `enabled=False` disables this
        check. A job pulled with a lock has stalled when its lock expires. The `max_stalls`-th stall
        of a job fails it permanently, with the reason `stalled`; 0 means no limit.
        """
        settings = stall_settings(enabled, interval, max_stalls, grace)
        self._engine.configure_stalls(self._queue, settings)

    @property
    def config(self) -> StallConfig:
        """The current settings."""
        return stall_config(self._engine.get_stall_settings(self._queue))


class QueueLimits(QueuePart):
    """`queue.limits`: the limits of one queue, shared by all workers and pulls.

    >>> from bunqueue_py import Queue, QueueManager
    >>> with QueueManager() as manager:
    ...     mails = Queue("mails", manager)
    ...     mails.limits.set_rate_limit(100, per=60)
    ...     mails.limits.status().rate_limit.max
    100
    """

    def set_concurrency(self, bound: int | None) -> None:
        """Allows at most `bound` (1 to 100,000) active jobs in the queue; `None` removes the
        limit."""
        self._engine.set_concurrency(self._queue, None, checked_concurrency(bound))

    def set_rate_limit(self, max: int, per: Duration = 1, ttl: Duration | None = None) -> None:
        """Allows at most `max` jobs (1 to 100,000) to start in any period of length `per`. With
        `ttl`, the limit expires after that duration.

        A new limit counts the starts that the previous one has recorded, unless you call
        `clear_rate_limit` first.
        """
        self._engine.set_rate(self._queue, None, *checked_rate_limit(max, per, ttl))

    def clear_rate_limit(self) -> None:
        """Removes the rate limit."""
        self._engine.clear_rate(self._queue, None)

    def cool_down(self, duration: Duration) -> None:
        """Starts no jobs for the given duration. A longer cool-down stays, but 0 ends it."""
        self._engine.cool_down(self._queue, None, to_ms(duration, "duration"))

    def status(self) -> LimitStatus:
        """Returns the limits, and their current usage."""
        return self._engine.limits_of(self._queue).status()


class QueueGroup(QueuePart, Generic[Data, Result]):
    """`queue.groups[name]`: one group of a queue. Its settings are kept even when the group has no
    jobs."""

    def __init__(self, manager: lazy_types.BaseManager, queue: str, name: str) -> None:
        super().__init__(manager, queue)
        self._name = name

    def __repr__(self) -> str:
        return f"<QueueGroup {self._name!r} of {self._queue!r}>"

    @property
    def name(self) -> str:
        """The group's name."""
        return self._name

    def pause(self) -> None:
        """Pauses the group: none of its jobs start. Active jobs continue."""
        self._engine.set_group_paused(self._queue, self._name, True)

    def resume(self) -> None:
        """Resumes the group."""
        self._engine.set_group_paused(self._queue, self._name, False)

    @property
    def is_paused(self) -> bool:
        """Whether the group is paused."""
        return self._engine.group_of(self._queue, self._name).paused

    def set_concurrency(self, bound: int | None) -> None:
        """Allows at most `bound` (1 to 100,000) active jobs in the group; `None` removes the
        limit."""
        self._engine.set_concurrency(self._queue, self._name, checked_concurrency(bound))

    def set_rate_limit(self, max: int, per: Duration) -> None:
        """Allows at most `max` of the group's jobs (1 to 100,000) to start in any period of length
        `per`."""
        self._engine.set_rate(self._queue, self._name, *checked_rate_limit(max, per, None))

    def clear_rate_limit(self) -> None:
        """Removes the rate limit."""
        self._engine.clear_rate(self._queue, self._name)

    def cool_down(self, duration: Duration) -> None:
        """Starts none of the group's jobs for the given duration. A longer cool-down stays, but 0
        ends it."""
        self._engine.cool_down(self._queue, self._name, to_ms(duration, "duration"))

    def jobs(self) -> list[Job[Data, Result]]:
        """Returns the group's unfinished jobs, oldest first: those that are ready, delayed, active
        or waiting for other jobs."""
        scope = Scope(self._queue, UNFINISHED)
        found = matching_jobs(self._engine, scope, job_filter({"group": self._name}))
        return sorted(found, key=lambda job: (job._created_ms, job.id))

    def cancel(self, reason: str | None = None) -> int:
        """Cancels the group's unfinished jobs like `Job.cancel`, and returns how many. Jobs that
        are added during the call may stay."""
        if reason is not None and not isinstance(reason, str):
            raise ValidationError(f"reason must be text, not {shown(reason)}")
        return self._engine.cancel_matching(self._queue, job_filter({"group": self._name}), reason)

    def pending(self) -> int:
        """Returns the number of the group's pending jobs, ready or delayed."""
        return sum(self._engine.group_of(self._queue, self._name).pending.values())

    def active(self) -> int:
        """Returns the number of the group's active jobs."""
        return self._engine.group_of(self._queue, self._name).active

    def counts_per_priority(self) -> dict[int, int]:
        """Returns the number of the group's pending jobs by priority, highest first."""
        pending = self._engine.group_of(self._queue, self._name).pending
        return dict(sorted(pending.items(), reverse=True))


class QueueGroups(QueuePart, Generic[Data, Result]):
    """`queue.groups`: the groups of one queue. Iteration gives the sorted names of groups that have
    jobs or settings. Any other name gives an empty group."""

    def __getitem__(self, name: str) -> QueueGroup[Data, Result]:
        return QueueGroup(self._manager, self._queue, checked_name(name, "group"))

    def __iter__(self) -> Iterator[str]:
        return iter(self._engine.group_names(self._queue))

    def __len__(self) -> int:
        return len(self._engine.group_names(self._queue))

    def __contains__(self, name: object) -> bool:
        return name in self._engine.group_names(self._queue)


def _retried_states(skip_cancelled: bool) -> Sequence[JobState]:
    skips = checked_bool(skip_cancelled, "skip_cancelled")
    return [JobState.FAILED] if skips else UNSUCCESSFUL_STATES


class DeadLetterQueue(QueuePart, Generic[Data, Result]):
    """`queue.dlq`: the jobs of one queue that have failed permanently, oldest first."""

    def __len__(self) -> int:
        return self._engine.count(self._queue, [JobState.FAILED])

    def __bool__(self) -> bool:
        return True

    def configure(
        self,
        auto_retry: bool = False,
        retry_interval: Duration = 3600,
        max_retries: int = 3,
        max_age: Duration | EllipsisType | None = ...,
        max_entries: int | None = None,
    ) -> None:
        """Changes all settings; those not given return to their defaults. Existing dead letters are
        affected too.

        - `auto_retry`: whether dead letters are retried automatically.
        - `retry_interval`: the wait before the first automatic retry. If the job fails again, the
          wait is twice that time, four times and so on.
        - `max_retries` (0 to 1000): the maximum number of automatic retries of a job.
        - `max_age`: each dead letter is removed that long after it first failed permanently.
          By default that never happens. A manual retry resets this age; an automatic retry does
          not. Cancelled jobs are removed after seven days or a longer `max_age`, and never if you
          pass `None`. Expired jobs are removed after seven days unless you pass an age or `None`.
        - `max_entries` (1 to 1,000,000): if there are more, the oldest are removed (`None`: no
          limit).
        """
        age = None if max_age is ... else max_age
        settings = dlq_settings(
            auto_retry, retry_interval, max_retries, age, max_entries, max_age is None
        )
        self._engine.configure_dead_letters(self._queue, settings)

    @property
    def config(self) -> DlqConfig:
        """The current settings."""
        return dlq_config(self._engine.get_dlq_settings(self._queue))

    def entries(
        self,
        reason: Reason | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        offset: int = 0,
        limit: int = 100,
        **terms: Unpack[SearchTerms],
    ) -> list[DlqEntry[Data, Result]]:
        """Returns a page of the dead letters with their attempts, oldest first.

        The filters:

        - `reason`: a `FailureReason`.
        - `older_than` and `newer_than`: an age or a time, compared with `entered_at`.
        - `retriable`: whether an automatic retry is scheduled.
        - `name`, `tag`, `group`, `sequence`, `error`, `cause` and `text`: see `Queue.find`.

        With a filter, the call reads all dead letters of the queue.
        """
        check_page(offset, limit)
        now = self._engine.clock.timeline_ms()
        wanted = dead_letter_filter(now, reason, older_than, newer_than, retriable, terms)
        window = Window(Order.OLDEST, Load.DATA, offset, limit)
        page = self._engine.select(Scope(self._queue, [JobState.FAILED]), wanted, window)
        return [dlq_entry(job) for job in page.jobs]

    def holding(self, offset: int = 0, limit: int = 100) -> list[Job[Data, Result]]:
        """Returns a page of the dead letters that hold their sequences, oldest first. Retry or
        remove such a job to let the later jobs of `job.sequence` run."""
        check_page(offset, limit)
        window = Window(Order.OLDEST, Load.DATA, offset, limit)
        scope = Scope(self._queue, [JobState.FAILED])
        return list(self._engine.select(scope, JobFilter(holding=True), window).jobs)

    def causes(
        self,
        reason: Reason | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        **terms: Unpack[SearchTerms],
    ) -> list[DlqCause]:
        """Counts the dead letters that match the filters of `entries()` by their name and the class
        of their error. The largest group comes first."""
        return self._manager.dlq_causes(
            self._queue, reason, older_than, newer_than, retriable, **terms
        )

    def stats(self) -> DlqStats:
        """Returns how many dead letters there are, by reason, and how old they are."""
        stats = self._engine.dead_letter_stats(self._queue)
        return DlqStats(
            stats.by_reason.total(),
            dict(stats.by_reason.most_common()),
            stats.retriable,
            stats.retried,
            optional_datetime(stats.oldest_ms),
            optional_datetime(stats.newest_ms),
        )

    def retry(self, job: Job | str) -> bool:
        """Runs the job again with a fresh set of attempts. Raises `JobNotFoundError`,
        `JobStateError` if the job is not a dead letter or an unfinished job has its custom id, and
        `DuplicateJobError` if an unfinished job owns its deduplication key."""
        self._engine.retry_job(id_of_job(job), self._queue, only_dead=True)
        return True

    def retry_all(
        self,
        reason: Reason | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        *,
        spread: Duration = 0,
        skip_cancelled: bool = True,
        **terms: Unpack[SearchTerms],
    ) -> int:
        """Retries all dead letters that match the filters of `entries()`, except those that
        `retry()` would refuse. Returns the number of retried jobs. With `spread`, the jobs become
        ready one by one over that duration, which avoids overloading a service that has just
        recovered.

        Jobs of a task with `at_most_once` are left out if they have started, and expired jobs
        unless `reason` is `ttl_expired`. With `skip_cancelled=False`, the matching cancelled jobs
        are retried too."""
        states = _retried_states(skip_cancelled)
        now = self._engine.clock.timeline_ms()
        wanted = dead_letter_filter(
            now, reason, older_than, newer_than, retriable, terms, with_cancelled=not skip_cancelled
        )
        return self._engine.retry_dead_letters(
            self._queue, wanted, states=states, spread_ms=to_ms(spread, "spread")
        )

    def purge(
        self,
        reason: Reason | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        **terms: Unpack[SearchTerms],
    ) -> int:
        """Removes all dead letters that match the filters of `entries()`. Returns the number of
        removed jobs."""
        now = self._engine.clock.timeline_ms()
        wanted = dead_letter_filter(now, reason, older_than, newer_than, retriable, terms)
        return self._engine.purge_dead_letters(self._queue, wanted)

    def remove(self, job: Job | str) -> bool:
        """Removes one dead letter. Raises `JobNotFoundError`, `JobStateError`."""
        self._engine.remove_job(id_of_job(job), self._queue, only_dead=True)
        return True


class DeduplicationKeys(QueuePart):
    """`queue.deduplication`: the deduplication keys of one queue."""

    def owner(self, key: str) -> str | None:
        """Returns the id of the job that owns the key, `None` if the key is free. With
        `hold="ttl"`, that job may be finished."""
        return self._engine.key_owner(self._queue, checked_name(key, "key"))

    def release(self, key: str) -> bool:
        """Frees the key, so that another job can be added with it. The job that owned the key is
        not changed. Returns True if a job owned the key, and False if the key was already free."""
        return self._engine.release_key(self._queue, checked_name(key, "key"))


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
        """See `Queue.add_bulk`."""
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
        manager: lazy_types.BaseManager | None = None,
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
        order. If one is invalid, none is added; the error names it as `jobs[i]`."""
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
        check_page(offset, limit)
        scope = Scope(self._name, checked_states(states))
        order = Order.NEWEST if checked_bool(newest_first, "newest_first") else Order.OLDEST
        load = Load.DATA if checked_bool(with_data, "with_data") else Load.NO_DATA
        return list(self._engine.select(scope, ALL_JOBS, Window(order, load, offset, limit)).jobs)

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
        - `text`: a part of its id, custom id, name, last error, or of the first 64 KiB of its
          encoded data.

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
        chosen = checked_states(states)
        wanted = job_filter({"name": name, "tag": tag, "group": group, "sequence": sequence})
        if wanted == ALL_JOBS:
            self._engine.check_open()
            return self._engine.iter_jobs(self._name, chosen)
        return matching_jobs(self._engine, Scope(self._name, chosen), wanted)

    def counts_per_priority(self) -> dict[int, int]:
        """Returns the number of pending jobs, ready or delayed, by priority, highest first."""
        return self._engine.counts_per_priority(self._name)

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
        """Pauses the queue: no more jobs start. Active jobs continue."""
        self._engine.set_paused(self._name, True)

    def resume(self) -> None:
        """Resumes the queue."""
        self._engine.set_paused(self._name, False)

    @property
    def is_paused(self) -> bool:
        """Whether the queue is paused."""
        return self._engine.is_paused(self._name)

    def drain(self, delayed: bool = True) -> int:
        """Removes the waiting jobs, and returns their number. With `delayed=False`, delayed jobs
        are kept. Jobs that wait for other jobs, jobs that have stored a step, and pending calls of
        a task's `on_failure` function are kept too. A job that waits for a removed job may fail.
        Jobs that are added during the call stay."""
        return self._engine.drain(self._name, delayed=checked_bool(delayed, "delayed"))

    def obliterate(self, force: bool = False) -> int:
        """Removes all jobs, including finished jobs and dead letters. Returns the number of removed
        jobs. Raises `JobStateError` while jobs are active, unless `force` is set: their handlers
        then keep running, but their results are ignored."""
        return self._engine.obliterate(self._name, force=checked_bool(force, "force"))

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
        `DuplicateJobError` if another unfinished job owns its deduplication key."""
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
        finished = checked_state(state, FINISHED)
        limit = checked_limit(limit)
        states = _retried_states(skip_cancelled)
        if finished is JobState.COMPLETED:
            return self._engine.retry_completed(self._name, limit)
        if finished is JobState.CANCELLED:
            states = [finished]
        return self._engine.retry_dead_letters(self._name, ALL_JOBS, states=states, limit=limit)

    def clean(
        self, older_than: Duration, *, state: JobState | StateName, limit: int | None = None
    ) -> list[str]:
        """Removes all jobs that entered `state` at least `older_than` ago, or the oldest `limit` of
        them. Returns their ids. `state`: waiting, prioritized, delayed, completed, failed or
        cancelled."""
        limit = checked_limit(limit)
        return self._engine.clean(
            self._name,
            to_ms(older_than, "older_than"),
            checked_state(state, CLEANABLE),
            NO_LIMIT if limit is None else limit,
        )

    def promote(self, job: Job | str) -> bool:
        """Makes a delayed job ready now, behind the jobs that are already ready. Returns False if
        the job was already ready. Raises `JobNotFoundError`, and `JobStateError` for a job that is
        not waiting."""
        return self._manager.promote(job, self._name)

    def promote_all(self, limit: int | None = None) -> int:
        """Makes the delayed jobs ready now, except those that have stored a step. With `limit`,
        promotes at most that many, soonest first. Returns the number of promoted jobs. A job that
        is delayed during the call, such as a promoted job that fails, keeps its delay."""
        return self._engine.promote_all(self._name, checked_limit(limit))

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
        left_ms = DueSchedulers(self._engine, self._name, timeout_to_ms(timeout)).wait()
        with awaiting(queue=self._name), self._manager._missing_worker.naming_file():
            engine = self._engine
            wait_in_parts(engine, partial(engine.wait_until_empty, self._name), left_ms)


def queue_without_creating(name: Queue | str, manager: lazy_types.BaseManager) -> Queue:
    """Returns a `Queue` object without creating the queue in the engine. A call that only reads, or
    that has a mistyped name, must not leave a new queue behind."""
    queue = Queue.__new__(Queue)
    queue._manager = manager
    queue._name = name_of_queue(name)
    queue._defaults = {}
    return queue


# -- queue mirrors ---------------------------------------------------------------------------------
# `QueueMirrors`: the manager's methods that repeat the method of `Queue` with the same name. They
# take the queue as their first argument, and do not create it. Add new operations only to `Queue`.


class QueueMirrors:
    """The methods of `BaseManager` that take a queue and repeat a method of `Queue`."""

    def _queue(self, queue: Queue | str) -> Queue:
        return queue_without_creating(queue, cast("BaseManager", self))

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
        return self._queue(queue).get_jobs(
            states, offset=offset, limit=limit, newest_first=newest_first, with_data=with_data
        )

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
        return self._queue(queue).iter_jobs(
            states, name=name, tag=tag, group=group, sequence=sequence
        )

    def counts_per_priority(self, queue: Queue | str) -> dict[int, int]:
        """See `Queue.counts_per_priority`."""
        return self._queue(queue).counts_per_priority()

    def pause(self, queue: Queue | str) -> None:
        """See `Queue.pause`."""
        self._queue(queue).pause()

    def resume(self, queue: Queue | str) -> None:
        """See `Queue.resume`."""
        self._queue(queue).resume()

    def is_paused(self, queue: Queue | str) -> bool:
        """See `Queue.is_paused`."""
        return self._queue(queue).is_paused

    def drain(self, queue: Queue | str, delayed: bool = True) -> int:
        """See `Queue.drain`."""
        return self._queue(queue).drain(delayed)

    def obliterate(self, queue: Queue | str, force: bool = False) -> int:
        """See `Queue.obliterate`."""
        return self._queue(queue).obliterate(force)

    def clean(
        self,
        queue: Queue | str,
        older_than: Duration,
        *,
        state: JobState | StateName,
        limit: int | None = None,
    ) -> list[str]:
        """See `Queue.clean`."""
        return self._queue(queue).clean(older_than, state=state, limit=limit)

    def retry_all(
        self,
        queue: Queue | str,
        state: JobState | StateName = JobState.FAILED,
        limit: int | None = None,
        *,
        skip_cancelled: bool = True,
    ) -> int:
        """See `Queue.retry_all`."""
        return self._queue(queue).retry_all(state, limit, skip_cancelled=skip_cancelled)

    def promote_all(self, queue: Queue | str, limit: int | None = None) -> int:
        """See `Queue.promote_all`."""
        return self._queue(queue).promote_all(limit)

    def wait_until_empty(self, queue: Queue | str, timeout: Duration | None = None) -> None:
        """See `Queue.wait_until_empty`."""
        self._queue(queue).wait_until_empty(timeout)
