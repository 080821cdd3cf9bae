"""How long the calls of this context may wait for a storage."""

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


MAY_WAIT = ContextVar("bunqueue_py may wait", default=True)


@contextmanager
def without_waiting() -> Iterator[None]:
    """Calls in the block do not wait for a commit if the journal has no room for their changes.
    On an event loop, `cancel_wait` and `announce_closing` do not wait for a file's owner."""
    before = MAY_WAIT.set(False)
    try:
        yield
    finally:
        MAY_WAIT.reset(before)
