"""A worker that closes while the heartbeat thread reports its jobs."""

import logging
import threading

import pytest

from bunqueue_py import Worker
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.threads


def test_close_waits_for_an_ack_that_the_heartbeat_thread_is_sending(queue, monkeypatch, caplog):
    caplog.set_level(logging.INFO, "bunqueue_py")
    engine = queue.manager.backend
    ack_batch = engine.ack_batch
    is_sending, closed = threading.Event(), threading.Event()
    completed = []

    def slow_ack(items):
        if not is_sending.is_set():
            is_sending.set()
            closed.wait(0.2)  # Only a close that ignores this ack can end the wait early.
        return ack_batch(items)

    def handler(job):
        # The worker's thread defers the first job's ack while it runs the second job. Block the
        # second job until the heartbeat thread begins to send that ack.
        if job.name == "second":
            assert is_sending.wait(TIMEOUT)

    monkeypatch.setattr(engine, "ack_batch", slow_ack)
    monkeypatch.setattr(engine, "return_after_ms", TIMEOUT * 1000)
    queue.add("first")
    second = queue.add("second")
    worker = Worker(queue, handler, concurrency=1, prefetch=2)
    worker.on("completed", lambda job, result: completed.append(job.name))
    with worker:
        second.result(timeout=TIMEOUT)
    counts = queue.counts()
    closed.set()
    assert (counts.completed, sorted(completed)) == (2, ["first", "second"])
    assert "is closed: 2 jobs completed" in caplog.text
