"""`WorkerControl` gives the CLI, `Tasks` and the Django backend access to the internals of a
`Worker`, so that they use no private member of the worker themselves."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from typing import TYPE_CHECKING, NamedTuple, cast

from bunqueue_py.core.workers.hung_handlers import replacement_of
from bunqueue_py.errors import StorageError

if TYPE_CHECKING:
    import asyncio

    from bunqueue_py.core.workers.closing import Closing
    from bunqueue_py.core.workers.extensions import Extensions
    from bunqueue_py.core.workers.options import WorkerOptions
    from bunqueue_py.core.workers.worker import Worker
    from bunqueue_py.managers.queue_manager import QueueManager


class Ending(NamedTuple):
    """How a worker has ended. The CLI uses this to decide how its process exits."""

    #: whether a handler or the application's `lifespan` context manager is still running
    is_still_busy: bool
    #: whether the worker has cancelled a coroutine. A function that the coroutine has passed to
    #: `asyncio.to_thread` may still be running
    has_cancelled_coroutine: bool
    #: the unused seconds of the timeout of the worker's last `close`; `None` if it had no timeout
    seconds_left: float | None
    #: the error if the worker closed before it could save the outcomes of all its jobs
    unsaved_error: StorageError | None


class WorkerControl:
    """Inspects and manages a worker. It has no state of its own, so create one where needed."""

    def __init__(self, worker: Worker) -> None:
        self.worker = worker

    # -- how the worker is configured ----------------------------------------------------------

    @property
    def manager(self) -> QueueManager:
        return cast("QueueManager", self.worker._manager)

    @property
    def queue(self) -> str:
        return self.worker._queue

    @property
    def options(self) -> WorkerOptions:
        return self.worker._options

    @property
    def handler_names(self) -> Sequence[str]:
        """The job names that the worker has handlers for, or the name of its only function."""
        return self.worker._handler_names

    @property
    def has_coroutines(self) -> bool:
        """Whether the handlers run on an event loop of this process."""
        return self.worker._has_coroutines

    @property
    def is_stepped(self) -> bool:
        """Whether the engine runs the handlers itself, on the thread that steps it."""
        return self.worker._engine.make_executor is not None

    @property
    def extensions(self) -> Extensions:
        return self.worker._extensions

    def extend(self, added: Extensions) -> None:
        """Adds internal settings to a worker that has not started yet. They cannot be arguments of
        `Worker`: the declared schedules are read only when the worker starts, and the CLI may run a
        worker that the application has already created."""
        self.worker._extensions = self.extensions.merged_with(added)

    # -- while it runs -------------------------------------------------------------------------

    def connect(self) -> bool:
        """Connects the worker's manager if it has not connected yet. Call this before starting the
        worker. Returns False if the worker must not start, because it was only created when a
        worker process or the CLI imported the application's module."""
        return self.worker._connect()

    def start_on_running_loop(self) -> None:
        """Starts the worker as `async with` does."""
        self.worker._start_on_loop()

    @property
    def event_loop(self) -> asyncio.AbstractEventLoop | None:
        """The loop that runs the worker's coroutine handlers, if it has any."""
        return self.worker._executor.status.loop

    @property
    def awaits_setups(self) -> bool:
        """Whether the worker takes no jobs yet, because the `setup` functions of its tasks have not
        returned here, or in any of its processes."""
        worker = self.worker
        if not worker.is_running or self.is_stepped:
            return False
        return worker._executor.is_starting

    def all_handlers_hang(self) -> bool:
        """Whether the worker can run no more jobs because all its handlers hang past their
        timeouts. That takes at least `concurrency + max_hung` hung handlers. Unlike the check in
        `HungHandlers`, this works without the heartbeat thread."""
        status = self.worker._executor.status
        now = self.worker._engine.clock.timeline_ms()
        most, after_ms = replacement_of(self.options)
        hanging = [
            run
            for run in status.running()
            if run.started_ms is not None
            and run.timeout_ms is not None
            and now > run.started_ms + run.timeout_ms + after_ms
        ]
        slots = status.concurrency + most
        return len(hanging) >= max(1, slots, len(status.running()))

    # -- its end -------------------------------------------------------------------------------

    @property
    def fatal_error(self) -> BaseException | None:
        """The error for which the worker has closed itself, if any."""
        return self.worker._fatal_error

    async def close_on_loop(self, closing: Closing) -> None:
        """Does this worker's part of `closing`, without blocking the caller's event loop."""
        await self.worker._close_on_loop(closing)

    def stop_claims(self) -> None:
        """Makes the worker stop taking jobs now, even if the thread that closes the worker has not
        begun yet."""
        if self.worker._set_stopping():
            self.worker._executor.stop_claims(lingers=False)
            self.worker._executor.stop_lingering()
            self.worker._executor.announce_closing()

    @property
    def runs_plain_handler(self) -> bool:
        """Whether a handler is running in a worker that uses no event loop of this process. Such a
        handler keeps running if the asyncio task that closes the worker is cancelled."""
        return not self.has_coroutines and bool(self.worker._executor.status.running())

    @property
    def has_ended(self) -> bool:
        """Whether the worker has stopped its heartbeats and is detached from the engine."""
        return self.worker._ended.is_set()

    def when_ended(self, fn: Callable[[], None]) -> None:
        """Calls `fn` when the worker has ended, or a close has stopped waiting for its handlers."""
        self.worker._when_ended(fn)

    def ending(self) -> Ending:
        """Describes how the worker has ended. Call this only after the worker was closed."""
        worker = self.worker
        executor = worker._executor
        deadline = inf if worker._close_deadline is None else worker._close_deadline
        now = worker._engine.clock.timeline_ms
        lifespan_runs = worker._lifespan is not None and not worker._lifespan.ended.done()
        return Ending(
            is_still_busy=bool(executor.status.running() or lifespan_runs),
            has_cancelled_coroutine=executor.has_cancelled_coroutine,
            seconds_left=None if deadline == inf else max(0, deadline - now()) / 1000,
            unsaved_error=executor.unsaved_error,
        )

    def abandon_handlers(self) -> None:
        """Completes the shutdown of a closed worker without waiting for the handlers that still
        run. This stops the worker's heartbeats."""
        self.worker._finish()
