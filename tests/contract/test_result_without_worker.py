"""A caller that waits for a result without a timeout is warned if no worker runs."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from bunqueue_py import Worker
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


async def awaited(job):
    return await job


each_wait = pytest.mark.parametrize(
    "wait", [lambda job: job.result(), lambda job: asyncio.run(awaited(job))], ids=["sync", "async"]
)


@pytest.fixture(autouse=True)
def checks(manager, monkeypatch):
    """Shortens the ten seconds. Returns the ids of the jobs whose waits have checked."""
    monkeypatch.setattr("bunqueue_py.client.base_manager.WARN_AFTER_MS", 1)
    checked = []
    warn = manager._missing_worker.warn

    def counting(engine, job_id):
        warn(engine, job_id)
        checked.append(job_id)

    monkeypatch.setattr(manager._missing_worker, "warn", counting)
    return checked


def warnings_of(caplog):
    return [text for text in caplog.messages if "without a timeout" in text]


@each_wait
def test_one_warning_names_the_queue_and_the_waits_go_on(queue, wait, checks, caplog):
    with ThreadPoolExecutor(2) as pool:
        first = pool.submit(wait, queue.add("double", 1))
        until(lambda: len(checks) == 1, "the first wait has checked")
        second = pool.submit(wait, queue.add("double", 2))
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
