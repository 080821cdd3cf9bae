"""`Server`: answers the processes that are connected to the owner of a file."""

from __future__ import annotations

import errno
import os
import sys
import threading
from collections.abc import Callable
from dataclasses import fields, replace
from functools import partial
from itertools import count
from typing import Any, get_args

from bunqueue_py._arguments import shown
from bunqueue_py._version import VERSION
from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.config import RETENTION_DEFAULTS, ManagerConfig
from bunqueue_py.core.engine.job_calls import JobCalls
from bunqueue_py.core.engine.operations import (
    REPLAY,
    RESULT_IF_ENDED,
    Operations,
    OutboxOperations,
    Queries,
)
from bunqueue_py.core.memory.engine import MemoryOperations
from bunqueue_py.core.memory.ops import expiry
from bunqueue_py.core.model.job_record import Encoded
from bunqueue_py.core.util.locks import LEAF, make_lock
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.errors import (
    BunqueueError,
    CronExtraError,
    ManagerClosedError,
    StorageError,
    ValidationError,
)
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.share.channel import Connection, listen
from bunqueue_py.share.codec import ADD, Codec, pack_added, unpack_options
from bunqueue_py.share.handlers import (
    CurrentChange,
    PeerChanges,
    PeerReaders,
    PeerRuns,
    PeerWorkers,
    Takeover,
    check_arguments,
    check_for,
)
from bunqueue_py.share.protocol import (
    EARLY_MESSAGES,
    MESSAGES,
    PROTOCOL,
    Greeting,
    GreetingReply,
    Handshake,
    Mode,
    Notice,
    Notices,
    Packed,
    this_process,
)
from bunqueue_py.share.transport import Disconnected, Listener
from bunqueue_py.sqlite import presence
from bunqueue_py.sqlite.database import VERSION as SCHEMA
from bunqueue_py.sqlite.storage import SqliteStorage
from bunqueue_py.webhooks.calls import Webhooks

# -- peer ------------------------------------------------------------------------------------------
# `Peer`: the owner's side of one connected process.


_log = get_logger("bunqueue_py.share")

OPERATIONS = Operations.__abstractmethods__ | OutboxOperations.__abstractmethods__ | REPLAY.keys()
ENGINE_CALLS = "health", "next_due", "backup", "verify", "new_worker_name", "has_processes_besides"
"""The methods of `LocalEngine` that only the owner can answer."""
_CLAIM = PeerRuns.claim.__name__
_ACK_AND_CLAIM = PeerRuns.ack_and_claim.__name__
_MODES = get_args(Mode)
_DECLARATIONS: dict[str, Callable[..., object]] = {
    **{
        name: getattr(OutboxOperations, name, None) or getattr(JobCalls, name)
        for name in OPERATIONS - Queries.__abstractmethods__
    },
    **{method.__name__: method for method in MESSAGES},
}
"""The signatures of the requests that may change something and do not check their arguments."""
_RELEASE_UNSTARTED = Operations.release_unstarted.__name__
_STARTS_JOBS = _CLAIM, _ACK_AND_CLAIM, PeerRuns.begin.__name__


def settings_of(config: ManagerConfig) -> dict[str, str]:
    """The owner's settings that also apply to connected processes, and that are not stored."""
    return {
        field.name: shown(getattr(config, field.name))
        for field in fields(config)
        if field.name not in ("serializer", "tracing", *RETENTION_DEFAULTS)
    }


class Peer:
    """Passes each request of one process to its handler, and cleans up when the process exits.
    `process` is its process number, and `deliver` sends a notice to it."""

    def __init__(
        self,
        engine: LocalEngine,
        number: int,
        pid: int,
        process: int,
        takeover: Takeover,
        deliver: Callable[[list[Any], list[bytes]], None],
    ) -> None:
        self._engine = engine
        self._takeover = takeover
        self._deliver = deliver
        self.pid = pid
        self._process = process
        config = engine.state.config
        limit = engine.state.max_data_bytes
        self.handshake = Handshake(
            number,
            os.getpid(),
            limit,
            engine.state.retention.named,
            settings_of(config),
            engine.state.periods.worker_stale_after,
        )
        self.connections: set[Connection] = set()
        self._is_disconnected = False
        #: the connections with an unanswered request that changes or starts jobs
        self.changing: set[Connection] = set()
        #: set when `on_exit` has cleaned up
        self.has_exited = threading.Event()
        self._codec = Codec(clock=engine.clock)
        #: Notices are queued under shard locks, so a separate thread sends them.
        self.notices = Notices(f"peer-{number}", self._send_notice, engine.clock.timeline_ms)
        current = CurrentChange()
        # The process's requests use the owner's state, except that data and results stay encoded,
        # runs get the number of the process, and new jobs get the ids that it chose.
        state = replace(
            engine.state,
            dumps=Encoded.dumps,
            dumps_result=Encoded.dumps,
            loads=Encoded,
            process=process,
            new_id=lambda: (
                current.unused_ids.pop() if current.unused_ids else engine.state.new_id()
            ),
            is_replay=lambda: current.is_resent,
            manager=None,
        )
        self._changes = PeerChanges(engine, state, current)
        self._workers = PeerWorkers(engine, pid, process)
        self.readers = PeerReaders(engine, state, self.notices, takeover)
        self._runs = PeerRuns(
            engine,
            state,
            notices=self.notices,
            takeover=takeover,
            changes=self._changes,
            workers=self._workers,
        )
        self._handlers = self._collect_handlers(MemoryOperations(state))
        #: for each operation that ends runs, the handler that answers it when it is resent
        self._run_endings: dict[str, Callable[..., object]] = {
            Operations.ack_batch.__name__: self._runs.ack_batch_again,
            _ACK_AND_CLAIM: self._runs.ack_and_claim_again,
            _RELEASE_UNSTARTED: self._handlers[_RELEASE_UNSTARTED],
        }
        for name in RESULT_IF_ENDED:
            self._run_endings[name] = partial(self._runs.end_again, name, self._handlers[name])

    def _collect_handlers(self, operations: MemoryOperations) -> dict[str, Callable[..., object]]:
        """Everything that the process may request, by name."""
        engine = self._engine
        handlers = {name: getattr(operations, name) for name in OPERATIONS}
        handlers |= {name: partial(getattr(LocalEngine, name), engine) for name in ENGINE_CALLS}
        for name in Webhooks.__abstractmethods__:
            handlers[name] = getattr(engine.webhooks, name)
        for part in self._changes, self._workers, self._runs, self.readers:
            for name, method in vars(type(part)).items():
                if method in MESSAGES:
                    handlers[name] = getattr(part, name)
        return handlers

    def start(self) -> None:
        """Registers the process as connected, and begins to send notices. Without threads, the
        caller drains `notices` instead."""
        self._engine.state.processes.connected[self._process] = self
        if self._engine.runs_threads:
            self.notices.start()

    def _send_notice(self, notice: Notice) -> None:
        try:
            self._deliver(*self._codec.pack((type(notice).__name__, *notice)))
        except Disconnected:
            self.notices.end()

    def serve(self, connection: Connection) -> None:
        """Answers the next request of that connection."""
        values, blobs = connection.receive()
        name, mode = values[:2] if len(values) > 1 else ("", "")
        if mode != "call" or name in _STARTS_JOBS:
            self.changing.add(connection)
        try:
            self._send_reply(connection, name, self.answer(values, blobs))
        finally:
            self.changing.discard(connection)

    def _send_reply(self, connection: Connection, name: str, reply: Packed) -> None:
        try:
            connection.send(*reply)
        except (Disconnected, ValidationError) as error:
            if name in (_CLAIM, _ACK_AND_CLAIM):
                ok, result = self._codec.unpack(*reply)
                if ok:
                    *_, jobs, _ = result
                    self._runs.requeue(jobs)
            if isinstance(error, Disconnected):
                raise
            connection.send(*self._codec.pack((False, error)))  # The reply was too long.

    def answer(self, values: list[Any], blobs: list[bytes]) -> Packed:
        """Runs a request in the format of `Request.values`, and returns a packed `Reply`."""
        if len(values) < 5 or not (
            type(values[0]) is type(values[2]) is str and values[1] in _MODES
        ):
            return self._codec.pack((False, ValidationError("a request is malformed")))
        name, mode, ids = values[:3]
        takeover = self._takeover
        if not takeover.ended.is_set() and mode != "resend" and name not in EARLY_MESSAGES:
            takeover.ended.wait()
        if self._is_disconnected:
            raise Disconnected
        try:
            if name == ADD:
                return self._add(values, blobs)
            # Check the name before unpacking: an unknown operation may use unknown classes too.
            if name not in self._handlers:
                raise _unknown_operation_error(name)
            options, *args = self._codec.unpack(values[3:], blobs)
            handler = self._handlers[name]
            options = options or {}
            if name in _DECLARATIONS:
                check_arguments(_DECLARATIONS[name], args, options)
            if mode == "call":
                result = handler(*args, **options)
            elif mode == "resend":
                handler = self._run_endings.get(name, handler)
                result = self._changes.make_again(handler, args, options, ids.split())
            else:
                result = self._changes.make(handler, args, options, ids.split())
            return self._codec.pack((True, result))
        except CronExtraError:
            return self._codec.pack((False, _cron_extra_error()))
        except Exception as error:
            if not isinstance(error, (BunqueueError, TypeError, ValueError)):
                _log.exception("a call of process %d failed", self.pid)
            return self._codec.pack((False, error))

    def _add(self, values: list[Any], blobs: list[bytes]) -> Packed:
        _, mode, job_id, queue, name = values[:5]
        options = unpack_options(self._codec, values, blobs)
        if mode == "resend":
            # The job may have run since, so the sender cannot build it from a summary.
            job = self._changes.add_again(job_id, queue, name, blobs[-1], options)
            return self._codec.pack((True, job))
        job = self._changes.add(job_id, queue, name, blobs[-1], options)
        return pack_added(self._codec, values, job)

    def stop_answering(self) -> None:
        """Refuses further calls, and ends the claims that wait. Calls in progress are answered."""
        self._is_disconnected = True
        self._runs.cancel_all_waits()

    def disconnect(self) -> None:
        """Ends the connections. The runs of the process continue: if the owner is closing, the
        next owner restores them."""
        self.stop_answering()
        self.notices.end()
        for connection in list(self.connections):
            connection.end()

    def on_exit(self, *, clean_exit: bool) -> None:
        """Cleans up after the process has closed its manager (`clean_exit`) or has died. The runs
        of a dead process are lost."""
        self.disconnect()
        self.readers.forget_all()
        try:
            self._workers.clear_group_limits()
            self._end_runs(clean_exit=clean_exit)
            self._workers.detach_all(died=not clean_exit)
        except (ManagerClosedError, StorageError):
            pass  # The owner is closing. It requeues the jobs, or else the next owner does.
        finally:
            self.has_exited.set()

    def _end_runs(self, *, clean_exit: bool) -> None:
        state = self._engine.state
        if state.processes.connected.get(self._process) is not self:
            return  # The process has connected again, and so keeps its runs.
        del state.processes.connected[self._process]
        if clean_exit:
            expiry.requeue_runs_of_closed(state, self._process)
        else:
            why = f"process {self.pid}, which ran it, has died"
            expiry.end_runs_of_dead(state, self._process, why)


def _unknown_operation_error(name: str) -> StorageError:
    return StorageError(
        f"process {os.getpid()}, which owns the shared file, runs bunqueue_py {VERSION}, "
        f"which does not have the operation {shown(name)}: restart that process with the version "
        "of this one"
    )


def _cron_extra_error() -> CronExtraError:
    return CronExtraError(
        f"process {os.getpid()}, which owns the shared file, needs the extra 'cron' for cron "
        f"expressions: pip install 'bunqueue-py[cron]' in its environment ({sys.prefix}), and "
        "restart that process. every= needs no extra"
    )


# -- server ----------------------------------------------------------------------------------------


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
