"""An application whose tasks do what real tasks do: start pools and programs, change the folder,
and exit. `test_ordinary_code.py` runs it under the command, with a queue for each executor."""

import asyncio
import multiprocessing
import os
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress
from functools import cache
from pathlib import Path

from bunqueue_py import Tasks, current_job

WAIT_S = 60
NUMBERS = [-1, -2]
SLEEPER = [sys.executable, "-S", "-c", "import time; time.sleep(600)"]

tasks = Tasks("jobs.db")

# Like many applications, this one can be imported only in its own folder.
SETTINGS = Path("settings.txt").read_text()


def double(number):
    return 2 * number


def pool():
    with multiprocessing.Pool(2) as processes:
        return processes.map(double, NUMBERS)


def terminate(method=None):
    process = multiprocessing.get_context(method).Process(target=time.sleep, args=(600,))
    process.start()
    process.terminate()
    process.join()
    return process.exitcode


def terminate_fork():
    return terminate("fork")


def process_pool():
    with ProcessPoolExecutor(1) as processes:
        return list(processes.map(double, NUMBERS))


def crash_in_process_pool():
    with ProcessPoolExecutor(2) as processes:
        # This call keeps one process busy. After the crash, the broken pool ends that process with
        # SIGTERM and waits for it.
        processes.submit(time.sleep, 600)
        crashing = processes.submit(crash)
        # Submit one more call, because a pool may not watch its newest process until a call wakes
        # the pool.
        with suppress(BrokenProcessPool):
            processes.submit(abs, 0)
        return type(crashing.exception()).__name__


@cache
def kept(pool_class):
    return pool_class(1)


def kept_process_pool():
    return list(kept(ProcessPoolExecutor).map(double, NUMBERS))


def thread_pool():
    with ThreadPoolExecutor(2) as threads:
        return list(threads.map(double, NUMBERS))


def kept_thread_pool():
    return list(kept(ThreadPoolExecutor).map(double, NUMBERS))


def program_timeout():
    subprocess.run(SLEEPER, timeout=0.1)


def terminate_program():
    with subprocess.Popen(SLEEPER) as program:
        program.terminate()
    return program.returncode


def asyncio_run():
    async def main():
        program = await asyncio.create_subprocess_exec("sh", "-c", "exit 7")
        return await asyncio.to_thread(double, await program.wait())

    return asyncio.run(main())


def system_exit():
    sys.exit(3)


def joblib_parallel():
    from joblib import Parallel, delayed

    return Parallel(n_jobs=2)(delayed(double)(number) for number in NUMBERS)


def change_folder():
    os.chdir("elsewhere")


def stay_in_deleted_folder():
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)


def enqueue():
    return thread.delay("thread_pool").id


def crash():
    os._exit(1)


def outlast_the_signal():
    job = current_job()
    job.update_progress(50)
    while job.cancelled.reason is None:
        time.sleep(0.01)
    time.sleep(0.3)
    return job.cancelled.reason


async def run_in_coroutine(name):
    # Run two cases on a thread: Python refuses `asyncio.run` on a running loop, and
    # `outlast_the_signal` would block the loop.
    if name in ("asyncio_run", "outlast_the_signal"):
        return await asyncio.to_thread(globals()[name])
    return globals()[name]()


@tasks.task(name="thread", queue="thread", attempts=1)
def thread(name):
    return globals()[name]()


@tasks.task(name="loop", queue="loop", attempts=1)
async def loop(name):
    return await run_in_coroutine(name)


@tasks.task(name="process", queue="process", attempts=1, executor="process")
def process(name):
    return globals()[name]()


@tasks.task(name="async_process", queue="async_process", attempts=1, executor="process")
async def async_process(name):
    return await run_in_coroutine(name)
