"""`HeldView`: lets a transaction find and withdraw the jobs that it holds."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from bunqueue_py.core.job import Job, UncommittedJob, id_of_job
from bunqueue_py.core.model.deduplication import REPLACE
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.errors import JobStateError
from bunqueue_py.transactions.held_adds import HeldJob
from bunqueue_py.transactions.held_log import HeldLog

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager


class HeldView:
    """The `HeldJobs` of one manager. `logs` has one for each database with an open transaction,
    outermost first. The outermost has all adds, since an add waits for every open transaction."""

    def __init__(self, manager: Manager, logs: Sequence[HeldLog]) -> None:
        self._manager = manager
        self._logs = logs

    def _find(self, *key: object) -> list[HeldJob]:
        return [job for job in self._logs[0].find(self._manager, *key) if not job._is_withdrawn]

    def by_id(self, job: Job | str) -> Job | None:
        return next(iter(self._find("id", _id_as_held(job))), None)

    def by_custom_id(self, queue: str, custom_id: str) -> Job | None:
        return next(iter(self._find("custom id", queue, custom_id)), None)

    def withdraw(self, job: Job | str, queue: str | None, change: Callable[[], bool]) -> bool:
        found = self._logs[0].find(self._manager, "id", _id_as_held(job))
        if not found or queue not in (None, found[0].queue):
            return self._change_stored(job, change)
        if found[0]._is_withdrawn:
            return False
        self._withdraw(self._with_stand_ins(found[0]))
        return True

    def _change_stored(self, job: Job | str, change: Callable[[], bool]) -> bool:
        """Ends a stored job at once. Held adds with its custom id were duplicates of it, and must
        not take its place, unless another held job waits for them."""
        stored = self._manager.backend.get_job(id_of_job(job), False)
        is_changed = change()
        if is_changed and stored and stored.custom_id and stored.state not in FINISHED:
            duplicates = self._find("custom id", stored.queue, stored.custom_id)
            with suppress(JobStateError):  # The change has taken effect, so it must not raise.
                self._withdraw(duplicates)
        return is_changed

    def _with_stand_ins(self, job: HeldJob) -> list[HeldJob]:
        """Returns the job, and the held jobs that would be one job with it in the queue."""
        jobs = [job]
        if job.custom_id is not None:
            jobs += self._find("custom id", job.queue, job.custom_id)
        if job.deduplication_key is not None:
            is_later = False
            for other in self._find("key", job.queue, job.deduplication_key):
                if is_later and other._deduplication and other._deduplication[2] == REPLACE:
                    break
                jobs.append(other)
                is_later = is_later or other is job
        return jobs

    def _withdraw(self, jobs: list[HeldJob]) -> None:
        """Withdraws the jobs, and those of their children that no other job waits for."""
        gone = {job._id: job for job in jobs}
        parents = list(gone.values())
        while parents:
            for child_id in parents.pop().children_ids:
                if child_id not in gone and self._waiting_for(child_id, gone) is None:
                    (gone[child_id],) = self._find("id", child_id)
                    parents.append(gone[child_id])
        for job in jobs:
            if (other := self._waiting_for(job._id, gone)) is not None:
                raise JobStateError(
                    f"job {job._id} cannot be withdrawn, because job {other._id} {other.name!r} "
                    "of the same transaction waits for it: withdraw that job first",
                    job_id=job._id,
                )
        for job in gone.values():
            job._is_withdrawn = True
        for log in self._logs:
            log.note_withdrawal(list(gone.values()))

    def _waiting_for(self, job_id: str, gone: dict[str, HeldJob]) -> HeldJob | None:
        return next((job for job in self._find("waits for", job_id) if job._id not in gone), None)


def _id_as_held(job: Job | str) -> str:
    return job._id if isinstance(job, UncommittedJob) else id_of_job(job)
