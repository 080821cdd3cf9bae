"""Lets a test suite override every application's manager with that of a Harness; see
`testing/suite.py`."""

from __future__ import annotations

import sys
import warnings
from collections.abc import Callable, Collection, Hashable
from typing import Any, NamedTuple
from weakref import WeakKeyDictionary, WeakSet

from bunqueue_py._util.callers import level_of_application
from bunqueue_py.client import lazy_types
from bunqueue_py.config import ManagerConfig


class Application(NamedTuple):
    """Describes code that needs a manager, so that a test suite can supply a test manager instead.
    That code is a `Tasks` object, a Django backend, or any user of the default manager."""

    name: Hashable
    #: the application's real storage: an open manager, or the `storage` argument for opening one
    storage: object
    config: ManagerConfig | None
    #: the queues that the application has handlers for; `None` for any queue
    queues: Collection[str] | None = ()
    #: takes names of queues, and returns their `TaskWorkers`
    make_workers: Callable[..., Any] = list


running_suites: list[Callable[[Application], lazy_types.QueueManager]] = []
"""One function for each running test suite, innermost last. The function returns the test manager
for an application. Code that adds a job reads this list directly to see whether a suite runs, which
is cheaper than calling a function."""

replaced: WeakKeyDictionary[object, Hashable] = WeakKeyDictionary()
"""Maps each test manager to the key of the real storage that it replaces. An application may keep a
test manager after its test, as `Tasks(other_tasks.manager)` does. The key lets a later test give
that application the new test manager for the same storage."""

real_managers: WeakSet[object] = WeakSet()
"""The managers that applications have used, possibly including test managers. The set serves to
warn when a test adds a job to the real storage. That can happen if `conftest.py` or a Django app
imports a module before the suite begins, so that the module gets a real manager."""

redirects_queues = False
"""Whether the test suite also redirects global `Queue` objects, which outlive a test, to each
test's harness; see `testing/queue_redirection.py`."""

_REMEDY = (
    "create it in the function that uses it, or add the pytest plugin "
    "bunqueue_py.testing.global_queues (for Django's runners, set BUNQUEUE_GLOBAL_QUEUES = True)"
)


def manager_for(application: Application) -> lazy_types.QueueManager:
    """Returns the manager that the running suite gives the application in place of its own."""
    return running_suites[-1](application)


def check_global_queue(name: str, manager: object) -> bool:
    """Returns whether a new `Queue` may outlive a test, as a module's global variable does. With
    `redirects_queues`, the test suite points such a queue at each test's `Harness`. Without that
    option, this function warns if an import creates the `Queue` while a suite runs."""
    if not running_suites:
        return True
    caller = sys._getframe(2)  # the caller of `Queue`
    # A doctest, or a script that a test runs, is top-level code too, but it ends with its test.
    is_script = caller.f_globals.get("__name__") == "__main__"
    is_doctest = caller.f_code.co_filename.startswith("<doctest ")
    is_import = caller.f_code.co_name == "<module>" and not is_script and not is_doctest
    if is_import and manager in replaced and not redirects_queues:
        warnings.warn(
            f"Queue({name!r}) is created at import, so it cannot use the harness of each test, and "
            f"tests will not see its jobs or limits: {_REMEDY}",
            RuntimeWarning,
            stacklevel=3,
        )
    return is_import or manager in replaced


def warn_of_real_queue(name: str, manager: Any) -> None:
    """Warns if a test adds a job to the real storage, through a `Queue` that was created before the
    suite began. Only an add causes the warning, because many suites never use such a queue, or mock
    it."""
    from bunqueue_py.storage.choice import checked_storage

    if manager not in real_managers or manager.backend.is_harness:
        return
    if checked_storage(manager._source) is not None:
        warnings.warn(
            f"a test adds a job to the real queue, because Queue({name!r}) is created at import "
            f"and cannot use the harness of each test: {_REMEDY}",
            RuntimeWarning,
            stacklevel=level_of_application(),
        )
