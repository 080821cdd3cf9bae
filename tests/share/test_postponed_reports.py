"""A worker with many running jobs reports less often, but its last report always arrives."""

import asyncio

import pytest

from bunqueue_py import Queue, QueueManager, Worker
from tests.support.internals import memory_engine
from tests.support.waiting import until

pytestmark = pytest.mark.threads


def test_a_postponed_report_arrives_without_another_claim_or_heartbeat(tmp_path, monkeypatch):
    monkeypatch.setattr("bunqueue_py.share.workers.scan_interval_ms", lambda jobs: 300)

    async def handle(job):
        await asyncio.sleep(3_600)

    path = tmp_path / "jobs.db"
    with QueueManager(path, share=True) as owner, QueueManager(path, share="join") as manager:
        queue = Queue("q", manager)
        queue.add_bulk([("call", number) for number in range(3)])
        with Worker(queue, handle, concurrency=4, lock_duration=3_600, close_timeout=0):
            (entry,) = memory_engine(owner).state.workers.entries()
            until(lambda: len(entry.status.running()) == 3, "the owner knows all handlers")
