"""Refuses a new job that would break a rule, before anything has changed."""

from __future__ import annotations

from collections.abc import Iterable

from bunqueue_py.core.memory.ops.dependencies import dependency_status
from bunqueue_py.core.memory.persistence.dependency_results import NO_INPUTS, CompletedInputs
from bunqueue_py.core.memory.registries.dependencies import GONE
from bunqueue_py.core.memory.shard.queue_state import QueueState, unfinished_size
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.deduplication import REPLACE, DedupPolicy
from bunqueue_py.core.model.job_record import has_begun, links_of
from bunqueue_py.core.model.options import Keep, PerJobOptions
from bunqueue_py.core.model.sequences import is_open
from bunqueue_py.errors import (
    BacklogFullError,
    BunqueueError,
    DuplicateJobError,
    FlowError,
    GroupFullError,
    ValidationError,
)

_Draft = tuple[JobRecord, PerJobOptions | None]


def admission_error(
    state: State,
    queue: QueueState,
    record: JobRecord,
    per_job: PerJobOptions,
    now: int,
    done_on_file: CompletedInputs = NO_INPUTS,
) -> BunqueueError | None:
    """Returns the error with which the new job must be refused, or `None`. A job is refused if its
    custom id belongs to another task, its group is full, a dependency is unknown, or it would
    replace a job that cannot be replaced. Changes nothing."""
    refused: BunqueueError | None = None
    if record.options.module is not None and record.custom_id is not None:
        refused = _taken_id_error(record, queue.custom_ids.get(record.custom_id))
    if refused is None and per_job.group_limit is not None:
        refused = group_full_error(queue, record, per_job, now)
    if refused is None and per_job.depends_on:
        refused = unknown_dependency_error(state, queue, record, now, done_on_file)
    if refused is None and (per_job.depends_on or state.dependencies.dependents):
        refused = irreplaceable_holder_error(state, queue, record, now)
    return refused


def _taken_id_error(record: JobRecord, holder: JobRecord | None) -> DuplicateJobError | None:
    """Returns an error if the job of a task would be dropped in favour of other work."""
    if holder is None or not is_open(holder) or holder.name == record.name:
        return None
    return DuplicateJobError(
        f"custom_id {record.custom_id!r} belongs to job {holder.id} of {holder.name!r}, which is "
        f"not a call of {record.name!r}. Put the task's name into the id, or use a Deduplication "
        "to share a key",
        job_id=holder.id,
        key=record.custom_id,
        owner=holder.id,
    )


def check_admission(
    state: State,
    queue: QueueState,
    record: JobRecord,
    per_job: PerJobOptions,
    now: int,
    done_on_file: CompletedInputs,
) -> None:
    """Raises the error with which the new job must be refused, if any."""
    refused = admission_error(state, queue, record, per_job, now, done_on_file)
    if refused is not None:
        raise refused


def refuse_longer_keeping(state: State, record: JobRecord) -> None:
    """Raises `ValidationError` if the new record's `remove_on_fail` asks for more than the limits
    of its queue's dead letters allow."""
    keep = record.options.remove_on_fail
    if not isinstance(keep, Keep) or state.is_replay():
        return
    limits = record.queue.dead.settings
    for part, wanted, setting, limit in (
        ("count", keep.count, "max_entries", limits.max_entries),
        ("age", keep.age_ms, "max_age", limits.max_age_ms),
    ):
        if wanted is not None and limit is not None and wanted > limit:
            raise ValidationError(
                f"the {part} of remove_on_fail exceeds the {setting} of the dead letters of queue "
                f"{record.queue.name!r}, which would delete the job sooner: lower the {part}, or "
                "raise the limit with dlq.configure"
            )


def refuse_full_backlog(state: State, drafts: Iterable[_Draft], now: int) -> None:
    """Raises `BacklogFullError` if the new records together do not fit in `max_backlog_bytes`.
    Called under the locks of their shards."""
    limit = state.config.max_backlog_bytes
    if limit is None or state.is_replay():
        return
    growth = _backlog_growth(drafts, now)
    backlog = state.backlog.size()
    if growth > 0 and backlog + growth > limit:
        raise BacklogFullError(
            f"the backlog is full: unfinished jobs hold {backlog:,} bytes of data, this call would "
            f"add {growth:,}, and max_backlog_bytes is {limit:,}. Nothing was added. Try again "
            "when jobs have finished, or raise the limit"
        )


def _backlog_growth(drafts: Iterable[_Draft], now: int) -> int:
    """How many bytes the backlog grows by if all these records are admitted."""
    # Records with the same custom id or key become a single job, so they are counted once.
    named: dict[tuple[QueueState, str | None, str | None], int] = {}
    growth = 0
    for record, per_job in drafts:
        queue = record.queue
        key = record.unique_key
        size = len(record.data) + (0 if per_job is None else sum(map(len, per_job.tags)))
        if record.custom_id is None and key is None:
            growth += size
        elif not _is_duplicate(queue, record, now):
            replaced = replaced_job(queue, record, now)
            if replaced is not None:
                size -= unfinished_size(replaced)
            name = (queue, record.custom_id if key is None else None, key)
            policy = record.dedup_policy
            if name not in named or (isinstance(policy, DedupPolicy) and policy.mode == REPLACE):
                named[name] = size
    return growth + sum(named.values())


def replaced_job(queue: QueueState, record: JobRecord, now: int) -> JobRecord | None:
    """Returns the job that the new record would replace: the holder of the record's deduplication
    key, if that holder has not begun. The caller has checked that the record is not a duplicate."""
    key = record.unique_key
    holder = None if key is None else queue.unique_keys.holder(key, now)
    return None if holder is None or has_begun(holder) else holder


def group_full_error(
    queue: QueueState, record: JobRecord, per_job: PerJobOptions, now: int
) -> GroupFullError | None:
    """Returns an error if the new job's group is full. A duplicate is not refused, nor is a job
    that replaces another job of the same group."""
    if queue.groups is None or per_job.group is None or per_job.group_limit is None:
        return None
    group = queue.groups.by_name.get(per_job.group)
    if group is None or group.pending_total < per_job.group_limit:
        return None
    if _is_duplicate(queue, record, now):
        return None
    replaced = replaced_job(queue, record, now)
    if replaced is not None and _group_name(replaced) == per_job.group:
        return None
    return GroupFullError(
        f"group {per_job.group!r} of queue {queue.name!r} has {group.pending_total} waiting jobs; "
        f"group_limit={per_job.group_limit} allows no more. Add it later, or raise the limit"
    )


def _group_name(record: JobRecord) -> str | None:
    return None if record.extras is None else record.extras.group


def unknown_dependency_error(
    state: State, queue: QueueState, record: JobRecord, now: int, done_on_file: CompletedInputs
) -> FlowError | None:
    """Returns an error if the new job depends on a job that does not exist. Returns `None` if the
    new job is a duplicate, since a duplicate is not added anyway."""
    links = links_of(record)
    if links is None or _is_duplicate(queue, record, now):
        return None
    return first_unknown_error(state, links.edges, done_on_file)


def first_unknown_error(
    state: State, job_ids: Iterable[str], done_on_file: CompletedInputs
) -> FlowError | None:
    """Returns a `FlowError` for the first unknown id in `job_ids`, or `None` if all the jobs
    exist."""
    for job_id in job_ids:
        if job_id not in done_on_file and dependency_status(state, job_id).kind == GONE:
            return FlowError(
                f"depends_on: there is no job {job_id!r}: it never existed, was removed before "
                "it had completed, or was deleted later and is forgotten, as after a restart"
            )
    return None


def irreplaceable_holder_error(
    state: State, queue: QueueState, record: JobRecord, now: int
) -> DuplicateJobError | None:
    """Returns an error if the new job would replace a job (`mode="replace"`) that waits for other
    jobs or has dependents."""
    if record.unique_key is None or _is_duplicate(queue, record, now):
        return None
    prior = replaced_job(queue, record, now)
    if prior is None:
        return None
    links = links_of(prior)
    waits = links is not None and links.unmet
    own = links_of(record)
    is_input = own is not None and prior.id in own.edges
    if not (waits or is_input or prior.id in state.dependencies.dependents):
        return None
    return DuplicateJobError(
        f"job {prior.id} owns the deduplication key {record.unique_key!r} and cannot be replaced: "
        + ("it waits for other jobs" if waits else "other jobs wait for it")
        + ". Let them finish, or remove it",
        job_id=prior.id,
        key=record.unique_key,
        owner=prior.id,
    )


def _is_duplicate(queue: QueueState, record: JobRecord, now: int) -> bool:
    if record.custom_id is not None:
        holder = queue.custom_ids.get(record.custom_id)
        if holder is not None and is_open(holder):
            return True
    return record.unique_key is not None and (
        queue.unique_keys.duplicate_of(record, now) is not None
    )
