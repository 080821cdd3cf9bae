"""A caller that waits for a result without a timeout is warned if no worker runs."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import Mock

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
    monkeypatch.setattr("bunqueue_py.client.base_manager.WARN_AFTER_MS", 1)
    monkeypatch.setattr("bunqueue_py.client.diagnostics.missing_worker.GATHER_S", 0.01)
    checked = []
    check = manager._missing_worker._check

    def counting(jobs):
        check(jobs)
        checked.extend(jobs)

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


async def gathered(jobs):
    return await asyncio.gather(*jobs)


def on_threads(jobs):
    with ThreadPoolExecutor(len(jobs)) as pool:
        return list(pool.map(lambda job: job.result(), jobs))


@pytest.mark.parametrize(
    "wait", [on_threads, lambda jobs: asyncio.run(gathered(jobs))], ids=["sync", "async"]
)
def test_many_waits_share_a_check_that_warns_for_each_queue(manager, wait, caplog, monkeypatch):
    queues = [Queue(name, manager) for name in "abc"]
    jobs = [queue.add("job") for queue in queues for _ in range(10)]
    missing = manager._missing_worker
    engine = Mock(wraps=manager.backend)
    monkeypatch.setattr(missing, "engine", lambda: engine)
    with ThreadPoolExecutor(1) as pool:
        try:
            with missing._checking:
                pool.submit(wait, jobs)
                until(lambda: len(missing._due) == len(jobs), "all waits are due")
            missing._check_due()
        finally:
            for job in jobs:
                job.remove()
    assert (engine.worker_infos.call_count, engine.get_job.call_count) == (1, 3)
    assert sorted(text.split("queue '")[1][0] for text in warnings_of(caplog)) == list("abc")


@pytest.mark.parametrize(
    ("kind", "slots"), [("result", 1), ("result", 4), ("await", 4), ("map", 4), ("checkpoint", 4)]
)
def test_handlers_that_wait_in_all_slots_cause_one_warning(
    manager, kind, slots, caplog, monkeypatch, tmp_path
):
    monkeypatch.setattr("bunqueue_py.tasks.maps.resumable_calls.WARN_AFTER_MS", 1)
    tasks = Tasks(manager)
    go = threading.Event()

    @tasks.task
    def inner(number):
        return number

    def blocking(number):
        go.wait(TIMEOUT)
        if kind == "result":
            return inner.delay(number).result()
        checkpoint = tmp_path / f"map{number}" if kind == "checkpoint" else None
        return sum(inner.map([number], checkpoint=checkpoint))

    async def awaiting(number):
        await asyncio.to_thread(go.wait, TIMEOUT)
        return await (await inner.aio.delay(number))

    outer = tasks.task(awaiting if kind == "await" else blocking)
    jobs = [outer.delay(number) for number in range(slots)]
    with tasks.workers(concurrency=slots, close_timeout=0):
        until(lambda: len(manager.workers.list()[0].job_ids) == slots, "all slots are taken")
        # The check reads `active` once, and the owner of a shared file learns that number later.
        until(lambda: manager.workers.list()[0].active == slots, "the worker has reported that")
        go.set()
        until(lambda: "steps.start" in caplog.text, "the warning is logged")
        with tasks.workers():
            assert [job.result(TIMEOUT) for job in jobs] == list(range(slots))
    assert caplog.text.count("steps.start") == 1


@pytest.mark.parametrize(("awaited_queue", "slots"), [("other", 2), ("q", 3)])
def test_handlers_may_wait_for_another_queue_or_beside_a_free_slot(
    manager, queue, awaited_queue, slots, checks, caplog
):
    later = manager.push(awaited_queue, delay=3600)
    go = threading.Event()
    queue.add_bulk([("wait", None)] * 2)
    with Worker(queue, lambda job: go.wait(TIMEOUT) and later.result(), concurrency=slots):
        until(lambda: len(manager.workers.list()[0].job_ids) == 2, "both handlers run")
        go.set()
        until(lambda: len(checks) == 2, "both waits have checked")
        later.cancel()
    assert "steps.start" not in caplog.text
