"""Cases that the state machines seldom reach."""

import pytest

from bunqueue_py import JobSpec, KeepJobs, Queue
from bunqueue_py.engines.memory.shard.queue_state import MAX_PROMOTED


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


@pytest.mark.not_on("postgres", reason="it is about the batch size of the memory engine")
def test_a_pull_finds_a_due_job_behind_a_whole_batch_of_expired_ones(manager, clock):
    manager.push_batch("q", [JobSpec("expired", delay=1, ttl=2)] * MAX_PROMOTED)
    job = manager.push("q", delay=2)
    clock.advance(seconds=3)
    assert manager.pull("q").id == job.id


@pytest.mark.parametrize(
    ("keep", "final_state"), [(False, "completed"), (KeepJobs(age=20), "unknown")]
)
def test_a_retried_job_outlives_the_retention_age_of_its_failure(manager, clock, keep, final_state):
    # This job's earlier deadline keeps the outdated one from being dropped before it is due.
    manager.push("q", delay=1, ttl=5)
    job = manager.push("q", attempts=1, remove_on_fail=KeepJobs(age=10), remove_on_complete=keep)
    manager.fail(manager.pull("q"), "no")
    job.retry()
    manager.ack(manager.pull("q"))
    for state in ("completed", final_state):
        clock.advance(seconds=11)
        manager.run_pending()
        assert manager.get_state(job.id) == state


def test_a_rate_limited_group_that_was_emptied_runs_its_next_job(manager, queue, clock):
    queue.groups["g"].set_rate_limit(1, per=10)
    _, second = (manager.push("q", group="g") for _ in range(2))
    manager.ack(manager.pull("q"))
    second.remove()
    queue.groups["paused"].pause()
    manager.push("q", group="paused")
    manager.next_due()  # While another group has a job, this drops the timer of the empty group.
    third = manager.push("q", group="g")
    assert manager.pull("q") is None
    clock.advance(seconds=10)
    assert manager.pull("q").id == third.id
