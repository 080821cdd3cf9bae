"""The option `on_failure` of a `Worker`; see `model/failure_calls.py` for the mechanism."""

from __future__ import annotations

import inspect
import threading
from collections.abc import Callable
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING

from bunqueue_py._util.concurrency.threads import join_thread, spawn
from bunqueue_py.client.queue import Queue
from bunqueue_py.errors import BunqueueError
from bunqueue_py.job import Job
from bunqueue_py.model.checks import checked_name
from bunqueue_py.model.failure_calls import queue_of_failure_calls
from bunqueue_py.model.state_words import READY
from bunqueue_py.workers.closing import POLL_S
from bunqueue_py.workers.on_failure import OnFailure, failed_job_of, is_async_function

if TYPE_CHECKING:
    from bunqueue_py.workers.worker import Worker


class FailureWorker:
    """A second worker, which runs the calls of `on_failure` for as long as its owner runs."""

    def __init__(self, owner: Worker, worker_class: type[Worker], on_failure: OnFailure) -> None:
        self._owner = owner
        name = checked_name(queue_of_failure_calls(owner._queue), "a queue with on_failure")
        self.worker = worker_class(
            Queue(name, owner._manager),
            _handler_for(on_failure),
            name=queue_of_failure_calls(owner.name[:200]),
            lock_duration=owner._options.lease_ms / 1000,
            close_timeout=_seconds(owner._options.close_timeout_ms),
        )
        self._closer: threading.Thread | None = None

    def start(self, *, on_loop: bool) -> None:
        """Called before the owner takes a job, so that no failure of its jobs goes unreported."""
        self._owner._engine.take_failure_calls(self.worker._queue)
        self._owner._when_ended(self._begin_to_close)
        if on_loop:
            self.worker._start_on_loop()
        else:
            self.worker.start()

    def _begin_to_close(self) -> None:
        if not self.worker.is_running:
            return  # The manager is closing all its workers.
        if self._owner._engine.runs_threads:
            with suppress(RuntimeError):  # The system may refuse the thread.
                self._closer = spawn(f"{self.worker.name}-closer", self._close_when_idle)
                return
        self.worker.close()

    def _close_when_idle(self) -> None:
        """Lets the calls for the owner's last jobs run, within the time that its close has left."""
        engine, queue = self._owner._engine, self.worker._queue
        deadline = self._owner._close_deadline or inf

        def ms_left() -> float:
            return max(0, deadline - engine.clock.timeline_ms())

        with suppress(BunqueueError):
            while self.worker.is_running and ms_left() and not engine.is_paused(queue):
                if not engine.count(queue, READY):
                    break
                threading.Event().wait(POLL_S)
        with suppress(BunqueueError):
            self.worker.close(None if deadline == inf else ms_left() / 1000)

    def wait_until_closed(self) -> None:
        """Does not wait if the close needs the caller's thread."""
        executor = self.worker._executor
        if self._closer is not None and not (executor.runs_caller or executor.shares_callers_loop):
            join_thread(self._closer, None)


def _seconds(ms: int | None) -> float | None:
    return None if ms is None else ms / 1000


def _handler_for(on_failure: OnFailure) -> Callable[[Job], object]:
    def call(job: Job) -> None:
        if inspect.iscoroutine(outcome := on_failure(failed_job_of(job))):
            import asyncio

            asyncio.run(outcome)

    async def call_async(job: Job) -> None:
        if inspect.isawaitable(outcome := on_failure(failed_job_of(job))):
            await outcome

    return call_async if is_async_function(on_failure) else call
