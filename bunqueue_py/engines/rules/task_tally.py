"""`TaskTally` turns the jobs that an engine has read into the rows of `task_overview`."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator
from heapq import nsmallest
from math import ceil

from bunqueue_py._util.durations import optional_datetime
from bunqueue_py.model.figures import TaskOverview
from bunqueue_py.types import JobState

MAX_JOBS = 100_000
"""An engine may stop after this many jobs of one queue and state. It reads finished jobs newest
first, and ready jobs oldest first, so that it always sees the longest wait."""

MAX_NAMES = 1_000
"""How many names of one queue get a row of their own."""

MAX_BATCH_MS = 30
"""A worker prefetches up to 20 ms of work from memory or from a file. The rest is a margin."""

COLUMNS = {
    JobState.DELAYED: "later",
    JobState.WAITING_CHILDREN: "later",
    JobState.WAITING: "waiting",
    JobState.PRIORITIZED: "waiting",
    JobState.ACTIVE: "running",
    JobState.COMPLETED: "completed",
    JobState.FAILED: "dead",
}
"""The field of `TaskOverview` that counts each state."""


class TaskTally:
    """Counts the jobs of one queue by name.

    It creates no object for each name. If every job has its own name, so many objects would start
    a full garbage collection, which stops all threads of a process that holds many jobs.
    """

    def __init__(self, queue: str, max_batch_ms: int = MAX_BATCH_MS) -> None:
        self._queue = queue
        self._max_batch_ms = max_batch_ms
        #: The engine sets this if it has left jobs out.
        self.partial = False
        self._totals = Counter[str]()
        self._counts = {column: Counter[str]() for column in COLUMNS.values()}
        self._ready_since_ms: dict[str, int] = {}
        self._completed_since_ms: int | None = None
        self._run_names: list[str] = []
        self._run_ends_ms: list[int] = []
        self._run_times_ms: list[int] = []

    def add(
        self, state: JobState, name: str, entered_ms: int, started_ms: int | None, count: int = 1
    ) -> None:
        """Counts a job. With `count`, the times are those of the earliest of several jobs, which
        must have equal run times if they are completed."""
        column = COLUMNS[state]
        self._totals[name] += count
        self._counts[column][name] += count
        if column == "waiting":
            if entered_ms <= self._ready_since_ms.get(name, entered_ms):
                self._ready_since_ms[name] = entered_ms
        elif column == "completed":
            if self._completed_since_ms is None or entered_ms < self._completed_since_ms:
                self._completed_since_ms = entered_ms
            if started_ms is not None:
                self._run_names += [name] * count
                self._run_ends_ms += [entered_ms] * count
                self._run_times_ms += [max(0, entered_ms - started_ms)] * count

    def rows(self, now_ms: int) -> list[TaskOverview]:
        """The rows sorted by name, and then the row for all other names if there are too many."""
        totals = self._totals
        listed = set(nsmallest(MAX_NAMES, totals, key=lambda name: (-totals[name], name)))
        run_times_ms: dict[str | None, list[float]] = defaultdict(list)
        for name, run_ms in zip(self._run_names, self._own_times_ms(), strict=True):
            run_times_ms[name if name in listed else None].append(run_ms)
        rows = [self._row(name, [name], run_times_ms[name], now_ms) for name in sorted(listed)]
        if others := [name for name in totals if name not in listed]:
            rows.append(self._row(None, others, run_times_ms[None], now_ms))
        return rows

    def _own_times_ms(self) -> Iterator[float]:
        """Prefetched jobs run one after another, but the stored time of each lasts until the end of
        its batch. So very short runs that ended together share the longest of their times.
        Otherwise a quick and frequent task would seem to take more time than a slow one."""
        sizes = Counter[int]()
        longest_ms = Counter[int]()
        for end_ms, run_ms in zip(self._run_ends_ms, self._run_times_ms, strict=True):
            if run_ms < self._max_batch_ms:
                sizes[end_ms] += 1
                longest_ms[end_ms] = max(longest_ms[end_ms], run_ms)
        for end_ms, run_ms in zip(self._run_ends_ms, self._run_times_ms, strict=True):
            yield longest_ms[end_ms] / sizes[end_ms] if run_ms < self._max_batch_ms else run_ms

    def _row(
        self, row_name: str | None, names: list[str], run_times_ms: list[float], now_ms: int
    ) -> TaskOverview:
        counts = {
            column: sum(by_name.get(name, 0) for name in names)
            for column, by_name in self._counts.items()
        }
        ready_since_ms = min(self._ready_since_ms.get(name, now_ms) for name in names)
        run_times_ms.sort()
        return TaskOverview(
            queue=self._queue,
            name=row_name,
            **counts,
            oldest=max(0, now_ms - ready_since_ms) / 1000 if counts["waiting"] else None,
            run_p50=_percentile(run_times_ms, 50),
            run_p95=_percentile(run_times_ms, 95),
            run_total=round(sum(run_times_ms)) / 1000,
            since=optional_datetime(self._completed_since_ms),
            partial=self.partial,
        )


def _percentile(sorted_ms: list[float], percent: int) -> float | None:
    """The percentile by nearest rank, in seconds."""
    if not sorted_ms:
        return None
    return round(sorted_ms[ceil(len(sorted_ms) * percent / 100) - 1]) / 1000
