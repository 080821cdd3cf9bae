"""The jobs of a queue that wait for a time."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from sortedcontainers import SortedList

from bunqueue_py.core.memory.shard.ready_queue import SEQ_BITS, Stamped, stamped
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.model.job_record import NOWHERE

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
