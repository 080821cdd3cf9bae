"""`JobWatch`: follows one job by reading it again and again.

A subscription would make the engine publish the events of the job's whole queue, which slows its
workers. And no event announces that a job is due, or that retention has deleted it.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator
from contextlib import suppress
from functools import partial
from threading import Lock
from typing import TYPE_CHECKING, Any, ClassVar, Generic, Protocol, TypeVar

from bunqueue_py.core.model.failure import CANCELLED_REASONS, Failure
from bunqueue_py.core.model.rows import as_finished
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.errors import (
    JobFailedError,
    JobNotFoundError,
    ResultExpiredError,
    SequenceHeldError,
    SerializationError,
    WaitTimeoutError,
)
from bunqueue_py.types import FailureReason, JobState

if TYPE_CHECKING:
    import asyncio
    from collections.abc import Callable, Sequence

    from bunqueue_py.core.clock import Clock
    from bunqueue_py.core.job import Job
    from bunqueue_py.types import Duration

_Job = TypeVar("_Job", bound="Job")
_T = TypeVar("_T")

_Status = tuple[object, ...]
"""What a watcher compares: the job's state, attempts and progress."""


class _WatchedEngine(Protocol):
    runs_threads: bool

    @property
    def clock(self) -> Clock: ...
    def now_ms(self) -> int: ...
    def get_many(self, job_ids: Sequence[str], with_data: bool = True, /) -> list[Job]: ...
    def wait_for_result(self, job_id: str, timeout_ms: int | None, /) -> Any: ...


class WatchedManager(Protocol):
    """What a `JobWatch` needs of a manager."""

    @property
    def _engine(self) -> _WatchedEngine: ...
    def wait_for(self, job: Job, timeout: Duration | None, /) -> Any: ...
    async def wait_for_async(self, job: Job, /) -> Any: ...
    async def _outlast_hold(self, job_id: str, error: Exception, pause_s: float, /) -> None: ...
    async def _call_async(self, call: Callable[[], _T], /) -> _T: ...


class JobWatch(Generic[_Job]):
    """The snapshots of one job, for `for` and `async for`; see `Job.watch`."""

    def __init__(self, manager: WatchedManager, job: _Job, interval_ms: int) -> None:
        self._manager = manager
        self._job = job
        self._interval_s = interval_ms / 1000

    def __iter__(self) -> Iterator[_Job]:
        manager, job_id = self._manager, self._job.id
        # Without threads, no time passes during a pause. A wait for the result runs the job on a
        # harness, or says why it cannot end.
        pause = self._interval_s if manager._engine.runs_threads else None
        job = self._read(self._job)
        while True:
            status = _status_of(job)
            yield job._snapshot()
            if job.state in FINISHED:
                return
            while _status_of(job) == status:
                has_ended = True
                try:
                    with suppress(*_ENDINGS):
                        manager.wait_for(job, pause)
                except WaitTimeoutError:
                    if pause is None:
                        raise
                    has_ended = False
                except SequenceHeldError:
                    if pause is None:
                        raise
                    has_ended = False
                    self._pause()  # An operator may yet retry or remove the dead letter.
                if has_ended or _statuses(manager, [job_id]).get(job_id) != status:
                    job = self._read(job)

    async def __aiter__(self) -> AsyncIterator[_Job]:
        import asyncio

        manager = self._manager
        job = await manager._call_async(lambda: self._read(self._job))
        end: asyncio.Task[None] | None = None
        try:
            while True:
                status = _status_of(job)
                yield job._snapshot()
                if job.state in FINISHED:
                    return
                while _status_of(job) == status:
                    if manager._engine.runs_threads:
                        end = end or asyncio.create_task(self._until_end())
                        await _until_change(manager, job.id, status, end, self._interval_s)
                        end = end.result() if end.done() else end
                    else:
                        await self._until_end()  # A harness must see that the caller itself waits.
                    job = await manager._call_async(partial(self._read, job))
        finally:
            if end is not None and not end.cancel() and not end.cancelled():
                end.exception()  # Otherwise asyncio would log it.

    async def _until_end(self) -> None:
        while True:
            try:
                with suppress(*_ENDINGS):
                    await self._manager.wait_for_async(self._job)
                return
            except SequenceHeldError as error:
                await self._manager._outlast_hold(self._job.id, error, self._interval_s)

    def _pause(self) -> None:
        never_released = Lock()
        never_released.acquire()
        self._manager._engine.clock.wait(never_released, round(self._interval_s * 1000))

    def _read(self, last: _Job) -> _Job:
        """Returns the job as it is now. If it was deleted as it finished, returns the `last`
        snapshot with the job's outcome."""
        engine = self._manager._engine
        for job in engine.get_many([last.id]):
            return job  # type: ignore[return-value]
        state, failure = JobState.COMPLETED, None
        try:
            with suppress(ResultExpiredError, SerializationError):
                engine.wait_for_result(last.id, 0)
        except WaitTimeoutError:  # The job has been retried from the file meanwhile.
            return last
        except JobFailedError as error:
            failure = Failure(FailureReason(error.reason), error.error, tuple(error.stacktrace))
            is_cancelled = failure.reason in CANCELLED_REASONS
            state = JobState.CANCELLED if is_cancelled else JobState.FAILED
        return last.of(last._manager, as_finished(last._row, failure, engine.now_ms()), state)


_ENDINGS = JobFailedError, JobNotFoundError, ResultExpiredError, SerializationError
"""What a wait for the result raises if the job has ended, or is gone."""


def _status_of(job: Job) -> _Status:
    return job.state, job.attempts_made, job.progress, job.progress_message


def _statuses(manager: WatchedManager, job_ids: list[str]) -> dict[str, _Status]:
    """Reads the jobs without their data, which may be large."""
    return {job.id: _status_of(job) for job in manager._engine.get_many(job_ids, False)}


async def _until_change(
    manager: WatchedManager, job_id: str, status: _Status, end: asyncio.Task[None], every_s: float
) -> None:
    """Waits until the job has another status, or `end` is done."""
    import asyncio

    loop = asyncio.get_running_loop()
    while True:
        # All watchers with this interval wake at the same times, so that they share one read.
        await asyncio.wait([end], timeout=every_s - loop.time() % every_s)
        if end.done() or await _JointRead.status(manager, job_id) != status:
            return


class _JointRead:
    """One read for all watchers of a manager that ask in the same pass of an event loop."""

    _open: ClassVar[dict[tuple[object, WatchedManager], _JointRead]] = {}

    def __init__(self, key: tuple[asyncio.AbstractEventLoop, WatchedManager]) -> None:
        loop, manager = key
        self._job_ids: set[str] = set()
        loop.call_soon(self._open.pop, key)  # This runs before the task begins.
        self._reading = loop.create_task(self._read(manager))

    async def _read(self, manager: WatchedManager) -> dict[str, _Status]:
        return await manager._call_async(partial(_statuses, manager, list(self._job_ids)))

    @classmethod
    async def status(cls, manager: WatchedManager, job_id: str) -> _Status | None:
        import asyncio

        key = asyncio.get_running_loop(), manager
        read = cls._open.get(key) or cls._open.setdefault(key, cls(key))
        read._job_ids.add(job_id)
        return (await asyncio.shield(read._reading)).get(job_id)
