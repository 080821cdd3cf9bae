"""`cancel` ends a job in every unfinished state.
`tests/contract/workers/test_control_flow.py` has running handlers."""

from __future__ import annotations

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from bunqueue_py import (
    Deduplication,
    FlowNode,
    FlowProducer,
    Job,
    JobFailedError,
    JobNotFoundError,
    Queue,
    QueueManager,
    Worker,
    steps,
)
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT, Gate, until


@pytest.mark.parametrize("state", ["waiting", "prioritized", "delayed", "waiting-children"])
def test_a_job_that_is_cancelled_before_it_starts_never_runs(state: str) -> None:
    with Harness() as h:
        queue = h.queue("q")
        dependency = h.queue("other").add("n")
        options = {
            "waiting": {},
            "prioritized": {"priority": 3},
            "delayed": {"delay": 60},
            "waiting-children": {"depends_on": [dependency.id]},
        }
        job = queue.add("n", deduplication=Deduplication("key"), **options[state])
        assert job.state == state

        assert h.manager.cancel(job, "not needed") is True
        assert h.manager.cancel(job) is False
        assert queue.deduplication.owner("key") is None

        ran: list[Job] = []
        h.worker(queue, ran.append)
        h.worker("other", lambda job: None)
        h.drain(raise_errors=False)
        assert ran == []
        h.assert_failed(job, "cancelled")
        assert (job.refresh().error, job.attempts_made) == ("cancelled: not needed", 0)
        events = [event.type for event in h.events if event.job_id == job.id]
        assert [each for each in events if each in ("cancelled", "failed", "dlq_added")] == [
            "cancelled"
        ]

        job.retry()
        h.drain(raise_errors=False)
        h.assert_completed(job)


@pytest.mark.parametrize("wait", [lambda: steps.sleep("s", 60), lambda: steps.wait("s", 60)])
def test_a_job_that_waits_in_a_step_is_cancelled(wait) -> None:
    with Harness() as h:
        h.worker("q", lambda job: wait())
        job = h.queue("q").add("n")
        h.run_until_idle()
        assert job.refresh().state == "delayed"
        assert h.manager.cancel(job)
        h.drain(raise_errors=False)
        h.assert_failed(job, "cancelled")


@pytest.mark.parametrize("member", ["parent", "child"])
def test_a_flow_reacts_to_cancel_as_to_discard(member: str) -> None:
    def states_after(operation: str) -> list[tuple[str, object]]:
        with Harness() as h:
            children = [FlowNode("q", "child"), FlowNode("q", "sibling")]
            flow = FlowProducer(h.manager).add(FlowNode("q", "parent", children=children))
            jobs = {node.job.name: node.job for node in (flow, *flow.children)}
            getattr(h.manager, operation)(jobs.pop(member))
            h.worker("q", lambda job: None)
            h.run_until_idle()
            return [(job.refresh().state, job.failed_reason) for job in jobs.values()]

    other = ("completed", None) if member == "parent" else ("failed", "dependency_failed")
    assert states_after("cancel") == states_after("discard") == [other, ("completed", None)]


@pytest.mark.threads
def test_a_coroutine_cancels_a_waiting_job(manager: QueueManager) -> None:
    job = manager.push("q")
    assert asyncio.run(manager.aio.cancel(job))
    with pytest.raises(JobFailedError, match="cancelled"):
        job.result(timeout=TIMEOUT)


@pytest.mark.threads
def test_a_prefetched_job_that_is_cancelled_does_not_start(manager: QueueManager) -> None:
    queue = Queue("q", manager)
    jobs = [queue.add(name) for name in ("first", "cancelled", "last")]
    ran = []

    def handler(job: Job) -> None:
        ran.append(job.name)
        if job.name == "first":
            worker.cancel(jobs[1])
            # A remote engine reports cancellations later, but in order. So once this handler has
            # heard of its own, the worker has also heard of the one above.
            flag = job.cancelled
            worker.cancel(job)
            flag.wait(TIMEOUT)

    worker = Worker(queue, handler, prefetch=3)
    with worker:
        jobs[2].result(timeout=TIMEOUT)
    assert ran == ["first", "last"]
    assert jobs[1].refresh().failed_reason == "cancelled"


@pytest.mark.threads
def test_no_job_escapes_a_cancel_that_races_with_its_claim(manager: QueueManager) -> None:
    start = threading.Barrier(2, timeout=TIMEOUT)

    def pull() -> Job | None:
        start.wait()
        return manager.pull("q")

    with ThreadPoolExecutor(1) as pool:
        for _ in range(30):
            job = manager.push("q")
            pulling = pool.submit(pull)
            start.wait()
            assert manager.cancel(job)
            run = pulling.result(TIMEOUT)
            if run is not None:
                until(run.cancelled.is_set, "the run learns of the cancellation")
                assert not manager.ack(run).applied
            assert (job.refresh().state, job.failed_reason) == ("cancelled", "cancelled")


@pytest.mark.threads
def test_a_retry_resumes_after_the_steps_and_can_overlap_the_cancelled_run(queue: Queue) -> None:
    gate, runs, prepared = Gate(), [], []

    def handler(job: Job) -> int:
        runs.append(job)
        number = len(runs)
        steps.run("prepare", lambda: prepared.append(number))
        gate(job)
        return number

    # The retry waits for the cancelled run for one `lock_duration`.
    with Worker(queue, handler, concurrency=2, group_concurrency=1, lock_duration=3):
        try:
            job = queue.add("n", group="acme")
            gate.await_begun()
            assert job.cancel()
            assert job.retry()
            gate.await_begun()  # The first run is still waiting at the gate.
            until(runs[0].cancelled.is_set, "the first run is told to stop")
            assert not runs[1].cancelled.is_set()
        finally:
            gate.open.set()
        assert job.result(timeout=TIMEOUT) == 2
    assert prepared == [1]


def test_a_job_can_be_cancelled_once(queue):
    job = queue.add("charge")
    assert job.cancel("the customer has left") is True
    assert job.cancel() is False
    assert job.refresh().failed_reason == "cancelled"
    assert "the customer has left" in job.error


def test_cancel_returns_false_for_finished_jobs_that_were_not_kept(manager, queue):
    completed = queue.add("charge", remove_on_complete=True)
    manager.ack(manager.pull(queue), 7)
    failed = queue.add("charge", remove_on_fail=True, attempts=1)
    manager.fail(manager.pull(queue), "no bank")
    assert completed.cancel() is False
    assert manager.cancel(failed.id, queue=queue) is False
    assert completed.result(0) == 7


def test_cancel_raises_for_a_removed_job_and_for_a_job_of_another_queue(manager, queue):
    removed = queue.add("charge")
    removed.remove()
    with pytest.raises(JobNotFoundError):
        removed.cancel()
    finished = queue.add("charge")
    finished.cancel()
    with pytest.raises(JobNotFoundError):
        manager.cancel(finished, queue="other")
