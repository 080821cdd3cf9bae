"""`TombstoneStore`: a bounded store for what is remembered of deleted jobs."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import NamedTuple

from bunqueue_py.core.memory.registries.results import TombstoneFields
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.util.locks import LEAF, make_lock


class Tombstone(NamedTuple):
    """What is remembered of a finished job that was deleted. `failure` is `None` if it
    completed. `name` is `None` if an earlier release has stored the tombstone."""

    queue: str
    finished_ms: int
    has_result: bool
    failure: Failure | None
    name: str | None = None


class TombstoneStore:
    """The newest 50,000 to 51,000 tombstones, which record the outcomes of deleted jobs.

    They are kept in dictionaries of 1,000 entries, and the oldest dictionary is dropped as a whole.
    Evicting single entries from one large dictionary would be slow, since old entries are no longer
    in the CPU's caches.
    """

    LIMIT = 50_000
    CHUNK = 1_000
    __slots__ = ("_chunks", "_filled", "_last_results", "_lock", "pinned")

    def __init__(self) -> None:
        #: Tombstones that a dependent job may still need. They do not count against `LIMIT`.
        self.pinned: dict[str, Tombstone] = {}
        self._lock = make_lock("tombstones", LEAF)
        self._chunks: deque[dict[str, TombstoneFields]] = deque([{}], self.LIMIT // self.CHUNK + 1)
        #: How many chunks have been filled so far.
        self._filled = 0
        #: By queue, the value of `_filled` at its latest tombstone of a job with a result.
        self._last_results: dict[str, int] = {}

    def __len__(self) -> int:
        with self._lock:
            return sum(map(len, self._chunks))

    def put(self, job_id: str, tombstone: TombstoneFields) -> None:
        """Stores the tombstone, and evicts the oldest tombstones if the store is full."""
        newest = self._chunks[-1]
        newest[job_id] = tombstone  # This assignment is atomic, so it needs no lock.
        if tombstone[2]:
            self._last_results[tombstone[0]] = self._filled
        if len(newest) >= self.CHUNK:
            with self._lock:
                if newest is self._chunks[-1]:
                    self._add_chunk()

    def _add_chunk(self) -> None:
        self._chunks.append({})
        self._filled += 1
        for queue, filled in self._last_results.copy().items():
            if filled < self._filled - len(self._chunks):
                self._forget_results(queue, filled)

    def _forget_results(self, queue: str, filled: int) -> None:
        # `put` takes no lock, and may have noted a newer tombstone of the queue meanwhile.
        latest = self._last_results.pop(queue)
        if latest != filled:
            self._last_results.setdefault(queue, latest)

    def get(self, job_id: str) -> Tombstone | None:
        """The tombstone, or `None`. If the job was deleted twice, the newer one."""
        with self._lock:
            if self.pinned and job_id in self.pinned:
                return self.pinned[job_id]
            for chunk in reversed(self._chunks):
                fields = chunk.get(job_id)
                if fields is not None:
                    return Tombstone(*fields)
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue
        return None

    def may_have_results(self, queue: str) -> bool:
        """Returns False if none of the queue's deleted jobs has completed with a result."""
        return queue in self._last_results or bool(self.pinned)

    def of_queue(self, queue: str, job_ids: set[str]) -> list[str]:
        """Returns those of the ids that belong to deleted jobs of the queue. Changes `job_ids`."""
        with self._lock:
            parts: list[Mapping[str, TombstoneFields]] = [*self._chunks, self.pinned]
        found: list[str] = []
        while parts and job_ids:
            part = parts.pop()
            known = job_ids.intersection(part)
            found += [each for each in known if (fields := part.get(each)) and fields[0] == queue]
            job_ids -= known
        return found

    def discard(self, job_id: str) -> None:
        """Deletes the job's tombstone, unless it is pinned."""
        for chunk in self._chunks.copy():
            chunk.pop(job_id, None)

    def pin(self, job_id: str, tombstone: Tombstone) -> None:
        """Keeps the tombstone until `unpin`."""
        with self._lock:
            self.pinned[job_id] = tombstone

    def unpin(self, job_id: str) -> None:
        """Lets a pinned tombstone be evicted again. It becomes the newest tombstone."""
        tombstone = self.pinned.get(job_id)
        if tombstone is not None:
            # Store the tombstone before unpinning it, so that other threads always find it.
            self.put(job_id, tombstone)
            with self._lock:
                if self.pinned.get(job_id) is tombstone:
                    del self.pinned[job_id]
