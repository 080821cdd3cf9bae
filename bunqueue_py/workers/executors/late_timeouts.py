"""Finds the job of a timeout of which a worker learns only after the handler has returned.

A handler that watches `job.cancelled` can return before another process's notice of the timeout
arrives. The notice has only a token, and the refusal of the handler's outcome does not name the
timeout. They come in either order, and the second one reports the timeout.
"""

from __future__ import annotations

from cachetools import FIFOCache

from bunqueue_py._util.sync import LEAF, make_lock
from bunqueue_py.job import Job

MAX_RUNS = 256


class LateTimeouts:
    def __init__(self) -> None:
        self._lock = make_lock("late timeouts", LEAF)
        #: by token, the jobs whose outcome the engine has refused before it said why their runs
        #: ended
        self._refused: FIFOCache[str | None, Job] = FIFOCache(MAX_RUNS)
        #: by the token of each run that the engine has ended: whether the run timed out and is
        #: still to be reported, because its job was not known then
        self._noticed: FIFOCache[str | None, bool] = FIFOCache(MAX_RUNS)

    def note_end(self, token: str, running: Job | None, *, timed_out: bool) -> Job | None:
        """Called when the engine has ended a run. Returns the job to report, if it is known."""
        with self._lock:
            refused = self._refused.pop(token, None)
            job = refused if running is None and timed_out else running
            self._noticed[token] = timed_out and job is None
        return job

    def note_refusal(self, job: Job) -> bool:
        """Called when the engine has refused an outcome. Returns whether to report a timeout."""
        if job._options.timeout_ms is None:
            return False
        with self._lock:
            if job.token not in self._noticed:
                self._refused[job.token] = job
            return self._noticed.pop(job.token, False)
