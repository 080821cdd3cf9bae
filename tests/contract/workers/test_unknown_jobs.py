"""A worker leaves a job for which it has no handler to other workers."""

import pytest

from bunqueue_py import JobSpec, Queue, Worker
from bunqueue_py.testing import Harness

OLD = {"old": lambda job: None}


def old_worker(h):
    return Worker(Queue("q", h.join()), OLD).start()


def state_of(h, job):
    job = h.manager.get_job(job.id)
    return job.state, job.attempts_made


def test_a_new_worker_runs_the_job_at_its_first_attempt(h, caplog):
    old = old_worker(h)
    jobs = [h.queue("q").add("new", attempts=1) for _ in range(2)]
    h.advance(seconds=10)
    old.close()
    h.worker("q", {"new": lambda job: job.attempt})
    h.advance(seconds=10)
    assert [job.result() for job in jobs] == [1, 1]
    assert sum("no handler" in record.getMessage() for record in caplog.records) == 1


def test_the_five_minutes_count_from_the_first_refusal_by_any_worker(h):
    job = h.queue("q").add("new", delay=600)
    first = old_worker(h)
    h.advance(seconds=605)
    first.close()
    h.advance(seconds=285)
    old_worker(h)
    h.advance(seconds=5)
    assert state_of(h, job) == ("delayed", 0)
    h.advance(seconds=35, raise_errors=False)
    assert state_of(h, job) == ("failed", 1)
    job.retry()
    h.advance(seconds=1.5)
    assert state_of(h, job) == ("delayed", 0)


def test_an_attempt_restarts_the_five_minutes(h):
    job = h.queue("q").add("new", backoff=0)
    with old_worker(h):
        h.run_until_idle()
    h.advance(seconds=400)
    h.manager.fail(h.manager.pull("q"), "no")
    old_worker(h)
    h.advance(seconds=1.5)
    assert state_of(h, job) == ("delayed", 1)


@pytest.mark.parametrize("group", [None, "shop"])
def test_a_refused_job_does_not_count_against_a_rate_limit(h, group):
    queue = h.queue("q")
    (queue.limits if group is None else queue.groups[group]).set_rate_limit(4, 3_600)
    names = ["old", "new", "old", "new", "new", "old", "old", "old"]
    jobs = queue.add_bulk([JobSpec(name, group=group) for name in names])
    old_worker(h)
    h.advance(seconds=10)
    completed = [job for job in jobs if job.refresh().state == "completed"]
    assert completed == [job for job in jobs if job.name == "old"][:4]


def test_a_refused_start_leaves_the_later_starts_their_times(h):
    queue = h.queue("q")
    queue.limits.set_rate_limit(3, 100)
    queue.add_bulk([("n", None)] * 6)
    refused = h.manager.pull("q", lock_duration=3_600)
    h.advance(seconds=10)
    assert h.manager.pull("q")
    assert h.manager.pull("q")
    h.manager.backend.refuse_job(refused.id, refused.token, 3_600_000, False)
    h.advance(seconds=10)
    assert h.manager.pull("q")
    h.advance(seconds=85)
    assert h.manager.pull("q") is None
    h.advance(seconds=10)
    assert len(h.manager.pull_batch("q", 3)) == 2


def test_a_refused_job_has_not_started_and_so_still_expires(h):
    job = h.queue("q").add("new", ttl=20)
    old_worker(h)
    h.advance(seconds=30)
    assert h.manager.get_job(job.id).failed_reason == "ttl_expired"


def test_a_job_that_this_process_has_added_waits_while_another_process_is_there(h):
    Worker(Queue("other", h.join()), OLD).start()
    job = h.queue("q").add("new")
    h.worker("q", OLD)
    h.advance(seconds=1.5)
    assert state_of(h, job) == ("delayed", 0)


@pytest.mark.not_on("shared", reason="the manager of the test is not alone with its harness")
def test_a_process_that_is_alone_fails_only_its_own_jobs_at_once(h):
    with h.join() as web:
        foreign = web.push("q", name="new")
    own = [h.queue("q").add("new"), *h.queue("q").add_bulk([("new", None)])]
    h.worker("q", OLD)
    h.advance(seconds=1.5, raise_errors=False)
    assert state_of(h, foreign) == ("delayed", 0)
    assert [state_of(h, job) for job in own] == [("failed", 1)] * 2


@pytest.mark.not_on("memory shared", reason="the test crashes a storage of its own")
def test_the_first_refusal_is_stored(path):
    with Harness(path) as h:
        job = h.queue("q").add("new")
        with old_worker(h):
            h.advance(seconds=2.5)
        h.crash_and_restart()
        h.advance(seconds=300)
        old_worker(h)
        h.advance(seconds=1, raise_errors=False)
        assert state_of(h, job) == ("failed", 1)
