"""The filter of a search, and what a search makes of the jobs that it finds. Engines supply the
records, from memory or from a file."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from functools import lru_cache
from json.encoder import encode_basestring
from typing import Any

from typing_extensions import NamedTuple, TypedDict

from bunqueue_py._arguments import shown
from bunqueue_py.core.model.job_record import COMPLETED, JobRecord, QueueT, in_memory
from bunqueue_py.core.model.sequences import holds_sequence
from bunqueue_py.errors import ValidationError

SEARCHED_BYTES = 65_536
"""How much of a job's data is searched for a text."""


class SearchTerms(TypedDict, total=False):
    """What to look for. A job must match all terms that are given.

    - `name`: its name.
    - `tag`: one of its tags.
    - `group`: its group.
    - `sequence`: its sequence.
    - `error`: a part of its last error.
    - `cause`: what `dlq.causes()` calls that error.
    - `text`: its id or at least the last eight characters of that, or a part of its custom id,
      name, last error, or of the first 64 KiB of its encoded data.

    Case does not matter for `error` and `text`.
    """

    name: str | None
    error: str | None
    cause: str | None
    text: str | None
    tag: str | None
    group: str | None
    sequence: str | None


class JobFilter(NamedTuple):
    """Checked `SearchTerms`, with `error` and `text` case-folded, and the terms that only the
    library uses. A job must match all that are given.

    - `id_suffix`: the end of its id.
    - `retrying`: whether only jobs for which `is_retrying` holds match.
    - `holding`: whether only dead letters that hold their sequences match.
    - `reason`: why a dead letter has failed.
    - `older_ms`: a dead letter has failed at this time or before.
    - `newer_ms`: a dead letter has failed after this time.
    - `retriable`: whether an automatic retry of a dead letter is scheduled.
    """

    name: str | None = None
    error: str | None = None
    cause: str | None = None
    text: str | None = None
    tag: str | None = None
    group: str | None = None
    sequence: str | None = None
    id_suffix: str | None = None
    retrying: bool = False
    holding: bool = False
    reason: str | None = None
    older_ms: int | None = None
    newer_ms: int | None = None
    retriable: bool | None = None

    def labels(self) -> JobFilter:
        """The terms that are cheap to compare, and that a database compares itself. They apply
        before the bound of a search."""
        return JobFilter(
            name=self.name,
            tag=self.tag,
            group=self.group,
            sequence=self.sequence,
            id_suffix=self.id_suffix,
            retrying=self.retrying,
            holding=self.holding,
        )

    def has_labels(self, record: JobRecord) -> bool:
        """Whether the job has the terms of `labels()`. Needs no lock."""
        if self.name is not None and record.name != self.name:
            return False
        extras = record.extras
        if self.tag is not None and (extras is None or self.tag not in extras.tags):
            return False
        if self.group is not None and (extras is None or self.group != extras.group):
            return False
        if self.sequence is not None and (extras is None or self.sequence != extras.sequence):
            return False
        if self.holding and not holds_sequence(record):
            return False
        if self.retrying and not is_retrying(record):
            return False
        return self.id_suffix is None or record.id.endswith(self.id_suffix)

    def matches(self, record: JobRecord, payload: bytes | None = None) -> bool:
        """Whether the job has all terms. Needs no lock, and may take too long to hold one.
        `payload` is the start of the job's data, for a record that may not have it."""
        if not (self.has_labels(record) and self._matches_dead_letter(record)):
            return False
        extras = record.extras
        if self.cause is not None and cause_of(record) != self.cause:
            return False
        failure = None if extras is None or record.state == COMPLETED else extras.failure
        error = "" if failure is None else failure.error
        if self.error is not None and not has_text(error.casefold(), self.error):
            return False
        text = self.text
        if text is None:
            return True
        labels = f"{record.custom_id or ''}\n{record.name}".casefold()
        if names_id(text, record.id) or text in labels or has_text(error.casefold(), text):
            return True
        if payload is None:
            payload = in_memory(record.data)
        # Search the encoded data, because the owner of a shared file may not have the application's
        # classes to decode it.
        data = payload[:SEARCHED_BYTES].decode(errors="replace").casefold()
        return any(has_text(data, spelling) for spelling in spellings_of(text))

    def _matches_dead_letter(self, record: JobRecord) -> bool:
        if (self.reason, self.older_ms, self.newer_ms, self.retriable) == (None, None, None, None):
            return True
        extras = record.extras
        # Read each attribute once, since another thread may retry the job.
        failure = None if extras is None else extras.failure
        letter = None if extras is None else extras.dead_letter
        return (
            failure is not None
            and letter is not None
            and (self.reason is None or str(failure.reason) == self.reason)
            and (self.older_ms is None or letter.since_ms <= self.older_ms)
            and (self.newer_ms is None or letter.since_ms > self.newer_ms)
            and (self.retriable is None or self.retriable is (letter.next_retry_ms is not None))
        )


ALL_JOBS = JobFilter()
_LAYOUT = re.compile(r"""(?<=":)\s+|(?<=[,\[{])\s+(?=["\[{\d-]|true|false|null)|\s+(?=[\]}])""")
"""The white space that indented JSON has between its values."""
_TERMS = ("name", "error", "cause", "text", "tag", "group", "sequence")

SHORT_ID = 8
"""How many of an id's last characters the dashboard and the command show."""
_JOB_ID = re.compile(r"[\da-f]{8}-[\da-f]{4}-7[\da-f]{3}-[\da-f]{4}-[\da-f]{12}")


def names_id(text: str, job_id: str) -> bool:
    """Whether a search for the text finds the job by its id. A customer's number can stand in the
    middle of an id by chance."""
    return len(text) >= SHORT_ID and job_id.endswith(text)


def has_text(searched: str, text: str) -> bool:
    """Whether an error or the data has the text. A short text does not match inside the id of a
    job, which the library writes there for a dependency."""
    return text in searched and (len(text) >= SHORT_ID or text in _JOB_ID.sub("\n", searched))


@lru_cache(maxsize=64)
def spellings_of(text: str) -> frozenset[str]:
    """Returns the ways in which encoded data may contain a text that was copied from displayed
    JSON. Stored JSON has no spaces, a dataclass is stored as a list, and a model as a text."""
    compact = _LAYOUT.sub("", text) or text
    plain = {text, compact, compact.replace('":', '",')}
    return frozenset(plain | {encode_basestring(each)[1:-1] for each in (text, compact)})


def job_filter(terms: SearchTerms) -> JobFilter:
    """Checks the terms. An empty one is refused: it would make `purge` delete everything."""
    checked: dict[str, Any] = {}
    for term, value in terms.items():
        if term not in _TERMS:
            raise TypeError(f"{term!r} is not a filter; text filters: {', '.join(_TERMS)}")
        if value is not None:
            if not isinstance(value, str) or not value:
                raise ValidationError(f"{term} must be text that is not empty, not {shown(value)}")
            checked[term] = value.casefold() if term in ("error", "text") else value
    return JobFilter(**checked)


def cannot_match(wanted: JobFilter) -> bool:
    """Whether a label has NUL or a surrogate, which no job has and databases refuse."""
    labels = wanted.name, wanted.tag, wanted.group, wanted.sequence, wanted.id_suffix
    text = "".join(filter(None, labels))
    return any(character == "\0" or "\ud800" <= character <= "\udfff" for character in text)


def is_retrying(record: JobRecord) -> bool:
    """Whether a delayed job waits for another attempt after a failed one, and not in a step."""
    step_state = None if record.extras is None else record.extras.step_state
    return record.attempts_made > 0 and (step_state is None or step_state.awaits is None)


def cause_of(record: JobRecord) -> str | None:
    """The class of the job's last error, or its `FailureReason` if that was no exception."""
    extras = record.extras
    failure = None if extras is None else extras.failure
    if extras is None or failure is None or record.state == COMPLETED:
        return None
    # a job may fail outside a run, after attempts that failed for other reasons
    if extras.attempts and extras.attempts[-1].failure.error == failure.error:
        return extras.attempts[-1].error_type or str(failure.reason)
    return str(failure.reason)


@dataclass
class CauseCount:
    """Dead letters of one queue, name and cause. `error` is that of the newest, and
    `other_errors` counts those that have a different one."""

    queue: str
    name: str
    cause: str
    oldest_ms: int
    count: int = 0
    newest_ms: int = 0
    newest_id: str = ""
    error: str = ""
    other_errors: int = 0


def count_causes(records: Iterable[JobRecord]) -> list[CauseCount]:
    """Groups dead letters, which come oldest first. Returns the largest group first."""
    groups: dict[tuple[str, str, str], CauseCount] = {}
    errors = Counter[tuple[object, str]]()
    for record in records:
        cause = cause_of(record)
        failure = None if record.extras is None else record.extras.failure
        if cause is None or failure is None:
            continue  # The job has been retried meanwhile.
        key = record.queue.name, record.name, cause
        group = groups.get(key)
        if group is None:
            group = groups[key] = CauseCount(*key, record.entered_ms)
        group.count += 1
        group.newest_ms = record.entered_ms
        group.newest_id = record.id
        group.error = failure.error
        errors[key, failure.error] += 1
    for key, group in groups.items():
        group.other_errors = group.count - errors[key, group.error]
    return sorted(groups.values(), key=lambda group: (-group.count, group.queue))


def flow_roots(records: Iterable[JobRecord[QueueT]]) -> list[JobRecord[QueueT]]:
    """Returns the roots of flows: the jobs that have dependencies or children, but no parent and no
    dependent among `records`. The newest comes first, since ids begin with a timestamp."""
    tops = []
    awaited: set[str] = set()
    for record in records:
        links = None if record.extras is None else record.extras.links
        if links is not None:
            awaited.update(links.edges)
            if links.parent_id is None and links.edges:
                tops.append(record)
    return sorted((r for r in tops if r.id not in awaited), key=lambda r: r.id, reverse=True)
