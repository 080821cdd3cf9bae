"""Waits and timeouts do not scan all running jobs each."""

import asyncio
from unittest.mock import Mock

import pytest

from bunqueue_py import JobNotFoundError, JobSpec, WaitTimeoutError, Worker
from tests.support.internals import memory_engine
from tests.support.waiting import TIMEOUT, until

pytestmark = [pytest.mark.threads, pytest.mark.not_on("postgres", reason="it reports by itself")]

JOBS = 100
MODULES_THAT_SCAN = (
    "core.workers.executor",
    "share.workers",
    "core.memory.ops.wait_reasons",
)


async def wait_for_other_jobs(queue):
    for _ in range(20):
        job = queue.add("call", delay=3_600)
        wait = asyncio.ensure_future(job)
        await asyncio.sleep(0.005)
        job.remove()
        with pytest.raises(JobNotFoundError):
            await wait


@pytest.fixture
def scans(queue, monkeypatch):
    """Fills a worker with jobs, and returns the list that notes each scan of them."""
    started, scans = [], []

    async def handle(job):
        if job.name == "wait":
            return await wait_for_other_jobs(queue)
        started.append(job)
        await asyncio.sleep(3_600)

    def count(owner, name):
        scan = getattr(owner, name)
        monkeypatch.setattr(owner, name, lambda: scans.append(name) or scan())

    queue.add_bulk([JobSpec("call") for _ in range(JOBS)])
    with Worker(queue, handle, concurrency=JOBS, lock_duration=3_600, close_timeout=0) as worker:
        until(lambda: len(started) == JOBS, "all jobs run")
        # `workers.list()` would show the jobs that the owner has handed out, even before a report.
        (entry,) = memory_engine(queue.manager).state.workers.entries()
        until(lambda: entry.status.busy == JOBS, "they are reported")
        for module in MODULES_THAT_SCAN:
            # With a long interval, the speed of the machine does not change the count.
            monkeypatch.setattr(f"bunqueue_py.{module}.scan_interval_ms", lambda n: n * 60_000)
        count(worker._executor.status, "running")
        count(worker._executor, "handlers_that_may_hang")
        count(worker._executor, "_held_jobs")
        yield scans


def test_waits_that_time_out_share_a_scan(queue, scans):
    job = queue.add("call")
    for _ in range(20):
        with pytest.raises(WaitTimeoutError, match="every slot"):
            job.result(0)
    assert len(scans) <= 4


def test_ended_runs_and_the_claims_after_them_share_a_scan(queue, scans):
    for job in list(queue.iter_jobs("active"))[:20]:
        successor = queue.add("call")
        job.cancel()
        until(lambda job=successor: job.refresh().state == "active", "the next job runs")
    assert len(scans) <= 4


def test_waits_inside_a_handler_do_not_scan(queue, scans, monkeypatch):
    monkeypatch.setattr("bunqueue_py.core.memory.ops.wait_reasons.scan_interval_ms", lambda jobs: 0)
    listings = Mock(wraps=queue.manager.backend.worker_infos)
    monkeypatch.setattr(queue.manager.backend, "worker_infos", listings)
    next(queue.iter_jobs("active")).cancel()
    queue.add("wait", attempts=1).result(TIMEOUT)
    assert len(scans) + listings.call_count <= 4
