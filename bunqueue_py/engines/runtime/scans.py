"""Limits how often the running jobs of a worker are scanned."""

from typing import NamedTuple


def scan_interval_ms(running: int) -> int:
    """Returns the minimum time between two scans of a worker's running jobs. The time grows with
    the number of jobs, so that scanning takes a fixed share of the time, however often a scan is
    requested."""
    return min(running // 16, 5_000)


class HandlerScan(NamedTuple):
    """The result of a scan of a worker's running handlers, which is reused until `expires_ms`.

    - `overdue`: how many handlers still run although their runs have ended, as by a timeout.
    - `busy_since_ms`: when the longest-running handler started, ignoring the replaced ones.
    - `replaced`: how many of the overdue handlers no longer count against `concurrency`.
    """

    overdue: int
    busy_since_ms: int | None
    replaced: int
    expires_ms: int
