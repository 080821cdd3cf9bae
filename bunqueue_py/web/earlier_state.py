"""The state that an unfinished job had when a confirmation page was shown.

The dashboard keeps nothing between requests, and an address cannot hold the ids of all matching
jobs. So an action on all matches finds the jobs that have moved on since by their timelines."""

from __future__ import annotations

from datetime import datetime

from bunqueue_py.job import Job
from bunqueue_py.model.rows import step_state_of
from bunqueue_py.model.state_words import FINISHED
from bunqueue_py.types import JobState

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
