"""Lost runs and owners of jobs with real workers."""

from __future__ import annotations

import threading

import pytest

from bunqueue_py import Backoff, Job, Queue, QueueManager, Worker
from tests.support.waiting import TIMEOUT, Gate

pytestmark = pytest.mark.threads


def test_jobs_record_the_name_of_their_worker_as_owner(manager: QueueManager) -> None:
    """A later result of the handler has no effect; the job runs again."""
    queue, gate = Queue("q", manager), Gate()
    job = queue.add("n", 7)
    with Worker(queue, gate, name="ada"):
        assert gate.begun.acquire(timeout=TIMEOUT)
        assert manager.release_owner("bob") == 0
        assert manager.release_owner("ada") == 1
        assert job.refresh().state == "waiting"
        gate.open.set()
        assert gate.begun.acquire(timeout=TIMEOUT), "the released job did not run again"
        assert job.result(timeout=TIMEOUT) == 7
    assert (job.refresh().attempts_made, job.stall_count) == (0, 0)


def test_the_background_thread_retries_and_expires_dead_letters(manager: QueueManager) -> None:
    queue = Queue("q", manager, defaults={"attempts": 1, "backoff": Backoff.fixed(0)})
    queue.dlq.configure(auto_retry=True, retry_interval=0.01, max_retries=2)
    runs = []
    thrice = threading.Event()

    def handler(job: Job) -> None:
        runs.append(job.attempt)
        if len(runs) == 3:
            thrice.set()
        raise ValueError("always")

    with Worker(queue, handler):
        queue.add("n")
        assert thrice.wait(TIMEOUT)
        queue.wait_until_empty(timeout=TIMEOUT)
    (entry,) = queue.dlq.entries()
    assert (entry.retry_count, entry.next_retry_at, runs) == (2, None, [1, 1, 1])
    gone = threading.Event()
    manager.events.subscribe(lambda event: gone.set(), types="cleaned")
    queue.dlq.configure(max_age=0.001)
    for _ in range(1000):
        if not len(queue.dlq):
            break
        threading.Event().wait(0.01)
    assert len(queue.dlq) == 0


@pytest.mark.slow
def test_a_closing_worker_sends_heartbeats_until_its_handler_has_returned(
    manager: QueueManager,
) -> None:
    queue, gate, other = Queue("q", manager), Gate(), Gate()
    job = queue.add("n", 7)
    closing = Worker(queue, gate, lock_duration=0.3).start()
    assert gate.begun.acquire(timeout=TIMEOUT)
    with Worker(queue, other):
        thread = threading.Thread(target=closing.close)
        thread.start()
        assert not other.begun.acquire(timeout=1.0), (
            "the lock expired, and the other worker took the job"
        )
        gate.open.set()
        thread.join(TIMEOUT)
        assert not thread.is_alive()
        assert job.result(timeout=TIMEOUT) == 7
        other.open.set()
    assert (job.refresh().attempts_made, job.stall_count) == (0, 0)
