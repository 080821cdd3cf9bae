"""`SlowOwnerCheck`: warns once if calls often wait for the owner's interpreter.

A late reply does not prove that the owner is slow, since the call may have waited for the disk or
may have had much to do. So a late reply only starts a series of pings. A ping needs nothing but the
owner's interpreter, and the warning is logged if several pings are late too.
"""

from __future__ import annotations

import threading
from contextlib import suppress
from math import inf
from typing import TYPE_CHECKING

from bunqueue_py._util.concurrency.threads import spawn
from bunqueue_py._util.loggers import get_logger
from bunqueue_py.engines.shared.ipc.channel import LATE_S, LateReply, OwnerSilent
from bunqueue_py.engines.shared.ipc.transport import Disconnected
from bunqueue_py.engines.shared.protocol import Packed
from bunqueue_py.errors import BunqueueError

if TYPE_CHECKING:
    from bunqueue_py.engines.shared.connected.calls import Link

_log = get_logger("bunqueue_py.share")

_PINGS = 150
_PAUSE_S = 0.2
_LATE_PINGS = 5
"""How many pings of one series must be late for the warning."""

_USE_A_KEEPER = (
    "Its handlers or other threads probably keep its interpreter busy. Run the workers with "
    "`bunqueue-py run`, or set BUNQUEUE_KEEPER=1 for the owner's program, so that a keeper process "
    "owns the file"
)
_RELIEVE_THE_KEEPER = (
    "That process is a keeper, so the likely cause is an overloaded machine, or another process "
    "that adds large batches"
)


class SlowOwnerCheck:
    """Finds out whether late replies are the fault of the owner. `ping` is the message to send."""

    def __init__(self, ping: Packed) -> None:
        self._ping = ping
        self._closed = threading.Event()
        #: This lock is held during a series of pings, and forever after the warning.
        self._busy = threading.Lock()
        self._late_pings = 0

    def note_late_reply(self, link: Link, message: Packed, reply: Packed) -> None:
        """Starts a series of pings on another thread, unless one is under way."""
        if _is_large(message) or _is_large(reply):
            # The pings so far may have waited behind this call, which is not the owner's fault.
            self._late_pings = 0
        elif self._busy.acquire(blocking=False):
            with suppress(RuntimeError):  # No thread can start while Python exits.
                spawn("share-pings", lambda: self._check(link))

    def close(self) -> None:
        self._closed.set()

    def _check(self, link: Link) -> None:
        with suppress(Disconnected, OwnerSilent, BunqueueError):  # Real calls report these errors.
            if self._is_slow(link):
                _log.warning(
                    "calls often wait more than %g s for process %d, the shared file's owner. %s",
                    LATE_S,
                    link.handshake.pid,
                    _RELIEVE_THE_KEEPER if link.owner_is_keeper else _USE_A_KEEPER,
                )
                return
        self._busy.release()

    def _is_slow(self, link: Link) -> bool:
        self._late_pings = 0
        for _ in range(_PINGS):
            if self._closed.wait(_PAUSE_S):
                break
            if isinstance(link.call(self._ping, waits=inf), LateReply):
                self._late_pings += 1
            if self._late_pings >= _LATE_PINGS:
                return True
        return False


def _is_large(message: Packed) -> bool:
    """Whether the message carries many jobs or much data."""
    _, blobs = message
    return len(blobs) > 100 or sum(map(len, blobs)) > 1_000_000
