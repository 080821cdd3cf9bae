"""Stall detection: fails the runs whose heartbeats have stopped. A worker's run outlasts its lease
for as long as the worker may only be frozen. Other deadlines move if the engine itself was
frozen."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import partial
from itertools import islice

from bunqueue_py.core.engine.runs import FROZEN_AFTER_MS, MIN_LEFT_MS
from bunqueue_py.core.memory.ops.fail import fail_run
from bunqueue_py.core.memory.ops.locking import DEFER, transact
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.ops.queues import transact_queue
from bunqueue_py.core.memory.ops.requeue import requeue_run
from bunqueue_py.core.memory.persistence.marks import mark_queue
from bunqueue_py.core.memory.shard.deadlines import LEASE, STALL, stall_deadline, watch_for_stall
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import ACTIVE, Silence
from bunqueue_py.core.model.queue_settings import StallSettings

RUNS_AT_ONCE = 64

STALL_CHECK_MS = 5_000
"""The longest time between two checks of a run whose worker is silent."""


def fail_lost_run(
    state: State, delivery: Delivery, failure: Failure, wait_ms: int, now: int
) -> None:
    """Fails a run whose worker is considered lost, as when its lease has expired or its heartbeats
    have stopped. This counts as an attempt and as a stall. If the handler had not begun, the job is
    only requeued. The caller holds the shard's lock, and has checked that `delivery` is the job's
    current run."""
    record = delivery.record
    if not delivery.begun:
        requeue_run(state, record.queue, record, now, 0, started=False, lost=True)
        return
    if state.events.any:
        emit(state, record.queue, "stalled", record.id, now, {"error": failure.error})
    fail_run(state, record.queue, record, failure, wait_ms, now, lost=True)


def has_time_left(shard: Shard, delivery: Delivery, now: int) -> bool:
    """Checks the heartbeats of a run that has no lease. Returns `False` if the run is lost. When
    its last heartbeat is too old, the run first gets one more period to send another. If the run
    has time left, its next check is scheduled. The shard's lock is held."""
    settings: StallSettings = delivery.record.queue.stalls
    if not settings.enabled or delivery.expires_ms is not None:
        return True
    due = stall_deadline(delivery, settings)
    if due <= now:
        if delivery.suspected_ms is not None:
            return False
        delivery.suspected_ms = now
        due = stall_deadline(delivery, settings)
    delivery.deadline_ms = due
    shard.deadlines.push(due, STALL, delivery)
    return True


def outlasts_lease(
    state: State, delivery: Delivery, due_ms: int, now: int, held_by: Callable[[Holder], set[str]]
) -> bool:
    """Whether a run whose lease has run out continues, because its worker may only be frozen. If
    so, schedules the next check. The shard's lock is held.

    The run continues until its worker has been silent for `worker_removed_after`, or for its lease
    if that is longer. If this check, which was due at `due_ms`, comes late, the engine was frozen
    too, and the time since the last check does not count.
    """
    holder, lease_ms, expires_ms = delivery.owner, delivery.lease_ms, delivery.expires_ms
    if not isinstance(holder, Holder) or lease_ms is None or expires_ms is None:
        return False
    silence = getattr(delivery, "silence", None)
    if silence is None or silence.expires_ms != expires_ms:
        silence = Silence(expires_ms, expires_ms - lease_ms, 0)
    counted_ms = silence.counted_ms
    if now - due_ms <= FROZEN_AFTER_MS:
        # Ask a worker of this process whether it has the job. Others say so in their heartbeats.
        if holder.number is None and delivery.token not in held_by(holder):
            return False
        counted_ms += now - silence.checked_ms
    delivery.silence = Silence(expires_ms, now, counted_ms)
    patience_ms = state.periods.worker_removed_after
    if delivery.timeout_ms is None:  # A frozen worker cannot report the start of a prefetched job.
        patience_ms = min(patience_ms, delivery.record.options.timeout_ms or patience_ms)
    left_ms = max(patience_ms, lease_ms) - counted_ms
    if left_ms <= 0:
        return False
    delivery.deadline_ms = now + min(left_ms, STALL_CHECK_MS)
    delivery.record.queue.shard.deadlines.push(delivery.deadline_ms, LEASE, delivery)
    return True


def configure_stalls(state: State, queue_name: str, settings: StallSettings) -> None:
    """Changes the queue's stall settings, and applies them to its runs. O(active jobs)."""

    def configure(queue: QueueState, now: int) -> None:
        queue.stalls = settings
        mark_queue(queue)
        for record in queue.active.values():
            delivery = record.delivery
            if delivery is not None and delivery.expires_ms is None:
                due = watch_for_stall(queue.shard.deadlines, delivery, settings)
                if due is not None and due < state.alarm.due_ms:
                    state.alarm.set(max(due, now))

    transact_queue(state, queue_name, configure)


def get_stall_settings(state: State, queue_name: str) -> StallSettings:
    queue = state.queues.get(queue_name)
    return StallSettings() if queue is None else queue.stalls


def extend_after_delay(state: State, late_ms: int, let_others_run: Callable[[], None]) -> int:
    """Gives all active jobs `late_ms` more time, after this process was frozen for that long and
    could not handle heartbeats. Returns the number of jobs.

    Timeouts move, and so do the leases and heartbeat times of pulled jobs. Each has at least 5 s
    left afterwards, but never more than its full length. Calls `let_others_run` between batches.

    Only each job's `Delivery` is changed. Its entries in `shard.deadlines` are rescheduled when
    they become due.
    """

    def extend(records: list[JobRecord], now: int) -> int:
        runs = [r.delivery for r in records if r.delivery is not None and r.state == ACTIVE]
        for delivery in runs:
            _extend_run(delivery, late_ms, now)
        return len(runs)

    moved = 0
    for shard in state.shards.shards:
        records = _active_records(shard)
        while batch := list(islice(records, RUNS_AT_ONCE)):
            moved += transact(state, shard, partial(extend, batch), DEFER)
            let_others_run()
    return moved


def _active_records(shard: Shard) -> Iterator[JobRecord]:
    """Yields the shard's active jobs. Takes no lock, since holding it for 100,000 jobs would block
    other threads for too long; `list()` copies atomically. The copy may become outdated, which is
    harmless: a job that starts later needs no lease extension, and callers skip jobs that have
    ended."""
    for queue in list(shard.queues.values()):
        yield from list(queue.active.values())


def _extend_run(delivery: Delivery, late_ms: int, now: int) -> None:
    if delivery.expires_ms is None:
        delivery.beat_ms = min(delivery.beat_ms + late_ms, now)
        delivery.suspected_ms = None
    elif delivery.lease_ms is not None and not isinstance(delivery.owner, Holder):
        moved = max(delivery.expires_ms + late_ms, now + MIN_LEFT_MS)
        # Never shorten the lease, which a heartbeat may have renewed since the delay.
        delivery.expires_ms = max(delivery.expires_ms, min(moved, now + delivery.lease_ms))
    allowed = delivery.record.options.timeout_ms
    if delivery.timeout_ms is not None and allowed is not None:
        moved = max(delivery.timeout_ms + late_ms, now + MIN_LEFT_MS)
        delivery.timeout_ms = max(delivery.timeout_ms, min(moved, now + allowed))
