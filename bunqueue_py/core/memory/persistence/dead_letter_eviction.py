"""Decides what of a dead letter leaves memory. `left_in_file` reads it."""

from __future__ import annotations

from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model import job_record
from bunqueue_py.core.model.job_record import FAILED
from bunqueue_py.core.storage import longest_in_json


def leave_steps_and_log(state: State, record: JobRecord) -> None:
    """Drops the log and the long step values of a dead letter from memory. Called under the shard's
    lock."""
    if state.reader.pager is not None:
        state.logs.leave_to_file(record.id)
        if record.extras is not None and record.extras.steps is not None:
            record.extras.steps.leave_to_file(job_record.TINY_BYTES)


def can_leave_input(state: State, result: bytes | None) -> bool:
    """Whether the result is worth leaving to the file, and fits into a tombstone's row."""
    return (
        result is not None
        and job_record.TINY_BYTES < len(result) <= longest_in_json(state.max_value_bytes)
        and state.reader.pager is not None
    )


def is_input_of_dead_letter(state: State, job_id: str) -> bool:
    """Whether a dead letter depends on the job. Needs no lock."""
    dependents = map(state.index.get, state.dependencies.waiting_for(job_id))
    return any(record is not None and record.state == FAILED for record in dependents)
