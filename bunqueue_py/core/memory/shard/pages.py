"""Lists one queue's jobs page by page, while the jobs go on changing. The engine stores nothing
between pages; a `Cursor` holds the position. Guarded by the shard's lock.

The listing visits the states in this order, which is the reverse of a job's usual path: finished,
blocked, active, delayed, behind in a sequence, ready, and ready in a group (first the FIFO lanes
of all groups, then their heaps).

A job that keeps its state and position is listed exactly once. A job that changes its state is
never listed twice, because one of two things happens:

- It moves to a state that the listing has already passed.
- It gets a new sequence number: an admission number, or an arrival number in a heap of ready
  jobs. The listing skips jobs whose numbers were assigned after it began.
"""

from __future__ import annotations

from collections.abc import Mapping
from heapq import nsmallest
from itertools import dropwhile
from typing import NamedTuple

from bunqueue_py.core.memory.shard.finished import Finished
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import SEQ_BITS, Lane, seq_of
from bunqueue_py.core.memory.shard.records import JobRecord

_ARRIVAL = (1 << SEQ_BITS) - 1
DONE, DEAD, CANCELLED, BLOCKED, ACTIVE, DELAYED, WALL_CLOCK, BEHIND, LANE, HEAP = range(10)
GROUP_LANES, GROUP_HEAPS, END = range(10, 13)

_PAGES = 32
"""Finished, blocked and active jobs are searched from the start for each page. So they are listed
in at most 32 pages, or the total time would grow with the square of their number."""


class Cursor(NamedTuple):
    """The position of a listing.

    - `section`: the collection that is being listed, from `DONE` to `END`.
    - `key`: the last key that was listed in that section.
    - `time_ms`: for finished jobs, when the last listed job finished.
    - `seq`, `arrival`: the queue's latest sequence numbers when the listing began, for jobs that
      are admitted and for jobs that enter a heap of ready jobs. Jobs with higher numbers are
      skipped.
    - `group`: for grouped jobs, the number of the group that is being listed.
    """

    section: int
    key: int
    time_ms: int
    seq: int
    arrival: int
    group: int = 0


def first_page(queue: QueueState) -> Cursor:
    """Returns the cursor of a new listing.

    The caller must have moved all due jobs to the ready queue. Otherwise these jobs could move
    during the listing without a change of state, and be missed.
    """
    return Cursor(DONE, -1, -1, queue.seq, queue.arrivals.last)


def lane_at(queue: QueueState, at: Cursor) -> Lane | None:
    """Returns the lane in which the listing continues, if it does so in a lane."""
    if at.section == GROUP_LANES and queue.groups is not None:
        group = queue.groups.by_number.get(at.group)
        return None if group is None else group.ready.lane
    return queue.ready.lane if at.section == LANE else None


def after_lane(at: Cursor) -> Cursor:
    """Returns the position behind the lane that `at` is in."""
    if at.section == LANE:
        return at._replace(section=HEAP, key=-1)
    return at._replace(group=at.group + 1, key=-1)


def next_page(queue: QueueState, at: Cursor, limit: int) -> tuple[list[JobRecord], Cursor]:
    """Returns up to `limit` records, and the cursor for the next page. An empty page does not end
    the listing; it ends when the cursor's section is `END`.

    For finished, blocked and active jobs, `limit` is raised to at least 1/32 of their number.

    Takes O(limit), plus the search for the start of the page:

    - O(log n) for delayed jobs, the heap of ready jobs, and groups;
    - half a millisecond for a million ready jobs in a FIFO lane;
    - O(n) for finished, blocked and active jobs.

    The search rotates a lane temporarily. So it must run in `transact`, which repairs the shard
    after an exception.
    """
    if at.section in (GROUP_LANES, GROUP_HEAPS):
        return _grouped(queue, at, limit)
    section = at.section
    key = at.key
    time_ms = at.time_ms
    last: int | None
    if section in (DONE, DEAD, CANCELLED):
        unsuccessful = queue.dead if section == DEAD else queue.cancelled
        finished = queue.completed if section == DONE else unsuccessful.records
        records = _finished_after(finished, time_ms, key, limit)
        time_ms, last = _finish_order(records[-1]) if records else (-1, None)
    elif section in (BLOCKED, ACTIVE, BEHIND):
        members = {BLOCKED: queue.blocked, ACTIVE: queue.active, BEHIND: queue.behind}[section]
        records = _admitted_after(members, key, limit)
        last = _seq_or_0(records[-1]) if records else None
    elif section in (DELAYED, WALL_CLOCK):
        index = queue.delayed if section == DELAYED else queue.by_wall_clock
        records = index.after(key, limit)
        last = records[-1].key if records else None
    elif section == LANE:
        records = queue.ready.lane.after(key, limit)
        last = records[-1].key if records else None
    else:
        records, last = queue.ready.heap_after(key, limit)
        if last is None or last > at.arrival:
            records = _arrived(records, at)
            last = None
    records = _admitted_before_listing(records, at)
    if last is None:
        return records, at._replace(section=section + 1, key=-1, time_ms=-1)
    return records, at._replace(key=last, time_ms=time_ms)


def _grouped(queue: QueueState, at: Cursor, limit: int) -> tuple[list[JobRecord], Cursor]:
    """Returns the next page of the ready jobs that belong to groups, and the cursor after it. A
    page may span several groups.

    Checks at most `limit` groups, even if they have no ready jobs. Stops before a lane that has a
    tail, which the caller must read.
    """
    records: list[JobRecord] = []
    groups = queue.groups
    numbers = [] if groups is None else groups.numbered_from(at.group, limit + 1)
    for number in numbers[:limit]:
        group = None if groups is None else groups.by_number.get(number)
        if group is None or not len(group.ready):
            continue
        key: int | None = at.key if number == at.group else -1
        while key is not None:
            if len(records) >= limit or (at.section == GROUP_LANES and group.ready.lane.in_file):
                return records, at._replace(group=number, key=key)
            if at.section == GROUP_LANES:
                some = group.ready.lane.after(key, limit - len(records))
                key = some[-1].key if some else None
            else:
                some, key = group.ready.heap_after(key, limit - len(records))
                if key is not None and key > at.arrival:
                    some = _arrived(some, at)
                    key = None
            records += _admitted_before_listing(some, at)
    if len(numbers) <= limit:
        return records, at._replace(section=at.section + 1, group=0, key=-1)
    return records, at._replace(group=numbers[limit], key=-1)


def _arrived(records: list[JobRecord], at: Cursor) -> list[JobRecord]:
    return [record for record in records if record.key & _ARRIVAL <= at.arrival]


def _admitted_before_listing(records: list[JobRecord], at: Cursor) -> list[JobRecord]:
    return [record for record in records if _seq_or_0(record) <= at.seq]


def _admitted_after(members: Mapping[str, JobRecord], key: int, limit: int) -> list[JobRecord]:
    """Returns the next page of blocked or active jobs. They are listed by admission number, so that
    a job which is requeued and pulled again does not appear twice."""
    later = (record for record in members.values() if _seq_or_0(record) > key)
    return nsmallest(max(limit, len(members) // _PAGES), later, key=_seq_or_0)


def _finished_after(
    finished: Finished | dict[str, JobRecord], time_ms: int, key: int, limit: int
) -> list[JobRecord]:
    """Returns the page of finished jobs that follows the position (`time_ms`, `key`), sorted by
    finish time and then by admission number. `finished` is ordered by time only, so all jobs of the
    page's last millisecond are read before sorting."""
    limit = max(limit, len(finished) // _PAGES)
    records: list[JobRecord] = []
    for record in dropwhile(lambda r: r.entered_ms < time_ms, finished.values()):
        if len(records) >= limit and record.entered_ms > records[-1].entered_ms:
            break
        if _finish_order(record) > (time_ms, key):
            records.append(record)
    records.sort(key=_finish_order)
    return records[:limit]


def _seq_or_0(record: JobRecord) -> int:
    return seq_of(record) or 0


def _finish_order(record: JobRecord) -> tuple[int, int]:
    return record.entered_ms, _seq_or_0(record)
