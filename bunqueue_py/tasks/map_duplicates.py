"""Lets the rows of a map that have the same deduplication key share one job.

The engine merges only the rows whose job is unfinished. A window of large rows has few rows, so it
would run a key again and again. The map therefore remembers the keys of its last rows itself.
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.row_spec import RowSpec
from bunqueue_py.core.model.rows import without_data


@dataclass
class _First:
    """The first row with a key. `job` is a duplicate without data, and `result` is encoded."""

    position: int
    job: Job
    result: bytes | None = None


class RecentKeys:
    """Remembers the keys of the last `rows` rows, and at most `most_bytes` of their results."""

    def __init__(self, rows: int, most_bytes: int) -> None:
        self._rows = rows
        self._most_bytes = most_bytes
        self._bytes = 0
        self._by_key: OrderedDict[str, _First] = OrderedDict()
        #: by number, the rows in the window that have a remembered key
        self._of_row: dict[int, _First] = {}

    def earlier_job(self, number: int, row: RowSpec) -> Job | None:
        """Returns the job of an earlier row with the same key, which this row then shares."""
        first = self._by_key.get(_key_of(row) or "")
        if first is None or row.position - first.position >= self._rows:
            return None
        self._of_row[number] = first
        return first.job

    def note_job(self, number: int, row: RowSpec, job: Job) -> Job:
        """Notes the job that the engine has added or found for a row. Returns the job to wait for,
        which for a duplicate has no data."""
        key = _key_of(row)
        if key is None:
            return job
        if job.duplicate and (earlier := self.earlier_job(number, row)) is not None:
            return earlier
        self._forget_key(key)
        duplicate = Job.of(job._manager, without_data(job._row), job.state)
        duplicate.duplicate = True
        self._by_key[key] = self._of_row[number] = _First(row.position, duplicate)
        if len(self._by_key) > self._rows:
            self._forget_key(next(iter(self._by_key)))
        return job

    def is_shared(self, number: int, job: Job) -> bool:
        """Whether the row's job is that of an earlier row."""
        return number in self._of_row and self._of_row[number].job is job

    def result_of(self, number: int) -> bytes | None:
        first = self._of_row.get(number)
        return None if first is None else first.result

    def note_read(self, number: int, result: bytes | None) -> None:
        """Notes that a row has left the window, and keeps its result for its later duplicates."""
        first = self._of_row.pop(number, None)
        if first is None or first.result is not None or result is None:
            return
        first.result = result
        if self._by_key.get(first.job.deduplication_key or "") is first:
            self._bytes += len(result)
        while self._bytes > self._most_bytes:
            self._forget_key(next(iter(self._by_key)))

    def _forget_key(self, key: str) -> None:
        if (first := self._by_key.pop(key, None)) is not None:
            self._bytes -= len(first.result or b"")


def _key_of(row: RowSpec) -> str | None:
    """Returns the row's key, unless it has other terms than those of `unique_by`."""
    rule = row.options.get("deduplication")
    return rule.key if rule is not None and rule.mode == "skip" and rule.ttl is None else None
