"""Tells a handler's code, and its log records, which job is running."""

from __future__ import annotations

import logging
from typing import Literal, overload

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import current_snapshot
from bunqueue_py.errors import BunqueueError


@overload
def current_job(*, required: Literal[True]) -> Job: ...
@overload
def current_job(*, required: bool = False) -> Job | None: ...
def current_job(*, required: bool = False) -> Job | None:
    """Returns the job of the handler or task that calls this. In a batch handler, returns the first
    job of the batch. Outside a handler or task, returns `None`, or raises `BunqueueError` if
    `required` is true.

    >>> current_job() is None
    True
    """
    job = current_snapshot()
    if job is None and required:
        raise BunqueueError(
            "no job is running here: this code was called directly, or on a thread that the "
            "handler has started without its context"
        )
    return job  # type: ignore[return-value]


class JobLogFilter(logging.Filter):
    """Gives every log record made in a handler a `job_id` and a `queue`; other records get `"-"`.
    The library's own records about a job already have both attributes.

    Add the filter to a `logging` handler, and name the two attributes in its format. In a batch
    they are those of the first job. The filter never drops a record.

    >>> import logging
    >>> handler = logging.StreamHandler()
    >>> handler.addFilter(JobLogFilter())
    >>> handler.setFormatter(logging.Formatter("%(queue)s %(job_id)s %(message)s"))
    """

    def filter(self, record: logging.LogRecord) -> bool:
        """Adds `job_id` and `queue` to the record."""
        job = current_snapshot()
        if not hasattr(record, "job_id"):
            record.job_id = "-" if job is None else job._id
            record.queue = "-" if job is None else job._queue
        return True
