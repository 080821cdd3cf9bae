"""Errors of the application's logging stop neither background work nor a call."""

import asyncio
import io
import logging
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, redirect_stderr

import pytest

from bunqueue_py import Backoff, ManagerConfig, Queue, QueueManager, Tasks, Worker
from tests.support import ROOT
from tests.support.processes import SIGKILL
from tests.support.waiting import TIMEOUT, until

each_part = pytest.mark.parametrize("part", ["handler", "filter", "factory"])


@contextmanager
def broken_logging(part="handler", error=LookupError):
    """Makes that part of logging raise. Yields a function that waits for a message."""
    messages = []

    def fail(record):
        messages.append(record.getMessage())
        raise error("no request id")

    with ExitStack() as undo:
        if part == "factory":
            undo.callback(logging.setLogRecordFactory, logging.getLogRecordFactory())
            logging.setLogRecordFactory(lambda *values: fail(logging.LogRecord(*values)))
        else:
            handler = logging.Handler()
            handler.emit = fail
            if part == "filter":
                handler.addFilter(fail)
            logging.getLogger("bunqueue_py").addHandler(handler)
            undo.callback(logging.getLogger("bunqueue_py").removeHandler, handler)
        yield lambda text: until(lambda: text in "".join(messages), f"{text!r} is logged")


def write_through_a_disk_failure(path, disk, await_log):
    with QueueManager(path) as manager:
        disk.fail()
        manager.push("q")
        await_log("changes wait in memory")
        disk.mend()
        await_log("is writable again")
        manager.push("q", durable=True)


@each_part
@pytest.mark.parametrize("error", [LookupError, SystemExit])
def test_the_writer_goes_on(path, disk, capsys, part, error):
    with broken_logging(part, error) as await_log:
        write_through_a_disk_failure(path, disk, await_log)
    printed = capsys.readouterr().err
    assert "no request id" in printed
    assert "NoneType" not in printed


def test_the_writer_goes_on_without_stderr(path, disk):
    closed = io.StringIO()
    closed.close()
    with redirect_stderr(closed), broken_logging() as await_log:
        write_through_a_disk_failure(path, disk, await_log)


def test_nothing_is_printed_if_logging_ignores_errors(path, disk, capsys, monkeypatch):
    monkeypatch.setattr(logging, "raiseExceptions", False)
    with broken_logging() as await_log:
        write_through_a_disk_failure(path, disk, await_log)
    assert not capsys.readouterr().err


@contextmanager
def owner_of(path, cleanup_interval):
    code = f"""
from bunqueue_py import ManagerConfig, QueueManager
with QueueManager({str(path)!r}, share=True,
config=ManagerConfig(cleanup_interval={cleanup_interval})):
    print(flush=True)
    open(0).read()
"""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen([sys.executable, "-c", code], cwd=ROOT, **pipes) as owner:
        owner.stdout.readline()
        yield owner


@pytest.mark.slow
@each_part
@pytest.mark.parametrize("share", [True, "join"])
def test_a_takeover_goes_on(path, part, share):
    with (
        owner_of(path, 10) as first,
        QueueManager(path, share=share, config=ManagerConfig(cleanup_interval=10)) as manager,
        broken_logging(part) as await_log,
        ExitStack() as owners,
    ):
        manager.push("q", 1)
        first.communicate(timeout=TIMEOUT)
        if share == "join":
            owners.enter_context(owner_of(path, 20))
        assert manager.pull("q").data == 1
        await_log("cleanup_interval=20" if share == "join" else "now owns the file")
        manager.close()


def broken_backoff(retry, error):
    raise ValueError("no rule")


@pytest.mark.slow
@each_part
def test_the_parent_of_a_keeper_goes_on(path, monkeypatch, part):
    monkeypatch.setenv("BUNQUEUE_KEEPER", "1")
    with QueueManager(path, share=True) as manager, broken_logging(part, SystemExit) as await_log:
        keeper = manager.health().owner
        assert keeper != os.getpid()
        job = manager.push("q", backoff=Backoff.custom(broken_backoff))
        manager.fail(job.id, "declined", token=manager.pull("q").token)
        await_log("the custom back-off failed")
        await_log("declined")
        os.kill(keeper, SIGKILL)
        await_log("has ended")
        assert manager.health().owner == os.getpid()


def decline(job):
    raise ValueError("declined")


async def decline_on_a_loop(job):
    decline(job)


@each_part
@pytest.mark.parametrize("handler", [decline, decline_on_a_loop])
def test_a_worker_reports_a_failure(handler, part, capsys):
    with QueueManager() as manager:
        queue = Queue("q", manager)
        with broken_logging(part, SystemExit), Worker(queue, handler):
            job = queue.add("charge", backoff=Backoff.custom(broken_backoff))
            until(lambda: job.refresh().attempts_made, "the attempt has failed")
    assert "TypeError" not in capsys.readouterr().err


def call_that_logs(manager):
    """Returns a call that fails a job, which is logged, and then returns True."""
    manager.push("doomed", attempts=1)
    job = manager.pull("doomed")
    return lambda: manager.fail(job, "down").applied


@each_part
def test_a_call_goes_on(manager, part, capsys):
    call = call_that_logs(manager)
    with broken_logging(part):
        assert call()
    assert "no request id" in capsys.readouterr().err


@each_part
@pytest.mark.parametrize("error", [KeyboardInterrupt, SystemExit])
def test_ctrl_c_and_exit_reach_a_thread_of_the_application(manager, part, error):
    call = call_that_logs(manager)
    with broken_logging(part, error), ThreadPoolExecutor(1) as pool:
        assert isinstance(pool.submit(call).exception(TIMEOUT), error)


def test_a_call_in_a_handler_goes_on():
    with QueueManager() as manager:
        call = call_that_logs(manager)
        queue = Queue("q", manager)
        with Worker(queue, lambda job: call()), broken_logging():
            assert queue.add("retry", attempts=1).result(TIMEOUT) == 1


def test_an_awaited_call_goes_on(path):
    with QueueManager(path) as manager:
        job = manager.push("q", backoff=Backoff.custom(broken_backoff))
        with broken_logging() as await_log:
            asyncio.run(manager.aio.fail(manager.pull("q"), "declined"))
            await_log("the custom back-off failed")
        assert job.refresh().attempts_made == 1


@pytest.mark.threads
def test_a_failed_setup_closes_its_worker(manager):
    tasks = Tasks(manager)

    def connect():
        raise ConnectionError("the bank does not answer")

    @tasks.task(setup=connect)
    def charge():
        pass

    with broken_logging(error=SystemExit):
        workers = tasks.workers().start()
        until(lambda: not manager.workers.list(), "the worker is closed")
        workers.close()


OWN_LOGGER_CLASS = """
import logging

class Strict(logging.Logger):
    def handle(self, record):
        raise SystemExit(f"strict about {record.name}")

logging.setLoggerClass(Strict)
from bunqueue_py import Queue, QueueManager, Worker

with QueueManager() as manager, Worker(queue := Queue("q", manager), lambda job: 1 / job.data):
    queue.add("divide", 0, attempts=1)
    print(queue.add("divide", 1).result(30))
"""


@pytest.mark.slow
def test_the_applications_logger_class_is_used_and_guarded():
    command = [sys.executable, "-c", OWN_LOGGER_CLASS]
    ended = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=TIMEOUT)
    assert ended.stdout == "1.0\n"
    assert "strict about bunqueue_py.jobs" in ended.stderr
