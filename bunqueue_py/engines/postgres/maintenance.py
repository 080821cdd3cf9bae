"""The background tasks of a manager on PostgreSQL.

Every second it sends a pulse, which elects a leader and says what is due next. The leader does that
at its time; the others look a little later, so the death of a leader delays nothing for long.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import TYPE_CHECKING

from bunqueue_py.clock import Clock
from bunqueue_py.engines.postgres import schedules, sequences
from bunqueue_py.engines.postgres.database import patience
from bunqueue_py.engines.postgres.runs import back_off
from bunqueue_py.engines.postgres.schema import VERSION, emptied_error, newer_schema_error
from bunqueue_py.engines.postgres.session import REPORT_S
from bunqueue_py.engines.rules.leases import MAX_EXTENSIONS, MIN_LEFT_MS
from bunqueue_py.engines.rules.schedules import LATE_MS
from bunqueue_py.engines.runtime.alarms import DueTime
from bunqueue_py.engines.runtime.loop import BackgroundTask, PassResult
from bunqueue_py.errors import CronError, StorageError, ValidationError

if TYPE_CHECKING:
    from bunqueue_py.engines.postgres.engine import PostgresEngine

PULSE_MS = 1_000
TERM_MS = 5_000
FOLLOWER_MS = 250
"""How much later than the leader another process does what is due."""
GAP_MS = 3_000
"""After so long without a pulse, the server was out of reach or its clock has jumped."""
AT_ONCE = 256
STEPS_A_PASS = 8
_HOUR_MS = 3_600_000


class ServerClock:
    """The server's time, as this process estimates it. It never goes back."""

    def __init__(self, local: Clock, server_ms: int) -> None:
        self._local = local.timeline_ms
        self._offset_ms = server_ms - self._local()
        self._floor_ms = 0
        self.timeline_ms: Callable[[], int] = lambda: max(
            self._local() + self._offset_ms, self._floor_ms
        )
        self.wall_ms = self.timeline_ms
        self.elapsed_ns, self.effort, self.wait = local.elapsed_ns, local.effort, local.wait

    def follow(self, asked_ms: int, server_ms: int) -> None:
        """Moves towards a time that the server has read since `asked_ms`. In small steps, because
        timeouts are measured by this clock."""
        self._floor_ms = now = self.timeline_ms()
        error = server_ms - min(max(server_ms, asked_ms), now)
        self._offset_ms += min(max(error, -100), 100)


class Maintenance:
    """Used by the thread of the background tasks alone, except for the due times."""

    def __init__(self, engine: PostgresEngine) -> None:
        self._engine = engine
        self._db = engine.db
        self._context = context = engine.context
        self.leads = False
        #: by version: schedulers whose times this machine cannot work out, and why
        self.stuck: dict[int | None, str] = {}
        self._opened_ms = context.now()
        #: since when this process has run without being frozen, and when it last noted that
        self._running_since = self._awake_ms = self._opened_ms
        self._pulse_ms: int | None = None
        self._heard_ms = 0
        self._gaps = self._sparing_until = self._next_cleanup = self._next_hourly = 0
        self._cleanup: Iterator[object] | None = None
        self._pulse_due = self._add("pulse", self._pulse)
        self.deadlines_due = self._add("deadlines", self._apply_deadlines)
        self.schedules_due = self._add("schedules", self._fire_schedules)
        self._workers_due = self._add("workers", self._check_workers)
        self._cleanup_due = self._add("clean-up", self._clean_up)
        self._add(
            "failures", lambda: PassResult(context.failures.sum_up(), None), context.failures.due
        )
        self._add("checks", lambda: PassResult(*engine.checks.tick()), engine.checks.due)

    def _add(
        self, name: str, tick: Callable[[], PassResult], due: DueTime | None = None
    ) -> DueTime:
        def run() -> PassResult:
            self._running_ms()
            return tick()

        due = due or DueTime(self._context.alarm)
        self._engine.loop.add(
            BackgroundTask(name, run, due, registry=self._context.tasks, retry=self._engine.retry)
        )
        return due

    def _running_ms(self) -> int:
        """For how long this process has run without being frozen. Every task calls this, also one
        that fails, so neither a backlog nor an outage of the server counts as downtime."""
        now = self._context.now()
        if now - self._awake_ms > LATE_MS:
            self._running_since = now
        self._awake_ms = now
        return now - self._running_since

    def make_due(self) -> None:
        """Has the next pass look at everything. Without threads, that needs no election."""
        now = self._context.now()
        self._pulse_due.arm(now)
        if self._engine.storage._duties and not self._engine.runs_threads:
            self.deadlines_due.arm(now)
            self.schedules_due.arm(now)
            self._plan_chores(now)

    def _plan_chores(self, now: int) -> None:
        self._workers_due.arm(now)
        if now >= self._next_cleanup:
            self._next_cleanup = now + self._context.periods.cleanup_interval
            self._cleanup_due.arm(now)

    def _pulse(self) -> PassResult:
        engine, asked_ms = self._engine, self._context.now()
        elected = engine.storage._duties and engine.runs_threads
        with patience(REPORT_S):
            told = self._db.repeatable("pulse", engine.session.id, TERM_MS if elected else None)
            if told["version"] is None:
                raise emptied_error(engine.place)
            if told["version"] > VERSION:
                engine.outdated = newer_schema_error(engine.place, told["version"])
                raise engine.outdated
            if isinstance(engine.clock, ServerClock):
                engine.clock.follow(asked_ms, told["now"])
            engine.session.report()
            engine.runs.check()
        self.leads = told["leads"]
        engine.webhooks.set_sending(told["has_webhooks"] and engine.storage._duties)
        if not engine.runs_threads:
            return PassResult(0, None)
        now = self._context.now()
        self._note_pulse(told["now"], told["uptime_ms"])
        for due, moment in (
            (self.deadlines_due, told["deadline"]),
            (self.schedules_due, told["firing"]),
        ):
            if elected and moment is not None:
                due.arm(self._time_to_act(moment - told["now"]))
        if self.leads:
            self._plan_chores(now)
        else:
            self._context.faults.end("sequences")  # only the leader checks them again
        return PassResult(0, now + PULSE_MS)

    def _note_pulse(self, server_ms: int, uptime_ms: int) -> None:
        """Workers could send no heartbeats while the server was away, so they get time for one."""
        # a process that has just begun tells an outage by the silence of the others
        before = self._pulse_ms or self._db.value("select min(seen_ms) from $.session")
        had_gap = before is not None and server_ms - before > GAP_MS
        self._gaps = self._gaps + 1 if had_gap else 0
        self._pulse_ms, self._heard_ms = server_ms, self._context.now()
        left = MIN_LEFT_MS if 0 < self._gaps <= MAX_EXTENSIONS else MIN_LEFT_MS - int(uptime_ms)
        self._sparing_until = max(self._sparing_until, self._heard_ms + left)

    @property
    def _is_sparing(self) -> bool:
        """Whether missing heartbeats prove nothing now."""
        now = self._context.now()
        return self._engine.runs_threads and (
            now < self._sparing_until or now - self._heard_ms > GAP_MS
        )

    def _time_to_act(self, due_in_ms: int) -> int:
        return self._context.now() + max(0, due_in_ms + (0 if self.leads else FOLLOWER_MS))

    def _result(self, done: int, column: str, table: str) -> PassResult:
        """What stays due although nothing was done is left to the next pulse."""
        if not self._engine.runs_threads:
            return PassResult(done, None)
        due_in_ms = self._db.value(
            f"select min({column}) - $._now() from $.{table} where $1 or {column} > $._now()",
            done > 0,
        )
        if due_in_ms is None or not self._engine.storage._duties:
            return PassResult(done, None)
        return PassResult(done, self._time_to_act(due_in_ms))

    def _apply_deadlines(self) -> PassResult:
        self._engine.check_version()
        done = 0
        for _ in range(STEPS_A_PASS):
            sparing = self._is_sparing
            due = self._db.read("due_jobs", AT_ONCE, sparing)
            if not due or sparing != self._is_sparing:
                break
            plans = [
                (
                    job_id,
                    token,
                    0 if error is None else back_off(self._engine, made, options, error),
                )
                for job_id, token, made, options, error in due
            ]
            done += self._db.repeatable(
                "apply_deadlines", plans, self._context.periods.stall_check_interval
            )
            if len(due) < AT_ONCE:
                break
        return self._result(done, "due_ms", "job")

    def _fire_schedules(self) -> PassResult:
        engine, firings, stuck = self._engine, schedules.Firings(self._engine), {}
        engine.check_version()
        clauses = "where planned_ms <= $._now() order by planned_ms, version limit $1"
        found = schedules.read_schedules(engine, clauses, AT_ONCE + len(self.stuck))
        running_ms = self._running_ms()
        # the leader may have run for longer, so a newcomer lets it decide what was missed
        is_new = engine.runs_threads and not self.leads and running_ms < LATE_MS
        for due in found:
            # `run_pending` is never late
            began = due.now - running_ms if engine.runs_threads else self._opened_ms
            if is_new and (due.progress.planned_ms or 0) < began - LATE_MS:
                continue
            try:
                firings.add(due, began - LATE_MS)
            except (CronError, ValidationError) as error:
                stuck[due.version] = (
                    f"scheduler {due.id!r} of queue {due.queue!r} does not run here: {error}"
                )
        firings.send()
        self.stuck = stuck
        return self._result(firings.done, "planned_ms", "schedule")

    def _check_workers(self) -> PassResult:
        periods = self._context.periods
        if not self._is_sparing:
            with patience(2):  # not across an outage
                self._db.repeatable(
                    "check_workers", periods.worker_stale_after, periods.worker_removed_after
                )
        return PassResult(0, None)

    def _clean_up(self) -> PassResult:
        steps, self._cleanup = self._cleanup or self._cleanup_steps(), None
        most = STEPS_A_PASS if self._engine.runs_threads else None
        if len(list(islice(steps, most))) != most:
            return PassResult(0, None)
        self._cleanup = steps
        return PassResult(0, self._context.now())

    def _check_sequences(self) -> None:
        """The address may lead to another server by now."""
        try:
            sequences.catch_up(self._db.value, self._engine.place)
        except StorageError as error:
            if self._db.trouble is not None:
                raise
            self._context.faults.begin("sequences", str(error))
        else:
            self._context.faults.end("sequences")

    def _cleanup_steps(self) -> Iterator[object]:
        db, config = self._db, self._context.config
        empty_after = self._context.periods.empty_queue_after
        if self._engine.runs_threads:
            self._check_sequences()
        yield db.repeatable("sum_tallies", config.completed_metrics_days)
        bound = (
            None
            if config.keep_completed is None
            else db.read("completed_bound", config.keep_completed, config.max_completed_bytes)
        )
        while bound is not None and db.repeatable("delete_completed", bound):
            yield None
        # events whose listener has died
        while db.repeatable("number_events") or db.repeatable(
            "delete_expired", config.keep_results
        ):
            yield None
        for queue in db.read("untidy_queues", empty_after):
            yield db.repeatable("tidy_queue", queue, empty_after)
        if self._context.now() >= self._next_hourly:
            self._next_hourly = self._context.now() + _HOUR_MS
            yield db.repeatable("delete_old_logs", config.keep_logs_jobs)
            yield db.repeatable("delete_old_minutes", config.completed_metrics_days)
