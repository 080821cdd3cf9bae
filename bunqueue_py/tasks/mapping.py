"""`Task.map` and `Task.amap`: a job for each input, with a bounded number of unread results."""

from __future__ import annotations

from collections import deque
from collections.abc import AsyncGenerator, AsyncIterable, Generator, Iterable
from contextlib import suppress
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

from bunqueue_py._util.durations import timeout_to_ms
from bunqueue_py.client.manager import QueueManager
from bunqueue_py.errors import (
    BunqueueError,
    JobFailedError,
    JobNotFoundError,
    JobStateError,
    ValidationError,
)
from bunqueue_py.job import Job
from bunqueue_py.model.options import MAX_BATCH, JobSpec, checked_bool, checked_int
from bunqueue_py.types import Duration, JobState

if TYPE_CHECKING:
    import asyncio

    from bunqueue_py.tasks.task import Task

_Input = tuple[Any, ...] | Exception | None
"""The arguments of a call, the error of a source, or the end."""

_STARTED = (JobState.ACTIVE, JobState.COMPLETED, JobState.FAILED)


class Window:
    """The jobs of one `map` whose results are unread, in the order of their inputs."""

    _manager: QueueManager

    def __init__(
        self, task: Task[..., Any], size: int, timeout: Duration | None, return_exceptions: bool
    ) -> None:
        self._task, self._size = task, checked_int(size, "window", 1, MAX_BATCH)
        self._timeout_ms, self._deadline = timeout_to_ms(timeout), 0
        self._return_exceptions = checked_bool(return_exceptions, "return_exceptions")
        self._jobs: deque[Job] = deque()

    def results(self, inputs: Iterable[tuple[Any, ...]]) -> Generator[Any, None, None]:
        manager, rest = self._begin(self._task._tasks.manager), iter(inputs)
        try:
            while True:
                if specs := self._specs(islice(rest, self._room())):
                    self._add(specs)
                if not self._jobs:
                    return
                try:
                    result = self._jobs[0].result(self._time_left())
                except JobFailedError as error:
                    if not self._return_exceptions:
                        raise
                    result = error
                self._jobs.popleft()
                yield result
        finally:
            if self._jobs:
                manager._outside_locks(self._remove_waiting)

    async def results_async(self, iterables: Iterable[Any]) -> AsyncGenerator[Any, None]:
        import asyncio

        manager = self._begin(await self._task._tasks._manager_off_loop())
        # a task of its own, so that a slow source delays no result
        inputs: asyncio.Queue[_Input] = asyncio.Queue(max(1, self._size // 2))
        reading = asyncio.ensure_future(_read_inputs(iterables, inputs))
        adding: asyncio.Future[None] | None = None
        try:
            while True:
                if specs := self._specs(await self._take(inputs)):
                    # a cancelled add still takes effect, and its jobs must be removed too
                    adding = asyncio.ensure_future(manager._add_async(partial(self._add, specs)))
                    await asyncio.shield(adding)
                if not self._jobs:
                    return
                try:
                    result = await manager.wait_for_async(self._jobs[0], self._time_left())
                except JobFailedError as error:
                    if not self._return_exceptions:
                        raise
                    result = error
                self._jobs.popleft()
                yield result
        finally:
            reading.cancel()
            if adding is not None and not adding.done():
                await asyncio.wait([adding])
            if self._jobs:
                await manager._call_async(self._remove_waiting)

    async def _take(self, inputs: asyncio.Queue[_Input]) -> list[tuple[Any, ...]]:
        """The inputs that have arrived. Waits for one only if there is no job to wait for."""
        taken: list[tuple[Any, ...]] = []
        while len(taken) < self._room() and not (inputs.empty() and (taken or self._jobs)):
            item = await inputs.get()
            if item is None:
                inputs.put_nowait(None)  # for the next call
                break
            if isinstance(item, Exception):
                raise item
            taken.append(item)
        return taken

    def _begin(self, manager: QueueManager) -> QueueManager:
        if manager._transaction():
            raise ValidationError(
                "map waits for its jobs, which cannot run before the commit: call it outside of "
                "joining()"
            )
        self._manager = manager
        # leaves half of the retained results to other jobs, so that ours do not expire unread
        self._size = min(self._size, max(1, manager._config.keep_results // 2))
        self._deadline = manager.backend.clock.timeline_ms() + (self._timeout_ms or 0)
        return manager

    def _room(self) -> int:
        """How many jobs to add now. Adding half a window at once is faster than single adds."""
        return self._size - len(self._jobs) if len(self._jobs) <= self._size // 2 else 0

    def _specs(self, inputs: Iterable[tuple[Any, ...]]) -> list[JobSpec]:
        return [self._task.spec(*arguments) for arguments in inputs]

    def _add(self, specs: list[JobSpec]) -> None:
        try:
            self._jobs += self._manager.push_batch(self._task.queue, specs)
        except BunqueueError as error:
            if isinstance(accepted := getattr(error, "accepted", None), (list, tuple)):
                self._jobs += accepted
            raise

    def _time_left(self) -> float | None:
        if self._timeout_ms is None:
            return None
        return max(0, self._deadline - self._manager.backend.clock.timeline_ms()) / 1000

    def _remove_waiting(self) -> None:
        # a closed manager or an outage must not hide the error that has ended the map
        with suppress(BunqueueError):
            for job in self._jobs:
                with suppress(JobNotFoundError, JobStateError):
                    # a duplicate belongs to whoever added it first
                    if not job.duplicate and not _has_started(job.refresh()):
                        job.remove()


def _has_started(job: Job) -> bool:
    return job.state in _STARTED or job.attempts_made > 0


async def _read_inputs(iterables: Iterable[Any], inputs: asyncio.Queue[_Input]) -> None:
    """Like `zip`, for plain and asynchronous iterables."""
    try:
        sources: list[Any] = [
            aiter(i) if isinstance(i, AsyncIterable) else iter(i) for i in iterables
        ]
        while True:
            values = []
            for source in sources:
                values.append(await anext(source) if hasattr(source, "__anext__") else next(source))
            await inputs.put(tuple(values))
    except (StopIteration, StopAsyncIteration):
        await inputs.put(None)
    except Exception as error:
        await inputs.put(error)
