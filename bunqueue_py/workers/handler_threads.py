"""Runs the plain handlers of a worker that also has coroutine handlers."""

from __future__ import annotations

import asyncio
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
                return await _uncancelled(running)
            finally:
                self._tokens.discard(job.token)

        return call


async def _uncancelled(running: asyncio.Future[Any]) -> Any:
    while True:
        try:
            return await asyncio.shield(running)
        except asyncio.CancelledError:
            # If `running` is done, the error came from the handler or from the loop's shutdown.
            if running.done():
                raise
