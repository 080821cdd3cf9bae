"""Moves the queues of a file into PostgreSQL, in one transaction.

A copy of the file is restored into memory, as when a manager opens it. So older file versions, lost
runs and unflushed changes need no special handling here.
"""

from __future__ import annotations

import json
import os
import shutil
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import lru_cache, partial
from tempfile import TemporaryDirectory
from typing import Any, NamedTuple

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import Clock, SystemClock, SystemIds
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.retention import KEEP_ALL, NamedRetention
from bunqueue_py.core.memory.ops.dependencies import apply_effects
from bunqueue_py.core.memory.ops.minute_counts import totals_of
from bunqueue_py.core.memory.ops.sequences import head_before
from bunqueue_py.core.memory.persistence.restore import restore
from bunqueue_py.core.memory.persistence.stored_retention import stored_retention
from bunqueue_py.core.memory.shard.queue_state import QueueState
from bunqueue_py.core.memory.shard.ready_queue import seq_of
from bunqueue_py.core.memory.shard.records import JobRecord
from bunqueue_py.core.memory.shard.unique_keys import policy_applies
from bunqueue_py.core.memory.state import State, build_state
from bunqueue_py.core.model.codec import extras_parts, options_text
from bunqueue_py.core.model.job_record import FAILED, extras_row, in_memory, links_of
from bunqueue_py.core.model.limits import Limits
from bunqueue_py.core.model.minute_counts import MINUTE_MS, unpacked
from bunqueue_py.core.model.options import Options
from bunqueue_py.core.model.queue_settings import DlqSettings, StallSettings
from bunqueue_py.core.model.rows import dedup_row
from bunqueue_py.core.model.schedule import definition_body
from bunqueue_py.core.model.sequences import is_open, sequence_of
from bunqueue_py.core.storage import Recovered
from bunqueue_py.errors import BunqueueError, StorageError, StorageLockedError
from bunqueue_py.managers.file_paths import absolute
from bunqueue_py.postgres.connection import Address, Disconnected, ServerError
from bunqueue_py.postgres.database import BEGIN
from bunqueue_py.postgres.maintenance import ServerClock
from bunqueue_py.postgres.schema import prepare
from bunqueue_py.postgres.storage import PostgresStorage
from bunqueue_py.postgres.upgrade import SchemaConnection
from bunqueue_py.postgres.webhooks import arguments_to_add
from bunqueue_py.sqlite.connection import SQLITE_ERRORS, explained
from bunqueue_py.sqlite.database import open_database, read_meta
from bunqueue_py.sqlite.migration import run_steps
from bunqueue_py.sqlite.ownership import Ownership, read_owner
from bunqueue_py.sqlite.recovery import apply_unsaved_changes
from bunqueue_py.sqlite.rows import RowDecoder, stored_jobs, stored_metadata
from bunqueue_py.transactions.outbox_rows import take_row
from bunqueue_py.transactions.outbox_table import DatabaseLocked, read_rows
from bunqueue_py.types import JobState, PathInput
from bunqueue_py.webhooks.deliveries import Hook
from bunqueue_py.webhooks.registry import WebhookRegistry

BATCH_ROWS = 1_000
BATCH_BYTES = 4 * 1024 * 1024
TIMEOUT_S = 120
"""How long each side waits for the other."""
_BLOCK = 131_072
"""The step of the sequence `positions`."""

_DEFAULTS = ManagerConfig()
_KEEP_ALL = ManagerConfig(max_completed_bytes=1 << 50, shards=1, **KEEP_ALL)  # type: ignore[arg-type]

Row = dict[str, Any]


class Moved(NamedTuple):
    """How many of each were moved."""

    queues: int
    jobs: int
    schedules: int
    webhooks: int


def move(path: PathInput, storage: PostgresStorage, clock: Clock | None = None) -> Moved:
    """Copies everything in the file, or nothing. Creates the schema if it is missing. Raises
    `StorageError` if either side cannot be used, and `BunqueueError` if the schema has conflicting
    queues or webhooks."""
    clock = clock or SystemClock()
    virtual = getattr(clock, "is_virtual", False)
    address = Address(storage._address, storage._credentials)
    with _copy_of(os.path.realpath(absolute(path, "the file"))) as file:
        server = prepare(storage, file.serializer, virtual_clock=virtual)
        state = file.restore(clock if virtual else ServerClock(clock, server.now_ms))
        place = f"schema {storage.schema!r} of {address}"
        outcome = f"nothing was moved to {place}"
        with closing(address.connect()) as connection:
            target = _Target(connection, address, storage)
            try:
                target.begin(state.now() if virtual else None)
                _send_all(target, state, file)
                outcome = (
                    f"the move to {place} may have succeeded; run the command again to find out"
                )
                target.run("commit")
            except (Disconnected, ServerError) as error:
                raise StorageError(f"{outcome}: {address.explain(error)}") from None
    return Moved(len(state.queues), len(state.index), len(state.schedules), len(state.reserved))


# -- the file --------------------------------------------------------------------------------------


@contextmanager
def _copy_of(path: str) -> Iterator[_Copy]:
    """Yields an open, temporary copy of the file. Owns the original during the block, so that no
    manager starts on it meanwhile."""
    if not os.path.isfile(path) or not os.path.getsize(path):
        raise StorageError(f"there is no file of queues at {shown(path)}")
    with ExitStack() as stack:
        try:
            stack.callback(Ownership.take(path, 0, SystemClock()).release)
        except StorageLockedError as error:
            raise StorageLockedError(
                f"{shown(path)} is in use by {read_owner(f'{path}.lock')}: stop all programs that "
                "have it open, and then move it",
                pid=error.pid,
            ) from None
        try:
            copy = os.path.join(stack.enter_context(TemporaryDirectory("-bunqueue-move")), "copy")
            shutil.copyfile(path, copy)
            with suppress(FileNotFoundError):
                shutil.copyfile(f"{path}-wal", f"{copy}-wal")
        except OSError as error:
            raise StorageError(
                f"{shown(path)} cannot be copied to the temporary folder (TMPDIR): {error}"
            ) from None
        try:
            opened = open_database(copy)
        except StorageError as error:
            error.args = (str(error).replace(shown(copy), shown(path)), *error.args[1:])
            raise
        try:
            yield _Copy(path, stack.enter_context(closing(opened.connection)), clean=opened.clean)
        except SQLITE_ERRORS as error:
            raise explained(error, path) from error


class _Copy:
    """The open copy of the file at `path`."""

    def __init__(self, path: str, connection: Any, *, clean: bool) -> None:
        self._path = path
        self._connection = connection
        self.serializer = str(read_meta(connection, "serializer") or _DEFAULTS.serializer.name)
        #: The file's retention settings, which `restore` reads.
        self.retention: NamedRetention = {}
        connection.execute("BEGIN")
        apply_unsaved_changes(connection, path)
        run_steps(connection)
        self._clean = clean or read_meta(connection, "clean") == 1

    def restore(self, clock: Clock) -> State:
        connection = self._connection
        path = self._path
        state = build_state(_KEEP_ALL, clock, SystemIds(), None)
        state.dependencies.apply_effects = partial(apply_effects, state)
        self.webhooks = state.reserved.tenant = WebhookRegistry(state)
        state.reserved.load = lambda: self.webhooks
        metadata = stored_metadata(connection, path)
        with closing(stored_jobs(connection, RowDecoder(state.options.default), path)) as jobs:
            recovered = Recovered(self._clean, jobs, metadata)
            self.retention = stored_retention(recovered)
            recover = restore(state, recovered)
        recover()
        for (job_id,) in connection.execute("SELECT id FROM jobs"):
            # recovery deletes a job whose last run was lost, if failed jobs are not kept
            is_known = job_id in state.index or job_id in state.reserved.records
            if not is_known and state.tombstones.get(job_id) is None:
                raise StorageError(
                    f"nothing was moved: the row of job {shown(job_id)} in {shown(path)} is "
                    "damaged. Repair or delete it; verify() says what is wrong"
                )
        for database in filter(os.path.exists, state.outboxes.databases):
            self._take_outbox(state, database)
        return state

    def _take_outbox(self, state: State, database: str) -> None:
        """Adds jobs that the application has committed, and that have not reached the file."""
        try:
            for row in read_rows(database, 0, 2):
                if row.target == self._path:
                    take_row(state, database, row.id, row.body, set(), is_final=False)
        except (DatabaseLocked, BunqueueError) as error:
            raise StorageError(
                f"nothing was moved: jobs in the outbox in {database!r} cannot be taken: {error}"
            ) from error

    def result_of(self, job_id: str) -> bytes | None:
        row = self._connection.execute(
            "SELECT result FROM jobs WHERE id = :id AND typeof(result) = 'blob' "
            "UNION ALL SELECT data FROM results WHERE id = :id AND typeof(data) = 'blob'",
            {"id": job_id},
        ).fetchone()
        return None if row is None else row[0]


# -- the database ----------------------------------------------------------------------------------


class _Target(SchemaConnection):
    """The transaction of the move. No statement is retried: if the connection ends, the server
    rolls everything back."""

    def begin(self, virtual_now: int | None) -> None:
        self.statement_timeout_s = TIMEOUT_S
        self.run(f"{BEGIN}; set local idle_in_transaction_session_timeout = '{TIMEOUT_S}s'")
        if virtual_now is not None:
            self.run(f"set local bunqueue.now = {virtual_now:d}")

    def call(self, function: str, *values: Any) -> Any:
        marks = ", ".join(f"${i + 1}" for i in range(len(values)))
        return self.value(f"{self.quoted}.{function}({marks})", *values)

    def send(self, function: str, rows: Iterable[Row], *more: Any) -> None:
        batch = []
        size = 0
        for row in rows:
            batch.append(row)
            size += sum([len(value) for value in row.values() if isinstance(value, (str, list))])
            if len(batch) >= BATCH_ROWS or size >= BATCH_BYTES:
                self.call(function, batch, *more)
                batch = []
                size = 0
        if batch:
            self.call(function, batch, *more)


def _send_all(target: _Target, state: State, file: _Copy) -> None:
    now = state.now()
    names = sorted(state.queues)
    hooks = [entry.snapshot() for entry in file.webhooks.entries.values()]
    collision = target.call("begin_move", names, [hook.id for hook in hooks])
    if collision is not None:
        raise BunqueueError(
            f"nothing was moved, since in that schema {collision}. To move the file anyway, name "
            "another schema with ?schema=... in the address"
        )
    target.call("move_retention", file.retention)
    blocks = target.call(
        "take_positions", max(len(state.index), len(state.schedules)) // _BLOCK + 1
    )
    turns = _turns(state, blocks)
    target.send("move_jobs", _jobs(state, file, blocks, turns, now))
    target.send("move_edges", _edges(state))
    for table, rows in {
        "outcome": _outcomes(state, file, now),
        "log_line": _log_lines(state),
        "step": _steps(state),
        "unique_key": _keys(state, now),
        "lane": _limit_scopes(state),
        "lane_start": _starts(state),
        "lane_change": _group_order(state),
        "sequence_head": _members(turns, heads=True),
        "sequence_line": _members(turns, heads=False),
        "schedule": _schedules(state, blocks),
        "scheduled_job": _histories(state),
    }.items():
        target.send("move_rows", rows, table)
    target.send("move_minutes", _minutes(state, now))
    target.send("move_webhooks", map(_webhook, hooks))
    target.send("move_jobs", _deliveries(state))
    _check_counts(state, target.call("count_moved", names), now)
    # The queues' settings go last, since their workers must wait from here until the commit.
    target.send("move_queues", (_settings(state.queues[name], now) for name in names))


def _check_counts(state: State, counted: list[list[Any]], now: int) -> None:
    ours = Counter((r.queue.name, _stored_state(r, now)) for r in state.index.values())
    theirs = Counter({(queue, job_state): n for queue, job_state, n in counted})
    for key in sorted(ours | theirs):
        if ours[key] != theirs[key]:
            raise BunqueueError(
                f"nothing was moved: queue {key[0]!r} has {ours[key]:,} {key[1]} jobs in the file, "
                f"and would have {theirs[key]:,} in the database. Stop programs that add to it"
            )


# -- the rows of each table ------------------------------------------------------------------------


def _position(blocks: list[int], number: int) -> int:
    return blocks[number // _BLOCK] + number % _BLOCK


def _bytea(data: bytes | None) -> str | None:
    return None if data is None else f"\\x{data.hex()}"


@lru_cache(1024)
def _options(options: Options) -> Any:
    return json.loads(options_text(options) or "{}")


def _stored_state(record: JobRecord, now: int) -> str:
    queue = record.queue
    return "behind" if record.id in queue.behind else queue.state_of(record, now, now).value


def _turns(state: State, blocks: list[int]) -> dict[JobRecord, int]:
    """Gives the jobs of sequences new turns, in the same order and before those of later adds."""
    records = sorted(
        filter(sequence_of, state.index.values()), key=lambda r: r.ensure_own_extras().turn
    )
    return {record: _position(blocks, n) for n, record in enumerate(records)}


def _members(turns: dict[JobRecord, int], *, heads: bool) -> Iterator[Row]:
    for record, turn in turns.items():
        if is_open(record) and (head_before(record) is None) == heads:
            row = {"queue": record.queue.name, "name": sequence_of(record), "job": record.id}
            yield row if heads else row | {"turn": turn}


def _jobs(
    state: State, file: _Copy, blocks: list[int], turns: dict[JobRecord, int], now: int
) -> Iterator[Row]:
    first = 0
    for queue in state.queues.values():
        while queue.promote_due(now, now, lambda: 0):
            pass
        listed = queue.listing(list(JobState), now, now)
        arrivals = {record.id: n for n, record in enumerate(listed, first)}
        in_lane = set(queue.ready.lane.live())
        for n, record in enumerate(sorted(queue.records(), key=lambda r: seq_of(r) or 0), first):
            row = _job(record, now)
            if record in turns:
                row["extras"]["turn"] = turns[record]
            yield row | {
                "seq": _position(blocks, n),
                "arrival": _position(blocks, arrivals[record.id]),
                "in_line": record in in_lane,
                "result": None if record.result_size < 0 else _bytea(file.result_of(record.id)),
            }
        first += len(arrivals)


def _webhook(hook: Hook) -> Row:
    _, spec, interests = arguments_to_add(hook)
    return vars(hook) | {"spec": spec, "interests": interests}


def _deliveries(state: State) -> Iterator[Row]:
    for number, record in enumerate(state.reserved.records.values(), 1):
        row = _job(record, record.run_at_ms)
        row.update(seq=number, arrival=number, in_line=False)
        if record.state == FAILED:
            row["extras"]["letter"] = record.entered_ms, None, None, 0
        elif record.attempts_made:
            row["state"] = "delayed"
        yield row


def _job(record: JobRecord, now: int) -> Row:
    queue = record.queue
    key = record.unique_key
    links = links_of(record)
    extras = {} if record.extras is None else extras_parts(extras_row(record.extras))
    extras.pop("anchored", None)  # the server has one clock
    if links is not None:
        extras["links"] = links.parent_id, links.on_failure, []
    if record.extras is not None and (steps := record.extras.steps) is not None:
        extras["step_totals"] = len(steps.rows), steps.size
    timeline = extras.get("timeline")
    # A file may keep older completed jobs of the same custom id.
    has_custom_id = queue.custom_ids.get(record.custom_id or "") is record
    return {
        "id": record.id,
        "queue": queue.name,
        "state": _stored_state(record, now),
        "priority": record.priority,
        "entered_ms": record.entered_ms,
        "created_ms": record.created_ms,
        "run_at_ms": record.run_at_ms,
        "started_ms": record.started_ms,
        "attempts_made": record.attempts_made,
        # A job may have been added with a higher `max_timeline`, so allow its existing entries.
        "max_timeline": max(
            _DEFAULTS.max_timeline, len(timeline) if isinstance(timeline, tuple) else 0
        ),
        "has_edges": links is not None and bool(links.edges),
        "custom_id": record.custom_id if has_custom_id else None,
        "name": record.name,
        "options": _options(record.options),
        "terms": None if key is None else (*dedup_row(key, record.dedup_policy)[:-1], None),
        "extras": extras,
        "data": _bytea(in_memory(record.data)),
    }


def _edges(state: State) -> Iterator[Row]:
    # Send the edges in the order in which the jobs began to wait, because the jobs will become
    # ready in that order.
    for record in sorted(filter(links_of, state.index.values()), key=lambda r: seq_of(r) or 0):
        if (links := links_of(record)) is not None and links.edges:
            yield {"job": record.id, "edges": list(links.edges.items())}


def _outcomes(state: State, file: _Copy, now: int) -> Iterator[Row]:
    for job_id, tombstone in state.tombstones.pinned.items():
        yield {
            "id": job_id,
            "queue": tombstone.queue,
            "deleted_ms": now,
            "failure": tombstone.failure,
            "name": tombstone.name,
            "result": _bytea(state.results.pinned.get(job_id, file.result_of(job_id))),
        }


def _log_lines(state: State) -> Iterator[Row]:
    for job_id, lines in state.logs.lines():
        for number, level, at_ms, text in lines:
            yield {"job": job_id, "number": number, "level": level, "at_ms": at_ms, "line": text}


def _steps(state: State) -> Iterator[Row]:
    for record in state.index.values():
        steps = record.extras and record.extras.steps
        for number, row in enumerate(steps.all() if steps else (), 1):
            yield row._asdict() | {"job": record.id, "number": number, "value": _bytea(row.value)}


def _keys(state: State, now: int) -> Iterator[Row]:
    for queue in state.queues.values():
        for key, record in queue.unique_keys.holders.items():
            if policy_applies(record, now):
                _, ttl_ms, _, held, until_ms = dedup_row(key, record.dedup_policy)
                yield {
                    "queue": queue.name,
                    "key": key,
                    "job": record.id,
                    "ttl_ms": ttl_ms,
                    "until_ms": None if ttl_ms is None else until_ms or record.created_ms + ttl_ms,
                    "held": held,
                }


def _settings(queue: QueueState, now: int) -> Row:
    return {
        "name": queue.name,
        "paused_ms": (queue.paused_ms or now) if queue.paused else None,
        "takes_failure_calls": queue.takes_failure_calls or None,
        "limited": queue.limits is not None,
        "stalls": None if queue.stalls == StallSettings() else queue.stalls._asdict(),
        "dlq": None if queue.dead.settings == DlqSettings() else queue.dead.settings._asdict(),
    }


def _all_limits(state: State) -> Iterator[tuple[str, str, bool, Limits]]:
    """For each limit scope: its queue, its group ("" for the queue itself), whether it is paused,
    and its limits."""
    for queue in state.queues.values():
        if queue.limits is not None:
            yield queue.name, "", False, queue.limits
        for group in () if queue.groups is None else queue.groups.by_name.values():
            yield queue.name, group.name, group.paused, group.limits or Limits()


def _limit_scopes(state: State) -> Iterator[Row]:
    for queue, name, paused, limits in _all_limits(state):
        window = limits.window
        yield {
            "queue": queue,
            "name": name,
            "paused": paused,
            "concurrency": limits.concurrency,
            "max_starts": window and window.max,
            "per_ms": window and window.per_ms,
            "rate_ends_ms": limits.window_ends_ms,
            "cool_until_ms": limits.cool_until_ms or None,
            "starts": 0 if window is None else len(window.starts),
        }


def _starts(state: State) -> Iterator[Row]:
    for queue, name, _, limits in _all_limits(state):
        for n, at_ms in enumerate(() if limits.window is None else limits.window.starts, 1):
            yield {"queue": queue, "lane": name, "at_ms": at_ms, "first": n, "last": n}


def _group_order(state: State) -> Iterator[Row]:
    """The groups in their round-robin order, which the first claim takes over."""
    for queue in state.queues.values():
        if queue.groups is not None:
            for name in dict.fromkeys([*queue.groups.line, *queue.groups.by_name]):
                yield {"queue": queue.name, "lane": name}


def _schedules(state: State, blocks: list[int]) -> Iterator[Row]:
    for n, schedule in enumerate(state.schedules.of(None)):
        yield {
            "queue": schedule.queue.name,
            "id": schedule.id,
            "version": _position(blocks, n),
            "definition": json.dumps(definition_body(schedule.definition)),
            "progress": schedule.progress._asdict(),
            "planned_ms": schedule.progress.due_ms,
        }


def _histories(state: State) -> Iterator[Row]:
    for schedule in state.schedules.of(None):
        for job_id, (added_ms, end) in schedule.history.items():
            yield {
                "job": job_id,
                "queue": schedule.queue.name,
                "schedule": schedule.id,
                "added_ms": added_ms,
                "ended": None if end is JobState.UNKNOWN else end.value,
            }


def _minutes(state: State, now: int) -> Iterator[Row]:
    for queue in state.queues.values():
        if queue.counters is None:
            continue
        hours = {hour: unpacked(text) for hour, text in queue.counters.closed.items()}
        for hour, counts in (hours | queue.counters.recent_hours(totals_of(queue), now)).items():
            for minute, (completed, failed) in enumerate(
                zip(counts[::2], counts[1::2], strict=True)
            ):
                if completed or failed:
                    yield {
                        "queue": queue.name,
                        "at_ms": (hour * 60 + minute) * MINUTE_MS,
                        "completed": completed,
                        "failed": failed,
                    }
