"""The jobs that earlier maps with a checkpoint have left in the queue, as after a kill."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from datetime import timedelta
from functools import cache, partial
from typing import TYPE_CHECKING

from bunqueue_py.core.engine.lost_jobs import was_lost
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.selection import Scope
from bunqueue_py.core.model.states import PENDING_STATES, WAITING_STATES
from bunqueue_py.core.workers.map_rows import serves, this_process
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.managers.queue_manager import QueueManager


_LOOK_AT = 10_000
"""How many of the task's newest jobs a map searches when it opens. It finds an older job of its own
checkpoint when it reads that job's row."""
_PARKED_BY_0_20 = timedelta(milliseconds=86_400_017)
"""The delay by which 0.20 marked a parked row."""


def custom_id_of(job_prefix: str, key: bytes) -> str:
    return f"map-{job_prefix}-{key.hex()}"


def is_parked(job: Job) -> bool:
    """Whether a worker has left the row to a resumed map."""
    if job.state is not JobState.DELAYED or job._extras is None:
        return False
    is_marked = job._extras.parked_until_ms == job._run_at_ms
    return is_marked or job.run_at - job.entered_at == _PARKED_BY_0_20


class Leftovers:
    """The jobs of one task."""

    def __init__(self, manager: QueueManager, queue: str, name: str) -> None:
        self._manager = manager
        self._queue = queue
        self._name = name

    def _find(self, states: Sequence[JobState]) -> list[Job]:
        found = self._manager.find_jobs(
            self._queue, states, name=self._name, limit=_LOOK_AT, look_at=_LOOK_AT
        )
        return list(found.jobs)

    def completed(self, job_prefix: str) -> Iterator[tuple[bytes, Job]]:
        """Yields the completed jobs of a checkpoint, each with the key of its call."""
        start = custom_id_of(job_prefix, b"")
        for job in self._find([JobState.COMPLETED]):
            if (job.custom_id or "").startswith(start):
                yield bytes.fromhex((job.custom_id or "").removeprefix(start)), job

    def remove_unused(self) -> None:
        """Removes the waiting rows of any checkpoint whose process has no worker. A resumed map
        adds them again, and those of a deleted checkpoint would otherwise stay forever. A row with
        steps stays, and so does a lost one, or its crashes would never add up."""
        # A row of this process belongs to an open map, since a map removes its own when it closes.
        pending = self._find(PENDING_STATES)
        others = [job for job in pending if job._options.map_process != this_process()]
        jobs = [job for job in self._orphans(others) if not _has_history(job)]
        self._manager.backend.remove_unstarted([job.id for job in jobs])

    def take_over(self, jobs: Sequence[Job], *, has_workers: bool) -> list[str]:
        """Lets the unfinished rows of an open map run. If the map's process has workers, these
        accept the rows. Otherwise no worker would, so this removes the rows whose process has gone,
        and returns their ids."""
        engine = self._manager.backend
        if has_workers:
            if parked := [job.id for job in jobs if is_parked(job)]:
                engine.promote_jobs(parked, Scope(self._queue, [JobState.DELAYED]))
            return []
        ids = [job.id for job in self._orphans(jobs) if job.state in PENDING_STATES]
        refused = engine.remove_jobs(ids, Scope(self._queue, WAITING_STATES)) if ids else {}
        return [job_id for job_id in ids if job_id not in refused]

    def _orphans(self, jobs: Iterable[Job]) -> Iterator[Job]:
        is_served = cache(partial(serves, self._manager, queue=self._queue))
        for job in jobs:
            options = job._options
            if options.map_checkpoint and not is_served(options.map_process or ""):
                yield job


def _has_history(job: Job) -> bool:
    return was_lost(job._extras) or bool(job.failed_attempts)
