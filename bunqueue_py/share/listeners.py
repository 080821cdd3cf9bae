"""`Listeners`: the event listeners of a connected process."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace

from bunqueue_py.core.engine.health import late_listeners
from bunqueue_py.core.engine.interface import EventSubscription
from bunqueue_py.core.engine.statistics import listener_stats
from bunqueue_py.core.engine.subscriptions import Subscription, Subscriptions
from bunqueue_py.core.model.figures import ManagerStats
from bunqueue_py.core.model.mailbox import Inbox, Mailbox
from bunqueue_py.share.calls import Link, OwnerCalls
from bunqueue_py.share.peer_handlers import PeerReaders
from bunqueue_py.share.protocol import EventEmitted, Request
from bunqueue_py.share.waits import Waits


@dataclass(eq=False, slots=True)
class _Listener:
    """An `EventSubscription`. Calling it unsubscribes, and removes it from `listeners`."""

    calls: OwnerCalls
    listeners: dict[int, _Listener]
    number: int
    inbox: Inbox
    queue: str | None
    types: frozenset[str] | None
    counted: Subscription | None
    await_events: Callable[[], bool]

    def request(self) -> Request[None]:
        return Request(PeerReaders.listen, self.number, self.queue, self.types)

    def set_types(self, types: frozenset[str] | None) -> None:
        self.types = types
        self.calls.repeatable(Request(PeerReaders.set_types, self.number, types))

    def __call__(self) -> None:
        # Wait for the events that are on the way, unless the inbox has no buffer. Such an inbox may
        # unsubscribe from within its own `offer`, under a shard's lock or on the thread that
        # receives events.
        has_reader = self.number in self.listeners and self.inbox.buffer is not None
        is_owner_silent = has_reader and not self.await_events()
        if self.listeners.pop(self.number, None) is None:
            return
        if self.counted is not None:
            self.counted()
        self.calls.best_effort(Request(PeerReaders.unlisten, self.number), later=is_owner_silent)


class Listeners:
    """Registers listeners with the owner's `PeerReaders`, and puts events in their inboxes."""

    def __init__(self, calls: OwnerCalls, numbers: Iterator[int], waits: Waits) -> None:
        self._calls = calls
        self._numbers = numbers
        self._waits = waits
        self._events_received = 0
        self._listeners: dict[int, _Listener] = {}
        #: The owner publishes the events. This only counts this process's listeners for metrics.
        self._subscriptions = Subscriptions()

    def __len__(self) -> int:
        return len(self._listeners)

    def introduce(self, link: Link) -> None:
        """Registers the listeners with a new owner."""
        for listener in list(self._listeners.values()):
            self._calls.ask(link, listener.request())

    def listen(
        self, inbox: Inbox, queue: str | None, types: frozenset[str] | None
    ) -> EventSubscription:
        counted = self._subscriptions.add(inbox, queue, types)
        number = next(self._numbers)
        listener = self._listeners[number] = _Listener(
            self._calls, self._listeners, number, inbox, queue, types, counted, self._await_events
        )
        try:
            self._calls.repeatable(listener.request())
        except BaseException:
            listener()  # Otherwise the next owner would fill an inbox that nobody reads.
            raise
        return listener

    def stop_new_events(self, listener: object) -> bool:
        """Tells the owner to queue no more events for the listener. Those on the way still arrive.
        Returns False if the listener does not get its events from an owner, or has no reader."""
        if not isinstance(listener, _Listener) or listener.inbox.is_abandoned:
            return False
        listener.types = frozenset()  # A new owner must not send events either.
        if listener.counted is not None:
            listener.counted()
        self._calls.best_effort(Request(PeerReaders.unlisten, listener.number))
        return True

    def event_emitted(self, notice: EventEmitted) -> None:
        self._events_received += 1
        if listener := self._listeners.get(notice.listener):
            listener.inbox.offer(notice.event)

    def _await_events(self) -> bool:
        """Waits until the events so far have arrived. Returns False if they stop arriving."""
        return self._waits.await_notices(lambda: self._events_received)

    def inboxes(self) -> list[Inbox]:
        return self._subscriptions.mailboxes()

    def drain(self) -> int:
        return sum(listener.inbox.drain() for listener in list(self._listeners.values()))

    def problems(self, backlog_alarm: int) -> list[str]:
        conditions = late_listeners(self._subscriptions.buffers(), backlog_alarm)
        return [each.message for each in conditions if each.from_ms is not None]

    def added_to(self, stats: ManagerStats) -> ManagerStats:
        return replace(stats, listeners=listener_stats(self._subscriptions, stats.listeners))

    def close(self) -> None:
        """Lets the listeners and iterators end after their buffered events. Does not wait."""
        for listener in list(self._listeners.values()):
            if isinstance(listener.inbox, Mailbox):
                listener.inbox.end()
            else:
                listener.inbox.close(0)

    def join(self) -> None:
        for listener in list(self._listeners.values()):
            listener.inbox.close(1)
