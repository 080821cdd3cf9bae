"""Every way to stop a worker, for every kind of handler and storage.

The handler never returns by itself. However the worker is stopped, nothing hangs, the job is
requeued, and its run does not count as an attempt. With a file, the next process finds the job."""

from __future__ import annotations

import os
import re
import signal
import subprocess
import sys
import textwrap
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from bunqueue_py import QueueManager
from tests.support import ROOT
from tests.support.processes import KILLED, pause_between_signals
from tests.support.waiting import TIMEOUT, until

KINDS = {
    "thread": ("threading.Event().wait()", "plain", ""),
    "async": ("await asyncio.sleep(3600)", "async", ""),
    "process": ("threading.Event().wait()", "plain", 'executor="process", '),
}
WAYS = {
    "close": "begin(); print(worker.close(timeout=0.1)); manager.close()",
    "force": "begin(); print(worker.close(force=True)); manager.close()",
    "manager": "begin(); print(manager.close(timeout=0.1))",
    "exit": "begin()",
    "sys.exit": "begin(); sys.exit(0)",
    "raise": 'begin(); sys.stderr.close(); raise ValueError("unhandled")',
    "run": "worker.run(); manager.close()",
    "two signals": "worker.run(); manager.close()",
    "killed": "begin(); manager.flush(); os.kill(os.getpid(), 9)",
}
SIGNALLED = ("run", "two signals")
SCRIPT = """
import asyncio, os, signal, sys, threading
from pathlib import Path
from bunqueue_py import Queue, QueueManager, Worker

HERE = Path(__file__).parent

{define} handler(job):
    (HERE / "begun").write_text("x")
    {body}

def begin():
    worker.start()
    while not (HERE / "begun").exists():
        threading.Event().wait(0.005)

if __name__ == "__main__":
    manager = QueueManager({storage})
    queue = Queue("q", manager)
    worker = Worker(queue, handler, {options}close_timeout={patience})
    job = queue.add("n", attempts=1)
    {way}
"""


def script(tmp_path: Path, way: str, kind: str, storage: str) -> Path:
    body, form, options = KINDS[kind]
    path = tmp_path / "script.py"
    text = SCRIPT.format(
        define="async def" if form == "async" else "def",
        body=body,
        options=options,
        storage=repr(str(tmp_path / "jobs.db")) if storage == "sqlite" else "",
        way=WAYS[way],
        # With a long timeout, only the second signal can end the program in time.
        patience=60 if way == "two signals" else 0.1,
    )
    path.write_text(textwrap.dedent(text))
    return path


@pytest.mark.slow
@pytest.mark.parametrize("storage", ["sqlite", pytest.param("memory", marks=pytest.mark.long)])
@pytest.mark.parametrize("kind", list(KINDS))
@pytest.mark.parametrize(
    "way",
    [pytest.param(way, marks=[pytest.mark.posix] if way in SIGNALLED else []) for way in WAYS],
)
def test_a_worker_closed_at_exit_releases_its_job(
    tmp_path: Path, way: str, kind: str, storage: str
) -> None:
    process = subprocess.Popen(
        [sys.executable, script(tmp_path, way, kind, storage)],
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
    )
    # By the time the handler begins, run() has installed its signal handlers.
    until((tmp_path / "begun").exists, "the handler begins")
    if way in SIGNALLED:
        process.send_signal(signal.SIGTERM)
    if way == "two signals":
        pause_between_signals()
        process.send_signal(signal.SIGINT)
    began = time.monotonic()
    try:
        out, err = process.communicate(timeout=60)
    finally:
        process.kill()
    assert time.monotonic() - began < 30
    assert process.returncode == {"raise": 1, "killed": KILLED}.get(way, 0), err
    if way in ("close", "force", "manager"):
        assert out == "False\n"
    if way != "raise":
        expected = ["gave up waiting, and requeued 1 running job", "as a second signal"]
        if storage == "memory":
            expected.append("unfinished jobs, which are lost since they were only in memory: 1.")
        err = re.sub(r".* was here when the shutdown stopped waiting.*\n(  .*\n)+", "", err)
        assert all(any(text in line for text in expected) for line in err.splitlines()), err
    if storage == "sqlite":
        with QueueManager(tmp_path / "jobs.db") as manager:
            assert manager.verify().ok
            (job,) = manager.get_jobs("q")
            if way == "killed":
                assert (job.state, job.failed_reason) == ("failed", "worker_lost")
            else:
                assert (job.state, job.attempts_made) == ("waiting", 0)


@pytest.mark.slow
@pytest.mark.parametrize("kind", list(KINDS))
def test_closing_from_inside_a_handler_never_hangs(tmp_path: Path, kind: str) -> None:
    """A handler in a worker process cannot reach the worker, so in that case a listener closes
    it."""
    path = tmp_path / "script.py"
    define = "async def" if kind == "async" else "def"
    path.write_text(
        textwrap.dedent(f"""
        from bunqueue_py import Queue, QueueManager, Worker

        {define} handler(job):
            if {kind != "process"}:
                worker.close()
                manager.close()
            return 1

        def listener(*values):
            worker.close()
            manager.close()

        if __name__ == "__main__":
            manager = QueueManager()
            queue = Queue("q", manager)
            worker = Worker(queue, handler, {KINDS[kind][2]})
            if {kind == "process"}:
                worker.on("completed", listener)
            queue.add("n")
            worker.run()
            manager.close()
        """)
    )
    run = subprocess.run(
        [sys.executable, path],
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )
    assert run.returncode == 0, run.stderr


TALKATIVE = """
import logging, os, sys
from bunqueue_py import Queue, QueueManager, Worker

logging.basicConfig(level=logging.INFO, stream=sys.stdout)
manager = QueueManager("jobs.db")
queue = Queue("q", manager)

def handler(job):
    print("working on", job.data)
    logging.info("working on %s", job.data)

worker = Worker(queue, handler, concurrency=4, close_timeout=0.5).start()
queue.add_bulk([("n", n) for n in range(100)])
queue.add("n", 100).result(timeout=20)
"""
ENDS = {"return": ("", 0), "exit": ("sys.exit(3)", 3), "error": ("raise ValueError('mine')", 1)}
ENDS["at once"] = ("os._exit(4)", 4)


@pytest.mark.slow
@pytest.mark.parametrize("end", list(ENDS))
def test_a_program_exits_with_its_own_code_and_its_file_is_intact(
    tmp_path: Path, end: str, slow_rounds: Callable[[int, int], int]
) -> None:
    """500 runs of a short program whose handlers print and log to the very end."""
    call, code = ENDS[end]
    (tmp_path / "script.py").write_text(TALKATIVE + call)
    for _ in range(slow_rounds(1, 125)):
        run = subprocess.run(
            [sys.executable, tmp_path / "script.py"],
            cwd=tmp_path,
            env={**os.environ, "PYTHONPATH": str(ROOT)},
            capture_output=True,
            text=True,
            timeout=60,
        )
        assert run.returncode == code, run.stderr
        wanted = "ValueError: mine" if end == "error" else ""
        assert run.stderr.strip().rpartition("\n")[2] == wanted
        with QueueManager(tmp_path / "jobs.db") as manager:
            report = manager.verify()
            assert report.ok, report
            manager.obliterate("q", force=True)


@pytest.mark.slow
def test_a_thread_that_outlives_the_main_thread_may_still_use_the_manager(tmp_path: Path) -> None:
    """The interpreter waits for the thread before open managers are closed."""
    path = tmp_path / "script.py"
    path.write_text(
        textwrap.dedent("""
        import threading
        from bunqueue_py import Queue, QueueManager, Worker

        manager = QueueManager("jobs.db")
        queue = Queue("q", manager)
        Worker(queue, lambda job: job.data + 1).start()

        def late():
            threading.main_thread().join()
            print(queue.add("n", 1).result(timeout=20))

        threading.Thread(target=late, daemon=False).start()
        """)
    )
    run = subprocess.run(
        [sys.executable, path],
        cwd=tmp_path,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert (run.returncode, run.stdout, run.stderr) == (0, "2\n", "")


LEFT_RUNNING = """
import asyncio, os, signal, sys, threading, time
from pathlib import Path
from bunqueue_py import Queue, QueueManager, StorageError, Worker
from bunqueue_py.core.api import exit_hooks

def work(job):
    Path("begun").touch()
    if job.name == "hang":
        threading.Event().wait()
    while job.cancelled.reason is None:
        time.sleep(0.01)
    time.sleep(0.5)
    if job.name == "order":
        return QueueManager("jobs.db", share="join").push("invoices").result()

async def work_on_thread(job):
    await asyncio.to_thread(work, job)

def stop(job):
    manager.close(0)
    work(job)

def begin(handler, name="work", options={{}}, **job_options):
    Worker(Queue("q", manager), handler, close_timeout=None, **options).start()
    job = Queue("q", manager).add(name, attempts=1, **job_options)
    while not Path("begun").exists():
        time.sleep(0.005)
    return job

def use_both_managers(job):
    work(job)
    first.push("done").remove()

def open_another_manager():
    global first, manager
    Worker(Queue("idle", manager), id).start()
    first, manager = manager, QueueManager("jobs.db", share=True)

def outlive_the_main_thread():
    threading.Thread(target=lambda: (threading.main_thread().join(), time.sleep(0.1))).start()

def press_ctrl_c_in_the_exit():
    def press():
        while worker._close_deadline is None:
            time.sleep(0.005)
        time.sleep(0.5)
        os.kill(os.getpid(), signal.SIGINT)

    (worker,) = manager.backend.attached()
    signal.signal(signal.SIGINT, signal.default_int_handler)
    threading.Thread(target=press, daemon=True).start()

def fail_to_save():
    close = manager.backend.close
    manager.backend.close = lambda deadline: (close(deadline)[0], StorageError("the disk is full"))

if __name__ == "__main__":
    exit_hooks.EXIT_TIMEOUT = 0.3  # This is shorter than the handlers.
    manager = QueueManager("jobs.db", share=True)
    {program}
"""
IN_PROCESS = 'options={"executor": "process"}'
INVOICES = 'Worker(Queue("invoices", manager), id).start()'


def run_to_its_exit(folder: Path, program: str) -> tuple[str, str]:
    """Returns the state of the program's job, and its error output."""
    (folder / "script.py").write_text(LEFT_RUNNING.format(program=program))
    run = subprocess.run(
        [sys.executable, "script.py"],
        cwd=folder,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=TIMEOUT,
    )
    with QueueManager(folder / "jobs.db") as manager:
        (job,) = manager.get_jobs("q")
    return job.state, run.stderr


@pytest.mark.slow
@pytest.mark.parametrize(
    "program",
    [
        "begin(work)",
        "begin(work_on_thread)",
        "begin(stop)",
        "open_another_manager(); begin(use_both_managers)",
        f"begin(work, {IN_PROCESS})",
        f"begin(work, {IN_PROCESS}); outlive_the_main_thread()",
        f"{INVOICES}; begin(work, 'order', {IN_PROCESS})",
        f"{INVOICES}; begin(work_on_thread, 'order')",
    ],
)
def test_the_exit_gives_a_handler_its_close_timeout(tmp_path: Path, program: str) -> None:
    assert run_to_its_exit(tmp_path, program) == ("completed", "")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "state"),
    [
        ("begin(work, 'hang', timeout=0.5)", "failed"),
        ("begin(work, 'hang').cancel()", "cancelled"),
        ("begin(stop, 'hang', timeout=0.5)", "failed"),
    ],
)
def test_the_exit_does_not_wait_for_a_run_that_has_ended(
    tmp_path: Path, program: str, state: str
) -> None:
    assert run_to_its_exit(tmp_path, program)[0] == state


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.parametrize(
    "arguments", ["work, 'hang'", "stop, 'hang'", f"work, 'hang', {IN_PROCESS}"]
)
def test_ctrl_c_ends_the_wait_of_the_exit(tmp_path: Path, arguments: str) -> None:
    state, errors = run_to_its_exit(tmp_path, f"begin({arguments}); press_ctrl_c_in_the_exit()")
    assert (state, "KeyboardInterrupt" in errors) == ("waiting", True)


@pytest.mark.slow
@pytest.mark.parametrize("handler", ["work", "stop"])
def test_the_exit_reports_that_the_close_could_not_save(tmp_path: Path, handler: str) -> None:
    program = (
        f"manager.close(); manager = QueueManager('jobs.db'); fail_to_save(); begin({handler})"
    )
    assert "the disk is full" in run_to_its_exit(tmp_path, program)[1]
