"""The options of a job, and their checks.

`Options` are the settings that many jobs share. `PerJobOptions`, the custom id and the
deduplication key with its policy belong to one job.

Every way of adding a job goes through `OptionsCache`.
"""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields
from datetime import datetime
from functools import lru_cache
from operator import attrgetter
from typing import Any, Generic, Literal, NamedTuple, TypedDict, overload

from typing_extensions import TypeVar, Unpack

from bunqueue_py._arguments import MAX_DURATION_MS, datetime_to_ms, shown, to_ms
from bunqueue_py.core.model.checks import MAX_NAME, checked_bool, checked_int, checked_name
from bunqueue_py.core.model.deduplication import AnyDedupPolicy, checked_key
from bunqueue_py.core.model.links import FAIL, dependency_options
from bunqueue_py.core.model.option_typos import unknown_option_message
from bunqueue_py.core.model.sequence_options import checked_on_fail
from bunqueue_py.core.model.timing import (
    DEFAULT_BACKOFF,
    Backoff,
    Plan,
    checked_backoff,
    checked_plan,
)
from bunqueue_py.core.util.display import time_span
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import Deduplication, Duration, KeepJobs, Repeat

Data = TypeVar("Data", default=Any, covariant=True)
_Given = TypeVar("_Given", default=Any)
_Same = TypeVar("_Same", default=Any)

MAX_PRIORITY = 1_000_000
MAX_BATCH = 100_000
WINDOW = 1_000
"""How many jobs `Task.map` and `as_completed` wait for at once, by default."""
MAX_TAGS = 10_000

RESERVED_ID = "reserved id"
"""A private option of `push` and `push_batch`: the id for the new job, from
`QueueManager._reserve_id`. It lets a caller report the id of a job that it adds later. Each id may
be used only once."""
MAP_ROW = "map row"
MAP_PROCESS = "map process"
MAP_CHECKPOINT = "map checkpoint"
"""Private options of the rows of a map; see `Options.map_process`."""
TASK_MODULE = "task module"
"""A private option of the jobs of tasks; see `Options.module`."""
MAX_WAIT = "debounce limit"
"""A private option of the jobs of debounced tasks; see `Options.max_wait_ms`."""
_PRIVATE = frozenset({MAP_ROW, MAP_PROCESS, MAP_CHECKPOINT, MAX_WAIT, TASK_MODULE})


class OtherOptions(TypedDict, total=False):
    """All `JobOptions` except `custom_id` and `deduplication`."""

    priority: int
    delay: Duration
    run_at: datetime
    attempts: int
    backoff: Duration | Backoff
    timeout: Duration | None
    ttl: Duration | None
    group: str | None
    group_limit: int | None
    sequence: str | None
    sequence_on_fail: Literal["hold", "continue"]
    lifo: bool
    remove_on_complete: bool | KeepJobs
    remove_on_fail: bool | KeepJobs
    tags: Sequence[str]
    stack_trace_limit: int
    stall_timeout: Duration | None
    durable: bool
    repeat: Repeat | None
    depends_on: Sequence[Any]
    on_dependency_failure: Literal["fail", "wait", "ignore"]


class JobOptions(OtherOptions, total=False):
    """The optional keyword arguments of `Queue.add` and `push`. Durations are seconds or a
    `timedelta`.

    - `priority`: -1,000,000 to 1,000,000, by default 0. Jobs with a higher priority run first.
    - `delay`: how long to wait before the job may run.
    - `run_at`: the earliest time at which the job may run, with a time zone. Excludes `delay`.
    - `attempts`: the maximum number of attempts, including the first; 1 to 1000, by default 3.
    - `backoff`: the wait between attempts: a `Backoff`, or a duration that grows exponentially.
    - `timeout`: the maximum duration of one attempt.
    - `ttl`: the job fails with `ttl_expired` if its first run has not started within this time.
    - `custom_id`: your own id. No job is added while an unfinished job of the queue has this id.
    - `deduplication`: a `Deduplication` key that only one job of the queue can own at a time.
    - `group`: the name of the job's group. Groups are served round-robin.
    - `group_limit`: raise `GroupFullError` if this many jobs of the group are already waiting.
    - `sequence`: the queue's jobs with the same value run one at a time, in the order of their
      adds, also across retries.
    - `sequence_on_fail`: whether the job stops its sequence if it becomes a dead letter (`"hold"`,
      the default) or not (`"continue"`).
    - `lifo`: run before the first-in, first-out jobs of the same priority.
    - `remove_on_complete`: `True` removes the job when it completes; a `KeepJobs` keeps it for a
      limited time or count.
    - `remove_on_fail`: the same for a job that fails permanently.
    - `tags`: labels for your own use.
    - `stack_trace_limit`: how many traceback lines are kept; 0 to 1000, by default 10.
    - `stall_timeout`: how long a run without a lock may go without a heartbeat; by default the
      queue's stall interval.
    - `durable`: write the job to disk before the call returns, and its outcome before the call that
      finishes the job returns. Has no effect with memory storage.
    - `repeat`: a `Repeat` rule. Each time the job completes, its next run is scheduled.
    - `depends_on`: the jobs that must complete before this job runs, as `Job` objects or ids. In
      `add_bulk`, also a `JobSpec` of the same call.
    - `on_dependency_failure`: what happens if a dependency fails permanently. With `"fail"` (the
      default) this job fails too, with `"wait"` it waits until the dependency is retried and
      completes, and with `"ignore"` it runs without the dependency.
    """

    custom_id: str | None
    deduplication: Deduplication | None


class JobSpec(Generic[Data]):
    """A job that has not been added yet. For type checkers, `JobSpec[Order]` is a job whose data is
    an `Order`.

    - `name`: the job's name.
    - `data`: the data for the job's handler.
    - `options`: the job's options; see `JobOptions`.

    >>> JobSpec("welcome", {"to": "ada@example.com"}, priority=5)
    JobSpec('welcome', {'to': 'ada@example.com'}, priority=5)
    """

    __slots__ = ("_id", "data", "name", "options", "origin")
    #: This stays unset outside of hooks, so that it is not sent to the owner of a shared file.
    _id: str

    # Type checkers compare the data with the type that a queue expects. Elsewhere they must not fix
    # the type, or an untyped program could not mix specs in a list, or write `JobSpec(name, {})`.
    # `Any` does that for pyright, and mypy infers nothing from a union of two type variables. The
    # last overload takes data that does not fit, so that mypy also reports it inside a list.
    @overload
    def __init__(self: JobSpec[Any | None], name: str, **options: Unpack[JobOptions]) -> None: ...
    @overload
    def __init__(
        self: JobSpec[_Given | _Same | Any],
        name: str,
        data: _Given | _Same,
        **options: Unpack[JobOptions],
    ) -> None: ...
    @overload
    def __init__(  # type: ignore[overload-cannot-match]
        self: JobSpec[object], name: str, data: object, **options: Unpack[JobOptions]
    ) -> None: ...
    def __init__(self, name: str, data: Any = None, **options: Unpack[JobOptions]) -> None:
        if options and not _KNOWN.issuperset(options):
            check_known(options)
        self.name = name
        self.data = data
        self.options: dict[str, Any] = options  # type: ignore[assignment]
        #: the spec of the user, by which `depends_on` names this job, if this is a changed copy
        self.origin: JobSpec | None = None

    def __repr__(self) -> str:
        parts = [repr(self.name), shown(self.data)]
        return f"JobSpec({', '.join(parts + shown_options(self.options))})"

    @property
    def id(self) -> str | None:
        """In a hook of `Tasks.enqueuing`: the id that the job will get, unless it turns out to be a
        duplicate. `None` for other specs."""
        return getattr(self, "_id", None)

    def _copy(self) -> JobSpec:
        """Returns a spec with the same name and data, whose options can be changed separately."""
        spec = JobSpec(self.name, self.data)
        spec.options = copied_options(self.options)
        return spec


# -- options that many jobs share ------------------------------------------------------------------


@dataclass(frozen=True)
class Keep:
    """A checked `KeepJobs`, with its age in milliseconds."""

    count: int | None
    age_ms: int | None


PREFETCH_TIMEOUT_MS = 1_000
"""The shortest timeout of a job that is prefetched."""
PREFETCH_TTL_MS = 5_000
"""How much of its ttl a job must have left to be prefetched. A worker returns it much sooner."""


@dataclass(slots=True, eq=False)
class Options:
    """The settings that many jobs share. Immutable; jobs with equal settings share one object."""

    attempts: int = 3
    backoff: Backoff = DEFAULT_BACKOFF
    timeout_ms: int | None = None
    ttl_ms: int | None = None
    lifo: bool = False
    remove_on_complete: bool | Keep = False
    remove_on_fail: bool | Keep = False
    stack_trace_limit: int = 10
    max_timeline: int = 20
    stall_timeout_ms: int | None = None
    durable: bool = False
    sequence_on_fail: str = "hold"
    #: the rule for repeating. It has the run's number, so repeating jobs do not share their options
    repeat: Plan | None = None
    #: in the later runs of a job with `repeat`: the id of the first run
    series: str | None = None
    #: in the job of a scheduler: its scheduled time, so such jobs do not share their options
    planned_ms: int | None = None
    #: whether the job is a row of a map
    map_row: bool = False
    #: in a row of a map: the process whose workers must run it, and the job prefix of the map's
    #: checkpoint, if any; see `core/workers/map_rows.py`
    map_process: str | None = None
    map_checkpoint: str | None = None
    #: in the job of a task: the import name of the task's module, or "" if any task with the job's
    #: name may run it
    module: str | None = None
    #: in the job of a debounced task: how long after the first of the calls that it replaces it is
    #: due at the latest; see `core/memory/ops/replacing.py`
    max_wait_ms: int | None = None
    #: options in the file that a newer release has written: kept unchanged
    unknown: dict[str, Any] | None = None

    #: whether a job with these options needs no special treatment when it is added
    is_plain: bool = field(init=False)
    #: Whether the job is not prefetched by default, because its time could run out meanwhile. The
    #: view `claimable` has this rule and the next for PostgreSQL.
    forbids_prefetch: bool = field(init=False)
    #: Whether it is not prefetched on request either: its timeout is too short for a late report of
    #: its start, or it has the options of `at_most_once`.
    forbids_any_prefetch: bool = field(init=False)

    def __post_init__(self) -> None:
        self.is_plain = self.ttl_ms is None and not self.lifo
        has_timeout = self.timeout_ms is not None
        is_hurried = has_timeout and (self.timeout_ms or 0) < PREFETCH_TIMEOUT_MS
        self.forbids_any_prefetch = is_hurried or (self.durable and self.attempts == 1)
        self.forbids_prefetch = self.forbids_any_prefetch or has_timeout or self.ttl_ms is not None

    @property
    def begins_series(self) -> bool:
        """Whether these are the options of the first run of a job with `repeat`."""
        return self.repeat is not None and self.series is None


OPTION_FIELDS = tuple(sorted(each.name for each in fields(Options) if each.init))
"""The arguments of `Options`."""
_arguments_of = attrgetter(*(each.name for each in fields(Options) if each.init))


def with_planned_time(options: Options, planned_ms: int) -> Options:
    """Returns a copy of the options with another `planned_ms`. Using `dataclasses.replace` would
    make opening a file with many scheduled jobs much slower."""
    copy = Options(*_arguments_of(options))
    copy.planned_ms = planned_ms
    return copy


# -- options of one job ----------------------------------------------------------------------------


TRACE = "trace context"
"""The name of the trace context among a job's options. No keyword argument can have this name."""
MAX_TRACE = 4_096


class PerJobOptions(NamedTuple):
    """The options of one job, except for its custom id and deduplication key.

    `run_at_wall_ms` is a time on the wall clock. `depends_on` has ids, and `JobSpec`s that the same
    call adds.
    """

    delay_ms: int = 0
    run_at_wall_ms: int | None = None
    tags: tuple[str, ...] = ()
    group: str | None = None
    group_limit: int | None = None
    trace: str | None = None
    depends_on: tuple[object, ...] = ()
    on_dependency_failure: int = FAIL
    sequence: str | None = None


ONLY_NAMES = PerJobOptions()
"""The per-job options of a job that has only a custom id or a deduplication key."""


def per_job_options(
    given: dict[str, Any], wall: Callable[[], int]
) -> tuple[PerJobOptions, str | None, str | None, AnyDedupPolicy]:
    """Removes the per-job options from `given` and checks them.

    Returns them with the custom id, the deduplication key and its policy. `wall` returns the
    wall-clock time in milliseconds, which limits `run_at`.
    """
    delay = given.pop("delay", None)
    run_at = given.pop("run_at", None)
    if delay is not None and run_at is not None:
        raise ValidationError("give delay or run_at, not both")
    run_at_ms = None if run_at is None else _checked_run_at(run_at, wall)
    custom_id = given.pop("custom_id", None)
    if custom_id is not None:
        custom_id = checked_name(custom_id, "custom_id")
    delay_ms = 0 if delay is None else to_ms(delay, "delay")
    tags = _checked_tags(given.pop("tags", ()))
    if PER_JOB.isdisjoint(given) and not (delay_ms or run_at_ms is not None):
        return _with_tags(tags), custom_id, None, None
    key, dedup = checked_key(given.pop("deduplication", None))
    group, limit = _group_and_limit(given.pop("group", None), given.pop("group_limit", None))
    trace = _checked_trace(given.pop(TRACE, None))
    depends_on: tuple[object, ...] = ()
    policy = FAIL
    if "depends_on" in given or "on_dependency_failure" in given:
        depends_on, policy = dependency_options(
            given.pop("depends_on", ()), given.pop("on_dependency_failure", "fail")
        )
    if (sequence := given.pop("sequence", None)) is not None:
        sequence = checked_name(sequence, "sequence")
    if delay_ms or run_at_ms is not None or group or trace is not None or depends_on or sequence:
        per_job = PerJobOptions(
            delay_ms, run_at_ms, tags, group, limit, trace, depends_on, policy, sequence
        )
    else:
        per_job = _with_tags(tags)
    return per_job, custom_id, key, dedup


@lru_cache(256)
def _with_tags(tags: tuple[str, ...]) -> PerJobOptions:
    return PerJobOptions(tags=tags) if tags else ONLY_NAMES


def _checked_run_at(run_at: Any, wall: Callable[[], int]) -> int:
    run_at_ms = max(0, datetime_to_ms(run_at, "run_at"))
    if run_at_ms > wall() + MAX_DURATION_MS:
        raise ValidationError(f"run_at must be at most 36,500 days from now, not {shown(run_at)}")
    return run_at_ms


def _checked_trace(value: Any) -> str | None:
    if value is None or (isinstance(value, str) and len(value) <= MAX_TRACE):
        return value
    raise TypeError(f"unknown job option {TRACE!r}")


def _group_and_limit(group: Any, limit: Any) -> tuple[str | None, int | None]:
    if group is not None:
        group = checked_name(group, "group")
    if limit is not None:
        limit = checked_int(limit, "group_limit", 1, 1_000_000)
        if group is None:
            raise ValidationError("group_limit needs a group")
    return group, limit


class StoredTags(tuple[str, ...]):
    """The tags of a stored schedule, which may be more than a new job can have."""


def _checked_tags(tags: Sequence[str]) -> tuple[str, ...]:
    is_usual = tags.__class__ is list or tags.__class__ is tuple  # The test for `Sequence` is slow.
    if not is_usual and (isinstance(tags, str) or not isinstance(tags, Sequence)):
        raise ValidationError(f"tags must be a sequence of names, not {shown(tags)}")
    if len(tags) > MAX_TAGS and not isinstance(tags, StoredTags):
        raise ValidationError(f"tags takes at most {MAX_TAGS:,} names, not {len(tags):,}")
    checked: list[str] = []
    for tag in tags:
        # For speed, accept most valid tags without calling `checked_name`.
        if tag.__class__ is not str or not tag.isprintable() or not 0 < len(tag) <= MAX_NAME:
            tag = checked_name(tag, f"tags[{len(checked)}]")
        checked.append(tag)
    return tuple(checked)


# -- checking them all -----------------------------------------------------------------------------


def is_job_option(name: str) -> bool:
    return name in _KNOWN


def check_known(options: Iterable[str]) -> None:
    """Raises `TypeError` if a keyword argument is unknown."""
    if not _KNOWN.issuperset(options):
        given = [option for option in options if option not in _PRIVATE]
        raise TypeError(unknown_option_message(given, _KNOWN - _PRIVATE))


def _keep_check(option: str) -> Callable[[Any], bool | Keep]:
    def check(value: Any) -> bool | Keep:
        if type(value) is bool:
            return value
        if not isinstance(value, KeepJobs):
            raise ValidationError(f"{option} must be True, False or KeepJobs, not {shown(value)}")
        count = value.count
        age = value.age
        if count is None and age is None:
            raise ValidationError(f"{option}: KeepJobs needs a count, an age or both")
        return Keep(
            None if count is None else checked_int(count, f"{option}: count", 0, 1_000_000),
            None if age is None else to_ms(age, f"{option}: age"),
        )

    return check


def _duration_check(option: str) -> Callable[[Any], int | None]:
    return lambda value: None if value is None else to_ms(value, option, zero=False)


def _checked_module(value: Any) -> str:
    if type(value) is not str:
        raise TypeError(f"unknown job option {TASK_MODULE!r}")
    return value


_SHARED: dict[str, tuple[str, Callable[[Any], Any]]] = {
    "attempts": ("attempts", lambda value: checked_int(value, "attempts", 1, 1000)),
    "backoff": ("backoff", checked_backoff),
    "timeout": ("timeout_ms", _duration_check("timeout")),
    "ttl": ("ttl_ms", _duration_check("ttl")),
    "lifo": ("lifo", lambda value: checked_bool(value, "lifo")),
    "remove_on_complete": ("remove_on_complete", _keep_check("remove_on_complete")),
    "remove_on_fail": ("remove_on_fail", _keep_check("remove_on_fail")),
    "stack_trace_limit": (
        "stack_trace_limit",
        lambda value: checked_int(value, "stack_trace_limit", 0, 1000),
    ),
    "stall_timeout": ("stall_timeout_ms", _duration_check("stall_timeout")),
    "durable": ("durable", lambda value: checked_bool(value, "durable")),
    "repeat": ("repeat", checked_plan),
    "sequence_on_fail": ("sequence_on_fail", checked_on_fail),
    MAP_ROW: ("map_row", bool),
    MAP_PROCESS: ("map_process", lambda value: checked_name(value, MAP_PROCESS)),
    MAP_CHECKPOINT: ("map_checkpoint", lambda value: checked_name(value, MAP_CHECKPOINT)),
    MAX_WAIT: ("max_wait_ms", _duration_check("max_wait")),
    TASK_MODULE: ("module", _checked_module),
}
CHECKS = dict(_SHARED.values())
"""By field of `Options`, the function that checks what users give."""
_NOT_GIVEN = {"max_timeline", "planned_ms", "series", "unknown"}
assert CHECKS.keys() | _NOT_GIVEN == set(OPTION_FIELDS), "an option has no check"
_PER_JOB_NAMES = (
    "delay",
    "run_at",
    "custom_id",
    "tags",
    "deduplication",
    "group",
    "group_limit",
    "sequence",
    "depends_on",
    "on_dependency_failure",
)
PER_JOB = frozenset((*_PER_JOB_NAMES, TRACE))
_KNOWN = frozenset((*_SHARED, *_PER_JOB_NAMES, "priority"))


def make_options(given: dict[str, Any], max_timeline: int) -> Options:
    check_known(given)
    checked = {}
    for option, value in given.items():
        field, check = _SHARED[option]
        checked[field] = check(value)
    options = Options(**checked, max_timeline=max_timeline)
    return options


def check_ttl(options: Options, per_job: PerJobOptions | None, wall: Callable[[], int]) -> None:
    """Raises `ValidationError` if a job with these options would expire before it is due."""
    if options.ttl_ms is None or per_job is None:
        return
    run_at_ms = per_job.run_at_wall_ms
    delay_ms = per_job.delay_ms if run_at_ms is None else run_at_ms - wall()
    if delay_ms >= options.ttl_ms:
        raise ValidationError(
            f"the job would expire before it is due in {time_span(delay_ms / 1000)}, because its "
            f"ttl of {time_span(options.ttl_ms / 1000)} counts from now. Add the delay to the ttl, "
            "or pass ttl=None"
        )


def copied_options(options: Mapping[str, Any]) -> dict[str, Any]:
    """Returns a copy that later changes of a list, such as the tags, do not affect."""
    copy = {**options}
    for key, value in options.items():
        if type(value) is list:
            copy[key] = value.copy()
    return copy


def shown_options(options: dict[str, Any]) -> list[str]:
    """Returns the options as the arguments in a `repr`."""
    return [f"{key}={shown(value)}" for key, value in options.items() if key not in _PRIVATE]


def without(options: dict[str, Any], names: Container[str]) -> dict[str, Any]:
    return {key: value for key, value in options.items() if key not in names}


def merged_options(defaults: dict[str, Any], options: dict[str, Any]) -> dict[str, Any]:
    """Returns the defaults, overridden by the options."""
    merged = {**defaults, **options}
    # A `run_at` of the call overrides a default `delay`, and the other way round.
    if "run_at" in options and "delay" not in options:
        merged.pop("delay", None)
    elif "delay" in options and "run_at" not in options:
        merged.pop("run_at", None)
    return merged
