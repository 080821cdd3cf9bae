"""The jobs that call the `on_failure` function of a task.

A job of such a task has the tag `ON_FAILURE_TAG`. When the job fails permanently, the engine adds
a second job in the same change, so no kill can separate the two. The second job, the failure call,
has the data of the failed job and a copy of its row. That is why the function gets the job as it
was when it failed, even if the dead letter has been retried or deleted since.

`_add_failure_call` in `02_jobs.sql` has the same rules for PostgreSQL.
"""

from __future__ import annotations

ON_FAILURE_TAG = "bunqueue:on_failure"
FAILURE_CALL_SUFFIX = ".on_failure"


def name_of_failure_call(name: str) -> str:
    """The name of the job that reports the failure of a job with this name."""
    return name + FAILURE_CALL_SUFFIX
