"""Keeps a `multiprocessing.Pool` that is still open from blocking Python's exit.

An idle process of a pool holds the lock of the pool's queue. SIGTERM to every process of a service
kills that process, and the pool's finalizer would then wait for the lock forever.
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable

from bunqueue_py._util.threads import spawn

_LOCK_S = 0.25
"""How long the exit waits for a pool's lock. `multiprocessing` then terminates the pool's
processes. This must be well below the time after which a stopping worker process is killed."""


def limit_exit_of_open_pools() -> None:
    """Makes the exit call the finalizer of each pool on a thread. Pools stay usable until then."""
    util = sys.modules.get("multiprocessing.util")
    # There is no public list of pools. If these names change, no pool is found.
    for key, finalizer in getattr(util, "_finalizer_registry", {}).copy().items():
        callback = getattr(finalizer, "_callback", None)
        if getattr(callback, "__qualname__", None) == "Pool._terminate_pool":
            _call_on_thread_at_exit(finalizer, priority=key[0] + 1)


def _call_on_thread_at_exit(finalizer: Callable[[], object], priority: int) -> None:
    from multiprocessing.util import Finalize

    is_exiting = threading.Event()

    def finalize() -> None:
        is_exiting.wait()
        finalizer()  # A finalizer runs only once, so the main thread skips it afterwards.

    def wait() -> None:
        is_exiting.set()
        thread.join(_LOCK_S)
        if not _waits_for_lock(finalizer):
            thread.join()  # A second SIGTERM would interrupt the clean-up in the pool's processes.

    thread = spawn("pool-exit", finalize)  # Python starts no threads in an `atexit` function.
    Finalize(None, wait, exitpriority=priority)


def _waits_for_lock(finalizer: object) -> bool:
    """The finalizer's arguments include the pool's threads. The finalizer tells the last of these
    to stop when it has got the lock."""
    arguments = getattr(finalizer, "_args", None) or ()
    return any(getattr(argument, "_state", None) == "RUN" for argument in arguments)
