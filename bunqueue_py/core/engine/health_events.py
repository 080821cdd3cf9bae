"""Publishes the differences between two health reports as `health` events."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Container
from typing import Any

from bunqueue_py.core.engine.alarms import DueTime
from bunqueue_py.core.engine.context import Context
from bunqueue_py.core.engine.health import Condition, Reading, conditions_of, failing_tasks

ENDS: dict[str, str | None] = {
    "queue_idle": "queue_active",
    "groups_starved": "groups_served",
    "queue_large": "queue_normal",
    "backlog_large": "backlog_normal",
    "dead_letters_large": "dead_letters_normal",
    "sequence_held": "sequence_released",
    "schedule_blocked": "schedule_unblocked",
    "schedule_failing": "schedule_recovered",
    "worker_saturated": "worker_relieved",
    "worker_blocked": "worker_unblocked",
    "listener_behind": "listener_caught_up",
    "handler_overdue": "handler_returned",
    "scheduler_late": "scheduler_on_time",
    "task_failing": "task_recovered",
    "operation_failing": "operation_recovered",
    "webhook_failing": "webhook_recovered",
    "webhook_disabled": "webhook_attended",
    "webhook_full": "webhook_normal",
    "storage_failing": None,
    "worker_stale": None,
}
"""Maps the reason of each condition to the reason of the event that reports its end. `None`: the
engine publishes both events itself, at the moment of the change."""

_ENDED_BY_EVENTS = ("queue_idle", "queue_large", "schedule_blocked")
"""The conditions whose end comes with an event of a queue. The others need polling."""

Key = tuple[str, str]


class Checks(ABC):
    """Compares reports while someone listens for `health` events.

    A round is due soon after an event, and whenever a condition may begin or end without one. The
    rounds run on the scheduler thread; `touch` may be called under a shard's lock.
    """

    def __init__(self, context: Context) -> None:
        self._context = context
        self.due = DueTime(context.alarm)
        context.events.watcher = self
        context.faults.on_begin = self._check_soon
        #: The last seen value of `events.health_changes`, a counter that rises when listening for
        #: `health` events starts or stops. If the counter has changed, the fields below belong to
        #: earlier listeners and must be cleared.
        self._health_changes = context.events.health_changes
        #: the conditions whose beginning was published, and whose end was not
        self._open: dict[Key, None] = {}
        #: when each overdue handler was first seen, by the id of its job
        self._overdue_since: dict[str, int] = {}
        self._late_ms = 0

    @abstractmethod
    def _read(self, behind_ms: int) -> Reading:
        """Reads the engine's state for a round."""

    # -- scheduling the rounds ---------------------------------------------------------------

    def begin(self) -> None:
        """Schedules the first round. Called when the first listener for `health` events has
        subscribed."""
        self.touch(self._context.now())
        if self._context.alarm.needs_start:
            self._context.alarm.start()

    def touch(self, at_ms: int) -> None:
        """Schedules another round, because an event has happened at `at_ms`."""
        self.due.arm(at_ms + self._context.periods.check_interval)

    def _check_soon(self) -> None:
        self._check_in(self._context.periods.check_interval)

    def _check_in(self, delay_ms: int) -> None:
        if self._context.events.has_health_listener:
            self.due.arm(self._context.now() + delay_ms)

    def pass_began(self, late_ms: int) -> None:
        """Called whenever the scheduler thread starts a pass over its tasks, `late_ms` too late. A
        late pass includes a round, because the lateness has ended by the next one."""
        self._late_ms = late_ms
        if late_ms >= self._context.periods.scheduler_late_after:
            self._check_in(0)

    def circuit_changed(self, name: str, error: str | None) -> None:
        """Called when a maintenance task's circuit breaker opens or closes. This does not wait for
        a round, because the failing task may be the one that makes the rounds."""
        if self._has_listener():
            self._publish_changes(list(failing_tasks(self._context)), ["task_failing"])
            self._check_soon()

    def _has_listener(self) -> bool:
        """Whether anyone listens for `health` events. If listening has stopped or restarted since
        the last call, also forgets what was published."""
        events = self._context.events
        if self._health_changes != events.health_changes:
            self._health_changes = events.health_changes
            self._open.clear()
            self._overdue_since.clear()
        return events.has_health_listener

    # -- one round ---------------------------------------------------------------------------

    def tick(self) -> tuple[int, int | None]:
        """Publishes what has changed since the last round. Returns the number of queues checked,
        and when the next round is due, or `None` if no round is needed until the next event."""
        if not self._has_listener():
            return 0, None
        context = self._context
        late_ms, self._late_ms = self._late_ms, 0
        reading = self._read(late_ms)
        now = context.now()
        conditions = [each for each in conditions_of(context, reading) if ENDS[each.reason]]
        conditions = self._with_grace_for_handlers(conditions, now)
        self._publish_changes(conditions, ENDS if reading.is_complete else ())
        soon = now + context.periods.check_interval
        starts_ms = (each.from_ms or 0 for each in conditions)
        times_ms = [max(start_ms, soon) for start_ms in starts_ms if start_ms > now]
        if any(reason not in _ENDED_BY_EVENTS for reason, _ in self._open):
            times_ms.append(soon)
        return len(reading.queues), min(times_ms, default=None)

    def _with_grace_for_handlers(self, conditions: list[Condition], now: int) -> list[Condition]:
        """Gives an overdue handler `handler_overdue_after` to return before it causes an event."""
        since = self._overdue_since = {
            each.subject: self._overdue_since.get(each.subject, now)
            for each in conditions
            if each.reason == "handler_overdue"
        }
        grace_ms = self._context.periods.handler_overdue_after
        return [
            each._replace(from_ms=since[each.subject] + grace_ms)
            if each.reason == "handler_overdue"
            else each
            for each in conditions
        ]

    def _publish_changes(self, conditions: list[Condition], reasons: Container[str]) -> None:
        """`conditions` has all conditions with the `reasons`, so only those may have ended."""
        now = self._context.now()
        lasting = {
            (each.reason, each.subject)
            for each in conditions
            if each.holds(now) or (each.from_ms is None and not each.is_over)
        }
        sizes = {(each.reason, each.subject): each.details for each in conditions if each.is_over}
        for reason, subject in list(self._open):
            if reason in reasons and (reason, subject) not in lasting:
                del self._open[reason, subject]
                self._publish(ENDS[reason], subject, **sizes.get((reason, subject), {}))
        for each in conditions:
            if each.holds(now) and (each.reason, each.subject) not in self._open:
                self._open[each.reason, each.subject] = None
                self._publish(each.reason, each.subject, message=each.message, **each.details)

    def _publish(self, reason: str | None, subject: str, **details: Any) -> None:
        details.update(reason=reason, subject=subject or None)
        self._context.events.publish_health(self._context.now(), details)
