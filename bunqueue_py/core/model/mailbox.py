"""Passes events and other items from an engine to their readers, without blocking the engine.

An engine offers events to an `Inbox`. A `Mailbox` buffers items and delivers them, on its own
thread or when it is drained. An `EventMailbox` delivers raw events as `JobEvent`s. A
`DirectMailbox` has no buffer, and calls its reader at once.
"""

from __future__ import annotations

import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Protocol

from bunqueue_py.core.model.events import JobEvent
from bunqueue_py.core.util.locks import LEAF, check_no_lock_held, make_lock
from bunqueue_py.core.util.log_throttle import LogThrottle
from bunqueue_py.core.util.threads import ExitForkedChild, join_thread, spawn
from bunqueue_py.errors import ManagerClosedError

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
