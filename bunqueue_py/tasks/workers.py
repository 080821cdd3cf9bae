"""`TaskWorkers`: the workers of several queues, which start and close together."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import AsyncExitStack, ExitStack
from typing import TYPE_CHECKING, Literal

from typing_extensions import Self, TypedDict

from bunqueue_py.model.handler_options import ErrorClasses, Hook
from bunqueue_py.types import Duration, RateLimit, Recycle

if TYPE_CHECKING:
    from bunqueue_py.workers.worker import Worker


class TaskWorkerOptions(TypedDict, total=False):
    """The options of `Worker` that `Tasks.workers` passes on."""

    name: str | None
    concurrency: int
    lock_duration: Duration
    heartbeat_interval: Duration | None
    prefetch: int | Literal["auto"]
    rate_limit: RateLimit | None
    group_concurrency: int | None
    retry_on: ErrorClasses | None
    no_retry_on: ErrorClasses | None
    recycle: Recycle | None
    close_timeout: Duration | None
    around: Sequence[Hook]


class TaskWorkers:
    """The workers of `Tasks.workers`, which start and close together. Use it like a `Worker`: in a
    `with` or `async with` block, by `start()` and `close()`, or by `run()`. Iterating gives each
    `Worker`."""

    def __init__(
        self,
        workers: list[Worker],
        sync_schedules: Callable[[], None] | None = None,
        *,
        apply_plans: Callable[[], None] | None = None,
    ) -> None:
        # Earlier releases call the second parameter `apply_plans`.
        given = [each for each in (sync_schedules, apply_plans) if each is not None]
        if len(given) != 1:
            raise TypeError("TaskWorkers needs either sync_schedules or apply_plans")
        self._workers = workers
        self._sync_schedules = given[0]

    def __iter__(self) -> Iterator[Worker]:
        return iter(self._workers)

    def start(self) -> Self:
        """Stores the declared limits and schedules, and starts the workers."""
        self._sync_schedules()
        with ExitStack() as started:
            for worker in self:
                started.enter_context(worker)
            started.pop_all()
        return self

    def close(self, timeout: Duration | None = None, force: bool = False) -> bool:
        """Closes all workers; see `Worker.close`."""
        from bunqueue_py.workers.worker import close_together

        return close_together(self._workers, timeout, force)

    def run(self) -> None:
        """Starts the workers, and blocks until SIGINT or SIGTERM, or until one of them has ended;
        see `Worker.run`."""
        from bunqueue_py.workers.worker import run_until_closed

        self._sync_schedules()
        run_until_closed(self._workers)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *error: object) -> None:
        self.close()

    async def __aenter__(self) -> Self:
        self._sync_schedules()
        async with AsyncExitStack() as started:
            for worker in self:
                await started.enter_async_context(worker)
            started.pop_all()
        return self

    async def __aexit__(self, *error: object) -> None:
        import asyncio

        await asyncio.gather(*(worker.__aexit__(*error) for worker in self))
