"""Removes, retries, cancels and promotes jobs by id, and handles dead letters at their
deadlines."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import chain, groupby, repeat
from operator import attrgetter

from bunqueue_py.core.engine.operations import Refusal, Refusals
from bunqueue_py.core.memory.ops import look_up as archive
from bunqueue_py.core.memory.ops.admit import grow_backlog, take_key
from bunqueue_py.core.memory.ops.cleanup import request_cleanup
from bunqueue_py.core.memory.ops.dependencies import failed_dependency, follow_retry
from bunqueue_py.core.memory.ops.finish import (
    add_deadline,
    delete_record,
    discard_completed,
    discard_unsuccessful,
    fail_permanently,
    has_retention_age,
    note_effect,
    notify_if_empty,
    notify_watchers,
    plan_following_retry,
    remove_job,
    trim_unsuccessful,
    unpin_tombstone,
)
from bunqueue_py.core.memory.ops.locking import (
    NO_WAIT,
    commit_if_durable,
    get_or_create_queue,
    transact,
    transact_queue,
    wait_for_writer,
)
from bunqueue_py.core.memory.ops.look_up import load_jobs, look_up, pin_result
from bunqueue_py.core.memory.ops.marks import (
    emit,
    file_keeps_completed,
    mark,
    mark_queue,
    mark_revived,
)
from bunqueue_py.core.memory.ops.outcomes import is_prefetched_here, take_back, wake_for_job
from bunqueue_py.core.memory.ops.rebuild import ttl_due
from bunqueue_py.core.memory.ops.sequences import join_sequence, tell_held_waiters
from bunqueue_py.core.memory.ops.steps import awaited_step, make_ready, prepare_retry, put_step
from bunqueue_py.core.memory.shard.deadlines import DEAD_EXPIRY, TTL
from bunqueue_py.core.memory.shard.queue_state import QueueState, unfinished_size
from bunqueue_py.core.memory.shard.ready_queue import JobRecord
from bunqueue_py.core.memory.shard.unique_keys import begin_policy, key_conflict
from bunqueue_py.core.memory.state import RETRIED, Effect, State
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import (
    ACTIVE,
    COMPLETED,
    FAILED,
    REMOVED,
    UNSUCCESSFUL,
    dead_letter_info,
    follows_dependency,
    links_of,
)
from bunqueue_py.core.model.search import DlqSettings, Scope, has_changed_since
from bunqueue_py.core.model.sequences import is_open, sequence_of
from bunqueue_py.types import JobState

# -- retries ---------------------------------------------------------------------------------------
# Makes a finished job pending again.


def refusal_of_retry(state: State, record: JobRecord, now: int) -> Refusal | None:
    """Returns why a finished job cannot be retried now, or `None` if it can. The lock is held."""
    queue = record.queue
    owner = key_conflict(queue, record, now)
    holder = None if record.custom_id is None else queue.custom_ids.get(record.custom_id)
    why: str | None
    if holder is not None and holder is not record and is_open(holder):
        why = (
            f"its custom id {record.custom_id!r} now belongs to live job {holder.id}; wait until "
            "that has finished, or remove it"
        )
    elif owner is not None:
        why = f"its deduplication key {record.unique_key!r} now belongs to live job {owner}"
    elif (links := links_of(record)) is None or (why := failed_dependency(state, links)) is None:
        return None
    return Refusal(queue.state_of(record, now, state.wall()), why, record.unique_key, owner)


def emit_skipped(state: State, record: JobRecord, refusal: Refusal, now: int) -> None:
    emit(state, record.queue, "dlq_skipped", record.id, now, {"reason": refusal.obstacle})


def revive(
    state: State,
    queue: QueueState,
    record: JobRecord,
    now: int,
    *,
    automatic: bool = False,
    delay_ms: int = 0,
    fresh: bool = False,
) -> None:
    """Makes a finished job pending again. The caller holds the shard's lock, and has checked
    `refusal_of_retry`.

    - `automatic`: the queue's dead-letter settings have asked for this retry, so it counts towards
      their maximum.
    - `fresh`: deletes all stored steps of a failed job. Those of a completed job are always
      deleted.
    """
    was = record.state
    failed = was != COMPLETED
    result_size = record.result_size
    aged = has_retention_age(record)
    if failed:
        queue.unsuccessful(was).disarm(record, queue.shard.deadlines)
        discard_unsuccessful(queue, record)
        state.logs.release(record.id)
    else:
        discard_completed(queue, record)
        if record.result_size >= 0:
            state.results.drop(record.id)
    if state.is_stored:
        # A job that was only in the file has a tombstone, whose outcome no longer holds.
        if record.id in state.tombstones.pinned or record.id in state.results.in_file:
            unpin_tombstone(state, queue.shard, record.id)
        state.tombstones.discard(record.id)
    if queue.counted:
        queue.counted[was].pop(record.id, None)
    prepare_retry(state, record, fresh=fresh or not failed)
    # Restart the deduplication key's ttl before the job becomes pending. Otherwise, after Ctrl-C in
    # between, the shard's rebuild could find the key expired and drop it.
    begin_policy(record, now)
    keeps_due_time = failed and _time_left_to_wait(state, record, now) > delay_ms
    if sequence_of(record) is not None:
        join_sequence(queue, record)
    record.revive(now, automatic=automatic, delay_ms=delay_ms, keeps_due_time=keeps_due_time)
    if aged:
        # The deadline for deleting the finished job is now obsolete. `count_stale` may purge
        # obsolete deadlines, and recognizes this one only after the job's state has changed above.
        queue.shard.deadlines.count_stale()
    if record.unique_key is not None:
        take_key(state, queue, record, now)
    grow_backlog(state, queue, unfinished_size(record))
    ready = queue.place(record, now)
    mark_revived(queue, record, result_size)
    if record.id in state.dependencies.dependents:
        note_effect(state, queue.shard, Effect(RETRIED, record.id, queue.name))
    if record.options.ttl_ms is not None:
        add_deadline(state, queue, ttl_due(record), TTL, record)
    emit(state, queue, "dlq_retried" if was == FAILED else "retried", record.id, now)
    follow_retry(state, record, now)
    wake_for_job(state, queue, now, ready=ready)


def _time_left_to_wait(state: State, record: JobRecord, now: int) -> int:
    """Returns the time until a job is due, or 0 if the job has started. A retry keeps this
    remaining delay, so that a job that was scheduled for next week does not run at once."""
    if record.started_ms is not None:
        return 0
    extras = record.ensure_own_extras()
    return record.run_at_ms - (state.wall() if extras.by_wall_clock else now)


# -- dead letters ----------------------------------------------------------------------------------
# The settings of dead letters, and what happens at their deadlines.


def configure_dead_letters(state: State, queue_name: str, settings: DlqSettings) -> None:
    """Changes the queue's dead-letter settings, and applies them to the existing dead letters.
    Takes O(dead letters), without releasing the lock."""

    def change(queue: QueueState, now: int) -> None:
        queue.set_dlq_settings(settings)
        mark_queue(queue)
        for kept in (queue.dead, queue.cancelled):
            trim_unsuccessful(state, queue, kept)
            for record in kept.records.values():
                kept.disarm(record, queue.shard.deadlines)
                due = kept.arm(record, queue.shard.deadlines)
                if due is not None and due < state.alarm.due_ms:
                    state.alarm.set(max(due, now))
                # Its dependency may have been retried already.
                plan_following_retry(state, record, now)
                tell_held_waiters(queue, record)

    transact_queue(state, queue_name, change)


def get_dlq_settings(state: State, queue_name: str) -> DlqSettings:
    queue = state.queues.get(queue_name)
    return DlqSettings() if queue is None else queue.dead.settings


def apply_dead_letter_deadline(state: State, kind: int, record: JobRecord, now: int) -> None:
    """Deletes a dead letter that has expired, or retries it if its automatic retry is due. Does
    nothing if neither is due any more. The shard's lock is held."""
    queue = record.queue
    if record.state not in UNSUCCESSFUL:
        return
    dead_letter = dead_letter_info(record)
    dead = queue.dead
    if dead_letter.expires_ms is not None and dead_letter.expires_ms <= now:
        delete_record(state, queue, record, remember=True)
    elif (
        kind != DEAD_EXPIRY
        and dead_letter.next_retry_ms is not None
        and dead_letter.next_retry_ms <= now
    ):
        refused = refusal_of_retry(state, record, now)
        if refused is None:
            revive(state, queue, record, now, automatic=True)
        else:
            if follows_dependency(record) and refused.owner is None:
                dead_letter.next_retry_ms = None  # The next retry of a dependency plans another.
                mark(queue, record)
                tell_held_waiters(queue, record)
            else:
                dead.retry_at(record, now + dead.settings.retry_interval_ms, queue.shard.deadlines)
            emit_skipped(state, record, refused, now)


# -- by id -----------------------------------------------------------------------------------------
# Removes, retries, cancels and promotes the jobs with given ids, if they are still in a scope.


_Change = Callable[[QueueState, Iterable[JobRecord], int], None]
"""Changes jobs of one queue under its lock. The last argument is the time."""

_UNKNOWN = Refusal(JobState.UNKNOWN)
_queue_of = attrgetter("queue")


def remove_jobs(
    state: State, job_ids: Sequence[str], scope: Scope, *, quietly: bool = False
) -> Refusals:
    def change(queue: QueueState, records: Iterable[JobRecord], now: int) -> None:
        watched = queue.shard.watched
        were_unfinished = False
        for record in records:
            is_unfinished = record.state < ACTIVE
            were_unfinished |= is_unfinished
            if not quietly:
                remove_job(state, queue, record, now)
                continue
            delete_record(state, queue, record, remember=not is_unfinished, erase=True)
            if record.id in watched:
                notify_watchers(queue, record.id, "removed", None)
        if were_unfinished and not quietly:
            notify_if_empty(state, queue, now)
        elif were_unfinished:
            queue.wake_if_idle()

    refused = _Changes(state, scope, change, deletes=True).apply(job_ids)
    request_cleanup(state)
    return refused


def announce_removal(
    state: State, queue_name: str, event: str, count: int, were_unfinished: bool
) -> None:
    queue = get_or_create_queue(state, queue_name)

    def announce(now: int) -> None:
        emit(state, queue, event, None, now, {"count": count})
        if were_unfinished:
            notify_if_empty(state, queue, now)

    transact(state, queue.shard, announce)


def retry_jobs(
    state: State,
    job_ids: Sequence[str],
    scope: Scope,
    *,
    fresh: bool = False,
    announces_skips: bool = False,
    delays_ms: Sequence[int] = (),
) -> Refusals:
    delays = chain(delays_ms, repeat(0))

    def obstacle(record: JobRecord, now: int) -> Refusal | None:
        refusal = refusal_of_retry(state, record, now)
        if refusal is not None and announces_skips:
            emit_skipped(state, record, refusal, now)
        return refusal

    def change(queue: QueueState, records: Iterable[JobRecord], now: int) -> None:
        for record in records:
            revive(state, queue, record, now, delay_ms=next(delays), fresh=fresh)

    return _Changes(state, scope, change, obstacle).apply(job_ids)


def cancel_jobs(state: State, job_ids: Sequence[str], scope: Scope, failure: Failure) -> Refusals:
    def change(queue: QueueState, records: Iterable[JobRecord], now: int) -> None:
        for record in records:
            take_back(state, queue, record)
            row = record.attempt_row(failure, now) if record.state == ACTIVE else None
            fail_permanently(state, queue, record, failure, now, attempt_row=row)
            commit_if_durable(record)

    return _Changes(state, scope, change).apply(job_ids)


def promote_jobs(state: State, job_ids: Sequence[str], scope: Scope) -> Refusals:
    def obstacle(record: JobRecord, now: int) -> Refusal | None:
        awaited = None if record.extras is None else awaited_step(record)
        if awaited is None or awaited.kind != "signal":
            return None
        return Refusal(JobState.DELAYED, signal=awaited.name)

    def change(queue: QueueState, records: Iterable[JobRecord], now: int) -> None:
        promoted = 0
        for record in records:
            if record.extras is not None and (sleep := awaited_step(record)) is not None:
                put_step(state, record, sleep._replace(at_ms=now), by_run=False)
            make_ready(state, queue, record, now)
            promoted += 1
        if promoted:
            queue.wake(promoted, now)

    return _Changes(state, scope, change, obstacle).apply(job_ids)


class _Changes:
    """Makes one kind of change to the jobs that are in a scope.

    - `obstacle`: says under the lock why a job in the scope must be skipped all the same.
    - `deletes`: whether the change deletes the jobs.
    """

    def __init__(
        self,
        state: State,
        scope: Scope,
        change: _Change,
        obstacle: Callable[[JobRecord, int], Refusal | None] | None = None,
        *,
        deletes: bool = False,
    ) -> None:
        self._state = state
        self._scope = scope
        self._change = change
        self._obstacle = obstacle
        self._deletes = deletes
        self._refused: Refusals = {}
        self._not_in_memory: list[str] = []

    def apply(self, job_ids: Sequence[str]) -> Refusals:
        """Changes the jobs, with one transaction for each run of jobs of the same queue."""
        state = self._state
        records = list(map(state.index.get, job_ids))
        if None in records:
            load_jobs(state, job_ids)
            records = [look_up(state, job_id) for job_id in job_ids]
            self._not_in_memory += [i for i, r in zip(job_ids, records, strict=True) if r is None]
        for queue, run in groupby(filter(None, records), _queue_of):
            transact(state, queue.shard, partial(self._change_in_memory, queue, run))
        returned = [job_id for job_id in self._not_in_memory if not self._change_in_file(job_id)]
        self._not_in_memory = []
        return self.apply(returned) if returned else self._refused

    def _change_in_memory(self, queue: QueueState, records: Iterable[JobRecord], now: int) -> None:
        if self._scope.queue in (None, queue.name):
            self._change(queue, self._allowed(queue, records, now), now)
        else:
            self._refused |= {record.id: _UNKNOWN for record in records}

    def _allowed(
        self, queue: QueueState, records: Iterable[JobRecord], now: int
    ) -> Iterable[JobRecord]:
        """Yields the jobs that may be changed, and notes why the others may not. Checks each job
        only after the one before has been changed, which may have freed or taken what it needs."""
        scope = self._scope
        _, states, until_ms, skips, seen_ms = scope
        obstacle = self._obstacle
        state_of = queue.state_of
        wall = self._state.wall()
        for record in records:
            job_state = state_of(record, now, wall)
            if job_state not in states:
                if record.state == REMOVED:
                    self._not_in_memory.append(record.id)
                    continue
                if not (is_prefetched_here(record) and JobState.WAITING in states):
                    self._refused[record.id] = Refusal(job_state)
                    continue
                take_back(self._state, queue, record)
            is_too_new = record.entered_ms <= now and (
                (until_ms is not None and until_ms < record.entered_ms)
                or (seen_ms is not None and has_changed_since(record, seen_ms))
            )
            if is_too_new or (
                skips
                and (record.extras is not None or record.attempts_made)
                and scope.is_skipped(record)
            ):
                self._refused[record.id] = Refusal(job_state)
            elif obstacle is not None and (refusal := obstacle(record, now)) is not None:
                self._refused[record.id] = refusal
            else:
                yield record

    def _change_in_file(self, job_id: str) -> bool:
        """Changes a completed job that only the file has, or refuses the id. Returns False if the
        job is in memory again, and must be looked up anew."""
        state = self._state
        fetched = None
        if file_keeps_completed(state):
            with state.recalling:
                fetched = archive.fetch_archived_job(state, job_id, self._scope.queue)
                if fetched is not None:
                    record, queue = fetched
                    if self._deletes and JobState.COMPLETED in self._scope.states:
                        pin_result(state, job_id)
                    transact(state, queue.shard, partial(self._change_fetched, record), NO_WAIT)
        if fetched is not None:
            wait_for_writer(state)
        elif (record_now := state.index.get(job_id)) is not None and record_now.state != REMOVED:
            return False
        else:
            self._refused[job_id] = _UNKNOWN
        return True

    def _change_fetched(self, record: JobRecord, now: int) -> None:
        queue = record.queue
        if list(self._allowed(queue, [record], now)):
            archive.return_to_memory(self._state, queue, record)
            self._change(queue, [record], now)
