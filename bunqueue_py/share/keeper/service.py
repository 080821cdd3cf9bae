"""What a keeper does, from opening the file to closing it."""

from __future__ import annotations

import logging
from functools import partial
from typing import IO, cast

from bunqueue_py.core.clock import SystemClock, SystemIds, elapsed
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.memory.persistence.undelivered_logs import save_undelivered_logs
from bunqueue_py.core.model.import_paths import ByPath
from bunqueue_py.core.util.logs import get_logger
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.managers.local_engine import LocalEngine
from bunqueue_py.share.keeper import messages
from bunqueue_py.share.keeper.garbage_collection import Collector
from bunqueue_py.share.keeper.to_parent import Parent, ParentsLog, ParentsSerializer
from bunqueue_py.share.sharing import Sharing, SharingManager
from bunqueue_py.sqlite import ownership
from bunqueue_py.sqlite.storage import SqliteStorage

_log = get_logger("bunqueue_py.share")

EXIT_S = 4.0
"""How long a keeper that is no longer needed may take to exit. After that it exits without closing
the file, which is as safe as a kill."""
DISCONNECT_S = 1.0
"""How long a closing keeper waits for the end of its parent's connections."""
ORPHAN_CLOSE_S = 2.0
"""The timeout of the close after the parent's death."""


def serve(from_parent: IO[bytes], to_parent: IO[bytes]) -> None:
    """Returns when the keeper should exit."""
    try:
        messages.write_all(to_parent, messages.FIRST_LINE)
    except OSError:  # The parent has ended already.
        return
    incoming = messages.received(from_parent)
    order = next(incoming, None)
    if order is None:
        return
    parent = Parent(incoming, to_parent)
    logging.basicConfig(level=logging.DEBUG, handlers=[ParentsLog(parent)])
    ownership.is_keeper = True
    ByPath.call_elsewhere = parent.call_backoff
    service = Service(parent, order)
    # The work has its own thread, so that this one can give up on a large file or a hanging disk.
    work = spawn("keeper", service.run)
    while work.is_alive():
        work.join(messages.PULSE_S)
        if parent.has_died() or (parent.is_done.is_set() and not service.is_open):
            work.join(EXIT_S - messages.PULSE_S)
            if parent.has_died() or not service.is_open:
                return


class Service:
    """Takes the place of a `QueueManager` in the keeper. It has no workers and no listeners."""

    def __init__(self, parent: Parent, order: messages.Open) -> None:
        self._parent = parent
        self._order = order
        self._clock = SystemClock()
        self._owned: LocalEngine | None = None
        self._collector = Collector()
        self.is_open = False

    def run(self) -> None:
        try:
            sharing = self._open()
        except Exception as error:  # The parent then opens the file, and so gets the real error.
            self._parent.send(messages.CannotOpen(str(error)))
        else:
            self.is_open = True
            self._parent.send(messages.Opened())
            while not self._parent.is_done.wait(messages.PULSE_S):
                self._collector.tick(self._owned)
            self._close(sharing)
        self._parent.flush()

    def _open(self) -> Sharing:
        order = self._order
        serializer = ParentsSerializer(self._parent, order.serializer_name)
        config = ManagerConfig(serializer=serializer, **order.config)
        storage = SqliteStorage(order.path, secure_delete=order.secure_delete)
        storage._settings = order.settings
        sharing = Sharing(
            cast(SharingManager, self),
            storage,
            True,
            config,
            self._clock,
            partial(self._open_file, storage),
            parent=order.parent,
        )
        sharing.find_engine(creates=order.settings.creates).open()
        sharing.opened()
        return sharing

    def _open_file(self, storage: SqliteStorage, config: ManagerConfig) -> LocalEngine:
        self._owned = LocalEngine(None, config, self._clock, SystemIds(), storage)
        self._parent.send(messages.Owns())
        return self._owned

    def _close(self, sharing: Sharing) -> None:
        # The runs of a dead parent must count as lost before the close, which uses no attempt.
        # The next owner would also wait for a parent that is still connected.
        until = elapsed.monotonic() + DISCONNECT_S
        for peer in sharing.peers_of_parent():
            peer.has_exited.wait(until - elapsed.monotonic())
        has_died = self._parent.has_died()
        if has_died and self._owned is not None:
            self._owned.state.failures.sum_up()
            save_undelivered_logs(self._owned.state, self._parent.unhandled_warnings())
        timeout_s = ORPHAN_CLOSE_S if has_died else self._parent.close_timeout_s
        deadline = None
        if timeout_s is not None:
            deadline = self._clock.timeline_ms() + round(timeout_s * 1000)
        sharing.begin_to_close()
        in_time, problem = sharing.close(deadline)
        if problem is not None and self._parent.has_died():
            _log.error("%s", problem)
        self._parent.send(messages.Closed(in_time, problem))
