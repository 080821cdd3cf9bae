"""`bunqueue-py run`: its first lines, its options, the lifespan and the liveness probe."""

import json
import os
import re
import signal
import subprocess
import time
from pathlib import Path

import pytest

from bunqueue_py import QueueManager, RateLimit, Tasks, Worker
from bunqueue_py.cli.banner import Banner
from tests.share.keepers import service, write_app
from tests.support import ROOT
from tests.support.commands import COMMAND
from tests.support.freezing import frozen
from tests.support.processes import pause_between_signals, signal_every_process
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.slow, pytest.mark.posix]

RUN = [*COMMAND, "run", "shop:tasks"]
APP = """
import asyncio
from bunqueue_py.cli import alive_file

alive_file.INTERVAL_S = alive_file.LOOP_S = 0.2
tasks = Tasks("jobs.db", attempts=1)

def wait_for(name):
    while not os.path.exists(name):
        time.sleep(0.01)

@tasks.task
def wait():
    print("the task waits")
    wait_for("go")

@tasks.periodic(cron="0 3 * * *", tz="Europe/Rome")
def report(): ...

@tasks.task(queue="mail")
async def block():
    wait_for("go")
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("PYTHONUNBUFFERED", raising=False)
    write_app(APP)


def push(queue, name, **options):
    with QueueManager("jobs.db", share="join") as manager:
        return manager.push(queue, {}, name=name, **options)


def test_only_the_named_queue_gets_a_worker():
    with service(*RUN, "--queue", "mail"), QueueManager("jobs.db", share="join") as manager:
        assert [list(worker.queues) for worker in manager.health().workers] == [["mail"]]


def test_the_first_lines_say_what_runs_and_a_shutdown_keeps_its_timeout():
    # The log must not list this schedule: an application may store thousands of schedules, so the
    # command reads none of them for its first lines.
    with QueueManager("jobs.db") as manager:
        manager.schedulers.upsert("default", "user:1", every=86_400)
    with service(*RUN, "--concurrency", "2", "--close-timeout", "100ms") as worker:
        assert [line.partition(" bunqueue_py: ")[2] for line in worker.log.splitlines()] == [
            f"the jobs are in the file {Path('jobs.db').absolute()}",
            "queue 'default', concurrency 2 on threads: report, wait",
            "queue 'default', options: close_timeout=0.1 s",
            "queue 'default', schedules: report 0 3 * * * (Europe/Rome)",
            "queue 'mail', concurrency 2 on the event loop: block",
            "queue 'mail', options: close_timeout=0.1 s",
            f"process {worker.pid} runs until SIGTERM or Ctrl-C",
        ]
        job = push("default", "wait")
        worker.await_log("the task waits")
        signal_every_process(worker.pid)
        assert worker.process.wait(20) == 0  # The default timeout is longer.
    with QueueManager("jobs.db") as manager:
        assert manager.get_job(job.id).attempts_made == 0


def test_the_command_exits_with_the_error_of_a_lifespan():
    write_app(APP + "@tasks.lifespan\nasync def pool():\n    raise OSError('no pool')\n    yield")
    done = subprocess.run(RUN, capture_output=True, text=True, timeout=TIMEOUT)
    assert done.returncode == 1
    assert done.stderr.endswith("OSError: no pool\n")
    assert "runs until" not in done.stderr


SLOW_LIFESPAN = """
@tasks.lifespan
def slow():
    print("opening")
    wait_for("open")
    yield
    print("closing")
    wait_for("never")
"""


def test_a_signal_during_the_start_takes_no_job_and_a_second_one_does_not_wait_for_the_lifespan():
    write_app(APP + SLOW_LIFESPAN)
    with service(*RUN, ready="opening") as worker:
        push("default", "wait")
        signal_every_process(worker.pid)
        Path("open").touch()
        worker.await_log("closing")
        pause_between_signals()
        worker.process.send_signal(signal.SIGINT)
        assert worker.process.wait(20) == 0
    assert "the task waits" not in worker.log


def documented_probe():
    """The probe of the manual, for the file `alive` in the current folder."""
    page = (ROOT / "docs/operating/deployment.md").read_text(encoding="utf-8")
    command = re.search(r"livenessProbe:\s+exec:\s+command: (.*)", page)[1]
    return json.loads(command.replace("/tmp/alive", "alive"))


def is_alive():
    return subprocess.run(documented_probe()).returncode == 0


def let_minutes_pass():
    """Ages the file as if nothing had touched it for a while."""
    os.utime("alive", (time.time() - 180,) * 2)  # noqa: TID251


def test_the_liveness_probe_fails_only_while_this_worker_is_stuck():
    # The process would exit by itself once all its slots hang, which leaves nothing to probe.
    write_app(APP + "from bunqueue_py import Worker\nWorker._needs_restart = False\n")
    with service(*RUN, "--alive-file", "alive", "--max-hung", "0") as worker:
        with frozen(worker.process):
            let_minutes_pass()
            assert not is_alive()
        until(is_alive, "the worker has resumed")

        for queue, name, why in [
            ("default", "wait", "all handlers of queue 'default' still run after their timeouts"),
            ("mail", "block", "a task blocks the event loop"),
        ]:
            push(queue, name, timeout=0.1, attempts=1)  # A retry would hang again.
            worker.await_log(why)
            let_minutes_pass()
            assert not is_alive()
            Path("go").touch()
            until(is_alive, "the handler has returned")
            Path("go").unlink()

        for _ in range(3):
            push("default", "wait")
        until(lambda: worker.log.count("the task waits") == 2, "the worker is busy")
        let_minutes_pass()
        until(is_alive, "a backlog does not count")
        Path("go").touch()
        assert worker.stop() == 0


def test_the_liveness_probe_fails_while_a_lifespan_hangs_at_the_start():
    write_app(APP + SLOW_LIFESPAN.replace('wait_for("never")', ""))
    with service(*RUN, "--alive-file", "alive", ready="have not started") as worker:
        let_minutes_pass()
        assert not is_alive()
        Path("open").touch()
        worker.await_log("runs until SIGTERM")
        until(is_alive, "the workers have started")


def test_an_alive_file_that_cannot_be_written_is_refused():
    done = subprocess.run([*RUN, "--alive-file", "no/alive"], capture_output=True, timeout=TIMEOUT)
    assert done.returncode == 2


DECLARATIONS = """
tasks.worker_options(concurrency=5, max_hung=3, executor="process", close_timeout=600)
tasks.worker_options("gpu", concurrency=1, executor="process", recycle=Recycle(jobs=1))
tasks.worker_options("gpu", close_timeout=0)

@tasks.task(queue="gpu")
def render(size=1):
    print("rendering")
    wait_for("never")

tasks.schedule("large", render, args=[9], every=3600, immediately=True)
"""


def test_declared_options_combine_with_the_flags_and_each_queue_keeps_its_close_timeout():
    write_app(APP + DECLARATIONS)
    with service(*RUN, "--concurrency", "2", "--executor", "thread") as worker:
        assert "queue 'default', concurrency 2 on threads" in worker.log
        assert "queue 'gpu', concurrency 1 in processes" in worker.log
        assert "'gpu', options: close_timeout=0 s, max_hung=3, recycle=Recycle(jobs=1" in worker.log
        assert "queue 'gpu', schedules: large every" in worker.log
        push("default", "wait")
        worker.await_log("the task waits")
        worker.await_log("rendering")
        signal_every_process(worker.pid)
        worker.await_log("of 'gpu'> gave up waiting")
        assert worker.process.poll() is None


def test_the_flag_gives_all_queues_one_pool():
    write_app(APP + 'tasks.worker_options("mail", weight=5)')
    with service(*RUN, "--pool-size", "2") as worker:
        assert "queue 'default', concurrency 2 on threads" in worker.log
        assert "queue 'mail', options: pool=2 slots, weight=5" in worker.log
        push("default", "wait"), push("default", "wait")
        until(lambda: worker.log.count("the task waits") == 2, "both slots are taken")
        job = push("mail", "block")
        with QueueManager("jobs.db", share="join") as manager:
            until(lambda: "pool" in str(manager.get_job(job.id).why_waiting()), "the job waits")
            Path("go").touch()
            manager.get_job(job.id).result(TIMEOUT)


def test_the_start_names_the_declared_limits() -> None:
    lines: list[str] = []
    with QueueManager() as manager:
        tasks = Tasks(manager)

        @tasks.task(name="send")
        def send() -> None: ...

        tasks.limits("default", rate_limit=RateLimit(120, per=60), concurrency=5)
        workers = tasks.workers()
        Banner(list(workers), lines.append).begin()
        with workers:
            until(lambda: any("runs until" in line for line in lines), "the last line")
    assert "'default', limits: concurrency=5, rate_limit=120 per 60 s" in "".join(lines)


def test_the_start_names_the_functions_among_the_retry_rules() -> None:
    lines: list[str] = []
    with QueueManager() as manager:
        worker = Worker("q", print, manager=manager, no_retry_on=[KeyError, callable])
        Banner([worker], lines.append).begin()
        with worker:
            until(lambda: any("no_retry_on=(KeyError, callable)" in x for x in lines), "the line")
