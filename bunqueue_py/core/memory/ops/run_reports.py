"""What a worker reports about its runs apart from their outcomes, such as progress."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from bunqueue_py.core.engine.worker_registry import WorkerEntry
from bunqueue_py.core.memory.ops.failure_calls import skips_rate_limit
from bunqueue_py.core.memory.ops.job_locks import NO_JOB, change_run
from bunqueue_py.core.memory.ops.locking import (
    ENDS_RUN,
    NO_WAIT,
    check_open,
    save_report,
    transact,
    wait_for_writer,
)
from bunqueue_py.core.memory.ops.notify import begin_overrun, emit
from bunqueue_py.core.memory.ops.requeue import requeue_run, requeue_unstarted
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.persistence.stored_starts import delete_start
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.cancellation import CLOSING, Holder
from bunqueue_py.errors import JobNotFoundError, LockError, ManagerClosedError, StorageError

PROGRESS_EVENT_MS = 100
_BATCH = 256


def release_unstarted(state: State, items: Sequence[tuple[str, str | None]]) -> None:
    queue = next((r.queue for r in (state.index.get(i) for i, _ in items) if r is not None), None)
    if queue is None:
        check_open(state)
        return
    requeue_unstarted(state, queue, items)
    wait_for_writer(state)


def release(state: State, job_id: str, token: str | None, delay_ms: int) -> bool:
    def requeue(record: JobRecord, now: int) -> None:
        requeue_run(state, record.queue, record, now, delay_ms, started=True)

    return change_run(state, job_id, token, requeue, ENDS_RUN).applied


def give_up(state: State, job_id: str, token: str | None) -> bool:
    def requeue(record: JobRecord, now: int) -> None:
        begin_overrun(record, CLOSING, now)
        requeue_run(state, record.queue, record, now, 0, started=True)

    return change_run(state, job_id, token, requeue, ENDS_RUN).applied


def refuse_job(state: State, job_id: str, token: str | None, delay_ms: int, parks: bool) -> bool:
    def requeue(record: JobRecord, now: int) -> None:
        extras = record.ensure_own_extras()
        extras.parked_until_ms = now + delay_ms if parks else None
        if extras.refused_ms is None:
            extras.refused_ms = now
        _forget_start(record)
        requeue_run(state, record.queue, record, now, delay_ms, started=False)

    return change_run(state, job_id, token, requeue, ENDS_RUN).applied


def _forget_start(record: JobRecord) -> None:
    """Gives the start of an active job back to the rate limits of its queue and its group."""
    queue = record.queue
    name = None if record.extras is None else record.extras.group
    of_group = None if name is None else queue.ensure_groups().by_name[name].limits
    of_queue = None if skips_rate_limit(record) else queue.limits
    for group, limits in (None, of_queue), (name, of_group):
        if limits is not None and record.started_ms is not None:
            limits.forget_start(record.started_ms)
            delete_start(queue, group, limits, record.started_ms)


def _set_progress(
    state: State,
    record: JobRecord,
    token: str | None,
    percent: int | float,
    message: str | None,
    now: int,
) -> bool:
    """Stores the job's progress, and publishes a `progress` event at most every
    `PROGRESS_EVENT_MS`, and on reaching 100 percent. Returns `True` if the event was skipped
    because of that interval."""
    extras = record.ensure_own_extras()
    finishing = percent >= 100 > extras.progress
    extras.progress = percent
    extras.progress_message = message
    delivery = record.delivery
    assert delivery is not None
    # A handler may report the same progress many times, so only a changed report is saved. A run's
    # first report is always saved, because it also records that a prefetched job has begun.
    report = (percent, type(percent), message, delivery.begun)
    if report != getattr(delivery, "saved_report", None):
        mark(record.queue, record)
        delivery.saved_report = report
    owner = delivery.owner
    on_progress = owner.on_progress if owner.__class__ is Holder else None
    if not state.events.any and on_progress is None:
        return False
    last = extras.progress_event_ms
    if last is None or now - last >= PROGRESS_EVENT_MS or finishing:
        extras.progress_event_ms = now
        if state.events.any:
            details = {"percent": percent, "message": message}
            emit(state, record.queue, "progress", record.id, now, details)
        if on_progress is not None and token is not None:
            on_progress(record.id, token)
        return False
    return True


def update_progress(
    state: State, job_id: str, token: str | None, percent: int | float, message: str | None
) -> bool:
    lacks_event = False

    def report(record: JobRecord, now: int) -> None:
        nonlocal lacks_event
        lacks_event = _set_progress(state, record, token, percent, message, now)

    outcome = change_run(state, job_id, token, report, NO_WAIT)
    save_report(state)
    if outcome is NO_JOB:
        raise JobNotFoundError(f"job {job_id} is gone; its progress was not kept", job_id=job_id)
    if not outcome.applied:
        raise LockError(
            f"this run of job {job_id} has lost its lock; its progress was not kept",
            job_id=job_id,
        )
    return lacks_event


def release_owner(state: State, owner: str, queue_name: str | None = None) -> int:
    """Requeues the active jobs that `owner` holds, in one queue or in all, and returns their
    number. `owner` is a worker's name, or the name that was passed to `pull`. Takes O(active jobs),
    and releases the lock between batches."""
    check_open(state)
    released = 0
    for queue in list(state.queues.values()):
        if queue_name is not None and queue.name != queue_name:
            continue
        released += _release_runs(state, queue, held_by(queue, owner))
    return released


def _release_runs(state: State, queue: QueueState, held: list[Delivery]) -> int:
    released = 0
    for i in range(0, len(held), _BATCH):
        release_batch = partial(_release_batch, state, queue, held[i : i + _BATCH])
        released += transact(state, queue.shard, release_batch, NO_WAIT)
    wait_for_writer(state)
    return released


def release_lost(state: State, entry: WorkerEntry) -> int:
    """Requeues the jobs of a worker that has left or died, unless another worker of its process
    has the same name. Returns how many."""
    queue = state.queues.get(entry.queue)
    if queue is None or state.workers.has_namesake(entry):
        return 0
    held = [run for run in held_by(queue, entry.status.name) if run.process == entry.process]
    try:
        return _release_runs(state, queue, held)
    except (ManagerClosedError, StorageError):
        # Closing the manager has requeued the jobs already, or discarded them if there is no file.
        # After a `StorageError` they are requeued, and the writer saves that as soon as it can.
        return 0


def held_by(queue: QueueState, owner: str) -> list[Delivery]:
    """Returns the `Delivery` (the current run) of each active job that `owner` holds.
    Takes no lock, since `list()` copies atomically. A run may end at any time, so the caller must
    check it again under the lock before requeuing its job."""
    deliveries = (record.delivery for record in list(queue.active.values()))
    return [d for d in deliveries if d is not None and d.owner == owner]


def _release_batch(state: State, queue: QueueState, batch: list[Delivery], now: int) -> int:
    released = 0
    for delivery in batch:
        record = delivery.record
        if record.delivery is delivery:
            requeue_run(state, queue, record, now, 0, started=delivery.begun)
            released += 1
    return released
