"""Cron expressions in time zones: their next time, and helpful errors.

The cron library only decides which days match; no other module imports it. This module works out
the time of day, and what happens when the clocks change.
"""

from __future__ import annotations

import os
import re
import unicodedata
from bisect import bisect_left
from datetime import date, datetime, timedelta, timezone, tzinfo
from functools import lru_cache
from typing import TYPE_CHECKING, Any
from zoneinfo import available_timezones

from bunqueue_py._arguments import find_zone, shown
from bunqueue_py.errors import CronError, CronExtraError, ValidationError

if TYPE_CHECKING:
    from cronsim import CronSim


_MAX_NAME = 256
_OFFSET = re.compile(r"(?:UTC|GMT)?([+-])(\d{1,2})(?::?(\d\d))?")

_ABBREVIATIONS = {
    "PST": "America/Los_Angeles",
    "PDT": "America/Los_Angeles",
    "MDT": "America/Denver",
    "CST": "America/Chicago",
    "CDT": "America/Chicago",
    "EDT": "America/New_York",
    "BST": "Europe/London",
    "WEST": "Europe/Lisbon",
    "CEST": "Europe/Berlin",
    "EEST": "Europe/Athens",
    "MSK": "Europe/Moscow",
    "IST": "Asia/Kolkata",
    "SGT": "Asia/Singapore",
    "JST": "Asia/Tokyo",
    "KST": "Asia/Seoul",
    "AEST": "Australia/Sydney",
    "AEDT": "Australia/Sydney",
    "NZST": "Pacific/Auckland",
    "NZDT": "Pacific/Auckland",
}
"""Abbreviations that do not name a time zone (unlike EST or CET), and the largest city of each."""


def zone_named(tz: Any) -> tzinfo:
    """Returns the IANA time zone of that name. Raises `ValidationError` if there is none."""
    if not isinstance(tz, str) or not 0 < len(tz) <= _MAX_NAME:
        raise ValidationError(
            f"tz must be the name of a time zone or a ZoneInfo with a key, not {shown(tz)}"
        )
    if tz.upper() == "UTC":
        return timezone.utc
    try:
        return find_zone(tz)
    except (LookupError, ValueError, OSError) as error:  # OSError: the name of a folder of zones
        raise ValidationError(
            "tz must be the name of an IANA time zone such as 'Europe/Rome', not "
            f"{shown(tz)}. {_zone_advice(tz)}"
        ) from error


def _offset_advice(sign: str, hours: int, minutes: int) -> str:
    if not hours and not minutes:
        return "Did you mean 'UTC'?"
    if minutes or hours > (14 if sign == "+" else 12):
        return "An offset is not a time zone: use the name of a place"
    name = f"Etc/GMT{'-' if sign == '+' else '+'}{hours}"
    return (
        f"{name!r} is UTC{sign}{hours} all year (its sign is the other way round); the name of "
        "a place follows daylight saving time"
    )


@lru_cache(maxsize=64)  # because it reads the names of all zones from the disk
def _zone_advice(tz: str) -> str:
    wanted = tz.strip().replace(" ", "_").lower()
    offset = _OFFSET.fullmatch(wanted.upper())
    if offset is not None:
        return _offset_advice(offset[1], int(offset[2]), int(offset[3] or 0))
    if wanted.upper() in _ABBREVIATIONS:
        return f"{tz} is an abbreviation: did you mean {_ABBREVIATIONS[wanted.upper()]!r}?"
    from difflib import get_close_matches

    zones = sorted(available_timezones())
    by_name = {zone.lower().rpartition("/")[2]: zone for zone in zones}
    by_name |= {zone.lower(): zone for zone in zones}
    close = [wanted] if wanted in by_name else get_close_matches(wanted, by_name, 1, 0.8)
    if close:
        return f"Did you mean {by_name[close[0]]!r}?"
    return "If the name is correct, this machine lacks its time zone data: pip install -U tzdata"


_MACROS = {
    "@hourly": "0 * * * *",
    "@daily": "0 0 * * *",
    "@midnight": "0 0 * * *",
    "@weekly": "0 0 * * 0",
    "@monthly": "0 0 1 * *",
    "@yearly": "0 0 1 1 *",
}
_FIELDS = ("second", "minute", "hour", "day-of-month", "month", "day-of-week")
_SIZES = (60, 60, 24, 31, 12, 7)
_MAX_TEXT = 256

_NUMBERS = [str(n) for n in range(60)]
_MONTHS = "JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC".split()
_DAYS = "MON TUE WED THU FRI SAT SUN".split()
_VALUES = {
    "second": [_NUMBERS],
    "minute": [_NUMBERS],
    "hour": [_NUMBERS[:24]],
    "day-of-month": [_NUMBERS[1:32]],
    "month": [_NUMBERS[1:13], _MONTHS],
    "day-of-week": [_NUMBERS[1:8], _DAYS],
}
"""The values of each field in order, as numbers and as names."""

_RANGE = re.compile(r"(\w+)-(\w+)(?:/([1-9]\d?))?")
_UP_TO_SUNDAY = re.compile(r"(?<!SUN)(?<!0)-(?:SUN|0)\b")
"""A range that ends on a Sunday. The library takes that for the first day of the week."""


def parsed(text: str) -> tuple[list[str], CronSim]:
    """Returns the six fields of an expression, and its `CronSim`.

    Raises `CronError`, which names the wrong field and what was probably meant.
    """
    fields = _split_fields(text)
    try:
        from cronsim import CronSim, CronSimError
    except ImportError as error:
        # Other processes read this text too, as the problem of a stored schedule.
        raise CronExtraError(
            f"cron expressions need the extra 'cron', which process {os.getpid()} lacks: "
            "pip install 'bunqueue-py[cron]'. every= needs no extra",
            field="cron",
        ) from error
    try:
        days = _UP_TO_SUNDAY.sub("-7", fields[5])
        sim = CronSim(" ".join([*fields[:5], days]), datetime(2000, 1, 1))
    except CronSimError as error:
        name = str(error).removeprefix("Bad ")
        if name in _FIELDS:
            raise _field_error(name, fields[_FIELDS.index(name)], text) from error
        raise CronError(f"cron: {error}: {shown(text)}", field="cron") from error
    except (ValueError, AssertionError, TypeError) as error:
        raise CronError(f"cron is not understood: {shown(text)}", field="cron") from error
    return fields, sim


def _split_fields(text: Any) -> list[str]:
    """Returns the six fields of an expression in upper case."""
    if not isinstance(text, str) or len(text) > _MAX_TEXT:
        raise CronError(
            f"cron must be text of five or six fields, or a name such as '@daily', not "
            f"{shown(text)}",
            field="cron",
        )
    stripped = text.strip()
    for place, character in enumerate(stripped, text.index(stripped) + 1):
        if not character.isascii():  # for example pasted from a web page
            raise CronError(
                f"cron: character {place} of {shown(text)} is U+{ord(character):04X} "
                f"({unicodedata.name(character, 'no character')}); fields are written in ASCII",
                field="cron",
            )
    if stripped.startswith("@"):
        if stripped.lower() not in _MACROS:
            raise CronError(
                f"cron must be fields or one of {', '.join(_MACROS)}, not {shown(text)}",
                field="cron",
            )
        stripped = _MACROS[stripped.lower()]
    fields = stripped.upper().split()
    if len(fields) == 5:
        fields.insert(0, "0")
    if len(fields) != 6:
        raise CronError(
            "cron must have five fields (minute, hour, day of the month, month, day of the week), "
            f"or six with seconds before them, not {shown(text)}",
            field="cron",
        )
    _check_steps(fields, text)
    return fields


def _check_steps(fields: list[str], text: str) -> None:
    """Refuses the steps that cronsim would accept by mistake: one that is too large, or after L."""
    for name, size, field in zip(_FIELDS, _SIZES, fields, strict=True):
        for term in field.split(","):
            base, slash, step = term.partition("/")
            last = "L" in base and name != "month"
            if slash and (not step.isdigit() or not 0 < int(step) <= size or last):
                raise _field_error(name, field, text)


def _field_error(name: str, field: str, text: str) -> CronError:
    return CronError(
        f"cron: the {name} field cannot be {shown(field)} in {shown(text)}"
        f"{_suggestion(name, field)}",
        field=name,
    )


def _suggestion(name: str, field: str) -> str:
    """Returns what was probably meant by a wrong field, as the end of the error."""
    reasons = []
    short = field
    for names in _VALUES[name][1:]:
        # FRIL means the last Friday, so FRI would be a wrong correction.
        short = re.sub(rf"({'|'.join(names)})(?!(\w*DAY)?L\b)[A-Z]+", r"\1", field)
    if short != field:
        reasons.append("names have three letters")
    meant = ",".join(_as_upward_ranges(name, term) for term in short.split(","))
    if meant != short:
        reasons.append("ranges must be ascending")
    return f": {' and '.join(reasons)}, as in {meant!r}" if reasons else ""


def _as_upward_ranges(name: str, term: str) -> str:
    """Returns `22-2` as `22-23,0-2`, and everything else unchanged."""
    ends = _RANGE.fullmatch(term)
    for values in _VALUES[name]:
        if ends is None or ends[1] not in values or ends[2] not in values:
            continue
        first = values.index(ends[1])
        last = values.index(ends[2])
        if first > last:
            parts = values[first:], values[: last + 1]
            if ends[3] is not None:
                return ",".join([*parts[0], *parts[1]][:: int(ends[3])])
            return ",".join(p[0] if len(p) == 1 else f"{p[0]}-{p[-1]}" for p in parts)
    return term


_DAY = 86_400
_EPOCH_DAY = date(1970, 1, 1).toordinal()
_MAX_YEARS = 50
"""How far to search. At most 40 years pass between two 29ths of February on the same weekday."""

_LONGEST_SHIFT = 26 * 3600
"""More than the largest clock change ever: Kwajalein and Samoa skipped a whole day."""

_PROBE = 6 * 3600
"""Less than the time between any two clock changes of one zone."""

_LAST = (date.max.toordinal() - _EPOCH_DAY - 1) * _DAY
"""Seconds since 1970 of the last but one day of Python's calendar."""


class CronExpression:
    """A parsed expression in a time zone.

    Any thread may use it: the only fields that change are caches, and each is one tuple.

    A fixed hour (`30 2 * * *`) runs once a day. If the clocks skip that time, it runs when they
    jump. If the time comes twice, it runs the first time. An hour with `*` or `/` runs whenever the
    clock on the wall matches, so twice or not at all when the clocks change.

    Raises `CronError`, which names the field, and `ValidationError` for an unknown time zone.
    """

    def __init__(self, text: str, tz: str = "UTC") -> None:
        self._zone = zone_named(tz)
        fields, sim = parsed(text)
        self._sim = sim
        self._seconds = sorted(sim.seconds)
        self._minutes = sorted(sim.minutes)
        self._hours = sorted(sim.hours)
        self._every_match = "*" in fields[2] or "/" in fields[2]
        #: cache: the number and date of a day, and whether it matches
        self._day = (-_EPOCH_DAY, date.min, False)
        #: cache: two times without a clock change in between, and the UTC offset there
        self._steady = (0, -1, 0)
        self.text = text
        self.tz = tz

    def next_ms(self, after_ms: int) -> int | None:
        """Returns the first time after `after_ms`, both in milliseconds since 1970; `None` if there
        is none in 50 years."""
        after = after_ms // 1000
        try:
            if self._zone is timezone.utc:
                match = self._next_on_wall(after)
            elif self._every_match:
                match = self._next_elapsed(after)
            else:
                match = self._next_fixed(after)
        except (OverflowError, ValueError, OSError):  # beyond Python's calendar
            return None
        return None if match is None else match * 1000

    # -- on the wall clock, in seconds since its 1970-01-01 00:00 --------------------------------

    def _next_on_wall(self, after: int) -> int | None:
        """Returns the first match after a time on the wall clock, without clock changes."""
        days, second = divmod(after + 1, _DAY)
        cached_days, day, has_times = self._day
        sim = self._sim
        if cached_days != days:
            day = date.fromordinal(_EPOCH_DAY + days)
            has_times = day.month in sim.months and sim.match_day(day)
            self._day = days, day, has_times
        if has_times:
            match = self._time_from(second)
            if match is not None:
                return days * _DAY + match
        first = self._hours[0] * 3600 + self._minutes[0] * 60 + self._seconds[0]
        last_year = day.year + _MAX_YEARS
        day += timedelta(days=1)
        while True:
            if day.month not in sim.months:
                day = (day.replace(day=1) + timedelta(days=32)).replace(day=1)
                if day.year > last_year:
                    return None
            elif sim.match_day(day):
                return (day.toordinal() - _EPOCH_DAY) * _DAY + first
            else:
                day += timedelta(days=1)
                if day.year > last_year:
                    return None

    def _time_from(self, second: int) -> int | None:
        """Returns the first matching time of a day from `second` on; `None` if there is none."""
        hours = self._hours
        minutes = self._minutes
        seconds = self._seconds
        minute, s = divmod(second, 60)
        h, m = divmod(minute, 60)
        i = bisect_left(hours, h)
        if i < len(hours) and hours[i] == h:
            j = bisect_left(minutes, m)
            if j < len(minutes) and minutes[j] == m:
                k = bisect_left(seconds, s)
                if k < len(seconds):
                    return h * 3600 + m * 60 + seconds[k]
                j += 1
            if j < len(minutes):
                return h * 3600 + minutes[j] * 60 + seconds[0]
            i += 1
        if i < len(hours):
            return hours[i] * 3600 + minutes[0] * 60 + seconds[0]
        return None

    # -- with clock changes ------------------------------------------------------------------

    def _next_elapsed(self, after: int) -> int | None:
        """Returns the next timestamp at which the local time matches, even in a repeated hour.
        Searches each period between two clock changes separately, with its UTC offset."""
        begin, end, offset = self._steady
        if begin <= after <= end:
            wall = self._next_on_wall(after + offset)
            if wall is not None and wall - offset <= end:
                return wall - offset
        start = after
        offset = self._offset(start)
        end = min(start + _PROBE, _LAST)
        if self._offset(end) == offset:
            self._steady = start, end, offset
        while True:
            wall = self._next_on_wall(after + offset)
            if wall is None:
                return None
            match = wall - offset
            change = self._first_change(start, min(match, start + _LONGEST_SHIFT), offset)
            if change is not None:
                after = change - 1
                start = change
            elif match - start > 2 * _LONGEST_SHIFT:
                # Skip ahead to shortly before the match. No UTC offset gives a match in between.
                after = start = match - _LONGEST_SHIFT
            elif match - start > _LONGEST_SHIFT:
                change = self._first_change(start + _LONGEST_SHIFT, match, offset)
                if change is None:
                    return match
                after = change - 1
                start = change
            else:
                return match
            offset = self._offset(start)

    def _next_fixed(self, after: int) -> int | None:
        local = datetime.fromtimestamp(after, self._zone)
        wall = after + _utc_offset(local)
        if local.fold:
            # The clocks were set back. Skip the repeated period, which has matched the first time.
            change = self._last_change(after)
            wall = max(wall, change + self._offset(change - 1) - 1)
        while True:
            match = self._next_on_wall(wall)
            if match is None:
                return None
            instant = self._instant(match)
            if instant > after:
                return instant
            wall = match

    def _instant(self, wall: int) -> int:
        """Converts a time on the wall clock to seconds since 1970.

        If the time comes twice, returns the first. If the clocks skip it, returns when they jump.
        """
        naive = datetime(1970, 1, 1) + timedelta(seconds=wall)
        before = _utc_offset(naive.replace(tzinfo=self._zone))
        if self._offset(wall - before) == before:
            return wall - before
        after = _utc_offset(naive.replace(tzinfo=self._zone, fold=1))
        return self._change_between(wall - after, wall - before)

    def _offset(self, instant: int) -> int:
        return _utc_offset(datetime.fromtimestamp(instant, self._zone))

    def _first_change(self, start: int, end: int, offset: int) -> int | None:
        """Returns the first clock change after `start`, up to `end`; `offset` is that at
        `start`."""
        while start < end:
            probe = min(start + _PROBE, end)
            if self._offset(probe) != offset:
                return self._change_between(start, probe)
            start = probe
        return None

    def _last_change(self, end: int) -> int:
        """Returns the last clock change up to `end`."""
        offset = self._offset(end)
        for probe in range(end - 3600, end - _LONGEST_SHIFT - 3600, -3600):
            if self._offset(probe) != offset:
                return self._change_between(probe, end)
        return end

    def _change_between(self, before: int, after: int) -> int:
        """Returns the clock change between two times."""
        offset = self._offset(before)
        while after - before > 1:
            middle = (before + after) // 2
            if self._offset(middle) == offset:
                before = middle
            else:
                after = middle
        return after


def _utc_offset(local: datetime) -> int:
    offset = local.utcoffset()
    assert offset is not None
    return offset.days * _DAY + offset.seconds
