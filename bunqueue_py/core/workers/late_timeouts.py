"""Makes sure that a timeout is reported even if the worker learns of it after the handler returned.

If the engine is in another process, a handler that watches `job.cancelled` can return before the
engine's notice of the timeout arrives. The worker then needs two events, which come in either
order. The notice says that a run has timed out, but the worker no longer finds the `Job` for it.
When the engine refuses the handler's outcome, the worker has the `Job`, but not the reason. The
timeout is reported at the second of these events.

On any engine, the thread that reports a timeout may be slower than the handler. A close waits for
that report, or the worker's listeners would be gone.
"""

from __future__ import annotations

from cachetools import FIFOCache

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.job import Job
from bunqueue_py.core.util.locks import LEAF, make_lock

MAX_RUNS = 256
REPORT_WAIT_S = 1.0
"""How long a close waits for the report of a timeout. The wait has a limit because the report calls
the application's log handlers and observers, which may hang."""


class LateTimeouts:
    def __init__(self) -> None:
        self._lock = make_lock("late timeouts", LEAF)
        #: by token, the jobs whose outcome the engine has refused before it said why their runs
        #: ended
        self._refused: FIFOCache[str | None, Job] = FIFOCache(MAX_RUNS)
        #: for the token of each run that the engine has ended: True if the run timed out, but the
        #: timeout could not be reported yet because the worker no longer had the job
        self._noticed: FIFOCache[str | None, bool] = FIFOCache(MAX_RUNS)
        #: by token, since when a caller of `note_end` has had a timeout to report
        self._unreported: dict[str | None, float] = {}

    def note_end(self, token: str, running: Job | None, *, timed_out: bool) -> Job | None:
        """Records that the engine has ended the run with `token`. Returns the job whose end the
        caller should report, or `None`.

        - If the worker still has the job, the caller passes it as `running`, and gets it back.
        - Otherwise the job is returned only if the run timed out, and the engine has already
          refused the handler's late result or error.
        """
        with self._lock:
            refused = self._refused.pop(token, None)
            job = refused if running is None and timed_out else running
            self._noticed[token] = timed_out and job is None
            if timed_out and job is not None:
                self._unreported[token] = elapsed.monotonic()
        return job

    def note_report(self, job: Job) -> None:
        """Records that the end of a job that `note_end` has returned is reported."""
        self._unreported.pop(job.token, None)

    @property
    def is_reporting(self) -> bool:
        """Whether the report of a recent timeout is under way."""
        recent = elapsed.monotonic() - REPORT_WAIT_S
        return any(since > recent for since in self._unreported.copy().values())

    def note_refusal(self, job: Job) -> bool:
        """Records that the engine has refused the job's outcome. Returns True if the run is known
        to have timed out and that was not reported yet. The caller then reports the timeout."""
        if job._options.timeout_ms is None:
            return False
        with self._lock:
            if job.token not in self._noticed:
                self._refused[job.token] = job
            return self._noticed.pop(job.token, False)
