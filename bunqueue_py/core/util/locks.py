"""Locks with a fixed order.

A thread that holds a lock may only take one of a higher rank:

| rank  | lock                                  | may be held while taking          |
| ----- | ------------------------------------- | --------------------------------- |
| 10    | manager lifecycle                     | all below                         |
| 20    | one worker's own state                | leaves only                       |
| 40    | loading jobs that only the file has   | shards, leaves, a connection      |
| 50    | the storage writer's commit           | shards, leaves, a connection      |
| 100+i | shard i                               | shards of a higher number, leaves |
| 1000  | leaves: stores, buffers, loops        | nothing                           |
| 1020  | an SQLite connection, a child's pipe  | nothing; taken under 10, 40, 50   |

A lock that is created while the environment variable `BUNQUEUE_CHECK_LOCKS` is 1 checks this at
every use, and raises `LockOrderError`. Otherwise it is a plain `threading.Lock`, or on
Python 3.14 an `InterruptSafeLock`.
"""

from __future__ import annotations

import contextlib
import os
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from itertools import repeat, starmap
from typing import Any, Protocol, TypeVar

from bunqueue_py.core.util import forks

MANAGER = 10
WORKER = 20
RECALL = 40
STORAGE = 50
SHARD = 100
LEAF = 1000
CONNECTION = 1020


_Class = TypeVar("_Class", bound=type)
_locking_modules: set[str] = set()
_locking_packages: list[str] = []


def holds_engine_locks(cls: _Class) -> _Class:
    """Declares that the code in the module of this class may hold a lock that a manager's `close()`
    needs, whatever that code has called; see `interrupts_locked_call`."""
    _locking_modules.add(cls.__module__)
    return cls


def package_holds_engine_locks(package: str) -> None:
    """Declares the same as `holds_engine_locks` for all modules of a package."""
    _locking_packages.append(f"{package}.")


def may_hold_engine_lock(module: str) -> bool:
    return module in _locking_modules or module.startswith(tuple(_locking_packages))


class LockOrderError(RuntimeError):
    """A lock was taken against the table above, or twice by one thread."""


class AnyLock(Protocol):
    """A `threading.Lock` or a `CheckingLock`."""

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool: ...
    def release(self) -> None: ...
    def locked(self) -> bool: ...
    def __enter__(self) -> bool: ...
    def __exit__(self, *args: Any, **options: Any) -> None: ...


class _Held(threading.local):
    def __init__(self) -> None:
        self.locks: list[CheckingLock] = []


_held = _Held()


class CheckingLock:
    """A lock that raises `LockOrderError` when it is taken in the wrong order."""

    __slots__ = ("_inner", "name", "rank")

    def __init__(self, name: str, rank: int) -> None:
        self._inner = threading.Lock()
        self.name = name
        self.rank = rank

    def acquire(self, blocking: bool = True, timeout: float = -1) -> bool:
        held = _held.locks
        if held and blocking:
            last = max(held, key=lambda lock: lock.rank)
            if any(lock is self for lock in held):
                raise LockOrderError(f"{self.name} (rank {self.rank}) is taken twice by one thread")
            if self.rank <= last.rank:
                raise LockOrderError(
                    f"{self.name} (rank {self.rank}) is taken while {last.name} "
                    f"(rank {last.rank}) is held"
                )
            if self.rank >= CONNECTION and last.rank not in (MANAGER, RECALL, STORAGE):
                raise LockOrderError(
                    f"{self.name} is taken while {last.name} (rank {last.rank}) is held: SQLite "
                    "waits for the disk, and nobody may have to wait for that"
                )
            if last.rank == WORKER and self.rank < LEAF:
                raise LockOrderError(
                    f"{self.name} (rank {self.rank}) is taken while {last.name} is held: "
                    "under a worker's own lock only leaves may be taken"
                )
        taken = self._inner.acquire(blocking, timeout)
        if taken:
            held.append(self)
        return taken

    def release(self) -> None:
        held = _held.locks
        if self in held:
            held.remove(self)
        self._inner.release()

    def locked(self) -> bool:
        return self._inner.locked()

    def __enter__(self) -> bool:
        return self.acquire()

    def __exit__(self, *error: object) -> None:
        self.release()

    def __repr__(self) -> str:
        return f"<CheckingLock {self.name} rank {self.rank}>"


class InterruptSafeLock:
    """A `threading.Lock` for Python 3.14, where `with lock:` handles signals after a C method has
    taken the lock but before the block is protected, so that Ctrl-C can keep the lock (CPython
    issue 148874). Signals are not handled after a step of an iterator, or after a Python method
    returns. `__exit__` stays the C method, because a Python method can be interrupted on entry.
    """

    __slots__ = ("__exit__", "_acquisitions", "acquire", "locked", "release")

    def __init__(self) -> None:
        lock = threading.Lock()
        self.acquire = lock.acquire
        self.release = lock.release
        self.locked = lock.locked
        self.__exit__: Any = lock.__exit__
        self._acquisitions = starmap(lock.acquire, repeat(()))

    def __enter__(self) -> bool:
        for taken in self._acquisitions:
            return taken
        raise AssertionError("the iterator is endless")


def make_lock(name: str, rank: int) -> AnyLock:
    """Creates a lock: a plain one, or with `BUNQUEUE_CHECK_LOCKS=1` a `CheckingLock`."""
    if os.environ.get("BUNQUEUE_CHECK_LOCKS") == "1":
        return CheckingLock(name, rank)
    return unranked_lock()


def unranked_lock() -> AnyLock:
    """Creates a lock that Ctrl-C cannot keep, for a `with` that may run on the main thread."""
    return InterruptSafeLock() if sys.version_info[:2] == (3, 14) else threading.Lock()


def make_forks_wait(owner: object, *locks: AnyLock) -> None:
    """Makes `os.fork` wait while another thread holds one of these locks from `make_lock`, for as
    long as `owner` exists. A fork takes them in any order, so it bypasses the check of ranks."""
    forks.wait_for(owner, *map(_unchecked, locks))


class _ForkDelays(threading.local):
    locks: tuple[Any, ...] = ()
    """The locks of the `delaying_forks` blocks that this thread is in."""


_fork_delays = _ForkDelays()


@contextlib.contextmanager
def delaying_forks() -> Iterator[None]:
    """A fork in another thread waits for the end of the block; see `forks.wait_for`."""
    lock = threading.RLock()
    owner = threading.Event()  # Any object will do, if it ends with the block.
    outer = _fork_delays.locks
    try:
        lock.acquire()
        _fork_delays.locks = (*outer, lock)
        forks.wait_for(owner, lock)
        yield
    finally:
        _fork_delays.locks = outer
        with contextlib.suppress(RuntimeError):  # After Ctrl-C, the lock may not be held.
            lock.release()


def let_forks_pass() -> None:
    """Waits while another thread is about to fork, unless the fork is waiting for this thread."""
    if not _fork_delays.locks:
        with forks.pending:
            pass


@contextlib.contextmanager
def allowing_forks() -> Iterator[None]:
    """Suspends `delaying_forks` while this thread waits for another process. The fork may be the
    one that starts that process."""
    with contextlib.ExitStack() as released:
        for lock in _fork_delays.locks:
            lock.release()
            released.callback(lock.acquire)
        released.callback(setattr, _fork_delays, "locks", _fork_delays.locks)
        _fork_delays.locks = ()  # A signal handler may open a manager during the wait.
        yield


def _unchecked(lock: AnyLock) -> Any:
    return lock._inner if isinstance(lock, CheckingLock) else lock


def contention(lock: AnyLock) -> Callable[[], bool]:
    """Returns a function that says, without blocking, whether some thread has the lock.

    `lock.locked()` would miss a thread that has just got the lock and still waits for the GIL.
    """
    return partial(_is_taken, _unchecked(lock))


def _is_taken(lock: Any) -> bool:
    """Tries to take the lock without blocking, and releases it at once.

    The plain form is `if lock.acquire(False): lock.release()`. But Ctrl-C can arrive between any
    two Python calls, and the lock would then stay locked for ever. `filter` and `map` are lazy and
    written in C, so `list` makes both calls without running Python code in between. The release is
    `__exit__(False, None, None)`, because `map` must pass it an argument and `release` takes none.
    """
    successful_tries = filter(lock.acquire, [False])  # calls `lock.acquire(False)`
    releases = map(lock.__exit__, successful_tries, [None], [None])
    return not list(releases)


def check_no_lock_held() -> None:
    """Raises `LockOrderError` if this thread holds a `CheckingLock`. Called before user code runs,
    which could wait for a thread that needs that lock."""
    if _held.locks:
        names = ", ".join(lock.name for lock in _held.locks)
        raise LockOrderError(f"foreign code is about to run while {names} is held")


def check_lock_held(lock: AnyLock) -> None:
    """Raises `LockOrderError` if `lock` is a `CheckingLock` that this thread does not hold."""
    if isinstance(lock, CheckingLock) and lock not in _held.locks:
        raise LockOrderError(f"{lock.name} must be held here")
