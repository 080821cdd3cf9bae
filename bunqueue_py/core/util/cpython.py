"""The package's uses of CPython's private names, and of its garbage collector.

Any release of Python may change these names. Several functions then fall back silently, so
`tests/platforms/test_cpython.py` checks each function on every supported version.

This module is part of `import bunqueue_py`. It looks asyncio, `concurrent.futures` and
`multiprocessing` up in `sys.modules`, so that a program without them never imports them.
"""

from __future__ import annotations

import atexit
import gc
import json.encoder
import sys
import threading
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from types import FrameType
from typing import TYPE_CHECKING, Any, NamedTuple, TypeVar

if TYPE_CHECKING:
    from asyncio import AbstractEventLoop, Future, Handle, Task


_POOL_MODULES = ("concurrent.futures.thread", "concurrent.futures.process")


# -- asyncio ---------------------------------------------------------------------------------------


def running_loop() -> AbstractEventLoop | None:
    """The event loop that runs on this thread, if any. Never imports asyncio: that takes long, and
    Ctrl-C in between leaves it broken. Another thread may be importing it right now."""
    ask = getattr(sys.modules.get("asyncio.events"), "_get_running_loop", None)
    return None if ask is None else ask()


def awaited_future(task: Task[Any] | None) -> Future[Any] | None:
    """The future that the task is suspended on, if any."""
    return getattr(task, "_fut_waiter", None)


def raced_futures(task: Task[Any]) -> Collection[Future[Any]]:
    """The futures of the `asyncio.wait(FIRST_COMPLETED)` that the task is in, if any."""
    asyncio = sys.modules["asyncio"]
    coroutine: Any = task.get_coro()
    while (frame := getattr(coroutine, "cr_frame", None)) is not None:
        if frame.f_code is asyncio.wait.__code__:
            given = frame.f_locals
            futures: Collection[Future[Any]] = given["fs"]
            return futures if given["return_when"] == asyncio.FIRST_COMPLETED else ()
        coroutine = coroutine.cr_await
    return ()


def pending_handles(loop: Any) -> list[Handle]:
    """The loop's ready callbacks and its timers. Raises `AttributeError` for a loop that is not
    asyncio's own, such as uvloop's."""
    return [*loop._ready, *loop._scheduled]


def has_files_or_executor(loop: Any) -> bool:
    """Whether the loop watches a file or has used its default executor. Raises `AttributeError` for
    a loop that is not asyncio's own."""
    selector = loop._selector
    # Windows' default loop has a proactor instead. Both always watch the loop's own socket.
    watched = selector.get_map() if hasattr(selector, "get_map") else selector._cache
    return loop._default_executor is not None or len(watched) > 1


def is_timeout_of(timer: Any, tasks: Collection[Any]) -> bool:
    """Whether the timer is that of an `asyncio.wait_for` or `asyncio.timeout` around one of the
    tasks."""
    callback = timer._callback
    if getattr(callback, "__name__", None) == "_on_timeout":
        return getattr(callback.__self__, "_task", None) in tasks
    # Before Python 3.12, the timer and a done callback of the task both call `_release_waiter` with
    # the same argument.
    return getattr(callback, "__name__", None) == "_release_waiter" and any(
        getattr(when_done, "args", None) == timer._args
        for task in tasks
        for when_done, _ in task._callbacks or ()
    )


# -- json ------------------------------------------------------------------------------------------


def c_json_encoder(
    default: Callable[[Any], object], *, ensure_ascii: bool, allow_nan: bool
) -> Callable[[Any, int], Iterable[str]] | None:
    """A reusable encoder of compact JSON, or `None` if the interpreter has none in C.
    `encode(value, 0)` returns the pieces of the text, and does not check for cycles."""
    make = getattr(json.encoder, "c_make_encoder", None)
    quote_name = "c_encode_basestring_ascii" if ensure_ascii else "c_encode_basestring"
    quote = getattr(json.encoder, quote_name, None)
    if make is None or quote is None:
        return None
    # The arguments are: markers, default, encoder, indent, key_separator, item_separator,
    # sort_keys, skipkeys and allow_nan.
    encode: Callable[[Any, int], Iterable[str]] = make(
        None, default, quote, None, ":", ",", False, False, allow_nan
    )
    return encode


def json_scanner(decoder: json.JSONDecoder) -> Callable[[str, int], tuple[Any, int]]:
    """The decoder without its wrappers. `scan(text, start)` returns a value and the index of its
    end, and raises `StopIteration` if no value begins at `start`."""
    return decoder.scan_once  # type: ignore[attr-defined, no-any-return]


# -- pools -----------------------------------------------------------------------------------------


def pool_thread_has_tasks(thread: threading.Thread, top: FrameType | None) -> bool | None:
    """Whether a thread of a `concurrent.futures` pool has tasks, or `None` for any other thread.
    `top` is the thread's innermost frame."""
    frame = top
    while frame is not None and frame.f_globals.get("__name__") not in _POOL_MODULES:
        frame = frame.f_back
    if frame is None:
        return None
    if hasattr(thread, "pending_work_items"):  # The thread manages a pool of processes.
        return bool(thread.pending_work_items)
    # An idle thread of a pool waits in the function `_worker`.
    return frame is not top or frame.f_code.co_name != "_worker"


def thread_pools_are_shut_down() -> bool:
    """Whether the main thread has ended, and Python has shut down every `ThreadPoolExecutor`."""
    return getattr(sys.modules.get("concurrent.futures.thread"), "_shutdown", False)


class OpenPool(NamedTuple):
    """A `multiprocessing.Pool`, with the reading end and the read lock of its queue of tasks."""

    reader: Any
    lock: Any
    has_tasks: bool


def open_pools() -> list[OpenPool]:
    """Returns each open `multiprocessing.Pool`. There is no public list of pools, so this searches
    their finalizers. If Python changes these private names, no pool is found."""
    util = sys.modules.get("multiprocessing.util")
    pools = []
    for finalizer in getattr(util, "_finalizer_registry", {}).copy().values():
        with suppress(AttributeError, TypeError, ValueError):
            if finalizer._callback.__qualname__ == "Pool._terminate_pool":
                _, queue, *_, tasks = finalizer._args
                pools.append(OpenPool(queue._reader, queue._rlock, bool(tasks)))
    return pools


# -- the end of the program ------------------------------------------------------------------------


def register_threading_exit(function: Callable[[], object]) -> None:
    """Has Python call the function when the main thread has ended, before it waits for the other
    threads. `concurrent.futures` shuts its pools down this way. The last function registered is
    called first. Raises `RuntimeError` if the main thread has already ended."""
    threading._register_atexit(function)  # type: ignore[attr-defined]


def run_threading_exits() -> None:
    """Calls the exit functions that are registered with `threading` now, and unregisters them."""
    functions = getattr(threading, "_threading_atexits", [])
    while functions:
        functions.pop()()


def run_atexit_functions() -> None:
    """Calls the functions of `atexit` now, and unregisters them."""
    atexit._run_exitfuncs()


def multiprocessing_exit_function() -> Callable[[], None] | None:
    """The `atexit` function with which `multiprocessing` waits for its children, or `None` if the
    program has not imported that part of `multiprocessing`."""
    util = sys.modules.get("multiprocessing.util")
    return None if util is None else util._exit_function


# -- the garbage collector -------------------------------------------------------------------------


_T = TypeVar("_T")


def call_with_collector_paused(function: Callable[..., _T], *args: Any) -> _T:
    """Stops the garbage collector while the function creates very many objects. It would examine
    all of them again and again, which takes longer than creating them.

    Not a context manager: leaving one creates an object, which starts the collector before the
    caller can drop the objects that it does not need.
    """
    ran = gc.isenabled()
    try:
        # Disable the collector inside the `try`, so that Ctrl-C cannot leave it disabled. Do so
        # only if it was enabled: another thread that had disabled it may have enabled it by now,
        # and this thread would not enable it again.
        if ran:
            gc.disable()
        return function(*args)
    finally:
        if ran:
            gc.enable()
