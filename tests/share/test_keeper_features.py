"""What needs the application's code works although the keeper has none of that code."""

import json
import logging
import os
import sqlite3
import subprocess
import sys
import threading
from contextlib import closing, contextmanager
from pathlib import Path

import pytest

from bunqueue_py import Backoff, JobFailedError, ManagerConfig, Queue, QueueManager, Worker
from tests.share.keepers import service, write_app
from tests.share.programs import problems, program
from tests.support.processes import SIGKILL
from tests.support.waiting import TIMEOUT, until
from tests.support.webhook_server import HookServer

pytestmark = pytest.mark.slow

FILE = Path("jobs.db")


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")


def broken(job):
    raise ValueError("the bank does not answer")


def test_the_keepers_log_records_reach_the_applications_handlers_with_their_templates(caplog):
    with QueueManager(FILE, share=True) as manager:
        keeper = manager.health().owner
        queue = Queue("q", manager)
        with Worker(queue, broken), pytest.raises(JobFailedError):
            (job := queue.add("charge", attempts=1)).result(TIMEOUT)
    (record,) = caplog.records
    assert (record.name, record.levelname, record.process) == ("bunqueue_py.jobs", "ERROR", keeper)
    assert (record.queue, record.job_id) == ("q", job.id)
    assert job.id not in record.msg
    assert "in broken" in record.getMessage()


def test_a_log_record_factory_gets_complete_records_under_the_command():
    write_app("""
        def with_package(*arguments):
            record = logging.LogRecord(*arguments)
            record.package = record.name.partition(".")[0]
            return record

        logging.setLogRecordFactory(with_package)
        logging.basicConfig(format="%(levelname)s from %(package)s")
        tasks = Tasks("jobs.db")

        @tasks.task(attempts=1)
        def charge():
            raise ValueError

        charge.delay()
    """)
    with service() as worker:
        worker.await_log("ERROR from bunqueue_py")


class Reversed:
    name = "reversed"

    def dumps(self, value):
        return json.dumps(value).encode()[::-1]

    def loads(self, data):
        return json.loads(data[::-1])


def test_a_webhook_shows_a_result_that_only_the_applications_serializer_can_decode():
    config = ManagerConfig(serializer=Reversed(), allow_private_webhooks=True)
    with HookServer() as server, QueueManager(FILE, share=True, config=config) as manager:
        manager.webhooks.add(server.url("/ok"), "job.completed")
        for number, result in enumerate([{"total": 7}, "x" * 1_000_000], 1):
            manager.push("q")
            manager.ack(manager.pull("q"), result)
            until(lambda number=number: len(server.requests) == number, "the webhook was sent")
    small, large = (json.loads(request.body) for request in server.requests)
    assert small["data"] == {"total": 7}
    assert large["dataOmitted"]


def an_hour_for_each_letter(retry, error):
    if "unknown" in error:
        raise LookupError("no rule")
    return 3600 * retry * len(error)


def test_the_parent_calls_a_custom_backoff_for_its_keeper(caplog):
    with QueueManager(FILE, share=True) as manager:
        waits = []
        for error in ("busy", "unknown"):
            job = manager.push("q", backoff=Backoff.custom(an_hour_for_each_letter))
            manager.fail(job.id, error, token=manager.pull("q").token)
            waits.append(round((job.refresh().run_at - manager.now).total_seconds() / 3600))
    assert waits == [4, 0]
    (logged,) = (record for record in caplog.records if record.exc_info)
    assert isinstance(logged.exc_info[1], LookupError)


def test_the_keeper_takes_jobs_from_an_outbox_and_has_the_parents_settings():
    config = ManagerConfig(max_timeline=1, measure_times=True)
    with (
        QueueManager(FILE, share=True, config=config) as manager,
        closing(sqlite3.connect("shop.db")) as shop,
    ):
        with shop, manager.joining(shop):
            manager.push("q", 7)
        job = manager.pull("q", timeout=TIMEOUT)
        assert job.data == 7
        assert len(job.refresh().timeline) == 1
        assert "pull" in manager.stats().times


def test_health_and_metrics_cover_the_listeners_of_the_keepers_parent():
    with QueueManager(FILE, share=True, config=ManagerConfig(listener_backlog_alarm=2)) as manager:
        gate = threading.Event()
        manager.events.subscribe(lambda event: gate.wait(TIMEOUT), types="pushed")
        for _ in range(5):
            manager.push("q")
        try:
            until(lambda: "4 events behind" in problems(manager), "the listener is reported")
            assert manager.stats().listeners.backlog == 4
            assert "bunqueue_listener_backlog 4" in manager.metrics.render_prometheus()
        finally:
            gate.set()


HOG = """
manager = QueueManager("jobs.db", share=True)

def hog(job):
    open("begun", "w").close()
    keep_the_gil(2.5)
    return "done"

tasks = Worker("q", hog, manager=manager, lock_duration=1.5)
"""


def test_calls_are_answered_while_a_handler_keeps_the_gil_and_its_lock():
    write_app(HOG)
    with service(), QueueManager(FILE, share="join") as manager:
        job = manager.push("q", attempts=1)
        until(Path("begun").exists, "the handler runs")
        assert job.refresh().state == "active"
        assert job.result(TIMEOUT) == "done"


def test_a_timeout_ends_a_run_whose_handler_keeps_the_gil():
    write_app(HOG.replace("2.5", str(TIMEOUT * 2)))
    with service(), QueueManager(FILE, share="join") as manager:
        job = manager.push("q", timeout=0.2, backoff=Backoff.custom(an_hour_for_each_letter))
        until(lambda: job.refresh().failed_attempts, "the run has timed out")
        assert job.failed_attempts[0].reason == "timeout"
        # The frozen parent cannot call the custom back-off, so the default applies.
        assert job.run_at is None or (job.run_at - manager.now).total_seconds() < 60


FULL_DISK = """
import resource
resource.setrlimit(resource.RLIMIT_FSIZE, (6_000_000, 6_000_000))
manager = QueueManager(path, share=True)
try:
    while True:
        say(manager.push("q", "x" * 100_000, durable=True).id)
except StorageError:
    say("full")
try:
    manager.close()
except StorageError as error:
    say(type(error).__name__, error.accepted, "They are in its journal" in str(error))
"""


@pytest.mark.posix
def test_closing_on_a_full_disk_raises_the_same_error_as_in_an_owner():
    endings = []
    for keeper in "01":
        path = Path(f"{keeper}.db")
        with program(path, FULL_DISK, BUNQUEUE_KEEPER=keeper) as adder:
            ids = list(iter(adder.read, "full"))
            endings.append(adder.read())
        with QueueManager(path) as manager:
            assert all(map(manager.get_job, ids))
    assert endings[0].endswith("True")
    assert endings[1] == endings[0]


@contextmanager
def log_handler(emit):
    handler = logging.Handler()
    handler.emit = emit
    logger = logging.getLogger("bunqueue_py")
    logger.addHandler(handler)
    try:
        yield
    finally:
        logger.removeHandler(handler)


@pytest.mark.parametrize("kind", ["enqueues", "raises"])
def test_a_log_handler_does_not_stop_the_takeover_from_a_dead_keeper(kind):
    handled = threading.Event()

    def emit(record):
        if "has ended" in record.msg:
            if kind == "enqueues":
                manager.push("alerts")
            handled.set()
            if kind == "raises":
                raise ConnectionError("the log server is down")

    with QueueManager(FILE, share=True) as manager, log_handler(emit):
        os.kill(manager.health().owner, SIGKILL)
        assert handled.wait(TIMEOUT)
        assert manager.health().owner == os.getpid()


def test_a_keeper_may_die_while_a_log_handler_enqueues_one_of_its_records():
    handled = threading.Event()

    def emit(record):
        if record.process == keeper:
            has_failed.wait(TIMEOUT)
            os.kill(keeper, SIGKILL)
            manager.push("alerts")
            handled.set()

    has_failed = threading.Event()
    with QueueManager(FILE, share=True) as manager:
        keeper = manager.health().owner
        with log_handler(emit):
            job = manager.push("q", attempts=1)
            manager.fail(job.id, "declined", token=manager.pull("q").token)
            has_failed.set()
            assert handled.wait(TIMEOUT)
        assert manager.health().owner == os.getpid()


RULES = """
import shop

def an_hour(retry, error):
    return 3600
"""

OPENS_ON_IMPORT = """
manager = QueueManager("jobs.db", share=True)
states = [job.state.value for job in map(manager.get_job, sys.argv[1:])]
"""

CRASH = """
import os, rules
from shop import Backoff, manager
print(manager.push("q", backoff=Backoff.custom(rules.an_hour)).id, flush=True)
manager.pull("q")
manager.push("other", durable=True)
os._exit(0)
"""


def test_a_start_after_a_crash_ends_although_a_backoff_needs_the_module_that_is_being_imported():
    def python(*arguments, keeper):
        environment = os.environ | {"BUNQUEUE_KEEPER": keeper}
        command = [sys.executable, "-c", *arguments]
        return subprocess.check_output(command, env=environment, text=True, timeout=TIMEOUT).strip()

    write_app(OPENS_ON_IMPORT)
    Path("rules.py").write_text(RULES)
    job_id = python(CRASH, keeper="0")
    assert python("import shop; print(*shop.states)", job_id, keeper="1") == "waiting"
