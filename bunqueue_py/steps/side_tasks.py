"""Steps in the asyncio tasks that a handler creates.

A step that waits ends the run by raising an exception, but that exception ends only the step's
own task. `asyncio.wait` and `gather(..., return_exceptions=True)` do not pass it on, so the
handler would continue as if the wait were over. This module cancels the handler in that case.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.model.steps import HANDLER_TASK, RunNote, Suspension
from bunqueue_py.core.util import cpython
from bunqueue_py.errors import UnrecoverableError

if TYPE_CHECKING:
    from asyncio import Future, Task


def _current_task() -> Task[Any] | None:
    # Look asyncio up in `sys.modules`, so that a program without coroutines never imports it.
    return sys.modules["asyncio"].current_task() if cpython.running_loop() else None


def _handler_on_loop_of(task: Task[Any]) -> Task[Any] | None:
    """The handler's task if it runs on the same event loop as `task`, otherwise `None`."""
    handler = HANDLER_TASK.get()
    return handler if handler is not None and handler.get_loop() is task.get_loop() else None


def is_in_handler() -> bool:
    """Whether the caller is in the task of a coroutine handler itself."""
    handler = HANDLER_TASK.get()
    return handler is not None and handler is _current_task()


def is_cancellation(error: BaseException) -> bool:
    return issubclass(type(error), getattr(sys.modules.get("asyncio"), "CancelledError", ()))


def race_error(name: str) -> UnrecoverableError:
    return UnrecoverableError(
        f"step {name!r} waits in asyncio.wait(FIRST_COMPLETED), but a job can wait for only one "
        "thing at a time: wait for one signal with a timeout, and send the answer as its value"
    )


def _races(waiter: Task[Any], task: Task[Any]) -> bool:
    """Whether `waiter` is in an `asyncio.wait(FIRST_COMPLETED)` for `task` and other tasks."""
    raced = cpython.raced_futures(waiter)
    return len(raced) > 1 and task in raced


def is_in_race() -> bool:
    """Whether the handler is in an `asyncio.wait(FIRST_COMPLETED)` for the caller's task."""
    if (task := _current_task()) is None or (handler := _handler_on_loop_of(task)) is None:
        return False
    return handler is not task and _races(handler, task)


async def leave_eager_start() -> None:
    """Yields once if the caller's task may have been started eagerly. If that task ended before its
    creator awaits it, the creator would go on without a pause, and could not be cancelled."""
    import asyncio

    handler = HANDLER_TASK.get()
    if handler is None or handler is _current_task():
        return
    has_factory = asyncio.get_running_loop().get_task_factory() is not None
    if has_factory or getattr(handler.get_coro(), "cr_running", False):
        await asyncio.sleep(0)


def stop_handler(run: RunNote, has_running_steps: Callable[[], bool]) -> None:
    """Called by the asyncio task whose step has ended the run. As soon as that task is done,
    cancels the handler, unless the task's exception is going to reach the handler anyway."""
    task = _current_task()
    if task is None or (handler := _handler_on_loop_of(task)) is task:
        return
    import asyncio

    awaited = cpython.awaited_future(handler)

    def stop(_: object) -> None:
        # Search all tasks for a race. `is_in_race` checks only the handler, as this search is slow.
        to_cancel = [other for other in asyncio.all_tasks() if _races(other, task)]
        if to_cancel and isinstance(run.ending, Suspension):
            run.ending = race_error(run.ending.args[1])
        if not to_cancel and handler and not has_running_steps() and _would_go_on(handler, awaited):
            to_cancel = [handler]
        for other in to_cancel:
            run.has_cancelled_handler = other.cancel()
        if not task.cancelled():
            task.exception()  # Otherwise asyncio logs that nobody has retrieved the exception.

    task.add_done_callback(stop)


def _would_go_on(handler: Task[Any], awaited: Future[Any] | None) -> bool:
    """Whether the handler still waits for the future `awaited`, and no exception is on its way."""
    if cpython.awaited_future(handler) is not awaited or getattr(handler, "cancelling", int)():
        return False
    if awaited is None or not awaited.done():
        return True
    return not awaited.cancelled() and awaited.exception() is None
