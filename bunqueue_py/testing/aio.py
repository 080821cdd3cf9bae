"""`harness.aio`: the calls that run jobs, as coroutines."""

from __future__ import annotations

import asyncio
import threading
from collections.abc import Callable
from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, TypeVar

from bunqueue_py.model.rows import CURRENT_JOB
from bunqueue_py.testing.event_loops import on_other_thread
from bunqueue_py.testing.history import RunReport

if TYPE_CHECKING:
    from bunqueue_py.testing.harness import Harness

T = TypeVar("T")


class AsyncHarness:
    """`harness.aio`: the calls that run jobs, for async tests. The caller's event loop keeps
    running meanwhile, and plain handlers run on another thread.

    >>> import asyncio
    >>> from bunqueue_py.testing import Harness
    >>> async def main():
    ...     with Harness() as h:
    ...         h.worker("sums", lambda job: sum(job.data))
    ...         job = await h.queue("sums").aio.add("add", [1, 2, 3], delay=60)
    ...         await h.aio.advance(minutes=1)
    ...         return await job
    >>> asyncio.run(main())
    6
    """

    def __init__(self, harness: Harness) -> None:
        self._harness = harness
        self._off_loop = harness._simulation.off_loop

    async def run_until_idle(self, raise_errors: bool = False, max_jobs: int = 10_000) -> RunReport:
        """See `Harness.run_until_idle`."""
        return await self._off_loop(partial(self._harness.run_until_idle, raise_errors, max_jobs))

    async def advance(self, *, to: datetime | None = None, **parts: float) -> None:
        """See `Harness.advance`."""
        await self._off_loop(partial(self._harness.advance, to=to, **parts))

    async def drain(self, raise_errors: bool = True) -> RunReport:
        """See `Harness.drain`."""
        return await self._off_loop(partial(self._harness.drain, raise_errors))


class OffLoop:
    """Makes the calls that run jobs for coroutines: on another thread, and one at a time."""

    def __init__(self) -> None:
        #: A handler's calls are part of the call that runs the handler, and must not wait for its
        #: end. So there is a lock for the test (`None`), and one for each job by its id.
        self._locks: dict[str | None, threading.Lock] = {}
        #: for each call that is under way, the loop of its caller, outermost first
        self.callers_loops: list[asyncio.AbstractEventLoop] = []

    async def __call__(self, function: Callable[[], T]) -> T:
        loop = asyncio.get_running_loop()
        job = CURRENT_JOB.get()
        lock = self._locks.setdefault(None if job is None else job._id, threading.Lock())

        def call() -> T:
            with lock:
                self.callers_loops.append(loop)
                try:
                    return function()
                finally:
                    self.callers_loops.pop()

        return await on_other_thread(call)
