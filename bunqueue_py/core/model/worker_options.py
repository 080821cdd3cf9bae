"""The options that both `Worker` and `Tasks` take.

They are checked here, so that decorating a task does not import the workers.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Sequence
from inspect import isasyncgenfunction, iscoroutinefunction, isgeneratorfunction
from typing import Any, Literal, NamedTuple, cast, get_origin

from typing_extensions import TypedDict

from bunqueue_py._arguments import shown, to_ms
from bunqueue_py.core.model.checks import checked_int, is_function
from bunqueue_py.core.model.import_paths import ByPath
from bunqueue_py.core.model.limits import MAX_PER_WINDOW
from bunqueue_py.core.model.worker_pool import MAX_CONCURRENCY, WorkerPool
from bunqueue_py.core.util.signatures import why_not_one_argument
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import Duration, RateLimit, Recycle

MAX_PREFETCH = 1_000

_NOT_PLAIN = (iscoroutinefunction, isgeneratorfunction, isasyncgenfunction)

Hook = Callable[[Any], Iterator[None]] | Callable[[Any], AsyncIterator[None]]
_ErrorTest = type[BaseException] | Callable[[Any], bool]
RetryRule = _ErrorTest | Sequence[_ErrorTest]


class CommonWorkerOptions(TypedDict, total=False):
    """The options that `Worker` and `Tasks.workers` have in common."""

    name: str | None
    concurrency: int | None
    lock_duration: Duration
    heartbeat_interval: Duration | None
    prefetch: int | Literal["auto"]
    rate_limit: RateLimit | None
    group_concurrency: int | None
    retry_on: RetryRule | None
    no_retry_on: RetryRule | None
    recycle: Recycle | None
    close_timeout: Duration | None
    around: Sequence[Hook]
    max_hung: int | None
    pool: WorkerPool | None
    weight: int


class Errors(NamedTuple):
    """The errors that `retry_on` or `no_retry_on` names: those that match any class or function."""

    classes: tuple[type[BaseException], ...]
    functions: tuple[Callable[[Any], object], ...]
    #: replaces `classes` in a worker process
    class_paths: tuple[str, ...] = ()


class RetryRules(NamedTuple):
    """The checked options `retry_on` and `no_retry_on` of a worker or a task."""

    retry_on: Errors | None
    no_retry_on: Errors | None

    @property
    def has_functions(self) -> bool:
        return any(errors is not None and errors.functions for errors in self)


def checked_retry_rules(retry_on: object, no_retry_on: object) -> RetryRules:
    return RetryRules(
        _checked_errors(retry_on, "retry_on"), _checked_errors(no_retry_on, "no_retry_on")
    )


def _checked_errors(value: object, option: str) -> Errors | None:
    """Checks `retry_on` or `no_retry_on`: an exception class, a function, or several of these."""
    if value is None:
        return None
    is_list = isinstance(value, Sequence) and not isinstance(value, (str, bytes))
    classes: list[type[BaseException]] = []
    functions: list[Callable[[Any], object]] = []
    for item in cast("Sequence[object]", value) if is_list else [value]:
        if isinstance(item, type) and issubclass(item, BaseException):
            classes.append(item)
        # Other classes and type hints such as `Union[...]` are callable too, but are mistakes.
        elif isinstance(item, type) or get_origin(item) is not None or not callable(item):
            raise ValidationError(
                f"{option} must be exception classes or functions of the exception, "
                f"not {shown(item)}"
            )
        elif any(is_function(kind, item) for kind in _NOT_PLAIN):
            raise ValidationError(
                f"{option} needs a plain function that returns true or false, but "
                f"{name_of_function(item)} is async or a generator"
            )
        elif problem := why_not_one_argument(item):
            raise ValidationError(
                f"{option} calls a function with one argument, the exception, but "
                f"{name_of_function(item)} {problem}"
            )
        else:
            functions.append(item)
    return Errors(tuple(classes), tuple(functions))


def checked_executor(executor: object) -> str:
    if executor not in ("thread", "process"):
        raise ValidationError(f'executor must be "thread" or "process", not {shown(executor)}')
    return "process" if executor == "process" else "thread"  # `str` would give an enum's name.


def checked_rate(limit: object) -> tuple[int, int] | None:
    if limit is None:
        return None
    if not isinstance(limit, RateLimit):
        raise ValidationError(f"rate_limit must be a RateLimit, not {shown(limit)}")
    max_starts = checked_int(limit.max, "rate_limit: max", 1, MAX_PER_WINDOW)
    return max_starts, to_ms(limit.per, "rate_limit: per", zero=False)


def checked_max_hung(max_hung: object) -> int | None:
    return None if max_hung is None else checked_int(max_hung, "max_hung", 0, MAX_CONCURRENCY)


def checked_prefetch(prefetch: Any) -> int | None:
    if prefetch == "auto":
        return None
    return checked_int(prefetch, 'prefetch, unless it is "auto",', 1, MAX_PREFETCH)


def checked_recycle(recycle: object) -> Recycle | None:
    if recycle is None:
        return None
    if not isinstance(recycle, Recycle):
        raise ValidationError(f"recycle must be a Recycle, not {shown(recycle)}")
    if recycle.jobs is not None:
        checked_int(recycle.jobs, "recycle: jobs", 1, 10**9)
    if recycle.memory_mib is not None:
        checked_int(recycle.memory_mib, "recycle: memory_mib", 1, 10**6)
    return recycle


def checked_hooks(around: object, *, for_worker: bool = False) -> tuple[Hook, ...]:
    """Checks that `around` is a list of generator functions. Their parameters are checked only with
    `for_worker`, since a program that only enqueues calls no hook."""
    if not isinstance(around, Sequence) or isinstance(around, str):
        raise ValidationError(f"around must be a list of hooks, not {shown(around)}")
    for hook in around:
        if not is_function(isgeneratorfunction, hook) and not is_async_hook(hook):
            raise ValidationError(
                "a hook must be a generator function that takes the job and has one yield, "
                f"without @contextmanager; not {shown(hook)}"
            )
        if for_worker and (problem := why_not_one_argument(hook)):
            raise ValidationError(
                f"a hook gets one argument, the job, but {name_of_function(hook)} {problem}"
            )
    return tuple(around)


def check_async_hooks(hooks: Iterable[Hook], handlers: Iterable[Any]) -> None:
    """Raises `ValidationError` if an async hook would have to run around a plain function."""
    for hook in filter(is_async_hook, hooks):
        for fn in handlers:
            # a path is checked by the process that imports it
            if not isinstance(fn, ByPath) and not is_function(iscoroutinefunction, fn):
                raise ValidationError(
                    f"the hook {name_of_function(hook)} is async, but {name_of_function(fn)} is a "
                    "plain function: make the hook a plain generator, which serves both kinds"
                )


def is_async_hook(hook: Any) -> bool:
    return is_function(isasyncgenfunction, hook)


def name_of_function(fn: Any) -> str:
    return getattr(fn, "__qualname__", None) or shown(fn)
