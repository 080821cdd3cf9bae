"""Finds the job that makes a schedule skip its runs, for `health()` and the command line."""

from __future__ import annotations

from collections.abc import Sequence
from typing import NamedTuple

from bunqueue_py._arguments import datetime_to_ms, ms_to_datetime
from bunqueue_py.core.model.schedule import ScheduledJob, Scheduler
from bunqueue_py.core.model.states import UNFINISHED
from bunqueue_py.core.model.timing import Timing

SEVERAL_RUNS = 3
"""How many runs one job must have blocked before `health()` reports the schedule."""


class Blockage(NamedTuple):
    """A schedule that skips its runs because one of its jobs is unfinished.

    - `since_ms`: the time of the first run that the job has blocked.
    - `runs`: how many runs it has blocked, counted up to `SEVERAL_RUNS`.
    """

    scheduler: Scheduler
    job: ScheduledJob
    since_ms: int
    runs: int

    def __str__(self) -> str:
        since = ms_to_datetime(self.since_ms).isoformat(timespec="seconds")
        return (
            f"scheduler {self.scheduler.id!r} of queue {self.scheduler.queue!r} has skipped its "
            f"runs since {since}, because job {self.job.job_id} is still {self.job.state}"
        )


def may_be_blocked(scheduler: Scheduler) -> bool:
    return scheduler.prevent_overlap and scheduler.skipped > 0 and scheduler.next_run_at is not None


def blockage_of(
    scheduler: Scheduler, history: Sequence[ScheduledJob], wall_lead_ms: int = 0
) -> Blockage | None:
    """Returns what blocks the schedule, if it has skipped a run for that reason. `history` has its
    last jobs, newest first. `wall_lead_ms` is how far the wall clock is ahead of their times."""
    job = _oldest_overlapping(scheduler, history)
    if job is None or not may_be_blocked(scheduler):
        return None
    assert scheduler.next_run_at is not None
    next_ms = datetime_to_ms(scheduler.next_run_at, "next_run_at")
    added_ms = datetime_to_ms(job.added_at, "added_at")
    if scheduler.every is not None:
        every_ms = round(scheduler.every * 1000)
        runs = (next_ms - added_ms - 1) // every_ms
        since_ms = next_ms - runs * every_ms
    else:
        timing = Timing(None, scheduler.cron or "", scheduler.tz)
        first_ms = timing.next_ms(added_ms + wall_lead_ms)
        if first_ms is None or first_ms >= next_ms:
            return None
        runs = timing.count(first_ms, next_ms - 1, SEVERAL_RUNS)
        since_ms = first_ms - wall_lead_ms
    # Runs that were missed while no process ran lie between these times too, but were not skipped.
    runs = min(runs, scheduler.skipped, SEVERAL_RUNS)
    return Blockage(scheduler, job, since_ms, runs) if runs > 0 else None


def _oldest_overlapping(
    scheduler: Scheduler, history: Sequence[ScheduledJob]
) -> ScheduledJob | None:
    """A run overlaps the last scheduled job, and the jobs that `run_now` has added since."""
    oldest = None
    for job in history:
        if job.state in UNFINISHED:
            oldest = job
        if job.job_id == scheduler.last_job_id:
            break
    return oldest
