"""Handlers that wait for other jobs: what they wait for, and whether their waits can end.

A wait records itself in `Run.awaited`; see `core/api/awaiting.py`. A close reads those records to
start the awaited jobs, and a waiting handler reads them to find a deadlock.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.engine.explain import FREE_THE_SLOT
from bunqueue_py.core.engine.operations import Queries
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.patience import fail_fast
from bunqueue_py.core.model.run import Wait
from bunqueue_py.core.model.states import FINISHED, PENDING_STATES
from bunqueue_py.errors import JobStateError, StorageError
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.core.workers.worker import Worker


def waits_of(jobs: Iterable[Job]) -> list[Wait]:
    """Returns what the handler of these jobs waits for."""
    return [wait for job in jobs for wait in tuple(job._run.awaited or ())]


def with_dependencies(
    engine: Queries, job_ids: Iterable[str], completed: set[str]
) -> Iterator[Job]:
    """Yields those of the jobs that have not finished, and all that they still depend on.
    `completed` collects the ids of completed jobs, so that a later call need not read them."""
    to_read = list(dict.fromkeys(job_ids))
    seen = set(to_read)
    for job_id in to_read:
        job = None if job_id in completed else engine.get_job(job_id)
        if job is None:
            continue
        if job.state is JobState.COMPLETED:
            completed.add(job_id)
        if job.state not in FINISHED:
            yield job
        if job.state is JobState.WAITING_CHILDREN:
            others = [each for each in job.depends_on + job.children_ids if each not in seen]
            seen.update(others)
            to_read += others


def refuse_deadlock(job: Job, workers: Sequence[Worker]) -> None:
    """Raises `JobStateError` in the waiting handler of `job`, if every slot that serves its queue
    waits for a job that needs one of those slots. `workers` are those of the job's manager.

    The slots of another process are unknown, so they count as free.
    """
    own = [each for each in workers if each._queue == job.queue and not each._ended.is_set()]
    if not own or not _may_look(own[0]):
        return
    handlers = _waiting_handlers(own)
    if not any(each is job for jobs in handlers for each in jobs):
        return
    engine = own[0]._engine
    running = {each.id for jobs in handlers for each in jobs}
    completed: set[str] = set()

    def needs_a_slot(other: Job) -> bool:
        return other.id in running or (other.queue == job.queue and other.state in PENDING_STATES)

    def is_stuck(wait: Wait) -> bool:
        if isinstance(wait, str):
            return wait == job.queue
        # The end of any one job may end a wait for several.
        has_unfinished = False
        for job_id in wait:
            needed = with_dependencies(engine, [job_id], completed)
            if (first := next(needed, None)) is not None:
                has_unfinished = True
                if not (needs_a_slot(first) or any(map(needs_a_slot, needed))):
                    return False
        return has_unfinished

    waits = [waits_of(jobs) for jobs in handlers]
    with suppress(StorageError), fail_fast():  # After an outage, the next check tries again.
        if not all(is_stuck(wait) for of_handler in waits for wait in of_handler):
            return
        living = [info for info in engine.worker_infos() if not info.stale]
        if sum(job.queue in info.queues for info in living) > len(own):
            return
        # A pull loop is no worker, and shows only by the job that it holds.
        if engine.counts(job.queue).active <= len(running):
            _end_wait(job, own, running)


def _may_look(worker: Worker) -> bool:
    """Limits how often a large worker looks, since each of its handlers asks, and a look visits all
    of them. A handler that is passed over asks again later."""
    now = elapsed.monotonic()
    if now < worker._next_deadlock_check:
        return False
    worker._next_deadlock_check = now + worker._options.concurrency / 10_000
    return True


def _waiting_handlers(workers: Sequence[Worker]) -> list[Sequence[Job]]:
    """Returns the jobs of each handler that has a slot, or nothing unless all slots wait."""
    handlers: list[Sequence[Job]] = []
    for worker in workers:
        executor = worker._executor
        running = filter(None, executor.busy_runners().values())
        in_slots = [jobs for jobs in running if not executor.hung.runs.get(jobs[0].token)]
        if len(in_slots) < worker._options.concurrency or not all(map(waits_of, in_slots)):
            return []
        handlers += in_slots
    return handlers


def _end_wait(job: Job, workers: Sequence[Worker], running: set[str]) -> None:
    # One free slot is enough, so only the first of the handlers that find the deadlock raises.
    with workers[0]._lock:
        if {each.id for jobs in _waiting_handlers(workers) for each in jobs} != running:
            return
        job._run.awaited = None
    raise JobStateError(
        f"this wait would never end, because all slots of the worker of queue {job.queue!r} wait "
        f"for jobs that need one of them: {FREE_THE_SLOT}, or give that job another queue",
        job_id=job.id,
    )
