"""What the buttons do. Each posts to `?do=<name>&...`."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Any, NamedTuple

from bunqueue_py._util.durations import ms_to_datetime
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.errors import JobNotFoundError, JobStateError, ValidationError
from bunqueue_py.job import Job
from bunqueue_py.model.checks import checked_name

Query = Mapping[str, str]


def number_in(query: Query, name: str, maximum: int) -> int:
    """The query parameter of that name as a number; 0 if it is missing."""
    text = query.get(name, "0")
    if not text.isdecimal() or len(text) > 20 or int(text) > maximum:
        raise ValidationError(f"{name} must be a number from 0 to {maximum:,}")
    return int(text)


def dead_letter_filters(query: Query) -> dict[str, Any]:
    """The filters of a button. `until` excludes dead letters that are newer than its page."""
    until = ms_to_datetime(number_in(query, "until", 1 << 44)) if "until" in query else None
    return {"name": query.get("name"), "cause": query.get("cause"), "older_than": until}


def _retry_dead_letters(manager: BaseManager, query: Query) -> int:
    spread = number_in(query, "spread", 7 * 86_400)
    skip_cancelled = bool(number_in(query, "skip_cancelled", 1))
    return manager.dlq_retry_all(
        query["queue"], spread=spread, skip_cancelled=skip_cancelled, **dead_letter_filters(query)
    )


def _change_selected(manager: BaseManager, query: Query, change: Callable[[Job], object]) -> int:
    """Returns how many jobs were changed. Skips those whose state no longer allows it."""
    count = 0
    for job in manager._engine.get_many(query["ids"].split()):
        with suppress(JobNotFoundError, JobStateError):
            change(job)
            count += 1
    return count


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


class Action(NamedTuple):
    """`needs`: the required query parameters. `done`: the message on the next page, in which `{}`
    stands for the number of jobs."""

    needs: tuple[str, ...]
    run: Callable[[BaseManager, Query], object]
    done: str


_QUEUE = ("queue",)
_ID = ("id",)
_BOTH = ("queue", "id")

ACTIONS = {
    "pause": Action(_QUEUE, lambda m, q: m.pause(q["queue"]), "Paused. Running jobs continue."),
    "resume": Action(_QUEUE, lambda m, q: m.resume(q["queue"]), "The queue is resumed."),
    # only while it is a dead letter: someone else may have retried it since the page was rendered
    "retry": Action(
        _BOTH, lambda m, q: m.dlq_retry(q["queue"], q["id"]), "The job will run again."
    ),
    "run-again": Action(_ID, lambda m, q: m.retry(q["id"]), "The job will run again."),
    "promote": Action(_ID, lambda m, q: m.promote(q["id"]), "The job is ready."),
    "cancel": Action(_ID, lambda m, q: m.cancel(q["id"], "in the dashboard"), "Cancelled {}."),
    "signal": Action(_ID, _send_signal, "The signal was sent."),
    "remove": Action(_ID, lambda m, q: m.remove(q["id"]), "Removed {}."),
    "retry-selected": Action(
        ("ids",),
        lambda m, q: _change_selected(m, q, lambda job: m.dlq_retry(job.queue, job)),
        "Retried {}.",
    ),
    "remove-selected": Action(
        ("ids",), lambda m, q: _change_selected(m, q, m.remove), "Removed {}."
    ),
    "retry-all": Action(_QUEUE, _retry_dead_letters, "Retried {}."),
    "purge": Action(
        _QUEUE, lambda m, q: m.dlq_purge(q["queue"], **dead_letter_filters(q)), "Removed {}."
    ),
    "run-now": Action(
        _BOTH, lambda m, q: not m.schedulers.run_now(q["queue"], q["id"]).duplicate, "Added {}."
    ),
    "pause-schedule": Action(
        _BOTH, lambda m, q: m.schedulers.pause(q["queue"], q["id"]), "The schedule is paused."
    ),
    "resume-schedule": Action(
        _BOTH, lambda m, q: m.schedulers.resume(q["queue"], q["id"]), "The schedule is resumed."
    ),
}


def act(manager: BaseManager, query: Query, back: Query) -> dict[str, Any]:
    """Runs the action. Returns the query of the next page: `back`, with the action's result."""
    action = ACTIONS.get(query.get("do", ""))
    if action is None or any(name not in query for name in action.needs):
        raise ValidationError("the address does not name a valid action")
    result = action.run(manager, query)
    return {**back, "done": query["do"], "count": int(result) if isinstance(result, int) else None}
