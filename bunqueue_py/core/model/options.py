"""The options of a job, and their checks. Every way of adding a job goes through `OptionsCache`."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, fields, replace
from datetime import datetime
from functools import lru_cache
from operator import attrgetter
from typing import Any, Generic, Literal, NamedTuple, TypedDict, overload

from typing_extensions import TypeVar, Unpack

from bunqueue_py._arguments import MAX_DURATION_MS, datetime_to_ms, shown, to_ms
from bunqueue_py.core.model.checks import MAX_NAME, checked_bool, checked_int, checked_name
from bunqueue_py.core.model.functions import checked_importable, is_replaced
from bunqueue_py.core.model.links import FAIL, dependency_options
from bunqueue_py.core.model.sequence_options import check_sequence, checked_on_fail
from bunqueue_py.core.model.timing import (
    DEFAULT_BACKOFF,
    Backoff,
    Plan,
    checked_backoff,
    checked_plan,
)
from bunqueue_py.core.util.display import time_span
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import DEFAULT_HOLD, DEFAULT_MODE, Deduplication, Duration, KeepJobs, Repeat

# -- deduplication ---------------------------------------------------------------------------------
# The deduplication key of a job, and the policy by which the job holds it.


SKIP, EXTEND, REPLACE = range(3)

LOST = 0
"""The `until_ms` of a policy after another job took the key, or the key was released."""


@dataclass(slots=True, eq=False)
class DedupPolicy:
    """How, and for how long, one job holds its deduplication key.

    - `mode`: SKIP, EXTEND or REPLACE.
    - `held`: whether it was given hold="ttl".
    - `until_ms`: when the job loses the key, `None` for never.
    """

    ttl_ms: int | None
    mode: int = SKIP
    held: bool = False
    until_ms: int | None = None

    def begin(self, now: int) -> None:
        """Sets when the job loses the key: `ttl_ms` after `now`, or never without a ttl."""
        self.until_ms = None if self.ttl_ms is None else now + self.ttl_ms


AnyDedupPolicy = DedupPolicy | int | None
"""The deduplication policy of a record. `None`: the job holds its key as long as it lives. An
integer: for at most that many milliseconds after its admission. Nearly all policies are one of
these two, which saves creating an object for each job that the garbage collector must check."""


def is_held(dedup: AnyDedupPolicy) -> bool:
    """Whether the key stays taken after the job has ended."""
    return isinstance(dedup, DedupPolicy) and dedup.held


_MODES = {"skip": SKIP, "extend": EXTEND, "replace": REPLACE}


def checked_key(value: object) -> tuple[str | None, AnyDedupPolicy]:
    """Returns the key and the policy of a `Deduplication`; `None` twice for `None`."""
    if value.__class__ is not Deduplication and not isinstance(value, Deduplication):
        if value is None:
            return None, None
        raise ValidationError(f"deduplication must be a Deduplication, not {shown(value)}")
    key, ttl, mode, hold = value._terms
    # For speed, accept most valid keys without calling `checked_name`.
    if key.__class__ is not str or not key.isprintable() or not 0 < len(key) <= MAX_NAME:
        key = checked_name(key, "deduplication: key")
    if ttl is None:
        if mode is DEFAULT_MODE and hold is DEFAULT_HOLD:
            return key, None
        ttl_ms = None
    elif ttl.__class__ is int and 0 < ttl <= 86_400:
        ttl_ms = ttl * 1000
        if mode is DEFAULT_MODE and hold is DEFAULT_HOLD:
            return key, ttl_ms
    else:
        ttl_ms = to_ms(ttl, "deduplication: ttl", zero=False)
    return key, _checked_policy(ttl_ms, mode, hold)


def _checked_policy(ttl_ms: int | None, mode: object, hold: object) -> DedupPolicy:
    if not isinstance(mode, str) or mode not in _MODES:
        raise ValidationError(
            f"deduplication: mode must be 'skip', 'extend' or 'replace', not {shown(mode)}"
        )
    if not isinstance(hold, str) or hold not in ("live", "ttl"):
        raise ValidationError(f"deduplication: hold must be 'live' or 'ttl', not {shown(hold)}")
    held = hold == "ttl"
    if held and ttl_ms is None:
        raise ValidationError("deduplication: hold='ttl' needs a ttl, not None")
    return DedupPolicy(ttl_ms, _MODES[mode], held)


# -- option typos ----------------------------------------------------------------------------------
# The message for a typo in the name of a job option, which suggests what the caller may have meant.


_OTHER_NAMES = {
    name: option
    for option, names in {
        "attempts": "retries retry max_retries max_tries max_attempts tries",
        "backoff": "retry_delay default_retry_delay retry_backoff min_backoff",
        "custom_id": "task_id job_id jobid id",
        "deduplication": "unique unique_key dedup dedup_key",
        "delay": "countdown defer_by enqueue_in",
        "lifo": "at_front",
        "priority": "prio",
        "remove_on_complete": "result_ttl keep_result ignore_result",
        "remove_on_fail": "failure_ttl",
        "run_at": "eta defer_until enqueue_at at schedule",
        "timeout": "time_limit soft_time_limit job_timeout",
        "ttl": "expires max_age",
    }.items()
    for name in names.split()
}
"""The names of our options in Celery, RQ, Huey, dramatiq, arq and BullMQ."""
_CHILD_POLICIES = {
    name: f"Give the child's FlowNode on_failure={policy!r}"
    for policy, in_bullmq in {
        "fail_parent": "failParentOnFailure",
        "continue_parent": "continueParentOnFailure",
        "ignore_dependency": "ignoreDependencyOnFailure",
        "remove_dependency": "removeDependencyOnFailure",
    }.items()
    for name in (in_bullmq, f"{policy}_on_failure")
}
"""BullMQ's options for a failed child. The similar `on_dependency_failure` is for dependents."""
_ELSEWHERE = {
    **_CHILD_POLICIES,
    **dict.fromkeys(
        ("unique", "unique_key", "unique_by", "debounce", "max_wait", "group_by", "sequence_by"),
        "To compute a key, a group or a sequence from a task's arguments, give @tasks.task(...) "
        "unique_by, debounce, group_by or sequence_by",
    ),
    **dict.fromkeys(
        ("rate_limit", "concurrency"),
        "Limits belong to a queue: give the task its own queue, and declare tasks.limits(...)",
    ),
}
"""What to say about names that are no job options, but have a meaning elsewhere."""


def unknown_option_message(options: Iterable[str], known: frozenset[str]) -> str:
    unknown = [name for name in options if name not in known]
    meant = dict.fromkeys(filter(None, (_similar_option(name, known) for name in unknown)))
    guess = f"did you mean {', '.join(map(repr, meant))}? The" if meant else "the"
    names = ", ".join(map(repr, unknown))
    text = f"unknown job option {names}; {guess} options are {', '.join(sorted(known))}"
    return ". ".join([text, *dict.fromkeys(_ELSEWHERE[n] for n in unknown if n in _ELSEWHERE)])


def _similar_option(name: str, known: frozenset[str]) -> str | None:
    """Returns the option with a similar name, or the one that other libraries call by this name."""
    from difflib import get_close_matches

    if name in _CHILD_POLICIES:
        return None
    plain = name.lower().lstrip("_")
    close = get_close_matches(plain, known, 1, 0.75)
    return _OTHER_NAMES.get(plain) or (close[0] if close else None)


# -- options ---------------------------------------------------------------------------------------
# `Options` are the settings that many jobs share. `PerJobOptions`, the custom id and the
# deduplication key with its policy belong to one job.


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


# -- options cache ---------------------------------------------------------------------------------
# Checks the options of each new job, and lets jobs with equal settings share one `Options`.


_CACHE_SIZE = 1024

Resolved = tuple[Options, int, PerJobOptions | None, str | None, str | None, AnyDedupPolicy]
"""The shared options, the priority, the per-job options (`None` if the job has none, and neither
custom id nor key), the custom id, the deduplication key, and its policy."""


class OptionsCache:
    """Turns keyword arguments into shared `Options` objects. Keeps up to 1,024 of them.

    - `keep_completed`: the limit that a process has set, if any. `KeepJobs` must not exceed it.
    - `persistent`: jobs are stored in a file, so functions among the options must be importable.

    Needs no lock: it only makes single dictionary operations, and if two threads create the same
    object at once, one of the two is not kept.
    """

    __slots__ = (
        "_keep_completed",
        "_made",
        "_max_timeline",
        "_persistent",
        "_stands_in",
        "default",
        "names",
        "of_modules",
    )

    def __init__(
        self, max_timeline: int = 20, keep_completed: int | None = None, *, persistent: bool = False
    ) -> None:
        self._persistent = persistent
        self._stands_in = False
        self.names: dict[str, str] = {}
        self.set_limits(max_timeline, keep_completed)

    def set_limits(self, max_timeline: int, keep_completed: int | None) -> None:
        """Sets the limits for the jobs that are added from now on."""
        self._max_timeline = max_timeline
        self._keep_completed = keep_completed
        self.default = Options(max_timeline=max_timeline)
        self._made: dict[tuple[Any, ...], Options] = {}
        #: by module, the options of a task that has no others
        self.of_modules: dict[str | None, Options] = {}

    def require_importable(self) -> None:
        """For a test: checks the options of further jobs as if the jobs were stored in a file."""
        if not (self._persistent or self._stands_in):
            self._stands_in = True
            self._made = {}

    def for_accepted_jobs(self) -> OptionsCache:
        """Returns a cache that accepts any `KeepJobs`. Stored options must stay readable after
        `keep_completed` was lowered."""
        if self._keep_completed is None:
            return self
        return OptionsCache(self._max_timeline, persistent=self._persistent)

    def name(self, name: str, option: str = "name") -> str:
        """Checks a name. Returns the same string object for equal names, which saves memory."""
        try:
            interned = self.names.get(name)
        except TypeError:  # unhashable, so certainly no text
            interned = None
        if interned is None:
            interned = checked_name(name, option)
            if len(self.names) >= _CACHE_SIZE:
                self.names.clear()
            self.names[interned] = interned
        return interned

    def resolve(self, given: dict[str, Any], wall: Callable[[], int]) -> Resolved:
        """Checks the options of a job. May empty `given`.

        `wall` returns the wall-clock time in milliseconds, which limits `run_at`. Raises
        `TypeError` for an unknown option and `ValidationError` for a value out of bounds.
        """
        if len(given) == 1:
            if "custom_id" in given:
                custom_id = given["custom_id"]
                # For speed, accept most valid ids without calling `checked_name`.
                if (
                    custom_id.__class__ is str
                    and custom_id.isprintable()
                    and 0 < len(custom_id) <= MAX_NAME
                ):
                    return self.default, 0, ONLY_NAMES, custom_id, None, None
            elif "deduplication" in given:
                key, dedup = checked_key(given["deduplication"])
                return self.default, 0, ONLY_NAMES, None, key, dedup
            elif given.get("sequence") is not None:
                own = PerJobOptions(sequence=checked_name(given["sequence"], "sequence"))
                return self.default, 0, own, None, None, None
            given = given.copy()
        priority = given.pop("priority", 0)
        if type(priority) is not int or not -MAX_PRIORITY <= priority <= MAX_PRIORITY:
            priority = checked_int(priority, "priority", -MAX_PRIORITY, MAX_PRIORITY)
        if not given:
            return self.default, priority, None, None, None, None
        if len(given) == 1:
            # Look a single option up in the cache first. A per-job option is never found there.
            ((option, value),) = given.items()
            try:
                cached = self._made.get((option, value, value.__class__))
            except TypeError:
                cached = None
            if cached is not None:
                return cached, priority, None, None, None, None
        if PER_JOB.isdisjoint(given):
            return self._settings(given), priority, None, None, None, None
        per_job, custom_id, key, dedup = per_job_options(given, wall)
        shared = self._settings(given) if given else self.default
        if per_job.sequence is not None:
            check_sequence(shared, priority, per_job, key)
        return shared, priority, per_job, custom_id, key, dedup

    def _settings(self, given: dict[str, Any]) -> Options:
        """Returns the shared object for these settings."""
        try:
            # The key includes the types, because True == 1 == 1.0, but not all may be valid.
            if len(given) == 1:
                ((option, value),) = given.items()
                key: tuple[Any, ...] = (option, value, value.__class__)
            else:
                key = (*given.items(), *map(type, given.values()))
            shared = self._made.get(key)
        except TypeError:  # an unhashable value: cannot be cached
            return self._new_options(given)
        if shared is None:
            shared = self._new_options(given)
            if len(self._made) >= _CACHE_SIZE:
                self._made.clear()
            self._made[key] = shared
            if given.keys() == {TASK_MODULE}:
                self.of_modules[shared.module] = shared
        return shared

    def _new_options(self, given: dict[str, Any]) -> Options:
        shared = make_options(given, self._max_timeline)
        fn = shared.backoff.fn
        # A test may have patched the name of a function that production can import.
        if fn is not None and (self._persistent or (self._stands_in and not is_replaced(fn, fn))):
            checked_importable(fn, "backoff")
        keep = shared.remove_on_complete
        limit = self._keep_completed
        if isinstance(keep, Keep) and limit is not None and (keep.count or 0) > limit:
            raise ValidationError(
                f"remove_on_complete=KeepJobs(count={keep.count}) exceeds keep_completed={limit}, "
                "which would delete the jobs sooner: lower the count, or raise keep_completed"
            )
        return shared

    def with_lifo(self, options: Options, lifo: bool) -> Options:
        """Returns the same settings with another `lifo`, as a shared object."""
        if options.lifo is lifo:
            return options
        key = (options, lifo)
        shared = self._made.get(key)
        if shared is None:
            shared = replace(options, lifo=lifo)
            if len(self._made) >= _CACHE_SIZE:
                self._made.clear()
            self._made[key] = shared
        return shared


def check_defaults(
    defaults: dict[str, Any], wall: Callable[[], int] = lambda: MAX_DURATION_MS
) -> None:
    """Raises the error that adding a job with these options would raise. Without the clock `wall`,
    `run_at` counts as a time in the past."""
    shared, _, per_job, *_ = OptionsCache().resolve(dict(defaults), wall)
    if shared.repeat is None:  # The ttl of a repeating job may begin with its run.
        check_ttl(shared, per_job, wall)


# -- row spec --------------------------------------------------------------------------------------
# What the engines know about the rows of a map.


class BatchTooLargeError(ValidationError):
    """A batch has too much data for one call. `Task.map` catches this, and adds smaller batches."""


class RowSpec(JobSpec):
    """The job for one row of `Task.map`, with the row's `position` in the input, and its encoded
    `size`. Its data may contain whatever a result may, such as NaN or numeric arrays. The data of a
    plain `JobSpec` is checked as strictly as for `push`.

    The row is kept as `encoded`, because the input may change it when the next row is read. Whoever
    reads `data` may change that copy, so `encoded` is `None` from then on."""

    __slots__ = ("_data", "_decode", "encoded", "position", "size")

    def __init__(
        self, spec: JobSpec, position: int, encoded: bytes, decode: Callable[[bytes], Any]
    ) -> None:
        self.name = spec.name
        self.options = spec.options
        self.origin = None
        self.position = position
        self.size = len(encoded)
        self.encoded: bytes | None = encoded
        self._decode = decode

    @property
    def data(self) -> Any:
        if self.encoded is not None:
            self.data = self._decode(self.encoded)
        return self._data

    @data.setter
    def data(self, value: Any) -> None:
        self._data = value
        self.encoded = None

    def __reduce__(self) -> tuple[Any, ...]:
        # A deep copy or a pickle gets the data itself, because the decoder belongs to a manager.
        slots = {"data": self.data, "size": self.size}
        return RowSpec, (super()._copy(), self.position, b"", bytes), (None, slots)

    def _copy(self) -> RowSpec:
        row = RowSpec(self, self.position, self.encoded or b"", self._decode)
        if self.encoded is None:
            row.data = self._data
        row.options = copied_options(self.options)
        return row
