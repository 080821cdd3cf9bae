"""Reading the stacks of threads that go on running."""

import subprocess
import sys

import pytest

from tests.support import ROOT
from tests.support.waiting import TIMEOUT

PROGRAM = """
import gc, threading, time
from bunqueue_py.client.at_exit import find_activity
from bunqueue_py.workers.stacks import stack_of_thread

def descend(depth):
    return descend(depth - 1) if depth else time.sleep(0.0002)

def let_other_threads_run(phase, info):  # as a finalizer may
    if threading.current_thread() is threading.main_thread():
        time.sleep(0.0005)

gc.callbacks.append(let_other_threads_run)
gc.set_threshold(5)
for _ in range(300):
    thread = threading.Thread(target=descend, args=[40])
    thread.start()
    {read}
    thread.join()
"""


@pytest.mark.slow
@pytest.mark.parametrize("read", ["stack_of_thread(thread.ident)", "find_activity()"])
def test_a_garbage_collection_during_the_reading_does_not_crash_python(read):
    command = [sys.executable, "-c", PROGRAM.format(read=read)]
    assert subprocess.run(command, cwd=ROOT, timeout=TIMEOUT, check=False).returncode == 0
