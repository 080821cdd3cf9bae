"""Schedulers. Their times are computed here, by the rules in `core/engine/schedules.py`."""

from __future__ import annotations

import json
from collections.abc import Sequence
from datetime import datetime
from typing import TYPE_CHECKING, Any, NamedTuple

from bunqueue_py._arguments import ms_to_datetime
from bunqueue_py.core.engine.catch_up import (
    Situation,
    UnfinishedJob,
    after_skip,
    redefine,
    take_turn,
    withdraw_catch_ups,
)
from bunqueue_py.core.engine.schedules import (
    LATE_MS,
    MAX_COUNTED,
    Firing,
    MissedRuns,
    define_schedule,
    first_progress,
    paused_progress,
    plan_firing,
    scheduled_record,
    template_of,
)
from bunqueue_py.core.job import Job
from bunqueue_py.core.model.options import JobSpec
from bunqueue_py.core.model.schedule import (
    Definition,
    Progress,
    ScheduledJob,
    ScheduleFlags,
    Scheduler,
    checked_progress,
    definition_body,
    definition_from,
    scheduled_times,
    scheduler_view,
)
from bunqueue_py.core.model.timing import Timing
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import SerializationError
from bunqueue_py.postgres.push import Units
from bunqueue_py.types import JobState

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine

_log = get_logger("bunqueue_py.schedules")

FIRINGS_PER_CALL = 50
"""The most schedulers that one call fires. Each firing is a subtransaction, and more than 64 in one
transaction slow the whole server down."""
FIRING_BYTES = 1024 * 1024


class Stored(NamedTuple):
    """A row of `schedule`, and the server's time when it was read. `jobs` and `has_worker` are read
    only for a change that depends on them."""

    queue: str
    id: str
    version: int | None
    definition: Definition
    progress: Progress
    now: int
    jobs: list[UnfinishedJob] | None = None
    has_worker: bool = False

    def view(self, engine: PostgresEngine, with_data: bool = True) -> Scheduler:
        loads = engine.decode if with_data else None
        return scheduler_view(self.queue, self.id, self.definition, self.progress, loads)

    def new_job(self, engine: PostgresEngine, job_id: str, planned_ms: int) -> Units:
        template = template_of(engine.context, self.definition)
        new = Units()
        record, per_job = scheduled_record(job_id, None, template, planned_ms)
        # The scheduler was accepted, so a lower limit for dead letters must not refuse its jobs.
        new.add(self.queue, record, per_job).pop("keep", None)
        return new

    def store(self, engine: PostgresEngine, withdrawn: Sequence[str] = ()) -> bool:
        """Writes the scheduler, and removes the `withdrawn` jobs. Returns False instead if its row
        or its `jobs` have changed since they were read."""
        stored = self.put(engine, definition_body(self.definition), withdrawn)
        scheduled_ms = self.progress.due_ms
        if scheduled_ms is not None and engine.storage._duties:
            engine.maintenance.schedules_due.arm(max(scheduled_ms, engine.context.now()))
        return stored

    def put(
        self, engine: PostgresEngine, body: dict[str, Any] | None, withdrawn: Sequence[str]
    ) -> bool:
        """Calls `put_schedule`, which removes the scheduler if `body` is `None`."""
        row = self.queue, self.id, self.version, body, self.progress._asdict()
        return bool(engine.db.change("put_schedule", *row, self.jobs, list(withdrawn)))


_FOR_CHANGES = """, $.unfinished_jobs(schedule) jobs,
  exists (select from $.worker where queue = schedule.queue and not stale offset 0) has_worker"""


def read_schedules(
    engine: PostgresEngine, clauses: str, *values: Any, to_change: bool = False
) -> list[Stored]:
    columns = f"*, $._now() now{_FOR_CHANGES if to_change else ''}"
    return [
        Stored(
            row["queue"],
            row["id"],
            row["version"],
            definition_from(json.loads(row["definition"])),
            checked_progress(Progress(**row["progress"])),
            row["now"],
            [UnfinishedJob(*job) for job in row["jobs"]] if to_change else None,
            row.get("has_worker", False),
        )
        for row in engine.db.table(f"select {columns} from $.schedule {clauses}", *values)
    ]


def _find(
    engine: PostgresEngine, queue: str, schedule_id: str, *, to_change: bool = False
) -> Stored | None:
    clauses = "where queue = $1 and id = $2"
    found = read_schedules(engine, clauses, queue, schedule_id, to_change=to_change)
    return found[0] if found else None


def upsert_schedule(
    engine: PostgresEngine,
    queue: str,
    schedule_id: str,
    timing: Timing,
    limit: int | None,
    flags: ScheduleFlags,
    job: JobSpec,
) -> Scheduler:
    definition, _ = define_schedule(engine.context, timing, limit, flags, job)
    while True:
        old = _find(engine, queue, schedule_id, to_change=True)
        withdrawn: list[str] = []
        if old is None:
            now = engine.db.read("_now")
            new = Stored(queue, schedule_id, None, definition, first_progress(definition, now), now)
        elif old.definition == definition and not old.progress.suspended:
            return old.view(engine)
        else:
            withdrawn, progress = redefine(
                old.definition, old.progress, old.jobs or (), definition, old.now, old.now
            )
            new = old._replace(definition=definition, progress=progress)
        if new.store(engine, withdrawn):
            return new.view(engine)


def remove_schedule(engine: PostgresEngine, queue: str, schedule_id: str) -> bool:
    while (old := _find(engine, queue, schedule_id, to_change=True)) is not None:
        withdrawn, _ = withdraw_catch_ups(old.definition, old.progress, old.jobs or (), old.now)
        if old.put(engine, None, withdrawn):
            return True
    return False


def set_schedule_paused(
    engine: PostgresEngine, queue: str, schedule_id: str, paused: bool
) -> bool | None:
    while (old := _find(engine, queue, schedule_id)) is not None:
        if old.progress.paused is paused:
            return False
        progress = paused_progress(old.definition, old.progress, paused, old.now)
        if old._replace(progress=progress).store(engine):
            return True
    return None


def suspend_schedule(engine: PostgresEngine, queue: str, schedule_id: str) -> bool:
    while (old := _find(engine, queue, schedule_id)) is not None and not old.progress.suspended:
        if old._replace(progress=old.progress._replace(suspended=True)).store(engine):
            return True
    return False


def run_schedule_now(engine: PostgresEngine, queue: str, schedule_id: str) -> Job | None:
    stored = _find(engine, queue, schedule_id)
    if stored is None:
        return None
    new = stored.new_job(engine, engine.context.new_id(), stored.now)
    answer = engine.db.change("run_schedule", schedule_id, new.units, new.payloads())
    return None if answer is None else new.only_job(engine.context, answer)


def get_schedule(engine: PostgresEngine, queue: str, schedule_id: str) -> Scheduler | None:
    stored = _find(engine, queue, schedule_id)
    return None if stored is None else stored.view(engine)


def list_schedules(engine: PostgresEngine, queue: str | None, with_data: bool) -> list[Scheduler]:
    views = []
    clauses = "where $1::text is null or queue = $1 order by queue, id"
    for stored in read_schedules(engine, clauses, queue):
        try:
            views.append(stored.view(engine, with_data))
        except SerializationError as error:
            _log.warning("scheduler %s/%s is skipped: %s", stored.queue, stored.id, error)
    return views


def schedules_with_prefix(engine: PostgresEngine, prefix: str) -> list[Scheduler]:
    # A prepared statement can use the index for a range, but not for `starts_with`.
    after_last = prefix[:-1] + chr(ord(prefix[-1]) + 1)
    found = read_schedules(engine, "where id >= $1 and id < $2", prefix, after_last)
    return [stored.view(engine, False) for stored in found]


def has_due_scheduler(engine: PostgresEngine, queue: str, age_ms: int) -> bool:
    if not engine.storage._duties or engine.storage._reads_only:
        return False
    # The `|| ''` makes the server search the due schedulers, and not all those of the queue.
    # The pattern searches the definition's text, because the JSON operators refuse a NUL in it.
    query = """exists (
      select from $.schedule where planned_ms <= $._now() - $2::bigint and queue || '' = $1
        and definition !~ '"skip_if_no_worker": ?true' and not $3::jsonb @> to_jsonb(version))"""
    cannot_run_here = list(engine.maintenance.schedule_problems)
    return bool(engine.db.value(query, queue, age_ms, cannot_run_here))


def preview_schedule(
    engine: PostgresEngine, queue: str, schedule_id: str, n: int
) -> list[datetime] | None:
    stored = _find(engine, queue, schedule_id)
    return None if stored is None else scheduled_times(stored.definition, stored.progress, n)


def schedule_histories(
    engine: PostgresEngine, keys: Sequence[tuple[str, str]]
) -> list[list[ScheduledJob] | None]:
    histories = engine.db.value(
        "array(select to_jsonb($.schedule_history(key->>0, key->>1)) "
        "from jsonb_array_elements($1) with ordinality wanted (key, n) order by n)",
        keys,
    )
    return [
        rows and [ScheduledJob(id, ms_to_datetime(at_ms), JobState(end)) for id, at_ms, end in rows]
        for rows in histories
    ]


class Firings:
    """Due schedulers, which are fired in batches of one round trip each."""

    def __init__(self, engine: PostgresEngine) -> None:
        self._engine = engine
        self._calls: list[tuple[Any, ...]] = []
        self._plans: list[tuple[Stored, Firing | None]] = []
        self._payloads = bytearray()
        self.missed_runs = MissedRuns()
        #: how many were fired here, and not by another process that was first
        self.done = 0

    def add(self, due: Stored, began_ms: int) -> None:
        """Adds a due scheduler to the batch, and sends the batch if it is full. This process has
        been running since `began_ms`. Raises `CronError` or `ValidationError` if this machine
        cannot compute the scheduler's times."""
        engine = self._engine
        definition = due.definition
        plan = plan_firing(definition, due.progress, due.now, began_ms - LATE_MS, MAX_COUNTED)
        lacks_worker = definition.skip_if_no_worker and not (
            due.has_worker or engine.signals.is_awaited(("ready", due.queue))
        )
        situation = Situation(
            firing=plan,
            jobs=due.jobs or (),
            obstacle="no_worker" if lacks_worker else None,
            clock=due.now,
            now=due.now,
            uptime_ms=due.now - began_ms,
            new_id=engine.context.new_id(),
        )
        turn = take_turn(definition, due.progress, situation)
        sent: dict[str, Any] = {"queue": due.queue, "jobs": due.jobs}
        sent["progress"] = turn.progress._asdict()
        optional = {
            "missed": plan and plan.missed and (plan.missed, plan.planned_ms),
            "skipped": turn.skipped,
            "stand_in": turn.stand_in,
            "withdrawn": turn.withdrawn,
        }
        sent.update((name, value) for name, value in optional.items() if value)
        new = Units()
        if turn.planned_ms is not None and turn.before_add is not None:
            new = due.new_job(engine, situation.new_id, turn.planned_ms)
            sent["planned_ms"] = turn.planned_ms
            sent["if_refused"] = after_skip(turn.before_add, plan)._asdict()
        payload = new.payloads()
        start = len(self._payloads) + 1
        self._calls.append((due.id, due.version, sent, new.units, start, len(payload)))
        self._plans.append((due, plan))
        self._payloads += payload
        if len(self._calls) >= FIRINGS_PER_CALL or len(self._payloads) >= FIRING_BYTES:
            self.send()

    def send(self) -> None:
        calls = self._calls
        plans = self._plans
        payloads = bytes(self._payloads)
        self._calls = []
        self._plans = []
        self._payloads = bytearray()
        if not calls:
            return
        answers = self._engine.db.repeatable("fire_schedules", calls, payloads)
        for (due, plan), was_fired_here in zip(plans, answers, strict=True):
            if was_fired_here:
                self.done += 1
                if plan is not None:
                    self.missed_runs.note(due.queue, due.id, plan)
