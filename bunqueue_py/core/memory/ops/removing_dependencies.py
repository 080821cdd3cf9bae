"""Removes dependencies of a job, and the children that it no longer needs."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial

from bunqueue_py.core.memory.ops.dependencies import follow_dependencies, settle_waiting
from bunqueue_py.core.memory.ops.finish import (
    drop_edge,
    notify_if_empty,
    release_edge,
    remove_job,
    store_edge,
)
from bunqueue_py.core.memory.ops.job_changes import find_record, require_present
from bunqueue_py.core.memory.ops.locking import (
    DEFER,
    NO_WAIT,
    read,
    transact,
    transact_all,
    wait_for_writer,
)
from bunqueue_py.core.memory.persistence.marks import mark
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import COMPLETED, PENDING, has_begun, links_of
from bunqueue_py.core.model.links import FAILED_CHILD, SKIPPED, UNMET, is_child, status_of
from bunqueue_py.errors import JobStateError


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
