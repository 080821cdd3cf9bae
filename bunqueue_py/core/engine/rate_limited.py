"""What `RateLimited` does to a job, for workers and for `fail`.

The job's queue or group cools down, and the job keeps its place, so that a short refusal changes no
order. But a request that is always refused would then stop its queue for good. So after a long
streak of refusals, each further one moves the job behind the other ready jobs:

- The job loses a positive priority and `lifo`, either of which would keep it ahead.
- It would still go before jobs with a negative priority, and without a group before all groups. If
  such a job is ready, this one is therefore also delayed until a while after the cool-down.

`release_rate_limited` in `08_runs.sql` has the same rules for PostgreSQL.
"""

from __future__ import annotations

from bunqueue_py.core.engine.operations import Operations
from bunqueue_py.core.job import Job
from bunqueue_py.core.util.log_throttle import LogThrottle
from bunqueue_py.errors import StorageError

LONG_STREAK_MS = 3_600_000
LONG_STREAK_RUNS = 10
"""A streak is long once it has lasted `LONG_STREAK_MS`, and has at least this many runs."""


def requeue_rate_limited(
    engine: Operations, job: Job, token: str | None, delay_ms: int, log: LogThrottle
) -> bool:
    """Starts the cool-down and requeues the job. Returns False if the run had ended."""
    try:
        # Start the cool-down first, or the requeued job could start again at once.
        engine.cool_down(job.queue, job.group, delay_ms)
    except StorageError as error:
        if not error.accepted:
            raise
    place = engine.release_rate_limited(job.id, token, delay_ms)
    if place == "moved":
        log.warning(
            f"job {job.id} has raised RateLimited for an hour or more: it is moved behind the "
            f"other ready jobs of queue {job.queue!r}. If {job.name!r} can never succeed with this "
            "data, cancel the job"
        )
    return place != "ended"
