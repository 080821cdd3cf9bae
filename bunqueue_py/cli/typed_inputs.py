"""Reads what people type for a job, a queue or JSON data."""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Sequence
from contextlib import suppress
from typing import Any, NoReturn

from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import one_line
from bunqueue_py.core.model.search import JobFilter
from bunqueue_py.core.model.selection import Load, Order, Scope, Window
from bunqueue_py.core.model.states import ALL_STATES
from bunqueue_py.errors import BunqueueError, JobNotFoundError, ValidationError

MAX_INPUT = 64 * 1024 * 1024


def some_of(names: Sequence[str]) -> str:
    return ", ".join([*names[:10], *["..."] * (len(names) > 10)]) or "none"


def require_queues(names: Sequence[str], existing: Sequence[str]) -> None:
    for name in names:
        if name not in existing:
            raise BunqueueError(f"there is no queue {name!r}; the queues are: {some_of(existing)}")


def look_up(manager: Manager, text: str) -> Job:
    """Finds a job by its id, by the last eight characters of its id, or by QUEUE/CUSTOM-ID."""
    queue, slash, custom_id = text.partition("/")
    job = None
    job_id = text.strip().lower()
    if re.fullmatch("[0-9a-f]{8,12}", job_id):
        window = Window(Order.NEWEST, Load.IDS, limit=10)
        wanted = JobFilter(id_suffix=job_id)
        matches = manager._engine.select(Scope(None, ALL_STATES), wanted, window).ids  # noqa: SLF001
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
