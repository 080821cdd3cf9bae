"""`QueueEvents`: the events of a queue, by callbacks or by iteration."""

from __future__ import annotations

import contextlib
import threading
import weakref
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterator
from typing import TYPE_CHECKING, Any, Literal, TypeVar, overload

from typing_extensions import Self

from bunqueue_py._arguments import shown
from bunqueue_py.core.add_ons import add_ons
from bunqueue_py.core.api.listeners import ALL, Emitter, Listeners, check_process
from bunqueue_py.core.api.manager import Manager
from bunqueue_py.core.api.queue import Queue
from bunqueue_py.core.engine.interface import Engine, EventSubscription
from bunqueue_py.core.model.checks import name_of_queue
from bunqueue_py.core.model.events import EVENT_TYPES, EventType, JobEvent, RawEvent, event_of
from bunqueue_py.core.model.mailbox import BUFFER_SIZE, Inbox
from bunqueue_py.core.util.locks import LEAF, WORKER, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import BunqueueError, ValidationError

_log = get_logger("bunqueue_py.events")

TakesEvent = TypeVar("TakesEvent", bound=Callable[[JobEvent], Any])


class QueueEvents(Emitter[EventType | Literal["*"]]):
    """The events of a queue. With `None` as the queue, the events of all queues and of the manager
    itself.

    Callbacks: `on(type, fn)`, `once` and `off`, with `"*"` for every type. `fn` takes a `JobEvent`.

    Iteration: `for event in events` waits for each event, from the call of `iter()` on, until this
    object or the manager is closed. `async for` does the same in a coroutine. Each iterator has its
    own buffer of 100,000 events. If an iterator is read too slowly, the oldest events are lost:
    `lost` counts them, and the `sequence` numbers of the others show a gap.

    `manager`: as for `Queue`. Raises `ManagerClosedError` if it is closed, and `ValidationError` if
    it is not the manager of the given `Queue`.

    >>> from bunqueue_py import Queue, QueueManager
    >>> with QueueManager() as manager:
    ...     mail = Queue("mail", manager)
    ...     with QueueEvents(mail) as events:
    ...         reader = iter(events)
    ...         job = mail.add("welcome")
    ...         next(reader).type
    'pushed'
    """

    if TYPE_CHECKING:

        @overload
        def on(
            self, event: EventType | Literal["*"], fn: None = None
        ) -> Callable[[TakesEvent], TakesEvent]: ...
        @overload
        def on(self, event: EventType | Literal["*"], fn: TakesEvent) -> TakesEvent: ...
        def on(self, event: Any, fn: Any = None) -> Any: ...

        @overload
        def once(
            self, event: EventType | Literal["*"], fn: None = None
        ) -> Callable[[TakesEvent], TakesEvent]: ...
        @overload
        def once(self, event: EventType | Literal["*"], fn: TakesEvent) -> TakesEvent: ...
        def once(self, event: Any, fn: Any = None) -> Any: ...

    def __init__(self, queue: Queue | str | None = None, manager: Manager | None = None) -> None:
        if isinstance(queue, Queue):
            if manager is not None and queue.manager._actual is not manager._actual:
                raise ValidationError("manager is not the one that the queue belongs to")
            manager = queue.manager
        name = None if queue is None else name_of_queue(queue)
        if manager is None:
            manager = add_ons.default_manager()
        if not hasattr(manager, "backend"):
            raise ValidationError(f"manager must be a QueueManager, not {shown(manager)}")
        self._engine: Engine = manager.backend
        self._queue = name
        self._engine.check_open()
        self._lock = make_lock("queue events", WORKER)
        self._closed = False
        self._inboxes: list[_IteratorInbox] = []
        self._lost_before = 0
        #: the subscription for the callbacks
        self._subscription: EventSubscription | None = None
        self._listeners = Listeners(
            f"events of {name or 'all queues'}",
            self._engine.clock,
            self._lock,
            events=[ALL, *sorted(EVENT_TYPES)],
            log="bunqueue_py.events",
            on_change=self._update_subscription,
            loads=self._engine.decode,
        )
        self._listeners.start(threaded=self._engine.runs_threads)

    def __repr__(self) -> str:
        return f"<QueueEvents of {self._queue or 'all queues'}>"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()

    @property
    def lost(self) -> int:
        """The number of events that the iterators have lost because they were read too slowly."""
        check_process(self._engine)
        with self._lock:
            return self._lost_before + sum(inbox.lost for inbox in self._inboxes)

    def _add(self, event: str, fn: Callable[..., Any], *, once: bool) -> None:
        self._check_open()
        self._engine.check_open()
        super()._add(event, fn, once=once)

    def close(self) -> None:
        """Stops listening. Iterators return the events so far, and then end. Waits until the
        callbacks have handled the events so far, unless it is called from a callback. Gives up on a
        callback that hangs for more than 10 s. May be called several times."""
        if self._engine.is_forked:
            # A forked child must not take the lock. A thread of the parent may have held it at the
            # fork, and would never release it here.
            self._closed = True
            return
        with self._lock:
            self._closed = True
            inboxes, self._inboxes = self._inboxes, []
            self._lost_before += sum(inbox.lost for inbox in inboxes)
            subscription, self._subscription = self._subscription, None
        for inbox in inboxes:
            inbox.end()
        if subscription is not None:
            subscription()
        self._listeners.close(None)
        mailbox = self._listeners.mailbox
        if mailbox is not None and not self._engine.runs_threads:
            mailbox.drain()

    def __iter__(self) -> Iterator[JobEvent]:
        return _Iterator(self._open_inbox())

    def __aiter__(self) -> AsyncIterator[JobEvent]:
        self._engine.start_loop_waker()
        return _AsyncIterator(self._open_inbox())

    def _update_subscription(self, names: frozenset[str]) -> None:
        """Subscribes to the event types in `names`, which are those that have callbacks. The caller
        holds `self._lock`."""
        mailbox = self._listeners.mailbox
        if self._closed or mailbox is None:
            return
        types = None if ALL in names else names
        if self._subscription is not None:
            self._subscription.set_types(types)
            return
        try:
            self._subscription = self._engine.listen(mailbox, self._queue, types)
        except BaseException:
            mailbox.end()
            raise

    def _open_inbox(self) -> _IteratorInbox:
        self._check_open()
        inbox = _IteratorInbox(self._engine)
        inbox.unsubscribe = self._engine.listen(inbox, self._queue, None)
        with self._lock:
            abandoned = list(old for old in self._inboxes if old.is_abandoned)
            self._lost_before += sum(old.lost for old in abandoned)
            self._inboxes = list(old for old in self._inboxes if not old.is_abandoned)
            self._inboxes.append(inbox)
            closed = self._closed
        for old in abandoned:
            old.end()
        if closed:
            inbox.end()
        return inbox

    def _check_open(self) -> None:
        if self._closed:
            raise BunqueueError("this QueueEvents is closed; make a new one")


class _IteratorInbox:
    """Buffers the events that the engine sends to one iterator.

    The memory engine calls `offer` under a shard's lock. Locks must be taken in order of rank, so
    the buffer's lock has the rank `LEAF`, which may be taken after a shard's lock.
    """

    unsubscribe: Callable[[], None]

    def __init__(self, engine: Engine) -> None:
        self.engine = engine
        self._lock = make_lock("event inbox", LEAF)
        self._items: deque[RawEvent] = deque()
        self._closed = False
        #: whether the iterator was garbage-collected
        self.is_abandoned = False
        self.lost = 0
        #: wakes the iterator; `None` unless the iterator is waiting
        self._wake: Callable[[], None] | None = None
        #: how many of the lost events have been logged
        self._reported = 0

    @property
    def name(self) -> str:
        return f"iterator {id(self):x}"

    @property
    def buffer(self) -> Inbox | None:
        return None if self.is_abandoned else self

    @property
    def backlog(self) -> int:
        return len(self._items)

    def offer(self, item: RawEvent) -> bool:
        if self.is_abandoned:
            self.unsubscribe()
            return False
        lost = False
        with self._lock:
            if len(self._items) >= BUFFER_SIZE:
                self._items.popleft()
                self.lost += 1
                lost = True
            self._items.append(item)
            wake, self._wake = self._wake, None
        if wake is not None:
            wake()
        return lost

    def report(self) -> None:
        with self._lock:
            lost = self.lost - self._reported
            self._reported += lost
        if lost:
            _log.warning("an event iterator has lost %d events: it is read too slowly", lost)

    def drain(self) -> int:
        return 0

    def close(self, timeout: float | None = None) -> bool:
        with self._lock:
            self._closed = True
            wake, self._wake = self._wake, None
        if wake is not None:
            wake()
        return True

    def end(self) -> None:
        """Unsubscribes; the iterator ends after the events so far."""
        self.engine.unsubscribe_then(self.unsubscribe, self.close)

    def abandon(self) -> None:
        """Discards the buffered events, and marks the inbox as unused. Takes no lock, because the
        garbage collector calls this method when it frees the iterator."""
        self.is_abandoned = True
        self._items.clear()

    def take(self, wake: Callable[[], None]) -> JobEvent | None:
        """Returns the next event. If there is none yet, returns `None`, and calls `wake` when there
        is one. Raises `StopIteration` at the end."""
        with self._lock:
            if self._items:
                item = self._items.popleft()
            elif self._closed:
                raise StopIteration
            else:
                self._wake = wake
                return None
        return event_of(item, self.engine.decode)


class _Iterator(Iterator[JobEvent]):
    def __init__(self, inbox: _IteratorInbox) -> None:
        self._inbox = inbox
        #: A lock that serves as a signal: `__next__` blocks on it, and the inbox releases it when
        #: an event arrives or the inbox closes.
        self._wakeup = threading.Lock()
        weakref.finalize(self, inbox.abandon).atexit = False

    def __next__(self) -> JobEvent:
        check_process(self._inbox.engine)
        while True:
            self._wakeup.acquire(False)
            event = self._inbox.take(self._wakeup.release)
            if event is not None:
                return event
            while not self._inbox.engine.clock.wait(self._wakeup, None):
                pass


class _AsyncIterator(AsyncIterator[JobEvent]):
    def __init__(self, inbox: _IteratorInbox) -> None:
        self._inbox = inbox
        weakref.finalize(self, inbox.abandon).atexit = False

    async def __anext__(self) -> JobEvent:
        import asyncio

        check_process(self._inbox.engine)
        loop = asyncio.get_running_loop()
        wakeup = asyncio.Event()

        def wake() -> None:
            # The call raises `RuntimeError` if the event loop has been closed meanwhile.
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(wakeup.set)

        while True:
            wakeup.clear()
            try:
                # The inbox may call the lambda under an engine's lock, where waking an event loop
                # is not allowed. So `post` arranges for `wake` to be called later, outside the
                # lock.
                event = self._inbox.take(lambda: self._inbox.engine.post(wake))
            except StopIteration:
                raise StopAsyncIteration from None
            if event is not None:
                return event
            await wakeup.wait()
