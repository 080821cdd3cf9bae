"""Connects an async worker to its event loop, and notices when that loop cannot run."""

from __future__ import annotations

import asyncio
import contextlib
import threading
from collections.abc import Callable

from bunqueue_py._util.log_throttle import LogThrottle
from bunqueue_py.workers.event_loop import LoopThread, SharedLoop


class ExecutorLoop:
    """The event loop of one executor. `event_loop` is `None` until the executor starts."""

    def __init__(self, name: str, now: Callable[[], int]) -> None:
        self._name = name
        self.event_loop: asyncio.AbstractEventLoop | None = None
        self.own_thread: LoopThread | None = None
        #: When the heartbeat thread scheduled a callback to test whether the event loop is blocked.
        #: It is `None` once the loop has run that callback.
        self._pinged_ms: int | None = None
        self.thread_id: int | None = None
        self._throttle = LogThrottle("bunqueue_py.worker", now)

    def start(self, shared: SharedLoop, first: Callable[[], None]) -> None:
        # Schedule `first` without waiting for it, because another worker's handler may be blocking
        # the loop. Set `event_loop` only afterwards: `call_soon` does nothing until then, so no
        # other callback of this executor can run before `first`.
        shared.loop.call_soon_threadsafe(first)
        self.event_loop = shared.loop

    def use_running(self) -> asyncio.AbstractEventLoop:
        self.event_loop = asyncio.get_running_loop()
        self.thread_id = threading.get_ident()
        return self.event_loop

    @property
    def is_stuck(self) -> bool:
        """Whether waiting for the application's event loop would block forever. That is so if the
        loop is closed, or if it is stopped and the caller is the thread that would run it. Always
        false if the worker has started its own loop."""
        loop = self.event_loop
        if loop is None or self.own_thread is not None:
            return False
        on_loop_thread = self.thread_id == threading.get_ident()
        return loop.is_closed() or (on_loop_thread and not loop.is_running())

    def call_soon(self, fn: Callable[[], None]) -> None:
        loop = self.event_loop
        if loop is not None:
            with contextlib.suppress(RuntimeError):  # the loop is closed
                loop.call_soon_threadsafe(fn)

    def ping(self, now: int) -> None:
        """Warns if the event loop has run nothing since the last heartbeat."""
        if self._pinged_ms is not None:
            self._throttle.warning(
                f"worker {self._name!r}: a handler has blocked its event loop for "
                f"{(now - self._pinged_ms) / 1000:g} s; the other handlers are waiting. Await the "
                "blocking operation, or run it with asyncio.to_thread()"
            )
            return
        self._pinged_ms = now
        self.call_soon(self._answer_ping)

    def _answer_ping(self) -> None:
        self._pinged_ms = None
