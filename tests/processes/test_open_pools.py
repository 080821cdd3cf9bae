"""A program exits although SIGTERM has killed the processes of a pool that a handler keeps open."""

import os
import sys
from pathlib import Path

import pytest

from tests.share.keepers import service, write_app
from tests.support.commands import COMMAND
from tests.support.keeper_processes import processes_in
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

RUN = [*COMMAND, "run", "shop:tasks"]
SCRIPT = [sys.executable, "-uc", "import shop; print('runs until SIGTERM'); shop.workers.run()"]

APP = """
import atexit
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
    print("the pools are open")

if multiprocessing.parent_process() is None:
    open_pools.delay()
    workers = tasks.workers()
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def check_exit_after_killing_pools(worker):
    assert worker.stop() == 0
    # The pools have replaced their killed processes, and must end the new ones too.
    until(
        lambda: {p.pid for p in processes_in(Path.cwd())} <= {os.getpid()},
        "all processes have ended",
    )


ENDINGS = {
    "join": "atexit.register(lambda: [(pool.close(), pool.join()) for pool in pools])",
    "terminate": "atexit.register(lambda: [pool.terminate() for pool in pools])",
    "lifespan": """
@tasks.lifespan
def join_pools():
    yield
    for pool in pools:
        pool.close()
        pool.join()
""",
}


@pytest.mark.parametrize("ending", ENDINGS)
def test_the_application_can_end_pools_whose_processes_were_killed(ending):
    write_app(APP.replace("pools = []", f"pools = []\n{ENDINGS[ending]}"))
    with service(*RUN, "--close-timeout", "600") as worker:
        worker.await_log("the pools are open")
        check_exit_after_killing_pools(worker)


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
        assert worker.stop_main_process() == 0
    assert "the sum is 3" in worker.log


def test_a_worker_process_ends_the_pools_whose_processes_were_killed():
    write_app(APP + "from bunqueue_py.processes import parent as processes\nprocesses._STOP_S = 20")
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
        assert worker.stop_main_process() == 0
    assert "cleaned up" in worker.log
