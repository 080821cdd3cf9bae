"""The jobs that a worker leaves to other workers."""

from __future__ import annotations

import inspect
import os
import threading
from collections.abc import Callable, Mapping
from dataclasses import replace
from itertools import count
from math import inf
from typing import TYPE_CHECKING, Any
from weakref import WeakKeyDictionary

from bunqueue_py.core.clock import new_secret
from bunqueue_py.core.engine.base import HOST
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import is_function
from bunqueue_py.core.model.failure import describe, type_of_error
from bunqueue_py.core.model.functions import NamesakeError, Tracing
from bunqueue_py.core.model.rows import OPTIONS
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.workers.options import Extensions
from bunqueue_py.errors import BunqueueError

if TYPE_CHECKING:
    from bunqueue_py.core.api.base_manager import BaseManager


# -- map rows --------------------------------------------------------------------------------------
# Keeps a worker from running the rows that belong to a map of another process.
#
# A row runs with the globals of whichever process takes it. So a map whose process has a worker for
# its task names that process in each row, and the workers of other processes postpone the row
# before any code of the application sees it. See `docs/internals/add_ons.md`.


PARKED_MS = 86_400_017
"""The delay of a row that is left to a resumed map. No other delay has this length, so the map can
tell it from a back-off or a sleep."""
_PACE_MS = 4
"""A worker spaces the rows that it postpones by this time. However many there are, they then come
back at a rate that costs little, and a single row comes back at once."""
_MAX_DELAY_MS = 30_000
_MAX_HOLD_MS = 250
_YOUNG_MS = 5_000
_ALIVE_FOR_MS = 500

#: Tells this process from an earlier one with the same id, as in a restarted container.
_NONCE = new_secret()[:12]
#: Orders the creation of workers and the uses of maps.
_moments = count()
#: The process id, job prefix and last use of each open map that has a checkpoint and workers of its
#: own. These workers also run the rows that earlier maps of that checkpoint have left.
open_checkpoints: WeakKeyDictionary[object, tuple[int, str, int]] = WeakKeyDictionary()


class ForeignRowError(Exception):
    """Makes the worker postpone a row without using an attempt."""

    def __init__(self, delay_ms: int) -> None:
        super().__init__("the row belongs to a map of another process")
        self.delay_ms = delay_ms


def note_use(open_map: object, job_prefix: str) -> None:
    """Lets the workers that exist now run the rows of the map's checkpoint. A later worker may have
    other code, as in a notebook whose cell has abandoned the map and runs again."""
    open_checkpoints[open_map] = os.getpid(), job_prefix, next(_moments)


def this_process() -> str:
    return f"{HOST[-200:]}:{os.getpid()}:{_NONCE}"


def serves(manager: BaseManager, process: str, queue: str) -> bool:
    """Whether that process has a living worker for the queue."""
    place, _, nonce = process.rpartition(":")
    if place == this_process().rpartition(":")[0] and nonce != _NONCE:
        return False
    return any(
        queue in worker.queues and not worker.stale
        for worker in manager._engine.worker_infos()
        if f"{worker.host[-200:]}:{worker.pid}" == place
    )


def with_row_gate(manager: BaseManager) -> Tracing:
    """Returns the manager's tracing, which also refuses foreign rows. `Tracing.wrap` is the one
    wrapper of a handler that stays in the worker's own process, outside the hooks."""
    tracing = manager._tracing
    if getattr(manager, "_source", None) is None:
        return tracing  # No other process can add a job to a queue in memory.
    gate = _Gate(manager)
    return replace(tracing, wrap=lambda handler: gate.wrap(tracing.wrap(handler)))


class _Gate:
    """The rule for one worker."""

    def __init__(self, manager: BaseManager) -> None:
        self._manager = manager
        self._created = next(_moments)
        #: when the last postponed row comes back, and when the last held row is let go
        self._next_ms = self._turn_ms = 0
        #: the process that was last found to have a worker, and until when that is assumed
        self._alive = "", 0

    def wrap(self, handler: Callable[[Any], Any]) -> Callable[[Any], Any]:
        def call(job: Any) -> Any:
            # A batch handler gets a list. It is no task, so no map waits for its answers.
            if job.__class__ is Job and job._row[OPTIONS].map_process and not self._is_own(job):
                hold_ms = self._hold_ms(job)
                if hold_ms is not None:
                    never_free = threading.Lock()
                    never_free.acquire()
                    self._manager.backend.clock.wait(never_free, hold_ms)
                    raise self._postponement()
            return handler(job)

        async def call_async(job: Any) -> Any:
            if job.__class__ is Job and job._row[OPTIONS].map_process and not self._is_own(job):
                import asyncio

                hold_ms = await self._manager._call_async(lambda: self._hold_ms(job))
                if hold_ms is not None:
                    await asyncio.sleep(hold_ms / 1000)
                    raise self._postponement()
            return await handler(job)

        return call_async if is_function(inspect.iscoroutinefunction, handler) else call

    def _hold_ms(self, job: Job) -> int | None:
        """How long to keep a foreign row before postponing it; `None` if this worker may run it.

        Young rows are let go at the pace at which they come back. At full speed, an idle worker
        would postpone a whole window, and the map's workers would have to wait for each row. An old
        row shows that those workers are busy, so it makes way for other jobs at once."""
        now = self._manager.backend.clock.timeline_ms()
        if job._options.map_process == this_process() or not self._is_served(job, now):
            if job._options.map_checkpoint is None:
                return None
            raise ForeignRowError(PARKED_MS)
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

    def _is_own(self, job: Job) -> bool:
        options = job._options
        if options.map_checkpoint is None:
            return options.map_process == this_process()
        # `keyrefs` is a copy, so other threads may start maps.
        maps = (reference() for reference in open_checkpoints.keyrefs())
        uses = filter(None, (open_checkpoints.get(each) for each in maps if each is not None))
        own = os.getpid(), options.map_checkpoint
        return any(use[:2] == own and use[2] > self._created for use in uses)


# -- unknown jobs ----------------------------------------------------------------------------------
# Decides whether a worker leaves a job for which it has no handler to other workers.
#
# During a deployment, new code adds jobs that the old workers do not know. See
# `docs/internals/add_ons.md`.


_log = get_logger("bunqueue_py.worker")

GRACE_MS = 300_000
"""How long after its first refusal a job waits at least for a worker that has its handler."""
MAX_WARNINGS = 1_000
"""A worker warns of at most this many names, since a program may give each job its own."""
_NAMESAKE_ERROR = f"{NamesakeError.__module__}.{NamesakeError.__name__}"


class UnknownJobs:
    """The rule for one worker. `handler` is the worker's function, or its mapping of functions."""

    def __init__(
        self, manager: BaseManager, handler: object, extensions: Callable[[], Extensions]
    ) -> None:
        self._manager = manager
        self._extensions = extensions
        #: the names that the worker has handlers for; `None` if a handler takes all names
        self._names = set(handler) if isinstance(handler, Mapping) and "*" not in handler else None
        self._lock = make_lock("unknown jobs", LEAF)
        self._warned: set[str] = set()

    def delay_ms(self, job: Job, error: BaseException) -> int | None:
        """Returns for how long to postpone a job whose run has failed. Returns `None` if the
        failure counts: the worker has the job's task, or no other worker is likely to have it."""
        if type(error) is ForeignRowError:
            return error.delay_ms
        # An error from a worker process has only the name of its class.
        if self._has_handler(job.name) and type_of_error(error) != _NAMESAKE_ERROR:
            return None
        refused_ms = None if job._extras is None else job._extras.refused_ms
        now = self._manager.backend.clock.timeline_ms()
        waited_ms = 0 if refused_ms is None else max(0, now - refused_ms)
        if waited_ms >= GRACE_MS and not self._has_other_release(job.queue):
            return None
        if self._is_own_mistake(job):
            return None
        self._warn_once(job, error)
        return min(1_000 + waited_ms // 10, 30_000)

    def _has_handler(self, name: str) -> bool:
        has_task = self._extensions().has_task
        if has_task is not None:
            return has_task(name)
        return self._names is None or name in self._names

    def _has_other_release(self, queue: str) -> bool:
        upkeep = self._extensions().upkeep
        return upkeep is not None and upkeep.has_other_release(queue)

    def _is_own_mistake(self, job: Job) -> bool:
        """Whether no deployment can explain the job, so that it should fail at once."""
        if job._extras is not None and job._extras.failed_job is not None:
            return False  # The job whose failure this call reports may be of another release.
        engine = self._manager.backend
        if not engine.is_shared:
            return True
        return job.id in self._manager._added_ids.copy() and not engine.has_other_processes()

    def _warn_once(self, job: Job, error: BaseException) -> None:
        with self._lock:
            if job.name in self._warned or len(self._warned) >= MAX_WARNINGS:
                return
            self._warned.add(job.name)
        _log.warning(
            "queue %r: jobs named %r are left to other workers, and become dead letters if none "
            "runs them within five minutes. The cause: %s",
            job.queue,
            job.name,
            describe(error)[0],
            extra={"queue": job.queue, "job_id": job.id},
        )
