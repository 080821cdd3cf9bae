"""The library's threads: starting them, lending them to coroutines, and limiting their error
logs."""

from __future__ import annotations

import contextlib
import logging
import os
import sys
import threading
import traceback
from collections.abc import Callable
from contextvars import Context, copy_context
from functools import partial
from queue import SimpleQueue
from types import TracebackType
from typing import TYPE_CHECKING, Any, TypeVar
from weakref import WeakSet

from cachetools import TTLCache

from bunqueue_py.core.clock import wait_in_steps
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger, warn_once

if TYPE_CHECKING:
    import asyncio


# -- threads ---------------------------------------------------------------------------------------
# Starts the library's threads, waits for them, and tells what the current thread is.


class LibraryThread(threading.Thread):
    """A thread that this package has started. Its flags say when it may wait for the disk; its name
    is only for people who read a traceback."""

    never_waits = False
    """The thread does not wait for a commit even if the journal is full. No caller depends on its
    changes, and a slow disk must not stop heartbeats."""
    serves_application = False
    """The thread makes blocking calls for the application's coroutines. So it waits for a storage
    that is behind, as a thread of the application would."""
    slot: Any = None
    """If the thread runs the handlers of a worker: its `Slot`, a class of a higher layer."""
    clean_up: Callable[[], None] | None = None
    """Called on the thread when its work has ended."""

    def run(self) -> None:
        try:
            super().run()
        finally:
            if self.clean_up is not None:
                self.clean_up()


def library_thread() -> LibraryThread | None:
    """Returns the current thread if this package has started it."""
    thread = threading.current_thread()
    return thread if isinstance(thread, LibraryThread) else None


def spawn(
    name: str,
    target: Callable[[], object],
    *,
    never_waits: bool = False,
    serves_application: bool = False,
    slot: object = None,
) -> threading.Thread:
    """Starts a daemon thread named `bunqueue-<name>` and returns it. `LibraryThread` explains the
    keywords.

    If this raises, because of Ctrl-C for example, `target` is not called: the caller has no thread
    to join then, and a second attempt would start a second one.
    """
    wanted: list[bool] = []
    go_ahead = threading.Lock()
    go_ahead.acquire()

    def run() -> None:
        go_ahead.acquire()
        if wanted:
            # Use an empty context. A free-threaded Python would pass on the caller's context
            # variables, and so the caller's transaction.
            Context().run(target)

    thread = LibraryThread(target=run, name=f"bunqueue-{name}", daemon=True)
    thread.never_waits = never_waits
    thread.serves_application = serves_application
    thread.slot = slot
    try:
        thread.start()
        wanted.append(True)
    except BaseException:
        wanted.clear()
        go_ahead.release()
        raise
    go_ahead.release()
    return thread


class ExitForkedChild:
    """Context manager around the call of a handler or listener. If that forks, and the child
    returns from the call too, the child exits here: it would go on as a copy of its parent, and
    report the job's outcome a second time."""

    __slots__ = ("_before",)

    def __enter__(self) -> None:
        self._before = forks.generation

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        # `GeneratorExit` means that a child which was forked elsewhere is collecting this coroutine
        # as garbage. That child must not exit.
        if forks.generation == self._before or kind is GeneratorExit:
            return
        # the exit status that Python itself would use
        status = 0 if error is None else 1
        if isinstance(error, SystemExit):
            status = error.code if isinstance(error.code, int) else int(error.code is not None)
        elif error is not None:
            traceback.print_exception(kind, error, trace)
        flush_output()
        os._exit(status & 0xFF)


def flush_output() -> None:
    """Flushes the standard output and the standard error output."""
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except Exception:  # The application may have replaced the stream, or set it to None.
            pass


def wait_for_event(event: threading.Event, timeout_s: float | None) -> bool:
    """Like `event.wait`, but Ctrl-C always interrupts it."""
    return wait_in_steps(event.wait, timeout_s)


def join_thread(thread: threading.Thread, timeout_s: float | None) -> bool:
    """Like `thread.join`, but Ctrl-C always interrupts it. Returns whether the thread has ended."""

    def join(seconds: float) -> bool:
        thread.join(seconds)
        return not thread.is_alive()

    return wait_in_steps(join, timeout_s)


def on_main_thread() -> bool:
    """Whether this is the main thread, the only one that Ctrl-C interrupts."""
    return threading.current_thread() is threading.main_thread()


# -- thread pool -----------------------------------------------------------------------------------
# `ThreadPool`: makes blocking calls for coroutines.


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


# -- log throttle ----------------------------------------------------------------------------------
# `LogThrottle` keeps a recurring error from flooding the log.


PERIOD_MS = 60_000
_KINDS = 256
_CALLER = 2
"""The `stacklevel` with which a record names the throttle's caller. It is passed to `log`, because
Python 3.10 would count `warning` or `error` as a level."""


class LogThrottle:
    """Logs each kind of error at most once a minute, and then how many there were in between.

    A kind is a place and a type of exception. Any thread may call it.
    """

    def __init__(self, name: str, timeline_ms: Callable[[], int]) -> None:
        self._log = get_logger(name)
        self._lock = make_lock(f"log {name}", LEAF)
        self._recent: TTLCache[tuple[str, type], bool] = TTLCache(
            _KINDS, PERIOD_MS, timer=timeline_ms
        )
        self._swallowed: dict[tuple[str, type], int] = {}

    def warning(self, message: str) -> None:
        """Logs a warning, at most once a minute for each text up to its first colon."""
        kind = (message.split(":")[0], Warning)
        with self._lock:
            if kind in self._recent:
                return
            self._recent[kind] = True
        self._log.log(logging.WARNING, "%s", message, stacklevel=_CALLER)

    def error(self, place: str, error: BaseException, advice: str = "") -> None:
        """Logs an error with its traceback, at most once a minute for each kind. `advice` is
        appended to the line."""
        kind = (place, type(error))
        with self._lock:
            if kind in self._recent:
                self._swallowed[kind] = self._swallowed.get(kind, 0) + 1
                return
            self._recent[kind] = True
            swallowed = self._swallowed.pop(kind, 0)
            if len(self._swallowed) > _KINDS:
                self._swallowed.clear()
        more = f" (and {swallowed:,} more of its kind since)" if swallowed else ""
        text = "%s raised%s%s"
        self._log.log(logging.ERROR, text, place, more, advice, exc_info=error, stacklevel=_CALLER)
