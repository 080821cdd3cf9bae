"""Adding jobs inside a transaction of the application, through an outbox table in its database."""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from base64 import b64encode
from collections.abc import Callable, Iterable, Sequence
from typing import Any, TypeVar, cast

from bunqueue_py.core.clock import Clock, Ids
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.context import build_context
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.engine.operations import OutboxOperations
from bunqueue_py.core.job import Job, JobManager, UncommittedJob
from bunqueue_py.core.model.codec import row_parts
from bunqueue_py.core.model.flow_node import FlowPlan
from bunqueue_py.core.model.options import ONLY_NAMES, JobSpec, PerJobOptions
from bunqueue_py.core.model.rows import CUSTOM_ID, DATA, ID, JobRow
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import ManagerClosedError, StorageError
from bunqueue_py.transactions.connections import ConnectionBridge
from bunqueue_py.transactions.outbox_table import (
    begin_for_sqlalchemy,
    database_of,
    delete_rows,
    insert_rows,
    keeps_snapshots,
    probe,
)
from bunqueue_py.transactions.uncommitted_jobs import (
    Drafted,
    drafted_batch,
    drafted_flow,
    drafted_job,
    uncommitted_job,
)

FORMAT = 1


def describe_jobs(jobs: Iterable[tuple[JobRow, PerJobOptions]], *, flow: bool) -> str:
    """The body of an outbox row, which holds one job or the jobs of one flow."""
    described = [
        {
            "job": row_parts(row),
            "options": {k: v for k, v in per_job._asdict().items() if v != getattr(ONLY_NAMES, k)},
            "data": b64encode(row[DATA] or b"").decode(),
        }
        for row, per_job in jobs
    ]
    return json.dumps({"format": FORMAT, "flow": flow, "jobs": described}, separators=(",", ":"))


_log = get_logger("bunqueue_py.storage")

_T = TypeVar("_T")
OutboxRows = list[tuple[str, str]]
"""The id and the body of each row."""


class _OutboxEngine(Engine, OutboxOperations):
    """The type of the engines that have an outbox: those in memory and of shared files."""


class RowWriter(ABC):
    """A `Transaction` that turns its jobs into the rows of an outbox."""

    def __init__(self, manager: JobManager, config: ManagerConfig, clock: Clock, ids: Ids) -> None:
        self._manager = manager
        # The engine's own context may be in another process, or allow unstorable options.
        self._context = build_context(
            config, clock, ids, None, persistent=True, max_data_bytes=self._engine.max_data_bytes
        )
        self._context.follow_retention(self._engine.retention.named)

    @abstractmethod
    def _write_rows(self, rows: OutboxRows, has_sequence: bool) -> None:
        """Makes the rows part of the application's transaction. `has_sequence` says whether one of
        their jobs has a sequence."""

    @property
    def _engine(self) -> _OutboxEngine:
        """The manager's current engine, which changes at a takeover or a fork."""
        return cast(_OutboxEngine, self._manager.backend)

    def push(self, queue: str, data: Any, name: str, options: dict[str, Any]) -> Job:
        job = drafted_job(self._context, queue, data, name, options)
        self._write([[job]], flow=False)
        return self._job_of(job[0])

    def push_batch(self, queue: str, specs: Iterable[JobSpec | tuple[str, Any]]) -> list[Job]:
        jobs, order = drafted_batch(self._context, queue, specs)
        self._write([[jobs[i]] for i in order], flow=False)
        return [self._job_of(row) for row, _ in jobs]

    def add_flows(self, plan: FlowPlan, *, chain: bool) -> list[Job]:
        jobs = drafted_flow(self._context, plan, chain=chain)
        self._write([jobs], flow=True)
        added = [self._job_of(row, flow=True) for row, _ in jobs]
        for job in added if any(row[CUSTOM_ID] for row, _ in jobs) else ():
            job._duplicate = None  # One taken custom id makes the whole flow a duplicate.
        return list(added)

    def _write(self, units: Sequence[Sequence[Drafted]], *, flow: bool) -> None:
        """Writes an outbox row for each unit, which is one job or the jobs of one flow. A row has
        the id of its last job."""
        self._engine.check_open()
        if units:
            rows = [(jobs[-1][0][ID], describe_jobs(jobs, flow=flow)) for jobs in units]
            self._write_rows(rows, any(jobs[0][1].sequence for jobs in units))

    def _job_of(self, row: JobRow, *, flow: bool = False) -> UncommittedJob:
        return uncommitted_job(UncommittedJob, self._manager, row, self._id_in_queue, in_flow=flow)

    def _id_in_queue(self, job_id: str) -> str | None:
        return self._engine.id_in_queue(job_id)


class OutboxTransaction(RowWriter):
    """Writes jobs into the outbox of the connection's database."""

    def __init__(
        self, manager: JobManager, connection: object, config: ManagerConfig, clock: Clock, ids: Ids
    ) -> None:
        super().__init__(manager, config, clock, ids)
        self._connection = connection
        self._database, has_snapshots = self._on_connection(
            probe, lambda probed: (database_of(probed), keeps_snapshots(probed))
        )
        self._target = self._engine.register_outbox(self._database)
        if has_snapshots:
            self._engine.leave_deletion_to_adds(self._database)
        self._on_connection(begin_for_sqlalchemy)

    def _on_connection(self, fn: Callable[..., _T], *arguments: Any) -> _T:
        if isinstance(self._connection, ConnectionBridge):
            return self._connection.call(fn, *arguments)
        return fn(self._connection, *arguments)

    def _write_rows(self, rows: OutboxRows, has_sequence: bool) -> None:
        self._on_connection(insert_rows, [(row_id, self._target, body) for row_id, body in rows])
        try:
            relayed = self._engine.watch_outbox(self._database, rows[-1][0], has_sequence)
        except (StorageError, ManagerClosedError) as error:
            # Only log the error: the rows are written, so the add has succeeded.
            _log.warning(
                "the queue could not be notified of jobs in the outbox in %r, and takes them "
                "after the next add to that outbox or at its next start: %s",
                self._database,
                error,
            )
        else:
            if relayed:
                self._on_connection(delete_rows, relayed)
