"""Workers that run the jobs of a chain one after the other."""

import threading

import pytest

from bunqueue_py import FlowNode, FlowProducer, Job, Queue, QueueManager, RateLimit, Worker
from tests.support.checks import check
from tests.support.waiting import TIMEOUT, until


def a_chain(queue: Queue, length: int) -> list[Job]:
    """A chain of jobs whose data is their number."""
    return FlowProducer(queue.manager).chain([FlowNode(queue.name, "x", i) for i in range(length)])


@pytest.mark.parametrize("concurrency", [1, 3])
def test_chained_jobs_run_in_order_and_get_the_previous_result(concurrency: int) -> None:
    with QueueManager() as manager:
        queue, seen, reported = Queue("q", manager), [], []
        links = a_chain(queue, 60)

        def handler(job: Job) -> int:
            seen.append((job.data, *job.children_values().values()))
            return int(job.data) * 10

        worker = Worker(queue, handler, concurrency=concurrency)
        worker.on("completed", lambda job, result: reported.append((job.data, result)))
        with worker:
            assert links[-1].result(timeout=TIMEOUT) == 590
        assert seen == [(0,), *((i, (i - 1) * 10) for i in range(1, 60))]
        until(lambda: len(reported) == 60, "every job was reported as ended")
        if concurrency > 1:
            # The reports can be out of order: a thread reports a job after its ack, and by then
            # another thread may have run the next job.
            reported.sort()
        assert reported == [(i, i * 10) for i in range(60)]
        assert worker._executor.status.processed == 60
        check(manager)


def test_a_worker_paused_by_a_job_of_a_chain_runs_the_next_after_resuming() -> None:
    with QueueManager() as manager:
        queue = Queue("q", manager)
        links = a_chain(queue, 3)

        def handler(job: Job) -> int:
            if job.data == 0:
                worker.pause()
            return int(job.data)

        worker = Worker(queue, handler)
        with worker:
            assert links[0].result(timeout=TIMEOUT) == 0
            assert links[1].refresh().state == "waiting"
            worker.resume()
            assert links[2].result(timeout=TIMEOUT) == 2


def test_a_worker_closed_by_a_job_of_a_chain_does_not_start_the_next() -> None:
    with QueueManager() as manager:
        queue = Queue("q", manager)
        links = a_chain(queue, 3)
        closed = threading.Event()

        def handler(job: Job) -> int:
            worker.close()
            return int(job.data)

        worker = Worker(queue, handler)
        worker.on("closed", closed.set)
        worker.start()
        assert links[0].result(timeout=TIMEOUT) == 0
        assert closed.wait(TIMEOUT)
        assert links[1].refresh().state == "waiting"
        assert queue.counts().active == 0


def test_a_failed_job_ends_its_chain() -> None:
    with QueueManager() as manager:
        queue = Queue("q", manager)
        links = a_chain(queue, 4)

        def handler(job: Job) -> int:
            if job.data == 2 and job.attempt == 1:
                raise OSError("once")
            return int(job.data)

        with Worker(queue, handler):
            until(lambda: links[2].refresh().attempts_made == 1, "it failed once")
            links[2].promote()
            assert links[3].result(timeout=TIMEOUT) == 3


def test_the_dependent_of_the_last_job_of_a_batch_runs() -> None:
    with QueueManager() as manager:
        queue = Queue("q", manager)
        queue.add("x", 0)
        second = queue.add("x", 1)
        last = queue.add("x", 2, depends_on=[second])

        def handler(job: Job) -> int:
            if job.data == 1:
                # Send the pending acks, as the heartbeat does during a slow batch.
                (slot,) = worker._executor.slots  # type: ignore[union-attr]
                worker._executor._acks.send(slot)  # type: ignore[union-attr]
            return int(job.data)

        worker = Worker(queue, handler, prefetch=2)
        with worker:
            assert last.result(timeout=TIMEOUT) == 2


def test_a_worker_respects_its_rate_limit_within_a_chain() -> None:
    with QueueManager() as manager:
        queue, runs = Queue("q", manager), []
        links = a_chain(queue, 3)
        with Worker(queue, lambda job: runs.append(job.data), rate_limit=RateLimit(2, 3600)):
            links[1].result(timeout=TIMEOUT)
            until(lambda: links[2].refresh().state == "waiting", "the last may run")
        assert runs == [0, 1]
