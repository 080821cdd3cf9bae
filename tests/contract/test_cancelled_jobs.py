"""Cancelling through the job, and what bulk retries do with cancelled jobs."""

import pytest

from bunqueue_py import JobNotFoundError


def test_a_job_can_be_cancelled_once(queue):
    job = queue.add("charge")
    assert job.cancel("the customer has left") is True
    assert job.cancel() is False
    assert job.refresh().failed_reason == "cancelled"
    assert "the customer has left" in job.error


def test_cancel_returns_false_for_finished_jobs_that_were_not_kept(manager, queue):
    completed = queue.add("charge", remove_on_complete=True)
    manager.ack(manager.pull(queue), 7)
    failed = queue.add("charge", remove_on_fail=True, attempts=1)
    manager.fail(manager.pull(queue), "no bank")
    assert completed.cancel() is False
    assert manager.cancel(failed.id, queue=queue) is False
    assert completed.result(0) == 7


def test_cancel_raises_for_a_removed_job_and_for_a_job_of_another_queue(manager, queue):
    removed = queue.add("charge")
    removed.remove()
    with pytest.raises(JobNotFoundError):
        removed.cancel()
    finished = queue.add("charge")
    finished.cancel()
    with pytest.raises(JobNotFoundError):
        manager.cancel(finished, queue="other")
