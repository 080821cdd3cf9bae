"""The jobs that call the `on_failure` function of a task or a worker.

A job of such a task has the tag `ON_FAILURE_TAG`. When the job fails permanently, the engine adds
a second job in the same change, so no kill can separate the two. The second job, the failure
call, has the data of the failed job and a copy of its row. That is why the function gets the job
as it was when it failed, even if the dead letter has been retried or deleted since.

The call is named `<name>.on_failure`, and inherits the job's `remove_on_fail`. While the job's
handler still runs, the call is delayed; the end of that overrun makes it ready.

A worker's `on_failure` gets its calls from a queue of their own, so that no handler or pull of
the failed job's queue can take them. The worker gives that queue the setting
`takes_failure_calls`, and from then on each job that fails permanently causes a call, however and
wherever it fails.

`_add_failure_call` in `02_jobs.sql` has the same rules for PostgreSQL.
"""

from __future__ import annotations

ON_FAILURE_TAG = "bunqueue:on_failure"
FAILURE_CALL_SUFFIX = ".on_failure"
QUEUE_SUFFIX = ":on_failure"


def queue_of_failure_calls(queue: str) -> str:
    """The name of the queue that has the calls of `on_failure` for the workers of this queue."""
    return queue + QUEUE_SUFFIX


def name_of_failure_call(name: str) -> str:
    """The name of the job that reports the failure of a job with this name."""
    return name + FAILURE_CALL_SUFFIX
