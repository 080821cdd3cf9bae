"""Reports a change to listeners and to running handlers. Called under the shard's lock."""

from __future__ import annotations

from typing import Any

from bunqueue_py.core.memory.shard.overruns import OVERRUN_KIND, Overrun, names_of, overrun_key
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.shard.stored_times import QUEUE_KIND as QUEUE_KIND
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.cancellation import (
    CANCELLED,
    CLOSING,
    LOCK_LOST,
    STALLED,
    TIMEOUT,
    Holder,
    reason_for_handler,
)
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.types import FailureReason

_REASONS = {
    FailureReason.CANCELLED: CANCELLED,
    FailureReason.TIMEOUT: TIMEOUT,
    FailureReason.STALLED: STALLED,
}
_OVERRUNS = (TIMEOUT, CANCELLED, CLOSING)
"""The reasons for ending a run whose handler is known to go on."""


def emit(
    state: State,
    queue: QueueState,
    kind: str,
    job_id: str | None,
    now: int,
    details: dict[str, Any] | None = None,
) -> None:
    """Publishes an event to all listeners for its type, with the queue's next sequence number. Does
    nothing if there is no listener. Frequent callers test `state.events.any` first, to save the
    call."""
    publish = state.events.publishers.get(kind)
    if publish is not None:
        publish(queue, job_id, now, details)


def cancel_reason(failure: Failure) -> str:
    """Returns the cancellation reason to report to a handler that is still running when its run is
    ended with `failure`."""
    return _REASONS.get(failure.reason, LOCK_LOST)


def begin_overrun(record: JobRecord, reason: str, now: int) -> None:
    """Called under the shard's lock before the job's run is ended for `reason`. A pulled job leaves
    no overrun, because nobody would report its end."""
    run = record.delivery
    if reason not in _OVERRUNS or run is None or not isinstance(run.owner, Holder):
        return
    # A worker of another process reports its starts late.
    if run.begun or run.owner.number is not None:
        group = None if record.extras is None else record.extras.group
        lease_ms = run.lease_ms or 0
        overrun = Overrun(names_of(record), group, now + lease_ms, run.process, [])
        queue = record.queue
        queue.watch_handlers()
        queue.overruns.add(run.token, overrun)
        if run.process and queue.shard.dirty is not None:
            body = [overrun.names, group, lease_ms, run.process]
            queue.shard.dirty.mark_metadata(OVERRUN_KIND, overrun_key(queue.name, run.token), body)


def interrupt(shard: Shard, delivery: Delivery | None, reason: str) -> None:
    """Signals cancellation to a job's running handler, and notifies the worker. Used when the
    engine ends a run before the handler has returned, for example at a timeout."""
    if delivery is None:
        return
    cancellation = getattr(delivery, "cancellation", None)
    if cancellation is not None:
        cancellation.set(reason_for_handler(reason))
    owner = delivery.owner
    if owner.__class__ is Holder:
        after = owner.on_end(delivery.record.id, delivery.token, reason)
        if after is not None:
            shard.after.append(after)
