"""Adds flows, atomically across queues."""

from __future__ import annotations

from collections.abc import Sequence

from bunqueue_py.core.engine.flow_drafts import (
    FlowDraft,
    draft_flow,
    link_flow,
    outside_dependencies,
)
from bunqueue_py.core.engine.operation_values import FlowParent
from bunqueue_py.core.job import Job, not_found_error
from bunqueue_py.core.memory.ops.admit import admit
from bunqueue_py.core.memory.ops.dependencies import settle_waiting
from bunqueue_py.core.memory.ops.finish import store_edge
from bunqueue_py.core.memory.ops.job_locks import check_token, outcome_or_lock_error
from bunqueue_py.core.memory.ops.locking import (
    check_storage_writable,
    next_commit,
    require_commit,
    transact_all,
)
from bunqueue_py.core.memory.ops.queues import get_or_create_queue, replace_deleted_queue
from bunqueue_py.core.memory.ops.refusals import (
    first_unknown_error,
    group_full_error,
    refuse_full_backlog,
    refuse_longer_keeping,
)
from bunqueue_py.core.memory.ops.step_rows import check_room, find_step, put_step
from bunqueue_py.core.memory.persistence.archive import missing_job_error
from bunqueue_py.core.memory.persistence.dependency_results import (
    CompletedInputs,
    completed_on_file,
)
from bunqueue_py.core.memory.persistence.look_up import look_up
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.persistence.payloads import fill_duplicates
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.flow_node import MAX_LEVELS, FlowPlan
from bunqueue_py.core.model.job_record import ACTIVE, BLOCKED, REMOVED, links_of
from bunqueue_py.core.model.links import Links
from bunqueue_py.core.model.options import PerJobOptions
from bunqueue_py.core.model.sequences import is_open
from bunqueue_py.core.model.steps import StepRow
from bunqueue_py.errors import (
    BunqueueError,
    DuplicateJobError,
    FlowError,
    GroupFullError,
    JobStateError,
)
from bunqueue_py.types import JobState


def add_flows(
    state: State, plan: FlowPlan, *, chain: bool = False, parent: FlowParent | None = None
) -> list[Job]:
    flow = draft_flow(state, plan)
    link_flow(flow, chain=chain, parent_id=None if parent is None else parent.job_id)
    named = {job_id for i in flow.indexes_with_options for job_id in outside_dependencies(flow, i)}
    done_on_file = completed_on_file(state, named)
    records = flow.records
    is_step = parent is not None and parent.step is not None
    durable = is_step or any(records[i].options.durable for i in flow.indexes_with_options)
    if durable:
        check_storage_writable(state, durable=True)
    parent_record = None if parent is None else look_up(state, parent.job_id)
    if parent is not None and parent_record is None:
        raise missing_job_error(state, parent.job_id, None)
    shards = _assign_queues(state, records, plan)
    if parent_record is not None:
        shards.add(parent_record.queue.shard)
        if named:
            # A dependency outside the flow could itself wait for the parent, which would be a
            # cycle. Lock all shards, so that no dependency changes during the search for such a
            # cycle.
            shards.update(state.shards.shards)

    def add(now: int) -> list[Job]:
        for i in flow.indexes_with_options:
            refuse_longer_keeping(state, records[i])
        # The backlog limit does not apply to the children of a running job, which may need them
        # in order to finish.
        limited = parent is None
        added = add_drafts(state, flow, parent_record, parent, done_on_file, now, limited=limited)
        if durable:
            require_commit(records[-1].queue.shard, added[-1]._id)
        if is_step:
            for shard in shards:
                shard.step_child_commit = next_commit(state)
        return added

    jobs = transact_all(state, shards, add)
    fill_duplicates(state, jobs)
    return jobs


def _assign_queues(state: State, records: Sequence[JobRecord], plan: FlowPlan) -> set[Shard]:
    """Gives each record its queue, which is created if it is new. Returns the queues' shards."""
    queues: dict[str, QueueState] = {}
    for record, node in zip(records, plan.nodes, strict=True):
        queue = queues.get(node.queue)
        if queue is None:
            queue = queues[node.queue] = get_or_create_queue(state, node.queue)
        record.queue = queue
    return {queue.shard for queue in queues.values()}


def add_drafts(
    state: State,
    flow: FlowDraft,
    parent_record: JobRecord | None,
    parent: FlowParent | None,
    done_on_file: CompletedInputs,
    now: int,
    *,
    limited: bool = False,
) -> list[Job]:
    """Adds all jobs of the flow or none. The caller has locked their shards and the parent's shard.
    `limited`: whether `max_backlog_bytes` applies."""
    records = flow.records
    for record in records:
        replace_deleted_queue(state, record)
    step = None
    if parent is not None and parent_record is not None:
        _refuse_parent(state, parent_record, parent, flow)
        if parent.step is not None:
            step = StepRow("start", parent.step, "done", now, records[-1].id.encode())
            if find_step(parent_record, ("start", parent.step)) is not None:
                raise DuplicateJobError(f"step {parent.step!r} has started its child already")
            check_room(state, parent_record, step)
    _refuse_drafts(state, flow, now, done_on_file)
    if limited:
        refuse_full_backlog(state, zip(records, flow.per_job_options, strict=True), now)
    try:
        if parent_record is not None:
            _adopt_child(state, parent_record, records[-1], now)
        jobs = _admit_all(state, flow, now, done_on_file)
        if parent_record is not None and step is not None:
            put_step(state, parent_record, step, by_run=True)
    except BaseException:
        # Remove the new jobs again, unless the parent has already recorded its `steps.start` call
        # as done. The parent never repeats a recorded step, so the child must then stay. The child
        # is fully added by that point.
        if not (parent_record and step and find_step(parent_record, ("start", step.name))):
            _remove_all(parent_record, records)
        raise
    return jobs


# -- under the locks -------------------------------------------------------------------------------


def _refuse_drafts(state: State, flow: FlowDraft, now: int, done_on_file: CompletedInputs) -> None:
    """Raises an error if a job of the flow has a custom id that is taken, a full group, or an
    unknown dependency. Only jobs with options need to be checked."""
    coming: dict[tuple[str, str], int] = {}
    custom_ids: set[tuple[str, str]] = set()
    for i in flow.indexes_with_options:
        record = flow.records[i]
        per_job = flow.per_job_options[i]
        queue = record.queue
        refused: BunqueueError | None = None
        if record.custom_id is not None:
            holder = queue.custom_ids.get(record.custom_id)
            name = (queue.name, record.custom_id)
            if holder is not None and is_open(holder):
                refused = FlowError(
                    f"{flow.plan.path(i)}: custom_id {record.custom_id!r} of queue "
                    f"{queue.name!r} is that of live job {holder.id}; a flow needs jobs of its own"
                )
            elif name in custom_ids:
                refused = FlowError(
                    f"{flow.plan.path(i)}: custom_id {record.custom_id!r} of queue "
                    f"{queue.name!r} comes twice"
                )
            custom_ids.add(name)
        if per_job.group is not None:
            group = (queue.name, per_job.group)
            n = coming[group] = coming.get(group, 0) + 1
            refused = refused or _flow_group_error(
                queue, record, per_job, n, flow.plan.path(i), now
            )
        if per_job.depends_on and refused is None:
            # Dependencies inside the flow need no check, because they are added with it.
            refused = _flow_dependency_error(
                state, outside_dependencies(flow, i), done_on_file, flow.plan.path(i)
            )
        if refused is not None:
            raise refused


def _flow_group_error(
    queue: QueueState, record: JobRecord, per_job: PerJobOptions, coming: int, path: str, now: int
) -> GroupFullError | None:
    if per_job.group_limit is None or per_job.group is None:
        return None
    full = group_full_error(queue, record, per_job, now)
    if full is not None:
        return GroupFullError(f"{path}: {full}")
    group = None if queue.groups is None else queue.groups.by_name.get(per_job.group)
    waiting = 0 if group is None else group.pending_total
    if waiting + coming <= per_job.group_limit:
        return None
    return GroupFullError(
        f"{path}: group {per_job.group!r} of queue {queue.name!r} has {waiting} waiting jobs, "
        f"and this flow would add {coming}; group_limit={per_job.group_limit} allows no more"
    )


def _flow_dependency_error(
    state: State, job_ids: Sequence[str], done_on_file: CompletedInputs, path: str
) -> FlowError | None:
    error = first_unknown_error(state, job_ids, done_on_file)
    return None if error is None else FlowError(f"{path}: {error}")


def _refuse_parent(
    state: State,
    parent_record: JobRecord,
    parent: FlowParent,
    flow: FlowDraft,
) -> None:
    if parent_record.state == REMOVED:
        raise not_found_error(parent_record.id)
    if parent_record.state > ACTIVE:
        job_state = parent_record.queue.state_of(parent_record, state.now(), state.wall())
        raise JobStateError(
            f"job {parent_record.id} is {job_state} and takes no children any more",
            job_id=parent_record.id,
        )
    if parent.held:
        refused = check_token(parent_record, parent.token, late_ack=False)
        if refused is not None:
            outcome_or_lock_error(parent_record, refused)
            raise JobStateError(
                f"this run of job {parent_record.id} has lost its lock, so it adds no children",
                job_id=parent_record.id,
            )
    above = _level_of(state, parent_record)
    levels = flow.plan.levels
    if above + levels > MAX_LEVELS:
        raise FlowError(
            f"job {parent_record.id} is at level {above} of its flow: {levels} more would be more "
            f"than {MAX_LEVELS}"
        )
    for i in flow.indexes_with_options:
        for job_id in outside_dependencies(flow, i):
            cycle = _path_between(state, job_id, parent_record.id)
            if cycle is not None:
                path = flow.plan.path(i)
                way = " -> ".join([parent_record.id, path, *cycle])
                raise FlowError(f"{path} would wait for its own parent: {way}")


def _level_of(state: State, record: JobRecord) -> int:
    level = 1
    seen = {record.id}
    while level < MAX_LEVELS:
        links = links_of(record)
        above = None if links is None or links.parent_id is None else links.parent_id
        parent = None if above is None or above in seen else state.index.get(above)
        if parent is None:
            break
        seen.add(parent.id)
        record = parent
        level += 1
    return level


def _path_between(state: State, start: str, goal: str) -> list[str] | None:
    """The chain of jobs, each depending on the next, from `start` to `goal`; `None` if there is
    none. All shards are locked."""
    came: dict[str, str | None] = {start: None}
    stack = [start]
    while stack:
        at = stack.pop()
        if at == goal:
            way = [at]
            while (back := came[way[-1]]) is not None:
                way.append(back)
            return way[::-1]
        record = state.index.get(at)
        links = None if record is None else links_of(record)
        for other in () if links is None else links.edges:
            if other not in came:
                came[other] = at
                stack.append(other)
    return None


def _admit_all(state: State, flow: FlowDraft, now: int, done_on_file: CompletedInputs) -> list[Job]:
    """Admits the records in their order, in which each job comes after those that it depends on."""
    jobs = []
    has_failed = False
    for record, per_job in zip(flow.records, flow.per_job_options, strict=True):
        # Dependencies within the flow were added just now, so `admit` need not check whether they
        # have ended, unless a job of the flow failed as it was added.
        fresh = not per_job.depends_on and not has_failed
        job, job_state = admit(state, record.queue, record, per_job, now, done_on_file, fresh=fresh)
        has_failed |= job_state is JobState.FAILED
        jobs.append(state.snapshot(job, job_state, job is not record))
    return jobs


def _adopt_child(state: State, parent_record: JobRecord, child: JobRecord, now: int) -> None:
    """Adds a child to the parent. If the parent was pending, it now waits for the child."""
    queue = parent_record.queue
    extras = parent_record.ensure_own_extras()
    links = extras.links = Links() if extras.links is None else extras.links.owned()
    child_links = links_of(child)
    links.add(child.id, 0 if child_links is None else child_links.on_failure, child=True)
    state.dependencies.register(parent_record.id, (child.id,))
    settle_waiting(state, parent_record, None, now)
    mark(queue, parent_record)
    store_edge(queue, parent_record, links, child.id)


def _remove_all(parent_record: JobRecord | None, records: Sequence[JobRecord]) -> None:
    """Undoes the adding of a flow after an exception: sets its jobs to `REMOVED`, and detaches the
    flow from its parent. The next operation on each shard rebuilds the indexes without these
    jobs."""
    for record in records:
        if record.state != REMOVED:
            record.remove()
    if parent_record is not None:
        links = links_of(parent_record)
        if links is not None:
            links.drop(records[-1].id)
            if parent_record.state == BLOCKED and not links.unmet:
                parent_record.unblock(parent_record.entered_ms)
