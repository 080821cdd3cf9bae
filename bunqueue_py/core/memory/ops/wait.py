"""Waiting for a job's outcome, or for a queue to be empty.

The thread that finishes a job wakes the waiting callers before it writes the outcome to the
journal. Each wait therefore saves the outcome itself before it returns, and that of a durable job
on disk. Otherwise the caller could act on a result, and the job could run again after a crash.
"""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.engine import explain
from bunqueue_py.core.engine.alarms import NEVER
from bunqueue_py.core.engine.waiters import Waiter
from bunqueue_py.core.memory.ops import wait_reasons
from bunqueue_py.core.memory.ops.locking import hold, journal_changes, journal_without_waiting, read
from bunqueue_py.core.memory.ops.query import decode_result
from bunqueue_py.core.memory.ops.queues import get_or_create_queue
from bunqueue_py.core.memory.ops.sequences import hold_before, refuse_held_queue
from bunqueue_py.core.memory.persistence import archive
from bunqueue_py.core.memory.persistence.look_up import look_up
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.shard import CLOSED, Shard, Watcher
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.job_record import ACTIVE, COMPLETED, UNSUCCESSFUL
from bunqueue_py.core.model.results import decode
from bunqueue_py.core.model.rows import RESULT_SIZE
from bunqueue_py.core.model.sequences import Hold
from bunqueue_py.errors import (
    JobFailedError,
    JobNotFoundError,
    ManagerClosedError,
    StorageError,
    WaitTimeoutError,
)

if TYPE_CHECKING:
    import asyncio

_MIN_COMMIT_WAIT_MS = 1000
"""A wait with a shorter timeout still gives the commit of a finished job this long. Otherwise
`result(timeout=0)` of a finished durable job would fail at random."""


def wait_for_result(state: State, job_id: str, timeout_ms: int | None) -> Any:
    watcher = Watcher(Waiter())
    deadline = None if timeout_ms is None else state.now() + timeout_ms
    queue = _watch(state, job_id, watcher)
    if queue is None:
        if commit := _commit_with_outcome(state, job_id, None):
            _wait_for_commit(state, commit, job_id, deadline)
        return _past_outcome(state, job_id)
    try:
        if watcher.outcome is None:
            if timeout_ms != 0:
                _warn_of_endless_wait(state, queue, job_id, blocking=True)
            _sleep_until_resolved(state, watcher, job_id, deadline)
        if commit := _commit_with_outcome(state, job_id, queue):
            _wait_for_commit(state, commit, job_id, deadline)
        return _read_outcome(state, job_id, watcher)
    finally:
        if watcher.outcome is None:
            _unwatch(queue, job_id, watcher)


async def wait_for_result_async(state: State, job_id: str, timeout_ms: int | None = None) -> Any:
    """Waits until the job has ended, and returns its result or raises its failure. The timeout uses
    the clock of the event loop."""
    import asyncio

    loop = asyncio.get_running_loop()
    done = asyncio.Event()
    watcher = Watcher(None, lambda: _set_in_loop(loop, done))
    deadline = None if timeout_ms is None else state.now() + timeout_ms
    queue = _watch(state, job_id, watcher)
    if queue is None:
        if commit := _commit_with_outcome(state, job_id, None):
            await asyncio.to_thread(_wait_for_commit, state, commit, job_id, deadline)
        return _past_outcome(state, job_id)
    alarm = None if timeout_ms is None else loop.call_later(timeout_ms / 1000, done.set)
    try:
        if watcher.outcome is None:
            if timeout_ms != 0:
                _warn_of_endless_wait(state, queue, job_id, blocking=False)
            await done.wait()
        if watcher.outcome is None:
            raise _unfinished(state, job_id, blocking=False)
        if commit := _commit_with_outcome(state, job_id, queue):
            await asyncio.to_thread(_wait_for_commit, state, commit, job_id, deadline)
        return _read_outcome(state, job_id, watcher)
    except GeneratorExit:
        # The coroutine is being garbage collected, perhaps while this thread holds the shard's
        # lock. Leave the clean-up to the next user of the shard.
        queue.shard.after.append(partial(_unwatch, queue, job_id, watcher))
        raise
    except BaseException:
        if watcher.outcome is None:
            _unwatch(queue, job_id, watcher)
        raise
    finally:
        if alarm is not None:
            alarm.cancel()


def _commit_with_outcome(state: State, job_id: str, queue: QueueState | None) -> int:
    """Returns the number of the commit that the caller must wait for before it reports the job's
    outcome, or 0. Unless the job is durable, it is enough that this call writes the outcome to the
    journal. `queue` is `None` if the job is not in memory."""
    if not state.is_stored:
        return 0
    if queue is None:
        tombstone = state.tombstones.get(job_id)
        if tombstone is None:
            return 0
        shard = state.shards.of(tombstone.queue)
    else:
        shard = queue.shard
    # Taking the lock waits until the call that ends the job has recorded its change. Before that,
    # there may be nothing to save.
    is_closed, is_marked = hold(shard, lambda: (shard.status == CLOSED, _is_marked(shard, job_id)))
    record = state.index.get(job_id)
    is_durable = shard.has_deleted_durable_jobs if record is None else record.options.durable
    if shard.journal is None:
        needs_commit = not is_closed  # Without threads, only the closing call may commit now.
    else:
        needs_commit = is_durable or not journal_without_waiting(state)
    writer = state.writer
    if needs_commit and (is_marked or any(job_id in marks.jobs for marks in writer.unwritten())):
        return writer.last_marked_commit()
    return 0


def _is_marked(shard: Shard, job_id: str) -> bool:
    dirty = shard.dirty
    return dirty is not None and (job_id in dirty.changed or job_id in dirty.jobs)


def _wait_for_commit(state: State, commit: int, job_id: str, deadline: int | None) -> None:
    left_ms = None if deadline is None else max(deadline - state.now(), _MIN_COMMIT_WAIT_MS)
    state.writer.wait_committed(commit, job_id, left_ms)


def call_when_done(
    state: State, job_id: str, callback: Callable[[Any, Exception | None], None]
) -> Callable[[], None]:
    """Calls `callback(result, error)` when the job has ended and its outcome is saved, with no lock
    held. The arguments are what `wait_for_result` would return or raise. Returns a function that
    cancels the callback."""
    watcher = Watcher(None)
    first_call = threading.Lock()

    def report(outcome: Callable[[], Any], problem: StorageError | None = None) -> None:
        try:
            if problem is not None:
                raise problem
            result = outcome()
        except Exception as error:
            callback(None, error)
        else:
            callback(result, None)

    def report_when_saved(queue: QueueState | None, outcome: Callable[[], Any]) -> None:
        if not first_call.acquire(blocking=False):
            return  # After Ctrl-C, the shard's rebuild may report the outcome a second time.
        commit = _commit_with_outcome(state, job_id, queue)
        if commit:
            state.writer.call_when_committed(commit, job_id, partial(report, outcome))
        else:
            report(outcome)

    try:
        record = look_up(state, job_id)
        outcome = partial(_read_outcome, state, job_id, watcher)
        known_queue = None if record is None else record.queue
        watcher.loop_call = partial(report_when_saved, known_queue, outcome)
        queue = _watch(state, job_id, watcher)
    except Exception as error:
        callback(None, error)
        return lambda: None
    if queue is None:
        report_when_saved(None, partial(_past_outcome, state, job_id))
        return lambda: None
    _warn_of_endless_wait(state, queue, job_id, blocking=False)
    queue.shard.call_after()
    return partial(_unwatch, queue, job_id, watcher)


def _set_in_loop(loop: asyncio.AbstractEventLoop, done: asyncio.Event) -> None:
    # the loop may have been closed meanwhile
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(done.set)


def wait_until_empty(state: State, queue_name: str, timeout_ms: int | None) -> None:
    state.outboxes.take_committed()
    queue = get_or_create_queue(state, queue_name)
    deadline = None if timeout_ms is None else state.now() + timeout_ms
    waiter = Waiter()
    warned = timeout_ms == 0

    def is_idle_or_watch(_: int) -> bool:
        if queue.is_idle:
            refuse_held_queue(queue)
            return True
        waiter.rearm()
        if waiter not in queue.empty_waiters:
            queue.empty_waiters.append(waiter)
        return False

    def unwatch() -> None:
        if waiter in queue.empty_waiters:
            queue.empty_waiters.remove(waiter)

    try:
        while True:
            if read(state, queue.shard, is_idle_or_watch):
                break
            _request_flush(state)
            if not warned:
                warned = True
                _warn_of_endless_wait(state, queue, None, blocking=True)
            now = state.now()
            if deadline is not None and now >= deadline:
                raise wait_reasons.not_empty_error(state, queue)
            state.clock.wait(waiter.lock, None if deadline is None else deadline - now)
    finally:
        hold(queue.shard, unwatch)
    journal_changes(state)


def _watch(state: State, job_id: str, watcher: Watcher) -> QueueState | None:
    """Registers the watcher, or gives it the outcome at once if the job has ended. Returns the
    job's queue, or `None` if the job is not in memory."""
    record = look_up(state, job_id)
    if record is None:
        return None
    queue = record.queue

    def watch(_: int) -> QueueState | None:
        if record.state == COMPLETED:
            data = state.results.get(job_id) if record.result_size >= 0 else None
            evicted = data is None and record.result_size >= 0
            watcher.resolve(queue.shard, "evicted" if evicted else "completed", data)
        elif record.state in UNSUCCESSFUL:
            assert record.extras is not None
            watcher.resolve(queue.shard, "failed", record.extras.failure)
        elif state.index.get(job_id) is not record:
            return None
        elif queue.sequences is not None and (held_by := hold_before(record)) is not None:
            watcher.resolve(queue.shard, "held", held_by)
        else:
            queue.shard.watched.setdefault(job_id, []).append(watcher)
        return queue

    watched = read(state, queue.shard, watch)
    if record.state == ACTIVE:
        _request_flush(state)
    return watched


def _request_flush(state: State) -> None:
    """Wakes the heartbeat thread, so that workers report the job outcomes that they are holding
    back for a batch. Does nothing if that thread has no wake-up scheduled, since no outcomes are
    held back then. No thread would serve a new wake-up, and the missed wake-up would be mistaken
    for a frozen process."""
    if state.beat_alarm.due_ms < NEVER:
        state.beat_alarm.set(state.now())


def _unwatch(queue: QueueState, job_id: str, watcher: Watcher) -> None:

    def remove() -> None:
        watchers = queue.shard.watched.get(job_id)
        if watchers and watcher in watchers:
            watchers.remove(watcher)
            if not watchers:
                del queue.shard.watched[job_id]

    hold(queue.shard, remove)


def _sleep_until_resolved(
    state: State, watcher: Watcher, job_id: str, deadline: int | None
) -> None:
    assert watcher.waiter is not None
    while watcher.outcome is None:
        left = None if deadline is None else deadline - state.now()
        if left is not None and left <= 0:
            raise _unfinished(state, job_id, blocking=True)
        state.clock.wait(watcher.waiter.lock, left)


def _unfinished(state: State, job_id: str, *, blocking: bool) -> WaitTimeoutError:
    why = wait_reasons.unfinished_job(state, job_id, blocking=blocking)
    return explain.unfinished_error(job_id, why)


def _warn_of_endless_wait(
    state: State, queue: QueueState, job_id: str | None, *, blocking: bool
) -> None:
    """Logs a warning if the waiting caller itself keeps the job or queue from finishing, as when a
    handler waits for its own job. Without a timeout, such a wait would hang with no explanation."""
    record = None if job_id is None else state.index.get(job_id)
    if job_id is None or record is not None:
        why = wait_reasons.held_up_by_caller(state, queue, record, blocking=blocking)
        if why is not None:
            state.waits.warning(f"a wait may never end, since {why}")


def _read_outcome(state: State, job_id: str, watcher: Watcher) -> Any:
    assert watcher.outcome is not None
    kind, value = watcher.outcome
    if kind == "completed":
        assert value is None or isinstance(value, bytes)
        return None if value is None else decode(state.loads, value, f"the result of job {job_id}")
    if kind == "failed":
        assert isinstance(value, Failure)
        raise JobFailedError(job_id, str(value.reason), value.error, value.stack)
    if isinstance(value, Hold):
        raise value.error()
    if kind == "closed":
        raise ManagerClosedError(f"the manager was closed while job {job_id} was awaited")
    if kind == "evicted":
        return decode_result(state, job_id)
    raise explain.removed_error(job_id)


def _past_outcome(state: State, job_id: str) -> Any:
    tombstone = state.tombstones.get(job_id)
    if tombstone is None:
        row = archive.read_archived_job(state, job_id)
        if row is not None:
            return decode_result(state, job_id) if row[RESULT_SIZE] >= 0 else None
        raise JobNotFoundError(
            f"there is no job {job_id!r}: it never existed or was removed", job_id=job_id
        )
    if tombstone.failure is not None:
        failure = tombstone.failure
        raise JobFailedError(job_id, str(failure.reason), failure.error, failure.stack)
    return decode_result(state, job_id) if tombstone.has_result else None
