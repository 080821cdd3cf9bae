"""`State`: all data of one engine.

The functions in `ops` change it.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, fields
from typing import Any

from bunqueue_py.core.clock import Clock, Ids, SystemLead
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.alarms import DueTime
from bunqueue_py.core.engine.context import Context, build_context
from bunqueue_py.core.engine.retention import NamedRetention
from bunqueue_py.core.job import Job, JobManager
from bunqueue_py.core.memory.registries.backlog import Backlog
from bunqueue_py.core.memory.registries.dependencies import Dependencies
from bunqueue_py.core.memory.registries.expiries import Expiries
from bunqueue_py.core.memory.registries.job_logs import LogStore
from bunqueue_py.core.memory.registries.outboxes import Outboxes
from bunqueue_py.core.memory.registries.payloads import Payloads
from bunqueue_py.core.memory.registries.processes import Processes
from bunqueue_py.core.memory.registries.reserved import Reserved
from bunqueue_py.core.memory.registries.results import ResultStore
from bunqueue_py.core.memory.registries.schedules import Schedules
from bunqueue_py.core.memory.registries.tombstones import TombstoneStore
from bunqueue_py.core.memory.shard.heads import Heads
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.shard import ShardMap
from bunqueue_py.core.memory.shard.tail import Tail
from bunqueue_py.core.model.job_record import REMOVED
from bunqueue_py.core.model.options import PerJobOptions
from bunqueue_py.core.model.rows import UNREAD, row_of
from bunqueue_py.core.model.run import NO_RUN, new_run
from bunqueue_py.core.reader import Reader
from bunqueue_py.core.storage import MAX_VALUE_BYTES, MemoryStorage, Storage, longest_value
from bunqueue_py.core.util.locks import RECALL, AnyLock, make_lock
from bunqueue_py.core.writer import Writer
from bunqueue_py.types import JobState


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
