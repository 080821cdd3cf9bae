"""The effects of a job's end on its dependents. They are recorded under the shard's lock, and
applied by `dependencies.apply_effects` after the lock is released."""

from __future__ import annotations

from binascii import b2a_base64
from collections.abc import Sequence
from typing import Any

from bunqueue_py.engines.memory.ops.notify import emit
from bunqueue_py.engines.memory.ops.persistence.marks import mark
from bunqueue_py.engines.memory.registries.dependencies import DEAD, DONE, FREED, Effect
from bunqueue_py.engines.memory.registries.results import Tombstone
from bunqueue_py.engines.memory.shard.queue_state import QueueState
from bunqueue_py.engines.memory.shard.records import JobRecord
from bunqueue_py.engines.memory.shard.shard import Shard
from bunqueue_py.engines.memory.state import State
from bunqueue_py.model.job_record import BLOCKED, COMPLETED, REMOVED, UNSUCCESSFUL
from bunqueue_py.model.links import EDGES_KIND, INLINE_EDGES, MET, TOMBSTONE_KIND, Links, edges_name
from bunqueue_py.storage.base import longest_in_json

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
    failure = record.extras.failure if was in UNSUCCESSFUL and record.extras is not None else None
    pin_tombstone(
        state,
        queue.shard,
        job_id,
        Tombstone(queue.name, record.entered_ms, record.result_size >= 0, failure),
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
    if state.tombstones.pinned or state.results.pinned:
        for job_id in freed:
            unpin_outcome(state, queue.shard, job_id)


def unpin_outcome(state: State, shard: Shard, job_id: str) -> None:
    """Allows the job's result and tombstone (the record of its outcome) to be evicted from memory
    again. Called when the job has no dependent that could need them."""
    results = state.results
    tombstones = state.tombstones.pinned
    if tombstones and (tombstone := tombstones.get(job_id)) is not None:
        note_effect(state, shard, Effect(FREED, job_id, tombstone.queue))
    if results.pinned:
        results.unpin(job_id)
        if job_id in state.dependencies.dependents:
            # A new dependent has registered meanwhile, and needs the result.
            results.pin(job_id)


# -- on disk -------------------------------------------------------------------------------------


def pin_tombstone(state: State, shard: Shard, job_id: str, tombstone: Tombstone) -> None:
    """Protects a deleted job's tombstone (the record of its outcome) from eviction until
    `unpin_tombstone` is called. Also saves the tombstone and any result to the file, so that
    dependents find them after a restart. The shard's lock is held."""
    state.tombstones.pin(job_id, tombstone)
    dirty = shard.dirty
    if job_id not in state.dependencies.dependents:
        # The last dependent has left meanwhile, and may have found nothing to unpin.
        unpin_tombstone(state, shard, job_id)
    elif dirty is not None:
        result = state.results.get(job_id) if tombstone.has_result else None
        if result and len(result) > longest_in_json(state.max_value_bytes):
            # The result is too long to store. After a restart, it is reported as expired.
            result = None
        dirty.mark_metadata(TOMBSTONE_KIND, job_id, tombstone_body(tombstone, result))


def tombstone_body(tombstone: Tombstone, result: bytes | None) -> list[Any]:
    """A tombstone in a form that JSON can hold."""
    text = None if result is None else b2a_base64(result, newline=False).decode()
    return [tombstone.queue, tombstone.finished_ms, tombstone.has_result, tombstone.failure, text]


def unpin_tombstone(state: State, shard: Shard, job_id: str) -> None:
    """Allows a deleted job's tombstone (the record of its outcome), which was kept for dependents,
    to be evicted from memory again. Deletes its row in the file. The shard's lock is held."""
    state.tombstones.unpin(job_id)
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
    if queue.waiters.line and not queue.paused:
        if ready:
            queue.wake(1, now)
        else:
            queue.update_timer(now, state.wall())
