"""Reading the stacks of threads that go on running."""

import subprocess
import sys

import pytest

from tests.support import ROOT
from tests.support.waiting import TIMEOUT

PROGRAM = """
import gc, threading, time
from bunqueue_py.core.api.exit_hooks import find_activity
from bunqueue_py.core.workers.stacks import stack_of_thread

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


ASYNC_PROGRAM = """
import asyncio, gc, threading
from bunqueue_py.core.workers.stacks import stack_of_coroutine

async def descend(depth):
    return await (descend(depth - 1) if depth else may_end.wait())

def let_the_coroutine_end(phase, info):  # as a finalizer may
    if threading.current_thread() is threading.main_thread():
        loop.call_soon_threadsafe(may_end.set)
        future.result()

loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()
for threshold in range(5, 30):
    may_end, coroutine = asyncio.Event(), descend(40)
    future = asyncio.run_coroutine_threadsafe(coroutine, loop)
    asyncio.run_coroutine_threadsafe(asyncio.sleep(0.002), loop).result()
    gc.collect(0)
    gc.set_threshold(threshold)
    gc.callbacks.append(let_the_coroutine_end)
    stack_of_coroutine(coroutine, None)
    gc.callbacks.clear()
    let_the_coroutine_end("stop", {})
"""


@pytest.mark.slow
def test_a_garbage_collection_while_a_coroutine_is_read_does_not_crash_python(monkeypatch):
    monkeypatch.setenv("PYTHONMALLOC", "debug")  # This makes each read of freed memory crash.
    command = [sys.executable, "-c", ASYNC_PROGRAM]
    assert subprocess.run(command, cwd=ROOT, timeout=TIMEOUT, check=False).returncode == 0
