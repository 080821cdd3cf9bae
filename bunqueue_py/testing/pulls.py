"""Manual pulls on the harness. A pull with a timeout is the only wait that lets time pass."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from functools import partial
from threading import current_thread
from typing import TYPE_CHECKING, Any, TypeVar

from bunqueue_py.client.queue import Queue
from bunqueue_py.clock import elapsed
from bunqueue_py.job import Job
from bunqueue_py.manager import QueueManager
from bunqueue_py.model.checks import name_of_queue
from bunqueue_py.testing import hints
from bunqueue_py.testing.stepping import EndlessWaitError
from bunqueue_py.types import Duration

if TYPE_CHECKING:
    from bunqueue_py.testing.simulation import Simulation

T = TypeVar("T")

MAX_WAITING_PULLS = 100_000
"""A loop counts as endless if more pulls than this have let time pass."""
MAX_WAITING_PULLS_ON_POSTGRES = 5_000
"""The lower `MAX_WAITING_PULLS` for PostgreSQL. Each pull queries the server there, so the usual
limit would take over half an hour to reach."""
MAX_TIMEOUTS = 1_000
"""A loop also counts as endless after this many timeouts in a row, if its queue is paused or has
neither jobs nor schedulers."""
OTHER_TASKS_S = 0.2
"""How long an `aio` pull lets the other tasks of its event loop add a job, in real time."""


class PullingManager(QueueManager):
    """The pulls of a harness's manager, and of those that `Harness.join` returns."""

    _simulation: Simulation
    _is_of_harness = True
    _waiting_pulls = 0
    _timeouts = 0

    def pull(self, queue: Queue | str, timeout: Duration | None = 0, **options: Any) -> Job | None:
        return self._pull(queue, timeout, partial(super().pull, queue, timeout, **options))

    def pull_batch(
        self, queue: Queue | str, max_jobs: int, timeout: Duration | None = 0, **options: Any
    ) -> list[Job]:
        pull = partial(super().pull_batch, queue, max_jobs, timeout, **options)
        return self._pull(queue, timeout, pull)

    def _pull(self, queue: Queue | str, timeout: Duration | None, pull: Callable[[], T]) -> T:
        simulation = self._simulation
        if timeout and simulation.is_called_by_test() and not simulation.in_handler:
            return self._pull_in_virtual_time(name_of_queue(queue), pull)
        try:
            jobs = pull()
        except EndlessWaitError:
            raise hints.no_job_error(simulation.home_of(self), name_of_queue(queue)) from None
        if jobs:
            self._timeouts = 0
        return jobs

    def _pull_in_virtual_time(self, queue: str, pull: Callable[[], T]) -> T:
        clock = self._simulation.clock
        began_ms = clock.timeline_ms()
        clock.pulling_thread = current_thread()
        try:
            jobs = pull()
        finally:
            clock.pulling_thread = None
        self._timeouts = 0 if jobs else self._timeouts + 1
        self._waiting_pulls += clock.timeline_ms() > began_ms
        if self._is_endless(queue):
            self._waiting_pulls = self._timeouts = 0
            raise hints.endless_pulls_error(self._simulation, queue)
        return jobs

    def _is_endless(self, queue: str) -> bool:
        engine = self._engine
        limit = MAX_WAITING_PULLS_ON_POSTGRES if engine.uses_network else MAX_WAITING_PULLS
        if self._timeouts and not self._timeouts % MAX_TIMEOUTS:
            is_unused = engine.is_empty(queue) and not engine.list_schedules(queue, False)
            if is_unused or engine.is_paused(queue):
                return True
        return self._waiting_pulls > limit

    async def _pull_async(
        self, queue: Queue | str, max_jobs: int, timeout: Duration | None, **options: Any
    ) -> list[Job]:
        simulation = self._simulation
        pull = partial(super().pull_batch, queue, max_jobs, timeout, **options)
        if not (timeout and simulation.is_called_by_test()):
            return self._pull(queue, timeout, pull)
        name = name_of_queue(queue)
        has_job = partial(simulation.home_of(self)._engine.has_job, name)
        if not (has_job() or simulation.off_loop.callers_loops):
            simulation.run_while_waiting(has_job)  # Plain handlers expect the test's thread.
        if has_job() and (jobs := self.pull_batch(queue, max_jobs, 0, **options)):
            return jobs
        await self._let_other_tasks_act(has_job)
        timed_pull = partial(self._pull_in_virtual_time, name, pull)
        # The handlers that run while time passes may need this event loop.
        needs_loop = simulation.uses_app_loop or simulation.off_loop.callers_loops
        return await simulation.off_loop(timed_pull) if needs_loop else timed_pull()

    async def _let_other_tasks_act(self, has_job: Callable[[], bool]) -> None:
        """Gives other asyncio tasks up to `OTHER_TASKS_S` of real time to add a job. Spins instead
        of sleeping, because a test may have frozen the event loop's clock. After a pull has timed
        out, yields only once, so that repeated pulls do not each spend that time."""
        deadline = elapsed.monotonic() + (0 if self._timeouts else OTHER_TASKS_S)
        await asyncio.sleep(0)
        while len(asyncio.all_tasks()) > 1 and elapsed.monotonic() < deadline and not has_job():
            await asyncio.sleep(0)
