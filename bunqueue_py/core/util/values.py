"""Helpers that copy or release the application's values."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator
from copy import deepcopy
from typing import TypeVar

_T = TypeVar("_T")


def copied(value: _T, except_for: Iterable[object] = ()) -> _T:
    """Returns a deep copy, or the value itself if it cannot be copied."""
    try:
        return deepcopy(value, {id(each): each for each in except_for})
    except Exception:  # Such a value can hardly be stored, and the serializer will say why.
        return value


def is_instance_without_import(value: object, full_name: str) -> bool:
    """`isinstance` for a named class, which has no instances until its module is loaded."""
    module, _, name = full_name.rpartition(".")
    return isinstance(value, getattr(sys.modules.get(module), name, ()))


T = TypeVar("T")


def consume(items: list[T]) -> Iterator[T]:
    """Yields the items in order and removes each from the list. A caller that converts the items
    then never has all of them in memory in both forms."""
    items.reverse()
    while items:
        yield items.pop()
