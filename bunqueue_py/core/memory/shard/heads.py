"""`Heads`: the memory that a manager's long queues share, before their jobs go to their tails."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from itertools import islice

from bunqueue_py.core.memory.shard import tail
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.util.locks import LEAF, make_lock

_RECORD_BYTES = 500
"""About what a waiting job takes in memory, apart from its data."""


@dataclass(slots=True)
class _Share:
    """The jobs that one lane has beyond its first `HEAD`, and their bytes."""

    jobs: int = 0
    size: int = 0


class Heads:
    """Divides `SHARED_BYTES` among the lanes that have more than `HEAD` jobs in memory.

    A job that leaves its lane reports nothing, so that pulls pay nothing. Instead, the shares are
    cut to the lengths of their lanes when the room seems used up. This object has its own lock,
    under which no other lock is taken.
    """

    def __init__(self, queues: Mapping[str, QueueState]) -> None:
        self._queues = queues
        self._lock = make_lock("heads", LEAF)
        #: by the names of the lane's queue and group
        self._shares: dict[tuple[str, str | None], _Share] = {}
        self._size = 0

    def needs_tail(self, queue: QueueState, group: str | None, data_size: int) -> bool:
        """Whether a new job of a long lane must begin its queue's tail. A queue has only one, so a
        lane that finds no room leaves it to a longer lane. Called under the queue's lock."""
        if self._take_room(queue.name, group, data_size):
            return False
        with self._lock:
            lanes = list(self._shares)
        others = [other for name, other in lanes if name == queue.name]
        length = _length(queue, group)
        return all(_length(queue, other) <= length for other in others)

    def _take_room(self, queue: str, group: str | None, data_size: int) -> bool:
        """Counts one more job of a long lane, or returns `False` if there is no room for it."""
        size = _RECORD_BYTES + data_size
        with self._lock:
            if self._size + size > tail.SHARED_BYTES:
                self._recount()
                if self._size + size > tail.SHARED_BYTES:
                    return False
            share = self._shares.get((queue, group))
            if share is None:
                share = self._shares[queue, group] = _Share()
            share.jobs += 1
            share.size += size
            self._size += size
            return True

    def count_restored(self, queue: QueueState) -> None:
        """Counts the long lanes of a queue that was just read from the file."""
        for group in (None, *(() if queue.groups is None else queue.groups.by_name)):
            ready = queue.ready_of(group)
            if ready is not None and len(ready.lane.records) > tail.HEAD:
                most = tail.SHARED_BYTES // _RECORD_BYTES
                beyond = islice(ready.lane.records, tail.HEAD, tail.HEAD + most)
                sizes = [_RECORD_BYTES + len(record.data) for record in beyond]
                with self._lock:
                    self._shares[queue.name, group] = _Share(len(sizes), sum(sizes))
                    self._size += sum(sizes)

    def _recount(self) -> None:
        shares = {lane: self._remainder(*lane, share) for lane, share in self._shares.items()}
        self._shares = {lane: share for lane, share in shares.items() if share.jobs}
        self._size = sum(share.size for share in shares.values())

    def _remainder(self, name: str, group: str | None, share: _Share) -> _Share:
        """Returns what the lane still uses of its share. Needs no lock of its shard."""
        queue = self._queues.get(name)
        ready = None if queue is None else queue.ready_of(group)
        jobs = 0 if ready is None else min(share.jobs, len(ready.lane.records) - tail.HEAD)
        return _Share(jobs, share.size * jobs // share.jobs) if jobs > 0 else _Share()


def _length(queue: QueueState, group: str | None) -> int:
    ready = queue.ready_of(group)
    return 0 if ready is None else len(ready.lane.records)
