"""Delays, ttl, `run_at` and the wall clock, and how long finished jobs are kept."""

import tracemalloc
from collections.abc import Iterator
from datetime import datetime, timedelta, timezone
from decimal import Decimal
from itertools import pairwise
from random import Random
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    Job,
    JobFailedError,
    JobNotFoundError,
    JobSpec,
    JobState,
    KeepJobs,
    ManagerConfig,
    Queue,
    QueueManager,
    ResultExpiredError,
)
from bunqueue_py.core.memory.shard.queue_state import MAX_PROMOTED
from bunqueue_py.testing import SeededIds, VirtualClock
from tests.support.checks import check
from tests.support.pulling import pulled

MS = timedelta(milliseconds=1)
EVER = timedelta(days=36_500)


@pytest.fixture
def manager(clock: VirtualClock) -> Iterator[QueueManager]:
    with opened(clock) as manager:
        yield manager
        check(manager)


def opened(clock: VirtualClock, **config: Any) -> QueueManager:
    return QueueManager(
        clock=clock, background=False, config=ManagerConfig(**config), _ids=SeededIds()
    )


def completed(
    manager: QueueManager, result: Any = None, data: Any = None, queue: str = "q", **options: Any
) -> Job:
    manager.push(queue, data, **options)
    job = pulled(manager, queue)
    assert manager.ack(job, result).applied
    return job


def failed(manager: QueueManager, queue: str = "q", **options: Any) -> Job:
    manager.push(queue, **options)
    job = pulled(manager, queue)
    assert manager.fail(job, "boom", unrecoverable=True).applied
    return job


def advance(manager: QueueManager, clock: VirtualClock, **parts: float) -> None:
    clock.advance(**parts)
    manager.run_pending()
    check(manager)


def advance_to(manager: QueueManager, clock: VirtualClock, moment: datetime) -> None:
    advance(manager, clock, milliseconds=(moment - clock.now) / MS)


# -- ttl -------------------------------------------------------------------------------------------


def test_a_job_that_did_not_start_within_its_ttl_fails_without_any_worker(
    manager: QueueManager, clock: VirtualClock
) -> None:
    job = manager.push("q", ttl=10)
    assert manager.next_due() == clock.now + timedelta(seconds=10)
    advance(manager, clock, seconds=9, milliseconds=999)
    assert job.refresh().state is JobState.WAITING
    advance(manager, clock, milliseconds=1)
    assert job.refresh().state is JobState.FAILED
    assert (job.failed_reason, job.attempts_made) == ("ttl_expired", 0)
    assert "ttl of 10 s" in (job.error or "")
    assert (job.started_at, job.finished_at) == (None, clock.now)
    assert len(Queue("q", manager).dlq) == 1
    assert manager.pull("q") is None
    assert manager.next_due() == clock.now + timedelta(days=7)


@pytest.mark.parametrize(
    "options",
    [{"delay": 9}, {"priority": 5}, {"lifo": True}, {"priority": -5, "delay": 1}],
    ids=str,
)
def test_a_ttl_expires_in_every_waiting_state(
    manager: QueueManager, clock: VirtualClock, options: dict[str, Any]
) -> None:
    job = manager.push("q", ttl=10, **options)
    delayed = manager.push("q", ttl=10, run_at=clock.now + timedelta(seconds=9))
    delayed.change_delay(9.999)
    advance(manager, clock, seconds=10)
    assert job.refresh().failed_reason == "ttl_expired"
    assert delayed.refresh().failed_reason == "ttl_expired"
    assert manager.counts("q").total == manager.counts("q").failed == 2
    advance(manager, clock, minutes=2)
    assert manager.pull("q") is None


def test_a_ttl_expires_while_the_queue_is_paused(
    manager: QueueManager, clock: VirtualClock
) -> None:
    manager.pause("q")
    job = manager.push("q", ttl=10)
    advance(manager, clock, seconds=10)
    assert job.refresh().failed_reason == "ttl_expired"


def test_a_pull_never_returns_an_expired_job_even_before_the_background_pass(
    manager: QueueManager, clock: VirtualClock
) -> None:
    expired = manager.push("q", ttl=10)
    prioritized = manager.push("q", ttl=10, priority=3)
    good = manager.push("q")
    clock.advance(seconds=10)
    assert manager.pull("q") == good
    assert manager.pull_batch("q", 10) == []
    check(manager)
    assert expired.refresh().failed_reason == prioritized.refresh().failed_reason == "ttl_expired"


def test_a_ttl_no_longer_counts_after_the_first_start(
    manager: QueueManager, clock: VirtualClock
) -> None:
    manager.push("q", ttl=10, attempts=5, backoff=Backoff.fixed(20, jitter=0))
    clock.advance(seconds=9)
    job = pulled(manager)
    advance(manager, clock, seconds=20)
    assert job.refresh().state is JobState.ACTIVE
    manager.fail(job, "boom")
    advance(manager, clock, seconds=20)
    again = pulled(manager)
    assert again.attempt == 2
    manager.release(again)
    advance(manager, clock, seconds=100)
    assert again.refresh().state is JobState.WAITING
    assert manager.ack(pulled(manager)).applied


def test_a_manual_retry_restarts_the_ttl(manager: QueueManager, clock: VirtualClock) -> None:
    job = manager.push("q", ttl=10)
    advance(manager, clock, seconds=10)
    advance(manager, clock, seconds=100)
    manager.retry(job)
    advance(manager, clock, seconds=9)
    assert job.refresh().state is JobState.WAITING
    advance(manager, clock, seconds=1)
    assert job.refresh().failed_reason == "ttl_expired"
    manager.retry(job)
    assert manager.ack(pulled(manager)).applied


def test_a_ttl_has_no_effect_on_a_finished_or_deleted_job(
    manager: QueueManager, clock: VirtualClock
) -> None:
    done = completed(manager, "r", ttl=10)
    dead = failed(manager, ttl=10)
    removed = manager.push("q", ttl=10)
    manager.remove(removed)
    manager.push("q", ttl=10)
    assert manager.drain("q") == 1
    advance(manager, clock, seconds=20)
    assert done.refresh().state is JobState.COMPLETED
    assert dead.refresh().failed_reason == "unrecoverable"
    assert manager.counts("q").total == 2


def test_all_ttls_that_end_together_expire_even_if_one_pass_is_not_enough(
    manager: QueueManager, clock: VirtualClock
) -> None:
    manager.push_batch("q", [JobSpec("n", i, ttl=5, delay=i % 5) for i in range(1030)])
    clock.advance(seconds=5)
    while manager.run_pending():
        pass
    assert manager.counts("q").failed == 1030
    check(manager)


@pytest.mark.parametrize("option", ["ttl", "timeout"])
@pytest.mark.parametrize("value", [0, -1, 36_500 * 86_400 + 1, float("nan"), "5", True])
def test_a_ttl_or_timeout_out_of_bounds_is_refused(
    manager: QueueManager, option: str, value: Any
) -> None:
    with pytest.raises(ValueError, match=option):
        manager.push("q", **{option: value})
    assert manager.counts("q").total == 0


@pytest.mark.parametrize(("high", "low"), [(5, 0), (0, -5)])
def test_an_expired_job_does_not_let_a_lower_priority_job_run_first(manager, clock, high, low):
    manager.push("q", priority=high, ttl=1)
    urgent = manager.push("q", priority=high)
    manager.push("q", priority=low)
    clock.advance(seconds=2)
    assert manager.pull("q").id == urgent.id


@pytest.mark.not_on("postgres", reason="it is about the batch size of the memory engine")
def test_a_pull_finds_a_due_job_behind_a_whole_batch_of_expired_ones(manager, clock):
    manager.push_batch("q", [JobSpec("expired", delay=1, ttl=2)] * MAX_PROMOTED)
    job = manager.push("q", delay=2)
    clock.advance(seconds=3)
    assert manager.pull("q").id == job.id


# -- delays ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    "delay, ms",
    [(1, 1000), (0.07, 70), (0.0701, 71), (0.0001, 1), (timedelta(microseconds=1001), 2), (0, 0)],
)
def test_a_delay_is_rounded_up_to_a_millisecond_and_never_early(
    manager: QueueManager, clock: VirtualClock, delay: Any, ms: int
) -> None:
    job = manager.push("q", delay=delay)
    assert job.run_at == clock.now + ms * MS
    if ms:
        assert job.state is JobState.DELAYED
        assert manager.next_due() == job.run_at
        clock.advance(milliseconds=ms - 1)
        assert manager.pull("q") is None
        assert job.refresh().state is JobState.DELAYED
        clock.advance(milliseconds=1)
    assert job.refresh().state is JobState.WAITING
    assert manager.pull("q") == job


@pytest.mark.not_on("file shared postgres", reason="it counts the work for thousands of jobs")
def test_no_job_starts_early_and_equal_due_times_run_first_in_first_out(
    manager: QueueManager, clock: VirtualClock
) -> None:
    dice = Random(58)
    jobs = {}
    for i in range(1000):
        job = manager.push("q", i, delay=0.001 + dice.random())
        jobs[job.id] = job
    started: list[Job] = []
    for _ in range(1001):
        clock.advance(milliseconds=1)
        while (run := manager.pull("q", lock_duration=None)) is not None:
            assert run.started_at == clock.now == jobs[run.id].run_at
            started.append(run)
    assert len(started) == 1000
    for before, after in pairwise(started):
        if before.run_at == after.run_at:
            assert before.data < after.data


def test_a_delayed_job_is_never_mistaken_for_a_lost_run(
    manager: QueueManager, clock: VirtualClock
) -> None:
    job = manager.push("q", delay=10)
    for _ in range(49):
        advance(manager, clock, milliseconds=200)
        assert manager.pull("q", lock_duration=1) is None
    advance(manager, clock, milliseconds=200)
    run = pulled(manager, lock_duration=1)
    assert run == job
    assert (run.attempt, run.stall_count) == (1, 0)
    assert manager.ack(run).applied
    for _ in range(50):
        advance(manager, clock, milliseconds=200)
        assert manager.pull("q", lock_duration=1) is None


def test_a_delay_longer_than_the_lease_of_an_earlier_run_is_respected(
    manager: QueueManager, clock: VirtualClock
) -> None:
    manager.push("q", backoff=Backoff.fixed(100, jitter=0))
    job = pulled(manager, lock_duration=1)
    manager.fail(job, "boom")
    for _ in range(99):
        advance(manager, clock, seconds=1)
        assert manager.pull("q", lock_duration=1) is None
    advance(manager, clock, seconds=1)
    assert pulled(manager, lock_duration=1).attempt == 2
    assert job.refresh().stall_count == 0


def test_next_due_is_the_earliest_deadline_or_none_without_deadlines(
    manager: QueueManager, clock: VirtualClock
) -> None:
    start = clock.now
    assert manager.next_due() is None
    manager.push("ready")
    assert manager.next_due() is None
    manager.push("q", delay=50)
    assert manager.next_due() == start + timedelta(seconds=50)
    manager.push("other", run_at=start + timedelta(seconds=40))
    assert manager.next_due() == start + timedelta(seconds=40)
    manager.push("third", ttl=35)
    assert manager.next_due() == start + timedelta(seconds=35)
    job = pulled(manager, "ready")
    assert manager.next_due() == start + timedelta(seconds=30)
    manager.ack(job)
    assert manager.next_due() == start + timedelta(seconds=35)
    for queue in ("q", "other", "third", "ready"):
        manager.obliterate(queue)
    assert manager.next_due() is None
    assert manager.run_pending() == 0


# -- timestamps of the wall clock ------------------------------------------------------------------


def test_run_at_is_rounded_up_to_a_millisecond_and_never_early(
    manager: QueueManager, clock: VirtualClock
) -> None:
    asked = clock.now + timedelta(seconds=5, microseconds=1)
    job = manager.push("q", run_at=asked.astimezone(timezone(timedelta(hours=-7))))
    assert job.run_at == clock.now + timedelta(seconds=5, milliseconds=1)
    assert job.state is JobState.DELAYED
    clock.advance(seconds=5)
    assert manager.pull("q") is None
    clock.advance(milliseconds=1)
    assert manager.pull("q") == job


def test_a_naive_run_at_is_refused(manager: QueueManager) -> None:
    with pytest.raises(ValueError, match="time zone"):
        manager.push("q", run_at=datetime(2030, 1, 2))
    with pytest.raises(ValueError, match="run_at"):
        manager.push("q", run_at="2030-01-02")  # type: ignore[arg-type]


def test_a_delay_and_a_run_at_together_are_refused(
    manager: QueueManager, clock: VirtualClock
) -> None:
    with pytest.raises(ValueError, match="delay or run_at, not both"):
        manager.push("q", delay=1, run_at=clock.now)


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_a_run_at_follows_a_wall_clock_set_forward(
    manager: QueueManager, clock: VirtualClock
) -> None:
    job = manager.push("q", run_at=clock.now + timedelta(hours=2))
    clock.set_wall_clock(clock.now + timedelta(hours=2) - MS)
    assert job.refresh().state is JobState.DELAYED
    assert manager.next_due() == clock.now + MS
    clock.set_wall_clock(clock.now + timedelta(hours=2))
    assert job.refresh().state is JobState.WAITING
    assert manager.counts("q").waiting == 1
    assert manager.next_due() == clock.now
    assert manager.pull("q") == job


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_a_run_at_follows_a_wall_clock_set_back(manager: QueueManager, clock: VirtualClock) -> None:
    job = manager.push("q", run_at=clock.now + timedelta(hours=1))
    clock.set_wall_clock(clock.now - timedelta(hours=12))
    assert manager.next_due() == clock.now + timedelta(hours=13)
    clock.advance(hours=12, minutes=59)
    assert manager.pull("q") is None
    clock.advance(minutes=1)
    assert manager.pull("q") == job


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_a_run_at_given_after_a_clock_jump_uses_the_current_wall_clock(
    manager: QueueManager, clock: VirtualClock
) -> None:
    wall = clock.now + timedelta(days=500)
    clock.set_wall_clock(wall)
    due, later = manager.push("q", run_at=wall), manager.push("q", run_at=wall + MS)
    assert (due.state, later.state) == ("waiting", "delayed")
    assert manager.pull("q") == due
    assert manager.pull("q") is None
    clock.advance(milliseconds=1)
    assert manager.pull("q") == later


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_jobs_made_due_by_a_wall_clock_jump_run_in_the_order_of_run_at(
    manager: QueueManager, clock: VirtualClock
) -> None:
    for hours in (3, 1, 2):
        manager.push("q", hours, run_at=clock.now + timedelta(hours=hours))
    manager.push("q", 0)
    clock.set_wall_clock(clock.now + timedelta(hours=5))
    assert [job.data for job in manager.pull_batch("q", 9)] == [1, 2, 3, 0]


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
@pytest.mark.parametrize("jump", [timedelta(days=365 * 90), timedelta(days=365 * 700)], ids=str)
def test_priorities_hold_over_every_jump_of_the_wall_clock(
    manager: QueueManager, clock: VirtualClock, jump: timedelta
) -> None:
    manager.push("q", "low", priority=-5, run_at=clock.now + timedelta(hours=1))
    manager.push("q", "high", priority=5)
    manager.push("q", "plain")
    clock.set_wall_clock(clock.now + jump)
    manager.push("q", "lowest", priority=-9, run_at=datetime(1970, 1, 1, tzinfo=timezone.utc))
    manager.push("q", "highest", priority=9, run_at=datetime(1980, 1, 1, tzinfo=timezone.utc))
    check(manager)
    order = [job.data for job in manager.pull_batch("q", 9)]
    assert order == ["highest", "high", "plain", "low", "lowest"]


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_a_job_made_due_by_a_wall_clock_jump_can_be_released_and_removed(
    manager: QueueManager, clock: VirtualClock
) -> None:
    manager.push("q", "a", run_at=clock.now + timedelta(hours=1))
    manager.push("q", "b", run_at=clock.now + timedelta(hours=2))
    clock.set_wall_clock(clock.now + timedelta(days=365 * 90))
    first = pulled(manager)
    assert manager.release(first)
    check(manager)
    again, other = pulled(manager), pulled(manager)
    assert [again.data, other.data] == ["a", "b"]
    manager.release(other)
    manager.remove(other)
    check(manager)
    assert manager.pull("q") is None


@pytest.mark.parametrize("back", [timedelta(hours=12), timedelta(seconds=2)], ids=str)
def test_delays_and_timeouts_do_not_depend_on_a_wall_clock_set_back(
    manager: QueueManager, clock: VirtualClock, back: timedelta
) -> None:
    """Covers a delay, a back-off, a lock, a timeout and a ttl."""
    manager.push_batch("pulled", [JobSpec("n", n, backoff=90) for n in range(2)])
    leased, retried = pulled(manager, "pulled"), pulled(manager, "pulled")
    manager.push("timed", timeout=20, backoff=90)
    timed = pulled(manager, "timed")
    delayed = manager.push("q", delay=10)
    expiring = manager.push("q", ttl=5)
    manager.fail(retried, "boom")
    wait = retried.refresh().run_at - clock.now
    clock.set_wall_clock(clock.now - back)
    assert manager.next_due() == clock.now + timedelta(seconds=5)
    advance(manager, clock, seconds=5)
    assert expiring.refresh().failed_reason == "ttl_expired"
    advance(manager, clock, seconds=5)
    assert manager.pull("q") == delayed
    advance(manager, clock, seconds=10)
    assert timed.refresh().error == "ran longer than its timeout of 20 s"
    advance(manager, clock, seconds=9, milliseconds=999)
    assert leased.refresh().state is JobState.ACTIVE
    advance(manager, clock, milliseconds=1)
    assert leased.refresh().stall_count == 1
    advance_to(manager, clock, retried.run_at)
    assert retried.refresh().state is JobState.WAITING
    assert wait >= timedelta(seconds=45)


def test_a_wall_clock_set_forward_ends_no_lock_and_no_delay(
    manager: QueueManager, clock: VirtualClock
) -> None:
    manager.push("q", timeout=60)
    job = pulled(manager)
    delayed = manager.push("q", delay=10)
    expiring = manager.push("q", ttl=20)
    done = completed(manager, "r", queue="other", remove_on_complete=KeepJobs(age=30))
    clock.set_wall_clock(clock.now + timedelta(days=3650))
    assert manager.run_pending() == 0
    assert manager.heartbeat(job)
    assert job.refresh().state is JobState.ACTIVE
    assert delayed.refresh().state is JobState.DELAYED
    assert expiring.refresh().state is JobState.WAITING
    assert done.refresh().state is JobState.COMPLETED


def test_timestamps_follow_the_timeline_not_the_wall_clock(
    manager: QueueManager, clock: VirtualClock
) -> None:
    clock.set_wall_clock(clock.now - timedelta(days=30))
    job = completed(manager)
    clock.advance(seconds=1)
    assert job.refresh().created_at == job.finished_at == clock.now - timedelta(seconds=1)
    assert manager.now == clock.now


# -- the far future --------------------------------------------------------------------------------


def test_the_longest_durations_are_kept_exactly(manager: QueueManager, clock: VirtualClock) -> None:
    end = clock.now + EVER
    delayed = manager.push("q", delay=EVER)
    anchored = manager.push("q", run_at=end)
    expiring = manager.push("unserved", ttl=EVER)
    held = manager.push("held", timeout=EVER)
    pulled(manager, "held", lock_duration=EVER)
    assert delayed.run_at == anchored.run_at == end
    assert manager.next_due() == end
    assert manager.run_pending() == 0
    advance(manager, clock, days=36_499)
    assert manager.counts().active == 1
    assert manager.pull("q") is None
    advance(manager, clock, days=1)
    assert expiring.refresh().failed_reason == "ttl_expired"
    assert held.refresh().state is not JobState.ACTIVE
    assert manager.pull_batch("q", 5) == [delayed, anchored]


def test_a_delay_of_more_than_36500_days_is_refused(
    manager: QueueManager, clock: VirtualClock
) -> None:
    for option in ("delay", "ttl", "timeout", "backoff"):
        with pytest.raises(ValueError, match=rf"{option}.*36,500 days"):
            manager.push("q", **{option: EVER + MS})
    with pytest.raises(ValueError, match=r"run_at.*36,500 days"):
        manager.push("q", run_at=clock.now + EVER + MS)
    with pytest.raises(ValueError, match=r"lock_duration.*36,500 days"):
        manager.pull("q", lock_duration=EVER + MS)
    assert manager.counts("q").total == 0


def test_a_lock_duration_of_another_type_is_refused_even_if_it_equals_the_default(
    manager: QueueManager,
) -> None:
    with pytest.raises(ValueError, match="lock_duration must be seconds"):
        manager.pull("q", lock_duration=Decimal(30))


# -- retention: removed at once --------------------------------------------------------------------


def test_a_job_removed_on_completion_leaves_a_tombstone_and_its_result(
    manager: QueueManager,
) -> None:
    job = completed(manager, {"n": 1}, remove_on_complete=True)
    nothing = completed(manager, remove_on_complete=True)
    assert manager.counts("q").total == 0
    assert manager.get_job(job.id) is None
    assert manager.get_state(job) is JobState.UNKNOWN
    assert manager.get_result(job) == job.result(timeout=0) == {"n": 1}
    assert nothing.result(timeout=0) is None
    with pytest.raises(JobNotFoundError):
        job.refresh()


def test_a_job_removed_on_failure_leaves_a_tombstone_of_how_it_failed(
    manager: QueueManager,
) -> None:
    job = failed(manager, remove_on_fail=True)
    assert manager.counts("q").total == len(Queue("q", manager).dlq) == 0
    assert manager.get_job(job.id) is None
    assert manager.get_result(job) is None
    with pytest.raises(JobFailedError, match="boom") as caught:
        job.result(timeout=0)
    assert caught.value.reason == "unrecoverable"


def test_remove_on_complete_and_remove_on_fail_each_apply_to_their_own_outcome(
    manager: QueueManager,
) -> None:
    done = completed(manager, remove_on_fail=True)
    dead = failed(manager, remove_on_complete=True)
    assert done.refresh().state is JobState.COMPLETED
    assert dead.refresh().state is JobState.FAILED


def test_a_failure_with_a_pending_retry_does_not_delete_the_job(manager: QueueManager) -> None:
    job = manager.push("q", remove_on_fail=True, attempts=2, backoff=0)
    manager.fail(pulled(manager), "boom")
    assert job.refresh().state is JobState.WAITING
    manager.fail(pulled(manager), "boom")
    assert manager.get_job(job.id) is None


def test_a_finished_job_removed_by_hand_leaves_its_tombstone(manager: QueueManager) -> None:
    done, dead = completed(manager, "r"), failed(manager)
    assert manager.remove(done)
    assert manager.remove(dead)
    with pytest.raises(ResultExpiredError):
        done.result(timeout=0)
    with pytest.raises(JobFailedError):
        dead.result(timeout=0)


def test_a_job_that_was_removed_drained_or_obliterated_unfinished_is_not_found(
    manager: QueueManager,
) -> None:
    removed = manager.push("q")
    manager.remove(removed)
    drained = manager.push("q")
    manager.drain("q")
    obliterated, done = manager.push("q"), completed(manager, "r")
    manager.obliterate("q", force=True)
    for job in (removed, drained, obliterated, done):
        with pytest.raises(JobNotFoundError):
            job.result(timeout=0)
        assert manager.get_result(job) is None


# -- retention: KeepJobs ---------------------------------------------------------------------------


def test_a_keep_count_keeps_the_newest_jobs_among_those_with_a_keep_count(
    manager: QueueManager,
) -> None:
    unbounded = [completed(manager, i) for i in range(3)]
    counted = [completed(manager, i, remove_on_complete=KeepJobs(count=2)) for i in range(5)]
    assert manager.get_jobs("q", "completed") == unbounded + counted[3:]
    assert [job.result(timeout=0) for job in counted] == list(range(5))


def test_completed_and_failed_jobs_with_a_keep_count_are_counted_apart(
    manager: QueueManager, clock: VirtualClock
) -> None:
    keep = {"remove_on_complete": KeepJobs(count=2), "remove_on_fail": KeepJobs(count=2)}
    jobs: list[Job] = []
    for finish in (completed, failed) * 3:
        jobs.append(finish(manager, **keep))  # type: ignore[operator]
        assert manager.get_jobs("q") == jobs[-4:]
        clock.advance(milliseconds=1)
    counts = manager.counts("q")
    assert (counts.completed, counts.failed, len(Queue("q", manager).dlq)) == (2, 2, 2)


def test_a_keep_count_applies_only_to_its_own_queue(manager: QueueManager) -> None:
    for queue in ("a", "b"):
        for i in range(3):
            completed(manager, i, queue=queue, remove_on_complete=KeepJobs(count=2))
    assert manager.counts("a").completed == manager.counts("b").completed == 2


@pytest.mark.parametrize("finish", [completed, failed])
def test_a_count_of_zero_keeps_none(manager: QueueManager, finish: Any) -> None:
    keep = KeepJobs(count=0)
    job = finish(manager, remove_on_complete=keep, remove_on_fail=keep)
    assert manager.get_job(job.id) is None
    assert manager.counts("q").total == 0


def test_a_job_that_ran_again_is_counted_by_its_last_finish(manager: QueueManager) -> None:
    first, second, third = [
        completed(manager, i, remove_on_complete=KeepJobs(count=3)) for i in range(3)
    ]
    manager.retry(first)
    manager.ack(pulled(manager), "again")
    fourth = completed(manager, remove_on_complete=KeepJobs(count=3))
    assert manager.get_job(second.id) is None
    assert manager.get_jobs("q", "completed") == [third, first, fourth]


def test_a_job_awaiting_a_retry_is_not_removed_by_the_keep_count_of_other_jobs(
    manager: QueueManager,
) -> None:
    first = completed(manager, remove_on_complete=KeepJobs(count=1))
    manager.retry(first)
    completed_later = pulled(manager)
    assert completed_later == first
    other = completed(manager, remove_on_complete=KeepJobs(count=1))
    assert first.refresh().state is JobState.ACTIVE
    manager.ack(completed_later)
    assert manager.get_jobs("q", "completed") == [first]
    assert manager.get_job(other.id) is None


@pytest.mark.parametrize("finish", [completed, failed])
def test_a_retention_age_counts_from_the_time_the_job_finished(
    manager: QueueManager, clock: VirtualClock, finish: Any
) -> None:
    keep = KeepJobs(age=timedelta(minutes=1))
    job = finish(manager, remove_on_complete=keep, remove_on_fail=keep)
    other = finish(manager)
    assert manager.next_due() == clock.now + timedelta(minutes=1)
    advance(manager, clock, seconds=59, milliseconds=999)
    assert manager.get_job(job.id) == job
    advance(manager, clock, milliseconds=1)
    assert manager.get_job(job.id) is None
    assert manager.counts("q").total == 1
    advance(manager, clock, days=6)  # A dead letter is kept for 7 days.
    assert manager.get_job(other.id) == other


def test_a_retention_age_counts_from_the_last_finish_and_not_during_a_retry(
    manager: QueueManager, clock: VirtualClock
) -> None:
    job = completed(manager, "old", remove_on_complete=KeepJobs(age=60))
    advance(manager, clock, seconds=50)
    manager.retry(job)
    advance(manager, clock, seconds=50)
    assert job.refresh().state is JobState.WAITING
    manager.ack(pulled(manager), "new")
    advance(manager, clock, seconds=59)
    assert job.refresh().return_value == "new"
    advance(manager, clock, seconds=1)
    assert manager.get_job(job.id) is None
    with pytest.raises(ResultExpiredError):
        job.result(timeout=0)


def test_with_count_and_age_a_job_is_deleted_at_the_first_limit_it_reaches(
    manager: QueueManager, clock: VirtualClock
) -> None:
    keep = KeepJobs(count=2, age=60)
    first, second, third = [completed(manager, remove_on_complete=keep) for _ in range(3)]
    assert manager.get_jobs("q") == [second, third]
    assert manager.get_job(first.id) is None
    advance(manager, clock, seconds=60)
    assert manager.get_jobs("q") == []


def test_a_retention_age_of_zero_removes_the_job_in_the_next_pass(manager: QueueManager) -> None:
    job = completed(manager, remove_on_complete=KeepJobs(age=0))
    manager.run_pending()
    assert manager.get_job(job.id) is None


@pytest.mark.parametrize("option", ["remove_on_complete", "remove_on_fail"])
@pytest.mark.parametrize(
    "keep",
    [KeepJobs(), KeepJobs(count=-1), KeepJobs(count=1_000_001), KeepJobs(age=-1), 5, None, "all"],
    ids=str,
)
def test_an_invalid_retention_is_refused(manager: QueueManager, option: str, keep: Any) -> None:
    with pytest.raises(ValueError, match=option):
        manager.push("q", **{option: keep})
    assert manager.counts("q").total == 0


def test_a_job_past_its_retention_age_does_not_count_toward_the_keep_count(manager, clock):
    kept = manager.push("q", remove_on_complete=KeepJobs(count=2))
    manager.push("q", remove_on_complete=KeepJobs(count=2, age=1))
    for job in manager.pull_batch("q", 2):
        manager.ack(job)
    expired = manager.push("q", ttl=2, remove_on_fail=KeepJobs(count=2))
    clock.advance(seconds=3)
    manager.run_pending()
    assert [job.id for job in manager.get_jobs("q")] == [kept.id, expired.id]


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


# -- limits of the whole manager -------------------------------------------------------------------


@pytest.mark.differs_on("postgres", "Retention limits", reason="they apply at the next clean-up")
@pytest.mark.parametrize("keep", [1, 7, 100])
def test_keep_completed_deletes_the_oldest_and_stays_close_to_its_bound(
    clock: VirtualClock, keep: int
) -> None:
    with opened(clock, keep_completed=keep) as manager:
        jobs = []
        for i in range(keep * 2 + 5):
            jobs.append(completed(manager, i))
            clock.advance(milliseconds=1)
            assert manager.counts("q").completed <= keep
        kept = manager.get_jobs("q", "completed", limit=1000)
        assert len(kept) >= keep - max(1, keep // 50)
        assert kept == jobs[-len(kept) :]
        assert jobs[0].result(timeout=0) == 0, "the result must outlive its job"
        assert manager.get_job(jobs[0].id) is None
        check(manager)


@pytest.mark.differs_on("postgres", "Retention limits", reason="they apply at the next clean-up")
def test_keep_completed_of_zero_keeps_tombstones_only(clock: VirtualClock) -> None:
    with opened(clock, keep_completed=0) as manager:
        job = completed(manager, "r")
        assert manager.counts("q").total == 0
        assert job.result(timeout=0) == "r"


def test_keep_completed_of_none_has_no_bound(clock: VirtualClock) -> None:
    with opened(clock, keep_completed=None) as manager:
        manager.push_batch("q", [("n", None)] * 300)
        for job in manager.pull_batch("q", 300):
            manager.ack(job)
        assert manager.counts("q").completed == 300


@pytest.mark.differs_on("postgres", "Retention limits", reason="they apply at the next clean-up")
def test_keep_completed_never_deletes_live_or_failed_jobs(clock: VirtualClock) -> None:
    with opened(clock, keep_completed=2) as manager:
        dead = [failed(manager) for _ in range(5)]
        manager.push_batch("pending", [("n", None)] * 5)
        manager.push_batch("active", [("n", None)] * 5)
        manager.pull_batch("active", 5)
        for _ in range(5):
            completed(manager)
        assert manager.counts("q").completed <= 2
        assert manager.counts("q").failed == len(dead)
        assert manager.counts("pending").waiting == 5
        assert manager.counts("active").active == 5


@pytest.mark.differs_on("postgres", "Retention limits", reason="they apply at the next clean-up")
def test_keep_completed_takes_the_oldest_of_all_queues(clock: VirtualClock) -> None:
    with opened(clock, keep_completed=10, shards=4) as manager:
        jobs = []
        for i in range(30):
            jobs.append(completed(manager, i, queue=f"queue-{i % 5}"))
            clock.advance(milliseconds=1)
        left = [job for job in jobs if manager.get_job(job.id) is not None]
        assert 9 <= len(left) <= 10
        assert left == jobs[-len(left) :]


@pytest.mark.not_on("file shared postgres", reason="it counts the work for thousands of jobs")
@pytest.mark.parametrize(
    "shards, keep, first, queues, each",
    [(8, 400, 400, 20, 15), (64, 640, 640, 40, 9), (1, 1024, 0, 40, 63)],
    ids=["eight shards", "64 shards", "many small queues"],
)
def test_keep_completed_bounds_the_total_of_all_queues_for_any_distribution(
    clock: VirtualClock, shards: int, keep: int, first: int, queues: int, each: int
) -> None:
    with opened(clock, keep_completed=keep, shards=shards) as manager:
        peak = 0
        for name, jobs in [("first", first), *((f"queue-{n}", each) for n in range(queues))]:
            manager.push_batch(name, [("n", None)] * jobs)
            while (job := manager.pull(name, lock_duration=None)) is not None:
                manager.ack(job)
            peak = max(peak, manager.counts().completed)
        assert peak <= keep * 1.1, "the bound may be exceeded by at most 10 %"
        assert manager.counts().completed >= keep * 0.9


@pytest.mark.differs_on("postgres", "Retention limits", reason="they apply at the next clean-up")
@pytest.mark.parametrize("shards", [1, 8])
def test_max_completed_bytes_bounds_payloads_and_results_together(
    clock: VirtualClock, shards: int
) -> None:
    with opened(clock, max_completed_bytes=10_000, shards=shards) as manager:
        jobs = []
        for i in range(64):
            # Each job takes about 1,000 bytes: half for the data and half for the result.
            jobs.append(completed(manager, "r" * 500, "d" * 500, queue=f"queue-{i % 16}"))
            clock.advance(milliseconds=1)
            check(manager)
        left = [job for job in jobs if manager.get_job(job.id) is not None]
        assert left == jobs[-len(left) :], "the oldest go first"
        assert 8 <= len(left) <= 10
        with pytest.raises(ResultExpiredError):
            jobs[0].result(timeout=0)
        assert jobs[-len(left) - 1].result(timeout=0) == "r" * 500, "results outlive their jobs"


def test_results_are_bounded_by_bytes_even_if_their_jobs_are_deleted_at_once(
    clock: VirtualClock,
) -> None:
    with opened(clock, max_completed_bytes=10_000) as manager:
        for _ in range(100):
            completed(manager, "r" * 1000, remove_on_complete=True)
        assert manager.stats().memory["results_bytes"] <= 10_000


@pytest.mark.differs_on("postgres", "Retention limits", reason="they apply at the next clean-up")
def test_a_job_above_max_completed_bytes_is_deleted_at_once_but_its_result_is_kept(
    clock: VirtualClock,
) -> None:
    with opened(clock, max_completed_bytes=1000) as manager:
        small = completed(manager, "small")
        clock.advance(milliseconds=1)
        big = completed(manager, "r" * 5000)
        assert manager.get_job(big.id) is None
        assert manager.get_job(small.id) is None, "the oldest goes first"
        assert len(big.result(timeout=0)) == 5000
        assert manager.get_job(completed(manager, "next").id) is not None


def kept_after(manager: QueueManager, clock: VirtualClock, rounds: int, **options: Any) -> int:
    """The number of bytes by which memory grows over that number of completions of 10 kB each."""
    tracemalloc.start()
    try:
        before = tracemalloc.get_traced_memory()[0]
        for i in range(rounds):
            completed(manager, data=f"{i} {'x' * 10_000}", **options)
            clock.advance(seconds=1)
            manager.run_pending()
        return tracemalloc.get_traced_memory()[0] - before
    finally:
        tracemalloc.stop()


@pytest.mark.not_on("file shared postgres", reason="it measures memory with thousands of jobs")
def test_a_job_deleted_by_keep_completed_before_its_age_takes_no_memory(
    clock: VirtualClock,
) -> None:
    with opened(clock, keep_completed=10, shards=1) as manager:
        # This job is kept, and its deadline comes before those of the deleted jobs.
        failed(manager, queue="other", remove_on_fail=KeepJobs(age=86_400))
        held = kept_after(manager, clock, 170, remove_on_complete=KeepJobs(age=7 * 86_400))
        assert manager.counts("q").completed <= 10
        assert held < 1_000_000, "the deleted jobs (1.7 MB) are still in memory"


@pytest.mark.not_on("file shared postgres", reason="it measures memory with thousands of jobs")
def test_a_job_deleted_by_count_before_its_age_takes_no_memory(
    clock: VirtualClock,
) -> None:
    with opened(clock, shards=1) as manager:
        failed(manager, queue="other", remove_on_fail=KeepJobs(age=86_400))
        keep = KeepJobs(count=10, age=7 * 86_400)
        held = kept_after(manager, clock, 170, remove_on_complete=keep)
        assert manager.counts("q").completed == 10
        assert held < 1_000_000, "the deleted jobs (1.7 MB) are still in memory"


# -- results ---------------------------------------------------------------------------------------


def test_results_of_an_obliterated_queue_do_not_count_toward_the_limit(clock: VirtualClock) -> None:
    with opened(clock, keep_results=2) as manager:
        first = completed(manager, "first")
        completed(manager, "gone", queue="gone")
        manager.obliterate("gone")
        second = completed(manager, "second")
        assert [manager.get_result(job) for job in (first, second)] == ["first", "second"]


@pytest.mark.differs_on("postgres", "Results", reason="an outcome stays for at least a minute")
def test_keep_results_deletes_the_least_recently_used_result(clock: VirtualClock) -> None:
    with opened(clock, keep_results=2) as manager:
        first, second = (completed(manager, n, remove_on_complete=True) for n in (1, 2))
        assert manager.get_result(first) == 1, "now the second is the least recently used"
        third = completed(manager, 3, remove_on_complete=True)
        assert manager.get_result(first) == 1
        assert manager.get_result(third) == 3
        for ask in (
            lambda: manager.get_result(second),
            lambda: manager.wait_for(second, timeout=0),
            lambda: second.result(timeout=0),
        ):
            with pytest.raises(ResultExpiredError, match="keep_results"):
                ask()


def test_a_job_without_a_result_is_not_reported_as_expired(clock: VirtualClock) -> None:
    with opened(clock, keep_results=0) as manager:
        nothing = completed(manager)
        assert manager.get_result(nothing) is None
        nothing.remove()
        assert manager.get_result(nothing) is None
        assert nothing.result(timeout=0) is None


@pytest.mark.differs_on("postgres", "Results", reason="a result lasts as long as its job")
def test_an_evicted_result_of_a_removed_job_is_expired_not_unknown(clock: VirtualClock) -> None:
    with opened(clock, keep_results=1) as manager:
        first = completed(manager, 1, remove_on_complete=True)
        completed(manager, 2, remove_on_complete=True)
        with pytest.raises(ResultExpiredError):
            manager.get_result(first)
        with pytest.raises(ResultExpiredError):
            first.result(timeout=0)
        with pytest.raises(JobNotFoundError):
            manager.wait_for("never existed", timeout=0)


def test_a_false_or_empty_result_is_a_result(manager: QueueManager) -> None:
    for result in (0, False, "", [], {}):
        job = completed(manager, result, remove_on_complete=True)
        assert manager.get_result(job) == result
        assert type(job.result(timeout=0)) is type(result)
