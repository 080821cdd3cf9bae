"""What the buttons do. Each posts to `?do=<name>&...`."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from bunqueue_py._util.durations import ms_to_datetime
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.client.queue import queue_without_creating
from bunqueue_py.errors import JobStateError, ValidationError
from bunqueue_py.model.checks import checked_name
from bunqueue_py.model.failure import CANCELLED_REASONS
from bunqueue_py.model.search import SearchTerms
from bunqueue_py.reports.flow_status import retry_flow
from bunqueue_py.web.bulk import ON_MATCHING, ON_SELECTED
from bunqueue_py.web.dead_letters import DeadLetters
from bunqueue_py.web.job_list import JobList
from bunqueue_py.web.redaction import Hider

Query = Mapping[str, str]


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


def skips_cancelled(query: Query) -> bool:
    return bool(number_in(query, "skip_cancelled", 1))


def _retry_dead_letters(manager: BaseManager, query: Query, hider: Hider) -> int:
    return chosen_dead_letters(manager, query, hider).retry(
        query["queue"],
        spread=number_in(query, "spread", 7 * 86_400),
        skip_cancelled=skips_cancelled(query),
    )


def _purge_dead_letters(manager: BaseManager, query: Query, hider: Hider) -> int:
    return chosen_dead_letters(manager, query, hider).purge(query["queue"])


def _change_selected(manager: BaseManager, query: Query, hider: Hider) -> int:
    action = ON_SELECTED[query["do"]]
    return action.run(manager, manager._engine.get_many(query["ids"].split()), action.states)  # noqa: SLF001


def _change_matching(manager: BaseManager, query: Query, hider: Hider) -> int:
    """Applies a bulk action to the jobs that match the query, and returns how many it changed.

    In the query, `until` is the time of the confirmation page, and `last` is the highest id that
    the page counted. The time alone would include a job that was added later in the same
    millisecond."""
    action = ON_MATCHING[query["do"]]
    job_list = JobList(manager, query, hider)
    until = ms_to_datetime(number_in(query, "until", 1 << 44))
    jobs = [job for job in action.matching_jobs(job_list, until) if job.id <= query["last"]]
    if skips_cancelled(query):
        jobs = [job for job in jobs if job.failed_reason not in CANCELLED_REASONS]
    return action.run(manager, jobs, action.states_in(job_list))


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
        text = str(error)
        raise JobStateError(f"{text[0].upper()}{text[1:]}.", job_id=error.job_id) from None


class Action(NamedTuple):
    """What a button does. `needs`: the required query parameters. `done`: the message on the next
    page, in which `{}` stands for the number of jobs."""

    needs: tuple[str, ...]
    run: Callable[[BaseManager, Query, Hider], object]
    done: str


_QUEUE = ("queue",)
_ID = ("id",)
_BOTH = ("queue", "id")
_BOUNDS = ("until", "last")

ACTIONS = {
    "pause": Action(_QUEUE, lambda m, q, _: m.pause(q["queue"]), "Paused. Running jobs continue."),
    "resume": Action(_QUEUE, lambda m, q, _: m.resume(q["queue"]), "The queue is resumed."),
    # `dlq.retry` accepts only a dead letter. Someone else may have retried the job since the page
    # was rendered.
    "retry": Action(
        _BOTH,
        lambda m, q, _: queue_without_creating(q["queue"], m).dlq.retry(q["id"]),
        "The job will run again.",
    ),
    "run-again": Action(_ID, lambda m, q, _: m.retry(q["id"]), "The job will run again."),
    "promote": Action(_ID, lambda m, q, _: m.promote(q["id"]), "The job is ready."),
    "cancel": Action(_ID, lambda m, q, _: m.cancel(q["id"], "in the dashboard"), "Cancelled {}."),
    "retry-flow": Action(_ID, _retry_flow, "Retried {}."),
    "cancel-flow": Action(
        _ID,
        lambda m, q, _: m._flow(q["id"]).cancel("in the dashboard"),  # noqa: SLF001
        "Cancelled {}.",
    ),
    "signal": Action(_ID, lambda m, q, _: _send_signal(m, q), "The signal was sent."),
    "remove": Action(_ID, lambda m, q, _: m.remove(q["id"]), "Removed {}."),
    **{do: Action(("ids",), _change_selected, each.done) for do, each in ON_SELECTED.items()},
    **{do: Action(_BOUNDS, _change_matching, each.done) for do, each in ON_MATCHING.items()},
    "retry-all": Action(_QUEUE, _retry_dead_letters, "Retried {}."),
    "purge": Action(_QUEUE, _purge_dead_letters, "Removed {}."),
    "run-now": Action(
        _BOTH, lambda m, q, _: not m.schedulers.run_now(q["queue"], q["id"]).duplicate, "Added {}."
    ),
    "pause-schedule": Action(
        _BOTH, lambda m, q, _: m.schedulers.pause(q["queue"], q["id"]), "The schedule is paused."
    ),
    "resume-schedule": Action(
        _BOTH, lambda m, q, _: m.schedulers.resume(q["queue"], q["id"]), "The schedule is resumed."
    ),
}


def act(manager: BaseManager, query: Query, hider: Hider, back: Query) -> dict[str, Any]:
    """Runs the action. Returns the query of the next page: `back`, with the action's result."""
    action = ACTIONS.get(query.get("do", ""))
    if action is None or any(name not in query for name in action.needs):
        raise ValidationError("the address does not name a valid action")
    result = action.run(manager, query, hider)
    return {**back, "done": query["do"], "count": int(result) if isinstance(result, int) else None}
