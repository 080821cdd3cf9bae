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
        first = queue.add("n")
        until(lambda: first.refresh().state == "active", "the batch has begun to fill")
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
