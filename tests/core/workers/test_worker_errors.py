"""An error of the worker itself, between a claim and its ack, neither strands a job nor runs it
twice."""

import errno
import os
import threading

import pytest

from bunqueue_py import BatchOptions, Queue, QueueManager, Recycle, StorageError, Worker
from bunqueue_py.processes import parent
from tests.support import process_handlers as handlers
from tests.support.waiting import TIMEOUT, Gate, until

# The tests use processes, sockets, or the real back-off of a worker.
pytestmark = [pytest.mark.threads, pytest.mark.slow]

LONG_LOCK = {"lock_duration": 3_600}
"""An expired lock must not be what rescues a job."""


@pytest.fixture
def fail_call(monkeypatch):
    """Makes the call with that number raise. Returns an event that is set when it has."""

    def patch(owner, name, number, error):
        def call(*arguments, **options):
            calls.append(arguments)
            if len(calls) == number:
                has_failed.set()
                raise error
            return original(*arguments, **options)

        original = getattr(owner, name)
        calls = []
        has_failed = threading.Event()
        monkeypatch.setattr(owner, name, call)
        return has_failed

    return patch


def die_twice(jobs):
    if jobs[0].attempt <= 2:
        os._exit(1)
    return [len(jobs)] * len(jobs)


@pytest.mark.parametrize("fault", ["process", "ack"])
def test_the_rest_of_a_split_batch_runs_after_an_error(queue, fail_call, fault):
    """After two deaths of their process, the jobs of one claim run one at a time."""
    if fault == "process":
        has_failed = fail_call(parent, "ChildProcess", 4, OSError(errno.ENOMEM, "no memory"))
    else:
        has_failed = fail_call(queue.manager.backend, "ack_batch", 1, StorageError("an outage"))
    jobs = [queue.add("n", backoff=0) for _ in range(2)]
    options = {"batch": BatchOptions(2, max_wait=0), "recycle": Recycle(jobs=1), **LONG_LOCK}
    with Worker(queue, die_twice, executor="process", **options):
        assert [job.result(TIMEOUT) for job in jobs] == [1, 1]
    assert has_failed.is_set()
    assert [job.refresh().attempts_made for job in jobs] == [2, 2]


def test_a_prefetched_job_is_requeued_if_its_process_cannot_start(queue, fail_call, standing_clock):
    # The clock is frozen, because the worker would requeue its prefetched job after 10 ms.
    has_failed = fail_call(parent, "ChildProcess", 2, OSError(errno.ENOMEM, "no memory"))
    _, job = queue.add_bulk([("n", 1), ("n", 2)])
    with Worker(queue, handlers.double, executor="process", prefetch=2, recycle=Recycle(jobs=1)):
        assert has_failed.wait(TIMEOUT)
        until(lambda: job.refresh().state == "waiting", "the requeue")
    assert job.attempts_made == 0


def test_a_close_requeues_a_batch_although_the_next_owner_refuses_one_token(path):
    gate = Gate()
    with QueueManager(path, share=True) as owner, QueueManager(path, share=True) as manager:
        queue = Queue("q", manager)
        ended, running = queue.add_bulk([("n", 1), ("n", 2)])
        batch = BatchOptions(2, max_wait=TIMEOUT)
        with Worker(queue, lambda jobs: list(map(gate, jobs)), batch=batch, **LONG_LOCK) as worker:
            gate.await_begun()
            owner.cancel(ended.id)
            # Let the retry start beside the handler, as it would after one more lease.
            overruns = owner.backend.state.queues["q"].overruns
            owner.backend.end_overruns("q", list(overruns.by_token))
            owner.close()
            until(lambda: manager._sharing._owned, "the takeover")
            ended.retry()
            assert manager.pull(queue, timeout=TIMEOUT) == ended
            worker.close(force=True)
            state = running.refresh().state
            gate.open.set()
            assert (state, worker.unfinished) == ("waiting", [running.id])


@pytest.mark.parametrize(
    ("claim", "handler"),
    [
        ("claim", lambda jobs: [job.data * 2 for job in jobs]),
        ("claim_async", handlers.batch_of_coroutines),
    ],
    ids=["threads", "async"],
)
def test_a_job_uses_no_attempt_if_the_claim_for_its_batch_raises(queue, fail_call, claim, handler):
    has_failed = fail_call(queue.manager.backend, claim, 1, MemoryError())
    job = queue.add("n", 1)
    batch = BatchOptions(2, max_wait=TIMEOUT)
    with Worker(queue, handler, batch=batch, **LONG_LOCK):
        assert has_failed.wait(TIMEOUT)
        queue.add("n", 2)
        assert job.result(TIMEOUT) == 2
    assert job.refresh().attempts_made == 0


@pytest.mark.parametrize("lost", ["request", "reply"])
def test_an_async_worker_repeats_an_ack_that_failed_with_its_claim(path, monkeypatch, lost):
    runs = []
    faults = []

    async def handler(job):
        runs.append(job.id)
        return "done"

    def fail():
        faults.append(lost)
        raise StorageError("the owner is gone")

    def start_ack_and_claim(*_):
        return fail() if lost == "request" else (False, fail)

    with QueueManager(path, share=True), QueueManager(path, share="join") as manager:
        monkeypatch.setattr(manager.backend, "start_ack_and_claim", start_ack_and_claim)
        job = manager.push("q")
        with Worker("q", handler, manager=manager, concurrency=1, **LONG_LOCK):
            assert job.result(TIMEOUT) == "done"
    assert (runs, faults) == ([job.id], [lost])
