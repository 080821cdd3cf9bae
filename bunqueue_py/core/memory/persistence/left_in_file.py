"""Reads the inputs, step values and log lines that a dead letter has left to the file.

A value leaves memory as soon as its row is marked, because a read also finds the rows that are not
committed yet. It never has to return: a retried job reads it from the file too.
"""

from __future__ import annotations

from binascii import a2b_base64
from collections.abc import Container, Sequence
from contextlib import suppress
from functools import partial
from typing import Any

from bunqueue_py.core.memory.ops.locking import check_open, hold, read
from bunqueue_py.core.memory.persistence.archive import find_result
from bunqueue_py.core.memory.persistence.marks import log_row_name
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.shard.stored_times import moved_metadata
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_logs import LOG_KIND, LogLine, read_log_line
from bunqueue_py.core.model.links import TOMBSTONE_KIND
from bunqueue_py.core.model.steps import STEP_KIND, StepKey, StepRow, read_step, step_name
from bunqueue_py.errors import StorageCorruptError, StorageError

_MALFORMED = (ValueError, TypeError, LookupError)


def find_result_or_input(state: State, job_id: str) -> bytes | None:
    """Like `find_result`, but also finds a result that was left to its tombstone's row. Called
    without a lock."""
    if (result := find_result(state, job_id)) is not None:
        return result
    queue_name = state.results.in_file.get(job_id)
    if queue_name is not None:
        (body,) = _read_rows(state, state.shards.of(queue_name), TOMBSTONE_KIND, [job_id])
        with suppress(*_MALFORMED):
            return a2b_base64(body[4])
    return None


def whole_steps(
    state: State, record: JobRecord, only: Container[StepKey] | None = None
) -> list[StepRow]:
    """Returns the job's steps, or `only` those, with their values. Raises `StorageError` if a value
    cannot be read. Called without a lock."""

    def look(_: int) -> list[tuple[StepRow, bool]]:
        steps = record.extras and record.extras.steps
        if not steps:
            return []
        wanted = (key for key in steps.rows if only is None or key in only)
        return [(steps.rows[key][1], key in steps.in_file) for key in wanted]

    shard = record.queue.shard
    while True:
        found = read(state, shard, look)
        left = [row for row, is_in_file in found if is_in_file]
        if not left:
            return [row for row, _ in found]
        names = [step_name(record.id, (row.kind, row.name)) for row in left]
        bodies = _read_rows(state, shard, STEP_KIND, names)
        # If a step was replaced during the read, its row in the file may be the new one.
        if read(state, shard, look) == found:
            break
    if state.index.get(record.id) is not record and None in bodies:
        return []  # The job was deleted meanwhile.
    values = map(partial(_value_of_step, record.id), left, names, bodies)
    return [row._replace(value=next(values)) if is_in_file else row for row, is_in_file in found]


def _value_of_step(job_id: str, row: StepRow, name: str, body: Any) -> bytes:
    with suppress(*_MALFORMED):
        if (value := read_step(name, body)[1].value) is not None:
            return value
    raise StorageCorruptError(
        f"step {row.name!r} of job {job_id} is missing from the file, or damaged; "
        "retry(fresh=True) runs all steps again",
        job_id=job_id,
    )


def whole_log_page(state: State, job_id: str, offset: int, limit: int) -> tuple[list[LogLine], int]:
    """Like `LogStore.page`, but includes the lines that were left to the file. Skips damaged ones.
    Called without a lock."""
    record = state.index.get(job_id)
    if record is None:
        return state.logs.page(job_id, offset, limit)
    shard = record.queue.shard
    numbers, (newer, total) = hold(shard, partial(_split_page, state, job_id, offset, limit))
    names = [log_row_name(job_id, number) for number in numbers]
    older = []
    for number, name, body in zip(
        numbers, names, _read_rows(state, shard, LOG_KIND, names), strict=True
    ):
        with suppress(*_MALFORMED):
            # A newer line may have taken the row meanwhile.
            if (line := read_log_line(name, body)[1]).number == number:
                older.append(line)
    return older + newer, total


def _split_page(
    state: State, job_id: str, offset: int, limit: int
) -> tuple[range, tuple[list[LogLine], int]]:
    """Returns the numbers of the page's lines that are in the file, and the rest of the page."""
    in_file = state.logs.numbers_in_file(job_id)
    numbers = in_file[offset : offset + limit]
    return numbers, state.logs.page(job_id, max(0, offset - len(in_file)), limit - len(numbers))


def _read_rows(state: State, shard: Shard, kind: str, keys: Sequence[str]) -> list[Any]:
    """Returns the newest body of each of the shard's rows of metadata, with its times on the
    timeline, or `None` if the row is missing or damaged."""
    if not keys:
        return []
    assert shard.dirty is not None
    marked = shard.dirty.metadata.copy()
    bodies = {key: marked[kind, key] for key in keys if (kind, key) in marked}
    check_open(state)
    try:
        stored = state.reader.read_metadata(kind, [key for key in keys if key not in bodies])
    except StorageError:
        check_open(state)  # A manager that was closed meanwhile reports that, and no disk error.
        raise
    for key, body in stored.items():
        with suppress(*_MALFORMED):
            bodies[key] = moved_metadata(kind, key, body, -state.system_lead_ms())[1]
    return [bodies.get(key) for key in keys]
