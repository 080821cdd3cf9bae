"""The ways to the owner of a shared file: connections, and a direct one within its own process."""

from __future__ import annotations

import json
import logging
import os
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from bunqueue_py._util.durations import shown
from bunqueue_py._util.sync import spawn
from bunqueue_py.clock import elapsed
from bunqueue_py.engines.memory.engine import MemoryEngine
from bunqueue_py.engines.shared.calls import Link, Packed
from bunqueue_py.engines.shared.channel import Connection, OwnerSilent, connect
from bunqueue_py.engines.shared.server import FAREWELL_S, Greeting, Peer
from bunqueue_py.engines.shared.takeover import Takeover
from bunqueue_py.engines.shared.transport import BacklogFull, Disconnected
from bunqueue_py.errors import StorageLockedError
from bunqueue_py.storage.sqlite.ownership import read_owner

_log = logging.getLogger("bunqueue_py.share")

WARN_AFTER_S = 5.0
"""How long an owner may be silent before the log names it."""

IDLE_S = 2.0
"""Connections that were not needed for this long are closed, except for one. Each costs the owner
a thread and a descriptor."""
_RETRY_S = 0.02

Notify = Callable[[list[Any], list[bytes]], None]
"""Takes what the owner tells by itself."""


class OtherVersion(StorageLockedError):
    """The owner runs a version that does not understand this one."""


class SocketLink:
    """The connections to the owner: one that carries its notices, and one for each thread that
    calls at the same time. `on_end` is called when it has ended."""

    def __init__(
        self,
        database: str,
        greeting: Greeting,
        notify: Notify,
        on_end: Callable[[Link], None],
        timeout_s: float,
    ) -> None:
        self._database = database
        self._notify = notify
        self._on_end = on_end
        self._timeout_s = timeout_s
        self._warned = False
        self.has_ended = False
        self._notices, found = self._open(greeting, 0)
        self.handshake: dict[str, Any] = found[1]
        self._greeting = greeting._replace(peer=self.handshake["peer"])
        self._free: deque[Connection] = deque()
        #: the connections that were used since the last look for idle ones
        self._used: set[Connection] = set()
        self._look_at = 0.0
        self._notices.watch(self._close_idle)
        self._reader = spawn("share-notices", self._read)

    def _open(self, greeting: Greeting, allowed: float) -> tuple[Connection, list[Any]]:
        """Makes a connection; returns it with the owner's reply to the greeting."""
        began = elapsed.monotonic()
        while True:
            try:
                return self._greet(connect(self._database), greeting, allowed)
            except Disconnected as error:
                # Only the end of its notices says that a known owner has ended. Until then, it may
                # be creating its listener again.
                if not greeting.peer and not isinstance(error, BacklogFull):
                    raise
            except OSError as error:
                raise OwnerSilent(f"no connection to {shown(self._database)}: {error}") from error
            self._silent(round(elapsed.monotonic() - began - allowed, 1))
            threading.Event().wait(_RETRY_S)

    def _greet(
        self, made: Connection, greeting: Greeting, allowed: float
    ) -> tuple[Connection, list[Any]]:
        try:
            made.allowed = allowed
            made.watch(self._silent)
            made.authenticate()
            made.send(list(greeting), [])
            found, _ = made.receive()
            if found[0] in ("version", "serializer"):
                kind = OtherVersion if found[0] == "version" else StorageLockedError
                raise kind(
                    f"{shown(self._database)} cannot be shared: {found[1]}",
                    pid=read_owner(f"{self._database}.lock").pid,
                )
            if found[0] != "welcome":  # it closes
                raise Disconnected
        except BaseException:
            made.end()
            raise
        return made, found

    def call(self, message: Packed, *, waits: float) -> Packed:
        if self.has_ended:
            raise Disconnected
        try:
            connection = self._free.pop()
        except IndexError:
            connection, _ = self._open(self._greeting, min(0, waits))
        connection.allowed = waits
        try:
            connection.send(*message)
        except BaseException:
            connection.end()
            raise
        try:
            reply = connection.receive_reply()
        except OwnerSilent as error:
            error.connection = connection
            raise
        except BaseException:
            # Ctrl-C, too: the reply would be taken for that of the next call
            connection.end()
            raise
        self._warned = False
        self._used.add(connection)
        self._free.append(connection)
        if self.has_ended:
            connection.end()
        return reply

    def _silent(self, late: float) -> float:
        """See `Connection.watch`."""
        if self.has_ended:
            raise Disconnected
        if late > 0:
            owner = f"{read_owner(f'{self._database}.lock')}, which owns {shown(self._database)},"
            if late >= self._timeout_s - 0.001:
                raise OwnerSilent(f"{owner} has not answered for {late:g} s")
            if late >= WARN_AFTER_S and not self._warned:
                self._warned = True
                _log.warning("%s does not answer: it is frozen, or busy with one long call", owner)
        return min(WARN_AFTER_S, self._timeout_s - late)

    def _close_idle(self, _: float = 0) -> float:
        """Closes the connections that no thread has needed lately. See `Connection.watch`."""
        now = elapsed.monotonic()
        if now >= self._look_at:
            used, self._used, self._look_at = self._used, set(), now + IDLE_S
            for connection in list(self._free.copy())[:-1]:
                if connection not in used:
                    with suppress(ValueError):  # a thread has just taken it
                        self._free.remove(connection)
                        connection.end()
        return IDLE_S

    def close(self) -> None:
        with suppress(Disconnected):
            self._notices.send(["bye"], [])
        self._end()

    def disown(self) -> None:
        # the last notices say which calls are on disk, and must not be repeated
        if self._reader is not threading.current_thread():
            self._reader.join(FAREWELL_S)
        self._end()

    def _end(self) -> None:
        self.has_ended = True
        self._notices.end()
        with suppress(IndexError):
            while True:
                self._free.pop().end()

    def _read(self) -> None:
        with suppress(Disconnected):
            while True:
                notice = self._notices.receive()
                self._close_idle()
                try:
                    self._notify(*notice)
                except Exception:  # it calls the application's serializer and callbacks
                    _log.exception("a notice from the owner of %s failed", self._database)
        self.has_ended = True
        self._on_end(self)


class MemoryLink:
    """The way to an owner in this very process: for one that has taken over, and for tests on a
    virtual clock. Everything crosses as it would over a socket."""

    has_ended = False

    def __init__(
        self, owner: MemoryEngine, notify: Notify, takeover: Takeover | None = None
    ) -> None:
        self.peer = Peer(owner, 0, os.getpid(), takeover=takeover)
        self.peer.deliver = lambda values, blobs: notify(_crossed(values), blobs)
        self.peer.start()
        self.handshake = self.peer.welcome()

    def call(self, message: Packed, *, waits: float) -> Packed:
        values, blobs = message
        reply, found = self.peer.answer(_crossed(values), blobs)
        return _crossed(reply), found

    def close(self) -> None:
        self.peer.left(in_order=True)

    def disown(self) -> None:
        """Simulates the death of the joined process."""
        self.peer.left(in_order=False)


def _crossed(values: list[Any]) -> list[Any]:
    return json.loads(json.dumps(values))  # type: ignore[no-any-return]
