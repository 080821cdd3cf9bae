"""A caller that waits without a timeout is warned if no worker runs."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from bunqueue_py import Queue, Tasks, Worker
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


async def awaited(job):
    return await job


each_wait = pytest.mark.parametrize(
    "wait", [lambda job: job.result(), lambda job: asyncio.run(awaited(job))], ids=["sync", "async"]
)


@pytest.fixture(autouse=True)
def checks(manager, monkeypatch):
    """Shortens the ten seconds. Returns the jobs whose waits have checked."""
    monkeypatch.setattr("bunqueue_py.core.api.manager.WARN_AFTER_MS", 1)
    checked = []
    check = manager._missing_worker._check

    def counting(job_id):
        check(job_id)
        checked.append(job_id)

    monkeypatch.setattr(manager._missing_worker, "_check", counting)
    return checked


def warnings_of(caplog):
    return [text for text in caplog.messages if "without a timeout" in text]


@each_wait
def test_one_warning_names_the_queue_and_the_waits_go_on(queue, wait, checks, caplog):
    with ThreadPoolExecutor(2) as pool:
        first = pool.submit(wait, queue.add("double", 1))
        until(lambda: len(checks) == 1, "the first wait has checked")
        second = pool.submit(queue.manager.wait_for, queue.add("double", 2).id)
        until(lambda: len(checks) == 2, "the second wait has checked")
        with Worker(queue, lambda job: 2 * job.data):
            assert (first.result(TIMEOUT), second.result(TIMEOUT)) == (2, 4)
    (warning,) = warnings_of(caplog)
    assert "no worker runs for queue 'q'" in warning


@each_wait
def test_a_busy_worker_causes_no_warning(queue, wait, checks, caplog):
    go = threading.Event()
    with ThreadPoolExecutor(1) as pool, Worker(queue, lambda job: go.wait(TIMEOUT)):
        queue.add("first")
        second = pool.submit(wait, queue.add("second"))
        until(lambda: checks, "the wait has checked")
        go.set()
        assert second.result(TIMEOUT) is True
    assert warnings_of(caplog) == []


each_wait_for_the_queue = pytest.mark.parametrize(
    "wait",
    [Queue.wait_until_empty, lambda queue: asyncio.run(queue.aio.wait_until_empty())],
    ids=["sync", "async"],
)


@each_wait_for_the_queue
def test_a_wait_for_an_empty_queue_warns_and_goes_on(queue, wait, caplog):
    queue.add("job")
    with ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(wait, queue)
        try:
            until(lambda: warnings_of(caplog), "the wait has warned")
        finally:
            with Worker(queue, lambda job: None):
                waiting.result(TIMEOUT)
    (warning,) = warnings_of(caplog)
    assert "no worker runs for queue 'q'" in warning


def test_a_queue_with_a_busy_worker_causes_no_warning(queue, caplog):
    go = threading.Event()
    with Worker(queue, lambda job: go.wait(TIMEOUT)):
        queue.add_bulk([("first", None), ("second", None)])
        until(lambda: queue.counts().active, "the first job runs")
        queue.manager._missing_worker._check_queue(queue.name)
        go.set()
    assert warnings_of(caplog) == []


def test_a_queue_with_a_pulled_job_causes_no_warning(queue, caplog):
    queue.add_bulk([("first", None), ("second", None)])
    queue.manager.pull(queue)
    queue.manager._missing_worker._check_queue(queue.name)
    assert warnings_of(caplog) == []


@pytest.mark.parametrize("in_batches", [False, True])
def test_a_pull_loop_that_pauses_is_not_checked(queue, manager, in_batches, monkeypatch):
    checked = []
    monkeypatch.setattr(manager._missing_worker, "check_queue_soon", checked.append)
    queue.add_bulk([("first", None), ("second", None)])
    manager.ack(manager.pull_batch(queue, 1)[0] if in_batches else manager.pull(queue))
    manager._check_for_worker(queue.name)
    assert checked == []


async def gathered(jobs):
    return await asyncio.gather(*jobs)


def on_threads(jobs):
    with ThreadPoolExecutor(len(jobs)) as pool:
        return list(pool.map(lambda job: job.result(), jobs))


@pytest.mark.parametrize(
    "wait", [on_threads, lambda jobs: asyncio.run(gathered(jobs))], ids=["sync", "async"]
)
def test_many_waits_share_a_check_that_warns_for_each_queue(
    manager, wait, checks, caplog, monkeypatch
):
    monkeypatch.setattr("bunqueue_py.core.api.missing_worker._PAUSE_MS", 10**9)
    queues = [Queue(name, manager) for name in "abc"]
    jobs = [queue.add("job") for queue in queues for _ in range(10)]
    with ThreadPoolExecutor(1) as pool:
        try:
            pool.submit(wait, jobs)
            until(lambda: len(checks) >= 3, "each queue is checked")
        finally:
            for job in jobs:
                job.remove()
    assert len(checks) == 3
    assert sorted(text.split("queue '")[1][0] for text in warnings_of(caplog)) == list("abc")


def test_a_handler_that_waits_in_the_only_slot_causes_one_warning(manager, caplog):
    tasks = Tasks(manager)

    @tasks.task
    def inner():
        return 1

    @tasks.task
    def outer():
        return inner.delay().result()

    job = outer.delay()
    with tasks.workers(concurrency=1, close_timeout=0):
        until(lambda: "steps.start" in caplog.text, "the warning is logged")
        with tasks.workers():
            assert job.result(TIMEOUT) == 1
    assert caplog.text.count("steps.start") == 1
