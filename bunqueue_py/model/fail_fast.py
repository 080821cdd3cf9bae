"""`hurried`: how a caller tells an engine with a server not to sit out an outage for it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_when: ContextVar[Callable[[], bool]] = ContextVar("bunqueue_py hurry", default=lambda: False)


@contextmanager
def fail_fast(when: Callable[[], bool] = lambda: True) -> Iterator[None]:
    """Once `when()` holds, calls in the block raise `StorageError` if the server is away."""
    before = _when.set(when)
    try:
        yield
    finally:
        _when.reset(before)


def should_fail_fast() -> bool:
    return _when.get()()
