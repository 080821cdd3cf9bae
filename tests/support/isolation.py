"""Keeps what one test leaves behind from failing later tests, or from printing tracebacks."""

import gc
from contextlib import contextmanager

import pytest

from bunqueue_py.core.util import locks


@contextmanager
def no_lock_left():
    """Releases the locks that this thread takes in the block and still holds after it, as Ctrl-C
    can cause. Otherwise every later test of the process would raise `LockOrderError`."""
    held = locks._held.locks
    before = list(held)
    try:
        yield
    finally:
        left = [lock for lock in held if lock not in before]
        for lock in left:
            held.remove(lock)
            if lock.locked():
                lock.release()
    if left:
        pytest.fail(f"the test still holds {left}", pytrace=False)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    # Release leftover locks before the teardown, in which the fixtures need those locks to close
    # their managers.
    with no_lock_left():
        return (yield)


@pytest.fixture(autouse=True)
def no_lock_left_by_fixtures():
    with no_lock_left():
        yield


def pytest_runtest_teardown():
    """Removes the callback with which Hypothesis times the collector, for deadlines that we do not
    use. Python would print and then ignore a `KeyboardInterrupt` that lands in the callback."""
    for callback in list(gc.callbacks):
        if getattr(callback, "__module__", "").startswith("hypothesis."):
            gc.callbacks.remove(callback)


def pytest_sessionfinish():
    """Leaves nothing to do for the collections that pytest runs at its exit. They can take long on
    a busy machine, and a process of xdist gets Ctrl-C five seconds after the session's end."""
    gc.collect()
    gc.freeze()
