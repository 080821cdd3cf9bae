"""What workers do in a Django project: set Django up, and close its database connections.

Django is looked up in `sys.modules`, so that a program without Django imports nothing of it.
"""

from __future__ import annotations

import logging
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from importlib import import_module
from inspect import iscoroutinefunction
from typing import Any

from bunqueue_py._util.sync import running_loop
from bunqueue_py.job import Job
from bunqueue_py.model.checks import is_function
from bunqueue_py.model.failure import describe
from bunqueue_py.model.import_path import Handler

SETTINGS = "DJANGO_SETTINGS_MODULE"

#: one object for each running coroutine handler. They all share the connections of one thread,
#: because `sync_to_async` runs their queries there
_async_runs: set[object] = set()


def set_up_django() -> None:
    """Calls `django.setup()` if the environment names Django's settings. Raises the errors of the
    installed apps."""
    if not os.environ.get(SETTINGS) or _is_set_up():
        return
    try:
        _ = import_module("django.conf").settings.INSTALLED_APPS
    except Exception as error:  # The application may prepare its settings when it is imported.
        logging.getLogger("bunqueue_py.worker").warning(
            "Django is not set up, because %s=%s cannot be loaded: %s",
            SETTINGS,
            os.environ[SETTINGS],
            describe(error)[0],
        )
    else:
        import_module("django").setup()


def _is_set_up() -> bool:
    return getattr(getattr(sys.modules.get("django.apps"), "apps", None), "ready", False)


def closing_connections(handler: Any) -> Any:
    """Wraps a handler, or each one of a mapping, so that Django's broken connections are closed
    before and after each run. Without Django, returns the handler itself."""
    if "django" not in sys.modules and not os.environ.get(SETTINGS):
        return handler
    if isinstance(handler, Mapping):
        return {name: closing_connections(fn) for name, fn in handler.items()}
    if is_function(iscoroutinefunction, handler):
        return _around_coroutine(handler)

    def call(job: Job | list[Job]) -> Any:
        close_connections(by_age=True)
        try:
            return handler(job)
        finally:
            close_connections(by_age=True)

    return call


def _around_coroutine(handler: Handler) -> Handler:
    #: the connections of the thread of `sync_to_async`; `None` until `close_on_thread` has run
    known: list[Any] | None = None

    def by_age() -> bool:
        # Close by age only if no other run is active, as that run may be reading from a cursor.
        return len(_async_runs) == 1

    def close_on_thread() -> None:
        nonlocal known
        close_connections(by_age())
        if known is None:
            found, connections = [], import_module("django.db").connections
            for alias in connections:
                with suppress(Exception):  # The project may lack the driver of an unused database.
                    found.append(connections[alias])
            known = found

    async def close() -> None:
        # The thread of `sync_to_async` may be busy, so wait for it only when necessary.
        if _has_connections() and (known is None or _maybe_stale(known, by_age())):
            with suppress(RuntimeError):  # Python has shut down its thread pools.
                await import_module("asgiref.sync").sync_to_async(close_on_thread)()

    async def call(job: Job | list[Job]) -> Any:
        _async_runs.add(run := object())
        try:
            await close()
            try:
                result = await handler(job)
            except Exception:  # A cancelled run must end at once; the next run closes connections.
                await close()
                raise
            await close()
            return result
        finally:
            _async_runs.discard(run)

    return call


def _has_connections() -> bool:
    # `close_connections` needs the option `initialized_only`, which Django has since 4.1.
    return _is_set_up() and "django.db" in sys.modules and sys.modules["django"].VERSION >= (4, 1)


def _maybe_stale(connections: list[Any], by_age: bool) -> list[Any]:
    """Returns the connections that may have to be closed. Any thread may call this."""
    idle = [
        each for each in connections if each.connection is not None and not each.in_atomic_block
    ]
    for connection in idle:
        # With `CONN_HEALTH_CHECKS`, Django now tests the connection before its next use.
        connection.health_check_done = False
    return [each for each in idle if by_age or each.errors_occurred]


def close_connections(by_age: bool) -> None:
    """Closes the connections of this thread that are broken or, with `by_age`, too old."""
    if not _has_connections() or running_loop() is not None:
        return
    db = import_module("django.db")
    for connection in _maybe_stale(db.connections.all(initialized_only=True), by_age):
        with suppress(db.Error):  # Django forgets the connection even if closing it fails.
            if by_age:
                connection.close_if_unusable_or_obsolete()
            elif connection.is_usable():
                connection.errors_occurred = False
            else:
                connection.close()
