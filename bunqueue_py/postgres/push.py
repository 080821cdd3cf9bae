"""Adding jobs: through the manager's own connections, or in a transaction of the application.

The core's drafts check and encode them. They go to the server in *units*: consecutive jobs that
differ only in id, name, data and sequence, and that one statement inserts. A unit is a JSON object:

| key | value |
| --- | --- |
| jobs | [[id, name, start and length of its data among the payloads, sequence], ...] |
| has_sequences | whether the jobs have that last item |
| queue, priority, options, max_timeline, extras, custom_id, terms | as the columns of `job` |
| delay or run_at, group_limit | as given |
| keep | [count, age] of `remove_on_fail` |
| edges | [[id, code], ...] |
| review, outside | whether a dependency may have ended; those that this call does not add |
| seq, is_moved | set by `_inherit`: its place in the queue; whether its due time has changed |
| needed | whether a later unit depends on it |
| path, nth_of_group | in a flow: its name in errors; how many of its group have come so far |
"""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import lru_cache
from typing import TYPE_CHECKING, Any

from bunqueue_py.core.engine.context import Context
from bunqueue_py.core.engine.drafts import draft, draft_batch, link_dependencies
from bunqueue_py.core.engine.error_texts import bulk_add_error
from bunqueue_py.core.engine.flow_drafts import draft_flow, link_flow
from bunqueue_py.core.engine.operation_values import FlowParent
from bunqueue_py.core.engine.series_pace import keep_pace, may_replace_series
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.checks import checked_queue_name
from bunqueue_py.core.model.codec import extras_parts, options_text
from bunqueue_py.core.model.failure import Failure
from bunqueue_py.core.model.flow_node import FlowPlan
from bunqueue_py.core.model.job_record import (
    JobRecord,
    extras_row,
    in_memory,
    links_of,
    named_queue,
)
from bunqueue_py.core.model.links import checked_policy, edge
from bunqueue_py.core.model.options import JobSpec, Keep, PerJobOptions
from bunqueue_py.core.model.row_spec import BatchTooLargeError
from bunqueue_py.core.model.rows import dedup_row, row_of
from bunqueue_py.core.model.timing import plan_from
from bunqueue_py.errors import BunqueueError, FlowError, StorageError, ValidationError
from bunqueue_py.postgres.connection import parameter, psycopg
from bunqueue_py.postgres.database import Note, error_from
from bunqueue_py.postgres.replies import AddedJob
from bunqueue_py.postgres.rows import jobs_from
from bunqueue_py.postgres.schema import IDENTITY
from bunqueue_py.transactions.connections import ConnectionBridge, is_idle_psycopg
from bunqueue_py.transactions.outbox_table import driver_connection, probe
from bunqueue_py.types import FailureReason, JobState

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine

MAX_CALL_BYTES = 256 * 1024 * 1024
"""The maximum size of the data in one call. The server refuses messages of 1 GB."""

Unit = dict[str, Any]
_Draft = tuple[JobRecord, PerJobOptions | None]

_options_text = lru_cache(1024)(options_text)


class Units:
    """The new jobs of one call."""

    def __init__(self) -> None:
        self.units: list[Unit] = []
        self._records: list[list[JobRecord]] = []
        self._payloads: list[bytes] = []
        self._size = 0
        self._last_kind: tuple[Any, ...] | None = None

    def add(self, queue: str, record: JobRecord, per_job: PerJobOptions | None) -> Unit:
        """Appends the job, and returns its unit."""
        entry: tuple[Any, ...] = record.id, record.name, self._size + 1, len(record.data)
        shared = per_job
        if per_job is not None and per_job.sequence is not None:
            entry += (per_job.sequence,)
            shared = per_job._replace(sequence="")  # Jobs of different sequences can share a unit.
        kind = queue, record.options, record.priority, shared, record.extras
        alone = per_job is not None and bool(
            record.custom_id or record.unique_key or per_job.group_limit
        )
        if alone or kind != self._last_kind:
            self.units.append(_unit_of(queue, record, per_job))
            self._records.append([])
            self._last_kind = None if alone else kind
        unit = self.units[-1]
        unit["jobs"].append(entry)
        self._records[-1].append(record)
        self._payloads.append(in_memory(record.data))
        self._size += len(record.data)
        return unit

    def payloads(self) -> bytes:
        if self._size > MAX_CALL_BYTES:
            raise BatchTooLargeError(
                f"the jobs of one call may have {MAX_CALL_BYTES:,} bytes of data, not "
                f"{self._size:,}: split them into several calls"
            )
        return b"".join(self._payloads)

    def added(self, context: Context, answer: Any) -> tuple[list[Job], BunqueueError | None]:
        """The jobs that `add_jobs` has added or found, and the error of the job that it refused, if
        any."""
        now = answer[0]
        replies = dict(answer[1])
        jobs: list[Job] = []
        for i, (unit, records) in enumerate(zip(self.units, self._records, strict=True)):
            if i not in replies:
                jobs += _jobs_from_records(context, unit, records, now)
            elif "error" in replies[i]:
                return jobs, error_from(replies[i]["error"])
            else:
                jobs.append(_job_from_reply(context, unit, records[0], now, replies[i]))
        return jobs, None

    def only_job(self, context: Context, answer: Any) -> Job:
        jobs, refused = self.added(context, answer)
        if refused is not None:
            raise refused
        return jobs[0]


def _unit_of(queue: str, record: JobRecord, per_job: PerJobOptions | None) -> Unit:
    unit: Unit = {
        "jobs": [],
        "queue": queue,
        "priority": record.priority,
        "options": _options_text(record.options) or "{}",
        "max_timeline": record.options.max_timeline,
    }
    if isinstance(keep := record.options.remove_on_fail, Keep):
        unit["keep"] = keep.count, keep.age_ms
    if per_job is None:
        return unit
    record.set_own_values(per_job)
    extras = {} if record.extras is None else extras_parts(extras_row(record.extras))
    links = links_of(record)
    key = record.unique_key
    if links is not None:
        extras["links"] = links.parent_id, links.on_failure, []
    more = {
        "has_sequences": extras.pop("sequence", None) is not None,
        "extras": extras,
        "custom_id": record.custom_id,
        "terms": None if key is None else dedup_row(key, record.dedup_policy),
        "delay": per_job.delay_ms,
        "group_limit": per_job.group_limit,
        "edges": None if links is None else list(links.edges.items()),
        "review": bool(per_job.depends_on),
        "outside": [other for other in per_job.depends_on if isinstance(other, str)],
    }
    unit.update((name, value) for name, value in more.items() if value)
    if per_job.run_at_wall_ms is not None:
        unit["run_at"] = per_job.run_at_wall_ms
    return unit


def _jobs_from_records(
    context: Context, unit: Unit, records: list[JobRecord], now: int
) -> list[Job]:
    first = records[0]
    queue = named_queue(unit["queue"])
    run_at = unit.get("run_at", now + unit.get("delay", 0))
    if "edges" in unit:
        first.block(now, new=True)
        job_state = JobState.WAITING_CHILDREN
    elif run_at > now:
        job_state = JobState.DELAYED
    else:
        job_state = JobState.PRIORITIZED if first.priority > 0 else JobState.WAITING
    for record in records:
        record.queue = queue
        record.extras = first.extras
        record.run_at_ms = run_at
        record.created_ms = record.entered_ms = now
    if "has_sequences" in unit:
        for record, entry in zip(records, unit["jobs"], strict=True):
            record.extras = replace(first.ensure_own_extras(), sequence=entry[4])
    return [Job.of(context.manager, row_of(record, 0), job_state) for record in records]


def _job_from_reply(
    context: Context, unit: Unit, record: JobRecord, now: int, reply: AddedJob
) -> Job:
    duplicate = reply["id"] != record.id
    if "fields" in reply:
        data = None if reply["data"] is None else bytes.fromhex(reply["data"])
        row = reply["id"].encode(), None, data if duplicate else record.data, reply["fields"]
        (job,) = jobs_from(context, [row])
    else:
        # The job has no row. Either it is a deleted job that still holds the deduplication key, or
        # it is the new job, which has failed at once and is not kept.
        record.id = reply["id"]
        if not duplicate:
            record.ensure_own_extras().failure = Failure(
                FailureReason.DEPENDENCY_FAILED, "a job that it depends on has failed"
            )
        job = _jobs_from_records(context, unit, [record], now)[0].detach(with_data=not duplicate)
        job._state = JobState.UNKNOWN if duplicate else JobState.FAILED
    job.duplicate = duplicate
    return job


class Adder(ABC):
    """The calls that add jobs."""

    def __init__(self, engine: PostgresEngine) -> None:
        self._engine = engine
        self._context = engine.context

    @abstractmethod
    def _send(self, new: Units, flow: dict[str, Any] | None = None) -> Any:
        """Returns the answer of `add_jobs`."""

    @abstractmethod
    def _running_series(self, queue: str, keys: list[str | None]) -> Any:
        """Returns the answer of `running_series`."""

    def _paced(self, queue: str, drafts: list[_Draft]) -> list[_Draft]:
        """Applies `keep_pace` to the new series that replace a running one."""
        keys = [record.unique_key for record, _ in drafts if may_replace_series(record)]
        if not keys:
            return drafts
        running = dict(self._running_series(queue, keys))
        paced = []
        for record, per_job in drafts:
            plan = running.get(record.unique_key)
            if plan is not None and per_job is not None and may_replace_series(record):
                per_job = keep_pace(self._context, record, per_job, plan_from(plan))
            paced.append((record, per_job))
        return paced

    def push(self, queue: str, data: Any, name: str, options: dict[str, Any]) -> Job:
        record, per_job = draft(self._context, None, name, data, options)
        if record.options.repeat is not None:
            [(record, per_job)] = self._paced(checked_queue_name(queue), [(record, per_job)])
        return self._add(checked_queue_name(queue), record, per_job)

    def _add(self, queue: str, record: JobRecord, per_job: PerJobOptions | None) -> Job:
        if per_job is not None and per_job.depends_on:
            link_dependencies(record, per_job)
        new = Units()
        new.add(queue, record, per_job)
        return new.only_job(self._context, self._send(new))

    def push_batch(self, queue: str, specs: Iterable[JobSpec | tuple[str, Any]]) -> list[Job]:
        drafts, batch = draft_batch(self._context, None, specs)
        drafts = self._paced(queue, drafts)
        order: Sequence[int] = range(len(drafts)) if batch is None else batch.order
        new = Units()
        units = {drafts[i][0].id: new.add(queue, *drafts[i]) for i in order}
        for unit in new.units:
            for other, _ in unit.get("edges", ()):
                units.get(other, {})["needed"] = True
        jobs, refused = new.added(self._context, self._send(new))
        if batch is not None:
            jobs = [job for _, job in sorted(zip(order, jobs, strict=False))]
        if refused is not None:
            raise bulk_add_error(refused, jobs, None, order[len(jobs)]) from refused
        return jobs

    def add_flows(
        self, plan: FlowPlan, *, chain: bool = False, parent: FlowParent | None = None
    ) -> list[Job]:
        flow = draft_flow(self._context, plan)
        link_flow(flow, chain=chain, parent_id=None if parent is None else parent.job_id)
        new = Units()
        group_sizes: Counter[tuple[str, str | None]] = Counter()
        custom_ids: set[tuple[str, str | None]] = set()
        # The new jobs that may fail during the add, because they depend on an existing job that may
        # have failed.
        may_fail: set[str] = set()
        for i, (node, record, per_job) in enumerate(
            zip(plan.nodes, flow.records, flow.per_job_options, strict=True)
        ):
            unit = new.add(node.queue, record, per_job)
            if per_job.depends_on or any(other in may_fail for other, _ in unit.get("edges", ())):
                may_fail.add(record.id)
                unit["review"] = True
            group_sizes[node.queue, per_job.group] += 1
            if record.custom_id or per_job.group_limit or per_job.depends_on:
                unit.update(path=plan.path(i), nth_of_group=group_sizes[node.queue, per_job.group])
            if record.custom_id and (node.queue, record.custom_id) in custom_ids:
                raise FlowError(
                    f"{plan.path(i)}: custom_id {record.custom_id!r} of queue {node.queue!r} "
                    "comes twice"
                )
            custom_ids.add((node.queue, record.custom_id))
        flow_options = {}
        if parent is not None:
            policy = checked_policy(plan.nodes[-1].on_failure or "fail_parent")
            flow_options["parent"] = {
                "id": parent.job_id,
                "token": parent.token,
                "levels": plan.levels,
                "edges": [(flow.records[-1].id, edge(policy, child=True))],
                "outside": [
                    (u["path"], other) for u in new.units for other in u.get("outside", ())
                ],
            }
            if parent.step is not None:
                max_bytes = self._context.max_data_bytes
                flow_options["parent"].update(step=parent.step, max_bytes=max_bytes)
        return new.added(self._context, self._send(new, flow_options))[0]


class PoolAdder(Adder):
    """Adds through the manager's connections."""

    def _add(self, queue: str, record: JobRecord, per_job: PerJobOptions | None) -> Job:
        engine = self._engine
        options = record.options
        if per_job is not None or not options.is_plain:
            return super()._add(queue, record, per_job)
        engine.check_open()
        with engine.timed("push"):
            now = engine.db.change_directly(
                "add_ready_job",
                queue,
                record.id,
                record.name,
                record.data,
                record.priority,
                _options_text(options) or "{}",
                options.max_timeline,
            )
        return _jobs_from_records(self._context, {"queue": queue}, [record], now)[0]

    def _running_series(self, queue: str, keys: list[str | None]) -> Any:
        self._engine.check_open()
        return self._engine.db.read("running_series", queue, keys)

    def _send(self, new: Units, flow: dict[str, Any] | None = None) -> Any:
        self._engine.check_open()
        size = sum(len(unit["jobs"]) for unit in new.units)
        with self._engine.timed("push"):
            return self._engine.db.change_unless_locked(
                "add_jobs", new.units, new.payloads(), flow, size=size
            )


class TransactionAdder(Adder):
    """The `Transaction` that adds through a connection of the application."""

    def __init__(self, engine: PostgresEngine, connection: object) -> None:
        super().__init__(engine)
        self._connection = connection
        self._queues: set[str] = set()
        #: `None` if the server sends a NOTIFY at the commit. Otherwise the notes of all calls, with
        #: which the caller wakes the workers after the commit
        self.notes: list[Note] | None = None
        identity = probe(connection, _identity_of)
        if identity != engine.server.identity:  # the server may have restarted or failed over
            engine.check_open()
            if identity != engine.step_database(refresh=True).identity:
                raise ValidationError(
                    "the connection is to a different database or server than that of the queues, "
                    f"{engine.db.address}"
                )

    def _send(self, new: Units, flow: dict[str, Any] | None = None) -> Any:
        engine = self._engine
        schema = self._engine.storage.schema
        engine.check_open()
        for name in {unit["queue"] for unit in new.units} - self._queues:
            self._need_queue(name)
            self._queues.add(name)
        now = str(engine.context.now()) if getattr(engine.clock, "is_virtual", False) else ""
        as_json = "convert_from(%s, 'UTF8')::jsonb"
        call = f'select "{schema}".add_jobs_joined({as_json}, %s, {as_json}, %s, %s)'
        channel = schema if self.notes is None else None
        values = parameter(new.units), new.payloads(), parameter(flow), channel, now
        reply = json.loads(ask(self._connection, call, *values))
        if isinstance(reply, dict):
            raise error_from(reply)
        answer, notes = reply
        if self.notes is not None:
            self.notes += notes
        return answer

    def _running_series(self, queue: str, keys: list[str | None]) -> Any:
        text = "convert_from(%s, 'UTF8')"
        call = f'select "{self._engine.storage.schema}".running_series({text}, {text}::jsonb)::text'
        return json.loads(ask(self._connection, call, queue.encode(), parameter(keys)))

    def _need_queue(self, name: str) -> None:
        """Creates the queue if it is missing. Looks for it through the application's connection:
        behind a pooler, transactions such as this one may hold all connections, and leave none for
        the manager."""
        table = f'"{self._engine.storage.schema}".queue'
        query = f"select count(*)::text from {table} where name = convert_from(%s, 'UTF8')"
        if ask(self._connection, query, name.encode()) == "0":
            # Create the queue outside the transaction, or its other users would wait for the end.
            self._engine.db.repeatable("make_queue", name)


def _identity_of(app_connection: object) -> Any:
    """Returns the `IDENTITY` of the database that the application's connection leads to.

    If psycopg begins a transaction for this query, that transaction is ended here. Otherwise the
    application's `transaction()` block would be only a savepoint, and would commit nothing."""
    connection = driver_connection(app_connection)
    if hasattr(app_connection, "begin_nested") or not is_idle_psycopg(connection, "Connection"):
        return ask(app_connection, IDENTITY, probing=True)
    try:
        return ask(connection, IDENTITY)
    finally:
        with suppress(psycopg.Error):  # The next statement reports a lost connection.
            connection.commit()  # A rollback would discard psycopg's prepared statements.


def ask(app_connection: Any, query: str, *values: Any, probing: bool = False) -> Any:
    """Returns the text that the query gives in the transaction of the application's connection."""
    query = f"select convert_to(({query}), 'UTF8')"  # the connection may have any encoding
    if isinstance(app_connection, ConnectionBridge):
        return app_connection.fetch_value(query, values, probing=probing).decode()
    connection = driver_connection(app_connection)
    if not isinstance(connection, psycopg.Connection):
        kind = type(connection)
        raise ValidationError(
            "connection must be a psycopg.Connection, or an SQLAlchemy Session or Connection or "
            f"Django's connection that uses psycopg 3; not {kind.__module__}.{kind.__name__}"
        )
    if connection.closed:
        raise ValidationError("the connection cannot be used: it is closed")
    if connection.autocommit and connection.info.transaction_status.name == "IDLE":
        raise ValidationError(
            "the connection is in autocommit mode, so there is no transaction to join: begin one "
            "first (connection.transaction(), or transaction.atomic() in Django)"
        )
    try:
        with psycopg.Cursor(connection, row_factory=psycopg.rows.tuple_row) as cursor:
            return cursor.execute(query.encode(), values, prepare=False).fetchall()[0][0].decode()
    except psycopg.Error as error:
        raise StorageError(f"jobs cannot be written through the connection: {error}") from error


def push(engine: PostgresEngine, queue: str, data: Any, name: str, options: dict[str, Any]) -> Job:
    return engine.adder.push(queue, data, name, options)


def push_batch(
    engine: PostgresEngine, queue: str, specs: Iterable[JobSpec | tuple[str, Any]]
) -> list[Job]:
    return engine.adder.push_batch(queue, specs)


def add_flows(
    engine: PostgresEngine, plan: FlowPlan, *, chain: bool = False, parent: FlowParent | None = None
) -> list[Job]:
    return engine.adder.add_flows(plan, chain=chain, parent=parent)
