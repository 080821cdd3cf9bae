"""`Task.map` and `Task.amap`: a job for each input, with a bounded number of unread results."""

from __future__ import annotations

import logging
import weakref
from collections import deque
from collections.abc import AsyncGenerator, AsyncIterable, Callable, Generator, Iterable, Iterator
from contextlib import contextmanager, suppress
from itertools import islice
from typing import TYPE_CHECKING, Any

from bunqueue_py._util.durations import timeout_to_ms
from bunqueue_py.errors import (
    BacklogFullError,
    BunqueueError,
    JobFailedError,
    JobNotFoundError,
    ManagerClosedError,
    ResultExpiredError,
    ValidationError,
)
from bunqueue_py.job import Job
from bunqueue_py.model.events import RawEvent
from bunqueue_py.model.mailbox import DirectMailbox
from bunqueue_py.model.options import MAX_BATCH, JobSpec, checked_bool, checked_int
from bunqueue_py.types import Duration

if TYPE_CHECKING:
    import asyncio

    from bunqueue_py.client.manager import QueueManager
    from bunqueue_py.engines.interface import Engine
    from bunqueue_py.tasks.task import Task

_log = logging.getLogger("bunqueue_py")

_Input = tuple[Any, ...] | Exception | None
"""The arguments of a call, the error of a source, or the end."""


class _KeptResults:
    """Keeps the encoded results of a map's jobs from their completion until they are read. The
    engine's own results are limited, and later results may push earlier ones out."""

    def __init__(self) -> None:
        #: by id, the result of each unread job; `None` until it has one
        self.results: dict[str, bytes | None] = {}
        #: the size of the largest result so far
        self.largest = 1
        #: The results that arrive during an add, when the ids of the new jobs are not known yet.
        self._early: dict[str, bytes] | None = None
        self._engine: Engine | None = None
        self.unsubscribe: Callable[[], None] = lambda: None

    @contextmanager
    def adding(self, engine: Engine, queue: str) -> Iterator[list[Job]]:
        """The block appends the jobs that it adds to the list."""
        # PostgreSQL evicts no results for their size, so only the other engines need a listener.
        if engine is not self._engine and not engine.uses_network:
            self.unsubscribe()
            self._engine = engine
            mailbox = DirectMailbox(self._note_result)
            self.unsubscribe = engine.listen(mailbox, queue, frozenset({"completed"}))
        jobs: list[Job] = []
        self._early = early = dict[str, bytes]()
        try:
            yield jobs
            for job in jobs:
                self.results.setdefault(job.id, None)
                if job.id in early:
                    self._keep(job.id, early[job.id])
        finally:
            self._early = None

    def _note_result(self, event: RawEvent) -> None:
        job_id = event[2]
        data = (event[5] or {}).get("result")
        early = self._early
        if job_id is not None and data is not None:
            if early is not None:
                early[job_id] = data
            if job_id in self.results:
                self._keep(job_id, data)

    def _keep(self, job_id: str, data: bytes) -> None:
        self.results[job_id] = data
        self.largest = max(self.largest, len(data))


class Window:
    """The jobs of one `map` whose results are unread, in the order of their inputs."""

    _manager: QueueManager

    def __init__(
        self, task: Task[..., Any], size: int, timeout: Duration | None, return_exceptions: bool
    ) -> None:
        self._task = task
        self._size = checked_int(size, "window", 1, MAX_BATCH)
        self._timeout_ms = timeout_to_ms(timeout)
        self._deadline = 0
        self._return_exceptions = checked_bool(return_exceptions, "return_exceptions")
        self._jobs: deque[Job] = deque()
        #: the inputs that were read, but did not fit into the backlog yet
        self._unadded: list[JobSpec] = []
        #: how few jobs must be unread before `_unadded` is tried again
        self._retry_at = self._size
        self._kept = _KeptResults()

    def results(self, inputs: Iterable[tuple[Any, ...]]) -> Generator[Any, None, None]:
        self._warn_if_dropped("map")
        return self._results(inputs)

    def results_async(self, iterables: Iterable[Any]) -> AsyncGenerator[Any, None]:
        self._warn_if_dropped("amap")
        return self._results_async(iterables)

    def _warn_if_dropped(self, method: str) -> None:
        """A generator that never starts runs no `finally`, but it does release this object."""
        text = (
            "%s.%s(...) was never read, so it enqueued nothing: iterate over its results, or "
            "call delay() for each input"
        )
        self._unread_warning = weakref.finalize(self, _log.warning, text, self._task.name, method)

    def _results(self, inputs: Iterable[tuple[Any, ...]]) -> Generator[Any, None, None]:
        self._unread_warning.detach()
        manager = self._begin(self._task._tasks.manager)
        rest = iter(inputs)
        try:
            while True:
                if self._prepare(islice(rest, self._room())):
                    self._add()
                if not self._jobs:
                    return
                try:
                    result = self._jobs[0].result(self._time_left())
                except BunqueueError as error:
                    result = self._result_after(error)
                self._forget_first()
                yield result
        finally:
            manager._outside_locks(self._close)

    async def _results_async(self, iterables: Iterable[Any]) -> AsyncGenerator[Any, None]:
        import asyncio

        self._unread_warning.detach()
        manager = self._begin(await self._task._tasks._manager_off_loop())
        # A separate asyncio task reads the inputs, so that a slow source delays no result.
        inputs: asyncio.Queue[_Input] = asyncio.Queue(max(1, self._size // 2))
        reading = asyncio.ensure_future(_read_inputs(iterables, inputs))
        adding: asyncio.Future[None] | None = None
        try:
            while True:
                if self._prepare(await self._take(inputs)):
                    # a cancelled add still takes effect, and its jobs must be removed too
                    adding = asyncio.ensure_future(manager._add_async(self._add))
                    await asyncio.shield(adding)
                if not self._jobs:
                    return
                try:
                    result = await manager.wait_for_async(self._jobs[0], self._time_left())
                except BunqueueError as error:
                    result = self._result_after(error)
                self._forget_first()
                yield result
        finally:
            reading.cancel()
            if adding is not None and not adding.done():
                await asyncio.wait([adding])
            with suppress(ManagerClosedError):
                await manager._call_async(self._close)

    async def _take(self, inputs: asyncio.Queue[_Input]) -> list[tuple[Any, ...]]:
        """The inputs that have arrived. Waits for one only if there is no job to wait for."""
        taken: list[tuple[Any, ...]] = []
        while len(taken) < self._room() and not (inputs.empty() and (taken or self._jobs)):
            item = await inputs.get()
            if item is None:
                inputs.put_nowait(None)  # The next call must see the end too.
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
        # Half of `keep_results` is left to other jobs, so that the map's results do not expire.
        self._size = min(self._size, max(1, manager._config.keep_results // 2))
        self._deadline = manager.backend.clock.timeline_ms() + (self._timeout_ms or 0)
        return manager

    def _room(self) -> int:
        """How many inputs to read now. Adding half a window at once is faster than single adds."""
        fitting = self._manager._config.max_completed_bytes // 2 // self._kept.largest
        size = max(1, min(self._size, fitting))
        unread = len(self._jobs)
        return size - unread if unread <= size // 2 and not self._unadded else 0

    def _prepare(self, inputs: Iterable[tuple[Any, ...]]) -> bool:
        """Makes the specs of the inputs. Returns whether to add jobs now."""
        self._unadded += [self._task._spec_to_enqueue(arguments, {}) for arguments in inputs]
        return bool(self._unadded) and len(self._jobs) <= self._retry_at

    def _add(self) -> None:
        """Adds as many jobs as the backlog takes. The others wait until our own jobs make room."""
        count = len(self._unadded)
        while True:
            try:
                self._push(self._unadded[:count])
            except BacklogFullError:
                if count > 1:
                    count //= 2
                    continue
                if not self._jobs:
                    raise
            else:
                del self._unadded[:count]
            self._retry_at = len(self._jobs) // 2 if self._unadded else self._size
            return

    def _push(self, specs: list[JobSpec]) -> None:
        with self._kept.adding(self._manager.backend, self._task.queue) as jobs:
            try:
                jobs += self._manager.push_batch(self._task.queue, specs)
            except BunqueueError as error:
                if isinstance(accepted := getattr(error, "accepted", None), (list, tuple)):
                    jobs += accepted
                raise
            finally:
                self._jobs += jobs
        for spec, job in zip(specs, jobs, strict=True):
            if job.duplicate:
                self._task._tasks._key_warnings.check(self._task, spec, job)

    def _result_after(self, error: BunqueueError) -> Any:
        """What to yield after the wait for the first job has raised that error."""
        data = self._kept.results.get(self._jobs[0].id)
        if isinstance(error, (ResultExpiredError, JobNotFoundError)) and data is not None:
            return self._manager.decode(data)
        if isinstance(error, JobFailedError) and self._return_exceptions:
            return error
        raise error

    def _forget_first(self) -> None:
        self._kept.results.pop(self._jobs.popleft().id, None)

    def _time_left(self) -> float | None:
        if self._timeout_ms is None:
            return None
        return max(0, self._deadline - self._manager.backend.clock.timeline_ms()) / 1000

    def _close(self) -> None:
        """Removes the jobs that have not started."""
        self._kept.unsubscribe()
        # a closed manager or an outage must not hide the error that has ended the map
        with suppress(BunqueueError):
            for job in self._jobs:
                with suppress(JobNotFoundError):
                    # a duplicate belongs to whoever added it first
                    if not job.duplicate:
                        self._manager.backend.remove_unstarted(job.id)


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
