"""Runs the plain handlers of a worker that also has coroutine handlers."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from contextvars import copy_context
from functools import partial
from typing import Any

from bunqueue_py._util.thread_pool import ThreadPool
from bunqueue_py._util.threads import ExitForkedChild
from bunqueue_py.job import Job
from bunqueue_py.model.import_path import Handler


class HandlerThreads(ThreadPool):
    def __init__(self, worker_name: str, concurrency: int) -> None:
        super().__init__(f"{worker_name}-hand", concurrency, serves_application=False)
        self._tokens: set[str | None] = set()

    def runs(self, job: Job) -> bool:
        return job.token in self._tokens

    def as_coroutine_function(self, fn: Handler) -> Handler:
        """The result calls `fn` on a thread, with the same context variables. It ignores
        cancellation until `fn` returns, so the job keeps counting against `concurrency`."""

        def serve(job: Job) -> Any:
            with ExitForkedChild():
                return fn(job)

        async def call(job: Job) -> Any:
            self._tokens.add(job.token)
            running = asyncio.ensure_future(self(partial(copy_context().run, serve, job)))
            try:
                while not running.done():
                    with suppress(asyncio.CancelledError):
                        await asyncio.wait([running])
                return running.result()
            finally:
                self._tokens.discard(job.token)
                # An error's traceback refers to this frame. If the frame still referred to the
                # error, the cycle would keep the handler's local variables in memory.
                del running

        return call
