"""The types with which a checker compares the inputs of `Task.map` with a task's parameters.

A `ParamSpec` cannot be taken apart. So each overload of `map` asks for a task whose `delay` can be
called with one, two or three arguments, and the checker infers their types from that method.
"""

from __future__ import annotations

from collections.abc import AsyncIterable, Callable, Iterable
from typing import Any, Protocol, TypedDict, TypeVar

from bunqueue_py.job import Job
from bunqueue_py.types import Duration, PathInput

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
