"""bunqueue_py: a job queue that runs inside your Python program.

Start with `Tasks` to run decorated functions in the background, or with `Queue` and `Worker`.

Imports go downward only:

    errors types durations serializers clock sync            used everywhere
    model config                                              a job: its record, options, snapshot
    shard stores storage                                      where jobs are kept
    state                                                     all shards and stores of an engine
    ops                                                       operations on jobs
    background observe                                        maintenance tasks, metrics, webhooks
    client.calls client.engine client.job                     the calls of a manager
    local_engine readonly manager                             engines that run them, QueueManager
    client                                                    Queue, Worker, QueueEvents and flows
    tasks cli                                                 tasks by decorator, the command
"""

from sys import modules as _modules

from bunqueue_py.client.flow_producer import FlowProducer, FlowResult
from bunqueue_py.client.job import Ack, DlqEntry, Job, JobLogFilter, SearchResult, current_job
from bunqueue_py.client.queue import Queue
from bunqueue_py.client.queue_events import QueueEvents
from bunqueue_py.client.worker import Worker
from bunqueue_py.config import ManagerConfig
from bunqueue_py.default_manager import configure, get_default_manager
from bunqueue_py.errors import (
    BulkAddError,
    BunqueueError,
    CronError,
    DelayJob,
    DuplicateJobError,
    FlowError,
    ForkedManagerError,
    GroupFullError,
    JobFailedError,
    JobInterrupted,
    JobNotFoundError,
    JobStateError,
    LockError,
    ManagerClosedError,
    RateLimited,
    ResultExpiredError,
    SchemaVersionError,
    SerializationError,
    StorageCorruptError,
    StorageError,
    StorageFullError,
    StorageLockedError,
    UnrecoverableError,
    ValidationError,
    WaitForChildren,
    WaitTimeoutError,
)
from bunqueue_py.manager import QueueManager
from bunqueue_py.model.events import JobEvent
from bunqueue_py.model.figures import (
    HealthReport,
    Latency,
    ListenerBuffer,
    ListenerStats,
    ManagerStats,
    MinuteCount,
    OverdueHandler,
    QueueOverview,
    QueueStats,
    StorageStats,
    StorageStatus,
    TaskHealth,
    Throughput,
    Totals,
    WorkerInfo,
)
from bunqueue_py.model.flow_node import FlowNode
from bunqueue_py.model.options import JobOptions, JobSpec
from bunqueue_py.model.schedule import ScheduledJob, Scheduler
from bunqueue_py.model.timing import Backoff
from bunqueue_py.model.webhooks import Webhook, WebhookTest
from bunqueue_py.postgres.storage import PostgresStorage
from bunqueue_py.serializers import JsonSerializer, PickleSerializer, Serializer
from bunqueue_py.storage.base import MemoryStorage
from bunqueue_py.storage.sqlite.storage import SqliteStorage
from bunqueue_py.tasks import Task, Tasks, TaskWorkers
from bunqueue_py.types import (
    ANY,
    Attempt,
    BatchOptions,
    Deduplication,
    DlqCause,
    DlqConfig,
    DlqStats,
    Duration,
    FailureReason,
    JobCounts,
    JobState,
    KeepJobs,
    LimitStatus,
    LogEntry,
    LogPage,
    Outcome,
    RateLimit,
    Recycle,
    Repeat,
    Report,
    StallConfig,
    TimelineEntry,
)

__all__ = [
    "ANY",
    "Ack",
    "Attempt",
    "Backoff",
    "BatchOptions",
    "BulkAddError",
    "BunqueueError",
    "CronError",
    "Deduplication",
    "DelayJob",
    "DlqCause",
    "DlqConfig",
    "DlqEntry",
    "DlqStats",
    "DuplicateJobError",
    "Duration",
    "FailureReason",
    "FlowError",
    "FlowNode",
    "FlowProducer",
    "FlowResult",
    "ForkedManagerError",
    "GroupFullError",
    "HealthReport",
    "Job",
    "JobCounts",
    "JobEvent",
    "JobFailedError",
    "JobInterrupted",
    "JobLogFilter",
    "JobNotFoundError",
    "JobOptions",
    "JobSpec",
    "JobState",
    "JobStateError",
    "JsonSerializer",
    "KeepJobs",
    "Latency",
    "LimitStatus",
    "ListenerBuffer",
    "ListenerStats",
    "LockError",
    "LogEntry",
    "LogPage",
    "ManagerClosedError",
    "ManagerConfig",
    "ManagerStats",
    "MemoryStorage",
    "MinuteCount",
    "Outcome",
    "OverdueHandler",
    "PickleSerializer",
    "PostgresStorage",
    "Queue",
    "QueueEvents",
    "QueueManager",
    "QueueOverview",
    "QueueStats",
    "RateLimit",
    "RateLimited",
    "Recycle",
    "Repeat",
    "Report",
    "ResultExpiredError",
    "ScheduledJob",
    "Scheduler",
    "SchemaVersionError",
    "SearchResult",
    "SerializationError",
    "Serializer",
    "SqliteStorage",
    "StallConfig",
    "StorageCorruptError",
    "StorageError",
    "StorageFullError",
    "StorageLockedError",
    "StorageStats",
    "StorageStatus",
    "Task",
    "TaskHealth",
    "TaskWorkers",
    "Tasks",
    "Throughput",
    "TimelineEntry",
    "Totals",
    "UnrecoverableError",
    "ValidationError",
    "WaitForChildren",
    "WaitTimeoutError",
    "Webhook",
    "WebhookTest",
    "Worker",
    "WorkerInfo",
    "configure",
    "current_job",
    "get_default_manager",
]

# Modules whose public classes have moved: stored payloads and older programs may still name them.
for _old, _new in {
    "aio": "manager",
    "client.job_log_filter": "client.job",
    "event_hub": "client.listeners",
    "model.backoff": "model.timing",
    "model.health": "model.figures",
    "model.job_logs": "types",
    "storage.memory": "storage.base",
}.items():
    _modules[f"{__name__}.{_old}"] = _modules[f"{__name__}.{_new}"]

# Stored values name their class by its module: these keep the name of the module they came from.
for _old, _classes in {
    "model.backoff": (Backoff,),
    "model.health": (HealthReport, OverdueHandler, StorageStatus, TaskHealth, WorkerInfo),
    "model.job_logs": (LogEntry, LogPage),
    "storage.memory": (MemoryStorage,),
}.items():
    for _class in _classes:
        _class.__module__ = f"{__name__}.{_old}"
