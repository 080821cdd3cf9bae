"""Searches and counts the jobs in a queue's tail, without decoding those that are not wanted."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from itertools import pairwise
from typing import TypeVar

from bunqueue_py.core.memory.persistence.look_up import read_file, tail_view
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import LIMIT
from bunqueue_py.core.memory.shard.tail import Tail, TailView, Timing
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.model.rows import JobRow
from bunqueue_py.core.model.search import ALL_JOBS, JobFilter
from bunqueue_py.core.session import Pager

T = TypeVar("T")

PART = 4096
"""The most rows that one query looks at. Pulls need the same connection, and wait meanwhile."""


def _read_in_parts(
    state: State, tail: Tail, seqs: range, newest_first: bool, query: Callable[[Pager, range], T]
) -> Iterator[T]:
    """Yields the results of `query` for consecutive parts of the admission numbers `seqs`."""

    def read_next(pager: Pager) -> tuple[T, range]:
        count, last = pager.count_tail(tail.queue.name, seqs, (), PART, newest_first)
        if count < PART:
            return query(pager, seqs), range(0)
        if newest_first:
            return query(pager, range(last, seqs.stop)), range(seqs.start, last)
        return query(pager, range(seqs.start, last + 1)), range(last + 1, seqs.stop)

    while seqs:
        result, seqs = read_file(state, read_next)
        yield result


def _count_nothing(*_: object) -> tuple[int, int]:
    return 0, 0


def searched_view(state: State, queue: QueueState, wanted: JobFilter) -> TailView | None:
    """Like `tail_view`, but the view lacks most jobs without the filter's labels. The caller
    compares the others. Called under the shard's lock."""
    tail = queue.tail
    if tail is None or wanted == ALL_JOBS:
        return tail_view(state, queue)
    # The jobs of a tail are in one group or in none, are in no sequence, and have never run.
    needs_more = wanted.sequence is not None or wanted.holding or wanted.retrying
    may_match = wanted.group in (None, tail.group) and not needs_more

    def scan(after: int, before: int, limit: int, newest_first: bool) -> Sequence[JobRow]:
        rows: list[JobRow] = []

        def search(pager: Pager, seqs: range) -> list[JobRow]:
            return pager.search_tail(queue.name, seqs, limit - len(rows), newest_first, wanted)

        seqs = range(after + 1, before) if may_match else range(0)
        for found in _read_in_parts(state, tail, seqs, newest_first, search):
            rows = found + rows if newest_first else rows + found
            if len(rows) == limit:
                break
        return rows

    return tail.view(scan, _count_nothing)


class TailOutline:
    """The names and ids of a tail's jobs at one time. Made under the shard's lock, and read once
    without it."""

    def __init__(self, state: State, tail: Tail) -> None:
        self._state = state
        self._tail = tail
        self._taken = tail.taken
        first_recent, _ = next(iter(tail.recent.values()), (tail.totals.last_seq + 1, None))
        self._committed = range(tail.after + 1, first_recent)
        #: The jobs that are not committed yet, and those that are loaded from now on. A loaded job
        #: may lose its mark at any time, so this view is read after the file.
        self._in_memory = tail.view(lambda *_: (), _count_nothing)

    def newest_ids(self, most: int) -> list[str]:
        """Returns the ids of at least the newest `most` jobs. An id may come twice."""

        def read(pager: Pager, seqs: range) -> list[str]:
            rows = pager.read_tail_ids(self._tail.queue.name, seqs)
            return [job_id for seq, job_id in rows if seq not in self._taken]

        ids: list[str] = []
        for part in _read_in_parts(self._state, self._tail, self._committed, True, read):
            ids += part
            if len(ids) >= most:
                break
        return ids + [record.id for _, record in self._in_memory.jobs()]

    def count_names(self, most: int) -> Iterator[tuple[str, int, int]]:
        """Counts the oldest `most` jobs. Yields a name, since when the first job with that name has
        been ready, and a number of jobs. A name may come several times."""
        counted: set[int] = set()
        for rows, (_, lead_ms, earliest_ms, latest_ms) in self._names():
            del rows[most - len(counted) :]
            since_ms: dict[str, int] = {}
            for seq, name, stored_ms in rows:
                counted.add(seq)
                if stored_ms < since_ms.get(name, LIMIT):
                    since_ms[name] = stored_ms
            for name, count in Counter([name for _, name, _ in rows]).items():
                yield name, max(earliest_ms, min(since_ms[name] - lead_ms, latest_ms)), count
            if len(counted) == most:
                break
        for seq, record in self._in_memory.jobs():
            if len(counted) < most and seq not in counted:
                counted.add(seq)
                yield record.name, record.created_ms, 1

    def _names(self) -> Iterator[tuple[list[tuple[int, str, int]], Timing]]:
        """Yields the committed jobs in order, in parts, each with the `Timing` of all its jobs."""

        def read(pager: Pager, seqs: range) -> list[tuple[int, str, int]]:
            rows = pager.read_tail_names(self._tail.queue.name, seqs)
            return sorted([row for row in rows if row[0] not in self._taken])

        committed = self._committed
        for timing, following in pairwise([*self._tail.timings, Timing(committed.stop, 0)]):
            start = max(committed.start, timing.first_seq)
            seqs = range(start, min(committed.stop, following.first_seq))
            for rows in _read_in_parts(self._state, self._tail, seqs, False, read):
                yield rows, timing
