"""`WorkerRegistry`: the workers of a manager."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import NamedTuple, Protocol
from weakref import WeakKeyDictionary

from bunqueue_py.core.engine.runs import HandlerScan
from bunqueue_py.core.model.request_types import DurationMs
from bunqueue_py.core.util.locks import LEAF, holds_engine_locks, make_lock


class RunningHandler(NamedTuple):
    """A handler that has not returned yet. Times are in ms."""

    job_id: str
    token: str | None
    started_ms: int | None
    timeout_ms: int | None
    lease_ms: DurationMs


class WorkerStatus(Protocol):
    """A worker's current state and counters. Any thread may read them, without a lock."""

    @property
    def name(self) -> str:
        """The name of the worker, which is also the lock owner of its jobs."""

    @property
    def concurrency(self) -> int:
        """How many jobs the worker may run at once."""

    @property
    def waits_for_pool(self) -> bool:
        """Whether a job is ready, but the worker's pool has no free slot."""

    @property
    def fill_ms(self) -> int:
        """How long the worker leaves ready jobs in the queue, so that its batch can fill."""

    @property
    def active(self) -> int:
        """How many jobs the worker has claimed and not finished, whether started or not."""

    @property
    def busy(self) -> int:
        """How many of the worker's handlers are running and count against `concurrency`."""

    @property
    def processed(self) -> int:
        """How many jobs the worker has completed."""

    @property
    def failed(self) -> int:
        """How many of the worker's runs have failed."""

    @property
    def paused(self) -> bool:
        """Whether the worker itself is paused."""

    def opens_ms(self, now: int) -> int | None:
        """When the worker's own rate limit allows the next job; `None` if it allows one now."""

    @property
    def loop(self) -> object | None:
        """The event loop that the worker's handlers run on; `None` for threads and processes."""

    @property
    def alive(self) -> bool:
        """Whether any of the worker's threads, processes or event loops still exists."""

    @property
    def last_seen_ms(self) -> int:
        """When the worker last showed that it is alive. Meaningful only while it holds jobs."""

    @property
    def problem(self) -> str | None:
        """Why the worker cannot run jobs or delays them, for `health()`; normally `None`."""

    @property
    def hung(self) -> dict[str | None, bool]:
        """The handlers that still run after their timeout, keyed by the job's lock token. A value
        is true if the handler no longer counts against `concurrency`, so that another job can run
        in its place."""

    def running(self) -> Sequence[RunningHandler]:
        """The handlers that have not returned."""


@dataclass(eq=False, slots=True, repr=False)
class WorkerEntry:
    """The registry's record of one worker.

    - `declarations`: see `WorkerInfo`.
    - `process`: the number of its process if that is a connected one, and otherwise 0.
    - `lost_ms`: when the worker was found dead.
    - `heard_ms`: the last heartbeat of its process, if that sends heartbeats while idle.
    - `suspected_ms`: when its heartbeats were first found to be overdue.
    - `stale_ms`: when a later check confirmed this, and reported the worker as stale.
    """

    id: str
    queue: str
    status: WorkerStatus
    host: str
    pid: int
    started_ms: int
    declarations: tuple[str, str] | None
    process: int = 0
    heard_ms: int | None = None
    lost_ms: int | None = None
    suspected_ms: int | None = None
    stale_ms: int | None = None

    def seen_ms(self, now: int) -> int:
        """Returns when the worker was last seen alive. That is the time of its last heartbeat, or
        now for an idle worker that sends none."""
        if self.lost_ms is not None:
            return self.lost_ms
        if self.heard_ms is not None:
            return min(now, max(self.heard_ms, self.status.last_seen_ms))
        return min(now, self.status.last_seen_ms) if self.status.active else now

    def busy_since_ms(self) -> int | None:
        """Returns when the worker's longest-running handler started, or `None`. Ignores hung
        handlers that no longer count against `concurrency`."""
        hung = self.status.hung
        starts = (run.started_ms for run in self.status.running() if not hung.get(run.token))
        return min(filter(None, starts), default=None)


@holds_engine_locks
class WorkerRegistry:
    """The workers that have started and not left, by id, in the order in which they started."""

    def __init__(self) -> None:
        self._lock = make_lock("workers", LEAF)
        self._entries: dict[str, WorkerEntry] = {}
        #: workers that were created and neither started nor closed, with their queues
        self._unstarted: WeakKeyDictionary[object, str] = WeakKeyDictionary()
        #: The cached result of the latest scan of each worker's running handlers.
        self.scans: WeakKeyDictionary[WorkerStatus, HandlerScan] = WeakKeyDictionary()

    def __len__(self) -> int:
        return len(self._entries)

    def created(self, worker: object, queue: str) -> None:
        """Notes that a worker was created. It may never be started."""
        with self._lock:
            self._unstarted[worker] = queue

    def started_or_closed(self, worker: object) -> None:
        """Removes the worker from those that were created and never started."""
        with self._lock:
            self._unstarted.pop(worker, None)

    def waits_for_start(self, queue: str) -> bool:
        """Whether a worker of that queue was created and never started."""
        with self._lock:
            return queue in self._unstarted.values()

    def join(self, entry: WorkerEntry) -> None:
        """Adds a worker that has started."""
        with self._lock:
            self._entries[entry.id] = entry

    def leave(self, worker_id: str) -> WorkerEntry | None:
        """Removes a worker; returns `None` if it had left before."""
        with self._lock:
            return self._entries.pop(worker_id, None)

    def entries(self) -> list[WorkerEntry]:
        """All workers."""
        with self._lock:
            return list(self._entries.values())

    def of_queue(self, queue: str) -> list[WorkerEntry]:
        """The workers of that queue."""
        return [entry for entry in self.entries() if entry.queue == queue]

    def has_namesake(self, worker: WorkerEntry) -> bool:
        """Whether another living worker of the same process has this worker's name. Jobs are locked
        under that name, so they may then belong to the other worker."""
        others = (e for e in self.entries() if e is not worker and e.process == worker.process)
        return any(e.status.name == worker.status.name and e.lost_ms is None for e in others)
