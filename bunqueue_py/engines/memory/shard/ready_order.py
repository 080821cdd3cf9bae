"""`ReadyOrder` lets a listing find the ready jobs of all groups without visiting each group.
Guarded by the shard's lock."""

from __future__ import annotations

from collections.abc import Iterator

from bunqueue_py.engines.memory.shard.records import JobRecord

_Part = dict[JobRecord, bool]
"""An ordered set. Every value is true."""


class ReadyOrder:
    """An index of the ready records of all groups of a queue, for listings.

    It has five parts, each in the order in which its records became ready:

    - `lane`: new FIFO jobs with priority 0.
    - `high`, `low`: jobs with a priority above 0, and the remaining jobs.
    - `high_promoted`, `low_promoted`: used instead of these two for jobs that were delayed.

    Adding and removing are O(1).
    """

    __slots__ = ("high", "high_promoted", "lane", "low", "low_promoted")

    def __init__(self) -> None:
        self.lane: _Part = {}
        self.low: _Part = {}
        self.low_promoted: _Part = {}
        self.high: _Part = {}
        self.high_promoted: _Part = {}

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
        return [reversed(part) if newest_first else iter(part) for part in parts if part]

    def _parts(self, prioritized: bool) -> tuple[_Part, ...]:
        if prioritized:
            return self.high, self.high_promoted
        return self.low, self.low_promoted, self.lane
