"""Locks with a fixed order, and the start of threads.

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
import gc
import os
import sys
import threading
import traceback
from collections.abc import Callable, Iterator
from contextvars import Context, copy_context
from functools import partial
from itertools import repeat, starmap
from queue import SimpleQueue
from types import TracebackType
from typing import TYPE_CHECKING, Any, Protocol, TypeVar

from bunqueue_py._util import forks
from bunqueue_py.clock import wait_in_steps

if TYPE_CHECKING:
    import asyncio


MANAGER = 10
WORKER = 20
RECALL = 40
STORAGE = 50
SHARD = 100
LEAF = 1000
CONNECTION = 1020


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


def call_with_collector_paused(function: Callable[..., _T], *args: Any) -> _T:
    """Stops the garbage collector while the function creates very many objects. It would examine
    all of them again and again, which takes longer than creating them.

    Not a context manager: leaving one creates an object, which starts the collector before the
    caller can drop the objects that it does not need.
    """
    ran = gc.isenabled()
    try:
        # Inside the `try`, so that Ctrl-C cannot leave the collector disabled. Only if it was
        # enabled: another thread that had disabled it may have enabled it by now, and this thread
        # would not enable it again.
        if ran:
            gc.disable()
        return function(*args)
    finally:
        if ran:
            gc.enable()


_full_runs = -1


def age_objects() -> None:
    """Moves all objects into the garbage collector's oldest generation, so that its next runs do
    not examine very many new objects that will stay. Garbage among them is only found by a full
    run, so this does nothing unless there was one since the last call."""
    global _full_runs
    runs = gc.get_stats()[-1]["collections"]
    if runs != _full_runs and not gc.get_freeze_count():
        _full_runs = runs
        gc.freeze()
        gc.unfreeze()


def make_lock(name: str, rank: int) -> AnyLock:
    """Creates a lock: a plain one, or with `BUNQUEUE_CHECK_LOCKS=1` a `CheckingLock`."""
    if os.environ.get("BUNQUEUE_CHECK_LOCKS") == "1":
        return CheckingLock(name, rank)
    return InterruptSafeLock() if sys.version_info[:2] == (3, 14) else threading.Lock()


def make_forks_wait(owner: object, *locks: AnyLock) -> None:
    """`forks.wait_for`, for locks of `make_lock`. A fork takes them in any order."""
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


def library_thread() -> LibraryThread | None:
    """Returns the current thread if this package has started it."""
    thread = threading.current_thread()
    return thread if isinstance(thread, LibraryThread) else None


def spawn(
    name: str,
    target: Callable[[], None],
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
            # a free-threaded Python would pass on the caller's context, and so its transaction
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
        # GeneratorExit: the child of another fork collects the coroutine as garbage, and goes on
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


CHILD_NAME = "bunqueue-child"
"""The names of the processes of workers begin with this."""


is_inspecting = threading.Event()
"""Set while a command imports the application to learn its settings. Managers are then inert."""

child_is_ready = threading.Event()
"""Set in a worker's process when it has imported its handlers."""


def in_child_of_worker() -> bool:
    """Whether this process belongs to a worker with `executor="process"`.

    The process is recognized by its name. The answer is needed while `multiprocessing` imports the
    main module, before any code of the worker can set a flag. An environment variable would also
    reach the programs that a handler starts.
    """
    process = sys.modules.get("multiprocessing.process")
    return process is not None and process.current_process().name.startswith(CHILD_NAME)


def running_loop() -> asyncio.AbstractEventLoop | None:
    """The event loop that runs on this thread, if any. Never imports asyncio: that takes long, and
    Ctrl-C in between leaves it broken. Another thread may be importing it right now."""
    ask = getattr(sys.modules.get("asyncio.events"), "_get_running_loop", None)
    return None if ask is None else ask()


def in_multiprocessing_child() -> bool:
    """Whether `multiprocessing` has started this process. It may then end without `atexit`."""
    process = sys.modules.get("multiprocessing.process")
    return process is not None and process.parent_process() is not None


MAX_THREADS = 32

_T = TypeVar("_T")
_Call = tuple["asyncio.AbstractEventLoop", "asyncio.Future[Any]", Callable[[], Any]]


class ThreadPool:
    """Makes blocking calls for coroutines, on up to `limit` threads that it starts when needed.

    `concurrent.futures` has no daemon threads, and `asyncio.to_thread()` shares its threads with
    the application.
    """

    def __init__(
        self, name: str = "aio", limit: int = MAX_THREADS, *, serves_application: bool = True
    ) -> None:
        self._name = name
        self._spawn = partial(spawn, serves_application=serves_application)
        self._limit = limit
        self._lock = make_lock("aio threads", LEAF)
        self._calls: SimpleQueue[_Call | None] = SimpleQueue()
        self._threads: list[threading.Thread] = []
        #: the idents of its threads
        self._idents: set[int] = set()
        self._idle = 0
        self._closed = False

    async def __call__(self, fn: Callable[[], _T]) -> _T:
        """Returns or raises what `fn()` does. If the caller is cancelled, the call goes on."""
        return await self.submit(fn)

    def submit(self, fn: Callable[[], _T]) -> asyncio.Future[_T]:
        """Requests the call at once, and returns a future of the running event loop."""
        import asyncio

        loop = asyncio.get_running_loop()
        future: asyncio.Future[_T] = loop.create_future()
        with self._lock:
            closed = self._closed
            if not closed:
                # with the caller's context variables
                self._calls.put((loop, future, partial(copy_context().run, fn)))
                if self._idle > 0:
                    self._idle -= 1
                elif len(self._threads) < self._limit:
                    number = len(self._threads) + 1
                    self._threads.append(self._spawn(f"{self._name}-{number}", self._serve))
        if closed:
            # the manager is closed, so the call raises at once instead of blocking the loop
            future.set_result(fn())
        return future

    @property
    def runs_caller(self) -> bool:
        """Whether this is called on one of its threads."""
        return threading.get_ident() in self._idents

    def close(self, timeout: float | None = None) -> bool:
        """Ends the threads after the calls that were requested. Waits up to `timeout` for each
        thread; returns whether all have ended."""
        with self._lock:
            first, self._closed = not self._closed, True
        if first:
            for _ in self._threads:
                self._calls.put(None)
        me = threading.current_thread()
        for thread in self._threads:
            if thread is not me:
                join_thread(thread, timeout)
        return not any(t.is_alive() and t is not me for t in self._threads)

    def _serve(self) -> None:
        self._idents.add(threading.get_ident())
        while True:
            item = self._calls.get()
            if item is None:
                return
            loop, future, fn = item
            try:
                result = fn()
                error = None
            except BaseException as raised:
                result = None
                error = raised
            with self._lock:
                self._idle += 1
            # RuntimeError: the loop was closed meanwhile
            with contextlib.suppress(RuntimeError):
                loop.call_soon_threadsafe(_set_outcome, future, result, error)
            item = loop = future = fn = result = error = None  # type: ignore[assignment]


def _set_outcome(future: asyncio.Future[Any], result: Any, error: BaseException | None) -> None:
    if future.done():  # its caller was cancelled
        return
    if error is None:
        future.set_result(result)
    elif issubclass(type(error), StopIteration):
        # neither a future nor a coroutine can raise StopIteration
        problem = RuntimeError(f"a call on another thread raised {error!r}")
        problem.__cause__ = error
        future.set_exception(problem)
    else:
        future.set_exception(error)
