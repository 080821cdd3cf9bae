"""`manager.aio`: the blocking calls of a manager as coroutines."""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from functools import partial, wraps
from inspect import signature
from itertools import chain
from typing import Any, Concatenate, ParamSpec, TypeVar

from bunqueue_py._arguments import timeout_to_ms
from bunqueue_py.core.api.deferred_adds import captured_specs, data_capture
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.api.queue import Queue
from bunqueue_py.core.job import Ack, Job
from bunqueue_py.core.model.checks import checked_iterable
from bunqueue_py.core.model.options import MAX_BATCH, copied_options
from bunqueue_py.core.util.values import copied
from bunqueue_py.types import ANY, Duration, GroupChoice

_P = ParamSpec("_P")
_T = TypeVar("_T")
_Prepare = Callable[[Manager, Any], Awaitable[Any]]


def _off_loop(
    call: Callable[Concatenate[Manager, _P], _T],
    *,
    adds: bool = False,
    fixes: tuple[str, _Prepare] | None = None,
) -> Callable[Concatenate[AsyncCalls, _P], Coroutine[Any, Any, _T]]:
    """Turns a method of the manager into a coroutine method. If the call may wait for a disk, it
    runs on another thread.

    - `adds`: whether the call adds jobs, and so takes part in the transaction of a `joining` block.
    - `fixes`: the parameter that has the application's values, and a function that returns them in
      a form which later changes by the caller do not affect.
    """
    positions = {name: i for i, name in enumerate(signature(call).parameters, -1)}

    @wraps(call)
    async def method(self: AsyncCalls, /, *args: _P.args, **kwargs: _P.kwargs) -> _T:
        manager = self._manager
        values = list(args)
        options = copied_options(kwargs)
        if fixes is not None:
            name, fixed = fixes
            if name in options:
                options[name] = await fixed(manager, options[name])
            elif positions[name] < len(values):
                values[positions[name]] = await fixed(manager, values[positions[name]])
        # The method is looked up by name, since a subclass of the manager may override it.
        bound: Callable[[], _T] = partial(getattr(manager, call.__name__), *values, **options)
        return await (manager._add_async(bound) if adds else manager._call_async(bound))

    method.__doc__ = f"See `QueueManager.{call.__name__}`."
    return method


async def _fixed_value(manager: Manager, value: Any) -> Any:
    return copied(value) if manager.backend.may_block else value


async def _fixed_acks(manager: Manager, items: Any) -> Any:
    if not (manager.backend.may_block and isinstance(items, list | tuple)):
        return items
    return [
        each._replace(result=copied(each.result)) if type(each) is Ack else each for each in items
    ]


async def _fixed_data(manager: Manager, data: Any) -> Any:
    capture = data_capture(manager, manager.push)
    return data if capture is None else capture(data)


async def _fixed_specs(manager: Manager, specs: Any) -> Any:
    """Consumes the iterable on the caller's thread. The call itself may run on another thread,
    where a generator could not use objects that belong to the caller's thread."""
    if isinstance(specs, list | tuple):
        return await captured_specs(manager, specs, manager.push_batch)
    rest = iter(checked_iterable(specs, "jobs"))
    read = await captured_specs(manager, rest, manager.push_batch)
    # A batch over the limit is passed on whole, since a subclass's `push_batch` may accept it.
    return read if len(read) <= MAX_BATCH else chain(read, rest)


class AsyncCalls:
    """`manager.aio`: the manager's blocking calls as coroutines. They wait for jobs, or for a disk,
    without blocking the event loop.

    Each method takes and returns the same as the manager's method of that name. If the caller of a
    `push` or `ack` is cancelled while it waits, the call still takes effect. A `pull` that is
    cancelled requeues its jobs without using an attempt.

    >>> import asyncio
    >>> from bunqueue_py import QueueManager
    >>> async def main():
    ...     with QueueManager() as manager:
    ...         added = await manager.aio.push("sums", [1, 2, 3])
    ...         job = await manager.aio.pull("sums", timeout=5)
    ...         await manager.aio.ack(job, sum(job.data))
    ...         return await manager.aio.wait_for(added)
    >>> asyncio.run(main())
    6
    """

    def __init__(self, manager: Manager) -> None:
        self._manager = manager

    push = _off_loop(Manager.push, adds=True, fixes=("data", _fixed_data))
    push_batch = _off_loop(Manager.push_batch, adds=True, fixes=("specs", _fixed_specs))
    ack = _off_loop(Manager.ack, fixes=("result", _fixed_value))
    ack_batch = _off_loop(Manager.ack_batch, fixes=("items", _fixed_acks))
    fail = _off_loop(Manager.fail)
    release = _off_loop(Manager.release)
    release_owner = _off_loop(Manager.release_owner)
    get_job = _off_loop(Manager.get_job)
    get_state = _off_loop(Manager.get_state)
    get_result = _off_loop(Manager.get_result)
    flush = _off_loop(Manager.flush)
    cancel = _off_loop(Manager.cancel)
    signal = _off_loop(Manager.signal, fixes=("value", _fixed_value))

    @contextlib.asynccontextmanager
    async def joining(self, connection: Any) -> AsyncIterator[None]:
        """Adds the jobs of an `async with` block in the transaction of `connection`, like
        `QueueManager.joining`. Takes an SQLAlchemy `AsyncSession` or `AsyncConnection` (on psycopg,
        asyncpg or aiosqlite), a `psycopg.AsyncConnection` or an `asyncpg.Connection`.

        Inside the block, add jobs with `task.aio`, `queue.aio` or `manager.aio`. Concurrent adds
        run one at a time. A synchronous add raises `ValidationError`, except in code that
        SQLAlchemy calls, such as a flush listener. A connection in autocommit mode outside a
        transaction raises `ValidationError` too.
        """
        async with self._manager._joining_async(connection):
            yield

    async def pull(
        self,
        queue: Queue | str,
        timeout: Duration | None = 0,
        *,
        lock_duration: Duration | None = 30,
        owner: str | None = None,
        group: GroupChoice = ANY,
    ) -> Job | None:
        """See `QueueManager.pull`. Waits without a thread."""
        jobs = await self.pull_batch(
            queue, 1, timeout, lock_duration=lock_duration, owner=owner, group=group
        )
        return jobs[0] if jobs else None

    async def pull_batch(
        self,
        queue: Queue | str,
        max_jobs: int,
        timeout: Duration | None = 0,
        *,
        lock_duration: Duration | None = 30,
        owner: str | None = None,
        group: GroupChoice = ANY,
    ) -> list[Job]:
        """See `QueueManager.pull_batch`."""
        manager = self._manager
        await manager._connect_async()
        if timeout_to_ms(timeout) == 0 and not manager.backend.uses_network:
            return manager.pull_batch(
                queue, max_jobs, timeout, lock_duration=lock_duration, owner=owner, group=group
            )
        if len(manager._pulled) > manager._pulled.max_size:
            await manager._call_async(lambda: manager._pulled.prune(manager.backend))
        jobs = await manager._pull_async(
            queue, max_jobs, timeout, lock_duration=lock_duration, owner=owner, group=group
        )
        manager._pulled.note(jobs)
        return jobs

    async def wait_for(self, job_id: Job | str, timeout: Duration | None = None) -> Any:
        """See `QueueManager.wait_for`; `await job` is the same without a timeout."""
        return await self._manager.wait_for_async(job_id, timeout)

    async def step_result(self, job: Job | str, name: str, timeout: Duration | None = None) -> Any:
        """See `Job.step_result`."""
        return await self._manager._step_result_async(job, name, timeout)
