"""Changes a whole queue, as by pausing or obliterating it."""

from __future__ import annotations

import sys
from functools import partial

from bunqueue_py.core.engine.error_texts import active_jobs_error
from bunqueue_py.core.memory.ops.cleanup import request_cleanup
from bunqueue_py.core.memory.ops.locking import wait_for_writer
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.ops.queues import get_or_create_queue, transact_queue
from bunqueue_py.core.memory.ops.requeue import take_back_all
from bunqueue_py.core.memory.ops.trimming import purge_from_file
from bunqueue_py.core.memory.persistence.eviction import file_keeps_completed
from bunqueue_py.core.memory.persistence.look_up import load_pages, obliterate_job, tail_view
from bunqueue_py.core.memory.persistence.marks import mark_queue
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.tail import TailView
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import links_of
from bunqueue_py.core.model.links import continues_parent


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
