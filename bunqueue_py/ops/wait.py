"""Waiting for a job's outcome, or for a queue to be empty. Also why a wait has not ended, where
that can be known.
"""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

from ..errors import JobFailedError, JobNotFoundError, ManagerClosedError, WaitTimeoutError
from ..model.failure import Failure, one_line
from ..model.job import ACTIVE, COMPLETED, FAILED, GATED, PENDING, JobRecord
from ..model.limits import Limits
from ..model.rows import RESULT_SIZE, current_snapshot
from ..shard.queue_state import QueueState
from ..shard.shard import Watcher
from ..shard.waiters import Waiter
from ..state import State
from ..stores.tasks import NEVER
from ..stores.workers import WorkerStatus
from ..types import JobState
from . import archive
from .dependents import links_of
from .push import ensure_queue
from .query import decode, decode_result
from .sections import check_gate

if TYPE_CHECKING:
    import asyncio


_JOBS_NAMED = 3


def unfinished_job(state: State, job_id: str, *, blocking: bool) -> str:
    """The state of a job that did not finish in time, and the cause. `blocking`: the caller blocks
    its thread."""
    record = state.index.get(job_id)
    if record is None:
        return "it is gone"
    queue: QueueState = record.queue
    workers = _living_workers(state, queue)
    caller = held_up_by_caller(state, queue, record, blocking=blocking)
    with queue.lock:
        check_gate(state, queue.shard)
        parts = [_describe_state(state, queue, record)]
        if caller is not None:
            parts.append(caller)
        elif record.state == PENDING:
            parts += _obstacles(state, queue, record, workers)
    return "; ".join(parts)


def unfinished_queue(state: State, queue: QueueState) -> str:
    """What is left in a queue that was not empty in time, and the cause."""
    workers = _living_workers(state, queue)
    caller = held_up_by_caller(state, queue, None, blocking=True)
    with queue.lock:
        check_gate(state, queue.shard)
        now = state.now()
        left = vars(queue.counts(now, state.wall()))
        parts = [
            ", ".join(
                f"{left[kind]:,} {kind.replace('_', '-')}"
                for kind in left
                if left[kind] and kind not in (JobState.COMPLETED, JobState.FAILED)
            )
        ]
        if caller is not None:
            parts.append(caller)
        elif queue.pending:
            parts += _obstacles(state, queue, None, workers)
            due = queue.next_due(now, state.wall())
            if due is not None and due > now and not queue.ready_count:
                parts.append(f"the next is due in {_in_seconds(due - now)}")
    return "; ".join(parts)


def held_up_by_caller(
    state: State, queue: QueueState, record: JobRecord | None, *, blocking: bool
) -> str | None:
    """How the caller itself keeps the job (`None`: the queue) from being finished; `None` if it
    does not."""
    import asyncio

    workers = _living_workers(state, queue)
    if blocking and workers and all(worker.loop is not None for worker in workers):
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:  # no loop runs on this thread
            loop = None
        if all(worker.loop is loop for worker in workers):
            return (
                f"the caller blocks the event loop that the worker of queue {queue.name!r} runs "
                "on: await the job, or hand the call to asyncio.to_thread()"
            )
    job = current_snapshot()
    if job is None or job._manager is not state.manager:
        return None
    own = state.index.get(job._id)
    if own is None or own.queue is not queue or own.state != ACTIVE:
        return None
    if record is None or record is own:
        return (
            f"the caller is a handler of queue {queue.name!r} that waits for its own job, which "
            "ends only when the handler returns"
        )
    if len(workers) != 1 or workers[0].concurrency != 1:
        return None
    delivery = record.delivery
    if delivery is not None and delivery.owner != workers[0].name:
        return None  # pulled by hand
    return (
        f"the caller is a handler in the only slot of the worker of queue {queue.name!r}: give "
        "that a higher concurrency"
    )


def _living_workers(state: State, queue: QueueState) -> list[WorkerStatus]:
    """The workers of the queue that are alive."""
    return [entry.status for entry in state.workers.of_queue(queue.name) if entry.status.alive]


def _describe_state(state: State, queue: QueueState, record: JobRecord) -> str:
    now, wall = state.now(), state.wall()
    if record.state == GATED:
        links = links_of(record)
        ids = [] if links is None else links.waited_for()
        more = f" and {len(ids) - _JOBS_NAMED:,} more" if len(ids) > _JOBS_NAMED else ""
        named = ", ".join(_name_and_state(state, job_id) for job_id in islice(ids, _JOBS_NAMED))
        return f"it waits for {named}{more}"
    if record.state == ACTIVE:
        started = record.started_ms
        since = "" if started is None else f" for {_in_seconds(now - started)}"
        attempt = record.attempts_made + 1
        return f"it has been active{since}, attempt {attempt} of {record.options.attempts}"
    job_state = queue.state_of(record, now, wall)
    text = f"it is {job_state}"
    if job_state is JobState.DELAYED:
        anchored = record.extras is not None and record.extras.anchored
        text += f", due in {_in_seconds(record.run_at_ms - (wall if anchored else now))}"
    if record.extras is not None and record.extras.attempts:
        last = record.extras.attempts[-1]
        text += f", after attempt {last.attempt} of {record.options.attempts} failed with "
        text += one_line(last.failure.error)
    return text


def _name_and_state(state: State, job_id: str) -> str:
    # the job may be in another shard, whose lock is not held: this is its state of a moment ago
    record = state.index.get(job_id)
    if record is None:
        return f"job {job_id}"
    job_state = record.queue.state_of(record, state.now(), state.wall())
    return f"job {job_id} ({job_state} in queue {record.queue.name!r})"


def _obstacles(
    state: State, queue: QueueState, record: JobRecord | None, workers: list[WorkerStatus]
) -> list[str]:
    """What keeps a pending job (`None`: any job of the queue) from being started. The shard's lock
    is held."""
    found = []
    if not workers and not queue.waiters.line:
        text = f"no worker runs for queue {queue.name!r}"
        if state.workers.waits_for_start(queue.name):
            text += ", though one was made: start() it, or use it in a `with` block"
        found.append(text)
    if queue.paused:
        found.append(f"queue {queue.name!r} is paused")
    elif workers and all(worker.paused for worker in workers):
        found.append("its worker is paused" if len(workers) == 1 else "its workers are paused")
    now = state.now()
    if queue.limits is not None:
        found += _describe_limits("the queue", queue.limits, len(queue.active), now)
    name = None if record is None or record.extras is None else record.extras.group
    group = None if name is None or queue.groups is None else queue.groups.by_name.get(name)
    if group is not None:
        if group.paused:
            found.append(f"its group {name!r} is paused")
        # the bound of a worker's `group_concurrency` holds for groups without a limit too
        bound = None if queue.groups is None else queue.groups.default_concurrency
        group_limits = group.limits or Limits()
        found += _describe_limits(f"its group {name!r}", group_limits, group.active, now, bound)
    opens = [worker.opens_ms(now) for worker in workers]
    if opens and None not in opens:
        subject = "its worker is" if len(workers) == 1 else "its workers are"
        wait = min(ms for ms in opens if ms is not None) - now
        found.append(f"{subject} limited, and nothing starts for {_in_seconds(wait)}")
    if workers and not found and all(worker.busy >= worker.concurrency for worker in workers):
        slots = sum(worker.concurrency for worker in workers)
        found.append(f"every slot of the queue's workers is taken ({slots:,})")
    return found


def _describe_limits(
    what: str, limits: Limits, active: int, now: int, default: int | None = None
) -> list[str]:
    if limits.room(active, now, default) > 0:
        return []
    opens = limits.opens_ms(now)
    if opens is None:
        return [f"{what} runs as many jobs as its limit allows"]
    return [f"{what} is limited and starts nothing for {_in_seconds(opens - now)}"]


def _in_seconds(ms: int) -> str:
    return f"{max(0, ms) / 1000:g} s"


def wait_for_result(state: State, job_id: str, timeout_ms: int | None) -> Any:
    """Returns the result once the job has completed.

    Raises `JobFailedError` if it has failed for good, `JobNotFoundError` for an unknown or deleted
    job, `ResultExpiredError`, `WaitTimeoutError`, `ManagerClosedError`.
    """
    watcher = Watcher(Waiter())
    queue = _watch(state, job_id, watcher)
    if queue is None:
        return _past_outcome(state, job_id)
    try:
        if watcher.outcome is None:
            if timeout_ms != 0:
                _warn_of_endless_wait(state, queue, job_id, blocking=True)
            _sleep_until_resolved(state, watcher, job_id, timeout_ms)
        return _read_outcome(state, job_id, watcher)
    finally:
        if watcher.outcome is None:
            _unwatch(queue, job_id, watcher)


async def wait_for_result_async(state: State, job_id: str, timeout_ms: int | None = None) -> Any:
    """`wait_for_result` for a coroutine. Blocks no thread. The timeout uses the clock of the event
    loop."""
    import asyncio

    loop = asyncio.get_running_loop()
    done = asyncio.Event()
    watcher = Watcher(None, lambda: _set_in_loop(loop, done))
    queue = _watch(state, job_id, watcher)
    if queue is None:
        return _past_outcome(state, job_id)
    alarm = None if timeout_ms is None else loop.call_later(timeout_ms / 1000, done.set)
    try:
        if watcher.outcome is None:
            if timeout_ms != 0:
                _warn_of_endless_wait(state, queue, job_id, blocking=False)
            await done.wait()
        if watcher.outcome is None:
            raise _unfinished(state, job_id, blocking=False)
        return _read_outcome(state, job_id, watcher)
    except GeneratorExit:
        # collected with its loop, see `pull_async`
        queue.shard.after.append(partial(_unwatch, queue, job_id, watcher))
        raise
    except BaseException:
        if watcher.outcome is None:
            _unwatch(queue, job_id, watcher)
        raise
    finally:
        if alarm is not None:
            alarm.cancel()


def call_when_done(
    state: State, job_id: str, tell: Callable[[Any, Exception | None], None]
) -> None:
    """Has `tell` called, with no lock held, with what `wait_for_result` will return or raise."""
    watcher = Watcher(None)

    def read() -> None:
        try:
            result = _read_outcome(state, job_id, watcher)
        except Exception as error:
            tell(None, error)
        else:
            tell(result, None)

    watcher.loop_call = read
    try:
        queue = _watch(state, job_id, watcher)
        if queue is None:
            tell(_past_outcome(state, job_id), None)
    except Exception as error:
        tell(None, error)
        return
    if queue is not None:
        _warn_of_endless_wait(state, queue, job_id, blocking=False)
        queue.shard.call_after()


def _set_in_loop(loop: asyncio.AbstractEventLoop, done: asyncio.Event) -> None:
    # the loop may have been closed meanwhile
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(done.set)


def wait_until_empty(state: State, queue_name: str, timeout_ms: int | None) -> None:
    """Returns once no job of the queue is pending or active. Raises `WaitTimeoutError`."""
    state.outboxes.take_committed()
    queue = ensure_queue(state, queue_name)
    deadline = None if timeout_ms is None else state.now() + timeout_ms
    waiter = Waiter()
    warned = timeout_ms == 0
    try:
        while True:
            with queue.lock:
                check_gate(state, queue.shard)
                if queue.is_idle:
                    return
                waiter.rearm()
                if waiter not in queue.empty_waiters:
                    queue.empty_waiters.append(waiter)
            _request_flush(state)
            if not warned:
                warned = True
                _warn_of_endless_wait(state, queue, None, blocking=True)
            now = state.now()
            if deadline is not None and now >= deadline:
                raise WaitTimeoutError(
                    f"queue {queue_name!r} was not empty within the time given: "
                    f"{unfinished_queue(state, queue)}"
                )
            state.clock.wait(waiter.lock, None if deadline is None else deadline - now)
    finally:
        with queue.lock:
            if waiter in queue.empty_waiters:
                queue.empty_waiters.remove(waiter)


def _watch(state: State, job_id: str, watcher: Watcher) -> QueueState | None:
    """Registers the watcher, or gives it the outcome at once if the job has ended. Returns `None`
    if there is no such job."""
    record = state.index.get(job_id)
    if record is None:
        return None
    queue: QueueState = record.queue
    active = False
    with queue.lock:
        check_gate(state, queue.shard)
        if record.state == COMPLETED:
            data = state.results.get(job_id) if record.result_size >= 0 else None
            evicted = data is None and record.result_size >= 0
            watcher.resolve(queue.shard, "evicted" if evicted else "completed", data)
        elif record.state == FAILED:
            assert record.extras is not None
            watcher.resolve(queue.shard, "failed", record.extras.failure)
        elif state.index.get(job_id) is not record:
            return None
        else:
            active = record.state == ACTIVE
            queue.shard.watched.setdefault(job_id, []).append(watcher)
    if active:
        _request_flush(state)
    return queue


def _request_flush(state: State) -> None:
    """Has workers report their outcomes now: one may keep some back for a batch. Without a planned
    pass of the beat thread there is none, and a pass that no thread makes would look like a frozen
    process."""
    if state.beat.due_ms < NEVER:
        state.beat.set(state.now())


def _unwatch(queue: QueueState, job_id: str, watcher: Watcher) -> None:
    with queue.lock:
        watchers = queue.shard.watched.get(job_id)
        if watchers and watcher in watchers:
            watchers.remove(watcher)
            if not watchers:
                del queue.shard.watched[job_id]


def _sleep_until_resolved(
    state: State, watcher: Watcher, job_id: str, timeout_ms: int | None
) -> None:
    assert watcher.waiter is not None
    deadline = None if timeout_ms is None else state.now() + timeout_ms
    while watcher.outcome is None:
        left = None if deadline is None else deadline - state.now()
        if left is not None and left <= 0:
            raise _unfinished(state, job_id, blocking=True)
        state.clock.wait(watcher.waiter.lock, left)


def _unfinished(state: State, job_id: str, *, blocking: bool) -> WaitTimeoutError:
    why = unfinished_job(state, job_id, blocking=blocking)
    return WaitTimeoutError(f"job {job_id} did not finish within the time given: {why}")


def _warn_of_endless_wait(
    state: State, queue: QueueState, job_id: str | None, *, blocking: bool
) -> None:
    """Logs a warning if the caller itself keeps the job or queue from being finished. Without a
    timeout it would never learn why."""
    record = None if job_id is None else state.index.get(job_id)
    if job_id is None or record is not None:
        why = held_up_by_caller(state, queue, record, blocking=blocking)
        if why is not None:
            state.waits.warning(f"a wait may never end, since {why}")


def _read_outcome(state: State, job_id: str, watcher: Watcher) -> Any:
    assert watcher.outcome is not None
    kind, value = watcher.outcome
    if kind == "completed":
        assert value is None or isinstance(value, bytes)
        return None if value is None else decode(state, value, f"the result of job {job_id}")
    if kind == "failed":
        assert isinstance(value, Failure)
        raise JobFailedError(job_id, str(value.reason), value.error, value.stack)
    if kind == "closed":
        raise ManagerClosedError(f"the manager was closed while job {job_id} was awaited")
    if kind == "evicted":
        return decode_result(state, job_id)
    raise JobNotFoundError(f"job {job_id} was removed while it was awaited", job_id=job_id)


def _past_outcome(state: State, job_id: str) -> Any:
    proof = state.proofs.get(job_id)
    if proof is None:
        row = archive.read_archived_job(state, job_id)
        if row is not None:
            return decode_result(state, job_id) if row[RESULT_SIZE] >= 0 else None
        raise JobNotFoundError(
            f"there is no job {job_id!r}: it never existed or was removed", job_id=job_id
        )
    if proof.failure is not None:
        failure = proof.failure
        raise JobFailedError(job_id, str(failure.reason), failure.error, failure.stack)
    return decode_result(state, job_id) if proof.has_result else None
