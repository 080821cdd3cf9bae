"""Checks and encodes jobs that reach their queues only after the application has committed."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterable, Sequence
from typing import Any, TypeVar

from bunqueue_py.core.engine.context import Context
from bunqueue_py.core.engine.drafts import draft, draft_batch, link_dependencies
from bunqueue_py.core.engine.flow_drafts import draft_flow, link_flow
from bunqueue_py.core.job import JobManager, UncommittedJob
from bunqueue_py.core.model.checks import checked_queue_name
from bunqueue_py.core.model.flow_node import FlowPlan
from bunqueue_py.core.model.job_record import JobRecord, links_of, named_queue
from bunqueue_py.core.model.options import ONLY_NAMES, JobSpec, PerJobOptions
from bunqueue_py.core.model.rows import CUSTOM_ID, QUEUE, JobRow, row_of
from bunqueue_py.errors import FlowError
from bunqueue_py.types import JobState

Drafted = tuple[JobRow, PerJobOptions]

_Job = TypeVar("_Job", bound=UncommittedJob)


def drafted_job(
    context: Context, queue: str, data: Any, name: str, options: dict[str, Any]
) -> Drafted:
    """Checks and encodes one job. May empty `options`."""
    record, per_job = draft(context, None, name, data, options)
    if per_job is not None and per_job.depends_on:
        link_dependencies(record, per_job)
    return _finished(context, queue, record, per_job)


def drafted_batch(
    context: Context, queue: str, specs: Iterable[JobSpec | tuple[str, Any]]
) -> tuple[list[Drafted], Sequence[int]]:
    """Checks and encodes a batch. Returns its jobs, and the order in which they must be added."""
    drafts, batch = draft_batch(context, None, specs)
    jobs = []
    for record, per_job in drafts:
        links = links_of(record)
        # A draft names its dependencies by id, also those that were given as a `JobSpec`.
        named = per_job
        if per_job and links:
            named = per_job._replace(depends_on=tuple(links.edges))
        jobs.append(_finished(context, queue, record, named))
    return jobs, range(len(jobs)) if batch is None else batch.order


def drafted_flow(context: Context, plan: FlowPlan, *, chain: bool) -> list[Drafted]:
    """Checks and encodes the jobs of a flow, in the order of the plan's nodes."""
    flow = draft_flow(context, plan)
    link_flow(flow, chain=chain, parent_id=None)
    jobs = [
        _finished(context, node.queue, record, per_job)
        for node, record, per_job in zip(
            plan.nodes, flow.records, flow.per_job_options, strict=True
        )
    ]
    named = Counter((row[QUEUE], row[CUSTOM_ID]) for row, _ in jobs if row[CUSTOM_ID])
    for (queue, custom_id), count in named.items():
        if count > 1:
            raise FlowError(f"custom_id {custom_id!r} of queue {queue!r} comes twice")
    return jobs


def _finished(
    context: Context, queue: str, record: JobRecord, per_job: PerJobOptions | None
) -> Drafted:
    per_job = per_job or ONLY_NAMES
    record.queue = named_queue(checked_queue_name(queue))
    # These values are only for the `Job` that the caller gets. The engine sets them again when it
    # enqueues the job.
    record.created_ms = record.entered_ms = now = context.now()
    record.run_at_ms = per_job.run_at_wall_ms or now + per_job.delay_ms
    record.set_own_values(per_job)
    return row_of(record, 0), per_job


def uncommitted_job(
    kind: type[_Job],
    manager: JobManager,
    row: JobRow,
    find_id: Callable[[str], str | None],
    *,
    in_flow: bool = False,
) -> _Job:
    """Returns the caller's `Job` for a draft, in the state in which it will enter its queue."""
    job = kind.written(manager, row, find_id, in_flow=in_flow)
    if job.depends_on or job.children_ids:
        job._state = JobState.WAITING_CHILDREN
    elif job._run_at_ms > job._created_ms:
        job._state = JobState.DELAYED
    elif job.priority > 0:
        job._state = JobState.PRIORITIZED
    return job
