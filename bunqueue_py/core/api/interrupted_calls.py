"""Finds out whether a signal handler or a finalizer has interrupted a call that holds a lock.

Python runs both on the interrupted thread. If they waited for that lock, as `close()` would, the
thread would wait for itself forever.
"""

from __future__ import annotations

import sys
from itertools import dropwhile
from traceback import walk_stack
from types import FrameType
from typing import TYPE_CHECKING

from bunqueue_py.core.engine.interface import Engine
from bunqueue_py.core.util.locks import may_hold_engine_lock

if TYPE_CHECKING:
    from bunqueue_py.core.api.closing import WorkersClosing

_CO_VARARGS = 4  # Importing `inspect` for this flag would slow down every start.


def interrupts_locked_call(handler_package: str | None) -> bool:
    """Whether the caller is a signal handler or finalizer that has interrupted library code, which
    may hold a lock or be closing already. Searches this thread's stack for a frame of such code.

    The search stops at a frame of `handler_package`. That is the testing kit, which runs job
    handlers inside engine calls, but only while those calls hold no lock.

    A flag cannot replace the search: it would have to be set and cleared in every call, and a
    signal can arrive between taking a lock and setting the flag.
    """
    unchecked: list[FrameType] = []
    frame: FrameType | None = sys._getframe(2)
    while frame is not None:
        module = _module_of(frame)
        if may_hold_engine_lock(module):
            return True
        if handler_package is not None and module.startswith(handler_package):
            return False
        if not module.startswith("bunqueue_py."):
            unchecked.append(frame)
        elif any(_has_interrupted(each, module) for each in unchecked):
            # The rest of the library also calls the application's code in the ordinary way.
            return True
        else:
            unchecked.clear()
        frame = frame.f_back
    return False


def may_wait_for_close(engine: Engine, closing: WorkersClosing) -> bool:
    """Whether a caller for which `interrupts_locked_call` is true can wait while another thread
    closes. That holds for a signal handler in a connected process, unless it has interrupted the
    code of a worker, such as another close."""
    frames = (frame for frame, _ in walk_stack(sys._getframe()))
    for frame in dropwhile(lambda each: _module_of(each).startswith("bunqueue_py."), frames):
        module = _module_of(frame)
        is_locked = may_hold_engine_lock(module) or module.startswith("bunqueue_py.core.workers.")
        if is_locked or frame.f_code.co_name == "__del__":
            return False
    return not closing.waits_for_caller(with_lifespans=True) and engine.serves_other_threads()


def _module_of(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__"))


def _has_interrupted(frame: FrameType, module: str) -> bool:
    """Whether the frame is that of a signal handler, which gets the frame below it as an argument,
    or that of a finalizer in a call to the owner of a shared file."""
    code = frame.f_code
    if code.co_name == "__del__":
        return module.startswith("bunqueue_py.share.")
    has_varargs = bool(code.co_flags & _CO_VARARGS)
    if code.co_argcount < 2 and not has_varargs:
        return False
    count = code.co_argcount + code.co_kwonlyargcount + has_varargs
    variables = frame.f_locals
    arguments = [variables.get(name) for name in code.co_varnames[:count]]
    if has_varargs and type(arguments[-1]) is tuple:
        arguments += arguments[-1]
    return any(each is frame.f_back for each in arguments)
