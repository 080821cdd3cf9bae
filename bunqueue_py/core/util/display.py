"""Values as people read them, for the command line and the dashboard."""

from __future__ import annotations

import math
import re
from collections.abc import Callable, Mapping
from dataclasses import fields, is_dataclass
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from bunqueue_py.core.util.field_keys import names_of, synonyms_in, with_field_keys
from bunqueue_py.core.util.private_fields import private_fields
from bunqueue_py.core.util.pydantic_models import is_model
from bunqueue_py.types import ResultOf

HIDDEN = "(hidden)"
PATH_MODULES = ("pathlib", "pathlib._local")
"""Paths are recognised by their module, so that a program without paths need not import it."""
MAX_DEPTH = 100
MAX_CHARACTERS = 20_000
"""Longer values are cut."""
SHORTEST_RUN_S = 0.1
"""Stored run times below this are imprecise."""

_UNSAFE = re.compile(
    r"[\x00-\x09\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff\ufeff]"
)
_SCALARS = (str, int, float, date, time, timedelta, bytes, Decimal, UUID)
_UNITS = ((86_400, "d", 3_600, "h"), (3_600, "h", 60, "m"), (60, "m", 1, "s"))


def visible(text: str) -> str:
    """Escapes control characters and marks of direction, which could control a terminal or reorder
    the text around them."""
    return visible_lines(text).replace("\n", "\\n")


def visible_lines(text: str) -> str:
    """Like `visible`, but keeps line breaks."""
    return _UNSAFE.sub(lambda found: ascii(found[0])[1:-1], text)


def time_span(seconds: float) -> str:
    """Returns a duration in one or two units.

    >>> time_span(0.21), time_span(21), time_span(600), time_span(7950)
    ('0.2 s', '21 s', '10 m', '2 h 12 m')
    """
    whole = round(seconds)
    for size, unit, part_size, part_unit in _UNITS:
        if whole >= size:
            part = whole % size // part_size
            return f"{whole // size:,} {unit}" + (f" {part} {part_unit}" if part else "")
    return f"{max(0, seconds):.1f} s" if whole < 10 else f"{whole} s"


def exact_time(timestamp: datetime) -> str:
    """Returns the date and time to the millisecond, without the zone."""
    return f"{timestamp:%Y-%m-%d %H:%M:%S.%f}"[:-3]


def run_time(seconds: float | None) -> str:
    """Returns a stored run time. Prefetch makes short ones too coarse to show as a number.

    >>> run_time(None), run_time(0.015), run_time(0.5)
    ('-', '<0.1 s', '0.5 s')
    """
    if seconds is None:
        return "-"
    return f"<{time_span(SHORTEST_RUN_S)}" if seconds < SHORTEST_RUN_S else time_span(seconds)


def total_run_time(seconds: float, median: float | None) -> str:
    """Returns a sum of stored run times. A sum of short runs is only an estimate, because
    prefetched jobs are timed in batches.

    >>> total_run_time(0, None), total_run_time(75, 0.037), total_run_time(75, 2)
    ('-', '~1 m 15 s', '1 m 15 s')
    """
    if median is None:  # No job has completed, so only failed attempts can have taken time.
        return run_time(seconds or None)
    if median < SHORTEST_RUN_S <= seconds:
        return f"~{time_span(seconds)}"
    return run_time(seconds)


def counted(number: int, noun: str) -> str:
    """Returns "1 job" or "1,200 jobs"."""
    return f"{number:,} {noun}{'' if number == 1 else 's'}"


def with_error_type(error: str, error_type: str | None) -> str:
    """Returns the text of an error with the full name of the exception's class.

    >>> with_error_type("Declined: no funds", "shop.bank.Declined")
    'shop.bank.Declined: no funds'
    """
    if error_type is None:
        return error
    name, colon, message = error.partition(": ")
    is_named = name == error_type.rpartition(".")[2]
    return f"{error_type}{colon}{message}" if is_named else f"{error_type}: {error}"


def _json_scalar(value: object) -> str | float | None:
    if isinstance(value, float):
        return value if math.isfinite(value) else str(value)
    if value is None or isinstance(value, (str, int)):
        return value
    if isinstance(value, (date, time)):
        return value.isoformat()
    return value.total_seconds() if isinstance(value, timedelta) else str(value)


def as_json_value(
    value: Any,
    hides: Callable[[str], object] | None = None,
    describe: Callable[[object], str] = repr,
    depth: int = 0,
) -> Any:
    """Converts decoded data to what strict JSON can hold, without the private fields of dataclasses
    and models. The values of keys and fields for which `hides` is true are replaced. `describe`
    returns the text for any other object."""
    if isinstance(value, Enum):
        value = value.value
    if value is None or isinstance(value, _SCALARS) or type(value).__module__ in PATH_MODULES:
        return _json_scalar(value)
    if isinstance(value, ResultOf):
        return f"(result of job {value.job_id})"
    if type(value) not in (dict, list):
        value = opened(value)
    if isinstance(value, Mapping) and depth < MAX_DEPTH:
        return {
            str(key): HIDDEN
            if hides and any(map(hides, names_of(key)))
            else as_json_value(part, hides, describe, depth + 1)
            for key, part in value.items()
        }
    if isinstance(value, (list, tuple, set, frozenset)) and depth < MAX_DEPTH:
        return [as_json_value(part, hides, describe, depth + 1) for part in value]
    return describe(value)


def opened(value: Any) -> Any:
    """Returns the public fields of a dataclass, model or named tuple, and any other value as it is.
    A model arrives here only from a serializer such as pickle."""
    kind: Any = type(value)
    if is_dataclass(kind):
        names = [field.name for field in fields(value)]
    elif is_model(kind):
        names = [*kind.model_fields, *(value.model_extra or ())]
    else:
        return value._asdict() if hasattr(value, "_asdict") else value
    private = private_fields(kind)
    public = {name: getattr(value, name, None) for name in names if name not in private}
    return with_field_keys(public, synonyms_in(kind)) if is_model(kind) else public


def has_more_values(data: object, limit: int) -> bool:
    """Whether `as_json_value` would visit more than `limit` values."""
    values = [data]
    for value in values:  # The list grows in the loop.
        if is_dataclass(value):
            values += [getattr(value, field.name, None) for field in fields(value)]
        elif isinstance(value, (Mapping, list, tuple, set, frozenset)):
            values += value.values() if isinstance(value, Mapping) else value
        if len(values) > limit:
            return True
    return False
