"""`Tail`: the ready jobs at the end of a long queue, which are only in the file.

A job enters the tail when it is added, or never, and leaves it for good when it is loaded. Nothing
in memory refers to a job in a tail: whatever is about to name the job loads it first. The tail's
jobs belong to one `Lane`, the queue's own or a group's, and keep their admission numbers, which
give their order.
"""

from __future__ import annotations

from bisect import bisect_right
from collections import OrderedDict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from operator import itemgetter
from typing import TYPE_CHECKING, NamedTuple

from bunqueue_py.core.memory.shard.ready_queue import LIMIT, Lane, Stamped
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.model.rows import ENTERED, SEQ, JobRow, record_from, size_in_mark, tail_mark

if TYPE_CHECKING:
    from bunqueue_py.core.memory.shard.queue_state import QueueState


HEAD = 1000
"""A lane may always have this many jobs in memory."""
SHARED_BYTES = 10 * 1024 * 1024
"""The memory for the further jobs of all lanes; see `Heads`. A lane that finds it used up gets its
queue's tail."""
PAGE = 256
"""How many jobs are read from the file at a time."""

Numbered = tuple[int, JobRecord]
"""A job's admission number and its record."""
Scan = Callable[[int, int, int, bool], Sequence[JobRow]]
"""Reads a page of one queue's tail; see `Pager.scan_tail`."""
Count = Callable[[range, Sequence[int], int, bool], tuple[int, int]]
"""Counts rows of one queue's tail; see `Pager.count_tail`."""
_seq = itemgetter(0)


def is_tail_copy(record: JobRecord) -> bool:
    """Whether the record stands for a job in a tail, and has not been loaded. Such a record is in
    no index, and is never changed. The job may have been loaded as another record since."""
    return record.result_size < -1


class Totals(NamedTuple):
    """The number of a tail's jobs, their bytes in the backlog, and the highest admission number
    that has entered the tail."""

    jobs: int
    size: int
    last_seq: int


class Timing(NamedTuple):
    """Puts the stored times of the jobs from `first_seq` on onto the engine's timeline: they are
    `lead_ms` ahead of it, and must end up between `earliest_ms` and `latest_ms`."""

    first_seq: int
    lead_ms: int
    earliest_ms: int = 0
    latest_ms: int = LIMIT


@dataclass(slots=True, eq=False)
class _Load:
    """Jobs that leave the tail together, and the state of the tail afterwards. Each load links to
    the next one, so that a `TailView` can find the jobs that have left since it was made."""

    jobs: Sequence[Numbered]
    after: int
    totals: Totals
    next: _Load | None = None


class Tail:
    """The tail of one queue. Guarded by the shard's lock.

    Its jobs are the marked rows whose admission number is above `after` and not in `taken`.
    `recent` has those that are not committed yet, by id and in order. They belong to `lane`, which
    is that of `group`, or the queue's own if `group` is `None`.

    `condemned` has a view for each `obliterate` that is under way. Whoever loads a job of such a
    view deletes the job in the same transaction, so no call can start or change it.
    """

    __slots__ = (
        "_last_load",
        "_prune_at",
        "after",
        "condemned",
        "group",
        "lane",
        "queue",
        "recent",
        "taken",
        "timings",
        "totals",
    )

    def __init__(self, queue: QueueState, after: int, totals: Totals) -> None:
        self.queue = queue
        self.group = queue.tail_group
        self.lane = Lane()
        self.after = after
        self.totals = totals
        self.taken: set[int] = set()
        self.condemned: set[TailView] = set()
        self.recent: OrderedDict[str, Numbered] = OrderedDict()
        self.timings = [Timing(0, 0)]
        self._last_load = _Load((), after, totals)
        self._prune_at = PAGE

    def holds(self, seq: int) -> bool:
        """Whether the job of a marked row with this admission number is still in the tail."""
        return self.after < seq <= self.totals.last_seq and seq not in self.taken

    def add(self, record: JobRecord, seq: int, size: int, now: int) -> None:
        """Adds a new job, which has `size` bytes in the backlog. The caller marks it for the
        file."""
        record.key = seq
        record.result_size = tail_mark(size)
        self.recent[record.id] = seq, record
        jobs, size_before, _ = self.totals
        self.totals = Totals(jobs + 1, size_before + size, seq)
        self.lane.in_file += 1
        if self.group is not None:
            self.update_group(1, now)

    def update_group(self, added: int, now: int) -> None:
        """Tells the tail's group that it has `added` more ready jobs, which may be negative."""
        assert self.group is not None
        groups = self.queue.ensure_groups()
        group = groups.get(self.group)
        groups.ready += added
        groups.update(group, now)
        if added < 0:
            groups.delete_if_empty(group, now)

    def forget_committed(self, rows: Mapping[str, JobRow | None]) -> None:
        """Drops the records of the jobs whose `rows` have just been committed."""
        recent = self.recent
        while recent and (row := rows.get(job_id := next(iter(recent)))) is not None:
            seq, record = recent[job_id]
            timing = self.timings[-1]
            lead_ms = row[ENTERED] - record.entered_ms
            if timing.lead_ms != lead_ms or timing.latest_ms != LIMIT:
                self.timings.append(Timing(seq, lead_ms))
            del recent[job_id]

    def copy_from(self, row: JobRow) -> JobRecord:
        """Returns a record for a row of this tail. Needs no lock."""
        record: JobRecord = record_from(row, self.queue)
        record.key = row[SEQ]
        if self.group is not None:
            record.ensure_own_extras().group = self.group  # A damaged row has lost its group.
        timings = self.timings
        _, lead_ms, earliest_ms, latest_ms = timings[bisect_right(timings, row[SEQ], key=_seq) - 1]
        time_ms = max(earliest_ms, min(row[ENTERED] - lead_ms, latest_ms))
        record.created_ms = record.run_at_ms = record.entered_ms = time_ms
        return record

    def load(
        self, index: dict[str, JobRecord], jobs: Sequence[Numbered], up_to: int = 0
    ) -> list[JobRecord]:
        """Moves those of `jobs` that are still in the tail to `index` and to the lane, and returns
        them. `jobs` is in order, and has all of the tail's jobs up to the number `up_to`."""
        jobs = [job for job in jobs if self.holds(job[0])]
        records = [record for _, record in jobs]
        count, size, last_seq = self.totals
        size -= size_in_mark(sum(record.result_size for record in records), len(records))
        totals = Totals(count - len(records), size, last_seq)
        # From this assignment on, `repair` completes the load if an exception interrupts it.
        self._last_load.next = _Load(jobs, max(self.after, up_to), totals)
        self._complete_load(index)
        self.lane.insert(records)
        self._show_in_lane()
        return records

    def _complete_load(self, index: dict[str, JobRecord]) -> None:
        load = self._last_load.next
        if load is None:
            return
        for seq, record in load.jobs:
            record.result_size = -1
            index[record.id] = record
            self.recent.pop(record.id, None)
            if seq > load.after:
                self.taken.add(seq)
        self.after = load.after
        self.totals = load.totals
        if len(self.taken) > self._prune_at:
            # Make a new set, because a `TailView` may still use the old one.
            self.taken = {seq for seq in self.taken if seq > load.after}
            self._prune_at = PAGE + 2 * len(self.taken)
        self._last_load = load

    @property
    def is_used_up(self) -> bool:
        """Whether no job is left to load. `totals` still counts rows that the file has lost."""
        return self.totals.jobs <= 0 or self.after >= self.totals.last_seq

    def join_lane(self) -> None:
        """Makes the tail part of its lane. Called for a new tail, and when the lane is new."""
        if self.group is None:
            self.lane = self.queue.ready.lane
        else:
            groups = self.queue.ensure_groups()
            self.lane = groups.get(self.group).ready.lane
            groups.order.set_long_lane(self.lane)
            groups.ready += self.totals.jobs
        self._show_in_lane()

    def _show_in_lane(self) -> None:
        """Tells the lane which of its jobs it lacks."""
        lane = self.lane
        lane.in_file = 0 if self.is_used_up else self.totals.jobs
        lane.complete_up_to = self.after

    def repair(self, index: dict[str, JobRecord]) -> None:
        """Completes or undoes the change that an exception has interrupted. Loads the jobs that
        are not committed, since their rows may not be marked for the file. The caller rebuilds the
        queue's lane."""
        self._complete_load(index)
        self.lane.records.clear()
        self.load(index, list(self.recent.values()))
        self.recent.clear()

    def view(self, scan: Scan, count: Count) -> TailView:
        """Returns the jobs that are in the tail now, for reading without the lock."""
        return TailView(self, scan, count, self._last_load)


class TailView:
    """The jobs of a tail at one time. Made under the shard's lock, and read once without it."""

    __slots__ = (
        "_after",
        "_before",
        "_count",
        "_load",
        "_recent",
        "_scan",
        "_taken",
        "last_seq",
        "tail",
    )

    def __init__(self, tail: Tail, scan: Scan, count: Count, last_load: _Load) -> None:
        self.tail = tail
        self.last_seq = tail.totals.last_seq
        self._scan = scan
        self._count = count
        self._load = last_load
        self._after = tail.after
        self._taken = tail.taken
        self._recent = list(tail.recent.values())
        self._before = self._recent[0][0] if self._recent else self.last_seq + 1

    def skip(self, most: int, *, newest_first: bool) -> int:
        """Drops some of the view's first `most` jobs without reading them, and returns how many."""
        most -= len(self._recent)
        if most <= 0:
            return 0
        seqs = range(self._after + 1, self._before)
        skipped, last_seq = self._count(seqs, list(self._taken), most, newest_first)
        if not skipped or self._load.next is not None:
            return 0  # A job that was loaded meanwhile may be missing from the count.
        if newest_first:
            self._before = last_seq
        else:
            self._after = last_seq
        return skipped

    def jobs(self, *, after: int = 0, newest_first: bool = False) -> Iterator[Numbered]:
        """Yields the jobs with an admission number above `after`, in order. Reads the file a page
        at a time. A job that was loaded meanwhile may come as its record in memory."""
        after = max(after, self._after)
        recent = self._recent[bisect_right(self._recent, after, key=_seq) :]
        if newest_first:
            yield from reversed(recent)
        yield from self._committed(after, self._before, newest_first=newest_first)
        if not newest_first:
            yield from recent

    def stamped(self, *, newest_first: bool) -> Iterator[Stamped]:
        """Yields the jobs for a listing, each with the time since which it has been ready."""
        for seq, record in self.jobs(newest_first=newest_first):
            yield record.created_ms, seq, record

    def _committed(self, after: int, before: int, *, newest_first: bool) -> Iterator[Numbered]:
        loaded: dict[int, JobRecord] = {}
        while after + 1 < before:
            rows = self._scan(after, before, PAGE, newest_first)
            page = {r[SEQ]: self.tail.copy_from(r) for r in rows if r[SEQ] not in self._taken}
            # A job that has left the tail since this view was made may have lost its mark.
            while (load := self._load.next) is not None:
                self._load = load  # The earlier loads would keep all their records in memory.
                loaded.update(job for job in load.jobs if after < job[0] < before)
            if len(rows) < PAGE:
                after = before
            elif newest_first:
                before = rows[0][SEQ]
            else:
                after = rows[-1][SEQ]
            for seq in [seq for seq in loaded if not after < seq < before]:
                page[seq] = loaded.pop(seq)
            yield from sorted(page.items(), key=_seq, reverse=newest_first)
