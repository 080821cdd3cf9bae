"""`bunqueue-py run` with its keeper, beside a process that enqueues.

This test starts services but is not marked `slow`, because plain `pytest` must fail if the usual
deployment is broken.
"""

from pathlib import Path

import psutil
import pytest

from bunqueue_py import QueueManager
from tests.share.keepers import await_exit, service, write_app
from tests.support.keeper_processes import is_keeper
from tests.support.waiting import TIMEOUT, until

APP = """
tasks = Tasks("jobs.db", backoff=0)

@tasks.task(name="pid", queue="cpu", executor="process")
def pid():
    return os.getpid()

@tasks.task(name="export")
def export():
    if not os.path.exists("started"):
        open("started", "w").close()
        time.sleep(600)
    return os.getpid()
"""


@pytest.mark.posix
def test_jobs_run_on_threads_and_in_a_child_process_and_survive_a_kill(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_app(APP)
    with service() as first, QueueManager("jobs.db", share="join") as web:
        keeper = psutil.Process(web.health().owner)
        assert is_keeper(keeper.cmdline()), first.log
        assert keeper.ppid() == first.pid

        child = psutil.Process(web.push("cpu", {}, name="pid").result(timeout=TIMEOUT))
        assert first.pid in [parent.pid for parent in child.parents()]

        interrupted = web.push("default", {}, name="export")
        until(Path("started").exists, "the export has started")
        first.process.kill()
        await_exit(keeper.pid)
        await_exit(child.pid)

        with service() as second:
            assert interrupted.result(timeout=TIMEOUT) == second.pid
            assert second.stop() == 0
