"""Decides whether a completed job may leave memory and stay only in the database file, and prepares
the job for that. `archive` reads such jobs back."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.core.memory.persistence.marks import mark_held_key
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import seq_of
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.stored_times import QUEUE_KIND as QUEUE_KIND
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.deduplication import is_held
from bunqueue_py.core.model.rows import DEDUP, EXTRAS, Marks, row_of


def file_keeps_completed(state: State) -> bool:
    """Whether the database file may have completed jobs that are not in memory."""
    return state.is_stored and state.retention.has_kept_all


def stays_in_file(state: State, record: JobRecord) -> bool:
    """Whether the file keeps this completed job after the job is evicted from memory."""
    keeps_all = state.is_stored and state.retention.keep_completed is None
    return keeps_all and record.options.remove_on_complete is False


def is_written(queue: QueueState, record: JobRecord, unwritten: Sequence[Marks]) -> bool:
    """Whether all changes of the completed job are on disk, so that the job may be evicted from
    memory. Does not read the disk.

    `unwritten` has the changes that the writer has yet to commit. The caller must have held the
    shard's lock since before it fetched them.
    """
    dirty = queue.shard.dirty
    job_id = record.id
    assert dirty is not None
    if job_id in dirty.changed or job_id in dirty.jobs:
        return False
    return all(job_id not in part.jobs for part in unwritten)


def leave_to_file(queue: QueueState, record: JobRecord) -> None:
    """Prepares a completed job for its eviction from memory. The shard's lock is held.

    If the job still holds a deduplication key, moves the key from the job's row in the file to a
    separate row. The key can then be freed later without the job being in memory.
    """
    if not is_held(record.dedup_policy):
        return
    mark_held_key(queue, record)
    dirty = queue.shard.dirty
    assert dirty is not None
    row = row_of(record, seq_of(record) or 0)
    dirty.put_row((*row[:DEDUP], None, *row[EXTRAS:]))
