"""The sequences of a queue; see `core/model/sequences.py`. Guarded by the shard's lock."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Iterator

from bunqueue_py.core.memory.shard.records import JobRecord


class Sequences:
    """Everything here can be rebuilt from the records. Each method is O(1).

    - `members`: by name, the members of each sequence in the order of their turns, so head first.
    - `behind`: the pending members that are no heads, in the order in which they became pending.
      They are neither among the ready jobs nor among the delayed ones.
    """

    __slots__ = ("behind", "members")

    def __init__(self) -> None:
        # A plain dict would need ever longer to find its first entry as the earlier ones go.
        self.members: dict[str, OrderedDict[str, JobRecord]] = {}
        self.behind: OrderedDict[str, JobRecord] = OrderedDict()

    def __contains__(self, record: JobRecord) -> bool:
        return record.id in self.members.get(_name_of(record), ())

    def append(self, record: JobRecord) -> None:
        members = self.members.get(_name_of(record))
        if members is None:
            members = self.members[_name_of(record)] = OrderedDict()
        members[record.id] = record

    def remove(self, record: JobRecord) -> JobRecord | None:
        """Ends the job's membership, if any. Returns the new head if the job was the head."""
        name = _name_of(record)
        members = self.members.get(name)
        if members is None:
            return None
        was_head = next(iter(members)) == record.id
        members.pop(record.id, None)
        if not members:
            del self.members[name]
        return next(iter(members.values()), None) if was_head else None

    def head_before(self, record: JobRecord) -> JobRecord | None:
        """Returns the head of the job's sequence, if the job is a member and not the head."""
        members = self.members.get(_name_of(record))
        if members is None or record.id not in members:
            return None
        head = next(iter(members.values()))
        return None if head is record else head

    def jobs_behind(self, *, newest_first: bool = False) -> Iterator[JobRecord]:
        return reversed(self.behind.values()) if newest_first else iter(self.behind.values())


def _name_of(record: JobRecord) -> str:
    """Returns "" for a job without a sequence, which is no valid name."""
    return (record.extras and record.extras.sequence) or ""
