"""Recognizes the errors that a shutdown causes in a handler. They do not count as attempts."""

from __future__ import annotations

from concurrent.futures import BrokenExecutor

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.model.cancellation import CLOSING
from bunqueue_py.core.model.failure import is_instance_of, members_of, plain_attribute
from bunqueue_py.errors import JobInterrupted

SIGNAL_DELAY_S = 1.0
"""How long a worker waits for a stop signal after a handler's own process pool has broken. A signal
sent to all processes can break the pool before it stops the worker."""


def is_caused_by_stop(error: BaseException) -> bool:
    """Whether a handler that raises this during a shutdown was interrupted by the shutdown."""
    if issubclass(type(error), JobInterrupted):
        return bool(plain_attribute(error, "reason") == CLOSING)
    return _is_broken_pool(error)


def _is_broken_pool(error: BaseException) -> bool:
    # Ctrl-C, or SIGTERM to every process, also reaches a process pool that the handler has created.
    # The handler then gets `BrokenExecutor` or `KeyboardInterrupt` from that pool.
    parts = members_of(error) or [error]
    return all(is_instance_of(part, (BrokenExecutor, KeyboardInterrupt)) for part in parts)


class BrokenPools:
    """Decides how long a worker waits before it fails a job whose handler's process pool broke.

    A stop signal can kill the pool's processes before it stops the worker. The worker waits to see
    whether it is being stopped, because the failure then must not count as an attempt. For failures
    in quick succession, the wait counts from the first one. Otherwise a pool that stays broken
    would delay every job.
    """

    def __init__(self) -> None:
        self._first_seen = self._last_seen = float("-inf")

    def may_precede_stop(self, error: BaseException) -> bool:
        """Whether the worker should wait before it reports this error, because a stop signal may
        have broken the handler's process pool and not yet stopped the worker. The worker calls this
        repeatedly, until it is stopped or the result is False."""
        if not _is_broken_pool(error):
            return False
        now = elapsed.monotonic()
        if now > self._last_seen + SIGNAL_DELAY_S:
            self._first_seen = now
        self._last_seen = now
        return now < self._first_seen + SIGNAL_DELAY_S


def is_interpreter_shutdown(error: BaseException, pools_are_shut_down: bool) -> bool:
    """Whether the run has failed because the main thread has ended. Python then shuts down all
    thread pools, although other threads continue. The job can run when the program is started
    again."""
    cls = type(error)
    if not issubclass(cls, RuntimeError) or cls.__module__ != "builtins":
        return False
    text = str(error)
    return text.endswith("interpreter shutdown") or (
        text.startswith("cannot schedule new futures") and pools_are_shut_down
    )
