"""Tracks the running handler calls of an async worker."""

from __future__ import annotations

import asyncio
import threading
from collections import deque
from collections.abc import Callable, Sequence

from bunqueue_py.core.engine.worker_registry import RunningHandler
from bunqueue_py.core.job import Job
from bunqueue_py.core.workers.executor import ExecutorSetup, ExecutorStatus


class HandlerCall:
    """One call of the handler, for one job or a batch.

    - `given`: the list that a batch handler has got, and may have changed.
    - `unfinished`: the jobs whose runs have not ended, by token.
    - `reason`: why the task was cancelled.
    - `has_started`: whether the task has started to run.
    - `returned`: whether the handler has ended, though its outcome may not be reported yet.
    """

    __slots__ = ("given", "has_started", "jobs", "reason", "returned", "task", "unfinished")

    def __init__(self, jobs: Sequence[Job]) -> None:
        self.jobs = self.given = jobs
        self.unfinished: dict[str, Job] = {str(job.token): job for job in jobs}
        self.reason: str | None = None
        self.task: asyncio.Task[None] | None = None
        self.has_started = self.returned = False


class RunningCalls:
    """Tracks the running handler calls of an async worker, and which of their jobs still need an
    outcome reported to the engine."""

    def __init__(self) -> None:
        #: The handler call for each job's lock token. A batch handler's call is listed once for
        #: each of its jobs. Only the event loop's thread adds entries.
        self.by_token: dict[str, HandlerCall] = {}
        self.running: set[HandlerCall] = set()
        #: The `(token, reason)` of each run that was ended before its handler returned, as by a
        #: timeout. `handle_interrupts` cancels these handlers.
        self.interrupts: deque[tuple[str, str]] = deque()

    def add(self, call: HandlerCall) -> None:
        for token in list(call.unfinished):
            self.by_token[token] = call
        self.running.add(call)

    def take_unfinished(self, call: HandlerCall, token: str) -> bool:
        """Removes the job with this lock token from the unfinished jobs of `call`. Returns True
        only to the first caller for each token, so that no outcome is reported twice."""
        self.by_token.pop(token, None)
        return call.unfinished.pop(token, None) is not None

    def unfinished_jobs(self) -> list[Job]:
        calls = self.by_token.copy().items()
        return [job for token, call in calls if (job := call.unfinished.get(token)) is not None]

    def handle_interrupts(self, cancel: Callable[[HandlerCall, str], None]) -> None:
        while self.interrupts:
            token, reason = self.interrupts.popleft()
            call = self.by_token.get(token)
            # Cancel a batch handler only when the runs of all its jobs have ended.
            if call is not None and self.take_unfinished(call, token) and not call.unfinished:
                cancel(call, reason)


class AsyncExecutorStatus(ExecutorStatus):
    """The status of an async worker. It counts running handler calls instead of busy threads."""

    def __init__(
        self, setup: ExecutorSetup, calls: set[HandlerCall], done: threading.Event
    ) -> None:
        super().__init__(setup)
        self._calls = calls
        self._done = done
        #: The handler calls that hang and no longer count against `concurrency`. Only the event
        #: loop's thread changes this set.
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
