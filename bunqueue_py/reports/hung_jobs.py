"""Describes hung jobs for the dashboard and the command line. A job is hung if its handler still
runs after its attempt has ended, for example by a timeout."""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from bunqueue_py._arguments import datetime_to_ms
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.model.figures import HealthReport, HungRun
from bunqueue_py.core.util.display import time_span
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.types import DlqCause

RETRY_WARNING = "A retry may run beside the old call, and repeat its effects."

_SLOT_TEXTS = {
    True: " Its slot was replaced, so other jobs can run.",
    False: " It occupies its slot until it returns.",
}


class HungJob(NamedTuple):
    """A job whose function still runs although its run has ended.

    - `run`: the engine's record of that run.
    - `name`: the job's name, or `None` if the job was removed.
    - `seconds`: for how long the function has been running, if that is known.
    """

    run: HungRun
    name: str | None
    seconds: float | None

    @property
    def description(self) -> str:
        started = "" if self.seconds is None else f", where it began {time_span(self.seconds)} ago"
        return (
            f"Its attempt has ended, but the function still runs in worker {self.run.worker!r}"
            f"{started}.{_SLOT_TEXTS[self.run.is_replaced]}"
        )

    def __str__(self) -> str:
        task = "a removed job" if self.name is None else self.name
        return f"{task} of {self.run.queue} hangs (job {self.run.job_id}). {self.description}"


def hung_jobs(manager: Manager, job_id: str | None = None) -> list[HungJob]:
    """Returns the jobs whose handlers still run after their attempts have ended, oldest first.
    `job_id` limits the result to one job. For a read-only manager, the list is empty."""
    if not isinstance(manager, QueueManager):
        return []
    runs = [run for run in manager.backend.hung_runs() if job_id in (None, run.job_id)]
    if not runs:
        return []
    names = {job.id: job.name for job in manager._engine.get_many([run.job_id for run in runs])}
    now_ms = datetime_to_ms(manager.now, "now")
    return [
        HungJob(
            run,
            names.get(run.job_id),
            None if run.started_ms is None else (now_ms - run.started_ms) / 1000,
        )
        for run in sorted(runs, key=lambda run: run.started_ms or 0)
    ]


def hung_of_tasks(manager: Manager, causes: Iterable[DlqCause]) -> list[HungJob]:
    """Returns the hung jobs that may be among these groups of dead letters. Matches by queue and
    name, since a `DlqCause` does not list the ids of its jobs."""
    tasks = {(cause.queue, cause.name) for cause in causes}
    return [hung for hung in hung_jobs(manager) if (hung.run.queue, hung.name) in tasks]


def other_problems(report: HealthReport, hung: list[HungJob]) -> list[str]:
    """Returns the problems of a health report, except those about the jobs in `hung`, which have a
    better description of their own."""
    ids = {job.run.job_id for job in hung}
    overdue = (each for each in report.findings if each.reason == "handler_overdue")
    covered = {each.message for each in overdue if each.subject in ids}
    return [problem for problem in report.problems if problem not in covered]
