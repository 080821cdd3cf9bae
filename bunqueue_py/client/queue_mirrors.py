"""`QueueMirrors`: the manager's methods that repeat a method of `Queue`, with the queue as their
first argument. They exist for backward compatibility, so do not add new operations here."""

from __future__ import annotations

from collections.abc import Iterator
from datetime import datetime
from typing import TYPE_CHECKING, Literal, cast
from zoneinfo import ZoneInfo

from typing_extensions import Unpack

from bunqueue_py._util.durations import to_ms
from bunqueue_py.client.arguments import (
    States,
    checked_concurrency,
    checked_group,
    checked_rate_limit,
    name_to_look_up,
)
from bunqueue_py.client.queue import DeadLetterQueue, Queue
from bunqueue_py.engines.interface import Engine
from bunqueue_py.job import DlqEntry, Job
from bunqueue_py.model.checks import checked_bool, name_of_queue
from bunqueue_py.model.figures import MinuteCount
from bunqueue_py.model.options import JobSpec
from bunqueue_py.model.schedule import ScheduledJob, Scheduler
from bunqueue_py.model.search import SearchTerms
from bunqueue_py.types import (
    DlqConfig,
    DlqStats,
    Duration,
    JobState,
    LimitStatus,
    Reason,
    StallConfig,
    StateName,
)

if TYPE_CHECKING:
    from bunqueue_py.client.base_manager import BaseManager


class QueueMirrors:
    """The methods of `BaseManager` that take a queue and repeat a method of `Queue`."""

    _engine: Engine

    @property
    def _manager(self) -> BaseManager:
        return cast("BaseManager", self)

    def _queue(self, queue: Queue | str) -> Queue:
        return Queue._without_creating(name_of_queue(queue), self._manager)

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
    ) -> Iterator[Job]:
        """See `Queue.iter_jobs`."""
        return self._queue(queue).iter_jobs(states, name=name, tag=tag, group=group)

    def counts_per_priority(self, queue: Queue | str) -> dict[int, int]:
        """See `Queue.counts_per_priority`."""
        return self._queue(queue).counts_per_priority()

    def minute_counts(
        self, queue: Queue | str, kind: Literal["completed", "failed"]
    ) -> list[MinuteCount]:
        """See `Queue.metrics`."""
        return self._queue(queue).metrics(kind)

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
        limit: int = 1000,
    ) -> list[str]:
        """See `Queue.clean`."""
        return self._queue(queue).clean(older_than, state=state, limit=limit)

    def retry_all(
        self,
        queue: Queue | str,
        state: JobState | StateName = JobState.FAILED,
        limit: int | None = None,
        *,
        skip_cancelled: bool | None = None,
    ) -> int:
        """See `Queue.retry_all`."""
        return self._queue(queue).retry_all(state, limit, skip_cancelled=skip_cancelled)

    def promote_all(self, queue: Queue | str, limit: int | None = None) -> int:
        """See `Queue.promote_all`."""
        return self._queue(queue).promote_all(limit)

    def wait_until_empty(self, queue: Queue | str, timeout: Duration | None = None) -> None:
        """See `Queue.wait_until_empty`."""
        self._queue(queue).wait_until_empty(timeout)

    def dlq_configure(
        self,
        queue: Queue | str,
        auto_retry: bool = False,
        retry_interval: Duration = 3600,
        max_retries: int = 3,
        max_age: Duration | None = None,
        max_entries: int | None = None,
    ) -> None:
        """See `DeadLetterQueue.configure`."""
        self._queue(queue).dlq.configure(
            auto_retry, retry_interval, max_retries, max_age, max_entries
        )

    def dlq_config(self, queue: Queue | str) -> DlqConfig:
        """See `DeadLetterQueue.config`."""
        return self._queue(queue).dlq.config

    def dlq_entries(
        self,
        queue: Queue | str,
        reason: Reason | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        offset: int = 0,
        limit: int = 100,
        **terms: Unpack[SearchTerms],
    ) -> list[DlqEntry]:
        """See `DeadLetterQueue.entries`."""
        return self._queue(queue).dlq.entries(
            reason, older_than, newer_than, retriable, offset, limit, **terms
        )

    def dlq_len(self, queue: Queue | str) -> int:
        """Returns how many dead letters the queue has."""
        return len(self._queue(queue).dlq)

    def dlq_stats(self, queue: Queue | str) -> DlqStats:
        """See `DeadLetterQueue.stats`."""
        return self._queue(queue).dlq.stats()

    def dlq_retry(self, queue: Queue | str, job: Job | str) -> bool:
        """See `DeadLetterQueue.retry`."""
        return DeadLetterQueue(self._manager, name_to_look_up(queue)).retry(job)

    def dlq_retry_all(
        self,
        queue: Queue | str,
        reason: Reason | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        *,
        spread: Duration = 0,
        skip_cancelled: bool | None = None,
        **terms: Unpack[SearchTerms],
    ) -> int:
        """See `DeadLetterQueue.retry_all`."""
        return self._queue(queue).dlq.retry_all(
            reason,
            older_than,
            newer_than,
            retriable,
            spread=spread,
            skip_cancelled=skip_cancelled,
            **terms,
        )

    def dlq_remove(self, queue: Queue | str, job: Job | str) -> bool:
        """See `DeadLetterQueue.remove`."""
        return DeadLetterQueue(self._manager, name_to_look_up(queue)).remove(job)

    def deduplication_owner(self, queue: Queue | str, key: str) -> str | None:
        """See `DeduplicationKeys.owner`."""
        return self._queue(queue).deduplication.owner(key)

    def deduplication_release(self, queue: Queue | str, key: str) -> bool:
        """See `DeduplicationKeys.release`."""
        return self._queue(queue).deduplication.release(key)

    def dlq_purge(
        self,
        queue: Queue | str,
        reason: Reason | None = None,
        older_than: Duration | datetime | None = None,
        newer_than: Duration | datetime | None = None,
        retriable: bool | None = None,
        **terms: Unpack[SearchTerms],
    ) -> int:
        """See `DeadLetterQueue.purge`."""
        return self._queue(queue).dlq.purge(reason, older_than, newer_than, retriable, **terms)

    def stalls_configure(
        self,
        queue: Queue | str,
        enabled: bool = True,
        interval: Duration = 30,
        max_stalls: int = 3,
        grace: Duration = 5,
    ) -> None:
        """See `StallCheck.configure`."""
        self._queue(queue).stalls.configure(enabled, interval, max_stalls, grace)

    def stalls_config(self, queue: Queue | str) -> StallConfig:
        """See `StallCheck.config`."""
        return self._queue(queue).stalls.config

    def set_concurrency(
        self, queue: Queue | str, bound: int | None, group: str | None = None
    ) -> None:
        """See `QueueLimits.set_concurrency` and `QueueGroup.set_concurrency`."""
        group = None if group is None else checked_group(group)
        self._engine.set_concurrency(name_to_look_up(queue), group, checked_concurrency(bound))

    def set_rate_limit(
        self,
        queue: Queue | str,
        max: int,
        per: Duration,
        ttl: Duration | None = None,
        group: str | None = None,
    ) -> None:
        """See `QueueLimits.set_rate_limit` and `QueueGroup.set_rate_limit`."""
        group = None if group is None else checked_group(group)
        self._engine.set_rate(name_to_look_up(queue), group, *checked_rate_limit(max, per, ttl))

    def clear_rate_limit(self, queue: Queue | str, group: str | None = None) -> None:
        """See `QueueLimits.clear_rate_limit`."""
        group = None if group is None else checked_group(group)
        self._engine.clear_rate(name_to_look_up(queue), group)

    def cool_down(self, queue: Queue | str, duration: Duration, group: str | None = None) -> None:
        """See `QueueLimits.cool_down`."""
        group = None if group is None else checked_group(group)
        self._engine.cool_down(name_to_look_up(queue), group, to_ms(duration, "duration"))

    def limit_status(self, queue: Queue | str) -> LimitStatus:
        """See `QueueLimits.status`."""
        return self._engine.limits_of(name_to_look_up(queue)).status()

    def pause_group(self, queue: Queue | str, group: str, paused: bool) -> None:
        """See `QueueGroup.pause` and `QueueGroup.resume`."""
        self._engine.set_group_paused(
            name_to_look_up(queue), checked_group(group), checked_bool(paused, "paused")
        )

    def group_names(self, queue: Queue | str) -> list[str]:
        """Returns the names of the queue's groups that have jobs or settings, sorted."""
        return self._engine.group_names(name_to_look_up(queue))

    def scheduler_upsert(
        self,
        queue: Queue | str,
        schedule_id: str,
        *,
        cron: str | None = None,
        every: Duration | None = None,
        tz: str | ZoneInfo = "UTC",
        limit: int | None = None,
        immediately: bool = False,
        catch_up: bool = False,
        skip_if_no_worker: bool = False,
        prevent_overlap: bool = True,
        job: JobSpec | None = None,
    ) -> Scheduler:
        """See `QueueSchedulers.upsert`."""
        return self._queue(queue).schedulers.upsert(
            schedule_id,
            cron=cron,
            every=every,
            tz=tz,
            limit=limit,
            immediately=immediately,
            catch_up=catch_up,
            skip_if_no_worker=skip_if_no_worker,
            prevent_overlap=prevent_overlap,
            job=job,
        )

    def scheduler_get(self, queue: Queue | str, schedule_id: str) -> Scheduler | None:
        """See `QueueSchedulers.get`."""
        return self._queue(queue).schedulers.get(schedule_id)

    def scheduler_remove(self, queue: Queue | str, schedule_id: str) -> bool:
        """See `QueueSchedulers.remove`."""
        return self._queue(queue).schedulers.remove(schedule_id)

    def scheduler_preview(self, queue: Queue | str, schedule_id: str, n: int) -> list[datetime]:
        """See `QueueSchedulers.preview`."""
        return self._queue(queue).schedulers.preview(schedule_id, n)

    def scheduler_run_now(self, queue: Queue | str, schedule_id: str) -> Job:
        """See `QueueSchedulers.run_now`."""
        return self._queue(queue).schedulers.run_now(schedule_id)

    def scheduler_pause(self, queue: Queue | str, schedule_id: str, paused: bool) -> None:
        """See `QueueSchedulers.pause` and `QueueSchedulers.resume`."""
        schedulers = self._queue(queue).schedulers
        (schedulers.pause if checked_bool(paused, "paused") else schedulers.resume)(schedule_id)

    def scheduler_history(self, queue: Queue | str, schedule_id: str) -> list[ScheduledJob]:
        """See `QueueSchedulers.history`."""
        return self._queue(queue).schedulers.history(schedule_id)
