"""Ends a script's waits if the worker of its `with` block has stopped because a `setup` failed."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from bunqueue_py._util.threads import library_thread
from bunqueue_py.engines.interface import Engine
from bunqueue_py.errors import BunqueueError, JobNotFoundError, StorageError, WaitTimeoutError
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
        self.blocks: set[Callable[[], dict[str, BaseException]]] = set()

    @contextmanager
    def watching(self, errors: Callable[[], dict[str, BaseException]]) -> Iterator[None]:
        """`errors` returns the errors of a block's stopped workers, by queue."""
        self.are_possible = True
        self.blocks.add(errors)
        try:
            yield
        finally:
            self.blocks.remove(errors)

    def errors(self) -> dict[str, BaseException]:
        return {queue: error for block in self.blocks.copy() for queue, error in block().items()}

    def can_end_wait(self) -> bool:
        """A handler keeps waiting, because the error would fail all jobs of its queue in turn."""
        return self.are_possible and current_job() is None and library_thread() is None

    def check(self, job_ids: Iterable[str]) -> None:
        """Raises if one of the jobs needs a queue whose only worker has stopped."""
        if not (errors := self.errors()):
            return
        with suppress(StorageError, JobNotFoundError):  # The wait itself deals with these.
            workers = self._engine().worker_infos()
            stopped = set(errors).difference(*(each.queues for each in workers if not each.stale))
            for job in self._with_dependencies(job_ids) if stopped else ():
                if (
                    job.queue in stopped
                    and job.state is not JobState.ACTIVE
                    and not job.finished_at
                ):
                    error = errors[job.queue]
                    raise BunqueueError(
                        f"job {job.name!r} cannot run, because the worker of queue {job.queue!r} "
                        f"has stopped with {type(error).__name__}: {error}"
                    ) from error

    def _with_dependencies(self, job_ids: Iterable[str]) -> Iterator[Job]:
        for job in self._engine().get_many(list(job_ids)):
            yield from job.flow().jobs() if job.state is JobState.WAITING_CHILDREN else [job]

    def wait(self, job_id: str) -> Any:
        """Waits for the job's result, and calls `check` meanwhile."""
        while True:
            self.check([job_id])
            with suppress(WaitTimeoutError):
                return self._engine().wait_for_result(job_id, CHECK_EVERY_MS)

    async def wait_async(self, job_id: str) -> Any:
        """Keeps one wait open. Each timeout would work out its reason, which is too costly for the
        event loop in a large `gather`."""
        import asyncio

        wait = asyncio.ensure_future(self._engine().wait_for_result_async(job_id, None))
        try:
            await asyncio.wait([wait], timeout=FIRST_CHECK_MS / 1000)
            while not wait.done():
                if self.errors():
                    await self._engine().off_loop(lambda: self.check([job_id]))
                await asyncio.wait([wait], timeout=CHECK_EVERY_MS / 1000)
            return wait.result()
        finally:
            wait.cancel()
