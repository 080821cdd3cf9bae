"""A job whose process was killed returns to its place in the queue, without a back-off."""

import os

import pytest

from bunqueue_py import FailureReason, Queue, Worker
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT, until


def pulled_names(manager):
    return [job.name for job in manager.pull_batch("q", 10)]


@pytest.mark.not_on("memory shared", reason="the test crashes a storage of its own")
@pytest.mark.parametrize("options", [{}, {"priority": 3}, {"group": "g"}, {"lifo": True}], ids=str)
def test_killed_jobs_run_before_the_backlog_even_after_a_second_restart(path, options):
    with Harness(path) as h:
        for name in "abcd":
            h.queue("q").add(name, backoff=600, **options)
        h.advance(seconds=1)
        killed = h.manager.pull_batch("q", 2)
        h.crash_and_restart()
        h.advance(seconds=31)
        h.crash_and_restart()
        assert [h.manager.get_job(job.id).attempts_made for job in killed] == [1, 1]
        assert pulled_names(h.manager) == list("dcba" if "lifo" in options else "abcd")


def test_a_job_whose_child_process_has_died_keeps_its_place(h):
    for name in "ab":
        h.queue("q").add(name)
    h.advance(seconds=1)
    job = h.manager.pull("q")
    cause = FailureReason.WORKER_LOST
    h.manager.backend.fail(
        job.id, job.token, "died", (), "died", unrecoverable=False, cause=cause, wait_ms=0
    )
    assert pulled_names(h.manager) == ["a", "b"]


def exit_if_bad(job):
    if job.name == "bad":
        os._exit(3)


@pytest.mark.slow
@pytest.mark.threads
def test_a_job_that_keeps_killing_its_child_process_lets_the_backlog_pass(manager):
    queue = Queue("q", manager)
    bad = queue.add("bad", attempts=5, backoff=3600)
    good = queue.add("good")
    with Worker(queue, exit_if_bad, executor="process", concurrency=1):
        good.result(timeout=TIMEOUT)
        until(lambda: bad.refresh().state in ("delayed", "failed"), "the job waits or fails")
    bad = bad.refresh()
    assert (bad.state, bad.attempts_made) == ("delayed", 3)


def test_a_job_whose_lock_expires_in_a_living_process_goes_behind_the_backlog(h):
    for name in "ab":
        h.queue("q").add(name, backoff=0)
    h.manager.pull("q")
    h.advance(seconds=31)
    assert pulled_names(h.manager) == ["b", "a"]
