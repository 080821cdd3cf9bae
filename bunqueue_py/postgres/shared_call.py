"""`SharedCall`: lets threads that want the same thing from the server share one round trip."""

from __future__ import annotations

import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from math import inf
from queue import Empty, SimpleQueue
from typing import Generic, TypeVar

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.util.locks import unranked_lock
from bunqueue_py.errors import BunqueueError
from bunqueue_py.postgres.connection import POLL_S

LINGER_S = 0.001
"""How long a thread delays its call for others to join, if the last call had more requests."""

Request = TypeVar("Request")
Reply = TypeVar("Reply")


@dataclass(slots=True, eq=False)
class _Caller(Generic[Request, Reply]):
    request: Request
    reply: Reply | None = None
    error: BunqueueError | None = None
    is_answered: bool = False
    #: wakes the thread, at a fraction of the cost of an `Event`
    wakeup: SimpleQueue[None] = field(default_factory=SimpleQueue)

    def wait(self) -> bool:
        try:
            self.wakeup.get(timeout=POLL_S)
        except Empty:
            return False
        return True


class SharedCall(Generic[Request, Reply]):
    """Combines the requests of several threads into one call. Requests that arrive during a call go
    into the next call, which the first of their threads makes. A waiting thread calls
    `while_waiting` regularly, which may raise to end the wait."""

    def __init__(self, while_waiting: Callable[[], None]) -> None:
        self._while_waiting = while_waiting
        self._lock = unranked_lock()
        self._callers: list[_Caller[Request, Reply]] = []
        self._last_size = 0
        self._is_full = threading.Event()
        self._last_call_s = 0.0
        #: `left_at` is when the thread got its last reply
        self._thread = threading.local()

    def make(
        self, request: Request, send: Callable[[list[Request]], list[Reply] | None]
    ) -> Reply | None:
        """Returns the reply to the request. `send` returns a reply for each request, or `None` if
        the requests cannot go together. Each thread then gets `None`."""
        mine: _Caller[Request, Reply] = _Caller(request)
        batch = [mine]
        # Wait for other threads only if this one is back soon after its last reply, since the
        # others will then be back soon too. With longer jobs, waiting gains nothing.
        away_s = elapsed.monotonic() - getattr(self._thread, "left_at", -inf)
        lingers = away_s < 2 * self._last_call_s
        try:
            with self._lock:
                self._callers.append(mine)
                is_first = len(self._callers) == 1
                if len(self._callers) >= self._last_size:
                    self._is_full.set()
            while not is_first and not mine.wait():
                self._while_waiting()
            if not mine.is_answered:
                if lingers:
                    self._is_full.wait(LINGER_S)
                with self._lock:
                    batch = self._callers.copy()
                self._last_size = len(batch)
                began = elapsed.monotonic()
                _answer(batch, send)
                self._last_call_s = elapsed.monotonic() - began
            self._thread.left_at = elapsed.monotonic()
            if mine.error is not None:
                raise mine.error
            return mine.reply
        finally:
            try:
                self._hand_over(mine, batch)
            except BaseException:
                # Try again after Ctrl-C, or all later requests would wait for this one.
                self._hand_over(mine, batch)
                raise

    def _hand_over(
        self, mine: _Caller[Request, Reply], batch: list[_Caller[Request, Reply]]
    ) -> None:
        """Wakes the threads that are answered, and the one that makes the next call."""
        with self._lock:
            if mine not in self._callers:  # The thread that made the call has done this.
                return
            # `list(...)` avoids a bug of Python 3.13 and 3.14: in a list comprehension with a
            # filter, Ctrl-C can skip the release of the lock (see locking.md).
            done = list(caller for caller in batch if caller is mine or caller.is_answered)
            was_first = mine is self._callers[0]
            callers = list(caller for caller in self._callers if caller not in done)
            if len(callers) < self._last_size:
                self._is_full.clear()
            for caller in (*callers[:was_first], *done):
                caller.wakeup.put(None)
            self._callers = callers


def _answer(
    batch: list[_Caller[Request, Reply]], send: Callable[[list[Request]], list[Reply] | None]
) -> None:
    try:
        for caller, reply in zip(batch, send([each.request for each in batch]) or (), strict=False):
            caller.reply = reply
    except BunqueueError as error:
        for caller in batch:
            caller.error = error
    for caller in batch:
        caller.is_answered = True
