"""What watches the runs of a worker: logs, metrics and error trackers."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Sequence
from logging import DEBUG, INFO
from typing import Any, Literal, NamedTuple

from bunqueue_py.core.api.sequence_waits import BATCH_HEADS
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.engine.context import UNKNOWN_WAIT, FailureLog
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.engine.loop import NEVER, Alarm, DueTime
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import Failure, timeout_failure, undecodable_of
from bunqueue_py.core.model.figures import TaskRuns
from bunqueue_py.core.model.rows import CURRENT_JOB, NAME, RUN_AT, STARTED
from bunqueue_py.core.model.run import ON_TIMEOUT, Run
from bunqueue_py.core.util.display import counted, time_span
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import PERIOD_MS
from bunqueue_py.core.workers.outcomes import expects_retry
from bunqueue_py.types import FailureReason

# -- runs ------------------------------------------------------------------------------------------
# The one place where a worker reports the start and the end of each run.
#
# Executors call a `RunReporter`, which calls each `RunObserver`. Logs, metrics and error trackers
# are observers, and no executor knows any of them.


class RunEnd(NamedTuple):
    """How a run has ended. The outcomes:

    - `completed`, `failed`: the engine has accepted the handler's result, or its error.
    - `lost`: the handler's process has died.
    - `postponed`: the job runs again without using an attempt, as after `DelayJob`.
    - `timeout`, `stalled`, `cancelled`, `lock_lost`: the engine has ended the run. The handler may
      still be running, and its own outcome is not reported.
    - `abandoned`: a shutdown has stopped waiting for the handler. Only this outcome can follow
      another one for the same run.
    """

    outcome: Literal[
        "completed",
        "failed",
        "lost",
        "postponed",
        "timeout",
        "stalled",
        "cancelled",
        "lock_lost",
        "abandoned",
    ]
    error: BaseException | None = None
    #: for `failed` and `lost`: whether the job gets another attempt
    will_retry: bool = False
    #: for `timeout` and `abandoned`: where the handler was, as lines; empty if that is unknown
    stack: Sequence[str] = ()
    #: for `failed` and `lost`: the error as the worker has described it to the engine
    failure: Failure | None = None


COMPLETED = RunEnd("completed")


class RunObserver:
    """Base class of the objects that are told when runs start and end. The methods are called on
    any thread or event loop, possibly at the same time, and must not block."""

    #: whether `ended` is also called for completed jobs. False saves time for each of them
    wants_completed = True

    def started(self, job: Job) -> None:
        """Called just before the handler, with the handler's context variables. If the handler runs
        in a worker process, both the parent and that process call this on their own observers."""

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        """Called when the runs of those jobs have ended. Completed jobs come in batches, so that
        short jobs cost little."""

    def pack_failure(self, job: Job, error: BaseException) -> Any:
        """Returns what this observer wants to tell the parent process about a handler's error, as
        JSON values. Called in the worker process, where `ended` is never called. The parent passes
        the result to `unpack_failure`."""

    def unpack_failure(self, job: Job, error: BaseException, packed: Any) -> None:
        """Receives, as `packed`, what `pack_failure` has returned in the worker process whose
        handler failed. Called in the parent process, before `ended`."""

    def beat(self) -> int | None:
        """Does the observer's periodic work, and returns when to call it again (timeline ms), or
        `None`. It is also called with each heartbeat."""
        return None

    def closed(self) -> None:
        """Called when the worker has closed."""


LAST_JOB = "last job"
"""The key in `call_notes` for the id of a batch's last job. Its value becomes `None` once a job of
the batch has failed."""


def call_notes(job: Job) -> dict[str, Any]:
    """Returns the dict in which observers keep their state for this call of the handler. The dict
    is freed with the job, even if the run's end is never reported."""
    return job._run.call_notes()


class RunReporter:
    """Times the handlers of one worker, and calls its observers. `report_error` gets the errors of
    observers, which must not affect a job."""

    def __init__(
        self,
        observers: Sequence[RunObserver],
        clock: Clock,
        report_error: Callable[[BaseException], None],
    ) -> None:
        self._observers = observers
        # Leave out the observers that do not override `started`, which saves calls for every job.
        self._at_start = [
            each.started for each in observers if type(each).started is not RunObserver.started
        ]
        self._at_end = [each.ended for each in observers]
        self._at_completion = [each.ended for each in observers if each.wants_completed]
        self._now_ns = clock.elapsed_ns
        self._report_error = report_error
        self._abandoned: set[str | None] = set()

    def start(self, job: Job) -> None:
        """Makes `job` the current job, tells the observers that it starts, and starts timing it.
        Call this just before the handler, in the `contextvars` context in which the handler will
        run."""
        CURRENT_JOB.set(job)
        for started in self._at_start:
            try:
                started(job)
            except Exception as error:
                self._report_error(error)
        job._run.handler_since_ns = self._now_ns()

    def start_all(self, jobs: Sequence[Job]) -> None:
        if len(jobs) == 1:
            self.start(jobs[0])
            return
        call_notes(jobs[0])[LAST_JOB] = jobs[-1].id
        call_notes(jobs[0])[BATCH_HEADS] = [job._id for job in jobs if job.sequence is not None]
        for job in jobs[1:]:
            job._run.notes = call_notes(jobs[0])
        for job in jobs:
            self.start(job)
        CURRENT_JOB.set(jobs[0])

    def handler_ended(self, run: Run) -> None:
        """Records how long the handler took. Called as soon as it has returned or raised."""
        since_ns = run.handler_since_ns
        run.handler_ns = 0 if since_ns is None else self._now_ns() - since_ns
        run.handler_since_ns = None

    def all_handlers_ended(self, jobs: Sequence[Job]) -> None:
        for job in jobs:
            self.handler_ended(job._run)

    def end(self, jobs: Sequence[Job], end: RunEnd) -> None:
        """Reports the outcome of handlers that have ended."""
        for ended in self._at_completion if end is COMPLETED else self._at_end:
            try:
                ended(jobs, end)
            except Exception as error:
                self._report_error(error)

    def interrupt(self, job: Job, end: RunEnd) -> None:
        """Tells the observers that a run was ended from outside, as by a timeout or a shutdown. The
        handler may still be running, or may not have started."""
        run = job._run
        if (since_ns := run.handler_since_ns) is not None:
            run.handler_ns = self._now_ns() - since_ns
        if job.token in self._abandoned:
            # A shutdown has already reported this run as abandoned. Do not report it again when its
            # job is requeued, or when the worker is closed a second time.
            return
        if end.outcome == "abandoned":
            self._abandoned.add(job.token)
        if end.outcome == "timeout" and (on_timeout := run.call_notes().get(ON_TIMEOUT)):
            try:
                on_timeout()
            except Exception as error:
                self._report_error(error)
        self.end([job], end)

    def beat(self) -> int | None:
        return min(filter(None, [observer.beat() for observer in self._observers]), default=None)

    def close(self) -> None:
        for observer in self._observers:
            observer.closed()


# -- attached --------------------------------------------------------------------------------------
# Observers of all workers of this process, such as an error tracker.


class AttachedObservers(RunObserver):
    """Passes runs on to observers that may be attached after a worker was created. These observers
    belong to no worker, so they get no calls of `beat` and `closed`."""

    def __init__(self) -> None:
        self._observers: dict[str, RunObserver] = {}

    def attach(self, name: str, observer: RunObserver) -> None:
        """Adds the observer, or replaces the observer with that name. What an observer in a worker
        process reports about a failure goes to the observer with the same name in the parent."""
        # Replace the dictionary instead of changing it, since other threads may be iterating over
        # it.
        self._observers = {**self._observers, name: observer}

    def started(self, job: Job) -> None:
        if self._observers:
            for observer in self._observers.values():
                observer.started(job)

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        for observer in self._observers.values():
            observer.ended(jobs, end)

    def pack_failure(self, job: Job, error: BaseException) -> dict[str, Any]:
        return {name: each.pack_failure(job, error) for name, each in self._observers.items()}

    def unpack_failure(self, job: Job, error: BaseException, packed: Any) -> None:
        for name, observer in self._observers.items():
            if packed.get(name) is not None:
                observer.unpack_failure(job, error, packed[name])


ATTACHED = AttachedObservers()


# -- run metrics -----------------------------------------------------------------------------------
# Passes the runs of a worker to the metrics of its manager.


MAX_PENDING = 2_048


class RunMetrics(RunObserver):
    def __init__(self, queue: str, runs: TaskRuns) -> None:
        self._queue = queue
        self._runs = runs
        #: by job name, the list in which `TaskRuns` collects the durations of completed runs
        self._completed: dict[str, list[int]] = {}
        # This counts the durations that are not in the metrics yet. It starts at the limit, so that
        # the first run also flushes the durations that earlier workers have left. Otherwise the
        # lists would grow forever if each worker ran only a few jobs.
        self._pending = MAX_PENDING

    def ended(self, jobs: Sequence[Job], end: RunEnd) -> None:
        if end.outcome == "abandoned":
            # Do not count a run that a shutdown has given up. If it timed out earlier, it would be
            # counted twice.
            return
        lists = self._completed if end is COMPLETED else {}
        for job in jobs:
            name = job._row[NAME]
            if name not in lists:
                outcome = "lost" if end.outcome in ("stalled", "lock_lost") else end.outcome
                lists[name] = self._runs.pending(self._queue, name, outcome)
            lists[name].append(job._run.handler_ns)
        self._pending += len(jobs)
        if self._pending >= MAX_PENDING:
            self._pending = 0
            self._completed = {}
            self._runs.count_pending()


# -- stack log -------------------------------------------------------------------------------------
# Logs a handler's stack trace when its job times out, or a shutdown stops waiting for it.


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


# -- failure log -----------------------------------------------------------------------------------
# Logs a worker's failed runs in the worker's own process, in cases where the engine's log line
# about the failure appears only in another process.


class WorkerFailureLog(RunObserver):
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


# -- run log ---------------------------------------------------------------------------------------
# Logs completed jobs at INFO, and every start and end of a run at DEBUG. Job data, results and the
# texts of errors are never logged here.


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


# -- builtin ---------------------------------------------------------------------------------------
# Chooses the observers of a worker's runs.


def observers_of(
    queue: str, engine: Callable[[], Engine], task_runs: TaskRuns
) -> list[RunObserver]:
    """Returns the observers for a new worker. `engine` is a function because the worker's engine
    changes when this process becomes the owner of a shared file."""
    return [
        ATTACHED,
        RunMetrics(queue, task_runs),
        WorkerFailureLog(engine),
        RunLog(queue, engine),
        StackLog(engine().clock),
    ]
