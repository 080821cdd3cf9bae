"""When a keeper owns a shared file, and how it starts and ends."""

import os
import shutil
import signal
import subprocess
import sys
from pathlib import Path

import pytest

from bunqueue_py import Queue, QueueManager, SqliteStorage, ValidationError
from bunqueue_py.core.clock import SystemClock
from bunqueue_py.testing import VirtualClock
from tests.share.keepers import APP, await_exit, owner, service, write_app
from tests.share.programs import OWNER, problems, program
from tests.support import ROOT
from tests.support.commands import COMMAND
from tests.support.processes import SIGKILL, runs
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow

FILE = Path("jobs.db")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("BUNQUEUE_KEEPER", raising=False)
    write_app()


def pid_of_handler():
    with QueueManager(FILE, share="join") as manager:
        return Queue("default", manager).add("pid", {}).result(TIMEOUT)


def side_files():
    """The files that a close deletes."""
    return sorted({file.name for file in Path().glob("jobs.db?*")} - {"jobs.db.processes"})


# -- who gets a keeper -----------------------------------------------------------------------------


@pytest.mark.posix
def test_the_keeper_of_run_owns_the_file_and_never_imports_the_application(monkeypatch):
    Path("queue.py").write_text("raise SystemExit('this hides the standard library')")
    Path("agent").mkdir()
    Path("agent/sitecustomize.py").write_text(
        "import os\nprint(os.getpid(), file=open('agents', 'a'))"
    )
    monkeypatch.setenv("PYTHONPATH", os.path.abspath("agent"), prepend=os.pathsep)
    with service(Path(sys.executable).with_name("bunqueue-py"), "run", "shop:tasks") as worker:
        keeper = owner()
        assert keeper != worker.pid
        assert pid_of_handler() == worker.pid
        # systemd signals every process of a service.
        os.kill(keeper, signal.SIGTERM)
        os.kill(keeper, signal.SIGINT)
        assert owner() == keeper
        assert worker.stop() == 0
    assert not runs(keeper)
    assert side_files() == []
    assert "WARNING" not in worker.log
    assert Path("imported").read_text() == Path("agents").read_text() == f"{worker.pid}\n"


@pytest.mark.posix
def test_a_signal_to_the_worker_and_its_keeper_at_once_loses_no_outcome():
    write_app("""
        tasks = Tasks("jobs.db")

        @tasks.task
        def charge():
            print("charging", flush=True)
            while not current_job().cancelled.reason:
                time.sleep(0.01)
    """)
    with service() as worker:
        assert owner() != worker.pid
        with QueueManager(FILE, share="join") as manager:
            job = manager.push("default", {}, name="charge")
        worker.await_log("charging")
        assert worker.stop() == 0
    with QueueManager(FILE) as manager:
        assert manager.get_state(job.id) == "completed"


def test_the_keeper_can_be_turned_off(monkeypatch):
    monkeypatch.setenv("BUNQUEUE_KEEPER", "0")
    with service():
        assert owner() == pid_of_handler()


def test_another_value_of_the_variable_is_refused(monkeypatch):
    monkeypatch.setenv("BUNQUEUE_KEEPER", "yes")
    with pytest.raises(ValidationError, match="BUNQUEUE_KEEPER must be 0 or 1"):
        QueueManager(FILE, share=True)


def test_a_manager_that_a_django_app_opens_on_import_gets_a_keeper():
    write_app(APP + "tasks.manager.health()\n")
    Path("settings.py").write_text("INSTALLED_APPS = ['shop', 'bunqueue_py.django']")
    command = ["-m", "django", "bunqueue", "--app", "shop:tasks", "--settings", "settings"]
    with service(sys.executable, *command):
        assert owner() != pid_of_handler()


def test_a_manager_that_a_handler_opens_gets_no_keeper():
    write_app("""
        tasks = Tasks("jobs.db")

        @tasks.task(name="pid")
        def pid():
            with QueueManager("other.db", share=True) as manager:
                return manager.health().owner - os.getpid()
    """)
    with service():
        assert pid_of_handler() == 0


def test_any_program_can_ask_for_a_keeper_which_starts_only_for_a_free_file(monkeypatch):
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    with QueueManager(FILE, share=True) as first:
        keeper = first.health().owner
        assert keeper != os.getpid()
        with QueueManager(FILE, share=True) as second:
            job = second.push("q", 7)
            assert len(first.health().joined) == 2
        assert first.pull("q").data == 7
    assert not runs(keeper)
    assert side_files() == []
    with QueueManager(FILE) as manager:
        assert manager.get_job(job.id).attempts_made == 0  # The close has requeued the job.


@pytest.mark.parametrize("reason", ["storage", "clock", "frozen", "embedded"])
def test_a_program_that_a_keeper_cannot_stand_in_for_owns_the_file(reason, monkeypatch, caplog):
    class OwnStorage(SqliteStorage):
        pass

    class OwnClock(SystemClock):
        pass

    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    monkeypatch.setattr(sys, "frozen", reason == "frozen", raising=False)
    if reason == "embedded":
        monkeypatch.setattr(sys, "executable", "/usr/sbin/httpd")
    storage = OwnStorage(FILE) if reason == "storage" else FILE
    with QueueManager(storage, share=True, clock=OwnClock() if reason == "clock" else None) as m:
        assert m.health().owner == os.getpid()
    assert caplog.messages == []


def test_a_command_fires_no_schedule_through_a_keeper(monkeypatch):
    with QueueManager(FILE, clock=VirtualClock(), background=False) as manager:
        Queue("q", manager).schedulers.upsert("tick", every=60)
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    subprocess.run([*COMMAND, "pause", "q", "--at", FILE], check=True, capture_output=True)
    with QueueManager.open_readonly(FILE) as view:
        assert view.get_jobs("q") == []


# -- takeovers -------------------------------------------------------------------------------------


def test_a_keeper_is_followed_by_one_keeper():
    with (
        program(FILE, OWNER, BUNQUEUE_KEEPER="1") as first,
        program(FILE, OWNER.replace("manager =", "input(); manager =")) as web,
    ):
        assert first.read() == "open"
        web.go_on()
        assert web.read() == "open"
        with QueueManager(FILE, share=True) as manager:
            before = manager.health().owner
            job = manager.push("q")
            held = manager.pull("q")
            first.kill()
            await_exit(before)
            assert manager.ack(held, 7).applied
            until(lambda: len(manager.health().joined) == 2, "both processes have connected")
            health = manager.health()
            assert health.owner not in (before, *health.joined)
            assert job.result(TIMEOUT) == 7


def test_a_process_that_starts_between_two_keepers_starts_a_keeper_too():
    with program(FILE, OWNER + "; manager.close()", BUNQUEUE_KEEPER="1") as first:
        assert first.read() == "open"
        with QueueManager(FILE, share="join"):
            first.go_on()
            assert first.process.wait(TIMEOUT) == 0
            with QueueManager(FILE, share=True) as newcomer:
                assert newcomer.health().owner != os.getpid()


def test_the_keeper_of_run_stands_by_and_takes_over():
    with program(FILE, OWNER) as web:
        assert web.read() == "open"
        with service(), QueueManager(FILE, share="join") as manager:
            until(lambda: len(manager.health().joined) == 3, "the keeper has connected")
            waiting = manager.health().joined
            web.kill()
            assert owner() in waiting
            assert owner() != pid_of_handler()


@pytest.mark.posix
def test_a_process_that_opens_the_file_waits_for_a_keeper_that_is_starting():
    slow = Path("python-slow")
    slow.write_text(f'#!/bin/sh\ntouch starting\nsleep 0.5\nexec {sys.executable} "$@"\n')
    slow.chmod(0o755)
    code = f"sys.executable = {str(slow.resolve())!r}; {OWNER}"
    with program(FILE, code, BUNQUEUE_KEEPER="1") as first:
        until(Path("starting").exists, "the keeper is starting")
        with QueueManager(FILE, share=True) as manager:
            assert manager.health().owner not in (os.getpid(), first.pid)


@pytest.mark.posix
def test_a_keeper_that_takes_over_creates_no_file(caplog):
    with program(FILE, OWNER, BUNQUEUE_KEEPER="1") as first:
        assert first.read() == "open"
        with QueueManager(FILE, share=True) as manager:
            keeper = manager.health().owner
            os.kill(keeper, signal.SIGSTOP)
            first.kill()
            for file in Path().glob("jobs.db*"):
                file.unlink()
            os.kill(keeper, SIGKILL)
            until(lambda: "Put it back" in problems(manager), "a takeover was tried")
            assert not FILE.exists()
    assert "no keeper could be started" in caplog.text


# -- without a keeper ------------------------------------------------------------------------------


def test_a_worker_whose_keeper_dies_says_so_and_takes_over():
    with service() as worker:
        keeper = owner()
        os.kill(keeper, SIGKILL)
        worker.await_log(f"the keeper, process {keeper}, has ended")
        assert owner() == pid_of_handler()


def test_a_program_whose_keeper_cannot_start_says_so_and_owns_the_file(monkeypatch, caplog):
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    monkeypatch.setattr(sys, "executable", os.path.abspath("gone/python"))
    with QueueManager(FILE, share=True) as manager:
        assert manager.health().owner == os.getpid()
    (warning,) = caplog.messages
    assert "no keeper could be started" in warning


@pytest.mark.parametrize("change", ["newer", "gone"])
def test_a_keeper_gives_up_if_a_deployment_has_replaced_the_package(change):
    package = Path("release/bunqueue_py")
    shutil.copytree(ROOT / "bunqueue_py", package, copy_function=shutil.copyfile)
    code = """
        import logging
        logging.basicConfig(stream=sys.stdout)
        QueueManager("other.db", share=True).close()
        os.environ["BUNQUEUE_KEEPER"] = "1"
        say("imported")
        input()
        say(QueueManager(path, share=True).health().owner == os.getpid())
    """
    with program(FILE, code, PYTHONPATH=os.path.abspath("release")) as web:
        assert web.read() == "imported"
        version = package / "_version.py"
        if change == "newer":
            version.write_text(version.read_text().replace('VERSION = "', 'VERSION = "99.'))
        else:
            version.unlink()
        web.go_on()
        assert "no keeper could be started" in web.read()
        assert web.read() == "True"


def test_a_file_that_cannot_be_opened_gives_the_usual_error_and_exit_code():
    FILE.write_text("not a database" * 100)
    with service(ready="bunqueue-py: ") as worker:
        assert worker.process.wait(TIMEOUT) == 3
    assert side_files() == []


# -- the end of the parent -------------------------------------------------------------------------


def test_the_keeper_of_a_killed_worker_counts_the_run_as_lost_and_closes_the_file():
    write_app("""
        tasks = Tasks("jobs.db")

        @tasks.task(name="pid", attempts=1)
        def crash():
            os.kill(os.getpid(), 9)
    """)
    with service() as worker:
        keeper = owner()
        with QueueManager(FILE, share="join") as manager:
            job = Queue("default", manager).add("pid", {}, attempts=1, delay=0.3)
        await_exit(keeper)
    # The keeper prints this line itself, because its parent is dead.
    assert "failed permanently" in worker.log
    assert side_files() == []
    with QueueManager(FILE) as manager:
        assert manager.get_job(job.id).failed_reason == "worker_lost"


@pytest.mark.parametrize("next_has_keeper", ["0", "1"])
def test_the_next_owner_logs_the_job_that_killed_the_worker(next_has_keeper, monkeypatch, caplog):
    write_app("""
        tasks = Tasks("jobs.db")

        @tasks.task(name="crash")
        def crash():
            os._exit(139)
    """)
    with service() as worker:
        keeper = owner()
        with QueueManager(FILE, share="join") as manager:
            # The parent logs this failure itself, so the next owner must not.
            logged = Queue("other", manager).add("expires", ttl=0.01)
            worker.await_log(logged.id)
            job = Queue("default", manager).add("crash", {}, attempts=1, delay=0.3)
        await_exit(keeper)
    monkeypatch.setenv("BUNQUEUE_KEEPER", next_has_keeper)
    for _ in range(2):
        QueueManager(FILE, share=True).close()
    (record,) = [each for each in caplog.records if each.name == "bunqueue_py.jobs"]
    assert (record.levelname, record.job_id) == ("ERROR", job.id)
    assert "has died" in record.getMessage()
    assert (record.job_name, record.failure_reason) == ("crash", "worker_lost")
    assert (record.has_exception, record.is_worker_copy) == (False, False)


@pytest.mark.posix
@pytest.mark.parametrize("fork", ["os.fork", "__import__('ctypes').PyDLL(None).fork"])
def test_a_forked_child_does_not_keep_the_keeper_of_its_dead_parent_alive(fork):
    code = f"""
        manager = QueueManager(path, share=True)
        say(manager.health().owner)
        if {fork}() == 0:
            say(os.getpid())
        time.sleep({TIMEOUT * 2})
    """
    with program(FILE, code, BUNQUEUE_KEEPER="1") as parent:
        keeper = int(parent.read())
        child = int(parent.read())
        try:
            parent.kill()
            await_exit(keeper)
        finally:
            os.kill(child, SIGKILL)


@pytest.mark.posix
def test_a_keeper_that_is_still_waiting_for_the_file_exits_with_its_parent():
    spy = Path("python-spy")
    spy.write_text(f'#!/bin/sh\necho $$ >pid.new\nmv pid.new pid\nexec {sys.executable} "$@"\n')
    spy.chmod(0o755)
    write_app(f"""
        sys.executable = {str(spy.resolve())!r}
        tasks = Tasks(SqliteStorage("jobs.db", lock_timeout=None))
        tasks.task(keep_the_gil)
    """)
    with QueueManager(FILE):
        with service(ready=""):
            until(Path("pid").exists, "the keeper has started")
            keeper = int(Path("pid").read_text())
            until(lambda: len(os.listdir(f"/proc/{keeper}/task")) > 3, "the keeper is waiting")
        await_exit(keeper)


@pytest.mark.posix
@pytest.mark.parametrize("ending", [signal.SIGTERM, SIGKILL])
def test_a_worker_that_is_process_1_leaves_no_keeper_and_loses_no_job(ending):
    as_process_1 = ["unshare", "--map-root-user", "--pid", "--fork", "--kill-child"]
    if subprocess.getstatusoutput(" ".join([*as_process_1, "true"]))[0]:
        pytest.skip("needs the right to use unshare")

    def child_of(pid):
        return int(Path(f"/proc/{pid}/task/{pid}/children").read_text())

    with service(*as_process_1, *COMMAND, "run", "shop:tasks") as container:
        worker = child_of(container.pid)
        keeper = child_of(worker)
        assert pid_of_handler() == 1
        with QueueManager(FILE, share="join") as manager:
            job = manager.push("q")
        if ending == SIGKILL:
            # The kernel kills the keeper when process 1 ends. Freeze the keeper, or it could close
            # the file first. The helper `freezing.frozen` works only for a child of this process.
            os.kill(keeper, signal.SIGSTOP)
            status = Path(f"/proc/{keeper}/status")
            until(lambda: "T (stopped)" in status.read_text(), "the keeper is frozen")
        os.kill(worker, ending)
        assert (container.process.wait(TIMEOUT) == 0) == (ending == signal.SIGTERM)
    assert not runs(keeper)
    assert (side_files() == []) == (ending == signal.SIGTERM)
    with QueueManager(FILE) as manager:
        assert manager.get_job(job.id).state == "waiting"


@pytest.mark.parametrize("last_step", ["write_all", "send"])
def test_a_keeper_whose_parent_ends_during_the_start_prints_nothing(last_step, monkeypatch):
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    code = f"""
import os
from bunqueue_py import QueueManager
from bunqueue_py.share.keeper import messages
messages.{last_step} = lambda *arguments: os._exit(0)
QueueManager("jobs.db", share=True)
"""
    # The keeper inherits stderr, so this call also waits for the keeper's exit.
    ended = subprocess.run([sys.executable, "-c", code], capture_output=True, timeout=TIMEOUT)
    assert (ended.returncode, ended.stderr) == (0, b"")
