"""Flows, which are added atomically across queues, and the operations on a job's dependencies."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from functools import partial
from typing import Any

from bunqueue_py.core.engine.drafts import FlowDraft, draft_flow, link_flow, outside_dependencies
from bunqueue_py.core.engine.job_calls import CHILDLESS, NOTHING_TO_AWAIT, expired_dependency_error
from bunqueue_py.core.engine.operations import FlowParent
from bunqueue_py.core.job import Job, not_found_error
from bunqueue_py.core.memory.ops import look_up as archive
from bunqueue_py.core.memory.ops.admit import (
    admit,
    first_unknown_error,
    group_full_error,
    refuse_full_backlog,
    refuse_longer_keeping,
)
from bunqueue_py.core.memory.ops.dependencies import (
    dependency_status,
    follow_dependencies,
    review,
    settle_waiting,
)
from bunqueue_py.core.memory.ops.finish import (
    drop_edge,
    notify_if_empty,
    release_edge,
    remove_job,
    store_edge,
    store_edges,
)
from bunqueue_py.core.memory.ops.left_in_file import find_result_or_input
from bunqueue_py.core.memory.ops.locking import (
    DEFER,
    ENDS_RUN,
    NO_WAIT,
    check_storage_writable,
    get_or_create_queue,
    hold,
    next_commit,
    read,
    replace_deleted_queue,
    require_commit,
    transact,
    transact_all,
    wait_for_writer,
)
from bunqueue_py.core.memory.ops.look_up import (
    CompletedInputs,
    completed_on_file,
    look_up,
    missing_job_error,
)
from bunqueue_py.core.memory.ops.marks import emit, mark
from bunqueue_py.core.memory.ops.outcomes import (
    change_run,
    check_token,
    fail_run,
    outcome_or_lock_error,
    wake_for_job,
)
from bunqueue_py.core.memory.ops.payloads import fill_duplicates
from bunqueue_py.core.memory.ops.steps import (
    check_room,
    find_record,
    find_step,
    put_step,
    require_present,
)
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard
from bunqueue_py.core.memory.state import DONE, GONE, LIVE, State
from bunqueue_py.core.model.flow_node import MAX_LEVELS, FlowPlan
from bunqueue_py.core.model.job_record import (
    ACTIVE,
    BLOCKED,
    COMPLETED,
    PENDING,
    REMOVED,
    has_begun,
    links_of,
)
from bunqueue_py.core.model.links import (
    FAILED_CHILD,
    MET,
    REMOVED_CHILD,
    REMOVED_CHILD_ERROR,
    SKIPPED,
    UNMET,
    Links,
    failure_kind,
    is_child,
    status_of,
)
from bunqueue_py.core.model.options import PerJobOptions
from bunqueue_py.core.model.results import decode
from bunqueue_py.core.model.rows import RESULT_SIZE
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

# -- flows -----------------------------------------------------------------------------------------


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


# -- reading a job's dependencies ------------------------------------------------------------------


def dependency_results(state: State, job_id: str, offset: int, limit: int | None) -> dict[str, Any]:
    """Returns the results of the job's completed dependencies by id. May read the disk."""
    results: dict[str, Any] = {}
    stop = None if limit is None else offset + limit
    for other, code in _look_at_links(state, job_id, lambda links: links.listed(offset, stop)):
        kind = dependency_status(state, other).kind
        # Leave out a dependency that was retried after it completed: its old result is deleted.
        if kind == DONE or (status_of(code) == MET and kind == GONE):
            results[other] = _dependency_result(state, job_id, other)
    return results


def failed_dependencies(state: State, job_id: str) -> dict[str, str]:
    return _failures(state, job_id, "failed")


def ignored_failures(state: State, job_id: str) -> dict[str, str]:
    return _failures(state, job_id, "ignored")


def _failures(state: State, job_id: str, kind: str) -> dict[str, str]:
    errors = {}
    for other, code in _look_at_links(state, job_id, lambda links: list(links.edges.items())):
        status = dependency_status(state, other)
        if failure_kind(code, status.standing) == kind:
            errors[other] = REMOVED_CHILD_ERROR if code == REMOVED_CHILD else status.error
    return errors


def unprocessed_children(state: State, job_id: str) -> list[str]:
    return [
        other
        for other, code in _look_at_links(state, job_id, Links.listed)
        if is_child(code) and dependency_status(state, other).kind == LIVE
    ]


def _look_at_links(
    state: State, job_id: str, edges_of: Callable[[Links], list[tuple[str, int]]]
) -> list[tuple[str, int]]:
    """Calls `edges_of` with the job's links, under the lock of its shard."""
    record, queue = find_record(state, job_id, None)

    def look(_: int) -> list[tuple[str, int]]:
        require_present(state, record)
        links = links_of(record)
        return [] if links is None else edges_of(links)

    return read(state, queue.shard, look)


def _dependency_result(state: State, job_id: str, other: str) -> Any:
    record = state.index.get(other)
    if record is not None and record.result_size < 0:
        # Look again under the lock, because a retry resets the size before it changes the state.
        job_state, size = hold(record.queue.shard, lambda: (record.state, record.result_size))
        # The state is `REMOVED` if another thread has just deleted the completed job.
        if job_state in (COMPLETED, REMOVED) and size < 0:
            return None
    tombstone = None if record is not None else state.tombstones.get(other)
    if tombstone is not None and not tombstone.has_result:
        return None
    data = find_result_or_input(state, other)
    if data is not None:
        return decode(state.loads, data, f"the result of job {other}")
    row = archive.read_archived_job(state, other)
    if row is not None and row[RESULT_SIZE] < 0:
        return None
    raise expired_dependency_error(job_id, other)


# -- removing dependencies -------------------------------------------------------------------------


def remove_dependency(state: State, job_id: str, other: str) -> bool:
    record, queue = find_record(state, job_id, None)

    def remove(now: int) -> bool:
        require_uncompleted(state, record)
        links = links_of(record)
        if links is None or other not in links.edges:
            return False
        was_failed_child = status_of(links.edges[other]) == FAILED_CHILD
        drop_edge(state, record, links, other)
        if was_failed_child and record.state == PENDING:
            follow_dependencies(state, record, now)
        else:
            settle_waiting(state, record, None, now)
        return True

    if not transact(state, queue.shard, remove, NO_WAIT):
        return False
    _clear_parent(state, other, job_id)
    wait_for_writer(state)
    return True


def require_uncompleted(state: State, record: JobRecord) -> None:
    """Raises unless the job's dependencies may be changed."""
    require_present(state, record)
    if record.state == COMPLETED:
        raise JobStateError(f"job {record.id} is completed and waits for nothing", job_id=record.id)


def _clear_parent(state: State, job_id: str, parent_id: str) -> None:
    """Removes the job's link to its parent, if that parent is `parent_id`."""
    record = state.index.get(job_id)
    if record is None:
        return
    queue = record.queue

    def clear(_: int) -> None:
        links = links_of(record)
        if state.index.get(job_id) is not record or links is None or links.parent_id != parent_id:
            return
        extras = record.ensure_own_extras()
        extras.links = links.without_parent()
        mark(queue, record)

    transact(state, queue.shard, clear, DEFER)


# -- waiting ---------------------------------------------------------------------------------------


def wait_for_children(state: State, job_id: str, token: str | None) -> bool:
    def block(record: JobRecord, now: int) -> None:
        queue = record.queue
        links = links_of(record)
        if links is None or not links.edges:
            fail_run(state, queue, record, CHILDLESS, 0, now)
            return
        # Without this check, a handler that always asks to wait would run in a busy loop.
        if links.edges == links.idle_wait:
            fail_run(state, queue, record, NOTHING_TO_AWAIT, 0, now)
            return
        if SKIPPED in map(status_of, links.edges.values()):
            links.await_skipped()
            store_edges(queue, record, links)
        queue.leave_active(record, now)
        record.park(now)
        queue.block(record)
        mark(queue, record)
        if state.events.any:
            emit(state, queue, "released", job_id, now)
        # Dependencies that failed while the job was running take effect only now.
        settle_waiting(state, record, review(state, record, links), now)
        # A parent that a failure has continued at once still has children to wait for.
        is_idle = record.state == PENDING and SKIPPED not in map(status_of, links.edges.values())
        links.idle_wait = links.edges.copy() if is_idle else None
        wake_for_job(state, queue, now, ready=False)

    return change_run(state, job_id, token, block, ENDS_RUN).applied


# -- children --------------------------------------------------------------------------------------
# Removes the children that a job no longer needs.


_AT_ONCE = 256
"""How many children are deleted before the locks are released."""


def remove_unprocessed_children(state: State, job_id: str) -> list[str]:
    parent, queue = find_record(state, job_id, None)

    def look(_: int) -> list[JobRecord]:
        require_uncompleted(state, parent)
        return _unstarted_children(state, parent)

    children = read(state, queue.shard, look)
    removed: set[str] = set()
    # A child may be the input of a later one, so begin with the last. Repeat while that frees more.
    left = children[::-1]
    while left:
        for start in range(0, len(left), _AT_ONCE):
            page = left[start : start + _AT_ONCE]
            shards = {queue.shard, *(child.queue.shard for child in page)}
            remove = partial(_remove_children, state, parent, page, removed)
            _remove_descendants(state, transact_all(state, shards, remove, NO_WAIT))
        if removed.isdisjoint(child.id for child in left):
            break
        left = [child for child in left if child.id not in removed]
    if removed:
        wait_for_writer(state)
    return [child.id for child in children if child.id in removed]


def _unstarted_children(state: State, record: JobRecord) -> list[JobRecord]:
    """The children that have not started, and that the job waits for or has skipped."""
    links = links_of(record)
    edges = () if links is None else links.edges.items()
    awaited = (i for i, code in edges if is_child(code) and status_of(code) in (UNMET, SKIPPED))
    return [child for child in filter(None, map(state.index.get, awaited)) if not has_begun(child)]


def _remove_children(
    state: State, parent: JobRecord, children: Sequence[JobRecord], removed: set[str], now: int
) -> list[JobRecord]:
    """Deletes those of the children that have not started and that only the parent needs, and adds
    their ids to `removed`. Returns their own unstarted children. The shards of all are locked, so a
    child that starts meanwhile stays the parent's."""
    links = links_of(parent)
    below: list[JobRecord] = []
    for child in children:
        if links and _may_remove(state, child, dependents=[parent.id]):
            links.note_removed(child.id)
            release_edge(state, parent, child.id)
            store_edge(parent.queue, parent, links, child.id)
            settle_waiting(state, parent, None, now)
            below += _remove(state, child, now)
            removed.add(child.id)
    return below


def _remove_descendants(state: State, records: list[JobRecord]) -> None:
    def remove(record: JobRecord, now: int) -> list[JobRecord]:
        return _remove(state, record, now) if _may_remove(state, record, dependents=[]) else []

    while records:
        record = records.pop()
        records += transact(state, record.queue.shard, partial(remove, record), NO_WAIT)


def _may_remove(state: State, record: JobRecord, *, dependents: list[str]) -> bool:
    is_waiting = state.index.get(record.id) is record and not has_begun(record)
    return is_waiting and state.dependencies.waiting_for(record.id) == dependents


def _remove(state: State, record: JobRecord, now: int) -> list[JobRecord]:
    below = _unstarted_children(state, record)
    remove_job(state, record.queue, record, now)
    notify_if_empty(state, record.queue, now)
    return below
