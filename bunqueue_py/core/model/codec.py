"""Converts the parts of a job to JSON and back, for the file and for worker processes.

Reading checks every value, because the file may be damaged or edited by hand, and a wrong value
would break the engine elsewhere. It raises `ValueError` or another exception, which `RowDecoder`
converts to one error.
"""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import lru_cache
from itertools import compress
from json.encoder import encode_basestring
from operator import ne
from typing import Any, TypeVar

from bunqueue_py.core.model.deduplication import REPLACE, SKIP
from bunqueue_py.core.model.failure import Failure, shared
from bunqueue_py.core.model.import_paths import ByPath, import_path
from bunqueue_py.core.model.job_record import (
    STILL_BLOCKED,
    AttemptRow,
    DeadLetterRow,
    ExtrasRow,
    RunLock,
)
from bunqueue_py.core.model.links import INLINE_EDGES, WAIT, LinksRow, check_edges
from bunqueue_py.core.model.options import CHECKS, OPTION_FIELDS, Keep, Options
from bunqueue_py.core.model.rows import (
    CUSTOM_ID,
    DEDUP,
    EXTRAS,
    OPTIONS,
    RESULT_SIZE,
    DedupRow,
    JobRow,
)
from bunqueue_py.core.model.steps import StepState, read_key
from bunqueue_py.core.model.timing import DEFAULT_BACKOFF, Backoff, Plan, backoff_parts, plan_from
from bunqueue_py.core.serializers import _make_encode
from bunqueue_py.types import FailureReason

encode = _make_encode()
"""`"".join(encode(value, 0))` is compact JSON."""

LIMIT = 1 << 44
"""Admission numbers and times are below this: the ready queue packs both into one integer."""

T = TypeVar("T")

_LEFT_OUT = Options()
"""The values of options that a stored job omits. If a default changes, keep the old value here, or
stored jobs would change too."""
# the length of timelines is a setting of the manager, not of the job
_FIELDS = tuple(field for field in OPTION_FIELDS if field not in ("max_timeline", "unknown"))


# -- writing ---------------------------------------------------------------------------------------


def options_text(options: Options) -> str:
    """Returns the options that differ from `_LEFT_OUT` as a JSON object; empty text if none do."""
    values: dict[str, Any] = {}
    for field in _FIELDS:
        value = getattr(options, field)
        if value != getattr(_LEFT_OUT, field):
            if isinstance(value, Keep):
                value = [value.count, value.age_ms]
            elif isinstance(value, Backoff):
                value = _stored_backoff(value)
            elif isinstance(value, Plan):
                value = value.parts()
            values[field] = value
    values.update(options.unknown or {})
    return "".join(encode(values, 0)) if values else ""


def _stored_backoff(rule: Backoff) -> list[Any]:
    if rule.fn is not None:
        # `checked_importable` should have refused a function without a path. If not, the jobs are
        # kept and have the default back-off after a restart.
        return ["custom", import_path(rule.fn)]
    return backoff_parts(rule)


def extras_parts(extras: ExtrasRow, *, every_edge: bool = False) -> dict[str, Any]:
    """Returns the fields that differ from those of a new `JobExtras`.

    Only the last failure keeps its traceback: users never see the tracebacks of earlier attempts,
    and each change of the job would write them again. If the job has many edges, these have
    separate rows on disk, and the result has only their count, unless `every_edge` is true.
    """
    if tags := only_tags(extras):
        return {"tags": tags}
    fields = zip(_EXTRAS_NAMES, extras, strict=False)
    parts: dict[str, Any] = dict(compress(fields, map(ne, extras, _NO_EXTRAS)))
    parts.update(extras.unknown)
    if extras.attempts:
        parts["attempts"] = [
            (attempt, started_ms, failed_ms, failure.reason, failure.error, error_type, worker)
            for attempt, started_ms, failed_ms, failure, error_type, worker in extras.attempts
        ]
    if extras.links is not None:
        parent_id, on_failure, edges = extras.links
        stored: Any = edges
        if isinstance(edges, dict):
            inline = every_edge or len(edges) <= INLINE_EDGES
            stored = list(edges.items()) if inline else len(edges)
        parts["links"] = parent_id, on_failure, stored
    return parts


_NO_EXTRAS = ExtrasRow()
_STORED_AS = {
    "by_wall_clock": "anchored",
    "dlq_retries": "retries",
    "first_call_ms": "first_call",
    "is_replaced": "replaced",
    "last_retry_ms": "retried",
    "dead_letter": "letter",
    "parked_until_ms": "parked",
    "progress_message": "message",
    "refused_ms": "refused",
    "run_lock": "lock",
    "stall_count": "stalls",
    "step_state": "steps",
}
_EXTRAS_NAMES = tuple(_STORED_AS.get(field, field) for field in ExtrasRow._fields[:-1])
"""The names of the fields of `ExtrasRow` in JSON, without the last field."""
_EXTRAS_PLACES = {name: place for place, name in enumerate(_EXTRAS_NAMES)}
_TAGS = _EXTRAS_PLACES["tags"]
_BEFORE_TAGS = _NO_EXTRAS[:_TAGS]
_AFTER_TAGS = _NO_EXTRAS[_TAGS + 1 :]
_LOCK = _EXTRAS_PLACES["lock"]
_BEFORE_LOCK = _NO_EXTRAS[:_LOCK]
_SEQUENCE = _EXTRAS_PLACES["sequence"]
_BEFORE_SEQUENCE = _NO_EXTRAS[:_SEQUENCE]
_AFTER_TURN = _NO_EXTRAS[_SEQUENCE + 2 :]


def only_tags(extras: ExtrasRow) -> tuple[str, ...]:
    """The tags if the job has no other extras, which is usual for a task with `on_failure`."""
    tags = extras.tags
    if tags and extras[:_TAGS] == _BEFORE_TAGS and extras[_TAGS + 1 :] == _AFTER_TAGS:
        return tags
    return ()


def extras_text(extras: ExtrasRow) -> str:
    """Returns `extras_parts` as compact JSON."""
    sequence = extras.sequence
    if (
        sequence
        and extras[:_SEQUENCE] == _BEFORE_SEQUENCE
        and extras[_SEQUENCE + 2 :] == _AFTER_TURN
    ):
        # Each job of a sequence is written three times, and this is much faster than the encoder.
        return f'{{"sequence":{encode_basestring(sequence)},"turn":{extras.turn}}}'
    if tags := only_tags(extras):
        return _text_of_tags(tags)
    if extras.run_lock is not None and extras[:_LOCK] == _BEFORE_LOCK and not extras.unknown:
        # Every claim of a connected process stores such extras, so skip the search for others.
        return "".join(encode({"lock": extras.run_lock}, 0))
    return "".join(encode(extras_parts(extras), 0))


@lru_cache(256)
def _text_of_tags(tags: tuple[str, ...]) -> str:
    return "".join(encode({"tags": tags}, 0))


# Cached for messages: a process sends thousands a second, with the same few options.
cached_options_text = lru_cache(1024)(options_text)


def row_parts(row: JobRow, *, every_edge: bool = True) -> list[Any]:
    """Returns the row without payload and result, as data for JSON. A storage passes
    `every_edge=False`, because it has rows of their own for a long list of dependencies."""
    extras = row[EXTRAS]
    return [
        *row[:OPTIONS],
        cached_options_text(row[OPTIONS]),
        row[CUSTOM_ID],
        row[DEDUP],
        None if extras is None else extras_parts(extras, every_edge=every_edge),
        row[RESULT_SIZE],
    ]


# -- reading ---------------------------------------------------------------------------------------


def is_int(value: Any, low: int, high: int) -> bool:
    """Whether the value is an int (and no bool) from `low` to below `high`."""
    return value.__class__ is int and low <= value < high


def read_options(text: str, max_timeline: int) -> Options:
    """Parses and checks the JSON in which a job's options are stored; see `options_text`."""
    stored = _checked(json.loads(text or "{}"), dict)
    values = {}
    for field in _FIELDS:
        if field in stored:
            values[field] = (_READ.get(field) or CHECKS[field])(stored.pop(field))
        else:
            values[field] = getattr(_LEFT_OUT, field)
    return Options(**values, max_timeline=max_timeline, unknown=stored or None)


cached_options = lru_cache(1024)(read_options)


def row_from_parts(parts: list[Any], data: bytes | None, max_timeline: int = 20) -> JobRow:
    """Builds a job's row from its JSON form (see `row_parts`) and its payload."""
    *head, options, custom_id, dedup, extras, result_size = parts
    return (  # type: ignore[return-value]
        *head,
        cached_options(options, max_timeline),
        custom_id,
        None if dedup is None else read_dedup(dedup),
        None if extras is None else read_extras(extras),
        data,
        None,
        result_size,
    )


def read_dedup(parts: Any) -> DedupRow:
    """Reads a deduplication key and its policy."""
    key, ttl_ms, mode, held, until_ms = _checked(parts, list)
    _require(key.__class__ is str and held.__class__ is bool)
    _require(is_int(mode, SKIP, REPLACE + 1))
    return key, _natural_or_none(ttl_ms), mode, held, _natural_or_none(until_ms)


def read_extras(parts: Any) -> ExtrasRow:
    """Reads and checks a job's extras from their JSON form; see `extras_parts`. The tracebacks of
    earlier attempts are not stored, and stay empty."""
    values: list[Any] = list(_NO_EXTRAS)
    for name, value in _checked(parts, dict).items():
        if name in _EXTRAS_PLACES:
            values[_EXTRAS_PLACES[name]] = _READ_EXTRAS[name](value)
        else:
            values[-1] += ((name, value),)
    return tuple.__new__(ExtrasRow, values)


def _require(right: bool) -> None:
    if not right:
        raise ValueError("a value is not of its kind")


def _checked(value: Any, kind: type) -> Any:
    _require(value.__class__ is kind)
    return value


def _flag(value: Any) -> bool:
    _require(value.__class__ is bool)
    return value  # type: ignore[no-any-return]


def _tags(parts: Any) -> tuple[str, ...]:
    return tuple(_checked(tag, str) for tag in _checked(parts, list))


def _natural(value: Any) -> int:
    """Checks a time, a duration or a count."""
    _require(is_int(value, 0, LIMIT))
    return value  # type: ignore[no-any-return]


def _natural_or_none(value: Any) -> int | None:
    return None if value is None else _natural(value)


def _text_or_none(value: Any) -> str | None:
    return None if value is None else _checked(value, str)


def _progress(value: Any) -> int | float:
    _require(value.__class__ in (int, float) and 0 <= value <= 100)
    return value  # type: ignore[no-any-return]


def _reason(value: Any) -> FailureReason:
    return FailureReason(_checked(value, str))


def _failure(parts: Any) -> Failure | None:
    if parts is None:
        return None
    reason, error, stack = _checked(parts, list)
    lines = tuple(_checked(line, str) for line in _checked(stack, list))
    return shared(Failure(_reason(reason), shared(_checked(error, str)), shared(lines)))


def _attempt(parts: Any) -> AttemptRow:
    attempt, started_ms, failed_ms, reason, error, *more = _checked(parts, list)
    error_type, worker = map(_text_or_none, more or (None, None))  # schema 2 has neither
    failure = shared(Failure(_reason(reason), shared(_checked(error, str))))
    return AttemptRow(
        _natural(attempt),
        _natural_or_none(started_ms),
        _natural(failed_ms),
        failure,
        shared(error_type),
        shared(worker),
    )


def _attempts(parts: Any) -> tuple[AttemptRow, ...]:
    return tuple(map(_attempt, _checked(parts, list)))


def _rate_limited(parts: Any) -> tuple[int, int] | None:
    if parts is None:
        return None
    since_ms, runs = _checked(parts, list)
    return _natural(since_ms), _natural(runs)


def _dead_letter(parts: Any) -> DeadLetterRow | None:
    if parts is None:
        return None
    since_ms, expires_ms, next_retry_ms, auto_retries = _checked(parts, list)
    return DeadLetterRow(
        _natural(since_ms),
        _natural_or_none(expires_ms),
        _natural_or_none(next_retry_ms),
        _natural(auto_retries),
    )


def _timeline(parts: Any) -> tuple[tuple[str, int], ...] | int | None:
    if parts is None or is_int(parts, STILL_BLOCKED, LIMIT):
        return parts  # type: ignore[no-any-return]
    return tuple(
        shared((shared(_checked(step, str)), _natural(at))) for step, at in _checked(parts, list)
    )


def _links(parts: Any) -> LinksRow | None:
    if parts is None:
        return None
    parent_id, on_failure, edges = _checked(parts, list)
    _require(is_int(on_failure, 0, WAIT + 1))
    if edges.__class__ is list:
        check_edges(edges)
        edges = dict(edges)
    else:
        _natural(edges)
    return LinksRow(_text_or_none(parent_id), on_failure, edges)


def _step_state(parts: Any) -> StepState | None:
    if parts is None:
        return None
    forgiven, awaits, redo = _checked(parts, list)
    keys = tuple(map(read_key, _checked(redo, list)))
    return StepState(_natural(forgiven), None if awaits is None else read_key(awaits), keys)


def _last_run(parts: Any) -> tuple[str, bool]:
    token, was_lost = _checked(parts, list)
    return _checked(token, str), _flag(was_lost)


def read_lock(parts: Any) -> RunLock:
    """Reads and checks the stored lock of a run."""
    token, process, owner, worker, lease_ms = _checked(parts, list)
    _require(worker is None or worker.__class__ is int)
    return RunLock(
        _checked(token, str),
        _natural(process),
        _text_or_none(owner),
        worker,
        _natural_or_none(lease_ms),
    )


_READ_EXTRAS: dict[str, Callable[[Any], Any]] = {
    "anchored": _flag,
    "attempts": _attempts,
    "retries": _natural,
    "failure": _failure,
    "group": _text_or_none,
    "retried": _natural_or_none,
    "letter": _dead_letter,
    "progress": _progress,
    "message": _text_or_none,
    "stalls": _natural,
    "tags": _tags,
    "timeline": _timeline,
    "trace": _text_or_none,
    "links": _links,
    "steps": _step_state,
    "lost_unstarted": _flag,
    "replaced": _flag,
    "ends_flow": _flag,
    "first_call": _natural_or_none,
    "failed_job": _text_or_none,
    "refused": _natural_or_none,
    "parked": _natural_or_none,
    "last_run": _last_run,
    "lock": read_lock,
    "lapses": _flag,
    "rate_limited": _rate_limited,
    "sequence": _text_or_none,
    "turn": _natural,
}
"""The function that reads each of `_EXTRAS_NAMES`."""
assert _READ_EXTRAS.keys() == set(_EXTRAS_NAMES), "a field of ExtrasRow has no reader"


def _read_backoff(parts: Any) -> Backoff:
    kind, *numbers = _checked(parts, list)
    if kind == "custom":
        (path,) = numbers
        if path is None:
            return DEFAULT_BACKOFF
        return Backoff("custom", fn=ByPath(_checked(path, str)))
    _require(kind in ("exponential", "fixed"))
    delay_ms, max_delay_ms, jitter = numbers
    _require(jitter.__class__ in (int, float) and 0 <= jitter <= 1)
    return Backoff(kind, _natural(delay_ms), _natural(max_delay_ms), float(jitter))


def _read_keep(parts: Any) -> bool | Keep:
    if parts.__class__ is bool:
        return parts
    count, age_ms = _checked(parts, list)
    return Keep(_natural_or_none(count), _natural_or_none(age_ms))


_READ: dict[str, Callable[[Any], Any]] = {
    "backoff": _read_backoff,
    "max_wait_ms": _natural_or_none,
    "planned_ms": _natural_or_none,
    "remove_on_complete": _read_keep,
    "remove_on_fail": _read_keep,
    "repeat": plan_from,
    "series": _text_or_none,
    "stall_timeout_ms": _natural_or_none,
    "timeout_ms": _natural_or_none,
    "ttl_ms": _natural_or_none,
}
"""Functions that read an option whose stored form differs from what users give. The others are
checked by `CHECKS`."""
