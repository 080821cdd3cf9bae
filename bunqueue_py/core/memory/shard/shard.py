"""Shards, each a number of queues under one lock, and the listing of their jobs while they
change."""

from __future__ import annotations

from bisect import bisect_right
from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping
from heapq import heappop, heappush, merge, nsmallest
from itertools import count, dropwhile, islice
from operator import attrgetter
from typing import TYPE_CHECKING, NamedTuple

from bunqueue_py.core.engine.context import PullCounter, RunTimes
from bunqueue_py.core.engine.job_calls import closed_error
from bunqueue_py.core.memory.shard.deadlines import CONFIRM_MS, Deadlines, DelayedIndex, last_key_at
from bunqueue_py.core.memory.shard.dirty import Dirty
from bunqueue_py.core.memory.shard.finished import Finished
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import (
    LIMIT,
    SEQ_BITS,
    JobRecord,
    Lane,
    Stamped,
    seq_of,
    stamped,
)
from bunqueue_py.core.model.checks import UNSUCCESSFUL_STATES
from bunqueue_py.core.model.failure import QUEUE_SUFFIX
from bunqueue_py.core.model.figures import Totals
from bunqueue_py.core.util.locks import SHARD, make_lock
from bunqueue_py.errors import ForkedManagerError
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.core.engine.runs import Waiter
    from bunqueue_py.core.memory.shard.finished import MinuteCounters
    from bunqueue_py.core.writer import Recorder


# -- shard -----------------------------------------------------------------------------------------
# A shard is a number of queues under one lock. `ShardMap` has all shards of a manager.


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


# -- copies ----------------------------------------------------------------------------------------
# Copies the records of a state under the shard's lock, for a search that runs without the lock.
#
# Running Python code for each of a million records would hold the lock for up to a second. So a
# large copy takes whole containers, and its iterators skip the unwanted records later.


LARGE = 10_000


def copy_newest(
    queue: QueueState, state: JobState, now: int, wall: int, needed: int
) -> list[Iterator[Stamped]]:
    """Returns iterators over a copy of the queue's jobs in `state`. Each iterator yields its newest
    job first. Together they include at least the newest `needed` jobs."""
    if min(needed, queue.count_listed(state, now, wall)) > LARGE:
        if state in (JobState.WAITING, JobState.PRIORITIZED):
            return _ready(queue, now, wall, prioritized=state is JobState.PRIORITIZED)
        if state is JobState.DELAYED:
            return [_not_due(queue.delayed, now), _not_due(queue.by_wall_clock, wall)]
        if state in UNSUCCESSFUL_STATES:
            return [map(stamped, reversed(queue.unsuccessful(state).copy()))]
    return queue.streams(state, now, wall, newest_first=True, copy=needed)


def copy_finished(
    queue: QueueState, state: JobState, until_ms: int | None, needed: int
) -> list[JobRecord]:
    """Returns the oldest `needed` jobs in a finished state that had finished by `until_ms`."""
    if state is JobState.COMPLETED:
        records = queue.completed.first(needed)
    elif needed >= len(kept := queue.unsuccessful(state)):
        records = kept.copy()
    else:
        records = list(islice(kept.records.values(), needed))
    if until_ms is not None:
        del records[bisect_right(records, until_ms, key=attrgetter("entered_ms")) :]
    return records


def copy_soonest(
    queue: QueueState,
    state: JobState,
    now: int,
    wall: int,
    needed: int,
    keep: Callable[[JobRecord], bool] | None = None,
) -> list[Iterator[Stamped]]:
    """Returns iterators over a copy of the queue's delayed jobs, each with the soonest first, and
    stamped with their due times on the engine's clock. Together they include at least the soonest
    `needed` jobs for which `keep` holds."""
    assert state is JobState.DELAYED
    streams = []
    for index, index_now in ((queue.delayed, now), (queue.by_wall_clock, wall)):
        if not index.members:
            continue
        if needed <= LARGE + 1 and keep is None:
            members = {key: index.members[key] for key in index.next_keys(index_now, needed)}
        else:
            members = index.members.copy()
        streams.append(_by_due_time(members, last_key_at(index_now), now - index_now, keep))
    return streams


def _by_due_time(
    members: dict[int, JobRecord],
    last_due: int,
    shift: int,
    keep: Callable[[JobRecord], bool] | None,
) -> Iterator[Stamped]:
    kept = members if keep is None else (key for key, record in members.items() if keep(record))
    # Sort in parts, because sorting a million keys at once would hold the GIL for too long.
    keys = (key for key in kept if key > last_due)
    parts = list(iter(lambda: sorted(islice(keys, 10 * LARGE)), []))
    for key in merge(*parts):
        yield (key >> SEQ_BITS) + shift, key % LIMIT, members[key]


def _ready(queue: QueueState, now: int, wall: int, *, prioritized: bool) -> list[Iterator[Stamped]]:
    parts: list[Iterable[JobRecord]] = []
    parts += map(list, queue.ready.heap_streams(prioritized=prioritized, newest_first=True))
    if not prioritized:
        parts.append(_in_lane(queue.ready.lane, now))
        if queue.sequences is not None:
            # The iterator of an `OrderedDict` is several times slower, and has the same order.
            parts.append(reversed(list(dict.values(queue.sequences.behind))))
    if queue.groups is not None:
        parts += map(list, queue.groups.order.entered(prioritized=prioritized, newest_first=True))
    return [
        *(map(stamped, part) for part in parts),
        _due(queue.delayed, now, 0, prioritized=prioritized),
        _due(queue.by_wall_clock, wall, now - wall, prioritized=prioritized),
    ]


def _in_lane(lane: Lane, now: int) -> Iterator[JobRecord]:
    records = reversed(list(lane.records))
    if not lane.stale:
        return records
    # `lane.records` still has entries of jobs that are no longer waiting; skip them. This filter
    # runs later, without the lock, so keep the jobs that have started since the copy (after `now`).
    # Otherwise `cancel --all` would miss them.
    return (record for record in records if 0 < record.key < LIMIT or record.entered_ms > now)


def _due(index: DelayedIndex, now: int, shift: int, *, prioritized: bool) -> Iterator[Stamped]:
    keys = index.prioritized if prioritized else index.plain
    count = keys.bisect_left((now + 1) << SEQ_BITS)
    if count <= LARGE:
        return iter(list(index.due(now, shift, prioritized=prioritized, newest_first=True)))
    members = index.members.copy()
    due = reversed(keys[:count])
    return (((key >> SEQ_BITS) + shift, key % LIMIT, members[key]) for key in due)


def _not_due(index: DelayedIndex, now: int) -> Iterator[Stamped]:
    records = reversed(list(index.members.values()))
    return (stamped(record) for record in records if record.run_at_ms > now)


# -- pages -----------------------------------------------------------------------------------------
# Lists one queue's jobs page by page, while the jobs go on changing. The engine stores nothing
# between pages; a `Cursor` holds the position. Guarded by the shard's lock.
#
# The listing visits the states in this order, which is the reverse of a job's usual path: finished,
# blocked, active, delayed, behind in a sequence, ready, and ready in a group (first the FIFO lanes
# of all groups, then their heaps).
#
# A job that keeps its state and position is listed exactly once. A job that changes its state is
# never listed twice, because one of two things happens:
#
# - It moves to a state that the listing has already passed.
# - It gets a new sequence number: an admission number, or an arrival number in a heap of ready
#   jobs. The listing skips jobs whose numbers were assigned after it began.


_ARRIVAL = (1 << SEQ_BITS) - 1
DONE, DEAD, CANCELLED, BLOCKED, ACTIVE, DELAYED, WALL_CLOCK, BEHIND, LANE, HEAP = range(10)
GROUP_LANES, GROUP_HEAPS, END = range(10, 13)

_PAGES = 32
"""Finished, blocked and active jobs are searched from the start for each page. So they are listed
in at most 32 pages, or the total time would grow with the square of their number."""


class Cursor(NamedTuple):
    """The position of a listing.

    - `section`: the collection that is being listed, from `DONE` to `END`.
    - `key`: the last key that was listed in that section.
    - `time_ms`: for finished jobs, when the last listed job finished.
    - `seq`, `arrival`: the queue's latest sequence numbers when the listing began, for jobs that
      are admitted and for jobs that enter a heap of ready jobs. Jobs with higher numbers are
      skipped.
    - `group`: for grouped jobs, the number of the group that is being listed.
    """

    section: int
    key: int
    time_ms: int
    seq: int
    arrival: int
    group: int = 0


def first_page(queue: QueueState) -> Cursor:
    """Returns the cursor of a new listing.

    The caller must have moved all due jobs to the ready queue. Otherwise these jobs could move
    during the listing without a change of state, and be missed.
    """
    return Cursor(DONE, -1, -1, queue.seq, queue.arrivals.last)


def lane_at(queue: QueueState, at: Cursor) -> Lane | None:
    """Returns the lane in which the listing continues, if it does so in a lane."""
    if at.section == GROUP_LANES and queue.groups is not None:
        group = queue.groups.by_number.get(at.group)
        return None if group is None else group.ready.lane
    return queue.ready.lane if at.section == LANE else None


def after_lane(at: Cursor) -> Cursor:
    """Returns the position behind the lane that `at` is in."""
    if at.section == LANE:
        return at._replace(section=HEAP, key=-1)
    return at._replace(group=at.group + 1, key=-1)


def next_page(queue: QueueState, at: Cursor, limit: int) -> tuple[list[JobRecord], Cursor]:
    """Returns up to `limit` records, and the cursor for the next page. An empty page does not end
    the listing; it ends when the cursor's section is `END`.

    For finished, blocked and active jobs, `limit` is raised to at least 1/32 of their number.

    Takes O(limit), plus the search for the start of the page:

    - O(log n) for delayed jobs, the heap of ready jobs, and groups;
    - half a millisecond for a million ready jobs in a FIFO lane;
    - O(n) for finished, blocked and active jobs.

    The search rotates a lane temporarily. So it must run in `transact`, which repairs the shard
    after an exception.
    """
    if at.section in (GROUP_LANES, GROUP_HEAPS):
        return _grouped(queue, at, limit)
    section = at.section
    key = at.key
    time_ms = at.time_ms
    last: int | None
    if section in (DONE, DEAD, CANCELLED):
        unsuccessful = queue.dead if section == DEAD else queue.cancelled
        finished = queue.completed if section == DONE else unsuccessful.records
        records = _finished_after(finished, time_ms, key, limit)
        time_ms, last = _finish_order(records[-1]) if records else (-1, None)
    elif section in (BLOCKED, ACTIVE, BEHIND):
        members = {BLOCKED: queue.blocked, ACTIVE: queue.active, BEHIND: queue.behind}[section]
        records = _admitted_after(members, key, limit)
        last = _seq_or_0(records[-1]) if records else None
    elif section in (DELAYED, WALL_CLOCK):
        index = queue.delayed if section == DELAYED else queue.by_wall_clock
        records = index.after(key, limit)
        last = records[-1].key if records else None
    elif section == LANE:
        records = queue.ready.lane.after(key, limit)
        last = records[-1].key if records else None
    else:
        records, last = queue.ready.heap_after(key, limit)
        if last is None or last > at.arrival:
            records = _arrived(records, at)
            last = None
    records = _admitted_before_listing(records, at)
    if last is None:
        return records, at._replace(section=section + 1, key=-1, time_ms=-1)
    return records, at._replace(key=last, time_ms=time_ms)


def _grouped(queue: QueueState, at: Cursor, limit: int) -> tuple[list[JobRecord], Cursor]:
    """Returns the next page of the ready jobs that belong to groups, and the cursor after it. A
    page may span several groups.

    Checks at most `limit` groups, even if they have no ready jobs. Stops before a lane that has a
    tail, which the caller must read.
    """
    records: list[JobRecord] = []
    groups = queue.groups
    numbers = [] if groups is None else groups.numbered_from(at.group, limit + 1)
    for number in numbers[:limit]:
        group = None if groups is None else groups.by_number.get(number)
        if group is None or not len(group.ready):
            continue
        key: int | None = at.key if number == at.group else -1
        while key is not None:
            if len(records) >= limit or (at.section == GROUP_LANES and group.ready.lane.in_file):
                return records, at._replace(group=number, key=key)
            if at.section == GROUP_LANES:
                some = group.ready.lane.after(key, limit - len(records))
                key = some[-1].key if some else None
            else:
                some, key = group.ready.heap_after(key, limit - len(records))
                if key is not None and key > at.arrival:
                    some = _arrived(some, at)
                    key = None
            records += _admitted_before_listing(some, at)
    if len(numbers) <= limit:
        return records, at._replace(section=at.section + 1, group=0, key=-1)
    return records, at._replace(group=numbers[limit], key=-1)


def _arrived(records: list[JobRecord], at: Cursor) -> list[JobRecord]:
    return [record for record in records if record.key & _ARRIVAL <= at.arrival]


def _admitted_before_listing(records: list[JobRecord], at: Cursor) -> list[JobRecord]:
    return [record for record in records if _seq_or_0(record) <= at.seq]


def _admitted_after(members: Mapping[str, JobRecord], key: int, limit: int) -> list[JobRecord]:
    """Returns the next page of blocked or active jobs. They are listed by admission number, so that
    a job which is requeued and pulled again does not appear twice."""
    later = (record for record in members.values() if _seq_or_0(record) > key)
    return nsmallest(max(limit, len(members) // _PAGES), later, key=_seq_or_0)


def _finished_after(
    finished: Finished | dict[str, JobRecord], time_ms: int, key: int, limit: int
) -> list[JobRecord]:
    """Returns the page of finished jobs that follows the position (`time_ms`, `key`), sorted by
    finish time and then by admission number. `finished` is ordered by time only, so all jobs of the
    page's last millisecond are read before sorting."""
    limit = max(limit, len(finished) // _PAGES)
    records: list[JobRecord] = []
    for record in dropwhile(lambda r: r.entered_ms < time_ms, finished.values()):
        if len(records) >= limit and record.entered_ms > records[-1].entered_ms:
            break
        if _finish_order(record) > (time_ms, key):
            records.append(record)
    records.sort(key=_finish_order)
    return records[:limit]


def _seq_or_0(record: JobRecord) -> int:
    return seq_of(record) or 0


def _finish_order(record: JobRecord) -> tuple[int, int]:
    return record.entered_ms, _seq_or_0(record)
