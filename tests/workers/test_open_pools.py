"""A program exits although SIGTERM has killed the processes of a pool that a handler keeps open."""

import sys
from pathlib import Path

import psutil
import pytest

from tests.engines.shared.keepers import await_exit, service, write_app
from tests.support.commands import COMMAND
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

RUN = [*COMMAND, "run", "shop:tasks"]
SCRIPT = [sys.executable, "-uc", "import shop; print('runs until SIGTERM'); shop.workers.run()"]

APP = """
import atexit, pathlib
import multiprocessing.pool  # Its atexit function must be registered before ours.

tasks = Tasks(None)
pools = []

@tasks.task
def open_pools():
    for _ in range(2):
        pool = multiprocessing.get_context("fork").Pool(1)
        pools.append(pool)
        # Wait until the idle process holds the lock, so that it dies with the lock.
        while not pool._inqueue._rlock._semlock._is_zero():
            time.sleep(0.01)
    pathlib.Path("pid").write_text(str(os.getpid()))
    print("the pools are open")

if multiprocessing.parent_process() is None:
    open_pools.delay()
    workers = tasks.workers()
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def check_exit_after_killing_pools(worker):
    parent = psutil.Process(int(Path("pid").read_text()))
    children = parent.children()
    for child in children:
        child.terminate()
        child.wait(TIMEOUT)
    until(lambda: len(parent.children()) == len(children), "the processes are replaced")
    replacements = parent.children()
    assert worker.stop() == 0
    for child in replacements:
        await_exit(child.pid)


@pytest.mark.parametrize("command", [RUN, SCRIPT], ids=["run", "run()"])
def test_pools_whose_processes_were_killed_do_not_block_the_exit(command):
    write_app(APP)
    with service(*command) as worker:
        worker.await_log("the pools are open")
        check_exit_after_killing_pools(worker)


def test_an_atexit_function_can_use_a_pool_that_has_got_no_signal():
    write_app(APP + "atexit.register(lambda: print('the sum is', pools[0].apply(sum, [[1, 2]])))")
    with service(*RUN) as worker:
        worker.await_log("the pools are open")
        assert worker.stop() == 0
    assert "the sum is 3" in worker.log


def test_a_worker_process_ends_the_pools_whose_processes_were_killed():
    write_app(APP + "from bunqueue_py.workers import processes\nprocesses._STOP_S = 20")
    with service(*RUN, "--executor", "process") as worker:
        worker.await_log("the pools are open")
        check_exit_after_killing_pools(worker)


SLOW_CLEAN_UP = """
import multiprocessing, signal, sys

tasks = Tasks(None)
pools = []

def work():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    try:
        print("working", flush=True)
        while True:
            time.sleep(0.05)
    finally:
        time.sleep(1)
        print("cleaned up", flush=True)

@tasks.task
def open_pool():
    pools.append(multiprocessing.get_context("fork").Pool(1))
    pools[0].apply_async(work)

open_pool.delay()
"""


def test_the_exit_waits_for_the_clean_up_in_a_pool_that_has_got_no_signal():
    write_app(SLOW_CLEAN_UP)
    with service(*RUN) as worker:
        worker.await_log("working")
        assert worker.stop() == 0
    assert "cleaned up" in worker.log
