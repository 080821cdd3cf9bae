"""Workers on threads whose handler takes a batch of jobs."""

from __future__ import annotations

import threading
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    BatchOptions,
    DelayJob,
    Job,
    ManagerConfig,
    Queue,
    QueueManager,
    ValidationError,
    Worker,
)
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


@pytest.fixture
def config():
    return ManagerConfig(shards=1)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("q", manager, defaults={"backoff": Backoff.fixed(0)})


def test_a_batch_is_one_call_and_its_jobs_fail_individually(queue: Queue) -> None:
    calls: list[list[int]] = []

    def handler(jobs: list[Job]) -> list[Any]:
        calls.append([job.data for job in jobs])
        return [
            ValueError("odd") if job.data % 2 and job.attempt == 1 else job.data * 10
            for job in jobs
        ]

    jobs = queue.add_bulk([("n", n) for n in range(5)])
    with Worker(queue, handler, batch=BatchOptions(5)):
        assert [job.result(timeout=TIMEOUT) for job in jobs] == [0, 10, 20, 30, 40]
    assert calls[0] == [0, 1, 2, 3, 4]
    assert [job.refresh().attempts_made for job in jobs] == [0, 1, 0, 1, 0]


def test_a_batch_waits_for_more_jobs_until_it_is_full(queue: Queue) -> None:
    calls: list[int] = []

    def handler(jobs: list[Job]) -> None:
        calls.append(len(jobs))

    with Worker(queue, handler, batch=BatchOptions(3, max_wait=TIMEOUT)):
        queue.add("n")
        threading.Event().wait(0.05)
        assert calls == []
        queue.add("n")
        queue.add("n").result(timeout=TIMEOUT)
    assert calls == [3]


def test_a_batch_that_raises_fails_all_of_its_jobs(queue: Queue) -> None:
    def handler(jobs: list[Job]) -> None:
        raise DelayJob(3600) if jobs[0].name == "later" else ValueError("all")

    with Worker(queue, handler, batch=BatchOptions(2)):
        jobs = queue.add_bulk([("n", 1), ("n", 2)])
        until(lambda: queue.counts().failed == 2, "both have failed")
        later = queue.add("later")
        until(lambda: later.refresh().state == "delayed", "it is put off")
    assert {job.refresh().error for job in jobs} == {"ValueError: all"}


@pytest.mark.parametrize("returned", [5, [1], [1, 2, 3], {"a": 1}])
def test_a_batch_that_returns_an_invalid_value_fails_permanently(
    queue: Queue, returned: Any
) -> None:
    calls: list[int] = []

    def handler(jobs: list[Job]) -> Any:
        calls.append(len(jobs))
        return returned

    queue.add_bulk([("n", 1), ("n", 2)])
    with Worker(queue, handler, batch=BatchOptions(2)):
        until(lambda: queue.counts().failed == 2, "both have failed")
    assert calls == [2]
    assert {e.reason for e in queue.dlq.entries()} == {"unrecoverable"}


def sorted_as_dict(jobs):
    jobs.sort(key=lambda job: job.data)
    return {job: ValueError("bad") if job.data == 1 else job.data for job in jobs if job.data != 2}


def sorted_as_list(jobs):
    jobs.sort(key=lambda job: job.data)
    return [job.data for job in jobs]


def popped_as_list(jobs):
    return [jobs.pop(0).data for _ in range(len(jobs))]


def run_batch(queue, handler, kind):
    async def handle_async(jobs):
        return handler(jobs)

    jobs = queue.add_bulk([("n", n) for n in (3, 0, 2, 1)])
    executor = "process" if kind == "process" else "thread"
    chosen = handle_async if kind == "async" else handler
    with Worker(queue, chosen, batch=BatchOptions(4), executor=executor):
        queue.wait_until_empty(timeout=TIMEOUT)
    return [job.refresh() for job in jobs]


KINDS = pytest.mark.parametrize(
    "kind", ["thread", "async", pytest.param("process", marks=pytest.mark.slow)]
)


@KINDS
def test_a_dict_gives_each_job_its_own_outcome_and_fails_a_missing_job(queue, kind):
    three, zero, missing, bad = run_batch(queue, sorted_as_dict, kind)
    assert (three.result(), zero.result(), bad.error) == (3, 0, "ValueError: bad")
    assert (missing.state, missing.attempts_made) == ("failed", 1)
    assert f"lacks job {missing.id}" in missing.error


@KINDS
def test_a_list_for_reordered_jobs_fails_the_batch_without_a_retry(queue, kind):
    jobs = run_batch(queue, sorted_as_list, kind)
    assert {(job.state, job.attempts_made) for job in jobs} == {("failed", 1)}
    assert "has reordered its jobs, so only a dict" in jobs[0].error


def test_a_handler_may_take_the_jobs_out_of_its_list(queue):
    assert [job.result() for job in run_batch(queue, popped_as_list, "thread")] == [3, 0, 2, 1]


def test_close_requeues_a_whole_batch_without_using_an_attempt(queue: Queue) -> None:
    begun, gate = threading.Event(), threading.Event()

    def handler(jobs: list[Job]) -> None:
        begun.set()
        assert gate.wait(TIMEOUT)

    jobs = queue.add_bulk([("n", n) for n in range(3)])
    worker = Worker(queue, handler, batch=BatchOptions(3)).start()
    assert begun.wait(TIMEOUT)
    assert not worker.close(timeout=0.01)
    assert sorted(worker.unfinished) == sorted(job.id for job in jobs)
    assert {(j.refresh().state, j.attempts_made) for j in jobs} == {("waiting", 0)}
    gate.set()


@pytest.mark.engine_independent
@pytest.mark.parametrize("bad", [5, BatchOptions(1), BatchOptions(2, -1), BatchOptions(10**6)])
def test_bad_batch_options_are_refused(manager: QueueManager, bad: Any) -> None:
    with pytest.raises(ValidationError, match="batch"):
        Worker("q", lambda jobs: None, manager=manager, batch=bad)


@pytest.mark.engine_independent
def test_batches_are_refused_for_a_mapping_of_handlers(manager: QueueManager) -> None:
    with pytest.raises(ValidationError, match="mapping"):
        Worker("q", {"*": lambda jobs: None}, manager=manager, batch=BatchOptions(2))
