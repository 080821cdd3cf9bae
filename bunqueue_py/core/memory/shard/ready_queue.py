"""`ReadyQueue` decides which job runs next. New FIFO jobs without a priority are in a plain FIFO
queue, called the lane. All other ready jobs are in a heap. Guarded by the shard's lock."""

from __future__ import annotations

from bisect import bisect_right
from collections import Counter, deque
from collections.abc import Collection, Iterator
from heapq import heapify, heappop, heappush, merge
from itertools import islice
from operator import attrgetter, itemgetter

from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.model.job_record import NOWHERE
from bunqueue_py.core.model.options import MAX_PRIORITY

SEQ_BITS = 44
"""The width of a field in the integer `record.key`. A field holds a time in milliseconds or a
sequence number, such as the admission number that a job gets when it enters a queue. Both fit in 44
bits for the next 400 years."""

LIMIT = 1 << SEQ_BITS
"""The upper bound of a field in `record.key`. A job in a `Lane` (a FIFO queue of ready jobs) has
just its admission number as its key, so `0 < key < LIMIT`."""

FIFO = 1 << (2 * SEQ_BITS)
RANK_SHIFT = 2 * SEQ_BITS + 1
TOP = MAX_PRIORITY + 1
HEAPED = 1 << (RANK_SHIFT + SEQ_BITS)
"""A lower bound for the `record.key` of a job in the heap of ready jobs. Delayed jobs and jobs in a
`Lane` have smaller keys."""

HIGH = TOP << (RANK_SHIFT + SEQ_BITS)
"""Keys of the heap below this belong to jobs with a priority above 0."""
COMPACT_AT = 64
SWEPT_AT_ONCE = 2_048
"""How many entries of a `Lane` are checked in one step when stale entries are deleted. Checking a
million entries at once would hold the shard's lock for a second."""
Stamped = tuple[int, int, JobRecord]
"""When a record entered its state (ms), its admission number, and the record."""


def seq_of(record: JobRecord) -> int | None:
    """Returns the admission number in the record's key; `None` if it has no key."""
    key = record.key
    if key < 0:
        return None
    if key < LIMIT:
        return key
    if key < HEAPED:
        return key & (LIMIT - 1)
    seq = (key >> SEQ_BITS) & (LIMIT - 1)
    return LIMIT - 1 - seq if record.options.lifo else seq


def unqueued_key(seq: int | None) -> int:
    """Returns the key for a record that is neither ready nor delayed. The key still contains the
    admission number `seq`.

    A `Lane` (a FIFO queue of ready jobs) may still contain the record. The new key is outside
    `0 < key < LIMIT`, which tells the lane to skip the record.
    """
    return NOWHERE if seq is None else LIMIT | seq


def heap_place(record: JobRecord, seq: int) -> int:
    """Returns an integer that sorts a record in the heap of ready jobs; the smallest runs first.
    `ReadyQueue.push` appends a counter to this integer to make a unique key."""
    place = (TOP - record.priority) << RANK_SHIFT
    if record.options.lifo:
        return place | (LIMIT - 1 - seq)
    return place | FIFO | record.run_at_ms << SEQ_BITS | seq


class Lane:
    """A FIFO queue of ready records. While a record is here, its `key` is its admission number.

    A record that leaves from the middle gets another key, and stays in `records` as a stale entry.

    - `stale`: the number of stale entries.
    - `swept`: roughly the position at which `sweep` continues its search for stale entries.
    - `in_file`: how many more jobs the lane has in its queue's `Tail`. They count towards its
      length, but are not among its records.
    - `complete_up_to`: all jobs of the tail have higher admission numbers than this.
    """

    __slots__ = ("complete_up_to", "in_file", "records", "stale", "swept")

    def __init__(self) -> None:
        self.records: deque[JobRecord] = deque()
        self.stale = 0
        self.swept = 0
        self.in_file = 0
        self.complete_up_to = 0

    def __len__(self) -> int:
        return len(self.records) - self.stale + self.in_file

    def lacks(self, count: int) -> bool:
        """Whether any of the lane's next `count` jobs may be in the tail."""
        if not self.in_file:
            return False
        if len(self.records) - self.stale < count:
            return True
        last = next(islice(self.live(), count - 1, None)) if self.stale else self.records[count - 1]
        return last.key > self.complete_up_to

    def insert(self, loaded: list[JobRecord]) -> None:
        """Inserts records from the tail, which are in order. Must run in `transact`."""
        if not loaded:
            return
        records = self.records
        start = self._position_after(loaded[0].key)
        following = len(records) - start
        records.rotate(-start)
        between = []
        while following and not loaded[-1].key < records[0].key < LIMIT:
            following -= 1
            if 0 < (record := records.popleft()).key < LIMIT:
                between.append(record)
            else:
                self.stale -= 1
        records.extendleft(sorted(between + loaded, key=attrgetter("key"), reverse=True))
        records.rotate(start)

    def live(self, *, newest_first: bool = False) -> Iterator[JobRecord]:
        """Iterates over the records, oldest or newest first."""
        records = reversed(self.records) if newest_first else iter(self.records)
        return (record for record in records if 0 < record.key < LIMIT)

    def sweep(self) -> None:
        """Deletes the stale entries at both ends, and some others if more than a fifth of the lane
        is stale. O(1) amortised. Must run in `transact`, so that the lane is rebuilt if an
        exception interrupts this call."""
        records = self.records
        while records and not 0 < records[0].key < LIMIT:
            records.popleft()
            self.stale -= 1
        while records and not 0 < records[-1].key < LIMIT:
            records.pop()
            self.stale -= 1
        stale = self.stale
        if stale <= COMPACT_AT or stale * 5 <= len(records):
            return
        # `_sweep_step` examines only part of a long lane, and may find nothing to delete. Call it
        # only at every 64th stale entry, or it could run in vain at every removal.
        if len(records) <= SWEPT_AT_ONCE or stale % COMPACT_AT == 0:
            self._sweep_step()

    def _sweep_step(self) -> None:
        records = self.records
        start = self.swept if max(self.swept, SWEPT_AT_ONCE) < len(records) else 0
        size = min(SWEPT_AT_ONCE, len(records) - start)
        records.rotate(-start)
        window = [records.popleft() for _ in range(size)]
        live = [record for record in window if 0 < record.key < LIMIT]
        records.extend(live)
        self.swept = start + len(live)
        records.rotate(self.swept)
        self.stale -= size - len(live)

    def after(self, seq: int, limit: int) -> list[JobRecord]:
        """Returns up to `limit` records with an admission number above `seq`, in order. The list
        may be shorter even though more records follow, but is empty only if none follow.

        Takes half a millisecond if there are a million records. The deque is rotated temporarily.
        So this must run in `transact`, which rebuilds the lane after an exception.
        """
        lane = self.records
        end = len(self.records)
        start = self._position_after(seq)
        page: list[JobRecord] = []
        while start < end and not page:
            stop = min(end, start + limit)
            # Rotate instead of iterating to `start`, which would touch all records before it and
            # take 20 times as long.
            lane.rotate(-start)
            window = [lane[i] for i in range(stop - start)]
            lane.rotate(start)
            page = [r for r in window if 0 < r.key < LIMIT]
            start = stop
        return page

    def _position_after(self, seq: int) -> int:
        """Returns the position behind the last record with an admission number up to `seq`."""
        lane = self.records
        start = 0
        stop = len(lane)
        while start < stop:
            middle = (start + stop) // 2
            at = _first_live(lane, middle, stop)
            if at < stop and lane[at].key <= seq:
                start = at + 1
            else:
                stop = middle
        return start


def _first_live(lane: deque[JobRecord], start: int, stop: int) -> int:
    """Returns the first position from `start` that is not stale; `stop` if there is none."""
    for i in range(start, min(start + 64, stop)):
        if 0 < lane[i].key < LIMIT:
            return i
    # Many entries in a row are stale. In the middle of a deque, iterating is faster than indexing.
    for i, record in enumerate(islice(lane, start, stop), start):
        if 0 < record.key < LIMIT:
            return i
    return stop


class Arrivals:
    """A counter that numbers the jobs as they enter a heap of ready jobs. A queue and its groups
    share one counter. `last` is the latest number, and only grows."""

    __slots__ = ("last",)

    def __init__(self) -> None:
        self.last = 0


class ReadyQueue:
    """Ready jobs in the order in which they will run: by priority, then LIFO jobs (newest first),
    then FIFO jobs (by `run_at` and admission number).

    New FIFO jobs of priority 0 go to `lane`, where their order is that of admission. All others go
    to the heap: jobs with a priority, LIFO jobs, retries and jobs that were delayed.

    A key in the heap is one integer, and the smallest is next. Its lowest bits are an arrival
    number, which rises with every push, so no key is used twice. These numbers come from the
    counter `arrivals`, which a queue shares with its groups.

    - `members`, `low`: the heap's records with a priority above 0, and its other records, in the
      order in which they became ready.
    - `promoted`, `low_promoted`: used instead of these two for jobs that were delayed.
    - `arrived`: the heap's keys in order of arrival, including stale ones, for paged listings.
    - `heaped`: the number of jobs in the heap.
    - `heap_counts`: that number for each priority.
    - `heap_high`: that number for all priorities above 0.

    Adding to the lane and taking from it are O(1); for the heap, both are O(log n). `remove` is
    O(1) and leaves a stale entry. Stale entries are deleted when there are too many.
    """

    __slots__ = (
        "arrivals",
        "arrived",
        "heap",
        "heap_high",
        "heap_counts",
        "heaped",
        "lane",
        "low",
        "low_promoted",
        "members",
        "promoted",
    )

    def __init__(self, arrivals: Arrivals | None = None) -> None:
        self.lane = Lane()
        self.heap: list[int] = []
        self.members: dict[int, JobRecord] = {}
        self.promoted: dict[int, JobRecord] = {}
        self.low: dict[int, JobRecord] = {}
        self.low_promoted: dict[int, JobRecord] = {}
        self.arrived: list[int] = []
        self.arrivals = Arrivals() if arrivals is None else arrivals
        self.heaped = 0
        self.heap_high = 0
        self.heap_counts: dict[int, int] = {}

    def __len__(self) -> int:
        lane = self.lane
        return len(lane.records) - lane.stale + lane.in_file + self.heaped

    def counts_by_priority(self) -> Counter[int]:
        """Returns the number of jobs by priority. O(distinct priorities)."""
        counts = Counter(self.heap_counts)
        if len(self.lane):
            counts[0] += len(self.lane)
        return counts

    def append(self, record: JobRecord, seq: int) -> None:
        """Adds a new record with priority 0 that is FIFO."""
        record.key = seq
        self.lane.records.append(record)

    def add_new(self, record: JobRecord, seq: int) -> None:
        """Adds a new record to the FIFO queue `lane`, or to the heap if it is LIFO or has a
        priority.

        Records must be added in order of `seq`, their admission number. Unless the record is LIFO,
        its `run_at_ms` must also be no earlier than that of any record added before.
        """
        if record.options.lifo or record.priority:
            self.push(record, seq)
        else:
            record.key = seq
            self.lane.records.append(record)

    def push(self, record: JobRecord, seq: int, *, by_time: bool = False) -> None:
        """Adds a ready record with the admission number `seq` to the heap. `by_time` says that the
        job was delayed and has become due."""
        priority = record.priority
        self.arrivals.last = arrival = self.arrivals.last + 1
        key = record.key = heap_place(record, seq) << SEQ_BITS | arrival
        if priority > 0:
            self.heap_high += 1
            (self.promoted if by_time else self.members)[key] = record
        else:
            (self.low_promoted if by_time else self.low)[key] = record
        self.heaped += 1
        self.heap_counts[priority] = self.heap_counts.get(priority, 0) + 1
        self.arrived.append(key)
        heappush(self.heap, key)

    def pop(self) -> JobRecord | None:
        """Takes out the next record; returns `None` if there is none, or if it may be a job that
        must first be loaded from the tail.

        `record.key` is left unchanged. It contains the job's admission number, which restores the
        job's position if the job is put back.
        """
        lane = self.lane
        if lane.in_file and lane.lacks(1):
            return None
        records = lane.records
        while records:
            record = records[0]
            if 0 < record.key < LIMIT:
                if self.heap and self._heap_is_next(record):
                    break
                return records.popleft()
            records.popleft()
            lane.stale -= 1
        heap = self.heap
        while heap:
            key = heappop(heap)
            from_heap = self._take(key)
            if from_heap is not None:
                if self._too_many_stale():
                    self._compact()
                return from_heap
        return None

    def _too_many_stale(self) -> bool:
        """Whether `arrived` needs compacting, because it has too many keys of jobs that have left
        the heap. Listings must skip these keys. The limit is `COMPACT_AT` plus half the number of
        jobs in the heap."""
        return len(self.arrived) > COMPACT_AT + self.heaped + (self.heaped >> 1)

    def _take(self, key: int) -> JobRecord | None:
        """Takes out the record with that key in the heap; returns `None` if the key is stale."""
        high = key < HIGH
        record = (self.members if high else self.low).pop(key, None)
        if record is None:
            later = self.promoted if high else self.low_promoted
            record = later.pop(key, None) if later else None
            if record is None:
                return None
        self.heaped -= 1
        self.heap_high -= high
        left = self.heap_counts[record.priority] - 1
        if left:
            self.heap_counts[record.priority] = left
        else:
            del self.heap_counts[record.priority]
        return record

    def _at(self, key: int) -> JobRecord | None:
        """Returns the record with that key in the heap; `None` if the key is stale."""
        if key < HIGH:
            return self.members.get(key) or self.promoted.get(key)
        return self.low.get(key) or self.low_promoted.get(key)

    def remove(self, record: JobRecord) -> None:
        """Takes out the record."""
        key = record.key
        if 0 < key < LIMIT:
            record.key = NOWHERE
            self.lane.stale += 1
            self.lane.sweep()
        else:
            self._take(key)
            record.key = NOWHERE
            stale = len(self.heap) - self.heaped
            if (stale > COMPACT_AT and stale * 5 > len(self.heap)) or self._too_many_stale():
                self._compact()

    def _compact(self) -> None:
        """Deletes all stale keys of the heap."""
        # Copy the dictionaries, because a dictionary never shrinks and its gaps slow down every
        # listing.
        self.members = dict(self.members)
        self.promoted = dict(self.promoted)
        self.low = dict(self.low)
        self.low_promoted = dict(self.low_promoted)
        self.heap = [*self.members, *self.promoted, *self.low, *self.low_promoted]
        self.arrived = sorted(self.heap, key=_arrival)
        heapify(self.heap)

    def _delete_stale_head(self) -> None:
        heap = self.heap
        while heap and self._at(heap[0]) is None:
            heappop(heap)

    def _heap_is_next(self, record: JobRecord) -> bool:
        self._delete_stale_head()
        if not self.heap:
            return False
        return self.heap[0] < heap_place(record, record.key) << SEQ_BITS

    def with_highest_priority(self) -> Iterator[JobRecord]:
        """Iterates over the records with `MAX_PRIORITY`, the next first. O(log n) for each."""
        heap = self.heap
        end = (TOP - MAX_PRIORITY + 1) << (RANK_SHIFT + SEQ_BITS)
        # The next key is always a child, in the heap's tree, of one that has been visited.
        candidates = [(key, 0) for key in heap[:1]]
        while candidates and candidates[0][0] < end:
            key, at = heappop(candidates)
            if (record := self._at(key)) is not None:
                yield record
            for child in range(2 * at + 1, min(2 * at + 3, len(heap))):
                heappush(candidates, (heap[child], child))

    def entered(
        self, *, prioritized: bool, newest_first: bool = False
    ) -> list[Iterator[JobRecord]]:
        """Returns iterators over the loaded records, each in the order in which they became ready.

        `prioritized` selects the records with a priority above 0, or else the others. Each record
        and each skipped stale entry takes O(1).
        """
        streams = self.heap_streams(prioritized=prioritized, newest_first=newest_first)
        if not prioritized and len(self.lane.records) > self.lane.stale:
            streams.append(self.lane.live(newest_first=newest_first))
        return streams

    def heap_streams(self, *, prioritized: bool, newest_first: bool) -> list[Iterator[JobRecord]]:
        """Returns iterators over the heap's records, each in the order in which they became ready.
        `prioritized` selects the records with a priority above 0, or else the others."""

        def records(of: Collection[JobRecord]) -> Iterator[JobRecord]:
            return reversed(of) if newest_first else iter(of)  # type: ignore[call-overload]

        parts = (self.members, self.promoted) if prioritized else (self.low, self.low_promoted)
        return [records(part.values()) for part in parts if part]

    # -- listings that continue later --------------------------------------------------------

    def heap_after(self, arrival: int, limit: int) -> tuple[list[JobRecord], int | None]:
        """Returns a page of the heap's records, in the order in which they were pushed, and the
        value of `arrival` for the next page. That value is `None` if no keys were left.

        The page covers the next `limit` keys whose arrival number is above `arrival`. Jobs that
        have left the heap are omitted, so the page may be shorter or empty.
        """
        start = bisect_right(self.arrived, arrival, key=_arrival)
        keys = self.arrived[start : start + limit]
        page = [record for key in keys if (record := self._at(key)) is not None]
        return page, _arrival(keys[-1]) if keys else None


def _arrival(key: int) -> int:
    return key & (LIMIT - 1)


def merged(streams: list[Iterator[Stamped]], *, newest_first: bool) -> Iterator[JobRecord]:
    """Merges sorted iterators of (time, admission number, record) into one iterator of records,
    ordered by time and then by admission number."""
    if len(streams) == 1:
        return (record for _, _, record in streams[0])
    if newest_first:
        # Reverse the list of streams, because `merge` breaks ties by a stream's position. Then the
        # result is the exact reverse of the oldest-first order.
        streams = streams[::-1]
    return (r for _, _, r in merge(*streams, key=itemgetter(0, 1), reverse=newest_first))


def stamped(record: JobRecord) -> Stamped:
    """Returns the record with the time when it entered its state and its admission number."""
    return record.entered_ms, seq_of(record) or 0, record
