"""How a manager is doing: the report that `health()` returns, and the checks that publish `health`
events.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import partial
from typing import Any, NamedTuple

from bunqueue_py._util.durations import ms_to_moment, optional_moment
from bunqueue_py.engines.memory.ops.locking import check_gate
from bunqueue_py.engines.memory.ops.workers import held_by
from bunqueue_py.engines.memory.state import State
from bunqueue_py.engines.runtime.alarms import DueTime, TaskStats
from bunqueue_py.engines.runtime.worker_registry import HandlerStatus, WorkerEntry
from bunqueue_py.model.figures import (
    HealthReport,
    OverdueHandler,
    StorageStatus,
    TaskHealth,
    WorkerInfo,
)
from bunqueue_py.model.job import COMPLETED


class OverdueRun(NamedTuple):
    """A handler that still runs although its run has ended; times in ms."""

    job_id: str
    entry: WorkerEntry
    started_ms: int | None
    timeout_ms: int | None


def _lasts(state: State, run: HandlerStatus) -> bool:
    record = state.index.get(run.job_id)
    if record is None:
        return state.proofs.get(run.job_id) is not None
    delivery = record.delivery
    return record.state == COMPLETED or (delivery is not None and delivery.token == run.token)


def overdue_runs(
    state: State, now: int, lasts: Callable[[HandlerStatus], bool]
) -> list[OverdueRun]:
    """The handlers that still run although their deliveries have ended. Holds no lock."""
    found = []
    for entry in state.workers.entries():
        for run in entry.status.running():
            if lasts(run):
                continue
            # a handler that is just about to report its end has not run for that long
            ran = now - (run.started_ms or entry.started_ms)
            if ran >= (run.lease_ms if run.timeout_ms is None else run.timeout_ms):
                found.append(OverdueRun(run.job_id, entry, run.started_ms, run.timeout_ms))
    return found


def worker_infos(state: State) -> list[WorkerInfo]:
    """Every worker that has started and not left."""
    return [_worker_info(state, entry) for entry in state.workers.entries()]


def _worker_info(state: State, entry: WorkerEntry) -> WorkerInfo:
    now, card = state.now(), entry.status
    seen_ms = entry.seen_ms(now)
    queue = state.queues.get(entry.queue)
    runs = [] if queue is None else held_by(queue, card.name)
    return WorkerInfo(
        id=entry.id,
        name=card.name,
        queues=(entry.queue,),
        concurrency=card.concurrency,
        host=entry.host,
        pid=entry.pid,
        active=card.active,
        processed=card.processed,
        failed=card.failed,
        started_at=ms_to_moment(entry.started_ms),
        last_seen=ms_to_moment(seen_ms),
        stale=now - seen_ms >= state.periods.worker_stale_after,
        job_ids=tuple(run.record.id for run in runs if run.begun),
    )


def health_report(state: State, behind_ms: int, known: Iterable[str]) -> HealthReport:
    """What `health()` returns. `behind_ms`: how late the scheduler's next pass is; `known`: the
    problems that the checks have found and that still exist."""
    overdue = overdue_runs(state, state.now(), partial(_lasts, state))
    return report_from(
        state, _storage_status(state), worker_infos(state), overdue, behind_ms, known
    )


def report_from(
    state: State,
    storage: StorageStatus,
    workers: list[WorkerInfo],
    overdue: list[OverdueRun],
    behind_ms: int,
    known: Iterable[str],
) -> HealthReport:
    """Puts the problems of what an engine has found into words."""
    tasks = tuple(map(_task_health, state.tasks.all()))
    late = tuple(
        OverdueHandler(
            found.job_id,
            found.entry.queue,
            found.entry.status.name,
            optional_moment(found.started_ms),
            None if found.timeout_ms is None else found.timeout_ms / 1000,
        )
        for found in overdue
    )
    problems = [
        f"maintenance task {task.name!r} fails: {task.error}"
        for task in tasks
        if task.failures_in_a_row
    ]
    if storage.failing_since is not None:
        problems.append(
            f"the storage has failed since {storage.failing_since.isoformat()}: {storage.error}"
        )
    problems += state.faults.problems()
    if behind_ms >= state.periods.scheduler_late_after:
        problems.append(f"the background thread is {behind_ms / 1000:g} s late")
    problems += [
        f"worker {info.name!r} has been silent since {info.last_seen.isoformat()}"
        for info in workers
        if info.stale
    ]
    problems += [
        f"the handler of job {one.job_id} still runs in worker {one.worker!r} although its run "
        "has ended"
        for one in late
    ]
    problems += [
        f"scheduler {schedule.id!r} of queue {schedule.queue.name!r} does not run: {problem}"
        for schedule, problem in state.schedules.problems()
    ]
    bound = state.config.listener_backlog_alarm
    problems += [
        f"listener {mailbox.name!r} is {mailbox.backlog:,} events behind"
        for mailbox in state.events.buffers()
        if mailbox.backlog > bound
    ]
    # the checks may have found the same problem
    problems += [text for text in known if text not in problems]
    return HealthReport(
        not problems, tuple(problems), tasks, storage, tuple(workers), late, behind_ms / 1000
    )


def _task_health(stats: TaskStats) -> TaskHealth:
    return TaskHealth(
        name=stats.name,
        runs=stats.runs,
        last_run=optional_moment(stats.last_run_ms),
        duration=stats.duration_ms / 1000,
        lateness=stats.late_ms / 1000,
        failures=stats.failures,
        failures_in_a_row=stats.in_a_row,
        circuit="closed" if stats.open_since_ms is None else "open",
        error=stats.error if stats.in_a_row else None,
    )


def _storage_status(state: State) -> StorageStatus:
    storage = state.storage
    if storage is None:
        return StorageStatus(persistent=False)
    found = storage.health()
    return StorageStatus(
        persistent=storage.persistent,
        failing_since=optional_moment(found.failing_since_ms),
        error=None if found.error is None else str(found.error),
        rows_waiting=found.rows_waiting,
        lag=found.lag_ms / 1000,
    )


# -- the checks ------------------------------------------------------------------------------------

Problem = tuple[str, str]
"""The reason of a `health` event, and the name or id of the queue, worker, job, ... it is about."""

ENDS = {
    "queue_idle": "queue_active",
    "queue_large": "queue_normal",
    "worker_saturated": "worker_relieved",
    "listener_behind": "listener_caught_up",
    "handler_overdue": "handler_returned",
    "scheduler_late": "scheduler_on_time",
    "task_failing": "task_recovered",
}
"""For each reason that reports a problem, the one that reports its end."""

NORMAL_SHARE = 0.8
"""A number that exceeded its bound is normal again below this part of the bound. Otherwise the
events would alternate while it stays near the bound."""


class QueueFigures(NamedTuple):
    """What the checks need to know of a queue, read under its lock."""

    pending: int
    ready: int
    active: int
    may_start: bool
    next_ms: int | None
    started_ms: int


class Checks:
    """Finds problems, and publishes a `health` event when one begins or ends.

    It runs only while someone listens for `health` events, and looks only at queues in which
    something has happened or is about to. `touch` may be called under a shard's lock; everything
    else runs on the scheduler's thread.
    """

    def __init__(self, state: State, due: DueTime) -> None:
        self._state = state
        self.due = due
        state.events.watcher = self
        #: `events.health_changes` when the notes below were begun
        self._health_changes = state.events.health_changes
        #: the problems that were published, each with its text
        self.open: dict[Problem, str] = {}
        #: the number of the last event of each queue at the last round
        self._seen: dict[str, int] = {}
        #: queues for the next round, even if nothing happens in them
        self._again: dict[str, None] = {}
        #: since when a problem may exist, before it is published
        self._since: dict[Problem, int] = {}

    # -- listeners ---------------------------------------------------------------------------

    def begin(self) -> None:
        """The first listener for `health` events has subscribed."""
        self.due.arm(self._state.now() + self._state.periods.check_interval)
        if self._state.alarm.needs_start:
            self._state.alarm.start()

    def touch(self, at_ms: int) -> None:
        """The first event since the last round has happened."""
        self.due.arm(at_ms + self._state.periods.check_interval)

    def problems(self) -> list[str]:
        """The texts of the problems that exist now; empty while there is no listener."""
        events = self._state.events
        current = events.has_health_listener and self._health_changes == events.health_changes
        return list(self.open.values()) if current else []

    def _has_listener(self) -> bool:
        """Whether there is a listener. Clears the notes that were made for earlier ones."""
        events = self._state.events
        if self._health_changes != events.health_changes:
            self._health_changes = events.health_changes
            for notes in (self.open, self._seen, self._again, self._since):
                notes.clear()
        return events.has_health_listener

    # -- calls from the task loop ------------------------------------------------------------

    def pass_began(self, late_ms: int) -> None:
        """A pass of the scheduler begins, `late_ms` after it was due."""
        periods = self._state.periods
        if not self._has_listener():
            return
        if late_ms >= periods.scheduler_late_after:
            self._begin(
                "scheduler_late", "", f"the background thread was {late_ms / 1000:g} s late"
            )
        elif self.open:
            self._end("scheduler_late", "")

    def task_changed(self, name: str, error: str | None) -> None:
        """The circuit of a background task has opened, with its last error, or closed (`None`)."""
        if not self._has_listener():
            return
        if error is None:
            self._end("task_failing", name)
        else:
            self._begin(
                "task_failing", name, f"maintenance task {name!r} fails: {error}", error=error
            )

    # -- one round ---------------------------------------------------------------------------

    def tick(self) -> tuple[int, int | None]:
        """Runs all checks. Returns how many queues it looked at, and when the next round is due
        (`None`: when something happens)."""
        if not self._has_listener():
            return 0, None
        state, now = self._state, self._state.now()
        soon = now + state.periods.check_interval
        names = self._queues_to_check()
        moments: list[int | None] = []
        queues: dict[str, QueueFigures] = {}
        for name in names:
            figures = self._read_queue(name)
            if figures is None:
                self._forget_queue(name)
                continue
            queues[name] = figures
            self._check_size(name, figures)
            again = [self._check_idle(name, figures, now)]
            if figures.next_ms is not None and not figures.ready:
                # a delayed job becomes ready without an event
                again.append(max(figures.next_ms, soon))
            if any(moment is not None for moment in again):
                self._again[name] = None
                moments += again
        moments.append(self._check_workers(queues, now, soon))
        moments.append(self._check_listeners(soon))
        moments.append(self._check_handlers(now, soon))
        return len(names), min((m for m in moments if m is not None), default=None)

    def overdue(self, now: int) -> list[OverdueRun]:
        return overdue_runs(self._state, now, partial(_lasts, self._state))

    def _queues_to_check(self) -> list[str]:
        state = self._state
        # before the queues are read: an event from now on is either seen here or causes a new round
        state.events.touch_at_next_event()
        for shard in state.shards.shards:
            with shard.lock:
                pass  # waits for a thread that publishes an event and has not seen that
        again_here, self._again = self._again, {}
        seen, self._seen = self._seen, {}
        for name, queue in list(state.queues.items()):
            self._seen[name] = number = queue.event_seq
            if seen.pop(name, None) != number:
                again_here[name] = None
        # what is left in `seen` are queues that were deleted
        return list(again_here | dict.fromkeys(seen))

    def _read_queue(self, name: str) -> QueueFigures | None:
        state = self._state
        queue = state.queues.get(name)
        if queue is None:
            return None
        with queue.lock:
            check_gate(state, queue.shard)
            now, wall = state.now(), state.wall()
            counts = queue.counts(now, wall)
            return QueueFigures(
                pending=queue.pending,
                ready=counts.waiting + counts.prioritized,
                active=len(queue.active),
                may_start=queue.room(now) > 0,
                next_ms=queue.next_due(now, wall),
                started_ms=queue.started_ms,
            )

    def _forget_queue(self, name: str) -> None:
        for reason in ("queue_idle", "queue_large"):
            self._since.pop((reason, name), None)
            self._end(reason, name)

    def _check_size(self, name: str, queue: QueueFigures) -> None:
        """Too many jobs are pending. Needs no next round: the number changes only with an event."""
        bound = self._state.config.queue_size_alarm
        if queue.pending > bound:
            text = f"queue {name!r} has {queue.pending:,} pending jobs"
            self._begin("queue_large", name, text, count=queue.pending)
        elif queue.pending <= bound * NORMAL_SHARE:
            self._end("queue_large", name, count=queue.pending)

    def _check_idle(self, name: str, queue: QueueFigures, now: int) -> int | None:
        """Jobs are ready and may start, but none has started for `queue_idle_after`. Returns when
        to look again."""
        problem = ("queue_idle", name)
        if not queue.ready or queue.active or not queue.may_start:
            self._since.pop(problem, None)
            self._end(*problem)
            return None
        since = max(self._since.setdefault(problem, now), queue.started_ms)
        left = since + self._state.periods.queue_idle_after - now
        if left > 0:
            return now + left
        text = f"queue {name!r} has {queue.ready:,} ready jobs, and none has started since"
        self._begin(*problem, text, count=queue.ready)
        # its end comes with an event
        return None

    def _check_workers(self, queues: dict[str, QueueFigures], now: int, soon: int) -> int | None:
        """Every slot of a worker is busy while jobs are ready. Returns when to look again."""
        due: int | None = None
        here = set()
        for entry in self._state.workers.entries():
            problem = ("worker_saturated", entry.id)
            here.add(problem)
            queue = queues.get(entry.queue)
            if queue is None:
                if problem in self._since or problem in self.open:
                    queue = self._read_queue(entry.queue)
                if queue is None:
                    continue
            if not queue.ready or entry.status.busy < entry.status.concurrency:
                self._since.pop(problem, None)
                self._end(*problem)
                continue
            since = self._since.setdefault(problem, now)
            due = soon
            if now - since >= self._state.periods.worker_saturated_after:
                name = entry.status.name
                text = f"worker {name!r} has no free slot, and {queue.ready:,} jobs are waiting"
                self._begin(*problem, text, count=queue.ready)
        known = self.open.keys() | self._since.keys()
        for problem in [p for p in known if p[0] == "worker_saturated" and p not in here]:
            self._since.pop(problem, None)
            self._end(*problem)
        return due

    def _check_listeners(self, soon: int) -> int | None:
        """A listener has too many undelivered events. Returns when to look again."""
        bound = self._state.config.listener_backlog_alarm
        behind = {mailbox.name: mailbox.backlog for mailbox in self._state.events.buffers()}
        for name, backlog in behind.items():
            if backlog > bound:
                text = f"listener {name!r} is {backlog:,} events behind"
                self._begin("listener_behind", name, text, count=backlog)
        known = [problem for problem in self.open if problem[0] == "listener_behind"]
        for problem in known:
            if behind.get(problem[1], 0) <= bound * NORMAL_SHARE:
                self._end(*problem)
        return soon if known else None

    def _check_handlers(self, now: int, soon: int) -> int | None:
        """A handler still runs long after its run has ended. Returns when to look again."""
        found = {run.job_id: run for run in self.overdue(now)}
        after = self._state.periods.handler_overdue_after
        for job_id, run in found.items():
            since = self._since.setdefault(("handler_overdue", job_id), now)
            if now - since >= after:
                text = (
                    f"the handler of job {job_id} still runs in worker {run.entry.status.name!r} "
                    "although its run has ended"
                )
                self._begin("handler_overdue", job_id, text)
        for problem in [p for p in self._since if p[0] == "handler_overdue" and p[1] not in found]:
            del self._since[problem]
            self._end(*problem)
        return soon if found else None

    # -- events ------------------------------------------------------------------------------

    def _begin(self, reason: str, subject: str, text: str, **carried: Any) -> None:
        problem = (reason, subject)
        if problem in self.open:
            return
        self.open[problem] = text
        self._publish(reason, subject, message=text, **carried)

    def _end(self, reason: str, subject: str, **carried: Any) -> None:
        if self.open.pop((reason, subject), None) is not None:
            self._publish(ENDS[reason], subject, **carried)

    def _publish(self, reason: str, subject: str, **carried: Any) -> None:
        state = self._state
        carried.update(reason=reason, subject=subject or None)
        state.events.publish_health(state.now(), carried)
