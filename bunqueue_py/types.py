"""Small public classes: states, settings, counts and outcomes."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import datetime, timedelta
from enum import Enum
from os import PathLike
from typing import Literal, NamedTuple
from zoneinfo import ZoneInfo

from bunqueue_py._moved import keep_former_module

Duration = int | float | timedelta
"""Seconds (`int` or `float`) or a `timedelta`; rounded up to a millisecond."""

PathInput = str | bytes | PathLike[str] | PathLike[bytes]
"""The path of a file."""


class AnyGroup(Enum):
    """The type of `ANY`."""

    ANY = "any group or none"


ANY = AnyGroup.ANY
"""As a `group` argument, matches the jobs of every group and ungrouped jobs."""

GroupChoice = str | AnyGroup | None
"""The jobs of one group, any jobs (`ANY`), or those without a group (`None`)."""


class JobState(str, Enum):
    """The state of a job. Members are strings: `JobState.WAITING == "waiting"`."""

    WAITING = "waiting"
    PRIORITIZED = "prioritized"
    DELAYED = "delayed"
    WAITING_CHILDREN = "waiting-children"
    ACTIVE = "active"
    COMPLETED = "completed"
    FAILED = "failed"
    PAUSED = "paused"
    UNKNOWN = "unknown"

    __str__ = str.__str__


StateName = Literal[
    "waiting",
    "prioritized",
    "delayed",
    "waiting-children",
    "active",
    "completed",
    "failed",
    "paused",
]
"""The value of a `JobState`. Convert a variable of type `str` with `JobState(text)`."""


class FailureReason(str, Enum):
    """Why a job or one of its attempts failed. Members are strings.

    As the reason of an `Attempt`, `UNKNOWN` means that the attempt raised; see its `error_type`.
    """

    MAX_ATTEMPTS_EXCEEDED = "max_attempts_exceeded"
    UNRECOVERABLE = "unrecoverable"
    TIMEOUT = "timeout"
    STALLED = "stalled"
    WORKER_LOST = "worker_lost"
    TTL_EXPIRED = "ttl_expired"
    DEPENDENCY_FAILED = "dependency_failed"
    DISCARDED = "discarded"
    CANCELLED = "cancelled"
    UNDECODABLE = "undecodable"
    UNKNOWN = "unknown"

    __str__ = str.__str__


ReasonName = Literal[
    "max_attempts_exceeded",
    "unrecoverable",
    "timeout",
    "stalled",
    "worker_lost",
    "ttl_expired",
    "dependency_failed",
    "discarded",
    "cancelled",
    "undecodable",
    "unknown",
]
Reason = FailureReason | ReasonName
"""A `FailureReason` or its value. Convert a variable of type `str` with `FailureReason(text)`."""

LogLevel = Literal["debug", "info", "warning", "error", "critical"]


@dataclass(frozen=True)
class JobCounts:
    """How many jobs are in each state; `paused` are the ready jobs of paused queues.

    >>> JobCounts(waiting=2, active=1).total
    3
    """

    waiting: int = 0
    prioritized: int = 0
    delayed: int = 0
    waiting_children: int = 0
    active: int = 0
    completed: int = 0
    failed: int = 0
    paused: int = 0

    @property
    def total(self) -> int:
        """The sum over all states."""
        return (
            self.waiting
            + self.prioritized
            + self.delayed
            + self.waiting_children
            + self.active
            + self.completed
            + self.failed
            + self.paused
        )


@dataclass(frozen=True)
class ResultOf:
    """Stands in a job's data for an argument that is the result of another job.

    It is a class and not a reserved key, so that a worker without `result_of` cannot decode the
    job, and never passes it to the function. Stored jobs name the class by this module.
    """

    job_id: str


@dataclass(frozen=True)
class Outcome:
    """Whether an `ack` or `fail` had an effect, and if not, why.

    `reason`: `None` if applied, else `lock_lost`, `already_finalized`, `gone`, or `unserializable`
    (the result could not be encoded, so the job has failed). In a batch also `not_issued`, for a
    token that was never issued: a single call raises `LockError` then.
    """

    applied: bool
    reason: str | None = None


@dataclass(frozen=True, eq=False)
class KeepJobs:
    """How long a finished job is kept.

    `count` (0 to 1,000,000): of the finished jobs with this setting, the queue keeps the newest
    `count`. `age`: the job is removed that long after it finished.

    >>> KeepJobs(count=100, age=3600)
    KeepJobs(count=100, age=3600)
    """

    count: int | None = None
    age: Duration | None = None

    def _typed_values(self) -> tuple[object, ...]:
        # includes the types: equal settings are checked only once, and `True == 1`, but only 1 is
        # valid
        return type(self.count), self.count, type(self.age), self.age

    def __eq__(self, other: object) -> bool:
        return isinstance(other, KeepJobs) and self._typed_values() == other._typed_values()

    def __hash__(self) -> int:
        return hash(self._typed_values())


@dataclass(frozen=True, eq=False)
class Repeat:
    """Repeats a job: whenever it completes, its next run is added as a new job.

    `every`: the time from one run to the next. `cron`: a cron expression, in the time zone `tz`.
    Times that are already past are skipped. The first run starts like any other job: at once, or
    after its `delay`, or at its `run_at`, but not before `start`. `limit`: the maximum number of
    runs, 1 or more (`None`: no limit). `end`: no run is scheduled later than this time.

    A run that fails permanently ends the repetition; if that job is retried and completes, the
    repetition continues.

    >>> Repeat(every=3600, limit=24).every
    3600
    """

    every: Duration | None = None
    cron: str | None = None
    tz: str | ZoneInfo = "UTC"
    limit: int | None = None
    start: datetime | None = None
    end: datetime | None = None

    def __post_init__(self) -> None:
        # Only the zone's name can be sent to the owner of a shared file.
        if isinstance(self.tz, ZoneInfo) and self.tz.key:
            object.__setattr__(self, "tz", self.tz.key)

    def _typed_values(self) -> tuple[object, ...]:
        # includes the types: equal settings are checked only once, and `True == 1`, but only 1 is
        # valid
        values = (self.every, self.cron, self.tz, self.limit, self.start, self.end)
        return (*values, *map(type, values))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Repeat) and self._typed_values() == other._typed_values()

    def __hash__(self) -> int:
        return hash(self._typed_values())


DEFAULT_MODE: Literal["skip"] = "skip"
DEFAULT_HOLD: Literal["live"] = "live"


class Deduplication:
    """A key that only one job of a queue can hold at a time. A job that is added with a taken key
    is a duplicate.

    `ttl`: the key is released at most this long after it was taken. `mode`: what happens to a
    duplicate. "skip" adds nothing and returns the job that holds the key; "extend" also restarts
    that job's `ttl`; "replace" puts the new job in the place of the holder, if that has not
    started. `hold`: "live" frees the key when its holder has finished, "ttl" only when the `ttl`
    has passed.

    >>> Deduplication("report-7", ttl=60).mode
    'skip'
    """

    # not a dataclass or named tuple, whose constructors take 50 % longer: nearly every job with a
    # key creates an object of this class
    __slots__ = ("_terms",)
    __match_args__ = ("key", "ttl", "mode", "hold")

    def __init__(
        self,
        key: str,
        ttl: Duration | None = None,
        mode: Literal["skip", "extend", "replace"] = DEFAULT_MODE,
        hold: Literal["live", "ttl"] = DEFAULT_HOLD,
    ) -> None:
        self._terms = (key, ttl, mode, hold)

    @property
    def key(self) -> str:
        """The key."""
        return self._terms[0]

    @property
    def ttl(self) -> Duration | None:
        """The longest time that the key stays taken; `None`: no limit."""
        return self._terms[1]

    @property
    def mode(self) -> Literal["skip", "extend", "replace"]:
        """What happens to a duplicate."""
        return self._terms[2]

    @property
    def hold(self) -> Literal["live", "ttl"]:
        """When the key becomes free."""
        return self._terms[3]

    def __repr__(self) -> str:
        key, ttl, mode, hold = self._terms
        return f"Deduplication(key={key!r}, ttl={ttl!r}, mode={mode!r}, hold={hold!r})"

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Deduplication) and self._terms == other._terms

    def __hash__(self) -> int:
        return hash(self._terms)

    def __reduce__(self) -> tuple[object, ...]:
        return Deduplication, self._terms


@dataclass(frozen=True)
class RateLimit:
    """At most `max` jobs (1 to 100,000) start in any period of length `per`."""

    max: int
    per: Duration = 1


@dataclass(frozen=True)
class BatchOptions:
    """Makes a worker call its handler with a list of up to `size` jobs (2 to 10,000). After the
    first job, the worker waits up to `max_wait` for more."""

    size: int
    max_wait: Duration = 0


@dataclass(frozen=True)
class Recycle:
    """When a worker replaces one of its processes: after `jobs` runs (1 to 10**9), or after a run
    that leaves it with more than `memory_mib` MiB of memory (1 to 10**6). `None`: never."""

    jobs: int | None = None
    memory_mib: int | None = None


@dataclass(frozen=True)
class LimitStatus:
    """The limits of a queue, and their current usage.

    `active`: how many jobs are active. `used`: how many have started in the last period of the rate
    limit. `cooling_until`: until then no job starts. `opens_at`: when the next job may start, if
    only time prevents it; otherwise `None`.
    """

    concurrency: int | None
    active: int
    rate_limit: RateLimit | None
    rate_limit_ends_at: datetime | None
    used: int
    cooling_until: datetime | None
    opens_at: datetime | None


@dataclass(frozen=True)
class Attempt:
    """One failed run of a job. `duration` is in seconds.

    `reason`: a `FailureReason`. It is "unknown" if the attempt raised; see `error_type`.
    `error_type`: the class of the exception, such as "ValueError" or "shop.bank.GatewayTimeout";
    `None` if the run ended without one. `worker`: the name of its worker, or the `owner` of a pull.
    """

    attempt: int
    started_at: datetime | None
    failed_at: datetime
    reason: Reason
    error: str
    duration: float | None
    # left out of comparisons, because programs compare with attempts that they create without them
    error_type: str | None = field(default=None, compare=False, repr=False)
    worker: str | None = field(default=None, compare=False, repr=False)


@dataclass(frozen=True)
class TimelineEntry:
    """One entry of a job's timeline: the state that the job entered, and when."""

    state: str
    at: datetime


@dataclass(frozen=True)
class StallConfig:
    """How a queue finds stalled jobs; see `StallCheck.configure`. Durations are in seconds.

    >>> StallConfig().interval
    30.0
    """

    enabled: bool = True
    interval: float = 30.0
    max_stalls: int = 3
    grace: float = 5.0


@dataclass(frozen=True)
class DlqConfig:
    """How a queue keeps its dead letters; see `DeadLetterQueue.configure`. Durations are in
    seconds.

    >>> DlqConfig().max_age == 7 * 86_400
    True
    """

    auto_retry: bool = False
    retry_interval: float = 3600.0
    max_retries: int = 3
    max_age: float | None = 604_800.0
    max_entries: int = 10_000


@dataclass(frozen=True)
class DlqStats:
    """How many dead letters a queue has.

    `by_reason`: how many for each `FailureReason`, the most frequent first. `retriable`: how many
    will be retried automatically. `retried`: how many have been retried before. `oldest` and
    `newest`: when the first and the last of them failed.
    """

    total: int
    by_reason: dict[str, int]
    retriable: int
    retried: int
    oldest: datetime | None
    newest: datetime | None


@dataclass(frozen=True)
class DlqCause:
    """The dead letters of a queue that have the same `name` and `cause`.

    `cause`: the class of their exception, or their `FailureReason` if there was none. `oldest` and
    `newest`: when the first and the last of them failed. `newest_id` and `error` belong to the last
    one.
    """

    name: str
    cause: str
    count: int
    oldest: datetime
    newest: datetime
    newest_id: str
    error: str
    queue: str = ""


@dataclass(frozen=True)
class Report:
    """What `verify` has found in a file.

    `ok`: there are no `problems`. `jobs`: `None` if they cannot be counted. `file_bytes`: the size
    of the file. `log_bytes`: the size of its write-ahead log, the second file beside it.
    `schema_version`: `None` if it cannot be read.
    """

    ok: bool
    problems: tuple[str, ...]
    jobs: JobCounts | None
    file_bytes: int
    log_bytes: int
    schema_version: int | None


class LogEntry(NamedTuple):
    """One line of a job's log: its level, when it was written, and its text."""

    level: LogLevel
    at: datetime
    text: str


class LogPage(NamedTuple):
    """Some lines of a job's log, oldest first. `total` is how many lines the job has ever written,
    of which the newest 100 are kept."""

    entries: Sequence[LogEntry]
    total: int


keep_former_module("model.job_logs", LogEntry, LogPage)
