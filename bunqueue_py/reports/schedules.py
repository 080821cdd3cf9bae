"""What the command and the dashboard say about schedules."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from typing import Any, NamedTuple

from bunqueue_py._arguments import datetime_to_ms
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.engine.schedules import blockage_of, may_be_blocked
from bunqueue_py.core.model.schedule import Scheduler
from bunqueue_py.core.util.display import as_json_value, time_span
from bunqueue_py.core.util.json_tags import for_display
from bunqueue_py.errors import SerializationError
from bunqueue_py.tasks.registry import PERIODIC_PREFIX

# -- late schedules --------------------------------------------------------------------------------
# The schedules that are behind, for the command line, which may read a file that is not open.


class LateSchedule(NamedTuple):
    """`seconds` have passed since the first run that the schedule has not made."""

    queue: str
    seconds: float
    text: str


def blocked_schedules(manager: Manager, schedulers: Sequence[Scheduler]) -> Iterator[LateSchedule]:
    """Yields the schedules that skip their runs because one of their jobs is unfinished."""
    candidates = list(filter(may_be_blocked, schedulers))
    keys = [(each.queue, each.id) for each in candidates]
    histories = manager._engine.schedule_histories(keys) if keys else []
    now_ms = datetime_to_ms(manager.now, "now")
    for each, history in zip(candidates, histories, strict=True):
        if blockage := blockage_of(each, history or ()):
            seconds = (now_ms - blockage.since_ms) / 1000
            job = blockage.job
            text = (
                f"{_title(each)} skips its runs while job {job.job_id} is {job.state}; the first "
                f"was due {time_span(seconds)} ago"
            )
            yield LateSchedule(each.queue, seconds, text)


def overdue_schedules(manager: Manager, schedulers: Sequence[Scheduler]) -> Iterator[LateSchedule]:
    """Yields the schedules that no process fires. A running manager advances a schedule even when
    it skips a run, so these are the ones whose next run is in the past."""
    now = manager.now
    for each in schedulers:
        if each.next_run_at is not None and each.next_run_at < now:
            seconds = (now - each.next_run_at).total_seconds()
            text = f"{_title(each)} is overdue by {time_span(seconds)}"
            yield LateSchedule(each.queue, seconds, text)


def _title(scheduler: Scheduler) -> str:
    return f"{scheduler.queue}: schedule {scheduler.id.removeprefix(PERIODIC_PREFIX)!r}"


# -- schedule search -------------------------------------------------------------------------------
# Searches the schedules and shows their data as text, for the command and the dashboard.


def data_text(data: Any) -> str:
    value = as_json_value(data)
    return "" if value in (None, {}) else json.dumps(value, ensure_ascii=False)


def search_schedules(
    manager: Manager,
    among: Sequence[Scheduler],
    text: str = "",
    show: Callable[[Any], str] = data_text,
    *,
    are_all: bool = True,
) -> list[tuple[Scheduler, str]]:
    """Returns the schedules whose queue, id, job name or data contains `text`, each with its data
    as text. A schedule whose data cannot be decoded is still listed.

    - `among`: the schedules to search.
    - `show`: converts a schedule's data to text. The search sees only this form of the data.
    - `are_all`: whether `among` has every schedule. One read then fetches the data of all of them.
    """
    decoded = {}
    if among and are_all:
        with suppress(SerializationError), for_display():
            # Read one schedule first. If the right serializer is missing, this call raises, whereas
            # `schedulers.list` would write a log line for every schedule.
            manager._engine.get_schedule(among[0].queue, among[0].id)
            decoded = {(each.queue, each.id): each for each in manager.schedulers.list()}
    spellings = text.casefold(), data_text(text)[1:-1].casefold()
    found = []
    for each in among:
        key = each.queue, each.id
        try:
            with for_display():
                whole = decoded.get(key) or manager._engine.get_schedule(*key) or each
            data = show(whole.job.data)
        except (SerializationError, ValueError):
            data = "(cannot be shown)"
        searched = f"{each.queue}/{each.id}\n{each.job.name}\n{data}".casefold()
        if any(spelling in searched for spelling in spellings):
            found.append((each, data))
    return found
