"""Each function of `core/util/cpython.py` still finds the private names that it reads.

These tests are not marked `slow`, so that they run on every version of Python.
"""

import asyncio
import json
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from textwrap import dedent

import pytest

from bunqueue_py.core.util import cpython
from tests.support import ROOT
from tests.support.waiting import TIMEOUT, until


def output_of(program):
    """Runs a program that starts processes or ends the interpreter's pools, and returns the words
    that it prints."""
    source = "from bunqueue_py.core.util import cpython\n" + dedent(program)
    command = [sys.executable, "-c", source]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 0, done.stderr
    return done.stdout.split()


async def started(coroutine):
    task = asyncio.create_task(coroutine)
    await asyncio.sleep(0)
    return task


@pytest.mark.usefixtures("unmeasured")
def test_the_module_imports_neither_asyncio_nor_the_pools():
    program = """
        import sys
        print(*{"asyncio", "concurrent.futures", "multiprocessing"} & sys.modules.keys())
    """
    assert output_of(program) == []


def test_running_loop():
    async def main():
        assert cpython.running_loop() is asyncio.get_running_loop()

    asyncio.run(main())
    assert cpython.running_loop() is None


def test_awaited_future():
    async def wait(future):
        await future

    async def main():
        future = asyncio.Future()
        assert cpython.awaited_future(await started(wait(future))) is future
        assert cpython.awaited_future(asyncio.current_task()) is None

    asyncio.run(main())


def test_raced_futures():
    async def wait(futures, return_when):
        await asyncio.wait(futures, return_when=return_when)

    async def main():
        futures = {asyncio.Future(), asyncio.Future()}
        for_first = await started(wait(futures, asyncio.FIRST_COMPLETED))
        for_all = await started(wait(futures, asyncio.ALL_COMPLETED))
        assert set(cpython.raced_futures(for_first)) == futures
        assert not cpython.raced_futures(for_all)

    asyncio.run(main())


def test_pending_handles():
    async def main():
        loop = asyncio.get_running_loop()
        handles = {loop.call_soon(int), loop.call_later(TIMEOUT, int)}
        assert handles <= set(cpython.pending_handles(loop))

    asyncio.run(main())


def test_has_files_or_executor():
    async def main(reader, writer):
        loop = asyncio.get_running_loop()
        assert not cpython.has_files_or_executor(loop)
        reading = await started(loop.sock_recv(reader, 1))
        assert cpython.has_files_or_executor(loop)
        writer.send(b"x")
        await reading
        await asyncio.to_thread(int)
        assert cpython.has_files_or_executor(loop)

    reader, writer = socket.socketpair()
    with reader, writer:
        reader.setblocking(False)
        asyncio.run(main(reader, writer))


def test_is_timeout_of():
    async def wait(tasks):
        # Report the task that runs this coroutine. Before Python 3.12, that is not the caller's
        # task, because `wait_for` creates another one.
        tasks.set_result([asyncio.current_task()])
        await asyncio.Future()

    async def main():
        loop = asyncio.get_running_loop()
        future = loop.create_future()
        limited = await started(asyncio.wait_for(wait(future), TIMEOUT))
        tasks = await future
        handles = cpython.pending_handles(loop)
        (timer,) = (handle for handle in handles if isinstance(handle, asyncio.TimerHandle))
        assert cpython.is_timeout_of(timer, tasks)
        assert not cpython.is_timeout_of(timer, [asyncio.current_task()])
        assert not cpython.is_timeout_of(loop.call_later(TIMEOUT, int), tasks)
        limited.cancel()

    asyncio.run(main())


def test_c_json_encoder():
    lenient = cpython.c_json_encoder(bytes.hex, ensure_ascii=True, allow_nan=True)
    assert "".join(lenient({"é": [b"a", float("nan")]}, 0)) == '{"\\u00e9":["61",NaN]}'
    strict = cpython.c_json_encoder(bytes.hex, ensure_ascii=False, allow_nan=False)
    assert "".join(strict({"é": 1, "a": 2}, 0)) == '{"é":1,"a":2}'
    with pytest.raises(ValueError, match="float"):
        strict(float("nan"), 0)


def test_json_scanner():
    scan = cpython.json_scanner(json.JSONDecoder())
    assert scan(" [1] and more", 1) == ([1], 4)
    with pytest.raises(StopIteration):
        scan("?", 0)


def test_pool_thread_has_tasks_in_a_pool_of_threads():
    def has_tasks(thread):
        return cpython.pool_thread_has_tasks(thread, sys._current_frames()[thread.ident])

    assert has_tasks(threading.current_thread()) is None
    with ThreadPoolExecutor(1) as pool:
        thread = pool.submit(threading.current_thread).result(TIMEOUT)
        assert pool.submit(has_tasks, thread).result(TIMEOUT) is True
        until(lambda: has_tasks(thread) is False, "the thread is idle")


def test_pool_thread_has_tasks_in_a_pool_of_processes():
    program = """
        import multiprocessing, sys, threading
        from concurrent.futures import ProcessPoolExecutor

        def has_tasks():
            frames = sys._current_frames()
            threads = threading.enumerate()
            return any(cpython.pool_thread_has_tasks(t, frames.get(t.ident)) for t in threads)

        context = multiprocessing.get_context("spawn")
        gate = context.Event()
        with ProcessPoolExecutor(1, context, initializer=gate.wait) as pool:
            future = pool.submit(int)
            while not future.running():
                threading.Event().wait(0.001)
            print(has_tasks())
            gate.set()
            future.result()
            print(has_tasks())
    """
    assert output_of(program) == ["True", "False"]


def test_open_pools():
    program = """
        import multiprocessing

        context = multiprocessing.get_context("spawn")
        gate = context.Event()
        # The pool's process waits at the gate, so it takes neither the lock nor the task.
        with context.Pool(1, initializer=gate.wait) as pool:
            (idle,) = cpython.open_pools()
            pool.apply_async(int)
            (busy,) = cpython.open_pools()
            print(idle.has_tasks, busy.has_tasks, busy.reader.poll(None), busy.lock.acquire(False))
            busy.lock.release()
        print(cpython.open_pools())
    """
    assert output_of(program) == ["False", "True", "True", "True", "[]"]


def test_a_threading_exit_runs_before_the_thread_pools_are_shut_down():
    program = """
        import atexit, concurrent.futures.thread

        cpython.register_threading_exit(lambda: print(cpython.thread_pools_are_shut_down()))
        atexit.register(lambda: print(cpython.thread_pools_are_shut_down()))
    """
    assert output_of(program) == ["False", "True"]


def test_exit_functions_that_are_run_early_run_only_once():
    program = """
        import atexit

        cpython.register_threading_exit(lambda: print("threading"))
        atexit.register(print, "atexit")
        cpython.run_atexit_functions()
        cpython.run_threading_exits()
        print("end")
    """
    assert output_of(program) == ["atexit", "threading", "end"]


def test_multiprocessing_exit_function_is_the_one_that_atexit_has():
    program = """
        import atexit

        print(cpython.multiprocessing_exit_function())
        import multiprocessing.util

        atexit.unregister(cpython.multiprocessing_exit_function())
        cpython.run_atexit_functions()
        print(multiprocessing.util.is_exiting())
        cpython.multiprocessing_exit_function()()
        print(multiprocessing.util.is_exiting())
    """
    assert output_of(program) == ["None", "False", "True"]
