"""The rules for running a job again after the process that held it has died.

A job that crashes its process also interrupts the other jobs in that process. These rules make
the crashing job run out of attempts before the others do. `claimable` and `_start` in
`07_claiming.sql` have the same rules for PostgreSQL.
"""

from __future__ import annotations

from bunqueue_py.core.model.job_record import ExtrasRow, JobExtras
from bunqueue_py.types import FailureReason

ISOLATE_AFTER = 2
"""After this many of a job's runs were lost, as in a crash, the job runs with no other job in its
process. With the default of three attempts, the job then has one attempt left."""
DEATHS_WITHOUT_BACK_OFF = 2
"""How often a job keeps its place when a worker's child process dies in its run. `max_stalls` does
not count these deaths, so the job could otherwise block its queue until it has no attempt left."""


def was_lost(extras: JobExtras | ExtrasRow | None) -> bool:
    """Whether a process was lost while it held the job. Such a job is never prefetched, and its
    start is recorded before its handler runs, so that the next crash counts as an attempt."""
    return extras is not None and (extras.stall_count > 0 or extras.lost_unstarted)


def needs_isolation(extras: JobExtras | ExtrasRow | None) -> bool:
    """Whether the job has lost so many runs, as in crashes, that it must run alone in its process.

    Such a job first waits for the other handlers to return. The worker claims it without marking it
    as started, so that a crash during this wait does not count as an attempt.
    """
    return extras is not None and extras.stall_count >= ISOLATE_AFTER


def count_process_deaths(extras: JobExtras | ExtrasRow | None, attempts_made: int) -> int:
    """Returns how many of the job's attempts have ended with the death of their process."""
    if extras is None or not attempts_made:
        return 0
    # Older entries are from before the job failed permanently and was retried.
    attempts = extras.attempts[-attempts_made:]
    return sum(row.failure.reason is FailureReason.WORKER_LOST for row in attempts)
