"""`Scope`: the harness of one test, or of the code outside of all tests."""

from __future__ import annotations

import threading
from collections.abc import Hashable
from contextlib import ExitStack
from enum import Enum
from itertools import count
from typing import Any, cast

from bunqueue_py._arguments import ms_to_datetime
from bunqueue_py.core.clock import SystemClock
from bunqueue_py.core.memory.engine import MemoryEngine
from bunqueue_py.core.workers.worker import Worker
from bunqueue_py.managers.queue_manager import QueueManager
from bunqueue_py.testing.harness import Harness
from bunqueue_py.testing.manager import SteppedManager
from bunqueue_py.testing.stand_in import StandIn

_shared_seeds = count(1 << 32)
"""The seeds for the job ids of harnesses outside of tests. An application may store those ids in a
unique column, together with the ids from each test. So these seeds are far from those that tests
choose."""


class Mode(Enum):
    """What happens to a job when it is added."""

    RECORDING = "it waits"
    EAGER = "it runs"
    EAGER_RAISING = "it runs, and its exception is raised"


class _LazyHarness(Harness):
    """A harness whose clock and engine are created at its first use. Fixtures and `setUp` run
    before a decorator such as `freeze_time` takes effect, so a harness that started there would
    have the real time."""

    def __init__(self, scope: Scope, raise_errors: bool | None, **options: Any) -> None:
        self._scope = scope
        self._options = options
        self.raise_errors = raise_errors
        self.waits_run_jobs = False
        self._starting = threading.RLock()

    def __getattr__(self, name: str) -> Any:
        if name in ("_clock", "_simulation", "_events"):
            with self._starting:
                if name not in vars(self):
                    self._start()
        return object.__getattribute__(self, name)

    @property
    def _has_started(self) -> bool:
        return "_simulation" in vars(self)

    def _start(self) -> None:
        # Existing tests compute times from the system's clock, whether it is real or frozen.
        start = ms_to_datetime(SystemClock().wall_ms())
        super().__init__(
            start=start,
            raise_errors=self.raise_errors,
            waits_run_jobs=self.waits_run_jobs,
            **self._options,
        )
        self._simulation.is_of_suite = True
        self._simulation.automatic_workers.outer_workers = self._scope.outer_workers

    def _manager_with(self, queue: str) -> QueueManager:
        return self._scope.manager_with(queue) or super()._manager_with(queue)


class _StorageView(Harness):
    """A test's harness as `current_harness(tasks)` returns it: the names of queues refer to one
    storage. Everything else is shared with the harness."""

    __slots__ = ("_own",)

    def __init__(self, harness: Harness, manager: SteppedManager) -> None:
        self.__dict__ = vars(harness)
        self._own = manager

    @property
    def manager(self) -> SteppedManager:
        return self._own

    def _manager_with(self, queue: str) -> SteppedManager:
        return self._own

    def _searched_managers(self) -> list[SteppedManager]:
        return [self._own]


class Scope:
    """Has one harness, with a manager for each storage. Two storages may have different
    serializers, and different queues of the same name."""

    def __init__(self, mode: Mode, outer: Scope | None, *, is_of_test: bool = False) -> None:
        self.mode = mode
        #: the scopes around this one, outermost first
        self._outers: list[Scope] = [] if outer is None else [*outer._outers, outer]
        self.is_of_test = is_of_test
        #: Threads of a test may use a storage for the first time together.
        self._assigning = threading.RLock()
        self.managers: dict[Hashable, SteppedManager] = {}
        self._stand_ins: dict[Hashable, StandIn] = {}
        #: what ends after the harness has closed
        self.after_close = ExitStack()
        self._awaits_decorators = True
        self._is_asked_for = False
        self._harness = _LazyHarness(
            self,
            seed=0 if is_of_test else next(_shared_seeds),
            immediate=mode is not Mode.RECORDING,
            raise_errors=True if mode is Mode.EAGER_RAISING else None,
            app_loop=True,
        )

    def __enter__(self) -> Scope:
        return self

    def __exit__(self, *error: Any) -> None:
        with self.after_close:
            if self._harness._has_started:
                self._harness.__exit__(*error)

    @property
    def harness(self) -> Harness:
        self._is_asked_for = True
        if not self._awaits_decorators:
            _ = self._harness.now
        return self._harness

    def has(self, manager: object) -> bool:
        return self._harness._has_started and manager in self._harness._simulation.managers

    def view_of(self, manager: SteppedManager) -> Harness:
        return _StorageView(self._harness, manager)

    def before_call_of(self, test_function: object) -> None:
        """Starts the clock now, unless a decorator may still freeze the time. A block that freezes
        the time for a part of the test must not set the clock for the rest."""
        self._awaits_decorators = hasattr(test_function, "__wrapped__")
        if self._is_asked_for:
            _ = self.harness

    def manager_for(self, stand_in: StandIn) -> SteppedManager:
        """Returns the manager for the stand-in's storage. The first storage that a test uses gets
        the harness's own manager."""
        with self._assigning:
            if stand_in._key not in self.managers:
                self._assign(stand_in)
        manager = self.managers[stand_in._key]
        stand_in._share_classes_with(manager)
        return manager

    def _assign(self, stand_in: StandIn) -> None:
        if not self._harness._has_started:
            self._harness._options["config"] = stand_in._config
            manager = self._harness._simulation.manager
        elif self.managers:
            manager = self._harness._simulation.add_manager(stand_in._config)
        else:
            manager = self._harness._simulation.reconfigure(stand_in._config)
        manager._stand_in_for(stand_in)
        self.managers[stand_in._key] = manager
        self._stand_ins[stand_in._key] = stand_in

    def manager_with(self, queue: str) -> SteppedManager | None:
        """Returns this test's manager for the storage on which an import has made that queue."""
        for outer in self._outers:
            for key, manager in outer.managers.items():
                # This reads the engine's state, since the engine refuses calls after a fork.
                if queue in cast(MemoryEngine, manager._engine).state.queues:
                    return self.manager_for(outer._stand_ins[key])
        return None

    def outer_workers(self, manager: SteppedManager) -> list[Worker]:
        """Returns the open workers that an import or a wider fixture has made for the storage of
        that manager, oldest first."""
        key = next((key for key, each in self.managers.items() if each is manager), self)
        return [
            worker
            for outer in self._outers
            if (its := outer.managers.get(key)) is not None
            for worker in its._simulation.automatic_workers.open_workers(its)
        ]
