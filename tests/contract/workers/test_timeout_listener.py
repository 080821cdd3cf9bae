"""`worker.on("failed")` hears a timeout."""

import asyncio
import threading
import time
from queue import SimpleQueue

import pytest

from bunqueue_py import Deduplication, Worker
from bunqueue_py.core.workers import late_timeouts
from bunqueue_py.core.workers.executor import Executor
from bunqueue_py.testing import Harness, hang
from tests.support.clocks import short_timeout
from tests.support.waiting import TIMEOUT


def test_the_listener_hears_each_timeout_and_whether_a_retry_follows():
    with Harness(raise_errors=False) as h:
        mail, heard = h.queue("mail"), []
        mail.add("letter", timeout=5, attempts=2)
        worker = h.worker(mail, lambda job: hang(), concurrency=2)
        worker.on("failed", lambda job, error, will_retry: heard.append((repr(error), will_retry)))
        h.advance(minutes=2)
    error = "TimeoutError('ran longer than its timeout of 5 s')"
    assert heard == [(error, True), (error, False)]


def test_the_timeout_of_a_replaced_job_promises_no_retry():
    with Harness(raise_errors=False) as h:
        mail, heard = h.queue("mail"), []
        key = Deduplication("k", mode="replace")
        mail.add("old", timeout=5, deduplication=key)
        worker = h.worker(mail, lambda job: hang())
        worker.on("failed", lambda job, error, will_retry: heard.append(will_retry))
        h.advance(seconds=1)
        mail.add("new", deduplication=key)
        h.advance(seconds=10)
    assert heard == [False]


@pytest.mark.threads
@pytest.mark.parametrize("kind", ["thread", "coroutine"])
def test_a_timeout_is_heard_once_without_waiting_for_the_handler(queue, standing_clock, kind):
    has_begun, may_return, heard = threading.Event(), threading.Event(), SimpleQueue()

    def wait(job):
        has_begun.set()
        may_return.wait(2 * TIMEOUT)

    async def sleep(job):
        has_begun.set()
        await asyncio.sleep(2 * TIMEOUT)

    worker = Worker(queue, sleep if kind == "coroutine" else wait)
    worker.on("failed", lambda job, error, will_retry: heard.put((type(error), will_retry)))
    with worker:
        queue.add("letter", timeout=short_timeout(queue.manager), attempts=1)
        assert has_begun.wait(TIMEOUT)
        standing_clock.resume()
        assert heard.get(timeout=TIMEOUT) == (TimeoutError, False)
        may_return.set()
    assert heard.empty()


class LateReport:
    """Times a job out, and holds up the report for `seconds` or until `may_go_on` is set."""

    def __init__(self, queue, clock):
        self.seconds = 0.2
        self.has_begun, self.may_go_on = threading.Event(), threading.Event()
        self.heard = []
        self._queue, self._clock, self._job_runs = queue, clock, threading.Event()

    def hold_up(self):
        self.has_begun.set()
        self.may_go_on.wait(self.seconds)

    def worker(self, handler, **options):
        worker = Worker(self._queue, handler, **options)
        worker.on("progress", lambda job: self._job_runs.set())
        worker.on("failed", lambda job, error, will_retry: self.heard.append(type(error)))
        return worker

    def handler(self, job):
        job.update_progress(1)
        self.has_begun.wait(TIMEOUT)

    def time_out_a_job(self):
        self._queue.add("letter", timeout=short_timeout(self._queue.manager), attempts=1)
        assert self._job_runs.wait(TIMEOUT)
        self._clock.resume()
        assert self.has_begun.wait(TIMEOUT)


@pytest.fixture
def report(queue, standing_clock, monkeypatch):
    def after_run_ended(*args):
        report.hold_up()
        at_once(*args)

    report, at_once = LateReport(queue, standing_clock), Executor._after_run_ended
    monkeypatch.setattr(Executor, "_after_run_ended", after_run_ended)
    monkeypatch.setattr(late_timeouts, "REPORT_WAIT_S", TIMEOUT)
    yield report
    report.may_go_on.set()


def run_until_killed(job):
    job.update_progress(1)
    time.sleep(TIMEOUT)


@pytest.mark.threads
@pytest.mark.parametrize("executor", ["thread", pytest.param("process", marks=pytest.mark.slow)])
def test_a_close_waits_for_a_timeout_that_is_being_reported(report, executor):
    handler = report.handler if executor == "thread" else run_until_killed
    with report.worker(handler, executor=executor):
        report.time_out_a_job()
    assert report.heard == [TimeoutError]


@pytest.mark.threads
def test_a_close_on_a_loop_waits_for_the_report_without_blocking(report):
    async def handler(job):
        await asyncio.to_thread(report.handler, job)

    async def main():
        async with report.worker(handler):
            await asyncio.to_thread(report.time_out_a_job)
            asyncio.get_running_loop().call_later(0.2, report.may_go_on.set)
        assert report.heard == [TimeoutError]
        assert report.may_go_on.is_set()

    report.seconds = TIMEOUT
    asyncio.run(main())


@pytest.mark.threads
@pytest.mark.parametrize(("wait_s", "timeout"), [(0.05, TIMEOUT), (TIMEOUT, 0)])
def test_a_report_that_hangs_does_not_hold_up_a_close(report, monkeypatch, wait_s, timeout):
    monkeypatch.setattr(late_timeouts, "REPORT_WAIT_S", wait_s)
    report.seconds = TIMEOUT / 2
    with report.worker(report.handler) as worker:
        report.time_out_a_job()
        worker.close(timeout=timeout)
        assert report.heard == []
        report.may_go_on.set()
