"""How the Harness runs coroutine handlers, and which thread runs a handler in a Django test."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from concurrent.futures import Future
from contextvars import copy_context
from functools import partial
from importlib import import_module
from typing import Any

from bunqueue_py._util.callers import in_django_test
from bunqueue_py._util.threads import join_thread, running_loop, spawn
from bunqueue_py.workers.event_loop import end_remaining_work


class SteppedLoop:
    """A `SharedLoop` that runs only during `run`."""

    def __init__(self) -> None:
        self.loop = asyncio.new_event_loop()

    def run(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        # A handler that waits for another job blocks this loop, so that job needs its own loop.
        if self.loop.is_running():
            return run_on_new_loop(coroutine)
        if in_django_test():
            return on_djangos_thread(partial(self._run_beside_django, coroutine))
        return _outside_of_loop(partial(self.loop.run_until_complete, coroutine))

    def _run_beside_django(self, coroutine: Coroutine[Any, Any, Any]) -> Any:
        """Runs the loop on another thread. Meanwhile `async_to_sync` has this thread, which has the
        test's transaction, run the queries of the async ORM."""
        sync = import_module("asgiref.sync")

        async def run() -> Any:
            threads = sync.AsyncToSync.loop_thread_executors
            threads[self.loop] = sync.AsyncToSync.executors.current
            try:
                return await asyncio.to_thread(self.loop.run_until_complete, coroutine)
            finally:
                del threads[self.loop]

        return sync.async_to_sync(run, force_new_loop=True)()

    def close(self) -> None:
        if not self.loop.is_running():
            _outside_of_loop(partial(end_remaining_work, self.loop))
            self.loop.close()


def run_on_new_loop(coroutine: Coroutine[Any, Any, Any]) -> Any:
    """Runs the coroutine to its end, and returns its result or raises its error."""
    loop = SteppedLoop()
    try:
        return loop.run(coroutine)
    finally:
        loop.close()


def on_djangos_thread(function: Callable[[], Any]) -> Any:
    """Calls the function. Django refuses queries on the thread of an event loop, so in an async
    Django test the call goes to the thread on which `sync_to_async` runs the test's own queries."""
    loop = running_loop()
    if loop is None or not in_django_test():
        return function()
    sync = import_module("asgiref.sync")
    executor = sync.AsyncToSync.loop_thread_executors.get(loop)
    executor = executor or sync.SyncToAsync.single_thread_executor
    return executor.submit(copy_context().run, function).result()


def _outside_of_loop(function: Callable[[], Any]) -> Any:
    """Calls the function. If an event loop runs on this thread, calls it on another thread."""
    if running_loop() is None:
        return function()
    outcome: Future[Any] = Future()

    def run() -> None:
        try:
            outcome.set_result(function())
        except BaseException as error:  # A handler may raise anything.
            outcome.set_exception(error)

    join_thread(spawn("harness-loop", partial(copy_context().run, run)), None)
    return outcome.result()
