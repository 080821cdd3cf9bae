"""Tracks the running handler calls of an async worker."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Sequence

from bunqueue_py.engines.runtime.worker_registry import RunningHandler
from bunqueue_py.job import Job
from bunqueue_py.workers.executors.base import (
    ExecutorSetup,
    ExecutorStatus,
)


class HandlerCall:
    """One call of the handler, for one job or a batch.

    `unfinished`: the jobs whose runs have not ended, by token. `reason`: why the task was
    cancelled. `has_started`: whether the task has started to run. `returned`: whether the handler
    has ended, though its outcome may not be reported yet.
    """

    __slots__ = ("has_started", "jobs", "reason", "returned", "task", "unfinished")

    def __init__(self, jobs: Sequence[Job]) -> None:
        self.jobs = jobs
        self.unfinished: dict[str, Job] = {str(job.token): job for job in jobs}
        self.reason: str | None = None
        self.task: asyncio.Task[None] | None = None
        self.has_started = self.returned = False


class AsyncExecutorStatus(ExecutorStatus):
    """The status of an `AsyncExecutor`, which has running calls in place of slots."""

    def __init__(
        self, setup: ExecutorSetup, calls: set[HandlerCall], done: threading.Event
    ) -> None:
        super().__init__(setup)
        self._calls = calls
        self._done = done
        #: the calls that hang and have given up their places. Only the loop changes this
        self.replaced: set[HandlerCall] = set()

    @property
    def busy(self) -> int:
        return len(self._calls) - len(self.replaced)

    @property
    def alive(self) -> bool:
        is_loop_closed = self.loop is not None and self.loop.is_closed()
        return not (self.lost or self._done.is_set() or is_loop_closed)

    def running(self) -> list[RunningHandler]:
        calls = self._calls.copy()
        return [self._handler_of(job, job._started_ms) for call in calls for job in call.jobs]
