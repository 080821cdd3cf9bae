"""Saves the log records that could not be delivered to the application because its process had
died.

The records come from the keeper, a child process that owns the database file for the application.
The file's next owner logs them, so that the application's log and error tracker learn of the
crash.
"""

from __future__ import annotations

from functools import partial
from typing import Any

from bunqueue_py.core.memory.ops.locking import hold
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.util.logs import log_record_of_other_process

UNLOGGED_KIND = "unlogged"


def save_undelivered_logs(state: State, records: list[dict[str, Any]]) -> None:
    """Has the storage save log records that could not be delivered to the application. Each record
    is a dict of its attributes."""
    if records:
        _mark_row(state, records)


def emit_undelivered_logs(state: State, records: list[dict[str, Any]]) -> None:
    """Logs the undelivered records that an earlier process has saved in the database file, and
    deletes them from the file."""
    # The command line lacks the application's log handlers, so it leaves the records in the file
    # for the application.
    is_command = state.writer.session.is_for_command
    if records and not is_command:
        _mark_row(state, None)
        for attributes in records:
            log_record_of_other_process({**attributes, "is_replayed": True})


def _mark_row(state: State, body: list[dict[str, Any]] | None) -> None:
    shard = state.shards.shards[0]
    if shard.dirty is not None:
        hold(shard, partial(shard.dirty.mark_metadata, UNLOGGED_KIND, "records", body))
