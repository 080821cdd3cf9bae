"""Tells a caller that its job waits because no worker runs, and where it has looked for one."""

from __future__ import annotations

import logging
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from bunqueue_py._util.log_calls import log
from bunqueue_py._util.threads import spawn
from bunqueue_py.engines.interface import Engine
from bunqueue_py.engines.rules.explain import NO_WORKER
from bunqueue_py.errors import BunqueueError, WaitTimeoutError
from bunqueue_py.job import Job, id_of_job
from bunqueue_py.types import JobState

_log = logging.getLogger("bunqueue_py.jobs")

WARN_AFTER_MS = 10_000
"""A wait without a timeout checks after this long whether a worker runs."""
GATHER_S = 0.25
"""The waits that become due within this time share one check."""


class MissingWorker:
    """`file`: the absolute path of the manager's file, if the program has named it by a relative
    path. A worker that was started in another folder then uses another file."""

    def __init__(self, engine: Callable[[], Engine], file: str | None = None) -> None:
        self._engine = engine
        self._file = file
        self._warned_queues: set[str] = set()
        #: the awaited jobs, or their ids, for the next check
        self._due: deque[Job | str] = deque()
        self._checking = threading.Lock()

    def with_file(self, reasons: str) -> str:
        """Adds the file to an engine's reasons why a job waits, if one of them is that no worker
        runs. The engine may be in another process, which does not know how the path was given."""
        if self._file is None or NO_WORKER not in reasons:
            return reasons
        return f"{reasons}; this process uses the file {self._file}, and a worker must use the same"

    @contextmanager
    def naming_file(self) -> Iterator[None]:
        """Applies `with_file` to a `WaitTimeoutError` of the block."""
        try:
            yield
        except WaitTimeoutError as error:
            error.args = (self.with_file(str(error)),)
            raise

    def check_soon(self, job: Job | str) -> None:
        """Has another thread warn, once for each queue, if no worker runs for that job. A `gather`
        calls this thousands of times at once, on an event loop that may also run handlers."""
        if isinstance(job, Job) and job.queue in self._warned_queues:
            return
        self._due.append(job)
        if not self._checking.locked():
            with suppress(RuntimeError):  # The wait must go on if no thread can be started.
                spawn("missing-worker", self._check_due)

    def _check_due(self) -> None:
        while self._due and self._checking.acquire(blocking=False):
            try:
                threading.Event().wait(GATHER_S)
                with suppress(BunqueueError):  # The storage is unavailable, or the manager closed.
                    self._check([self._due.popleft() for _ in range(len(self._due))])
            finally:
                self._checking.release()

    def _check(self, jobs: list[Job | str]) -> None:
        engine = self._engine()
        workers = [worker for worker in engine.worker_infos() if not worker.stale]
        settled_queues = self._warned_queues.union(*(worker.queues for worker in workers))
        for awaited in jobs:
            if isinstance(awaited, Job) and awaited.queue in settled_queues:
                continue
            job = engine.get_job(id_of_job(awaited))
            if job is None or job.state is JobState.ACTIVE or job.finished_at is not None:
                continue
            if job.queue not in settled_queues:
                settled_queues.add(job.queue)
                self._warn(job)

    def _warn(self, job: Job) -> None:
        self._warned_queues.add(job.queue)
        log(
            _log,
            logging.WARNING,
            "a caller waits for the result of job %r (%s) without a timeout, but %s. Start "
            "one with `bunqueue-py run` or `with tasks.workers():`",
            job.name,
            job.id,
            self.with_file(f"{NO_WORKER} {job.queue!r}"),
        )
