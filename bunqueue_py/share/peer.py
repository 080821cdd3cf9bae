"""`Peer`: the owner's side of one connected process."""

from __future__ import annotations

import os
import sys
import threading
from collections.abc import Callable
from dataclasses import fields, replace
from functools import partial
from typing import Any, get_args

from bunqueue_py._arguments import shown
from bunqueue_py._version import VERSION
from bunqueue_py.core.config import RETENTION_DEFAULTS, ManagerConfig
from bunqueue_py.core.engine.job_calls import JobCalls
from bunqueue_py.core.engine.operations import (
    REPLAY,
    RESULT_IF_ENDED,
    Operations,
    OutboxOperations,
    Queries,
)
from bunqueue_py.core.memory.operations import MemoryOperations
from bunqueue_py.core.memory.ops import dead_processes
from bunqueue_py.core.model.job_record import Encoded
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.errors import (
    BunqueueError,
    CronExtraError,
    ManagerClosedError,
    StorageError,
    ValidationError,
)
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.share.add_request import ADD, pack_added, unpack_options
from bunqueue_py.share.channel import Connection
from bunqueue_py.share.codec import Codec
from bunqueue_py.share.notice_buffer import Notices
from bunqueue_py.share.peer_handlers import CurrentChange, PeerChanges, PeerReaders, PeerWorkers
from bunqueue_py.share.peer_runs import PeerRuns
from bunqueue_py.share.protocol import EARLY_MESSAGES, MESSAGES, Handshake, Mode, Notice, Packed
from bunqueue_py.share.request_checks import check_arguments
from bunqueue_py.share.takeover import Takeover
from bunqueue_py.share.transport import Disconnected
from bunqueue_py.webhooks.calls import Webhooks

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
            dead_processes.requeue_runs_of_closed(state, self._process)
        else:
            why = f"process {self.pid}, which ran it, has died"
            dead_processes.end_runs_of_dead(state, self._process, why)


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
