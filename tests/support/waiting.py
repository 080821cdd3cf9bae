"""Waiting in tests of threads: `until(condition, what)`, `Gate` for handlers, and `TIMEOUT`."""

import threading
import time
from collections.abc import Callable
from typing import Any

from bunqueue_py import Job, Queue

TIMEOUT = 60
"""Seconds. It only matters to a test that fails: on a busy machine a thread may have to wait for
many seconds until it runs."""

_LONGEST_LOOK = 0.05


def until(condition: Callable[[], Any], what: str, seconds: float = TIMEOUT) -> None:
    """Waits until the condition holds, and fails if that takes too long. Time in which the whole
    process did not run does not count."""
    left, last = float(seconds), time.monotonic()
    while not condition():
        now = time.monotonic()
        left -= min(now - last, _LONGEST_LOOK)
        last = now
        assert left > 0, f"never happened: {what}"
        threading.Event().wait(0.0005)


def await_stop(job: Job) -> str | None:
    """Waits in a handler until it is told to stop, and returns the reason. Unlike with
    `job.cancelled.wait`, the handler can then still complete its job during a close."""
    until(lambda: job.cancelled.reason, "the handler is told to stop")
    return job.cancelled.reason


def is_in_handler(queue: Queue, job: Job) -> bool:
    """Whether a worker has the job. Its state cannot tell: on PostgreSQL, a job is `active` before
    the claim's reply reaches the worker."""
    return any(job.id in worker.job_ids for worker in queue.manager.workers.list())


class Gate:
    """A handler that signals its start, then waits until `open` is set."""

    def __init__(self) -> None:
        self.begun = threading.Semaphore(0)
        self.open = threading.Event()

    def __call__(self, job: Job) -> Any:
        self.begun.release()
        assert self.open.wait(TIMEOUT)
        return job.data

    def await_begun(self, times: int = 1) -> None:
        for _ in range(times):
            assert self.begun.acquire(timeout=TIMEOUT), "the handler never began"
