"""Converts numpy's scalars to Python's own types, without importing numpy."""

from __future__ import annotations

import sys
from typing import Any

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
