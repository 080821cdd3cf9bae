"""What people type: durations, states, references to jobs, and JSON."""

from __future__ import annotations

import json
import re
import sys
from argparse import ArgumentTypeError
from collections.abc import Iterable, Sequence
from contextlib import suppress
from difflib import get_close_matches
from typing import Any, NoReturn

from bunqueue_py.client.base_manager import BaseManager
from bunqueue_py.errors import BunqueueError, JobNotFoundError, ValidationError
from bunqueue_py.job import Job
from bunqueue_py.model.failure import one_line
from bunqueue_py.model.state_words import STATES_BY_WORD
from bunqueue_py.types import StateName

MAX_INPUT = 64 * 1024 * 1024

STATES: dict[str, tuple[StateName, ...]] = {
    **STATES_BY_WORD,
    "prioritized": ("prioritized",),
    "active": ("active",),
    "delayed": ("delayed",),
    "waiting-children": ("waiting-children",),
    "failed": ("failed",),
}
"""The values of `--state`: the words that `status` prints, then the other names of states."""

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


def number(text: str) -> int:
    if not re.fullmatch(r"\d{1,9}", text):
        raise ArgumentTypeError(f"{text!r} is not a non-negative integer")
    return int(text)


def state_name(text: str) -> str:
    """Normalises a value of `--state`, which argparse then looks up in `STATES`."""
    return re.sub(r"-letters?$", "", re.sub(r"[_\s]+", "-", text.strip().lower()))


def similar_name(name: str, existing: Iterable[str]) -> str | None:
    """The existing name of which `name` may be a misspelling."""
    by_lower_case = {other.lower(): other for other in existing}
    matches = get_close_matches(name.lower(), by_lower_case, n=1, cutoff=0.75)
    return by_lower_case[matches[0]] if matches else None


def some_of(names: Sequence[str]) -> str:
    return ", ".join([*names[:10], *["..."] * (len(names) > 10)]) or "none"


def require_queues(names: Sequence[str], existing: Sequence[str]) -> None:
    for name in names:
        if name not in existing:
            raise BunqueueError(f"there is no queue {name!r}; the queues are: {some_of(existing)}")


def look_up(manager: BaseManager, text: str) -> Job:
    """Finds a job by its id, by the last eight characters of its id, or by QUEUE/CUSTOM-ID."""
    queue, slash, custom_id = text.partition("/")
    job = None
    job_id = text.strip().lower()
    if re.fullmatch("[0-9a-f]{8,12}", job_id):
        matches = manager._engine.ids_ending_with(job_id, 10)
        if len(matches) > 1:
            raise JobNotFoundError(
                f"several ids end in {job_id}; give one of them: {some_of(matches)}", job_id=text
            )
        job_id = matches[0] if matches else job_id
    with suppress(ValidationError):  # no job has such a name
        if slash:
            job = manager.get_job(queue=queue, custom_id=custom_id)
        else:
            job = manager.get_job(job_id)
    if job is None:
        raise JobNotFoundError(f"there is no job {one_line(text)!r}", job_id=text)
    return job


def read_text(file: str = "-") -> str:
    """Reads a file; `-` is stdin."""
    name = "stdin" if file == "-" else repr(file)
    try:
        if file == "-":
            data = b"" if sys.stdin is None else sys.stdin.buffer.read(MAX_INPUT + 1)
        else:
            with open(file, "rb") as opened:
                data = opened.read(MAX_INPUT + 1)
        if len(data) <= MAX_INPUT:
            # PowerShell writes UTF-16, and some editors put a byte order mark before UTF-8
            return data.decode(json.detect_encoding(data))
    except UnicodeDecodeError as error:
        raise ValidationError(f"{name} is not valid text: {error}") from None
    except (OSError, ValueError) as error:
        raise ValidationError(f"{name} cannot be read: {error}") from None
    raise ValidationError(f"{name} is longer than {MAX_INPUT:,} bytes")


def parse_json(text: str) -> Any:
    def refuse(constant: str) -> NoReturn:
        raise ValueError(f"{constant} is not a number")

    try:
        return json.loads(text, parse_constant=refuse)
    except (ValueError, RecursionError) as error:
        example = """'{"to": "ada"}' or '"some text"'"""
        raise ValidationError(
            f"the data is not valid JSON ({error}); write, for example, {example}"
        ) from None
