"""Imports jobs exactly once from an outbox, which is a table in the application's database.

The jobs of an outbox row are saved in the same commit as a *receipt*, which records that the row
was imported. The outbox row is deleted after that, and the receipt last. So whenever a process
dies, a row without a receipt has not been enqueued.
"""

from __future__ import annotations

import os
from collections.abc import Iterable
from typing import Any

from bunqueue_py.core.memory.ops.dependencies import dependency_status
from bunqueue_py.core.memory.ops.locking import DEFER, check_open, transact, wait_for_writer
from bunqueue_py.core.memory.persistence.dependency_results import completed_on_file
from bunqueue_py.core.memory.registries.dependencies import GONE
from bunqueue_py.core.memory.registries.outboxes import (
    ALIAS_KIND,
    DELETED_BY_ADDS,
    OUTBOX_KIND,
    RECEIPT_KIND,
)
from bunqueue_py.core.memory.state import State
from bunqueue_py.errors import StorageError, ValidationError

MAX_ALIASES = 10_000


def register_outbox(state: State, database: str) -> str:
    check_open(state)
    outboxes = state.outboxes
    outboxes.load_relay()
    if database == outboxes.name:
        raise ValidationError(
            "this connection is to the queue's own file: keep the application's tables in another"
        )
    if not os.path.exists(database):
        raise StorageError(
            f"the process that owns the queue cannot find the database {database!r}, so it could "
            "not take jobs from it: give all processes access to that file under the same path"
        )
    if database not in outboxes.databases:
        _store(state, OUTBOX_KIND, [database], True)
        state.writer.flush()
        outboxes.databases.add(database)
    return outboxes.name


def leave_deletion_to_adds(state: State, database: str) -> None:
    if database not in state.outboxes.deleted_by_adds:
        _store(state, OUTBOX_KIND, [database], DELETED_BY_ADDS)
        state.outboxes.deleted_by_adds[database] = []
        wait_for_writer(state)


def watch_outbox(state: State, database: str, row_id: str, has_sequence: bool) -> list[str]:
    check_open(state)
    state.outboxes.load_relay()
    state.outboxes.watch(database, row_id)
    if has_sequence:
        state.outboxes.take_others(database)
    taken = state.outboxes.deleted_by_adds.get(database, [])
    if taken:
        state.outboxes.deleted_by_adds[database] = []
    return taken


def id_in_queue(state: State, job_id: str) -> str | None:
    check_open(state)
    if job_id not in state.outboxes.ids:
        state.outboxes.take_committed()
    is_known = completed_on_file(state, [job_id]) or dependency_status(state, job_id).kind != GONE
    return state.outboxes.ids.get(job_id, job_id if is_known else None)


def drop_receipts(state: State, database: str, row_ids: set[str]) -> None:
    """Deletes the receipts that keep these outbox rows from being imported twice. Called once the
    rows' deletion from the outbox has been committed."""
    outboxes = state.outboxes
    # If a row's job duplicated an existing job, the application knows only the row's id. Store the
    # existing job's id under the row's id, so that it can be found after a restart.
    for row_id in row_ids:
        if outboxes.ids.get(row_id, row_id) != row_id:
            _store(state, ALIAS_KIND, [row_id], outboxes.ids[row_id])
            outboxes.stored_aliases.add(row_id)
    while len(outboxes.stored_aliases) > MAX_ALIASES:
        _store(state, ALIAS_KIND, [outboxes.stored_aliases.pop(0)], None)
    _store(state, RECEIPT_KIND, row_ids, None)
    outboxes.receipts.get(database, set()).difference_update(row_ids)


def _store(state: State, kind: str, keys: Iterable[str], body: Any) -> None:
    shard = state.shards.shards[0]

    def store(_: int) -> None:
        if shard.dirty is not None:
            for key in keys:
                shard.dirty.mark_metadata(kind, key, body)

    transact(state, shard, store, DEFER)
