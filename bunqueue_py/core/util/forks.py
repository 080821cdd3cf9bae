"""Detects that this process was forked, and reinitializes every part of the library in the child.

`os.fork` announces a fork by a hook. A server that forks in C, such as uWSGI, does not. So code
that is about to use a file, socket or connection calls `notice`, which compares the process id.
"""

from __future__ import annotations

import mmap
import os
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress
from itertools import chain, count
from os import getpid
from time import monotonic  # noqa: TID251 - a fork belongs to no manager, and so has no clock
from types import MethodType
from typing import Any, TypeVar
from weakref import WeakKeyDictionary, ref

from bunqueue_py.core.util.logs import get_logger

T = TypeVar("T")

_log = get_logger("bunqueue_py.manager")

generation = 0
"""The number of noticed forks between the first process and this one. Much faster to read than the
process id."""

missed_hooks = False
"""Whether a fork has bypassed Python's hooks, so that other packages do not know of it."""

barrier = threading.RLock()
"""`os.fork` waits while another thread holds this. Use it as `forks.barrier`: it is replaced in a
child."""

pending = threading.RLock()
"""`os.fork` holds this while it waits. A thread that would delay forks again and again passes it
first, so that the fork gets its turn. Use it as `forks.pending`: it is replaced in a child."""

WAIT_S = 10.0
"""How long a fork waits in total for the locks that were passed to `wait_for`. The wait needs a
limit, because a lock's holder may be waiting for a disk that hangs."""

_MADV_WIPEONFORK = 18


def _page_wiped_on_fork() -> mmap.mmap | None:
    """Returns memory that Linux fills with zeros in every forked child, if it can."""
    if sys.platform == "linux":
        with suppress(OSError):
            page = mmap.mmap(-1, 1, flags=mmap.MAP_PRIVATE)
            try:
                # This invalid advice must fail. Some emulators accept any advice, and follow none.
                page.madvise(-1)
            except OSError:
                page.madvise(_MADV_WIPEONFORK)
                page[0] = 1
                return page
    return None


_page = _page_wiped_on_fork()
unforked = _page or bytes([sys.platform == "win32"])
"""While `unforked[0]` is 1, there is no fork to notice. Reading it saves asking for the process id,
which would slow a call by a fifth. It is always 0 where a fork cannot wipe it."""
_pid = getpid()
_renewing_pid = 0
#: The lock of `_renew`, by process id. A child needs its own, since a fork may happen while another
#: thread holds the parent's.
_locks: dict[int, threading.RLock] = {}
_callbacks: dict[int, Callable[[], object]] = {}
_numbers = count()
#: the locks of `wait_for`, by their owners. `barrier` protects this
_awaited: WeakKeyDictionary[object, tuple[Any, ...]] = WeakKeyDictionary()
#: the two functions of `pause_for`, by their owners. `barrier` protects this
_paused: WeakKeyDictionary[object, tuple[Callable[[Any], object], ...]] = WeakKeyDictionary()
#: releases the locks that each fork in progress holds, by the id of its thread
_held_by_forks: dict[int, ExitStack] = {}


def wait_for(owner: object, *locks: Any) -> None:
    """Makes `os.fork` wait while another thread holds one of these locks, for as long as `owner`
    exists. Unlike `barrier`, such a lock delays nothing but forks."""
    with barrier:
        _awaited[owner] = locks


def pause_for(owner: T, pause: Callable[[T], object], resume: Callable[[T], object]) -> None:
    """Has `pause(owner)` called before each `os.fork`, and `resume(owner)` after it in the parent.
    Both run under the locks that `owner` has passed to `wait_for`, and are left out if the fork
    could not get those."""
    with barrier:
        _paused[owner] = pause, resume


def on_fork(callback: Callable[[], object]) -> None:
    """Has `callback` called once in each forked child, in the order of registration. It must take
    no lock that existed before the fork. A bound method does not keep its object alive."""
    notice()  # Handle any earlier fork first, so that it does not trigger this callback.
    number = next(_numbers)
    forget = _callbacks.pop
    if isinstance(callback, MethodType):
        function = callback.__func__
        owner = ref(callback.__self__, lambda _: forget(number, None))
        _callbacks[number] = lambda: (found := owner()) is not None and function(found)
    else:
        _callbacks[number] = callback


def notice() -> None:
    """Calls the callbacks if this process was forked without Python's hooks. May cost a system
    call."""
    if not unforked[0] and getpid() != _pid:
        _renew(hooked=False)


def _renew(*, hooked: bool) -> None:
    global _pid, _renewing_pid, barrier, generation, missed_hooks, pending
    pid = getpid()
    # other threads of the child wait here until everything is renewed
    with _locks.setdefault(pid, threading.RLock()):
        if pid in (_pid, _renewing_pid):
            return
        _renewing_pid = pid
        generation += 1
        missed_hooks = missed_hooks or not hooked
        barrier = threading.RLock()
        pending = threading.RLock()
        _awaited.clear()
        _paused.clear()
        try:
            for callback in _callbacks.copy().values():
                try:
                    callback()
                except Exception:  # Whatever the error, the other managers must be renewed.
                    _log.exception("a manager could not be reinitialized after a fork")
        finally:
            _pid = pid
            _renewing_pid = 0
            _locks.clear()
            if _page is not None:
                _page[0] = 1


def _before_fork() -> None:
    notice()
    with pending:
        _take_locks(monotonic() + WAIT_S)


def _take_locks(deadline: float) -> None:
    """Takes the barrier and all awaited locks. Holds none of them while it waits for an awaited
    lock, whose holder may need the others: a backup, for example, waits for the writer."""
    slow: Any = None
    while True:
        with ExitStack() as held:
            if slow is not None and slow.acquire(timeout=max(deadline - monotonic(), 0)):
                held.callback(slow.release)
            held.enter_context(barrier)
            busy = []
            for lock in chain.from_iterable(list(_awaited.values())):
                if lock is slow:
                    continue
                if lock.acquire(blocking=False):
                    held.callback(lock.release)
                else:
                    busy.append(lock)
            if not busy or monotonic() >= deadline:
                for owner, (pause, resume) in list(_paused.items()):
                    if not any(lock in busy for lock in _awaited[owner]):
                        held.callback(_resume_in_parent, resume, owner)
                        pause(owner)
                _held_by_forks[threading.get_ident()] = held.pop_all()
                return
            slow = busy[0]


def _resume_in_parent(resume: Callable[[Any], object], owner: object) -> None:
    if _pid:  # `_after_fork` has cleared this in a child.
        resume(owner)


def _release_after_fork() -> None:
    thread = threading.get_ident()
    if thread in _held_by_forks:  # Ctrl-C may have interrupted `_before_fork`.
        _held_by_forks[thread].close()
        del _held_by_forks[thread]


def _after_fork() -> None:
    global _pid
    _pid = 0  # in a new PID namespace, a child can have the id of its parent
    _release_after_fork()
    _renew(hooked=True)


if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_before_fork,
        after_in_parent=_release_after_fork,
        after_in_child=_after_fork,
    )
    # Register the release twice. Ctrl-C during the fork is raised in the first hook, which then
    # leaves the locks held.
    os.register_at_fork(after_in_parent=_release_after_fork)
