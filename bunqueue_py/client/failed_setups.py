"""Ends a script's waits if the worker of its `with` block has stopped because a `setup` failed."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from math import inf
from typing import Any

from cachetools import TTLCache

from bunqueue_py._util.threads import library_thread
from bunqueue_py.clock import elapsed
from bunqueue_py.engines.interface import Engine
from bunqueue_py.errors import BunqueueError, StorageError, WaitTimeoutError
from bunqueue_py.job import Job, current_job
from bunqueue_py.types import JobState

CHECK_EVERY_MS = 10_000
FIRST_CHECK_MS = 1_000
"""A wait that begins after a setup has failed checks this soon."""


class FailedSetups:
    def __init__(self, engine: Callable[[], Engine]) -> None:
        self._engine = engine
        #: whether a task has a setup. Otherwise the waits skip all checks.
        self.are_possible = False
        self._watched: set[Callable[[], dict[str, BaseException]]] = set()
        #: the jobs that a recent check has read. Thousands of waits may share one large pipeline.
        self._unaffected: TTLCache[str, None] = TTLCache(inf, 5, elapsed.monotonic)
        self._checking = threading.RLock()

    @contextmanager
    def watching(self, errors: Callable[[], dict[str, BaseException]]) -> Iterator[None]:
        """`errors` returns the errors of a block's stopped workers, by queue."""
        self.are_possible = True
        self._watched.add(errors)
        try:
            yield
        finally:
            self._watched.remove(errors)

    def errors(self) -> dict[str, BaseException]:
        return {queue: error for block in self._watched.copy() for queue, error in block().items()}

    def can_end_wait(self) -> bool:
        """A handler keeps waiting, because the error would fail all jobs of its queue in turn."""
        return self.are_possible and current_job() is None and library_thread() is None

    def check(self, job_ids: Iterable[str]) -> None:
        """Raises if one of the jobs needs a queue whose only worker has stopped."""
        if not (errors := self.errors()):
            return
        with suppress(StorageError), self._checking:  # The wait itself deals with an outage.
            job = self._find_stranded(set(job_ids), self._unserved(errors))
            if job is not None:
                error = errors[job.queue]
                raise BunqueueError(
                    f"job {job.name!r} cannot run, because the worker of queue {job.queue!r} has "
                    f"stopped with {type(error).__name__}: {error}"
                ) from error

    def _unserved(self, queues: Iterable[str]) -> set[str]:
        workers = self._engine().worker_infos()
        # A thread that a handler has started is a daemon, and must keep waiting like the handler.
        is_daemon = threading.current_thread().daemon and library_thread() is None
        if is_daemon and any(worker.active and worker.pid == os.getpid() for worker in workers):
            return set()
        return set(queues).difference(*(worker.queues for worker in workers if not worker.stale))

    def _find_stranded(self, job_ids: set[str], queues: set[str]) -> Job | None:
        """A job that waits in one of the queues, among these jobs and all their dependencies."""
        read: set[str] = set()
        while queues and (new := [each for each in job_ids - read if each not in self._unaffected]):
            read.update(new)
            job_ids = set()
            for job in self._engine().get_many(new):
                is_waiting = job.state is not JobState.ACTIVE and job.finished_at is None
                if is_waiting and job.queue in queues:
                    return job
                if job.state is JobState.WAITING_CHILDREN:
                    job_ids.update(job.depends_on, job.children_ids)
        self._unaffected.update(dict.fromkeys(read))
        return None

    def wait(self, job_id: str) -> Any:
        """Waits for the job's result, and calls `check` meanwhile."""
        while True:
            self.check([job_id])
            with suppress(WaitTimeoutError):
                with suppress(StorageError):
                    return self._engine().wait_for_result(job_id, CHECK_EVERY_MS)
                # That wait has ended in an outage, whereas this call waits for the storage.
                return self._engine().wait_for_result(job_id, 0)

    async def wait_async(self, job_id: str) -> Any:
        """Uses one long wait. A wait that times out works out why its job is not done, and in a
        large `gather` that would block the event loop."""
        import asyncio

        wait = asyncio.ensure_future(self._engine().wait_for_result_async(job_id, None))
        pause_ms = FIRST_CHECK_MS if self.errors() else CHECK_EVERY_MS
        try:
            while not (await asyncio.wait([wait], timeout=pause_ms / 1000))[0]:
                pause_ms = CHECK_EVERY_MS
                if self.errors():
                    await self._engine().off_loop(lambda: self.check([job_id]))
            return wait.result()
        finally:
            wait.cancel()
