"""Cases that the state machines seldom reach."""

import pytest

from bunqueue_py import KeepJobs, Queue


def test_a_lockless_run_without_heartbeats_times_out_in_the_first_pass(manager, clock):
    job = manager.push("q", stall_timeout=7, timeout=20, attempts=1)
    manager.pull("q", lock_duration=None)
    clock.advance(seconds=21)
    manager.run_pending()
    assert manager.get_job(job.id).failed_reason == "timeout"


@pytest.mark.parametrize(("interval", "state"), [(2, "waiting"), (4, "waiting"), (5, "unknown")])
def test_a_late_pass_retries_a_dead_letter_unless_it_expired_first(manager, clock, interval, state):
    Queue("q", manager).dlq.configure(auto_retry=True, retry_interval=interval)
    job = manager.push("q", attempts=1, remove_on_fail=KeepJobs(age=4))
    manager.fail(manager.pull("q"), "no")
    clock.advance(seconds=6)
    manager.run_pending()
    assert manager.get_state(job.id) == state


def test_a_job_past_its_retention_age_does_not_count_toward_the_keep_count(manager, clock):
    kept = manager.push("q", remove_on_complete=KeepJobs(count=2))
    manager.push("q", remove_on_complete=KeepJobs(count=2, age=1))
    for job in manager.pull_batch("q", 2):
        manager.ack(job)
    expired = manager.push("q", ttl=2, remove_on_fail=KeepJobs(count=2))
    clock.advance(seconds=3)
    manager.run_pending()
    assert [job.id for job in manager.get_jobs("q")] == [kept.id, expired.id]


@pytest.mark.parametrize(("high", "low"), [(5, 0), (0, -5)])
def test_an_expired_job_does_not_let_a_lower_priority_job_run_first(manager, clock, high, low):
    manager.push("q", priority=high, ttl=1)
    urgent = manager.push("q", priority=high)
    manager.push("q", priority=low)
    clock.advance(seconds=2)
    assert manager.pull("q").id == urgent.id


def test_an_expired_job_does_not_cost_its_group_a_turn(manager, clock):
    for ttl in (None, 1, None):
        manager.push("q", group="a")
        manager.push("q", group="b", ttl=ttl)
    clock.advance(seconds=2)
    assert [job.group for job in manager.pull_batch("q", 4)] == ["a", "b", "a", "b"]
