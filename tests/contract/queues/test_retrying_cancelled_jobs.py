"""What bulk retries do with cancelled jobs."""

from functools import partial

import pytest

from bunqueue_py import ValidationError


@pytest.fixture
def dead(manager, queue):
    """A cancelled job, a discarded job, and two jobs that have failed."""
    jobs = [queue.add("charge", attempts=1) for _ in range(4)]
    manager.pull(queue).cancel()
    jobs[1].discard()
    for _ in range(2):
        manager.fail(manager.pull(queue), "no bank")
    return jobs


@pytest.fixture(params=["manager", "dlq"])
def retry_all(request, manager, queue):
    return partial(manager.retry_all, queue) if request.param == "manager" else queue.dlq.retry_all


def states(jobs):
    return [job.refresh().state for job in jobs]


def test_a_bulk_retry_skips_cancelled_jobs(dead, retry_all):
    with pytest.raises(ValidationError):
        retry_all(skip_cancelled="no")
    assert retry_all() == 2
    assert states(dead) == ["cancelled", "cancelled", "waiting", "waiting"]


def test_skipped_jobs_do_not_count_towards_the_limit(queue, dead):
    assert queue.retry_all(limit=1, skip_cancelled=True) == 1
    assert states(dead) == ["cancelled", "cancelled", "waiting", "failed"]


def test_skipped_jobs_do_not_count_towards_the_spread(queue, dead):
    assert queue.dlq.retry_all(spread=600, skip_cancelled=True) == 2
    assert (dead[3].refresh().run_at - dead[2].refresh().run_at).total_seconds() == 300


def test_a_bulk_retry_can_include_cancelled_jobs(dead, retry_all):
    assert retry_all(skip_cancelled=False) == 4


def test_a_bulk_retry_of_the_state_cancelled_leaves_the_dead_letters(queue, dead):
    assert queue.retry_all("cancelled") == 2
    assert states(dead) == ["waiting", "waiting", "failed", "failed"]
