"""The jobs that wait for a time, and the deadlines of a shard. Guarded by the shard's lock."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from heapq import heapify, heappop, heappush
from itertools import count, islice
from typing import TYPE_CHECKING

from sortedcontainers import SortedList

from bunqueue_py.core.memory.shard.ready_queue import (
    SEQ_BITS,
    Delivery,
    JobRecord,
    Stamped,
    stamped,
)
from bunqueue_py.core.model import job_record
from bunqueue_py.core.model.job_record import BLOCKED, ENDED, NOWHERE, PENDING, UNSUCCESSFUL
from bunqueue_py.core.model.search import StallSettings

if TYPE_CHECKING:
    from bunqueue_py.core.memory.shard.shard import Shard


# -- deadlines -------------------------------------------------------------------------------------
# A deadline is the time at which:
#
# - a lease, a run's timeout or a job's ttl expires;
# - a finished job is deleted, or a dead letter is retried;
# - a run without a lease is checked for a stall (kind `STALL`).
#
# A heartbeat does not move a `STALL` deadline, but only records its own time. When the deadline
# passes, the next deadline is computed from the latest heartbeat.


LEASE, TIMEOUT, TTL, RETENTION, STALL, DEAD_EXPIRY, DEAD_RETRY = range(7)

Subject = Delivery | JobRecord
Entry = tuple[int, int, int, Subject]

CONFIRM_MS = 5_000
"""How much longer, by default, a run with an overdue heartbeat may stay silent before it counts as
stalled."""
SWEEP_AT = 64
"""`count_stale` begins a sweep, which deletes the heap's stale entries, only when more than this
many entries are stale."""
AT_ONCE = 512
"""Maximum number of heap entries that one method call of `Deadlines` checks for being stale."""
SWEEP_STEP, SWEEP_EVERY = 128, 16
"""A sweep of more than `AT_ONCE` entries works in steps: it checks `SWEEP_STEP` entries whenever
`SWEEP_EVERY` more have become stale."""


class Deadlines:
    """A heap of deadlines. Each entry is (due time, tie-breaker, kind, subject), where the subject
    is a job's record or delivery.

    An entry is stale when its deadline no longer applies, for example because the run has ended. A
    stale entry stays in the heap, and is skipped when it reaches the top. When half of the heap is
    stale, a sweep deletes stale entries. A renewed lease gets its new entry when the old one is
    due. So neither ending a run nor renewing a lease has to search the heap.

    - `old`: the entries that the current sweep has not checked yet. The sweep takes entries from
      the end of this list, so the list remains a heap.
    - `stale`: how many entries have become stale since the last sweep began.
    - `sweep_at`: when `stale` exceeds this number, `count_stale` calls `sweep`.
    """

    __slots__ = ("heap", "numbers", "old", "stale", "sweep_at")

    def __init__(self) -> None:
        self.heap: list[Entry] = []
        self.old: list[Entry] = []
        self.numbers = count(1)
        self.stale = 0
        self.sweep_at = SWEEP_AT

    def __len__(self) -> int:
        return len(self.heap) + len(self.old)

    def entries(self) -> list[Entry]:
        """Returns all entries, stale ones too, in no order. O(n)."""
        return self.old + self.heap

    def push(self, due_ms: int, kind: int, subject: Subject) -> None:
        """Adds a deadline for the subject."""
        heappush(self.heap, (due_ms, next(self.numbers), kind, subject))

    def count_stale(self, entries: int = 1) -> None:
        """Records that `entries` more deadlines no longer apply. O(1), unless too many are stale
        now: then it checks up to 512 heap entries and deletes the stale ones."""
        self.stale = stale = self.stale + entries
        if stale > self.sweep_at:
            self.sweep()

    def delete_run(self, delivery: Delivery | None) -> None:
        """Marks the deadlines of a delivery that has ended as stale: its lease or stall check, and
        its timeout.

        Entries that are the first in the heap are deleted at once. So runs that end in the order in
        which they began leave little or nothing stale behind.
        """
        if delivery is None:
            return
        entries = 0 if delivery.deadline_ms is None else 1
        if delivery.timeout_ms is not None:
            entries += 1
        heap = self.heap
        while heap and heap[0][3] is delivery:
            heappop(heap)
            entries -= 1
        if entries != 0:
            self.count_stale(entries)

    def sweep(self) -> None:
        """Does one step of the sweep that deletes stale entries. If no sweep is under way, begins
        one only if more than half of the heap is stale."""
        if not self.old:
            if self.stale * 2 <= len(self.heap):
                # The heap has grown since `sweep_at` was set, so a sweep is not worthwhile yet.
                self._plan_sweep()
                return
            self.begin_sweep()
        self.sweep_some(SWEEP_STEP if len(self.old) > AT_ONCE else AT_ONCE)

    def begin_sweep(self) -> None:
        """Moves all entries to `old`, where `sweep_some` will check them for being stale. The
        previous sweep must have finished."""
        self.stale = 0
        self.old, self.heap = self.heap, []

    def sweep_some(self, limit: int) -> int:
        """Takes up to `limit` entries from `old`, drops the stale ones and moves the others back to
        `heap`. Returns the number dropped."""
        old = self.old
        batch = old[-limit:]
        # Nearly all entries are leases (kind 0) of runs that have ended. The first condition drops
        # these without the cost of calling `is_stale`.
        kept = [
            entry
            for entry in batch
            if (entry[2] or entry[3].record.delivery is entry[3])  # type: ignore[union-attr]
            and not is_stale(entry)
        ]
        if self.heap:
            for entry in kept:
                heappush(self.heap, entry)
        else:
            heapify(kept)
            self.heap = kept
        # Delete the batch last, so that an exception above loses no deadline. Some entries are then
        # in both `old` and `heap`, which does no harm.
        del old[-limit:]
        self._plan_sweep()
        return len(batch) - len(kept)

    def first(self) -> Entry | None:
        """Returns the earliest entry that still matters, and deletes the stale ones before it.

        If there are more than 512 stale ones, it may return a stale one.
        """
        for _ in range(AT_ONCE):
            heap = self._earliest_heap()
            if not heap or not is_stale(heap[0]):
                break
            self._pop_stale(heap)
        heap = self._earliest_heap()
        return heap[0] if heap else None

    def next_ms(self) -> int | None:
        """Returns the time of the earliest deadline, or `None` if there are no entries."""
        first = self.first()
        return None if first is None else first[0]

    def take_due(self, now: int, most: int) -> tuple[list[Entry], bool]:
        """Removes up to `most` due entries, earliest first. Returns the entries, and whether more
        may be due. Stale entries are dropped instead of returned, at most 512 in one call."""
        due: list[Entry] = []
        for _ in range(AT_ONCE):
            heap = self._earliest_heap()
            if not heap or heap[0][0] > now:
                break
            if len(due) >= most:
                return due, True
            if is_stale(heap[0]):
                self._pop_stale(heap)
            else:
                due.append(heappop(heap))
        else:
            return due, True
        if not self.old:
            # The heap may have shrunk, so fewer stale entries are enough to begin a sweep.
            self._plan_sweep()
        return due, False

    def _earliest_heap(self) -> list[Entry]:
        """Returns the heap whose first entry is the earliest."""
        heap = self.heap
        old = self.old
        return old if old and (not heap or old[0] < heap[0]) else heap

    def _pop_stale(self, heap: list[Entry]) -> None:
        """Deletes the first entry, which is stale."""
        heappop(heap)
        # `stale` counts only the entries that became stale since the sweep began. An entry of `old`
        # may have become stale earlier, so subtract only for an entry of `self.heap`.
        if heap is self.heap and self.stale:
            self.stale -= 1

    def _plan_sweep(self) -> None:
        """Sets the number of stale entries at which `count_stale` calls `sweep` again."""
        size = len(self.heap)
        self.sweep_at = self.stale + SWEEP_EVERY if self.old else max(SWEEP_AT, size // 2)


def is_stale(entry: Entry) -> bool:
    """Whether the entry's deadline no longer applies, because the run has ended, the job's state
    has changed, or the deadline has been replaced."""
    due_ms, _, kind, subject = entry
    if isinstance(subject, job_record.Delivery):
        if subject.record.delivery is not subject:
            return True
        if kind == STALL:
            return subject.deadline_ms != due_ms or subject.expires_ms is not None
        # A lease that was shortened has got an earlier entry, which makes its old entry stale.
        return kind == LEASE and subject.deadline_ms != due_ms
    if kind == TTL:
        return subject.state not in (PENDING, BLOCKED) or subject.started_ms is not None
    if kind == RETENTION:
        return subject.state not in ENDED
    dead_letter = None if subject.extras is None else subject.extras.dead_letter
    if subject.state not in UNSUCCESSFUL or dead_letter is None:
        return True
    return due_ms != (dead_letter.expires_ms if kind == DEAD_EXPIRY else dead_letter.next_retry_ms)


def stall_deadline(delivery: Delivery, settings: StallSettings) -> int:
    """Returns when a run without further heartbeats is suspected of having stalled. If the run is
    suspected already, returns when it counts as lost."""
    if delivery.suspected_ms is not None:
        shard: Shard = delivery.record.queue.shard
        return delivery.suspected_ms + shard.confirm_ms
    record = delivery.record
    timeout_ms = record.options.stall_timeout_ms
    silent = delivery.beat_ms + (settings.interval_ms if timeout_ms is None else timeout_ms)
    started = record.started_ms
    return silent if started is None else max(silent, started + settings.grace_ms)


def watch_for_stall(
    deadlines: Deadlines, delivery: Delivery, settings: StallSettings
) -> int | None:
    """Schedules the check of whether a run has stalled, replacing any earlier one, and returns its
    time. If stall detection is disabled, only cancels the earlier check and returns `None`."""
    if delivery.deadline_ms is not None:
        delivery.deadline_ms = None
        deadlines.count_stale()
    if not settings.enabled:
        delivery.suspected_ms = None
        return None
    due = delivery.deadline_ms = stall_deadline(delivery, settings)
    deadlines.push(due, STALL, delivery)
    return due


# -- delayed ---------------------------------------------------------------------------------------


_SEQ_MASK = (1 << SEQ_BITS) - 1
_seq_in = _SEQ_MASK.__and__
"""Returns a key's admission number. A bisection calls this several times faster than a function."""
_SHIFT = 4
_FAN = 1 << _SHIFT
_TIDY_AT = 64
"""`DelayedIndex.entries` keeps the keys of removed jobs until it is rebuilt. It is rebuilt when
these keys outnumber the remaining jobs by more than this number."""


class AdmissionOrder:
    """The keys of delayed jobs, in the order in which the jobs were added. A key is an integer with
    the job's due time in its high bits and its admission (sequence) number in its low bits.

    `levels[0]` has the keys. Each entry of a later level is the largest of 16 entries of the level
    below. So `above` can skip any number of keys that are too small in O(log n).

    A deleted key stays in place with its time set to 0, so that `above` always skips it. `append`
    and `discard` are O(log n).
    """

    __slots__ = ("levels",)

    def __init__(self, keys: Iterable[int] = ()) -> None:
        self.levels: list[list[int]] = [list(keys)]
        while len(self.levels[-1]) > _FAN:
            self._add_level()

    def _add_level(self) -> None:
        below = self.levels[-1]
        self.levels.append([max(below[i : i + _FAN]) for i in range(0, len(below), _FAN)])

    def __len__(self) -> int:
        return len(self.levels[0])

    def append(self, key: int) -> None:
        """Adds a key whose admission number is the highest so far."""
        levels = self.levels
        at = len(levels[0])
        levels[0].append(key)
        for i in range(1, len(levels)):
            level = levels[i]
            at >>= _SHIFT
            if at == len(level):
                level.append(key)
            elif level[at] < key:
                level[at] = key
            else:
                return
        if len(levels[-1]) > _FAN:
            self._add_level()

    def discard(self, key: int) -> None:
        """Deletes a key."""
        below = self.levels[0]
        seq = key & _SEQ_MASK
        at = bisect_left(below, seq, key=_seq_in)
        below[at] = seq
        for i in range(1, len(self.levels)):
            level = self.levels[i]
            at >>= _SHIFT
            if level[at] != key:
                return
            level[at] = max(below[at << _SHIFT : (at + 1) << _SHIFT])
            below = level

    def above(self, bound: int, *, newest_first: bool = False) -> Iterator[int]:
        """Iterates over the keys above `bound`, in order of admission. Skips others in O(log n)."""
        levels = self.levels
        top = height = len(levels) - 1
        way, edge = (-1, _FAN - 1) if newest_first else (1, 0)
        at = len(levels[top]) - 1 if newest_first else 0
        while 0 <= at < len(levels[height]):
            largest = levels[height][at]
            if largest > bound:
                if height:
                    # This entry is the maximum of a block with a key above `bound`, so descend.
                    height -= 1
                    at = min((at << _SHIFT) + edge, len(levels[height]) - 1)
                    continue
                yield largest
            at += way
            while height < top and at % _FAN == edge:
                height += 1
                at >>= _SHIFT


class DelayedIndex:
    """Delayed jobs, ordered by `run_at_ms`. Each index uses one clock: either the engine's clock
    (the timeline) or the wall clock. Callers pass the time of that clock as `now`.

    The jobs are in two sorted lists, for priorities above 0 and for the others. So counting the due
    jobs takes one bisection in each. `push` and `remove` are O(log n), counts O(log n), and taking
    n due jobs O(n).

    - `entries`: the keys in order of admission. Keys of due jobs that were taken out stay until
      they are more than half of all keys.
    - `by_priority`: the number of jobs with each priority.
    """

    __slots__ = ("entries", "members", "plain", "prioritized", "by_priority")

    def __init__(self) -> None:
        self.plain: SortedList[int] = SortedList()
        self.prioritized: SortedList[int] = SortedList()
        #: the records by their keys, in order of admission
        self.members: dict[int, JobRecord] = {}
        self.entries = AdmissionOrder()
        self.by_priority: dict[int, int] = {}

    def __len__(self) -> int:
        return len(self.members)

    def push(self, record: JobRecord, seq: int) -> None:
        """Adds a pending record. `seq` must be above those of all records added before."""
        key = record.key = record.run_at_ms << SEQ_BITS | seq
        self.members[key] = record
        self.entries.append(key)
        (self.prioritized if record.priority > 0 else self.plain).add(key)
        self.by_priority[record.priority] = self.by_priority.get(record.priority, 0) + 1

    def fill(self, records: Sequence[JobRecord]) -> None:
        """Fills an empty index, several times faster than `push` would. The records must be sorted
        by admission number, and each `record.key` must have that number in its low bits."""
        members = self.members
        plain: list[int] = []
        prioritized: list[int] = []
        for record in records:
            key = record.key = record.run_at_ms << SEQ_BITS | record.key & _SEQ_MASK
            members[key] = record
            (prioritized if record.priority > 0 else plain).append(key)
        self.plain.update(plain)
        self.prioritized.update(prioritized)
        self.entries = AdmissionOrder(members)
        self.by_priority = dict(Counter([record.priority for record in records]))

    def remove(self, record: JobRecord) -> None:
        """Takes out the record."""
        key = record.key
        del self.members[key]
        (self.prioritized if record.priority > 0 else self.plain).remove(key)
        self._uncount(record.priority)
        self.entries.discard(key)
        self._limit_entries()
        record.key = NOWHERE

    def reprioritize(self, record: JobRecord, priority: int) -> None:
        """Gives the record another priority. It keeps its place in the order of admission."""
        key = record.key
        (self.prioritized if record.priority > 0 else self.plain).remove(key)
        self._uncount(record.priority)
        record.priority = priority
        (self.prioritized if priority > 0 else self.plain).add(key)
        self.by_priority[priority] = self.by_priority.get(priority, 0) + 1

    def _limit_entries(self) -> None:
        if len(self.entries) > _TIDY_AT + 2 * len(self.members):
            self.entries = AdmissionOrder(self.members)

    def _uncount(self, priority: int) -> None:
        left = self.by_priority[priority] - 1
        if left:
            self.by_priority[priority] = left
        else:
            del self.by_priority[priority]

    def holds(self, record: JobRecord) -> bool:
        """Whether the record is in here."""
        return self.members.get(record.key) is record

    def next_ms(self) -> int | None:
        """When the next job is due; `None` if there is none."""
        heads = [keys[0] for keys in (self.plain, self.prioritized) if keys]
        return min(heads) >> SEQ_BITS if heads else None

    def count_due(self, now: int) -> tuple[int, int]:
        """Returns the number of due jobs with priority 0 or less, and of those above 0."""
        bound = now << SEQ_BITS | _SEQ_MASK
        return self.plain.bisect_right(bound), self.prioritized.bisect_right(bound)

    def take_due(self, now: int, limit: int) -> list[JobRecord]:
        """Removes and returns up to `limit` due records, first those with a priority above 0.
        Leaves `record.key` unchanged, because the caller reads the admission number from it."""
        due: list[JobRecord] = []
        bound = now << SEQ_BITS | _SEQ_MASK
        for keys in (self.prioritized, self.plain):
            n = min(keys.bisect_right(bound), limit - len(due))
            if n <= 0:
                continue
            due += [self.members.pop(key) for key in keys[:n]]
            del keys[:n]
        for record in due:
            self._uncount(record.priority)
        # The keys of these records may stay in `entries`, because its readers skip due jobs.
        self._limit_entries()
        return due

    def after(self, key: int, limit: int) -> list[JobRecord]:
        """Returns up to `limit` records with a key above `key`, soonest first."""
        keys: list[int] = []
        for each in (self.plain, self.prioritized):
            keys += islice(each.irange(key, inclusive=(False, True)), limit)
        return [self.members[key] for key in sorted(keys)[:limit]]

    def next_keys(self, now: int, limit: int) -> list[int]:
        """Returns the first `limit` keys that are not due, soonest first."""
        found: list[int] = []
        for keys in (self.plain, self.prioritized):
            first = keys.bisect_right(now << SEQ_BITS | _SEQ_MASK)
            found += keys[first : first + limit]
        return sorted(found)[:limit]

    def records(self, now: int, *, due: bool, prioritized: bool) -> Iterator[JobRecord]:
        """Iterates over the records that are due, or over those that are not, soonest first."""
        keys = self.prioritized if prioritized else self.plain
        bound = keys.bisect_right(now << SEQ_BITS | _SEQ_MASK)
        return map(self.members.__getitem__, keys.islice(0, bound) if due else keys.islice(bound))

    def due(
        self, now: int, shift: int, *, prioritized: bool, newest_first: bool = False
    ) -> Iterator[Stamped]:
        """Yields (due time + `shift`, admission number, record) for the due jobs, ordered by due
        time. `shift` converts this index's times to the engine's clock. `prioritized` selects the
        jobs with a priority above 0, or else the others."""
        keys = self.prioritized if prioritized else self.plain
        bound = keys.bisect_right(now << SEQ_BITS | _SEQ_MASK)
        for key in keys.islice(0, bound, reverse=newest_first):
            yield (key >> SEQ_BITS) + shift, key & _SEQ_MASK, self.members[key]

    def waiting(self, now: int, *, newest_first: bool = False) -> Iterator[Stamped]:
        """Yields (time of entering the state, admission number, record) for the jobs that are not
        due, in the order in which they were added.

        Each item takes O(log n), however many due jobs are skipped. If the wall clock was set back,
        jobs that `take_due` has removed may look not due again, and are skipped one by one.
        """
        for key in self.entries.above(now << SEQ_BITS | _SEQ_MASK, newest_first=newest_first):
            record = self.members.get(key)
            if record is not None:
                yield stamped(record)


def last_key_at(time_ms: int) -> int:
    """Returns the highest key that a job can have if it is due at `time_ms`."""
    return time_ms << SEQ_BITS | _SEQ_MASK
