"""Adds jobs, singly or in a batch. Each job's options, name and data are first turned into a
record, without a lock. Then `admit` puts the record into its queue, under the shard's lock."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, TypeVar

from bunqueue_py.core.engine.drafts import draft, draft_batch, link_dependencies
from bunqueue_py.core.engine.error_texts import bulk_add_error
from bunqueue_py.core.engine.latency import is_sampled
from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.ops.admit import admit
from bunqueue_py.core.memory.ops.locking import check_storage_writable, require_commit, transact
from bunqueue_py.core.memory.ops.queues import ensure_queue, shard_of
from bunqueue_py.core.memory.ops.refusals import (
    admission_error,
    check_admission,
    refuse_full_backlog,
    refuse_longer_keeping,
)
from bunqueue_py.core.memory.persistence.dependency_results import (
    NO_INPUTS,
    CompletedInputs,
    completed_on_file,
)
from bunqueue_py.core.memory.persistence.payloads import fill_duplicates
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.shard.tail import is_tail_copy
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.checks import checked_queue_name, list_one_past_limit
from bunqueue_py.core.model.job_record import links_of
from bunqueue_py.core.model.links import Links
from bunqueue_py.core.model.options import MAX_BATCH, JobSpec, PerJobOptions
from bunqueue_py.core.util.cpython import call_with_collector_paused
from bunqueue_py.errors import BunqueueError, StorageError

T = TypeVar("T")

LARGE_BATCH = 200
"""From this many jobs on, a batch pauses the garbage collector. The pause affects the whole
process, and would not make a smaller batch faster."""


def push(
    state: State,
    queue_name: str,
    data: Any,
    name: str,
    options: dict[str, Any],
    encoded: bytes | None = None,
    job_id: str | None = None,
) -> Job:
    """Adds a job and returns it. If the job duplicates an existing job's custom id or deduplication
    key, returns the existing job instead. For a job from another process that shares the file,
    `encoded` is the serialized data and `job_id` is the id that the process has chosen."""
    queue = state.queues.get(queue_name)
    timings = state.timings
    began_ns = 0
    if timings is not None and is_sampled(0 if queue is None else queue.seq):
        began_ns = timings.now_ns()
    record, per_job = draft(state, queue, name, data, options, encoded, job_id)
    # The disk must not be read under the lock, so the dependencies are looked up first.
    done_on_file = NO_INPUTS
    if per_job is not None and per_job.depends_on:
        done_on_file = completed_on_file(state, link_dependencies(record, per_job))
    elif per_job is not None and per_job.sequence is not None:
        state.outboxes.take_committed()  # The job must not overtake one that waits in an outbox.
    if state.is_stored and record.options.durable:
        check_storage_writable(state, durable=True)
    shard = shard_of(state, queue_name) if queue is None else queue.shard
    add = partial(_admit_one, state, shard, queue_name, record, per_job, done_on_file)
    try:
        job = transact(state, shard, add)
    except StorageError as error:
        if error.accepted and (is_tail_copy(record) or record.id in state.index):
            error.job_id = record.id
        raise
    if job.duplicate:
        fill_duplicates(state, [job])
    if timings is not None and began_ns:
        timings.push.end(began_ns)
    return job


def _admit_one(
    state: State,
    shard: Shard,
    queue_name: str,
    record: JobRecord,
    per_job: PerJobOptions | None,
    done_on_file: CompletedInputs,
    now: int,
) -> Job:
    """Adds the record to its queue, and returns the new job or the job that it duplicates. Raises
    an error if the job is refused."""
    queue = record.queue
    if queue is None or queue.deleted:
        # The queue is created this late so that a push with invalid options does not create it.
        queue = record.queue = ensure_queue(state, shard, queue_name)
    if per_job is not None:
        check_admission(state, queue, record, per_job, now, done_on_file)
    if record.options.remove_on_fail is not False:
        refuse_longer_keeping(state, record)
    if state.config.max_backlog_bytes is not None:
        refuse_full_backlog(state, [(record, per_job)], now)
    admitted, job_state = admit(state, queue, record, per_job, now, done_on_file, unreferenced=True)
    if record.options.durable:
        require_commit(shard, admitted.id)
    return state.snapshot(admitted, job_state, admitted is not record)


def push_batch(
    state: State, queue_name: str, specs: Iterable[JobSpec | tuple[str, Any]]
) -> list[Job]:
    """Adds the jobs and returns them. Takes the shard's lock once for the whole batch. A job that
    depends on other jobs of the batch is added after those jobs."""
    timings = state.timings
    began_ns = 0 if timings is None else timings.now_ns()
    queue_name = checked_queue_name(queue_name)
    # Read `specs` before the garbage collector is paused. It may be a generator of the application
    # that creates reference cycles.
    entries = list_one_past_limit(MAX_BATCH, specs, "jobs")
    run = call_with_collector_paused if len(entries) >= LARGE_BATCH else _call
    drafts, batch = run(draft_batch, state, state.queues.get(queue_name), entries)
    done_on_file = NO_INPUTS if batch is None else completed_on_file(state, set(batch.outside))
    if state.outboxes.databases and any(own and own.sequence for _, own in drafts):
        state.outboxes.take_committed()  # As in `push`.
    order = None if batch is None else batch.order
    durable = state.is_stored and any(record.options.durable for record, _ in drafts)
    if durable:
        check_storage_writable(state, durable=True)
    shard = shard_of(state, queue_name)
    result = _BatchResult([])

    def add(now: int) -> None:
        queue = ensure_queue(state, shard, queue_name)
        if drafts and drafts[0][0].queue is not queue:
            for record, _ in drafts:
                record.queue = queue
        for record, _ in drafts:
            if record.options.remove_on_fail is not False:
                refuse_longer_keeping(state, record)
        # Check `max_backlog_bytes` once for the whole batch, because refusing only some jobs would
        # be unreliable. If the process that owns the file dies, a connected process resends its
        # batch. A resent batch ignores the limit, so it would add the refused jobs after all.
        refuse_full_backlog(state, drafts, now)
        run(_admit_drafts, state, queue, drafts, order, now, done_on_file, result)
        if durable and result.jobs:
            durable_jobs = (job for job in result.jobs if job._options.durable)
            require_commit(shard, next(durable_jobs, result.jobs[0])._id)

    problem = None
    try:
        transact(state, shard, add)
    except StorageError as error:
        if result.refusal is None:
            raise
        problem = error
    jobs = result.jobs
    if order is not None:
        jobs = [job for _, job in sorted(zip(order, jobs, strict=False))]
    fill_duplicates(state, jobs)
    if result.refusal is not None:
        raise bulk_add_error(result.refusal, jobs, problem, result.refused_at) from result.refusal
    if began_ns and timings is not None:
        timings.push.end(began_ns)
    return jobs


def _call(function: Callable[..., T], *args: Any) -> T:
    return function(*args)


@dataclass(slots=True, eq=False, repr=False)
class _BatchResult:
    jobs: list[Job]
    """The jobs that were admitted. Admission stops at the first job that is refused."""
    refusal: BunqueueError | None = None
    refused_at: int = 0
    """The position of the refused job in the batch."""


def _admit_drafts(
    state: State,
    queue: QueueState,
    drafts: Sequence[tuple[JobRecord, PerJobOptions | None]],
    order: Sequence[int] | None,
    now: int,
    done_on_file: CompletedInputs,
    result: _BatchResult,
) -> None:
    """Adds the new records in `drafts` to the queue, and stops at the first that is refused.
    `order` lists the indexes of `drafts` with dependencies before their dependents; it is `None` if
    no job has dependencies. Called under the shard's lock."""
    jobs = result.jobs
    snapshot = state.snapshot
    # For each record that turns out to be a duplicate, this has the id of the existing job.
    alias: dict[str, str] = {}
    for at in range(len(drafts)) if order is None else order:
        record, per_job = drafts[at]
        if per_job is not None:
            if alias:
                rename_dependencies(record, alias)
            refusal = admission_error(state, queue, record, per_job, now, done_on_file)
            if refusal is not None:
                result.refusal = refusal
                result.refused_at = at
                return
        admitted, job_state = admit(
            state, queue, record, per_job, now, done_on_file, unreferenced=order is None
        )
        jobs.append(snapshot(admitted, job_state, admitted is not record))
        if order is not None and admitted is not record:
            alias[record.id] = admitted.id


def rename_dependencies(record: JobRecord, alias: dict[str, str]) -> None:
    """Replaces the ids of the record's dependencies according to `alias`. `alias` maps the id of
    each new job that was dropped as a duplicate to the id of the existing job."""
    links = links_of(record)
    if links is not None and alias and not alias.keys().isdisjoint(links.edges):
        extras = record.ensure_own_extras()
        extras.links = renamed = Links(links.parent_id, links.on_failure)
        for job_id, code in links.edges.items():
            renamed.put(alias.get(job_id, job_id), code)
