"""The results of completed jobs, tombstones of deleted jobs, and the logs of jobs. All three are
bounded."""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Iterator, Mapping
from heapq import heappop, heappush
from typing import NamedTuple

from bunqueue_py.core.model.codec import LogLine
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


class Tombstone(NamedTuple):
    """What is remembered of a finished job that was deleted. `failure` is `None` if it
    completed. `name` is `None` if an earlier release has stored the tombstone."""

    queue: str
    finished_ms: int
    has_result: bool
    failure: Failure | None
    name: str | None = None


TombstoneFields = tuple[str, int, bool, Failure | None, str | None]
"""The fields of a `Tombstone`, which may be in a plain tuple. A plain tuple is faster to create,
and the garbage collector can skip it."""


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


class _LeftLines(NamedTuple):
    """The older lines of a log, which only the file has."""

    numbers: range
    size: int


class LogStore:
    """The logs of the `limit` jobs that have logged most recently. Keeps the newest 100 lines of
    each job, and at most 64 MiB in total. The logs of dead letters are held beyond both limits.
    Lines that were left to the file count like the others."""

    __slots__ = ("_limit", "_lock", "held_size", "in_file", "jobs", "recent", "size")

    def __init__(self, limit: int) -> None:
        self._limit = limit
        self._lock = make_lock("logs", LEAF)
        #: The log lines by job id. Testing whether a job has a log needs no lock.
        self.jobs: dict[str, deque[LogLine]] = {}
        #: by job id, the lines that come before those in `jobs`
        self.in_file: dict[str, _LeftLines] = {}
        #: the ids of the logs that are not held, least recently written first
        self.recent: OrderedDict[str, None] = OrderedDict()
        #: the approximate size in bytes of all lines, and of the held ones
        self.size = 0
        self.held_size = 0

    def __len__(self) -> int:
        return len(self.jobs)

    def set_limit(self, limit: int) -> None:
        """Changes the limit. The next `add` evicts the logs beyond it."""
        self._limit = limit

    def add(self, job_id: str, level: str, at_ms: int, text: str) -> tuple[LogLine, dict[str, int]]:
        """Adds a line. Returns it, and the jobs whose logs were deleted to make room, each with its
        number of lines."""
        with self._lock:
            lines = self.jobs.get(job_id)
            if lines is None:
                lines = self.jobs[job_id] = deque(maxlen=LINES)
                self.recent[job_id] = None
            elif job_id in self.recent:
                self.recent.move_to_end(job_id)
            else:
                self._release(job_id)
            if len(lines) == LINES:
                self.size -= _size_of_line(lines[0])
            line = LogLine(self._total(job_id), level, at_ms, text)
            if job_id in self.in_file and self._count(job_id) == LINES:
                self._forget_oldest_in_file(job_id)
            lines.append(line)
            self.size += _size_of_line(line)
            return line, self._make_room()

    def _forget_oldest_in_file(self, job_id: str) -> None:
        numbers, size = self.in_file[job_id]
        average = size // len(numbers)
        self.size -= average
        if len(numbers) > 1:
            self.in_file[job_id] = _LeftLines(numbers[1:], size - average)
        else:
            del self.in_file[job_id]

    def _total(self, job_id: str) -> int:
        """The number of lines that the job has ever logged."""
        lines = self.jobs.get(job_id)
        return lines[-1].number + 1 if lines else self.numbers_in_file(job_id).stop

    def _count(self, job_id: str) -> int:
        return len(self.jobs.get(job_id, ())) + len(self.numbers_in_file(job_id))

    def _size_of(self, job_id: str) -> int:
        left = self.in_file.get(job_id)
        return sum(map(_size_of_line, self.jobs.get(job_id, ()))) + (left.size if left else 0)

    def _delete(self, job_id: str) -> int:
        count = self._count(job_id)
        self.size -= self._size_of(job_id)
        self.in_file.pop(job_id, None)
        self.jobs.pop(job_id, None)
        return count

    def numbers_in_file(self, job_id: str) -> range:
        """The numbers of the job's lines that only the file has."""
        left = self.in_file.get(job_id)
        return range(0) if left is None else left.numbers

    def leave_to_file(self, job_id: str) -> None:
        """Drops the job's lines from memory. Their rows must be marked for the file."""
        with self._lock:
            if self.jobs.get(job_id):
                total = self._total(job_id)
                left = _LeftLines(range(total - self._count(job_id), total), self._size_of(job_id))
                self.in_file[job_id], self.jobs[job_id] = left, deque(maxlen=LINES)

    def size_in_memory(self) -> int:
        """The approximate size in bytes of the lines that were not left to the file."""
        with self._lock:
            return self.size - sum(left.size for left in self.in_file.values())

    def _make_room(self) -> dict[str, int]:
        gone: dict[str, int] = {}
        recent = self.recent
        while len(recent) > self._limit or (
            self.size - self.held_size > MAX_BYTES and len(recent) > 1
        ):
            job_id, _ = recent.popitem(last=False)
            gone[job_id] = self._delete(job_id)
        return gone

    def restore(self, job_id: str, lines: list[LogLine], *, is_held: bool) -> dict[str, int]:
        """Restores a job's log from the lines that were read from the file. Returns the ids of the
        jobs whose logs were evicted to make room, each with its number of lines."""
        with self._lock:
            self.jobs[job_id] = kept = deque(lines, LINES)
            size = sum(map(_size_of_line, kept))
            self.size += size
            if is_held:
                self.held_size += size
            else:
                self.recent[job_id] = None
            return self._make_room()

    def hold(self, job_id: str) -> None:
        """Keeps the job's log, if it has one, until it is released or dropped."""
        with self._lock:
            if job_id in self.recent:
                del self.recent[job_id]
                self.held_size += self._size_of(job_id)

    def release(self, job_id: str) -> None:
        """Lets later lines of other jobs evict the job's log again."""
        if job_id in self.jobs:
            with self._lock:
                self._release(job_id)

    def _release(self, job_id: str) -> None:
        if job_id in self.jobs and job_id not in self.recent:
            self.recent[job_id] = None
            self.held_size -= self._size_of(job_id)

    def page(self, job_id: str, offset: int, limit: int) -> tuple[list[LogLine], int]:
        """Returns up to `limit` of the job's lines in memory, skipping the first `offset`. Also
        returns the number of lines that the job has ever logged, including lines that are no longer
        stored."""
        with self._lock:
            return list(self.jobs.get(job_id, ()))[offset : offset + limit], self._total(job_id)

    def drop(self, job_id: str) -> int:
        """Deletes the job's log; returns how many lines it had."""
        with self._lock:
            self._release(job_id)
            self.recent.pop(job_id, None)
            return self._delete(job_id)

    def lines(self) -> Iterator[tuple[str, list[LogLine]]]:
        """Every job that has a log, with its lines in memory."""
        with self._lock:
            logs = [(job_id, list(lines)) for job_id, lines in self.jobs.items()]
        return iter(logs)


def _size_of_line(line: LogLine) -> int:
    return len(line.text) + 100
