"""Checks of arguments that several calls share. Each returns the checked value."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from contextlib import suppress
from decimal import Decimal
from inspect import iscoroutinefunction
from itertools import islice
from numbers import Real
from typing import Any, Literal, Protocol, cast, get_args

from typing_extensions import TypeVar

from bunqueue_py._arguments import from_numpy, shown
from bunqueue_py.core.model.failure import bounded, describe
from bunqueue_py.core.util.signatures import called_function
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import LogLevel

MAX_NAME = 256
"""Maximum length of a name, a custom id or a key, in characters."""

_PERCENT_ROUNDING = 0.01
"""How far progress may lie outside of 0 to 100. Sums of 32-bit floats need such a wide margin."""

AnyCaseLogLevel = Literal[LogLevel, "DEBUG", "INFO", "WARNING", "ERROR", "CRITICAL"]
LOG_LEVELS: tuple[LogLevel, ...] = get_args(LogLevel)
MAX_LOG_TEXT = 10_000
"""Maximum length of a line in a job's log, in characters."""


def check_clock(clock: object) -> None:
    """Raises `ValidationError` for a `clock` that is no clock."""
    if clock is not None and not hasattr(clock, "timeline_ms"):
        raise ValidationError(f"clock must be a Clock, not {shown(clock)}")


def checked_iterable(value: Any, option: str) -> Iterable[Any]:
    """Accepts anything that can be iterated over, except text."""
    if isinstance(value, (str, bytes)) or not hasattr(value, "__iter__"):
        raise ValidationError(f"{option} must be an iterable, not {shown(value)}")
    return value  # type: ignore[no-any-return]


def list_one_past_limit(limit: int, value: Any, option: str) -> list[Any]:
    """The items of an iterable, which may be endless, up to the first one beyond `limit`. The
    caller refuses a list that is too long."""
    return list(islice(checked_iterable(value, option), limit + 1))


def checked_choices(
    values: Any, option: str, known: Iterable[str], *, among: str
) -> tuple[str, ...]:
    """Accepts one or several of the `known` texts. `among` is the list of them for the error."""
    wanted = (values,) if isinstance(values, str) else tuple(checked_iterable(values, option))
    for value in wanted:
        # Test the type first, because `in` may raise for an unhashable value.
        if not isinstance(value, str) or value not in known:
            raise ValidationError(f"{option} must be among {among}, not {shown(value)}")
    return wanted


def is_function(kind: Callable[[Any], bool], fn: Any) -> bool:
    """Whether `kind` is true for `fn` or, if that is an object, for its `__call__`."""
    # calling a class creates an object, and does not call its `__call__`
    call = None if isinstance(fn, type) else getattr(fn, "__call__", None)  # noqa: B004
    try:
        # A mock with the spec of a plain function has mocked flags, which all seem to be set.
        flags = getattr(getattr(called_function(fn), "__code__", None), "co_flags", 0)
        return (isinstance(flags, int) and kind(fn)) or kind(call)
    except Exception:  # a mock that looks like a function may have no code to check
        return False


def checked_listener(fn: Any, option: str) -> Callable[..., Any]:
    """Accepts functions and other callables, but no coroutine functions."""
    if not callable(fn):
        raise ValidationError(f"{option} must be callable, not {shown(fn)}")
    if is_function(iscoroutinefunction, fn):
        raise ValidationError(
            f"{option} must be a plain function, and {shown(fn)} is a coroutine function, which "
            "would never be awaited: use `async for event in QueueEvents(...)`"
        )
    listener: Callable[..., Any] = fn
    return listener


def checked_name(name: object, option: str) -> str:
    """Accepts valid text of 1 to 256 characters without NUL."""
    # `from None`, because names are checked after a lookup has failed, and its KeyError is no cause
    if not isinstance(name, str):
        raise ValidationError(f"{option} must be text, not {shown(name)}") from None
    if not 1 <= len(name) <= MAX_NAME:
        raise ValidationError(
            f"{option} must have 1 to 256 characters, not {len(name)}: {shown(name)}"
        ) from None
    if "\0" in name:
        raise ValidationError(f"{option} must not contain NUL: {shown(name)}") from None
    try:
        name.encode()
    except UnicodeEncodeError:
        raise ValidationError(f"{option} must be valid text, {shown(name)} is not") from None
    return str.__str__(name)


_QUEUE_CHARACTERS = frozenset("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.:-")


def checked_queue_name(name: object) -> str:
    """Accepts names of letters, digits and `_ . : -`."""
    text = checked_name(name, "queue")
    if not _QUEUE_CHARACTERS.issuperset(text):
        raise ValidationError(f"queue may have only A-Z a-z 0-9 _ . : - in it, not {shown(name)}")
    return text


_Data = TypeVar("_Data", default=Any, contravariant=True)


class QueueObject(Protocol[_Data]):
    """A `Queue`, for the modules that may not import that class."""

    @property
    def name(self) -> str: ...
    def add_bulk(self, jobs: Any, /) -> Any: ...
    def update_data(self, job: str, data: _Data, /) -> bool: ...


def name_of_queue(queue: QueueObject | str) -> str:
    """Checks a queue given by name or as a `Queue`, and returns its name."""
    # A `Job` has a name too, but no `add_bulk`.
    is_object = hasattr(queue, "add_bulk")
    return checked_queue_name(cast(QueueObject, queue).name if is_object else queue)


def checked_int(value: object, option: str, low: int, high: int) -> int:
    """Accepts integers in these bounds, but no bool. Returns a plain int, also for an `IntEnum`."""
    if not isinstance(value, int) or isinstance(value, bool) or not low <= value <= high:
        raise ValidationError(
            f"{option} must be an int from {low:,} to {high:,}, not {shown(value)}"
        )
    return int(value)


def checked_bool(value: object, option: str) -> bool:
    """Accepts `True` and `False`."""
    if type(value) is not bool:
        raise ValidationError(f"{option} must be True or False, not {shown(value)}")
    return value


def checked_percent(percent: object) -> float:
    """Accepts a number from 0 to 100, and corrects a rounding error beyond these bounds. Returns a
    plain int or float."""
    number: Any = percent
    if type(number) not in (int, float, bool) and isinstance(number, (Real, Decimal)):
        number = from_numpy(number)
        with suppress(TypeError, ValueError, OverflowError):
            number = number if type(number) is int else float(number)
    is_number = type(number) in (int, float)
    if not is_number or not -_PERCENT_ROUNDING <= number <= 100 + _PERCENT_ROUNDING:
        raise ValidationError(f"percent must be a number from 0 to 100, not {shown(percent)}")
    return cast(float, min(max(number, 0.0), 100.0))


def checked_log_line(text: object, level: object) -> tuple[str, str]:
    """Accepts a line for a job's log and its level. Cuts the text if it is too long."""
    if isinstance(text, BaseException):
        text = describe(text)[0]
    if not isinstance(text, str):
        raise ValidationError(f"text must be text or an exception, not {shown(text)}")
    if not isinstance(level, str) or level.lower() not in LOG_LEVELS:
        raise ValidationError(f"level must be among {', '.join(LOG_LEVELS)}, not {shown(level)}")
    return bounded(text, MAX_LOG_TEXT), level.lower()
