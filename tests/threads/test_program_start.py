"""What depends on how a program has started: the modules it has imported, and its folder."""

import subprocess
import sys
import textwrap

import pytest

from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.slow


def run(folder, program):
    (folder / "shop.py").write_text(textwrap.dedent(program))
    done = subprocess.run(
        [sys.executable, "shop.py"], cwd=folder, capture_output=True, text=True, timeout=TIMEOUT
    )
    assert done.returncode == 0, done.stderr


def test_a_program_without_coroutines_never_imports_asyncio(tmp_path):
    program = """
        import sys
        from bunqueue_py import Queue, QueueManager, WaitTimeoutError, Worker

        with QueueManager("jobs.db") as manager:
            queue = Queue("q", manager)
            job = queue.add("first")
            try:
                job.result(timeout=0.01)
            except WaitTimeoutError:
                pass
            with Worker(queue, lambda job: 1):
                assert job.result() == 1
                queue.wait_until_empty()
        assert "asyncio" not in sys.modules
    """
    run(tmp_path, program)


def test_a_script_that_adds_a_task_loads_only_what_it_needs(tmp_path):
    program = """
        import sys
        import uuid_utils  # what it imports depends on its version

        before = set(sys.modules)
        from bunqueue_py import Tasks

        tasks = Tasks("jobs.db")

        @tasks.task
        def send(number): ...

        send.delay(1)
        unwanted = {"asyncio", "email", "importlib.metadata", "multiprocessing", "ssl"}
        if sys.platform != "win32":  # named pipes authenticate with an HMAC
            unwanted |= {"hashlib", "hmac"}
        loaded = unwanted & (set(sys.modules) - before)
        assert not loaded, loaded
    """
    run(tmp_path, program)


def test_adds_work_while_asyncio_is_half_imported(tmp_path):
    program = """
        import sys, types
        from bunqueue_py import QueueManager, SqliteStorage

        for name in ("asyncio", "asyncio.events"):
            sys.modules[name] = types.ModuleType(name)
        with QueueManager(SqliteStorage("jobs.db", max_unflushed=1)) as manager:
            for number in range(50):
                manager.push("q", number)
    """
    run(tmp_path, program)


@pytest.mark.parametrize("where", ['"jobs.db"', 'SqliteStorage("jobs.db")'])
def test_worker_processes_find_a_relative_file_after_chdir(tmp_path, where):
    program = f"""
        import os
        from bunqueue_py import SqliteStorage, Tasks

        tasks = Tasks({where}, attempts=1)

        @tasks.task(queue="second")
        def follow_up(): ...

        @tasks.task(executor="process")
        def begin():
            return [follow_up.delay().id, os.getcwd()]

        if __name__ == "__main__":
            os.mkdir("elsewhere")
            os.chdir("elsewhere")
            with tasks.workers("default"):
                job_id, folder = begin.delay().result()
            assert tasks.manager.get_job(job_id).name == "follow_up"
            assert (folder, os.listdir()) == (os.getcwd(), [])
    """
    run(tmp_path, program)
