"""The buttons that act on many jobs: on the selected ones (`do=cancel-selected`), or on all that
match the filters of the Jobs page (`do=cancel-matching`)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from datetime import datetime
from itertools import filterfalse, islice
from typing import NamedTuple

from bunqueue_py.core.job import Job, turns_of
from bunqueue_py.core.model.search import ALL_JOBS
from bunqueue_py.core.model.states import FINISHED, NOT_ACTIVE, UNFINISHED, UNSUCCESSFUL_STATES
from bunqueue_py.reports.changes import Changes
from bunqueue_py.types import JobState
from bunqueue_py.web.chosen_jobs import JobList
from bunqueue_py.web.redaction import awaited_signal

MAX_JOBS = 100_000
"""The most jobs in one action, so that its request ends before a browser or proxy gives up."""


def _retry(changes: Changes, jobs: list[Job]) -> None:
    changes.retry([job for job in jobs if job.state in UNSUCCESSFUL_STATES])


def _retry_matching(changes: Changes, jobs: list[Job]) -> None:
    changes.retry([job for job in jobs if job.state in UNSUCCESSFUL_STATES], found_by=ALL_JOBS)


def _cancel(changes: Changes, jobs: list[Job]) -> None:
    changes.cancel({job.id: job.queue for job in jobs}, turns_of(jobs), "in the dashboard")


def _remove(changes: Changes, jobs: list[Job]) -> None:
    unfinished = [job for job in jobs if job.state in UNFINISHED]
    changes.remove_unfinished({job.id: job.queue for job in unfinished}, turns_of(unfinished))
    for state in FINISHED:
        changes.remove_finished([job.id for job in jobs if job.state is state], state)


class BulkAction(NamedTuple):
    """An action on many jobs.

    - `states`: the states of the jobs that the action applies to.
    - `rule`: the same restriction in words, for the user.
    - `change`: changes the jobs, which come oldest first."""

    name: str
    label: str
    states: tuple[JobState, ...]
    rule: str
    change: Callable[[Changes, list[Job]], None]
    done: str

    def applies_to(self, job: Job) -> bool:
        return job.state in self.states and not (self is PROMOTE and awaited_signal(job))

    def states_in(self, job_list: JobList) -> list[JobState]:
        states = [state for state in job_list.states if state in self.states]
        if self.name == "retry" and job_list.tab is None:
            states.remove(JobState.CANCELLED)  # Only their own tab runs all cancelled jobs again.
        return states

    def matching_jobs(
        self, job_list: JobList, until: datetime, id_range: tuple[str, str] | None = None
    ) -> list[Job]:
        """Up to `MAX_JOBS` jobs of `JobList.select`, without their data, which may not fit in
        memory."""
        jobs = job_list.select(self.states_in(job_list), until, id_range)
        if self is PROMOTE:
            jobs = filterfalse(awaited_signal, jobs)
        return [job.detach(with_data=False) for job in islice(jobs, MAX_JOBS)]

    def run(self, changes: Changes, jobs: Iterable[Job]) -> None:
        self.change(changes, sorted(jobs, key=lambda job: job.id))  # Ids begin with a time.


PROMOTE = BulkAction(
    name="promote",
    label="Run now",
    states=(JobState.DELAYED,),
    rule="only jobs that wait for a time can run now",
    change=Changes.promote,
    done="Made {} ready.",
)
RETRY = BulkAction(
    name="retry",
    label="Retry",
    states=UNSUCCESSFUL_STATES,
    rule="only dead letters and cancelled jobs can be retried",
    change=_retry,
    done="Retried {}.",
)
CANCEL = BulkAction(
    name="cancel",
    label="Cancel",
    states=UNFINISHED,
    rule="only unfinished jobs can be cancelled",
    change=_cancel,
    done="Cancelled {}.",
)
REMOVE = BulkAction(
    name="remove",
    label="Remove",
    states=NOT_ACTIVE,
    rule="only jobs that are not running can be removed",
    change=_remove,
    done="Removed {}.",
)

BULK_ACTIONS = (PROMOTE, RETRY, CANCEL, REMOVE)
ON_SELECTED = {f"{action.name}-selected": action for action in BULK_ACTIONS}
ON_MATCHING = {f"{action.name}-matching": action for action in BULK_ACTIONS}
ON_MATCHING["retry-matching"] = RETRY._replace(change=_retry_matching)
