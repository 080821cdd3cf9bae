"""Managers that share a file in one process, on the virtual clock, and outlive its owner."""

from __future__ import annotations

import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bunqueue_py import ManagerConfig, QueueManager
from bunqueue_py.share.engine import SharedEngine
from bunqueue_py.share.links import MemoryLink
from bunqueue_py.share.takeover import Takeover
from bunqueue_py.share.transport import Disconnected
from bunqueue_py.testing import VirtualClock
from tests.support.internals import memory_engine


class Survivor(QueueManager):
    """A manager that is connected to an owner in this process, and outlives that owner."""

    def __init__(self, owner: QueueManager, clock: VirtualClock, number: int) -> None:
        self._owner = owner
        self.number = number
        super().__init__(clock=clock, background=False)

    def _make_engine(self, config: Any, clock: Any, *args: Any, **options: Any) -> Any:
        engine = SharedEngine(self, config, clock, lambda _: None, threaded=False)
        engine.calls.use(MemoryLink(memory_engine(self._owner), self.number, engine.take_notice))
        return engine

    def connect(self, owner: Any, takeover: Takeover | None = None) -> None:
        engine = self._engine
        engine.calls.use(MemoryLink(owner, self.number, engine.take_notice, takeover))


class NextOwner(QueueManager):
    """Opens the file of a dead owner, and lets the survivors reconnect. The processes in `frozen`
    live too, but do not reconnect."""

    def __init__(
        self,
        path: Path,
        clock: VirtualClock,
        survivors: list[Survivor],
        config: ManagerConfig | None = None,
        frozen: list[Survivor] = (),
    ) -> None:
        self._survivors = survivors
        self._frozen = frozen
        super().__init__(path, config=config, clock=clock, background=False)
        self._takeover.end()

    def _make_engine(self, *args: Any, **options: Any) -> Any:
        engine = super()._make_engine(*args, **options)
        engine.state.processes.is_present = lambda n: any(n == p.number for p in self._frozen)
        engine.start_writing()
        self._takeover = Takeover(engine.state, len(self._survivors))
        for survivor in self._survivors:
            survivor.connect(engine, self._takeover)
        self._takeover.wait()
        return engine


class Sharers:
    """`joined` goes on when the owner dies. What came after the last `commit` is only in the
    journal."""

    def __init__(self, folder: Path) -> None:
        self.clock = VirtualClock()
        self._folder = folder
        self._owners = 1
        self.owner = QueueManager(self._path(1), clock=self.clock, background=False)
        self.joined = Survivor(self.owner, self.clock, 1)
        self.second = Survivor(self.owner, self.clock, 2)
        #: The survivors reconnect to a new owner in this order.
        self.survivors = [self.joined, self.second]
        #: the processes that live, but do not reconnect to a new owner
        self.frozen: list[Survivor] = []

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
        dead, self.owner = (
            self.owner,
            NextOwner(path, self.clock, self.survivors, config, self.frozen),
        )
        dead.close()

    def close_owner(self) -> None:
        """The owner ends its connections and closes. Call `change_owner` next."""
        peers = [survivor._engine.calls.link.peer for survivor in self.survivors]
        for peer in peers:
            peer.notices.drain()
            peer.disconnect()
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
