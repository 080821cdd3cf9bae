"""Shows a job's own traceback above the `JobFailedError` of a caller that waits for the job."""

from __future__ import annotations

from bunqueue_py.core.model.tracebacks import JobTraceback
from bunqueue_py.errors import JobFailedError


def chain_job_traceback(error: JobFailedError) -> None:
    """Inserts the job's traceback into the exception chain, between `error` and its `__context__`.
    Follow this call with a bare `raise`, since `raise error` may replace the context."""
    if not error.stacktrace or isinstance(error.__context__, JobTraceback):
        return
    traceback = JobTraceback(error.stacktrace)
    traceback.__context__ = error.__context__
    traceback.__suppress_context__ = error.__suppress_context__
    error.__context__ = traceback
    error.__suppress_context__ = False
