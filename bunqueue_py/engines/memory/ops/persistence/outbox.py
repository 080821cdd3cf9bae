"""Imports jobs exactly once from an outbox, which is a table in the application's database.

The jobs of an outbox row are saved in the same commit as a *receipt*, which records that the row
was imported. The outbox row is deleted after that, and the receipt last. So whenever a process
dies, a row without a receipt has not been enqueued.
"""

from __future__ import annotations

import json
import os
from base64 import b64decode
from collections.abc import Iterable, Sequence
from typing import Any

from bunqueue_py.engines.memory.ops.admit import admit, check_admission
from bunqueue_py.engines.memory.ops.locking import (
    DEFER,
    NO_WAIT,
    check_open,
    check_storage_writable,
    transact,
    transact_all,
    wait_for_writer,
)
from bunqueue_py.engines.memory.ops.push import rename_dependencies
from bunqueue_py.engines.memory.ops.queues import get_or_create_queue, replace_deleted_queue
from bunqueue_py.engines.memory.ops.workflows.dependencies import dependency_status
from bunqueue_py.engines.memory.ops.workflows.dependency_results import (
    CompletedInputs,
    completed_on_file,
)
from bunqueue_py.engines.memory.ops.workflows.flows import add_drafts
from bunqueue_py.engines.memory.registries.dependencies import GONE
from bunqueue_py.engines.memory.registries.outboxes import (
    ALIAS_KIND,
    DELETED_BY_ADDS,
    OUTBOX_KIND,
    RECEIPT_KIND,
)
from bunqueue_py.engines.memory.shard.records import JobRecord
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.outbox import FORMAT
from bunqueue_py.engines.rules.flows import FlowDraft
from bunqueue_py.errors import SerializationError, StorageError, ValidationError
from bunqueue_py.model.codec import row_from_parts
from bunqueue_py.model.flow_node import FlowPlan
from bunqueue_py.model.options import PerJobOptions
from bunqueue_py.model.rows import QUEUE, record_from

MAX_ALIASES = 10_000


def _read_jobs(state: State, body: str) -> tuple[list[tuple[JobRecord, PerJobOptions]], bool]:
    """Parses the body of an outbox row, as `describe_jobs` wrote it. Returns the jobs, and whether
    they form a flow."""
    try:
        described = json.loads(body)
        if described["format"] != FORMAT:
            raise ValueError(f"format {described['format']} is of another version of bunqueue_py")
        return [_read_job(state, job) for job in described["jobs"]], described["flow"]
    except (TypeError, ValueError, LookupError) as error:
        raise SerializationError(f"its body cannot be read: {error!r}") from error


def _read_job(state: State, job: dict[str, Any]) -> tuple[JobRecord, PerJobOptions]:
    row = row_from_parts(job["job"], b64decode(job["data"]), state.retention.max_timeline)
    record = record_from(row, get_or_create_queue(state, row[QUEUE]))
    per_job = PerJobOptions(**job["options"])
    # If a dependency has turned out to be a duplicate, depend on the existing job instead.
    ids = {str(i): state.outboxes.ids.get(str(i), str(i)) for i in per_job.depends_on}
    rename_dependencies(record, ids)
    return record, per_job._replace(tags=tuple(per_job.tags), depends_on=tuple(ids.values()))


def register_outbox(state: State, database: str) -> str:
    check_open(state)
    outboxes = state.outboxes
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
        if state.storage is not None:
            state.storage.flush()
        outboxes.databases.add(database)
    return outboxes.name


def leave_deletion_to_adds(state: State, database: str) -> None:
    if database not in state.outboxes.deleted_by_adds:
        _store(state, OUTBOX_KIND, [database], DELETED_BY_ADDS)
        state.outboxes.deleted_by_adds[database] = []
        wait_for_writer(state)


def watch_outbox(state: State, database: str, row_id: str) -> list[str]:
    check_open(state)
    state.outboxes.watch(database, row_id)
    taken = state.outboxes.deleted_by_adds.get(database, [])
    if taken:
        state.outboxes.deleted_by_adds[database] = []
    return taken


def id_in_queue(state: State, job_id: str) -> str | None:
    check_open(state)
    if job_id not in state.outboxes.ids:
        state.outboxes.take_committed()
    is_known = dependency_status(state, job_id).kind != GONE or completed_on_file(state, [job_id])
    return state.outboxes.ids.get(job_id, job_id if is_known else None)


def take_row(state: State, database: str, row_id: str, body: str) -> int:
    """Enqueues the jobs of an outbox row, and returns how many. Also stores a receipt, which
    records that the row was imported, and skips a row that already has a receipt. Raises the same
    errors as adding a job directly, and changes nothing in that case."""
    if row_id in state.outboxes.receipts.get(database, ()):
        return 0
    jobs, is_flow = _read_jobs(state, body)
    done_on_file = completed_on_file(
        state, {str(i) for _, per_job in jobs for i in per_job.depends_on}
    )
    if state.storage is not None and state.storage.troubled:
        check_storage_writable(state, durable=False)
    shards = {record.queue.shard for record, _ in jobs}
    dirty = jobs[0][0].queue.shard.dirty

    def add(now: int) -> None:
        job_id = row_id
        if row_id in state.index:
            pass  # An earlier call added the jobs, and Ctrl-C kept it from storing the receipt.
        elif is_flow:
            add_drafts(state, _as_flow(jobs), None, None, done_on_file, now)
        else:
            job_id = _add_job(state, *jobs[0], done_on_file, now)
        if dirty is not None:
            dirty.mark_metadata(RECEIPT_KIND, row_id, [database, job_id])
        state.outboxes.add_receipt(row_id, database, job_id)

    transact_all(state, shards, add, NO_WAIT)
    return len(jobs)


def _add_job(
    state: State, record: JobRecord, per_job: PerJobOptions, done_on_file: CompletedInputs, now: int
) -> str:
    replace_deleted_queue(state, record)
    queue = record.queue
    check_admission(state, queue, record, per_job, now, done_on_file)
    return admit(state, queue, record, per_job, now, done_on_file)[0].id


def _as_flow(jobs: Sequence[tuple[JobRecord, PerJobOptions]]) -> FlowDraft:
    # The records have their dependencies already. The plan is needed only so that error messages
    # can name a job as `jobs[i]`.
    plan = FlowPlan("jobs")
    plan.roots = list(range(len(jobs)))
    plan.parents = [None] * len(jobs)
    return FlowDraft(
        plan, [record for record, _ in jobs], [per_job for _, per_job in jobs], plan.roots
    )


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
