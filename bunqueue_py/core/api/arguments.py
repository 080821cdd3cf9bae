"""Checks the arguments that many calls have, such as a queue or a page."""

from __future__ import annotations

from collections.abc import Iterable
from typing import overload

from bunqueue_py._arguments import shown, to_ms
from bunqueue_py.core.model.checks import QueueObject, checked_int, checked_iterable, name_of_queue
from bunqueue_py.core.model.limits import MAX_PER_WINDOW
from bunqueue_py.core.model.states import ALL_STATES
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import Duration, JobState, StateName

MAX_COUNT = 1 << 40
MAX_PAGE = 1_000_000

States = JobState | StateName | Iterable[JobState | StateName] | None
"""One job state or several; `None` stands for all."""


@overload
def name_to_look_up(queue: QueueObject | str) -> str: ...
@overload
def name_to_look_up(queue: None) -> None: ...
def name_to_look_up(queue: QueueObject | str | None) -> str | None:
    """Returns the name of the queue, or `None` for `None`. Unlike `name_of_queue`, it accepts any
    text, and leaves any check of the name to the engine."""
    return queue if queue is None or isinstance(queue, str) else name_of_queue(queue)


def checked_states(states: States) -> tuple[JobState, ...]:
    if states is None:
        return ALL_STATES
    if isinstance(states, str):
        states = (states,)
    wanted: list[JobState] = []
    for state in checked_iterable(states, "states"):
        if state not in ALL_STATES:
            names = ", ".join(ALL_STATES)
            raise ValidationError(f"states must be among {names}, not {shown(state)}")
        if JobState(state) not in wanted:
            wanted.append(JobState(state))
    return tuple(wanted)


def checked_state(state: JobState | StateName, allowed: tuple[JobState, ...]) -> JobState:
    if not isinstance(state, str) or state not in allowed:
        raise ValidationError(f"state must be among {', '.join(allowed)}, not {shown(state)}")
    return JobState(state)


def checked_limit(limit: int | None) -> int | None:
    return None if limit is None else checked_int(limit, "limit", 0, MAX_COUNT)


def check_page(offset: int, limit: int) -> None:
    checked_int(offset, "offset", 0, MAX_COUNT)
    checked_int(limit, "limit", 0, MAX_PAGE)


def checked_concurrency(bound: int | None) -> int | None:
    return None if bound is None else checked_int(bound, "concurrency", 1, MAX_PER_WINDOW)


def checked_rate_limit(
    max: int, per: Duration, ttl: Duration | None
) -> tuple[int, int, int | None]:
    """Checks a rate limit. Returns `max`, followed by `per` and `ttl` in milliseconds."""
    return (
        checked_int(max, "max", 1, MAX_PER_WINDOW),
        to_ms(per, "per", zero=False),
        None if ttl is None else to_ms(ttl, "ttl", zero=False),
    )
