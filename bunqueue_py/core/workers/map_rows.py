"""Keeps a worker from running the rows that belong to the map of other workers.

A row runs with the globals of whichever process takes it. So a map whose process has a worker for
its task names that process in each row, and the workers of other processes postpone the row before
any code of the application sees it. See `docs/internals/add_ons.md`.
"""

from __future__ import annotations

import os
import threading
from collections.abc import Awaitable, Callable
from inspect import iscoroutine
from itertools import count
from math import inf
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol
from weakref import WeakKeyDictionary

from bunqueue_py.core.clock import new_secret
from bunqueue_py.core.engine.base import HOST
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.rows import OPTIONS
from bunqueue_py.errors import BunqueueError

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager


_PARKED_MS = 86_400_000
"""After this time, workers look again at a row that they have left to a resumed map."""
_PACE_MS = 4
"""A worker spaces the rows that it postpones by this time. However many there are, they then come
back at a rate that costs little, and a single row comes back at once."""
_MAX_DELAY_MS = 30_000
_MAX_HOLD_MS = 250
_YOUNG_MS = 5_000
_ALIVE_FOR_MS = 500
_SUSPECT_DELAY_MS = 50

#: Tells this process from an earlier one with the same id, as in a restarted container.
_NONCE = new_secret()[:12]
#: Orders the creation of workers and the uses of maps.
_moments = count()


class RowWatch(Protocol):
    """Learns which rows of a map are running, and may hold them back."""

    def is_suspect(self, job: Job) -> bool:
        """Whether the row runs alone, so that others wait for it."""

    def enter(self, job: Job) -> bool:
        """Returns whether the row may start now. Raises if it must fail instead."""

    def leave(self, job: Job) -> None: ...


class _Use(NamedTuple):
    pid: int
    job_prefix: str
    moment: int
    watch: RowWatch | None
    own_retries: set[str]


_WITHOUT_CHECKPOINT = _Use(0, "", 0, None, set())
#: The last use of each open map that has a checkpoint and workers of its own. These workers also
#: run the rows that earlier maps of that checkpoint have left.
open_checkpoints: WeakKeyDictionary[object, _Use] = WeakKeyDictionary()


class ForeignRowError(Exception):
    """Makes the worker postpone a row without using an attempt. With `parks`, the row waits until
    a map resumes it."""

    def __init__(self, delay_ms: int, *, parks: bool = False) -> None:
        super().__init__("the row must not run in this worker now")
        self.delay_ms = delay_ms
        self.parks = parks


def note_use(
    open_map: object, job_prefix: str, watch: RowWatch | None, own_retries: set[str]
) -> None:
    """Lets the workers that exist now run the rows of the map's checkpoint. A later worker may have
    other code, as in a notebook whose cell has abandoned the map and runs again. The workers add
    the ids of the retried rows that they run for the map to `own_retries`."""
    open_checkpoints[open_map] = _Use(os.getpid(), job_prefix, next(_moments), watch, own_retries)


def was_retried(job: Job) -> bool:
    """Whether the job has been a dead letter or has otherwise ended, and was retried."""
    return job._extras is not None and job._extras.last_retry_ms is not None


def this_process() -> str:
    return f"{HOST[-200:]}:{os.getpid()}:{_NONCE}"


def serves(manager: Manager, process: str, queue: str) -> bool:
    """Whether that process has a living worker for the queue."""
    place, _, nonce = process.rpartition(":")
    if place == this_process().rpartition(":")[0] and nonce != _NONCE:
        return False
    return any(
        queue in worker.queues and not worker.stale
        for worker in manager._engine.worker_infos()
        if f"{worker.host[-200:]}:{worker.pid}" == place
    )


class RowGate:
    """The rule for one worker."""

    def __init__(self, manager: Manager) -> None:
        self._manager = manager
        self._created = next(_moments)
        #: when the last postponed row comes back, and when the last held row is let go
        self._next_ms = self._turn_ms = 0
        #: the process that was last found to have a worker, and until when that is assumed
        self._alive = "", 0

    def wrap(self, handler: Callable[[Any], Any], *, is_async: bool) -> Callable[[Any], Any]:
        def call(job: Any) -> Any:
            # A batch handler gets a list. It is no task, so no map waits for its answers.
            if job.__class__ is not Job or not job._row[OPTIONS].map_process:
                return handler(job)
            use = self._use_of(job)
            if use is None and (hold_ms := self._hold_ms(job)) is not None:
                never_free = threading.Lock()
                never_free.acquire()
                self._manager.backend.clock.wait(never_free, hold_ms)
                raise self._postponement()
            return self._run(handler, job, use)

        async def call_async(job: Any) -> Any:
            if job.__class__ is not Job or not job._row[OPTIONS].map_process:
                return await handler(job)
            use = self._use_of(job)
            if use is None:
                import asyncio

                hold_ms = await self._manager._call_async(lambda: self._hold_ms(job))
                if hold_ms is not None:
                    await asyncio.sleep(hold_ms / 1000)
                    raise self._postponement()
            return await self._run(handler, job, use)

        return call_async if is_async else call

    def _run(self, handler: Callable[[Any], Any], job: Job, use: _Use | None) -> Any:
        if use is None or use is _WITHOUT_CHECKPOINT:
            return handler(job)
        if was_retried(job):
            use.own_retries.add(job.id)
        watch = use.watch
        if watch is None:
            return handler(job)
        if not watch.enter(job):
            raise (
                ForeignRowError(_SUSPECT_DELAY_MS)
                if watch.is_suspect(job)
                else self._postponement()
            )
        result = None
        try:
            result = handler(job)
        finally:
            if not iscoroutine(result):
                watch.leave(job)
        return _leaving(result, watch, job) if iscoroutine(result) else result

    def _hold_ms(self, job: Job) -> int | None:
        """How long to keep a foreign row before postponing it; `None` if this worker may run it.

        Young rows are let go at the pace at which they come back. At full speed, an idle worker
        would postpone a whole window, and the map's workers would have to wait for each row. An old
        row shows that those workers are busy, so it makes way for other jobs at once."""
        now = self._manager.backend.clock.timeline_ms()
        if job._options.map_process == this_process() or not self._is_served(job, now):
            # Whoever retries a dead row wants it to run, although no map is waiting for it.
            # The checkpoint does not take that answer, which may be of other globals.
            if job._options.map_checkpoint is None or was_retried(job):
                return None
            raise ForeignRowError(_PARKED_MS, parks=True)
        refused_ms = None if job._extras is None else job._extras.refused_ms
        if refused_ms is not None and now - refused_ms >= _YOUNG_MS:
            return 0
        most_ms = min(_MAX_HOLD_MS, (job._options.timeout_ms or inf) / 4)
        self._turn_ms = turn_ms = int(min(max(now, self._turn_ms) + _PACE_MS, now + most_ms))
        return turn_ms - now

    def _postponement(self) -> ForeignRowError:
        now = self._manager.backend.clock.timeline_ms()
        self._next_ms = min(max(now, self._next_ms) + _PACE_MS, now + _MAX_DELAY_MS)
        return ForeignRowError(max(_PACE_MS, self._next_ms - now))

    def _is_served(self, job: Job, now: int) -> bool:
        process = job._options.map_process or ""
        alive, until_ms = self._alive
        if process != alive or now >= until_ms:
            try:
                if not serves(self._manager, process, job.queue):
                    return False
            except BunqueueError:
                return True  # An outage must not give the row to this process.
            self._alive = process, now + _ALIVE_FOR_MS
        return True

    def _use_of(self, job: Job) -> _Use | None:
        """Returns the use of a map by this process to which the row belongs, if any."""
        options = job._options
        if options.map_checkpoint is None:
            return _WITHOUT_CHECKPOINT if options.map_process == this_process() else None
        # `keyrefs` is a copy, so other threads may start maps.
        maps = (reference() for reference in open_checkpoints.keyrefs())
        uses = filter(None, (open_checkpoints.get(each) for each in maps if each is not None))
        own = os.getpid(), options.map_checkpoint
        return next((use for use in uses if use[:2] == own and use.moment > self._created), None)


async def _leaving(run: Awaitable[Any], watch: RowWatch, job: Job) -> Any:
    try:
        return await run
    finally:
        watch.leave(job)
