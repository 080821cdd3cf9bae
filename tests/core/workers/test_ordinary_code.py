"""The part of the contract of executors that runs under the command: the worker survives what real
tasks do, and afterwards stops gracefully and leaves no process behind."""

import shutil
import signal
from contextlib import contextmanager
from pathlib import Path

import pytest

from bunqueue_py import JobFailedError, Queue, QueueManager
from tests.servers.programs import needs
from tests.support.keeper_processes import keepers_in, kill_all, processes_in
from tests.support.servers import serve
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

on_every_executor = pytest.mark.parametrize(
    "executor", ["thread", "loop", "process", "async_process"]
)

DOUBLED = [-2, -4]
OUTCOMES = {
    "pool": DOUBLED,
    "terminate": -signal.SIGTERM,
    "terminate_fork": -signal.SIGTERM,
    "process_pool": DOUBLED,
    "crash_in_process_pool": "BrokenProcessPool",
    "kept_process_pool": DOUBLED,
    "thread_pool": DOUBLED,
    "kept_thread_pool": DOUBLED,
    "program_timeout": "subprocess.TimeoutExpired",
    "terminate_program": -signal.SIGTERM,
    "asyncio_run": 14,
    "system_exit": "SystemExit",
    "change_folder": None,
}


def add(manager, executor, case):
    return Queue(executor, manager).add(executor, {"name": case}, attempts=1, durable=True)


def outcome(manager, executor, case):
    """Runs the case, and returns its result or the type of its error."""
    job = add(manager, executor, case)
    try:
        return job.result(timeout=TIMEOUT)
    except JobFailedError:
        return job.refresh().failed_attempts[-1].error_type


@contextmanager
def command(folder, *executors):
    """Runs the program's workers, and yields a manager. Then stops the workers during a job."""
    shutil.copy(Path(__file__).with_name("ordinary_code_program.py"), folder / "shop.py")
    (folder / "settings.txt").touch()
    elsewhere = folder / "elsewhere"
    elsewhere.mkdir()
    queues = [f"--queue={executor}" for executor in executors]

    def processes():
        return processes_in(folder) + processes_in(elsewhere)

    try:
        with serve(folder, "bunqueue_py", "run", "shop:tasks", *queues) as worker:
            worker.read_until("runs until SIGTERM")
            with QueueManager(folder / "jobs.db", share="join") as manager:
                yield manager
                last = add(manager, executors[0], "outlast_the_signal")
                until(lambda: last.refresh().progress, "the last job has begun")
            assert worker.stop() == 0
        until(lambda: not processes(), "all processes have ended")
    finally:
        kill_all(processes())
    with QueueManager(folder / "jobs.db") as manager:
        assert manager.get_result(last.id) == "closing"
    assert list(elsewhere.iterdir()) == []


@on_every_executor
def test_the_standard_library_works_in_a_task(tmp_path, executor):
    with command(tmp_path, executor) as manager:
        assert {case: outcome(manager, executor, case) for case in OUTCOMES} == OUTCOMES
        assert manager.get_job(outcome(manager, executor, "enqueue"))


@needs("joblib")
@on_every_executor
def test_joblib_works_in_a_task(tmp_path, executor):
    with command(tmp_path, executor) as manager:
        assert outcome(manager, executor, "joblib_parallel") == DOUBLED


@pytest.mark.parametrize("case", ["change_folder", "stay_in_deleted_folder"])
def test_processes_are_replaced_after_a_task_has_changed_the_folder(tmp_path, monkeypatch, case):
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    with command(tmp_path, "process", "thread") as manager:
        assert outcome(manager, "process", "thread_pool") == DOUBLED
        assert outcome(manager, "thread", case) is None
        (keeper,) = keepers_in(tmp_path)
        kill_all([keeper])
        outcome(manager, "process", "crash")
        assert outcome(manager, "process", case) is None
        job = manager.get_job(outcome(manager, "process", "enqueue"))
        assert job.result(timeout=TIMEOUT) == DOUBLED
