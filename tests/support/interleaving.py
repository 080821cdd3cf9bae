"""Runs two calls on two threads, and switches between the threads at a chosen point."""

import os
import sys
import threading
from itertools import count

import pytest

from bunqueue_py.core import memory
from bunqueue_py.core.model import job_record
from bunqueue_py.core.util.locks import CheckingLock

_SOURCES = (os.path.dirname(memory.__file__), job_record.__file__)
_PATIENCE = 100  # These seconds only end a test that hangs.


def interleave(first, second, stop_at, *, lines):
    """Stops `first` at its point number `stop_at`, and calls `second` there on another thread.
    Returns the point's file and line, or `None` if `first` has fewer points, and so ran first.

    The points are in the memory engine: the start of each function, and the return of each built-in
    function. With `lines`, each line is a point too, as on the free-threaded build.

    Only one thread runs at a time, until its call ends or needs a lock that the other thread holds.
    So the same arguments always give the same order of steps.
    """
    points, places, errors = count(), [], []
    acquire = CheckingLock.acquire

    def run_second():
        turns.wait()
        try:
            second()
        except BaseException as error:
            errors.append(error)
        finally:
            turns.leave()

    def acquire_in_turn(lock, blocking=True, timeout=-1):
        while blocking and lock.locked() and turns.switch():
            pass
        return acquire(lock, blocking, timeout)

    def reach(frame):
        if next(points) == stop_at:
            places.append(f"{frame.f_code.co_filename}:{frame.f_lineno}")
            turns.switch()

    def profile(frame, event, argument):
        if event in ("call", "c_return") and frame.f_code.co_filename.startswith(_SOURCES):
            reach(frame)

    def trace(frame, event, argument):
        if event == "line":
            reach(frame)
        return trace if not places and frame.f_code.co_filename.startswith(_SOURCES) else None

    thread = threading.Thread(target=run_second, daemon=True)
    turns = _Turns(threading.current_thread(), thread)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(CheckingLock, "acquire", acquire_in_turn)
        thread.start()
        former_profile, former_trace = sys.getprofile(), sys.gettrace()
        sys.setprofile(profile)
        sys.settrace(trace if lines else former_trace)
        try:
            first()
        finally:
            sys.settrace(former_trace)
            sys.setprofile(former_profile)
            turns.leave()
            thread.join(_PATIENCE)
    assert not thread.is_alive(), "the second call hangs"
    if errors:
        raise errors[0]
    return places[0] if places else None


class _Turns:
    """Lets one of two threads run at a time."""

    def __init__(self, one, other):
        self._other = {one: other, other: one}
        self._gates = {one: threading.Semaphore(0), other: threading.Semaphore(0)}
        self._has_ended = False

    def wait(self):
        gate = self._gates[threading.current_thread()]
        assert gate.acquire(timeout=_PATIENCE), "the other call hangs"

    def switch(self):
        """Lets the other thread run, and waits. Returns `False` if there is no other thread."""
        if self._has_ended or threading.current_thread() not in self._other:
            return False
        self._wake_other()
        self.wait()
        return True

    def leave(self):
        self._has_ended = True
        self._wake_other()

    def _wake_other(self):
        self._gates[self._other[threading.current_thread()]].release()
