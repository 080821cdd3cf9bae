"""How jobs are run after their process was lost, so that a job that kills its process runs out of
attempts before the jobs beside it do. `claimable` and `_start` in `07_claiming.sql` have the same
rules for PostgreSQL."""

from __future__ import annotations

from bunqueue_py.model.job import ExtrasRow, JobExtras

ISOLATE_AFTER = 2
"""The number of lost runs after which a job runs alone. With the default of three attempts, the job
then has one attempt left."""


def was_lost(extras: JobExtras | ExtrasRow | None) -> bool:
    """Whether a process was lost while it held the job. Such a job is never prefetched, and its
    start is recorded before its handler runs, so that the next crash counts as an attempt."""
    return extras is not None and (extras.stall_count > 0 or extras.lost_unstarted)


def needs_isolation(extras: JobExtras | ExtrasRow | None) -> bool:
    """Whether the job runs alone in its process. A worker claims such a job as unstarted, so that a
    crash does not count as an attempt while the job waits for other handlers to return."""
    return extras is not None and extras.stall_count >= ISOLATE_AFTER
