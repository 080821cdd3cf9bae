"""Adds a new job to its queue ("admits" it), unless it duplicates an existing job."""

from __future__ import annotations

from itertools import chain

from bunqueue_py.core.engine.series_pace import keep_pace, may_replace_series
from bunqueue_py.core.memory.ops.deduplication_keys import take_key
from bunqueue_py.core.memory.ops.dependencies import begin_waiting
from bunqueue_py.core.memory.ops.finish import (
    add_deadline,
    delete_record,
    fail_permanently,
    mark_edges,
)
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.ops.refusals import replaced_job
from bunqueue_py.core.memory.ops.replacing import inherit_first_call, take_place
from bunqueue_py.core.memory.ops.sequences import join_sequence
from bunqueue_py.core.memory.persistence.dependency_results import NO_INPUTS, CompletedInputs
from bunqueue_py.core.memory.persistence.marks import mark, mark_held_key
from bunqueue_py.core.memory.shard import tail as tail_module
from bunqueue_py.core.memory.shard.deadlines import TTL
from bunqueue_py.core.memory.shard.queue_state import QueueState, unfinished_size
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.tail import Tail, Totals
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.deduplication import DedupPolicy
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import ACTIVE, REMOVED, links_of
from bunqueue_py.core.model.links import Links
from bunqueue_py.core.model.options import PerJobOptions
from bunqueue_py.core.model.sequences import is_open
from bunqueue_py.core.model.timing import Backoff
from bunqueue_py.types import JobState

_WAITING = JobState.WAITING
_PRIORITIZED = JobState.PRIORITIZED
PUSHED = {False: {"state": str(_WAITING)}, True: {"state": str(_PRIORITIZED)}}
"""The data of the `pushed` event for a ready job. The key is `priority > 0`."""


def admit(
    state: State,
    queue: QueueState,
    record: JobRecord,
    per_job: PerJobOptions | None,
    now: int,
    done_on_file: CompletedInputs = NO_INPUTS,
    *,
    fresh: bool = False,
    unreferenced: bool = False,
) -> tuple[JobRecord, JobState]:
    """Adds the record to the queue and publishes its event, unless the record duplicates an
    existing job by custom id or deduplication key. Returns the new or existing job, and that job's
    state. Called under the shard's lock.

    - `per_job`: the options that are specific to this job; `None` for most jobs.
    - `done_on_file`: the completed dependencies, as read before the lock was taken. Empty if there
      is no file.
    - `fresh`: all of the job's dependencies were admitted just now, under the same lock, so their
      states need no check.
    - `unreferenced`: nothing else in the engine is going to refer to the job, so it may wait in
      the queue's tail.
    """
    record.created_ms = record.run_at_ms = record.entered_ms = now
    shard = queue.shard
    if (
        shard.dirty is not None
        and (queue.tail or queue.groups or len(queue.ready.lane.records) >= tail_module.HEAD)
        and unreferenced
        and _enters_tail(state, queue, record, per_job)
    ):
        _add_to_tail(state, queue, record, per_job, now)
        ready = True
        failure = None
    elif per_job is None:
        # Without per-job options, such as a delay, the job goes straight into the ready jobs.
        queue.admitted += 1
        queue.seq += 1
        state.index[record.id] = record
        queue.ready.add_new(record, queue.seq)
        ready = True
        failure = None
    else:
        holder = _apply_per_job_options(state, queue, record, per_job, now)
        if holder is not None:
            return holder, _report_duplicate(state, queue, holder, now)
        if per_job.sequence is not None:
            join_sequence(queue, record)
        ready, failure = _place(state, queue, record, now, done_on_file, fresh=fresh)
    # The next lines repeat `grow_backlog`, to save a function call for every added job.
    shard.backlog_bytes += len(record.data) if record.extras is None else unfinished_size(record)
    if shard.backlog_bytes > shard.review_above:
        state.backlog.review(shard)
    if ready:
        job_state = _PRIORITIZED if record.priority > 0 else _WAITING
    else:
        job_state = queue.state_of(record, now, state.wall())
    if shard.dirty is not None:
        shard.dirty.add(record)
    if record.options.ttl_ms is not None:
        add_deadline(state, queue, now + record.options.ttl_ms, TTL, record)
    publish = state.events.pushed
    if publish is not None:
        details = PUSHED[record.priority > 0] if ready else {"state": str(job_state)}
        publish(queue, record.id, now, details)
    if failure is not None:
        data = record.data
        fail_permanently(state, queue, record, failure, now)
        # The caller's `Job` needs the data, even if `remove_on_fail` has deleted the job.
        record.data = data
        return record, JobState.FAILED
    if queue.waiters.line:
        _wake_for_new_job(state, queue, now, ready=ready)
    return record, job_state


def _wake_for_new_job(state: State, queue: QueueState, now: int, *, ready: bool) -> None:
    if queue.paused:
        return
    if ready:
        queue.wake(1, now)
    else:
        queue.update_timer(now, state.wall())


def _enters_tail(
    state: State, queue: QueueState, record: JobRecord, per_job: PerJobOptions | None
) -> bool:
    """Whether the new job goes to the queue's tail. If it could, but the shared memory has room for
    it, takes that room instead."""
    group = None if per_job is None else per_job.group
    return (
        _lane_takes_tail(queue, group)
        and _fits_tail(record, per_job)
        and state.reader.pager is not None
        and (queue.tail is not None or state.heads.needs_tail(queue, group, len(record.data)))
    )


def _lane_takes_tail(queue: QueueState, group: str | None) -> bool:
    """Whether the group's lane has the queue's tail, or may get it. The tail passes to another lane
    only if that is twice as long as its former one, so that two lanes do not keep exchanging it."""
    if queue.tail is not None:
        return group == queue.tail_group
    ready = queue.ready_of(group)
    length = 0 if ready is None else len(ready.lane.records)
    if length < tail_module.HEAD:
        return False
    return group == queue.tail_group or 2 * len(queue.ready_of(queue.tail_group) or ()) <= length


def _fits_tail(record: JobRecord, per_job: PerJobOptions | None) -> bool:
    """Whether the new job runs in the order of its arrival, needs no index but the lane, and is the
    same after it was stored and read again."""
    options = record.options
    backoff = options.backoff
    return (
        options.is_plain
        and not record.priority
        and record.extras is None
        and record.custom_id is None
        and record.unique_key is None
        and options.repeat is None
        and backoff.fn is None
        and type(backoff) is Backoff
        and (per_job is None or not (per_job.delay_ms or per_job.depends_on or per_job.sequence))
        and (per_job is None or per_job.run_at_wall_ms is None)
    )


def _add_to_tail(
    state: State, queue: QueueState, record: JobRecord, per_job: PerJobOptions | None, now: int
) -> None:
    tail = queue.tail
    if tail is None:
        if (group := None if per_job is None else per_job.group) != queue.tail_group:
            _clear_marks(queue)
            queue.tail_group = group
        # A deleted queue of this name may still have marked rows in the file, until the next
        # commit. Their admission numbers must not be those of the new tail.
        queue.seq = max(queue.seq, queue.shard.last_tail_seq)
        tail = Tail(queue, queue.seq, Totals(0, 0, queue.seq))
        queue.begin_tail(state.tails, tail)
    if per_job is not None:
        record.set_own_values(per_job)
    queue.admitted += 1
    queue.seq += 1
    tail.add(record, queue.seq, unfinished_size(record), now)


def _clear_marks(queue: QueueState) -> None:
    """Saves the jobs again whose rows may still have the mark of the queue's former tail. After a
    restart they would otherwise count as jobs of the next tail, which is in another lane."""
    ready = queue.ready_of(queue.tail_group)
    streams = [] if ready is None else ready.entered(prioritized=False)
    for record in chain(queue.active.values(), *streams):
        mark(queue, record)


def _place(
    state: State,
    queue: QueueState,
    record: JobRecord,
    now: int,
    done_on_file: CompletedInputs,
    *,
    fresh: bool,
) -> tuple[bool, Failure | None]:
    """Adds a new job that has per-job options to the queue's ready, delayed or blocked jobs.
    Returns `(is_ready, failure)`. `failure` is set if the job must fail because of a dependency."""
    links = links_of(record)
    has_place = False
    if isinstance(record.dedup_policy, DedupPolicy):
        replaced = replaced_job(queue, record, now)
        if replaced is not None:
            inherit_first_call(record, replaced, now)
            has_place = links is None and take_place(state, record, replaced, now)
    _index_record(state, queue, record, now)
    if has_place:
        return True, None
    if links is not None:
        failure = _register_links(state, record, links, done_on_file, fresh=fresh)
        if links.unmet or failure is not None:
            record.block(now, new=True)
            queue.block(record)
            return False, failure
    # A job with a `run_at` in the past goes before the jobs that are already waiting.
    return queue.place(record, now, in_order=record.run_at_ms >= now), None


def _index_record(state: State, queue: QueueState, record: JobRecord, now: int) -> None:
    """Lets a new record be found by its id, its custom id and its deduplication key."""
    queue.admitted += 1
    state.index[record.id] = record
    if record.custom_id is not None:
        queue.custom_ids[record.custom_id] = record
    if record.unique_key is not None:
        take_key(state, queue, record, now)


def _register_links(
    state: State, record: JobRecord, links: Links, done_on_file: CompletedInputs, *, fresh: bool
) -> Failure | None:
    """Registers a new job as a dependent of its dependencies. Returns a `Failure` if the job must
    fail because a dependency has failed already. With `fresh`, the dependencies were added just
    now, so their states are not checked."""
    if not links.edges:
        return None
    failure = None
    if fresh:
        state.dependencies.register(record.id, links.edges)
    else:
        failure = begin_waiting(state, record, links, done_on_file)
    mark_edges(record.queue, record, links)
    return failure


def grow_backlog(state: State, queue: QueueState, size: int) -> None:
    """Adds `size` bytes to the shard's backlog, which is the total size of the data of unfinished
    jobs. Called under the shard's lock."""
    shard = queue.shard
    shard.backlog_bytes += size
    if shard.backlog_bytes > shard.review_above:
        state.backlog.review(shard)


def _report_duplicate(state: State, queue: QueueState, holder: JobRecord, now: int) -> JobState:
    # Save the existing job's deduplication key again, because the duplicate may have extended the
    # key's ttl.
    if holder.state != REMOVED:
        mark(queue, holder)
    else:
        mark_held_key(queue, holder)
    if state.events.any:
        emit(state, queue, "duplicated", holder.id, now)
    return queue.state_of(holder, now, state.wall())


def _apply_per_job_options(
    state: State, queue: QueueState, record: JobRecord, per_job: PerJobOptions, now: int
) -> JobRecord | None:
    """Returns the existing job that the new record duplicates by custom id or deduplication key.

    If there is no such job, copies the per-job options to the record, deletes any finished job with
    the same custom id, and returns `None`.
    """
    holder = None
    if record.custom_id is not None:
        holder = queue.custom_ids.get(record.custom_id)
        if holder is not None and is_open(holder):
            return holder
    if record.unique_key is not None:
        if record.options.repeat is not None and may_replace_series(record):
            for rival in queue.unique_keys.sharing(record.unique_key):
                if rival.state == ACTIVE and rival.options.repeat is not None:
                    per_job = keep_pace(state, record, per_job, rival.options.repeat)
        key_holder = queue.unique_keys.find_duplicate(record, now)
        if key_holder is not None:
            return key_holder
    if holder is not None:
        delete_record(state, queue, holder, remember=True)
    if per_job.run_at_wall_ms is not None:
        if per_job.run_at_wall_ms <= state.wall():
            # `run_at` has passed, so convert it from the wall clock to the engine's clock, by which
            # ready jobs are ordered.
            record.run_at_ms = max(0, min(now, per_job.run_at_wall_ms - state.wall_lead_ms()))
        else:
            record.run_at_ms = per_job.run_at_wall_ms
            record.ensure_own_extras().by_wall_clock = True
    elif per_job.delay_ms:
        record.run_at_ms = now + per_job.delay_ms
    record.set_own_values(per_job)
    return None
