"""Manual pulls on the harness. A pull with a timeout is the only wait that lets time pass."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any, TypeVar

from bunqueue_py._util.durations import timeout_to_ms
from bunqueue_py.client.manager import QueueManager
from bunqueue_py.client.queue import Queue
from bunqueue_py.job import Job
from bunqueue_py.model.checks import name_of_queue
from bunqueue_py.testing import hints
from bunqueue_py.testing.stepping import EndlessWaitError, is_loop_idle
from bunqueue_py.types import Duration

if TYPE_CHECKING:
    from bunqueue_py.testing.simulation import Simulation

T = TypeVar("T")

MAX_WAITING_PULLS = 100_000
"""A loop counts as endless if more pulls than this have let time pass."""
MAX_IDLE_PULLS = 1_000
"""The same for pulls in a row that time out on a queue without jobs or schedulers."""
POLL_S = 0.001


class PullingManager(QueueManager):
    """The pulls of a harness's manager, and of those that `Harness.join` returns."""

    _simulation: Simulation
    _waiting_pulls = 0
    _idle_pulls = 0

    def pull(self, queue: Queue | str, timeout: Duration | None = 0, **options: Any) -> Job | None:
        pull = partial(super().pull, queue, timeout, **options)
        return self._pull_in_virtual_time(name_of_queue(queue), timeout, pull)

    def pull_batch(
        self, queue: Queue | str, max_jobs: int, timeout: Duration | None = 0, **options: Any
    ) -> list[Job]:
        pull = partial(super().pull_batch, queue, max_jobs, timeout, **options)
        return self._pull_in_virtual_time(name_of_queue(queue), timeout, pull)

    def _pull_in_virtual_time(
        self, queue: str, timeout: Duration | None, pull: Callable[[], T]
    ) -> T:
        clock = self._simulation.clock
        began_ms = clock.timeline_ms()
        clock.moves_in_waits = timeout is not None
        try:
            jobs = pull()
        except EndlessWaitError:
            raise hints.no_job_error(self._simulation, queue) from None
        finally:
            clock.moves_in_waits = False
        if jobs:
            self._idle_pulls = 0
        if clock.timeline_ms() > began_ms:
            self._count_waiting_pull(queue)
        return jobs

    def _count_waiting_pull(self, queue: str) -> None:
        self._waiting_pulls += 1
        if self._engine.is_empty(queue) and not self._engine.list_schedules(queue, False):
            self._idle_pulls += 1
        if self._waiting_pulls > MAX_WAITING_PULLS or self._idle_pulls > MAX_IDLE_PULLS:
            self._waiting_pulls = self._idle_pulls = 0
            raise hints.endless_pulls_error(self._simulation, queue)

    async def _pull_async(
        self, queue: Queue | str, max_jobs: int, timeout: Duration | None, **options: Any
    ) -> list[Job]:
        simulation = self._simulation
        pull = partial(self.pull_batch, queue, max_jobs, timeout, **options)
        has_job = partial(simulation.engine.has_job, name_of_queue(queue))
        timeout_ms = timeout_to_ms(timeout)
        if not timeout_ms or has_job():
            return pull()
        await simulation.while_awaiting(partial(simulation.run_while_waiting, has_job))
        await self._let_other_tasks_act(has_job, timeout_ms)
        # The handlers that run while time passes may need this event loop.
        needs_loop = simulation.uses_app_loop or simulation.off_loop.callers_loops
        return await simulation.off_loop(pull) if needs_loop and not has_job() else pull()

    async def _let_other_tasks_act(self, has_job: Callable[[], bool], timeout_ms: int) -> None:
        """Waits in real time for a job, as long as a task of the event loop could add one."""
        loop = asyncio.get_running_loop()
        deadline = loop.time() + timeout_ms / 1000
        pulling = self._simulation.pulling_tasks
        pulling.append(task := asyncio.current_task())
        try:
            await asyncio.sleep(0)  # Otherwise one consumer would keep the others from running.
            while not has_job() and loop.time() < deadline:
                # Each other task in this loop has one pending call, which adds no job.
                if len(asyncio.all_tasks()) < 2 or is_loop_idle(loop, pulling, len(pulling) - 1):
                    return
                await asyncio.sleep(POLL_S)
        finally:
            pulling.remove(task)
