"""Recognizes the errors that a shutdown causes in a handler. They do not count as attempts."""

from __future__ import annotations

from concurrent.futures import BrokenExecutor

from bunqueue_py.clock import elapsed
from bunqueue_py.errors import JobInterrupted
from bunqueue_py.model.cancel import CLOSING
from bunqueue_py.model.failure import is_instance_of, members_of, plain_attribute

SIGNAL_DELAY_S = 1.0
"""How long a signal that has broken a handler's pool may take to stop the worker too."""


def is_caused_by_stop(error: BaseException) -> bool:
    """Whether a handler that raises this during a shutdown was interrupted by the shutdown."""
    if issubclass(type(error), JobInterrupted):
        return bool(plain_attribute(error, "reason") == CLOSING)
    return _is_broken_pool(error)


def _is_broken_pool(error: BaseException) -> bool:
    # Ctrl-C, or SIGTERM to every process, also reaches the processes of the handler's own pool.
    parts = members_of(error) or [error]
    return all(is_instance_of(part, (BrokenExecutor, KeyboardInterrupt)) for part in parts)


class BrokenPools:
    """Decides how long a worker waits before it reports that a handler's pool is broken.

    A signal can break the pool before it has stopped the worker, and that failure must not count as
    an attempt. Failures in quick succession share one delay. Otherwise a pool that stays broken
    would delay every job.
    """

    def __init__(self) -> None:
        self._first_seen = self._last_seen = float("-inf")

    def may_precede_stop(self, error: BaseException) -> bool:
        """Whether the error may come from a signal that has yet to stop the worker. The worker asks
        this repeatedly, until it stops or the answer is no."""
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
