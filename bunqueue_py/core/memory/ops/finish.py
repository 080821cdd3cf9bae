"""How a job ends, and what that does to the jobs that depend on it.

A job ends as completed, failed permanently, or deleted. The effects on its dependents are recorded
under its shard's lock, and applied by `dependencies.apply_effects` after the lock is released. All
functions are called under that lock.
"""

from __future__ import annotations

from binascii import b2a_base64
from collections.abc import Sequence
from functools import partial
from typing import Any

from bunqueue_py.core.engine.error_texts import trimmed_text
from bunqueue_py.core.engine.latency import note_run
from bunqueue_py.core.memory.ops.failure_calls import add_failure_calls, planned_failure_calls
from bunqueue_py.core.memory.ops.minute_counts import record_minute
from bunqueue_py.core.memory.ops.notify import begin_overrun, cancel_reason, emit, interrupt
from bunqueue_py.core.memory.ops.sequences import hold_or_leave_sequence, leave_sequence
from bunqueue_py.core.memory.persistence.dead_letter_eviction import (
    can_leave_input,
    is_input_of_dead_letter,
    leave_steps_and_log,
)
from bunqueue_py.core.memory.persistence.eviction import leave_to_file, stays_in_file
from bunqueue_py.core.memory.persistence.marks import (
    delete_log,
    mark,
    mark_deleted,
    mark_history,
    unblock_schedule,
)
from bunqueue_py.core.memory.registries.dependencies import DEAD, DONE, FREED, GONE, IDLE, Effect
from bunqueue_py.core.memory.registries.tombstones import Tombstone
from bunqueue_py.core.memory.shard.deadlines import RETENTION
from bunqueue_py.core.memory.shard.finished import DeadLetters, pack_history, retained_from_ms
from bunqueue_py.core.memory.shard.queue_state import (
    QueueState,
    dead_letter_size,
    finished_size,
    unfinished_size,
)
from bunqueue_py.core.memory.shard.ready_queue import seq_of, unqueued_key
from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.cancellation import LOCK_LOST
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import (
    ACTIVE,
    BLOCKED,
    COMPLETED,
    ENDED,
    FAILED,
    PENDING,
    REMOVED,
    STATE_NAMES,
    UNSUCCESSFUL,
    AttemptRow,
    dead_letter_info,
    follows_dependency,
    links_of,
    max_attempts,
)
from bunqueue_py.core.model.links import (
    EDGES_KIND,
    INLINE_EDGES,
    MET,
    TOMBSTONE_KIND,
    Links,
    edges_name,
)
from bunqueue_py.core.model.options import Keep
from bunqueue_py.core.model.tracebacks import trimmed
from bunqueue_py.core.storage import longest_in_json
from bunqueue_py.types import JobState

_effect = Effect._make
_MOST_AT_ONCE = 16
"""A job's completion updates its dependents directly if they are all in the job's shard and number
at most this many. Otherwise `apply_effects` updates them later in batches, so that the shard's lock
is not held for long."""


def note_end(
    state: State, queue: QueueState, record: JobRecord, now: int, result: bytes | None = None
) -> Sequence[JobRecord] | None:
    """Schedules the update of a job's dependents after the job has completed or failed permanently,
    and returns `None`. `result` is the encoded result of a completed job.

    As a shortcut, if a completed job has only a few dependents, all in its own shard, returns them
    instead. The caller then updates them directly.

    A completed job is also unregistered from its own dependencies. A failed job stays registered,
    because it may be retried.
    """
    done = record.state == COMPLETED
    same_shard = None
    dependent_ids = state.dependencies.dependents.get(record.id)
    if dependent_ids is not None:
        if result is not None:
            _pin_for_dependents(state, record, result)
        if done:
            same_shard = _few_dependents_in_shard(state, queue.shard, dependent_ids)
        if same_shard is None:
            effect = _effect((DONE if done else DEAD, record.id, queue.name))
            note_effect(state, queue.shard, effect, now)
    extras = record.extras
    links = None if extras is None else extras.links
    if links is not None and links.edges:
        if done:
            _leave_dependencies(state, record, links, has_dependents=dependent_ids is not None)
        if queue.shard.dirty is not None:
            mark_edges(queue, record, links)
    return same_shard


def _pin_for_dependents(state: State, record: JobRecord, result: bytes) -> None:
    """Protects a completed job's result from eviction for as long as the job has dependents."""
    # Pass the result, because a job of another shard may have evicted it already.
    state.results.pin(record.id, result)
    if record.id not in state.dependencies.dependents:  # The last dependent has left meanwhile.
        state.results.unpin(record.id)


def _few_dependents_in_shard(
    state: State, shard: Shard, job_ids: str | dict[str, None]
) -> Sequence[JobRecord] | None:
    """Returns the records for `job_ids`, skipping deleted jobs. Returns `None` if there are too
    many to update directly, or if any of the jobs is outside `shard`."""
    if isinstance(job_ids, str):  # A single dependent, the usual case, is stored as a plain id.
        dependent = state.index.get(job_ids)
        if dependent is None:
            return ()
        return (dependent,) if dependent.queue.shard is shard else None
    if len(job_ids) > _MOST_AT_ONCE:
        return None
    # `list()` copies the ids atomically, so no lock is needed.
    candidates = [state.index.get(job_id) for job_id in list(job_ids)]
    records = [record for record in candidates if record is not None]
    return records if all(record.queue.shard is shard for record in records) else None


def _leave_dependencies(
    state: State, record: JobRecord, links: Links, *, has_dependents: bool
) -> None:
    """Unregisters a completed job from its own dependencies."""
    # Protect this job's result from eviction first. `release_edges` moves the results of its
    # dependencies back into the bounded cache, where they could push it out.
    state.results.pin(record.id)
    release_edges(state, record.queue, record, links)
    if not has_dependents:
        unpin_outcome(state, record.queue.shard, record.id)


def keep_outcome(
    state: State, queue: QueueState, record: JobRecord, was: int, *, on_file: bool
) -> None:
    """Keeps the outcome of a finished job that is being deleted, in a tombstone, for as long as the
    job's dependents need it.

    - `was`: the job's state before the deletion.
    - `on_file`: the job is only evicted from memory. The file keeps the job and its result.
    """
    job_id = record.id
    if on_file:
        # The file keeps the result with the job. Drop it from memory, or `pin_tombstone` would
        # write a second copy to the file.
        state.results.drop(job_id)
        state.results.in_file.pop(job_id, None)
    failure = record.extras.failure if was in UNSUCCESSFUL and record.extras is not None else None
    pin_tombstone(
        state,
        queue.shard,
        job_id,
        Tombstone(queue.name, record.entered_ms, record.result_size >= 0, failure, record.name),
    )


def note_effect(state: State, shard: Shard, effect: Effect, now: int | None = None) -> None:
    """Records a change of a job (an effect), which `apply_effects` applies to the job's dependents
    after the shard's lock is released."""
    dependencies = state.dependencies
    # If this thread is interrupted before it applies the effect, a maintenance task does.
    due = (state.now() if now is None else now) + state.periods.dependency_fallback
    if not dependencies.pending:
        dependencies.overdue_ms = due
    dependencies.pending.append(effect)
    if not shard.after or shard.after[-1] is not dependencies.apply_effects:
        shard.after.append(dependencies.apply_effects)  # type: ignore[arg-type]
    if due < state.alarm.due_ms:
        state.alarm.set(due)


def release_edges(state: State, queue: QueueState, record: JobRecord, links: Links) -> None:
    """Unregisters the record from all its dependencies."""
    if not links.edges:
        return
    freed = state.dependencies.unregister(record.id, links.edges)
    if state.tombstones.pinned or state.results.pinned or state.results.in_file:
        for job_id in freed:
            unpin_outcome(state, queue.shard, job_id)


def unpin_outcome(state: State, shard: Shard, job_id: str) -> None:
    """Allows the job's result and tombstone (the record of its outcome) to be evicted from memory
    again. Called when the job has no dependent that could need them."""
    results = state.results
    tombstones = state.tombstones.pinned
    if tombstones and (tombstone := tombstones.get(job_id)) is not None:
        note_effect(state, shard, Effect(FREED, job_id, tombstone.queue))
    elif (queue_name := results.in_file.get(job_id)) is not None:
        note_effect(state, shard, Effect(FREED, job_id, queue_name))
    if results.pinned:
        results.unpin(job_id)
        if job_id in state.dependencies.dependents:
            # A new dependent has registered meanwhile, and needs the result.
            results.pin(job_id)


def pin_tombstone(state: State, shard: Shard, job_id: str, tombstone: Tombstone) -> None:
    """Protects a deleted job's tombstone (the record of its outcome) from eviction until
    `unpin_tombstone` is called. Also saves the tombstone and any result to the file, so that
    dependents find them after a restart. The shard's lock is held."""
    state.tombstones.pin(job_id, tombstone)
    dirty = shard.dirty
    if job_id not in state.dependencies.dependents:
        # The last dependent has left meanwhile, and may have found nothing to unpin.
        unpin_tombstone(state, shard, job_id)
    elif dirty is not None and job_id not in state.results.in_file:
        result = state.results.get(job_id) if tombstone.has_result else None
        if result and len(result) > longest_in_json(state.max_value_bytes):
            # The result is too long to store. After a restart, it is reported as expired.
            result = None
        dirty.mark_metadata(TOMBSTONE_KIND, job_id, tombstone_body(tombstone, result))
        if can_leave_input(state, result) and is_input_of_dead_letter(state, job_id):
            _read_input_from_file(state, shard, job_id, tombstone.queue)


def note_idle_input(state: State, shard: Shard, job_id: str) -> None:
    """Plans `leave_input` for a dependency of a dead letter, if its long result is pinned."""
    if can_leave_input(state, state.results.pinned.get(job_id)):
        other = state.index.get(job_id)
        tombstone = state.tombstones.pinned.get(job_id)
        name = other.queue.name if other is not None else tombstone and tombstone.queue
        if name:
            note_effect(state, shard, Effect(IDLE, job_id, name))


def leave_input(state: State, shard: Shard, job_id: str) -> None:
    """Leaves the pinned result of one of the shard's jobs to the row of its tombstone. A job that
    still exists gets that row in advance, because its deletion cannot read the disk."""
    result = state.results.pinned.get(job_id)
    if job_id in state.results.in_file:
        state.results.unpin(job_id)
    elif shard.dirty is not None and can_leave_input(state, result):
        tombstone = state.tombstones.pinned.get(job_id)
        if (record := state.index.get(job_id)) is not None and record.state == COMPLETED:
            tombstone = Tombstone(record.queue.name, record.entered_ms, True, None, record.name)
        if tombstone is not None:
            shard.dirty.mark_metadata(TOMBSTONE_KIND, job_id, tombstone_body(tombstone, result))
            _read_input_from_file(state, shard, job_id, tombstone.queue)


def _read_input_from_file(state: State, shard: Shard, job_id: str, queue_name: str) -> None:
    state.results.in_file[job_id] = queue_name
    state.results.unpin(job_id)
    if job_id not in state.dependencies.dependents:  # The last dependent has left meanwhile.
        unpin_outcome(state, shard, job_id)


def tombstone_body(tombstone: Tombstone, result: bytes | None) -> list[Any]:
    """A tombstone in a form that JSON can hold."""
    text = None if result is None else b2a_base64(result, newline=False).decode()
    queue, finished_ms, has_result, failure, name = tombstone
    return [queue, finished_ms, has_result, failure, text, name]


def unpin_tombstone(state: State, shard: Shard, job_id: str) -> None:
    """Allows a deleted job's tombstone (the record of its outcome), which was kept for dependents,
    to be evicted from memory again. Deletes its row in the file. The shard's lock is held."""
    state.tombstones.unpin(job_id)
    state.results.in_file.pop(job_id, None)
    if shard.dirty is not None:
        shard.dirty.mark_metadata(TOMBSTONE_KIND, job_id, None)


def mark_edges(queue: QueueState, record: JobRecord, links: Links) -> None:
    """Marks the job's list of dependencies to be written to separate rows of the file. A list that
    is short enough is stored in the job's own row instead."""
    dirty = queue.shard.dirty
    if dirty is not None and links.count_rows():
        for i, chunk in enumerate(links.chunks()):
            dirty.mark_metadata(EDGES_KIND, edges_name(record.id, i), chunk)


def store_edge(queue: QueueState, record: JobRecord, links: Links, job_id: str) -> None:
    """Marks the job's edge to `job_id` to be written to the file, after it was added or changed.

    A restart derives most statuses from the dependency's state, so a completion needs no call.
    """
    dirty = queue.shard.dirty
    if dirty is None:
        return
    if len(links.edges) <= INLINE_EDGES:
        mark(queue, record)
    else:
        number = links.row_number(job_id)
        dirty.mark_metadata(EDGES_KIND, edges_name(record.id, number), links.chunk(number))


def drop_edge(state: State, record: JobRecord, links: Links, job_id: str) -> None:
    """Deletes the job's edge to `job_id`, in memory and in the file."""
    queue = record.queue
    dirty = queue.shard.dirty
    number = links.row_number(job_id) if dirty is not None and links.count_rows() else None
    links.drop(job_id)
    release_edge(state, record, job_id)
    mark(queue, record)
    if len(links.edges) <= INLINE_EDGES:
        mark_edges(queue, record, links)
    elif dirty is not None and number is not None:
        dirty.mark_metadata(EDGES_KIND, edges_name(record.id, number), links.chunk(number))


def release_edge(state: State, record: JobRecord, job_id: str) -> None:
    """Unregisters the record from its dependency `job_id`."""
    if state.dependencies.unregister(record.id, (job_id,)):
        unpin_outcome(state, record.queue.shard, job_id)


def store_edges(queue: QueueState, record: JobRecord, links: Links) -> None:
    """Marks all of the job's dependencies and their statuses to be written to the file: in the
    job's own row if they fit, otherwise in separate rows."""
    if len(links.edges) <= INLINE_EDGES:
        mark(queue, record)
    else:
        mark_edges(queue, record, links)


def drop_edges(queue: QueueState, record: JobRecord, links: Links) -> None:
    """Deletes the separate rows in which the file stores a job's long list of dependencies."""
    dirty = queue.shard.dirty
    if dirty is not None:
        for i in range(links.count_rows()):
            dirty.mark_metadata(EDGES_KIND, edges_name(record.id, i), None)


def note_dependency_met(
    state: State,
    job_id: str,
    dependents: Sequence[JobRecord],
    now: int,
) -> None:
    """Ends the dependents' wait for the completed job `job_id`. The lock of their shard is held."""
    for record in dependents:
        extras = record.extras
        links = None if extras is None else extras.links
        code = None if links is None else links.edges.get(job_id)
        if links is None or code is None:
            continue
        if record.state != REMOVED:
            waited = links.unmet
            links.settle(job_id, MET)
            if waited and not links.unmet and record.state == BLOCKED:
                unblock(state, record.queue, record, now)
            elif record.state == FAILED:
                note_idle_input(state, record.queue.shard, job_id)


def unblock(
    state: State,
    queue: QueueState,
    record: JobRecord,
    now: int,
) -> None:
    """Makes a blocked job ready, or delayed if it has a delay, once it has no unmet dependency."""
    del queue.blocked[record.id]
    record.unblock(now)
    # If no other job is ready, appending this job cannot break the order, so the job may go into
    # the FIFO of ready jobs instead of the slower heap.
    place = queue.ready
    empty = not (place.lane.records or place.lane.in_file or place.heaped)
    ready = queue.place(record, now, in_order=empty and queue.groups is None)
    mark(queue, record)
    if state.events.any:
        job_state = queue.state_of(record, now, state.wall())
        emit(state, queue, "unblocked", record.id, now, {"state": str(job_state)})
    if not ready:
        queue.wake_if_idle()  # The job may be behind a dead letter now.
    if queue.waiters.line and not queue.paused:
        if ready:
            queue.wake(1, now)
        else:
            queue.update_timer(now, state.wall())


def complete(
    state: State, queue: QueueState, record: JobRecord, data: bytes | None, now: int
) -> None:
    """Completes the job with that encoded result, and notifies all callers that wait for it."""
    shard = queue.shard
    result_size = -1  # no result
    if data is not None:
        # Store the result first: whoever sees the job as completed must find its result.
        if shard.dirty is None and record.options.remove_on_complete is not True:
            state.results.held[record.id] = data
        else:
            state.results.put(record.id, data)
        result_size = len(data)
    if now >= queue.counters_due_ms:
        record_minute(state, queue, now)
    if record.state == ACTIVE:
        if shard.times is not None:
            note_run(shard.times, record, now)
        queue.leave_active(record, now)
    else:
        remove_from_place(queue, record, now)
    record.complete(now, result_size)
    if record.extras is None:
        shard.backlog_bytes -= len(record.data)
        has_links = False
    else:
        shard.backlog_bytes -= unfinished_size(record)
        has_links = record.extras.links is not None
        if queue.sequences is not None:
            leave_sequence(state, queue, record, now)
    queue.completed_total += 1
    shard.completions += 1
    if record.unique_key is not None:
        queue.unique_keys.free(record)
    if record.options.planned_ms is not None:
        unblock_schedule(state, record.id)
    met_dependents = None
    if has_links or record.id in state.dependencies.dependents:
        met_dependents = note_end(state, queue, record, now, data)
    if record.options.remove_on_complete is True:
        delete_record(state, queue, record, remember=True)
    else:
        _keep_completed(state, queue, record, data, now)
    if shard.watched or state.events.any or queue.waiters.line or queue.empty_waiters:
        _announce_completion(state, queue, record, data, now)
    if met_dependents is not None:
        note_dependency_met(state, record.id, met_dependents, now)


def _announce_completion(
    state: State, queue: QueueState, record: JobRecord, data: bytes | None, now: int
) -> None:
    """Reports a completion to webhooks, listeners and callers that wait for the result. Also wakes
    workers that a limit has held back, and callers that wait for the queue to be empty."""
    job_id = record.id
    if state.reserved.on_completed is not None:
        state.reserved.on_completed(record, now, data)
    if queue.shard.watched:
        notify_watchers(queue, job_id, "completed", data)
    publish = state.events.completed  # `None` if nobody listens
    if publish is not None:
        publish(queue, job_id, now, None if data is None else {"result": data})
    if queue.waiters.line and (queue.limits is not None or queue.groups is not None):
        queue.freed(now)
    if (queue.empty_waiters or state.events.empty is not None) and not queue.active:
        notify_if_empty(state, queue, now)


def _keep_completed(
    state: State, queue: QueueState, record: JobRecord, data: bytes | None, now: int
) -> None:
    """Adds the job to the queue's completed jobs, for as long as `remove_on_complete` allows."""
    shard = queue.shard
    completed = queue.completed
    extras = record.extras
    completed.add(record)
    if completed.size == 1:
        shard.oldest_completed.push(queue)
    shard.finished += 1
    # The next lines repeat `finished_size`, to save a function call for every completed job.
    shard.finished_bytes += len(record.data) + (0 if data is None else record.result_size)
    if extras is not None and extras.steps is not None:
        shard.finished_bytes += extras.steps.size
    if shard.dirty is not None:
        if data is not None:
            # The size -1 says that the job had no earlier result.
            shard.dirty.set_result(record.id, data, -1)
        shard.dirty.mark(record)
    keep = record.options.remove_on_complete
    if keep is not False:
        _apply_retention(state, queue, record, keep, now)


def fail_permanently(
    state: State,
    queue: QueueState,
    record: JobRecord,
    failure: Failure,
    now: int,
    *,
    attempt_row: AttemptRow | None = None,
    lost: bool = False,
) -> None:
    """Ends a job that has not succeeded: it becomes a dead letter, or is cancelled if that is the
    failure's reason. `attempt_row` describes the failed attempt, if the job was running."""
    log_failure(state, queue, record, failure, attempt_row=attempt_row)
    failure = failure._replace(stack=trimmed(failure.stack, record.options.stack_trace_limit))
    if now >= queue.counters_due_ms:
        record_minute(state, queue, now)
    if queue.shard.times is not None and attempt_row is not None:
        note_run(queue.shard.times, record, now)
    cause = failure if attempt_row is None else attempt_row.failure
    begin_overrun(record, cancel_reason(cause), now)
    interrupt(queue.shard, record.delivery, cancel_reason(cause))
    remove_from_place(queue, record, now)
    calls = planned_failure_calls(state, record)
    try:
        record.fail(failure, now, attempt_row=attempt_row, lost=lost)
        queue.shard.backlog_bytes -= unfinished_size(record)
        drop_ttl(queue, record)
        if record.unique_key is not None:
            queue.unique_keys.free(record)
        unblock_schedule(state, record.id)
        details = {"error": failure.error, "reason": str(failure.reason)}
        if record.state == FAILED:
            queue.failed_total += 1
            attempt = {"attempt": record.attempts_made, "terminal": True}
            emit(state, queue, "failed", record.id, now, details | attempt)
        else:
            emit(state, queue, "cancelled", record.id, now, details)
        add_failure_calls(state, record, calls, now)
    except BaseException:
        # Ctrl-C must not leave a failed job without the call of its `on_failure` function.
        if record.state in UNSUCCESSFUL:
            add_failure_calls(state, record, calls, now)
        raise
    if state.dependencies.dependents or links_of(record) is not None:
        note_end(state, queue, record, now)
    if record.options.remove_on_fail is True:
        delete_record(state, queue, record, remember=True)
    else:
        _keep_dead_letter(state, queue, record, failure, now)
    if queue.sequences is not None:
        hold_or_leave_sequence(state, queue, record, now)
    notify_watchers(queue, record.id, "failed", failure)
    queue.freed(now)
    notify_if_empty(state, queue, now)


def _keep_dead_letter(
    state: State, queue: QueueState, record: JobRecord, failure: Failure, now: int
) -> None:
    """Adds the job to the queue's dead letters or cancelled jobs, for as long as `remove_on_fail`
    and the queue's settings allow."""
    shard = queue.shard
    due = keep_unsuccessful(state, queue, record)
    pack_history(record.ensure_own_extras())
    mark(queue, record)
    if due is not None and due < state.alarm.due_ms:
        # Wake the scheduler thread for the dead letter's expiry or automatic retry. Never use a
        # time in the past, or the thread would conclude that it has woken late.
        state.alarm.set(max(due, now))
    if record.state == FAILED:
        leave_dead_letter(state, record)
        emit(state, queue, "dlq_added", record.id, now, {"reason": str(failure.reason)})
        shard.review_above -= dead_letter_info(record).size
        if shard.backlog_bytes > shard.review_above:
            state.backlog.review(shard)
    trim_unsuccessful(state, queue, queue.unsuccessful(record.state))
    keep = record.options.remove_on_fail
    if keep is not False:
        _apply_retention(state, queue, record, keep, now)


def leave_dead_letter(state: State, record: JobRecord) -> None:
    """Leaves to the file what only a retry or a reader of the dead letter needs."""
    leave_steps_and_log(state, record)
    if state.results.pinned and (links := links_of(record)) is not None:
        for job_id in links.edges:
            note_idle_input(state, record.queue.shard, job_id)


def keep_unsuccessful(state: State, queue: QueueState, record: JobRecord) -> int | None:
    """Adds a failed or cancelled job to those of its queue. Returns its first deadline, if any."""
    due = queue.unsuccessful(record.state).add(record, queue.shard.deadlines)
    if record.state == FAILED:
        size = dead_letter_info(record).size = dead_letter_size(record)
        queue.shard.dead_bytes += size
        state.logs.hold(record.id)
    return due


def discard_unsuccessful(queue: QueueState, record: JobRecord) -> None:
    """Removes a failed or cancelled job from those of its queue, if it is among them."""
    is_kept = queue.unsuccessful(record.state).discard(record)
    if is_kept and record.state == FAILED:
        queue.shard.dead_bytes -= dead_letter_info(record).size


def trim_unsuccessful(state: State, queue: QueueState, kept: DeadLetters) -> None:
    """Deletes the dead letters or cancelled jobs beyond their maximum. Only dead letters cause a
    warning, because a healthy service may cancel any number of jobs."""
    excess = kept.excess()
    for oldest in excess:
        delete_record(state, queue, oldest, remember=True)
    if excess and kept is queue.dead:
        text = trimmed_text(queue.name, len(kept))
        queue.shard.after.append(partial(state.waits.warning, text))


def plan_following_retry(state: State, record: JobRecord, now: int) -> None:
    """Schedules an automatic retry for now, if the job has failed only because its dependency has,
    and its queue retries automatically."""
    dead = record.queue.dead
    if record.state != FAILED or not (dead.retries_automatically and follows_dependency(record)):
        return
    if dead_letter_info(record).next_retry_ms is None:
        dead.retry_at(record, now, record.queue.shard.deadlines)
        mark(record.queue, record)
        if now < state.alarm.due_ms:
            state.alarm.set(now)


def log_failure(
    state: State,
    queue: QueueState,
    record: JobRecord,
    failure: Failure,
    *,
    attempt_row: AttemptRow | None,
    wait_ms: int | None = None,
) -> None:
    """Logs the failure once the shard's lock is released. `wait_ms` is the time until the next
    attempt, or `None` if there is none."""
    attempt = None if attempt_row is None else (attempt_row.attempt, max_attempts(record))
    details = queue.name, record.name, record.id, attempt, failure, wait_ms
    queue.shard.after.append(partial(state.failures.failed, *details))


def remove_from_place(queue: QueueState, record: JobRecord, now: int) -> None:
    """Removes an unfinished job from the queue's active, pending or blocked jobs, so that the job
    no longer counts against any limit."""
    if record.state == ACTIVE:
        queue.leave_active(record, now)
    elif record.state == PENDING:
        seq = seq_of(record)
        queue.unplace(record, now)
        record.key = unqueued_key(seq)
    elif record.state == BLOCKED:
        del queue.blocked[record.id]


def drop_ttl(queue: QueueState, record: JobRecord) -> None:
    """Tells the shard's deadline heap that the job's ttl deadline is obsolete. The heap only counts
    obsolete entries, and purges them together when there are enough.

    Call this only after the job's state has changed. A purge may start at once, and uses the job's
    state to recognize the entry as obsolete.
    """
    if record.options.ttl_ms is not None and record.started_ms is None:
        queue.shard.deadlines.count_stale()


def delete_record(
    state: State,
    queue: QueueState,
    record: JobRecord,
    *,
    remember: bool,
    erase: bool = False,
    on_file: bool = False,
) -> None:
    """Deletes the job from all indexes.

    - `remember`: for a finished job, keeps a tombstone, which records the outcome.
    - `erase`: also deletes the result, as soon as no dependent needs it. An age limit does that
      too, when the age is reached, even if a count has deleted the job before.
    - `on_file`: only evicts the job from memory, and leaves it in the database file.
    """
    job_id = record.id
    was = record.state
    shard = queue.shard
    if on_file:
        leave_to_file(queue, record)
    elif shard.dirty is not None:
        mark_deleted(queue, record)
    _remove_from_queue(state, queue, record)
    extras = record.extras
    if extras is not None and extras.links is not None:
        _delete_edges(state, queue, record, extras.links, on_file=on_file)
    # Store the tombstone before the job goes, so that other threads always find one of the two.
    dependents = state.dependencies.dependents
    is_finished = was > ACTIVE  # The states of finished jobs come after ACTIVE.
    if is_finished and job_id in dependents:
        keep_outcome(state, queue, record, was, on_file=on_file)
    elif is_finished and remember:
        # This step has no function of its own, because it runs for nearly every job.
        failure = extras.failure if was != COMPLETED and extras is not None else None
        state.tombstones.put(
            job_id, (queue.name, record.entered_ms, record.result_size >= 0, failure, record.name)
        )
    if job_id in state.logs.jobs:
        delete_log(state, shard, job_id)
    if is_finished and job_id in state.schedules.of_job:
        _note_outcome_in_history(state, record)
    record.remove()
    if not is_finished:
        drop_ttl(queue, record)
        unblock_schedule(state, job_id)
    del state.index[job_id]
    # Look for dependents again now that the job is gone, because another thread may have added one.
    # An earlier effect could also be applied too soon, and would leave the dependents waiting.
    if job_id in dependents:
        _tell_dependents_of_deletion(state, queue, record, was, on_file=on_file)
    if record.result_size >= 0:
        _release_result(state, record, erase=erase)
    queue.departed += 1
    if queue.departed == queue.admitted:
        plan_queue_deletion(state, queue)


def _delete_edges(
    state: State, queue: QueueState, record: JobRecord, links: Links, *, on_file: bool
) -> None:
    """Deletes the job's edges to its children and dependencies. A job that is only evicted from
    memory keeps its edges in the file."""
    if not on_file:
        release_edges(state, queue, record, links)
        drop_edges(queue, record, links)


def _tell_dependents_of_deletion(
    state: State, queue: QueueState, record: JobRecord, was: int, *, on_file: bool
) -> None:
    """Keeps the outcome of a deleted job for dependents that were added meanwhile. Unless the job
    had completed, also schedules the update of its dependents. `was` is the job's last state."""
    if was > ACTIVE and record.id not in state.tombstones.pinned:
        keep_outcome(state, queue, record, was, on_file=on_file)
    if was != COMPLETED:
        note_effect(state, queue.shard, Effect(GONE, record.id, queue.name))


def _release_result(state: State, record: JobRecord, *, erase: bool) -> None:
    keep = record.options.remove_on_complete
    age_ms = keep.age_ms if keep.__class__ is Keep else None
    if erase:
        state.results.release_until(record.id, 0, state.now())
    elif age_ms is not None:
        state.results.release_until(record.id, record.entered_ms + age_ms, state.now())
    elif record.id in state.results.held:
        state.results.release(record.id)


def _remove_from_queue(state: State, queue: QueueState, record: JobRecord) -> None:
    """Takes a record of any state out of all indexes and counters of its queue."""
    was = record.state
    shard = queue.shard
    if was != COMPLETED or record.options.remove_on_complete is not False:
        drop_retention(queue, record)
    if was == COMPLETED:
        discard_completed(queue, record)
    elif was in UNSUCCESSFUL:
        discard_unsuccessful(queue, record)
    else:
        interrupt(shard, record.delivery, LOCK_LOST)
        remove_from_place(queue, record, state.now())
        shard.backlog_bytes -= unfinished_size(record)
    if queue.sequences is not None:
        leave_sequence(state, queue, record, state.now())
    if queue.counted:
        queue.counted[was].pop(record.id, None)
    custom_id = record.custom_id
    if custom_id is not None and queue.custom_ids.get(custom_id) is record:
        del queue.custom_ids[custom_id]
    if record.unique_key is not None:
        queue.unique_keys.free(record)


def discard_completed(queue: QueueState, record: JobRecord) -> None:
    """Removes the job from the queue's completed jobs, if it is among them, and updates the shard's
    count and total size of completed jobs."""
    if queue.completed.discard(record):
        queue.shard.finished -= 1
        queue.shard.finished_bytes -= finished_size(record)


def _note_outcome_in_history(state: State, record: JobRecord) -> None:
    """Copies the state of a finished job to its scheduler's history, before the job is deleted."""
    schedule = state.schedules.of_job[record.id]
    outcome = JobState(STATE_NAMES[record.state])
    schedule.history[record.id] = schedule.history[record.id][0], outcome
    mark_history(schedule)


def add_deadline(
    state: State, queue: QueueState, due_ms: int, kind: int, subject: JobRecord | Delivery
) -> None:
    """Adds a deadline, and makes sure that the scheduler thread wakes for it."""
    queue.shard.deadlines.push(due_ms, kind, subject)
    if due_ms < state.alarm.due_ms:
        state.alarm.set(due_ms)


def plan_queue_deletion(state: State, queue: QueueState) -> None:
    """Called when the last job or worker has left the queue. Schedules a clean-up, which deletes
    the queue if it is still empty then."""
    after = state.periods.empty_queue_after
    if after is not None:
        queue.empty_since_ms = now = state.now()
        state.expiries.plan(queue.name, now + after)
        if state.alarm.needs_start:
            queue.shard.after.append(state.alarm.start)


def notify_watchers(queue: QueueState, job_id: str, kind: str, value: object) -> None:
    """Passes the job's outcome to the callers that wait for it."""
    for watcher in queue.shard.watched.get(job_id, ()):
        watcher.resolve(queue.shard, kind, value)
    # Remove the watchers last. If Ctrl-C interrupts the loop, the shard's rebuild can then still
    # find and wake the remaining ones.
    queue.shard.watched.pop(job_id, None)


def drop_retention(queue: QueueState, record: JobRecord) -> None:
    """Tells the shard's deadline heap that a finished job's deadlines are obsolete. These are the
    job's deletion at a maximum age and, for a dead letter, its expiry and automatic retry."""
    if record.state in UNSUCCESSFUL:
        queue.unsuccessful(record.state).disarm(record, queue.shard.deadlines)
    if has_retention_age(record):
        queue.shard.deadlines.count_stale()


def has_retention_age(record: JobRecord) -> bool:
    """Whether the job is finished, and its `remove_on_complete` or `remove_on_fail` option sets an
    age at which the job is deleted."""
    options = record.options
    keep = options.remove_on_complete if record.state == COMPLETED else options.remove_on_fail
    return record.state in ENDED and isinstance(keep, Keep) and keep.age_ms is not None


def delete_oldest_completed(state: State, queue: QueueState, limit: int) -> None:
    """Deletes the queue's oldest `limit` completed jobs from memory, and records each outcome in a
    tombstone. With `keep_completed=None`, the jobs stay in the database file, except for those that
    set `remove_on_complete`."""
    for record in queue.completed.first(limit):
        delete_record(state, queue, record, remember=True, on_file=stays_in_file(state, record))


def notify_if_empty(state: State, queue: QueueState, now: int) -> None:
    """Tells listeners and waiting callers if all jobs of the queue have finished."""
    # Return if the queue has unfinished jobs. The test is a faster form of `not queue.is_idle`.
    finished = queue.completed.size + len(queue.dead.records) + len(queue.cancelled.records)
    if queue.admitted - queue.departed != finished:
        if queue.sequences is not None:
            queue.wake_if_idle()  # Dead letters may hold all the jobs that are left.
        return
    publish = state.events.empty
    if publish is not None:
        publish(queue, None, now, None)
    if queue.empty_waiters:
        queue.wake_if_idle()


def remove_job(state: State, queue: QueueState, record: JobRecord, now: int) -> None:
    """Deletes a job with its result, and publishes the `removed` event."""
    live = record.state in (PENDING, BLOCKED, ACTIVE)
    delete_record(state, queue, record, remember=not live, erase=True)
    if live:
        notify_watchers(queue, record.id, "removed", None)
    emit(state, queue, "removed", record.id, now)


def _apply_retention(
    state: State, queue: QueueState, record: JobRecord, keep: bool | Keep, now: int
) -> None:
    """Applies a finished job's `KeepJobs` option. Schedules the job's deletion after `keep.age_ms`,
    and deletes the oldest counted jobs in its state until at most `keep.count` are left."""
    assert isinstance(keep, Keep)
    if keep.age_ms is not None:
        add_deadline(
            state, queue, max(now, retained_from_ms(record) + keep.age_ms), RETENTION, record
        )
    if keep.count is not None:
        counted = queue.counted[record.state]
        counted[record.id] = record
        while len(counted) > keep.count:
            delete_record(state, queue, next(iter(counted.values())), remember=True)
