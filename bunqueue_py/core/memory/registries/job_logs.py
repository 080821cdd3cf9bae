"""`LogStore`: a bounded store for the logs of jobs."""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Iterator
from typing import NamedTuple

from bunqueue_py.core.memory.registries.results import LINES, MAX_BYTES
from bunqueue_py.core.model.job_logs import LogLine
from bunqueue_py.core.util.locks import LEAF, make_lock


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
