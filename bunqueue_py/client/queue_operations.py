"""`QueueOperations`: the calls of a manager behind `queue.dlq`, `queue.limits`, `queue.schedulers`
and the other parts of a queue. `BaseManager` adds those about jobs and whole queues."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import TYPE_CHECKING, Any, Concatenate, ParamSpec, TypeVar

from typing_extensions import Unpack

from bunqueue_py._util.durations import ms_to_datetime, optional_datetime, to_ms
from bunqueue_py._util.reprs import shown
from bunqueue_py.errors import ValidationError
from bunqueue_py.job import DlqEntry, Job, UncommittedJob, dlq_entry
from bunqueue_py.model.limits import MAX_PER_WINDOW
from bunqueue_py.model.options import (
    JobSpec,
    checked_bool,
    checked_int,
    checked_name,
    checked_queue_name,
)
from bunqueue_py.model.schedule import ScheduledJob, Scheduler
from bunqueue_py.model.search import SearchTerms
from bunqueue_py.model.settings import (
    dead_letter_filter,
    dlq_config,
    dlq_settings,
    stall_config,
    stall_settings,
)
from bunqueue_py.model.timing import MAX_RUNS, checked_timing
from bunqueue_py.types import (
    DlqCause,
    DlqConfig,
    DlqStats,
    Duration,
    LimitStatus,
    StallConfig,
)

if TYPE_CHECKING:
    from bunqueue_py.engines.interface import Engine

P = ParamSpec("P")
T = TypeVar("T")

MAX_PREVIEW = 1_000


class QueueOperations:
    """Dead letters, deduplication keys, stalls, limits, groups and schedulers."""

    _engine: Engine

    def dlq_configure(
        self,
        queue: Any,
        auto_retry: bool = False,
        retry_interval: Duration = 3600,
        max_retries: int = 3,
        max_age: Duration | None = 604_800,
        max_entries: int = 10_000,
    ) -> None:
        """See `DeadLetterQueue.configure`."""
        settings = dlq_settings(auto_retry, retry_interval, max_retries, max_age, max_entries)
        self._engine.configure_dead_letters(name_of_queue(queue), settings)

    def dlq_config(self, queue: Any) -> DlqConfig:
        """See `DeadLetterQueue.config`."""
        return dlq_config(self._engine.get_dlq_settings(name_of_queue(queue)))

    def dlq_entries(
        self,
        queue: Any,
        reason: str | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        offset: int = 0,
        limit: int = 100,
        **terms: Unpack[SearchTerms],
    ) -> list[DlqEntry]:
        """See `DeadLetterQueue.entries`."""
        checked_int(offset, "offset", 0, 1 << 40)
        checked_int(limit, "limit", 0, 1_000_000)
        now = self._engine.clock.timeline_ms()
        wanted = dead_letter_filter(now, reason, older_than, newer_than, retriable, terms)
        jobs = self._engine.list_dead_letters(name_of_queue(queue), wanted, offset, limit)
        return [dlq_entry(job) for job in jobs]

    def dlq_causes(
        self,
        queue: Any,
        reason: str | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        **terms: Unpack[SearchTerms],
    ) -> list[DlqCause]:
        """See `DeadLetterQueue.causes`. With `None` for the queue, returns those of all queues."""
        name = None if queue is None else name_of_queue(queue)
        now = self._engine.clock.timeline_ms()
        wanted = dead_letter_filter(now, reason, older_than, newer_than, retriable, terms)
        return [
            DlqCause(
                name=group.name,
                cause=group.cause,
                count=group.count,
                oldest=ms_to_datetime(group.oldest_ms),
                newest=ms_to_datetime(group.newest_ms),
                newest_id=group.newest_id,
                error=group.error,
                queue=group.queue,
            )
            for group in self._engine.dead_letter_causes(name, wanted)
        ]

    def dlq_len(self, queue: Any) -> int:
        """Returns how many dead letters the queue has."""
        return self._engine.count_dead_letters(name_of_queue(queue))

    def dlq_stats(self, queue: Any) -> DlqStats:
        """See `DeadLetterQueue.stats`."""
        stats = self._engine.dead_letter_stats(name_of_queue(queue))
        return DlqStats(
            stats.by_reason.total(),
            dict(stats.by_reason.most_common()),
            stats.retriable,
            stats.retried,
            optional_datetime(stats.oldest_ms),
            optional_datetime(stats.newest_ms),
        )

    def dlq_retry(self, queue: str, job: Job | str) -> bool:
        """See `DeadLetterQueue.retry`."""
        self._engine.retry_dead_letter(identify(job, None)[0], queue)
        return True

    def dlq_retry_all(
        self,
        queue: Any,
        reason: str | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        *,
        spread: Duration = 0,
        **terms: Unpack[SearchTerms],
    ) -> int:
        """See `DeadLetterQueue.retry_all`."""
        now = self._engine.clock.timeline_ms()
        wanted = dead_letter_filter(now, reason, older_than, newer_than, retriable, terms)
        return self._engine.retry_dead_letters(
            name_of_queue(queue), wanted, to_ms(spread, "spread")
        )

    def dlq_remove(self, queue: str, job: Job | str) -> bool:
        """See `DeadLetterQueue.remove`."""
        self._engine.remove_dead_letter(identify(job, None)[0], queue)
        return True

    def deduplication_owner(self, queue: Any, key: str) -> str | None:
        """See `DeduplicationKeys.owner`."""
        name = name_of_queue(queue)
        return self._engine.key_owner(name, checked_name(key, "key"))

    def deduplication_release(self, queue: Any, key: str) -> bool:
        """See `DeduplicationKeys.release`."""
        name = name_of_queue(queue)
        return self._engine.release_key(name, checked_name(key, "key"))

    def dlq_purge(
        self,
        queue: Any,
        reason: str | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        **terms: Unpack[SearchTerms],
    ) -> int:
        """See `DeadLetterQueue.purge`."""
        now = self._engine.clock.timeline_ms()
        wanted = dead_letter_filter(now, reason, older_than, newer_than, retriable, terms)
        return self._engine.purge_dead_letters(name_of_queue(queue), wanted)

    def stalls_configure(
        self,
        queue: Any,
        enabled: bool = True,
        interval: Duration = 30,
        max_stalls: int = 3,
        grace: Duration = 5,
    ) -> None:
        """See `StallCheck.configure`."""
        settings = stall_settings(enabled, interval, max_stalls, grace)
        self._engine.configure_stalls(name_of_queue(queue), settings)

    def stalls_config(self, queue: Any) -> StallConfig:
        """See `StallCheck.config`."""
        return stall_config(self._engine.get_stall_settings(name_of_queue(queue)))

    def set_concurrency(self, queue: str, bound: int | None, group: str | None = None) -> None:
        """See `QueueLimits.set_concurrency` and `QueueGroup.set_concurrency`."""
        if bound is not None:
            bound = checked_int(bound, "concurrency", 1, MAX_PER_WINDOW)
        self._engine.set_concurrency(queue, group, bound)

    def set_rate_limit(
        self,
        queue: str,
        max: int,
        per: Duration,
        ttl: Duration | None = None,
        group: str | None = None,
    ) -> None:
        """See `QueueLimits.set_rate_limit` and `QueueGroup.set_rate_limit`."""
        max = checked_int(max, "max", 1, MAX_PER_WINDOW)
        per_ms = to_ms(per, "per", zero=False)
        ttl_ms = None if ttl is None else to_ms(ttl, "ttl", zero=False)
        self._engine.set_rate(queue, group, max, per_ms, ttl_ms)

    def clear_rate_limit(self, queue: str, group: str | None = None) -> None:
        """See `QueueLimits.clear_rate_limit`."""
        self._engine.clear_rate(queue, group)

    def cool_down(self, queue: str, duration: Duration, group: str | None = None) -> None:
        """See `QueueLimits.cool_down`."""
        self._engine.cool_down(queue, group, to_ms(duration, "duration"))

    def limit_status(self, queue: str) -> LimitStatus:
        """See `QueueLimits.status`."""
        return self._engine.limits_of(queue).status()

    def pause_group(self, queue: str, group: str, paused: bool) -> None:
        """See `QueueGroup.pause` and `QueueGroup.resume`."""
        self._engine.set_group_paused(queue, group, paused)

    def group_view(self, queue: str, group: str) -> tuple[dict[int, int], int, bool]:
        """Returns the group's waiting jobs by priority, its number of active jobs, and whether it
        is paused."""
        return self._engine.group_of(queue, group)

    def group_names(self, queue: str) -> list[str]:
        """Returns the names of the queue's groups that have jobs or settings, sorted."""
        return self._engine.group_names(queue)

    def scheduler_upsert(
        self,
        queue: Any,
        schedule_id: str,
        *,
        cron: str | None = None,
        every: Duration | None = None,
        tz: str = "UTC",
        limit: int | None = None,
        immediately: bool = False,
        catch_up: bool = False,
        skip_if_no_worker: bool = False,
        prevent_overlap: bool = True,
        job: JobSpec | None = None,
    ) -> Scheduler:
        """See `QueueSchedulers.upsert`."""
        name, checked_id = name_of_queue(queue), checked_name(schedule_id, "id")
        flags = (
            checked_bool(immediately, "immediately"),
            checked_bool(catch_up, "catch_up"),
            checked_bool(skip_if_no_worker, "skip_if_no_worker"),
            checked_bool(prevent_overlap, "prevent_overlap"),
        )
        if limit is not None:
            limit = checked_int(limit, "limit", 1, MAX_RUNS)
        timing = checked_timing(every, cron, tz)
        spec = JobSpec(checked_id) if job is None else job
        return self._engine.upsert_schedule(name, checked_id, timing, limit, flags, spec)

    def scheduler_get(self, queue: Any, schedule_id: str) -> Scheduler | None:
        """See `QueueSchedulers.get`."""
        return self._engine.get_schedule(name_of_queue(queue), checked_name(schedule_id, "id"))

    def scheduler_remove(self, queue: Any, schedule_id: str) -> bool:
        """See `QueueSchedulers.remove`."""
        return self._engine.remove_schedule(name_of_queue(queue), checked_name(schedule_id, "id"))

    def scheduler_list(self, queue: Any = None, *, with_data: bool = True) -> list[Scheduler]:
        """See `ManagerSchedulers.list`. Without data, nothing has to be decoded."""
        return self._engine.list_schedules(
            None if queue is None else name_of_queue(queue), with_data
        )

    def scheduler_preview(self, queue: Any, schedule_id: str, n: int) -> list[datetime]:
        """See `QueueSchedulers.preview`."""
        checked_int(n, "n", 0, MAX_PREVIEW)
        return _with_scheduler(self._engine.preview_schedule, queue, schedule_id, n)

    def scheduler_run_now(self, queue: Any, schedule_id: str) -> Job:
        """See `QueueSchedulers.run_now`."""
        return _with_scheduler(self._engine.run_schedule_now, queue, schedule_id)

    def scheduler_pause(self, queue: Any, schedule_id: str, paused: bool) -> None:
        """See `QueueSchedulers.pause` and `QueueSchedulers.resume`."""
        checked_bool(paused, "paused")
        _with_scheduler(self._engine.set_schedule_paused, queue, schedule_id, paused)

    def scheduler_history(self, queue: Any, schedule_id: str) -> list[ScheduledJob]:
        """See `QueueSchedulers.history`."""
        read = self._engine.schedule_histories
        return _with_scheduler(lambda name, id: read([(name, id)])[0], queue, schedule_id)


def _with_scheduler(
    operation: Callable[Concatenate[str, str, P], T | None],
    queue: Any,
    schedule_id: str,
    /,
    *args: P.args,
    **options: P.kwargs,
) -> T:
    """Runs an operation that returns `None` if there is no such scheduler."""
    name, checked_id = name_of_queue(queue), checked_name(schedule_id, "id")
    result = operation(name, checked_id, *args, **options)
    if result is None:
        raise ValidationError(f"queue {name!r} has no scheduler {checked_id!r}")
    return result


def name_of_queue(queue: Any) -> str:
    """Checks a queue given by name or as a `Queue`, and returns its name."""
    # `add_bulk` distinguishes a Queue from a Job, which has a name too
    return checked_queue_name(queue.name if hasattr(queue, "add_bulk") else queue)


def identify(job: Any, token: str | None) -> tuple[str, str | None]:
    """Returns the id and token of a job given as a `Job` or by id. `token` overrides the job's
    token."""
    if job.__class__ is Job:
        return job._id, job.token if token is None else token
    if isinstance(job, UncommittedJob):
        job._find_in_queue()
    if isinstance(job, Job):
        return job.id, job.token if token is None else token
    if not isinstance(job, str):
        raise ValidationError(f"job must be a Job or a job id, not {shown(job)}")
    return job, token
