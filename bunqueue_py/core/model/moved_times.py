"""Converts the times of a job between a process's timeline and the system's time."""

from __future__ import annotations

from dataclasses import replace
from typing import overload

from bunqueue_py.core.model.job_record import STILL_BLOCKED, ExtrasRow
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.rows import (
    ATTEMPTS_MADE,
    CREATED,
    CUSTOM_ID,
    DATA,
    DEDUP,
    ENTERED,
    EXTRAS,
    OPTIONS,
    RUN_AT,
    STARTED,
    JobRow,
)


@overload
def moved(time_ms: int, by_ms: int) -> int: ...
@overload
def moved(time_ms: int | None, by_ms: int) -> int | None: ...
def moved(time_ms: int | None, by_ms: int) -> int | None:
    """Returns the time `by_ms` later, but not before 1970. 0 and `None` mean "never", and stay."""
    return max(1, time_ms + by_ms) if time_ms else time_ms


def moved_row(row: JobRow, by_ms: int) -> JobRow:
    """Returns the row with its times `by_ms` later. The times that always follow the system's clock
    stay: a given `run_at`, the bounds and cron times of a `Repeat`, and a scheduler's planned
    time."""
    dedup = row[DEDUP]
    extras = row[EXTRAS]
    is_anchored = extras is not None and extras.by_wall_clock
    return (
        *row[:RUN_AT],
        row[RUN_AT] if is_anchored else moved(row[RUN_AT], by_ms),
        moved(row[ENTERED], by_ms),
        moved(row[CREATED], by_ms),
        moved(row[STARTED], by_ms),
        *row[ATTEMPTS_MADE:OPTIONS],
        _moved_options(row[OPTIONS], by_ms),
        row[CUSTOM_ID],
        None if dedup is None else (*dedup[:4], moved(dedup[4], by_ms)),
        None if extras is None else _moved_extras(extras, by_ms),
        *row[DATA:],
    )


def _moved_options(options: Options, by_ms: int) -> Options:
    plan = options.repeat
    if plan is None or plan.timing.by_wall:
        return options
    return replace(options, repeat=plan._replace(planned_ms=plan.planned_ms + by_ms))


def _moved_extras(extras: ExtrasRow, by_ms: int) -> ExtrasRow:
    timeline = extras.timeline
    if isinstance(timeline, tuple):
        timeline = tuple((step, moved(at_ms, by_ms)) for step, at_ms in timeline)
    elif timeline != STILL_BLOCKED:
        timeline = moved(timeline, by_ms)
    letter = extras.dead_letter
    if letter is not None:
        letter = letter._replace(
            since_ms=moved(letter.since_ms, by_ms),
            expires_ms=moved(letter.expires_ms, by_ms),
            next_retry_ms=moved(letter.next_retry_ms, by_ms),
        )
    attempts = tuple(
        each._replace(
            started_ms=moved(each.started_ms, by_ms), failed_ms=moved(each.failed_ms, by_ms)
        )
        for each in extras.attempts
    )
    streak = extras.rate_limited
    return extras._replace(
        attempts=attempts,
        last_retry_ms=moved(extras.last_retry_ms, by_ms),
        dead_letter=letter,
        timeline=timeline,
        refused_ms=moved(extras.refused_ms, by_ms),
        parked_until_ms=moved(extras.parked_until_ms, by_ms),
        first_call_ms=moved(extras.first_call_ms, by_ms),
        rate_limited=streak and (max(0, streak[0] + by_ms), streak[1]),
    )
