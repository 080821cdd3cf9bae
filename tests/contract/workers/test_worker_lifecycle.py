"""Workers on threads: pauses, cancellation, `run()`, forks."""

from __future__ import annotations

import logging
import os
import signal
import threading
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    BunqueueError,
    ForkedManagerError,
    Job,
    ManagerConfig,
    Queue,
    QueueManager,
    Worker,
)
from tests.support.processes import pause_between_signals, signal_self
from tests.support.waiting import TIMEOUT, await_stop, is_in_handler, until

pytestmark = pytest.mark.threads


@pytest.fixture
def config():
    return ManagerConfig(shards=1)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("q", manager, defaults={"backoff": Backoff.fixed(0)})


# -- pause ---------------------------------------------------------------------------------------


def test_a_paused_worker_takes_no_jobs_while_other_workers_continue(queue: Queue) -> None:
    mine: list[Any] = []
    with Worker(queue, lambda job: mine.append(job.data), concurrency=3) as worker:
        queue.add("n", 1).result(timeout=TIMEOUT)
        worker.pause()
        worker.pause()
        assert worker.is_paused
        assert worker.is_running
        job = queue.add("n", 2)
        with Worker(queue, lambda job: "other"):
            assert job.result(timeout=TIMEOUT) == "other"
        left = queue.add("n", 3)
        worker.resume()
        worker.resume()
        left.result(timeout=TIMEOUT)
    assert mine == [1, 3]


def test_a_worker_that_is_paused_can_be_closed(queue: Queue) -> None:
    worker = Worker(queue, lambda job: None, concurrency=4).start()
    worker.pause()
    job = queue.add("n")
    assert worker.close(timeout=TIMEOUT)
    assert job.refresh().state == "waiting"


def test_a_worker_may_be_paused_before_it_starts(queue: Queue) -> None:
    worker = Worker(queue, lambda job: job.data)
    worker.pause()
    with worker:
        job = queue.add("n", 1)
        assert not threading.Event().wait(0.02)
        assert job.refresh().state == "waiting"
        worker.resume()
        assert job.result(timeout=TIMEOUT) == 1


# -- cancel --------------------------------------------------------------------------------------


def test_cancelling_a_job_wakes_its_waiting_handler(queue: Queue) -> None:
    reported: list[Any] = []

    def handler(job: Job) -> None:
        reported.append(job.cancelled.wait(TIMEOUT))
        reported.append(job.cancelled.reason)

    with Worker(queue, handler) as worker:
        job = queue.add("n")
        until(lambda: is_in_handler(queue, job), "it runs")
        assert worker.cancel(job)
        until(lambda: len(reported) == 2, "it sees the cancellation")
    assert reported == [True, "cancelled"]
    assert job.refresh().failed_reason == "cancelled"


def test_handlers_can_see_that_their_worker_is_closing(queue: Queue) -> None:
    begun = threading.Semaphore(0)

    def handler(job: Job) -> str:
        begun.release()
        return str(await_stop(job))

    worker = Worker(queue, handler, concurrency=2).start()
    jobs = queue.add_bulk([("n", 1), ("n", 2)])
    for _ in jobs:
        assert begun.acquire(timeout=TIMEOUT)
    assert worker.close(timeout=TIMEOUT)
    assert [job.refresh().return_value for job in jobs] == ["closing", "closing"]


# -- run() ---------------------------------------------------------------------------------------


def test_run_blocks_until_the_worker_is_closed_and_works_on_any_thread(queue: Queue) -> None:
    worker = Worker(queue, lambda job: job.data)
    thread = threading.Thread(target=worker.run)
    thread.start()
    assert queue.add("n", 5).result(timeout=TIMEOUT) == 5
    assert thread.is_alive()
    worker.close()
    thread.join(TIMEOUT)
    assert not thread.is_alive()


def test_run_closes_at_the_first_signal_and_restores_the_signal_handlers(queue: Queue) -> None:
    before = [signal.getsignal(s) for s in (signal.SIGINT, signal.SIGTERM)]

    def handler(job: Job) -> str:
        signal_self(signal.SIGTERM)
        threading.Event().wait(0.05)
        return "finished"

    job = queue.add("n")
    Worker(queue, handler).run()
    assert job.refresh().return_value == "finished"
    assert [signal.getsignal(s) for s in (signal.SIGINT, signal.SIGTERM)] == before


def test_a_second_signal_closes_without_waiting(queue: Queue) -> None:
    gate = threading.Event()

    def handler(job: Job) -> None:
        signal_self(signal.SIGINT)
        until(lambda: worker.is_closed, "the first signal is handled")
        pause_between_signals()
        signal_self(signal.SIGINT)
        assert gate.wait(TIMEOUT)

    job = queue.add("n")
    worker = Worker(queue, handler)
    worker.run()
    assert worker.unfinished == [job.id]
    assert (job.refresh().state, job.attempts_made) == ("waiting", 0)
    gate.set()


def test_closing_the_manager_does_not_wait_for_handlers_abandoned_by_their_worker(
    manager: QueueManager, queue: Queue
) -> None:
    """This happens when a second signal stops the worker, and the manager's `with` block then
    ends."""
    began, gate = threading.Event(), threading.Event()

    def handler(job: Job) -> None:
        began.set()
        gate.wait()

    job = queue.add("n")
    worker = Worker(queue, handler, close_timeout=None).start()
    assert began.wait(TIMEOUT)
    assert not worker.close(force=True)
    closing = threading.Thread(target=manager.close)
    closing.start()
    closing.join(TIMEOUT)
    assert not closing.is_alive()
    gate.set()
    assert worker.unfinished == [job.id]


# -- forks ---------------------------------------------------------------------------------------


@pytest.mark.not_on("shared", reason="the owner is in the forked process too")
@pytest.mark.differs_on("postgres", "Forks", reason="a forked child can use the manager")
@pytest.mark.posix
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
@pytest.mark.parametrize("kind", ["thread", "async"])
def test_a_forked_child_has_no_worker_and_warns_once(kind: str) -> None:

    async def handler(job: Job) -> None: ...

    with QueueManager() as manager:
        queue = Queue("q", manager)
        worker = Worker(queue, handler if kind == "async" else lambda job: None).start()
        queue.add("n").result(timeout=TIMEOUT)
        read, write = os.pipe()
        child = os.fork()
        if child == 0:
            said = [f"running {worker.is_running}", f"closed {worker.close()}"]
            try:
                queue.add("n")
            except ForkedManagerError:
                said.append("refused")
            os.write(write, ";".join(said).encode())
            os._exit(0)
        os.close(write)
        os.waitpid(child, 0)
        assert os.read(read, 1000) == b"running False;closed True;refused"
        os.close(read)
        assert worker.is_running
        queue.add("n").result(timeout=TIMEOUT)


@pytest.mark.not_on("shared", reason="the owner is in the forked process too")
@pytest.mark.posix
@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_the_warning_of_a_forked_child_names_its_workers(tmp_path: Path) -> None:
    log = tmp_path / "log"
    handler = logging.FileHandler(log)
    logger = logging.getLogger("bunqueue_py")
    logger.addHandler(handler)
    try:
        with QueueManager() as manager, Worker("q", lambda job: None, manager=manager, name="w1"):
            child = os.fork()
            if child == 0:
                os._exit(0)
            os.waitpid(child, 0)
    finally:
        logger.removeHandler(handler)
        handler.close()
    assert log.read_text().count("w1") == 1


def test_a_worker_cannot_be_started_again_after_close(queue: Queue) -> None:
    worker = Worker(queue, lambda job: None)
    worker.close()
    with pytest.raises(BunqueueError, match="closed"):
        worker.start()
