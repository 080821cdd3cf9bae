"""`State`: all data of one engine. The functions that change it are the verbs in `ops`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from bunqueue_py._util.sync import RECALL, AnyLock, make_lock
from bunqueue_py.clock import Clock, Ids
from bunqueue_py.config import ManagerConfig, Periods
from bunqueue_py.engines.memory.registries.dependencies import Dependencies
from bunqueue_py.engines.memory.registries.outboxes import Outboxes
from bunqueue_py.engines.memory.registries.results import LogStore, ProofStore, ResultStore
from bunqueue_py.engines.memory.registries.schedules import Schedules
from bunqueue_py.engines.memory.shard.queue_state import QueueState
from bunqueue_py.engines.memory.shard.shard import ShardMap
from bunqueue_py.engines.runtime.alarms import Alarm, DueTime, TaskRegistry
from bunqueue_py.engines.runtime.diagnostics import FailureLog, Timings
from bunqueue_py.engines.runtime.faults import Faults
from bunqueue_py.engines.runtime.subscriptions import Subscriptions, WebhookRegistry
from bunqueue_py.engines.runtime.worker_registry import WorkerRegistry
from bunqueue_py.model.events import LogThrottle
from bunqueue_py.model.job import REMOVED, JobRecord
from bunqueue_py.model.options import OptionsCache
from bunqueue_py.model.rows import UNREAD, JobSnapshot, row_of
from bunqueue_py.serializers import bounded_dumps
from bunqueue_py.storage.base import Storage, longest_value
from bunqueue_py.types import JobState


class _WeaklyReferable:
    """Base class that allows weak references to a dataclass with slots."""

    __slots__ = ("__weakref__",)


@dataclass(frozen=True, slots=True)
class State(_WeaklyReferable):
    """All data of one engine."""

    config: ManagerConfig
    periods: Periods
    clock: Clock
    ids: Ids

    # functions of `clock`, `ids` and the serializer, looked up once for speed. Hot code puts them
    # into a local first: Python takes `state.now()` for a method, and searches the class each time
    now: Callable[[], int]
    wall: Callable[[], int]
    new_id: Callable[[], str]
    new_token: Callable[[], str]
    dumps: Callable[[Any], bytes]
    loads: Callable[[bytes], Any]

    manager: Any
    """The manager of the jobs that `snapshot` creates. The verbs do not use it."""
    snapshot: Callable[..., JobSnapshot]
    """Returns the `Job` for a record, as users get it."""

    # jobs
    index: dict[str, JobRecord]
    """The jobs by id. Changed under the lock of the job's shard."""
    queues: dict[str, QueueState]
    shards: ShardMap
    options: OptionsCache
    results: ResultStore
    proofs: ProofStore
    logs: LogStore
    dependencies: Dependencies
    schedules: Schedules
    outboxes: Outboxes
    max_data_bytes: int
    trim_mask: int
    """The limits on completed jobs are checked when the number of a shard's completions has none of
    these bits set, or its completed jobs take more than `trim_bytes`."""
    trim_bytes: int

    storage: Storage | None
    recalling: AnyLock
    """Held while a job is loaded that only the file has."""

    # listeners, workers, background tasks and logs
    events: Subscriptions
    webhooks: WebhookRegistry
    workers: WorkerRegistry
    tasks: TaskRegistry
    alarm: Alarm
    """Wakes the thread of the background tasks."""
    beat: Alarm
    """Wakes the thread of the heartbeats."""
    cleanup_due: DueTime
    workers_due: DueTime
    counts_due: DueTime
    timings: Timings | None
    """How long calls take; `None` if that is not measured."""
    failures: FailureLog
    faults: Faults
    waits: LogThrottle
    """Logs waits that may never end."""


def _dict_with_hashes() -> dict[Any, Any]:
    """An empty dict that stores the hashes of its keys, as CPython does once a key was no text.
    Otherwise it reads every key when it grows: a quarter of a second for a million jobs."""
    made = {0: 0}
    del made[0]
    return made


def build_state(
    config: ManagerConfig,
    clock: Clock,
    ids: Ids,
    view_type: type[JobSnapshot],
    manager: Any,
    storage: Storage | None = None,
) -> State:
    """Creates the state of an engine without jobs. `view_type`: the class `Job`, which this module
    may not import."""

    def snapshot(record: JobRecord, job_state: JobState, duplicate: bool = False) -> JobSnapshot:
        # the same as `JobSnapshot.of`, but faster: every push and pull creates a snapshot
        view = view_type()
        view._manager = manager
        view._value = UNREAD
        view.duplicate = duplicate
        view._id = record.id
        delivery = record.delivery
        view.token = None if delivery is None else delivery.token
        view._row = row_of(record, 0)
        view._state = job_state
        if duplicate:
            # the caller has not pulled this job, so it gets no token
            view.detach(with_data=record.state != REMOVED)
        return view

    alarm, periods = Alarm(), config.periods()
    return State(
        config=config,
        clock=clock,
        ids=ids,
        now=clock.timeline_ms,
        wall=clock.wall_ms,
        new_id=ids.job_id,
        new_token=ids.token,
        dumps=bounded_dumps(config.serializer, config.max_data_bytes),
        loads=config.serializer.loads,
        manager=manager,
        snapshot=snapshot,
        options=OptionsCache(
            config.max_timeline, persistent=storage is not None and storage.persistent
        ),
        index=_dict_with_hashes(),
        queues={},
        shards=ShardMap(
            config.shard_count(), periods.stall_check_interval, measured=config.measure_times
        ),
        results=ResultStore(config.keep_results, config.max_completed_bytes),
        proofs=ProofStore(),
        outboxes=Outboxes(),
        logs=LogStore(config.keep_logs_jobs),
        webhooks=WebhookRegistry(),
        dependencies=Dependencies(),
        events=Subscriptions(),
        alarm=alarm,
        beat=Alarm(),
        max_data_bytes=(
            config.max_data_bytes
            if storage is None
            else min(config.max_data_bytes, longest_value(storage))
        ),
        trim_mask=0 if config.keep_completed is not None and config.keep_completed < 4096 else 63,
        trim_bytes=config.max_completed_bytes // config.shard_count(),
        storage=storage,
        recalling=make_lock("recalling", RECALL),
        periods=periods,
        cleanup_due=DueTime(alarm),
        workers_due=DueTime(alarm),
        workers=WorkerRegistry(),
        tasks=TaskRegistry(config.circuit_failures),
        schedules=Schedules(clock.wall_ms() - clock.timeline_ms()),
        timings=Timings(clock.elapsed_ns) if config.measure_times else None,
        counts_due=DueTime(alarm),
        failures=FailureLog(DueTime(alarm), clock.timeline_ms),
        faults=Faults(),
        waits=LogThrottle("bunqueue_py.jobs", clock.timeline_ms),
    )
