"""`queue.dlq`: the dead letters of a queue."""

from __future__ import annotations

from collections.abc import Sequence
from datetime import datetime
from types import EllipsisType
from typing import Any, Generic

from typing_extensions import TypeVar, Unpack

from bunqueue_py._arguments import optional_datetime, to_ms
from bunqueue_py.core.api.arguments import check_page
from bunqueue_py.core.api.dead_letter_entry import DlqEntry, dlq_entry
from bunqueue_py.core.api.queue_part import QueuePart
from bunqueue_py.core.job import Job, id_of_job
from bunqueue_py.core.model.checks import checked_bool
from bunqueue_py.core.model.queue_settings import dead_letter_filter, dlq_config, dlq_settings
from bunqueue_py.core.model.search import JobFilter, SearchTerms
from bunqueue_py.core.model.selection import Load, Order, Scope, Window
from bunqueue_py.core.model.states import UNSUCCESSFUL_STATES
from bunqueue_py.types import DlqCause, DlqConfig, DlqStats, Duration, JobState, Reason

Data = TypeVar("Data", default=Any)
Result = TypeVar("Result", default=Any)


def retried_states(skip_cancelled: bool) -> Sequence[JobState]:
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

        Jobs that were unrecoverable or have expired are not retried automatically. A queue keeps at
        most 10,000 cancelled jobs.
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
        states = retried_states(skip_cancelled)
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
