"""The reference model: conversions of seconds, durations and datetimes to milliseconds and back."""

from __future__ import annotations

import math
from datetime import datetime, timedelta, timezone
from typing import Any

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)


def to_ms(value: Any, option: str = "") -> int:
    """The duration in milliseconds, rounded up."""
    seconds = value.total_seconds() if isinstance(value, timedelta) else value
    return max(math.ceil(round(seconds * 1000, 6)), int(seconds > 0))


def datetime_to_ms(value: datetime, option: str = "") -> int:
    """The moment in milliseconds, rounded up."""
    return -(-(value - _EPOCH) // timedelta(milliseconds=1))


def ms_to_datetime(ms: int) -> datetime:
    return _EPOCH + timedelta(milliseconds=ms)


def optional_datetime(ms: int | None) -> datetime | None:
    return None if ms is None else ms_to_datetime(ms)
