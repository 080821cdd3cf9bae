"""The maintenance tasks of a manager on PostgreSQL.

Every second the manager sends a pulse, which reports its workers, elects a leader and returns what
is due next. The leader does that work on time. The other processes check a little later, so the
death of a leader causes no long delay.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from itertools import islice
from typing import TYPE_CHECKING

from bunqueue_py.core.clock import Clock
from bunqueue_py.core.engine.alarms import DueTime
from bunqueue_py.core.engine.explain import STARVED_AFTER_MS
from bunqueue_py.core.engine.maintenance_loop import MaintenanceTask, PassResult
from bunqueue_py.core.engine.runs import MAX_EXTENSIONS, MIN_LEFT_MS
from bunqueue_py.core.engine.schedules import LATE_MS
from bunqueue_py.core.model.failure import dependency_timeout_failure
from bunqueue_py.core.model.minute_counts import HOUR_MS
from bunqueue_py.errors import CronError, StorageError, ValidationError
from bunqueue_py.postgres import schedules, serial_numbers
from bunqueue_py.postgres.backlogs import summarize_backlogs
from bunqueue_py.postgres.database import call_timeout
from bunqueue_py.postgres.runs import back_off
from bunqueue_py.postgres.schema import VERSION, emptied_error, newer_schema_error
from bunqueue_py.postgres.session import REPORT_S

if TYPE_CHECKING:
    from bunqueue_py.postgres.engine import PostgresEngine

PULSE_MS = 1_000
LEADER_TERM_MS = 5_000
FOLLOWER_DELAY_MS = 250
"""How much later than the leader another process does what is due."""
GAP_MS = 3_000
"""A gap this long between pulses means that the server was unreachable or that its clock has
jumped."""
BATCH_SIZE = 256
STEPS_PER_PASS = 8
LONG_WAITS_AT_ONCE = 32
"""Fewer than `BATCH_SIZE`, because the same statement fails the dependents of these jobs."""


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
        self.elapsed_ns = local.elapsed_ns
        self.effort = local.effort
        self.wait = local.wait

    def follow(self, asked_ms: int, server_ms: int) -> None:
        """Adjusts this clock towards `server_ms`, which the server has read at some point between
        `asked_ms` and now. Each adjustment is small, because timeouts are measured by this
        clock."""
        self._floor_ms = now = self.timeline_ms()
        error = server_ms - min(max(server_ms, asked_ms), now)
        self._offset_ms += min(max(error, -100), 100)


class Maintenance:
    """The maintenance tasks. Other threads may use only their due times."""

    def __init__(self, engine: PostgresEngine) -> None:
        self._engine = engine
        self._db = engine.db
        self._context = context = engine.context
        self.is_leader = False
        #: Why this machine cannot compute a scheduler's times, by the `version` of its row.
        self.schedule_problems: dict[int | None, str] = {}
        self._opened_ms = context.now()
        #: since when this process has run without being frozen, and when it last noted that
        self._running_since = self._awake_ms = self._opened_ms
        self._pulse_ms: int | None = None
        self._pulse_local_ms = 0
        self._gaps = self._grace_until = self._next_cleanup = self._next_hourly = 0
        #: the number of completions when the completed jobs were last found within their limits
        self._checked_completions: int | None = None
        self._cleanup: Iterator[object] | None = None
        self._pulse_due = self._add("pulse", self._pulse)
        self.deadlines_due = self._add("deadlines", self._apply_deadlines)
        self.schedules_due = self._add("schedules", self._fire_schedules)
        self._next_group_check = 0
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
            MaintenanceTask(
                name, run, due, registry=self._context.maintenance_stats, retry=self._engine.retry
            )
        )
        return due

    def _running_ms(self) -> int:
        """For how long this process has run without being frozen. Every maintenance task calls
        this, even if it fails, so neither a backlog nor an outage of the server counts as
        downtime."""
        now = self._context.now()
        if now - self._awake_ms > LATE_MS:
            self._running_since = now
        self._awake_ms = now
        return now - self._running_since

    def make_due(self) -> None:
        """Makes the pulse due. Without threads there is no election, so the other tasks become due
        too."""
        now = self._context.now()
        self._pulse_due.arm(now)
        if self._engine.storage._duties and not self._engine.runs_threads:
            self.deadlines_due.arm(now)
            self.schedules_due.arm(now)
            self._arm_leader_tasks(now)

    def _arm_leader_tasks(self, now: int) -> None:
        self._workers_due.arm(now)
        if now >= self._next_cleanup:
            self._next_cleanup = now + self._context.periods.cleanup_interval
            self._cleanup_due.arm(now)

    def _pulse(self) -> PassResult:
        engine = self._engine
        asked_ms = self._context.now()
        is_candidate = engine.storage._duties and engine.runs_threads
        with call_timeout(REPORT_S):
            reply = engine.session.pulse(LEADER_TERM_MS if is_candidate else None)
            if reply["version"] is None:
                raise emptied_error(engine.place)
            if reply["version"] > VERSION:
                engine.version_error = newer_schema_error(engine.place, reply["version"])
                raise engine.version_error
            if isinstance(engine.clock, ServerClock):
                engine.clock.follow(asked_ms, reply["now"])
            engine.runs.check()
        # A schema of an earlier release, which a command may listen to, sends no settings.
        if (retention := reply.get("retention", {})) != self._context.retention.named:
            self._context.follow_retention(retention)
            self._checked_completions = None
        self.is_leader = reply["leads"]
        engine.webhooks.set_sending(reply["has_webhooks"])
        if not engine.runs_threads:
            return PassResult(0, None)
        now = self._context.now()
        self._note_pulse(reply["now"], reply["uptime_ms"])
        for due, due_ms in (
            (self.deadlines_due, reply["deadline"]),
            (self.schedules_due, reply["firing"]),
        ):
            if is_candidate and due_ms is not None:
                due.arm(self._time_to_act(due_ms - reply["now"]))
        if self.is_leader:
            self._arm_leader_tasks(now)
        else:
            self._context.faults.end("sequences")  # only the leader checks them again
        return PassResult(0, now + PULSE_MS)

    def _note_pulse(self, server_ms: int, uptime_ms: int) -> None:
        """Starts a grace period after an outage, in which workers can send the heartbeats that they
        missed."""
        # a new process detects an outage from the last reports of the other processes
        before = self._pulse_ms or self._db.value("select min(seen_ms) from $.session")
        had_gap = before is not None and server_ms - before > GAP_MS
        self._gaps = self._gaps + 1 if had_gap else 0
        self._pulse_ms = server_ms
        self._pulse_local_ms = self._context.now()
        left = MIN_LEFT_MS if 0 < self._gaps <= MAX_EXTENSIONS else MIN_LEFT_MS - int(uptime_ms)
        self._grace_until = max(self._grace_until, self._pulse_local_ms + left)

    @property
    def _in_grace_period(self) -> bool:
        """Whether missing heartbeats must be ignored now, because of a recent outage."""
        now = self._context.now()
        return self._engine.runs_threads and (
            now < self._grace_until or now - self._pulse_local_ms > GAP_MS
        )

    def _time_to_act(self, due_in_ms: int) -> int:
        delay_ms = 0 if self.is_leader else FOLLOWER_DELAY_MS
        return self._context.now() + max(0, due_in_ms + delay_ms)

    def _result(self, done: int, column: str, table: str) -> PassResult:
        """Returns a task's result with its next due time. If nothing was done, work that is still
        due is left to the next pulse."""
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
        for _ in range(STEPS_PER_PASS):
            in_grace = self._in_grace_period
            due = self._db.read("due_jobs", BATCH_SIZE, in_grace)
            if not due or in_grace != self._in_grace_period:
                break
            plans = [
                (
                    job_id,
                    token,
                    0 if error is None else back_off(self._engine, attempts_made, options, error),
                )
                for job_id, token, attempts_made, options, error in due
            ]
            done += self._db.repeatable(
                "apply_deadlines", plans, self._context.periods.stall_check_interval
            )
            if len(due) < BATCH_SIZE:
                break
        return self._result(done, "due_ms", "job")

    def _fire_schedules(self) -> PassResult:
        engine = self._engine
        firings = schedules.Firings(self._engine)
        problems = {}
        engine.check_version()
        clauses = "where planned_ms <= $._now() order by planned_ms, version limit $1"
        due_schedules = schedules.read_schedules(
            engine, clauses, BATCH_SIZE + len(self.schedule_problems), to_change=True
        )
        running_ms = self._running_ms()
        # the leader may have run for longer, so a newcomer lets it decide what was missed
        is_new = engine.runs_threads and not self.is_leader and running_ms < LATE_MS
        for due in due_schedules:
            # Without threads, the time between two calls of `run_pending` is not downtime.
            began = due.now - running_ms if engine.runs_threads else self._opened_ms
            if is_new and (due.progress.planned_ms or 0) < began - LATE_MS:
                continue
            try:
                firings.add(due, began)
            except (CronError, ValidationError) as error:
                problems[due.version] = (
                    f"scheduler {due.id!r} of queue {due.queue!r} does not run here: {error}"
                )
        firings.send()
        firings.missed_runs.warn()
        self.schedule_problems = problems
        return self._result(firings.done, "planned_ms", "schedule")

    def _check_workers(self) -> PassResult:
        periods = self._context.periods
        if not self._in_grace_period:
            # The timeout is short, so that the check is not retried across an outage, in which the
            # workers could not report.
            with call_timeout(2):
                self._db.repeatable(
                    "check_workers", periods.worker_stale_after, periods.dead_worker_removed_after
                )
                if self._context.now() >= self._next_group_check:
                    self._next_group_check = self._context.now() + periods.check_interval
                    self._db.repeatable("note_passed_over_groups", STARVED_AFTER_MS)
        return PassResult(0, None)

    def _clean_up(self) -> PassResult:
        steps = self._cleanup or self._cleanup_steps()
        self._cleanup = None
        most = STEPS_PER_PASS if self._engine.runs_threads else None
        if len(list(islice(steps, most))) != most:
            return PassResult(0, None)
        self._cleanup = steps
        return PassResult(0, self._context.now())

    def _check_sequences(self) -> None:
        """Advances the sequences that are behind their tables, or reports a fault. After a
        failover, the address may lead to a server with such sequences."""
        try:
            serial_numbers.catch_up(self._db.value, self._engine.place)
        except StorageError as error:
            if self._db.outage is not None:
                raise
            self._context.faults.begin("sequences", str(error))
        else:
            self._context.faults.end("sequences")

    def _trim_completed(self) -> Iterator[None]:
        """Deletes the oldest completed jobs beyond the limits, and yields after each batch.

        Finding those jobs reads all kept jobs, so this does nothing until another job has
        completed. It also checks once an hour, because deleting or moving a queue can make the
        count of completions misleading."""
        db = self._db
        retention = self._context.retention
        completions = db.value(
            "select sum(completed) from "
            "(select completed from $.queue union all select completed from $.tally) parts"
        )
        if completions == self._checked_completions and self._context.now() < self._next_hourly:
            return
        bound = db.read("completed_bound", retention.keep_completed, retention.max_completed_bytes)
        self._checked_completions = completions if bound is None else None
        while bound is not None and db.repeatable("delete_completed", bound):
            yield None

    def _cleanup_steps(self) -> Iterator[object]:
        db = self._db
        retention = self._context.retention
        empty_after = self._context.periods.empty_queue_after
        if self._engine.runs_threads:
            self._check_sequences()
        yield db.repeatable("sum_tallies", retention.completed_metrics_days)
        if retention.keep_completed is not None:
            yield from self._trim_completed()
        if (timeout_ms := self._context.config._dependency_timeout_ms()) is not None:
            failure = dependency_timeout_failure(timeout_ms)
            last = "", 0, 0
            while last := db.repeatable(
                "fail_long_waits", timeout_ms, failure, LONG_WAITS_AT_ONCE, last
            ):
                yield None
        # Also number the events that were left unnumbered because their listener has died.
        while db.repeatable("number_events") or db.repeatable(
            "delete_expired", retention.keep_results
        ):
            yield None
        for queue in db.read("untidy_queues", empty_after):
            yield db.repeatable("tidy_queue", queue, empty_after)
        if self._context.now() >= self._next_hourly:
            self._next_hourly = self._context.now() + HOUR_MS
            yield db.repeatable("delete_old_logs", retention.keep_logs_jobs)
            yield db.repeatable("delete_old_minutes", retention.completed_metrics_days)
        summarize_backlogs(self._engine)
