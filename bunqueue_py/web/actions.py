"""What the buttons do, and which jobs they concern. Each posts to `?do=<name>&...`."""

from __future__ import annotations

import json
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from datetime import datetime
from functools import partial
from itertools import filterfalse, islice
from typing import Any, NamedTuple

from bunqueue_py._arguments import datetime_to_ms, ms_to_datetime, shown
from bunqueue_py.core.api.arguments import MAX_PAGE, causes_of, load_in_pages
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.api.search_result import SearchResult
from bunqueue_py.core.job import Job, not_found_error, turns_of
from bunqueue_py.core.model.checks import (
    ALL_STATES,
    FINISHED,
    NOT_ACTIVE,
    STATES_BY_WORD,
    UNFINISHED,
    UNSUCCESSFUL_STATES,
    checked_name,
)
from bunqueue_py.core.model.failure import DEPENDENCY_REASONS
from bunqueue_py.core.model.rows import record_without_data, step_state_of
from bunqueue_py.core.model.search import (
    ALL_JOBS,
    JobFilter,
    Load,
    Order,
    Scope,
    SearchTerms,
    Window,
    count_causes,
    job_filter,
    unless_named,
)
from bunqueue_py.errors import JobStateError, ValidationError
from bunqueue_py.reports.changes import Changes, changed_error
from bunqueue_py.reports.jobs import LATER, HungJob, find_later, hung_jobs, lacks_a_job, retry_flow
from bunqueue_py.reports.seen import Seen, is_as_seen, seen_state
from bunqueue_py.types import DlqCause, JobState
from bunqueue_py.web.hiding import Hider
from bunqueue_py.web.redaction import RedactedJob, awaited_signal
from bunqueue_py.web.webhooks import enable_webhook, retry_webhook

# -- earlier state ---------------------------------------------------------------------------------
# The state that an unfinished job had when a confirmation page was shown.
#
# The dashboard keeps nothing between requests, and an address cannot hold the ids of all matching
# jobs. So an action on all matches finds the jobs that have moved on since by their timelines.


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


# -- dead letters ----------------------------------------------------------------------------------
# The dead letters that a page counts or a button changes.
#
# An engine does not know which tags and groups the dashboard hides, so its counts would confirm a
# guess at a hidden value. If a filter could match a hidden value, the dashboard therefore checks
# and changes each job itself.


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


# -- job list --------------------------------------------------------------------------------------
# The jobs that the filters of the Jobs page choose.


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


# -- bulk ------------------------------------------------------------------------------------------
# Run now, Retry, Cancel and Remove for many jobs: for the selected ones (`do=cancel-selected`), or
# for all that match the filters of the Jobs page (`do=cancel-matching`).


MAX_JOBS = 100_000
"""The most jobs in one action, so that its request ends before a browser or proxy gives up."""


def _retry(changes: Changes, jobs: list[Job]) -> None:
    changes.retry([job for job in jobs if job.state in UNSUCCESSFUL_STATES])


def _retry_matching(changes: Changes, jobs: list[Job]) -> None:
    changes.retry([job for job in jobs if job.state in UNSUCCESSFUL_STATES], found_by=ALL_JOBS)


def _cancel(changes: Changes, jobs: list[Job]) -> None:
    changes.cancel({job.id: job.queue for job in jobs}, turns_of(jobs), "in the dashboard")


def _remove(changes: Changes, jobs: list[Job]) -> None:
    unfinished = [job for job in jobs if job.state in UNFINISHED]
    changes.remove_unfinished({job.id: job.queue for job in unfinished}, turns_of(unfinished))
    for state in FINISHED:
        changes.remove_finished([job.id for job in jobs if job.state is state], state)


class BulkAction(NamedTuple):
    """An action on many jobs.

    - `states`: the states of the jobs that the action applies to.
    - `rule`: the same restriction in words, for the user.
    - `change`: changes the jobs, which come oldest first."""

    name: str
    label: str
    states: tuple[JobState, ...]
    rule: str
    change: Callable[[Changes, list[Job]], None]
    done: str

    def applies_to(self, job: Job) -> bool:
        return job.state in self.states and not (self is PROMOTE and awaited_signal(job))

    def states_in(self, job_list: JobList) -> list[JobState]:
        states = [state for state in job_list.states if state in self.states]
        if self.name == "retry" and job_list.tab is None:
            states.remove(JobState.CANCELLED)  # Only their own tab runs all cancelled jobs again.
        return states

    def matching_jobs(
        self, job_list: JobList, until: datetime, id_range: tuple[str, str] | None = None
    ) -> list[Job]:
        """Up to `MAX_JOBS` jobs of `JobList.select`, without their data, which may not fit in
        memory."""
        jobs = job_list.select(self.states_in(job_list), until, id_range)
        if self is PROMOTE:
            jobs = filterfalse(awaited_signal, jobs)
        return [job.detach(with_data=False) for job in islice(jobs, MAX_JOBS)]

    def run(self, changes: Changes, jobs: Iterable[Job]) -> None:
        self.change(changes, sorted(jobs, key=lambda job: job.id))  # Ids begin with a time.


PROMOTE = BulkAction(
    name="promote",
    label="Run now",
    states=(JobState.DELAYED,),
    rule="only jobs that wait for a time can run now",
    change=Changes.promote,
    done="Made {} ready.",
)
RETRY = BulkAction(
    name="retry",
    label="Retry",
    states=UNSUCCESSFUL_STATES,
    rule="only dead letters and cancelled jobs can be retried",
    change=_retry,
    done="Retried {}.",
)
CANCEL = BulkAction(
    name="cancel",
    label="Cancel",
    states=UNFINISHED,
    rule="only unfinished jobs can be cancelled",
    change=_cancel,
    done="Cancelled {}.",
)
REMOVE = BulkAction(
    name="remove",
    label="Remove",
    states=NOT_ACTIVE,
    rule="only jobs that are not running can be removed",
    change=_remove,
    done="Removed {}.",
)

BULK_ACTIONS = (PROMOTE, RETRY, CANCEL, REMOVE)
ON_SELECTED = {f"{action.name}-selected": action for action in BULK_ACTIONS}
ON_MATCHING = {f"{action.name}-matching": action for action in BULK_ACTIONS}
ON_MATCHING["retry-matching"] = RETRY._replace(change=_retry_matching)


# -- actions ---------------------------------------------------------------------------------------


Query = Mapping[str, str]

LACKS_A_JOB = "A job that this flow needs was removed, so the flow can only be started anew."

_RETRIED_STATES = {"retry": UNSUCCESSFUL_STATES, "run-again": (JobState.COMPLETED,)}


def number_in(query: Query, name: str, maximum: int) -> int:
    """The query parameter of that name as a number; 0 if it is missing."""
    text = query.get(name, "0")
    if not text.isdecimal() or len(text) > 20 or int(text) > maximum:
        raise ValidationError(f"{name} must be a number from 0 to {maximum:,}")
    return int(text)


def exact_terms(query: Query) -> SearchTerms:
    """The filters that jobs and dead letters have in common."""
    return SearchTerms(
        name=query.get("name"),
        cause=query.get("cause"),
        tag=query.get("tag"),
        group=query.get("group"),
        sequence=query.get("sequence"),
    )


def chosen_dead_letters(manager: Manager, query: Query, hider: Hider) -> DeadLetters:
    """Returns the dead letters that the query's filters select. A button passes `until`, to exclude
    jobs that have failed since its page was rendered."""
    until = ms_to_datetime(number_in(query, "until", 1 << 44)) if "until" in query else None
    return DeadLetters(manager, hider, exact_terms(query), until)


def _retry_dead_letters(manager: Manager, query: Query, hider: Hider) -> Changes:
    return chosen_dead_letters(manager, query, hider).retry(
        query["queue"],
        spread=number_in(query, "spread", 7 * 86_400),
    )


def _purge_dead_letters(manager: Manager, query: Query, hider: Hider) -> Changes:
    return chosen_dead_letters(manager, query, hider).purge(query["queue"])


def _changes_of(manager: Manager, jobs: Sequence[Job]) -> Changes:
    """Returns the `Changes` that skip each of these jobs if it changes after it was read."""
    return Changes(manager.backend, max((Seen.of(job).entered_ms for job in jobs), default=None))


def _change_one(manager: Manager, query: Query, hider: Hider) -> Changes:
    """Runs the action of a button for one job. Raises an error that says why, if it is skipped."""
    job = manager.get_job(query["id"])
    if job is None:
        raise not_found_error(query["id"])
    do = query["do"]
    if not is_as_seen(job, Seen.parse(query.get("seen"))):
        raise changed_error(job.id)
    changes = _changes_of(manager, [job])
    if do not in _RETRIED_STATES:
        ON_SELECTED[f"{do}-selected"].run(changes, [job])
    elif job.state in _RETRIED_STATES[do]:
        if job.failed_reason in DEPENDENCY_REASONS and lacks_a_job(manager, job.id):
            raise JobStateError(f"Nothing was retried. {LACKS_A_JOB}")
        changes.retry_one(job)
    else:
        raise changed_error(job.id)
    return changes


def _change_selected(manager: Manager, query: Query, hider: Hider) -> Changes:
    """In the query, `seen` has a `Seen` for each job in `ids`."""
    ids = query["ids"].split()
    seen = dict(zip(ids, map(Seen.parse, query.get("seen", "").split()), strict=False))
    jobs = manager.backend.get_many(list(dict.fromkeys(ids)))
    unchanged = [job for job in jobs if is_as_seen(job, seen.get(job.id))]
    changes = _changes_of(manager, unchanged)
    changes.skipped["gone"] = len(set(ids)) - len(jobs)
    ON_SELECTED[query["do"]].run(changes, unchanged)
    changes.expect(len(set(ids)))
    return changes


def _change_matching(manager: Manager, query: Query, hider: Hider) -> Changes:
    """Applies a bulk action to the jobs that the confirmation page has counted.

    In the query, `until` is the time of that page, `first` and `last` are the lowest and highest
    ids of its jobs, and `seen` has their states. The time alone would include a job that was added
    or changed later in the same millisecond."""
    action = ON_MATCHING[query["do"]]
    until_ms = number_in(query, "until", 1 << 44)
    id_range = query.get("first", ""), query["last"]
    jobs = action.matching_jobs(JobList(manager, query, hider), ms_to_datetime(until_ms), id_range)
    seen = query.get("seen", "").split()
    changes = Changes(manager.backend, until_ms)
    action.run(changes, (job for job in jobs if seen_state(job) in seen))
    return changes


def signal_of(query: Query) -> tuple[str, Any]:
    """The name and the value of the signal in the form."""
    name = checked_name(query.get("name", ""), "the signal's name")
    try:
        return name, json.loads(query.get("value", "null"))
    except (ValueError, RecursionError) as error:
        raise ValidationError(
            f'The value is not valid JSON ({error}). Write, for example, true or "some text".'
        ) from None


def _send_signal(manager: Manager, query: Query) -> None:
    if not manager.signal(query["id"], *signal_of(query)):
        raise JobStateError(
            "The job has finished, its wait has timed out, or another value came first."
        )


def _retry_flow(manager: Manager, query: Query, hider: Hider) -> int:
    include_cancelled = bool(number_in(query, "include_cancelled", 1))
    remedy = 'To run cancelled jobs too, choose "Retry the flow" again'
    try:
        return retry_flow(manager, query["id"], include_cancelled, remedy)
    except JobStateError as error:
        if lacks_a_job(manager, query["id"]):
            raise JobStateError(f"Nothing was retried. {LACKS_A_JOB}") from None
        text = str(error)
        raise JobStateError(f"{text[0].upper()}{text[1:]}.", job_id=error.job_id) from None


class Action(NamedTuple):
    """What a button does. `needs`: the required query parameters. `done`: the message on the next
    page, in which `{}` stands for the number of changed jobs, or of another `unit`. `if_none`: the
    message if that is 0."""

    needs: tuple[str, ...]
    run: Callable[[Manager, Query, Hider], object]
    done: str
    if_none: str = ""
    unit: str = "job"


_QUEUE = ("queue",)
_ID = ("id",)
_BOTH = ("queue", "id")
_BOUNDS = ("until", "last")

ACTIONS = {
    "pause": Action(_QUEUE, lambda m, q, _: m.pause(q["queue"]), "Paused. Running jobs continue."),
    "resume": Action(_QUEUE, lambda m, q, _: m.resume(q["queue"]), "The queue is resumed."),
    "retry": Action(_ID, _change_one, "The job will run again."),
    "run-again": Action(_ID, _change_one, "The job will run again."),
    "promote": Action(_ID, _change_one, "Made {} ready."),
    "cancel": Action(_ID, _change_one, "Cancelled {}."),
    "remove": Action(_ID, _change_one, "Removed {}."),
    "retry-flow": Action(
        _ID,
        _retry_flow,
        "Retried {}.",
        "Nothing was retried: the flow needs no failed job.",
    ),
    "cancel-flow": Action(
        _ID,
        lambda m, q, _: m._flow(q["id"]).cancel("in the dashboard"),  # noqa: SLF001
        "Cancelled {}.",
        "Nothing was cancelled: all jobs of the flow had already finished.",
    ),
    "signal": Action(_ID, lambda m, q, _: _send_signal(m, q), "The signal was sent."),
    **{do: Action(("ids",), _change_selected, each.done) for do, each in ON_SELECTED.items()},
    **{do: Action(_BOUNDS, _change_matching, each.done) for do, each in ON_MATCHING.items()},
    "retry-all": Action(_QUEUE, _retry_dead_letters, "Retried {}."),
    "purge": Action(_QUEUE, _purge_dead_letters, "Removed {}."),
    "run-now": Action(
        _BOTH,
        lambda m, q, _: not m.schedulers.run_now(q["queue"], q["id"]).duplicate,
        "Added {}.",
        "No job was added: an unfinished job has the same custom id or deduplication key.",
    ),
    "pause-schedule": Action(
        _BOTH, lambda m, q, _: m.schedulers.pause(q["queue"], q["id"]), "The schedule is paused."
    ),
    "resume-schedule": Action(
        _BOTH, lambda m, q, _: m.schedulers.resume(q["queue"], q["id"]), "The schedule is resumed."
    ),
    "retry-webhook": Action(
        _ID,
        retry_webhook,
        "Retried {}.",
        "Nothing was retried: no event is dead any more.",
        "event",
    ),
    "enable-webhook": Action(_ID, enable_webhook, "The webhook is enabled."),
}


def act(manager: Manager, query: Query, hider: Hider, back: Query) -> dict[str, Any]:
    """Runs the action. Returns the query of the next page: `back`, with the action's result.
    In the query, `confirmed` is the number of jobs on the confirmation page."""
    action = ACTIONS.get(query.get("do", ""))
    if action is None or any(name not in query for name in action.needs):
        raise ValidationError("the address does not name a valid action")
    confirmed = number_in(query, "confirmed", 1 << 40)
    result = action.run(manager, query, hider)
    page = {**back, "done": query["do"]}
    if not isinstance(result, Changes):
        return {**page, "count": int(result) if isinstance(result, int) else None}
    result.expect(confirmed)
    skipped = {f"skipped_{reason}": count for reason, count in result.skipped.items() if count}
    return {**page, "count": result.done, **skipped}


# -- questions -------------------------------------------------------------------------------------
# Asks before a button starts a job beside one that still runs.


RERUNS = {"retry": "Retry", "run-again": "Run again", "promote": "Run now"}
"""The actions that start one job again, with the labels of their buttons."""


def question_before(manager: Manager, action: Query) -> Query | None:
    """Returns the query of a confirmation page if the action would start a job beside one that
    should run alone, and otherwise `None`. Checking when the button is pressed also covers a page
    that was rendered before that job started or hung."""
    if "id" not in action or "anyway" in action:
        return None
    if action.get("do") == "run-now" and "queue" in action:
        return {**action, "page": "confirm"} if overlapping_jobs(manager, action) else None
    if action.get("do") not in RERUNS or not hung_jobs(manager, action["id"]):
        return None
    return {"page": "job", "id": action["id"], "ask": action["do"], "seen": action.get("seen", "")}


def overlapping_jobs(manager: Manager, query: Query) -> list[str]:
    """Returns the ids of a schedule's unfinished jobs, if the schedule prevents overlaps."""
    scheduler = manager.schedulers.get(query["queue"], query["id"])
    if scheduler is None or not scheduler.prevent_overlap:
        return []
    history = manager.schedulers.history(query["queue"], query["id"])
    return [each.job_id for each in history if each.state in UNFINISHED]


def hung_among(manager: Manager, job_ids: Container[str]) -> list[HungJob]:
    return [hung for hung in hung_jobs(manager) if hung.run.job_id in job_ids]
