"""What bulk retries do with cancelled jobs."""

from datetime import timedelta
from functools import partial

import pytest

from bunqueue_py import Repeat, ValidationError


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


@pytest.mark.parametrize("end", ["cancel", "discard"])
def test_a_retry_keeps_the_due_time_of_a_job_that_never_started(h, end):
    queue = h.queue("q")
    later, timed = queue.add("n", delay=600), queue.add("n", run_at=h.now + timedelta(minutes=10))
    started = queue.add("n")
    h.manager.release(h.manager.pull(queue), delay=600)
    for job in (later, timed, started):
        getattr(h.manager, end)(job)
    h.advance(seconds=60)
    assert queue.retry_all("cancelled") == 3
    assert h.manager.pull_batch(queue, 3) == [started]
    h.manager.cancel(started)
    h.advance(seconds=539)
    assert h.manager.pull(queue) is None
    h.advance(seconds=1)
    assert len(h.manager.pull_batch(queue, 3)) == 2


def test_the_ttl_of_a_repeated_run_counts_from_its_due_time_after_a_retry_too(h):
    queue = h.queue("q")
    queue.add("n", repeat=Repeat(every=600), ttl=60)
    h.manager.ack(h.manager.pull(queue))
    (following,) = queue.get_jobs("delayed")
    following.cancel()
    following.retry()
    h.advance(seconds=630)
    assert h.manager.pull(queue) == following
