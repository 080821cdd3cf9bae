"""Buffers the owner's notices for one connected process."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from bunqueue_py.core.model.mailbox import DirectMailbox, Mailbox
from bunqueue_py.share.protocol import EventEmitted, Notice


class Notices(Mailbox):
    """The notices for one process, in order. If the buffer is full, the oldest event is lost. All
    other notices are kept, because a caller or a worker waits for each of them."""

    def __init__(
        self, name: str, send: Callable[[Notice], object], timeline_ms: Callable[[], int]
    ) -> None:
        super().__init__(name, send, timeline_ms)
        #: Notices other than events move here from a full buffer. They are delivered first.
        self._overflow: deque[Notice] = deque()

    def offer(self, item: Notice) -> bool:
        """Buffers the notice and wakes the sender. Returns whether an older event was dropped."""
        lost = False
        with self._lock:
            if len(self.items) >= self._most:
                oldest = self.items.popleft()
                if lost := isinstance(oldest, EventEmitted):
                    self.lost += 1
                else:
                    self._overflow.append(oldest)
            self.items.append(item)
        if not self.awake:
            self.ring()
        return lost

    def _deliver_some(self, most: int) -> int:
        for delivered in range(most):
            with self._lock:
                if not self.items:
                    return delivered
                item = (self._overflow or self.items).popleft()
            try:
                self._deliver(item)
            except BaseException as error:  # As in `Mailbox`, one failure must not end the thread.
                self._raised(error)
        return most


class Forwarder(DirectMailbox):
    """Forwards events to a listener in another process, by adding them to its `Notices`."""

    def __init__(self, notices: Notices, listener: int) -> None:
        super().__init__(lambda event: notices.offer(EventEmitted(listener, event)))
        self._notices = notices

    @property
    def buffer(self) -> Mailbox:
        """See `Inbox.buffer`."""
        return self._notices
