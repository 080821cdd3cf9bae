"""A new owner learns from the operating system which processes still live."""

import os
import sys
from pathlib import Path

import pytest

from bunqueue_py import ManagerConfig, QueueManager
from bunqueue_py.sqlite import presence
from tests.share.programs import OWNER, problems, program
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow

WORKER = """
import shutil

def render(job):
    if job.name == "copy":
        shutil.copyfile(path + ".processes", path + ".copy")
        time.sleep(1)
    say("began"); input()
    return "first run"

with QueueManager(path, share="join") as manager:
    Worker(Queue("q", manager), render, name="encoder", lock_duration=1).run()
"""


@pytest.mark.parametrize("ending", ["kill", "close"])
@pytest.mark.parametrize("share", [True, False])
def test_a_frozen_worker_keeps_its_job_under_a_new_owner(path, ending, share):
    with program(path, OWNER) as owner:
        owner.read()
        with QueueManager(path, share="join") as manager:
            job = manager.push("q", attempts=1)
        with program(path, WORKER) as worker:
            worker.read()
            with worker.frozen():
                owner.kill() if ending == "kill" else owner.go_on()
                owner.process.wait()
                with QueueManager(path, share=share) as manager:
                    assert manager.get_state(job.id) == "active"
            with QueueManager(path, share=True) as manager:
                worker.go_on()
                assert manager.wait_for(job.id, timeout=TIMEOUT) == "first run"


def test_the_job_of_a_worker_that_dies_while_frozen_runs_again(path):
    with program(path, OWNER) as owner:
        owner.read()
        with program(path, WORKER) as worker, QueueManager(path, share=True) as manager:
            job = manager.push("q")
            worker.read()
            with worker.frozen():
                owner.kill()
                assert manager.pull("q", timeout=2) is None
                worker.kill()
            assert manager.pull("q", timeout=TIMEOUT) == job


@pytest.mark.skipif(sys.platform == "win32", reason="there, a lock belongs to its descriptor")
def test_a_worker_that_has_copied_the_folder_locks_its_byte_again(path):
    with QueueManager(path, share=True) as manager, program(path, WORKER) as worker:
        manager.push("q", name="copy")
        worker.read()
        (number,) = manager.backend.state.processes.connected
        until(lambda: presence.is_present(str(path.resolve()), number), "the byte is locked")


def test_health_reports_an_idle_worker_only_while_it_is_frozen(path):
    config = ManagerConfig(worker_stale_after=1)
    with QueueManager(path, share=True, config=config) as manager, program(path, WORKER) as worker:
        until(manager.workers.list, "the worker has started")
        with worker.frozen():
            until(lambda: "encoder" in problems(manager), "the worker is reported")
        until(lambda: manager.health().ok, "its heartbeats arrive again")


def test_a_process_knows_its_own_managers_and_keeps_the_locks_of_the_others(path):
    path.touch()
    database = str(path)
    seen_from_outside = f"""
    from bunqueue_py.sqlite.presence import is_present
    say([is_present({database!r}, number) for number in (1, 2)])
    """
    presence.show_presence(database, 1)
    presence.show_presence(database, 2)
    presence.end_presence(database, 1)
    assert [presence.is_present(database, number) for number in (1, 2)] == [False, True]
    with program(path, seen_from_outside) as other:
        assert other.read() == "[False, True]"
    presence.end_presence(database, 2)
    with program(path, seen_from_outside) as other:
        assert other.read() == "[False, False]"


@pytest.mark.skipif(not hasattr(os, "fork"), reason="needs fork")
def test_a_forked_child_does_not_keep_its_parent_present(path):
    path.touch()
    code = """
    from bunqueue_py.sqlite import presence
    presence.show_presence(path, 1)
    if os.fork() == 0:
        while presence.is_present(path, 1):
            time.sleep(0.01)
        say("gone")
    """
    with program(path, code) as parent:
        assert parent.read() == "gone"


@pytest.mark.skipif(sys.platform == "win32", reason="files inherit their folder's access list")
def test_the_file_follows_the_permissions_of_the_database(path):
    with QueueManager(path, share=True):
        for mode in (0o600, 0o660):
            path.chmod(mode)
            QueueManager(path, share=True).close()
            assert Path(f"{path}.processes").stat().st_mode & 0o777 == mode
