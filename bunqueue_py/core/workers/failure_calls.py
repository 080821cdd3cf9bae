"""Runs the calls of `on_failure`: the worker for a `Worker`'s option, and the calls during a close.

A task's calls are run by the worker of its own queue. See `core/model/failure_calls.py`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING

from bunqueue_py.core.api.awaiting import MAX_IDS
from bunqueue_py.core.api.on_failure import (
    OnFailure,
    await_on_failure,
    call_on_failure,
    failed_job_of,
    is_async_function,
)
from bunqueue_py.core.api.queue import Queue
from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import checked_name
from bunqueue_py.core.model.failure_calls import FAILURE_CALL_SUFFIX, queue_of_failure_calls
from bunqueue_py.core.model.search import ALL_JOBS
from bunqueue_py.core.model.selection import NO_LIMIT, Load, Order, Scope, Window
from bunqueue_py.core.model.states import READY
from bunqueue_py.errors import BunqueueError
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.core.workers.worker import Worker

AFTER_SIGNAL_MS = 2_000
"""How long a close starts stored calls after a stop signal. The next worker runs the others."""
PATIENCE_S = 2.0
"""How long a close waits for ready calls while none of them starts."""
LAST_CHANCE_MS = 1_000
"""This long before the deadline of a close, a call in memory stops waiting for its job's handler,
since it would otherwise be lost."""


class FailureWorker:
    """A second worker, which runs the calls of `on_failure`. Each `Closing` of its owner includes
    it."""

    def __init__(self, owner: Worker, worker_class: type[Worker], on_failure: OnFailure) -> None:
        name = checked_name(queue_of_failure_calls(owner._queue), "a queue with on_failure")
        timeout_ms = owner._options.close_timeout_ms
        self.worker = worker_class(
            Queue(name, owner._manager),
            _handler_for(owner, on_failure),
            name=queue_of_failure_calls(owner.name[:200]),
            lock_duration=owner._options.lease_ms / 1000,
            close_timeout=None if timeout_ms is None else timeout_ms / 1000,
        )

    def start(self, engine: Engine, *, on_loop: bool) -> None:
        """Called before the owner takes a job, so that no failure of its jobs goes unreported."""
        engine.take_failure_calls(self.worker._queue)
        self.worker._start(on_loop=on_loop)


def _handler_for(owner: Worker, on_failure: OnFailure) -> Callable[[Job], object]:
    async def call_here(call: Job) -> None:
        await await_on_failure(on_failure, failed_job_of(call))

    async def call_on_handlers_loop(call: Job) -> None:
        """The function may share clients with the handlers, which work on only one event loop."""
        import asyncio

        while (loop := owner._executor.status.loop) is None:  # The owner is still starting.
            await asyncio.sleep(0.005)
        if loop is asyncio.get_running_loop():
            await call_here(call)
        else:
            await asyncio.wrap_future(asyncio.run_coroutine_threadsafe(call_here(call), loop))

    def call_on_thread(call: Job) -> None:
        call_on_failure(on_failure, failed_job_of(call))

    if not is_async_function(on_failure):
        return call_on_thread
    has_loop = owner._has_coroutines and owner._engine.make_executor is None
    return call_on_handlers_loop if has_loop else call_here


def with_failure_workers(workers: Sequence[Worker]) -> list[Worker]:
    """Returns the workers, and those that run the calls of their `on_failure`."""
    return list(dict.fromkeys([*workers, *_failure_workers_of(workers)]))


def _failure_workers_of(workers: Sequence[Worker]) -> list[Worker]:
    return [each._failures.worker for each in workers if each._failures]


class CallsAtClose:
    """The calls of `on_failure` that one close still runs. `deadlines` has all of its workers."""

    def __init__(self, deadlines: Mapping[Worker, float], *, after_signal: bool) -> None:
        self._all_workers = workers = list(deadlines)
        self._engine = engine = workers[0]._engine
        self._now = engine.clock.timeline_ms
        is_hurried = after_signal and not engine.is_in_memory
        until_ms = self._now() + AFTER_SIGNAL_MS if is_hurried else inf
        #: the workers that run calls, each with the names of those jobs; `None` stands for all
        self._names: dict[Worker, Sequence[str] | None] = {}
        for worker in workers:
            if names := [n for n in worker._handler_names if str(n).endswith(FAILURE_CALL_SUFFIX)]:
                self._names[worker] = names
        self._names.update(dict.fromkeys(_failure_workers_of(workers)))
        self._until_ms = {worker: min(deadlines[worker], until_ms) for worker in self._names}
        self._offered: set[str] = set()
        self._ended_runs = 0
        self._waited_s = self._looked_s = 0.0

    def __bool__(self) -> bool:
        return bool(self._names)

    def claiming(self) -> list[Worker]:
        """Returns the workers whose claim of a call may be under way."""
        return [worker for worker in self._names if worker._executor.may_hold_claim]

    def to_offer(self) -> dict[str, Sequence[str]]:
        """Returns the ids of the calls that should start now, by queue."""
        ready = {}
        for worker in self._able_workers():
            is_last_chance = self._now() >= self._until_ms[worker] - LAST_CHANCE_MS
            if is_last_chance and self._engine.is_in_memory and (held := self._held_ids(worker)):
                self._engine.promote_jobs(held, Scope(worker._queue, [JobState.DELAYED]))
            ready[worker._queue] = self._ready_ids(worker)
            self._offered.update(ready[worker._queue])
        return ready

    def are_due(self, claiming: Sequence[Worker]) -> bool:
        """Whether the close must go on for a call, although no handler runs. The call may wait for
        an overrun, be about to be added, be ready, or be active but not yet among the handlers."""
        if not self._engine.is_connected:  # Another process may be about to take over.
            return self._now() < max(self._until_ms.values(), default=0) and self._has_patience()
        is_storing = any(worker._executor.is_storing_outcome for worker in self._all_workers)
        with suppress(BunqueueError):  # The calls stay in their queue.
            for worker in self._able_workers():
                # Look at the held calls first, since they may become ready meanwhile.
                if self._held_ids(worker):
                    return True
                is_coming = is_storing or worker in claiming or self._ready_ids(worker)
                if is_coming or self._has_offered_call_started(worker):
                    return self._has_patience()
        return False

    def note_handler(self) -> None:
        """Notes that a handler runs, which may be why no call can start."""
        self._waited_s = 0.0

    def _has_patience(self) -> bool:
        """Whether a call has started lately. Otherwise something keeps the calls from starting,
        such as a full disk or a limit. The time in which this thread did not run does not count."""
        statuses = [worker._executor.status for worker in self._names]
        ended_runs = sum(status.processed + status.failed for status in statuses)
        now = elapsed.monotonic()
        self._waited_s += min(now - self._looked_s, 0.25)
        if ended_runs != self._ended_runs:
            self._waited_s = 0.0
        self._ended_runs, self._looked_s = ended_runs, now
        return self._waited_s < PATIENCE_S

    def _able_workers(self) -> list[Worker]:
        """Returns the workers that can still start calls during this close."""
        return [
            worker
            for worker in self._names
            if worker._executor.lingers
            and self._engine.is_connected
            and not (worker._ended.is_set() or worker.is_paused)
            and self._now() < self._until_ms[worker]
            and not self._engine.is_paused(worker._queue)
        ]

    def _ready_ids(self, worker: Worker) -> Sequence[str]:
        if (names := self._names[worker]) is None:
            return self._ids(Scope(worker._queue, READY))
        return self._engine.pending_failure_calls(worker._queue, names, False, MAX_IDS)

    def _held_ids(self, worker: Worker) -> Sequence[str]:
        """Returns the calls that may be waiting for a handler of one of the closing workers."""
        if not any(each._executor.has_overruns for each in self._all_workers):
            return []
        if (names := self._names[worker]) is None:
            return self._ids(Scope(worker._queue, [JobState.DELAYED], skips=("attempted",)))
        return self._engine.pending_failure_calls(worker._queue, names, True, MAX_IDS)

    def _has_offered_call_started(self, worker: Worker) -> bool:
        """Whether a call that this close has offered is active."""
        active = Scope(worker._queue, [JobState.ACTIVE])
        return bool(self._offered) and not self._offered.isdisjoint(self._ids(active, NO_LIMIT))

    def _ids(self, scope: Scope, limit: int = MAX_IDS) -> Sequence[str]:
        window = Window(Order.OLDEST, Load.IDS, limit=limit)
        return self._engine.select(scope, ALL_JOBS, window).ids
