"""`Server`: answers the processes that are connected to the owner of a file."""

from __future__ import annotations

import errno
import os
import threading
from functools import partial
from itertools import count

from bunqueue_py._arguments import shown
from bunqueue_py._version import VERSION
from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.errors import StorageError
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.share.channel import Connection, listen
from bunqueue_py.share.peer import Peer
from bunqueue_py.share.protocol import PROTOCOL, Greeting, GreetingReply, this_process
from bunqueue_py.share.request_checks import check_for
from bunqueue_py.share.takeover import Takeover
from bunqueue_py.share.transport import Disconnected, Listener
from bunqueue_py.sqlite import presence
from bunqueue_py.sqlite.database import VERSION as SCHEMA
from bunqueue_py.sqlite.storage import SqliteStorage

_log = get_logger("bunqueue_py.share")


LAST_CHANGES_S = 2.0
"""How long a closing owner waits for the changes that it is making."""

LAST_NOTICES_S = 5.0
"""How long a closing owner may take to send its last notices to a connected process."""

CHECK_S = 1.0
"""How often the owner checks that its socket or key file still exists beside the database."""

GREETING_S = 10.0
"""How long a new connection may be silent before it has authenticated and sent its greeting."""


def _await_greeting(waited: float) -> float:
    """Drops a silent connection, which costs a thread and a descriptor. See `Connection.watch`."""
    if waited:
        raise Disconnected
    return GREETING_S


class Server:
    """Listens for other processes, with a thread for each connection. In a keeper, `parent` is the
    `Greeting.process` of the keeper's parent."""

    def __init__(
        self, engine: LocalEngine, database: str, takeover: Takeover, parent: str | None = None
    ) -> None:
        self.engine = engine
        self._parent = parent
        #: The connected managers of a keeper's parent. Each stays until its exit has been handled.
        self.peers_of_parent: set[Peer] = set()
        self._takeover = takeover
        self._database = database
        self._listener: Listener | None = listen(database)
        self._numbers = count(1)
        self._peers: dict[int, Peer] = {}
        #: by peer number, the `Greeting.process`
        self._processes: dict[int, str] = {}
        self._lock = make_lock("peers", LEAF)
        engine.is_shared = True
        engine.serves_others = self._serves_others
        engine.joined = lambda: tuple(peer.pid for peer in list(self._peers.values()))

    def _count_foreign_peers(self) -> int:
        """How many peers are not managers of this process."""
        processes = list(self._processes.values())
        return len(processes) - processes.count(this_process())

    def _serves_others(self, process: str | None) -> bool:
        users = {self._parent or this_process(), *self._processes.copy().values()}
        return self._takeover.expects_processes() or users != {process or this_process()}

    def start(self) -> None:
        spawn("share", self._accept)

    def close(self, timeout_s: float | None = 0) -> None:
        """Stops accepting connections, and ends the existing ones. Changes in progress get at most
        half of the timeout, which leaves time to close the file."""
        with self._lock:
            listening, self._listener = self._listener, None
            peers = list(self._peers.values())
        if listening is None:
            return
        # Count all peers, including the other managers of this process. They survive a close,
        # unlike a kill, and so will connect to the next owner too.
        self._write_count(len(peers))
        listening.close()
        for peer in peers:
            peer.stop_answering()
        self._takeover.end()
        try:
            # Let the work that publishes events end first, or listeners would miss those events.
            wait_s = LAST_CHANGES_S if timeout_s is None else min(LAST_CHANGES_S, timeout_s / 2)
            until = elapsed.monotonic() + wait_s
            self.engine.loop.stop(wait_s if peers else 0)
            while any(peer.changing for peer in peers) and elapsed.monotonic() < until:
                threading.Event().wait(0.001)
            for peer in peers:
                peer.notices.close(LAST_NOTICES_S)
        finally:
            for peer in peers:
                peer.disconnect()

    def _accept(self) -> None:
        faults = self.engine.state.faults
        check_at = 0.0
        while (listening := self._listener) is not None:
            try:
                stream = listening.accept(CHECK_S)
                if stream is not None:
                    spawn("share-call", partial(self._serve, Connection(stream)))
                # Check the address even while connections arrive. On Windows, they may come from
                # processes that keep retrying because the key file is damaged.
                if stream is None or elapsed.monotonic() >= check_at:
                    check_at = elapsed.monotonic() + CHECK_S
                    if listening.is_lost() and self._listener is not None:
                        self._replace(listening)
            except (OSError, RuntimeError, MemoryError, StorageError) as error:
                # The process is out of descriptors or threads, or cannot create a new listener.
                if self._listener is not None:
                    text = f"other processes cannot connect to {shown(self._database)}: {error}"
                    if isinstance(error, OSError) and error.errno == errno.EMFILE:
                        text += ". Close unused managers, or raise the owner's `ulimit -n`"
                    faults.begin("socket", text)
                    threading.Event().wait(0.05)
            else:
                faults.end("socket")

    def _replace(self, lost: Listener) -> None:
        new = listen(self._database)
        with self._lock:
            is_open = self._listener is not None
            if is_open:
                self._listener = new
        (lost if is_open else new).close()
        if is_open:
            _log.warning("%s was deleted or replaced; it has been created again", new.path)

    def _serve(self, connection: Connection) -> None:
        peer = None
        try:
            connection.watch(_await_greeting)
            connection.authenticate()
            values, _ = connection.receive()
            connection.watch(None)
            greeting = Greeting(*values[: len(Greeting._fields)])
            refusal = self._refusal(greeting)
            if refusal is not None:
                connection.send(refusal, [])
                return
            if not check_for(Greeting)(greeting):
                return
            if not greeting.peer:
                self._serve_notices(connection, greeting)
                return
            peer = self._peers.get(greeting.peer)
            if peer is None:
                return
            peer.connections.add(connection)
            connection.send(GreetingReply("welcome"), [])
            while True:
                peer.serve(connection)
        except (Disconnected, ValueError, TypeError):
            pass  # The other side has left, or does not speak this protocol.
        finally:
            if peer is not None:
                peer.connections.discard(connection)
            connection.end()

    def _serve_notices(self, connection: Connection, greeting: Greeting) -> None:
        """Serves the connection for notices. It stays open as long as the process lives, so its
        end tells the owner that the process has exited."""
        number = next(self._numbers)
        presence.prepare_file(self._database)
        peer = Peer(
            self.engine,
            number,
            greeting.pid,
            greeting.process_number,
            self._takeover,
            connection.send,
        )
        peer.connections.add(connection)
        with self._lock:
            if self._listener is None:
                return
            self._peers[number] = peer
            self._processes[number] = greeting.process
        if greeting.process == self._parent:
            self.peers_of_parent.add(peer)
        self.count_peers()
        clean_exit = False
        try:
            peer.start()
            connection.send(GreetingReply("welcome", handshake=peer.handshake), [])
            values, _ = connection.receive()
            clean_exit = values == ["bye"]
        except Disconnected:
            pass
        finally:
            # A closing owner keeps its count of peers: the next owner waits for that many.
            if self._listener is not None:
                with self._lock:
                    self._peers.pop(number, None)
                    self._processes.pop(number, None)
                self.count_peers()
                peer.on_exit(clean_exit=clean_exit)
            self.peers_of_parent.discard(peer)

    def count_peers(self) -> None:
        """Records how many peers will connect to the next owner if this process is killed."""
        with self._lock:
            if self._listener is not None:
                self._write_count(self._count_foreign_peers())

    def _write_count(self, peers: int) -> None:
        """Writes the count to the lock file. During a takeover, the earlier count stays."""
        storage = self.engine.state.storage
        if isinstance(storage, SqliteStorage) and self._takeover.ended.is_set():
            storage.count_peers(peers)

    def _refusal(self, greeting: Greeting) -> GreetingReply | None:
        """Returns a refusal if the greeting process is incompatible with this one, or `None`."""
        owner = f"process {os.getpid()}, which owns the file,"
        if greeting.protocol != PROTOCOL or greeting.schema != SCHEMA:
            return GreetingReply(
                "version",
                f"{owner} runs bunqueue_py {VERSION} (protocol {PROTOCOL}, schema "
                f"{SCHEMA}), and this one {greeting.version} (protocol "
                f"{greeting.protocol}, schema {greeting.schema}): the versions are incompatible. "
                "Stop all processes of the older version",
            )
        serializer = self.engine.state.config.serializer.name
        if greeting.serializer != serializer:
            return GreetingReply(
                "serializer",
                f"{owner} uses the serializer {serializer!r}, and this one "
                f"{greeting.serializer!r}: give all processes the same one",
            )
        return None
