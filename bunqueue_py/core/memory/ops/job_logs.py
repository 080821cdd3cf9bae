"""Adds and reads the log lines of jobs."""

from __future__ import annotations

from functools import partial

from bunqueue_py.core.memory.ops.job_locks import NO_JOB, change_run
from bunqueue_py.core.memory.ops.locking import NO_WAIT, check_open, save_report, transact
from bunqueue_py.core.memory.persistence.left_in_file import whole_log_page
from bunqueue_py.core.memory.persistence.marks import delete_log_lines, mark_log_line
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_logs import LogLine
from bunqueue_py.errors import JobNotFoundError, LockError


def add_log(state: State, job_id: str, token: str | None, text: str, level: str) -> None:
    evicted: dict[str, int] = {}

    def add(record: JobRecord, now: int) -> None:
        line, gone = state.logs.add(job_id, level, now, text)
        mark_log_line(record.queue.shard, job_id, line)
        evicted.update(gone)

    outcome = change_run(state, job_id, token, add, NO_WAIT)
    if outcome is NO_JOB:
        raise JobNotFoundError(f"job {job_id} is gone; its log line was not kept", job_id=job_id)
    if not outcome.applied:
        raise LockError(
            f"job {job_id}: this run has lost its lock ({outcome.reason}); its log line was not "
            "kept",
            job_id=job_id,
        )
    for other_id, lines in evicted.items():
        other = state.index.get(other_id)
        if other is not None:  # The rows of a deleted job are gone already.
            delete = partial(_delete_evicted_lines, state, other, lines)
            transact(state, other.queue.shard, delete, NO_WAIT)
    save_report(state)


def log_page(state: State, job_id: str, offset: int, limit: int) -> tuple[list[LogLine], int]:
    check_open(state)
    return whole_log_page(state, job_id, offset, limit)


def _delete_evicted_lines(state: State, record: JobRecord, lines: int, _: int) -> None:
    """Deletes from the file the `lines` log lines of the job that were evicted from memory."""
    # Lines that the job has logged since the eviction are numbered from 0 again, and have
    # overwritten the first rows. Delete only the rows after them.
    again = state.logs.page(record.id, 0, 0)[1]
    delete_log_lines(record.queue.shard, record.id, again, lines)
