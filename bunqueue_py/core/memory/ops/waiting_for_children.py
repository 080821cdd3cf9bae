"""Lets a running job wait for the children that it has added."""

from __future__ import annotations

from bunqueue_py.core.engine.error_texts import CHILDLESS, NOTHING_TO_AWAIT
from bunqueue_py.core.memory.ops.dependencies import review, settle_waiting
from bunqueue_py.core.memory.ops.fail import fail_run
from bunqueue_py.core.memory.ops.finish import store_edges
from bunqueue_py.core.memory.ops.job_locks import change_run
from bunqueue_py.core.memory.ops.locking import ENDS_RUN
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.ops.requeue import wake_for_job
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import PENDING, links_of
from bunqueue_py.core.model.links import SKIPPED, status_of


def wait_for_children(state: State, job_id: str, token: str | None) -> bool:
    def block(record: JobRecord, now: int) -> None:
        queue = record.queue
        links = links_of(record)
        if links is None or not links.edges:
            fail_run(state, queue, record, CHILDLESS, 0, now)
            return
        # Without this check, a handler that always asks to wait would run in a busy loop.
        if links.edges == links.idle_wait:
            fail_run(state, queue, record, NOTHING_TO_AWAIT, 0, now)
            return
        if SKIPPED in map(status_of, links.edges.values()):
            links.await_skipped()
            store_edges(queue, record, links)
        queue.leave_active(record, now)
        record.park(now)
        queue.block(record)
        mark(queue, record)
        if state.events.any:
            emit(state, queue, "released", job_id, now)
        # Dependencies that failed while the job was running take effect only now.
        settle_waiting(state, record, review(state, record, links), now)
        # A parent that a failure has continued at once still has children to wait for.
        is_idle = record.state == PENDING and SKIPPED not in map(status_of, links.edges.values())
        links.idle_wait = links.edges.copy() if is_idle else None
        wake_for_job(state, queue, now, ready=False)

    return change_run(state, job_id, token, block, ENDS_RUN).applied
