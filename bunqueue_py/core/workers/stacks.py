"""Reads the stack trace of a running handler.

Reading a stack does no I/O. So it may be done under a lock, before the handler can react to its
timeout. The result has only file names, line numbers and function names, and keeps no frame
objects or local variables alive.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Awaitable, Sequence
from itertools import dropwhile
from traceback import format_list
from types import FrameType
from typing import Any

from bunqueue_py.core.model.tracebacks import is_caller
from bunqueue_py.core.util.cpython import call_with_collector_paused

Stack = Sequence[tuple[str, int, str]]
"""The file, line and function of each call, the outermost first."""

_MAX_FRAMES = 100

_awaited: dict[int | None, tuple[Awaitable[Any], int]] = {}
"""For each thread that waits for an async handler: the handler, and the thread of its loop."""


async def awaited_for_thread(thread_id: int, handler: Awaitable[Any]) -> Any:
    """Awaits the handler, for which the thread `thread_id` waits. Meanwhile,
    `stack_of_thread(thread_id)` returns the handler's stack instead of the thread's own."""
    # Save the thread's current entry, to restore it later. Calls can be nested: a handler that
    # advances the clock of a `Harness` lets other handlers run on the same thread.
    outer = _awaited.get(thread_id)
    _awaited[thread_id] = handler, threading.get_ident()
    try:
        return await handler
    finally:
        if outer is None:
            _awaited.pop(thread_id, None)
        else:
            _awaited[thread_id] = outer


def stack_of_thread(thread_id: int | None) -> Stack:
    awaited = _awaited.get(thread_id)
    return _calls_on(thread_id) if awaited is None else stack_of_coroutine(*awaited)


def _calls_on(thread_id: int | None) -> Stack:
    # Pause the garbage collector. In Python 3.11, reading `f_back` can start a collection, which
    # may let the inspected thread run. Python crashes if that thread then leaves the frame being
    # read.
    frames = call_with_collector_paused(_frames_of, thread_id)
    # Drop the outermost frames, which only start the thread, the process or the event loop.
    return _from_application(list(dropwhile(_is_outside_worker, reversed(frames))))


def _frames_of(thread_id: int | None) -> list[FrameType]:
    frames = []
    frame = sys._current_frames().get(thread_id or 0)
    while frame is not None:
        frames.append(frame)
        frame = frame.f_back
    return frames


def _is_outside_worker(frame: FrameType) -> bool:
    module = str(frame.f_globals.get("__name__"))
    return not module.startswith(("bunqueue_py.core.workers.", "bunqueue_py.processes."))


def stack_of_coroutine(coroutine: Any, loop_thread_id: int | None) -> Stack:
    """Returns the coroutine's chain of `await`. If the coroutine is running, and so blocks its
    event loop, returns the stack of the loop's thread instead."""
    if getattr(coroutine, "cr_running", False):
        return _calls_on(loop_thread_id)
    # Pause the garbage collector, since a collection may let the loop's thread run. Python 3.11
    # crashes if the coroutine ends while `cr_frame` is being read.
    return _from_application(call_with_collector_paused(_awaiting_frames, coroutine))


def _awaiting_frames(coroutine: Any) -> list[FrameType]:
    frames = []
    while frame := getattr(coroutine, "cr_frame", None) or getattr(coroutine, "gi_frame", None):
        frames.append(frame)
        coroutine = getattr(coroutine, "cr_await", None) or getattr(coroutine, "gi_yieldfrom", None)
    return frames


def _from_application(frames: list[FrameType]) -> Stack:
    return [
        (frame.f_code.co_filename, frame.f_lineno or 0, frame.f_code.co_name)
        for frame in list(dropwhile(is_caller, frames))[-_MAX_FRAMES:]
    ]


def stack_lines(stack: Stack) -> list[str]:
    """Formats the stack like a traceback. This reads source files, so no lock may be held."""
    calls = [(file, line, function, None) for file, line, function in stack]
    return "".join(format_list(calls)).splitlines()
