"""The wait in which a closing manager still answers its listeners, so that they can finish."""

from __future__ import annotations

import threading
from collections.abc import Iterable

from bunqueue_py.clock import elapsed
from bunqueue_py.model.mailbox import EventMailbox, Inbox

MAX_WAIT_S = 2.0
"""The longest wait. It is short because the manager keeps its file meanwhile, and a listener may be
blocked in a call that only the close ends."""
MAX_GROWTH = 100
"""The wait ends when a listener's backlog has grown by this many events. The close delivers those
events too, so waiting for an overloaded listener would make the close many times longer."""
_POLL_S = 0.002


def wait_for_listeners(inboxes: Iterable[Inbox], seconds: float) -> None:
    """Waits until the listeners have handled the events that their inboxes hold now, but no longer
    than `seconds` or `MAX_WAIT_S`."""
    deadline = elapsed.monotonic() + min(seconds, MAX_WAIT_S)
    mailboxes = [inbox for inbox in inboxes if isinstance(inbox, EventMailbox)]
    # A round that is in progress may lack the newest events, but the next round has them all.
    last_round = {box: box.rounds + 2 for box in mailboxes}
    max_backlog = {box: box.backlog + MAX_GROWTH for box in mailboxes}
    while busy := [box for box in mailboxes if box.is_busy and box.rounds < last_round[box]]:
        if elapsed.monotonic() >= deadline or any(box.backlog >= max_backlog[box] for box in busy):
            break
        threading.Event().wait(_POLL_S)
