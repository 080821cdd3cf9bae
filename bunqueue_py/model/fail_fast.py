"""`fail_fast`: makes calls fail at once instead of retrying while the database is down."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar

_when: ContextVar[Callable[[], bool]] = ContextVar("bunqueue_py hurry", default=lambda: False)


@contextmanager
def fail_fast(when: Callable[[], bool] = lambda: True) -> Iterator[None]:
    """Once `when()` is true, calls in the block raise `StorageError` if the server is
    unreachable, or has not answered within a few seconds."""
    before = _when.set(when)
    try:
        yield
    finally:
        _when.reset(before)


def should_fail_fast() -> bool:
    return _when.get()()
