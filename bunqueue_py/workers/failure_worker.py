"""The option `on_failure` of a `Worker`; see `model/failure_calls.py` for the mechanism."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import TYPE_CHECKING

from bunqueue_py.client.on_failure import OnFailure, failed_job_of, is_async_function
from bunqueue_py.client.queue import Queue
from bunqueue_py.engines.interface import Engine
from bunqueue_py.job import Job
from bunqueue_py.model.checks import checked_name
from bunqueue_py.model.failure_calls import queue_of_failure_calls
from bunqueue_py.workers.closing import POLL_S

if TYPE_CHECKING:
    from bunqueue_py.workers.worker import Worker


class FailureWorker:
    """A second worker, which runs the calls of `on_failure`. Each `Closing` of its owner includes
    it."""

    def __init__(self, owner: Worker, worker_class: type[Worker], on_failure: OnFailure) -> None:
        name = checked_name(queue_of_failure_calls(owner._queue), "a queue with on_failure")
        timeout_ms = owner._options.close_timeout_ms
        self.worker = worker_class(
            Queue(name, owner._manager),
            _handler_for(owner, on_failure),
            name=queue_of_failure_calls(owner.name[:200]),
            lock_duration=owner._options.lease_ms / 1000,
            close_timeout=None if timeout_ms is None else timeout_ms / 1000,
        )

    def start(self, engine: Engine, *, on_loop: bool) -> None:
        """Called before the owner takes a job, so that no failure of its jobs goes unreported."""
        engine.take_failure_calls(self.worker._queue)
        self.worker._start(on_loop=on_loop)


def _handler_for(owner: Worker, on_failure: OnFailure) -> Callable[[Job], object]:
    def call(job: Job) -> None:
        if inspect.iscoroutine(outcome := on_failure(failed_job_of(job))):
            import asyncio

            asyncio.run(outcome)

    async def call_here(job: Job) -> None:
        if inspect.isawaitable(outcome := on_failure(failed_job_of(job))):
            await outcome

    async def call_on_handlers_loop(job: Job) -> None:
        """The function may share clients with the handlers, which work on only one event loop."""
        import asyncio

        while (loop := owner._executor.status.loop) is None:  # The owner is still starting.
            await asyncio.sleep(POLL_S)
        if loop is asyncio.get_running_loop():
            await call_here(job)
        else:
            await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(call_here(job), loop))

    if not is_async_function(on_failure):
        return call
    has_loop = owner._has_coroutines and owner._engine.make_executor is None
    return call_on_handlers_loop if has_loop else call_here
