"""Copies the records of a state under the shard's lock, for a search that runs without the lock.

Running Python code for each of a million records would hold the lock for up to a second. So a
large copy takes whole containers, and its iterators skip the unwanted records later.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Callable, Iterable, Iterator
from heapq import merge
from itertools import islice
from operator import attrgetter

from bunqueue_py.core.memory.shard.delayed_jobs import DelayedIndex, last_key_at
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import LIMIT, SEQ_BITS, Lane, Stamped, stamped
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.model.states import UNSUCCESSFUL_STATES
from bunqueue_py.types import JobState

LARGE = 10_000


def copy_newest(
    queue: QueueState, state: JobState, now: int, wall: int, needed: int
) -> list[Iterator[Stamped]]:
    """Returns iterators over a copy of the queue's jobs in `state`. Each iterator yields its newest
    job first. Together they include at least the newest `needed` jobs."""
    if min(needed, queue.count_listed(state, now, wall)) > LARGE:
        if state in (JobState.WAITING, JobState.PRIORITIZED):
            return _ready(queue, now, wall, prioritized=state is JobState.PRIORITIZED)
        if state is JobState.DELAYED:
            return [_not_due(queue.delayed, now), _not_due(queue.by_wall_clock, wall)]
        if state in UNSUCCESSFUL_STATES:
            return [map(stamped, reversed(queue.unsuccessful(state).copy()))]
    return queue.streams(state, now, wall, newest_first=True, copy=needed)


def copy_finished(
    queue: QueueState, state: JobState, until_ms: int | None, needed: int
) -> list[JobRecord]:
    """Returns the oldest `needed` jobs in a finished state that had finished by `until_ms`."""
    if state is JobState.COMPLETED:
        records = queue.completed.first(needed)
    elif needed >= len(kept := queue.unsuccessful(state)):
        records = kept.copy()
    else:
        records = list(islice(kept.records.values(), needed))
    if until_ms is not None:
        del records[bisect_right(records, until_ms, key=attrgetter("entered_ms")) :]
    return records


def copy_soonest(
    queue: QueueState,
    state: JobState,
    now: int,
    wall: int,
    needed: int,
    keep: Callable[[JobRecord], bool] | None = None,
) -> list[Iterator[Stamped]]:
    """Returns iterators over a copy of the queue's delayed jobs, each with the soonest first, and
    stamped with their due times on the engine's clock. Together they include at least the soonest
    `needed` jobs for which `keep` holds."""
    assert state is JobState.DELAYED
    streams = []
    for index, index_now in ((queue.delayed, now), (queue.by_wall_clock, wall)):
        if not index.members:
            continue
        if needed <= LARGE + 1 and keep is None:
            members = {key: index.members[key] for key in index.next_keys(index_now, needed)}
        else:
            members = index.members.copy()
        streams.append(_by_due_time(members, last_key_at(index_now), now - index_now, keep))
    return streams


def _by_due_time(
    members: dict[int, JobRecord],
    last_due: int,
    shift: int,
    keep: Callable[[JobRecord], bool] | None,
) -> Iterator[Stamped]:
    kept = members if keep is None else (key for key, record in members.items() if keep(record))
    # Sort in parts, because sorting a million keys at once would hold the GIL for too long.
    keys = (key for key in kept if key > last_due)
    parts = list(iter(lambda: sorted(islice(keys, 10 * LARGE)), []))
    for key in merge(*parts):
        yield (key >> SEQ_BITS) + shift, key % LIMIT, members[key]


def _ready(queue: QueueState, now: int, wall: int, *, prioritized: bool) -> list[Iterator[Stamped]]:
    parts: list[Iterable[JobRecord]] = []
    parts += map(list, queue.ready.heap_streams(prioritized=prioritized, newest_first=True))
    if not prioritized:
        parts.append(_in_lane(queue.ready.lane, now))
        if queue.sequences is not None:
            # The iterator of an `OrderedDict` is several times slower, and has the same order.
            parts.append(reversed(list(dict.values(queue.sequences.behind))))
    if queue.groups is not None:
        parts += map(list, queue.groups.order.entered(prioritized=prioritized, newest_first=True))
    return [
        *(map(stamped, part) for part in parts),
        _due(queue.delayed, now, 0, prioritized=prioritized),
        _due(queue.by_wall_clock, wall, now - wall, prioritized=prioritized),
    ]


def _in_lane(lane: Lane, now: int) -> Iterator[JobRecord]:
    records = reversed(list(lane.records))
    if not lane.stale:
        return records
    # `lane.records` still has entries of jobs that are no longer waiting; skip them. This filter
    # runs later, without the lock, so keep the jobs that have started since the copy (after `now`).
    # Otherwise `cancel --all` would miss them.
    return (record for record in records if 0 < record.key < LIMIT or record.entered_ms > now)


def _due(index: DelayedIndex, now: int, shift: int, *, prioritized: bool) -> Iterator[Stamped]:
    keys = index.prioritized if prioritized else index.plain
    count = keys.bisect_left((now + 1) << SEQ_BITS)
    if count <= LARGE:
        return iter(list(index.due(now, shift, prioritized=prioritized, newest_first=True)))
    members = index.members.copy()
    due = reversed(keys[:count])
    return (((key >> SEQ_BITS) + shift, key % LIMIT, members[key]) for key in due)


def _not_due(index: DelayedIndex, now: int) -> Iterator[Stamped]:
    records = reversed(list(index.members.values()))
    return (stamped(record) for record in records if record.run_at_ms > now)
