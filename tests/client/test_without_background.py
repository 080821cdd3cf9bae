"""A manager with `background=False` on the real clock."""

import pytest

from bunqueue_py import QueueManager, WaitTimeoutError, as_completed


def test_as_completed_yields_the_finished_jobs_and_then_times_out():
    with QueueManager(background=False) as manager:
        jobs = [manager.push("q"), manager.push("q")]
        manager.ack(manager.pull("q"))
        finished = as_completed(jobs, timeout=0.05)
        assert next(finished) == jobs[0]
        with pytest.raises(WaitTimeoutError):
            next(finished)
