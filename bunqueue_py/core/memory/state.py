"""`State`: all data of one engine, and its small registries. The functions in `ops` change it."""

from __future__ import annotations

import threading
from collections import OrderedDict, deque
from collections.abc import Callable, Container, Iterable, Sequence
from dataclasses import dataclass, fields
from functools import partial
from heapq import heappop, heappush
from math import inf
from typing import Any, NamedTuple, Protocol

from sortedcontainers import SortedSet

from bunqueue_py.core.clock import Clock, Ids, SystemLead
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.context import Context, NamedRetention, build_context
from bunqueue_py.core.engine.health import NORMAL_SHARE, Condition
from bunqueue_py.core.engine.loop import NEVER, Alarm, DueTime
from bunqueue_py.core.job import Job, JobManager
from bunqueue_py.core.memory.results import LogStore, ResultStore, TombstoneStore
from bunqueue_py.core.memory.schedules import Schedules
from bunqueue_py.core.memory.shard.heads import Heads
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import JobRecord
from bunqueue_py.core.memory.shard.shard import Shard, ShardMap
from bunqueue_py.core.memory.shard.tail import Tail
from bunqueue_py.core.model.job_record import REMOVED
from bunqueue_py.core.model.options import PerJobOptions
from bunqueue_py.core.model.rows import UNREAD, JobRow, row_of
from bunqueue_py.core.model.run import NO_RUN, new_run
from bunqueue_py.core.reader import Reader
from bunqueue_py.core.storage import (
    MAX_VALUE_BYTES,
    MemoryStorage,
    Storage,
    StoredTail,
    longest_value,
)
from bunqueue_py.core.util.locks import LEAF, RECALL, AnyLock, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.writer import Writer
from bunqueue_py.types import JobState

# -- backlog ---------------------------------------------------------------------------------------
# `Backlog`: notices when the unfinished jobs and the dead letters grow too large.


_log = get_logger("bunqueue_py.manager")


class Backlog:
    """Compares the size of all unfinished jobs, dead letters and undelivered events with
    `backlog_alarm_bytes`. It has its own lock, under which no other lock is taken.

    Adding a job should not have to sum up all shards. So the bytes that remain below the threshold
    are divided equally among the shards, and a shard calls `review` only when it has used up its
    share.
    """

    def __init__(self, context: Context, shards: ShardMap, logs: LogStore) -> None:
        self._context = context
        self._logs = logs
        self._shards = shards
        self._lock = make_lock("backlog", LEAF)
        self._is_large = False
        #: When the health checks run next. They call `review`, which notices when a large backlog
        #: has shrunk again.
        self.due = DueTime(context.alarm)

    def size(self) -> int:
        """The bytes of the data and steps of all unfinished jobs."""
        return sum(shard.backlog_bytes for shard in self._shards.shards)

    def dead_size(self) -> int:
        """The bytes that all dead letters hold, with their errors and logs."""
        return sum(shard.dead_bytes for shard in self._shards.shards) + self._logs.held_size

    def total_size(self) -> int:
        """The bytes that count towards the alarm, including those of the reserved queues."""
        return self.size() + self.dead_size() + self._shards.deliveries.backlog_bytes

    def review(self, held: Shard | None = None) -> str | None:
        """Returns a text for `health()` if the backlog is too large, and logs a warning when it
        becomes so. Also sets the size at which each shard asks for the next review.

        `held` is the shard whose lock the caller holds, if any. The warning is then logged after
        the release of that lock.
        """
        context = self._context
        bound = context.config.backlog_alarm_bytes
        with self._lock:
            sizes = [shard.backlog_bytes for shard in self._shards.stored]
            dead_size = self.dead_size()
            size = sum(sizes) + dead_size
            was_large = self._is_large
            is_large = self._is_large = size > (bound * NORMAL_SHARE if was_large else bound)
            part = inf if is_large else (bound - size) // len(sizes)
            for shard, own in zip(self._shards.stored, sizes, strict=True):
                shard.review_above = own + part
        if not is_large:
            return None
        self.due.arm(context.now() + context.periods.check_interval)
        *of_jobs, of_events = sizes
        others = f", and dead letters {dead_size:,} bytes" if dead_size else ""
        if of_events:
            others += f", and undelivered events of webhooks {of_events:,} bytes"
        problem = (
            f"the backlog is large: unfinished jobs hold {sum(of_jobs):,} bytes of data{others} "
            f"(backlog_alarm_bytes is {bound:,})"
        )
        if not was_large:
            advice = "Add workers, keep large data outside the jobs, or set max_backlog_bytes"
            if dead_size > size // 2:
                advice = "Retry or remove the dead letters"
            elif of_events > size // 2:
                advice = "Repair or remove the webhooks whose events wait"
            warn = partial(_log.warning, "%s. %s", problem, advice)
            if held is None:
                warn()
            else:
                held.after.append(warn)
        return problem


# -- dependencies ----------------------------------------------------------------------------------
# Which jobs wait for which others, and the outcomes that have not reached their dependents yet.


LIVE = -1
"""The state of a dependency that is pending, blocked or active."""
DONE, DEAD, GONE, FREED, KEPT, NEEDED, RETRIED, REVIEW_ALL, IDLE = range(9)
"""The kinds of `Effect`:

- `DONE`: the job has completed.
- `DEAD`: the job has failed permanently.
- `GONE`: the job was deleted without having completed.
- `FREED`: no dependent needs the job's tombstone any more.
- `KEPT`: a new or retried dependent needs the job's tombstone.
- `NEEDED`: a dependent needs the job's result, which only the file may have.
- `RETRIED`: the job had ended, and runs again.
- `REVIEW_ALL`: all dependencies must be checked again.
- `IDLE`: a dead letter depends on the job, so its result should be left to the file.
"""


class Effect(NamedTuple):
    """A change of job `job_id` that must be applied to its dependents. `queue`: the job's queue."""

    kind: int
    job_id: str
    queue: str


class Dependencies:
    """The dependents of each job, and the changes that have yet to be applied to them.

    - `dependents`: maps a job's id to the unfinished or failed jobs that depend on it, even if they
      no longer wait for it. The value is a plain id in the usual case of one dependent. It may be
      read without the lock, to skip jobs without dependents.
    - `pending`: the effects to apply, oldest first, by one thread at a time. An effect stays here
      until it is applied, so that an exception loses none. Applying one twice does no harm.
    - `apply_effects`: the function that applies them. The engine sets it.
    """

    def __init__(self) -> None:
        self._lock = make_lock("dependencies", LEAF)
        #: Held by the one thread that works through `pending`. Other threads only try the lock, and
        #: leave their entries to that thread if it is held.
        self._applying = threading.Lock()
        self._head: Effect | None = None
        self._since_ms = 0
        self.dependents: dict[str, str | dict[str, None]] = {}
        self.pending: deque[Effect] = deque()
        #: The time from which the scheduler thread applies the effects in `pending`, as a
        #: fallback. Until then, the threads that added the effects are expected to apply them.
        self.overdue_ms = 0
        self.apply_effects: Callable[[], object] = lambda: None

    def register(self, job_id: str, waits_for: Iterable[str]) -> None:
        """Makes the job a dependent of each job in `waits_for`."""
        with self._lock:
            dependents = self.dependents
            for other in waits_for:
                ids = dependents.setdefault(other, job_id)
                if not isinstance(ids, str):
                    ids[job_id] = None
                elif ids != job_id:
                    # A second dependent turns the plain id into a dictionary. Fill the dictionary
                    # before storing it, because other threads read without the lock.
                    dependents[other] = {ids: None, job_id: None}
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue

    def unregister(self, job_id: str, waited_for: Iterable[str]) -> list[str]:
        """Removes the job from the dependents of each job in `waited_for`. Returns the ids of the
        jobs that have lost their last dependent."""
        freed: list[str] = []
        with self._lock:
            dependents = self.dependents
            for other in waited_for:
                ids = dependents.get(other)
                if ids is job_id or ids == job_id:
                    del dependents[other]
                    freed.append(other)
                elif isinstance(ids, dict) and job_id in ids:
                    del ids[job_id]
                    if not ids:
                        del dependents[other]
                        freed.append(other)
                # This `continue` keeps the loop safe from Ctrl-C (see locking.md).
                continue
        return freed

    def waiting_for(self, job_id: str) -> list[str]:
        """The ids of the job's dependents."""
        ids = self.dependents.get(job_id, ())
        # `list()` copies the ids atomically, so no lock is needed.
        return [ids] if isinstance(ids, str) else list(ids)

    def everything(self) -> dict[str, tuple[str, ...]]:
        """Every job that has dependents, with their ids."""
        with self._lock:
            return {
                job_id: (ids,) if isinstance(ids, str) else tuple(ids)
                for job_id, ids in self.dependents.items()
            }

    # -- effects -----------------------------------------------------------------------------

    def begin(self, *, force: bool = False) -> bool:
        """Tries, without waiting, to get the exclusive right to apply the changes in `pending` to
        dependent jobs. If this returns true, the caller must call `end` later. With `force`, the
        caller takes over from a thread that was interrupted."""
        return self._applying.acquire(False) or force

    def end(self) -> None:
        """Lets other threads apply effects again. The caller must then check `pending` once more,
        because another thread may have added an effect and left it to the caller."""
        try:
            self._applying.release()
        except RuntimeError:
            # After `begin(force=True)`, two threads call `end`. The other thread has released the
            # lock.
            return

    def stuck_for(self, now: int) -> int:
        """Returns for how many ms a thread has been applying the first entry of `pending`, or 0 if
        no thread is applying one. The time counts from the first call of this method that saw the
        entry."""
        head = self.pending[0] if self.pending and self._applying.locked() else None
        if head is None or head is not self._head:
            self._head = head
            self._since_ms = now
        return now - self._since_ms


# -- expiries --------------------------------------------------------------------------------------
# Tracks when each queue next needs a clean-up: when a deduplication key or a rate limit expires, or
# when the queue has been empty long enough to be deleted.


class Expiries:
    """The time of each queue's next clean-up. Only the earliest time of a queue is kept, because
    each clean-up schedules the following one. This object has its own lock, under which no other
    lock is taken."""

    def __init__(self, alarm: Alarm) -> None:
        self.due = DueTime(alarm)
        self._lock = make_lock("expiries", LEAF)
        self._times_ms: dict[str, int] = {}
        #: A heap of (clean-up time, queue name). An entry is ignored if `_times_ms` has another
        #: time for its queue.
        self._heap: list[tuple[int, str]] = []

    def plan(self, queue: str, time_ms: int | None) -> None:
        """Schedules a clean-up of the queue for `time_ms` at the latest. Does nothing for
        `None`."""
        if time_ms is not None:
            self.note(queue, time_ms)
            self.due.arm(time_ms)

    def note(self, queue: str, time_ms: int) -> None:
        """Records when the queue needs a clean-up, without waking or starting the scheduler
        thread. The thread sees this time only when it next cleans up, as after a call of `plan` for
        any queue."""
        if time_ms >= self._times_ms.get(queue, NEVER):
            return
        with self._lock:
            if len(self._heap) > 2 * len(self._times_ms):
                self._heap = sorted((ms, name) for name, ms in self._times_ms.items())
            heappush(self._heap, (time_ms, queue))
            self._times_ms[queue] = min(time_ms, self._times_ms.get(queue, NEVER))

    def take(self, now: int) -> str | None:
        """Removes and returns a queue that is due, or returns `None`."""
        with self._lock:
            # `while True` avoids a bug of Python 3.13 and 3.14: in a loop with a condition, Ctrl-C
            # can skip the release of the lock (see locking.md).
            while True:
                if not self._heap:
                    return None
                time_ms, queue = self._heap[0]
                if self._times_ms.get(queue) == time_ms:
                    if time_ms > now:
                        return None
                    del self._times_ms[queue]
                    return queue
                heappop(self._heap)

    def next_ms(self) -> int | None:
        """Returns a time no later than the next clean-up of any queue, or `None` if none is
        left."""
        with self._lock:
            return self._heap[0][0] if self._heap else None


# -- outboxes --------------------------------------------------------------------------------------
# `Outboxes`: the engine's state of the outbox tables, into which applications write jobs.


ALIAS_KIND = "alias"
OUTBOX_KIND = "outbox"
RECEIPT_KIND = "receipt"
DELETED_BY_ADDS = "deleted by adds"
"""The queue's file has a metadata row for each application database with an outbox. The row has
this value if the database is in `Outboxes.deleted_by_adds`, and `True` otherwise."""
_REMEMBERED = 100_000


class Outboxes:
    """Tracks the application's databases that have an outbox table, and which outbox rows have been
    enqueued. The `Relay` sets `name` and the functions that watch and take rows. A lock of
    the `Relay` guards `receipts`."""

    #: Makes the engine load its `Relay`, unless it has one. The caller holds no lock.
    load_relay: Callable[[], object]

    def __init__(self) -> None:
        #: The name by which outbox rows address this engine, in their column `target`.
        self.name = ""
        #: Starts polling a database for an outbox row whose transaction has not committed yet.
        self.watch: Callable[[str, str], None] = lambda database, row_id: None
        #: Enqueues the jobs of all committed outbox rows now, on the caller's thread.
        self.take_committed: Callable[[], object] = lambda: None
        #: like `take_committed`, but leaves out one database, which the caller may have locked
        self.take_others: Callable[[str], object] = lambda database: None
        #: like `take_committed`, but skips a locked database instead of raising; used by lookups
        self.catch_up: Callable[[], object] = lambda: None
        self.databases: set[str] = set()
        #: The databases whose outbox rows the application deletes itself, when it next adds a job.
        #: A deletion by the engine could make the application's transactions fail there. Each
        #: database maps to the ids of the rows that have been enqueued and may be deleted.
        self.deleted_by_adds: dict[str, list[str]] = {}
        #: For each database, the ids of the rows that have been enqueued and may still be in the
        #: outbox table. This keeps a row from being enqueued twice.
        self.receipts: dict[str, set[str]] = {}
        #: The job id of each recently enqueued row, by the row's id. The two ids differ only if the
        #: row's job duplicated an existing job.
        self.ids: OrderedDict[str, str] = OrderedDict()
        #: The ids of the outbox rows whose entry in `ids` is also saved in the queue's file, oldest
        #: first. These are rows whose job duplicated an existing job.
        self.stored_aliases: SortedSet[str] = SortedSet()

    def add_receipt(self, row_id: str, database: str, job_id: str) -> None:
        """Records that the outbox row was enqueued as `job_id`, so that it is not enqueued
        twice."""
        self.receipts.setdefault(database, set()).add(row_id)
        self.ids[row_id] = job_id
        while len(self.ids) > _REMEMBERED:
            self.ids.popitem(last=False)


# -- payloads --------------------------------------------------------------------------------------
# `Payloads`: which payloads are still in memory, and which could not be read.


RECENT_BYTES = 32 * 1024 * 1024
"""The newest payloads stay in memory up to this size, so that workers which keep up with
their queue read nothing from the disk."""


class Payloads:
    """Tracks the payloads that were saved most recently and are still in memory, and the
    payloads that could not be read from the file.

    No lock is needed: only the thread that commits uses `recent`, and each use of `unreadable` is
    a single dictionary operation.
    """

    def __init__(self) -> None:
        #: The payloads by the id of their job, oldest first.
        self.recent: dict[str, bytes] = {}
        self._size = 0
        #: The error of each job whose payload could not be read at the last attempt, by its id.
        self.unreadable: dict[str, str] = {}

    def note_commit(self, job_id: str, data: bytes | None) -> None:
        """Records `data`, which has just been committed, as the newest payload in memory. With
        `None`, only forgets the job's earlier payload."""
        self._size -= len(self.recent.pop(job_id, b""))
        if data is not None:
            self.recent[job_id] = data
            self._size += len(data)

    def note_loaded(self, job_id: str, data: bytes) -> bool:
        """Records a payload that was read while the file was opened, and returns whether it may
        stay in memory. Such payloads get a quarter of `RECENT_BYTES`."""
        fits = self._size + len(data) <= RECENT_BYTES // 4
        if fits:
            self.note_commit(job_id, data)
        return fits

    def take_excess(self) -> dict[str, bytes]:
        """Forgets and returns the oldest payloads, if all together exceed `RECENT_BYTES`. Frees a
        little more than necessary, so that most commits have nothing to do here."""
        excess: dict[str, bytes] = {}
        if self._size > RECENT_BYTES:
            to_free = self._size - RECENT_BYTES + RECENT_BYTES // 128
            for job_id, data in self.recent.items():
                excess[job_id] = data
                if (to_free := to_free - len(data)) <= 0:
                    break
            for job_id in excess:
                self.note_commit(job_id, None)
        return excess

    def problems(self, existing_ids: Container[str]) -> list[str]:
        """One text for `health()` if any existing job has an unreadable payload."""
        texts = [text for job_id, text in self.unreadable.copy().items() if job_id in existing_ids]
        if len(texts) > 1:
            return [f"{len(texts):,} jobs have unreadable data. For example, {texts[0]}"]
        return texts


# -- processes -------------------------------------------------------------------------------------
# `Processes`: the other processes that hold runs of a shared file.


class Processes:
    """Knows which processes live, by their process numbers (see `sqlite/presence.py`).

    - `connected`: the `Peer` of each process that is connected to this owner.
    - `absent`: the living processes that hold runs from an earlier owner, and have not connected.
    - `due`: when the absent processes are checked next.
    - `is_present`: asks the operating system whether a process lives.
    """

    def __init__(self, alarm: Alarm) -> None:
        self.connected: dict[int, object] = {}
        self.absent: set[int] = set()
        self.due = DueTime(alarm)
        self.is_present: Callable[[int], bool] = lambda number: False

    def is_alive(self, number: int) -> bool:
        """Whether the process lives. The number 0 stands for this process or an earlier owner,
        whose runs do not outlast their engine."""
        return number != 0 and (number in self.connected or self.is_present(number))


# -- reserved --------------------------------------------------------------------------------------
# `Reserved`: the queues that an add-on keeps in the engine's last shard, such as the deliveries of
# webhooks. The engine saves and repairs their jobs, but no operation, limit or total meets them.


RESERVED_KIND = "webhook"
"""The `kind` of the stored rows that describe the reserved queues."""


class Tenant(Protocol):
    """The add-on that owns the reserved queues."""

    def __len__(self) -> int:
        """Returns the number of its queues."""

    def restore(self, key: str, body: Any, now: int) -> None:
        """Adds a queue from its stored row."""

    def restore_job(self, row: JobRow) -> bool:
        """Takes a stored job if it belongs to one of the queues. `index_all` must follow."""

    def restore_tail(self, name: str, stored: StoredTail) -> bool:
        """Takes a stored tail if it belongs to one of the queues. `index_all` must follow."""

    def count_in_tails(self) -> int:
        """Returns the number of its jobs that are only in the file. Needs no lock."""

    def index_all(self) -> None:
        """Fills the queues from the records."""

    def rebuild(self) -> None:
        """Repairs the shard after an exception has interrupted a change."""


class Reserved:
    """Guarded by the lock of its shard. It is empty until the engine has loaded the add-on."""

    #: Loads the add-on if necessary, and returns it. The caller holds no lock.
    load: Callable[[], Tenant]

    def __init__(self) -> None:
        self.tenant: Tenant | None = None
        self.records: dict[str, JobRecord] = {}
        #: Gets each completed job of the application, with the time and its result. Other events
        #: are found by their job's id, but a completed job may be deleted by then.
        self.on_completed: Callable[[JobRecord, int, bytes | None], None] | None = None
        #: Returns the add-on's problems for `health()`. The caller holds no lock.
        self.conditions: Callable[[], Sequence[Condition]] = tuple

    def __len__(self) -> int:
        return 0 if self.tenant is None else len(self.tenant)

    def count_jobs(self) -> int:
        """Returns the number of the queues' jobs, in memory and in tails."""
        return 0 if self.tenant is None else len(self.records) + self.tenant.count_in_tails()


# -- state -----------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True, eq=False, repr=False)
class State(Context):
    """The `Context` of a memory engine, and all its jobs."""

    snapshot: Callable[..., Job]
    """Returns the `Job` for a record, as users get it."""

    index: dict[str, JobRecord]
    """The jobs in memory by id. Changed under the lock of the job's shard. An id that comes from a
    caller needs `look_up`, since the job may be in a tail."""
    tails: dict[str, Tail]
    """The tails of long queues, by the queue's name."""
    heads: Heads
    queues: dict[str, QueueState]
    shards: ShardMap
    #: what must be added to a time on the timeline to get the system's time, which is stored
    system_lead_ms: Callable[[], int]
    results: ResultStore
    tombstones: TombstoneStore
    logs: LogStore
    dependencies: Dependencies
    schedules: Schedules
    outboxes: Outboxes
    backlog: Backlog
    payloads: Payloads
    is_replay: Callable[[], bool]
    """Returns whether the current thread is executing a resent call. A process that shares the file
    sends its calls to the owner of the file, and may resend them when the owner changes."""

    process: int
    """In the copy that serves a connected process, the number of that process. Otherwise 0."""
    processes: Processes

    storage: Storage
    """The engine reaches its storage only through `writer` and `reader`."""
    writer: Writer
    reader: Reader
    is_stored: bool
    """False with a `MemoryStorage`. Shards then have no `Dirty`, so a job pays for no storage."""
    max_value_bytes: int
    recalling: AnyLock
    """The lock for jobs that are stored in the file but are no longer in memory. A thread holds it
    while loading such a job back into memory or deleting it."""

    reserved: Reserved
    cleanup_due: DueTime
    expiries: Expiries
    workers_due: DueTime
    counts_due: DueTime

    def follow_retention(self, named: NamedRetention) -> None:
        Context.follow_retention(self, named)
        retention = self.retention
        self.results.set_limits(retention.keep_results, retention.max_completed_bytes)
        self.logs.set_limit(retention.keep_logs_jobs)
        is_small = retention.keep_completed is not None and retention.keep_completed < 4096
        for shard in self.shards.shards:
            shard.trim_mask = 0 if is_small else 63
            shard.trim_bytes = retention.max_completed_bytes // len(self.shards.shards)

    def count_jobs(self) -> int:
        """Returns the number of jobs in memory and in tails."""
        return len(self.index) + sum(tail.totals.jobs for tail in self.tails.copy().values())

    def resolve_dependencies(self, per_job: PerJobOptions) -> PerJobOptions:
        """Returns the options with each outbox row id in `depends_on` replaced by its job's id.

        An outbox is a table in the application's database whose rows become jobs. An unknown
        dependency may still be such a row, so in that case all committed rows are enqueued first.
        """
        if not self.outboxes.databases:
            return per_job
        if any(isinstance(i, str) and i not in self.index for i in per_job.depends_on):
            self.outboxes.take_committed()
        ids = self.outboxes.ids
        named = [ids.get(i, i) if isinstance(i, str) else i for i in per_job.depends_on]
        return per_job._replace(depends_on=tuple(named))


def _dict_with_hashes() -> dict[Any, Any]:
    """Returns an empty dict that stores the hashes of its keys.

    CPython stores them only if the dict has had a key that is not a string. Any other dict reads
    every key when it grows, which takes a quarter of a second for a million jobs.
    """
    made = {0: 0}
    del made[0]
    return made


def build_state(
    config: ManagerConfig,
    clock: Clock,
    ids: Ids,
    manager: JobManager | None,
    storage: Storage | None = None,
) -> State:
    """Creates the state of an engine without jobs. `None` stands for a `MemoryStorage`."""

    def snapshot(record: JobRecord, job_state: JobState, duplicate: bool = False) -> Job:
        # This sets the fields directly instead of calling `Job.of`, because every push and pull
        # creates a snapshot and must be fast.
        view = Job()
        view._manager = manager  # type: ignore[assignment]  # See `Context.manager` for `None`.
        view._value = UNREAD
        view.duplicate = duplicate
        view._id = record.id
        delivery = record.delivery
        if delivery is None:
            view.token = None
            view._run = NO_RUN
        else:
            view.token = delivery.token
            view._run = new_run()
        view._row = row_of(record, 0)
        view._state = job_state
        if duplicate:
            # the caller has not pulled this job, so it gets no token
            view.detach(with_data=record.state != REMOVED)
        return view

    is_stored = storage is not None
    storage = MemoryStorage() if storage is None else storage
    writer = Writer(storage, clock)
    max_value_bytes = getattr(storage, "max_value_bytes", MAX_VALUE_BYTES)
    max_data_bytes = config.max_data_bytes
    if is_stored:
        max_data_bytes = min(max_data_bytes, longest_value(max_value_bytes))
    context = build_context(
        config,
        clock,
        ids,
        manager,
        persistent=is_stored,
        max_data_bytes=max_data_bytes,
    )
    shards = ShardMap(
        config.shard_count(), context.periods.stall_check_interval, measured=config.measure_times
    )
    logs = LogStore(config.keep_logs_jobs)
    system_lead_ms = SystemLead(clock).read_ms
    queues: dict[str, QueueState] = {}
    state = State(
        **{field.name: getattr(context, field.name) for field in fields(Context)},
        snapshot=snapshot,
        system_lead_ms=system_lead_ms,
        index=_dict_with_hashes(),
        tails={},
        heads=Heads(queues),
        queues=queues,
        shards=shards,
        results=ResultStore(config.keep_results, config.max_completed_bytes),
        tombstones=TombstoneStore(),
        logs=logs,
        dependencies=Dependencies(),
        schedules=Schedules(clock.timeline_ms(), clock.wall_ms() - clock.timeline_ms()),
        outboxes=Outboxes(),
        backlog=Backlog(context, shards, logs),
        payloads=Payloads(),
        is_replay=lambda: False,
        process=0,
        processes=Processes(context.alarm),
        storage=storage,
        writer=writer,
        reader=Reader(writer),
        is_stored=is_stored,
        max_value_bytes=max_value_bytes,
        recalling=make_lock("recalling", RECALL),
        reserved=Reserved(),
        cleanup_due=DueTime(context.alarm),
        expiries=Expiries(context.alarm),
        workers_due=DueTime(context.alarm),
        counts_due=DueTime(context.alarm),
    )
    state.follow_retention(context.retention.named)
    return state
