"""The deadlines of a shard.

A deadline is the time at which:

- a lease, a run's timeout or a job's ttl expires;
- a finished job is deleted, or a dead letter is retried;
- a run without a lease is checked for a stall (kind `STALL`).

A heartbeat does not move a `STALL` deadline, but only records its own time. When the deadline
passes, the next deadline is computed from the latest heartbeat.

Guarded by the shard's lock.
"""

from __future__ import annotations

from heapq import heapify, heappop, heappush
from itertools import count
from typing import TYPE_CHECKING

from bunqueue_py.core.memory.shard.records import Delivery, JobRecord
from bunqueue_py.core.model import job_record
from bunqueue_py.core.model.job_record import BLOCKED, ENDED, PENDING, UNSUCCESSFUL
from bunqueue_py.core.model.queue_settings import StallSettings

if TYPE_CHECKING:
    from bunqueue_py.core.memory.shard.shard import Shard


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
