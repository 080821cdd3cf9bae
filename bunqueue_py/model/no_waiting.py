"""Lets an event loop report outcomes without waiting for the disk if the journal is full."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from contextvars import ContextVar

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
