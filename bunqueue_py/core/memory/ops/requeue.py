"""Requeues active jobs without counting their runs as attempts."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.core.engine.lost_jobs import was_lost
from bunqueue_py.core.memory.ops.dependencies import (
    follow_dependencies,
    review,
    settle_waiting,
    skip_dependencies,
)
from bunqueue_py.core.memory.ops.finish import fail_permanently
from bunqueue_py.core.memory.ops.locking import NO_WAIT, transact
from bunqueue_py.core.memory.ops.notify import emit, interrupt
from bunqueue_py.core.memory.ops.rebuild import ttl_due
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.shard.deadlines import TTL
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import seq_of
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.cancellation import LOCK_LOST, Holder
from bunqueue_py.core.model.failure import REPLACED
from bunqueue_py.core.model.job_record import is_superseded, links_of


def wake_for_job(state: State, queue: QueueState, now: int, *, ready: bool) -> None:
    """Wakes a waiter for a job that is pending again."""
    if queue.waiters.line and not queue.paused:
        if ready:
            queue.wake(1, now)
        else:
            # The job must wait, but it no longer counts against the limits, so another may run.
            queue.freed(now)
            queue.update_timer(now, state.wall())


def requeue_run(
    state: State,
    queue: QueueState,
    record: JobRecord,
    now: int,
    delay_ms: int,
    *,
    started: bool,
    lost: bool = False,
    behind_at_ms: int | None = None,
) -> None:
    """Requeues an active job; the run does not count as an attempt. The shard's lock is held.

    - `started`: the handler had started. Otherwise the job keeps the start time of its previous
      run, if any.
    - `delay_ms`: a started job that postpones itself continues without its unfinished dependencies.
    - `lost`: the run was declared lost.
    - `behind_at_ms`: the job loses its place, and is due at this time.
    """
    delivery = record.delivery
    queue.leave_active(record, now)
    interrupt(queue.shard, delivery, LOCK_LOST)
    if delay_ms:
        behind_at_ms = now + delay_ms
        record.ensure_own_extras().rate_limited = None
    seq = seq_of(record) if behind_at_ms is None else None
    record.requeue(behind_at_ms or record.run_at_ms, now, "released", lost=lost)
    if not started:
        record.started_ms = getattr(delivery, "before_ms", None)
        if record.options.ttl_ms is not None and record.started_ms is None:
            queue.shard.deadlines.push(ttl_due(record), TTL, record)
            # Schedule the scheduler thread's wake-up for the end of the ttl. If the ttl has
            # already ended, use `now`, or the thread would be reported as running late.
            state.alarm.set(max(ttl_due(record), now))
    ready = queue.place(record, now, seq)
    mark(queue, record)
    if state.events.any:
        emit(state, queue, "released", record.id, now)
    if started and is_superseded(record):
        fail_permanently(state, queue, record, REPLACED, now)
    elif (links := links_of(record)) is not None and links.edges:
        if started and delay_ms:
            skip_dependencies(record)
        elif started:
            follow_dependencies(state, record, now)
        elif links.unmet:
            settle_waiting(state, record, review(state, record, links), now)
    wake_for_job(state, queue, now, ready=ready)


def is_prefetched_here(record: JobRecord) -> bool:
    """Whether a worker of this process has claimed the job and has not started it. Always false for
    a worker in another process, which reports its starts late and may be running the job. The
    caller is inside `transact`, which keeps the handler from starting after this check."""
    run = record.delivery
    # A job whose earlier run was lost is never prefetched. If such a job has not begun, its worker
    # is waiting to run it alone.
    if run is None or run.begun or was_lost(record.extras):
        return False
    return isinstance(run.owner, Holder) and run.owner.number is None


def take_back(state: State, queue: QueueState, record: JobRecord) -> None:
    """Requeues the job if a worker of this process has prefetched it and not started it. The caller
    can then remove or fail the job like any waiting job."""
    if is_prefetched_here(record):
        requeue_run(state, queue, record, state.now(), 0, started=False)


def take_back_all(state: State, queue: QueueState) -> None:
    """Requeues the jobs that workers of this process have prefetched and not started, so that a
    pause or a new limit applies to these jobs too. A change to a single prefetched job that stays
    in the queue also needs this call: if only that job were requeued, the other prefetched jobs
    would overtake it."""
    if queue.has_prefetched:
        for record in list(queue.active.values()):
            take_back(state, queue, record)
        queue.has_prefetched = False


def requeue_unstarted(
    state: State, queue: QueueState, items: Sequence[tuple[str, str | None]]
) -> None:
    """Requeues claimed jobs of one queue whose handlers have not started. `items` has the id and
    token of each job. The lock is held throughout, so that no worker takes the jobs out of
    order."""

    def requeue(now: int) -> None:
        for job_id, token in items:
            record = state.index.get(job_id)
            if record is None or record.queue is not queue or record.delivery is None:
                continue
            if record.delivery.token == token:
                requeue_run(state, queue, record, now, 0, started=False)

    transact(state, queue.shard, requeue, NO_WAIT)
