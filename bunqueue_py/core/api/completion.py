"""`as_completed`: waits for many jobs at once."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Generator, Iterable, Iterator, Sized
from contextlib import suppress
from itertools import islice
from typing import Any, TypeVar

from bunqueue_py._arguments import shown, timeout_to_ms
from bunqueue_py.core.api.awaiting import awaiting
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.api.sequence_waits import hold_before, refuse_own_sequence
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import checked_int, checked_iterable
from bunqueue_py.core.model.events import RawEvent
from bunqueue_py.core.model.mailbox import DirectMailbox
from bunqueue_py.core.model.options import MAX_BATCH, WINDOW
from bunqueue_py.core.model.states import FINISHED
from bunqueue_py.errors import (
    JobFailedError,
    JobNotFoundError,
    ResultExpiredError,
    SequenceHeldError,
    SerializationError,
    ValidationError,
    WaitTimeoutError,
)
from bunqueue_py.types import Duration

_J = TypeVar("_J", bound=Job)

RECHECK_MS = 1_000
"""How long `as_completed` waits for an event before it reads the states of all its jobs again.
Events alone are not enough: `obliterate`, for example, removes jobs without an event for each.
Events can also be lost in an outage, or when another process takes over a shared database file."""

_OUTCOMES = (
    JobFailedError,
    JobNotFoundError,
    ResultExpiredError,
    SequenceHeldError,
    SerializationError,
)
"""The errors with which a wait for a result ends, unless it times out."""
_ENDINGS = frozenset({"completed", "failed", "cancelled", "removed"})


def as_completed(
    jobs: Iterable[_J], timeout: Duration | None = None, *, window: int = WINDOW
) -> Generator[_J, None, None]:
    """Yields each job, refreshed, when it has completed, failed permanently or been removed. Its
    `result()` then returns or raises at once. The jobs must all belong to the same manager.

    If `jobs` is a list, all its jobs are awaited at once. From a generator, at most `window` jobs
    are awaited at a time, so a generator that adds jobs may be of any length. Raises
    `WaitTimeoutError` if jobs are still unfinished after `timeout`, which starts when the first job
    is taken from `jobs`, and `SequenceHeldError` if dead letters hold all that are left.

    >>> from bunqueue_py import Queue, QueueManager, Worker
    >>> with QueueManager() as manager, Worker("sums", lambda job: sum(job.data), manager=manager):
    ...     jobs = [Queue("sums", manager).add("add", [n, n]) for n in range(3)]
    ...     sorted(job.result() for job in as_completed(jobs, timeout=10))
    [0, 2, 4]
    """
    checked_int(window, "window", 1, MAX_BATCH)
    size = max(1, len(jobs)) if isinstance(jobs, Sized) else window
    return _as_completed(iter(checked_iterable(jobs, "jobs")), size, timeout_to_ms(timeout))


def _as_completed(
    jobs: Iterator[_J], window: int, timeout_ms: int | None
) -> Generator[_J, None, None]:
    for first in jobs:
        manager = _manager_of(first)
        watch = _Watch(manager, timeout_ms)
        try:
            watch.add(first)
            while True:
                for job in islice(jobs, max(0, window - len(watch.pending))):
                    watch.add(job)
                if not watch.pending:
                    return
                yield watch.next_ended()
        finally:
            manager._outside_locks(watch.unsubscribe)


def _manager_of(job: Any) -> Manager:
    if not isinstance(job, Job):
        raise ValidationError(f"jobs must be Job objects, not {shown(job)}")
    # A job that was added in a transaction has a proxy in place of its manager.
    manager = vars(job._manager).get("manager", job._manager)
    if not isinstance(manager, Manager) or manager._is_readonly:
        raise ValidationError(f"{job!r} cannot be waited for: it is not from a QueueManager")
    return manager


class _Watch:
    """Watches the jobs of one `as_completed` call until they end. An event only says which job to
    read again; the job's state decides whether it has ended."""

    def __init__(self, manager: Manager, timeout_ms: int | None) -> None:
        self._manager = manager
        self._now = manager.backend.clock.timeline_ms
        self._deadline = None if timeout_ms is None else self._now() + timeout_ms
        self.pending: dict[str, Any] = {}
        self._to_read: deque[str] = deque()
        #: A lock that serves as a signal: the waiting thread blocks on it, and `_note_event`
        #: releases it after adding an id to `_to_read`.
        self._wakeup = threading.Lock()
        self.unsubscribe = manager.backend.listen(DirectMailbox(self._note_event), None, _ENDINGS)

    def _note_event(self, event: RawEvent) -> None:
        job_id = event[2]
        if job_id is not None and job_id in self.pending:
            self._to_read.append(job_id)
            with suppress(RuntimeError):  # An earlier event has already released the lock.
                self._wakeup.release()

    def add(self, job: Job) -> None:
        if _manager_of(job) is not self._manager:
            raise ValidationError("jobs must all be of one manager")
        refuse_own_sequence(self._manager.backend, job.id)
        self.pending[job.id] = job
        self._to_read.append(job.id)

    def next_ended(self) -> Any:
        pause_ms = RECHECK_MS
        while True:
            self._wakeup.acquire(False)
            began = self._now()
            while self._to_read:
                job = self.pending.get(self._to_read.popleft())
                if job is not None and _has_ended(job):
                    return self.pending.pop(job.id)
            # Pause at least ten times as long as the reads took, so that reading takes at most a
            # tenth of the time.
            pause_ms = max(pause_ms, 10 * (self._now() - began))
            self._wait(pause_ms)

    def _first_not_held(self) -> Any:
        """Raises `SequenceHeldError` if dead letters hold all the jobs that are left."""
        holds = []
        for job in self.pending.values():
            hold = job.sequence and hold_before(self._manager.backend, job.id)
            if not hold:
                return job
            holds.append(hold)
        raise holds[0].error()

    def _wait(self, pause_ms: int) -> None:
        engine = self._manager.backend
        left_ms = None if self._deadline is None else self._deadline - self._now()
        if left_ms is not None and left_ms <= 0:
            raise WaitTimeoutError(
                f"{len(self.pending):,} job(s) did not finish within the time given, such as "
                f"{next(iter(self.pending))}"
            )
        if not engine.runs_threads:
            if self._manager._run_jobs_until(lambda: bool(self._to_read)):
                return
            # A test `Harness` has no background threads that could finish the jobs. So call
            # `result()` on one pending job: that call runs handlers itself, or raises an error that
            # says why the job can never finish.
            job = self._first_not_held()
            with suppress(*_OUTCOMES):
                job.result(left_ms and left_ms / 1000)
        else:
            with awaiting(self.pending):
                if engine.clock.wait(self._wakeup, min(pause_ms, left_ms or pause_ms)):
                    return
            self._first_not_held()
        self._to_read.extend(self.pending)


def _has_ended(job: Job) -> bool:
    try:
        return job.refresh().state in FINISHED
    except JobNotFoundError:
        return True
