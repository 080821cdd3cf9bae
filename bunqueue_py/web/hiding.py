"""What the application has put into a job, as pages may show it: without hidden values, and of
limited length. Templates get a `ShownJob`, never a `Job`."""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Iterator
from dataclasses import replace
from fnmatch import translate
from functools import cached_property
from typing import Any

from ..client.job import Job
from ..display import HIDDEN, as_json_value
from ..durations import shown
from ..errors import BunqueueError, ValidationError
from ..model.failure import bounded
from ..model.rows import DATA
from ..model.search import SEARCHED_BYTES
from ..types import Attempt, LogEntry

MAX_SHOWN = 20_000
SHORTEST_SECRET = 4
"""Shorter values are not looked for in errors and logs, where they would match by chance."""

_PLAIN_FIELDS = frozenset(
    """
    id queue name state priority attempt attempts_made max_attempts progress failed_reason
    created_at run_at entered_at started_at finished_at timeline parent_id children_ids depends_on
    """.split()
)


class Hider:
    """The keys whose values are hidden. `hides(key)` is `None` if there are none."""

    def __init__(self, patterns: Iterable[str]) -> None:
        given = [patterns] if isinstance(patterns, str) else list(patterns)
        if not all(isinstance(pattern, str) for pattern in given):
            raise ValidationError(f'hide must be keys such as {{"iban"}}, not {shown(patterns)}')
        self.hides = re.compile("|".join(map(translate, given)), re.I).match if given else None

    def secrets_in(self, value: Any, *, hidden: bool = False) -> Iterator[str]:
        """The hidden values in JSON data, as an error or a log line may quote them."""
        if isinstance(value, dict):
            for key, part in value.items():
                yield from self.secrets_in(
                    part, hidden=hidden or bool(self.hides and self.hides(key))
                )
        elif isinstance(value, list):
            for part in value:
                yield from self.secrets_in(part, hidden=hidden)
        elif hidden and type(value) in (str, int, float) and len(str(value)) >= SHORTEST_SECRET:
            text = str(value)
            yield from (text, repr(text)[1:-1], json.dumps(text)[1:-1])


class ShownJob:
    """A job for templates."""

    def __init__(self, job: Job, hider: Hider) -> None:
        self._job, self._hider = job, hider

    def __getattr__(self, name: str) -> Any:
        if name not in _PLAIN_FIELDS:
            raise AttributeError(name)
        return getattr(self._job, name)

    @cached_property
    def _secrets(self) -> list[str]:
        found: set[str] = set()
        for attribute in ("data", "return_value") if self._hider.hides else ():
            try:
                found.update(self._hider.secrets_in(as_json_value(getattr(self._job, attribute))))
            except BunqueueError:  # it cannot be decoded, or is gone
                continue
        return sorted(found, key=len, reverse=True)

    def clean(self, text: str | None) -> str:
        """The text without the job's hidden values, which errors and logs like to repeat."""
        if not text:
            return ""
        for secret in self._secrets:
            text = text.replace(secret, HIDDEN)
        return text

    def _as_text(self, attribute: str, indent: int | None, limit: int) -> str:
        try:
            value = as_json_value(getattr(self._job, attribute), self._hider.hides)
            # piece by piece, so that the rest of a long value is never written
            pieces, size = [], 0
            for piece in json.JSONEncoder(ensure_ascii=False, indent=indent).iterencode(value):
                pieces.append(piece)
                size += len(piece)
                if size > limit:
                    break
        except (BunqueueError, ValueError) as error:
            # the error of a serializer may quote what it could not read
            why = type(error).__name__ if self._hider.hides else bounded(str(error), 500)
            return f"(cannot be shown: {why})"
        text = "" if value is None else self.clean("".join(pieces))
        return text[:limit] + " ..." * (size > limit)

    @property
    def data(self) -> str:
        return self._as_text("data", 2, MAX_SHOWN)

    @property
    def result(self) -> str:
        return self._as_text("return_value", 2, MAX_SHOWN)

    @property
    def preview(self) -> str:
        """The start of its data, if that is short enough to have come with a search."""
        return "" if self._job._row[DATA] is None else self._as_text("data", None, 100)

    @property
    def error(self) -> str:
        return self.clean(self._job.error)

    @property
    def stacktrace(self) -> str:
        return self.clean("\n".join(self._job.stacktrace))[-MAX_SHOWN:]

    @property
    def labels(self) -> dict[str, str]:
        """The other texts that it has, by their titles."""
        job = self._job
        texts = {
            "Custom id": job.custom_id,
            "Key": job.deduplication_key,
            "Group": job.group,
            "Tags": ", ".join(job.tags),
            "Says": job.progress_message,
        }
        return {title: self.clean(text)[:1_000] for title, text in texts.items() if text}

    @property
    def attempts(self) -> list[Attempt]:
        return [replace(run, error=self.clean(run.error)) for run in self._job.failed_attempts]

    @property
    def log(self) -> list[LogEntry]:
        return [line._replace(text=self.clean(line.text)) for line in self._job.logs().entries]

    def shows(self, *, text: str | None, error: str | None) -> bool:
        """Whether a job that the engine has found also matches without its hidden values."""
        if not self._hider.hides:
            return True
        if error is not None and error.casefold() not in self.error.casefold():
            return False
        if text is None:
            return True
        data = self._as_text("data", None, SEARCHED_BYTES)
        parts = self.id, self.name, self.clean(self._job.custom_id), self.error, data
        return text.casefold() in "\n".join(parts).casefold()
