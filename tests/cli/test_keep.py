"""`bunqueue-py keep`, and services that start while the owner is loading the file."""

import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from bunqueue_py import CronError, Queue, QueueManager
from tests.share.keepers import owner, service, write_app
from tests.support.commands import COMMAND
from tests.support.processes import pause_between_signals
from tests.support.waiting import TIMEOUT, until
from tests.support.webhook_server import HookServer

pytestmark = [pytest.mark.slow, pytest.mark.posix]

KEEP = [*COMMAND, "keep", "shop:tasks"]
MANAGE = [sys.executable, "-m", "django", "bunqueue", "keep"]
APP = """
logging.basicConfig(format="the application logs: %(message)s", level="INFO")
tasks = Tasks("jobs.db", share="join", config=ManagerConfig(keep_completed=1), attempts=1)

@tasks.task
def fail():
    raise OSError("no space")
"""
NEXT_RELEASE = """
from dataclasses import dataclass

@dataclass
class Order:
    number: int

@tasks.task
def following(order: Order) -> Order:
    return Order(order.number + 1)
"""
# These settings open a manager, because a real project may do so while Django imports its apps.
SETTINGS = """
from bunqueue_py import QueueManager
QueueManager("jobs.db", share="join")
INSTALLED_APPS = ["bunqueue_py.django"]
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_app(APP)
    Path("settings.py").write_text(SETTINGS)


def evaluate(expression):
    command = [sys.executable, "-c", f"from shop import *; print({expression})"]
    return subprocess.check_output(command, text=True, timeout=TIMEOUT).strip()


@pytest.mark.parametrize("command", [KEEP, [*MANAGE, "shop:tasks", "--settings=settings"]])
def test_the_owner_stays_through_a_deployment_with_a_new_task_and_class(command, monkeypatch):
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    with service(*command) as keep:
        job_id = evaluate("fail.delay().id")
        with service() as worker:
            keep.await_log(job_id)
            assert worker.stop() == 0
        write_app(APP + NEXT_RELEASE)
        with service():
            results = evaluate("[following.delay(Order(n)).result() for n in (1, 2)]")
        assert results == "[Order(number=2), Order(number=3)]"
        until(lambda: evaluate("tasks.manager.counts().completed") == "1", "the setting applies")
        assert owner() == keep.pid
        assert keep.stop() == 0
    assert "the application logs: received SIGTERM" in keep.log


def test_a_webhook_is_sent_for_the_result_of_a_new_class():
    app = APP.replace("keep_completed=1", "allow_private_webhooks=True")
    write_app(app)
    with HookServer() as server, service(*KEEP):
        write_app(app + NEXT_RELEASE)
        evaluate(f"tasks.manager.webhooks.add({server.url('/ok')!r}, ['job.completed'])")
        evaluate("following.delay(Order(1))")
        with service():
            until(lambda: server.requests, "the webhook is sent")
    assert b'"data": {' in server.requests[0].body


def test_it_keeps_the_file_of_a_django_backend():
    pytest.importorskip("bunqueue_py.django.backend", exc_type=ImportError)
    backend = {"BACKEND": "bunqueue_py.django.Backend", "OPTIONS": {"path": "jobs.db"}}
    Path("settings.py").write_text(SETTINGS + f"TASKS = dict(default={backend})")
    with service(*MANAGE, "--settings=settings") as keep:
        assert owner() == keep.pid


def test_it_runs_no_workers_that_the_module_starts_and_loses_no_job_in_a_kill():
    write_app(APP + "tasks.workers().start()")
    with service(*KEEP) as first, QueueManager("jobs.db", share="join") as web:
        job = web.push("default", {}, name="fail")
        first.process.kill()
        with service(*KEEP):
            assert (job.refresh().state, web.workers.list()) == ("waiting", [])
            web.close()


@pytest.mark.parametrize("share", [True, False])
def test_it_waits_while_another_process_has_the_file(share):
    with QueueManager("jobs.db", share=share) as other, service(*KEEP, ready="waits") as keep:
        other.close()
        keep.await_log("runs until SIGTERM")
        assert owner() == keep.pid


@pytest.mark.parametrize("storage", ["QueueManager()", "'postgresql://u:secret@/db?host=/missing'"])
def test_it_refuses_memory_and_postgres(storage):
    write_app(f"tasks = Tasks({storage})")
    done = subprocess.run(KEEP, capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 2
    assert "keep is only for a file" in done.stderr
    assert "secret" not in done.stderr


def test_an_owner_without_the_extra_cron_is_named():
    write_app(APP + "sys.modules['cronsim'] = None")
    with service(*KEEP) as keep, QueueManager("jobs.db", share="join") as manager:
        with pytest.raises(CronError, match=f"process {keep.pid}, which owns .* extra") as raised:
            Queue("q", manager).schedulers.upsert("nightly", cron="@daily")
        assert isinstance(raised.value, ImportError)
        manager.close()
        assert keep.stop() == 0


# -- stopping --------------------------------------------------------------------------------------

CHARGE = """
import asyncio

def charge():
    print("charging", flush=True)
    while not os.path.exists("go"):
        time.sleep(0.01)

async def charge_async():
    await asyncio.to_thread(charge)
"""
EXECUTORS = {
    "thread": "tasks.task(charge)",
    "coroutine": "tasks.task(name='charge')(charge_async)",
    "process": "charge = tasks.task(executor='process')(charge)",
}


@contextmanager
def running_job(executor="thread", setup=""):
    """Yields `keep`, and a worker whose job runs until the file `go` exists."""
    write_app(APP + CHARGE + EXECUTORS[executor] + "\n" + setup)
    with service(*KEEP) as keep, service() as worker:
        with QueueManager("jobs.db", share="join") as manager:
            manager.push("default", {}, name="charge")
        worker.await_log("charging")
        yield keep, worker


def completed():
    with QueueManager("jobs.db", share=True) as manager:
        return manager.counts().completed


@pytest.mark.parametrize("executor", EXECUTORS)
def test_a_worker_that_is_signalled_together_with_keep_reports_its_job(executor):
    with running_job(executor) as (keep, worker):
        keep.send()
        worker.send()
        keep.await_log("for stopping workers")
        with pytest.raises(subprocess.TimeoutExpired):
            keep.process.wait(1.5)
        Path("go").touch()
        assert (worker.process.wait(TIMEOUT), keep.process.wait(TIMEOUT)) == (0, 0)
    assert completed() == 1
    assert "gave up" not in keep.log


def test_a_restart_of_keep_alone_does_not_wait_for_a_running_job():
    with running_job() as (keep, worker):
        assert keep.stop() == 0
        assert "stopping workers" not in keep.log
        with service(*KEEP):
            Path("go").touch()
            assert worker.stop() == 0
    assert completed() == worker.log.count("charging") == 1


def test_the_wait_for_stopping_workers_is_limited():
    setup = "from bunqueue_py.cli import keeping; keeping.STOP_S = 0.5"
    with running_job(setup=setup) as (keep, worker):
        worker.send()
        assert keep.stop() == 0
    assert "gave up waiting for stopping workers" in keep.log


def test_a_second_signal_ends_the_wait_for_stopping_workers():
    with running_job() as (keep, worker):
        keep.send()
        worker.send()
        keep.await_log("for stopping workers")
        pause_between_signals()
        assert keep.stop() == 0
        assert "gave up" not in keep.log + worker.log


@pytest.mark.parametrize("keep_has_left", [False, True])
def test_an_idle_worker_exits_without_waiting_for_an_owner(keep_has_left):
    # A worker that waits for an owner would outlast the test.
    setup = "tasks = Tasks(SqliteStorage('jobs.db', answer_timeout=600), share='join')\n"
    Path("go").touch()
    with running_job(setup=setup + EXECUTORS["thread"]) as (keep, worker):
        until(completed, "the job is completed")
        keep.send()
        if keep_has_left:
            keep.process.wait(TIMEOUT)
        assert (worker.stop(), keep.process.wait(TIMEOUT)) == (0, 0)
    assert "unavailable" not in worker.log


# -- an owner that is loading ----------------------------------------------------------------------

SLOW_OWNER = """
import os, time
from bunqueue_py import QueueManager
from bunqueue_py.share.server import Server

def listen_late(*arguments, listen=Server.__init__):
    print("loading", flush=True)
    while not os.path.exists("loaded"):
        time.sleep(0.01)
    listen(*arguments)

Server.__init__ = listen_late
with QueueManager("jobs.db", share=True):
    time.sleep(600)
"""
SHORT_TIMEOUT = """
from bunqueue_py.share import sharing
sharing.SLOW_LOAD_MS = 100
sharing.OWNER_TIMEOUT_MS = 200
"""


@pytest.mark.parametrize("share", ['"join"', "True"])
def test_a_worker_waits_for_an_owner_that_is_loading_and_the_owner_points_to_keep(share):
    write_app(APP.replace('"join"', share) + SHORT_TIMEOUT)
    with (
        service(sys.executable, "-c", SLOW_OWNER, ready="loading") as slow,
        service(ready=f"waiting for process {slow.pid}, which is still loading") as worker,
    ):
        with pytest.raises(subprocess.TimeoutExpired):
            worker.process.wait(2)
        Path("loaded").touch()
        worker.await_log("runs until SIGTERM")
        slow.await_log("bunqueue-py keep")


LOAD_ENDS_WHEN_NOTICED = """
import pathlib, time
from bunqueue_py.share import sharing

def let_the_load_end(path):
    pathlib.Path("loaded").touch()
    while not pathlib.Path("opened").exists():
        time.sleep(0.01)
    return True

sharing.SLOW_LOAD_MS = 100
sharing.is_locked = let_the_load_end
"""


def test_a_worker_does_not_warn_of_a_load_that_may_only_just_have_begun():
    write_app(APP + LOAD_ENDS_WHEN_NOTICED)
    owner = SLOW_OWNER.replace("time.sleep(600)", "os.mkdir('opened'); time.sleep(600)")
    with service(sys.executable, "-c", owner, ready="loading"), service() as worker:
        assert worker.stop() == 0
    assert "still loading" not in worker.log
