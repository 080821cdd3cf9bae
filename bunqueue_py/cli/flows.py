"""What the commands say about a job's flow, and how they retry it."""

from __future__ import annotations

from argparse import Namespace
from collections.abc import Iterator
from typing import Any, cast

from bunqueue_py.cli.output import command_line, say
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import DEPENDENCY_REASONS, one_line
from bunqueue_py.core.model.rows import edges_of, unmet_requirements
from bunqueue_py.core.model.states import UNSUCCESSFUL_STATES
from bunqueue_py.reports.flow_status import (
    MAX_NAMED,
    counts_of,
    dependents_of,
    jobs_to_name,
    progress_text,
    retry_flow,
)


class Relatives:
    """The jobs that a job waits for, and those that wait for it."""

    def __init__(self, manager: Manager, job: Job) -> None:
        self._job = job
        self._below = job.flow().jobs() if edges_of(job) else [job]
        self._counts = counts_of(manager, self._below) if edges_of(job) else None
        self._dependents = dependents_of(manager, job.id)
        self._direct = jobs_to_name(manager, self._dependents.direct)
        self._last = jobs_to_name(manager, self._dependents.last)
        self._is_replaced = _is_replaced(manager, job)

    def fields(self) -> dict[str, Any]:
        counts = self._counts
        return {
            "flow": None if counts is None else {**vars(counts), "total": counts.total},
            "dependents": self._dependents.direct,
            "last_jobs": self._dependents.last,
        }

    def lines(self) -> Iterator[str]:
        if self._counts is not None:
            yield f"flow    {progress_text(self._counts)}"
        causes = [job for job in self._below[1:] if _has_failed_by_itself(job)]
        for job in causes[:MAX_NAMED]:
            yield f"failed  {_described(job)}  {one_line(job.error or '')}"
        yield from _rest(len(causes))
        direct, last = self._dependents
        yield from (f"for     {_described(job)}" for job in self._direct)
        yield from _rest(len(direct))
        if last != direct:
            yield from (f"last    {_described(job)}" for job in self._last)
            yield from _rest(len(last))

    def advice(self, args: Namespace) -> list[str]:
        """The commands that an operator may want next."""
        job = self._job
        advice = [
            f"its flow again with: {_retry_command(args, last)}"
            if last.state in UNSUCCESSFUL_STATES
            else f"see its flow with: {command_line(args, 'job', last.id)}"
            for last in self._last
        ]
        if job.state not in UNSUCCESSFUL_STATES or self._is_replaced or self._lacks_a_dependency():
            return advice
        if _has_failed_by_itself(job) or all(
            other.state not in UNSUCCESSFUL_STATES for other in self._below[1:]
        ):
            return [f"again with: {command_line(args, 'retry', job.id)}", *advice]
        return [f"again with: {_retry_command(args, job)}", *advice]

    def _lacks_a_dependency(self) -> bool:
        """Whether a dead letter of the flow cannot be retried, because a job was deleted."""
        ids = {job.id for job in self._below}
        return any(
            other not in ids
            for job in self._below
            if job.state in UNSUCCESSFUL_STATES
            for other in unmet_requirements(job)
        )


def retry(args: Namespace, job: Job) -> int:
    manager = cast(Manager, job._manager)  # noqa: SLF001
    remedy = "To run cancelled jobs too, add --include-cancelled"
    retried = retry_flow(manager, job.id, args.include_cancelled, remedy)
    for last in jobs_to_name(manager, dependents_of(manager, job.id).last):
        if last.state in UNSUCCESSFUL_STATES:
            command = _retry_command(args, last)
            say(f"jobs that need {job.id} stay failed; retry them with: {command}")
    return retried


def _is_replaced(manager: Manager, job: Job) -> bool:
    """Whether a retry would be refused, because an unfinished job has the same custom id."""
    if job.state not in UNSUCCESSFUL_STATES or job.custom_id is None:
        return False
    holder = manager.get_job(queue=job.queue, custom_id=job.custom_id)
    return holder is not None and holder.finished_at is None


def _has_failed_by_itself(job: Job) -> bool:
    return job.state == "failed" and job.failed_reason not in DEPENDENCY_REASONS


def _retry_command(args: Namespace, last: Job) -> str:
    more = ["--include-cancelled"] if last.state == "cancelled" else []
    return command_line(args, "retry", "--flow", last.id, *more)


def _described(job: Job) -> str:
    return f"{job.id}  {job.name} of {job.queue}: {job.state}"


def _rest(total: int) -> list[str]:
    return [f"        and {total - MAX_NAMED:,} more"] if total > MAX_NAMED else []
