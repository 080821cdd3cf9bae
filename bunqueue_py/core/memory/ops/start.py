"""The start of a run: the job gets a token and a lease, and is prepared for its handler."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from heapq import heappush

from bunqueue_py.core.engine.lost_jobs import needs_isolation, was_lost
from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.ops.dependencies import follow_dependencies, has_retried_dependency
from bunqueue_py.core.memory.ops.fail import fail_run
from bunqueue_py.core.memory.ops.failure_calls import skips_rate_limit
from bunqueue_py.core.memory.ops.finish import add_deadline, fail_permanently
from bunqueue_py.core.memory.ops.job_locks import check_token
from bunqueue_py.core.memory.ops.locking import (
    DEFER,
    NO_WAIT,
    check_open,
    has_unjournaled_changes,
    hold,
    journal_changes,
    save_changes,
    transact,
)
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.ops.rebuild import ttl_due
from bunqueue_py.core.memory.ops.requeue import requeue_run, requeue_unstarted
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.persistence.payloads import payload_of, read_for_pull, take_prefetched
from bunqueue_py.core.memory.persistence.stored_starts import store_start
from bunqueue_py.core.memory.shard.deadlines import LEASE, TIMEOUT, watch_for_stall
from bunqueue_py.core.memory.shard.groups import Groups
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.memory.shard.shard import OPEN
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.cancellation import Holder
from bunqueue_py.core.model.failure import REPLACED, Failure, bounded
from bunqueue_py.core.model.job_record import is_superseded, links_of
from bunqueue_py.core.model.options import PREFETCH_TTL_MS
from bunqueue_py.core.model.rows import DATA, with_data
from bunqueue_py.errors import StorageCorruptError, StorageError
from bunqueue_py.types import FailureReason, GroupChoice, JobState

_READ_AGAIN_MS = 5000
_ACTIVE = JobState.ACTIVE


def start_run(state: State, queue: QueueState, delivery: Delivery, now: int) -> Job:
    """Makes the job `delivery.record` active, schedules the checks of its lease and timeout, and
    returns a snapshot of the job. The caller has removed the job from the queue's ready jobs."""
    shard = queue.shard
    record = delivery.record
    expires_ms = delivery.expires_ms
    is_first_start = record.started_ms is None
    if record.started_ms is not None:
        # Save the previous start time, to restore it if the job is requeued before its handler
        # starts.
        delivery.before_ms = record.started_ms
    if expires_ms is None:
        # A run without a lease is watched by its heartbeats, which need these two fields.
        # Set these before the record is active: a rebuild reads them for every active record.
        delivery.beat_ms = now
        delivery.suspected_ms = None
    # Count the start first, so that an exception cannot leave a run that the rate limit missed.
    if queue.limits is not None and not skips_rate_limit(record):
        queue.limits.started(now)
        store_start(queue, None, queue.limits, now)
    if queue.groups is not None:
        _count_in_groups(queue, queue.groups, record, now)
    record.start(delivery, now)
    queue.started_ms = now
    queue.active[record.id] = record
    if expires_ms is not None:
        due: int | None = expires_ms
        # The next lines repeat `Deadlines.push`, to save a function call for every pulled job.
        deadlines = shard.deadlines
        heappush(deadlines.heap, (expires_ms, next(deadlines.numbers), LEASE, delivery))
    else:
        due = watch_for_stall(shard.deadlines, delivery, queue.stalls)
    if due is not None and due < state.alarm.due_ms:
        state.alarm.set(due)
    options = record.options
    if options.ttl_ms is not None and is_first_start:
        # A ttl no longer applies once the job has started, so count its entry in `deadlines` as
        # obsolete. Do this after `record.start`: `count_stale` may purge obsolete entries, and
        # would keep this entry if the job were still pending.
        shard.deadlines.count_stale()
    if delivery.begun:
        if options.timeout_ms is not None:
            _start_timeout(state, delivery, now + options.timeout_ms)
        publish = state.events.active
        if publish is not None:
            publish(queue, record.id, now, None)
        if shard.dirty is not None:
            shard.dirty.mark(record)
    return state.snapshot(record, _ACTIVE, False)


def _start_timeout(state: State, delivery: Delivery, due_ms: int) -> None:
    delivery.timeout_ms = due_ms
    add_deadline(state, delivery.record.queue, due_ms, TIMEOUT, delivery)


def withdraw_if_outdated(state: State, record: JobRecord, group: GroupChoice, now: int) -> bool:
    """Cancels a popped job that was replaced, or blocks one whose dependency was retried. Returns
    whether it has done either."""
    queue = record.queue
    if is_superseded(record):
        queue.put_back(record, group, now)
        fail_permanently(state, queue, record, REPLACED, now)
    elif state.dependencies.pending and has_retried_dependency(state, record):
        queue.put_back(record, group, now)
        follow_dependencies(state, record, now)
    else:
        return False
    return True


def take_lost_job(queue: QueueState, record: JobRecord, holder: str | None) -> bool:
    """Handles the pull of a job that an earlier worker has lost, as in a crash. Sets
    `has_lost_jobs` on the shard, and returns whether the job counts as started at once. The result
    is `False` if a worker must run the job alone; `start_isolated` then starts the job later."""
    queue.shard.has_lost_jobs = True
    mark(queue, record)  # Store the lock even if the job waits to run alone.
    return not (isinstance(holder, Holder) and needs_isolation(record.extras))


def includes_lost_job(queue: QueueState, jobs: Sequence[Job]) -> bool:
    """Whether any of the jobs was held by a worker that crashed or stalled. The start of such a job
    must be saved before its handler runs, so that another crash counts as an attempt."""
    return queue.shard.has_lost_jobs and any(was_lost(job._extras) for job in jobs)


def may_be_unsaved_child(queue: QueueState, jobs: Sequence[Job]) -> bool:
    """Whether any of the jobs may be a child job that `steps.start` has added and that is not on
    disk yet. Such a child must not run yet. A crash could lose the child after its handler has had
    side effects, and the parent would then start a second child."""
    return queue.shard.step_child_commit > 0 and any(job.parent_id for job in jobs)


def prepare_to_run(
    state: State, queue: QueueState, jobs: list[Job], prefetch: bool = False
) -> None:
    """Does the disk work that must come before pulled jobs run. Called without a lock, and only if
    there is a storage.

    - Reads the payloads that are only in the file, and removes from `jobs` the jobs whose payload
      cannot be read. With `prefetch`, if the first job is removed, the other jobs are removed too,
      and requeued.
    - Saves the start of the jobs, so that a crash is counted.
    - Waits until children of `steps.start` are on disk.

    If the disk fails, requeues the jobs and raises `StorageError`.
    """
    shard = queue.shard
    try:
        for job in jobs:
            if job._row[DATA] is None:
                jobs[:] = _with_data_to_run(state, queue, jobs, prefetch=prefetch)
                break
        if shard.has_lost_jobs and includes_lost_job(queue, jobs):
            record_start(state)  # Even a thread that must not block waits for this.
        if shard.step_child_commit and may_be_unsaved_child(queue, jobs):
            state.writer.wait_committed(shard.step_child_commit)
        if has_unjournaled_changes(shard):
            save_changes(state, accepted=False)
    except BaseException:
        requeue_unstarted(state, queue, [(job._id, job.token) for job in jobs])
        raise
    state.writer.wait_for_writer()


def _with_data_to_run(
    state: State, queue: QueueState, jobs: list[Job], *, prefetch: bool
) -> list[Job]:
    lacking = [job for job in jobs if job._row[DATA] is None]
    ahead: dict[str, bytes] = {}
    for at, job in enumerate(lacking):
        prefetched = take_prefetched(state, job._id)
        data = ahead.pop(job._id, prefetched)
        if data is None:
            ahead = ahead or read_for_pull(state, queue, (later._id for later in lacking[at:]))
            data = ahead.pop(job._id, None) or _payload_to_run(state, queue, job)
        job._row = with_data(job._row, data)
    runnable = [job for job in jobs if job._row[DATA] is not None]
    if prefetch and jobs[0]._row[DATA] is None:
        # The worker assumes that the first job of a claim has been started. That job was dropped
        # and the others are only prefetched, so requeue them.
        requeue_unstarted(state, queue, [(job._id, job.token) for job in runnable])
        return []
    return runnable


def _payload_to_run(state: State, queue: QueueState, job: Job) -> bytes | None:
    """Reads the payload of a pulled job, or returns `None` if the job cannot run now. A damaged
    payload makes the job a dead letter. Any other storage error is raised the first time. After
    that, the job is requeued with a delay, so that the jobs behind it can run."""
    has_failed_before = job._id in state.payloads.unreadable
    failure = None
    try:
        return payload_of(state, job._id)
    except StorageCorruptError as error:
        if job._extras is not None and job._extras.failed_job is not None:
            # This job calls an `on_failure` function. Run it without the data, so that the
            # application still learns of the original failure.
            return b""
        failure = Failure(FailureReason.UNDECODABLE, bounded(str(error)))
    except StorageError:
        if not has_failed_before:
            raise

    def give_up(now: int) -> None:
        record = state.index.get(job._id)
        if record is not None and check_token(record, job.token, late_ack=False) is None:
            if failure is None:
                requeue_run(state, queue, record, now, _READ_AGAIN_MS, started=False)
            else:
                fail_run(state, queue, record, failure, 0, now)

    transact(state, queue.shard, give_up, NO_WAIT)
    return None


def record_start(state: State) -> None:
    """Saves all changes so far, including the start of a job, so that they survive if the process
    is killed. Raises `StorageError` if that fails. Called without a lock."""
    if not journal_changes(state):
        raise StorageError(
            "a job that was recovered after a crash is not started until its start can be saved: "
            f"{state.writer.health().error}"
        )


def is_claimed_singly(record: JobRecord, now: int, *, with_deadlines: bool) -> bool:
    """Whether the job must not be prefetched. This applies to a job whose timeout or ttl could run
    out unnoticed in the worker. It also applies to a job whose earlier worker was lost, since the
    start of such a job must be saved before its handler runs."""
    options = record.options
    if options.forbids_any_prefetch or was_lost(record.extras):
        return True
    may_expire = options.ttl_ms is not None and record.started_ms is None
    if with_deadlines:
        return may_expire and ttl_due(record) < now + PREFETCH_TTL_MS
    return may_expire or options.timeout_ms is not None


def begin_handler(state: State, job_id: str, token: str | None) -> bool:
    """Records that the handler of a prefetched job starts now, and returns whether it may start.
    Returns `False` if the worker no longer holds the job. If the queue is paused or the job must
    wait for another, requeues the job and returns `False`.

    The caller calls `mark_begun` soon after, unless the job has ended by then. Only that is sure to
    save the start, and only that starts the timeout.
    """
    record = state.index.get(job_id)
    if record is None:
        check_open(state)
        return False
    queue = record.queue
    shard = queue.shard
    # Fast path: the `active` event has no listener, the queue is not paused, and no thread is
    # changing the shard.
    is_free = record.extras is None or not _must_wait(record)
    if is_free and state.events.active is None and not queue.paused and shard.status == OPEN:
        delivery = record.delivery
        if delivery is None or delivery.token != token:
            return False
        if delivery.begun:
            return True
        # There is no event to publish, so the lock is not needed. Taking it for each short job
        # would cost two thread switches if another thread pushes. `entered_ms` stays the time of
        # the pull, because indexes are ordered by it.
        delivery.begun = True
        # A thread that requeues prefetched jobs sets `shard.status` and then reads `begun`. This
        # thread sets `begun` and then reads `shard.status`, so at least one thread sees the other's
        # write. Otherwise the job could both start and be requeued.
        if shard.status != OPEN:
            hold(shard, lambda: None)  # Wait until the other thread has made its decision.
        if record.delivery is not delivery:
            return False
        record.started_ms = state.now()
        return True
    return transact(state, shard, partial(_begin_or_requeue, state, record, token), DEFER)


def _must_wait(record: JobRecord) -> bool:
    """Whether a dependency of the claimed job was retried, or a child added, since the claim."""
    links = links_of(record)
    return links is not None and links.unmet > 0


def _begin_or_requeue(state: State, record: JobRecord, token: str | None, now: int) -> bool:
    queue = record.queue
    delivery = record.delivery
    if delivery is None or delivery.token != token:
        return False
    if delivery.begun:
        return True
    if queue.paused or _must_wait(record):
        requeue_run(state, queue, record, now, 0, started=False)
        return False
    delivery.begun = True
    record.started_ms = now
    mark(queue, record)
    if state.events.any:
        emit(state, queue, "active", record.id, now)
    return True


def start_isolated(state: State, job_id: str, token: str | None) -> bool:
    """Starts a claimed job that must run alone in its process, because its earlier runs were lost.
    Starts the job's timeout, and saves the start in case the process is killed. Returns `False` if
    the worker no longer holds the job."""
    queue = mark_begun(state, job_id, token, 0) if begin_handler(state, job_id, token) else None
    if queue is None:
        return False
    try:
        record_start(state)
    except BaseException:
        requeue_unstarted(state, queue, [(job_id, token)])
        raise
    return True


def mark_begun(state: State, job_id: str, token: str | None, ran_ms: int) -> QueueState | None:
    """Notes that the handler of a job has run for `ran_ms`, although its claim has not started it.
    Starts its timeout, and lets the storage save the start. Returns the job's queue, or `None` if
    the run with that token has ended."""
    record = state.index.get(job_id)
    if record is None:
        return None
    queue = record.queue

    def note_start(now: int) -> QueueState | None:
        delivery = record.delivery
        if delivery is None or delivery.token != token:
            return None
        delivery.begun = True
        allowed_ms = record.options.timeout_ms
        # A new owner of the file may have started the timeout without knowing the true start.
        is_news = delivery.timeout_ms is None or now - ran_ms < (record.started_ms or now)
        if allowed_ms is not None and is_news:
            record.started_ms = now - ran_ms
            _start_timeout(state, delivery, now + max(0, allowed_ms - ran_ms))
        mark(queue, record)
        return queue

    return transact(state, queue.shard, note_start, DEFER)


def _count_in_groups(queue: QueueState, groups: Groups, record: JobRecord, now: int) -> None:
    name = None if record.extras is None else record.extras.group
    if name is None:
        groups.pass_over(now)
        return
    groups.start(record, name, now)
    if groups.limited_groups and (limits := groups.by_name[name].limits) is not None:
        store_start(queue, name, limits, now)
