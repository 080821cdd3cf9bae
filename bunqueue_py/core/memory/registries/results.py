"""`ResultStore`: a bounded store for the results of completed jobs."""

from __future__ import annotations

from collections import OrderedDict
from heapq import heappop, heappush

from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.util.locks import LEAF, make_lock

LINES = 100
"""Maximum number of lines that are kept of each job, the newest ones."""
MAX_BYTES = 64 * 1024 * 1024


class ResultStore:
    """The encoded results in memory.

    Without a file, `held` has the result of every job that still exists. All other results are in a
    cache of those that were used most recently: at most `limit`, and `max_bytes` in all. The cache
    is a plain `OrderedDict`, because a cache class would cost several times as much.
    """

    __slots__ = (
        "_ends",
        "_erased",
        "_limit",
        "_lock",
        "_max_bytes",
        "_results",
        "held",
        "in_file",
        "pinned",
        "size",
    )

    def __init__(self, limit: int, max_bytes: int) -> None:
        #: Results that stay until `release`, `erase` or `drop`. Adding one needs no lock.
        self.held: dict[str, bytes] = {}
        #: Results that a dependent job may still read. They are never evicted, and do not count
        #: against `limit` or `max_bytes`.
        self.pinned: dict[str, bytes] = {}
        #: The results that dependents read from the row of their job's tombstone, and so need no
        #: pin. Each id maps to its job's queue, and is changed under the lock of that shard.
        self.in_file: dict[str, str] = {}
        #: The ids of the pinned results that `unpin` deletes.
        self._erased: set[str] = set()
        #: A heap of the times and ids from `release_until`. Some of these results may be gone.
        self._ends: list[tuple[int, str]] = []
        self._limit = limit
        self._max_bytes = max_bytes
        #: The total size in bytes of the results in the cache.
        self.size = 0
        self._lock = make_lock("results", LEAF)
        self._results: OrderedDict[str, bytes] = OrderedDict()

    def __len__(self) -> int:
        return len(self._results)

    def set_limits(self, limit: int, max_bytes: int) -> None:
        """Changes the limits of the cache, and evicts the results beyond them."""
        with self._lock:
            self._limit = limit
            self._max_bytes = max_bytes
            self._make_room()

    def put(self, job_id: str, data: bytes) -> None:
        """Caches the result, and evicts the least recently used results if a limit is exceeded."""
        with self._lock:
            results = self._results
            if job_id in results:
                self.size -= len(results[job_id])
            results[job_id] = data
            self.size = size = self.size + len(data)
            if size > self._max_bytes or len(results) > self._limit:
                self._make_room()

    def release(self, job_id: str) -> None:
        """Moves the held result of a deleted job to the cache, unless the result is pinned."""
        with self._lock:
            data = self.held.get(job_id)
            if data is None:
                return
            if job_id not in self.pinned:
                self._cache(job_id, data)
            del self.held[job_id]

    def _cache(self, job_id: str, data: bytes) -> None:
        before = self._results.pop(job_id, None)
        self._results[job_id] = data
        self.size += len(data) - (0 if before is None else len(before))
        if self.size > self._max_bytes or len(self._results) > self._limit:
            self._make_room()

    def _make_room(self) -> None:
        # The last result stays even if it exceeds `max_bytes`, so that it can still be read.
        results = self._results
        while len(results) > self._limit or (self.size > self._max_bytes and len(results) > 1):
            _, data = results.popitem(last=False)
            self.size -= len(data)

    def get(self, job_id: str) -> bytes | None:
        """Returns the encoded result, or `None`. The result becomes the most recently used one."""
        with self._lock:
            data = self._results.get(job_id)
            if data is not None:
                self._results.move_to_end(job_id)
                return data
            return self.held.get(job_id, self.pinned.get(job_id))

    def drop(self, job_id: str) -> None:
        """Deletes the result, if there is one."""
        with self._lock:
            self._drop_unpinned(job_id)
            if self.pinned:
                self.pinned.pop(job_id, None)
                self._erased.discard(job_id)

    def erase(self, job_id: str) -> None:
        """Deletes the result of a deleted job. A pinned result stays until `unpin`."""
        with self._lock:
            if job_id in self.pinned:
                self._erased.add(job_id)
            self._drop_unpinned(job_id)

    def release_until(self, job_id: str, due_ms: int, now: int) -> None:
        """Like `release`, for a result that `erase_due` must erase at that time."""
        if due_ms <= now:
            self.erase(job_id)
            return
        self.release(job_id)
        with self._lock:
            cached, pinned = self._results, self.pinned
            if len(self._ends) > 2 * (len(cached) + len(pinned)) + 64:
                self._ends = sorted(e for e in self._ends if e[1] in cached or e[1] in pinned)
            heappush(self._ends, (due_ms, job_id))

    def next_erasure_ms(self) -> int | None:
        """Returns when `erase_due` has work to do, or `None`."""
        first = self._ends[:1]
        return first[0][0] if first else None

    def erase_due(self, now: int) -> None:
        """Erases the results whose time has come."""
        while (first := self._ends[:1]) and first[0][0] <= now:
            self.erase(first[0][1])
            with self._lock:
                if self._ends[:1] == first:
                    heappop(self._ends)

    def ids(self) -> set[str]:
        """Returns the ids of the cached and the pinned results."""
        with self._lock:
            return {*self._results, *self.pinned}

    def _drop_unpinned(self, job_id: str) -> None:
        self.held.pop(job_id, None)
        data = self._results.pop(job_id, None)
        if data is not None:
            self.size -= len(data)

    def pin(self, job_id: str, data: bytes | None = None) -> None:
        """Protects the job's result from eviction until `unpin`.

        `data` is the result as it was read from the file. It is used only if the store has no
        result of the job, because the job may have run again since the read.
        """
        with self._lock:
            kept = self._results.pop(job_id, None)
            if kept is not None:
                self.size -= len(kept)
                self.pinned[job_id] = kept
            elif (data := self.held.get(job_id, data)) is not None:
                self.pinned.setdefault(job_id, data)

    def unpin(self, job_id: str) -> None:
        """Ends the protection of a pinned result. Unless the result is held or was erased, it
        becomes the most recently used result in the cache."""
        if job_id not in self.pinned:
            return
        with self._lock:
            data = self.pinned.get(job_id)
            if data is None:
                return
            # Store the result before unpinning it, so that other threads always find it.
            if job_id not in self.held and job_id not in self._erased:
                self._cache(job_id, data)
            del self.pinned[job_id]
            self._erased.discard(job_id)


TombstoneFields = tuple[str, int, bool, Failure | None, str | None]
"""The fields of a `Tombstone`, which may be in a plain tuple. A plain tuple is faster to create,
and the garbage collector can skip it."""
