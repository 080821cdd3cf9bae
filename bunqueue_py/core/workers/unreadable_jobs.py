"""Leaves the jobs that a worker cannot read to other workers.

During a deployment, new code adds jobs whose name, arguments or fields the old workers do not know.
A worker finds that out before any hook or handler runs, so that it can postpone the job without
repeating any of their work. See `docs/internals/add_ons.md`.
"""

from __future__ import annotations

from collections.abc import Callable
from inspect import isawaitable
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.job import Job
from bunqueue_py.core.model.failure import describe, unreadable_of
from bunqueue_py.core.model.handlers import Handler
from bunqueue_py.core.model.rows import DATA
from bunqueue_py.core.serializers import Serializer, may_have_classes
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.workers.extensions import Extensions
from bunqueue_py.core.workers.map_rows import ForeignRowError
from bunqueue_py.core.workers.options import function_for, task_of
from bunqueue_py.core.workers.outcomes import results_by_job
from bunqueue_py.errors import SerializationError, UnrecoverableError

if TYPE_CHECKING:
    from bunqueue_py.core.api.manager import Manager

_log = get_logger("bunqueue_py.worker")

GRACE_MS = 300_000
"""How long after its first refusal a job waits at least for a worker that can read it."""
MAX_WARNINGS = 1_000
"""A worker warns of at most this many names, since a program may give each job its own."""


class ReadCheck:
    """Checks that a worker can read a job. It runs where the handler does, which has the classes.

    - `call`: the worker's checked handler, without its hooks.
    - `is_shared`: says whether other processes may have workers. If not, a job that cannot be read
      fails in its handler.
    - `check_more`: returns the worker's `Extensions.check_job`.
    """

    def __init__(
        self,
        call: Handler,
        serializer: Serializer,
        is_shared: Callable[[], bool],
        check_more: Callable[[], Callable[[Job], None] | None] = lambda: None,
    ) -> None:
        self._call = call
        self._serializer = serializer
        self._is_shared = is_shared
        self._check_more = check_more

    def wrap(self, handler: Handler, *, takes_batches: bool, is_async: bool) -> Handler:
        """Returns a handler that calls `handler` only with the jobs that this worker can read."""

        def call(job: Job) -> Any:
            self._check(job)
            return handler(job)

        def call_with_batch(jobs: list[Job]) -> Any:
            unreadable = {job: error for job in jobs if (error := self._problem_of(job))}
            if not unreadable:
                return handler(jobs)
            batch = _PartialBatch(handler, jobs, unreadable)
            return batch.run_async() if is_async else batch.run()

        return call_with_batch if takes_batches else call

    def _check(self, job: Job) -> None:
        # `on_failure` must be called even for a job whose data cannot be read.
        is_failure_call = job._extras is not None and job._extras.failed_job is not None
        if not (is_failure_call or self._is_shared()):
            return
        try:
            task = task_of(function_for(self._call, job))
            if task is not None:
                task._check_job(job)
            elif (check_more := self._check_more()) is not None:
                check_more(job)
            elif not is_failure_call and may_have_classes(self._serializer, job._row[DATA] or b""):
                job.data  # noqa: B018
        except (SerializationError, TypeError, UnrecoverableError) as error:
            unreadable_of(error, job.id)
            raise

    def _problem_of(self, job: Job) -> Exception | None:
        try:
            self._check(job)
        except SerializationError as error:
            return error
        return None


class _PartialBatch:
    """Calls a batch handler without the unreadable jobs. The result has an entry for each job."""

    def __init__(self, handler: Handler, jobs: list[Job], unreadable: dict[Job, Exception]) -> None:
        self._handler = handler
        self._unreadable = unreadable
        self._jobs = [job for job in jobs if job not in unreadable]
        self._given = self._jobs.copy()

    def run(self) -> dict[Job, Any]:
        try:
            results = self._handler(self._given) if self._jobs else None
        except Exception as error:  # It must fail only the jobs that the handler has got.
            results = dict.fromkeys(self._jobs, error)
        return self._merged(results)

    async def run_async(self) -> dict[Job, Any]:
        try:
            results = self._handler(self._given) if self._jobs else None
            results = await results if isawaitable(results) else results
        except Exception as error:  # It must fail only the jobs that the handler has got.
            results = dict.fromkeys(self._jobs, error)
        return self._merged(results)

    def _merged(self, results: Any) -> dict[Job, Any]:
        return {**results_by_job(results, self._jobs, self._given), **self._unreadable}


class UnreadableJobs:
    """Decides for one worker whether a job that it cannot read is postponed or fails."""

    def __init__(self, manager: Manager, extensions: Callable[[], Extensions]) -> None:
        self._manager = manager
        self._extensions = extensions
        self._lock = make_lock("unreadable jobs", LEAF)
        self._warned: set[str] = set()

    def delay_ms(self, job: Job, error: BaseException) -> int | None:
        """Returns for how long to postpone a job whose run has failed. Returns `None` if the
        failure counts: the worker could read the job, or no other worker is likely to."""
        if type(error) is ForeignRowError:
            return error.delay_ms
        if unreadable_of(error) != job.id:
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
