"""The lines of a job's log, and how a file stores them."""

from __future__ import annotations

from typing import NamedTuple

from bunqueue_py.core.model.checks import LOG_LEVELS, MAX_LOG_TEXT
from bunqueue_py.core.model.codec import LIMIT

LOG_KIND = "log"


class LogLine(NamedTuple):
    """One line of a job's log. `number` counts the job's lines from 0."""

    number: int
    level: str
    at_ms: int
    text: str


def read_log_line(key: str, body: object) -> tuple[str, LogLine]:
    """The job and the log line of a row. Raises `ValueError`."""
    job_id, _, _ = key.partition("\0")
    if not isinstance(body, list) or len(body) != 4:
        raise ValueError("a line of a log has four parts")
    number, level, at_ms, text = body
    right = (
        number.__class__ is int
        and number >= 0
        and at_ms.__class__ is int
        and 0 <= at_ms < LIMIT
        and level in LOG_LEVELS
        and isinstance(text, str)
        and len(text) <= MAX_LOG_TEXT
    )
    if not right:
        raise ValueError("a part of a log's line is not of its kind")
    return job_id, LogLine(number, level, at_ms, text)
