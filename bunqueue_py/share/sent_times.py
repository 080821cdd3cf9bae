"""Converts the times in a message. Each process has its own timeline, so a message has the system's
time. The two differ only in a process that was running when the system's clock was set."""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy
from dataclasses import fields, is_dataclass
from datetime import datetime, timedelta
from typing import Any, cast

from bunqueue_py.core.engine.operation_values import DeadLetterStats, LimitsView
from bunqueue_py.core.engine.worker_registry import RunningHandler
from bunqueue_py.core.model import figures
from bunqueue_py.core.model.events import RawEvent
from bunqueue_py.core.model.job_logs import LogLine
from bunqueue_py.core.model.moved_times import moved, moved_row
from bunqueue_py.core.model.rows import JobSnapshot
from bunqueue_py.core.model.schedule import ScheduledJob, Scheduler
from bunqueue_py.core.model.search import CauseCount, JobFilter
from bunqueue_py.core.model.selection import Scope
from bunqueue_py.core.model.steps import StepRow
from bunqueue_py.share.protocol import EventEmitted, WorkerReport
from bunqueue_py.webhooks import model

TIMES: dict[type, tuple[str, ...]] = {
    CauseCount: ("oldest_ms", "newest_ms"),
    DeadLetterStats: ("oldest_ms", "newest_ms"),
    JobFilter: ("older_ms", "newer_ms"),
    LimitsView: ("ends_ms", "cool_until_ms", "opens_ms"),
    LogLine: ("at_ms",),
    RunningHandler: ("started_ms",),
    ScheduledJob: ("added_at",),
    Scheduler: ("last_run_at", "next_run_at", "last_planned_at"),
    Scope: ("until_ms", "seen_ms"),
    StepRow: ("at_ms",),
    WorkerReport: ("opens_ms",),
    figures.HungRun: ("started_ms",),
    figures.ManagerStats: ("at",),
    figures.MinuteCount: ("at",),
    figures.OverdueHandler: ("started_at",),
    figures.QueueOverview: ("paused_since",),
    figures.StorageStatus: ("failing_since",),
    figures.TaskHealth: ("last_run",),
    figures.TaskOverview: ("since",),
    figures.WorkerInfo: ("started_at", "last_seen"),
    model.Webhook: ("last_success_at", "last_error_at", "failing_since"),
}
"""The fields that have a time on the timeline, in milliseconds or as a `datetime`."""

FIGURES: set[type] = {
    figures.Distribution,
    figures.HealthFinding,
    figures.HealthReport,
    figures.Histogram,
    figures.HungRun,
    figures.Latency,
    figures.ListenerBuffer,
    figures.ListenerStats,
    figures.ManagerStats,
    figures.MinuteCount,
    figures.OverdueHandler,
    figures.QueueOverview,
    figures.QueueStats,
    figures.StorageStats,
    figures.StorageStatus,
    figures.TaskHealth,
    figures.TaskOverview,
    figures.Throughput,
    figures.Totals,
    figures.WorkerInfo,
}
"""The figures that may be sent. They contain each other, so their parts may have times too."""


def to_send(values: Sequence[Any], by_ms: int) -> list[Any]:
    """Returns a copy of the values of a message, with all times `by_ms` later. The application's
    values are wrapped or encoded by now, and so stay as they are."""
    moved_values = [_moved_deeply(value, by_ms) for value in values]
    if values and type(values[0]) is str:
        # A notice begins with its name. The options of a request are its fourth value.
        start = 1 if values[0] == EventEmitted.__name__ else 3
        moved_values[start:] = with_moved_head(moved_values[start:], by_ms)
    return moved_values


def with_moved_head(values: list[Any], by_ms: int) -> list[Any]:
    """Moves the times that no class marks: that of an event, and the option `until_ms`. `values`
    is a notice without its name, or a request from its options on."""
    match values:
        case [{"until_ms": int(until_ms)} as options, *args]:
            return [options | {"until_ms": moved(until_ms, by_ms)}, *args]
        case [listener, (str(), str(), _, int(), int(), _) as event] if type(listener) is int:
            return [listener, _moved_event(cast(RawEvent, event), by_ms)]
    return values


def with_moved_times(value: Any, by_ms: int) -> Any:
    """Returns the job or object with its own times `by_ms` later, but not those of its parts."""
    kind = type(value)
    if isinstance(value, JobSnapshot):
        job = object.__new__(kind)
        for name in JobSnapshot.__slots__:
            setattr(job, name, getattr(value, name))
        job._row = moved_row(value._row, by_ms)
        return job
    names = TIMES.get(kind, ())
    if kind is Scheduler and value.cron is not None:
        names = ("last_run_at",)  # The times of a cron expression follow the system's clock.
    return _replaced(value, {name: _moved_time(getattr(value, name), by_ms) for name in names})


def _moved_deeply(value: Any, by_ms: int) -> Any:
    kind = type(value)
    if kind in (list, tuple):
        return kind([_moved_deeply(item, by_ms) for item in value])
    if kind is dict:
        return {key: _moved_deeply(item, by_ms) for key, item in value.items()}
    names = getattr(kind, "_fields", ())
    if kind in FIGURES and is_dataclass(kind):
        names = [field.name for field in fields(kind)]
    parts = {name: _moved_deeply(getattr(value, name), by_ms) for name in names}
    return with_moved_times(_replaced(value, parts), by_ms)


def _replaced(value: Any, changes: dict[str, Any]) -> Any:
    if not changes:
        return value
    if isinstance(value, tuple):
        return value._replace(**changes)  # type: ignore[attr-defined]
    changed = copy(value)
    for name, part in changes.items():
        object.__setattr__(changed, name, part)
    return changed


def _moved_time(time: int | datetime | None, by_ms: int) -> int | datetime | None:
    if isinstance(time, datetime):
        return time + timedelta(milliseconds=by_ms)
    return moved(time, by_ms)


def _moved_event(event: RawEvent, by_ms: int) -> RawEvent:
    details = event[5]
    if details is not None and "retry_at_ms" in details:
        details = details | {"retry_at_ms": moved(details["retry_at_ms"], by_ms)}
    return (*event[:3], moved(event[3], by_ms), event[4], details)
