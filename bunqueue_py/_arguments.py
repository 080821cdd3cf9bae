"""Converts the values that public calls take, such as durations, and shows them in error messages.

Public calls take seconds, `timedelta` and aware `datetime`, while the package counts in integer
milliseconds. Nearly every module needs this one, so it imports only `errors` and `types`.
"""

from __future__ import annotations

import math
import os
import sys
from datetime import datetime, time, timedelta, timezone
from functools import cache
from typing import Any
from zoneinfo import ZoneInfo, ZoneInfoNotFoundError, available_timezones

from bunqueue_py.errors import ValidationError
from bunqueue_py.types import Duration

_MAX_PATH = 512
"""The longest path that SQLite opens."""


def shown(value: object) -> str:
    """A `repr` for error messages: never raises, is cut at 120 characters, and leaves out the
    password of a URL. An absolute path is not cut, since the file's name is at its end."""
    try:
        text = repr(value)
    # The application's `__repr__` may raise anything, but building an error message must not.
    except Exception as error:
        text = f"<{type(value).__name__} whose repr raised {type(error).__name__}>"
    before, mark, address = text.partition("://")
    if "@" in address:
        text = f"{before}{mark}...{address[address.rfind('@') :]}"
    is_path = type(value) is str and len(value) <= _MAX_PATH and os.path.isabs(value)
    if len(text) > 120 and not is_path:
        text = text[:117] + "..."
    return text.encode("utf-8", "backslashreplace").decode()


_FINER_THAN_MICROSECONDS = ("[ns]", "[ps]", "[fs]", "[as]")


def from_numpy(value: Any) -> Any:
    """Returns the equal Python value for a scalar of numpy. Returns `value` itself if it is
    anything else, or if no Python value is equal to it."""
    if type(value).__module__ != "numpy" or not isinstance(value, sys.modules["numpy"].generic):
        return value
    kind = value.dtype.kind
    if kind in "biuSU":  # These are booleans, integers, bytes and text.
        return value.item()
    if kind == "f":
        number = float(value)
        loses_digits = number < value or number > value
        return value if loses_digits else number
    return _from_numpy_time(value) if kind in "Mm" else value


def _from_numpy_time(value: Any) -> Any:
    rounded = value
    if value.dtype.name.endswith(_FINER_THAN_MICROSECONDS):
        rounded = value.astype(f"{value.dtype.kind}8[us]")
    plain = rounded.item()
    # `item` returns a bare number for a time that Python cannot express. NaT equals nothing.
    return plain if rounded == value and not isinstance(plain, int) else value


MAX_DURATION_MS = 36_500 * 86_400_000
"""36,500 days, the longest duration accepted anywhere."""

_EPOCH = datetime(1970, 1, 1, tzinfo=timezone.utc)
_MICROSECOND = timedelta(microseconds=1)
_MAX_SECONDS = MAX_DURATION_MS / 1000
_YEAR = 365 * 86_400
_FIRST_TIMESTAMP = 51 * _YEAR
_LAST_TIMESTAMP = 2**31 - _YEAR


def to_ms(value: Duration, option: str, *, zero: bool = True) -> int:
    """Returns the duration in milliseconds, rounded up.

    Raises `ValidationError`, which names `option`, unless the duration is from 0 (1 ms with
    `zero=False`) to 36,500 days, and is no Unix timestamp.

    >>> to_ms(0.0701, "delay")
    71
    """
    if type(value) is int and 0 < value <= _FIRST_TIMESTAMP:
        return value * 1000  # Whole seconds are the usual case, and need none of the checks below.
    if isinstance(value, timedelta):
        microseconds = to_microseconds(value)
        ms = -(-microseconds // 1000) if microseconds >= 0 else -1
    elif isinstance(value, bool) or not isinstance(value, (int, float)):
        raise ValidationError(
            f"{option} must be seconds (int or float) or a timedelta, not {shown(value)}"
        )
    elif value < 0:
        raise ValidationError(f"{option} must not be negative, not {shown(value)}")
    elif not value <= _MAX_SECONDS:  # NaN and infinity end here too
        raise ValidationError(f"{option} must be at most 36,500 days, not {shown(value)} seconds")
    elif isinstance(value, int):
        ms = value * 1000
    else:
        # round() first: 0.07 s is 70 ms although 0.07 * 1000 is 70.00000000000001
        ms = math.ceil(round(value * 1000, 6))
        if ms == 0 and value > 0:
            ms = 1
    if ms < 0:
        raise ValidationError(f"{option} must not be negative, not {shown(value)}")
    if ms > MAX_DURATION_MS:
        raise ValidationError(f"{option} must be at most 36,500 days, not {shown(value)}")
    if ms == 0 and not zero:
        raise ValidationError(f"{option} must be at least 0.001 seconds, not {shown(value)}")
    if is_timestamp(value):
        raise ValidationError(
            f"{option} is a duration, but {value} looks like a Unix timestamp: subtract "
            "time.time(), or give a timedelta if you mean over 50 years"
        )
    return ms


def duration_of(ms: int) -> Duration:
    """Converts stored milliseconds to a duration that `to_ms` accepts, if possible in seconds."""
    return timedelta(milliseconds=ms) if is_timestamp(ms / 1000) else ms / 1000


def to_microseconds(value: timedelta) -> int:
    """Returns the length of a `timedelta`, which may be of a subclass."""
    # Try the subclass's own division first, because pandas keeps some lengths only in its own
    # fields. pendulum's division accepts no standard `timedelta`.
    try:
        return value // _MICROSECOND
    except AttributeError:
        return timedelta.__floordiv__(value, _MICROSECOND)


def is_timestamp(value: object) -> bool:
    """Whether the value looks like `time.time()`. Programs write "never" as whole years, as a round
    number, or as about `2**31` and above, so those do not count."""
    if not isinstance(value, (int, float)) or not _FIRST_TIMESTAMP < value < _LAST_TIMESTAMP:
        return False
    return value % _YEAR != 0 and value % 10**6 != 0


def clamped_ms(ms: float | timedelta) -> int:
    """Turns milliseconds that the application has computed into a valid duration. Raises
    `TypeError` or another exception for a value that is no number."""
    if isinstance(ms, timedelta):
        ms = ms.total_seconds() * 1000
    return round(min(max(ms, 0), MAX_DURATION_MS))


def timeout_to_ms(value: Duration | None, option: str = "timeout") -> int | None:
    """Like `to_ms`; `None` (no timeout) stays `None`."""
    return None if value is None else to_ms(value, option)


def datetime_to_ms(value: datetime, option: str) -> int:
    """Returns milliseconds since 1970, rounded up. Raises `ValidationError` for a `datetime`
    without a time zone."""
    if not isinstance(value, datetime):
        raise ValidationError(f"{option} must be an aware datetime, not {shown(value)}")
    if value.tzinfo is None or value.utcoffset() is None:
        raise ValidationError(
            f"{option} must carry a time zone, {shown(value)} has none: "
            "use datetime.now(timezone.utc) or value.astimezone()"
        )
    return -(-to_microseconds(value - _EPOCH) // 1000)


def zone_key(value: datetime | time) -> str | None:
    """Returns the IANA name of the value's zone, if that is a `ZoneInfo` or a zone of dateutil."""
    zone = value.tzinfo
    if type(zone) is ZoneInfo:
        return zone.key
    file = getattr(zone, "_filename", None)  # dateutil has no public name for a zone.
    if not isinstance(file, str):
        return None
    key = _zone_names().get(file.replace("\\", "/").rpartition("zoneinfo/")[2].lower())
    # dateutil knows no daylight saving time after 2037, and the instant must stay the same.
    if key is None or value.replace(tzinfo=ZoneInfo(key)).utcoffset() != value.utcoffset():
        return None
    return key


def find_zone(name: str) -> ZoneInfo:
    """Like `ZoneInfo(name)`, but ignores case on every system. `ZoneInfo` does so only where the
    file system does, as on Windows and macOS, and names are stored and read on other machines."""
    # Refuse names that Windows would resolve to a file, but that work on no other system.
    if "\\" in name or any(part.endswith((" ", ".")) for part in name.split("/")):
        raise ZoneInfoNotFoundError(f"No time zone found with key {name}")
    try:
        return ZoneInfo(name)
    except ZoneInfoNotFoundError:
        return ZoneInfo(_zone_names().get(name.lower(), name))


@cache  # because it reads the names of all zones from the disk
def _zone_names() -> dict[str, str]:
    return {name.lower(): name for name in available_timezones()}


def ms_to_datetime(ms: int) -> datetime:
    """Returns milliseconds since 1970 as an aware `datetime` in UTC."""
    return _EPOCH + timedelta(milliseconds=ms)


def optional_datetime(ms: int | None) -> datetime | None:
    """Like `ms_to_datetime`; `None` stays `None`."""
    return None if ms is None else _EPOCH + timedelta(milliseconds=ms)
