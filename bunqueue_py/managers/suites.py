"""Tells the library whether a test suite is running, which then replaces the application's storage;
see `testing/suite.py`."""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Hashable
from importlib import import_module
from typing import TYPE_CHECKING, Any, Literal, NamedTuple, Protocol

from bunqueue_py.core.clock import SystemClock
from bunqueue_py.core.config import ManagerConfig
from bunqueue_py.core.util.callers import DJANGO_TEST_MODULE, in_django_test

if TYPE_CHECKING:
    from bunqueue_py.managers.queue_manager import QueueManager

IMPORTED_MS = SystemClock().wall_ms()
"""Counts as the start of a run of Django's own runner, which is noticed only at the next call."""


class Application(NamedTuple):
    """Describes code that needs a manager, so that a test suite can supply a stand-in instead.
    That code is a `Tasks` object, a Django backend, or any user of the default manager."""

    name: Hashable
    #: the application's real storage: an open manager, or the `storage` argument for opening one
    storage: object
    config: ManagerConfig | None
    share: bool | Literal["join"]
    #: the queues that the application has handlers for; `None` for any queue
    queues: Collection[str] | None = ()
    #: takes names of queues, and returns their `TaskWorkers`
    make_workers: Callable[..., Any] = list


class Suite(Protocol):
    """What the library and its stand-ins need of `testing.suite.Suite`."""

    @property
    def storages(self) -> object: ...
    def takes_over(
        self,
        manager: QueueManager,
        storage: object,
        config: ManagerConfig,
        share: bool | Literal["join"],
    ) -> bool: ...
    def stand_in_for(self, application: Application) -> QueueManager | None: ...
    def actual_manager(self, stand_in: Any) -> QueueManager: ...
    def manager_in_use(self, stand_in: Any) -> QueueManager | None: ...


running_suites: list[Suite] = []
"""The test suites that have begun, innermost last."""


def current_suite() -> Suite | None:
    """Returns the running suite. Django announces neither the start nor the end of its tests, so
    this call also begins and ends the suite for Django's own runner."""
    if DJANGO_TEST_MODULE in sys.modules and (running_suites or in_django_test()):
        import_module("bunqueue_py.testing.suite").follow_django()
    return running_suites[-1] if running_suites else None


def is_harness(manager: object) -> bool:
    """Whether the manager belongs to a `Harness`, which runs all handlers on the test's thread."""
    return getattr(manager, "_is_of_harness", False)
