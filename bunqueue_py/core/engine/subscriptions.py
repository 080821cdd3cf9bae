"""The event subscriptions of listeners in this process."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from itertools import count
from typing import Any, NamedTuple, Protocol

from bunqueue_py.core.model.events import EVENT_TYPES, RawEvent
from bunqueue_py.core.model.mailbox import EventMailbox, Inbox, Mailbox
from bunqueue_py.core.util.locks import LEAF, holds_engine_locks, make_lock

_HELD_TYPES = EVENT_TYPES - {"worker_joined"}
"""The types of events that `hold` holds back. Every running worker joins a new owner again, and
holding those events would repeat them to every listener."""


class Registration(NamedTuple):
    """The queue and the event types that a listener wants (`None`: all), and its inbox."""

    queue: str | None
    types: frozenset[str] | None
    inbox: Inbox


Receiver = tuple["str | None", Callable[[RawEvent], bool]]
"""One listener of an event type, as a pair: the queue whose events it wants (`None`: all queues),
and the function that delivers an event to it (`Inbox.offer`)."""


class EventSource(Protocol):
    """The attributes that a queue must have so that its events can be published."""

    name: str
    event_seq: int
    shard: Any


Publisher = Callable[["EventSource", "str | None", int, "dict[str, Any] | None"], None]
"""Publishes an event of one type, given its queue, job id, time and data."""


class HealthWatcher(Protocol):
    """Runs health checks and publishes `health` events, but only while a listener wants these
    events. `Checks` implements this protocol."""

    def begin(self) -> None:
        """Starts the health checks. Called when the first listener subscribes to `health`
        events."""

    def touch(self, at_ms: int) -> None:
        """Schedules another round of health checks, because an event shows that a queue has
        changed. Called under a shard's lock, at the first event after the checks begin or after
        `Subscriptions.touch_at_next_event`."""


@holds_engine_locks
class Subscriptions:
    """The event subscriptions of all listeners of one engine.

    An event without a listener must cost almost nothing, so callers first check these attributes:

    - `any`: whether there is a listener at all.
    - `publishers`: the function that publishes each event type that has a listener.
    - `pushed`, `active`, `completed`, `empty`: shortcuts into `publishers` for the most frequent
      event types, or `None`.
    """

    def __init__(self) -> None:
        self._lock = make_lock("subscriptions", LEAF)
        self.registrations: tuple[Registration, ...] = ()
        self.watcher: HealthWatcher | None = None
        #: whether there is a listener for `health` events
        self.has_health_listener = False
        #: how often `has_health_listener` has changed
        self.health_changes = 0
        #: Whether the next event must schedule a round of health checks, by calling
        #: `watcher.touch`.
        self._touch_pending = False
        #: Whether a listener's full buffer has dropped an event, and that loss has yet to be
        #: logged.
        self._has_losses = False
        self._closed = False
        self._health_numbers = count(1)
        self._lost_before = 0
        #: Between `hold` and `release`: the type of each event, and its publisher's arguments.
        self._held: list[tuple[str, tuple[Any, ...]]] | None = None
        self._taps: Mapping[str, Publisher | None] = {}
        self._by_id: dict[int, Registration] = {}
        #: the receivers of the registrations with the same types, by the keys of `_by_id`
        self._by_types: dict[frozenset[str] | None, dict[int, Receiver]] = {}
        self._rebuild()

    def add(
        self, mailbox: Inbox, queue: str | None, types: frozenset[str] | None
    ) -> Subscription | None:
        """Subscribes the mailbox to events of that queue and those types (`None`: all). Returns
        `None` if the manager is closed."""
        registration = Registration(queue, types, mailbox)
        return Subscription(self, registration) if self.replace(None, registration) else None

    def replace(self, old: Registration | None, new: Registration | None) -> bool:
        """Replaces a listener's registration. Without `old` it adds `new`, without `new` it removes
        `old`. Returns False if `old` is not registered, or if a listener is added after `close`.
        Also removes the registrations of inboxes whose reader was deleted without closing them."""
        with self._lock:
            if self._closed if old is None else id(old) not in self._by_id:
                return False
            had_health_listener = self.has_health_listener
            gone = list(entry for entry in self._by_id.values() if entry.inbox.is_abandoned)
            if old is not None and not old.inbox.is_abandoned:
                gone.append(old)
            self._change(gone, None if new is None or new.inbox.is_abandoned else new)
        if self.has_health_listener and not had_health_listener and self.watcher is not None:
            self.watcher.begin()
        return True

    def _change(self, gone: list[Registration], new: Registration | None) -> None:
        """Removes and adds registrations. A web process has one for each browser, so this does not
        build the receivers of the others anew. Ctrl-C cannot leave its copies half changed."""
        by_id, by_types = self._by_id.copy(), self._by_types.copy()
        for entry in gone:
            del by_id[id(entry)]
            by_types[entry.types] = group = by_types[entry.types].copy()
            del group[id(entry)]
            if not group:
                del by_types[entry.types]
        if new is not None:
            by_id[id(new)] = new
            by_types[new.types] = by_types.get(new.types, {}) | {
                id(new): (new.queue, new.inbox.offer)
            }
        # Keep the removed listeners' counts of lost events, so that the total never decreases.
        if losers := [(key, box) for key, box in _buffers(gone).items() if box.lost]:
            kept = _buffers(by_id.values())
            self._lost_before += sum(box.lost for key, box in losers if key not in kept)
        self._by_id, self._by_types = by_id, by_types
        self._rebuild()

    def _rebuild(self) -> None:
        """Rebuilds the function that publishes each event type."""
        registrations = tuple(self._by_id.values())
        watched = self.watcher is not None and any(map(_wants_health, registrations))
        if watched is not self.has_health_listener:
            self.has_health_listener = self._touch_pending = watched
            self.health_changes += 1
        # While the health checks run, publish every event type, even one without a listener. The
        # memory engine's checks learn from events which queues have changed.
        receivers: dict[str, tuple[Receiver, ...]] = {kind: () for kind in EVENT_TYPES if watched}
        only: dict[str, int] = {}
        for types, group in self._by_types.items():
            of_group, first = tuple(group.values()), next(iter(group))
            for kind in EVENT_TYPES if types is None else types:
                receivers[kind] = receivers.get(kind, ()) + of_group
                only[kind] = first
        publishers = {
            kind: self._publish_to_all(kind, wanted) for kind, wanted in receivers.items()
        }
        for kind, wanted in receivers.items():
            if len(wanted) == 1 and not self._touch_pending:
                publishers[kind] = _publish_directly(
                    kind, self._by_id[only[kind]], publishers[kind]
                )
        if self._held is not None:
            publishers |= {kind: _publish_later(kind, self._held) for kind in _HELD_TYPES}
        self.registrations = registrations
        # Other threads read the following attributes without the lock. So each one is replaced, and
        # never changed in place.
        self._receivers: Mapping[str, tuple[Receiver, ...]] = receivers
        self._to_listeners = publishers
        publishers = publishers | {
            kind: _publish_after(tap, publishers.get(kind))
            for kind, tap in self._taps.items()
            if tap is not None
        }
        self.publishers: dict[str, Publisher] = publishers
        self.pushed = publishers.get("pushed")
        self.active = publishers.get("active")
        self.completed = publishers.get("completed")
        self.empty = publishers.get("empty")
        self.any = bool(publishers or self._taps)

    def set_taps(self, taps: Mapping[str, Publisher | None]) -> None:
        """Sets a function for some types of events, which gets each such event before the
        listeners do, even while events are held. A type with `None` only makes `any` true."""
        with self._lock:
            self._taps = taps
            self._rebuild()

    def hold(self) -> None:
        """Holds events back until `release`, for the listeners that subscribe meanwhile."""
        with self._lock:
            self._held = []
            self._rebuild()

    def release(self) -> None:
        """Publishes the events that were held. The caller holds the locks of all shards, so that no
        later event overtakes them."""
        with self._lock:
            held, self._held = self._held, None
            self._rebuild()
        for kind, arguments in held or ():
            if (publish := self._to_listeners.get(kind)) is not None:
                publish(*arguments)

    def _publish_to_all(self, kind: str, receivers: tuple[Receiver, ...]) -> Publisher:
        def publish(
            source: EventSource, job_id: str | None, now: int, details: dict[str, Any] | None
        ) -> None:
            source.event_seq = number = source.event_seq + 1
            event: RawEvent = (kind, source.name, job_id, now, number, details)
            if self._touch_pending:
                self._touch_watcher(now)
            for queue, offer in receivers:
                if (queue is None or queue == source.name) and offer(event):
                    self._has_losses = True
            if self._has_losses:
                # A listener's full buffer has dropped an event. Log that after the shard's lock is
                # released, since log handlers are the application's code. The listener's own thread
                # cannot log it, because that thread may be stuck in a call.
                self._has_losses = False
                source.shard.after.append(self.report)

        return publish

    def touch_at_next_event(self) -> None:
        """Makes the next event schedule a round of health checks, by calling `watcher.touch`. Has
        no effect unless there is a listener for `health` events."""
        with self._lock:
            self._touch_pending = self.has_health_listener
            self._rebuild()

    def _touch_watcher(self, at_ms: int) -> None:
        with self._lock:
            pending, self._touch_pending = self._touch_pending, False
            self._rebuild()
        if pending and self.watcher is not None:
            self.watcher.touch(at_ms)

    def publish_health(self, at_ms: int, details: dict[str, Any]) -> None:
        """Publishes a `health` event. These events belong to no queue, and have their own sequence
        numbers."""
        self.pass_on(("health", "", None, at_ms, next(self._health_numbers), details))

    def pass_on(self, event: RawEvent) -> None:
        """Publishes an event that already has its sequence number."""
        for queue, offer in self._receivers.get(event[0], ()):
            if queue in (None, event[1]) and offer(event):
                self._has_losses = True

    def report(self) -> None:
        """Logs which listeners have lost events. Called with no lock held."""
        for mailbox in self.mailboxes():
            mailbox.report()

    def close(self) -> None:
        """Refuses new subscriptions from now on."""
        with self._lock:
            self._closed = True

    def buffers(self) -> list[Inbox]:
        """The buffers in which events wait for listeners, each once."""
        buffers = [mailbox.buffer for mailbox in self.mailboxes()]
        return list({id(buffer): buffer for buffer in buffers if buffer is not None}.values())

    @property
    def lost(self) -> int:
        """How many events all listeners have lost, including those that have left."""
        with self._lock:
            return self._lost_before + sum(b.lost for b in _buffers(self.registrations).values())

    def mailboxes(self) -> list[Inbox]:
        """The mailboxes of all listeners, in the order of subscription."""
        return [mailbox for _, _, mailbox in self.registrations]


class Subscription:
    """A handle to one listener's event subscription. Calling the handle unsubscribes."""

    def __init__(self, subscriptions: Subscriptions, registration: Registration) -> None:
        self._subscriptions = subscriptions
        self._registration: Registration | None = registration

    def set_types(self, types: frozenset[str] | None) -> None:
        """Changes which event types the mailbox gets. This method is not thread-safe."""
        if self._registration is not None:
            changed = self._registration._replace(types=types)
            if self._subscriptions.replace(self._registration, changed):
                self._registration = changed

    def __call__(self) -> None:
        if self._registration is not None:
            self._subscriptions.replace(self._registration, None)
            self._registration = None


def _buffers(registrations: Iterable[Registration]) -> dict[int, Inbox]:
    """Returns the objects that count the listeners' lost events, keyed by `id()`. For each
    listener, this is its event buffer, or its mailbox if the mailbox has no buffer."""
    buffers = [box.buffer or box for _, _, box in registrations]
    return {id(buffer): buffer for buffer in buffers}


def _wants_health(registration: Registration) -> bool:
    queue, types, inbox = registration
    return queue is None and (types is None or "health" in types) and inbox.buffer is not None


def _publish_directly(kind: str, only: Registration, publish_to_all: Publisher) -> Publisher:
    """Returns the fastest function that can publish the event type `kind` to its only listener."""
    box = only.inbox
    if isinstance(box, EventMailbox):
        return _publish_to_one(kind, only.queue, box, publish_to_all)
    if isinstance(box, Mailbox) and box.keep is not None and only.queue is None:
        return _publish_unbounded(kind, box.keep)
    return publish_to_all


def _publish_unbounded(kind: str, keep: Callable[[RawEvent], object]) -> Publisher:
    """Returns a publisher for a single listener that takes every event and never loses one."""

    def publish(
        source: EventSource, job_id: str | None, now: int, details: dict[str, Any] | None
    ) -> None:
        source.event_seq = number = source.event_seq + 1
        keep((kind, source.name, job_id, now, number, details))

    return publish


def _publish_after(tap: Publisher, to_listeners: Publisher | None) -> Publisher:
    if to_listeners is None:
        return tap

    def publish(
        source: EventSource, job_id: str | None, now: int, details: dict[str, Any] | None
    ) -> None:
        tap(source, job_id, now, details)
        to_listeners(source, job_id, now, details)

    return publish


def _publish_later(kind: str, held: list[tuple[str, tuple[Any, ...]]]) -> Publisher:
    return lambda *arguments: held.append((kind, arguments))


def _publish_to_one(
    kind: str, queue: str | None, box: EventMailbox, publish_to_all: Publisher
) -> Publisher:
    """Returns a publisher for a single listener of one queue, or of all queues (`None`). The
    publisher inlines `Mailbox.offer` for speed, because it runs for every job."""
    items = box.items
    lock_free_below = box.lock_free_below
    append = box.items.append

    def publish(
        source: EventSource, job_id: str | None, now: int, details: dict[str, Any] | None
    ) -> None:
        if len(items) < lock_free_below:
            name = source.name
            source.event_seq = number = source.event_seq + 1
            if queue is None or queue == name:
                append((kind, name, job_id, now, number, details))
                # Check `awake` after the append. A reader clears the flag before its last look at
                # `items`, so the reader either sees the event or is woken.
                if not box.awake:
                    box.ring()
        else:
            publish_to_all(source, job_id, now, details)

    return publish
