"""`Listeners`: the event listeners of a connected process."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, replace

from bunqueue_py.engines.rules.health import late_listeners
from bunqueue_py.engines.rules.stats import listener_stats
from bunqueue_py.engines.runtime.subscriptions import Subscription, Subscriptions
from bunqueue_py.engines.shared.calls import Link, OwnerCalls
from bunqueue_py.engines.shared.handlers import PeerReaders
from bunqueue_py.engines.shared.protocol import (
    EventEmitted,
    Request,
)
from bunqueue_py.model.figures import ManagerStats
from bunqueue_py.model.mailbox import Inbox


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

    def request(self) -> Request[None]:
        return Request(PeerReaders.listen, self.number, self.queue, self.types)

    def set_types(self, types: frozenset[str] | None) -> None:
        self.types = types
        self.calls.repeatable(Request(PeerReaders.set_types, self.number, types))

    def __call__(self) -> None:
        if self.counted is not None:
            self.counted()
        if self.listeners.pop(self.number, None) is not None and not self.calls.closed:
            self.calls.best_effort(Request(PeerReaders.unlisten, self.number))


class Listeners:
    """Registers listeners with the owner's `PeerReaders`, and puts events in their inboxes."""

    def __init__(self, calls: OwnerCalls, numbers: Iterator[int]) -> None:
        self._calls = calls
        self._numbers = numbers
        self._listeners: dict[int, _Listener] = {}
        #: The owner publishes the events. This only counts this process's listeners for metrics.
        self._subscriptions = Subscriptions()

    def __len__(self) -> int:
        return len(self._listeners)

    def introduce(self, link: Link) -> None:
        """Registers the listeners with a new owner."""
        for listener in list(self._listeners.values()):
            self._calls.ask(link, listener.request())

    def listen(self, inbox: Inbox, queue: str | None, types: frozenset[str] | None) -> _Listener:
        counted = self._subscriptions.add(inbox, queue, types)
        number = next(self._numbers)
        listener = _Listener(self._calls, self._listeners, number, inbox, queue, types, counted)
        self._listeners[listener.number] = listener
        self._calls.repeatable(listener.request())
        return listener

    def event_emitted(self, notice: EventEmitted) -> None:
        if listener := self._listeners.get(notice.listener):
            listener.inbox.offer(notice.event)

    def drain(self) -> int:
        return sum(listener.inbox.drain() for listener in list(self._listeners.values()))

    def problems(self, backlog_alarm: int) -> list[str]:
        return list(late_listeners(self._subscriptions.buffers(), backlog_alarm))

    def added_to(self, stats: ManagerStats) -> ManagerStats:
        return replace(stats, listeners=listener_stats(self._subscriptions, stats.listeners))

    def close(self) -> None:
        for listener in list(self._listeners.values()):
            listener.inbox.close(1)
