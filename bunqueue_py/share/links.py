"""Links to the owner of a shared file: over connections, or direct within the owner's process."""

from __future__ import annotations

import json
import os
import threading
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from bunqueue_py._arguments import shown
from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.errors import StorageLockedError
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.share.calls import Link
from bunqueue_py.share.channel import PROMPTLY, Connection, OwnerSilent, TooLongToBuffer, connect
from bunqueue_py.share.peer import Peer
from bunqueue_py.share.protocol import Greeting, GreetingReply, Handshake, Packed
from bunqueue_py.share.server import LAST_NOTICES_S
from bunqueue_py.share.takeover import Takeover
from bunqueue_py.share.transport import BacklogFull, Disconnected, NotSent
from bunqueue_py.sqlite.ownership import read_owner

_log = get_logger("bunqueue_py.share")

WARN_AFTER_S = 5.0
"""How long an owner may be silent before this process logs a warning."""

IDLE_S = 2.0
"""Connections that were not needed for this long are closed, except for one. Each costs the owner
a thread and a descriptor."""
_RETRY_S = 0.02

LEAVING_S = 1.0
"""The longest that a closing manager waits for an owner in its process to end the connection."""

Notify = Callable[[list[Any], list[bytes]], None]
"""Receives the owner's notices."""


class OtherVersion(StorageLockedError):
    """The owner runs a version that does not understand this one."""


class SocketLink:
    """The connections to the owner: one for its notices, and one for each concurrent call.
    `on_end` is called when the owner has exited."""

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
        self._notices, welcome = self._open(greeting, 0)
        self.handshake = Handshake(*welcome.handshake)
        self._greeting = greeting._replace(peer=self.handshake.peer)
        self._free: deque[Connection] = deque()
        #: the connections that were used since the last check for idle ones
        self._used: set[Connection] = set()
        self._check_idle_at = 0.0
        self._notices.watch(self._close_idle)
        self._reader = spawn("share-notices", self._read)

    def _open(self, greeting: Greeting, allowed: float) -> tuple[Connection, GreetingReply]:
        """Returns a new connection and the owner's reply to the greeting. `allowed` is added to the
        timeout, in seconds, and may be negative."""
        began = elapsed.monotonic()
        while True:
            try:
                return self._greet(connect(self._database), greeting, allowed)
            except Disconnected as error:
                # Retry if this process is connected already: the owner may be recreating its
                # listener. Only the end of the notice connection shows that the owner has exited.
                if not greeting.peer and not isinstance(error, BacklogFull):
                    raise
            except OSError as error:
                raise OwnerSilent(f"no connection to {shown(self._database)}: {error}") from error
            self._on_silence(round(elapsed.monotonic() - began - allowed, 1))
            threading.Event().wait(_RETRY_S)

    def _greet(
        self, connection: Connection, greeting: Greeting, allowed: float
    ) -> tuple[Connection, GreetingReply]:
        try:
            connection.allowed = allowed
            connection.watch(self._on_silence)
            connection.authenticate()
            connection.send(greeting, [])
            reply = GreetingReply(*connection.receive()[0][: len(GreetingReply._fields)])
            if reply.verdict != "welcome":
                kind = OtherVersion if reply.verdict == "version" else StorageLockedError
                raise kind(
                    f"{shown(self._database)} cannot be shared: {reply.refusal}",
                    pid=read_owner(f"{self._database}.lock").pid,
                )
        except BaseException:
            connection.end()
            raise
        return connection, reply

    def _send(self, message: Packed, waits: float) -> Connection:
        """Sends the message, and returns the connection on which the owner will reply."""
        if self.has_ended:
            raise Disconnected
        try:
            connection = self._free.pop()
        except IndexError:
            if waits == PROMPTLY:  # A new connection would wait for the owner's greeting.
                raise OwnerSilent from None
            connection, _ = self._open(self._greeting, min(0, waits))
        connection.allowed = waits
        try:
            connection.send(*message)
        except TooLongToBuffer:
            self._free.append(connection)
            raise
        except BaseException:
            connection.end()
            raise
        return connection

    def call(self, message: Packed, *, waits: float) -> Packed:
        try:
            connection = self._send(message, waits)
        except Disconnected as error:
            raise NotSent from error
        return self.reply_on(connection)

    def reply_on(self, connection: Connection) -> Packed:
        try:
            reply = connection.receive_reply()
        except OwnerSilent as error:
            error.connection = connection
            raise
        except BaseException:
            # End the connection, even after Ctrl-C. Otherwise the next call on it would get this
            # call's reply.
            connection.end()
            raise
        self._warned = False
        self._used.add(connection)
        self._free.append(connection)
        if self.has_ended:
            connection.end()
        return reply

    def _on_silence(self, late: float) -> float:
        """Warns if the owner's reply is `late` by several seconds, and raises `OwnerSilent` at the
        timeout. Returns the seconds until the next check, as `Connection.watch` requires."""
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
        if now >= self._check_idle_at:
            used, self._used = self._used, set()
            self._check_idle_at = now + IDLE_S
            for connection in list(self._free.copy())[:-1]:
                if connection not in used:
                    with suppress(ValueError):  # A thread has just taken the connection.
                        self._free.remove(connection)
                        connection.end()
        return IDLE_S

    def close(self) -> None:
        with suppress(Disconnected):
            self._notices.send(["bye"], [])
        # Wait until an owner in this process has ended the connection, which stops the reader.
        # Otherwise the owner could close before it reads `bye`, and the next owner would wait for
        # this manager. An owner in another container can have the same process id, which costs only
        # this wait.
        if self.handshake.pid == os.getpid() and self._reader is not threading.current_thread():
            self._reader.join(LEAVING_S)
        self._end()

    def disown(self) -> None:
        # Wait for the last notices. The next owner would announce the ends of their runs again.
        if self._reader is not threading.current_thread():
            self._reader.join(LAST_NOTICES_S)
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
                except Exception:  # The application's serializer and callbacks may raise anything.
                    _log.exception("a notice from the owner of %s failed", self._database)
        self.has_ended = True
        self._on_end(self)


class MemoryLink:
    """A link to an owner in this process: after this process has taken over, and in tests on a
    virtual clock. All values are encoded as they would be for a socket."""

    has_ended = False

    def __init__(
        self, owner: LocalEngine, process: int, notify: Notify, takeover: Takeover | None = None
    ) -> None:
        def deliver(values: list[Any], blobs: list[bytes]) -> None:
            notify(_through_json(values), blobs)

        if takeover is None:
            takeover = Takeover(owner.state, expected=0)
            takeover.end()
        self.peer = Peer(owner, 0, os.getpid(), process, takeover, deliver)
        self.peer.start()
        self.handshake = self.peer.handshake

    def call(self, message: Packed, *, waits: float) -> Packed:
        if waits == PROMPTLY:  # The owner's code would run on this thread, and it may block.
            raise OwnerSilent
        values, blobs = message
        reply, reply_blobs = self.peer.answer(_through_json(values), blobs)
        return _through_json(reply), reply_blobs

    def reply_on(self, connection: Connection) -> Packed:
        raise NotImplementedError("this link has no connections")

    def close(self) -> None:
        self.peer.on_exit(clean_exit=True)

    def disown(self) -> None:
        """Simulates the death of the connected process."""
        self.peer.on_exit(clean_exit=False)


def _through_json(values: list[Any]) -> list[Any]:
    return json.loads(json.dumps(values))  # type: ignore[no-any-return]
