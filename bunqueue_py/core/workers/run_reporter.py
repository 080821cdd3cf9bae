"""The one place where a worker reports the start and the end of each run.

Executors call a `RunReporter`, which calls each `RunObserver`. Logs, metrics and error trackers
are observers, and no executor knows any of them.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Literal, NamedTuple

from bunqueue_py.core.api.sequence_waits import BATCH_HEADS
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.rows import CURRENT_JOB
from bunqueue_py.core.model.run import ON_TIMEOUT, Run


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
