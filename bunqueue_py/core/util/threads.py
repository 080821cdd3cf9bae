"""Starts and finds the library's threads."""

from __future__ import annotations

import os
import sys
import threading
import traceback
from collections.abc import Callable
from contextvars import Context
from types import TracebackType
from typing import Any

from bunqueue_py.core.clock import wait_in_steps
from bunqueue_py.core.util import forks


class LibraryThread(threading.Thread):
    """A thread that this package has started. Its flags say when it may wait for the disk; its name
    is only for people who read a traceback."""

    never_waits = False
    """The thread does not wait for a commit even if the journal is full. No caller depends on its
    changes, and a slow disk must not stop heartbeats."""
    serves_application = False
    """The thread makes blocking calls for the application's coroutines. So it waits for a storage
    that is behind, as a thread of the application would."""
    slot: Any = None
    """If the thread runs the handlers of a worker: its `Slot`, a class of a higher layer."""
    clean_up: Callable[[], None] | None = None
    """Called on the thread when its work has ended."""

    def run(self) -> None:
        try:
            super().run()
        finally:
            if self.clean_up is not None:
                self.clean_up()


def library_thread() -> LibraryThread | None:
    """Returns the current thread if this package has started it."""
    thread = threading.current_thread()
    return thread if isinstance(thread, LibraryThread) else None


def spawn(
    name: str,
    target: Callable[[], object],
    *,
    never_waits: bool = False,
    serves_application: bool = False,
    slot: object = None,
) -> threading.Thread:
    """Starts a daemon thread named `bunqueue-<name>` and returns it. `LibraryThread` explains the
    keywords.

    If this raises, because of Ctrl-C for example, `target` is not called: the caller has no thread
    to join then, and a second attempt would start a second one.
    """
    wanted: list[bool] = []
    go_ahead = threading.Lock()
    go_ahead.acquire()

    def run() -> None:
        go_ahead.acquire()
        if wanted:
            # Use an empty context. A free-threaded Python would pass on the caller's context
            # variables, and so the caller's transaction.
            Context().run(target)

    thread = LibraryThread(target=run, name=f"bunqueue-{name}", daemon=True)
    thread.never_waits = never_waits
    thread.serves_application = serves_application
    thread.slot = slot
    try:
        thread.start()
        wanted.append(True)
    except BaseException:
        wanted.clear()
        go_ahead.release()
        raise
    go_ahead.release()
    return thread


class ExitForkedChild:
    """Context manager around the call of a handler or listener. If that forks, and the child
    returns from the call too, the child exits here: it would go on as a copy of its parent, and
    report the job's outcome a second time."""

    __slots__ = ("_before",)

    def __enter__(self) -> None:
        self._before = forks.generation

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        # `GeneratorExit` means that a child which was forked elsewhere is collecting this coroutine
        # as garbage. That child must not exit.
        if forks.generation == self._before or kind is GeneratorExit:
            return
        # the exit status that Python itself would use
        status = 0 if error is None else 1
        if isinstance(error, SystemExit):
            status = error.code if isinstance(error.code, int) else int(error.code is not None)
        elif error is not None:
            traceback.print_exception(kind, error, trace)
        flush_output()
        os._exit(status & 0xFF)


def flush_output() -> None:
    """Flushes the standard output and the standard error output."""
    for stream in (sys.stdout, sys.stderr):
        try:
            stream.flush()
        except Exception:  # The application may have replaced the stream, or set it to None.
            pass


def wait_for_event(event: threading.Event, timeout_s: float | None) -> bool:
    """Like `event.wait`, but Ctrl-C always interrupts it."""
    return wait_in_steps(event.wait, timeout_s)


def join_thread(thread: threading.Thread, timeout_s: float | None) -> bool:
    """Like `thread.join`, but Ctrl-C always interrupts it. Returns whether the thread has ended."""

    def join(seconds: float) -> bool:
        thread.join(seconds)
        return not thread.is_alive()

    return wait_in_steps(join, timeout_s)


def on_main_thread() -> bool:
    """Whether this is the main thread, the only one that Ctrl-C interrupts."""
    return threading.current_thread() is threading.main_thread()
