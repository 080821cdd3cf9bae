"""Workers under servers, reloaders and in notebooks, simulated without them."""

from __future__ import annotations

import asyncio
import multiprocessing
import os
import subprocess
import sys
import textwrap
import threading
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import ForkedManagerError, Job, Queue, QueueManager, Worker
from tests.support import ROOT
from tests.support.process_handlers import serve_file
from tests.support.waiting import TIMEOUT


def run(script: str, folder: Path, *arguments: str) -> str:
    path = folder / "app.py"
    path.write_text(textwrap.dedent(script))
    made = subprocess.run(
        [sys.executable, path, *arguments],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert made.returncode == 0, made.stdout + made.stderr
    return made.stdout


@pytest.mark.slow
def test_a_worker_runs_jobs_under_gevent_and_eventlet(
    tmp_path: Path,
) -> None:
    """The locks of both libraries are written in Python, and their `__exit__` takes exactly three
    arguments."""
    said = run(
        """
        import threading
        from _thread import allocate_lock

        class GreenLock:
            def __init__(self):
                self._lock = allocate_lock()
                self.acquire = self._lock.acquire
                self.release = self._lock.release
                self.locked = self._lock.locked

            def __enter__(self):
                return self.acquire()

            def __exit__(self, kind, error, trace):
                self.release()

        threading.Lock = GreenLock
        from bunqueue_py import Queue, QueueManager, Worker

        with QueueManager() as manager:
            queue = Queue("q", manager)
            with Worker(queue, lambda job: job.data):
                print(queue.add("n", 42).result(timeout=20))
        """,
        tmp_path,
    )
    assert said == "42\n"


@pytest.mark.posix
@pytest.mark.slow
@pytest.mark.parametrize("handler", ["plain", "later", "{'n': plain, 'other': later}"])
def test_a_child_forked_by_a_handler_exits_and_the_worker_continues(
    tmp_path: Path, handler: str
) -> None:
    said = run(
        f"""
        import asyncio, os, warnings
        from queue import SimpleQueue
        from bunqueue_py import Queue, QueueManager, Worker

        warnings.simplefilter("ignore")

        class Fork:
            data = "fork"

        def plain(job):
            if job.data == "fork":
                child = os.fork()
                return os.waitpid(child, 0)[1] if child else "not the parent's answer"
            return job.data

        async def later(job):
            await asyncio.sleep(0)
            return plain(job)

        with QueueManager() as manager:
            queue = Queue("q", manager)
            with Worker(queue, {handler}, concurrency=3):
                for _ in range(3):
                    print(queue.add("n", "fork").result(timeout=20))
                    jobs = queue.add_bulk(("n", n) for n in range(10))
                    print(sum(job.result(timeout=20) for job in jobs))

            received = SimpleQueue()
            manager.events.subscribe(lambda event: received.put(plain(Fork)), types="pushed")
            queue.add("n")
            print(received.get(timeout=20))
        """,
        tmp_path,
    )
    assert said.split() == ["0", "45"] * 3 + ["0"]


@pytest.mark.posix
@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_each_forked_child_of_a_preloading_server_can_start_its_own_worker(tmp_path: Path) -> None:
    """Simulates `gunicorn --preload`. A worker that was started at import runs only in the parent,
    so each child starts its own after the fork."""
    with QueueManager() as inherited, Worker("q", lambda job: None, manager=inherited) as worker:
        results = []
        for n in range(3):
            read, write = os.pipe()
            child = os.fork()
            if child == 0:
                said = b"bad"
                try:
                    assert not worker.is_running
                    with pytest.raises(ForkedManagerError):
                        inherited.push("q")
                    with QueueManager(tmp_path / f"jobs{n}.db") as manager:
                        queue = Queue("q", manager)
                        with Worker(queue, lambda job: job.data + 1):
                            said = b"%d" % queue.add("n", n).result(timeout=TIMEOUT)
                finally:
                    os.write(write, said)
                    os._exit(0)
            os.close(write)
            os.waitpid(child, 0)
            results.append(os.read(read, 100))
            os.close(read)
        assert results == [b"1", b"2", b"3"]
        assert inherited.push("q").result(timeout=TIMEOUT) is None


@pytest.mark.posix
@pytest.mark.slow
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_forks_while_threads_push_leave_no_child_hanging_on_a_lock() -> None:
    stop = threading.Event()
    with QueueManager() as manager:

        def push() -> None:
            while not stop.is_set():
                manager.push("q", 1)

        threads = [threading.Thread(target=push) for _ in range(8)]
        for thread in threads:
            thread.start()
        try:
            with Worker("q", lambda job: None, manager=manager, concurrency=2) as worker:
                for _ in range(20):
                    child = os.fork()
                    if child == 0:
                        code = 1
                        try:
                            manager.push("q")
                        except ForkedManagerError:
                            code = 0 if worker.close() else 2
                        os._exit(code)
                    assert os.waitpid(child, 0)[1] == 0
        finally:
            stop.set()
            for thread in threads:
                thread.join(TIMEOUT)


@pytest.mark.slow
def test_a_reloader_that_imports_the_program_twice_runs_a_job_once(tmp_path: Path) -> None:
    """The watching process imports the program but opens no file. Each serving process opens the
    file at its first use."""
    script = """
    import os, subprocess, sys
    from functools import cache
    from bunqueue_py import Queue, QueueManager, Worker

    def handler(job):
        with open("ran", "a") as file:
            file.write(f"{job.data} ")

    @cache
    def queue():
        manager = QueueManager("jobs.db")
        mail = Queue("mail", manager)
        Worker(mail, handler).start()
        return mail

    if os.environ.get("RUN_MAIN") != "true":
        for change in range(3):
            env = {**os.environ, "RUN_MAIN": "true"}
            code = subprocess.call([sys.executable, __file__, str(change)], env=env)
            assert code == 0
    else:
        queue().add("n", int(sys.argv[1])).result(timeout=20)
    """
    run(script, tmp_path)
    assert (tmp_path / "ran").read_text().split() == ["0", "1", "2"]


RELOADED = """
import os, subprocess, sys, threading
from functools import cache
from pathlib import Path
from bunqueue_py import Queue, QueueManager, Worker

MARK = sys.argv[1]
HERE = Path(__file__).parent

def handler(job):
    with open(HERE / "ran", "a") as file:
        file.write(f"{job.data} {job.attempt},")
    if not (HERE / "changed").exists():
        (HERE / "changed").write_text("x")
        threading.Event().wait()
    return "done"

@cache
def queue():
    mail = Queue("mail", QueueManager(HERE / "jobs.db"))
    Worker(mail, handler, close_timeout=0).start()
    return mail

def serve():
    mail = queue()
    job = mail.get_job(custom_id="one") or mail.add("n", "mail", custom_id="one", attempts=1)
    if job.result(timeout=20) == "done":
        (HERE / "done").write_text("x")

def changed():
    while not (HERE / "done").exists():
        if os.environ["START"] == "0" and (HERE / "changed").exists():
            return True
        threading.Event().wait(0.005)

if os.environ.get(MARK) != "true":
    for start in range(9):
        env = {**os.environ, MARK: "true", "START": str(start)}
        code = subprocess.call([sys.executable, *sys.argv], env=env, close_fds=False)
        if code != 3:
            sys.exit(code)
else:
    threading.Thread(target=serve, name="django-main-thread", daemon=True).start()
    sys.exit(3 if changed() else 0)
"""


@pytest.mark.slow
@pytest.mark.parametrize("mark", ["WERKZEUG_RUN_MAIN", "RUN_MAIN"])
def test_a_reloader_that_restarts_the_program_loses_no_job(tmp_path: Path, mark: str) -> None:
    """Simulates the reloaders of Flask and Django.

    A watcher starts the program with the environment variable `mark`. The app serves on a thread.
    When a file changes, the main thread exits with code 3, and the watcher restarts the program.
    The interrupted job runs again, and its first run does not count as an attempt."""
    run(RELOADED, tmp_path, mark)
    assert (tmp_path / "ran").read_text() == "mail 1,mail 1,"
    with QueueManager(tmp_path / "jobs.db") as manager:
        (job,) = manager.get_jobs("mail")
        assert (job.state, job.attempts_made) == ("completed", 0)


@pytest.mark.slow
@pytest.mark.parametrize("how", [pytest.param("fork", marks=pytest.mark.posix), "spawn"])
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_changes_by_another_process_reach_the_file_but_send_no_local_events(
    tmp_path: Path, how: str
) -> None:
    received: list[str] = []
    with QueueManager() as manager:
        manager.events.subscribe(lambda event: received.append(event.type))
        context = multiprocessing.get_context(how)
        child = context.Process(target=serve_file, args=(tmp_path / "jobs.db", 5))
        child.start()
        child.join(TIMEOUT)
        assert child.exitcode == 0
    assert received == []
    with QueueManager(tmp_path / "jobs.db") as manager:
        queue = Queue("q", manager)
        assert (queue.counts().completed, queue.counts().failed) == (5, 1)
        assert sum(point.count for point in queue.metrics("completed")) == 5
        assert sum(point.count for point in queue.metrics("failed")) == 1


@pytest.mark.slow
def test_a_notebook_handler_is_refused_for_process_workers_and_fails_no_job() -> None:
    """A notebook's main module has no file. The test simulates that with `python -c`."""
    program = """
from bunqueue_py import BunqueueError, Queue, QueueManager, Worker

def handler(job):
    return 1

with QueueManager() as manager:
    queue = Queue("q", manager)
    job = queue.add("n", attempts=1)
    try:
        Worker(queue, handler, executor="process").run()
    except BunqueueError as error:
        print("Put it into a module" in str(error), job.refresh().state, job.attempts_made)
"""
    made = subprocess.run(
        [sys.executable, "-c", program],
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert made.stdout == "True waiting 0\n", made.stderr


@pytest.mark.slow
def test_only_one_of_four_processes_can_open_an_unshared_file(
    tmp_path: Path,
) -> None:
    script = """
    import subprocess, sys
    from bunqueue_py import Queue, QueueManager, StorageLockedError, Worker

    def handler(job):
        with open("ran", "a") as file:
            file.write("x")

    if len(sys.argv) == 1:
        children = [subprocess.Popen([sys.executable, __file__, "child"],
                    stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) for _ in range(4)]
        said = sorted(child.stdout.readline().strip() for child in children)
        for child in children:
            child.communicate("")
        print(*said)
    else:
        try:
            manager = QueueManager("jobs.db")
        except StorageLockedError:
            print("locked", flush=True)
        else:
            queue = Queue("q", manager)
            Worker(queue, handler).start()
            queue.add("n").result(timeout=20)
            print("ran", flush=True)
        sys.stdin.read()
    """
    assert run(script, tmp_path) == "locked locked locked ran\n"
    assert (tmp_path / "ran").read_text() == "x"


def test_a_cell_of_a_notebook_may_be_run_again() -> None:
    """Jupyter: cells run in one namespace, on a thread whose event loop is running."""
    space: dict[str, Any] = {"QueueManager": QueueManager, "Queue": Queue, "Worker": Worker}
    start = textwrap.dedent("""
        if "worker" in globals():
            manager.close()
        manager = QueueManager()
        queue = Queue("q", manager)
        worker = Worker(queue, lambda job: job.data * 2).start()
        result = queue.add("n", 4).result(timeout=10)
    """)

    async def kernel() -> None:
        for _ in range(3):
            exec(start, space)
            assert space["result"] == 8
            await asyncio.sleep(0)

        async def handler(job: Job) -> int:
            return int(job.data) + 1

        async with Worker("async", handler, manager=space["manager"]):
            assert await space["manager"].push("async", 1) == 2
        space["manager"].close()

    asyncio.run(kernel())


CHILD = """
    import multiprocessing as mp, sys, time
    from bunqueue_py import (
        ForkedManagerError, Queue, QueueManager, SqliteStorage, StorageLockedError, Worker
    )

    received = []

    def work(how, inherited, answers):
        if how == "fork":
            try:
                inherited.push("q")
            except ForkedManagerError:
                answers.put("forked")
        else:
            answers.put("no manager came along" if inherited is None else "bad")
        try:
            QueueManager("jobs.db")
        except StorageLockedError:
            answers.put("locked")
        answers.put("waiting")
        with QueueManager(SqliteStorage("jobs.db", lock_timeout=30)) as manager:
            queue = Queue("q", manager)
            with Worker(queue, lambda job: job.data * 2):
                queue.wait_until_empty(timeout=30)
        answers.put(len(received))

    if __name__ == "__main__":
        how = sys.argv[1]
        context = mp.get_context(how)
        answers = context.Queue()
        manager = QueueManager("jobs.db")
        manager.events.subscribe(lambda event: received.append(event.type), types="completed")
        queue = Queue("q", manager)
        jobs = [queue.add("n", n) for n in range(5)]
        with Worker(queue, lambda job: job.data * 2):
            assert queue.add("here", 10).result(timeout=30) == 20
            queue.wait_until_empty(timeout=30)
        while len(received) < 6:
            time.sleep(0.01)
        queue.pause()
        later = [queue.add("n", n) for n in range(5, 8)]
        inherited = manager if how == "fork" else None
        child = context.Process(target=work, args=(how, inherited, answers))
        child.start()
        said = [answers.get(timeout=30) for _ in range(3)]
        queue.resume()
        manager.close()
        said.append(answers.get(timeout=60))
        child.join(30)
        with QueueManager("jobs.db") as manager:
            queue = Queue("q", manager)
            seen = [queue.get_job(job.id) for job in later]
            print(*said)
            print(len(received), queue.counts().completed, child.exitcode)
            print([job.state.value for job in seen], [job.result(timeout=1) for job in seen])
            print(sum(point.count for point in queue.metrics("completed")))
"""


@pytest.mark.slow
@pytest.mark.parametrize("how", [pytest.param("fork", marks=pytest.mark.posix), "spawn"])
def test_changes_by_a_child_process_reach_the_file_but_send_events_only_in_the_child(
    tmp_path: Path, how: str
) -> None:
    """Listeners get only the events of their own process, but the file has the changes of both.
    While one process owns the file, the other gets an error."""
    said = run(CHILD, tmp_path, how).splitlines()
    # A forked child inherits the list of the six events that the parent had received by then.
    first, copy = ("forked", 6) if how == "fork" else ("no manager came along", 0)
    assert said == [
        f"{first} locked waiting {copy}",
        "6 9 0",
        "['completed', 'completed', 'completed'] [10, 12, 14]",
        "9",
    ]
