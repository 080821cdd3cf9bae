"""The details of a job that the command and the dashboard show."""

from __future__ import annotations

from datetime import datetime

from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.options import Keep, Options
from bunqueue_py.core.model.states import UNSUCCESSFUL_STATES
from bunqueue_py.core.model.timing import Backoff
from bunqueue_py.types import JobState

_MAX_HISTORIES = 200


def times_of(job: Job) -> dict[str, datetime]:
    was_delayed = job.state is JobState.DELAYED or job.run_at > job.created_at
    times = {
        "added": job.created_at,
        "due": job.run_at if was_delayed else None,
        "started": job.started_at,
        "ended": job.finished_at,
    }
    return {title: time for title, time in times.items() if time is not None}


def run_time_of(job: Job) -> float | None:
    """Returns how many seconds the last run of a finished job took, or `None` if that is
    unknown."""
    if job.state is JobState.COMPLETED and job.started_at is not None:
        return (job.entered_at - job.started_at).total_seconds()
    # Use the attempt's own duration, since a job may have been cancelled long after its last run.
    attempts = job.failed_attempts if job.state in UNSUCCESSFUL_STATES else []
    return attempts[-1].duration if attempts else None


def options_of(job: Job) -> dict[str, str]:
    """Returns the job's options that differ from their defaults, as text by name. Leaves out the
    options that contain the application's own text, such as tags."""
    texts = {"priority": str(job.priority)} if job.priority else {}
    defaults = Options()
    names = "attempts backoff timeout_ms ttl_ms stall_timeout_ms lifo durable stack_trace_limit"
    for name in (*names.split(), "remove_on_complete", "remove_on_fail", "sequence_on_fail"):
        value = getattr(job._options, name)
        if value != getattr(defaults, name):
            texts[name.removesuffix("_ms")] = _option_text(name, value)
    if job._options.repeat is not None:
        texts["repeat"] = f"run {job._options.repeat.run:,}"
    return texts


def _option_text(name: str, value: object) -> str:
    if isinstance(value, Backoff):
        return value.kind if value.fn else f"{value.kind}, {value.delay_ms / 1000:g} s"
    if isinstance(value, Keep):
        return f"KeepJobs(count={value.count}, age={value.age_ms and value.age_ms / 1000})"
    if isinstance(value, int) and name.endswith("_ms"):
        return f"{value / 1000:,.13g} s"
    return str(value)


def schedule_of(manager: Manager, job: Job) -> str | None:
    """Returns the id of the schedule that has added the job, or `None` if none is found. A schedule
    remembers only its last ten jobs."""
    candidates = manager.schedulers.list(job.queue, with_data=False)
    candidates.sort(key=lambda each: (each.last_job_id != job.id, each.job.name != job.name))
    keys = [(each.queue, each.id) for each in candidates[:_MAX_HISTORIES]]
    for each, history in zip(candidates, manager._engine.schedule_histories(keys), strict=False):
        if any(run.job_id == job.id for run in history or ()):
            return each.id
    return None
