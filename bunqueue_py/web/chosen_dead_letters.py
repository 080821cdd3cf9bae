"""The dead letters that a page counts or a button changes.

An engine does not know which tags and groups the dashboard hides, so its counts would confirm a
guess at a hidden value. If a filter could match a hidden value, the dashboard therefore checks
and changes each job itself.
"""

from __future__ import annotations

from datetime import datetime

from bunqueue_py._arguments import datetime_to_ms
from bunqueue_py.core.api.arguments import MAX_PAGE
from bunqueue_py.core.api.listing import causes_of
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import record_without_data
from bunqueue_py.core.model.search import SearchTerms, count_causes, job_filter
from bunqueue_py.errors import ValidationError
from bunqueue_py.reports.changes import Changes
from bunqueue_py.types import DlqCause, JobState
from bunqueue_py.web.hiding import Hider
from bunqueue_py.web.redaction import RedactedJob


class DeadLetters:
    """The dead letters that match the terms, and that failed no later than `until`."""

    def __init__(
        self, manager: Manager, hider: Hider, terms: SearchTerms, until: datetime | None
    ) -> None:
        self._manager = manager
        self._hider = hider
        self._terms = terms
        self._until = until
        self._until_ms = None if until is None else datetime_to_ms(until, "until")
        self.checks_each_job = hider.affects(terms)

    def causes(self, queue: str | None) -> list[DlqCause]:
        if not self.checks_each_job:
            return self._manager.dlq_causes(queue, older_than=self._until, **self._terms)
        records = map(record_without_data, self._visible(queue))
        return causes_of(count_causes(records))

    def retry(self, queue: str, *, spread: int) -> Changes:
        changes = Changes(self._manager.backend, self._until_ms)
        if not self.checks_each_job:
            changes.done = self._manager.backend.retry_dead_letters(
                queue,
                job_filter(self._terms),
                spread_ms=spread * 1000,
                until_ms=self._until_ms,
            )
            changes.skipped["blocked"] = sum(cause.count for cause in self.causes(queue))
        elif spread:
            raise ValidationError(
                "A dashboard that hides values cannot spread the retries of a tag, a group or a "
                "sequence. Retry the jobs all at once, or use the command line."
            )
        else:
            changes.retry(self._visible(queue), found_by=job_filter(self._terms))
        return changes

    def purge(self, queue: str) -> Changes:
        changes = Changes(self._manager.backend, self._until_ms)
        if self.checks_each_job:
            changes.remove_finished([job.id for job in self._visible(queue)], JobState.FAILED)
        else:
            changes.done = self._manager.backend.purge_dead_letters(
                queue, job_filter(self._terms), until_ms=self._until_ms
            )
        return changes

    def _visible(self, queue: str | None) -> list[Job]:
        """The jobs that also match without their hidden values, oldest first."""
        found = self._manager.find_jobs(
            queue, "failed", limit=MAX_PAGE, look_at=MAX_PAGE, **self._terms
        )
        return [
            job
            for job in reversed(found.jobs)
            if (self._until is None or job.entered_at <= self._until)
            and RedactedJob(job, self._hider).matches(self._terms)
        ]
