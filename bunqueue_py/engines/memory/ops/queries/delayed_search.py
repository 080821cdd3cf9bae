"""Searches the delayed jobs in the order in which they are due. The lock is held only to copy
lists, because running Python code for each of a million jobs would make adds wait."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import merge, nsmallest
from itertools import chain, islice
from operator import itemgetter

from bunqueue_py.engines.memory.ops.locking import check_open, check_usable
from bunqueue_py.engines.memory.ops.persistence.payloads import matching
from bunqueue_py.engines.memory.ops.queries.search import chosen_queues, snapshots
from bunqueue_py.engines.memory.shard.delayed import DelayedIndex
from bunqueue_py.engines.memory.shard.ready_queue import SEQ_BITS
from bunqueue_py.engines.memory.shard.records import JobRecord
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.values import Found
from bunqueue_py.model.search import ALL_JOBS, JobFilter, is_retrying
from bunqueue_py.types import JobState

_Keyed = tuple[int, JobRecord]
"""A delayed job's sort key and its record. The key contains the job's due time, converted to the
engine's clock so that keys from different indexes can be compared."""


def find_delayed(
    state: State,
    queue_name: str | None,
    retrying: bool,
    wanted: JobFilter,
    offset: int,
    limit: int,
    look_at: int,
) -> Found:
    check_open(state)
    needed = min(look_at, offset + limit) if wanted == ALL_JOBS else look_at
    total = 0
    parts: list[Iterator[_Keyed]] = []
    for queue in chosen_queues(state, queue_name):
        with queue.lock:
            check_usable(state, queue.shard)
            now = state.now()
            wall = state.wall()
            total += queue.count_listed(JobState.DELAYED, now, wall)
            for index, index_now in ((queue.delayed, now), (queue.by_wall_clock, wall)):
                shift = (now - index_now) << SEQ_BITS
                if retrying:
                    parts.append(_retrying(list(index.members.values()), index_now, shift))
                else:
                    parts.append(_with_records(index, index.next_keys(index_now, needed), shift))
    if retrying:
        soonest, total = _soonest_and_count(chain.from_iterable(parts), needed)
        parts = [iter(soonest)]
    # Use a generator, because a long list of (key, record) tuples would start a garbage collection,
    # which stops all threads.
    records = (record for _, record in islice(merge(*parts, key=itemgetter(0)), needed))
    matches = list(matching(state, records, wanted))
    page = snapshots(state, matches[offset : offset + limit])
    looked_at = min(total, look_at)
    jobs = [job for job in page if job._state is JobState.DELAYED]
    return jobs, looked_at if wanted == ALL_JOBS else len(matches), looked_at, total


def _soonest_and_count(pairs: Iterator[_Keyed], limit: int) -> tuple[list[_Keyed], int]:
    count = 0

    def counted() -> Iterator[_Keyed]:
        nonlocal count
        for pair in pairs:
            count += 1
            yield pair

    # Ask for at least one pair. With 0, `nsmallest` would read nothing, and `count` would stay 0.
    return nsmallest(max(limit, 1), counted(), key=itemgetter(0)), count


def _retrying(records: list[JobRecord], now: int, shift: int) -> Iterator[_Keyed]:
    for record in records:
        # Testing `attempts_made` first saves the call of `is_retrying` for jobs that never failed.
        if record.attempts_made and record.run_at_ms > now and is_retrying(record):
            yield record.key + shift, record


def _with_records(index: DelayedIndex, keys: list[int], shift: int) -> Iterator[_Keyed]:
    for key in keys:
        if (record := index.members.get(key)) is not None:
            yield key + shift, record
