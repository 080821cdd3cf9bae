"""The start and the end of a worker process: slow imports, and the programs that it has started."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from bunqueue_py import JobFailedError, PostgresStorage, Queue, QueueManager, Recycle, Worker
from bunqueue_py.processes import parent as parent_module
from tests.support import ROOT
from tests.support.processes import SIGKILL, runs
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.threads, pytest.mark.slow]

HANDLERS = """
import os, re, subprocess, sys, time
from pathlib import Path

def convert(job):
    file, ending = job.data
    tool = subprocess.Popen(["sleep", "120"])
    Path(file + ".new").write_text(f"{os.getpid()} {tool.pid}")
    os.rename(file + ".new", file)
    if ending == "wait":
        tool.wait()
    elif ending == "die":
        os._exit(1)
    elif ending == "keep the GIL":
        re.match("(a*)*b", "a" * 100)

def interrupt(job):
    return subprocess.run(["sh", "-c", "kill -INT $$"]).returncode

def group(job):
    raise ExceptionGroup("several", [KeyError(1), ValueError(2)])

class Shadowing(Exception):
    __cause__ = "not an exception"
    __notes__ = __context__ = property(lambda self: 1 / 0)

def shadow(job):
    raise Shadowing("the message")

if __name__ == "__main__":
    from bunqueue_py import Queue, QueueManager, Worker

    queue = Queue("q", QueueManager())
    queue.add("convert", sys.argv[1:])
    Worker(queue, convert, executor="process").run()
"""


@pytest.fixture
def pids(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """Writes the module `tools`. Returns a function that waits for the ids of the worker process
    and of its program."""
    (tmp_path / "tools.py").write_text(HANDLERS)
    monkeypatch.syspath_prepend(tmp_path)
    file = tmp_path / "pids"

    def read() -> list[int]:
        until(file.exists, "the handler has started its program")
        return [int(pid) for pid in file.read_text().split()]

    yield read
    for pid in filter(runs, read() if file.exists() else []):
        os.kill(pid, SIGKILL)


@pytest.mark.posix
@pytest.mark.parametrize("ending", ["wait", "die"])
def test_programs_end_with_a_process_that_is_killed_or_dies(tmp_path, pids, ending) -> None:
    with QueueManager() as manager:
        queue = Queue("q", manager)
        with Worker(queue, "tools:convert", executor="process") as worker:
            queue.add("convert", [str(tmp_path / "pids"), ending], attempts=1)
            _, tool = pids()
            if ending == "wait":
                worker.close(force=True)
            until(lambda: not runs(tool), "the program has ended")


@pytest.mark.posix
def test_programs_have_default_signals_and_survive_recycling(tmp_path, pids) -> None:
    handlers = {"convert": "tools:convert", "interrupt": "tools:interrupt"}
    with QueueManager() as manager:
        queue = Queue("q", manager)
        with Worker(queue, handlers, executor="process", recycle=Recycle(jobs=1)):
            queue.add("convert", [str(tmp_path / "pids"), "return"]).result(timeout=TIMEOUT)
            assert queue.add("interrupt").result(timeout=TIMEOUT) == -signal.SIGINT
    child, tool = pids()
    assert not runs(child)
    assert runs(tool)


@pytest.mark.posix
@pytest.mark.parametrize("ending", ["wait", "keep the GIL"])
def test_a_process_and_its_programs_end_with_the_parent(tmp_path, pids, ending) -> None:
    if ending == "keep the GIL" and sys.platform != "linux":
        pytest.skip("only Linux kills the process without its help")
    command = [sys.executable, tmp_path / "tools.py", tmp_path / "pids", ending]
    with subprocess.Popen(command, env={**os.environ, "PYTHONPATH": str(ROOT)}) as parent:
        try:
            started = pids()
        finally:
            parent.kill()
    until(lambda: not any(map(runs, started)), "the process and its program have ended")


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs ExceptionGroup")
def test_the_substitute_of_a_builtin_exception_reaches_the_owner_of_a_file(path, pids) -> None:
    with QueueManager(path, share=True), QueueManager(path, share="join") as connected:
        queue = Queue("q", connected)
        with Worker(queue, "tools:group", executor="process"):
            job = queue.add("group", attempts=1)
            with pytest.raises(JobFailedError, match="ExceptionGroup: several"):
                job.result(timeout=TIMEOUT)


def test_an_exception_that_overrides_its_cause_and_notes_does_not_end_the_process(
    queue, pids
) -> None:
    with Worker(queue, "tools:shadow", executor="process"):
        job = queue.add("shadow", attempts=1)
        with pytest.raises(JobFailedError, match="Shadowing: the message"):
            job.result(timeout=TIMEOUT)


SLOW_IMPORT = """
import pathlib, time

while not pathlib.Path(__file__).with_name("go").exists():
    time.sleep(0.02)

def handler(job):
    return "done"
"""


@pytest.fixture
def check_slow_import(tmp_path, monkeypatch, caplog):
    """Returns a function that runs a worker with a slow import on its first manager, and checks
    the health reports of both managers."""
    (tmp_path / "slow_import.py").write_text(SLOW_IMPORT)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(parent_module, "START_WARNING_MS", 100)
    monkeypatch.setattr(parent_module, "SLOW_START_MS", 100)

    def check(manager: QueueManager, other: QueueManager) -> None:
        queue = Queue("q", manager)
        job = queue.add("n")
        with Worker(queue, "slow_import:handler", executor="process", concurrency=2):
            until(lambda: not other.health().ok, "the problem is reported")
            (problem,) = other.health().problems
            assert "is not ready after" in problem
            assert manager.health().problems == (problem,)
            (tmp_path / "go").touch()
            assert job.result(timeout=TIMEOUT) == "done"
            until(lambda: manager.health().ok and other.health().ok, "the problem has ended")
        assert caplog.text.count("is not ready after") == 1

    return check


@pytest.mark.parametrize("share", ["owner", "connected"])
def test_a_slow_import_is_reported_and_not_killed(path, check_slow_import, share) -> None:
    with QueueManager(path, share=True) as owner, QueueManager(path, share="join") as connected:
        if share == "owner":
            check_slow_import(owner, connected)
        else:
            check_slow_import(connected, owner)


def test_the_warning_shows_the_blocking_import_before_health_fails(tmp_path, monkeypatch, caplog):
    def receive_and_shorten_the_wait(pipe, receive=parent_module.receive):
        message = receive(pipe)
        if message.kind == "stack" and "slow_import.py" in str(message.values):
            monkeypatch.setattr(parent_module, "START_WARNING_MS", 0)
        return message

    (tmp_path / "slow_import.py").write_text(SLOW_IMPORT)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(parent_module, "receive", receive_and_shorten_the_wait)
    with QueueManager() as manager:
        queue = Queue("q", manager)
        with Worker(queue, "slow_import:handler", executor="process"):
            until(lambda: "is not ready after" in caplog.text, "the warning is logged")
            assert manager.health().ok
            (tmp_path / "go").touch()
            assert queue.add("n").result(timeout=TIMEOUT) == "done"
    assert 'slow_import.py", line' in caplog.text
    assert "frozen importlib" not in caplog.text


def test_a_slow_import_is_reported_through_postgres(address, schema, check_slow_import) -> None:
    storage = PostgresStorage(address, schema=schema)
    with QueueManager(storage) as manager, QueueManager(storage) as other:
        check_slow_import(manager, other)
