"""Waits on a manager with `background=False`, outside the harness."""

import pytest

from bunqueue_py import QueueManager, WaitTimeoutError, as_completed
from tests.support.clocks import StandingClock


class ImpatientClock(StandingClock):
    """Each wait reaches its timeout at once."""

    def wait(self, lock, timeout_ms):
        self.advance(timeout_ms / 1000)
        return lock.acquire(False)


def test_as_completed_yields_the_finished_jobs_and_then_times_out():
    clock = ImpatientClock()
    began_ms = clock.timeline_ms()
    with QueueManager(clock=clock, background=False) as manager:
        jobs = [manager.push("q"), manager.push("q")]
        manager.ack(manager.pull("q"))
        finished = as_completed(jobs, timeout=5)
        assert next(finished) == jobs[0]
        with pytest.raises(WaitTimeoutError, match=f"job {jobs[1].id} did not finish"):
            next(finished)
        assert clock.timeline_ms() - began_ms == pytest.approx(5_000, abs=10)
