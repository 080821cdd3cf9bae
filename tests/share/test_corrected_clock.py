"""The system clock was corrected between the starts of the owner and of a connected process."""

from itertools import pairwise

import pytest

from bunqueue_py import BatchOptions, Queue, QueueManager, RateLimit, Worker
from bunqueue_py.core.clock import SystemClock
from tests.support.waiting import until

pytestmark = pytest.mark.slow


class ShiftedClock(SystemClock):
    def __init__(self, shift_ms):
        super().__init__()
        timeline_ms = self.timeline_ms
        self.timeline_ms = lambda: timeline_ms() + shift_ms


@pytest.mark.parametrize("kind", ["thread", "coroutine", "batch"])
@pytest.mark.parametrize("shift_ms", [-300_000, -500, 0, 300_000])
def test_a_worker_keeps_its_rate_limit(tmp_path, shift_ms, kind):
    def call(job):
        pass

    async def call_async(job):
        pass

    path = tmp_path / "jobs.db"
    with (
        QueueManager(path, share=True, clock=ShiftedClock(shift_ms)),
        QueueManager(path, share="join") as manager,
    ):
        queue = Queue("calls", manager)
        jobs = queue.add_bulk([("call", None)] * 4)
        handler = call_async if kind == "coroutine" else call
        batch = BatchOptions(3, 0) if kind == "batch" else None
        with Worker(queue, handler, batch=batch, rate_limit=RateLimit(1, per=0.1)):
            until(lambda: queue.counts().completed == 4, "the jobs have completed")
        starts = sorted(job.refresh().started_at for job in jobs)
    # The two timelines round to milliseconds separately.
    assert min((b - a).total_seconds() for a, b in pairwise(starts)) >= 0.099
