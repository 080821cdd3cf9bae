"""`pytest --stalls=SEED` imitates a busy machine: now and then, a thread stalls for a moment.

Stalls begin when a test starts a thread, so tests on the virtual clock stay quick. The seed and the
test's id choose the moments. The system still schedules the threads, so a seed makes a failure
likely to come back, but not certain.

The stalls come from a profile function. They spare a thread that the test itself controls:

- A thread does not stall while the test traces or profiles it, to count or interrupt its calls.
- The main thread stalls no more once the test has set a signal handler. The handler could run
  inside the profile function, and so raise where no signal can, such as just before a `with`
  statement releases its lock.
"""

import gc
import random
import signal
import sys
import threading
from contextlib import contextmanager, suppress
from time import sleep

import pytest

STALLS_PER_TEST = 12
CALLS_PER_STALL = 150
SECONDS = (0.003, 0.03, 0.12)


def pytest_addoption(parser):
    parser.addoption(
        "--stalls",
        metavar="SEED",
        help="stalls threads at random moments, to find tests that depend on the machine's speed",
    )


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call(item):
    seed = item.config.getoption("--stalls")
    if seed is None:
        return (yield)
    with stalling(seed + item.nodeid):
        return (yield)


def pytest_terminal_summary(terminalreporter, config):
    if (seed := config.getoption("--stalls")) is not None:
        terminalreporter.write_line(f"Threads were stalled with --stalls={seed}")


@contextmanager
def stalling(seed):
    """Stalls the threads that start in the block, and the threads that start them."""
    dice = random.Random(seed)
    stalls = [dice.choice(SECONDS) for _ in range(STALLS_PER_TEST)]
    spared = set()
    start_thread, set_handler = threading.Thread.start, signal.signal

    def stall(frame, event, argument):
        # Stop profiling after the last stall. A test that has disabled the garbage collector is an
        # exception, because it may check that objects are freed at once. Before Python 3.13, Python
        # copies a frame's locals for each call of this function, and the copy keeps those objects
        # alive until the next call.
        if not stalls and gc.isenabled():
            sys.setprofile(None)
        elif event == "call" and sys.gettrace() is None and dice.random() < 1 / CALLS_PER_STALL:
            with suppress(IndexError):  # Another thread may have taken the last stall.
                sleep(stalls.pop())

    def start_and_stall(thread):
        start_thread(thread)
        if sys.getprofile() is None and threading.get_ident() not in spared:
            sys.setprofile(stall)

    def spare_and_set_handler(number, handler):
        # Do not spare a thread for the handler that `asyncio.run` sets. That handler cancels a task
        # instead of raising an exception.
        if sys._getframe(1).f_globals.get("__name__") != "asyncio.runners":
            spared.add(threading.get_ident())
            if sys.getprofile() is stall:
                sys.setprofile(None)
        return set_handler(number, handler)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(threading.Thread, "start", start_and_stall)
        patch.setattr(signal, "signal", spare_and_set_handler)
        threading.setprofile(stall)
        try:
            yield
        finally:
            stalls.clear()
            threading.setprofile(None)
