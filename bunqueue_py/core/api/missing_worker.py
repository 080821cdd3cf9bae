"""Tells a caller that its job waits because no worker runs, and which file a worker must use."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING

from bunqueue_py.core.job import Job, id_of_job
from bunqueue_py.core.model.states import NO_WORKER
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.errors import BunqueueError, WaitTimeoutError
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.core.engine.interface import Engine


_log = get_logger("bunqueue_py.jobs")

WARN_AFTER_MS = 10_000
"""A wait without a timeout checks after this long whether a worker runs."""
_PAUSE_MS = 1_000
"""The shortest time between two checks of a queue."""


class MissingWorker:
    """Logs a warning when a caller waits for jobs that no worker will run.

    `file` is the absolute path of the manager's file, if the program has named it by a relative
    path. Messages then name the file, since a worker that was started in another folder uses
    another file.
    """

    def __init__(self, engine: Callable[[], Engine], file: str | None) -> None:
        self._engine = engine
        self.file = file
        self._warned_queues: set[str] = set()
        #: by queue, or `None` for jobs that are given by id: the earliest time of the next check
        self._next_check_ms: dict[str | None, int] = {}

    def with_file(self, reasons: str) -> str:
        """Returns `reasons`, the engine's text about why a job waits. If the text says that no
        worker runs, appends the path in `self.file`, if any. The engine cannot add the path, since
        it may run in another process, which does not know whether this one used a relative path."""
        if self.file is None or NO_WORKER not in reasons:
            return reasons
        return f"{reasons}; this process uses the file {self.file}, and a worker must use the same"

    @contextmanager
    def naming_file(self) -> Iterator[None]:
        """Adds the file's path to a `WaitTimeoutError` that the block raises, if the error says
        that no worker runs."""
        try:
            yield
        except WaitTimeoutError as error:
            error.args = (self.with_file(str(error)),)
            raise

    def check_soon(self, job: Job | str) -> None:
        """Starts a check that warns, once for each queue, if no worker runs for that job."""
        queue = job.queue if isinstance(job, Job) else None
        self._start(queue, lambda: self._check(id_of_job(job)))

    def check_queue_soon(self, queue: str) -> None:
        """Starts a check that warns, once, if the queue has jobs and no worker."""
        self._start(queue, lambda: self._check_queue(queue))

    def _start(self, queue: str | None, check: Callable[[], None]) -> None:
        """The check runs on another thread, because the caller may be an event loop. One check
        stands for the others of its queue, because `asyncio.gather` can cause thousands at once."""
        now = self._engine().clock.timeline_ms()
        if queue in self._warned_queues or now < self._next_check_ms.get(queue, now):
            return
        self._next_check_ms[queue] = now + _PAUSE_MS
        with suppress(RuntimeError):  # The wait must go on if no thread can be started.
            spawn("missing-worker", check)

    def _check_queue(self, queue: str) -> None:
        engine = self._engine()
        try:
            if not engine.counts(queue).active:  # Otherwise another process may pull the jobs.
                engine.wait_until_empty(queue, 0)
        except BunqueueError as error:
            if NO_WORKER in str(error):
                self._warn(queue, f"until queue {queue!r} is empty")

    def _check(self, job_id: str) -> None:
        engine = self._engine()
        try:
            workers = engine.worker_infos()
            job = engine.get_job(job_id)
        except BunqueueError:  # The storage is unavailable, or the manager has closed.
            return
        if job is None or job.state is JobState.ACTIVE or job.finished_at is not None:
            return
        if not any(job.queue in worker.queues and not worker.stale for worker in workers):
            self._warn(job.queue, f"for the result of job {job.name!r} ({job.id})")

    def _warn(self, queue: str, awaited: str) -> None:
        if queue in self._warned_queues:
            return
        self._warned_queues.add(queue)
        _log.warning(
            "a caller waits %s without a timeout, but %s. Start one with `with worker:`, "
            "`with tasks.workers():` or `bunqueue-py run`",
            awaited,
            self.with_file(f"{NO_WORKER} {queue!r}"),
        )
