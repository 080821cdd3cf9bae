"""Decides whether a worker leaves a job for which it has no handler to other workers.

During a deployment, new code adds jobs that the old workers do not know. See
`docs/internals/decisions/overlapping-releases.md`.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from bunqueue_py._util.concurrency.locks import LEAF, make_lock
from bunqueue_py._util.loggers import get_logger
from bunqueue_py.job import Job
from bunqueue_py.model.failure import describe, type_of_error
from bunqueue_py.model.namesakes import NamesakeError
from bunqueue_py.workers.extensions import Extensions
from bunqueue_py.workers.map_rows import ForeignRowError

if TYPE_CHECKING:
    from bunqueue_py.client.base_manager import BaseManager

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
