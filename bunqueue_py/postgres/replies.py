"""The JSON objects that the SQL functions and queries return."""

from __future__ import annotations

from typing import Any, cast

from typing_extensions import NotRequired, TypedDict


class Pulse(TypedDict):
    """The reply of `pulse`."""

    leads: bool
    now: int
    version: int | None
    retention: dict[str, int | None]
    uptime_ms: int
    deadline: int | None
    firing: int | None
    has_webhooks: bool


class AddedJob(TypedDict):
    """What `add_jobs` says about a job that was not simply stored as it was sent."""

    id: str
    fields: NotRequired[Any]
    data: NotRequired[str | None]


class QueueRow(TypedDict):
    """The columns of `wait_reasons.QUEUE_FACTS`."""

    name: str
    paused_ms: int | None
    passed_over_ms: int | None
    group_concurrency: int | None
    limits: list[Any]
    groups: list[list[Any]]


class OverviewRow(QueueRow):
    """A queue in the overview of all queues."""

    counts: dict[str, int]
    waited: int | None
    paused_groups: list[str]


class WorkerRow(TypedDict):
    """The last report of a worker."""

    id: str
    name: str
    queue: str
    host: str
    pid: int
    concurrency: int
    fill_ms: int
    waits_for_pool: bool
    active: int
    busy: int
    processed: int
    failed: int
    paused: bool
    stale: bool
    started_ms: int
    seen_ms: int
    opens_ms: int | None
    job_ids: list[str]
    problem: str | None
    busy_since_ms: int | None
    overdue: int
    #: for each overdue handler: its job, when it started, and whether its slot was replaced
    hung: list[tuple[str, int | None, bool]]
    #: the prefix and the digest of its declared schedules
    declarations: Any


_DEFAULTS_OF_WORKERS = {
    "fill_ms": 0,
    "waits_for_pool": False,
    "problem": None,
    "busy_since_ms": None,
    "overdue": 0,
    "hung": (),
    "declarations": None,
}


def worker_row(stored: dict[str, Any]) -> WorkerRow:
    """Returns a stored report with all its keys. A report may lack some in a schema of version 2,
    which commands read without upgrading it."""
    return cast(WorkerRow, _DEFAULTS_OF_WORKERS | stored)
