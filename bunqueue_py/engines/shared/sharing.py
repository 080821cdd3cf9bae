"""`Sharing`: whether a manager with `share` owns its file or joins the owner."""

from __future__ import annotations

import logging
import os
import threading
import weakref
from collections.abc import Callable
from functools import cache, partial
from importlib.metadata import PackageNotFoundError, version
from math import inf
from typing import Any, Literal, Protocol

from bunqueue_py._util import forks
from bunqueue_py._util.durations import shown
from bunqueue_py.clock import Clock
from bunqueue_py.config import ManagerConfig
from bunqueue_py.engines.interface import Engine
from bunqueue_py.engines.memory.engine import MemoryEngine
from bunqueue_py.engines.shared.channel import OwnerSilent
from bunqueue_py.engines.shared.engine import SharedEngine
from bunqueue_py.engines.shared.links import MemoryLink, OtherVersion, SocketLink
from bunqueue_py.engines.shared.server import PROTOCOL, Greeting, Server, settings_of
from bunqueue_py.engines.shared.takeover import PATIENCE_S, Takeover
from bunqueue_py.engines.shared.transport import Disconnected, NoAddress
from bunqueue_py.errors import StorageError, StorageLockedError, ValidationError
from bunqueue_py.model.job import JobRecord
from bunqueue_py.storage.base import Storage
from bunqueue_py.storage.sqlite.database import VERSION as SCHEMA
from bunqueue_py.storage.sqlite.ownership import OwnedByOtherPath, read_owner
from bunqueue_py.storage.sqlite.storage import SqliteStorage

_log = logging.getLogger("bunqueue_py.share")

Share = bool | Literal["join"]

PATIENCE_MS = 30_000
"""How long to wait for an owner, unless `lock_timeout` says otherwise."""
_POLL_MS = 20


def checked_share(
    share: object, storage: Storage | None, *, background: bool
) -> tuple[SqliteStorage, Share]:
    """The two arguments of `QueueManager`; raises `ValidationError` where nothing can be shared."""
    if share is not True and share != "join":
        raise ValidationError(f'share must be True, False or "join", not {shown(share)}')
    if not isinstance(storage, SqliteStorage):
        raise ValidationError(
            "share requires a file, but this manager keeps its jobs in memory, where no other "
            'process can reach them: open it as QueueManager("jobs.db", share=True)'
        )
    if not background:
        raise ValidationError("share needs threads to serve other processes: leave background=True")
    return storage, "join" if share == "join" else True


class SharingManager(Protocol):
    """What this module needs of a `QueueManager`."""

    def _start_anew(self, engine: Engine) -> None: ...
    def _switch_engine(self, engine: Engine) -> None: ...


BeforeRecovery = Callable[[MemoryEngine, list[JobRecord]], None]


class Sharing:
    """Finds the engine of a manager that shares its file, and another one when the owner has ended.

    `own` opens the file, and raises `StorageLockedError` if another process has it.
    """

    def __init__(
        self,
        manager: SharingManager,
        storage: SqliteStorage,
        share: Share,
        config: ManagerConfig,
        clock: Clock,
        own: Callable[[BeforeRecovery], MemoryEngine],
    ) -> None:
        self._manager = weakref.ref(manager)
        self._storage = storage
        self._may_own = share != "join"
        self._config = config
        self._clock = clock
        self._own = own
        self._lock_timeout_ms = inf if storage.lock_timeout_ms is None else storage.lock_timeout_ms
        self._database = storage.real_path
        self._reset()
        #: the owner may end while the manager is still being made
        self._is_made = threading.Event()
        self._is_closing = self._is_closed = False
        self._pause = threading.Lock()
        self._pause.acquire()
        storage.share(creates=True)

    def _reset(self) -> None:
        self._server: Server | None = None
        self._takeover: Takeover | None = None
        #: it stays when this process takes over: calls that began with it end through it
        self._joined: SharedEngine | None = None
        self._owned: MemoryEngine | None = None
        #: held while the manager gets another engine
        self._switching = threading.RLock()

    # -- the first engine --------------------------------------------------------------------

    def find_engine(self) -> Engine:
        """Owns the file if it is free, or joins its owner. Waits for one that is just opening the
        file, for one of another version to end, and with `share="join"` for one to come."""
        begun = own_from = self._clock.effort()[0]
        has_warned = False
        while True:
            limit_ms = self._lock_timeout_ms or PATIENCE_MS
            now, joined = self._clock.effort()[0], self._new_joined()
            try:
                self._owned = self._own_or_join(joined, self._take_over, now >= own_from)
                if self._owned is not None:
                    return self._owned
                self._joined = joined
                return joined
            except OtherVersion as error:
                problem = StorageLockedError(str(error), pid=error.pid)
                if not has_warned:
                    has_warned = True
                    _log.warning("%s. This process is waiting for the owner", error)
                # those that have joined it take over first: only they can repeat their last calls
                if read_owner(f"{self._database}.lock").peers:
                    own_from = self._clock.effort()[0] + PATIENCE_S * 1000
            except OwnedByOtherPath as error:
                problem, limit_ms = StorageLockedError(str(error)), self._lock_timeout_ms
            except OwnerSilent as error:
                raise StorageLockedError(f"{error}: resume or stop that process") from None
            except Disconnected as error:
                owner = read_owner(f"{self._database}.lock")
                if owner.pid is not None and not owner.shared:
                    text = (
                        f"{shown(self._database)} is owned by {owner}, which has opened it without "
                        "share: open it with share=True there, too"
                    )
                    # a new owner may not yet have replaced what a dead one wrote there
                    if self._may_own:
                        limit_ms = max(self._lock_timeout_ms, 5 * _POLL_MS)
                # a living owner refuses connections if it is out of descriptors or backlog
                elif self._may_own or (owner.may_live and not isinstance(error, NoAddress)):
                    text = (
                        f"{shown(self._database)} is owned by {owner}, which has not accepted a "
                        f"connection within {limit_ms / 1000:g} s: wait longer with "
                        "SqliteStorage(lock_timeout=...), or restart that process. It may have died"
                    )
                else:
                    text = (
                        f"no process has opened {shown(self._database)} with share=True within "
                        f'{limit_ms / 1000:g} s, and share="join" never owns a file itself'
                    )
                problem = StorageLockedError(text, pid=owner.pid)
            if now - begun >= limit_ms:
                raise problem
            self._clock.wait(self._pause, _POLL_MS)

    def _own_or_join(
        self, joined: SharedEngine, take_over: BeforeRecovery, may_own: bool = True
    ) -> MemoryEngine | None:
        """Opens the file, or links `joined` to its owner and returns `None`. Raises `Disconnected`
        if neither can be done now."""
        if self._may_own and may_own:
            try:
                return self._own(take_over)
            except OwnedByOtherPath:
                raise
            except StorageLockedError:
                pass
            except BaseException:
                self._stop_serving()
                raise
        joined.hands_over = False
        link = self._connect(joined)
        try:
            joined.calls.use(link)
        except BaseException:
            link.close()
            raise
        return None

    def _new_joined(self) -> SharedEngine:
        return SharedEngine(
            self._manager(),
            self._config,
            self._clock,
            self._find_next,
            timeout_s=self._storage.answer_timeout_s,
        )

    def _connect(self, engine: SharedEngine) -> SocketLink:
        link = SocketLink(
            self._database,
            Greeting(PROTOCOL, _version(), SCHEMA, self._config.serializer.name, os.getpid(), 0),
            engine.take_notice,
            engine.calls.lost,
            self._storage.answer_timeout_s,
        )
        self._compare_settings(link.handshake)
        return link

    def _compare_settings(self, told: dict[str, Any]) -> None:
        """Warns of settings that have no effect here, since the owner has others."""
        others = [
            f"{name}={told['settings'].get(name)}, not {value}"
            for name, value in settings_of(self._config).items()
            if told["settings"].get(name) != value
        ]
        if others:
            _log.warning(
                "%s: the ManagerConfig of process %d applies, because that process owns the file: "
                "%s",
                *(self._database, told["pid"], "; ".join(others)),
            )

    def opened(self) -> None:
        """The first engine works: jobs may be handed out."""
        if self._owned is not None and self._takeover is not None:
            self._answer_calls()
            self._takeover.end()
        self._is_made.set()
        forks.on_fork(self._join_in_child)

    def _answer_calls(self) -> None:
        if self._takeover is not None and self._server is not None:
            self._takeover.opened.set()
            self._server.count_peers()

    def _stop_serving(self) -> None:
        """Lets nobody join any more, and ends the connections of those who have."""
        if self._server is not None:
            self._server.close()

    def abort_open(self) -> None:
        """The manager could not be made."""
        self._is_closed = True
        self._is_made.set()
        self._stop_serving()

    def begin_to_close(self) -> None:
        """The manager keeps the engine that it has. The process may still take the file over, so
        that its last handlers can deliver their results."""
        with self._switching:
            self._is_closing = True

    def close(self, deadline: int | None) -> tuple[bool, StorageError | None]:
        """Closes the engines; see `MemoryEngine.close`."""
        ended, problem = True, None
        try:
            if self._joined is not None:
                ended, problem = self._joined.close(deadline)
        finally:
            with self._switching:
                self._is_closed = True
                owned = self._owned
            if owned is not None:
                try:
                    self._stop_serving()
                finally:
                    all_ended, problem = owned.close(deadline)
                    ended = ended and all_ended
        if ended:
            self._storage.share(creates=True)  # for the next manager that is given this storage
        return ended, problem

    # -- another owner -----------------------------------------------------------------------

    def _take_over(
        self, engine: MemoryEngine, lost: list[JobRecord], joined: SharedEngine | None = None
    ) -> None:
        """The file is open: hears which runs go on elsewhere, and what was not on disk yet."""
        engine.start_writing()
        # the others may report runs of jobs that are only in an outbox
        engine.relay.take_at_start()
        self._takeover = takeover = Takeover(engine.state, lost, self._storage.peers_before)
        self._server = Server(engine, self._database, _version(), SCHEMA, takeover)
        self._server.start()
        if joined is not None:
            joined.hands_over = True
            joined.calls.use(MemoryLink(engine, joined.take_notice, takeover))
        takeover.wait()

    def _find_next(self, joined: SharedEngine) -> None:
        """Owns the file, or joins the process that was faster."""
        calls = joined.calls
        # a new file would look healthy, and lack all jobs, schedules and limits
        self._storage.share(creates=False)
        while not calls.closed:
            pause_ms = _POLL_MS
            try:
                engine = self._own_or_join(joined, partial(self._take_over, joined=joined))
            except Disconnected:
                pass
            except Exception as error:
                # any kind, or calls would wait for ever: another version may end, a full disk may
                # get space, and a missing file may be put back
                calls.lost(calls.link)
                if calls.problem != str(error):
                    _log.warning("%s. This process keeps looking for an owner", error)
                calls.problem, pause_ms = str(error), 10 * _POLL_MS
            else:
                if engine is not None:
                    self._become_owner(engine)
                return
            self._clock.wait(self._pause, pause_ms)

    def _become_owner(self, engine: MemoryEngine) -> None:
        assert self._takeover is not None
        engine.open()
        self._is_made.wait()
        self._answer_calls()
        manager = self._manager()
        with self._switching:
            if manager is None or self._is_closed:
                self._stop_serving()
                engine.close(None)
                return
            self._owned = engine
            try:
                if not self._is_closing:
                    manager._switch_engine(engine)
            finally:
                self._takeover.end()
        _log.warning(
            "%s: this process now owns the file, because the previous owner has exited",
            self._database,
        )

    def _join_in_child(self) -> None:
        """In a forked child: the manager joins the owner with its next call."""
        if self._joined is not None:
            self._joined.disown()
        manager = self._manager()
        if manager is not None and not self._is_closing:
            self._storage.disown()  # the parent may just be taking over
            self._reset()
            self._joined = self._new_joined()
            manager._start_anew(self._joined)


@cache
def _version() -> str:
    try:
        return version("bunqueue-py")
    except PackageNotFoundError:  # run from a folder without being installed
        return "unknown"
