"""`Sharing`: whether a manager with `share` owns its file or connects to the owner."""

from __future__ import annotations

import os
import threading
import weakref
from collections.abc import Callable
from math import inf
from typing import Literal, Protocol

from bunqueue_py._arguments import shown
from bunqueue_py._version import VERSION
from bunqueue_py.core.clock import Clock
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.job import JobManager
from bunqueue_py.core.session import unsupported
from bunqueue_py.core.storage import Storage
from bunqueue_py.core.util import forks
from bunqueue_py.core.util.display import time_span
from bunqueue_py.core.util.locks import allowing_forks, delaying_forks
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.process_role import is_starting_service
from bunqueue_py.errors import StorageError, StorageLockedError, ValidationError
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.share.channel import OwnerSilent
from bunqueue_py.share.engine import SharedEngine
from bunqueue_py.share.keeper.choice import KeeperChoice
from bunqueue_py.share.links import MemoryLink, OtherVersion, SocketLink
from bunqueue_py.share.peer import Peer, settings_of
from bunqueue_py.share.protocol import PROTOCOL, Greeting, Handshake, this_process
from bunqueue_py.share.server import Server
from bunqueue_py.share.takeover import RECONNECT_S, Takeover
from bunqueue_py.share.transport import BacklogFull, Disconnected, NoAddress
from bunqueue_py.sqlite import ownership, presence
from bunqueue_py.sqlite.database import VERSION as SCHEMA
from bunqueue_py.sqlite.fork_safety import inherited_error
from bunqueue_py.sqlite.migration import wait_before_opening_ms
from bunqueue_py.sqlite.ownership import OwnedByOtherPath, is_locked, read_owner
from bunqueue_py.sqlite.storage import SqliteStorage

_log = get_logger("bunqueue_py.share")

Share = bool | Literal["join"]

OWNER_TIMEOUT_MS = 30_000
"""How long to wait for an owner, unless `lock_timeout` says otherwise."""
SLOW_LOAD_MS = 2_000
"""A longer load is logged, by the owner and by the services that wait for the owner."""
_POLL_MS = 20


def checked_share(
    share: object, storage: Storage | None, *, background: bool
) -> tuple[SqliteStorage, Share]:
    """Validates these arguments of `QueueManager`. Raises `ValidationError` if the storage cannot
    be shared."""
    if share is not True and share != "join":
        raise ValidationError(f'share must be True, False or "join", not {shown(share)}')
    if storage is None:
        raise ValidationError(
            "share requires a file, but this manager keeps its jobs in memory, where no other "
            'process can reach them: open it as QueueManager("jobs.db", share=True)'
        )
    if not isinstance(storage, SqliteStorage):
        raise unsupported("share", type(storage).__name__)
    if not background:
        raise ValidationError("share needs threads to serve other processes: leave background=True")
    return storage, "join" if share == "join" else True


class SharingManager(JobManager, Protocol):
    """What this module needs of a `QueueManager`."""

    def _start_anew(self, engine: Engine) -> None: ...


_all_sharings: set[weakref.ref[Sharing]] = set()


class Sharing:
    """Finds the engine of a manager that shares its file, and the next owner when one has ended.

    `open_file` opens the file, and raises `StorageLockedError` if another process has it. In a
    keeper, `parent` is the `Greeting.process` of the keeper's parent.
    """

    def __init__(
        self,
        manager: SharingManager,
        storage: SqliteStorage,
        share: Share,
        config: ManagerConfig,
        clock: Clock,
        open_file: Callable[[ManagerConfig], LocalEngine],
        *,
        parent: str | None = None,
    ) -> None:
        self._manager = weakref.ref(manager)
        self._storage = storage
        self._may_own = share != "join"
        self._config = config
        self._clock = clock
        self._open_file = open_file
        self._lock_timeout_ms = inf if storage.lock_timeout_ms is None else storage.lock_timeout_ms
        self._database = storage.real_path
        self._parent = parent
        self._keeper: KeeperChoice | None = None
        if self._may_own and parent is None and not ownership.is_keeper:
            self._keeper = KeeperChoice(storage, config, clock)
        self._has_logged_wait = False
        self._loading_pid: int | None = None
        self._reset()
        self._is_closing = self._is_closed = False
        #: This lock is never released, so waiting for it is a sleep on the injected clock.
        self._pause = threading.Lock()
        self._pause.acquire()

    def _reset(self) -> None:
        self._server: Server | None = None
        self._is_serving = False
        self._takeover: Takeover | None = None
        self._process_number = presence.new_process_number()
        #: the manager's engine, unless this process was the first to open the file
        self._remote: SharedEngine | None = None
        self._owned: LocalEngine | None = None
        #: held while this process becomes the owner, and while it notes that it is closed
        self._taking_over = threading.RLock()

    # -- the first engine --------------------------------------------------------------------

    def find_engine(self, *, creates: bool = True) -> Engine:
        """Becomes the owner if the file is free, or connects to its owner. Waits while an owner is
        opening the file or runs an incompatible version, and with `share="join"` while there is no
        owner. `creates`: whether a missing file is created."""
        self._storage.share(creates=creates)
        try:
            if self._keeper is not None:
                self._keeper.start_for_service()
            return self._find_first()
        except BaseException:
            presence.end_presence(self._database, self._process_number)
            self._close_keeper(self._clock.timeline_ms())
            raise

    def _find_first(self) -> Engine:
        own_from = self._clock.effort()[0]
        # Processes that start together all wait before a migration, and only then have an owner.
        start = own_from + wait_before_opening_ms(self._database)
        has_warned = self._parent is not None  # The parent of a keeper logs the same warning.
        while True:
            limit_ms = self._lock_timeout_ms or OWNER_TIMEOUT_MS
            now = self._clock.effort()[0]
            remote = self._new_remote()
            # The time limit does not apply while the keeper loads the file. If the keeper gives
            # up, this process tries once more, and so raises the real error.
            awaits_keeper = self._keeper is not None and self._keeper.is_starting
            try:
                if (owned := self._own_or_connect(remote, now >= own_from)) is not None:
                    self._owned = owned
                    return owned
                self._remote = remote
                return remote
            except OtherVersion as error:
                problem = StorageLockedError(str(error), pid=error.pid)
                start = min(start, now)  # An old owner has cut the wait before the migration short.
                if not has_warned:
                    has_warned = True
                    _log.warning("%s. This process is waiting for the owner", error)
                # If that owner exits, let one of its connected processes take over first. If this
                # process took over, they could not reconnect, because the versions differ.
                if read_owner(f"{self._database}.lock").peers:
                    own_from = self._clock.effort()[0] + RECONNECT_S * 1000
            except OwnedByOtherPath as error:
                problem = StorageLockedError(str(error))
                limit_ms = self._lock_timeout_ms
            except OwnerSilent as error:
                raise StorageLockedError(f"{error}: resume or stop that process") from None
            except Disconnected as error:
                problem, limit_ms = self._explain_no_connection(error, limit_ms)
                if now - start >= SLOW_LOAD_MS and self._waits_for_load(error):
                    start = now
            if now - start >= limit_ms and not awaits_keeper:
                raise problem
            with allowing_forks():
                self._clock.wait(self._pause, _POLL_MS)

    def _waits_for_load(self, error: Disconnected) -> bool:
        """Whether to restart the timeout because the owner is loading the file: it has the file's
        lock but does not listen yet. Only a keeper and the commands `run` and `keep` do so, and
        only if the application has set no `lock_timeout`."""
        is_service = self._parent is not None or is_starting_service()
        if not is_service or self._lock_timeout_ms or isinstance(error, BacklogFull):
            return False
        lock_path = f"{self._database}.lock"
        owner = read_owner(lock_path)
        if not (owner.shared and is_locked(lock_path)):
            return False
        # An owner that was slow to start may only just have begun to load. The load itself is slow
        # if the next call, which comes `SLOW_LOAD_MS` later, finds the same owner.
        is_slow = owner.pid == self._loading_pid
        self._loading_pid = owner.pid
        if is_slow and self._parent is None and not self._has_logged_wait:
            self._has_logged_wait = True
            _log.warning(
                "%s: waiting for %s, which is still loading the file", self._database, owner
            )
        return True

    def _explain_no_connection(
        self, error: Disconnected, limit_ms: float
    ) -> tuple[StorageLockedError, float]:
        """Returns the error to raise if no connection succeeds, and how long to keep trying."""
        owner = read_owner(f"{self._database}.lock")
        file = shown(self._database)
        if not owner.may_live and (inherited := inherited_error(self._database)) is not None:
            return inherited, limit_ms
        if owner.pid is not None and not owner.shared:
            advice = owner.advice_when_locked("open it with share=True there, too")
            text = f"{file} is owned by {owner}, which has opened it without share: {advice}"
            # Try a few times: the lock file may still describe a dead owner instead of the new one.
            if self._may_own:
                limit_ms = max(self._lock_timeout_ms, 5 * _POLL_MS)
        # A living owner refuses connections too, if it has no descriptors or its backlog is full.
        elif self._may_own or (owner.may_live and not isinstance(error, NoAddress)):
            text = (
                f"{file} is owned by {owner}, which has not accepted a connection within "
                f"{limit_ms / 1000:g} s: wait longer with SqliteStorage(lock_timeout=...), or "
                "restart that process. It may still be loading the file, or be frozen"
            )
        else:
            text = (
                f"no process has opened {file} with share=True within {limit_ms / 1000:g} s, and "
                'share="join" never owns a file itself'
            )
        return StorageLockedError(text, pid=owner.pid), limit_ms

    def _own_or_connect(self, remote: SharedEngine, may_own: bool = True) -> LocalEngine | None:
        """Opens the file, or connects `remote` to the owner and returns `None`. Raises
        `Disconnected` if neither is possible now."""
        if self._may_own and may_own and not self._leaves_file_to_keeper():
            try:
                return self._load(remote)
            except OwnedByOtherPath:
                raise
            except StorageLockedError:
                pass
        link = self._connect(remote)
        try:
            self._show_presence()
            remote.calls.use(link)
        except BaseException:
            link.close()
            raise
        return None

    def _show_presence(self) -> None:
        if not self._is_closed:
            presence.show_presence(self._database, self._process_number)

    def _load(self, remote: SharedEngine) -> LocalEngine:
        began_ms = self._clock.effort()[0] + wait_before_opening_ms(self._database)
        with delaying_forks():
            engine = self._open_file(self._config)
            engine.location = self._database
            try:
                self._serve(engine, remote)
            except BaseException:
                self._stop_serving()
                engine.abort_open()
                raise
        took_ms = self._clock.effort()[0] - began_ms
        is_keep_command = ownership.is_keeper and self._parent is None
        if took_ms > SLOW_LOAD_MS and not is_keep_command:
            _log.warning(
                "%s took %s to load, and calls wait that long whenever its owner restarts. With "
                '`bunqueue-py keep`, deployments do not restart the owner: see "The keeper" in '
                "the manual's page on sharing a file",
                self._database,
                time_span(took_ms / 1000),
            )
        return engine

    def _leaves_file_to_keeper(self) -> bool:
        return self._keeper is not None and self._keeper.leaves_file_to_keeper()

    def _new_remote(self) -> SharedEngine:
        manager = self._manager()
        assert manager is not None
        remote = SharedEngine(  # type: ignore[abstract]
            manager,
            self._config,
            self._clock,
            self._find_next,
            timeout_s=self._storage.answer_timeout_s,
            owner_logs_here=self._owner_logs_here,
            show_presence=self._show_presence,
        )
        remote.location = self._database
        return remote

    def _owner_logs_here(self) -> bool:
        """Whether any manager of this process, or its keeper, owns the file. The owner's process id
        cannot tell, because the processes of two containers often have the same ids."""
        return any(each._has_file() for each in self._sharings_of_file())

    def engines_in_this_process(self) -> list[Engine]:
        """The engines of all managers of this process that have the file open."""
        sharings = [each for each in self._sharings_of_file() if not each._is_closed]
        return [engine for each in sharings for engine in (each._owned, each._remote) if engine]

    def _sharings_of_file(self) -> list[Sharing]:
        sharings = filter(None, [reference() for reference in _all_sharings.copy()])
        return [each for each in sharings if each._database == self._database]

    def _has_file(self) -> bool:
        return self._is_serving or (self._keeper is not None and self._keeper.owns_file)

    def _connect(self, engine: SharedEngine) -> SocketLink:
        serializer = self._config.serializer.name
        timeout_s = self._storage.answer_timeout_s
        greeting = Greeting(
            PROTOCOL,
            VERSION,
            SCHEMA,
            serializer,
            os.getpid(),
            0,
            this_process(),
            self._process_number,
        )
        link = SocketLink(
            self._database, greeting, engine.take_notice, engine.calls.lost, timeout_s
        )
        if self._keeper is not None:
            self._keeper.note_connection()
        if self._parent is None:
            self._compare_settings(link.handshake)
        return link

    def _compare_settings(self, handshake: Handshake) -> None:
        """Warns of settings that differ from the owner's, because only the owner's apply."""
        of_owner = handshake.settings
        differences = [
            f"{name}={of_owner.get(name)}, not {value}"
            for name, value in settings_of(self._config).items()
            if of_owner.get(name, "None") != value  # A subclass may have further fields.
        ]
        if differences:
            _log.warning(
                "%s: the ManagerConfig of process %d applies, because that process owns the file: "
                "%s",
                self._database,
                handshake.pid,
                "; ".join(differences),
            )

    def opened(self) -> None:
        """Called once the first engine works. From now on, jobs may be handed out."""
        # The file has this process's retention now. A takeover must not undo a later change.
        self._config = self._config._without_retention()
        if self._keeper is not None:
            self._keeper.config = self._config
        _all_sharings.add(weakref.ref(self, _all_sharings.discard))
        if self._remote is None:
            self._answer_calls()
        forks.on_fork(self._reconnect_in_child)

    def _answer_calls(self) -> None:
        if self._takeover is not None and self._server is not None:
            self._takeover.end()
            self._server.count_peers()

    def _stop_serving(self, timeout_s: float | None = 0) -> None:
        if self._server is not None:
            self._server.close(timeout_s)
        self._is_serving = False

    def abort_open(self) -> None:
        """Called if the manager could not be constructed."""
        with self._taking_over:
            self._is_closed = True
        self._stop_serving()
        if self._remote is not None and self._owned is not None:
            self._owned.abort_open()
        presence.end_presence(self._database, self._process_number)
        self._close_keeper(self._clock.timeline_ms())

    def begin_to_close(self) -> None:
        """From now on no keeper is started. The process may still take the file over, so that its
        last handlers can deliver their results."""
        self._is_closing = True
        if self._keeper is not None:
            self._keeper.stop_starting()

    def close(self, deadline: int | None) -> tuple[bool, StorageError | None]:
        """Closes the engines and the keeper. Returns whether all have ended by the deadline, and
        the storage's error, if any."""
        ended = True
        problem = None
        try:
            if self._remote is not None:
                ended, problem = self._remote.disconnect(deadline)
        finally:
            with self._taking_over:
                self._is_closed = True
                owned = self._owned
            presence.end_presence(self._database, self._process_number)
            if owned is not None:
                try:
                    self._finish_serving(owned, deadline)
                finally:
                    all_ended, problem = owned.close(deadline)
                    ended = ended and all_ended
            keeper_has_ended, keepers_problem = self._close_keeper(deadline)
            ended = ended and keeper_has_ended
            # Only the keeper's error says where it has saved the changes that it could not write.
            problem = keepers_problem or problem
        if self._remote is not None:
            # This wait comes last, so that slow listeners do not keep the file open.
            self._remote.join_listeners()
        if ended:
            self._storage.share(creates=True)  # A later manager may create the file again.
        return ended, problem

    def _finish_serving(self, owned: LocalEngine, deadline: int | None) -> None:
        try:
            # The other processes are still served meanwhile, so a slow receiver delays no job.
            owned.finish_webhooks(deadline)
        finally:
            self._stop_serving(owned._seconds_left(deadline))

    def _close_keeper(self, deadline: int | None) -> tuple[bool, StorageError | None]:
        if self._keeper is None:
            return True, None
        if deadline is None:
            return self._keeper.close(None)
        return self._keeper.close(max(0, deadline - self._clock.timeline_ms()) / 1000)

    def peers_of_parent(self) -> list[Peer]:
        """In a keeper that owns the file: the managers of its parent that are connected."""
        return [] if self._server is None else list(self._server.peers_of_parent)

    # -- another owner -----------------------------------------------------------------------

    def _serve(self, engine: LocalEngine, remote: SharedEngine) -> None:
        """Lets the other processes reconnect to an engine that has loaded the file, and is not open
        yet. A manager that was connected to the earlier owner reconnects like the others."""
        engine.start_writing()
        self._takeover = takeover = Takeover(engine.state, self._storage.peers_before)
        engine.take_outboxes_at_start()  # Resent calls may name jobs that are still in an outbox.
        self._server = Server(engine, self._database, takeover, self._parent)
        self._is_serving = True
        self._server.start()
        is_successor = remote is self._remote or remote.calls.had_owner
        if is_successor:
            link = MemoryLink(engine, self._process_number, remote.take_notice, takeover)
            remote.calls.use(link)
        takeover.wait()
        if is_successor:
            engine.open()  # A manager opens only its own engine.

    def _find_next(self, remote: SharedEngine) -> None:
        """Becomes the next owner, or connects to the process that has opened the file first."""
        calls = remote.calls
        # Never create the file here: it would look healthy, but lack all jobs and schedules.
        self._storage.share(creates=False)
        while not calls.closed:
            pause_ms = _POLL_MS
            try:
                engine = self._own_or_connect(remote)
            except Disconnected:
                if (inherited := inherited_error(self._database)) is not None:
                    calls.problem = str(inherited)
            except Exception as error:
                # Retry after any error: an incompatible owner may exit, a full disk may get space,
                # and a missing file may be put back.
                calls.lost(calls.link)
                if calls.problem != str(error):
                    _log.warning("%s. This process keeps looking for an owner", error)
                calls.problem = str(error)
                pause_ms = 10 * _POLL_MS
            else:
                if engine is not None:
                    self._become_owner(engine)
                return
            self._clock.wait(self._pause, pause_ms)

    def _become_owner(self, engine: LocalEngine) -> None:
        self._answer_calls()
        with self._taking_over:
            if self._manager() is None or self._is_closed:
                self._stop_serving()
                engine.close(None)
                return
            self._owned = engine
        # At the program's exit, its own managers close one after the other, which is no incident.
        (_log.info if self._is_closing else _log.warning)(
            "%s: %s now owns the file, because the previous owner has exited",
            self._database,
            "this process" if self._parent is None else "the keeper of this process",
        )

    def _reconnect_in_child(self) -> None:
        """In a forked child: the manager connects to the owner on its next call."""
        if self._remote is not None:
            self._remote.disown()
        manager = self._manager()
        if manager is not None and not self._is_closing:
            self._storage.disown()  # The parent may have been opening the file during the fork.
            self._reset()
            if self._keeper is not None:
                self._keeper.forget_keeper()
            self._remote = self._new_remote()
            manager._start_anew(self._remote)
