"""Changes the jobs with given ids, if they are still in a scope."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from functools import partial
from itertools import chain, groupby, repeat
from operator import attrgetter

from bunqueue_py.core.engine.operation_values import Refusal, Refusals
from bunqueue_py.core.memory.ops.cleanup import request_cleanup
from bunqueue_py.core.memory.ops.finish import (
    delete_record,
    fail_permanently,
    notify_if_empty,
    notify_watchers,
    remove_job,
)
from bunqueue_py.core.memory.ops.job_changes import make_ready
from bunqueue_py.core.memory.ops.locking import (
    NO_WAIT,
    commit_if_durable,
    transact,
    wait_for_writer,
)
from bunqueue_py.core.memory.ops.notify import emit
from bunqueue_py.core.memory.ops.queues import get_or_create_queue
from bunqueue_py.core.memory.ops.requeue import is_prefetched_here, take_back
from bunqueue_py.core.memory.ops.retries import emit_skipped, refusal_of_retry, revive
from bunqueue_py.core.memory.ops.step_rows import awaited_step, put_step
from bunqueue_py.core.memory.persistence import archive
from bunqueue_py.core.memory.persistence.dependency_results import pin_result
from bunqueue_py.core.memory.persistence.eviction import file_keeps_completed
from bunqueue_py.core.memory.persistence.look_up import load_jobs, look_up
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import ACTIVE, REMOVED
from bunqueue_py.core.model.selection import Scope, has_changed_since
from bunqueue_py.types import JobState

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
