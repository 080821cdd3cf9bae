"""Reads all jobs of a queue in pages while they change, and needs memory for one page only."""

from __future__ import annotations

from heapq import merge
from itertools import islice, takewhile
from operator import itemgetter

from bunqueue_py.core.engine.operation_values import Page
from bunqueue_py.core.job import Job
from bunqueue_py.core.memory.ops.locking import DEFER, NO_WAIT, transact
from bunqueue_py.core.memory.ops.query import snapshots
from bunqueue_py.core.memory.persistence.look_up import tail_view
from bunqueue_py.core.memory.persistence.payloads import with_payloads
from bunqueue_py.core.memory.shard import pages
from bunqueue_py.core.memory.shard.pages import (
    ACTIVE,
    BLOCKED,
    DEAD,
    DELAYED,
    DONE,
    END,
    GROUP_HEAPS,
    GROUP_LANES,
    HEAP,
    LANE,
    WALL_CLOCK,
)
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.tail import Numbered, TailView
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.selection import Cursor, Load, Scope
from bunqueue_py.types import JobState

PAGE = 500
_SECTIONS = {
    JobState.COMPLETED: {DONE},
    JobState.FAILED: {DEAD},
    JobState.CANCELLED: {pages.CANCELLED},
    JobState.WAITING_CHILDREN: {BLOCKED},
    JobState.ACTIVE: {ACTIVE},
    JobState.DELAYED: {DELAYED, WALL_CLOCK},
    # A delayed job that is due counts as waiting or prioritized. These two states still need not
    # search `DELAYED` and `WALL_CLOCK`, since `_first_position` first moves all due jobs out of
    # them.
    JobState.WAITING: {pages.BEHIND, LANE, HEAP, GROUP_LANES, GROUP_HEAPS},
    JobState.PRIORITIZED: {HEAP, GROUP_HEAPS},
}


def read_page(state: State, scope: Scope, cursor: Cursor | None) -> Page:
    """`select` for `Order.ANY`."""
    queue = state.queues.get(scope.queue or "")
    if queue is None:
        return Page()
    sections = {section for each in scope.states for section in _SECTIONS[each]}
    at = _first_position(state, queue) if cursor is None else pages.Cursor(*cursor)
    while at.section not in sections:
        if at.section == END:
            return Page()
        at = at._replace(section=at.section + 1)

    def look(now: int) -> tuple[list[Job], pages.Cursor] | None:
        if (lane := pages.lane_at(queue, at)) is not None and lane.in_file:
            return None
        wall = state.wall()
        records, after = pages.next_page(queue, at, PAGE)
        with_states = ((record, queue.state_of(record, now, wall)) for record in records)
        jobs = [state.snapshot(r, each).detach() for r, each in with_states if each in scope.states]
        return jobs, after

    # The search rotates a lane for a moment, which must be repaired if it is interrupted.
    page = transact(state, queue.shard, look, DEFER)
    jobs, after = page or _section_with_tail(state, queue, scope, at)
    return Page(with_payloads(state, jobs), cursor=tuple(after))


def _section_with_tail(
    state: State, queue: QueueState, scope: Scope, at: pages.Cursor
) -> tuple[list[Job], pages.Cursor]:
    """Returns the next page of a lane that is partly in the file, and the cursor after it."""

    def look(_: int) -> tuple[list[Numbered], TailView | None]:
        lane = pages.lane_at(queue, at)
        if lane is None:
            return [], None
        view = tail_view(state, queue) if lane.in_file else None
        return [(record.key, record) for record in lane.after(at.key, PAGE)], view

    loaded, view = transact(state, queue.shard, look, DEFER)
    # More jobs may follow in memory, so the page must not go beyond the last one that it has.
    last_seq = min(loaded[-1][0], at.seq) if loaded else at.seq
    in_order = merge(loaded, () if view is None else view.jobs(after=at.key), key=itemgetter(0))
    page = list(islice(takewhile(lambda job: job[0] <= last_seq, in_order), PAGE))
    if not page:
        return [], pages.after_lane(at)
    jobs = snapshots(state, (record for _, record in page), Load.DATA)
    return [job for job in jobs if job._state in scope.states], at._replace(key=page[-1][0])


def _first_position(state: State, queue: QueueState) -> pages.Cursor:
    """Makes all due jobs ready, a batch at a time, and returns where a listing begins."""

    def promote_batch(now: int) -> pages.Cursor | None:
        if moved := queue.promote_due(now, state.wall(), state.wall_lead_ms):
            queue.wake(moved, now)
            return None
        return pages.first_page(queue)

    while (position := transact(state, queue.shard, promote_batch, NO_WAIT)) is None:
        pass
    return position
