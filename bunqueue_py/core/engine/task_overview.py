"""`TaskTally` turns the jobs that an engine has read into the rows of `task_overview`."""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator
from heapq import nsmallest
from math import ceil

from bunqueue_py._arguments import optional_datetime
from bunqueue_py.core.model.figures import TaskOverview
from bunqueue_py.core.model.job_record import AttemptRow, JobRecord
from bunqueue_py.types import FailureReason, JobState

MAX_JOBS = 100_000
"""For `task_overview`, an engine may stop reading after this many jobs of one queue and state. It
reads finished jobs newest first. It reads ready jobs oldest first, so that it always sees the job
that has waited longest."""

MAX_NAMES = 1_000
"""How many job names of one queue get their own row in `task_overview`. All other names share one
row."""

MAX_BATCH_MS = 30
"""A job that ran for less than this may have been prefetched in a batch, so its stored run time may
include other jobs and needs correcting. A worker prefetches up to 20 ms of work from memory or from
a file, and the other 10 ms are a margin."""

MIN_FAILED_MS = 100
"""A failed attempt that is shorter than this does not count towards the task's run time. Its stored
duration may be mostly the wait for the earlier jobs of a prefetched batch."""

LOST_REASONS = (FailureReason.STALLED, FailureReason.WORKER_LOST)
"""Attempts that failed for these reasons do not count towards the task's run time, because their
stored durations include the worker's downtime."""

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

    The values are kept in flat counters and lists, instead of one object per name. If every job has
    its own name, creating that many objects would start a full garbage collection, which pauses all
    threads of a process that holds many jobs.
    """

    def __init__(self, queue: str) -> None:
        self._queue = queue
        #: Whether the counts are incomplete. The engine sets this flag if it has not read all jobs.
        self.partial = False
        self._totals = Counter[str]()
        self._counts = {column: Counter[str]() for column in COLUMNS.values()}
        self._ready_since_ms: dict[str, int] = {}
        self._completed_since_ms: int | None = None
        self._run_names: list[str] = []
        #: The end time of each completed run, in the order of `_run_names`. Runs with the same end
        #: time are treated as one prefetched batch. The entry is `None` for a run that cannot have
        #: been in a batch.
        self._batch_ends_ms: list[int | None] = []
        self._run_times_ms: list[int] = []
        self._failed_ms = Counter[str]()
        self._dead_names: list[str] = []
        self._dead_since_ms: list[int] = []
        self._dead_failed_ms: list[int] = []

    def add_record(self, state: JobState, record: JobRecord, entered_ms: int) -> None:
        may_be_in_batch = not record.options.forbids_prefetch
        self.add(state, record.name, entered_ms, record.started_ms, may_be_in_batch=may_be_in_batch)
        extras = record.extras
        if extras is not None and extras.attempts:
            self.add_failed_time(state, record.name, entered_ms, _failed_time_ms(extras.attempts))

    def add(
        self,
        state: JobState,
        name: str,
        entered_ms: int,
        started_ms: int | None,
        count: int = 1,
        *,
        may_be_in_batch: bool = False,
    ) -> None:
        """Counts `count` jobs with this state and name. For several jobs, pass the timestamps of
        the earliest one. Completed jobs may be counted together only if their run times are
        equal."""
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
                run_ms = max(0, entered_ms - started_ms)
                in_batch = may_be_in_batch and run_ms < MAX_BATCH_MS
                self._run_names += [name] * count
                self._batch_ends_ms += [entered_ms if in_batch else None] * count
                self._run_times_ms += [run_ms] * count

    def add_failed_time(self, state: JobState, name: str, entered_ms: int, failed_ms: int) -> None:
        """Records that the failed attempts of one or more jobs with this state and name took
        `failed_ms` in total. The jobs themselves are counted by `add`."""
        if state is JobState.FAILED:
            self._dead_names.append(name)
            self._dead_since_ms.append(entered_ms)
            self._dead_failed_ms.append(failed_ms)
        else:
            self._failed_ms[name] += failed_ms

    def rows(self, now_ms: int) -> list[TaskOverview]:
        """Returns one row for each job name, sorted by name. If there are more than `MAX_NAMES`
        names, the least frequent ones share a last row, whose name is `None`."""
        totals = self._totals
        listed = set(nsmallest(MAX_NAMES, totals, key=lambda name: (-totals[name], name)))
        run_times_ms: dict[str | None, list[float]] = defaultdict(list)
        for name, run_ms in zip(self._run_names, self._own_times_ms(), strict=True):
            run_times_ms[name if name in listed else None].append(run_ms)
        failed_ms = self._failed_ms + self._recent_dead_times_ms()
        names_by_row: dict[str | None, list[str]] = {name: [name] for name in sorted(listed)}
        if others := [name for name in totals if name not in listed]:
            names_by_row[None] = others
        return [
            self._row(row_name, names, run_times_ms[row_name], failed_ms, now_ms)
            for row_name, names in names_by_row.items()
        ]

    def _recent_dead_times_ms(self) -> Counter[str]:
        """Returns the time that the failed attempts of recent dead letters took, by job name.

        Leaves out jobs that failed before the oldest completed job finished. Dead letters are kept
        for days, but the completed jobs of a busy queue only for minutes. So last week's outage
        would otherwise distort today's run times.
        """
        since_ms = self._completed_since_ms
        times_ms = Counter[str]()
        dead = zip(self._dead_names, self._dead_since_ms, self._dead_failed_ms, strict=True)
        for name, dead_since_ms, failed_ms in dead:
            if since_ms is None or dead_since_ms >= since_ms:
                times_ms[name] += failed_ms
        return times_ms

    def _own_times_ms(self) -> Iterator[float]:
        """Yields the estimated run time of each completed job.

        Prefetched jobs run one after another, but the stored time of each lasts until the end of
        its batch. So very short runs with the same end time are treated as one batch, and their
        longest time is divided equally among them. Otherwise a quick and frequent task would seem
        to take more time than a slow one.
        """
        sizes = Counter[int]()
        longest_ms = Counter[int]()
        for end_ms, run_ms in zip(self._batch_ends_ms, self._run_times_ms, strict=True):
            if end_ms is not None:
                sizes[end_ms] += 1
                longest_ms[end_ms] = max(longest_ms[end_ms], run_ms)
        for end_ms, run_ms in zip(self._batch_ends_ms, self._run_times_ms, strict=True):
            yield run_ms if end_ms is None else longest_ms[end_ms] / sizes[end_ms]

    def _row(
        self,
        row_name: str | None,
        names: list[str],
        run_times_ms: list[float],
        failed_ms: Counter[str],
        now_ms: int,
    ) -> TaskOverview:
        counts = {
            column: sum(by_name.get(name, 0) for name in names)
            for column, by_name in self._counts.items()
        }
        ready_since_ms = min(self._ready_since_ms.get(name, now_ms) for name in names)
        run_times_ms.sort()
        total_ms = sum(run_times_ms) + sum(failed_ms[name] for name in names)
        return TaskOverview(
            queue=self._queue,
            name=row_name,
            **counts,
            oldest=max(0, now_ms - ready_since_ms) / 1000 if counts["waiting"] else None,
            run_p50=_percentile(run_times_ms, 50),
            run_p95=_percentile(run_times_ms, 95),
            run_total=round(total_ms) / 1000,
            since=optional_datetime(self._completed_since_ms),
            partial=self.partial,
        )


def _failed_time_ms(attempts: Iterable[AttemptRow]) -> int:
    times_ms = (
        attempt.failed_ms - attempt.started_ms
        for attempt in attempts
        if attempt.started_ms is not None and attempt.failure.reason not in LOST_REASONS
    )
    return sum(time_ms for time_ms in times_ms if time_ms >= MIN_FAILED_MS)


def _percentile(sorted_ms: list[float], percent: int) -> float | None:
    """The percentile by nearest rank, in seconds."""
    if not sorted_ms:
        return None
    return round(sorted_ms[ceil(len(sorted_ms) * percent / 100) - 1]) / 1000
