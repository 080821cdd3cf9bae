"""Deletes or evicts the completed jobs beyond the limits."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from bunqueue_py.core.memory.ops.cleanup import clean_up_soon
from bunqueue_py.core.memory.ops.finish import delete_oldest_completed, pin_tombstone
from bunqueue_py.core.memory.ops.locking import DEFER, transact, wait_for_writer
from bunqueue_py.core.memory.persistence.archive import (
    NoRow,
    archived_steps,
    newest_mark,
    read_archived_job,
)
from bunqueue_py.core.memory.persistence.dependency_results import pin_result
from bunqueue_py.core.memory.persistence.eviction import file_keeps_completed, is_written
from bunqueue_py.core.memory.persistence.marks import mark_steps_deleted
from bunqueue_py.core.memory.registries.tombstones import Tombstone
from bunqueue_py.core.memory.shard.queue_state import QueueState, finished_size
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.rows import INLINE_BYTES, RESULT_SIZE
from bunqueue_py.core.model.steps import JobSteps

_TRIM_BATCH = 256
_PURGE_BATCH = 1000


def trim_completed(state: State, let_others_run: Callable[[], None] | None = None) -> None:
    """Deletes the oldest completed jobs if they exceed `keep_completed` or `max_completed_bytes`,
    and a few more to leave room. Each deleted job leaves a tombstone, which records its outcome.
    With a database file and `keep_completed=None`, the jobs stay in the file, except for those that
    set `remove_on_complete`.
    Called without a lock. Calls `let_others_run` between batches.

    Several threads may run this function at once, so each checks the limits before each batch.
    """
    if _excess(state, 0) == (0, 0):
        return
    keep = state.retention.keep_completed
    room = 0 if keep is None else min(keep // 50, 1000)
    while True:
        jobs, size = _excess(state, room)
        times_ms = [(shard.oldest_completed.next_ms(), shard) for shard in state.shards.shards]
        oldest = sorted((ms, shard.index) for ms, shard in times_ms if ms is not None)
        if not (jobs or size) or not oldest:
            return
        until = oldest[1][0] if len(oldest) > 1 else None
        shard = state.shards.shards[oldest[0][1]]
        trim = partial(_trim_queue, state, shard, until, jobs, size)
        if not transact(state, shard, trim, DEFER):
            # The oldest job must stay in memory until it is in the file. A clean-up tries again.
            clean_up_soon(state)
            return
        if let_others_run is not None:
            let_others_run()


def _excess(state: State, room: int) -> tuple[int, int]:
    """Returns how many completed jobs exceed `keep_completed`, and how many bytes exceed
    `max_completed_bytes`.

    A nonzero `room` adds a margin, so that the next completion does not exceed the limits again:
    `room` more jobs, and 2 % of the byte limit if that limit is exceeded.
    """
    keep = state.retention.keep_completed
    most_bytes = state.retention.max_completed_bytes
    finished = 0
    size = -most_bytes
    for shard in state.shards.shards:
        finished += shard.finished
        size += shard.finished_bytes
    jobs = 0 if keep is None else finished - keep + room
    if room and size > 0:
        size += most_bytes // 50
    return max(0, jobs), max(0, size)


def _trim_queue(
    state: State, shard: Shard, until: int | None, jobs: int, size: int, _: int
) -> bool:
    """Deletes up to 256 completed jobs, oldest first, from the queue that has the shard's oldest
    completed job. Stops at a job that finished after `until`, or after the oldest job of another
    queue. `jobs` and `size` say how many jobs and bytes need to be deleted. Returns `False` if no
    job may be deleted now."""
    queue = shard.oldest_completed.pop()
    if queue is None:
        return True
    other = shard.oldest_completed.next_ms()
    bound = min((ms for ms in (until, other) if ms is not None), default=None)
    gone = _count_excess(state, queue, bound, jobs, size)
    delete_oldest_completed(state, queue, gone)
    shard.oldest_completed.push(queue)
    return gone > 0


def _count_excess(
    state: State, queue: QueueState, until: int | None, excess: int, excess_bytes: int
) -> int:
    gone = 0
    if state.is_stored and state.retention.keep_completed is None:
        unwritten = state.writer.unwritten()
    else:
        unwritten = None
    if until is None and unwritten is None and excess_bytes <= 0:
        return min(excess, len(queue.completed), _TRIM_BATCH)
    for record in queue.completed.first(_TRIM_BATCH):
        if gone >= excess and excess_bytes <= 0:
            break
        if gone and until is not None and record.entered_ms > until:
            break
        if unwritten is not None and not is_written(queue, record, unwritten):
            break
        excess_bytes -= finished_size(record)
        gone += 1
    return gone


def purge_from_file(state: State, queue: QueueState, until_ms: int, limit: int) -> list[str]:
    """Deletes completed jobs of the queue that are only in the file and ended at `until_ms` or
    before: the oldest first, up to `limit`. Returns their ids. Works in batches and reads the disk
    without the lock."""
    gone: list[str] = []
    at = (-1, -1)
    if not file_keeps_completed(state):
        return gone
    until_ms += state.system_lead_ms()
    while len(gone) < limit:
        with state.recalling:
            rows = state.reader.completed_ids(queue.name, until_ms, at, _PURGE_BATCH)
            if not rows:
                return gone
            at = rows[-1][:2]
            gone += _purge_batch(state, queue, rows, limit - len(gone))
        wait_for_writer(state)
    return gone


def _purge_batch(
    state: State, queue: QueueState, rows: list[tuple[int, int, str]], limit: int
) -> list[str]:
    """Deletes up to `limit` of the jobs in `rows` that are only in the file, and returns their ids.
    The caller holds `state.recalling`, so no other thread loads or deletes these jobs."""
    archived = [
        (job_id, ended_ms - state.system_lead_ms())
        for ended_ms, _, job_id in rows
        if job_id not in state.index and _is_on_file(state, job_id)
    ]
    ended = dict(archived[:limit])
    steps = {job_id: archived_steps(state, job_id) for job_id in ended}
    without_result = set()
    for job_id in ended:
        if job_id in state.dependencies.dependents:
            pin_result(state, job_id)
            row = read_archived_job(state, job_id)
            if row is not None and row[RESULT_SIZE] < 0:
                without_result.add(job_id)

    def delete(_: int) -> None:
        for job_id, ended_ms in ended.items():
            # The loop above may not have kept the job's result: the result is damaged, or a
            # dependent was added later. The dependent must then get an error rather than `None`. So
            # if in doubt, the tombstone says that the job had a result.
            tombstone = Tombstone(queue.name, ended_ms, job_id not in without_result, None)
            _delete_from_file(state, queue, job_id, tombstone, steps[job_id])

    transact(state, queue.shard, delete, DEFER)
    for job_id in ended:
        state.results.erase(job_id)
    return list(ended)


def _delete_from_file(
    state: State, queue: QueueState, job_id: str, tombstone: Tombstone, steps: JobSteps | None
) -> None:
    if job_id in state.dependencies.dependents:
        # The job's dependents may still ask how it ended.
        pin_tombstone(state, queue.shard, job_id, tombstone)
    assert queue.shard.dirty is not None
    # Long data and long results have rows of their own. This job's sizes are unknown, so pass sizes
    # that count as long, which deletes those rows too.
    queue.shard.dirty.delete(job_id, INLINE_BYTES + 1, INLINE_BYTES + 1)
    if steps is not None:
        mark_steps_deleted(queue, job_id, steps.rows)


def _is_on_file(state: State, job_id: str) -> bool:
    """Whether a job that was read from the file still exists, which means that no deletion of the
    job is waiting to be written."""
    marked = newest_mark(state, job_id)
    if marked is not NoRow.UNMARKED:
        return marked is not NoRow.DELETED
    for part in state.writer.unwritten():
        if job_id in part.jobs:
            return part.jobs[job_id] is not None
    return True
