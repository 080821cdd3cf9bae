"""The kinds of metadata that have times, and their conversion between the engine's timeline and the
system's time, in which they are stored."""

from __future__ import annotations

from typing import Any

from bunqueue_py.core.model.job_logs import LOG_KIND
from bunqueue_py.core.model.links import TOMBSTONE_KIND
from bunqueue_py.core.model.minute_counts import MINUTES_KIND, minutes_name, parse_hour
from bunqueue_py.core.model.moved_times import moved, moved_row
from bunqueue_py.core.model.rows import Marks
from bunqueue_py.core.model.schedule import HISTORY_KIND
from bunqueue_py.core.model.steps import STEP_KIND

QUEUE_KIND = "queue"
GROUP_KIND = "group"
HELD_KEY_KIND = "held_key"
START_KIND = "start"

_HOUR_MS = 3_600_000
_PLACE_OF_TIME = {HELD_KEY_KIND: 3, LOG_KIND: 2, START_KIND: 0, STEP_KIND: 2, TOMBSTONE_KIND: 1}
_TIMES_OF_SETTINGS = ("paused_at", "cool_from", "cool_until", "ends", "set_at", "oldest")


def moved_marks(marks: Marks, by_ms: int) -> Marks:
    """Returns a copy of the changes with their times `by_ms` later."""
    jobs = {job_id: row and moved_row(row, by_ms) for job_id, row in marks.jobs.items()}
    metadata = {}
    for (kind, key), body in marks.metadata.items():
        key, body = moved_metadata(kind, key, body, by_ms)
        metadata[kind, key] = body
    return marks._replace(jobs=jobs, metadata=metadata)


def moved_metadata(kind: str, key: str, body: Any, by_ms: int) -> tuple[str, Any]:
    """Returns the key and the body of a row with its times `by_ms` later. Raises `TypeError` and
    the like for a malformed row. The progress of a scheduler needs no conversion, because it has
    the time of its writing on both clocks."""
    if kind == MINUTES_KIND:
        queue, _, hour = key.partition("\0")
        key = minutes_name(queue, max(0, parse_hour(hour) + round(by_ms / _HOUR_MS)))
    elif body is None:
        pass
    elif kind in _PLACE_OF_TIME:
        place = _PLACE_OF_TIME[kind]
        body = [*body[:place], moved(body[place], by_ms), *body[place + 1 :]]
    elif kind == HISTORY_KIND:
        body = {job_id: (moved(at_ms, by_ms), end) for job_id, (at_ms, end) in body.items()}
    elif kind in (QUEUE_KIND, GROUP_KIND):
        body = _moved_settings(body, by_ms)
    return key, body


def _moved_settings(parts: dict[str, Any], by_ms: int) -> dict[str, Any]:
    changed = {name: moved(parts[name], by_ms) for name in _TIMES_OF_SETTINGS if name in parts}
    if "limits" in parts:
        changed["limits"] = _moved_settings(parts["limits"], by_ms)
    return parts | changed
