"""A worker keeps a finished run until its outcome has reached the engine."""

import threading
from contextlib import ExitStack

import pytest

from bunqueue_py import Queue, QueueManager, UnrecoverableError, Worker
from tests.support.waiting import TIMEOUT, until


@pytest.mark.parametrize("is_connected", [False, True])
@pytest.mark.parametrize("state", ["completed", "failed"])
def test_a_coroutines_job_runs_once_although_its_outcome_is_late(
    tmp_path, monkeypatch, state, is_connected
):
    starts = []

    async def handle(job):
        starts.append(job.id)
        if state == "failed":
            raise UnrecoverableError("no such customer")

    def delayed(send):
        def call(*arguments, **options):
            threading.Event().wait(0.8)  # This is several leases.
            return send(*arguments, **options)

        return call

    with ExitStack() as stack:
        for _ in range(1 + is_connected):
            manager = stack.enter_context(QueueManager(tmp_path / "jobs.db", share=True))
        for name in "ack_batch", "fail":
            monkeypatch.setattr(manager.backend, name, delayed(getattr(manager.backend, name)))
        queue = Queue("q", manager)
        job = queue.add("n", durable=True)
        with Worker(queue, handle, concurrency=2, lock_duration=0.15) as worker:
            queue.wait_until_empty(TIMEOUT / 6)
            until(lambda: not worker._executor._held_tokens(), "the worker forgets the run")
        assert (starts, job.refresh().state, job.stall_count) == ([job.id], state, 0)
