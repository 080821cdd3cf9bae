"""A shard is a number of queues under one lock. `ShardMap` has all shards of a manager."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from heapq import heappop, heappush
from itertools import count
from typing import TYPE_CHECKING

from bunqueue_py.core.engine.error_texts import closed_error
from bunqueue_py.core.engine.latency import RunTimes
from bunqueue_py.core.engine.throughput import PullCounter
from bunqueue_py.core.memory.shard.deadlines import CONFIRM_MS, Deadlines
from bunqueue_py.core.memory.shard.dirty import Dirty
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.model.failure_calls import QUEUE_SUFFIX
from bunqueue_py.core.model.figures import Totals
from bunqueue_py.core.util.locks import SHARD, make_lock
from bunqueue_py.errors import ForkedManagerError

if TYPE_CHECKING:
    from bunqueue_py.core.engine.waiters import Waiter
    from bunqueue_py.core.memory.shard.counters import MinuteCounters
    from bunqueue_py.core.writer import Recorder


OPEN, CHANGING, CLOSED, FORKED = range(4)


class Shard:
    """A lock, and the state that it guards.

    `status` is OPEN in normal operation, and CHANGING during a transaction or after an interrupted
    one (see `core/memory/ops/locking.py`). CLOSED and FORKED shards refuse every call.

    - `completions`: number of jobs completed so far.
    - `finished`, `finished_bytes`: number and size of the completed jobs that are kept.
    - `trim_mask`, `trim_bytes`: when the limits on the completed jobs are checked: if
      `completions & trim_mask == 0`, or if `finished_bytes` exceeds `trim_bytes`.
    - `watched`: by job id, the callers that wait for the job's outcome.
    - `after`: functions to call after the release of the lock.
    """

    __slots__ = (
        "after",
        "backlog_bytes",
        "completions",
        "confirm_ms",
        "dead_bytes",
        "deadlines",
        "deleted_counters",
        "deleted_totals",
        "pulls",
        "dirty",
        "durable_id",
        "finished",
        "finished_bytes",
        "trim_bytes",
        "trim_mask",
        "first_event_seq",
        "follow_up",
        "status",
        "closed_error",
        "step_child_commit",
        "has_lost_jobs",
        "has_deleted_durable_jobs",
        "index",
        "journal",
        "last_tail_seq",
        "lock",
        "oldest_completed",
        "prefetches",
        "queues",
        "review_above",
        "times",
        "unsaved_counters",
        "watched",
    )

    def __init__(self, index: int, confirm_ms: int = CONFIRM_MS) -> None:
        self.index = index
        #: How much longer a run with an overdue heartbeat may stay silent before it is stalled.
        self.confirm_ms = confirm_ms
        self.lock = make_lock(f"shard {index}", SHARD + index)
        self.status = OPEN
        #: makes the error that a call gets once the shard is closed
        self.closed_error: Callable[[], Exception] = closed_error
        self.queues: dict[str, QueueState] = {}
        self.deadlines = Deadlines()
        self.completions = 0
        self.finished = 0
        #: Whether a job was ever pulled whose earlier run was lost, as in a crash. The start of
        #: such a job must be saved before it runs. While this is false, pulls skip that check.
        self.has_lost_jobs = False
        #: While this is false, no tombstone of the shard is that of a durable job.
        self.has_deleted_durable_jobs = False
        #: One (queue name, job ids) pair for each row that `mark_prefetched` has stored. Such a row
        #: lists jobs that a worker has claimed ahead of running them.
        self.prefetches: list[tuple[str, list[str]]] = []
        #: The number of the commit that saves the latest child job added by `steps.start`, or 0 if
        #: there was none. Child jobs wait for this commit before they run.
        self.step_child_commit = 0
        #: The highest admission number that a former tail has had; 0 if there never was a tail.
        self.last_tail_seq = 0
        #: the first event sequence number of a new queue
        self.first_event_seq = 0
        #: the changes that have yet to be written; `None` if there is no file
        self.dirty: Dirty | None = None
        #: the job for which the current transaction must wait for the disk; see `require_commit`
        self.durable_id: str | None = None
        #: What the current transaction calls after the release of the lock. Unlike the functions in
        #: `after`, it is never left to another thread.
        self.follow_up: Callable[[], None] | None = None
        #: the journal that all shards share; `None` unless a thread writes to a file
        self.journal: Recorder | None = None
        #: how long jobs waited and ran; `None` unless `measure_times` is on
        self.times: RunTimes | None = None
        self.finished_bytes = 0
        self.trim_mask = 0
        self.trim_bytes = 0
        #: the size of the data of the unfinished jobs
        self.backlog_bytes = 0
        #: about what the dead letters hold, apart from their logs
        self.dead_bytes = 0
        #: When `backlog_bytes` exceeds this threshold, `Backlog.review` must check the total of all
        #: shards. That call also sets the next threshold.
        self.review_above: float = 0
        self.oldest_completed = OldestCompleted()
        #: An ordered set of the queues whose per-minute counters have changed, and have not been
        #: passed to `dirty` for saving yet.
        self.unsaved_counters: dict[QueueState, None] = {}
        #: the counters of deleted queues by name; the oldest ones are deleted if there are too many
        self.deleted_counters: dict[str, MinuteCounters] = {}
        #: the sum of the totals of all deleted queues
        self.deleted_totals = Totals()
        self.pulls = PullCounter()
        self.watched: dict[str, list[Watcher]] = {}
        self.after: deque[Callable[[], None]] = deque()

    def queue(
        self,
        queues: dict[str, QueueState],
        name: str,
        on_create: Callable[[QueueState], None] = lambda _: None,
    ) -> QueueState:
        """Returns the named queue, and creates it if necessary. The name must be valid.

        A new queue is passed to `on_create` before it is added to `queues`, which has the queues of
        all shards. The caller holds the lock.
        """
        queue = self.queues.get(name)
        if queue is None:
            self.refuse()
            queue = QueueState(name, self)
            queue.event_seq = self.first_event_seq
            self.queues[name] = queue
            on_create(queue)
        # Reset `deleted`, in case Ctrl-C interrupted a deletion of the queue after it set this
        # flag.
        queue.deleted = False
        queues[name] = queue
        return queue

    def call_after(self) -> None:
        """Calls the functions in `after`. The caller has released the lock."""
        while self.after:
            try:
                call = self.after.popleft()
            except IndexError:  # another thread has taken it
                return
            call()

    def refuse(self) -> None:
        """Raises the error of a closed or forked manager; does nothing if it is neither."""
        if self.status == FORKED:
            raise ForkedManagerError(
                "this manager was opened before the process forked; open a new QueueManager in "
                "the child"
            )
        if self.status == CLOSED:
            raise self.closed_error()


class OldestCompleted:
    """Finds the queue of the shard that has the oldest completed job.

    A heap of (time, number, queue). Each queue with completed jobs has an entry that is no later
    than its oldest job; entries may be out of date. A change is O(log n), and finding the first
    queue does not visit the others. `old` is the previous heap while a new one is being built,
    queue by queue.
    """

    __slots__ = ("heap", "numbers", "old")

    def __init__(self) -> None:
        self.heap: list[tuple[int, int, QueueState]] = []
        self.old: list[tuple[int, int, QueueState]] = []
        self.numbers = count(1)

    def __len__(self) -> int:
        return len(self.heap) + len(self.old)

    def push(self, queue: QueueState) -> None:
        """Adds an entry for the queue's oldest completed job, if it has one."""
        record = queue.completed.oldest()
        if record is not None:
            heappush(self.heap, (record.entered_ms, next(self.numbers), queue))

    def pop(self) -> QueueState | None:
        """Removes and returns the queue with the oldest completed job, or `None`. The caller must
        `push` the queue again if it leaves any completed jobs in the queue."""
        while heap := self._first():
            noted, _, queue = heappop(heap)
            oldest = queue.completed.oldest()
            if oldest is None:
                continue
            if oldest.entered_ms <= noted:
                return queue
            heappush(self.heap, (oldest.entered_ms, next(self.numbers), queue))
        return None

    def next_ms(self) -> int | None:
        """Returns a lower bound for when the oldest completed job finished, or `None` if the heap
        is empty. It is only a bound, because the first entry's job may have been deleted."""
        heap = self._first()
        return heap[0][0] if heap else None

    def begin_rebuild(self) -> None:
        """Starts to rebuild the heap. The caller must then `push` every queue and call
        `end_rebuild`.

        If an exception interrupted the previous rebuild, the partly built heap is kept.
        """
        if not self.old:
            self.old, self.heap = self.heap, []

    def end_rebuild(self) -> list[tuple[int, int, QueueState]]:
        """Ends the rebuild. Returns the old heap, for the caller to free it outside the lock."""
        before, self.old = self.old, []
        return before

    def _first(self) -> list[tuple[int, int, QueueState]]:
        heap = self.heap
        old = self.old
        return old if old and (not heap or old[0] < heap[0]) else heap


class Watcher:
    """A thread or coroutine that waits for a job's outcome.

    `outcome` is set once: ("completed", encoded result or None), ("evicted", None),
    ("failed", Failure), ("held", Hold), ("removed", None) or ("closed", None). A thread waits on
    `waiter`. For a coroutine, `loop_call` wakes its event loop. That runs code which is not ours,
    so it is called after the release of the shard's lock.
    """

    __slots__ = ("loop_call", "outcome", "waiter")

    def __init__(self, waiter: Waiter | None, loop_call: Callable[[], None] | None = None) -> None:
        self.waiter = waiter
        self.loop_call = loop_call
        self.outcome: tuple[str, object] | None = None

    def resolve(self, shard: Shard, kind: str, value: object) -> None:
        """Sets the outcome, if there is none yet, and wakes the thread or coroutine. The repair of
        a shard after an interrupted change may call this again, so `loop_call` must tolerate a
        second call."""
        if self.outcome is None:
            self.outcome = (kind, value)
        if self.waiter is not None:
            self.waiter.wake()
        if self.loop_call is not None:
            shard.after.append(self.loop_call)


def fnv1a32(data: bytes) -> int:
    """The 32-bit FNV-1a hash (Fowler, Noll, Vo; offset basis 2166136261, prime 16777619).

    >>> hex(fnv1a32(b"a"))
    '0xe40c292c'
    """
    value = 0x811C9DC5
    for byte in data:
        value = (value ^ byte) * 0x01000193 & 0xFFFFFFFF
    return value


class ShardMap:
    """All shards of a manager.

    - `shards`: those of the application's queues. Their number is a power of two and never changes.
    - `deliveries`: the shard of the webhooks' queues, which is last in the order of locks.
    - `stored`: all of these, by their index.
    """

    __slots__ = ("_mask", "deliveries", "shards", "stored")

    def __init__(self, count: int, confirm_ms: int = CONFIRM_MS, *, measured: bool = False) -> None:
        self.shards = tuple(Shard(i, confirm_ms) for i in range(count))
        for shard in self.shards if measured else ():
            shard.times = RunTimes()
        self._mask = count - 1
        self.deliveries = Shard(count)
        self.stored = (*self.shards, self.deliveries)

    def of(self, queue: str) -> Shard:
        """Returns the shard of a queue, by its name. A queue of failure calls shares the shard of
        the queue that it reports on, so that a failure and its call are one change."""
        while queue.endswith(QUEUE_SUFFIX):
            queue = queue.removesuffix(QUEUE_SUFFIX)
        return self.shards[fnv1a32(queue.encode()) & self._mask]
