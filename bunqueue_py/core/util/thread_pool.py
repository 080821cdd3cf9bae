"""`ThreadPool`: makes blocking calls for coroutines."""

from __future__ import annotations

import contextlib
import threading
from collections.abc import Callable
from contextvars import copy_context
from functools import partial
from queue import SimpleQueue
from typing import TYPE_CHECKING, Any, TypeVar
from weakref import WeakSet

from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import warn_once
from bunqueue_py.core.util.threads import join_thread, spawn

if TYPE_CHECKING:
    import asyncio


MAX_THREADS = 32
_RETRY_S = 0.5

_T = TypeVar("_T")
_Call = tuple["asyncio.AbstractEventLoop", "asyncio.Future[Any]", Callable[[], Any]]


class NoThreadError(RuntimeError):
    """The system has refused a thread. A call that raises this error is never made."""


class ThreadPool:
    """Makes blocking calls for coroutines, on up to `limit` threads that it starts when needed.

    `concurrent.futures` has no daemon threads, and `asyncio.to_thread()` shares its threads with
    the application.

    If the system refuses a further thread, calls wait. If it refuses the first thread, a call
    raises `NoThreadError`, because the wait might never end.
    """

    waits_for_first_thread = False

    def __init__(
        self, name: str = "aio", limit: int = MAX_THREADS, *, serves_application: bool = True
    ) -> None:
        self._name = name
        self._spawn = partial(spawn, serves_application=serves_application)
        self._limit = limit
        self._lock = make_lock("aio threads", LEAF)
        self._calls: SimpleQueue[_Call | None] = SimpleQueue()
        self._threads: list[threading.Thread] = []
        #: the number of threads minus that of unfinished calls; negative while calls wait
        self._idle = 0
        #: the event loops on which a call of `_grow` is scheduled
        self._retrying: WeakSet[asyncio.AbstractEventLoop] = WeakSet()
        self._closed = False

    async def __call__(self, fn: Callable[[], _T]) -> _T:
        """Returns or raises what `fn()` does. If the caller is cancelled, the call goes on."""
        return await self.submit(fn)

    def submit(self, fn: Callable[[], _T]) -> asyncio.Future[_T]:
        """Requests the call at once, and returns a future of the running event loop."""
        import asyncio

        loop = asyncio.get_running_loop()
        future: asyncio.Future[_T] = loop.create_future()
        with self._lock:
            closed = self._closed
            if not closed:
                if not (self._threads or self.waits_for_first_thread):
                    self._add_thread()  # This comes first, so that a failed call is not queued.
                # The call runs with the caller's context variables.
                self._calls.put((loop, future, partial(copy_context().run, fn)))
                self._idle -= 1
        if closed:
            # The manager is closed, so most calls raise at once. A worker's close does not: it
            # blocks the loop while it waits for the worker's listeners.
            future.set_result(fn())
        elif self._idle < 0 and loop not in self._retrying:
            self._grow(loop)
        return future

    def _grow(self, loop: asyncio.AbstractEventLoop) -> None:
        """Starts threads for the waiting calls. If the system refuses, tries again later, because
        the calls on the existing threads may never return."""
        self._retrying.discard(loop)
        try:
            with self._lock:
                allowed = 0 if self._closed else self._limit - len(self._threads)
                for _ in range(min(-self._idle, allowed)):
                    self._add_thread()
        except NoThreadError as error:
            warn_once(f"the system refuses further threads, so jobs and calls wait: {error}")
            self._retrying.add(loop)
            loop.call_later(_RETRY_S, self._grow, loop)

    def _add_thread(self) -> None:
        try:
            self._threads.append(self._spawn(f"{self._name}-{len(self._threads) + 1}", self._serve))
        except RuntimeError as error:
            raise NoThreadError(*error.args) from None
        self._idle += 1

    def close(self, timeout: float | None = None) -> bool:
        """Ends the threads after the calls that were requested. Waits up to `timeout` for each
        thread; returns whether all have ended."""
        with self._lock:
            first, self._closed = not self._closed, True
        if first:
            for _ in self._threads:
                self._calls.put(None)
        me = threading.current_thread()
        for thread in self._threads:
            if thread is not me:
                join_thread(thread, timeout)
        return not any(t.is_alive() and t is not me for t in self._threads)

    def _serve(self) -> None:
        while True:
            item = self._calls.get()
            if item is None:
                return
            loop, future, fn = item
            try:
                result = fn()
                error = None
            except BaseException as raised:
                result = None
                error = raised
            with self._lock:
                self._idle += 1
            # RuntimeError: the loop was closed meanwhile
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(_set_outcome, future, result, error)
            item = loop = future = fn = result = error = None  # type: ignore[assignment]


def _set_outcome(future: asyncio.Future[Any], result: Any, error: BaseException | None) -> None:
    if future.done():  # its caller was cancelled
        return
    if error is None:
        future.set_result(result)
    elif issubclass(type(error), StopIteration):
        # neither a future nor a coroutine can raise StopIteration
        problem = RuntimeError(f"a call on another thread raised {error!r}")
        problem.__cause__ = error
        future.set_exception(problem)
    else:
        future.set_exception(error)
