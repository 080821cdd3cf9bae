"""Reads what a job depends on."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from bunqueue_py.core.engine.error_texts import expired_dependency_error
from bunqueue_py.core.memory.ops.dependencies import dependency_status
from bunqueue_py.core.memory.ops.job_changes import find_record, require_present
from bunqueue_py.core.memory.ops.locking import hold, read
from bunqueue_py.core.memory.persistence import archive
from bunqueue_py.core.memory.persistence.left_in_file import find_result_or_input
from bunqueue_py.core.memory.registries.dependencies import DONE, GONE, LIVE
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.job_record import COMPLETED, REMOVED, links_of
from bunqueue_py.core.model.links import (
    MET,
    REMOVED_CHILD,
    REMOVED_CHILD_ERROR,
    Links,
    failure_kind,
    is_child,
    status_of,
)
from bunqueue_py.core.model.results import decode
from bunqueue_py.core.model.rows import RESULT_SIZE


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
