"""What the dashboard's buttons do. Each posts to `?do=<name>&...`."""

from __future__ import annotations

import json
from collections.abc import Callable, Container, Mapping, Sequence
from typing import Any, NamedTuple

from bunqueue_py._arguments import ms_to_datetime
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.job import Job, not_found_error
from bunqueue_py.core.model.checks import checked_name
from bunqueue_py.core.model.failure import DEPENDENCY_REASONS
from bunqueue_py.core.model.search import SearchTerms
from bunqueue_py.core.model.states import UNFINISHED, UNSUCCESSFUL_STATES
from bunqueue_py.errors import JobStateError, ValidationError
from bunqueue_py.reports.changes import Changes, changed_error
from bunqueue_py.reports.flow_status import lacks_a_job, retry_flow
from bunqueue_py.reports.hung_jobs import HungJob, hung_jobs
from bunqueue_py.reports.seen import Seen, is_as_seen, seen_state
from bunqueue_py.types import JobState
from bunqueue_py.web.bulk_actions import ON_MATCHING, ON_SELECTED
from bunqueue_py.web.chosen_dead_letters import DeadLetters
from bunqueue_py.web.chosen_jobs import JobList
from bunqueue_py.web.hiding import Hider
from bunqueue_py.web.webhooks import enable_webhook, retry_webhook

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
