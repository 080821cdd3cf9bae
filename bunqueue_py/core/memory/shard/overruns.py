"""The runs of a queue that have ended while their handlers go on.

An overrun is a worker's run that has timed out or was cancelled, and whose handler may not have
returned. It keeps its place in the concurrency limits, and no job with its id, custom id,
deduplication key or sequence starts beside it. It lasts until the worker reports the handler's
return, and at most for one more lease. A file stores the overruns of connected processes, which
outlast its owner.
"""

from __future__ import annotations

from collections import Counter
from typing import NamedTuple

from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.model.sequences import sequence_of

Name = tuple[str, str]

OVERRUN_KIND = "overrun"
"""The kind of the stored rows. Their body is [names, group, lease, process]."""


class Overrun(NamedTuple):
    names: list[Name]
    group: str | None
    until_ms: int
    #: the number of the connected process that runs the handler, or 0
    process: int
    #: the ids of the calls of `on_failure` that wait for it. Not stored, since they are delayed
    #: only until `until_ms` anyway
    calls: list[str]


def names_of(record: JobRecord) -> list[Name]:
    """The values that a job must not share with an overrun."""
    names = {"id": record.id, "custom id": record.custom_id, "key": record.unique_key}
    names["sequence"] = sequence_of(record)
    return [(kind, name) for kind, name in names.items() if name is not None]


def overrun_key(queue: str, token: str) -> str:
    return f"{queue}\0{token}"


class Overruns:
    """`by_token` has the overruns. The other fields are derived from it:

    - `names`, `groups`: how many overruns have each name, and each group.
    - `next_ms`: no overrun expires before this time.
    """

    __slots__ = ("by_token", "groups", "names", "next_ms")

    def __init__(self) -> None:
        self.by_token: dict[str, Overrun] = {}
        self.names: Counter[Name] = Counter()
        self.groups: Counter[str | None] = Counter()
        self.next_ms = 0

    def add(self, token: str, overrun: Overrun) -> None:
        if not self.by_token or overrun.until_ms < self.next_ms:
            self.next_ms = overrun.until_ms
        self.by_token[token] = overrun
        self.names.update(overrun.names)
        self.groups[overrun.group] += 1

    def pop(self, token: str) -> Overrun | None:
        overrun = self.by_token.pop(token, None)
        if overrun is not None:
            for name in overrun.names:
                self.names[name] -= 1
                if not self.names[name]:
                    del self.names[name]
            self.groups[overrun.group] -= 1
            if not self.groups[overrun.group]:
                del self.groups[overrun.group]
        return overrun

    def expired(self, now: int) -> list[str]:
        """Returns the tokens of the overruns whose time is up. The caller must pop them."""
        if now < self.next_ms:
            return []
        times_ms = [overrun.until_ms for overrun in self.by_token.values()]
        self.next_ms = min([ms for ms in times_ms if ms > now], default=now)
        return [token for token, overrun in self.by_token.items() if overrun.until_ms <= now]

    def of_job(self, job_id: str) -> Overrun | None:
        """Returns the job's overrun, if it has one."""
        name = ("id", job_id)
        # The job's own overrun has usually just been added.
        overruns = reversed(self.by_token.values()) if name in self.names else ()
        return next((each for each in overruns if name in each.names), None)

    def hold_back(self, record: JobRecord) -> bool:
        """Whether the job must wait for an overrun, whatever the limits allow."""
        return not self.names.keys().isdisjoint(names_of(record))

    def recount(self) -> None:
        """Derives the other fields again, after an exception has interrupted a change."""
        overruns = self.by_token.values()
        self.names = Counter([name for overrun in overruns for name in overrun.names])
        self.groups = Counter([overrun.group for overrun in overruns])
        self.next_ms = min([overrun.until_ms for overrun in overruns], default=0)
