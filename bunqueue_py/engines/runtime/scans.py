"""Limits how often the running jobs of a worker are scanned."""

from typing import NamedTuple


def scan_interval_ms(running: int) -> int:
    """The time between two scans. It grows with the number of running jobs, so scans take a fixed
    share of the time, however many claims, timeouts or waits ask for one."""
    return min(running // 16, 5_000)


class HandlerScan(NamedTuple):
    """The result of a scan of a worker's running handlers, which is reused until `expires_ms`.
    `WorkerLoad` describes the other fields."""

    overdue: int
    busy_since_ms: int | None
    replaced: int
    expires_ms: int
