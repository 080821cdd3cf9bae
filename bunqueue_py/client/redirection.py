"""Lets a test suite give every application the manager of a Harness; see `testing/suite.py`."""

from __future__ import annotations

from collections.abc import Callable, Collection, Hashable
from typing import Any, NamedTuple

from bunqueue_py import _lazy_types as lazy_types
from bunqueue_py.config import ManagerConfig


class Application(NamedTuple):
    """A `Tasks` object, a Django backend, or the users of the default manager."""

    name: Hashable
    #: what the application was given: an open manager, or the argument `storage` for a new one
    storage: object
    config: ManagerConfig | None
    #: the queues that the application has handlers for; `None` for any queue
    queues: Collection[str] | None = ()
    #: takes names of queues, and returns their `TaskWorkers`
    make_workers: Callable[..., Any] = list


manager_for: Callable[[Application], lazy_types.QueueManager] | None = None
"""Set while a suite runs. An application then asks it for each use of its manager."""
