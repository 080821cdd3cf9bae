"""Pulls for tests that expect a job to be ready."""

from typing import Any

from bunqueue_py import Job, Queue, QueueManager


def pulled(manager: QueueManager, queue: str = "q", **options: Any) -> Job:
    job = manager.pull(queue, **options)
    assert job is not None, f"nothing to pull from {queue!r}: {manager.counts(queue)}"
    return job


def pulled_from(queue: Queue, **options: Any) -> Job:
    return pulled(queue.manager, queue.name, **options)
