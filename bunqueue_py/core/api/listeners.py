"""Functions called at events: `on`, `once` and `off` of `Worker` and `QueueEvents`, and
`manager.events`.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from functools import partial
from itertools import count
from math import inf
from operator import is_
from types import BuiltinMethodType, MethodType
from typing import Any, Generic, TypeVar
from weakref import WeakSet

from bunqueue_py._arguments import shown, timeout_to_ms
from bunqueue_py.core.add_ons import add_ons
from bunqueue_py.core.api import lazy_types
from bunqueue_py.core.api.queue import Queue
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.model.cancellation import IS_OBSERVING
from bunqueue_py.core.model.checks import checked_choices, checked_listener, name_of_queue
from bunqueue_py.core.model.events import EVENT_TYPES, EventType, JobEvent, event_of
from bunqueue_py.core.model.mailbox import EventMailbox, Mailbox, advice_for
from bunqueue_py.core.model.patience import fail_fast
from bunqueue_py.core.util.locks import WORKER, AnyLock, make_lock
from bunqueue_py.core.util.log_throttle import LogThrottle
from bunqueue_py.errors import ValidationError

ALL = "*"
Name = TypeVar("Name", bound=str)
Entry = tuple[Callable[..., Any], bool]
"""A listener, and whether it is called only once."""
Values = Callable[[], tuple[Any, ...]]
"""Makes the arguments for one listener, so that no listener sees what another has changed."""


class Listeners:
    """The listeners of one object. Calls them in the order of the events, on one thread. The thread
    starts with the first listener, but not before `start`.

    - `events`: the valid event names.
    - `on_change`: called under `lock` with the names of the events that have listeners, whenever
      the listeners change.
    - `loads`: decodes data. If it is given, the mailbox takes encoded events from an engine.
    """

    def __init__(
        self,
        name: str,
        clock: Clock,
        lock: AnyLock,
        *,
        events: Collection[str],
        log: str,
        on_change: Callable[[frozenset[str]], None],
        loads: Callable[[bytes], Any] | None = None,
    ) -> None:
        self._name = name
        self._clock = clock
        self._lock = lock
        self._events = events
        self._on_change = on_change
        self._loads = loads
        self._throttle = LogThrottle(log, clock.timeline_ms)
        self.by_event: dict[str, tuple[Entry, ...]] = {}
        self.mailbox: Mailbox | None = None
        self._started = self._ended = False
        self._call: Callable[[str, Values], None] = self._call_listeners

    def start(self, *, threaded: bool) -> None:
        """Starts the thread that calls the listeners, or lets it start with the first listener. If
        not `threaded`, there is no thread, and the caller delivers events with
        `mailbox.drain()`."""
        if threaded:
            self._call = add_ons.around_callback(self._call_listeners)
        self._started = threaded
        if self.mailbox is not None and threaded:
            self.mailbox.start()

    def add(self, event: str, fn: Callable[..., Any], *, once: bool) -> None:
        """Adds a listener. Raises `ValidationError`."""
        self._check(event)
        checked_listener(fn, "a listener")
        with self._lock:
            if self.mailbox is None and not self._ended:
                mailbox = self._new_mailbox()
                if self._started:
                    mailbox.start()
                self.mailbox = mailbox
            entries = (*self.by_event.get(event, ()), (fn, once))
            self.by_event = {**self.by_event, event: entries}
            self._on_change(frozenset(self.by_event))

    def _new_mailbox(self) -> Mailbox:
        name = f"{self._name}-events"
        now = self._clock.timeline_ms
        if self._loads is None:
            return Mailbox(name, self._deliver, now)
        return EventMailbox(name, self._deliver_event, now, self._loads)

    def remove(self, event: str, fn: Callable[..., Any]) -> bool:
        """Removes a listener; returns whether there was one. Raises `ValidationError`."""
        self._check(event)
        return self._remove_where(event, lambda entry: _is_same(entry[0], fn))

    def _check(self, event: str) -> None:
        if not isinstance(event, str) or event not in self._events:
            names = ", ".join(self._events)
            raise ValidationError(f"event must be among {names}, not {shown(event)}")

    def _remove_where(self, event: str, matches: Callable[[Entry], bool]) -> bool:
        with self._lock:
            entries = self.by_event.get(event, ())
            remaining = tuple(entry for entry in entries if not matches(entry))
            others = self.by_event.copy()
            others.pop(event, None)
            self.by_event = {**others, event: remaining} if remaining else others
            self._on_change(frozenset(self.by_event))
            return len(remaining) < len(entries)

    def emit(self, event: str, values: Values) -> bool:
        """Schedules a call of the listeners with those values. Never blocks. Returns whether the
        buffer was full, so that the oldest call was lost."""
        mailbox = self.mailbox
        if mailbox is not None and (event in self.by_event or ALL in self.by_event):
            return mailbox.offer((event, values))
        return False

    def end(self) -> None:
        """Tells the listeners' thread to deliver the buffered events and then exit. Does not
        wait."""
        with self._lock:
            self._ended = True
        if self.mailbox is not None:
            self.mailbox.end()

    def close(self, timeout: float | None) -> bool:
        """Waits until the listeners' thread has delivered the buffered events and exited. Returns
        whether it did so within `timeout`."""
        self.end()
        return self.mailbox is None or self.mailbox.close(timeout)

    def _deliver(self, item: tuple[str, Values]) -> None:
        self._call(*item)

    def _deliver_event(self, event: JobEvent) -> None:
        self._call(event.type, lambda: (event_of(event._raw, event._loads),))

    def _call_listeners(self, event: str, values: Values) -> None:
        for key in (event, ALL):
            for entry in self.by_event.get(key, ()):
                fn, once = entry
                # Remove only this entry, by identity. The same function may also be registered with
                # `on`, and that entry must stay.
                if once and not self._remove_where(key, partial(is_, entry)):
                    continue
                before = IS_OBSERVING.set(True)
                try:
                    fn(*values())
                except BaseException as error:  # user code may raise anything, also SystemExit
                    if self.mailbox is not None:
                        self.mailbox.pass_on(error)
                    place = f"a listener of {event!r} of {self._name}"
                    self._throttle.error(place, error, advice_for(error))
                finally:
                    IS_OBSERVING.reset(before)


def _is_same(one: Callable[..., Any], other: Callable[..., Any]) -> bool:
    # Each access to a method creates a new object, so methods are compared with `==`. Other objects
    # are compared by identity, since `==` may run user code.
    methods = (MethodType, BuiltinMethodType)
    return one is other or (isinstance(one, methods) and type(other) is type(one) and one == other)


def check_process(engine: Engine) -> None:
    """Raises `ForkedManagerError` in a forked child. Called before a lock is taken: another thread
    of the parent may have held it at the fork, and nothing would release it here."""
    if engine.is_forked:
        engine.check_open()


class Emitter(Generic[Name]):
    """Base class with `on`, `once` and `off`. The subclass sets `_engine` and `_listeners`.

    `Name` is a `Literal` of the event names, so that editors complete them and checkers find typos.
    The subclass declares overloads of `on` and `once`, which say what its listeners take.
    """

    _engine: Engine
    _listeners: Listeners

    def on(self, event: Any, fn: Any = None) -> Any:
        """Registers `fn` as a listener for the event. Without `fn`, returns a decorator. The
        documentation of the class lists the events and their arguments.

        All listeners of this object are called one after the other, on their own thread (with
        `background=False`, in `run_pending()`). Their errors are logged. Raises `ValidationError`,
        `ManagerClosedError`.
        """
        if fn is None:
            return lambda fn: self.on(event, fn)
        self._add(event, fn, once=False)
        return fn

    def once(self, event: Any, fn: Any = None) -> Any:
        """Like `on`, but only for the next such event."""
        if fn is None:
            return lambda fn: self.once(event, fn)
        self._add(event, fn, once=True)
        return fn

    def _add(self, event: str, fn: Callable[..., Any], *, once: bool) -> None:
        check_process(self._engine)
        self._listeners.add(event, fn, once=once)

    def off(self, event: Name, fn: Callable[..., Any]) -> bool:
        """Removes a listener; returns whether there was one. Raises `ValidationError` for an event
        that does not exist."""
        check_process(self._engine)
        return self._listeners.remove(event, fn)


class EventHub:
    """`manager.events`: subscriptions to the events of all queues, or of one queue."""

    def __init__(self, manager: lazy_types.Manager) -> None:
        self._engine = manager.backend
        self._numbers = count(1)
        self._lock = make_lock("event hub", WORKER)
        self._subscriptions: dict[Mailbox, Callable[[], None]] = {}
        #: the mailboxes of ended subscriptions, while their threads deliver buffered events
        self._ending: WeakSet[Mailbox] = WeakSet()

    def subscribe(
        self,
        fn: Callable[[JobEvent], Any],
        queue: Queue | str | None = None,
        types: EventType | Iterable[EventType] | None = None,
    ) -> Callable[[], None]:
        """Calls `fn(event)` for every event of that queue (`None`: of all queues and of the manager
        itself) and of those types (`None`: all). Returns a function that unsubscribes.

        Each subscription has its own thread, and a buffer of 100,000 events, so a slow `fn` delays
        nothing else. Its errors are logged. With `background=False`, `run_pending()` calls it.
        """
        checked_listener(fn, "fn")
        name = None if queue is None else name_of_queue(queue)
        wanted = _checked_types(types)
        self._engine.check_open()
        mailbox = EventMailbox(
            f"events-{next(self._numbers)}",
            add_ons.around_callback(fn) if self._engine.runs_threads else fn,
            self._engine.clock.timeline_ms,
            self._engine.decode,
        )
        with self._lock:
            end = self._subscriptions[mailbox] = self._engine.listen(mailbox, name, wanted)

        def unsubscribe() -> None:
            with self._lock:
                self._subscriptions.pop(mailbox, None)
                end()
                self._ending.add(mailbox)
            # This must not wait for the listener's thread, since the listener may be the caller.
            mailbox.end()

        if self._engine.runs_threads:
            try:
                mailbox.start()
            except BaseException:  # without a thread, nothing would empty the mailbox
                unsubscribe()
                raise
        return unsubscribe

    def close(self, timeout: float | None = None) -> bool:
        """Ends all subscriptions made with `subscribe`, and waits until they have delivered their
        buffered events. Returns whether they did so in time. Closing the manager does this too."""
        now = self._engine.clock.timeline_ms()
        timeout_ms = timeout_to_ms(timeout)
        if not self._engine.runs_threads:
            self.drain()
        # Unsubscribing may wait for events that the engine has not delivered yet. It gets half of
        # the timeout, so that the listeners have time left to handle their events.
        halfway = inf if timeout_ms is None else now + timeout_ms / 2
        with fail_fast(lambda: self._engine.clock.timeline_ms() >= halfway), self._lock:
            subscriptions, self._subscriptions = self._subscriptions, {}
            for mailbox, end in subscriptions.items():
                end()
                self._ending.add(mailbox)
        for mailbox in subscriptions:
            mailbox.end()
        return self._wait_for_ended(None if timeout_ms is None else now + timeout_ms)

    def _ending_mailboxes(self) -> list[Mailbox]:
        with self._lock:
            return list(self._ending)

    def _wait_for_ended(self, deadline: int | None) -> bool:
        """Waits until ended subscriptions have delivered what they had buffered."""
        now = self._engine.clock.timeline_ms
        ended = True
        for mailbox in self._ending_mailboxes():
            remaining = None if deadline is None else max(0, deadline - now()) / 1000
            ended = mailbox.close(remaining) and ended
        return ended

    def drain(self) -> int:
        """With `background=False`: calls the listeners with all buffered events. Returns the number
        of calls."""
        return self._engine.deliver_events()


def _checked_types(types: str | Iterable[str] | None) -> frozenset[str] | None:
    if types is None:
        return None
    among = ", ".join(sorted(EVENT_TYPES))
    return frozenset(checked_choices(types, "types", EVENT_TYPES, among=among))
