"""Enqueues the jobs of one outbox row. `core/memory/ops/outbox.py` says why that happens exactly
once."""

from __future__ import annotations

import json
from base64 import b64decode
from collections.abc import Sequence
from functools import partial
from typing import Any

from bunqueue_py.core.engine.flow_drafts import FlowDraft
from bunqueue_py.core.memory.ops.admit import admit
from bunqueue_py.core.memory.ops.finish import fail_permanently
from bunqueue_py.core.memory.ops.flows import add_drafts
from bunqueue_py.core.memory.ops.locking import NO_WAIT, check_storage_writable, transact_all
from bunqueue_py.core.memory.ops.push import rename_dependencies
from bunqueue_py.core.memory.ops.queues import get_or_create_queue, replace_deleted_queue
from bunqueue_py.core.memory.ops.refusals import check_admission, first_unknown_error
from bunqueue_py.core.memory.persistence.dependency_results import (
    CompletedInputs,
    completed_on_file,
)
from bunqueue_py.core.memory.registries.outboxes import ALIAS_KIND, RECEIPT_KIND
from bunqueue_py.core.memory.shard.dirty import Dirty
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.codec import row_from_parts
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.flow_node import FlowPlan
from bunqueue_py.core.model.job_record import ACTIVE
from bunqueue_py.core.model.options import PerJobOptions
from bunqueue_py.core.model.rows import QUEUE, record_from
from bunqueue_py.errors import DuplicateJobError, FlowError, SerializationError
from bunqueue_py.transactions.outbox import FORMAT
from bunqueue_py.transactions.repeated_rows import without_repeated
from bunqueue_py.types import FailureReason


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


class MissingDependencyError(FlowError):
    """An outbox row depends on a job that another row may still add."""


def take_row(
    state: State, database: str, row_id: str, body: str, postponed: set[str], *, is_final: bool
) -> int:
    """Enqueues the jobs of an outbox row, and returns how many. Also stores a receipt, which
    records that the row was imported, and skips a row that already has a receipt.

    The row is judged once, as a direct add would be now. Since nobody could get an error, a
    duplicate flow resolves to the existing jobs, and any other refused job becomes a dead letter.
    Only these cases raise, change nothing, and add the row's job ids to `postponed`:

    - `GroupFullError`, if a group is full.
    - `MissingDependencyError`, if an unknown dependency is in `postponed`, or unless `is_final`.
    """
    if row_id in state.outboxes.receipts.get(database, ()):
        return 0
    jobs, is_flow = _read_jobs(state, body)
    own_ids = {record.id for record, _ in jobs}
    outside = {str(i) for _, per_job in jobs for i in per_job.depends_on} - own_ids
    # The ids stay in `postponed` after any error, so that the dependents of these jobs wait too.
    postponed |= own_ids
    done_on_file = completed_on_file(state, outside)
    if state.writer.troubled:
        check_storage_writable(state, durable=False)
    records = [record for record, _ in jobs]
    shards = {record.queue.shard for record in records}
    dirty = records[0].queue.shard.dirty

    def add(
        new: Sequence[tuple[JobRecord, PerJobOptions]],
        twins: dict[str, str],
        is_last_try: bool,
        now: int,
    ) -> bool:
        for record in records:
            replace_deleted_queue(state, record)
        job_id = row_id
        # An earlier call may have added the jobs, if Ctrl-C kept it from storing the receipt.
        if new and new[-1][0].id not in state.index:
            if is_flow and not is_last_try and _has_taken_custom_id(new):
                return False  # Another thread may have just added the same flow.
            awaited = outside & postponed if is_final else outside
            if unknown := first_unknown_error(state, awaited, done_on_file):
                raise MissingDependencyError(str(unknown))
            last_id = _add_jobs(state, new, is_flow, done_on_file, now)
            job_id = last_id if new[-1][0].id == row_id else job_id
        aliases = {own_id: twin for own_id, twin in twins.items() if own_id not in state.index}
        job_id = aliases.pop(row_id, job_id)
        _store_aliases(state, dirty, aliases)
        if dirty is not None:
            dirty.mark_metadata(RECEIPT_KIND, row_id, [database, job_id])
        state.outboxes.add_receipt(row_id, database, job_id)
        return True

    for is_last_try in (False, True):
        new, twins = without_repeated(state, jobs) if is_flow else (jobs, {})
        if transact_all(state, shards, partial(add, new, twins, is_last_try), NO_WAIT):
            break
    postponed -= own_ids
    return len(jobs)


def _has_taken_custom_id(jobs: Sequence[tuple[JobRecord, PerJobOptions]]) -> bool:
    holders = (record.queue.custom_ids.get(record.custom_id or "") for record, _ in jobs)
    own_ids = {record.id for record, _ in jobs}  # After Ctrl-C, one of them may be the holder.
    return any(each and each.state <= ACTIVE and each.id not in own_ids for each in holders)


def _store_aliases(state: State, dirty: Dirty | None, aliases: dict[str, str]) -> None:
    state.outboxes.ids.update(aliases)
    state.outboxes.stored_aliases.update(aliases)
    if dirty is not None:
        for own_id, job_id in aliases.items():
            dirty.mark_metadata(ALIAS_KIND, own_id, job_id)


def _add_jobs(
    state: State,
    jobs: Sequence[tuple[JobRecord, PerJobOptions]],
    is_flow: bool,
    done_on_file: CompletedInputs,
    now: int,
) -> str:
    """Adds a job or a flow, and returns the id of the last job or of its original."""
    last, per_job = jobs[-1]
    try:
        if is_flow:
            add_drafts(state, _as_flow(jobs), None, None, done_on_file, now)
            return last.id
        check_admission(state, last.queue, last, per_job, now, done_on_file)
    except (FlowError, DuplicateJobError) as error:
        # The other cause is an unknown dependency, which fails its job as that is admitted.
        if isinstance(error, DuplicateJobError) or (is_flow and _has_taken_custom_id(jobs)):
            _add_as_dead_letters(state, jobs, str(error), done_on_file, now)
            return last.id
    for record, options in jobs[:-1]:
        if record.id not in state.index:  # Ctrl-C may have interrupted an earlier call.
            admit(state, record.queue, record, options, now, done_on_file)
    return admit(state, last.queue, last, per_job, now, done_on_file)[0].id


def _add_as_dead_letters(
    state: State,
    jobs: Sequence[tuple[JobRecord, PerJobOptions]],
    why: str,
    done_on_file: CompletedInputs,
    now: int,
) -> None:
    for record, per_job in jobs:
        if record.id not in state.index:  # Ctrl-C may have interrupted an earlier call.
            record.custom_id = record.unique_key = record.dedup_policy = None
            admit(state, record.queue, record, per_job, now, done_on_file)
            if record.state <= ACTIVE:
                failure = Failure(FailureReason.UNKNOWN, why)
                fail_permanently(state, record.queue, record, failure, now)


def _as_flow(jobs: Sequence[tuple[JobRecord, PerJobOptions]]) -> FlowDraft:
    # The records have their dependencies already. The plan is needed only so that error messages
    # can name a job as `jobs[i]`.
    plan = FlowPlan("jobs")
    plan.roots = list(range(len(jobs)))
    plan.parents = [None] * len(jobs)
    return FlowDraft(
        plan, [record for record, _ in jobs], [per_job for _, per_job in jobs], plan.roots
    )
