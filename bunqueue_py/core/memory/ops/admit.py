"""Adds jobs, singly or in a batch, unless they duplicate existing ones."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import chain
from typing import Any, TypeVar

from bunqueue_py.core.engine.context import is_sampled
from bunqueue_py.core.engine.drafts import (
    UnfinishedRuns,
    draft,
    draft_batch,
    link_dependencies,
    next_run,
)
from bunqueue_py.core.engine.job_calls import bulk_add_error
from bunqueue_py.core.engine.series_pace import keep_pace, may_replace_series
from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.ops.dependencies import begin_waiting, dependency_status
from bunqueue_py.core.memory.ops.finish import (
    add_deadline,
    complete,
    delete_record,
    fail_permanently,
    mark_edges,
    remove_job,
)
from bunqueue_py.core.memory.ops.locking import (
    check_open,
    check_storage_writable,
    ensure_queue,
    read,
    require_commit,
    shard_of,
    transact,
)
from bunqueue_py.core.memory.ops.look_up import NO_INPUTS, CompletedInputs, completed_on_file
from bunqueue_py.core.memory.ops.marks import emit, mark, mark_held_key
from bunqueue_py.core.memory.ops.payloads import fill_duplicates
from bunqueue_py.core.memory.ops.rebuild import rebuild
from bunqueue_py.core.memory.ops.replacing import inherit_first_call, take_place
from bunqueue_py.core.memory.ops.sequences import join_sequence
from bunqueue_py.core.memory.shard import tail as tails
from bunqueue_py.core.memory.shard.deadlines import TTL
from bunqueue_py.core.memory.shard.queue_state import QueueState, unfinished_size
from bunqueue_py.core.memory.shard.ready_queue import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.shard.tail import Tail, Totals, is_tail_copy
from bunqueue_py.core.memory.shard.unique_keys import key_of
from bunqueue_py.core.memory.state import GONE, State
from bunqueue_py.core.model.checks import checked_queue_name, list_one_past_limit
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import ACTIVE, REMOVED, has_begun, links_of
from bunqueue_py.core.model.links import Links
from bunqueue_py.core.model.options import (
    MAX_BATCH,
    REPLACE,
    DedupPolicy,
    JobSpec,
    Keep,
    PerJobOptions,
)
from bunqueue_py.core.model.sequences import is_open
from bunqueue_py.core.model.timing import Backoff
from bunqueue_py.core.util.cpython import call_with_collector_paused
from bunqueue_py.errors import (
    BacklogFullError,
    BunqueueError,
    DuplicateJobError,
    FlowError,
    GroupFullError,
    StorageError,
    ValidationError,
)
from bunqueue_py.types import JobState

# -- admit -----------------------------------------------------------------------------------------
# Adds a new job to its queue ("admits" it), unless it duplicates an existing job. This section also
# manages deduplication keys, and adds the next run of a repeating job.


_Draft = tuple[JobRecord, PerJobOptions | None]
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
        and (queue.tail or queue.groups or len(queue.ready.lane.records) >= tails.HEAD)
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
    if length < tails.HEAD:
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
        replaced = _replaced_job(queue, record, now)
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


# -- refusals --------------------------------------------------------------------------------------


def admission_error(
    state: State,
    queue: QueueState,
    record: JobRecord,
    per_job: PerJobOptions,
    now: int,
    done_on_file: CompletedInputs = NO_INPUTS,
) -> BunqueueError | None:
    """Returns the error with which the new job must be refused, or `None`. A job is refused if its
    custom id belongs to another task, its group is full, a dependency is unknown, or it would
    replace a job that cannot be replaced. Changes nothing."""
    refused: BunqueueError | None = None
    if record.options.module is not None and record.custom_id is not None:
        refused = _taken_id_error(record, queue.custom_ids.get(record.custom_id))
    if refused is None and per_job.group_limit is not None:
        refused = group_full_error(queue, record, per_job, now)
    if refused is None and per_job.depends_on:
        refused = unknown_dependency_error(state, queue, record, now, done_on_file)
    if refused is None and (per_job.depends_on or state.dependencies.dependents):
        refused = irreplaceable_holder_error(state, queue, record, now)
    return refused


def _taken_id_error(record: JobRecord, holder: JobRecord | None) -> DuplicateJobError | None:
    """Returns an error if the job of a task would be dropped in favour of other work."""
    if holder is None or not is_open(holder) or holder.name == record.name:
        return None
    return DuplicateJobError(
        f"custom_id {record.custom_id!r} belongs to job {holder.id} of {holder.name!r}, which is "
        f"not a call of {record.name!r}. Put the task's name into the id, or use a Deduplication "
        "to share a key",
        job_id=holder.id,
        key=record.custom_id,
        owner=holder.id,
    )


def check_admission(
    state: State,
    queue: QueueState,
    record: JobRecord,
    per_job: PerJobOptions,
    now: int,
    done_on_file: CompletedInputs,
) -> None:
    """Raises the error with which the new job must be refused, if any."""
    refused = admission_error(state, queue, record, per_job, now, done_on_file)
    if refused is not None:
        raise refused


def refuse_longer_keeping(state: State, record: JobRecord) -> None:
    """Raises `ValidationError` if the new record's `remove_on_fail` asks for more than the limits
    of its queue's dead letters allow."""
    keep = record.options.remove_on_fail
    if not isinstance(keep, Keep) or state.is_replay():
        return
    limits = record.queue.dead.settings
    for part, wanted, setting, limit in (
        ("count", keep.count, "max_entries", limits.max_entries),
        ("age", keep.age_ms, "max_age", limits.max_age_ms),
    ):
        if wanted is not None and limit is not None and wanted > limit:
            raise ValidationError(
                f"the {part} of remove_on_fail exceeds the {setting} of the dead letters of queue "
                f"{record.queue.name!r}, which would delete the job sooner: lower the {part}, or "
                "raise the limit with dlq.configure"
            )


def refuse_full_backlog(state: State, drafts: Iterable[_Draft], now: int) -> None:
    """Raises `BacklogFullError` if the new records together do not fit in `max_backlog_bytes`.
    Called under the locks of their shards."""
    limit = state.config.max_backlog_bytes
    if limit is None or state.is_replay():
        return
    growth = _backlog_growth(drafts, now)
    backlog = state.backlog.size()
    if growth > 0 and backlog + growth > limit:
        raise BacklogFullError(
            f"the backlog is full: unfinished jobs hold {backlog:,} bytes of data, this call would "
            f"add {growth:,}, and max_backlog_bytes is {limit:,}. Nothing was added. Try again "
            "when jobs have finished, or raise the limit"
        )


def _backlog_growth(drafts: Iterable[_Draft], now: int) -> int:
    """How many bytes the backlog grows by if all these records are admitted."""
    # Records with the same custom id or key become a single job, so they are counted once.
    named: dict[tuple[QueueState, str | None, str | None], int] = {}
    growth = 0
    for record, per_job in drafts:
        queue = record.queue
        key = record.unique_key
        size = len(record.data) + (0 if per_job is None else sum(map(len, per_job.tags)))
        if record.custom_id is None and key is None:
            growth += size
        elif not _is_duplicate(queue, record, now):
            replaced = _replaced_job(queue, record, now)
            if replaced is not None:
                size -= unfinished_size(replaced)
            name = (queue, record.custom_id if key is None else None, key)
            policy = record.dedup_policy
            if name not in named or (isinstance(policy, DedupPolicy) and policy.mode == REPLACE):
                named[name] = size
    return growth + sum(named.values())


def _replaced_job(queue: QueueState, record: JobRecord, now: int) -> JobRecord | None:
    """Returns the job that the new record would replace: the holder of the record's deduplication
    key, if that holder has not begun. The caller has checked that the record is not a duplicate."""
    key = record.unique_key
    holder = None if key is None else queue.unique_keys.holder(key, now)
    return None if holder is None or has_begun(holder) else holder


def group_full_error(
    queue: QueueState, record: JobRecord, per_job: PerJobOptions, now: int
) -> GroupFullError | None:
    """Returns an error if the new job's group is full. A duplicate is not refused, nor is a job
    that replaces another job of the same group."""
    if queue.groups is None or per_job.group is None or per_job.group_limit is None:
        return None
    group = queue.groups.by_name.get(per_job.group)
    if group is None or group.pending_total < per_job.group_limit:
        return None
    if _is_duplicate(queue, record, now):
        return None
    replaced = _replaced_job(queue, record, now)
    if replaced is not None and _group_name(replaced) == per_job.group:
        return None
    return GroupFullError(
        f"group {per_job.group!r} of queue {queue.name!r} has {group.pending_total} waiting jobs; "
        f"group_limit={per_job.group_limit} allows no more. Add it later, or raise the limit"
    )


def _group_name(record: JobRecord) -> str | None:
    return None if record.extras is None else record.extras.group


def unknown_dependency_error(
    state: State, queue: QueueState, record: JobRecord, now: int, done_on_file: CompletedInputs
) -> FlowError | None:
    """Returns an error if the new job depends on a job that does not exist. Returns `None` if the
    new job is a duplicate, since a duplicate is not added anyway."""
    links = links_of(record)
    if links is None or _is_duplicate(queue, record, now):
        return None
    return first_unknown_error(state, links.edges, done_on_file)


def first_unknown_error(
    state: State, job_ids: Iterable[str], done_on_file: CompletedInputs
) -> FlowError | None:
    """Returns a `FlowError` for the first unknown id in `job_ids`, or `None` if all the jobs
    exist."""
    for job_id in job_ids:
        if job_id not in done_on_file and dependency_status(state, job_id).kind == GONE:
            return FlowError(
                f"depends_on: there is no job {job_id!r}: it never existed, was removed before "
                "it had completed, or was deleted later and is forgotten, as after a restart"
            )
    return None


def irreplaceable_holder_error(
    state: State, queue: QueueState, record: JobRecord, now: int
) -> DuplicateJobError | None:
    """Returns an error if the new job would replace a job (`mode="replace"`) that waits for other
    jobs or has dependents."""
    if record.unique_key is None or _is_duplicate(queue, record, now):
        return None
    prior = _replaced_job(queue, record, now)
    if prior is None:
        return None
    links = links_of(prior)
    waits = links is not None and links.unmet
    own = links_of(record)
    is_input = own is not None and prior.id in own.edges
    if not (waits or is_input or prior.id in state.dependencies.dependents):
        return None
    return DuplicateJobError(
        f"job {prior.id} owns the deduplication key {record.unique_key!r} and cannot be replaced: "
        + ("it waits for other jobs" if waits else "other jobs wait for it")
        + ". Let them finish, or remove it",
        job_id=prior.id,
        key=record.unique_key,
        owner=prior.id,
    )


def _is_duplicate(queue: QueueState, record: JobRecord, now: int) -> bool:
    if record.custom_id is not None:
        holder = queue.custom_ids.get(record.custom_id)
        if holder is not None and is_open(holder):
            return True
    return record.unique_key is not None and (
        queue.unique_keys.duplicate_of(record, now) is not None
    )


# -- jobs that repeat ------------------------------------------------------------------------------


def _unfinished_runs(state: State, queue: QueueState) -> UnfinishedRuns:
    def read() -> Iterator[tuple[int, str, str]]:
        for record in queue.records():
            if (plan := record.options.repeat) is not None and record.state <= ACTIVE:
                yield plan.planned_ms, record.id, record.options.series or record.id

    def includes(job_id: str) -> bool:
        return (record := state.index.get(job_id)) is not None and record.state <= ACTIVE

    return UnfinishedRuns(read, includes, are_shared=False)


def queue_of_series(state: State, job_id: str) -> str | None:
    record = state.index.get(job_id)
    return record.queue.name if record is not None and record.options.begins_series else None


def later_runs(state: State, queue_name: str, first_id: str) -> list[str]:
    queue = state.queues.get(queue_name)
    if queue is None:
        return []

    def search(_: int) -> list[str]:
        runs = _unfinished_runs(state, queue).read()
        return [job_id for _, job_id, series in runs if series == first_id != job_id]

    return read(state, queue.shard, search)


def complete_and_repeat(
    state: State, queue: QueueState, record: JobRecord, data: bytes | None, now: int
) -> None:
    """Completes a job with `repeat`, and admits its next run. A series that has lost its
    deduplication key ends, because its next run would replace the job that has replaced it."""
    if queue.unique_keys.has_lost_key(record, now):
        complete(state, queue, record, data, now)
        return
    # Build the next run first, because `complete` may delete the job and its payload.
    following = next_run(
        state, record, now, queue.shard.after.append, _unfinished_runs(state, queue)
    )
    try:
        complete(state, queue, record, data, now)
        if following is not None:
            admit(state, queue, *following, now)
    except BaseException:
        # If Ctrl-C came after the completion, still add the next run. Otherwise the job would never
        # repeat again.
        if following is not None and record.state > ACTIVE and following[0].id not in state.index:
            # Repair the half-changed indexes of the shard before `admit` reads them.
            rebuild(state, queue.shard)
            admit(state, queue, *following, now)
        raise


# -- deduplication keys ----------------------------------------------------------------------------


def key_owner(state: State, queue_name: str, key: str) -> str | None:
    queue = state.queues.get(queue_name)
    if queue is None:
        check_open(state)
        return None
    record = read(state, queue.shard, partial(queue.unique_keys.holder, key))
    return None if record is None else record.id


def release_key(state: State, queue_name: str, key: str) -> bool:
    queue = state.queues.get(queue_name)
    if queue is None:
        check_open(state)
        return False

    def release(now: int) -> bool:
        holder = queue.unique_keys.holders.get(key)
        taken = queue.unique_keys.release(key, now)
        if holder is not None and holder.state != REMOVED:
            mark(queue, holder)
        return taken

    return transact(state, queue.shard, release)


def take_key(state: State, queue: QueueState, record: JobRecord, now: int) -> None:
    """Gives a new or retried job its deduplication key, and deletes any job that it replaces.

    The record must be in `state.index` already. An exception before the deletion then leaves both
    jobs, and the shard's repair (`rebuild`) deletes the older job. If the deletion came first, both
    jobs could be lost.
    """
    prior = queue.unique_keys.holders.get(key_of(record))
    replaced = queue.unique_keys.take(record, now)
    if prior is not None and prior.state <= ACTIVE and prior is not record and has_begun(prior):
        # The job that held the key goes on. Save that job again, now without the key.
        mark(queue, prior)
    if queue.unique_keys.replaced:
        queue.watch_handlers()
    if replaced is not None:
        remove_job(state, queue, replaced, now)


# -- push ------------------------------------------------------------------------------------------
# Adds jobs, singly or in a batch. Each job's options, name and data are first turned into a record,
# without a lock. Then `admit` puts the record into its queue, under the shard's lock.


T = TypeVar("T")

LARGE_BATCH = 200
"""From this many jobs on, a batch pauses the garbage collector. The pause affects the whole
process, and would not make a smaller batch faster."""


def push(
    state: State,
    queue_name: str,
    data: Any,
    name: str,
    options: dict[str, Any],
    encoded: bytes | None = None,
    job_id: str | None = None,
) -> Job:
    """Adds a job and returns it. If the job duplicates an existing job's custom id or deduplication
    key, returns the existing job instead. For a job from another process that shares the file,
    `encoded` is the serialized data and `job_id` is the id that the process has chosen."""
    queue = state.queues.get(queue_name)
    timings = state.timings
    began_ns = 0
    if timings is not None and is_sampled(0 if queue is None else queue.seq):
        began_ns = timings.now_ns()
    record, per_job = draft(state, queue, name, data, options, encoded, job_id)
    # The disk must not be read under the lock, so the dependencies are looked up first.
    done_on_file = NO_INPUTS
    if per_job is not None and per_job.depends_on:
        done_on_file = completed_on_file(state, link_dependencies(record, per_job))
    elif per_job is not None and per_job.sequence is not None:
        state.outboxes.take_committed()  # The job must not overtake one that waits in an outbox.
    if state.is_stored and record.options.durable:
        check_storage_writable(state, durable=True)
    shard = shard_of(state, queue_name) if queue is None else queue.shard
    add = partial(_admit_one, state, shard, queue_name, record, per_job, done_on_file)
    try:
        job = transact(state, shard, add)
    except StorageError as error:
        if error.accepted and (is_tail_copy(record) or record.id in state.index):
            error.job_id = record.id
        raise
    if job.duplicate:
        fill_duplicates(state, [job])
    if timings is not None and began_ns:
        timings.push.end(began_ns)
    return job


def _admit_one(
    state: State,
    shard: Shard,
    queue_name: str,
    record: JobRecord,
    per_job: PerJobOptions | None,
    done_on_file: CompletedInputs,
    now: int,
) -> Job:
    """Adds the record to its queue, and returns the new job or the job that it duplicates. Raises
    an error if the job is refused."""
    queue = record.queue
    if queue is None or queue.deleted:
        # The queue is created this late so that a push with invalid options does not create it.
        queue = record.queue = ensure_queue(state, shard, queue_name)
    if per_job is not None:
        check_admission(state, queue, record, per_job, now, done_on_file)
    if record.options.remove_on_fail is not False:
        refuse_longer_keeping(state, record)
    if state.config.max_backlog_bytes is not None:
        refuse_full_backlog(state, [(record, per_job)], now)
    admitted, job_state = admit(state, queue, record, per_job, now, done_on_file, unreferenced=True)
    if record.options.durable:
        require_commit(shard, admitted.id)
    return state.snapshot(admitted, job_state, admitted is not record)


def push_batch(
    state: State, queue_name: str, specs: Iterable[JobSpec | tuple[str, Any]]
) -> list[Job]:
    """Adds the jobs and returns them. Takes the shard's lock once for the whole batch. A job that
    depends on other jobs of the batch is added after those jobs."""
    timings = state.timings
    began_ns = 0 if timings is None else timings.now_ns()
    queue_name = checked_queue_name(queue_name)
    # Read `specs` before the garbage collector is paused. It may be a generator of the application
    # that creates reference cycles.
    entries = list_one_past_limit(MAX_BATCH, specs, "jobs")
    run = call_with_collector_paused if len(entries) >= LARGE_BATCH else _call
    drafts, batch = run(draft_batch, state, state.queues.get(queue_name), entries)
    done_on_file = NO_INPUTS if batch is None else completed_on_file(state, set(batch.outside))
    if state.outboxes.databases and any(own and own.sequence for _, own in drafts):
        state.outboxes.take_committed()  # As in `push`.
    order = None if batch is None else batch.order
    durable = state.is_stored and any(record.options.durable for record, _ in drafts)
    if durable:
        check_storage_writable(state, durable=True)
    shard = shard_of(state, queue_name)
    result = _BatchResult([])

    def add(now: int) -> None:
        queue = ensure_queue(state, shard, queue_name)
        if drafts and drafts[0][0].queue is not queue:
            for record, _ in drafts:
                record.queue = queue
        for record, _ in drafts:
            if record.options.remove_on_fail is not False:
                refuse_longer_keeping(state, record)
        # Check `max_backlog_bytes` once for the whole batch, because refusing only some jobs would
        # be unreliable. If the process that owns the file dies, a connected process resends its
        # batch. A resent batch ignores the limit, so it would add the refused jobs after all.
        refuse_full_backlog(state, drafts, now)
        run(_admit_drafts, state, queue, drafts, order, now, done_on_file, result)
        if durable and result.jobs:
            durable_jobs = (job for job in result.jobs if job._options.durable)
            require_commit(shard, next(durable_jobs, result.jobs[0])._id)

    problem = None
    try:
        transact(state, shard, add)
    except StorageError as error:
        if result.refusal is None:
            raise
        problem = error
    jobs = result.jobs
    if order is not None:
        jobs = [job for _, job in sorted(zip(order, jobs, strict=False))]
    fill_duplicates(state, jobs)
    if result.refusal is not None:
        raise bulk_add_error(result.refusal, jobs, problem, result.refused_at) from result.refusal
    if began_ns and timings is not None:
        timings.push.end(began_ns)
    return jobs


def _call(function: Callable[..., T], *args: Any) -> T:
    return function(*args)


@dataclass(slots=True, eq=False, repr=False)
class _BatchResult:
    jobs: list[Job]
    """The jobs that were admitted. Admission stops at the first job that is refused."""
    refusal: BunqueueError | None = None
    refused_at: int = 0
    """The position of the refused job in the batch."""


def _admit_drafts(
    state: State,
    queue: QueueState,
    drafts: Sequence[tuple[JobRecord, PerJobOptions | None]],
    order: Sequence[int] | None,
    now: int,
    done_on_file: CompletedInputs,
    result: _BatchResult,
) -> None:
    """Adds the new records in `drafts` to the queue, and stops at the first that is refused.
    `order` lists the indexes of `drafts` with dependencies before their dependents; it is `None` if
    no job has dependencies. Called under the shard's lock."""
    jobs = result.jobs
    snapshot = state.snapshot
    # For each record that turns out to be a duplicate, this has the id of the existing job.
    alias: dict[str, str] = {}
    for at in range(len(drafts)) if order is None else order:
        record, per_job = drafts[at]
        if per_job is not None:
            if alias:
                rename_dependencies(record, alias)
            refusal = admission_error(state, queue, record, per_job, now, done_on_file)
            if refusal is not None:
                result.refusal = refusal
                result.refused_at = at
                return
        admitted, job_state = admit(
            state, queue, record, per_job, now, done_on_file, unreferenced=order is None
        )
        jobs.append(snapshot(admitted, job_state, admitted is not record))
        if order is not None and admitted is not record:
            alias[record.id] = admitted.id


# -- dependencies of new jobs ----------------------------------------------------------------------


def rename_dependencies(record: JobRecord, alias: dict[str, str]) -> None:
    """Replaces the ids of the record's dependencies according to `alias`. `alias` maps the id of
    each new job that was dropped as a duplicate to the id of the existing job."""
    links = links_of(record)
    if links is not None and alias and not alias.keys().isdisjoint(links.edges):
        extras = record.ensure_own_extras()
        extras.links = renamed = Links(links.parent_id, links.on_failure)
        for job_id, code in links.edges.items():
            renamed.put(alias.get(job_id, job_id), code)
