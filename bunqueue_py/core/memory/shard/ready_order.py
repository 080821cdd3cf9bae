"""`ReadyOrder` lets a listing find the ready jobs of all groups without visiting each group.
Guarded by the shard's lock."""

from __future__ import annotations

from collections.abc import Iterator

from bunqueue_py.core.memory.shard.ready_queue import Lane, stamped
from bunqueue_py.core.memory.shard.records import JobRecord

_Part = dict[JobRecord, bool]
"""An ordered set. Every value is true."""


class ReadyOrder:
    """An index of the ready records of all groups of a queue, for listings.

    It has five parts, each in the order in which its records became ready:

    - `lane`: new FIFO jobs with priority 0.
    - `high`, `low`: jobs with a priority above 0, and the remaining jobs.
    - `high_promoted`, `low_promoted`: used instead of these two for jobs that were delayed.

    Adding and removing are O(1). The jobs of `long_lane` are in no part, and are listed from that
    lane itself. It belongs to the group that last had the queue's tail, from which jobs are loaded
    in any order.
    """

    __slots__ = ("high", "high_promoted", "lane", "long_lane", "low", "low_promoted")

    def __init__(self) -> None:
        self.lane: _Part = {}
        self.low: _Part = {}
        self.low_promoted: _Part = {}
        self.high: _Part = {}
        self.high_promoted: _Part = {}
        self.long_lane = Lane()

    def __contains__(self, record: JobRecord) -> bool:
        return any(record in part for part in self._parts(record.priority > 0))

    def set_long_lane(self, lane: Lane) -> None:
        """Makes a group's lane the `long_lane`. O(ready jobs) if it was another one before."""
        if lane is self.long_lane:
            return
        for record in lane.live():
            self.lane.pop(record, None)
        if former := list(self.long_lane.live()):
            in_order = sorted([*self.lane, *former], key=lambda record: stamped(record)[:2])
            self.lane = dict.fromkeys(in_order, True)
        self.long_lane = lane

    def push(self, record: JobRecord, *, by_time: bool = False) -> None:
        """Adds a record to this index after it was pushed on its group's heap of ready jobs.
        `by_time` says that the job was delayed and has become due."""
        if record.priority > 0:
            part = self.high_promoted if by_time else self.high
        else:
            part = self.low_promoted if by_time else self.low
        part[record] = True

    def remove(self, record: JobRecord) -> None:
        for part in self._parts(record.priority > 0):
            if part.pop(record, False):
                return

    def entered(
        self, *, prioritized: bool, newest_first: bool = False
    ) -> list[Iterator[JobRecord]]:
        """Returns iterators over the records, each in the order in which they became ready.
        `prioritized` selects the records with a priority above 0, or else the others."""
        parts = self._parts(prioritized)
        streams = [reversed(part) if newest_first else iter(part) for part in parts if part]
        if not prioritized and len(self.long_lane.records) > self.long_lane.stale:
            streams.append(self.long_lane.live(newest_first=newest_first))
        return streams

    def _parts(self, prioritized: bool) -> tuple[_Part, ...]:
        if prioritized:
            return self.high, self.high_promoted
        return self.low, self.low_promoted, self.lane
