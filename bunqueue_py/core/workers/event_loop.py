"""The event loops on which coroutine handlers and async lifespans run."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import sys
import threading
from collections.abc import Callable, Coroutine, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any, Protocol

from bunqueue_py.core.clock import new_event_loop
from bunqueue_py.core.util.log_throttle import LogThrottle
from bunqueue_py.core.util.threads import join_thread, on_main_thread, spawn

GRACE_MS = 250
"""How long a shutdown waits for a cancelled asyncio task to end."""
SPARE_THREADS = 32
"""How many threads a loop's default executor may have, in addition to the sum of its workers'
`concurrency`. asyncio's own default executor has at most this many."""

_OF_ANOTHER_LOOP = ("different loop", "different event loop", "should be used inside a task")
"""What asyncio's futures, its locks and aiohttp say when they are used on another event loop."""


class SharedLoop(Protocol):
    """The event loop of all workers of a `TaskWorkers`."""

    loop: asyncio.AbstractEventLoop

    def run(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        """Runs the coroutine on the loop, and blocks until it has returned or raised."""

    def close(self) -> None:
        """Stops the event loop and waits until it has ended, unless the application owns the
        loop."""


class ApplicationsLoop:
    """A `SharedLoop` that the application runs on one of its own threads."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop

    def run(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        # If the loop is closed, the coroutine never starts. Close the coroutine, so that Python
        # does not warn that it was never awaited.
        with contextlib.closing(coroutine):
            return asyncio.run_coroutine_threadsafe(coroutine, self.loop).result()

    def close(self) -> None:
        """Does nothing, because the loop belongs to the application."""


class LoopThread(ApplicationsLoop):
    """A `SharedLoop` on a thread of its own.

    - `concurrencies`: the concurrency of each worker on the loop.
    - `report`: called with each exception that escapes from the loop.
    - `on_end`: called on the thread after the loop is closed.
    """

    def __init__(
        self,
        name: str,
        concurrencies: Sequence[int],
        report: Callable[[BaseException], None],
        on_end: Callable[[], None] = lambda: None,
    ) -> None:
        super().__init__(_new_loop_for_another_thread())
        # Give the loop a larger thread pool than asyncio's default. Otherwise a few jobs in
        # `to_thread` could fill the pool and delay all other jobs, even their DNS lookups. The
        # threads start only when they are needed.
        threads = sum(concurrencies) + SPARE_THREADS
        self.loop.set_default_executor(ThreadPoolExecutor(threads, "asyncio"))
        self._report = report
        self._on_end = on_end
        self._stopped: asyncio.Future[None] = self.loop.create_future()
        try:
            self._thread: threading.Thread = spawn(name, self._run)
        except BaseException:
            self.loop.close()
            raise

    def stop(self) -> None:
        """Ends the loop soon. Any thread may call this."""
        with contextlib.suppress(RuntimeError):  # The loop is closed.
            self.loop.call_soon_threadsafe(self._set_stopped)

    def _set_stopped(self) -> None:
        if not self._stopped.done():
            self._stopped.set_result(None)

    def join(self, seconds: float | None) -> bool:
        """Waits up to `seconds` for the loop's thread to end, and returns whether it has ended."""
        return join_thread(self._thread, seconds)

    def close(self) -> None:
        self.stop()
        self.join(None)

    def _run(self) -> None:
        try:
            while not self._stopped.done():
                try:
                    self.loop.run_until_complete(self._stopped)
                except BaseException as error:
                    # A `SystemExit` in a task that a handler has started escapes from the loop.
                    # Report it, and keep the loop running.
                    self._report(error)
            end_remaining_work(self.loop)
        except BaseException as error:
            # The clean-up can fail, for example if a handler has called `loop.stop()`.
            self._report(error)
        finally:
            self.loop.close()
            self._on_end()


def _new_loop_for_another_thread() -> asyncio.AbstractEventLoop:
    """Creates an event loop without changing the socket on which signals wake the program.

    On Windows, a loop that the main thread creates replaces that socket with its own. The
    application's loop would then miss Ctrl-C.
    """
    if sys.platform != "win32" or not on_main_thread():
        return new_event_loop()
    earlier_fd = signal.set_wakeup_fd(-1)
    try:
        return new_event_loop()
    finally:
        signal.set_wakeup_fd(earlier_fd)


def end_remaining_work(loop: asyncio.AbstractEventLoop) -> None:
    """Cancels the tasks that handlers have started and not awaited, and ends their async generators
    and threads. The loop must not be running."""
    tasks = asyncio.all_tasks(loop)
    for task in tasks:
        task.cancel()
    if tasks:
        loop.run_until_complete(asyncio.wait(tasks, timeout=GRACE_MS / 1000))
    loop.run_until_complete(loop.shutdown_asyncgens())
    # This wait needs a thread. If the system refuses it, closing the loop still ends the pool.
    with contextlib.suppress(RuntimeError):
        loop.run_until_complete(loop.shutdown_default_executor())


class ExecutorLoop:
    """The event loop of one executor. `event_loop` is `None` until the executor starts."""

    def __init__(self, name: str, now: Callable[[], int]) -> None:
        self._name = name
        self.event_loop: asyncio.AbstractEventLoop | None = None
        self.own_thread: LoopThread | None = None
        #: Whether the loop is one that the workers have started, and not the application's.
        self._is_separate = False
        #: When the heartbeat thread scheduled a callback to test whether the event loop is blocked.
        #: It is `None` once the loop has run that callback.
        self._pinged_ms: int | None = None
        self.thread_id: int | None = None
        self._throttle = LogThrottle("bunqueue_py.worker", now)

    def start(self, shared: SharedLoop, first: Callable[[], None]) -> None:
        self._is_separate = isinstance(shared, LoopThread)
        # Schedule `first` without waiting for it, because another worker's handler may be blocking
        # the loop. Set `event_loop` only afterwards: `call_soon` does nothing until then, so no
        # other callback of this executor can run before `first`.
        shared.loop.call_soon_threadsafe(first)
        self.event_loop = shared.loop

    def explain(self, error: BaseException) -> None:
        """Warns if a handler has raised this error because it is not on the application's loop."""
        if not self._is_separate or type(error) is not RuntimeError:
            return
        if any(text in str(error) for text in _OF_ANOTHER_LOOP):
            self._throttle.warning(
                f"worker {self._name!r} has a handler that uses an object of another event loop: "
                "start() and `with` run async handlers on a loop of their own. Start the worker "
                "with `async with` instead, or with AsyncExitStack.enter_async_context()"
            )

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
