"""Takeover: when the owner of a shared file has exited, another process opens the file, and the
other processes reconnect.

The file and its journal have every change whose call has returned, and the lock of every run. The
new owner still waits a moment for the other processes before it hands out jobs. Otherwise a job
could run and be deleted before its add is resent, and would then be added again. The events of
that time are held until the listeners have subscribed again.
"""

from __future__ import annotations

import threading

from bunqueue_py.core.engine.schedules import LATE_MS
from bunqueue_py.core.memory.ops.locking import hold_all
from bunqueue_py.core.memory.state import State
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.threads import wait_for_event

RECONNECT_S = 1.0
"""How long a new owner waits for the other processes. A process that comes later loses no run."""


class Takeover:
    """The time from the opening of the file until its new owner hands out jobs. `expected`: how
    many processes will reconnect, this one included if it was connected to the earlier owner."""

    def __init__(self, state: State, expected: int) -> None:
        self._state = state
        self._expected = expected
        self._lock = make_lock("takeover", LEAF)
        self._all_reconnected = threading.Event()
        #: set once no events are held
        self.events_released = threading.Event()
        if expected:
            # A schedule that fell due between two owners counts as late, not as missed.
            state.schedules.missed_by_time = state.now() - LATE_MS
            state.schedules.missed_by_wall = state.wall() - LATE_MS
            # Make the events' sequence numbers jump, since a kill may have lost some events.
            for shard in state.shards.shards:
                shard.first_event_seq = state.wall() * 1000
                for queue in list(shard.queues.values()):
                    queue.event_seq = shard.first_event_seq
            state.events.hold()
        else:
            self._all_reconnected.set()
            self.events_released.set()
        #: set once all calls may be made, and jobs may be handed out
        self.ended = threading.Event()

    def end(self) -> None:
        """Publishes the events that are still held, and unblocks all calls."""
        self._release_events()
        self.ended.set()

    def _release_events(self) -> None:
        if not self.events_released.is_set():
            hold_all(self._state.shards.shards, self._state.events.release)
            self.events_released.set()

    def note_reconnected(self) -> None:
        """Notes that one more process has resent its calls, and registered its listeners."""
        with self._lock:
            self._expected -= 1
            if self._expected <= 0:
                self._all_reconnected.set()

    def expects_processes(self) -> bool:
        """Whether a process that was connected to the earlier owner has not reconnected yet."""
        return not self._all_reconnected.is_set()

    def wait(self) -> None:
        """Waits for the other processes. The caller then opens the engine."""
        wait_for_event(self._all_reconnected, RECONNECT_S)
