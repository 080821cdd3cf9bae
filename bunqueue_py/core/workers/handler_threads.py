"""Runs the plain handlers of a worker that also has coroutine handlers."""

from __future__ import annotations

import asyncio
import threading
from contextvars import copy_context
from functools import partial
from typing import Any

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.handlers import Handler
from bunqueue_py.core.util.thread_pool import ThreadPool
from bunqueue_py.core.util.threads import ExitForkedChild


class HandlerThreads(ThreadPool):
    # Failing instead would use up the attempts of every job in the queue.
    waits_for_first_thread = True

    def __init__(self, worker_name: str, limit: int) -> None:
        super().__init__(f"{worker_name}-hand", limit, serves_application=False)
        #: the thread of each run, by token; `None` until the thread has begun
        self._thread_ids: dict[str | None, int | None] = {}

    def runs(self, job: Job) -> bool:
        return job.token in self._thread_ids

    def thread_id_of(self, job: Job) -> int | None:
        return self._thread_ids.get(job.token)

    def as_coroutine_function(self, fn: Handler) -> Handler:
        """Returns a coroutine function that calls `fn` on a thread, with the same context
        variables. Once `fn` has begun, the coroutine ignores cancellation until `fn` returns, so
        the job keeps counting against `concurrency`. After an earlier cancellation, `fn` is never
        called."""

        def serve(job: Job, start: threading.Lock) -> Any:
            if not start.acquire(blocking=False):
                return None
            self._thread_ids[job.token] = threading.get_ident()
            with ExitForkedChild():
                return fn(job)

        async def call(job: Job) -> Any:
            self._thread_ids[job.token] = None
            # The thread or a cancellation takes this lock, whichever comes first.
            start = threading.Lock()
            # Bypass the loop's task factory. Sentry's would report each exception of the handler.
            running = asyncio.Task(self(partial(copy_context().run, serve, job, start)))
            try:
                while not running.done():
                    try:
                        await asyncio.wait([running])
                    except asyncio.CancelledError:
                        if start.acquire(blocking=False):
                            running.cancel()
                return running.result()
            finally:
                del self._thread_ids[job.token]
                # An error's traceback refers to this frame. If the frame still referred to the
                # error, the cycle would keep the handler's local variables in memory.
                del running

        return call
