"""`harness.aio`: the calls that run jobs, as coroutines."""

from __future__ import annotations

from datetime import datetime
from functools import partial
from typing import Protocol

from bunqueue_py.testing.event_loops import OffLoop
from bunqueue_py.testing.history import RunReport


class RunsJobs(Protocol):
    """The calls of a `Harness` that run jobs."""

    def run_until_idle(self, raise_errors: bool | None, max_jobs: int, /) -> RunReport: ...
    def advance(
        self, *, to: datetime | None, raise_errors: bool | None, **parts: float
    ) -> None: ...
    def drain(self, raise_errors: bool | None, /) -> RunReport: ...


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

    def __init__(self, harness: RunsJobs, off_loop: OffLoop) -> None:
        self._harness = harness
        self._off_loop = off_loop

    async def run_until_idle(
        self, raise_errors: bool | None = None, max_jobs: int = 10_000
    ) -> RunReport:
        """See `Harness.run_until_idle`."""
        return await self._off_loop(partial(self._harness.run_until_idle, raise_errors, max_jobs))

    async def advance(
        self, *, to: datetime | None = None, raise_errors: bool | None = None, **parts: float
    ) -> None:
        """See `Harness.advance`."""
        await self._off_loop(
            partial(self._harness.advance, to=to, raise_errors=raise_errors, **parts)
        )

    async def drain(self, raise_errors: bool | None = None) -> RunReport:
        """See `Harness.drain`."""
        return await self._off_loop(partial(self._harness.drain, raise_errors))
