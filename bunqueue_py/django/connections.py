"""Django's rule for database connections in a request, applied to handlers and listeners.

Before a request, Django clears its query log. Before and after the request, it closes each
connection that is broken, has the wrong autocommit mode, or is older than `CONN_MAX_AGE`. Closing
returns a pooled connection to its pool. Unlike Django, this module leaves a connection alone
inside `atomic`. Callers do not apply the rule on the application's threads, such as that of a
`Harness`.

Django is looked up in `sys.modules`, so that a program without Django imports nothing of it.
"""

from __future__ import annotations

import sys
from collections.abc import Awaitable, Callable
from contextlib import suppress
from importlib import import_module
from math import inf
from typing import Any

from bunqueue_py.core.clock import elapsed
from bunqueue_py.core.util.cpython import running_loop
from bunqueue_py.core.util.threads import library_thread

SETTINGS = "DJANGO_SETTINGS_MODULE"
BUSY_S = 0.1
"""The longest time, in seconds, that a coroutine handler is delayed while stale connections are
closed on the thread that `sync_to_async` uses."""

#: One token for each running coroutine handler. All these handlers share the connections of the one
#: thread on which `sync_to_async` runs their queries.
_async_runs: set[object] = set()


def is_set_up() -> bool:
    """Returns whether `django.setup()` has finished."""
    return getattr(getattr(sys.modules.get("django.apps"), "apps", None), "ready", False)


def like_a_request(fn: Callable[..., Any]) -> Callable[..., Any]:
    """Wraps a function so that the calling thread's stale Django connections are closed before and
    after each call, as for a request. A thread of this package also closes its connections when it
    ends."""

    def call(*arguments: Any) -> Any:
        if (thread := library_thread()) is not None:
            thread.clean_up = _close_connections_of_thread
        connections = _connections_of_thread()
        _clear_query_logs(connections)
        _close_stale(connections, by_age=True)
        try:
            return fn(*arguments)
        finally:
            _close_stale(_connections_of_thread(), by_age=True)

    return call


def like_an_async_request(handler: Callable[[Any], Any]) -> Callable[[Any], Awaitable[Any]]:
    """Wraps a coroutine handler so that stale Django connections are closed before and after each
    call, on the thread that `sync_to_async` uses. All coroutine handlers share these connections.
    So `CONN_MAX_AGE` is enforced only while none of them runs, since one may be reading a
    cursor."""
    import asyncio

    #: the connections of the thread of `sync_to_async`; `None` until `close_on_thread` has run
    known: list[Any] | None = None
    #: The asyncio tasks whose `close_on_thread` call has not begun yet. Each value is the time from
    #: which that call counts as overdue.
    waiting: dict[object, float] = {}

    def close_on_thread(task: object) -> None:
        nonlocal known
        waiting.pop(task, None)
        if known is None:
            known = _all_connections()
        _close_stale(_connections_of_thread(), by_age=not _async_runs)

    async def request_close() -> None:
        task = asyncio.current_task()
        waiting[task] = elapsed.monotonic() + BUSY_S
        try:
            with suppress(RuntimeError):  # Python has shut down its thread pools.
                await import_module("asgiref.sync").sync_to_async(close_on_thread)(task)
        finally:
            waiting.pop(task, None)

    async def close() -> None:
        if not _has_connections():
            return
        if known is not None and not _maybe_stale(known, by_age=not _async_runs):
            return
        # Skip this close if an earlier one has already waited `BUSY_S` for the thread of
        # `sync_to_async`. A slow call may occupy that thread, and this handler may never need it.
        # The thread runs calls in order, so the earlier close precedes this handler's queries.
        if min(waiting.copy().values(), default=inf) <= elapsed.monotonic():
            return
        task = asyncio.create_task(request_close())
        await asyncio.wait([task], timeout=BUSY_S)
        if task.done():
            task.result()

    async def run(job: Any) -> Any:
        token = object()
        _async_runs.add(token)
        try:
            return await handler(job)
        finally:
            _async_runs.discard(token)

    async def call(job: Any) -> Any:
        await close()
        _clear_query_logs(known or [])
        try:
            result = await run(job)
        # A cancellation is not caught, because a cancelled run must end at once. The next run then
        # closes the connections.
        except Exception:
            await close()
            raise
        await close()
        return result

    return call


def _has_connections() -> bool:
    # This module calls `connections.all(initialized_only=True)`, which needs Django 4.1.
    return is_set_up() and "django.db" in sys.modules and sys.modules["django"].VERSION >= (4, 1)


def _connections_of_thread() -> list[Any]:
    """Returns the connections that this thread has used. Returns none on an event loop, where
    Django forbids using them."""
    if not _has_connections() or running_loop() is not None:
        return []
    return list(sys.modules["django.db"].connections.all(initialized_only=True))


def _close_connections_of_thread() -> None:
    """Closes the Django connections of a thread that is ending. Otherwise they would stay open
    until a full garbage collection."""
    for connection in _connections_of_thread():
        # Leave a shared connection open. A test may have lent it to this thread, and still need it.
        if not connection.allow_thread_sharing:
            with suppress(sys.modules["django.db"].Error, RuntimeError):
                connection.close()


def _all_connections() -> list[Any]:
    """Returns this thread's connection for each database, without opening any."""
    connections = sys.modules["django.db"].connections
    found = []
    for alias in connections:
        with suppress(Exception):  # The project may lack the driver of an unused database.
            found.append(connections[alias])
    return found


def _clear_query_logs(connections: list[Any]) -> None:
    for connection in connections:
        if not connection.in_atomic_block:
            connection.queries_log.clear()


def _has_wrong_autocommit(connection: Any) -> bool:
    return bool(connection.autocommit != connection.settings_dict["AUTOCOMMIT"])


def _maybe_stale(connections: list[Any], *, by_age: bool) -> list[Any]:
    """Returns the connections that may have to be closed. Any thread may call this."""
    idle = [
        each for each in connections if each.connection is not None and not each.in_atomic_block
    ]
    for connection in idle:
        # With `CONN_HEALTH_CHECKS`, clearing this flag makes Django test the connection before its
        # next use.
        connection.health_check_done = False
    return [each for each in idle if by_age or each.errors_occurred or _has_wrong_autocommit(each)]


def _close_stale(connections: list[Any], *, by_age: bool) -> None:
    for connection in _maybe_stale(connections, by_age=by_age):
        # Errors can be ignored, because Django discards the connection even if closing it fails.
        # pytest-django raises `RuntimeError` if the current test may not use the database.
        with suppress(sys.modules["django.db"].Error, RuntimeError):
            if by_age or _has_wrong_autocommit(connection):
                connection.close_if_unusable_or_obsolete()
            elif connection.is_usable():
                connection.errors_occurred = False
            else:
                connection.close()
