"""Workers whose handlers run in processes. Starting processes takes long, so most tests are
slow."""

from __future__ import annotations

import multiprocessing
import os
import signal
import subprocess
import sys
import textwrap
import threading
import types
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    BatchOptions,
    BunqueueError,
    JobFailedError,
    JsonSerializer,
    ManagerConfig,
    PickleSerializer,
    Queue,
    QueueManager,
    Recycle,
    ResultNotStoredError,
    ValidationError,
    Worker,
)
from bunqueue_py.processes import parent
from tests.support import ROOT
from tests.support import process_handlers as handlers
from tests.support.internals import memory_engine
from tests.support.processes import exists
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads

HANDLERS = {
    name: getattr(handlers, name)
    for name in (
        "double process_id about progress raise_it die spin until_cancelled forbidden unencodable "
        "coroutine slowly write_lines"
    ).split()
}


@pytest.fixture
def config():
    return ManagerConfig(shards=1)


@pytest.fixture(params=["sqlite", pytest.param("memory", marks=pytest.mark.long)])
def storage(request, path):
    return None if request.param == "memory" else path


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("q", manager, defaults={"backoff": Backoff.fixed(0)})


def worker(queue: Queue, **options: Any) -> Worker:
    return Worker(queue, HANDLERS, executor="process", **options)


@pytest.mark.slow
def test_a_process_runs_several_jobs_one_after_the_other(queue: Queue) -> None:
    with worker(queue):
        assert queue.add("double", 21).result(timeout=TIMEOUT) == 42
        ids = {queue.add("process_id").result(timeout=TIMEOUT) for _ in range(5)}
        assert len(ids) == 1
        assert ids != {os.getpid()}
        job = queue.add("about", {"a": 1}, group="g", tags=["x"], attempts=7)
        assert job.result(timeout=TIMEOUT) == ["about", {"a": 1}, 1, "g", ["x"], 7]
        assert queue.add("coroutine", 4).result(timeout=TIMEOUT) == 5
        said = queue.add("forbidden").result(timeout=TIMEOUT)
        assert "only the parent process can access the queue" in said
        queue.pause()
        broken = queue.add("double", 21)
        memory_engine(queue.manager).state.index[broken.id].data = b"{1"  # type: ignore[attr-defined]
        queue.resume()
        with pytest.raises(JobFailedError) as caught:
            broken.result(timeout=TIMEOUT)
        assert caught.value.reason == "undecodable"


@pytest.mark.slow
def test_job_logs_of_a_process_keep_level_and_order(queue: Queue) -> None:
    with worker(queue):
        job = queue.add("write_lines", 130)
        assert "level must be" in job.result(timeout=TIMEOUT)
        page = job.logs(offset=95, limit=10)
    assert page.total == 130
    assert [(line.level, line.text) for line in page.entries] == [
        ("warning" if n % 2 else "info", f"line {n}") for n in range(125, 130)
    ]


@pytest.mark.slow
def test_an_exception_in_a_process_is_reported_with_type_text_and_traceback(
    queue: Queue,
) -> None:
    failed: list[BaseException] = []
    with worker(queue, retry_on=ConnectionError) as busy:
        busy.on("failed", lambda job, error, will_retry: failed.append(error))
        ends = {}
        for data in ("peculiar", "unrecoverable", "exit", "connection"):
            job = queue.add("raise_it", data, attempts=2)
            with pytest.raises(JobFailedError) as caught:
                job.result(timeout=TIMEOUT)
            ends[data] = (caught.value.reason, caught.value.error, job.refresh().attempts_made)
            assert any("raise_it" in line for line in caught.value.stacktrace)
        with pytest.raises(ResultNotStoredError, match=r"\$\.a"):
            queue.add("unencodable", attempts=5).result(timeout=TIMEOUT)
        delayed = queue.add("raise_it", "delay", attempts=1)
        until(lambda: delayed.refresh().state == "delayed", "the job is put off")
        assert delayed.attempts_made == 0
    assert ends == {
        "peculiar": ("unrecoverable", "Peculiar: 1 and 2", 1),
        "unrecoverable": ("unrecoverable", "UnrecoverableError: the account is closed", 1),
        "exit": ("unrecoverable", "SystemExit: 3", 1),
        "connection": ("max_attempts_exceeded", "ConnectionError: no route", 2),
    }
    assert [type(e).__name__ for e in failed][-2:] == ["ConnectionError"] * 2


@pytest.mark.slow
def test_a_handler_in_a_process_can_report_progress_update_data_and_extend_its_lock(
    queue: Queue,
) -> None:
    with worker(queue):
        job = queue.add("progress", 5)
        assert job.result(timeout=TIMEOUT) is True
        job.refresh()
        assert (job.progress, job.progress_message, job.data) == (99.99, "9999", {"seen": 5})


@pytest.mark.slow
@pytest.mark.parametrize("rules", [{}, {"retry_on": OSError}, {"no_retry_on": Exception}])
def test_a_process_that_dies_fails_that_attempt_and_is_replaced(queue: Queue, rules) -> None:
    with worker(queue, **rules):
        job = queue.add("die", attempts=2)
        assert job.result(timeout=TIMEOUT) == "second life"
        assert job.refresh().attempts_made == 1
        last = queue.add("die", attempts=1)
        with pytest.raises(JobFailedError, match="signal 9") as caught:
            last.result(timeout=TIMEOUT)
        assert caught.value.reason == "worker_lost"


@pytest.mark.slow
def test_a_process_past_the_timeout_of_its_job_is_killed(queue: Queue) -> None:
    with worker(queue):
        pid = queue.add("process_id").result(timeout=TIMEOUT)
        with pytest.raises(JobFailedError) as caught:
            queue.add("spin", timeout=0.05, attempts=1).result(timeout=TIMEOUT)
        assert caught.value.reason == "timeout"
        until(lambda: not exists(pid), "the process is gone")
        assert queue.add("process_id").result(timeout=TIMEOUT) != pid


@pytest.mark.slow
def test_a_handler_in_a_process_sees_its_cancellation(queue: Queue, tmp_path: Path) -> None:
    diary = tmp_path / "diary"
    with worker(queue) as busy:
        job = queue.add("until_cancelled", str(diary))
        until(diary.exists, "the handler begins")
        assert busy.cancel(job)
        with pytest.raises(JobFailedError):
            job.result(timeout=TIMEOUT)
        until(
            lambda: diary.read_text().split() == ["begun", "cancelled"], "it sees the cancellation"
        )
        assert queue.add("double", 1).result(timeout=TIMEOUT) == 2


@pytest.mark.slow
def test_a_process_that_lost_its_lock_is_killed(manager: QueueManager, queue: Queue) -> None:
    with worker(queue, name="mine"):
        pid = queue.add("process_id").result(timeout=TIMEOUT)
        job = queue.add("spin")
        until(lambda: job.refresh().state == "active", "the handler begins")
        queue.pause()
        assert manager.release_owner("mine") == 1
        until(lambda: not exists(pid), "the process is gone")
        assert (job.refresh().state, job.attempts_made) == ("waiting", 0)


@pytest.mark.slow
def test_close_kills_hanging_processes_and_requeues_jobs_without_using_an_attempt(
    queue: Queue, tmp_path: Path
) -> None:
    busy = worker(queue, concurrency=2).start()
    cancellable = queue.add("until_cancelled", str(tmp_path / "diary"))
    until((tmp_path / "diary").exists, "the handler begins")
    job = queue.add("spin")
    until(lambda: job.refresh().state == "active", "the handler begins")
    assert not busy.close(timeout=0.5)
    assert sorted(busy.unfinished) == [cancellable.id, job.id]
    assert (job.refresh().state, job.attempts_made) == ("waiting", 0)
    # A handler that notices the close returns early, so its job runs again.
    assert (cancellable.refresh().state, cancellable.attempts_made) == ("waiting", 0)
    assert (tmp_path / "diary").read_text().split() == ["begun", "closing"]


@pytest.mark.slow
def test_a_process_is_replaced_after_the_configured_number_of_jobs_or_memory(queue: Queue) -> None:
    for recycle, lives in ((Recycle(jobs=2), 3), (Recycle(memory_mib=1), 5)):
        with worker(queue, recycle=recycle):
            ids = [queue.add("process_id").result(timeout=TIMEOUT) for _ in range(5)]
        assert len(set(ids)) == lives


@pytest.mark.slow
def test_with_pickle_processes_return_any_value_and_complete_exceptions() -> None:
    config = ManagerConfig(serializer=PickleSerializer(allow_unsafe=True))
    failed: list[BaseException] = []
    with QueueManager(config=config) as manager:
        queue = Queue("q", manager)
        with worker(queue) as busy:
            busy.on("failed", lambda job, error, will_retry: failed.append(error))
            assert queue.add("double", (1, {2})).result(timeout=TIMEOUT) == (1, {2}, 1, {2})
            with pytest.raises(JobFailedError):
                queue.add("raise_it", attempts=1).result(timeout=TIMEOUT)
    assert isinstance(failed[0], ConnectionError)


@pytest.mark.slow
def test_a_handler_that_cannot_be_imported_stops_the_worker_and_fails_no_job(
    queue: Queue, caplog: pytest.LogCaptureFixture
) -> None:
    job = queue.add("n", attempts=1)
    lost = Worker(queue, "tests.support.process_handlers:no_such_thing", executor="process")
    with pytest.raises(BunqueueError, match="no_such_thing"):
        lost.run()
    assert lost.is_closed
    assert (job.refresh().state, job.attempts_made) == ("waiting", 0)
    assert "AttributeError" in caplog.text


SCRIPT = """
from bunqueue_py import Queue, QueueManager, Worker

manager = QueueManager({path!r})
queue = Queue("q", manager)

def square(job):
    return job.data ** 2

worker = Worker(queue, square, executor="process", concurrency=2).start()

if __name__ == "__main__":
    print([queue.add("n", n).result(timeout=20) for n in range(4)])
    {end}
"""


def run_script(tmp_path: Path, end: str) -> subprocess.CompletedProcess[str]:
    script = tmp_path / "script.py"
    script.write_text(textwrap.dedent(SCRIPT).format(path=str(tmp_path / "jobs.db"), end=end))
    return subprocess.run(
        [sys.executable, script],
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=60,
    )


@pytest.mark.slow
@pytest.mark.parametrize("end", ["manager.close()", "pass", "raise SystemExit(0)"])
def test_a_process_that_imports_the_module_of_the_manager_opens_no_second_manager(
    tmp_path: Path, end: str
) -> None:
    """The child also imports the module that opens the file and starts the worker. The program must
    exit even without an explicit close."""
    run = run_script(tmp_path, end)
    assert (run.returncode, run.stdout) == (0, "[0, 1, 4, 9]\n"), run.stderr
    assert run.stderr == ""


@pytest.mark.slow
def test_using_the_manager_at_import_in_a_worker_process_raises_with_a_hint(tmp_path: Path) -> None:
    script = tmp_path / "script.py"
    script.write_text(
        textwrap.dedent("""
        from bunqueue_py import BunqueueError, Queue, QueueManager, Worker

        manager = QueueManager()
        queue = Queue("q", manager)
        job = queue.add("n", 1)

        def handler(job):
            return job.data

        if __name__ == "__main__":
            try:
                Worker(queue, handler, executor="process").run()
            except BunqueueError as error:
                print(error)
            manager.close()
        """)
    )
    run = subprocess.run(
        [sys.executable, script],
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert 'if __name__ == "__main__"' in run.stderr
    assert "ForkedManagerError" in run.stderr
    assert "die before they are ready" in run.stdout


# -- refusals ----------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "handler", [lambda job: None, "nothing", "", 5, {"a": lambda job: None}, {}]
)
def test_a_handler_that_cannot_be_imported_by_name_is_refused(handler: Any) -> None:
    with QueueManager() as manager, pytest.raises(ValidationError, match="handler"):
        Worker("q", handler, manager=manager, executor="process")


TYPED = """
from bunqueue_py import QueueManager, ValidationError, Worker
def handler(job): return job.data

try: Worker("q", handler, manager=QueueManager(), executor="process")
except ValidationError as error: print(error)

"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "how", [["-c", TYPED], ["-"], ["-i", "program.py"], ["-m", "package"], ["package"]]
)
def test_a_handler_that_no_process_can_import_is_refused_at_once(
    how: list[str], tmp_path: Path
) -> None:
    """Given with `-c`, read from standard input, typed at the prompt after a program, and in the
    `__main__.py` of a package or a folder."""
    (tmp_path / "program.py").write_text("")
    (tmp_path / "package").mkdir()
    (tmp_path / "package" / "__main__.py").write_text(TYPED)
    run = subprocess.run(
        [sys.executable, *how],
        input=TYPED,
        env={**os.environ, "PYTHONPATH": str(ROOT)},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=60,
    )
    assert "Put it into a module and import it from there" in run.stdout, run.stderr


def test_a_serializer_with_a_class_that_cannot_be_imported_is_refused(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """In a notebook the main module has no file."""
    notebook = types.ModuleType("__main__")
    exec(
        "import enum\n"
        "from bunqueue_py import JsonSerializer\n"
        "class Colour(enum.Enum): RED = 1\n"
        "class Own(JsonSerializer): name = 'own'\n",
        vars(notebook),
    )
    monkeypatch.setitem(sys.modules, "__main__", notebook)
    colours = JsonSerializer()
    colours.register(notebook.Colour)
    for serializer, name in ((colours, "Colour"), (notebook.Own(), "Own")):
        config = ManagerConfig(serializer=serializer)
        with QueueManager(config=config) as manager, pytest.raises(ValidationError, match=name):
            Worker("q", handlers.double, manager=manager, executor="process")


@pytest.mark.parametrize(
    ("option", "value"),
    [
        ("executor", "fiber"),
        ("recycle", Recycle(jobs=0)),
        ("recycle", Recycle(memory_mib=10**7)),
        ("recycle", 5),
        ("batch", BatchOptions(1)),
    ],
)
def test_options_of_process_workers_are_checked(option: str, value: Any) -> None:
    options = {"executor": "process", option: value}
    with QueueManager() as manager, pytest.raises(ValidationError, match=option):
        Worker("q", handlers.double, manager=manager, **options)


def test_recycle_without_processes_is_refused() -> None:
    with QueueManager() as manager, pytest.raises(ValidationError, match="recycle"):
        Worker("q", lambda job: None, manager=manager, recycle=Recycle(jobs=5))


def test_a_serializer_that_a_process_cannot_create_is_refused() -> None:
    class Own:
        name = "own"

        def dumps(self, value: object) -> bytes:
            return b""

        def loads(self, data: bytes) -> Any:
            return None

    config = ManagerConfig(serializer=Own())
    with QueueManager(config=config) as manager, pytest.raises(ValidationError, match="serializer"):
        Worker("q", handlers.double, manager=manager, executor="process")


@pytest.mark.slow
@pytest.mark.long
def test_a_process_is_stopped_if_its_run_ended_during_the_claim(queue, monkeypatch) -> None:
    claim = queue.manager.backend.claim

    def slow_claim(*arguments, **options):
        jobs = claim(*arguments, **options)
        for job in jobs:
            if job.data:
                until(lambda job=job: job.refresh().state == "failed", "the run times out")
        return jobs

    monkeypatch.setattr(queue.manager.backend, "claim", slow_claim)
    with Worker(queue, handlers.slowly, executor="process"):
        queue.add("endless", TIMEOUT * 2, attempts=1, timeout=0.01)
        assert queue.add("next", 0).result(TIMEOUT) == "done"


def ignore_cancellation(jobs):
    job = jobs[0] if isinstance(jobs, list) else jobs
    if job.name == "stubborn":
        job.update_progress(100)
        threading.Event().wait()


@pytest.mark.slow
@pytest.mark.parametrize("batch", [None, BatchOptions(2, max_wait=0)], ids=["single", "batch"])
def test_a_process_that_ignores_a_cancellation_is_killed(queue, monkeypatch, batch) -> None:
    monkeypatch.setattr(parent, "CANCEL_GRACE_MS", 10)
    job = queue.add("stubborn")
    with Worker(queue, ignore_cancellation, executor="process", concurrency=1, batch=batch):
        until(lambda: job.refresh().progress, "the handler runs")
        job.cancel()
        queue.add("next").result(TIMEOUT)
    assert job.refresh().failed_reason == "cancelled"


def die_within_a_message(job):
    """On the first attempt, sends one byte and dies, while a forked child keeps the pipe open."""
    if job.attempt == 1:
        os.write(job._manager._process._pipe.fileno(), b"\0")
        if os.fork() == 0:
            threading.Event().wait(2 * TIMEOUT)
        os._exit(1)
    return job.attempt


@pytest.mark.slow
@pytest.mark.posix
def test_a_job_is_retried_if_its_process_dies_within_a_message(queue) -> None:
    with Worker(queue, die_within_a_message, executor="process", heartbeat_interval=0.05):
        assert queue.add("n").result(TIMEOUT) == 2


def is_cancelled_soon(job):
    return job.cancelled.wait(TIMEOUT) if job.name == "early" else len(job._manager._process.runs)


@pytest.mark.slow
def test_a_cancellation_may_overtake_its_job_or_come_after_its_end(queue, monkeypatch) -> None:
    def send_after_cancellations(child, kind, values, blob=b"", send=parent.ChildProcess.send):
        if kind == "jobs":
            child.notify("cancel", ["the token of an earlier run", "cancelled"])
            if b"early" in blob:
                child.notify("cancel", [values[0][1], "cancelled"])
            child.notify("stack", [])
            assert child.receive().kind == "stack"  # The process has read the cancellations.
        return send(child, kind, values, blob)

    monkeypatch.setattr(parent.ChildProcess, "send", send_after_cancellations)
    with Worker(queue, is_cancelled_soon, executor="process", concurrency=1):
        assert queue.add("early", "early").result(2 * TIMEOUT) is True
        assert queue.add("count the runs").result(TIMEOUT) == 1


def leave_an_alarm(job):
    def time_out(number, frame):
        if frame.f_code.co_name == "_recv":  # The process waits for its next job.
            raise TimeoutError("a forgotten alarm")

    signal.signal(signal.SIGALRM, time_out)
    signal.setitimer(signal.ITIMER_REAL, 0.01, 0.01)
    return os.getpid()


@pytest.mark.slow
@pytest.mark.posix
def test_an_alarm_that_ends_an_idle_process_leaves_a_traceback(queue, capfd) -> None:
    with Worker(queue, leave_an_alarm, executor="process", concurrency=1):
        pid = queue.add("n").result(TIMEOUT)
        until(lambda: pid not in [p.pid for p in multiprocessing.active_children()], "it has ended")
    assert "TimeoutError: a forgotten alarm" in capfd.readouterr().err


def tell_the_time(job):
    return job.now


@pytest.mark.slow
def test_a_handler_in_a_process_can_read_the_time(queue) -> None:
    with Worker(queue, tell_the_time, executor="process"):
        now = queue.add("n").result(TIMEOUT)
    assert abs(queue.manager.now - now).total_seconds() < 10 * TIMEOUT


@pytest.mark.slow
@pytest.mark.parametrize("batch", [None, BatchOptions(2, max_wait=0)], ids=["single", "batch"])
def test_unfinished_has_the_job_of_a_process_that_the_close_has_killed(queue, monkeypatch, batch):
    def kill_and_pause(child, reason, kill=parent.ChildProcess.kill):
        kill(child, reason)
        # Let the thread that waits for the process notice the death before the close continues.
        worker._executor.slots[0].thread.join(TIMEOUT)

    job = queue.add("stubborn")
    with Worker(queue, ignore_cancellation, executor="process", batch=batch) as worker:
        until(lambda: job.refresh().progress, "the handler runs")
        monkeypatch.setattr(parent.ChildProcess, "kill", kill_and_pause)
        worker.close(force=True)
    assert worker.unfinished == [job.id]
    assert (job.refresh().state, job.attempts_made) == ("waiting", 0)


@pytest.mark.slow
def test_unfinished_has_a_job_once_although_two_releases_report_success(queue, monkeypatch):
    """Both `abandon` and the slot's thread release the job. After a takeover of a shared file, both
    releases can report success. The patches simulate that, whichever thread is first."""
    executor = parent.ProcessExecutor
    job = queue.add("stubborn")
    with Worker(queue, ignore_cancellation, executor="process") as worker:
        until(lambda: job.refresh().progress, "the handler runs")
        runs = worker._executor._started_jobs()
        monkeypatch.setattr(executor, "_take_unfinished", lambda *_: runs)
        monkeypatch.setattr(queue.manager.backend, "release", lambda *_: True)
        worker.close(force=True)
    assert worker.unfinished == [job.id]
