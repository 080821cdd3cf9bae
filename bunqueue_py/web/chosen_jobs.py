"""The jobs that the filters of the Jobs page choose, now or when a confirmation page was shown.

The dashboard keeps nothing between requests, and an address cannot hold the ids of all matching
jobs. So an action on all matches finds the jobs that have moved on since by their timelines.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from functools import partial

from bunqueue_py._arguments import datetime_to_ms, shown
from bunqueue_py.core.api.listing import load_in_pages
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.api.search_result import SearchResult
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import step_state_of
from bunqueue_py.core.model.search import JobFilter, SearchTerms, job_filter
from bunqueue_py.core.model.selection import Load, Order, Scope, Window, unless_named
from bunqueue_py.core.model.states import ALL_STATES, FINISHED, STATES_BY_WORD, UNFINISHED
from bunqueue_py.errors import ValidationError
from bunqueue_py.reports.delayed_jobs import LATER, find_later
from bunqueue_py.types import JobState
from bunqueue_py.web.hiding import Hider
from bunqueue_py.web.redaction import RedactedJob

_STATES = (JobState.ACTIVE, JobState.WAITING_CHILDREN, *FINISHED)


def last_entry(job: Job, until: datetime) -> str | None:
    """The job's last timeline entry up to that time; `None` if the timeline begins later."""
    return next((entry.state for entry in reversed(job.timeline) if entry.at <= until), None)


def state_at(job: Job, until: datetime) -> JobState:
    """Returns `WAITING` for any ready job, and `UNKNOWN` if the timeline does not tell.

    A timeline does not record when a job became due. If the job has been delayed again since
    `until`, its earlier due time is lost, and it counts as delayed until it started."""
    entry = last_entry(job, until)
    if entry is None:
        return JobState.UNKNOWN
    if entry in _STATES:
        return JobState(entry)
    if job.run_at <= until:
        return JobState.WAITING
    has_slept = entry == "released" and step_state_of(job) is not None
    has_new_due_time = any(until < later.at <= job.run_at for later in job.timeline)
    was_delayed = entry in ("delayed", "retrying") or has_slept or not has_new_due_time
    return JobState.DELAYED if was_delayed else JobState.WAITING


FILTERS = ("queue", "state", "name", "tag", "group", "sequence", "cause", "error", "text")
TABS = {**STATES_BY_WORD, "retrying": ("delayed",)}


class JobList:
    """The jobs that match the filters in a query."""

    def __init__(self, manager: Manager, query: Mapping[str, str], hider: Hider) -> None:
        self._manager = manager
        self._engine = manager._engine  # noqa: SLF001
        self._hider = hider
        self.filters = {name: query[name] for name in FILTERS if name in query}
        self.queue = query.get("queue")
        self.tab = _checked_tab(query.get("state"))
        self.states = ALL_STATES if self.tab is None else tuple(map(JobState, TABS[self.tab]))
        self.terms = SearchTerms(
            name=query.get("name"),
            tag=query.get("tag"),
            group=query.get("group"),
            sequence=query.get("sequence"),
            cause=query.get("cause"),
            error=query.get("error"),
            text=query.get("text"),
        )
        self._wanted = job_filter(self.terms)._replace(retrying=self.tab == "retrying")

    @property
    def is_by_due_time(self) -> bool:
        return self.tab in ("later", "retrying")

    def find(self, offset: int, limit: int, look_at: int, cursor: str | None) -> SearchResult:
        """A page of the list. It may have jobs that match only in a hidden value."""
        if self.is_by_due_time:
            find = partial(find_later, self._manager, self.queue, retrying=self.tab == "retrying")
        else:
            find = partial(self._manager.find_jobs, self.queue, self.states)
        return find(offset=offset, limit=limit, look_at=look_at, cursor=cursor, **self.terms)

    def find_all(self) -> Iterator[Job]:
        """Yields the whole list, which may have jobs that match only in a hidden value."""
        for states, order in self._parts():
            ids = self._ids(Scope(self.queue, states), self._wanted, order)
            yield from load_in_pages(self._engine, ids, states)

    def _parts(self) -> list[tuple[Sequence[JobState], Order]]:
        if self.is_by_due_time:
            return [([state], LATER[state]) for state in self.states]
        return [(self.states, Order.NEWEST)]

    def select(
        self, states: Sequence[JobState], until: datetime, id_range: tuple[str, str] | None = None
    ) -> Iterator[Job]:
        """Yields the jobs that were in the list, and in one of the states, at `until`. The highest
        id comes first. With `id_range`, yields only jobs with ids in that range, and also those
        that have moved on to another unfinished state since.

        As on the command line, unfinished jobs that call a task's `on_failure` are left out unless
        the name filter selects them."""
        if not states:
            return
        wanted = self._wanted._replace(retrying=False)
        scope = Scope(self.queue, states, datetime_to_ms(until, "until"), unless_named(wanted))
        ids = set(self._ids(scope, self._wanted))
        if id_range is not None:
            if not set(states).isdisjoint(UNFINISHED):
                unfinished = scope._replace(states=UNFINISHED)
                unchanged = self._ids(unfinished, wanted)
                ids |= set(self._ids(unfinished._replace(until_ms=None), wanted)) - set(unchanged)
            first, last = id_range
            ids = {job_id for job_id in ids if first <= job_id <= last}
        for job in load_in_pages(self._engine, sorted(ids, reverse=True), ALL_STATES):
            is_visible = RedactedJob(job, self._hider).matches(self.terms)
            if is_visible and self._was_listed(job, states, until):
                yield job

    def _was_listed(self, job: Job, states: Sequence[JobState], until: datetime) -> bool:
        if job.entered_at <= until:
            return job.state in states
        if job.state not in UNFINISHED:
            return False
        if self.tab == "retrying" and last_entry(job, until) != "retrying":
            return False
        earlier = state_at(job, until)
        if earlier is JobState.UNKNOWN:
            has_finished = any(entry.state in (*FINISHED, "retried") for entry in job.timeline)
            return self.tab is None and job.state in states and not has_finished
        return earlier in states and earlier in UNFINISHED

    def _ids(self, scope: Scope, wanted: JobFilter, order: Order = Order.NEWEST) -> Sequence[str]:
        return self._engine.select(scope, wanted, Window(order, Load.IDS)).ids


def _checked_tab(word: str | None) -> str | None:
    if word is None or word in TABS:
        return word
    raise ValidationError(f"state must be among {', '.join(TABS)}, not {shown(word)}")
