"""`harness.aio`: the calls that run jobs, as coroutines."""

from __future__ import annotations

from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING

from bunqueue_py.testing.history import RunReport

if TYPE_CHECKING:
    from bunqueue_py.testing.harness import Harness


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
