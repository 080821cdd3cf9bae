"""How a handler learns that it should stop, and a worker that one of its runs has ended."""

from __future__ import annotations

import threading
from collections.abc import Callable
from contextvars import Context, ContextVar, copy_context

from bunqueue_py._arguments import timeout_to_ms
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.util.cpython import running_loop
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import warn_once
from bunqueue_py.errors import JobInterrupted
from bunqueue_py.types import Duration

# The values of `Cancellation.reason`. After `CLOSING` the run still has its lock, and the worker
# waits for the handler to return. After the others, the run has lost its lock.
CANCELLED = "cancelled"
TIMEOUT = "timeout"
LOCK_LOST = "lock_lost"
CLOSING = "closing"

STALLED = "stalled"
"""The reason that a worker gets when a lock has expired. Its handler gets `LOCK_LOST`."""


def reason_for_handler(reason: str) -> str:
    """Returns the `Cancellation.reason` of a run whose worker gets `reason`."""
    return LOCK_LOST if reason == STALLED else reason


IS_OBSERVING = ContextVar("bunqueue_py observing", default=False)
"""True inside a hook or a listener, whose reads of `job.cancelled` are not the handler's."""


class Cancellation:
    """The type of `job.cancelled`: an event that is set when the handler should stop.

    `reason` is `None` before that, and then `cancelled` (by `worker.cancel`), `timeout`,
    `lock_lost` (another worker may run the job) or `closing` (the worker closes).

    A handler that finds the event set for a close, through `is_set`, `wait` or its truth value, and
    then returns, counts as having stopped early. Its job is requeued without using an attempt. To
    finish the job during a close, read only `reason`.

    What a hook or listener reads does not count. For the other three reasons, the handler's result
    or exception is ignored, and `job.log` and `job.update_progress` raise `LockError`. So in an
    `except` or `finally` block, clean up first, and log with `logging`. Do not delete a job's input
    there, because a retry needs it.

    >>> from bunqueue_py.testing import handler_context
    >>> job = handler_context({"id": 1})
    >>> job.cancelled.is_set(), job.cancelled.reason
    (False, None)
    """

    # `set` is called under the shard's lock, so `_lock` is a leaf: no other lock is taken under it.
    __slots__ = ("_wakeups", "_call", "_clock", "_has_raised", "_lock", "_reason", "_sightings")

    def __init__(self, clock: Clock, reason: str | None = None) -> None:
        self._clock = clock
        self._lock = make_lock("cancellation", LEAF)
        self._wakeups: list[threading.Lock] = []
        self._reason = reason
        self._call: Callable[[str], object] | None = None
        #: the contexts in which the handler has found the event set for a close. Workers and steps
        #: look here before they store a result
        self._sightings: dict[tuple[int, ...], Context] = {}
        #: whether `raise_if_set` has raised in the handler for a close
        self._has_raised = False

    def __repr__(self) -> str:
        return f"<Cancellation: {self._reason or 'not set'}>"

    def __bool__(self) -> bool:
        return self.is_set()

    @property
    def reason(self) -> str | None:
        """Why the handler should stop; `None` if it should not."""
        return self._reason

    def is_set(self) -> bool:
        """Whether the handler should stop."""
        reason = self._reason
        if reason is None:
            return False
        if reason == CLOSING and not IS_OBSERVING.get():
            # Keep equal contexts only once, since a handler may go on asking in a loop.
            context = copy_context()
            self._sightings[tuple(map(id, context.values()))] = context
        return True

    def wait(self, timeout: Duration | None = None) -> bool:
        """Blocks until the event is set or the timeout has passed; returns whether it is set. An
        async handler awaits `asyncio.sleep` instead, since its worker cancels it."""
        timeout_ms = timeout_to_ms(timeout)
        if timeout_ms != 0 and running_loop() is not None:
            warn_once(
                "job.cancelled.wait() blocks the event loop, and cannot be awaited. In an async "
                "handler, await asyncio.sleep(): the worker cancels a handler that must stop"
            )
        return self._wait(timeout_ms)

    def _wait(self, timeout_ms: int | None) -> bool:
        now = self._clock.timeline_ms
        deadline = None if timeout_ms is None else now() + timeout_ms
        wakeup = threading.Lock()
        wakeup.acquire()
        with self._lock:
            self._wakeups.append(wakeup)
        try:
            while self._reason is None:
                left = None if deadline is None else deadline - now()
                if left is not None and left <= 0:
                    break
                self._clock.wait(wakeup, left)
        finally:
            with self._lock:
                self._wakeups.remove(wakeup)
        return self.is_set()

    def raise_if_set(self) -> None:
        """Raises `JobInterrupted` if the handler should stop. During a close, the job is then
        requeued, even if the handler catches the exception or raises another."""
        if self.is_set():
            if self._sightings and not IS_OBSERVING.get():
                self._has_raised = True
            raise JobInterrupted(str(self._reason))

    def set(self, reason: str) -> None:
        """Sets the event. The first reason stays, except that any other reason replaces
        `closing`."""
        with self._lock:
            if self._reason is None or self._reason == CLOSING:
                self._reason = reason
            for wakeup in self._wakeups:
                if wakeup.locked():
                    wakeup.release()
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue
            call = self._call
        if call is not None:
            call(reason)

    def call_when_set(self, call: Callable[[str], object]) -> None:
        """Registers `call` to be called with the reason. It runs under a shard's lock, so it may
        only access memory."""
        self._call = call


class Holder(str):
    """The lock owner of a worker's deliveries: its name, and functions that notify the worker.

    `on_end(job_id, token, reason)` is called if something other than the worker has ended a
    delivery, such as a timeout. It may return a function, which is called once the shard's lock is
    released. `on_progress(job_id, token)` is called when a handler has reported progress, at most
    ten times a second. Both are called under the shard's lock, and may only touch memory.

    `held_tokens()` returns the tokens of the runs that the worker holds.

    `number` identifies a worker of another process, and is `None` for one that calls the engine
    directly. Only for the latter is `Delivery.begun` always up to date.
    """

    __slots__ = ("__weakref__", "held_tokens", "number", "on_end", "on_progress")

    held_tokens: Callable[[], set[str]]
    number: int | None
    on_end: Callable[[str, str, str], Callable[[], None] | None]
    on_progress: Callable[[str, str], None] | None

    def __new__(cls, name: str, number: int | None = None) -> Holder:
        holder = super().__new__(cls, name)
        holder.number = number
        holder.held_tokens = set
        holder.on_end = lambda job_id, token, reason: None
        holder.on_progress = None
        return holder
