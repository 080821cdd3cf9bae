"""Keeps a script from waiting forever for a job's result. If a task's `setup` fails and stops a
worker of a `with tasks.workers():` block, a call that waits for one of its jobs without a timeout
raises an error, unless the queue has another worker."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from math import inf
from typing import TYPE_CHECKING, Any

from cachetools import TTLCache

from bunqueue_py._util.concurrency.threads import library_thread, spawn
from bunqueue_py.clock import elapsed
from bunqueue_py.engines.interface import Engine
from bunqueue_py.errors import BunqueueError, StorageError, WaitTimeoutError
from bunqueue_py.job import Job, current_job
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    import asyncio

CHECK_EVERY_MS = 10_000
FIRST_CHECK_MS = 1_000
"""If a setup has already failed, a new wait for a result checks after this time whether its job can
run. The thread that checks the waits of coroutines also uses this interval."""
_PAGE = 500
"""How many jobs `_trace` reads in one call of the engine. Larger reads would delay the workers."""
_Stranded = dict[str, tuple[Job, BaseException]]
"""The jobs that cannot run, as `{job id: (job, error)}`. `job` is the job with that id, or the
dependency that blocks it. `error` has stopped the worker of `job`."""


@dataclass(eq=False, slots=True)
class _AsyncWait:
    job_id: str
    task: asyncio.Task[Any]
    #: how many cancellations of the task were pending when the wait was registered
    cancellations: int = 0
    error: BunqueueError | None = None


class FailedSetups:
    """Ends waits for jobs that cannot run, because a failed `setup` has stopped their worker.

    A blocked thread cannot be interrupted, so it wakes periodically and calls `check` itself. A
    check by each waiting coroutine would cost too much. So `watching` starts one thread that checks
    all waiting coroutines together, and cancels those whose jobs cannot run.
    """

    def __init__(self, engine: Callable[[], Engine]) -> None:
        self._engine = engine
        #: Whether any task has a `setup`. If none has, waits for results skip these checks.
        self.are_possible = False
        self._watched: set[Callable[[], dict[str, BaseException]]] = set()
        #: The ids of jobs that, at a recent check, did not depend on a stopped worker. They are
        #: cached, because thousands of waits may share one large pipeline.
        self._unaffected: TTLCache[str, None] = TTLCache(inf, 5, elapsed.monotonic)
        self._checking = threading.RLock()
        self._async_waits: dict[object, _AsyncWait] = {}

    @contextmanager
    def watching(self, errors: Callable[[], dict[str, BaseException]]) -> Iterator[None]:
        """Watches the workers of a `with` block for failed setups, until the block ends. `errors`
        returns the errors of the workers that have stopped, by queue."""
        self.are_possible = True
        self._watched.add(errors)
        is_over = threading.Event()
        try:
            if self._engine().runs_threads:
                spawn("failed-setups", lambda: self._watch(is_over))
            yield
        finally:
            is_over.set()
            self._watched.remove(errors)

    def errors(self) -> dict[str, BaseException]:
        return {queue: error for block in self._watched.copy() for queue, error in block().items()}

    def can_end_wait(self) -> bool:
        """Whether the caller's wait for a result may raise because of a failed setup. Returns False
        in a handler, and on this package's threads. In a handler, the error would fail the current
        job, and then each following job that waits in the same way."""
        return self.are_possible and current_job() is None and library_thread() is None

    def check(self, job_ids: Iterable[str]) -> None:
        """Raises if one of the jobs needs a queue whose only worker has stopped."""
        for job, cause in self._stranded(job_ids).values():
            raise _stopped_error(job, cause)

    def _stranded(self, job_ids: Iterable[str]) -> _Stranded:
        if errors := self.errors():
            # If the storage is unavailable, report no jobs. The caller's wait for the result
            # handles the outage.
            with suppress(StorageError), self._checking:
                return self._trace(job_ids, self._of_unserved_queues(errors))
        return {}

    def _of_unserved_queues(self, errors: dict[str, BaseException]) -> dict[str, BaseException]:
        workers = self._engine().worker_infos()
        # A daemon thread may have been started by a running handler. Report no errors to such a
        # thread, since they would fail the handler's job.
        is_daemon = threading.current_thread().daemon and library_thread() is None
        if is_daemon and any(worker.active and worker.pid == os.getpid() for worker in workers):
            return {}
        served = {queue for worker in workers if not worker.stale for queue in worker.queues}
        return {queue: error for queue, error in errors.items() if queue not in served}

    def _trace(self, job_ids: Iterable[str], errors: dict[str, BaseException]) -> _Stranded:
        """Reads these jobs and all their dependencies, and finds those that need one of the queues
        in `errors`."""
        needed_by: dict[str, list[str]] = {}
        found: list[tuple[str, Job]] = []
        read: set[str] = set()
        unread = [each for each in job_ids if each not in self._unaffected]
        while errors and unread:
            page = set(unread[-_PAGE:]) - read
            del unread[-_PAGE:]
            read.update(page)
            for job in self._engine().get_many(list(page)):
                is_waiting = job.state is not JobState.ACTIVE and job.finished_at is None
                if is_waiting and job.queue in errors:
                    found.append((job.id, job))
                elif job.state is JobState.WAITING_CHILDREN:
                    for each in (*job.depends_on, *job.children_ids):
                        if each not in self._unaffected:
                            needed_by.setdefault(each, []).append(job.id)
                            unread.append(each)
        stranded: _Stranded = {}
        for job_id, job in found:  # The loop appends each job's dependents to `found`.
            stranded[job_id] = job, errors[job.queue]
            found += [(each, job) for each in needed_by.pop(job_id, ())]
        self._unaffected.update(dict.fromkeys(read - stranded.keys()))
        return stranded

    def wait(self, job_id: str) -> Any:
        """Waits for the job's result, and calls `check` meanwhile."""
        while True:
            self.check([job_id])
            with suppress(WaitTimeoutError):
                with suppress(StorageError):
                    return self._engine().wait_for_result(job_id, CHECK_EVERY_MS)
                # The storage was unavailable until the call above timed out. Ask again with a
                # timeout of 0: such a call waits for the storage to come back, but not for the job.
                return self._engine().wait_for_result(job_id, 0)

    def add_async_wait(self, job_id: str, task: asyncio.Task[Any] | None) -> None:
        """Registers an asyncio task that has waited a while for the job's result. A background
        thread (`_watch`) then cancels the task if a failed setup keeps the job from running."""
        if task is not None and self.can_end_wait():
            wait = self._async_waits[task] = _AsyncWait(job_id, task)
            if sys.version_info >= (3, 11):
                wait.cancellations = task.cancelling()

    def end_async_wait(self, task: object) -> None:
        """Unregisters an asyncio task that no longer waits for a result. If this class has
        cancelled the task because of a failed setup, raises that error in place of the
        `CancelledError`. As with `asyncio.timeout`, a cancellation by other code is not
        replaced."""
        if (wait := self._async_waits.pop(task, None)) and wait.error is not None:
            if sys.version_info >= (3, 11) and wait.task.uncancel() > wait.cancellations:
                return
            raise wait.error

    def _watch(self, is_over: threading.Event) -> None:
        while not is_over.wait(FIRST_CHECK_MS / 1000):
            if self.errors() and (waits := list(self._async_waits.values())):
                with suppress(BunqueueError):  # The manager may have closed.
                    self._check_together(waits)

    def _check_together(self, waits: list[_AsyncWait]) -> None:
        stranded = self._stranded(wait.job_id for wait in waits)
        for wait in waits:
            if wait.job_id in stranded:
                error = _stopped_error(*stranded[wait.job_id])
                with suppress(RuntimeError):  # The event loop is closed.
                    wait.task.get_loop().call_soon_threadsafe(self._cancel, wait, error)

    def _cancel(self, wait: _AsyncWait, error: BunqueueError) -> None:
        if self._async_waits.get(wait.task) is wait and wait.error is None:
            wait.error = error
            wait.task.cancel()


def _stopped_error(job: Job, cause: BaseException) -> BunqueueError:
    error = BunqueueError(
        f"job {job.name!r} cannot run, because the worker of queue {job.queue!r} has "
        f"stopped with {type(cause).__name__}: {cause}"
    )
    error.__cause__ = cause
    return error
