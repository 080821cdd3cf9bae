"""Tells a caller that its job waits because no worker runs, and which file a worker must use. Also
warns of a worker whose handlers all wait for jobs of their own queue."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

from bunqueue_py._util.concurrency.threads import spawn
from bunqueue_py._util.loggers import get_logger
from bunqueue_py.client.waiting.failed_setups import FailedSetups
from bunqueue_py.engines.interface import Engine
from bunqueue_py.engines.rules.explain import FREE_THE_SLOT, NO_WORKER
from bunqueue_py.errors import BunqueueError, WaitTimeoutError
from bunqueue_py.job import Job, current_job, id_of_job
from bunqueue_py.model.figures import WorkerInfo
from bunqueue_py.types import JobState

_log = get_logger("bunqueue_py.jobs")

WARN_AFTER_MS = 10_000
"""A wait without a timeout checks after this long whether a worker runs."""
GATHER_S = 0.25
"""How long the check for a missing worker is delayed, so that one check can cover all callers that
request it in that time."""


class MissingWorker:
    """Logs a warning when a caller waits for jobs that no worker will run.

    `file` is the absolute path of the manager's file, if the program has named it by a relative
    path. Messages then name the file, since a worker that was started in another folder uses
    another file.
    """

    def __init__(
        self, engine: Callable[[], Engine], setups: FailedSetups, file: str | None
    ) -> None:
        self._failed_setups = setups
        self.engine = engine
        self.file = file
        self._warned_queues: set[str] = set()
        #: jobs (or ids) whose results callers wait for, still to be checked for a missing worker
        self._due: deque[Job | str] = deque()
        self._checking = threading.Lock()
        #: The handlers that have waited a long time for another job's result, as
        #: `{handler's job id: awaited job id}`.
        self._awaited_by: dict[str, str] = {}
        self._blocked_queues: set[str] = set()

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

    def warn_of_queue(self, queue: str, reasons: str) -> None:
        """Warns, once for each queue, if the only reason why its jobs wait is that no worker runs.

        Does not warn if a pause or a limit also holds the jobs back. The program may then be taking
        jobs with its own `pull` loop, which needs no worker and is only held back too.
        """
        is_only_reason = NO_WORKER in reasons and "; " not in reasons
        if is_only_reason and queue not in self._warned_queues:
            self._warned_queues.add(queue)
            text = "wait_until_empty() has no timeout, and no job has started for about 10 s: %s"
            _log.warning(text, self.with_file(reasons))

    def check_soon(self, job: Job | str) -> None:
        """Schedules a check that warns, once for each queue, if no worker runs for that job.

        The check runs on another thread, because `asyncio.gather` can cause thousands of these
        calls at once, on an event loop that may also run handlers.
        """
        caller = current_job()
        if caller is not None and caller.queue not in self._blocked_queues:
            self._awaited_by[caller.id] = id_of_job(job)
        elif isinstance(job, Job) and job.queue in self._warned_queues:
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
        engine = self.engine()
        workers = [worker for worker in engine.worker_infos() if not worker.stale]
        if self._awaited_by:
            self._check_handlers(workers)
        settled_queues = self._warned_queues.union(*(worker.queues for worker in workers))
        # A worker that has stopped after a failed setup has already logged its error.
        settled_queues.update(self._failed_setups.errors())
        for awaited in jobs:
            if isinstance(awaited, Job) and awaited.queue in settled_queues:
                continue
            job = engine.get_job(id_of_job(awaited))
            if job is None or job.state is JobState.ACTIVE or job.finished_at is not None:
                continue
            if job.queue not in settled_queues:
                settled_queues.add(job.queue)
                self._warn(job)

    def _check_handlers(self, workers: list[WorkerInfo]) -> None:
        for ended in set(self._awaited_by).difference(*(worker.job_ids for worker in workers)):
            del self._awaited_by[ended]
        for worker in workers:
            queue = worker.queues[0]
            peers = [peer for peer in workers if queue in peer.queues]
            if queue in self._blocked_queues or any(p.active < p.concurrency for p in peers):
                continue
            # Skip a queue whose workers can run only one job in total. In that case, the engine has
            # already warned that the handler waits for its own queue.
            if sum(peer.concurrency for peer in peers) > 1 and self._is_blocked(worker):
                self._blocked_queues.add(queue)
                text = (
                    "all handlers of worker %r wait for jobs of their own queue %r, which has no "
                    "free slot to run those jobs: %s"
                )
                _log.warning(text, worker.name, queue, FREE_THE_SLOT)

    def _is_blocked(self, worker: WorkerInfo) -> bool:
        awaited = [self._awaited_by[each] for each in worker.job_ids if each in self._awaited_by]
        return 0 < worker.concurrency <= len(awaited) and all(
            job is not None
            and job.queue in worker.queues
            and job.finished_at is None
            and (job.state is not JobState.ACTIVE or job.id in worker.job_ids)
            for job in map(self.engine().get_job, awaited)
        )

    def _warn(self, job: Job) -> None:
        self._warned_queues.add(job.queue)
        _log.warning(
            "a caller waits for the result of job %r (%s) without a timeout, but %s. Start "
            "one with `bunqueue-py run` or `with tasks.workers():`",
            job.name,
            job.id,
            self.with_file(f"{NO_WORKER} {job.queue!r}"),
        )
