"""Converts the values of arguments as people type them, such as durations."""

from __future__ import annotations

import re
from argparse import ArgumentTypeError

from bunqueue_py.core.model.states import STATES_BY_WORD
from bunqueue_py.types import StateName

APP = "BUNQUEUE_APP"
"""The environment variable that stands for `--app`."""

STATES: dict[str, tuple[StateName, ...]] = {
    **STATES_BY_WORD,
    "prioritized": ("prioritized",),
    "active": ("active",),
    "delayed": ("delayed",),
    "waiting-children": ("waiting-children",),
    "failed": ("failed",),
}
"""The values of `--state`: the words that `status` prints, then the other names of states."""
UNFINISHED = (*STATES["later"], *STATES["waiting"], *STATES["running"])

_UNITS = {
    name: seconds
    for seconds, names in {
        0.001: "ms",
        1: "s sec secs second seconds",
        60: "m min mins minute minutes",
        3_600: "h hr hrs hour hours",
        86_400: "d day days",
        604_800: "w week weeks",
    }.items()
    for name in names.split()
}
_NUMBER = r"(?:\d{1,9}(?:\.\d+)?|\.\d+)"
_PART = rf"({_NUMBER})\s*([a-z]+)\s*"


def seconds(text: str) -> float:
    """Parses a duration.

    >>> seconds("90"), seconds("1h30m"), seconds("10 min")
    (90.0, 5400.0, 600.0)
    """
    typed = text.strip().lower()
    if re.fullmatch(_NUMBER, typed):
        return float(typed)
    parts = re.findall(_PART, typed) if re.fullmatch(f"(?:{_PART})+", typed) else []
    if not parts or any(unit not in _UNITS for _, unit in parts):
        raise ArgumentTypeError(
            f"{text!r} is not a duration: give seconds, or a value such as 10m, 1h30m or 7d"
        )
    return sum(float(amount) * _UNITS[unit] for amount, unit in parts)


def age(text: str) -> float:
    """Parses the duration that selects old jobs. Refuses `6M`, which other tools read as months,
    since six minutes would select nearly all jobs."""
    if re.fullmatch(rf"{_NUMBER}\s*M", text.strip()):
        raise ArgumentTypeError(f"{text!r} is ambiguous: give minutes as 6m, and months as 180d")
    return seconds(text)


def number(text: str) -> int:
    if not re.fullmatch(r"\d{1,9}", text):
        raise ArgumentTypeError(f"{text!r} is not a non-negative integer")
    return int(text)


def state_name(text: str) -> str:
    """Normalises a value of `--state`, which argparse then looks up in `STATES`."""
    return re.sub(r"-letters?$", "", re.sub(r"[_\s]+", "-", text.strip().lower()))
