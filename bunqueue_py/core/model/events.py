"""Events: what the engine records (`RawEvent`), and what listeners get (`JobEvent`)."""

from __future__ import annotations

from collections.abc import Callable
from datetime import datetime
from typing import Any, Literal, cast, get_args

from bunqueue_py._arguments import ms_to_datetime, optional_datetime
from bunqueue_py.core.model.results import decode
from bunqueue_py.errors import ResultNotStoredError

EventType = Literal[
    "pushed",
    "active",
    "progress",
    "completed",
    "failed",
    "retried",
    "stalled",
    "released",
    "removed",
    "duplicated",
    "promoted",
    "unblocked",
    "cancelled",
    "paused",
    "resumed",
    "drained",
    "cleaned",
    "obliterated",
    "empty",
    "dlq_added",
    "dlq_retried",
    "dlq_skipped",
    "cron_fired",
    "cron_skipped",
    "cron_missed",
    "queue_created",
    "worker_joined",
    "worker_left",
    "health",
]
EVENT_TYPES: frozenset[str] = frozenset(get_args(EventType))

STORAGE_FAILING = "storage_failing"
STORAGE_RECOVERED = "storage_recovered"
WEBHOOK_DISABLED = "webhook_disabled"
"""The reasons of `health` events about storage and webhooks. The others are in
`core/engine/health_events.py`."""


RawEvent = tuple[str, str, "str | None", int, int, "dict[str, Any] | None"]
"""type, queue, job id, timeline ms, sequence, and further fields by name (`result` is encoded)."""


def _detail(name: str) -> Any:
    def read(self: JobEvent) -> Any:
        details = self._raw[5]
        return None if details is None else details.get(name)

    return property(read)


class JobEvent:
    """Something that happened in a queue. Created by the library; read-only.

    Every event has a `type`, `queue`, `timestamp` and `sequence`, and a `job_id` if it is about a
    job. `sequence` counts the events of one queue without gaps, so a listener for all types can see
    whether it missed some. Events without a listener are not counted. It begins at 1 with each
    `queue_created`.

    `health` events are about the whole manager. Their `queue` is empty, and their `sequence` counts
    only them. docs/reference/events.md lists them.

    The other fields are `None` unless the type, given in parentheses, has them:

    - `state` (pushed, unblocked): the state that the job entered.
    - `error` (failed, stalled, cancelled, health): the error message.
    - `reason` (failed if `terminal`, dlq_added, dlq_skipped, worker_joined, worker_left,
      cron_skipped, health): why the event happened. For `cron_skipped` it is overlap, no_worker,
      duplicate, group_full or storage. For `health` it says what has changed, such as
      `storage_failing`, `storage_recovered` or `webhook_disabled`.
    - `attempt` (failed): the number of the attempt.
    - `terminal` (failed): whether the job has failed permanently. If not, see `retry_at`.
    - `percent` (progress): the reported progress, from 0 to 100.
    - `message` (progress): the reported text.
    - `count` (drained, cleaned, obliterated, cron_missed): how many jobs were removed, or how many
      scheduled times were missed.
    - `subject` (worker_joined, worker_left, health): the worker's id, or what a `health` event is
      about.
    - `scheduler` (cron_fired, cron_skipped, cron_missed): the scheduler's id. These events also
      have `planned_at`, the scheduled time, or the first of those that were missed.
    """

    # There may be thousands of events a second, and listeners read a field or two of each. So an
    # event keeps the raw tuple, and its properties convert what they return.
    __slots__ = ("_loads", "_raw", "_result")

    # `event_of` sets these, because an `__init__` would double the cost of an event
    _raw: RawEvent
    _loads: Callable[[bytes], Any]

    @property
    def type(self) -> EventType:
        """What happened, such as `completed`."""
        return cast(EventType, self._raw[0])

    @property
    def queue(self) -> str:
        """The name of the queue; empty for `health`."""
        return self._raw[1]

    @property
    def job_id(self) -> str | None:
        """The id of the job; `None` if it is not about a job."""
        return self._raw[2]

    @property
    def timestamp(self) -> datetime:
        """When it happened."""
        return ms_to_datetime(self._raw[3])

    @property
    def sequence(self) -> int:
        """The event's sequence number within its queue."""
        return self._raw[4]

    @property
    def result(self) -> Any:
        """In a `completed` event: the result. Each listener has its own copy. Raises
        `ResultNotStoredError` if the handler's result could not be stored."""
        details = self._raw[5]
        data = None if details is None else details.get("result")
        if data is None:
            return None
        try:
            return self._result
        except AttributeError:
            self._result: Any = decode(self._loads, data, f"the result of job {self.job_id}")
            return self._result

    state: str | None = _detail("state")
    error: str | None = _detail("error")
    reason: str | None = _detail("reason")
    attempt: int | None = _detail("attempt")
    terminal: bool | None = _detail("terminal")
    percent: float | None = _detail("percent")
    message: str | None = _detail("message")
    count: int | None = _detail("count")
    subject: str | None = _detail("subject")
    scheduler: str | None = _detail("scheduler")

    @property
    def retry_at(self) -> datetime | None:
        """When a failed job runs again."""
        details = self._raw[5]
        return None if details is None else optional_datetime(details.get("retry_at_ms"))

    @property
    def planned_at(self) -> datetime | None:
        """The scheduled time of a scheduler's run."""
        details = self._raw[5]
        return None if details is None else optional_datetime(details.get("planned_at_ms"))

    def __eq__(self, other: object) -> bool:
        return isinstance(other, JobEvent) and self._raw == other._raw

    def __hash__(self) -> int:
        return hash(self._raw[:5])

    def __repr__(self) -> str:
        fields = ((name, shown_field(self, name)) for name in FIELDS)
        return f"JobEvent({', '.join(f'{k}={v!r}' for k, v in fields if v is not None)})"

    def __reduce__(self) -> tuple[Any, ...]:
        # Pickle the decoded result, because the serializer cannot be pickled.
        return _copied, (self._raw, shown_field(self, "result"))


FIELDS = tuple(name for name, part in vars(JobEvent).items() if isinstance(part, property))
"""The names of all properties of an event."""


def shown_field(event: JobEvent, name: str) -> Any:
    """Returns the property, or for a result that could not be stored, the error that says so."""
    try:
        return getattr(event, name)
    except ResultNotStoredError as error:
        return error.with_traceback(None)


def event_of(raw: RawEvent, loads: Callable[[bytes], Any]) -> JobEvent:
    """Returns the event for listeners. `loads` decodes its result when it is read."""
    event = JobEvent()
    event._raw = raw
    event._loads = loads
    return event


def _copied(raw: RawEvent, result: Any) -> JobEvent:
    return event_of(raw, lambda _: result)
