"""Which jobs a search, a bulk call or a queue's settings concern, and in which order."""

from __future__ import annotations

import re
import sys
from collections import Counter
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence, Sized
from dataclasses import dataclass
from datetime import datetime
from enum import Enum, auto
from functools import lru_cache
from itertools import groupby, islice
from json.encoder import encode_basestring
from typing import Any, Generic, Literal, TypeVar

from typing_extensions import NamedTuple, TypedDict

from bunqueue_py._arguments import datetime_to_ms, shown, to_ms
from bunqueue_py.core.model.checks import checked_bool, checked_int
from bunqueue_py.core.model.failure import CANCELLED_REASONS
from bunqueue_py.core.model.job_record import (
    ACTIVE,
    COMPLETED,
    FAILED,
    JobRecord,
    QueueT,
    in_memory,
)
from bunqueue_py.core.model.links import continues_parent, dependencies_first
from bunqueue_py.core.model.request_types import Count, DurationMs, IntervalMs
from bunqueue_py.core.model.rows import INLINE_BYTES
from bunqueue_py.core.model.sequences import (
    Turn,
    holds_sequence,
    last_turns_first,
    with_predecessors,
)
from bunqueue_py.core.model.steps import AT_MOST_ONCE
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import DlqConfig, Duration, FailureReason, JobState, StallConfig

# -- search ----------------------------------------------------------------------------------------
# Searching jobs: the filter of a search, dead letters by cause, and the roots of flows. Engines
# supply the records, from memory or from a file.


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


# -- selection -------------------------------------------------------------------------------------
# The arguments and the result of `select`, and the part of it that is the same in every engine.


T = TypeVar("T")

NO_LIMIT = sys.maxsize // 2

Trait = Literal["steps", "failure_call", "attempted", "single_call", "expired"]
"""A kind of job that a call leaves out.

- `steps`: an unfinished job that has stored a step. Its work has begun.
- `failure_call`: an unfinished job that calls a task's `on_failure`. Without it, the application
  would never learn of a failure that has happened.
- `attempted`: a job that has used an attempt.
- `single_call`: a finished job of a task with `at_most_once` that has started. Only a change knows
  this trait.
- `expired`: a dead letter whose `ttl` has run out. Its work is of no use any more.
"""


class Scope(NamedTuple):
    """The jobs that a call concerns. `select` finds them, and a change checks each job against the
    scope again, so that it skips the jobs that have left the scope meanwhile.

    - `queue`: their queue; `None` for any.
    - `states`: their states.
    - `until_ms`: the latest time at which they entered their state.
    - `skips`: the kinds of jobs that are left out.
    - `seen_ms`: when the caller saw the jobs; see `has_changed_since`. Only a change knows it.
    """

    queue: str | None
    states: Sequence[JobState]
    until_ms: int | None = None
    skips: tuple[Trait, ...] = ()
    seen_ms: int | None = None

    def is_skipped(self, record: JobRecord) -> bool:
        """Whether the job has one of the traits in `skips`. Needs no lock."""
        extras = record.extras
        skips = self.skips
        if record.attempts_made and "attempted" in skips:
            return True
        if extras is None:
            return False
        if record.state > ACTIVE:
            if "expired" in skips and has_expired(record):
                return True
            steps = (
                extras.steps.all() if extras.steps is not None and "single_call" in skips else ()
            )
            return any(step.name.startswith(AT_MOST_ONCE) for step in steps)
        if extras.step_state is not None and "steps" in skips:
            return True
        return extras.failed_job is not None and "failure_call" in skips


def has_changed_since(record: JobRecord, seen_ms: int) -> bool:
    """Whether the job has finished after that time, or was retried from a finished state. An
    unfinished job passes through its other states by itself, which does not count."""
    if record.entered_ms <= seen_ms:
        return False
    if record.state > ACTIVE:
        return True
    extras = record.extras
    if extras is None or extras.last_retry_ms is None or extras.last_retry_ms <= seen_ms:
        return False
    # That is the retry's due time, so ask the timeline when it was made. A retry always stores one,
    # but its entry may have been dropped since.
    steps = extras.timeline if isinstance(extras.timeline, tuple) else ()
    return any(ms > seen_ms and (i == 0 or step == "retried") for i, (step, ms) in enumerate(steps))


def has_expired(record: JobRecord) -> bool:
    """Whether the job is a dead letter because its `ttl` has run out. Needs no lock."""
    failure = None if record.extras is None else record.extras.failure
    reason = None if failure is None else failure.reason
    return reason is FailureReason.TTL_EXPIRED and record.state == FAILED


def skipped_by_retries(wanted: JobFilter) -> tuple[Trait, ...]:
    """What a retry of all matching jobs does not select: expired jobs, unless the filter asks for
    exactly those."""
    return () if FailureReason.TTL_EXPIRED in (wanted.reason, wanted.cause) else ("expired",)


def unless_named(wanted: JobFilter) -> tuple[Trait, ...]:
    """What an operator's action on all matching jobs skips: the calls of `on_failure`, unless the
    filter selects them by their name."""
    return ("failure_call",) if wanted.name is None else ()


class Order(Enum):
    """The order of a selection."""

    OLDEST = auto()
    """By the time at which the jobs entered their states. Takes no cursor."""
    NEWEST = auto()
    """The reverse of `OLDEST`."""
    SOONEST = auto()
    """By due time. Only for delayed jobs."""
    ANY = auto()
    """For reading all jobs of one queue, without a filter. The engine chooses the size of a page,
    which may be empty. No job comes twice. A job that changes meanwhile may be missing."""


class Load(Enum):
    """What `select` returns of each job."""

    IDS = auto()
    NO_DATA = auto()
    SHORT_DATA = auto()
    """The job, with its data if that is short."""
    DATA = auto()

    def includes(self, size: int) -> bool:
        """Whether a job comes with its data of `size` bytes."""
        return self is Load.DATA or (self is Load.SHORT_DATA and size <= INLINE_BYTES)


Cursor = tuple[Any, ...]
"""Where a selection continues. For `Order.ANY`, only the engine that made it can read it. Otherwise
it is the time by which the last job is sorted, and that job's id. If the job has gone, the other
jobs of the same millisecond may come again."""


class Window(NamedTuple):
    """Which part of the matching jobs `select` returns, and in which form.

    - `offset`, `limit`: the page.
    - `look_at`: how many jobs with the filter's labels are compared with its other terms. Only a
      selection with this bound counts its matches, and returns a cursor.
    - `cursor`: the selection begins after this position.
    """

    order: Order
    load: Load
    offset: int = 0
    limit: int = NO_LIMIT
    look_at: int | None = None
    cursor: Cursor | None = None

    @property
    def end(self) -> int:
        return self.offset + self.limit

    def is_plain_page(self, scope: Scope, wanted: JobFilter) -> bool:
        """Whether this is a page of one queue's jobs without any filter. An engine reads such a
        page at once, so that it is short only if it is the last."""
        has_filter = wanted != ALL_JOBS or scope != Scope(scope.queue, scope.states)
        is_page = self.load is not Load.IDS and self.look_at is None and self.cursor is None
        is_by_entry = self.order in (Order.OLDEST, Order.NEWEST)
        return is_page and is_by_entry and scope.queue is not None and not has_filter

    def needed(self, wanted: JobFilter) -> int:
        """How many jobs with the filter's labels `take` may read."""
        if self.look_at is None:
            return self.end if wanted == wanted.labels() else NO_LIMIT
        if wanted == ALL_JOBS and self.cursor is None:
            return min(self.look_at, self.end) + 1  # The caller knows the number of matches.
        return self.look_at + 1


class Linked(NamedTuple):
    """What decides a job's place in the order of a bulk call."""

    dependencies: list[str]
    continues_parent: bool
    turn: Turn | None = None


def linked_among(records: Iterable[JobRecord]) -> dict[str, Linked]:
    """Returns the jobs whose place in a bulk call matters, by id. Needs no lock."""
    linked = {}
    for record in records:
        if (extras := record.extras) is None:
            continue
        turn = None
        if extras.sequence is not None:
            turn = Turn(record.queue.name, extras.sequence, extras.turn)
        if (links := extras.links) is not None and (links.edges or continues_parent(links)):
            # `list()` copies the ids atomically.
            linked[record.id] = Linked(list(links.edges), continues_parent(links), turn)
        elif turn is not None:
            linked[record.id] = Linked([], False, turn)
    return linked


def turns_among(linked: Mapping[str, Linked]) -> dict[str, Turn]:
    return {job_id: each.turn for job_id, each in linked.items() if each.turn is not None}


def dependencies_among(linked: Mapping[str, Linked]) -> Dependencies:
    """Returns the dependencies by job id. They include the predecessor in the job's sequence."""
    dependencies = {job_id: each.dependencies for job_id, each in linked.items()}
    return with_predecessors(dependencies, turns_among(linked))


class Taken(NamedTuple, Generic[T]):
    """The result of `take`. A search continues after the item `last`."""

    items: list[T]
    matches: int = 0
    is_cut_short: bool = False
    last: T | None = None


def take(
    window: Window, candidates: Iterable[T], matching: Callable[[Iterable[T]], Iterator[T]]
) -> Taken[T]:
    """Applies the window to the candidates, which have the filter's labels and are in order.
    `matching` yields those that have its other terms too."""
    if window.look_at is None:
        return Taken(list(islice(matching(candidates), window.offset, window.end)))
    looked_at = list(islice(candidates, window.look_at + 1))
    is_cut_short = len(looked_at) > window.look_at
    del looked_at[window.look_at :]
    matches = list(matching(looked_at))
    items = matches[window.offset : window.end]
    if items and len(matches) > window.end:
        return Taken(items, len(matches), is_cut_short, items[-1])
    return Taken(items, len(matches), is_cut_short, looked_at[-1] if is_cut_short else None)


# -- bulk ------------------------------------------------------------------------------------------
# In which order, and how many at a time, the calls on many jobs change them.


BATCH = 500
"""How many jobs one request reads or changes."""
MAX_CANCEL_BATCH = 50
"""Cancelling a job can copy its data for an `on_failure` call. With long data, a larger batch could
take longer than a call may wait for its reply."""
EDGES_PER_JOB = 20
"""On PostgreSQL, a retry needs as long for about this many dependencies as for one job."""

Change = Callable[[Sequence[str]], Sized]
"""Changes the jobs with these ids, and returns the refusals of those that it has skipped."""
Dependencies = Mapping[str, Sequence[str]]


class Unfinished(NamedTuple):
    """The dependencies of unfinished jobs, and the ids of the running ones. They decide the order
    in which `cancel_all` cancels jobs."""

    dependencies: Dependencies
    running: Container[str]


def batches(ids: Sequence[str], max_size: int = BATCH) -> Iterator[Sequence[str]]:
    size = min(max_size, BATCH)
    return (ids[start : start + size] for start in range(0, len(ids), size))


def change_all(change: Change, pages: Iterable[Sequence[str]]) -> int:
    """Returns how many jobs were changed."""
    return sum(len(page) - len(change(page)) for page in pages)


def in_removal_order(
    ids: Sequence[str], linked: Mapping[str, Linked]
) -> tuple[Sequence[str], Sequence[str]]:
    """Returns the jobs to delete first, and the children with `continue_parent`. Deleting such a
    child lets its parent run, and a parent that also loses a required child must fail instead. The
    two parts must not share a page, because PostgreSQL deletes a page's jobs in any order."""
    ids = last_turns_first(ids, turns_among(linked))
    last = {job_id: None for job_id, each in linked.items() if each.continues_parent}
    return [job_id for job_id in ids if job_id not in last] if last else ids, list(last)


def retry_batches(ids: Iterable[str], dependencies: Dependencies) -> list[list[str]]:
    """Splits the ids into batches. Jobs with many dependencies get smaller batches, or the call for
    one batch could time out."""
    found: dict[int, list[str]] = {}
    weight = 0
    for job_id in ids:
        found.setdefault(weight // BATCH, []).append(job_id)
        weight += 1 + len(dependencies[job_id]) // EDGES_PER_JOB
    return list(found.values())


def retry_batches_by_queue(
    ids_by_queue: Mapping[str, Sequence[str]], linked: Mapping[str, Linked]
) -> Iterator[tuple[str, Sequence[str]]]:
    """Yields batches of ids, each with its queue, and with dependencies before their dependents.

    A batch has jobs of only one queue, because each queue has its own spread. To keep the batches
    large, a job joins the round after those of its dependencies in other queues, and each round is
    sorted by queue."""
    dependencies = dependencies_among(linked)
    if not any(dependencies.values()):
        yield from ids_by_queue.items()
        return
    queues = {job_id: queue for queue, ids in ids_by_queue.items() for job_id in ids}
    needs = {job_id: dependencies.get(job_id, ()) for job_id in queues}
    rounds: dict[str, tuple[int, str]] = {}
    for job_id in dependencies_first(needs):
        queue = queues[job_id]
        earlier = filter(None, map(rounds.get, needs[job_id]))
        rounds[job_id] = max((n + (other != queue) for n, other in earlier), default=0), queue
    for (_, queue), ids in groupby(sorted(rounds, key=rounds.__getitem__), rounds.__getitem__):
        yield from ((queue, batch) for batch in retry_batches(ids, needs))


def retry_all(retry: Change, ids: Container[str], dependencies: Dependencies) -> int:
    """Retries the jobs in batches, and returns how many were retried. Dependencies come first,
    because a job is refused until they have been retried."""
    ordered = [job_id for job_id in dependencies_first(dependencies) if job_id in ids]
    return change_all(retry, retry_batches(ordered, dependencies))


def cancel_all(
    cancel: Change, ids: Iterable[str], jobs: Unfinished, *, may_copy_data: bool = True
) -> int:
    """Cancels the jobs in batches, and returns how many were cancelled. Dependents come first,
    because the failure of a dependency could start them. Running jobs come last, because their
    workers would start the next jobs. The others keep their order."""
    ranks = {job_id: -i for i, job_id in enumerate(dependencies_first(jobs.dependencies), 1)}
    ordered = sorted(ids, key=lambda job_id: (job_id in jobs.running, ranks.get(job_id, 0)))
    return change_all(cancel, batches(ordered, MAX_CANCEL_BATCH if may_copy_data else BATCH))


# -- settings --------------------------------------------------------------------------------------
# The settings of a queue for stalls and dead letters, and the filter for dead letters. All are
# checked here.


MAX_DEAD_LETTERS = 1_000_000
MAX_STALLS = 1_000_000
MAX_AUTO_RETRIES = 1000


class StallSettings(NamedTuple):
    """A checked `StallConfig`, in milliseconds. `max_stalls` 0 means no limit."""

    enabled: bool = True
    interval_ms: IntervalMs = 30_000
    max_stalls: Count = 3
    grace_ms: DurationMs = 5_000


class DlqSettings(NamedTuple):
    """A checked `DlqConfig`, in milliseconds. `None` means no limit. `keeps_cancelled`: the user
    has named `max_age=None`, so cancelled and expired jobs have no maximum age either."""

    auto_retry: bool = False
    retry_interval_ms: IntervalMs = 3_600_000
    max_retries: Count = 3
    max_age_ms: DurationMs | None = None
    max_entries: Count | None = None
    keeps_cancelled: bool = False


def stall_settings(
    enabled: object, interval: Duration, max_stalls: object, grace: Duration
) -> StallSettings:
    """Checks the settings. `ValidationError` names the one that is out of bounds."""
    return StallSettings(
        checked_bool(enabled, "enabled"),
        to_ms(interval, "interval", zero=False),
        checked_int(max_stalls, "max_stalls", 0, MAX_STALLS),
        to_ms(grace, "grace"),
    )


def stall_config(settings: StallSettings) -> StallConfig:
    """Converts the settings for users."""
    return StallConfig(
        settings.enabled,
        settings.interval_ms / 1000,
        settings.max_stalls,
        settings.grace_ms / 1000,
    )


def dlq_settings(
    auto_retry: object,
    retry_interval: Duration,
    max_retries: object,
    max_age: Duration | None,
    max_entries: object,
    keeps_cancelled: object = False,
) -> DlqSettings:
    """Checks the settings. `ValidationError` names the one that is out of bounds."""
    return DlqSettings(
        checked_bool(auto_retry, "auto_retry"),
        to_ms(retry_interval, "retry_interval", zero=False),
        checked_int(max_retries, "max_retries", 0, MAX_AUTO_RETRIES),
        None if max_age is None else to_ms(max_age, "max_age", zero=False),
        None
        if max_entries is None
        else checked_int(max_entries, "max_entries", 1, MAX_DEAD_LETTERS),
        checked_bool(keeps_cancelled, "keeps_cancelled"),
    )


def dlq_config(settings: DlqSettings) -> DlqConfig:
    """Converts the settings for users."""
    age_ms = settings.max_age_ms
    return DlqConfig(
        settings.auto_retry,
        settings.retry_interval_ms / 1000,
        settings.max_retries,
        None if age_ms is None else age_ms / 1000,
        settings.max_entries,
    )


_REASONS = frozenset(str(reason) for reason in FailureReason)


KEEP_CANCELLED_MS = 7 * 86_400_000
KEEP_CANCELLED_JOBS = 10_000
KEEP_EXPIRED_MS = 7 * 86_400_000
"""How long an expired job stays, unless its own options or its queue set an age."""
MANY_DEAD_LETTERS = 10_000
"""`health()` reports a queue with more dead letters than this."""


def settings_for_cancelled(dlq: DlqSettings) -> DlqSettings:
    """How a queue keeps its cancelled jobs: at least as long as a limit keeps its dead letters."""
    return DlqSettings(
        max_age_ms=None if dlq.keeps_cancelled else max(KEEP_CANCELLED_MS, dlq.max_age_ms or 0),
        max_entries=max(KEEP_CANCELLED_JOBS, dlq.max_entries or 0),
    )


def dead_letter_filter(
    now: int,
    reason: object,
    older_than: Duration | datetime | None,
    newer_than: Duration | datetime | None,
    retriable: object,
    terms: SearchTerms,
    *,
    with_cancelled: bool = False,
) -> JobFilter:
    """Checks the arguments of a filter. Ages are counted back from `now`."""
    if reason is not None:
        if not isinstance(reason, str) or reason not in _REASONS:
            raise ValidationError(
                f"reason must be one of {', '.join(sorted(_REASONS))}, not {shown(reason)}"
            )
        reason = str(FailureReason(reason))
        if reason in CANCELLED_REASONS and not with_cancelled:
            raise ValidationError(
                f"no dead letter has the reason {reason!r}: such jobs have the state 'cancelled'. "
                "Pass that state to get_jobs, find, retry_all or clean of the queue"
            )
    return job_filter(terms)._replace(
        reason=reason,
        older_ms=_time_limit_ms(older_than, "older_than", now),
        newer_ms=_time_limit_ms(newer_than, "newer_than", now),
        retriable=None if retriable is None else checked_bool(retriable, "retriable"),
    )


def _time_limit_ms(value: Duration | datetime | None, option: str, now: int) -> int | None:
    if value is None:
        return None
    if isinstance(value, datetime):
        return datetime_to_ms(value, option)
    return now - to_ms(value, option)
