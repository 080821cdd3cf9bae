"""Events, and the mailboxes that pass them to listeners without blocking the engine."""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from datetime import datetime
from typing import Any, Literal, Protocol, cast, get_args

from bunqueue_py._arguments import ms_to_datetime, optional_datetime
from bunqueue_py.core.model.results import decode
from bunqueue_py.core.util.locks import LEAF, check_no_lock_held, make_lock
from bunqueue_py.core.util.threads import ExitForkedChild, LogThrottle, join_thread, spawn
from bunqueue_py.errors import ManagerClosedError, ResultNotStoredError

# -- events ----------------------------------------------------------------------------------------
# Events: what the engine records (`RawEvent`), and what listeners get (`JobEvent`).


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
`core/engine/health.py`."""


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


# -- mailbox ---------------------------------------------------------------------------------------
# Passes events and other items from an engine to their readers, without blocking the engine.
#
# An engine offers events to an `Inbox`. A `Mailbox` buffers items and delivers them, on its own
# thread or when it is drained. An `EventMailbox` delivers raw events as `JobEvent`s. A
# `DirectMailbox` has no buffer, and calls its reader at once.


BUFFER_SIZE = 100_000
AT_ONCE = 1_000
"""More than the number of threads that can add to one buffer at the same time."""
GATHER = 0.001
"""Seconds that the thread of a busy listener waits for more events."""
CLOSE_TIMEOUT = 10.0
"""How long one call of a listener may take during a close without a timeout, in seconds."""


def advice_for(error: BaseException) -> str:
    """Returns the text to append to the log line of a listener's error. Usually it is empty."""
    if not isinstance(error, ManagerClosedError):
        return ""
    return (
        " because the manager is closed. Close the listeners before the manager: first the "
        "workers, then each QueueEvents and manager.events"
    )


class Inbox(Protocol):
    """Accepts events under a shard's lock. `Mailbox` is one.

    `backlog`: the number of events that are not delivered yet. `lost`: the number of events that
    did not fit.
    """

    @property
    def name(self) -> str: ...
    @property
    def buffer(self) -> Inbox | None:
        """The buffer, which several inboxes may share; `None` if there is none."""

    @property
    def backlog(self) -> int: ...
    @property
    def lost(self) -> int: ...

    @property
    def is_abandoned(self) -> bool:
        """Whether its reader was deleted without closing it."""

    def offer(self, item: Any) -> bool:
        """Adds an event; returns whether an older one was lost for it. Never blocks."""

    def report(self) -> None:
        """Logs how many events were lost."""

    def drain(self) -> int:
        """Delivers events on the calling thread if that is necessary; returns how many."""

    def close(self, timeout: float | None = None) -> bool:
        """Closes the inbox once its events are delivered; returns whether that was in time."""


class Mailbox:
    """A bounded buffer with one reader.

    `offer` never blocks and may be called under a shard's lock. When the buffer is full, the oldest
    item is lost and counted. After `start`, a thread passes each item to `deliver`; otherwise its
    creator calls `drain`. Exceptions of `deliver` are logged. No other lock is taken under the lock
    of a mailbox.
    """

    #: A mailbox with an unbounded buffer sets this to the buffer's `append`, which callers may use
    #: in place of `offer`.
    keep: Callable[[Any], object] | None = None
    #: Hears of each error of a listener. The testing kit sets it.
    on_error: Callable[[BaseException], None] | None = None

    def __init__(
        self, name: str, deliver: Callable[[Any], object], timeline_ms: Callable[[], int]
    ) -> None:
        self._name = name
        self._throttle = LogThrottle("bunqueue_py.events", timeline_ms)
        self._deliver = deliver
        self._lock = make_lock(f"mailbox {name}", LEAF)
        #: released while there is something for the reader to do
        self._wakeup = threading.Lock()
        self._wakeup.acquire()
        #: whether the reader is awake and need not be woken for a new item
        self.awake = False
        #: never released: acquiring it with a timeout is a sleep
        self._pause = threading.Lock()
        self._pause.acquire()
        #: while it is shorter than `lock_free_below`, any thread may append without the lock
        self.items: deque[Any] = deque()
        self._most = BUFFER_SIZE
        #: the length of `items` from which `offer` takes the lock. It leaves room for the threads
        #: that have checked the length but have not appended yet
        self.lock_free_below = max(0, BUFFER_SIZE - AT_ONCE)
        self._closed = False
        self._thread: threading.Thread | None = None
        self.lost: int = 0
        self._reported = 0
        #: The number of finished rounds of `drain`. A round delivers the items that were buffered
        #: at its start.
        self.rounds = 0

    @property
    def name(self) -> str:
        """The name of its thread, without the prefix."""
        return self._name

    @property
    def buffer(self) -> Inbox | None:
        """A mailbox is its own buffer."""
        return self

    @property
    def is_abandoned(self) -> bool:
        """Always false: its thread or its creator reads it."""
        return False

    def offer(self, item: Any) -> bool:
        """Buffers the item and wakes the reader; returns whether an older one was lost for it."""
        lost = False
        if len(self.items) < self.lock_free_below:
            self.items.append(item)
        else:
            with self._lock:
                if len(self.items) >= self._most:
                    with suppress(IndexError):  # the reader has just taken all of them
                        self.items.popleft()
                        self.lost += 1
                        lost = True
                self.items.append(item)
        if not self.awake:
            self.ring()
        return lost

    def ring(self) -> None:
        """Wakes the reader.

        `offer` first adds the item and then checks `awake`. The reader first clears `awake` and
        then checks the items. So no item is missed.
        """
        with self._lock:
            # Release before setting `awake`, so that an exception in between causes an extra
            # wake-up, never a lost one.
            if self._wakeup.locked():
                self._wakeup.release()
            self.awake = True

    @property
    def backlog(self) -> int:
        """Number of buffered items."""
        return len(self.items)

    @property
    def is_busy(self) -> bool:
        """Whether a thread other than the caller's is delivering items, or is about to."""
        thread = self._thread
        if thread is None or thread is threading.current_thread():
            return False
        return bool(self.items or self.awake) and thread.is_alive()

    def start(self) -> None:
        """Starts the thread that delivers."""
        self._thread = spawn(self._name, self._run)

    def drain(self) -> int:
        """Delivers all buffered items on the calling thread; returns their number."""
        check_no_lock_held()  # because it calls functions of the application
        items = self.items
        delivered = 0
        while items:
            if self.lost > self._reported:
                lost = self.lost
                self.report()
                self._reported = lost
            delivered += self._deliver_some(len(items))
            self.rounds += 1
        return delivered

    def _deliver_some(self, most: int) -> int:
        """Delivers up to `most` items; returns how many."""
        take = self.items.popleft
        deliver = self._deliver
        for made in range(most):
            try:
                # Needs no lock: `popleft` is atomic, and only `offer` takes items out as well,
                # if the buffer is full.
                item = take()
            except IndexError:
                return made
            try:
                deliver(item)
            except BaseException as error:  # a listener may raise anything, SystemExit included
                self._raised(error)
        return most

    def pass_on(self, error: BaseException) -> None:
        """Gives a listener's error to `on_error`. Raises it if it is Ctrl-C, which is meant for the
        caller of `drain`, but not once the mailbox is closed: a close must not be interrupted."""
        if self._thread is None and not self._closed and isinstance(error, KeyboardInterrupt):
            raise error
        if self.on_error is not None:
            self.on_error(error)

    def _raised(self, error: BaseException) -> None:
        self.pass_on(error)
        self._throttle.error(f"a listener of {self._name}", error, advice_for(error))

    def end(self) -> None:
        """Makes the thread end after it has delivered all buffered items, without waiting."""
        self._closed = True
        self.ring()

    def close(self, timeout: float | None = None) -> bool:
        """Delivers all buffered items and ends the thread; returns whether it ended in time.

        Does not wait if it is called by that thread. Without a `timeout` it waits as long as
        listeners return, and gives up on a call that takes longer than 10 s.
        """
        self.end()
        thread = self._thread
        if thread is None or thread is threading.current_thread():
            return True
        while True:
            before = self.rounds, len(self.items)
            if join_thread(thread, CLOSE_TIMEOUT if timeout is None else timeout):
                return True
            if timeout is not None or (self.rounds, len(self.items)) == before:
                # With `timeout=0` and no items left, do not warn: the thread may just be ending.
                if self.items or timeout != 0:
                    if timeout is None:
                        problem = "is stuck in a call that has not returned"
                    else:
                        problem = "has run out of time at the close"
                    self._throttle.warning(
                        f"{self._name} {problem}: {len(self.items):,} events were not delivered"
                    )
                return False

    def report(self) -> None:
        """Logs, once a minute, how many items were lost."""
        if self.lost:
            self._throttle.warning(
                f"{self._name} is too slow: {self.lost:,} events were lost, the oldest first"
            )

    def _run(self) -> None:
        while not self._closed or self.items:
            self._wakeup.acquire()
            self.awake = True
            with ExitForkedChild():
                while self.drain() > 1 and not self._closed:
                    # In a busy program, switching between threads costs more than the delivery. So
                    # while events keep coming, deliver several at once.
                    self._pause.acquire(True, GATHER)
            with self._lock:
                # Clear `awake` under the lock. Otherwise an unfinished `ring` could set it again
                # for a reader that is going to sleep, and no `offer` would wake that reader.
                self.awake = False
            if self.items or self._closed:
                # an item was added before `awake` was cleared
                self.ring()


class EventMailbox(Mailbox):
    """A mailbox for raw events. `deliver` gets them as `JobEvent`s, which `loads` decodes."""

    def __init__(
        self,
        name: str,
        deliver: Callable[[JobEvent], object],
        timeline_ms: Callable[[], int],
        loads: Callable[[bytes], Any],
    ) -> None:
        super().__init__(name, deliver, timeline_ms)
        self._loads = loads

    def _deliver_some(self, most: int) -> int:
        # with `event_of` inlined, because this runs several times for each job
        take = self.items.popleft
        deliver = self._deliver
        loads = self._loads
        for made in range(most):
            try:
                raw = take()
            except IndexError:
                return made
            event = JobEvent()
            event._raw = raw
            event._loads = loads
            try:
                deliver(event)
            except BaseException as error:
                self._raised(error)
        return most


class DirectMailbox(Mailbox):
    """A mailbox without buffer and thread: `offer` calls `take` at once.

    That happens under the locks of the caller, so `take` must not block.
    """

    def __init__(self, take: Callable[[Any], object]) -> None:
        super().__init__("direct", take, lambda: 0)
        self._take = take

    @property
    def buffer(self) -> Inbox | None:
        """Always `None`."""
        return None

    def offer(self, item: Any) -> bool:
        """Passes the item to `take`. Nothing is ever lost."""
        self._take(item)
        return False
