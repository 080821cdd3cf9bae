"""What the buttons do. Each posts to `?do=<name>&...`."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from bunqueue_py._util.durations import ms_to_datetime
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.errors import JobStateError, ValidationError
from bunqueue_py.job import not_found_error
from bunqueue_py.model.checks import checked_name
from bunqueue_py.model.failure import DEPENDENCY_REASONS
from bunqueue_py.model.search import SearchTerms
from bunqueue_py.model.state_words import UNSUCCESSFUL_STATES
from bunqueue_py.reports.changes import Changes, changed_error
from bunqueue_py.reports.flow_status import lacks_a_job, retry_flow
from bunqueue_py.reports.seen_states import is_as_seen, seen_state
from bunqueue_py.types import JobState
from bunqueue_py.web.bulk import ON_MATCHING, ON_SELECTED
from bunqueue_py.web.dead_letters import DeadLetters
from bunqueue_py.web.hiding import Hider
from bunqueue_py.web.job_list import JobList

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
    )


def chosen_dead_letters(manager: BaseManager, query: Query, hider: Hider) -> DeadLetters:
    """Returns the dead letters that the query's filters select. A button passes `until`, to exclude
    jobs that have failed since its page was rendered."""
    until = ms_to_datetime(number_in(query, "until", 1 << 44)) if "until" in query else None
    return DeadLetters(manager, hider, exact_terms(query), until)


def _retry_dead_letters(manager: BaseManager, query: Query, hider: Hider) -> Changes:
    return chosen_dead_letters(manager, query, hider).retry(
        query["queue"],
        spread=number_in(query, "spread", 7 * 86_400),
    )


def _purge_dead_letters(manager: BaseManager, query: Query, hider: Hider) -> Changes:
    return chosen_dead_letters(manager, query, hider).purge(query["queue"])


def _change_one(manager: BaseManager, query: Query, hider: Hider) -> Changes:
    """Runs the action of a button for one job. Raises an error that says why, if it is skipped."""
    job = manager.get_job(query["id"])
    if job is None:
        raise not_found_error(query["id"])
    do = query["do"]
    if not is_as_seen(job, query.get("seen")):
        raise changed_error(job.id)
    changes = Changes(manager.backend)
    if do not in _RETRIED_STATES:
        ON_SELECTED[f"{do}-selected"].run(changes, [job])
    elif job.state in _RETRIED_STATES[do]:
        if job.failed_reason in DEPENDENCY_REASONS and lacks_a_job(manager, job.id):
            raise JobStateError(f"Nothing was retried. {LACKS_A_JOB}")
        changes.retry_one(job)
    else:
        raise changed_error(job.id)
    return changes


def _change_selected(manager: BaseManager, query: Query, hider: Hider) -> Changes:
    """In the query, `seen` has the state of each job in `ids`."""
    ids = query["ids"].split()
    seen = dict(zip(ids, query.get("seen", "").split(), strict=False))
    jobs = manager.backend.get_many(list(dict.fromkeys(ids)))
    changes = Changes(manager.backend)
    changes.skipped["gone"] = len(set(ids)) - len(jobs)
    ON_SELECTED[query["do"]].run(changes, (j for j in jobs if is_as_seen(j, seen.get(j.id))))
    changes.expect(len(set(ids)))
    return changes


def _change_matching(manager: BaseManager, query: Query, hider: Hider) -> Changes:
    """Applies a bulk action to the jobs that the confirmation page has counted.

    In the query, `until` is the time of that page, `first` and `last` are the lowest and highest
    ids of its jobs, and `seen` has their states. The time alone would include a job that was added
    or changed later in the same millisecond."""
    action = ON_MATCHING[query["do"]]
    until = ms_to_datetime(number_in(query, "until", 1 << 44))
    id_range = query.get("first", ""), query["last"]
    jobs = action.matching_jobs(JobList(manager, query, hider), until, id_range)
    seen = query.get("seen", "").split()
    changes = Changes(manager.backend)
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


def _send_signal(manager: BaseManager, query: Query) -> None:
    if not manager.signal(query["id"], *signal_of(query)):
        raise JobStateError(
            "The job has finished, its wait has timed out, or another value came first."
        )


def _retry_flow(manager: BaseManager, query: Query, hider: Hider) -> int:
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
    page, in which `{}` stands for the number of jobs. `if_none`: the message if that is 0."""

    needs: tuple[str, ...]
    run: Callable[[BaseManager, Query, Hider], object]
    done: str
    if_none: str = ""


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
}


def act(manager: BaseManager, query: Query, hider: Hider, back: Query) -> dict[str, Any]:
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
