"""What happens to a queue when a worker starts or leaves."""

from __future__ import annotations

from contextlib import suppress

from bunqueue_py.core.engine.worker_registry import WorkerEntry
from bunqueue_py.core.memory.ops.finish import plan_queue_deletion
from bunqueue_py.core.memory.ops.locking import DEFER
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.ops.queues import transact_queue
from bunqueue_py.core.memory.persistence.marks import wake_schedules
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.state import State
from bunqueue_py.errors import ManagerClosedError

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
