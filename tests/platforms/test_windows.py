"""What exists only on Windows: Ctrl-Break, consoles, long paths, and files that cannot be replaced
while they are open."""

import os
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from bunqueue_py import Queue, QueueManager, StorageError

pytestmark = pytest.mark.skipif(sys.platform != "win32", reason="needs Windows")

RELEASED = Path(__file__).parents[1] / "released"


def run_program(folder: Path, text: str, *arguments: str) -> str:
    """Runs the program with a console of its own, and returns what it prints."""
    (folder / "program.py").write_text(text)
    done = subprocess.run(
        [sys.executable, "program.py", *arguments],
        cwd=folder,
        capture_output=True,
        text=True,
        timeout=120,
        creationflags=subprocess.CREATE_NO_WINDOW,
    )
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def count_jobs(path: Path | str) -> int:
    with QueueManager.open_readonly(path) as manager:
        return manager.counts("q").waiting


# -- the console -----------------------------------------------------------------------------------

# `raise_signal` does what the C runtime does in each process of the console at Ctrl-Break.
CTRL_BREAK = """
import multiprocessing, signal, sys, time
from bunqueue_py import Queue, QueueManager, Worker

def handle(job):
    if multiprocessing.parent_process():
        signal.raise_signal(signal.SIGBREAK)
    job.update_progress(50)
    while job.cancelled.reason is None:
        time.sleep(0.01)
    return job.cancelled.reason

if __name__ == "__main__":
    with QueueManager() as manager:
        queue = Queue("q", manager)
        job = queue.add("n")
        worker = Worker(queue, handle, executor=sys.argv[1])
        worker.on("progress", lambda *_: signal.raise_signal(signal.SIGBREAK))
        worker.run()
        print(job.result(0), signal.getsignal(signal.SIGBREAK) == signal.SIG_DFL)
"""


@pytest.mark.slow
@pytest.mark.parametrize("executor", ["thread", "process"])
def test_ctrl_break_lets_the_running_job_finish(tmp_path: Path, executor: str) -> None:
    assert run_program(tmp_path, CTRL_BREAK, executor) == "closing True"


COLOURS = """
import contextlib, ctypes, msvcrt, os
from bunqueue_py import Queue, QueueManager
from bunqueue_py.cli import main

with QueueManager("jobs.db") as manager:
    Queue("q", manager).add("n")
with open(os.open("CONOUT$", os.O_RDWR), "w") as console:
    kernel32, mode = ctypes.windll.kernel32, ctypes.c_ulong()
    handle = ctypes.c_void_p(msvcrt.get_osfhandle(console.fileno()))
    assert kernel32.SetConsoleMode(handle, 3)
    with contextlib.redirect_stdout(console):
        main(["--at", "jobs.db", "status"])
    assert kernel32.GetConsoleMode(handle, ctypes.byref(mode))
print(bool(mode.value & 4))  # ENABLE_VIRTUAL_TERMINAL_PROCESSING
"""


@pytest.mark.slow
def test_the_command_enables_colours(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NO_COLOR", raising=False)
    monkeypatch.delenv("TERM", raising=False)
    assert run_program(tmp_path, COLOURS) == "True"


# -- files -----------------------------------------------------------------------------------------


@pytest.mark.parametrize("length", [1, 130])
def test_a_path_with_the_long_path_prefix_opens(tmp_path: Path, length: int) -> None:
    top = f"\\\\?\\{tmp_path}\\{'a' * length}"
    folder = f"{top}\\{'b' * length}"
    os.makedirs(folder)
    try:
        os.path.realpath(folder)
    except OSError:
        pytest.skip("Wine cannot resolve a path of more than 260 characters")
    with QueueManager(f"{folder}\\jobs.db") as manager:
        Queue("q", manager).add("n")
        manager.backup(f"{folder}\\copy.db")
    assert count_jobs(f"{folder}\\jobs.db") == count_jobs(f"{folder}\\copy.db") == 1
    shutil.rmtree(top)


def hold_until_refused(
    path: Path, call: str, monkeypatch: pytest.MonkeyPatch
) -> Callable[[], bool]:
    """Keeps the file open, as a virus scanner does, until it has made that call of `os` fail.
    Returns a function that says whether this has happened."""
    file, real = path.open("rb"), getattr(os, call)

    def attempt(*paths: str) -> None:
        try:
            real(*paths)
        except PermissionError:
            file.close()
            raise

    monkeypatch.setattr(os, call, attempt)
    return lambda: file.closed


@pytest.mark.parametrize(
    "name, call", [("copy.db", "replace"), ("copy.db.bunqueue-partial", "unlink")]
)
def test_a_backup_waits_for_a_file_that_is_open(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, name: str, call: str
) -> None:
    (tmp_path / name).touch()
    with QueueManager(tmp_path / "jobs.db") as manager:
        Queue("q", manager).add("n")
        was_refused = hold_until_refused(tmp_path / name, call, monkeypatch)
        manager.backup(tmp_path / "copy.db")
    assert was_refused()
    assert count_jobs(tmp_path / "copy.db") == 1


@pytest.mark.slow
@pytest.mark.parametrize("name", ["copy.db", "copy.db.bunqueue-partial"])
def test_a_file_that_stays_open_fails_the_backup_and_keeps_the_older_one(
    tmp_path: Path, name: str
) -> None:
    with QueueManager(tmp_path / "jobs.db") as manager:
        Queue("q", manager).add("n")
        manager.backup(tmp_path / "copy.db")
        Queue("q", manager).add("n")
        with (tmp_path / name).open("ab"), pytest.raises(StorageError, match="another program"):
            manager.backup(tmp_path / "copy.db")
    assert count_jobs(tmp_path / "copy.db") == 1


def test_a_migration_waits_for_an_older_copy_that_is_open(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    path, copy = tmp_path / "jobs.db", tmp_path / "jobs.db.v2.bak"
    shutil.copyfile(RELEASED / "0.1" / "values_json.sqlite", path)
    copy.touch()
    was_refused = hold_until_refused(copy, "replace", monkeypatch)
    QueueManager(path).close()
    assert was_refused()
    assert copy.stat().st_size > 0
