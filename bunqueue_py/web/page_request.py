"""`PageRequest`: what every page reads, and how it divides a list into pages."""

from __future__ import annotations

from collections.abc import Iterable
from itertools import islice
from typing import Any, TypeVar

from bunqueue_py._arguments import shown
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.model.figures import QueueOverview
from bunqueue_py.core.util.display import counted
from bunqueue_py.errors import JobNotFoundError
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.reports.changes import SKIP_REASONS, skipped_text
from bunqueue_py.reports.flow_status import FirstFailures
from bunqueue_py.reports.hung_jobs import RETRY_WARNING
from bunqueue_py.web.actions import ACTIONS, LACKS_A_JOB, Query, number_in
from bunqueue_py.web.hiding import Hider
from bunqueue_py.web.redaction import MAX_BYTES_IN_LIST, MAX_BYTES_ON_JOB_PAGE, RedactedJob
from bunqueue_py.web.render import link, without_stray_spaces

T = TypeVar("T")
Values = dict[str, Any]

ROWS = 50
_RESULT = ("done", "count", *(f"skipped_{reason}" for reason in SKIP_REASONS))


class PageRequest:
    """One request for a page."""

    def __init__(self, manager: Manager, query: Query, hider: Hider, may_change: bool) -> None:
        query = without_stray_spaces(query)
        self.manager = manager
        self.query = query
        self.hider = hider
        self.may_change = may_change
        self._failures = FirstFailures(manager, lambda job: RedactedJob(job, hider).error)
        #: `None` for a read-only view, which knows no workers
        self.running_manager = manager if isinstance(manager, QueueManager) else None
        self.queues = manager.overview()
        self.offset = number_in(query, "offset", 1_000_000)
        #: the query without the result of the last action, which links must not repeat
        self.link_query = {k: v for k, v in query.items() if k not in _RESULT}

    def frame(self) -> Values:
        """The values that all pages show."""
        skipped = {each: number_in(self.query, f"skipped_{each}", 1 << 40) for each in SKIP_REASONS}
        return {
            "query": self.link_query,
            "here": link(self.link_query),
            "now": self.manager.now,
            "may_change": self.may_change,
            "first_error": self.first_error,
            "needs_cancelled_job": self.needs_cancelled_job,
            "retry_warning": RETRY_WARNING,
            "lacks_a_job_text": LACKS_A_JOB,
            "is_view": self.running_manager is None,
            "queues": self.queues,
            "dead": sum(queue.counts.failed for queue in self.queues),
            "done": self._result_of_action(any(skipped.values())),
            "skipped_by_action": skipped_text(skipped),
        }

    def _result_of_action(self, has_skipped: bool) -> str | None:
        action = ACTIONS.get(self.query.get("done", ""))
        count = number_in(self.query, "count", 1 << 40)
        if action is None:
            return None
        if count == 0 and "{}" in action.done and not has_skipped:
            return action.if_none or "Nothing was changed: no job matched any more."
        return action.done.format(counted(count, action.unit))

    def chosen_queues(self) -> list[QueueOverview]:
        """The queue that the query names, or all queues."""
        return [queue for queue in self.queues if self.query.get("queue", queue.name) == queue.name]

    def counts(self) -> dict[str, int]:
        """The number of jobs of the chosen queues, by the name of their state."""
        return tab_counts(self.chosen_queues())

    def paged(
        self, items: Iterable[T], size: int = ROWS, *, skipped: int = 0
    ) -> tuple[list[T], Values]:
        """The page of items that the query asks for, and the links to the adjacent pages.
        `skipped` is the number of earlier items that the engine has already left out."""
        start = self.offset - skipped
        rows = list(islice(items, start, start + size + 1))
        return rows[:size], {
            "previous": self.offset
            and link(self.link_query, offset=max(0, self.offset - size) or None),
            "next": len(rows) > size and link(self.link_query, offset=self.offset + size),
        }

    def go_back_to(self, count: int | None) -> None:
        """Changes the request to the last page of `count` items, or else to the first page."""
        last = ((count or 1) - 1) // ROWS * ROWS
        self.offset = last if last < self.offset else 0
        self.link_query["offset"] = str(self.offset)

    def find(self, job_id: str | None, max_bytes: int = MAX_BYTES_IN_LIST) -> RedactedJob | None:
        job = self.manager.get_job(job_id) if job_id else None
        return None if job is None else RedactedJob(job, self.hider, max_bytes)

    def find_many(self, job_ids: Iterable[str]) -> dict[str, RedactedJob]:
        """The jobs that exist, by id. Reads them in one call."""
        jobs = self.manager._engine.get_many(list(job_ids))  # noqa: SLF001
        return {job.id: RedactedJob(job, self.hider) for job in jobs}

    def first_error(self, job: RedactedJob) -> str:
        return job.first_error(self._failures)

    def needs_cancelled_job(self, job: RedactedJob) -> bool:
        return job.needs_cancelled_job(self._failures)

    def job(self) -> RedactedJob:
        """The job that the query names."""
        job_id = self.query.get("id", "")
        job = self.find(job_id, MAX_BYTES_ON_JOB_PAGE)
        if job is None:
            raise JobNotFoundError(f"The job {shown(job_id)} no longer exists.", job_id=job_id)
        return job


def tab_counts(queues: list[QueueOverview]) -> dict[str, int]:
    return {
        "waiting": sum(q.ready for q in queues),
        "running": sum(q.counts.active for q in queues),
        "later": sum(q.counts.delayed + q.counts.waiting_children for q in queues),
        "completed": sum(q.counts.completed for q in queues),
        "dead": sum(q.counts.failed for q in queues),
        "cancelled": sum(q.counts.cancelled for q in queues),
    }
