"""What workers report apart from outcomes, and the controls of a whole queue."""

from __future__ import annotations

import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeVar

from bunqueue_py.core.engine.job_calls import (
    active_jobs_error,
    job_without_run_error,
    not_issued_error,
)
from bunqueue_py.core.engine.operations import GroupView, LimitsView
from bunqueue_py.core.engine.runs import WorkerEntry
from bunqueue_py.core.memory.ops.cleanup import purge_from_file, request_cleanup, request_cleanup_at
from bunqueue_py.core.memory.ops.failure_calls import skips_rate_limit
from bunqueue_py.core.memory.ops.finish import plan_queue_deletion
from bunqueue_py.core.memory.ops.left_in_file import whole_log_page
from bunqueue_py.core.memory.ops.locking import (
    DEFER,
    ENDS_RUN,
    NO_WAIT,
    check_open,
    get_or_create_queue,
    read,
    save_report,
    transact,
    transact_queue,
    wait_for_writer,
)
from bunqueue_py.core.memory.ops.look_up import load_job, load_pages, obliterate_job, tail_view
from bunqueue_py.core.memory.ops.marks import (
    begin_overrun,
    cancel_reason,
    delete_log_lines,
    emit,
    file_keeps_completed,
    mark,
    mark_group,
    mark_log_line,
    mark_queue,
    wake_schedules,
)
from bunqueue_py.core.memory.ops.outcomes import (
    NO_JOB,
    change_run,
    check_token,
    requeue_run,
    requeue_unstarted,
    take_back_all,
)
from bunqueue_py.core.memory.ops.stored_starts import delete_start, delete_starts
from bunqueue_py.core.memory.shard.groups import Group
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import Delivery, JobRecord
from bunqueue_py.core.memory.shard.tail import TailView
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.codec import LogLine
from bunqueue_py.core.model.handler_options import Limits
from bunqueue_py.core.model.job_record import links_of, previous_token
from bunqueue_py.core.model.links import continues_parent
from bunqueue_py.core.model.run import CLOSING, LOCK_LOST, Cancellation, Holder, reason_for_handler
from bunqueue_py.errors import JobNotFoundError, LockError, ManagerClosedError, StorageError

# -- workers ---------------------------------------------------------------------------------------
# What workers report apart from outcomes: starting and leaving, released jobs and progress. Also
# the cancellation of jobs.


# -- workers start and leave -----------------------------------------------------------------------


WORKER_STALE, WORKER_BACK = "worker_stale", "worker_back"
"""The reasons of `health` events about workers."""


def worker_joined(state: State, entry: WorkerEntry) -> None:
    state.workers.join(entry)
    wake_schedules(state)
    _emit_worker_event(state, entry, "worker_joined", None)


def worker_left(state: State, entry: WorkerEntry, reason: str) -> None:
    """Unregisters a worker, and publishes `worker_left`. `reason` is `closed`, `died` or `silent`.
    A second call does nothing."""
    if state.workers.leave(entry.id) is not None:
        queue = state.queues.get(entry.queue)
        if queue is not None:
            plan_queue_deletion(state, queue)
        _emit_worker_event(state, entry, "worker_left", reason)


def worker_silent(state: State, entry: WorkerEntry, now: int) -> None:
    """Records that the worker has been silent for too long, and publishes a `health` event."""
    entry.stale_ms = now
    if state.events.any:
        details = {"reason": WORKER_STALE, "subject": entry.id}
        state.events.publish_health(now, details)


def note_worker_alive(state: State, entry: WorkerEntry, now: int) -> int:
    """Records that the worker is alive. If it had been reported as silent, publishes a `health`
    event and returns 1. Otherwise returns 0."""
    entry.suspected_ms = None
    if entry.stale_ms is None:
        return 0
    entry.stale_ms = None
    if state.events.any:
        state.events.publish_health(now, {"reason": WORKER_BACK, "subject": entry.id})
    return 1


def _emit_worker_event(state: State, entry: WorkerEntry, kind: str, reason: str | None) -> None:
    if not state.events.any:
        return

    def announce(queue: QueueState, now: int) -> None:
        emit(state, queue, kind, None, now, {"subject": entry.id, "reason": reason})

    with suppress(ManagerClosedError):  # A closed queue has no listeners.
        transact_queue(state, entry.queue, announce, DEFER)


# -- while a handler runs --------------------------------------------------------------------------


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


# -- cancelling a run ------------------------------------------------------------------------------


def cancellation_of(state: State, job_id: str, token: str | None) -> Cancellation:
    """The `Cancellation` of the run with that token, already set if the run has ended. Raises
    `LockError` for a token that is missing or was never issued."""
    if token is None:
        raise job_without_run_error(job_id)
    record = state.index.get(job_id) or load_job(state, job_id)
    if record is None:
        check_open(state)
        return Cancellation(state.clock, LOCK_LOST)

    def look(_: int) -> Cancellation:
        delivery = record.delivery
        if delivery is not None and delivery.token == token:
            return _cancellation_for(state, delivery)
        issued, _ = record.issued(token)
        if not issued:
            raise not_issued_error(job_id)
        return Cancellation(state.clock, reason_for_handler(reason_of_past_run(record, token)))

    return read(state, record.queue.shard, look)


def announce_closing(state: State, job_id: str, token: str | None) -> None:
    record = state.index.get(job_id)
    if record is None:
        return

    def announce(_: int) -> None:
        delivery = record.delivery
        if delivery is not None and check_token(record, token, late_ack=False) is None:
            _cancellation_for(state, delivery).set(CLOSING)

    read(state, record.queue.shard, announce)


def has_closing_runs(state: State) -> bool:
    """Whether a worker that is closing still runs a job."""
    for queue in state.queues.copy().values():
        deliveries = [record.delivery for record in list(queue.active.values())]
        for delivery in deliveries:
            cancellation: Cancellation | None = getattr(delivery, "cancellation", None)
            if cancellation is not None and cancellation.reason == CLOSING:
                return True
    return False


def _cancellation_for(state: State, delivery: Delivery) -> Cancellation:
    cancellation: Cancellation | None = getattr(delivery, "cancellation", None)
    if cancellation is None:
        cancellation = delivery.cancellation = Cancellation(state.clock)
    return cancellation


def reason_of_past_run(record: JobRecord, token: str) -> str:
    """Returns the reason that the worker gets for a run that has already ended. For the job's
    latest run, the reason follows from the recorded failure. Otherwise it is `LOCK_LOST`."""
    extras = record.extras
    if extras is None or not extras.attempts or previous_token(record) != token:
        return LOCK_LOST
    return cancel_reason(extras.attempts[-1].failure)


# -- job logs --------------------------------------------------------------------------------------
# Adds and reads the log lines of jobs.


def add_log(state: State, job_id: str, token: str | None, text: str, level: str) -> None:
    evicted: dict[str, int] = {}

    def add(record: JobRecord, now: int) -> None:
        line, gone = state.logs.add(job_id, level, now, text)
        mark_log_line(record.queue.shard, job_id, line)
        evicted.update(gone)

    outcome = change_run(state, job_id, token, add, NO_WAIT)
    if outcome is NO_JOB:
        raise JobNotFoundError(f"job {job_id} is gone; its log line was not kept", job_id=job_id)
    if not outcome.applied:
        raise LockError(
            f"job {job_id}: this run has lost its lock ({outcome.reason}); its log line was not "
            "kept",
            job_id=job_id,
        )
    for other_id, lines in evicted.items():
        other = state.index.get(other_id)
        if other is not None:  # The rows of a deleted job are gone already.
            delete = partial(_delete_evicted_lines, state, other, lines)
            transact(state, other.queue.shard, delete, NO_WAIT)
    save_report(state)


def log_page(state: State, job_id: str, offset: int, limit: int) -> tuple[list[LogLine], int]:
    check_open(state)
    return whole_log_page(state, job_id, offset, limit)


def _delete_evicted_lines(state: State, record: JobRecord, lines: int, _: int) -> None:
    """Deletes from the file the `lines` log lines of the job that were evicted from memory."""
    # Lines that the job has logged since the eviction are numbered from 0 again, and have
    # overwritten the first rows. Delete only the rows after them.
    again = state.logs.page(record.id, 0, 0)[1]
    delete_log_lines(record.queue.shard, record.id, again, lines)


# -- queue changes ---------------------------------------------------------------------------------
# Operations on a whole queue: pause, obliterate, and limits for it or its groups.


T = TypeVar("T")


def _read_queue(state: State, queue_name: str, look: Callable[[QueueState, int], T]) -> T:
    queue = get_or_create_queue(state, queue_name)
    return read(state, queue.shard, partial(look, queue))


def set_paused(state: State, queue_name: str, paused: bool) -> None:
    def change(queue: QueueState, now: int) -> None:
        if queue.paused is paused:
            return
        queue.paused_ms = now if paused else None
        queue.paused = paused
        mark_queue(queue)
        if paused:  # Requeue prefetched jobs, so that listings show what `drain` would remove.
            take_back_all(state, queue)
        emit(state, queue, "paused" if paused else "resumed", None, now)
        if not paused:
            # Wake at least one waiting worker even if no job is ready. That worker then sets its
            # timeout to when the next delayed job is due.
            queue.waiters.wake(max(1, queue.ready_count))

    transact_queue(state, queue_name, change)


def obliterate(state: State, queue_name: str, *, force: bool) -> int:
    """Deletes all jobs of the queue, and returns how many. One transaction deletes the jobs in
    memory and condemns those in the tail, so that none of them can start. The jobs that are only in
    the file then go in batches. Also erases the results of the queue's jobs that were deleted
    earlier."""

    view: TailView | None = None

    def change(queue: QueueState, now: int) -> int:
        nonlocal view
        if queue.active and not force:
            raise active_jobs_error(queue_name, len(queue.active))
        records = sorted(queue.records(), key=lambda record: continues_parent(links_of(record)))
        for record in records:
            obliterate_job(state, record)
        is_served = any(entry.queue == queue_name for entry in state.workers.entries())
        if queue.takes_failure_calls and not is_served:
            queue.takes_failure_calls = False
            mark_queue(queue)
        view = tail_view(state, queue)
        if view is None:
            announce(len(records), queue, now)
            return len(records)
        view.tail.condemned.add(view)
        return len(records) + view.tail.totals.jobs

    def announce(count: int, queue: QueueState, now: int) -> None:
        emit(state, queue, "obliterated", None, now, {"count": count})
        queue.wake_if_idle()

    try:
        deleted = transact_queue(state, queue_name, change)
        archived = len(clean_archive(state, queue_name, state.now(), sys.maxsize))
        if state.tombstones.may_have_results(queue_name):
            for job_id in state.tombstones.of_queue(queue_name, state.results.ids()):
                state.results.erase(job_id)
        if view is not None:
            for _ in load_pages(state, view):
                wait_for_writer(state)
            transact_queue(state, queue_name, partial(announce, deleted))
    finally:
        # After an exception, the jobs that are left must not vanish later.
        if view is not None:
            view.tail.condemned.discard(view)
    request_cleanup(state)
    return deleted + archived


def take_failure_calls(state: State, queue_name: str) -> None:
    def take(queue: QueueState, _: int) -> None:
        if not queue.takes_failure_calls:
            queue.takes_failure_calls = True
            mark_queue(queue)

    transact_queue(state, queue_name, take)


def clean_archive(state: State, queue_name: str, until_ms: int, limit: int) -> list[str]:
    if not file_keeps_completed(state):
        return []
    deleted = purge_from_file(state, get_or_create_queue(state, queue_name), until_ms, limit)
    request_cleanup(state)
    return deleted


# -- limits and groups -----------------------------------------------------------------------------


def set_concurrency(state: State, queue_name: str, group: str | None, bound: int | None) -> None:

    def change(limits: Limits, now: int) -> None:
        limits.concurrency = bound

    _change_limits(state, queue_name, group, change)


def set_rate(
    state: State,
    queue_name: str,
    group: str | None,
    max_starts: int,
    per_ms: int,
    ttl_ms: int | None,
) -> None:

    def change(limits: Limits, now: int) -> None:
        limits.set_window(max_starts, per_ms, None if ttl_ms is None else now + ttl_ms, now)

    _change_limits(state, queue_name, group, change)


def clear_rate(state: State, queue_name: str, group: str | None) -> None:
    def change(limits: Limits, now: int) -> None:
        limits.clear_window()
        delete_starts(state.queues[queue_name], group, limits)

    _change_limits(state, queue_name, group, change)


def cool_down(state: State, queue_name: str, group: str | None, duration_ms: int) -> None:
    def change(limits: Limits, now: int) -> None:
        if not duration_ms or now + duration_ms > limits.cool_until_ms:
            limits.cool_from_ms = now
            limits.cool_until_ms = now + duration_ms

    _change_limits(state, queue_name, group, change)


def set_group_paused(state: State, queue_name: str, group: str, paused: bool) -> None:

    def change(entry: Group, now: int) -> None:
        entry.paused = paused

    _change_group(state, queue_name, group, change)


def set_worker_group_concurrency(
    state: State, queue_name: str, worker: object, bound: int | None
) -> None:

    def change(queue: QueueState, now: int) -> None:
        groups = queue.ensure_groups()
        if bound is None:
            groups.defaults.pop(worker, None)
        else:
            groups.defaults[worker] = bound
            take_back_all(state, queue)
        groups.update_all(now)
        queue.wake(queue.ready_count, now)
        queue.update_timer(now, state.wall())

    transact_queue(state, queue_name, change, NO_WAIT)


def limits_of(state: State, queue_name: str) -> LimitsView:
    return _read_queue(state, queue_name, limits_view)


def limits_view(queue: QueueState, now: int) -> LimitsView:
    """Returns the queue's limits and how much of each is in use. The shard's lock is held."""
    limits = queue.limits or Limits()
    window = limits.live_window(now)
    return LimitsView(
        limits.concurrency,
        len(queue.active),
        None if window is None else window.max,
        0 if window is None else window.per_ms,
        limits.window_ends_ms,
        0 if window is None else window.max - window.room(now),
        limits.cool_until_ms if limits.cool_until_ms > now else None,
        limits.opens_ms(now),
    )


def group_of(state: State, queue_name: str, group: str) -> GroupView:
    def look(queue: QueueState, now: int) -> GroupView:
        entry = None if queue.groups is None else queue.groups.by_name.get(group)
        if entry is None:
            return GroupView({}, 0, False)
        return GroupView(entry.pending(), entry.active, entry.paused)

    return _read_queue(state, queue_name, look)


def group_names(state: State, queue_name: str) -> list[str]:
    def look(queue: QueueState, now: int) -> list[str]:
        groups = () if queue.groups is None else queue.groups.by_name.values()
        return sorted(group.name for group in groups if not group.is_empty(now))

    return _read_queue(state, queue_name, look)


def _change_limits(
    state: State, queue_name: str, group: str | None, change: Callable[[Limits, int], None]
) -> None:
    if group is not None:
        _change_group(state, queue_name, group, lambda each, now: change(each.ensure_limits(), now))
        return

    def change_queue(queue: QueueState, now: int) -> tuple[QueueState, int | None]:
        limits = queue.limits or Limits()
        change(limits, now)
        queue.limits = None if limits.is_idle(now) else limits
        mark_queue(queue)
        if queue.limits is not None:
            take_back_all(state, queue)
        queue.wake(queue.ready_count, now)
        queue.update_timer(now, state.wall())
        return queue, limits.ends_ms()

    request_cleanup_at(state, *transact_queue(state, queue_name, change_queue))


def _change_group(
    state: State, queue_name: str, name: str, change: Callable[[Group, int], None]
) -> None:
    def change_queue(queue: QueueState, now: int) -> tuple[QueueState, int | None]:
        groups = queue.ensure_groups()
        group = groups.get(name)
        change(group, now)
        mark_group(queue, group)
        groups.settings_changed(group, now)
        if group.active and (group.paused or group.is_limited(now)):
            take_back_all(state, queue)
        queue.wake(len(group.ready), now)
        queue.update_timer(now, state.wall())
        return queue, None if group.limits is None else group.limits.ends_ms()

    request_cleanup_at(state, *transact_queue(state, queue_name, change_queue))
