"""Checks the arguments of `Task.map` and `Task.amap`."""

from __future__ import annotations

import os
from collections.abc import AsyncIterable, Callable, Iterable, Mapping
from typing import Any, NamedTuple, Protocol, TypedDict, TypeVar

from bunqueue_py._arguments import shown
from bunqueue_py.core.api.on_failure import is_async_function
from bunqueue_py.core.job import Job
from bunqueue_py.errors import ValidationError
from bunqueue_py.types import Duration, PathInput


class Resuming(NamedTuple):
    """The arguments of a map with a checkpoint. `path` is absolute."""

    path: str
    rerun: Callable[[Any], object] | None
    version: str | None
    ignored: frozenset[str]


def checked_inputs(iterables: tuple[Any, ...]) -> tuple[Any, ...]:
    """Returns the inputs of a map. A `str` or `dict` beside other inputs is refused: if it was
    meant as one value, each call would get a letter or key, and the map would end early."""
    if not iterables:
        raise TypeError("map() needs an iterable for each of the task's required arguments")
    for each in iterables if len(iterables) > 1 else ():
        if isinstance(each, str | Mapping):
            item = "letter of a str" if isinstance(each, str) else "key of a dict"
            raise ValidationError(
                f"a map would pass one {item} to each call. To pass the whole value, write "
                "itertools.repeat(value); to pass its items, write list(value)"
            )
    return iterables


def check_no_custom_id(task: object, options: Mapping[str, Any]) -> None:
    if options.get("custom_id") is not None:
        raise ValidationError(
            f"a map of {task!r} cannot have a custom_id, since rows with the same one would get "
            "the result of one job. To label its jobs, use tags"
        )


def checked_resuming(
    checkpoint: PathInput | None,
    rerun: Callable[[Any], object] | None,
    version: str | int | None,
    ignore_changes: Iterable[str],
) -> Resuming | None:
    """Returns `None` for a map without a checkpoint."""
    if checkpoint == "" or not isinstance(checkpoint, str | bytes | os.PathLike | None):
        raise ValidationError(f"checkpoint must be a file's path, not {shown(checkpoint)}")
    _check_rerun(rerun)
    if not isinstance(version, str | int | None) or isinstance(version, bool):
        raise ValidationError(f"version must be a text or an integer, not {shown(version)}")
    ignored = _checked_names(ignore_changes)
    if checkpoint is not None:
        path = os.path.abspath(os.fsdecode(checkpoint))
        return Resuming(path, rerun, None if version is None else str(version), ignored)
    given = {"rerun": rerun, "version": version, "ignore_changes": ignored or None}
    for option, value in given.items():
        if value is not None:
            raise ValidationError(
                f"{option} concerns the results of a checkpoint: pass checkpoint=..."
            )
    return None


def _check_rerun(rerun: object) -> None:
    if isinstance(rerun, type) and issubclass(rerun, BaseException):
        raise ValidationError(
            f"rerun takes a function of a result, so {rerun.__name__} would make every finished "
            "row run again. Leave it out: failed rows run again anyway"
        )
    if rerun is not None and (not callable(rerun) or is_async_function(rerun)):
        raise ValidationError(f"rerun must be a plain function, not {shown(rerun)}")


def _checked_names(given: object) -> frozenset[str]:
    names = list(given) if isinstance(given, Iterable) and not isinstance(given, str) else [given]
    # The message leaves out the value, which may be a secret that was passed in place of its name.
    if not all(isinstance(name, str) and name.isidentifier() for name in names):
        raise ValidationError('ignore_changes must be names of variables, such as ["RUN_ID"]')
    return frozenset(map(str, names))


# The types with which a checker compares the inputs of `Task.map` with a task's parameters.
#
# A `ParamSpec` cannot be taken apart. So each overload of `map` asks for a task whose `delay` can
# be called with one, two or three arguments, and the checker infers their types from that method.


A = TypeVar("A", contravariant=True)
B = TypeVar("B", contravariant=True)
C = TypeVar("C", contravariant=True)
T = TypeVar("T", covariant=True)

Inputs = Iterable[A] | AsyncIterable[A]


class MapOptions(TypedDict, total=False):
    window: int | None
    timeout: Duration | None
    checkpoint: PathInput | None
    rerun: Callable[[Any], object] | None
    version: str | int | None
    ignore_changes: Iterable[str]


class Takes1(Protocol[A, T]):
    def delay(self, first: A, /) -> Job[Any, T]: ...


class Takes2(Protocol[A, B, T]):
    def delay(self, first: A, second: B, /) -> Job[Any, T]: ...


class Takes3(Protocol[A, B, C, T]):
    def delay(self, first: A, second: B, third: C, /) -> Job[Any, T]: ...
