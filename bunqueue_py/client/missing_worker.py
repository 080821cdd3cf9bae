"""Tells a caller that its job waits because no worker runs, and where it has looked for one."""

from __future__ import annotations

import logging
from collections.abc import Iterator
from contextlib import contextmanager, suppress

from bunqueue_py._util.log_calls import log
from bunqueue_py.engines.interface import Engine
from bunqueue_py.engines.rules.explain import NO_WORKER
from bunqueue_py.errors import StorageError, WaitTimeoutError
from bunqueue_py.types import JobState

_log = logging.getLogger("bunqueue_py.jobs")

WARN_AFTER_MS = 10_000
"""A wait without a timeout checks after this long whether a worker runs."""


class MissingWorker:
    """`file`: the absolute path of the manager's file, if the program has named it by a relative
    path. A worker that was started in another folder then uses another file."""

    def __init__(self, file: str | None = None) -> None:
        self._file = file
        self._warned_queues: set[str] = set()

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

    def warn(self, engine: Engine, job_id: str) -> None:
        """Logs a warning, once for each queue, if no worker runs for that unfinished job."""
        with suppress(StorageError):  # The caller's wait must outlast an outage.
            job = engine.get_job(job_id)
            if job is None or job.state is JobState.ACTIVE or job.finished_at is not None:
                return
            if job.queue in self._warned_queues:
                return
            if any(job.queue in each.queues and not each.stale for each in engine.worker_infos()):
                return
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
