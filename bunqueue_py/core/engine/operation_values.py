"""The values that operations take and return, apart from those of `model` and `types`."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Literal, NamedTuple

from bunqueue_py._arguments import optional_datetime
from bunqueue_py.core.engine.circuit_breaker import TaskStats
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.figures import Distribution, ManagerStats, Totals
from bunqueue_py.core.model.job_record import JobRecord
from bunqueue_py.core.model.selection import Cursor, Linked
from bunqueue_py.core.model.states import FINISHED, PENDING_STATES
from bunqueue_py.types import JobState, LimitStatus, Outcome, RateLimit

AckItems = Sequence[tuple[str, str | None, bytes | None]]
"""The id, the token and the encoded result of each job to complete."""

Place = Literal["kept", "moved", "ended"]
"""Whether a requeued job has kept its place or was moved back, or its run had ended already."""

CLEANABLE = (*PENDING_STATES, *FINISHED)


class Page(NamedTuple):
    """What `select` has found.

    - `jobs`: the jobs, unless only their ids were asked for. For `Order.ANY`, this may be an
      iterator that reads their data.
    - `ids`, `linked`: otherwise their ids, and the links that decide the order of a bulk call.
    - `matches`: how many of the jobs within `look_at` match.
    - `is_cut_short`: whether there are jobs beyond `look_at`.
    - `cursor`: where the selection continues; `None` if nothing is left.
    """

    jobs: Iterable[Job] = ()
    ids: Sequence[str] = ()
    linked: Mapping[str, Linked] = {}
    matches: int = 0
    is_cut_short: bool = False
    cursor: Cursor | None = None


class Refusal(NamedTuple):
    """Why a change has skipped a job.

    - `state`: the job's state; `UNKNOWN` if the scope's queue has no such job.
    - `obstacle`: why it cannot be retried, in words that follow "because".
    - `key`, `owner`: its deduplication key, if that is the obstacle, and the job that has it now.
    - `signal`: the signal that it awaits, which keeps it from being promoted.
    """

    state: JobState
    obstacle: str | None = None
    key: str | None = None
    owner: str | None = None
    signal: str | None = None


Refusals = dict[str, Refusal]
"""The jobs that a change has skipped, by id. It has changed all others."""


class LimitsView(NamedTuple):
    """The limits of a queue, in milliseconds. Users get it as `LimitStatus`."""

    concurrency: int | None
    active: int
    max: int | None
    per_ms: int
    ends_ms: int | None
    used: int
    cool_until_ms: int | None
    opens_ms: int | None

    def status(self) -> LimitStatus:
        return LimitStatus(
            concurrency=self.concurrency,
            active=self.active,
            rate_limit=None if self.max is None else RateLimit(self.max, self.per_ms / 1000),
            rate_limit_ends_at=optional_datetime(self.ends_ms),
            used=self.used,
            cooling_until=optional_datetime(self.cool_until_ms),
            opens_at=optional_datetime(self.opens_ms),
        )


class GroupView(NamedTuple):
    """A group: its waiting jobs by priority, its number of active jobs, and whether it is
    paused."""

    pending: dict[int, int]
    active: int
    paused: bool


APPLIED = Outcome(True)

NOT_ISSUED = Outcome(False, "not_issued")


class FailResult(NamedTuple):
    """The outcome of `fail`, and whether the job will run again."""

    outcome: Outcome
    will_retry: bool


class DeadLetterStats(NamedTuple):
    """Statistics of a queue's dead letters. Timestamps are milliseconds on the engine's
    timeline."""

    by_reason: Counter[str]
    retriable: int
    retried: int
    oldest_ms: int | None
    newest_ms: int | None


def dead_letter_stats_of(records: Iterable[JobRecord]) -> DeadLetterStats:
    """Needs no lock. Leaves out the jobs that have been retried since they were listed."""
    by_reason = Counter[str]()
    retriable = 0
    retried = 0
    times_ms = []
    for record in records:
        extras = record.extras
        failure = None if extras is None else extras.failure
        letter = None if extras is None else extras.dead_letter
        if extras is not None and failure is not None and letter is not None:
            by_reason[str(failure.reason)] += 1
            retriable += letter.next_retry_ms is not None
            retried += extras.dlq_retries > 0
            times_ms.append(letter.since_ms)
    oldest_ms = min(times_ms, default=None)
    return DeadLetterStats(by_reason, retriable, retried, oldest_ms, max(times_ms, default=None))


Found = tuple[list[Job], int, int, int]
"""The newest flows: a page of their roots, the number of flows, the number of jobs searched, and
the total number of jobs."""


class FlowParent(NamedTuple):
    """The existing job to which a flow is added as a child. `held`: the job's own handler adds the
    flow, with the token of its run. `step`: the name of the `steps.start` that adds it."""

    job_id: str
    token: str | None
    held: bool
    step: str | None = None


class MetricsSnapshot(NamedTuple):
    """The source of the Prometheus metrics. `deleted`: the totals of deleted queues, by shard."""

    stats: ManagerStats
    times: dict[str, Distribution]
    tasks: tuple[TaskStats, ...]
    workers: int
    deleted: list[Totals]
