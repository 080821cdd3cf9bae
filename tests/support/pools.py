"""Workers of each kind whose handlers count how many of them run at once."""

import asyncio
import threading
from contextlib import contextmanager

from bunqueue_py import BatchOptions, Worker

KINDS = ["thread", "async", "batch", "async_batch"]
WORK_S = 0.002


class Meter:
    def __init__(self):
        self._lock = threading.Lock()
        self._running = self.peak = 0
        self.ids = []

    @contextmanager
    def running(self, given):
        with self._lock:
            self._running += 1
            self.peak = max(self.peak, self._running)
            self.ids += [job.id for job in (given if isinstance(given, list) else [given])]
        try:
            yield
        finally:
            with self._lock:
                self._running -= 1


def pooled_worker(queue, kind, meter, **options):
    def work(given):
        with meter.running(given):
            threading.Event().wait(WORK_S)

    async def work_async(given):
        with meter.running(given):
            await asyncio.sleep(WORK_S)

    batch = BatchOptions(3) if "batch" in kind else None
    return Worker(queue, work_async if "async" in kind else work, batch=batch, **options)
