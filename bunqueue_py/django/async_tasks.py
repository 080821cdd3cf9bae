"""`AsyncCalls`: runs Django's `async def` tasks from a worker's threads, and cancels them."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

from asgiref.sync import async_to_sync

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.cancellation import CLOSING
from bunqueue_py.core.workers.stacks import awaited_for_thread
from bunqueue_py.errors import JobInterrupted


class AsyncCalls:
    """The coroutines that the threads of one worker are waiting for."""

    def __init__(self) -> None:
        #: by the token of each run, what cancels its coroutine from any thread
        self._cancels: dict[str | None, Callable[[], object]] = {}

    def run(self, job: Job, coroutine: Coroutine[Any, Any, Any]) -> Any:
        """Returns the coroutine's result. Raises `JobInterrupted` if `cancel` has ended it."""
        # `async_to_sync` brings the task's queries back to this thread and its connections.
        return async_to_sync(self._await)(job, threading.get_ident(), coroutine)

    async def _await(self, job: Job, thread_id: int, coroutine: Coroutine[Any, Any, Any]) -> Any:
        cancellation = job.cancelled
        task = asyncio.current_task()
        assert task is not None
        self._cancels[job.token] = partial(task.get_loop().call_soon_threadsafe, task.cancel)
        if cancellation.reason not in (None, CLOSING):  # The run has ended before the line above.
            task.cancel()
        try:
            return await awaited_for_thread(thread_id, coroutine)
        except asyncio.CancelledError as error:
            if cancellation.reason in (None, CLOSING):
                raise
            raise JobInterrupted(cancellation.reason) from error
        finally:
            del self._cancels[job.token]

    def cancel(self, job: Job) -> None:
        """Cancels the coroutine of a run that the engine has ended, if the run has one."""
        if (cancel := self._cancels.get(job.token)) is not None:
            with suppress(RuntimeError):  # The coroutine has just ended, and its loop is closed.
                cancel()
