"""Finds out, in a connected process, whether a caller waits for something that it blocks itself.
The owner cannot tell, because it does not see the caller's handler or event loop."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from bunqueue_py.core.engine.explain import Caller, WorkerLoad
from bunqueue_py.core.engine.operations import Operations
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.errors import WaitTimeoutError
from bunqueue_py.share.workers import Workers
from bunqueue_py.types import JobState

HeldUp = Callable[[Operations, Workers, Caller, str], "str | None"]
"""`queue_held_up` or `job_held_up`."""


@contextmanager
def explaining_timeout(why: str | None) -> Iterator[None]:
    """Adds this cause to the owner's explanation of a timeout."""
    try:
        yield
    except WaitTimeoutError as error:
        if why is not None:
            error.args = (f"{error}; {why}",)
        raise


def queue_held_up(owner: Operations, local: Workers, caller: Caller, queue: str) -> str | None:
    """Returns a text that explains how the caller itself keeps the queue from becoming empty, or
    `None` if it does not. `local` has the workers of this process."""
    return _held_up(owner, local, caller, queue, None, is_active=False)


def job_held_up(owner: Operations, local: Workers, caller: Caller, job_id: str) -> str | None:
    """Returns a text that explains how the caller itself keeps the job from finishing, or `None` if
    it does not."""
    job = owner.get_job(job_id)
    if job is None or job.state in FINISHED:
        return None
    return _held_up(owner, local, caller, job.queue, job_id, is_active=job.state is JobState.ACTIVE)


def _held_up(
    owner: Operations,
    local: Workers,
    caller: Caller,
    queue: str,
    job_id: str | None,
    *,
    is_active: bool,
) -> str | None:
    if caller.loop is None and (caller.job is None or caller.job._queue != queue):
        return None
    loops = local.blocked_by(caller, queue)
    infos = owner.worker_infos() if loops else []
    workers = [info for info in infos if queue in info.queues and not info.stale]
    loads = [
        WorkerLoad(
            name=info.name,
            concurrency=info.concurrency,
            busy=info.active,
            paused=False,
            opens_ms=None,
            loop=loops.get(info.id),
            overdue=info.overdue,
            busy_since_ms=None,
        )
        for info in workers
    ]
    holders: list[str | None] = []
    if is_active:
        holders.append(next((info.name for info in workers if job_id in info.job_ids), None))
    callers_job = None if caller.job is None else owner.get_job(caller.job._id)
    runs = callers_job is not None and callers_job.state is JobState.ACTIVE
    return caller.holds_up(queue, loads, job_id, holders, runs=runs)
