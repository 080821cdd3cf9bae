"""The arguments and the result of `select`, and the part of it that is the same in every engine."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto
from itertools import islice
from typing import TYPE_CHECKING, Any, Generic, Literal, TypeVar

from typing_extensions import NamedTuple

from bunqueue_py.core.model.job_record import ACTIVE, FAILED, JobRecord
from bunqueue_py.core.model.links import continues_parent
from bunqueue_py.core.model.rows import INLINE_BYTES
from bunqueue_py.core.model.search import ALL_JOBS, JobFilter
from bunqueue_py.core.model.sequences import Turn, with_predecessors
from bunqueue_py.core.model.steps import AT_MOST_ONCE
from bunqueue_py.types import FailureReason, JobState

if TYPE_CHECKING:
    from bunqueue_py.core.model.bulk_order import Dependencies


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
