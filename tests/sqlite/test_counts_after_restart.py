"""What a restart recounts from the jobs: the starts of a rate limit, and `KeepJobs(count=...)`."""

import json
import sqlite3
from contextlib import closing
from datetime import timedelta

import pytest

from bunqueue_py import KeepJobs
from bunqueue_py.testing import Harness

DAY = 86_400


@pytest.fixture
def path(tmp_path):
    return tmp_path / "jobs.db"


@pytest.fixture
def harness(path):
    with Harness(path) as harness:
        harness.queue("api").add("fetch", group="g", attempts=100)
        yield harness


@pytest.fixture(params=["queue", "group"])
def limits(request, harness):
    queue = harness.queue("api")
    return queue.limits if request.param == "queue" else queue.groups["g"]


def start(harness, times=20):
    """Starts and requeues the job within one millisecond. Returns how often it could start."""
    started = 0
    while started < times and (job := harness.manager.pull("api")):
        harness.manager.release(job)
        started += 1
    harness.advance(seconds=1)
    return started


@pytest.mark.parametrize("unrecoverable", [False, True])
def test_a_rate_limit_still_counts_retries(harness, limits, unrecoverable):
    limits.set_rate_limit(5, per=DAY)
    for _ in range(3):
        job = harness.manager.pull("api")
        harness.manager.fail(job, "503", unrecoverable=unrecoverable)
        harness.queue("api").dlq.retry_all()
        harness.advance(hours=1)
    harness.crash_and_restart()
    assert start(harness) == 2


def test_setting_the_limit_at_each_start_of_the_program_forgets_nothing(harness, limits):
    for expected in (2, 2, 1, 0):
        limits.set_rate_limit(5, per=DAY)
        assert start(harness, 2) == expected
        harness.crash_and_restart()


def test_starts_before_the_limit_was_set_do_not_count(harness, limits):
    limits.set_rate_limit(5, per=DAY)
    start(harness)
    limits.clear_rate_limit()
    limits.set_rate_limit(5, per=DAY)
    harness.crash_and_restart()
    assert start(harness) == 5


def test_a_longer_period_does_not_bring_back_expired_starts(harness, limits):
    limits.set_rate_limit(5, per=1)
    start(harness)
    limits.set_rate_limit(5, per=DAY)
    harness.crash_and_restart()
    assert start(harness) == 5


def test_starts_still_count_after_the_clock_was_set_back(harness, limits, path):
    limits.set_rate_limit(5, per=DAY)
    start(harness, 2)
    start(harness, 1)
    harness.close()
    with Harness(path, start=harness.now - timedelta(days=3)) as earlier:
        assert start(earlier) == 2


def test_a_limit_of_unknown_age_counts_only_last_starts_until_it_is_set_again(harness, path):
    start(harness, 4)
    harness.queue("api").limits.set_rate_limit(5, per=DAY)
    harness.close()
    body = json.dumps({"limits": {"max": 5, "per": DAY * 1000, "ends": None}})
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE rest SET body = ? WHERE kind = 'queue'", [body])
    with Harness(path, start=harness.now) as upgraded:
        upgraded.queue("api").limits.set_rate_limit(5, per=DAY)
        upgraded.crash_and_restart()
        assert start(upgraded) == 4
        upgraded.crash_and_restart()
        assert start(upgraded) == 0  # The start from before the upgrade was stored too.


@pytest.mark.parametrize("fails", [False, True])
def test_keep_jobs_deletes_the_job_that_finished_first(harness, fails):
    def handler(job):
        if fails:
            raise ValueError("broken")

    queue = harness.queue("reports")
    keep = KeepJobs(count=2)
    options = {"attempts": 1, "remove_on_complete": keep, "remove_on_fail": keep}
    harness.worker(queue, handler)
    queue.add("second", delay=10, **options)
    queue.add("first", **options)
    harness.advance(seconds=20, raise_errors=False)
    harness.crash_and_restart()
    queue.add("third", **options)
    harness.advance(seconds=1, raise_errors=False)
    assert {job.name for job in queue.get_jobs(["completed", "failed"])} == {"second", "third"}
