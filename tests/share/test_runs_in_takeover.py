"""A job that runs in a connected process stays a running job while its file changes owner."""

import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from bunqueue_py import Deduplication, JobSpec, Queue, QueueManager, Tasks
from tests.share.sharers import Sharers
from tests.support.faulty_disk import close_with_a_failing_disk
from tests.support.internals import claim_with_prefetch


def restart_during_next_call(sharers: Sharers) -> None:
    """The new owner gets the next call of `joined` before the report of `second`."""
    sharers.die_in_next_call(made=False, meanwhile=sharers.close_owner)


def test_a_closing_owner_leaves_the_runs_of_connected_processes_active(path: Path) -> None:
    with QueueManager(path, share=True) as owner, QueueManager(path, share="join") as guest:
        jobs = owner.push_batch("q", [JobSpec(name, attempts=1) for name in "abc"])
        assert [guest.pull("q"), owner.pull("q")] == jobs[:2]
        owner.close()
    with QueueManager.open_readonly(path) as view:
        assert [view.get_job(job.id).state for job in jobs] == ["active", "waiting", "waiting"]
    with QueueManager(path) as manager:
        assert manager.pull_batch("q", 3) == jobs


def test_a_close_that_cannot_write_the_file_uses_no_attempt_of_another_process(path, disk) -> None:
    job = close_with_a_failing_disk(path, disk)
    with QueueManager(path) as manager:
        assert manager.pull("q") == job


def test_a_resent_add_does_not_replace_a_running_job(sharers: Sharers) -> None:
    options = {"deduplication": Deduplication("sync", mode="replace"), "group": "acme"}
    Queue("q", sharers.joined).groups["acme"].set_concurrency(1)
    sharers.joined.push("q", **options)
    run = sharers.second.pull("q")
    restart_during_next_call(sharers)
    successor = sharers.joined.push("q", **options)
    assert sharers.joined.pull("q") is None
    assert sharers.second.ack(run).applied
    assert sharers.joined.pull("q") == successor


def test_a_running_job_takes_no_place_in_its_group_during_a_restart(sharers: Sharers) -> None:
    sharers.joined.push("q", group="acme", group_limit=1)
    sharers.second.pull("q")
    restart_during_next_call(sharers)
    assert sharers.joined.push("q", group="acme", group_limit=1).state == "waiting"


def test_a_restart_uses_no_start_of_a_rate_limit_and_leaves_the_timeline(sharers: Sharers) -> None:
    limits = Queue("q", sharers.joined).limits
    limits.set_rate_limit(5, per=3600)
    job = sharers.joined.push("q")
    sharers.second.pull("q")
    timeline = job.refresh().timeline
    for _ in range(2):
        sharers.close_owner()
        sharers.change_owner()
    assert (limits.status().used, job.refresh().timeline) == (1, timeline)


def test_a_closing_owner_requeues_only_the_prefetched_jobs_that_have_not_started(
    sharers: Sharers, tmp_path: Path
) -> None:
    jobs = sharers.joined.push_batch("q", [JobSpec(name) for name in "abc"])
    engine = sharers.second.backend
    _, second, _ = claim_with_prefetch(engine, "q", 3, timeout_ms=0)
    engine.mark_begun([(second.id, second.token, 0)])
    sharers.close_owner()
    with QueueManager.open_readonly(tmp_path / "1.db") as view:
        assert [view.get_job(job.id).state == "active" for job in jobs] == [True, True, False]
    sharers.change_owner()


@pytest.mark.parametrize("group", [None, "acme"])
def test_a_run_that_is_released_after_a_restart_keeps_its_position(sharers: Sharers, group) -> None:
    jobs = sharers.joined.push_batch("q", [JobSpec(name, group=group) for name in "ab"])
    run = sharers.joined.pull("q")
    sharers.close_owner()
    sharers.change_owner()
    assert sharers.joined.release(run)
    assert sharers.joined.pull_batch("q", 2) == jobs


def test_a_restart_does_not_count_the_failure_call_of_a_job_that_never_started(
    sharers: Sharers,
) -> None:
    limits = Queue("default", sharers.joined).limits
    limits.set_rate_limit(5, per=3600)

    @Tasks(sharers.joined).task(on_failure=print)
    def export(): ...

    export.delay().cancel()
    assert sharers.second.pull("default").name == "export.on_failure"
    sharers.change_owner()
    assert limits.status().used == 0


def test_a_job_that_an_older_owner_has_stored_without_its_position_runs(path: Path) -> None:
    with QueueManager(path) as manager:
        job = manager.push("q")
    with closing(sqlite3.connect(path)) as connection, connection:
        connection.execute("UPDATE jobs SET seq = 0")
    with QueueManager(path) as manager:
        assert manager.pull("q") == job


@pytest.mark.parametrize("is_reported_before", [True, False])
def test_the_timeout_of_a_prefetched_job_counts_from_its_start_across_a_takeover(
    sharers: Sharers, is_reported_before: bool
) -> None:
    sharers.joined.push_batch("q", [JobSpec("job", timeout=20, attempts=1)] * 2)
    engine = sharers.second.backend
    terms = {"timeout_ms": 0, "lease_ms": 3_600_000, "with_deadlines": True}
    first, second = claim_with_prefetch(engine, "q", 2, **terms)
    sharers.second.ack(first)
    sharers.clock.advance(seconds=4)
    assert engine.begin(second.id, second.token)
    if is_reported_before:
        assert engine.mark_begun([(second.id, second.token, 0)])
    sharers.clock.advance(seconds=3)
    sharers.change_owner()
    if not is_reported_before:
        assert engine.mark_begun([(second.id, second.token, 3_000)])
    for seconds, state in (16.9, "active"), (0.2, "failed"):
        sharers.clock.advance(seconds=seconds)
        sharers.owner.run_pending()
        assert sharers.joined.get_job(second.id).state == state
