"""A worker's process logs each failure of its runs once, whoever owns the file."""

import asyncio
import os
import threading

import pytest

from bunqueue_py import Backoff, Queue, QueueManager, Worker
from bunqueue_py.share.claims import Claims
from tests.share.programs import OWNER, program
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.slow


@pytest.fixture
def path(tmp_path):
    return tmp_path / "jobs.db"


def handle(job):
    if job.name == "dies":
        os._exit(3)
    if job.name == "hangs":
        job.cancelled.wait(TIMEOUT)
    raise ValueError("no card")


async def handle_async(job):
    if job.name == "hangs":
        await asyncio.sleep(TIMEOUT)
    raise ValueError("no card")


def lines(caplog):
    return [each for each in caplog.records if each.name == "bunqueue_py.jobs"]


def fail_jobs(manager, names, handler=handle, attempts=1, **options):
    queue = Queue("q", manager)
    with Worker(queue, handler, **options):
        for name in names:
            timeout = 0.2 if name == "hangs" else None
            queue.add(name, attempts=attempts, backoff=Backoff.fixed(0), timeout=timeout)
            queue.wait_until_empty(timeout=TIMEOUT)


@pytest.mark.parametrize("kind", ["thread", "async", "process"])
def test_a_worker_logs_its_failures_although_another_process_owns_the_file(path, caplog, kind):
    reasons = {"raises": "max_attempts_exceeded", "hangs": "timeout"}
    options = {"handler": handle_async} if kind == "async" else {"executor": kind}
    if kind == "process":
        reasons["dies"] = "worker_lost"
    with program(path, OWNER), QueueManager(path, share="join") as manager:
        fail_jobs(manager, reasons, attempts=2, **options)
    for name, reason in reasons.items():
        own = [each for each in lines(caplog) if each.job_name == name]
        retried, final = sorted(own, key=lambda each: each.levelno)
        assert retried.getMessage().endswith("runs again after its back-off")
        assert "failed permanently, attempt 2 of 2" in final.getMessage()
        assert (final.levelname, final.queue, final.failure_reason) == ("ERROR", "q", reason)
        assert final.is_worker_copy
        assert final.has_exception == ("in handle" in final.getMessage()) == (name == "raises")


@pytest.mark.parametrize("others", [{}, {"other": handle_async}], ids=["threads", "event loop"])
@pytest.mark.parametrize("raises", [False, True])
def test_a_timeout_is_logged_if_the_handler_ends_before_the_owners_notice_arrives(
    path, caplog, monkeypatch, raises, others
):
    has_moved_on = threading.Event()
    run_revoked = Claims.run_revoked

    def deliver_late(claims, notice):
        has_moved_on.wait(TIMEOUT)
        run_revoked(claims, notice)

    def handler(job):
        if job.name == "next":
            has_moved_on.set()
            until(lambda: lines(caplog), "the timeout is logged")
        elif job.cancelled.wait(TIMEOUT) and raises:
            raise ValueError("stopped")

    monkeypatch.setattr(Claims, "run_revoked", deliver_late)
    with program(path, OWNER), QueueManager(path, share="join") as manager:
        fail_jobs(manager, ["hangs", "next"], {"*": handler, **others})
    assert [each.failure_reason for each in lines(caplog)] == ["timeout"]


def test_the_copies_are_limited_and_summarized(path, caplog):
    with program(path, OWNER), QueueManager(path, share="join") as manager:
        fail_jobs(manager, ["raises"] * 12)
    *shown, summary = lines(caplog)
    assert len(shown) == 10
    assert summary.getMessage().startswith("2 more failures")


def test_an_idle_worker_logs_the_summary_when_the_period_ends(path, caplog, monkeypatch):
    monkeypatch.setattr("bunqueue_py.core.engine.failure_log.PERIOD_MS", 50)
    monkeypatch.setattr("bunqueue_py.core.engine.failure_log.LINES_OF_TASK", 0)
    with program(path, OWNER), QueueManager(path, share="join") as manager:
        queue = Queue("q", manager)
        with Worker(queue, handle):
            queue.add("raises", attempts=1)
            until(lambda: "1 more failures" in caplog.text, "the summary is logged")


@pytest.mark.parametrize("has_keeper", ["0", "1"])
def test_there_is_no_copy_if_another_manager_of_the_process_owns_the_file(
    path, caplog, monkeypatch, has_keeper
):
    monkeypatch.setenv("BUNQUEUE_KEEPER", has_keeper)
    with QueueManager(path, share=True), QueueManager(path, share="join") as manager:
        fail_jobs(manager, ["raises", "hangs"])
    assert [each.is_worker_copy for each in lines(caplog)] == [False, False]


def test_a_takeover_ends_the_copies_and_replays_none_of_them(path, caplog):
    code = """
        import logging, threading
        logging.getLogger("bunqueue_py.jobs").addFilter(lambda record: threading.Event().wait())
        manager = QueueManager(path, share=True)
        say("open")
        input()
    """
    with program(path, code, BUNQUEUE_KEEPER="1") as web:
        web.process.stdout.readline()
        with QueueManager(path, share=True) as manager:
            fail_jobs(manager, ["before"])
            Queue("other", manager).add("without worker", attempts=1)
            manager.fail(manager.pull("other"), "no")
            web.process.kill()
            until(lambda: "without worker" in caplog.text, "the records are replayed")
            fail_jobs(manager, ["after"])
    assert [(each.job_name, each.is_worker_copy) for each in lines(caplog)] == [
        ("before", True),
        ("without worker", False),
        ("after", False),
    ]
