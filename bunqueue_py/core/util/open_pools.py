"""Lets a `multiprocessing.Pool` end after a signal has killed its processes.

An idle process of a pool holds the lock of the pool's queue. SIGTERM to every process of a
service kills that process, and the pool can then neither work nor end until the lock is released.
"""

from __future__ import annotations

from contextlib import suppress
from functools import partial

from bunqueue_py.core.util import cpython
from bunqueue_py.core.util.threads import spawn

_DEAD_LOCK_S = 0.4
"""If a message stays unread in a pool's queue for this long, the process that holds the queue's
lock is considered dead. This time must be well below the time after which a stopping worker process
is killed."""
_POLL_S = 0.002


def open_pools_have_tasks() -> bool:
    """Whether an open `multiprocessing.Pool` has unfinished tasks. A task whose process was killed
    never finishes, so `Pool.join` would wait forever."""
    return any(pool.has_tasks for pool in cpython.open_pools())


def unlock_killed_pools() -> None:
    """For each open `multiprocessing.Pool`, starts a thread that releases the lock of the pool's
    queue if a killed process holds that lock. Otherwise the pool could never end."""
    for pool in cpython.open_pools():
        spawn("pool-lock", partial(_release_dead_lock, pool))


def _release_dead_lock(pool: cpython.OpenPool) -> None:
    with suppress(OSError, ValueError):  # The pool has ended.
        pool.reader.poll(None)
        # A message is waiting in the pool's queue. If the process that holds the lock is alive, it
        # now reads the message and releases the lock. If neither happens, that process is dead.
        for _ in range(round(_DEAD_LOCK_S / _POLL_S)):
            if pool.lock.acquire(timeout=_POLL_S):
                break
            if not pool.reader.poll():
                return
        pool.lock.release()
