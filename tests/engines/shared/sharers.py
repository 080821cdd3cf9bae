"""Managers that share a file in one process, on the virtual clock, and outlive its owner."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bunqueue_py import ManagerConfig, QueueManager
from bunqueue_py.engines.shared.engine import SharedEngine
from bunqueue_py.engines.shared.ipc.transport import Disconnected
from bunqueue_py.engines.shared.links import MemoryLink
from bunqueue_py.engines.shared.owner.takeover import Takeover
from bunqueue_py.testing import VirtualClock
from tests.support.internals import memory_engine


class Survivor(QueueManager):
    """A manager that is connected to an owner in this process, and outlives that owner."""

    def __init__(self, owner: QueueManager, clock: VirtualClock) -> None:
        self._owner = owner
        super().__init__(clock=clock, background=False)

    def _make_engine(self, config: Any, clock: Any, *args: Any, **options: Any) -> Any:
        engine = SharedEngine(self, config, clock, lambda _: None, threaded=False)
        engine.calls.use(MemoryLink(memory_engine(self._owner), engine.take_notice))
        return engine


class NextOwner(QueueManager):
    """Opens the file of a dead owner. It collects the survivors' reports before it decides which
    runs are lost."""

    def __init__(
        self,
        path: Path,
        clock: VirtualClock,
        survivors: list[Survivor],
        config: ManagerConfig | None = None,
    ) -> None:
        self._survivors = survivors
        super().__init__(path, config=config, clock=clock, background=False)

    def _make_engine(self, *args: Any, **options: Any) -> Any:
        return super()._make_engine(*args, **options, before_recovery=self._hear)

    def _hear(self, engine: Any, lost: Any) -> None:
        engine.start_writing()
        takeover = Takeover(engine.state, lost, len(self._survivors))
        for survivor in self._survivors:
            joined = survivor._engine
            joined.calls.use(MemoryLink(engine, joined.take_notice, takeover))
        takeover.wait()
        takeover.end()


class Sharers:
    """`joined` goes on when the owner dies. What came after the last `commit` is only in the
    journal."""

    def __init__(self, folder: Path) -> None:
        self.clock = VirtualClock()
        self._folder = folder
        self._owners = 1
        self.owner = QueueManager(self._path(1), clock=self.clock, background=False)
        self.joined = Survivor(self.owner, self.clock)
        self.second = Survivor(self.owner, self.clock)
        #: The survivors report to a new owner in this order.
        self.survivors = [self.joined, self.second]
        #: whether a closing owner stores the survivors' running jobs as waiting, as before 0.17
        self.requeues_runs = False

    def _path(self, number: int) -> Path:
        return self._folder / f"{number}.db"

    def commit(self) -> None:
        """Has the owner write everything."""
        self.owner.flush()

    def tell(self) -> None:
        """Lets the owner's notices arrive."""
        self.joined._engine.calls.link.peer.notices.drain()
        self.joined.run_pending()

    def change_owner(self, config: ManagerConfig | None = None) -> None:
        """The owner dies, and another process takes over."""
        old, path = self._path(self._owners), self._path(self._owners + 1)
        self._owners += 1
        for ending in ("", "-wal", ".recent"):
            if Path(f"{old}{ending}").exists():
                shutil.copy(f"{old}{ending}", f"{path}{ending}")
        dead, self.owner = self.owner, NextOwner(path, self.clock, self.survivors, config)
        dead.close()

    def close_owner(self) -> None:
        """The owner ends its connections and closes. Call `change_owner` next."""
        peers = [survivor._engine.calls.link.peer for survivor in self.survivors]
        for peer in peers:
            peer.notices.drain()
            peer.disconnect()
        if not self.requeues_runs:
            engine = memory_engine(self.owner)
            engine.runs_elsewhere = lambda token: any(peer.holds_token(token) for peer in peers)
        self.owner.close()

    def die_after_next_reply(self) -> None:
        """The owner answers the next call of `joined`, and is replaced before the calling thread
        handles the reply."""
        link = self.joined._engine.calls.link
        call = link.call

        def dies(message: Any, *, waits: float) -> Any:
            link.call = call
            reply = call(message, waits=waits)
            self.change_owner()
            return reply

        link.call = dies

    def die_in_next_call(
        self,
        *,
        made: bool,
        meanwhile: Callable[[], object] = bool,
        config: ManagerConfig | None = None,
    ) -> None:
        """The owner dies without answering the next call of `joined`, which it has `made` or
        not."""
        link = self.joined._engine.calls.link
        call = link.call

        def dies(message: Any, *, waits: float) -> Any:
            link.call = call
            if made:
                call(message, waits=waits)
            meanwhile()
            self.change_owner(config)
            raise Disconnected

        link.call = dies
