"""The schedules that are behind, for the command line, which may read a file that is not open."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

from bunqueue_py._arguments import datetime_to_ms
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.engine.blocked_schedules import blockage_of, may_be_blocked
from bunqueue_py.core.model.schedule import Scheduler
from bunqueue_py.core.util.display import time_span
from bunqueue_py.tasks.registry import PERIODIC_PREFIX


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
