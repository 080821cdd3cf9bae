"""Iteration over a list whose items are too large to keep."""

from __future__ import annotations

from collections.abc import Iterator
from typing import TypeVar

T = TypeVar("T")


def consume(items: list[T]) -> Iterator[T]:
    """Yields the items in order and removes each from the list. A caller that converts the items
    then never has all of them in memory in both forms."""
    items.reverse()
    while items:
        yield items.pop()
