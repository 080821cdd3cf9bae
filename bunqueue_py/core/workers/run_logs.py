"""The observers that log the runs of a worker."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from logging import DEBUG, INFO

from bunqueue_py.core.clock import Clock
from bunqueue_py.core.engine.alarms import NEVER, Alarm, DueTime
from bunqueue_py.core.engine.failure_log import UNKNOWN_WAIT, FailureLog
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import timeout_failure, undecodable_of
from bunqueue_py.core.model.rows import NAME, RUN_AT, STARTED
from bunqueue_py.core.util.display import counted, time_span
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.log_throttle import PERIOD_MS
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.workers.run_reporter import RunEnd, RunObserver
from bunqueue_py.core.workers.verdicts import expects_retry
from bunqueue_py.types import FailureReason

_worker_log = get_logger("bunqueue_py.worker")

STACKS_OF_TASK = 10
STACKS_IN_ALL = 100
"""The most stack traces that are logged in a minute: `STACKS_OF_TASK` for each pair of task and
outcome, and `STACKS_IN_ALL` in total. When a server hangs, thousands of jobs may time out at the
same line."""


class StackLog(RunObserver):
    wants_completed = False

    def __init__(self, clock: Clock) -> None:
        self._now = clock.timeline_ms
        self._lock = make_lock("stack log", LEAF)
        self._period_ends_ms = 0
        self._shown: Counter[tuple[str, str]] = Counter()

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        job = jobs[0]
        if not end.stack or not self._is_within_limit((job.name, end.outcome)):
            return
        _worker_log.warning(
            "queue %r: job %r (%s) was here when %s (most recent call last):\n%s",
            job.queue,
            job.name,
            job.id,
            "it timed out" if end.outcome == "timeout" else "the shutdown stopped waiting",
            "\n".join(end.stack),
            extra={"queue": job.queue, "job_id": job.id},
        )

    def _is_within_limit(self, kind: tuple[str, str]) -> bool:
        now = self._now()
        with self._lock:
            if now >= self._period_ends_ms:
                self._period_ends_ms = now + PERIOD_MS
                self._shown.clear()
            if self._shown[kind] >= STACKS_OF_TASK or self._shown.total() >= STACKS_IN_ALL:
                return False
            self._shown[kind] += 1
            return True


class WorkerFailureLog(RunObserver):
    """Logs a worker's failed runs in the worker's own process, if the engine's line about the
    failure appears only in another process."""

    wants_completed = False

    def __init__(self, engine: Callable[[], Engine]) -> None:
        self._engine = engine
        self._now = engine().clock.timeline_ms
        # `_summary` holds the time at which the next summary of failures is logged. Its `Alarm`
        # would normally wake a thread, but is unused here, since `beat` checks the time.
        self._summary = DueTime(Alarm())
        self._log = FailureLog(self._summary, self._now, is_worker_copy=True)

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        timed_out = end.outcome == "timeout"
        if end.failure is None and not timed_out:
            return
        engine = self._engine()
        for job in jobs:
            if not engine.logs_failure_here(job.token, timed_out=timed_out):
                self._log_failure(job, end)
                engine.beat_at(self._summary.due_ms)

    def _log_failure(self, job: Job, end: RunEnd) -> None:
        attempt = job.attempts_made + 1
        failure = end.failure
        will_retry = end.will_retry
        if failure is None:
            failure = timeout_failure(job._options.timeout_ms or 0)
            will_retry = expects_retry(job)
        elif end.error is not None and undecodable_of(end.error) == job.id:
            failure = failure._replace(reason=FailureReason.UNDECODABLE)
        elif failure.reason is FailureReason.UNKNOWN and not will_retry:
            failure = failure._replace(reason=FailureReason.MAX_ATTEMPTS_EXCEEDED)
        wait_ms = UNKNOWN_WAIT if will_retry else None
        self._log.failed(job.queue, job.name, job.id, (attempt, job.max_attempts), failure, wait_ms)

    def beat(self) -> int | None:
        if self._summary.take(self._now()) is not None:
            self._log.sum_up()
        due_ms = self._summary.due_ms
        return None if due_ms == NEVER else due_ms

    def closed(self) -> None:
        self._log.sum_up()


_log = get_logger("bunqueue_py.runs")

SUMMARY_PERIOD_MS = 1_000
LINES_IN_PERIOD = 20
"""How many completed jobs get their own line in each period. Further jobs are summarized, because a
line costs more than a short job."""
TASKS_IN_SUMMARY = 20
"""The most tasks that a summary names. An application may give each job a name of its own."""

_ENDINGS = {
    "failed": "failed",
    "lost": "lost its process",
    "postponed": "was postponed",
    "timeout": "timed out",
    "stalled": "stalled",
    "cancelled": "was cancelled",
    "lock_lost": "lost its lock",
    "abandoned": "was given up by the shutdown",
}

_Durations = dict[str, list[int]]
"""For each task, the nanoseconds that its handlers took."""


class RunLog(RunObserver):
    """Logs completed jobs at INFO, and every start and end of a run at DEBUG. Job data, results
    and the texts of errors are never logged here."""

    def __init__(self, queue: str, engine: Callable[[], Engine]) -> None:
        self._queue = queue
        self._engine = engine
        self._now = engine().clock.timeline_ms
        self._lock = make_lock("run log", LEAF)
        self._period_ends_ms = 0
        self._lines_left = 0
        self._unlogged: _Durations = {}

    def started(self, job: Job) -> None:
        if _log.isEnabledFor(DEBUG):
            _log_job(DEBUG, job, "started attempt %d", job.attempts_made + 1)

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        if not _log.isEnabledFor(INFO):
            return
        if end.outcome == "completed":
            self._completed(jobs)
        elif _log.isEnabledFor(DEBUG):
            cause = "" if end.error is None else f" ({type(end.error).__name__})"
            for job in jobs:
                took = _duration(job._run.handler_ns / 1e9)
                _log_job(DEBUG, job, "%s after %s%s", _ENDINGS[end.outcome], took, cause)

    def _completed(self, jobs: Sequence[Job]) -> None:
        if self._lines_left or self._now() >= self._period_ends_ms:
            lines = self._take_lines(len(jobs))
            for job in jobs[:lines]:
                _log_completed(INFO, job)
            jobs = jobs[lines:]
            if not jobs:
                return
        with self._lock:
            unlogged = self._unlogged
            begins_summary = not unlogged
            for job in jobs:
                try:
                    unlogged[job._row[NAME]].append(job._run.handler_ns)
                except KeyError:
                    unlogged[job._row[NAME]] = [job._run.handler_ns]
        if _log.isEnabledFor(DEBUG):
            for job in jobs:
                _log_completed(DEBUG, job)
        if begins_summary:
            # Schedule a call of `beat`, which logs the summary even if no further job completes.
            self._engine().beat_at(self._period_ends_ms)

    def _take_lines(self, wanted: int) -> int:
        """Reserves up to `wanted` log lines of the `LINES_IN_PERIOD` that each period allows, and
        returns how many it got. If the period has ended, first logs its summary and begins a new
        one."""
        now = self._now()
        if now >= self._period_ends_ms:
            self._log_summary()
        with self._lock:
            if now >= self._period_ends_ms:
                self._period_ends_ms = now + SUMMARY_PERIOD_MS
                self._lines_left = LINES_IN_PERIOD
            lines = min(wanted, self._lines_left)
            self._lines_left -= lines
        return lines

    def beat(self) -> int | None:
        if self._now() >= self._period_ends_ms:
            self._log_summary()
        return self._period_ends_ms if self._unlogged else None

    def closed(self) -> None:
        self._log_summary()

    def _log_summary(self) -> None:
        with self._lock:
            unlogged, self._unlogged = self._unlogged, {}
        if unlogged:
            jobs = counted(sum(map(len, unlogged.values())), "more job")
            text = "queue %r: %s completed: %s"
            extra = {"queue": self._queue, "job_id": "-"}
            _log.info(text, self._queue, jobs, _by_task(unlogged), extra=extra)


def _by_task(durations: _Durations) -> str:
    busiest_first = sorted(durations.items(), key=lambda item: -len(item[1]))
    parts = []
    for name, times_ns in busiest_first[:TASKS_IN_SUMMARY]:
        mean = _duration(sum(times_ns) / len(times_ns) / 1e9)
        parts.append(f"{len(times_ns):,} of {name!r} (mean {mean})")
    if len(durations) > TASKS_IN_SUMMARY:
        parts.append(f"and {counted(len(durations) - TASKS_IN_SUMMARY, 'other task')}")
    return ", ".join(parts)


def _log_completed(level: int, job: Job) -> None:
    waited_ms = max(0, (job._row[STARTED] or 0) - job._row[RUN_AT])
    took = _duration(job._run.handler_ns / 1e9)
    _log_job(level, job, "completed in %s, after waiting %s", took, _duration(waited_ms / 1000))


def _log_job(level: int, job: Job, event: str, *args: object) -> None:
    text = "queue %r: job %r (%s) " + event
    extra = {"queue": job.queue, "job_id": job.id}
    _log.log(level, text, job.queue, job.name, job.id, *args, extra=extra)


def _duration(seconds: float) -> str:
    return f"{round(seconds * 1000, 1):g} ms" if seconds < 1 else time_span(seconds)
