"""What the library logs: failures, workers, lost jobs; and no payloads above DEBUG."""

import linecache
import logging
import re
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from bunqueue_py import (
    Backoff,
    BatchOptions,
    ManagerConfig,
    Queue,
    QueueManager,
    UnrecoverableError,
    Worker,
)
from bunqueue_py.core.util.log_throttle import LogThrottle
from bunqueue_py.core.util.logs import warn_once
from bunqueue_py.testing import Harness, VirtualClock
from tests.support.internals import memory_engine

SECRET = "4929-1234-payload"


def messages(caplog: pytest.LogCaptureFixture, *levels: int) -> list[str]:
    return [r.getMessage() for r in caplog.records if not levels or r.levelno in levels]


def fail(job):  # type: ignore[no-untyped-def]
    raise ConnectionError("the bank\ndid not answer")


@pytest.mark.slow
def test_failures_are_printed_where_logging_was_never_configured() -> None:
    code = """
from bunqueue_py import Backoff, Queue, QueueManager, Worker

def charge(job):
    raise ConnectionError("refused")

with QueueManager() as manager:
    queue = Queue("payments", manager)
    with Worker(queue, charge):
        queue.add("charge", attempts=2, backoff=Backoff.fixed(0.01, jitter=0))
        queue.wait_until_empty(timeout=10)
"""
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    first, second, *trace = done.stderr.splitlines()
    assert re.fullmatch(
        r"queue 'payments': job 'charge' \(\S+\) failed, attempt 1 of 2: "
        r"ConnectionError: refused \(at <string>:5 in charge\); runs again in 0\.01 s",
        first,
    )
    assert second.endswith("failed permanently, attempt 2 of 2: ConnectionError: refused")
    assert trace[0] == "Traceback (most recent call last):"
    assert trace[-1] == "ConnectionError: refused"
    assert "in charge" in done.stderr


@pytest.mark.slow
def test_an_application_that_wants_silence_attaches_a_null_handler() -> None:
    code = (
        "import logging, bunqueue_py\n"
        "logging.getLogger('bunqueue_py').addHandler(logging.NullHandler())\n"
        "with bunqueue_py.QueueManager() as manager:\n"
        "    manager.push('q')\n"
        "    manager.fail(manager.pull('q'), 'no', unrecoverable=True)\n"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert (done.stdout, done.stderr) == ("", "")


def test_a_failed_attempt_logs_one_line_and_the_last_attempt_logs_a_traceback(
    h: Harness, caplog: pytest.LogCaptureFixture
) -> None:
    queue = h.queue("payments")
    h.worker(queue, fail)
    job = queue.add("charge", attempts=2, backoff=Backoff.fixed(30, jitter=0))
    h.run_until_idle()
    assert messages(caplog) == [
        f"queue 'payments': job 'charge' ({job.id}) failed, attempt 1 of 2: "
        "ConnectionError: the bank did not answer "
        f"(at {__file__}:{fail.__code__.co_firstlineno + 1} in fail); runs again in 30 s"
    ]
    caplog.clear()
    h.advance(seconds=30, raise_errors=False)
    (record,) = caplog.records
    assert record.levelno == logging.ERROR
    assert (record.queue, record.job_id) == ("payments", job.id)  # type: ignore[attr-defined]
    line, header, *trace = record.getMessage().splitlines()
    assert "failed permanently, attempt 2 of 2: ConnectionError: the bank did not answer" in line
    assert header == "Traceback (most recent call last):"
    assert any("in fail" in entry for entry in trace)


def test_the_logged_traceback_includes_the_cause(
    h: Harness, caplog: pytest.LogCaptureFixture
) -> None:
    def handler(job):  # type: ignore[no-untyped-def]
        try:
            fail(job)
        except ConnectionError as error:
            raise UnrecoverableError("not paid") from error

    queue = h.queue("payments")
    h.worker(queue, handler)
    queue.add("charge")
    h.run_until_idle(raise_errors=False)
    (text,) = messages(caplog)
    assert "attempt 1 of 3: UnrecoverableError: not paid" in text
    assert text.index("in fail") < text.index("direct cause") < text.index("in handler\n    raise")


def timed_out(h: Harness, queue: Queue) -> None:
    h.worker(queue, lambda job: h.hang())
    queue.add("n", timeout=5)
    h.run_until_idle()
    h.advance(seconds=5)


def lock_lost(h: Harness, queue: Queue) -> None:
    queue.add("n")
    h.manager.pull(queue, lock_duration=5)
    h.advance(seconds=10)


def stalled(h: Harness, queue: Queue) -> None:
    queue.add("n")
    h.manager.pull(queue, lock_duration=None)
    h.advance(seconds=60)


def failed_by_hand(h: Harness, queue: Queue) -> None:
    queue.add("n")
    job = h.manager.pull(queue)
    assert job is not None
    h.manager.fail(job, "no such address")


def no_result(h: Harness, queue: Queue) -> None:
    h.worker(queue, lambda job: object())
    queue.add("n")
    h.run_until_idle(raise_errors=False)


def child_failed(h: Harness, queue: Queue) -> None:
    child = h.queue("children").add("c", attempts=1)
    queue.add("n", depends_on=[child])
    h.worker("children", fail)
    h.run_until_idle(raise_errors=False)


def expired(h: Harness, queue: Queue) -> None:
    queue.add("n", ttl=5)
    h.advance(seconds=6)


@pytest.mark.parametrize(
    ("way", "text"),
    [
        (timed_out, "attempt 1 of 3: ran longer than its timeout of 5 s; runs again in"),
        (lock_lost, "attempt 1 of 3: the lock expired: no heartbeat for 5 s (after pull()"),
        (stalled, "attempt 1 of 3: no heartbeat for "),
        (failed_by_hand, "attempt 1 of 3: no such address; runs again in"),
        (no_result, "storing the result of 'n' in queue 'q' raised, so job "),
        (child_failed, "failed permanently: dependency"),
        (expired, "failed permanently: not started within its ttl of 5 s"),
    ],
)
def test_every_way_to_fail_is_logged_once(
    h: Harness,
    caplog: pytest.LogCaptureFixture,
    way: Callable[[Harness, Queue], None],
    text: str,
) -> None:
    way(h, h.queue("q"))
    (found,) = (message for message in messages(caplog) if "queue 'q'" in message)
    assert text in found


def test_discarded_and_cancelled_jobs_are_not_logged_as_failures(
    h: Harness, caplog: pytest.LogCaptureFixture
) -> None:
    queue = h.queue("q")
    queue.add("n").discard()
    worker = h.worker(queue, lambda job: h.hang())
    job = queue.add("n")
    h.run_until_idle()
    worker.cancel(job)
    assert queue.counts().cancelled == 2
    assert messages(caplog) == []


@pytest.mark.slow
def test_many_similar_failures_are_summarized(h: Harness, caplog: pytest.LogCaptureFixture) -> None:
    queue = h.queue("payments")
    h.worker(queue, fail)
    for _ in range(1_000):
        queue.add("charge", attempts=2, backoff=Backoff.fixed(5, jitter=0))
    h.queue("mail").add("welcome", attempts=1)
    h.worker("mail", fail)
    h.run_until_idle(raise_errors=False)
    h.advance(seconds=5, raise_errors=False)
    assert len(messages(caplog, logging.WARNING)) == 10
    assert len(messages(caplog, logging.ERROR)) == 10 + 1, "another queue has lines of its own"
    caplog.clear()
    h.advance(seconds=55)
    assert messages(caplog) == [
        "1,980 more failures in the last minute, 990 of them permanent: "
        "1,980 of queue 'payments' (1,980 of 'charge')"
    ]
    caplog.clear()
    queue.add("charge", attempts=1)
    h.run_until_idle(raise_errors=False)
    assert len(messages(caplog)) == 1, "a new minute has begun"


def test_the_summary_of_failures_is_logged_when_the_manager_closes(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with Harness() as h:
        h.worker("q", fail)
        for _ in range(12):
            h.queue("q").add("n", attempts=1)
        h.run_until_idle(raise_errors=False)
        caplog.clear()
    assert "2 more failures" in caplog.text


def test_the_summary_of_failures_names_the_task_that_failed_most_often(
    h: Harness, caplog: pytest.LogCaptureFixture
) -> None:
    h.worker("q", fail)
    for name in ["mail"] * 11 + ["sync"] * 13:
        h.queue("q").add(name, attempts=1)
    h.run_until_idle(raise_errors=False)
    h.advance(seconds=60)
    assert messages(caplog)[-1].endswith("4 of queue 'q' (3 of 'sync')")


@pytest.mark.slow
def test_logged_retries_of_many_queues_do_not_suppress_a_final_failure(
    h: Harness, caplog: pytest.LogCaptureFixture
) -> None:
    for i in range(200):
        h.worker(f"user-{i}", fail)
        h.queue(f"user-{i}").add("n")
    h.run_until_idle()
    h.worker("payments", fail)
    h.queue("payments").add("charge", attempts=1)
    h.run_until_idle(raise_errors=False)
    assert len(messages(caplog, logging.WARNING)) == 100
    (text,) = messages(caplog, logging.ERROR)
    assert "queue 'payments': job 'charge'" in text


def test_the_log_lines_for_failures_of_many_queues_are_bounded_together(
    h: Harness, caplog: pytest.LogCaptureFixture
) -> None:
    for i in range(200):
        h.queue(f"user-{i}").add("n", ttl=1)
    h.advance(seconds=2)
    assert len(messages(caplog)) == 100
    caplog.clear()
    h.advance(seconds=60)
    (text,) = messages(caplog)
    assert text.startswith(
        "100 more failures in the last minute, 100 of them permanent: 1 of queue"
    )
    assert text.endswith("the rest of 95 other queues")


def test_a_logging_handler_that_raises_does_not_break_a_call(
    h: Harness, capsys: pytest.CaptureFixture[str]
) -> None:
    def broken(record: logging.LogRecord) -> bool:
        raise RuntimeError("no log today")

    queue = h.queue("q")
    queue.add("n")
    job = h.manager.pull(queue)
    assert job is not None
    logger = logging.getLogger("bunqueue_py.jobs")
    logger.addFilter(broken)
    try:
        assert h.manager.fail(job, "no").applied
    finally:
        logger.removeFilter(broken)
    assert "no log today" in capsys.readouterr().err


def test_a_worker_logs_its_start_and_a_summary_at_its_end(caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO, "bunqueue_py"), QueueManager() as manager:
        queue = Queue("sums", manager)
        with Worker(queue, lambda job: sum(job.data), name="adder", concurrency=2):
            # A job that was added earlier could end before the start is logged.
            queue.add_bulk([("n", [1, 2]), ("n", [3])])
            queue.add("n", "text", attempts=1)
            queue.wait_until_empty(timeout=10)
        Worker(queue, lambda job: None, name="never started").close()
    started, first, second, closed = messages(caplog, logging.INFO)
    assert all("completed in" in line for line in (first, second))
    assert [started, closed] == [
        "<Worker 'adder' of 'sums'> has started and runs up to 2 jobs at once",
        "<Worker 'adder' of 'sums'> is closed: 2 jobs completed, 1 attempts failed",
    ]


def test_closing_a_manager_in_memory_logs_the_number_of_lost_jobs(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with QueueManager() as manager:
        manager.push("q", "ready")
        manager.push("q", "later", delay=60)
        manager.push("other")
        manager.pull("other")
    (text,) = messages(caplog, logging.WARNING)
    assert "lost since they were only in memory: 3." in text
    caplog.clear()
    with QueueManager() as manager:
        manager.push("q", "done")
        manager.ack(manager.pull("q"))
    with QueueManager(tmp_path / "jobs.db") as manager:
        manager.push("q", "kept")
    with Harness() as h:
        h.queue("q").add("n")
    assert messages(caplog) == []


def test_no_payload_or_result_is_logged_above_debug(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    """Covers successes, failures, broken listeners, unserializable results, restarts and a kill."""
    path = tmp_path / "jobs.db"

    def handler(job):  # type: ignore[no-untyped-def]
        job.log(SECRET)
        job.update_progress(1, SECRET)
        if job.name == "bad":
            raise ValueError("no")
        return {SECRET} if job.name == "fine" else object()

    with caplog.at_level(logging.INFO, "bunqueue_py"):
        with QueueManager(path, config=ManagerConfig(measure_times=True)) as manager:
            queue = Queue("q", manager)

            def broken(event: object) -> None:
                raise ValueError("a listener of the application's")

            manager.events.subscribe(broken)
            for name in ("bad", "odd", "fine"):
                queue.add(name, {"card": SECRET}, attempts=1, custom_id=name, tags=["t"])
            with Worker(queue, handler):
                queue.wait_until_empty(10)
            for wrong in ([SECRET] * 3, {SECRET: 1}, SECRET):
                queue.add("batch", attempts=1)
                with Worker(queue, lambda jobs, wrong=wrong: wrong, batch=BatchOptions(2)):
                    queue.wait_until_empty(10)
            queue.add("left", {"card": SECRET})
            assert manager.pull("q") is not None
            manager.flush()
        clock = VirtualClock()
        manager = QueueManager(path, clock=clock, background=False)
        manager.pull("q", lock_duration=1)
        manager.run_pending()
        memory_engine(manager).state.writer.abandon()
        QueueManager(path, clock=clock, background=False).close()
    assert caplog.records
    assert {record.name.partition(".")[0] for record in caplog.records} == {"bunqueue_py"}
    assert SECRET not in caplog.text


@pytest.mark.parametrize("has_factory", [False, True])
def test_a_record_names_the_line_that_logs(manager, caplog, request, has_factory):
    if has_factory:
        request.addfinalizer(lambda: logging.setLogRecordFactory(logging.LogRecord))
        logging.setLogRecordFactory(lambda *values: logging.LogRecord(*values))
    queue = Queue("q", manager)
    queue.add("send")
    manager.fail(manager.pull("q"), "declined")
    warn_once(f"a mistake with{'' if has_factory else 'out'} a factory")
    throttle = LogThrottle("bunqueue_py", lambda: 0)
    throttle.warning("slow")
    throttle.error("a listener", ValueError())
    this_test = "test_a_record_names_the_line_that_logs"
    places = [(record.module, record.funcName) for record in caplog.records]
    assert places == [
        ("failure_log", "failed"),
        ("logs", "warn_once"),
        ("test_logging", this_test),
        ("test_logging", this_test),
    ]
    for record in caplog.records:
        assert re.search(r"(_log|throttle)\.", linecache.getline(record.pathname, record.lineno))
