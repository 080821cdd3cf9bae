"""Explanations of why a wait has not ended, for error messages. Engines supply the facts."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import NamedTuple

from bunqueue_py._util.sync import running_loop
from bunqueue_py.engines.runtime.context import Context
from bunqueue_py.errors import JobNotFoundError, WaitTimeoutError
from bunqueue_py.model.failure import one_line
from bunqueue_py.model.job import ACTIVE, BLOCKED, JobRecord, links_of
from bunqueue_py.model.rows import JobSnapshot, current_snapshot
from bunqueue_py.types import JobCounts, JobState

_JOBS_NAMED = 3


class WorkerLoad(NamedTuple):
    """A living worker; see `WorkerStatus`."""

    name: str
    concurrency: int
    busy: int
    paused: bool
    opens_ms: int | None
    loop: object | None


class Limit(NamedTuple):
    """Whether a queue or group may start no more jobs, and until when if that depends on time."""

    is_reached: bool
    opens_ms: int | None


class Caller(NamedTuple):
    """The waiting caller: the job whose handler it is, and the event loop that it blocks."""

    job: JobSnapshot | None
    loop: object | None

    @classmethod
    def here(cls, context: Context, *, blocking: bool) -> Caller:
        job, loop = current_snapshot(), running_loop() if blocking else None
        return cls(job if job is not None and job._manager is context.manager else None, loop)

    def holds_up(
        self,
        queue: str,
        workers: Sequence[WorkerLoad],
        job_id: str | None,
        owners: Sequence[str | None],
        *,
        runs: bool,
    ) -> str | None:
        """How the caller itself keeps the job (`None`: the queue) from being finished, if it does.
        `owners` has that job's lock owner if it is active. `runs`: the caller's own run is still
        active."""
        if self.loop is not None and workers and all(w.loop is self.loop for w in workers):
            return (
                f"the caller blocks the event loop that the worker of queue {queue!r} runs on: "
                "await the job, or hand the call to asyncio.to_thread()"
            )
        if self.job is None or self.job._queue != queue or not runs:
            return None
        if job_id in (None, self.job._id):
            return (
                f"the caller is a handler of queue {queue!r} that waits for its own job, which "
                "ends only when the handler returns"
            )
        if len(workers) != 1 or workers[0].concurrency != 1:
            return None
        if any(owner != workers[0].name for owner in owners):
            return None  # pulled by hand
        return (
            f"the caller is a handler in the only slot of the worker of queue {queue!r}: give "
            "that worker a higher concurrency"
        )


def describe_job(
    record: JobRecord,
    job_state: JobState,
    now: int,
    wall: int,
    place_of: Callable[[str], tuple[JobState, str] | None],
) -> str:
    """The state of an unfinished job. `place_of` returns the state and queue of another one."""
    if record.state == BLOCKED:
        links = links_of(record)
        ids = [] if links is None else links.waited_for()
        more = f" and {len(ids) - _JOBS_NAMED:,} more" if len(ids) > _JOBS_NAMED else ""
        named = ", ".join(_name_and_place(job_id, place_of(job_id)) for job_id in ids[:_JOBS_NAMED])
        return f"it waits for {named}{more}"
    if record.state == ACTIVE:
        started = record.started_ms
        since = "" if started is None else f" for {_in_seconds(now - started)}"
        attempt = record.attempts_made + 1
        return f"it has been active{since}, attempt {attempt} of {record.options.attempts}"
    text = f"it is {job_state}"
    if job_state is JobState.DELAYED:
        by_wall_clock = record.extras is not None and record.extras.by_wall_clock
        text += f", due in {_in_seconds(record.run_at_ms - (wall if by_wall_clock else now))}"
    if record.extras is not None and record.extras.attempts:
        last = record.extras.attempts[-1]
        text += f", after attempt {last.attempt} of {record.options.attempts} failed with "
        text += one_line(last.failure.error)
    return text


def _name_and_place(job_id: str, place: tuple[JobState, str] | None) -> str:
    return f"job {job_id}" if place is None else f"job {job_id} ({place[0]} in queue {place[1]!r})"


def describe_obstacles(
    context: Context,
    queue: str,
    workers: Sequence[WorkerLoad],
    *,
    pulled: bool,
    paused: bool,
    limit: Limit,
    group: tuple[str, bool, Limit] | None,
) -> list[str]:
    """What keeps a pending job from being started. `pulled`: a caller waits in a pull. `group`: the
    name of the job's group, whether that is paused, and its limit."""
    obstacles, now = [], context.now()
    if not workers and not pulled:
        text = f"no worker runs for queue {queue!r}"
        if context.workers.waits_for_start(queue):
            text += ", though one was made: start() it, or use it in a `with` block"
        obstacles.append(text)
    if paused:
        obstacles.append(f"queue {queue!r} is paused")
    elif workers and all(worker.paused for worker in workers):
        obstacles.append("its worker is paused" if len(workers) == 1 else "its workers are paused")
    obstacles += _describe_limit("the queue", limit, now)
    if group is not None:
        name, group_paused, group_limit = group
        if group_paused:
            obstacles.append(f"its group {name!r} is paused")
        obstacles += _describe_limit(f"its group {name!r}", group_limit, now)
    opens = [worker.opens_ms for worker in workers]
    if opens and None not in opens:
        subject = "its worker is" if len(workers) == 1 else "its workers are"
        wait = min(ms for ms in opens if ms is not None) - now
        obstacles.append(f"{subject} limited, and nothing starts for {_in_seconds(wait)}")
    if workers and not obstacles and all(worker.busy >= worker.concurrency for worker in workers):
        slots = sum(worker.concurrency for worker in workers)
        obstacles.append(f"every slot of the queue's workers is taken ({slots:,})")
    return obstacles


def _describe_limit(what: str, limit: Limit, now: int) -> list[str]:
    if limit.opens_ms is not None:
        return [f"{what} is limited and starts nothing for {_in_seconds(limit.opens_ms - now)}"]
    return [f"{what} runs as many jobs as its limit allows"] if limit.is_reached else []


def _in_seconds(ms: int) -> str:
    return f"{max(0, ms) / 1000:g} s"


def unfinished_error(job_id: str, why: str) -> WaitTimeoutError:
    return WaitTimeoutError(f"job {job_id} did not finish within the time given: {why}")


def removed_error(job_id: str) -> JobNotFoundError:
    return JobNotFoundError(f"job {job_id} was removed while it was awaited", job_id=job_id)


def not_empty_error(
    queue: str, left: JobCounts, causes: Sequence[str], due_in_ms: int | None
) -> WaitTimeoutError:
    """`due_in_ms`: until the next job is ready, if none is now."""
    jobs = ", ".join(
        f"{n:,} {kind.replace('_', '-')}"
        for kind, n in vars(left).items()
        if n and kind not in (JobState.COMPLETED, JobState.FAILED)
    )
    parts = [jobs, *causes]
    if due_in_ms is not None and due_in_ms > 0:
        parts.append(f"the next is due in {_in_seconds(due_in_ms)}")
    return WaitTimeoutError(
        f"queue {queue!r} was not empty within the time given: {'; '.join(parts)}"
    )
