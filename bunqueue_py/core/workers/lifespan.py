"""`Lifespan`: what the workers of a `TaskWorkers` share, from before their first job until after
their last. That is one event loop, and whatever the functions of `@tasks.lifespan` have opened.

A thread of its own runs both halves of those functions. So they see the same thread before and
after their `yield`, whichever thread starts or closes the workers. The Harness runs them on the
test's thread, unless that would block the application's event loop.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, Sequence
from concurrent import futures
from contextlib import ExitStack, asynccontextmanager, contextmanager, suppress
from contextvars import Context, ContextVar
from functools import partial
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.add_ons import add_ons
from bunqueue_py.core.api.listeners import check_process
from bunqueue_py.core.clock import wait_in_steps
from bunqueue_py.core.model.worker_options import is_async_hook
from bunqueue_py.core.util.cpython import running_loop
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import join_thread, spawn
from bunqueue_py.errors import BunqueueError

if TYPE_CHECKING:
    import asyncio

    from bunqueue_py.core.workers.event_loop import SharedLoop
    from bunqueue_py.core.workers.worker import Worker

_log = get_logger("bunqueue_py.worker")

CLEAN_UP_S = 5.0
"""How long a close waits for the lifespan functions, even if its own timeout has passed."""
FORCED_S = 1.0
"""How long a forced close waits for the lifespan functions."""
LOOP_S = 0.25
"""The least time that a close allows the shared event loop to end, if there are no lifespan
functions."""

_CURRENT: ContextVar[Lifespan | None] = ContextVar("bunqueue_py lifespan", default=None)
"""The lifespan whose function is running. `asyncio.to_thread` passes it on."""


class Lifespan:
    """Runs the lifespan functions of a set of workers, and provides their shared event loop. The
    lifespan opens when `begin` is called, and closes when all workers have ended or after `abort`.

    If a lifespan function raises before its `yield`, the future `opened` gets the exception. If it
    raises after its `yield`, the exception is stored in `error`.
    """

    def __init__(self, workers: Sequence[Worker], functions: Sequence[Callable[[], Any]]) -> None:
        self._workers = workers
        self._functions = tuple(functions)
        #: whether the engine runs the handlers itself, on the thread that steps it
        self._is_stepped = workers[0]._engine.make_executor is not None
        self._running = set(workers)
        self._all_ended = _uncancellable_future()
        self._loop: SharedLoop | None = None
        self._thread: threading.Thread | None = None
        self._open_parts = ExitStack()
        self._has_timed_out = False
        self.opened = _uncancellable_future()
        self.ended = _uncancellable_future()
        self.error: BaseException | None = None

    def begin(self, applications_loop: asyncio.AbstractEventLoop | None = None) -> None:
        """Begins to run the lifespan functions up to their `yield`. Without `applications_loop`,
        coroutines run on a new event loop."""
        check_process(self._workers[0]._engine)
        self._loop = self._new_loop(applications_loop)
        self.share_with(self._workers)
        if self._needs_thread(applications_loop):
            self._thread = spawn("lifespan", self._run, serves_application=True)
        else:
            self._open()
        for worker in self._workers:
            worker._when_ended(partial(self.worker_ended, worker))

    def _needs_thread(self, applications_loop: asyncio.AbstractEventLoop | None) -> bool:
        has_own_loop = self._loop is not None and self._loop.loop is not applications_loop
        if self._is_stepped:
            return bool(self._functions) and self._loop is not None and not has_own_loop
        return bool(self._functions) or has_own_loop

    def _new_loop(self, applications_loop: asyncio.AbstractEventLoop | None) -> SharedLoop | None:
        first = self._workers[0]
        has_coroutines = any(worker._has_coroutines for worker in self._workers)
        if not has_coroutines and not any(map(is_async_hook, self._functions)):
            return None
        if self._is_stepped:
            stepped: Any = first._executor
            return stepped.new_shared_loop(applications_loop)  # type: ignore[no-any-return]
        from bunqueue_py.core.workers.event_loop import ApplicationsLoop, LoopThread

        if applications_loop is not None:
            return ApplicationsLoop(applications_loop)
        concurrencies = [
            each._options.concurrency for each in self._workers if each._has_coroutines
        ]
        return LoopThread("tasks-loop", concurrencies, first._report)

    def share_with(self, workers: Iterable[Worker]) -> None:
        """Lets these workers use the lifespan's event loop. The lifespan still ends when the
        workers that were passed to its constructor have ended."""
        for worker in workers:
            worker._join_lifespan(self, self._loop)

    def wait_until_open(self) -> None:
        """Waits until all lifespan functions have reached their `yield`. If one of them fails
        before its `yield`, raises that error."""
        wait_in_steps(lambda seconds: bool(futures.wait([self.opened], seconds).done), None)
        self.opened.result()

    def abort(self) -> None:
        """Closes the lifespan, and cancels an async function that has not reached its `yield`. This
        is called when all workers have ended, or when some of them cannot start."""
        _set_done(self._all_ended)
        if self._thread is None:
            self._close()

    def seconds_to_wait(self, timeout_s: float | None, *, force: bool = False) -> float | None:
        """Returns how many seconds a `close()` with this timeout waits for the lifespan functions
        and the event loop to end. `None` means no limit."""
        least_s = CLEAN_UP_S if self._functions else LOOP_S
        if force:
            return min(least_s, FORCED_S)
        if any(worker._needs_restart for worker in self._workers):
            # Wait only briefly. The clean-up may never end, because a hung handler may block the
            # event loop or hold a resource that a lifespan function must close.
            return least_s
        return None if timeout_s is None else max(least_s, timeout_s)

    def wait_for_end(self, timeout_s: float | None, *, force: bool = False) -> None:
        """Waits until the lifespan functions have run the code after their `yield`. Returns at once
        if a worker still runs, or if that code needs the caller's own thread or event loop."""
        if self._thread in (None, threading.current_thread()) or not self._all_ended.done():
            return
        if self._has_timed_out or (self._loop is not None and running_loop() is self._loop.loop):
            return
        assert self._thread is not None
        if join_thread(self._thread, self.seconds_to_wait(timeout_s, force=force)):
            return
        self._has_timed_out = True
        if self._functions:
            text = "the workers are closed, but their lifespan or event loop has not ended"
            _log.warning(text)

    @property
    def runs_caller(self) -> bool:
        """Whether the lifespan could not end while the caller blocks."""
        if self._thread is None or self.ended.done():
            return False
        is_on_loop = self._loop is not None and running_loop() is self._loop.loop
        return is_on_loop or _CURRENT.get() is self

    def worker_ended(self, worker: Worker) -> None:
        """Closes the lifespan if this was its last running worker. Any thread may call this, also
        several times for one worker."""
        self._running.discard(worker)
        if not self._running:
            self.abort()

    def _run(self) -> None:
        self._open()
        self._all_ended.result()
        self._close()

    def _open(self) -> None:
        if self._loop is not None:
            self._open_parts.callback(self._loop.close)
        try:
            for function in self._functions:
                self._open_parts.callback(self._run_second_half, self._run_first_half(function))
        except BaseException as error:
            # Pass the error through `opened` to the thread that starts the workers.
            self.abort()
            self.opened.set_exception(error)
        else:
            self.opened.set_result(None)

    def _run_first_half(self, function: Callable[[], Any]) -> Callable[[], object]:
        """Runs the function up to its `yield`. Returns a callable that runs the rest."""
        context = Context()
        context.run(_CURRENT.set, self)
        if is_async_hook(function):
            assert self._loop is not None
            held = _HeldOpen(function, context, self._loop, self._close_workers)
            held.open(self._all_ended)
            return held.close
        block = contextmanager(function)()
        run: Callable[..., object] = context.run
        if not self._is_stepped:
            run = add_ons.around_callback(run)
        run(block.__enter__)
        return partial(run, block.__exit__, None, None, None)

    def _close_workers(self, error: BaseException) -> None:
        """Closes the workers after an async lifespan function has failed while it was suspended at
        its `yield`, as when a task of its task group raises. Otherwise jobs would run without the
        resources that the function had opened."""
        if not self._is_stepped:  # The Harness has no thread that could close them.
            for worker in self._workers:
                worker._close_for_error(error)

    def _run_second_half(self, second_half: Callable[[], object]) -> None:
        try:
            second_half()
        except BaseException as error:  # The other functions must still clean up.
            self.error = self.error or error
            _log.error("a lifespan raised after its yield", exc_info=error)

    def _close(self) -> None:
        self._open_parts.close()
        _set_done(self.ended)


class _HeldOpen:
    """Runs an async lifespan function, before and after its `yield`, in a single asyncio task, as
    task groups and cancel scopes require. `on_early_error` is called if the function fails while it
    waits at its `yield`, which happens if a task of its task group raises.

    The function's error is stored, and `open` or `close` raises it on the caller's thread. Raised
    in the task, a `SystemExit` would stop the event loop.
    """

    def __init__(
        self,
        function: Callable[[], Any],
        variables: Context,
        loop: SharedLoop,
        on_early_error: Callable[[BaseException], None],
    ) -> None:
        import asyncio

        self._context = asynccontextmanager(function)()
        self._variables = variables
        self._loop = loop
        self._on_early_error = on_early_error
        self._may_close = asyncio.Event()
        self._task: asyncio.Task[None]
        self._error: BaseException | None = None

    def open(self, aborted: futures.Future[None]) -> None:
        """Runs the function up to its `yield`, and cancels it if `aborted` is done before then."""
        if self._loop.run(self._open(aborted)):
            return
        if aborted.done():
            raise BunqueueError("the workers were closed during their start") from self._error
        self._raise_error()

    def close(self) -> None:
        self._loop.run(self._close())
        self._raise_error()

    def _raise_error(self) -> None:
        if self._error is not None:
            raise self._error

    async def _open(self, aborted: futures.Future[None]) -> bool:
        import asyncio

        is_open: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._task = self._variables.run(asyncio.create_task, self._hold(is_open))
        outcomes = [is_open, self._task]
        await asyncio.wait([*outcomes, awaitable(aborted)], return_when=asyncio.FIRST_COMPLETED)
        if not is_open.done():
            self._task.cancel()
            await asyncio.wait(outcomes, return_when=asyncio.FIRST_COMPLETED)
        return is_open.done()

    async def _hold(self, is_open: asyncio.Future[None]) -> None:
        import asyncio

        try:
            await self._context.__aenter__()
            is_open.set_result(None)
            with suppress(asyncio.CancelledError):
                await self._may_close.wait()
            await self._context.__aexit__(None, None, None)
        except GeneratorExit:
            raise  # This task is being garbage-collected with its loop.
        except BaseException as error:
            self._error = error
            if is_open.done() and not self._may_close.is_set():
                self._on_early_error(error)

    async def _close(self) -> None:
        self._may_close.set()
        await self._task


def awaitable(future: futures.Future[None]) -> asyncio.Future[None]:
    """Returns an asyncio future that is done when `future` is done, and never has an error."""
    import asyncio

    loop = asyncio.get_running_loop()
    done: asyncio.Future[None] = loop.create_future()

    def set_done(_: object) -> None:
        with suppress(RuntimeError):  # The loop is closed.
            loop.call_soon_threadsafe(done.set_result, None)

    future.add_done_callback(set_done)
    return done


def _set_done(future: futures.Future[None]) -> None:
    with suppress(futures.InvalidStateError):  # Another thread was first.
        future.set_result(None)


def _uncancellable_future() -> futures.Future[None]:
    """Returns a future that cannot be cancelled. A cancelled coroutine would cancel an ordinary
    future that it awaits."""
    future: futures.Future[None] = futures.Future()
    future.set_running_or_notify_cancel()
    return future
