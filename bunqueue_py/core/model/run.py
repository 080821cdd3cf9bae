"""What this process knows about a run, and the requests that accompany a run or a call."""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import Context, ContextVar, copy_context
from typing import Any

from bunqueue_py._arguments import timeout_to_ms
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.model.steps import RunNote
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.errors import JobInterrupted
from bunqueue_py.types import Duration

# -- cancel ----------------------------------------------------------------------------------------
# How a handler learns that it should stop, and a worker that one of its runs has ended.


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
        """Blocks until the event is set or the timeout has passed; returns whether it is set."""
        timeout_ms = timeout_to_ms(timeout)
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


# -- fail fast -------------------------------------------------------------------------------------
# `fail_fast`: makes calls fail at once instead of retrying while the database is down.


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


# -- no waiting ------------------------------------------------------------------------------------
# Lets an event loop report outcomes without waiting for the disk if the journal is full.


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


# -- run -------------------------------------------------------------------------------------------
# `Run`: what this process knows about one execution of a job.


Wait = list[str] | str
"""What a handler waits for: the ids of jobs, or the name of a queue that must become empty."""


ON_TIMEOUT = "on timeout"
"""The key in `Run.notes` for a function that the worker calls if the run times out."""


class Run:
    """The state of one run. A snapshot that has a token keeps it in `Job._run`."""

    __slots__ = (
        "awaited",
        "cancellation",
        "handler_ns",
        "handler_since_ns",
        "late_ms",
        "listed",
        "notes",
        "steps",
    )

    #: set when the run uses steps
    steps: RunNote | None
    #: set by the first read of `Job.cancelled`
    cancellation: Cancellation | None
    #: when the handler started; `None` before that, and after the handler has ended
    handler_since_ns: int | None
    #: how long the handler ran, without the time that the job was prefetched or its ack held
    handler_ns: int
    #: when a progress report whose event was throttled was last sent again. Reset to `None` once a
    #: report gets its event at once
    late_ms: int | None
    #: set by `edges_of`: the edges of the job's snapshot, and the list that was made of them
    listed: tuple[object, list[tuple[str, int]]]
    #: where observers keep their state for one call of a handler. The runs of a batch share it
    notes: dict[str, Any] | None
    #: for each wait that the handler is in, what it waits for
    awaited: list[Wait] | None

    def call_notes(self) -> dict[str, Any]:
        """Returns `notes`, and creates the dict if necessary."""
        if self.notes is None:
            self.notes = {}
        return self.notes

    def note_wait(self, wait: Wait, begins: bool) -> None:
        """Records that the handler begins or ends this wait."""
        first: list[Wait] = []
        waits = self.awaited = first if self.awaited is None else self.awaited
        if begins:
            waits.append(wait)
        elif wait in waits:
            waits.remove(wait)

    @property
    def is_in_handler(self) -> bool:
        """Whether the handler has started and has not ended."""
        return self.handler_since_ns is not None

    @property
    def has_seen_close(self) -> bool:
        """Whether the handler has found `job.cancelled` set for a close."""
        return self.cancellation is not None and bool(self.cancellation._sightings)

    @property
    def was_interrupted(self) -> bool:
        """Whether `job.cancelled.raise_if_set()` has raised in the handler for a close."""
        return self.cancellation is not None and self.cancellation._has_raised

    def forget_close(self) -> None:
        """Lets the run's outcome count, although its handler has noticed a close."""
        if self.cancellation is not None:
            self.cancellation._sightings.clear()
            self.cancellation._has_raised = False


def new_run() -> Run:
    """Creates an empty `Run`. Every claim needs one, and this costs less than an `__init__`."""
    run = Run()
    run.steps = run.cancellation = run.handler_since_ns = run.late_ms = run.notes = None
    run.awaited = None
    run.handler_ns = 0
    return run


NO_RUN = new_run()
"""Shared by snapshots that are made without a token, so that adding a job creates no run."""
