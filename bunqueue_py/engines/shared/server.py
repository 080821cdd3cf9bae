"""`Server`: the owner of a file answers the processes that have joined it."""

from __future__ import annotations

import errno
import logging
import os
import threading
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import fields, replace
from functools import partial
from itertools import count, islice
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

from bunqueue_py._util.durations import shown
from bunqueue_py._util.sync import LEAF, make_lock, spawn
from bunqueue_py.clock import elapsed
from bunqueue_py.config import ManagerConfig
from bunqueue_py.engines.memory.engine import MemoryEngine
from bunqueue_py.engines.memory.operations import MemoryOperations
from bunqueue_py.engines.memory.ops import control, expiry, pull, push, query, wait, workers
from bunqueue_py.engines.operations import Operations, OutboxOperations
from bunqueue_py.engines.runtime.waiters import Waiter
from bunqueue_py.engines.runtime.webhooks import Webhooks
from bunqueue_py.engines.runtime.worker_registry import WorkerEntry
from bunqueue_py.engines.shared.channel import Connection, listen
from bunqueue_py.engines.shared.codec import Codec, Encoded
from bunqueue_py.engines.shared.notices import Forwarder, Notices
from bunqueue_py.engines.shared.takeover import Run, Step, Takeover
from bunqueue_py.engines.shared.transport import Disconnected, Listener
from bunqueue_py.engines.values import APPLIED, FailResult
from bunqueue_py.errors import (
    BulkAddError,
    BunqueueError,
    ManagerClosedError,
    StorageError,
    ValidationError,
    WaitTimeoutError,
)
from bunqueue_py.model.cancel import DeliveryOwner
from bunqueue_py.model.job import COMPLETED, links_of
from bunqueue_py.model.rows import EXTRAS
from bunqueue_py.storage.sqlite.storage import SqliteStorage
from bunqueue_py.types import JobState

_log = logging.getLogger("bunqueue_py.share")

PROTOCOL = 5
"""Raised whenever a message changes its meaning, or a verb or a class that crosses its shape."""

UNCHANGED = -1
"""In a reply, in place of a commit: the call has left nothing that its process must keep."""

PAGE = 100
"""How many jobs of a walk cross at once."""

FAREWELL_S = 5.0
"""How long an owner that closes may take to tell the others what is on disk."""

CHECK_S = 1.0
"""How often the owner checks that its address is still beside the file."""

GREETING_S = 10.0
"""How long a new connection may be silent before it has authenticated and sent its greeting."""

MAX_CANCELLED = 10_000
"""How many cancelled waits of a process are remembered, for claims that are still on the way."""

_OPERATIONS = Operations.__abstractmethods__ | OutboxOperations.__abstractmethods__


class Greeting(NamedTuple):
    """What a process says first. `peer`: the number that the owner has given it, 0 at first."""

    protocol: int
    version: str
    schema: int
    serializer: str
    pid: int
    peer: int


def settings_of(config: ManagerConfig) -> dict[str, str]:
    """The settings of an owner that count for the processes that join it."""
    return {
        part.name: shown(getattr(config, part.name))
        for part in fields(config)
        if part.name not in ("serializer", "tracing")
    }


class RemoteWorker:
    """The `WorkerStatus` of a worker in another process, as that process has last told it."""

    loop = None
    concurrency = active = busy = processed = failed = last_seen_ms = 0
    paused = False
    alive = True

    def __init__(self, name: str) -> None:
        self.name = name
        self._opens_ms: int | None = None
        self._runs: list[Any] = []

    def update(self, told: Sequence[Any], now: int) -> None:
        """Takes in what the process tells."""
        (
            self.concurrency,
            self.active,
            self.busy,
            self.processed,
            self.failed,
            self.paused,
            self.alive,
            self._opens_ms,
            self._runs,
        ) = told
        self.last_seen_ms = now

    def opens_ms(self, now: int) -> int | None:
        """See `WorkerStatus.opens_ms`."""
        return self._opens_ms if self._opens_ms is not None and self._opens_ms > now else None

    def running(self) -> Sequence[Any]:
        """See `WorkerStatus.running`."""
        return self._runs


class _ChosenIds(threading.local):
    """The ids for the jobs that this thread's call has yet to add, the next one last."""

    left: list[str] | None = None


class Peer:
    """A process that has joined: what it waits for, holds and listens to."""

    def __init__(
        self,
        engine: MemoryEngine,
        number: int,
        pid: int,
        notices: Connection | None = None,
        takeover: Takeover | None = None,
    ) -> None:
        self.pid = pid
        self._takeover = takeover
        self._is_cut = False
        self._engine = engine
        self._prefix = f"{engine.state.new_token()}."
        numbers = count(1)
        self._ids = _ChosenIds()
        self.codec = Codec()
        #: the owner's state, but that the values of the application stay encoded, and that the
        #: tokens of this process's runs tell whose they are
        self.state = replace(
            engine.state,
            dumps=Encoded.dumps,
            loads=Encoded,
            new_token=lambda: f"{self._prefix}{next(numbers)}",
            new_id=self._next_id,
            manager=self,
        )
        self._operations = MemoryOperations(self.state)
        self._lock = make_lock(f"peer {number}", LEAF)
        self._waiters: dict[int, tuple[str, Waiter]] = {}
        self._cancelled: dict[int, None] = {}
        #: each is kept alive by the runs that it holds
        self._holders = WeakValueDictionary[tuple[int, str], DeliveryOwner]()
        self._walks: dict[int, Iterator[Any]] = {}
        #: the functions that end the watches
        self._watches: dict[int, Callable[[], object]] = {}
        self._subscriptions: dict[int, Any] = {}
        self._defaults: dict[int, str] = {}
        self._workers: dict[int, WorkerEntry] = {}
        #: the tokens of its runs that an earlier owner had issued
        self._adopted: set[str] = set()
        #: those of them that wait for the reports of other processes
        self._adopting: set[str] = set()
        storage = engine.state.storage
        self._writer = storage.writer if isinstance(storage, SqliteStorage) else None
        #: the youngest commit that the process waits for, and the last one that it was told of
        self._wanted_commit = self._told_commit = 0
        self.connections: set[Connection] = set()
        self._notices = notices
        self._numbers = count(1)
        #: notices are put there under the locks of shards, and sent by its thread
        self._outgoing = Notices(f"peer-{number}", self._send, engine.clock.timeline_ms)

    def welcome(self) -> dict[str, Any]:
        """What the process is told of the owner when it joins."""
        state = self._engine.state
        return {
            "id": self._prefix,
            "opening": None if self._writer is None else self._writer.opening,
            "last_commit": [0, 0] if self._takeover is None else self._takeover.last_commit,
            "pid": os.getpid(),
            "now": state.now(),
            "max_data_bytes": state.max_data_bytes,
            "max_timeline": state.config.max_timeline,
            "settings": settings_of(state.config),
        }

    def start(self) -> None:
        """Begins to send notices."""
        if self._engine.runs_threads:
            self._outgoing.start()
        if self._writer is not None:
            self._writer.commit_listeners.append(self._committed)

    # -- notices -----------------------------------------------------------------------------

    deliver: Callable[[list[Any], list[bytes]], None] | None = None
    """Takes notices where no thread sends them."""

    def post(self, *notice: Any) -> None:
        """Has the process told. Never blocks."""
        self._outgoing.offer(notice)

    def step(self) -> int:
        """Delivers the notices on the calling thread; returns how many."""
        return self._outgoing.drain()

    def _send(self, notice: tuple[Any, ...]) -> None:
        values, blobs = self.codec.pack(notice)
        if self.deliver is not None:
            self.deliver(values, blobs)
        elif self._notices is not None:
            try:
                self._notices.send(values, blobs)
            except Disconnected:
                self._outgoing.end()

    # -- calls -------------------------------------------------------------------------------

    def serve(self, connection: Connection) -> None:
        """Answers the next message of that connection."""
        values, blobs = connection.receive()
        reply, found = self.answer(values, blobs)
        try:
            connection.send(reply, found)
        except (Disconnected, ValidationError) as error:
            if values[0] == "claim":
                # nobody has got them
                self._give_back(reply, found)
            if isinstance(error, Disconnected):
                raise
            connection.send(*self.codec.pack([False, error, UNCHANGED]))  # the reply is too long

    def _give_back(self, reply: list[Any], blobs: list[bytes]) -> None:
        done, found, _ = self.codec.unpack(reply, blobs)
        if not done:
            return
        with suppress(ManagerClosedError):  # then they are back already
            workers.release_unstarted(
                self._engine.state, [(job._id, job.token) for job in found[0]]
            )

    def answer(self, values: list[Any], blobs: list[bytes]) -> tuple[list[Any], list[bytes]]:
        """Does what a message asks for. The reply says whether that was done, then has the result
        or the error, then the commit that a kept call waits for, or `UNCHANGED`."""
        takeover = self._takeover
        if takeover is not None and not takeover.ended.is_set() and values[0] not in _REPORTS:
            (takeover.ended if values[0] == "claim" else takeover.opened).wait()
        if self._is_cut:
            raise Disconnected
        try:
            kind, *given = self.codec.unpack(values, blobs)
            found = _ANSWERS[kind](self, *given)
            return self.codec.pack((True, *found) if kind in _KEPT else (True, found, UNCHANGED))
        except Exception as error:
            if not isinstance(error, (BunqueueError, TypeError, ValueError)):
                _log.exception("a call of process %d failed", self.pid)
            has_changed = isinstance(error, BulkAddError) or getattr(error, "accepted", False)
            if has_changed and values[0] in ("keep", "repeat"):
                return self.codec.pack([False, error, self._awaited_commit()])
            return self.codec.pack([False, error, UNCHANGED])

    # -- calls that survive the owner --------------------------------------------------------

    def _next_id(self) -> str:
        """The id that the process has chosen for a new job, or a new one if it chose none."""
        left = self._ids.left
        return left.pop() if left else self._engine.state.new_id()

    def keep(self, ids: str, kind: str, *values: Any) -> tuple[Any, int]:
        """Makes a call that the process repeats to the next owner, if this one dies before the
        change is on disk. Returns its result, and the number of the commit that will have it.
        `ids`: those of the jobs that it adds, with spaces between them."""
        left = self._ids.left = ids.split()
        left.reverse()
        try:
            return _ANSWERS[kind](self, *values), self._awaited_commit()
        finally:
            left.clear()

    def once(self, kind: str, *values: Any) -> tuple[Any, int]:
        """Makes a call that nobody repeats, and writes its change. Returns its result, and the
        number of the last commit."""
        result = _ANSWERS[kind](self, *values)
        with suppress(StorageError):  # as in the owner, the call works while the disk does not
            return result, self.flush(None)
        return result, 0

    def flush(self, timeout_ms: int | None) -> int:
        """Writes all changes; returns the number of the last commit."""
        if self._writer is None:
            return 0
        self._writer.flush(timeout_ms)
        return self._writer.last_committed

    def ping(self) -> None:
        """Only answers."""

    def _awaited_commit(self) -> int:
        """The number of the commit that has everything done so far; the process will be told of it.
        0 if it is on disk."""
        if self._writer is None:
            return 0
        commit = self._writer.marked_commit()
        # in this order: the commit may end meanwhile
        if commit > self._wanted_commit:
            with self._lock:
                self._wanted_commit = max(self._wanted_commit, commit)
        last = self._writer.last_committed
        return 0 if last >= commit else commit

    def _committed(self, commit: int) -> None:
        """Tells the process what is on disk, if it waits for that."""
        if self._told_commit < self._wanted_commit:
            self._told_commit = commit
            self.post("committed", self._prefix, commit)

    def repeat(self, ids: str, kind: str, *values: Any) -> tuple[Any, int | None]:
        """Makes a call that an earlier owner had got, unless its change is there. The number of its
        commit is `None` if it can only be made when other processes have reported."""
        state = self.state
        jobs = [query.get_job(state, job_id) for job_id in ids.split()]
        if any(job is not None for job in jobs):
            return (jobs[0] if kind == "push" else jobs), self._awaited_commit()
        if kind == "do" and values[0] in _ENDS:
            return self._repeat_ends(*values)
        return self.keep(ids, kind, *values)

    def redo(self, ids: str, kind: str, *values: Any) -> tuple[None, int | None]:
        """Repeats a call that an earlier owner has accepted. If it is refused now, it needs what
        another process has yet to report, such as a job that it depends on."""
        if kind == "do" and values[0] in _ENDS:
            return None, self._repeat_ends(*values)[1]

        def step(last: bool) -> bool:
            try:
                # a copy, since verbs take the options out of what they are given
                self.repeat(ids, kind, *(v.copy() if v.__class__ is dict else v for v in values))
            except BunqueueError as error:
                if last and ids and not isinstance(error, BulkAddError):
                    _log.error("jobs of process %d cannot be added again: %s", self.pid, error)
                return False
            return True

        return None, self._awaited_commit() if self._attempt(step) else None

    def _attempt(self, step: Step) -> bool:
        """See `Takeover.attempt`."""
        if self._takeover is None:
            return step(True)
        return self._takeover.attempt(step, self._settle)

    def _repeat_ends(
        self, name: str, args: list[Any], options: dict[str, Any]
    ) -> tuple[Any, int | None]:
        """Ends runs that may have ended already, or whose jobs may not be there yet."""
        in_batch = name in ("ack_batch", "release_unstarted")
        items = args[0] if in_batch else [args]
        outcomes = [_ENDS[name]] * len(items)

        def end(i: int, last: bool) -> bool:
            job_id, token, *_ = item = items[i]
            if token in self._adopting:
                return False
            record = self.state.index.get(job_id)
            if record is not None and record.state != COMPLETED:
                try:
                    found = self.do(name, [[item]] if in_batch else item, options)
                    outcomes[i] = found[0][0] if name == "ack_batch" else found
                except BunqueueError as error:
                    outcomes[i] = error
            return True

        done = [self._attempt(partial(end, i)) for i in range(len(items))]
        for outcome in outcomes:
            if isinstance(outcome, BunqueueError):
                raise outcome
        commit = self._awaited_commit() if all(done) else None
        return ((outcomes, None) if in_batch else outcomes[0]), commit

    def _settle(self) -> None:
        """The calls that had to wait for other processes are made."""
        self.post("settled", self._prefix, self._awaited_commit())

    def adopt(self, runs: list[Run]) -> None:
        """Lets runs of the process go on that an earlier owner had handed out."""
        for run in runs:
            self._adopted.add(run.token)
            self._adopting.add(run.token)
            self._attempt(partial(self._adopt, run))

    def _adopt(self, run: Run, last: bool) -> bool:
        owner = run.owner
        if run.holder is not None:
            owner = self._holder(run.holder, owner or "", heard=True)
        if self._takeover is not None and not self._takeover.adopt(run, owner, last):
            return False
        self._adopting.discard(run.token)
        with suppress(BunqueueError):  # it could not be adopted
            self.cancellation(run.job_id, run.token)
        return True

    def watch_again(self, number: int, job_id: str) -> None:
        """`watch`, for a coroutine that began to wait under an earlier owner."""

        def step(last: bool) -> bool:
            if not last and job_id not in self.state.index:
                return False
            try:
                self.watch(number, job_id)
            except BunqueueError as error:
                self.post("outcome", number, False, error)
            return True

        self._attempt(step)

    def reported(self) -> None:
        """The process has told a new owner everything."""
        if self._takeover is not None:
            self._takeover.reported()

    # -- other calls -------------------------------------------------------------------------

    def do(self, name: str, args: list[Any], options: dict[str, Any]) -> Any:
        if name not in _OPERATIONS:
            raise ValidationError(f"{name} is not a known operation")
        return getattr(self._operations, name)(*args, **options)

    def push(self, queue: str, data: Encoded, name: str, options: dict[str, Any]) -> Any:
        return push.push(self.state, queue, data, name, options)

    def claim(
        self,
        queue: str,
        limit: int,
        timeout_ms: int | None,
        lease_ms: int | None,
        owner: str | None,
        holder: int | None,
        heard: bool,
        group: Any,
        waits: int,
        begun: bool,
        figures: list[list[Any]],
    ) -> tuple[list[Any], bool, bool]:
        """Returns the jobs, whether one depends on others, and whether the owner must hear of the
        start of each handler, for its event. `figures`: see `report`."""
        self.report(figures)
        if holder is not None:
            owner = self._holder(holder, owner or "", heard=heard)
        # one that its process does not cancel still ends with it
        waits = waits or -next(self._numbers)
        waiter = Waiter(group)
        with self._lock:
            self._waiters[waits] = queue, waiter
            waiter.cancelled = self._is_cut or waits in self._cancelled
        try:
            jobs = pull.pull(
                self.state,
                queue,
                limit,
                timeout_ms,
                lease_ms,
                owner,
                waiter.wanted_group,
                waiter=waiter,
                prefetch=not begun,
            )
            if holder is not None:
                for entry in list(self._workers.values()):
                    if entry.queue == queue and entry.status.name == owner:
                        # until it tells of itself again
                        entry.status.active += len(jobs)  # type: ignore[misc]
            return (
                jobs,
                any(self._has_dependencies(job._id) for job in jobs if job._row[EXTRAS]),
                self.state.events.active is not None,
            )
        finally:
            with self._lock:
                self._waiters.pop(waits, None)

    def begin(self, job_id: str, token: str) -> bool:
        return pull.begin_handler(self.state, job_id, token)

    def mark_begun(self, items: list[tuple[str, str]]) -> None:
        """These handlers run: if the process dies now, that counts as an attempt."""
        for job_id, token in items:
            record = self.state.index.get(job_id)
            delivery = None if record is None else record.delivery
            if delivery is not None and delivery.token == token:
                delivery.begun = True
        self._engine.mark_begun(items)

    def _has_dependencies(self, job_id: str) -> bool:
        record = self.state.index.get(job_id)
        links = None if record is None else links_of(record)
        return links is not None and bool(links.edges)

    def _holder(self, number: int, name: str, *, heard: bool) -> DeliveryOwner:
        holder = self._holders.get((number, name))
        if holder is None:
            holder = self._holders[number, name] = DeliveryOwner(name)
            holder.on_end = partial(self._told, number)
        holder.on_progress = partial(self.post, "progressed", number) if heard else None
        return holder

    def _told(self, number: int, job_id: str, token: str, reason: str) -> None:
        self.post("told", number, job_id, token, reason)

    def cancel_wait(self, queue: str, number: int) -> None:
        with self._lock:
            self._cancelled[number] = None
            if len(self._cancelled) > MAX_CANCELLED:
                del self._cancelled[next(iter(self._cancelled))]
            waiting = self._waiters.get(number)
        if waiting is not None:
            pull.cancel_wait(self._engine.state, queue, waiting[1])

    def watch(self, number: int, job_id: str) -> None:
        """Has the process told the outcome of the job once there is one."""

        def done(result: Any, error: BaseException | None) -> None:
            ended.append(True)
            self._watches.pop(number, None)
            self.post("outcome", number, error is None, result if error is None else error)

        ended: list[bool] = []
        self._watches[number] = wait.call_when_done(self.state, job_id, done)
        if ended:
            self._watches.pop(number, None)

    def echo(self, number: int) -> None:
        """Has the process know when it has got all earlier notices."""
        self.post("outcome", number, True, None)

    def cancellation(self, job_id: str, token: str | None) -> str | None:
        found = workers.cancellation_of(self._engine.state, job_id, token)
        found.call_when_set(lambda reason: self.post("cancelled", token, reason))
        return found.reason

    def walk(self, number: int, queue: str, states: Sequence[JobState]) -> tuple[list[Any], bool]:
        """The next page of `iter_jobs`, and whether there is more."""
        if number not in self._walks:
            self._walks[number] = self._operations.iter_jobs(queue, states)
        found = list(islice(self._walks[number], PAGE))
        more = len(found) == PAGE
        if not more:
            del self._walks[number]
        return found, more

    def forget(self, numbers: list[int]) -> None:
        """The process has left those walks and watches early."""
        for number in numbers:
            self._walks.pop(number, None)
            self._watches.pop(number, bool)()

    def set_group_default(self, queue: str, worker: int, bound: int | None) -> None:
        if bound is None:
            self._defaults.pop(worker, None)
        else:
            self._defaults[worker] = queue
        control.set_worker_group_concurrency(self.state, queue, (id(self), worker), bound)

    # -- workers and listeners ---------------------------------------------------------------

    def attach(self, number: int, worker_id: str, queue: str, name: str, told: list[Any]) -> None:
        state = self._engine.state
        worker = RemoteWorker(name)
        worker.update(told, state.now())
        host = worker_id.partition(":")[0]
        entry = WorkerEntry(worker_id, queue, worker, host, self.pid, state.now())
        self._workers[number] = entry
        workers.worker_joined(state, entry)

    def report(self, figures: list[list[Any]]) -> None:
        """Takes in the number and the figures of each worker."""
        for number, *told in figures:
            entry = self._workers.get(number)
            if entry is not None:
                assert isinstance(entry.status, RemoteWorker)
                entry.status.update(told, self._engine.state.now())

    def detach(self, number: int, died: bool) -> None:
        entry = self._workers.pop(number, None)
        if entry is not None:
            workers.worker_left(self._engine.state, entry, "died" if died else "closed")
            workers.release_lost(self._engine.state, entry)

    def listen(self, number: int, queue: str | None, types: frozenset[str] | None) -> None:
        # the process may ask again if an owner ends meanwhile
        self.unlisten(number)
        forwarder = Forwarder(self._outgoing, partial(self.post, "event", number))
        self._subscriptions[number] = self._engine.listen(forwarder, queue, types)

    def set_types(self, number: int, types: frozenset[str] | None) -> None:
        self._subscriptions[number].set_types(types)

    def unlisten(self, number: int) -> None:
        subscription = self._subscriptions.pop(number, None)
        if subscription is not None:
            subscription()

    # -- what only the owner can do ----------------------------------------------------------

    def own(self, name: str, *args: Any) -> Any:
        return _OWN[name](self._engine, *args)

    def webhooks(self, name: str, *args: Any) -> Any:
        if name not in Webhooks.__abstractmethods__:
            raise ValidationError(f"webhooks.{name} is not a known operation")
        return getattr(self._engine.webhooks, name)(*args)

    # -- its end -----------------------------------------------------------------------------

    def _has_issued(self, token: str) -> bool:
        """Whether the run of that token is one of this process."""
        return token.startswith(self._prefix) or token in self._adopted

    def stop_answering(self) -> None:
        """Takes no further call. Those that have begun are still answered."""
        self._is_cut = True

    def say_farewell(self) -> None:
        """Tells the process what is on disk, and waits until that is sent."""
        if self._writer is not None:
            self.post("committed", self._prefix, self._writer.last_committed)
        self._outgoing.close(FAREWELL_S)

    def cut(self) -> None:
        """Ends the connections, since the owner closes. The runs of the process go on: it reports
        them to the next owner."""
        self._is_cut = True
        self._outgoing.end()
        if self._writer is not None:
            with suppress(ValueError):  # it was never started, or is cut for the second time
                self._writer.commit_listeners.remove(self._committed)
        with self._lock:
            waiters = list(self._waiters.values())
        for queue, waiter in waiters:
            pull.cancel_wait(self._engine.state, queue, waiter)
        for connection in [*self.connections, self._notices]:
            if connection is not None:
                connection.end()

    def left(self, *, in_order: bool) -> None:
        """The process has closed its manager, or has died: what it ran is lost then."""
        self.cut()
        self.forget([*self._walks, *self._watches])
        state = self._engine.state
        for number in list(self._subscriptions):
            self.unlisten(number)
        try:
            for worker, queue in list(self._defaults.items()):
                control.set_worker_group_concurrency(state, queue, (id(self), worker), None)
            if not in_order:
                expiry.end_runs_of_process(
                    state, self._has_issued, f"process {self.pid}, which ran it, has died"
                )
            for number in list(self._workers):
                self.detach(number, died=not in_order)
        except (ManagerClosedError, StorageError):
            pass  # the close has given everything back


_ANSWERS: dict[str, Callable[..., Any]] = {
    verb.__name__: verb
    for verb in (
        Peer.keep,
        Peer.once,
        Peer.flush,
        Peer.ping,
        Peer.repeat,
        Peer.redo,
        Peer.watch_again,
        Peer.adopt,
        Peer.reported,
        Peer.do,
        Peer.push,
        Peer.claim,
        Peer.begin,
        Peer.mark_begun,
        Peer.cancel_wait,
        Peer.watch,
        Peer.echo,
        Peer.cancellation,
        Peer.walk,
        Peer.forget,
        Peer.set_group_default,
        Peer.attach,
        Peer.report,
        Peer.detach,
        Peer.listen,
        Peer.set_types,
        Peer.unlisten,
        Peer.own,
        Peer.webhooks,
    )
}

_KEPT = frozenset({"keep", "repeat", "redo"})
"""Their answers return a result and a commit."""

_REPORTS = frozenset(
    {"adopt", "repeat", "redo", "set_group_default", "attach", "listen", "watch_again", "reported"}
)
"""What a process tells a new owner. All other calls wait for the end of the takeover."""

_ENDS: dict[str, Any] = {
    "ack": APPLIED,
    "ack_batch": APPLIED,
    "fail": FailResult(APPLIED, will_retry=True),
    "wait_for_children": True,
    "release": True,
    "release_unstarted": None,
}
"""The verbs that end runs, and what they return where an earlier owner has done that."""

_OWN: dict[str, Callable[..., Any]] = {
    "health": MemoryEngine.health,
    "next_due": MemoryEngine.next_due,
    "backup": MemoryEngine.backup,
    "verify": MemoryEngine.verify,
    "new_worker_name": MemoryEngine.new_worker_name,
}


def _await_greeting(waited: float) -> float:
    """Drops a silent connection, which costs a thread and a descriptor. See `Connection.watch`."""
    if waited:
        raise Disconnected
    return GREETING_S


class Server:
    """Listens for other processes, with a thread for each connection."""

    def __init__(
        self,
        engine: MemoryEngine,
        database: str,
        version: str,
        schema: int,
        takeover: Takeover,
    ) -> None:
        self.engine = engine
        self._takeover = takeover
        self._database = database
        self._version, self._schema = version, schema
        self._listener: Listener | None = listen(database)
        self._numbers = count(1)
        self._peers: dict[int, Peer] = {}
        self._lock = make_lock("peers", LEAF)
        engine.joined = lambda: tuple(peer.pid for peer in list(self._peers.values()))

    def start(self) -> None:
        """Begins to let processes in."""
        spawn("share", self._accept)

    def close(self) -> None:
        """Lets nobody in any more, and ends all connections."""
        with self._lock:
            listening, self._listener = self._listener, None
            peers = list(self._peers.values())
        if listening is None:
            return
        listening.close()
        for peer in peers:
            peer.stop_answering()
        self._takeover.end()
        try:
            if peers:
                # they would repeat their last adds, and so bring back jobs that are done and gone
                with suppress(StorageError, WaitTimeoutError):
                    peers[0].flush(round(FAREWELL_S * 1000))
            for peer in peers:
                peer.say_farewell()
        finally:
            for peer in peers:
                peer.cut()

    def _accept(self) -> None:
        faults = self.engine.state.faults
        check_at = 0.0
        while (listening := self._listener) is not None:
            try:
                stream = listening.accept(CHECK_S)
                if stream is not None:
                    spawn("share-call", partial(self._serve, Connection(stream)))
                # also while connections arrive: they may be retries with a damaged key
                if stream is None or elapsed.monotonic() >= check_at:
                    check_at = elapsed.monotonic() + CHECK_S
                    if listening.is_lost() and self._listener is not None:
                        self._replace(listening)
            except (OSError, RuntimeError, MemoryError, StorageError) as error:
                # out of descriptors or threads for now, or no listener can be made
                if self._listener is not None:
                    text = f"other processes cannot connect to {shown(self._database)}: {error}"
                    if isinstance(error, OSError) and error.errno == errno.EMFILE:
                        text += ". Raise the limit of the owner's process with `ulimit -n`"
                    faults.begin("socket", text)
                    threading.Event().wait(0.05)
            else:
                faults.end("socket")

    def _replace(self, lost: Listener) -> None:
        made = listen(self._database)
        with self._lock:
            is_open = self._listener is not None
            if is_open:
                self._listener = made
        (lost if is_open else made).close()
        if is_open:
            _log.warning("%s was deleted or replaced; it has been created again", made.path)

    def _serve(self, connection: Connection) -> None:
        peer = None
        try:
            connection.watch(_await_greeting)
            connection.authenticate()
            values, _ = connection.receive()
            connection.watch(None)
            greeting = Greeting(*values[: len(Greeting._fields)])  # type: ignore[arg-type]
            refused = self._refusal(greeting)
            if refused is not None:
                connection.send([*refused], [])
                return
            if not greeting.peer:
                self._serve_notices(connection, greeting)
                return
            peer = self._peers.get(greeting.peer)
            if peer is None:
                return
            peer.connections.add(connection)
            connection.send(["welcome"], [])
            while True:
                peer.serve(connection)
        except (Disconnected, ValueError, TypeError):
            # who sends something else than messages is nobody that an answer would help
            pass
        finally:
            if peer is not None:
                peer.connections.discard(connection)
            connection.end()

    def _serve_notices(self, connection: Connection, greeting: Greeting) -> None:
        """The connection that a process keeps open as long as it lives."""
        number = next(self._numbers)
        peer = Peer(self.engine, number, greeting.pid, connection, self._takeover)
        with self._lock:
            if self._listener is None:
                return
            self._peers[number] = peer
        self.count_peers()
        in_order = False
        try:
            # first, or the commit of its first call might pass unnoticed
            peer.start()
            connection.send(["welcome", {"peer": number, **peer.welcome()}], [])
            values, _ = connection.receive()
            in_order = values == ["bye"]
        except Disconnected:
            pass
        finally:
            # when this process closes, the next owner must know how many will report to it
            if self._listener is not None:
                with self._lock:
                    self._peers.pop(number, None)
                self.count_peers()
                peer.left(in_order=in_order)

    def count_peers(self) -> None:
        """Notes in the lock file how many will report to the next owner. During a takeover it keeps
        the number of the owner before."""
        storage = self.engine.state.storage
        if isinstance(storage, SqliteStorage) and self._takeover.opened.is_set():
            with self._lock:
                if self._listener is not None:
                    storage.count_peers(len(self._peers))

    def _refusal(self, greeting: Greeting) -> tuple[str, str] | None:
        """What differs, if that process must not join, and a sentence about it."""
        here = f"process {os.getpid()}, which owns the file,"
        if greeting.protocol != PROTOCOL or greeting.schema != self._schema:
            theirs, ours = self._version, greeting.version
            if theirs == ours:
                theirs += f" with protocol {PROTOCOL} and schema {self._schema}"
                ours += f" with protocol {greeting.protocol} and schema {greeting.schema}"
            return "version", (
                f"{here} runs bunqueue_py {theirs}, and this one {ours}: the versions are "
                "incompatible. Stop all processes of the older version"
            )
        serializer = self.engine.state.config.serializer.name
        if greeting.serializer != serializer:
            return "serializer", (
                f"{here} uses the serializer {serializer!r}, and this one {greeting.serializer!r}: "
                "give all processes the same one"
            )
        return None
