"""`Queue`, and its parts for dead letters, deduplication keys, groups, limits and stalled jobs."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from datetime import datetime
from typing import Any, Literal

from typing_extensions import Unpack

from ..durations import MAX_DURATION_MS, shown
from ..errors import ValidationError
from ..model.checks import checked_iterable
from ..model.figures import MinuteCount
from ..model.options import (
    JobOptions,
    JobSpec,
    OptionsCache,
    OtherOptions,
    check_known,
    checked_name,
    checked_queue_name,
)
from ..model.search import SearchTerms
from ..types import (
    Deduplication,
    DlqCause,
    DlqConfig,
    DlqStats,
    Duration,
    JobCounts,
    JobState,
    LimitStatus,
    LogPage,
    StallConfig,
    StateName,
)
from .calls import ManagerCalls
from .job import DlqEntry, Job, SearchResult
from .schedulers import QueueSchedulers


class QueuePart:
    """Base class of `queue.dlq`, `queue.limits` and so on."""

    def __init__(self, manager: ManagerCalls, queue: str) -> None:
        self._manager = manager
        self._queue = queue


class StallCheck(QueuePart):
    """`queue.stalls`: finds jobs whose run was lost, because its process died for example."""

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
        its own `stall_timeout`), but not in the first `grace` seconds of a run. If 5 s later there
        still was none, the job has stalled, and runs again. `enabled=False` ends this check. A job
        pulled with a lock has stalled when its lock expires. The `max_stalls`-th stall of a job
        fails it for good, with the reason `stalled`; 0 means no limit.
        """
        self._manager.stalls_configure(self._queue, enabled, interval, max_stalls, grace)

    @property
    def config(self) -> StallConfig:
        """The current settings."""
        return self._manager.stalls_config(self._queue)


class QueueLimits(QueuePart):
    """`queue.limits`: the limits of one queue, for all workers and pulls together.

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
        self._manager.set_concurrency(self._queue, bound)

    def set_rate_limit(self, max: int, per: Duration = 1, ttl: Duration | None = None) -> None:
        """Allows at most `max` jobs (1 to 100,000) to start in any period of length `per`. With
        `ttl`, the limit ends that long from now."""
        self._manager.set_rate_limit(self._queue, max, per, ttl)

    def clear_rate_limit(self) -> None:
        """Removes the rate limit."""
        self._manager.clear_rate_limit(self._queue)

    def cool_down(self, duration: Duration) -> None:
        """Starts no job for that long from now; 0 ends an earlier cool-down."""
        self._manager.cool_down(self._queue, duration)

    def status(self) -> LimitStatus:
        """Returns the limits, and how much of them is used."""
        return self._manager.limit_status(self._queue)


class QueueGroup:
    """`queue.groups[name]`: one group of a queue. Settings stay when the group has no jobs."""

    def __init__(self, manager: ManagerCalls, queue: str, name: str) -> None:
        self._manager = manager
        self._queue = queue
        self._name = name

    def __repr__(self) -> str:
        return f"<QueueGroup {self._name!r} of {self._queue!r}>"

    @property
    def name(self) -> str:
        """Its name."""
        return self._name

    def pause(self) -> None:
        """Hands out no more jobs of the group. Active jobs go on."""
        self._manager.pause_group(self._queue, self._name, True)

    def resume(self) -> None:
        """Ends the pause of the group."""
        self._manager.pause_group(self._queue, self._name, False)

    @property
    def is_paused(self) -> bool:
        """Whether the group is paused."""
        return self._manager.group_view(self._queue, self._name)[2]

    def set_concurrency(self, bound: int | None) -> None:
        """Allows at most `bound` (1 to 100,000) active jobs in the group; `None` removes the
        limit."""
        self._manager.set_concurrency(self._queue, bound, self._name)

    def set_rate_limit(self, max: int, per: Duration) -> None:
        """Allows at most `max` of its jobs (1 to 100,000) to start in any period of length
        `per`."""
        self._manager.set_rate_limit(self._queue, max, per, group=self._name)

    def clear_rate_limit(self) -> None:
        """Removes the rate limit."""
        self._manager.clear_rate_limit(self._queue, self._name)

    def cool_down(self, duration: Duration) -> None:
        """Starts none of its jobs for that long from now; 0 ends an earlier cool-down."""
        self._manager.cool_down(self._queue, duration, self._name)

    def pending(self) -> int:
        """Returns how many of its jobs wait, ready or delayed."""
        return sum(self._manager.group_view(self._queue, self._name)[0].values())

    def active(self) -> int:
        """Returns how many of its jobs are active."""
        return self._manager.group_view(self._queue, self._name)[1]

    def counts_per_priority(self) -> dict[int, int]:
        """Returns how many of its jobs wait, by priority, the highest first."""
        pending = self._manager.group_view(self._queue, self._name)[0]
        return dict(sorted(pending.items(), reverse=True))


class QueueGroups(QueuePart):
    """`queue.groups`: the groups of one queue. Iteration gives the sorted names of groups that have
    jobs or settings. Any other name stands for an empty group."""

    def __getitem__(self, name: str) -> QueueGroup:
        return QueueGroup(self._manager, self._queue, checked_name(name, "group"))

    def __iter__(self) -> Iterator[str]:
        return iter(self._manager.group_names(self._queue))

    def __len__(self) -> int:
        return len(self._manager.group_names(self._queue))

    def __contains__(self, name: object) -> bool:
        return name in self._manager.group_names(self._queue)


WEEK = 7 * 86_400


class DeadLetterQueue(QueuePart):
    """`queue.dlq`: the jobs of one queue that have failed for good, oldest first."""

    def __len__(self) -> int:
        return self._manager.dlq_len(self._queue)

    def __bool__(self) -> bool:
        return True

    def configure(
        self,
        auto_retry: bool = False,
        retry_interval: Duration = 3600,
        max_retries: int = 3,
        max_age: Duration | None = WEEK,
        max_entries: int = 10_000,
    ) -> None:
        """Changes all settings; those not given return to their defaults. Existing dead letters are
        affected too.

        `auto_retry`: each is retried automatically after `retry_interval`, and if it fails again,
        after twice that time, four times and so on, up to `max_retries` times (0 to 1000).
        `max_age`: each is removed that long after it first failed for good (`None`: never).
        `max_entries` (1 to 1,000,000): if there are more, the oldest are removed.
        """
        self._manager.dlq_configure(
            self._queue, auto_retry, retry_interval, max_retries, max_age, max_entries
        )

    @property
    def config(self) -> DlqConfig:
        """The current settings."""
        return self._manager.dlq_config(self._queue)

    def entries(
        self,
        reason: str | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        offset: int = 0,
        limit: int = 100,
        **terms: Unpack[SearchTerms],
    ) -> list[DlqEntry]:
        """Returns a page of the dead letters with their attempts, oldest first.

        The filters: `reason` is a `FailureReason`. `older_than` and `newer_than` are an age or a
        time, compared with `entered_at`. `retriable`: whether an automatic retry is planned.
        `name`, `error`, `cause` and `text`: see `Queue.find`. With a filter, the call reads all
        dead letters of the queue.
        """
        return self._manager.dlq_entries(
            self._queue, reason, older_than, newer_than, retriable, offset, limit, **terms
        )

    def causes(
        self,
        reason: str | None = None,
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
        return self._manager.dlq_stats(self._queue)

    def retry(self, job: Job | str) -> bool:
        """Has the job run again, with all its attempts. Raises `JobNotFoundError`, `JobStateError`
        if the job is no dead letter or a live job has its custom id, and `DuplicateJobError` if a
        live job owns its deduplication key."""
        return self._manager.dlq_retry(self._queue, job)

    def retry_all(
        self,
        reason: str | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        *,
        spread: Duration = 0,
        **terms: Unpack[SearchTerms],
    ) -> int:
        """Retries all dead letters that match the filters of `entries()`, except those that
        `retry()` would refuse. Returns how many. With `spread`, they become ready one after the
        other over that time, which spares a service that has just come back."""
        return self._manager.dlq_retry_all(
            self._queue, reason, older_than, newer_than, retriable, spread=spread, **terms
        )

    def purge(
        self,
        reason: str | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        **terms: Unpack[SearchTerms],
    ) -> int:
        """Removes all dead letters that match the filters of `entries()`. Returns how many."""
        return self._manager.dlq_purge(
            self._queue, reason, older_than, newer_than, retriable, **terms
        )

    def remove(self, job: Job | str) -> bool:
        """Removes one dead letter. Raises `JobNotFoundError`, `JobStateError`."""
        return self._manager.dlq_remove(self._queue, job)


class DeduplicationKeys(QueuePart):
    """`queue.deduplication`: the deduplication keys of one queue."""

    def owner(self, key: str) -> str | None:
        """Returns the id of the job that owns the key, `None` if the key is free. With
        `hold="ttl"`, that job may be finished."""
        return self._manager.deduplication_owner(self._queue, key)

    def release(self, key: str) -> bool:
        """Frees the key, so that another job can be added with it. Its owner is not changed.
        Returns whether the key was taken."""
        return self._manager.deduplication_release(self._queue, key)


NOT_GIVEN: Any = object()
"""Default value of options where `None` overrides a default of the queue."""


class Queue:
    """A named queue. Creates it in the manager (by default in `get_default_manager()`) if needed.

    `name`: 1 to 256 of the characters `A-Z a-z 0-9 _ . : -`. `defaults`: options for all jobs that
    are added through this object, unless the call overrides them. `len(queue)` is the number of
    pending jobs; `bool(queue)` is always True.

    >>> from bunqueue_py import QueueManager
    >>> with QueueManager() as manager:
    ...     emails = Queue("emails", manager, defaults={"attempts": 5})
    ...     job = emails.add("welcome", {"to": "ada@example.com"})
    ...     len(emails), job.max_attempts
    (1, 5)
    """

    def __init__(
        self, name: str, manager: ManagerCalls | None = None, *, defaults: JobOptions | None = None
    ) -> None:
        checked_queue_name(name)
        if defaults is not None and not isinstance(defaults, dict):
            raise ValidationError(f"defaults must be a dict of job options, not {shown(defaults)}")
        self._defaults: dict[str, Any] = dict(defaults or {})
        check_known(self._defaults)
        if manager is None:
            from ..default_manager import get_default_manager

            manager = get_default_manager()
        if not hasattr(manager, "push_batch"):
            raise ValidationError(f"manager must be a QueueManager, not {shown(manager)}")
        if self._defaults:
            check_defaults(self._defaults)
        self._manager = manager
        self._name = manager.known_queue(name)

    def __repr__(self) -> str:
        return f"<Queue {self._name!r}>"

    def __bool__(self) -> bool:
        return True

    def __len__(self) -> int:
        """The number of pending jobs: waiting, prioritized, delayed and paused."""
        counts = self._manager.counts(self._name)
        return counts.waiting + counts.prioritized + counts.delayed + counts.paused

    @property
    def name(self) -> str:
        """Its name."""
        return self._name

    @property
    def manager(self) -> ManagerCalls:
        """Its manager."""
        return self._manager

    @property
    def dlq(self) -> DeadLetterQueue:
        """Its dead letters."""
        return DeadLetterQueue(self._manager, self._name)

    @property
    def deduplication(self) -> DeduplicationKeys:
        """Its deduplication keys."""
        return DeduplicationKeys(self._manager, self._name)

    @property
    def stalls(self) -> StallCheck:
        """The settings for stalled jobs."""
        return StallCheck(self._manager, self._name)

    @property
    def groups(self) -> QueueGroups:
        """Its groups: `queue.groups["acme"].pause()`."""
        return QueueGroups(self._manager, self._name)

    @property
    def limits(self) -> QueueLimits:
        """Its limits on active jobs and on starts."""
        return QueueLimits(self._manager, self._name)

    @property
    def schedulers(self) -> QueueSchedulers:
        """Its schedulers, which add jobs at planned times."""
        return QueueSchedulers(self._manager, self._name)

    # -- adding ------------------------------------------------------------------------------

    def add(
        self,
        name: str,
        data: Any = None,
        *,
        custom_id: str | None = NOT_GIVEN,
        deduplication: Deduplication | None = NOT_GIVEN,
        **options: Unpack[OtherOptions],
    ) -> Job:
        """Adds a job and returns it. If a live job of this queue has the same `custom_id`, or owns
        the `deduplication` key, returns that job instead, with `duplicate=True`.

        Raises `ValidationError`, `SerializationError`, and `TypeError` for an unknown option.
        Nothing has changed then.
        """
        if options or self._defaults:
            given: dict[str, Any] = {**options}
            if custom_id is not NOT_GIVEN:
                given["custom_id"] = custom_id
            if deduplication is not NOT_GIVEN:
                given["deduplication"] = deduplication
            if self._defaults:
                given = merged_options(self._defaults, given)
            return self._manager.push(self._name, data, name=name, **given)
        # faster than `**options`, which would create dictionaries
        return self._manager.push(
            self._name,
            data,
            name=name,
            custom_id=None if custom_id is NOT_GIVEN else custom_id,
            deduplication=None if deduplication is NOT_GIVEN else deduplication,
        )

    def add_bulk(self, jobs: Iterable[JobSpec | tuple[str, Any]]) -> list[Job]:
        """Adds up to 100,000 jobs at once, each a `JobSpec` or (name, data), and returns them in
        order. If one is invalid, none is added; the error names it as `jobs[i]`."""
        if self._defaults:
            jobs = map(self._with_defaults, checked_iterable(jobs, "jobs"))
        return self._manager.push_batch(self._name, jobs)

    def _with_defaults(self, spec: JobSpec | tuple[str, Any]) -> JobSpec | tuple[str, Any]:
        # invalid entries are left to push_batch, whose errors name their position
        if isinstance(spec, JobSpec):
            made = JobSpec(spec.name, spec.data, **merged_options(self._defaults, spec.options))
            made.origin = spec
            return made
        if isinstance(spec, tuple) and len(spec) == 2:
            return JobSpec(spec[0], spec[1], **self._defaults)
        return spec

    # -- reading -----------------------------------------------------------------------------

    def get_job(self, job_id: str | None = None, *, custom_id: str | None = None) -> Job | None:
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
        states: JobState | StateName | Iterable[JobState | StateName] | None = None,
        *,
        offset: int = 0,
        limit: int = 100,
        newest_first: bool = False,
        with_data: bool = True,
    ) -> list[Job]:
        """Returns a page of the jobs in those states (`None`: all), in the order in which they
        entered their state. With `with_data=False` their data is read at the first access to
        `job.data`. Takes O(offset + limit) time, and O(groups) more if waiting jobs have groups."""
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
        states: JobState | StateName | Iterable[JobState | StateName] | None = None,
        *,
        offset: int = 0,
        limit: int = 100,
        look_at: int = 10_000,
        **terms: Unpack[SearchTerms],
    ) -> SearchResult:
        """Searches the `look_at` (1 to 1,000,000) newest jobs in those states (`None`: all), and
        returns a page of those that match all terms, newest first.

        `name`: the job's name. `error`: a part of its last error. `cause`: what `dlq.causes()`
        calls that error. `text`: a part of its id, custom id, name, last error, or of the first
        64 KiB of its encoded data. Case does not matter for `error` and `text`.

        >>> from bunqueue_py import QueueManager
        >>> with QueueManager() as manager:
        ...     emails = Queue("emails", manager)
        ...     jobs = emails.add_bulk([("welcome", "Ada"), ("welcome", "Bob")])
        ...     found = emails.find(text="ada")
        ...     found.jobs[0].data, found.matches, found.looked_at
        ('Ada', 1, 2)
        """
        return self._manager.find_jobs(
            self._name, states, offset=offset, limit=limit, look_at=look_at, **terms
        )

    def iter_jobs(
        self, states: JobState | StateName | Iterable[JobState | StateName] | None = None
    ) -> Iterator[Job]:
        """Iterates over all jobs in those states (`None`: all), in no particular order. Reads one
        page at a time, so memory does not grow with the queue.

        Jobs may change meanwhile. Each job comes at most once. Jobs that are added, or that change
        their state or place, during the iteration may be missing.
        """
        return self._manager.iter_jobs(self._name, states)

    def counts_per_priority(self) -> dict[int, int]:
        """Returns how many jobs wait, ready or delayed, by priority, the highest first."""
        return self._manager.counts_per_priority(self._name)

    def counts(self) -> JobCounts:
        """Returns how many jobs are in each state. Takes O(log n) time."""
        return self._manager.counts(self._name)

    def logs(self, job_id: Job | str, offset: int = 0, limit: int = 100) -> LogPage:
        """Returns a page of the job's log: `entries`, oldest first, and `total`, the number of
        lines ever written, including those that were deleted. Empty for an unknown job."""
        return self._manager.job_logs(job_id, offset, limit)

    def metrics(self, kind: Literal["completed", "failed"]) -> list[MinuteCount]:
        """Returns how many jobs completed, or failed for good, in each minute of the last 14 days
        (`completed_metrics_days`), oldest first, without minutes that had none. Kept in the file,
        if there is one; a crash may lose the counts of the last seconds."""
        return self._manager.minute_counts(self._name, kind)

    # -- control -----------------------------------------------------------------------------

    def pause(self) -> None:
        """Hands out no more jobs. Active jobs go on."""
        self._manager.pause(self._name)

    def resume(self) -> None:
        """Ends the pause of the queue."""
        self._manager.resume(self._name)

    @property
    def is_paused(self) -> bool:
        """Whether the queue is paused."""
        return self._manager.is_paused(self._name)

    def drain(self, delayed: bool = True) -> int:
        """Removes all waiting jobs, with `delayed=False` except delayed ones. Returns how many."""
        return self._manager.drain(self._name, delayed)

    def obliterate(self, force: bool = False) -> int:
        """Removes all jobs, also finished ones and dead letters. Returns how many. Raises
        `JobStateError` while jobs are active, unless `force` is set: their handlers then go on, but
        their results are ignored."""
        return self._manager.obliterate(self._name, force)

    def remove(self, job: Job | str) -> bool:
        """Removes a job. Raises `JobNotFoundError`, and `JobStateError` if it is active."""
        return self._manager.remove(job, self._name)

    def retry(self, job: Job | str) -> bool:
        """Has a failed or completed job run again, with all its attempts. Raises
        `JobNotFoundError`, `JobStateError` for a job that is pending or active, and
        `DuplicateJobError` if another live job owns its deduplication key."""
        return self._manager.retry(job, self._name)

    def retry_all(
        self, state: JobState | StateName = JobState.FAILED, limit: int | None = None
    ) -> int:
        """Has all failed (or completed) jobs run again, or the oldest `limit` of them, except those
        that `retry()` would refuse. Returns how many. Works in small steps, so an interrupted call
        may have retried some of them."""
        return self._manager.retry_all(self._name, state, limit)

    def clean(
        self, older_than: Duration, *, state: JobState | StateName, limit: int = 1000
    ) -> list[str]:
        """Removes jobs that entered `state` at least `older_than` ago, the oldest first, up to
        `limit` (0 to 100,000). Returns their ids. `state`: waiting, prioritized, delayed, completed
        or failed."""
        return self._manager.clean(self._name, older_than, state=state, limit=limit)

    def promote(self, job: Job | str) -> bool:
        """Makes a delayed job ready now, behind those that are ready already. Returns False if it
        was ready. Raises `JobNotFoundError`, and `JobStateError` for a job that does not wait."""
        return self._manager.promote(job, self._name)

    def promote_all(self, limit: int | None = None) -> int:
        """Makes all delayed jobs ready, or the first `limit` that are due. Returns how many."""
        return self._manager.promote_all(self._name, limit)

    def discard(self, job: Job | str) -> bool:
        """Fails a waiting job for good, with the reason `discarded`; it becomes a dead letter.
        Raises `JobNotFoundError`, and `JobStateError` for a job that does not wait."""
        return self._manager.discard(job, self._name)

    def update_data(self, job: Job | str, data: Any) -> bool:
        """Replaces the data of a job that waits or has failed. For an active job, `job` must be the
        `Job` that was pulled. Returns False if the data is the same as before.

        Raises `SerializationError`, `JobNotFoundError`, `LockError` for an active job without its
        lock, and `JobStateError` for a completed job.
        """
        return self._manager.update_data(job, data, self._name)

    def change_priority(self, job: Job | str, priority: int, lifo: bool | None = None) -> bool:
        """Changes the priority of a waiting job, and its `lifo` option if given. It gets the place
        that it would have if it had been added with them. Returns False if nothing changes. Raises
        `JobNotFoundError`, and `JobStateError` for a job that does not wait."""
        return self._manager.change_priority(job, priority, lifo, self._name)

    def change_delay(self, job: Job | str, delay: Duration) -> bool:
        """Delays a waiting job until `delay` from now; 0 makes it ready. Returns False if nothing
        changes. Raises `JobNotFoundError`, and `JobStateError` for a job that does not wait."""
        return self._manager.change_delay(job, delay, self._name)

    def wait_until_empty(self, timeout: Duration | None = None) -> None:
        """Waits until no job of the queue is pending or active. Raises `WaitTimeoutError`."""
        self._manager.wait_until_empty(self._name, timeout)


def merged_options(defaults: dict[str, Any], options: dict[str, Any]) -> dict[str, Any]:
    """Returns the defaults, overridden by the options."""
    merged = {**defaults, **options}
    # `run_at` of the call overrides a default `delay`, and the other way round
    if "run_at" in options and "delay" not in options:
        merged.pop("delay", None)
    elif "delay" in options and "run_at" not in options:
        merged.pop("run_at", None)
    return merged


def check_defaults(defaults: dict[str, Any]) -> None:
    """Raises what adding a job with these options would."""
    OptionsCache().resolve(dict(defaults), lambda: MAX_DURATION_MS)
