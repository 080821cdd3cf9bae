"""What the buttons do. Each posts to `?do=<name>&...`, and is one call of the manager."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, NamedTuple

from bunqueue_py._util.durations import ms_to_datetime
from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.errors import ValidationError

Query = Mapping[str, str]


def number_in(query: Query, name: str, most: int) -> int:
    """The number of that name in the address; 0 if there is none."""
    text = query.get(name, "0")
    if not text.isdecimal() or len(text) > 20 or int(text) > most:
        raise ValidationError(f"{name} must be a number from 0 to {most:,}")
    return int(text)


def letter_filters(query: Query) -> dict[str, Any]:
    """The dead letters that a button means. `until` leaves out those that came after its page."""
    until = ms_to_datetime(number_in(query, "until", 1 << 44)) if "until" in query else None
    return {"name": query.get("name"), "cause": query.get("cause"), "older_than": until}


def _retry_letters(manager: BaseManager, query: Query) -> int:
    spread = number_in(query, "spread", 7 * 86_400)
    return manager.dlq_retry_all(query["queue"], spread=spread, **letter_filters(query))


class Action(NamedTuple):
    """`needs`: names in the address. `done`: what the next page says; `{}` stands for the jobs."""

    needs: tuple[str, ...]
    run: Callable[[BaseManager, Query], object]
    done: str


_QUEUE, _ID, _BOTH = ("queue",), ("id",), ("queue", "id")

ACTIONS = {
    "pause": Action(_QUEUE, lambda m, q: m.pause(q["queue"]), "Paused. Running jobs continue."),
    "resume": Action(_QUEUE, lambda m, q: m.resume(q["queue"]), "The queue is resumed."),
    # only while it is a dead letter: a colleague may have had it run since the page was made
    "retry": Action(
        _BOTH, lambda m, q: m.dlq_retry(q["queue"], q["id"]), "The job will run again."
    ),
    "run-again": Action(_ID, lambda m, q: m.retry(q["id"]), "The job will run again."),
    "promote": Action(_ID, lambda m, q: m.promote(q["id"]), "The job is ready."),
    "cancel": Action(_ID, lambda m, q: m.cancel(q["id"], "in the dashboard"), "Cancelled {}."),
    "remove": Action(_ID, lambda m, q: m.remove(q["id"]), "Removed {}."),
    "retry-all": Action(_QUEUE, _retry_letters, "Retried {}."),
    "purge": Action(
        _QUEUE, lambda m, q: m.dlq_purge(q["queue"], **letter_filters(q)), "Removed {}."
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
    """Does what the query asks for. Returns that of the next page, which is `back`."""
    action = ACTIONS.get(query.get("do", ""))
    if action is None or any(name not in query for name in action.needs):
        raise ValidationError("the address does not name a valid action")
    result = action.run(manager, query)
    return {**back, "done": query["do"], "count": int(result) if isinstance(result, int) else None}
