"""Isolates the rows of a map with a checkpoint from the workers of a program's other runs.

A row runs with the globals and defaults of whichever worker takes it, and the checkpoint keeps that
result. See `docs/internals/decisions/checkpoints.md`.
"""

from __future__ import annotations

import os
import re
from contextlib import suppress
from typing import TYPE_CHECKING, cast
from weakref import WeakKeyDictionary

from bunqueue_py._util.setting_warnings import warn_once
from bunqueue_py.engines.base import HOST
from bunqueue_py.engines.interface import Engine
from bunqueue_py.engines.memory.engine import MemoryEngine
from bunqueue_py.errors import BunqueueError
from bunqueue_py.job import current_job
from bunqueue_py.model.selection import Scope
from bunqueue_py.model.state_words import NOT_ACTIVE
from bunqueue_py.workers.control import WorkerControl

if TYPE_CHECKING:
    from bunqueue_py.client.manager import QueueManager
    from bunqueue_py.workers.worker import Worker

_CHECK_EVERY_MS = 2_000
_CUSTOM_ID = re.compile("map-[0-9a-f]{16}-[0-9a-f]{32}(3[0-9])*")
"""Matches what `custom_id_of` returns. The key of a repeated row ends with hex-encoded digits."""

#: for each open map of this process, the ids of the removed jobs, which the map must add again
removed_ids: WeakKeyDictionary[object, set[str]] = WeakKeyDictionary()


def custom_id_of(job_prefix: str, key: bytes) -> str:
    return f"map-{job_prefix}-{key.hex()}"


def remove_leftovers(manager: QueueManager, queue: str) -> None:
    """Removes the jobs that maps have left in the queue, unless a worker serves the queue, or the
    jobs could belong to a map in another process."""
    sharing = manager._sharing
    engines = [manager.backend] if sharing is None else sharing.engines_in_this_process()
    owner = next((engine for engine in engines if isinstance(engine, MemoryEngine)), None)
    if owner is None or not (job_ids := owner.leftover_ids(queue, _CUSTOM_ID)):
        return
    # Check this after the search, which may have found the jobs of a newly connected process.
    if not owner.is_alone() or _is_served(queue, owner, engines):
        return
    for reference in removed_ids.keyrefs():  # This is a copy, so other threads may start maps.
        if (calls := reference()) is not None:
            removed_ids[calls].update(job_ids)
    # Spare a job that another thread has pulled since the search.
    owner.remove_jobs(job_ids, Scope(queue, NOT_ACTIVE))


def _is_served(queue: str, owner: Engine, engines: list[Engine]) -> bool:
    """Whether any worker takes jobs from the queue. Closed workers do not count, although they are
    listed until their last handler has returned."""
    listed = [worker for worker in owner.worker_infos() if queue in worker.queues]
    attached = [cast("Worker", worker) for engine in engines for worker in engine.attached()]
    closed = [each for each in attached if each.is_closed and WorkerControl(each).queue == queue]
    return len(listed) > len(closed)


class OtherWorkers:
    """Warns if workers of both this process and another one take a map's rows from a file."""

    def __init__(self, manager: QueueManager, queue: str, checkpoint: str) -> None:
        self._manager = manager
        self._queue = queue
        self._checkpoint = checkpoint
        # A map inside a job belongs to a service, whose processes are meant to share the rows.
        self._is_watching = manager._sharing is not None and current_job() is None
        self._check_at_ms = 0

    def check_if_due(self) -> None:
        engine = self._manager.backend
        now_ms = engine.clock.timeline_ms()
        if self._is_watching and now_ms >= self._check_at_ms and engine.attached():
            self._check_at_ms = now_ms + _CHECK_EVERY_MS
            with suppress(BunqueueError):  # A failed check must not end the map.
                self._check()

    def _check(self) -> None:
        workers = self._manager.backend.worker_infos()
        processes = {
            (worker.host, worker.pid) for worker in workers if self._queue in worker.queues
        }
        if (HOST, os.getpid()) in processes and len(processes) > 1:
            self._is_watching = False
            warn_once(
                f"another process also runs the jobs of queue {self._queue!r}, with its own code, "
                f"globals and defaults, and {self._checkpoint} keeps those results. If that is not "
                "intended, delete that checkpoint, and give each run a queue file of its own"
            )
