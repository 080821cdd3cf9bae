"""`Collector` keeps garbage collections short in an owner that is the library's own process.

A full collection stops all threads while it examines every job record, although reference
counting alone frees those records. `gc.freeze` hides objects from collections. It affects the
whole process, so an application's process must never use this class.
"""

from __future__ import annotations

import gc
import sys
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.util.threads import spawn
from bunqueue_py.managers.local_engine import LocalEngine

TICK_S = 0.25
MAX_UNFROZEN = 20_000
"""A collection examines this many objects in a few milliseconds."""
SPARE_JOBS = 20_000
"""Memory per job is computed as if there were this many more jobs of a typical size. Otherwise it
would vary widely while there are few jobs."""
_TYPICAL_BLOCKS = 10


class Collector:
    """Collects new objects while they are few, and freezes the survivors. Create it before the file
    is loaded, so that it can tell the memory of jobs from that of modules.

    A frozen object may become cyclic garbage later, as a `Peer` does when its process exits. To
    bound that garbage, all objects are examined once the memory per job has doubled, unless memory
    is below its peak. The memory per job also rises while a backlog shrinks, without any garbage.
    """

    def __init__(self) -> None:
        self._blocks_at_start = _allocated_blocks()
        #: the lowest memory per job since all objects were last examined, or since the load
        self._lowest: float | None = None
        #: the most allocated blocks in the same period
        self._peak_blocks = 0

    def tick(self, engine: Engine | None) -> None:
        """Collects and freezes the new objects if there are many. Must be called several times a
        second. Python's own trigger is no substitute: it counts allocations minus deallocations,
        and so misses new jobs that replace frozen ones."""
        if not self._blocks_at_start or not isinstance(engine, LocalEngine):
            return
        if self._lowest is None:
            # The file has just been loaded, so a collection would examine all its jobs.
            gc.freeze()
            self._begin_period(engine)
        elif _count_unfrozen() > MAX_UNFROZEN:
            _freeze_survivors()
            per_job = self._blocks_per_job(engine)
            self._lowest = min(self._lowest, per_job)
            blocks = _allocated_blocks()
            is_growing = blocks > self._peak_blocks
            self._peak_blocks = max(self._peak_blocks, blocks)
            if is_growing and per_job > 2 * self._lowest:
                gc.unfreeze()
                _freeze_survivors()
                self._begin_period(engine)

    def _begin_period(self, engine: LocalEngine) -> None:
        self._lowest = self._blocks_per_job(engine)
        self._peak_blocks = _allocated_blocks()

    @contextmanager
    def ticking(self, current_engine: Callable[[], Engine]) -> Iterator[None]:
        """Calls `tick` on a thread until the block ends."""
        has_ended = threading.Event()

        def run() -> None:
            while not has_ended.wait(TICK_S):
                self.tick(current_engine())

        self.tick(current_engine())
        thread = spawn("collector", run)
        try:
            yield
        finally:
            has_ended.set()
            thread.join()

    def _blocks_per_job(self, engine: LocalEngine) -> float:
        blocks = max(0, _allocated_blocks() - self._blocks_at_start)
        return (blocks + SPARE_JOBS * _TYPICAL_BLOCKS) / (len(engine.state.index) + SPARE_JOBS)


def _allocated_blocks() -> int:
    """Returns the number of allocated memory blocks, or 0 if this interpreter should freeze
    nothing. With another allocator, Python counts no blocks, so frozen garbage would go unnoticed.
    Without the GIL, each tick would walk the whole heap."""
    if sys.implementation.name != "cpython" or "free-threading" in sys.version:
        return 0
    return sys.getallocatedblocks()


def _count_unfrozen() -> int:
    # This is `len(gc.get_objects())`, written with `map` so that no other thread runs while the
    # list exists. The list may refer to a tuple that such a thread is still building, and resizing
    # that tuple would raise `SystemError`.
    return sum(map(len, map(gc.get_objects, [None])))


def _freeze_survivors() -> None:
    gc.collect()
    gc.freeze()
