"""Lets listeners handle their last events while a closing manager still accepts their calls."""

from __future__ import annotations

import threading
from collections.abc import Iterable

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.model.mailbox import CLOSE_TIMEOUT, EventMailbox, Inbox

MAX_GROWTH = 100
"""A closing manager stops waiting for its listeners once a listener's backlog has grown by this
many events. `close()` must deliver the new events too, so letting the backlog grow further would
make closing many times slower."""
_POLL_S = 0.002


def wait_for_listeners(inboxes: Iterable[Inbox], seconds: float) -> None:
    """Waits until the listeners have handled the events that their inboxes hold now, but no longer
    than `seconds`. Gives up if none of them ends a call for `CLOSE_TIMEOUT`, since a listener may
    be blocked in a call that ends only when the manager has closed."""
    deadline = elapsed.monotonic() + seconds
    mailboxes = [inbox for inbox in inboxes if isinstance(inbox, EventMailbox)]
    # In each round, a mailbox delivers the events that it held when the round began. Wait for two
    # rounds to end, because the current round may not include the newest events.
    last_round = {box: box.rounds + 2 for box in mailboxes}
    backlogs = {box: box.backlog for box in mailboxes}
    max_backlog = {box: backlogs[box] + MAX_GROWTH for box in mailboxes}
    last_progress = elapsed.monotonic()
    while busy := [box for box in mailboxes if box.is_busy and box.rounds < last_round[box]]:
        # Read the clock before the backlogs. Otherwise, if this thread stalled between the two,
        # listeners that kept working would look blocked.
        now = elapsed.monotonic()
        earlier, backlogs = backlogs, {box: box.backlog for box in mailboxes}
        if any(backlogs[box] < earlier[box] for box in busy):
            last_progress = elapsed.monotonic()
        is_late = now >= min(deadline, last_progress + CLOSE_TIMEOUT)
        if is_late or any(backlogs[box] >= max_backlog[box] for box in busy):
            break
        threading.Event().wait(_POLL_S)
