"""promote, promote_all, discard, update_data, change_priority, change_delay, retry_all."""

from datetime import datetime, timedelta, timezone
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    Job,
    JobEvent,
    JobFailedError,
    JobStateError,
    LockError,
    ManagerConfig,
    Queue,
    QueueManager,
    SerializationError,
    ValidationError,
)
from bunqueue_py.testing import VirtualClock
from tests.support.internals import memory_engine

START = datetime(2030, 1, 1, tzinfo=timezone.utc)


@pytest.fixture
def clock() -> VirtualClock:
    return VirtualClock(START)


@pytest.fixture
def config():
    return ManagerConfig(shards=1, max_data_bytes=1000)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("mail", manager)


@pytest.fixture
def received(manager: QueueManager) -> list[JobEvent]:
    events: list[JobEvent] = []
    manager.events.subscribe(events.append)
    return events


def order(manager: QueueManager) -> list[str]:
    return [job.name for job in manager.pull_batch("mail", 100)]


def kinds(manager: QueueManager, received: list[JobEvent]) -> list[tuple[str, str | None]]:
    manager.run_pending()
    return [(event.type, event.job_id) for event in received]


def pulled(manager: QueueManager) -> Job:
    job = manager.pull("mail")
    assert job is not None
    return job


# -- promote ---------------------------------------------------------------------------------


def test_a_promoted_job_runs_after_the_ready_jobs_and_before_later_ones(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    late = queue.add("late", delay=3600)
    queue.add("first")
    clock.advance(seconds=1)
    assert late.promote()
    assert late.refresh().run_at == clock.now
    assert late.timeline[-1].state == "promoted"
    clock.advance(seconds=1)
    queue.add("last")
    assert order(manager) == ["first", "late", "last"]


def test_a_promoted_job_keeps_its_priority(manager: QueueManager, queue: Queue) -> None:
    high = queue.add("high", delay=60, priority=5)
    queue.add("plain")
    assert queue.promote(high)
    assert high.refresh().state == "prioritized"
    assert order(manager) == ["high", "plain"]


def test_a_promoted_job_with_run_at_is_not_delayed_again_by_the_wall_clock(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    job = queue.add("later", run_at=START + timedelta(days=1))
    assert job.promote()
    clock.set_wall_clock(START - timedelta(days=400))
    assert job.refresh().state == "waiting"
    assert order(manager) == ["later"]


def test_a_promotion_sends_one_event(
    manager: QueueManager, queue: Queue, received: list[JobEvent]
) -> None:
    job = queue.add("later", delay=60)
    assert job.promote()
    assert not job.promote()
    reported = kinds(manager, received)
    assert reported.count(("promoted", job.id)) == 1


def test_promote_all_promotes_the_soonest_first_up_to_the_limit(
    manager: QueueManager, queue: Queue
) -> None:
    for n in (3, 1, 2):
        queue.add(f"in {n}", delay=n * 60)
    queue.add("on the clock", run_at=START + timedelta(seconds=90))
    assert queue.promote_all(limit=0) == 0
    assert queue.promote_all(limit=3) == 3
    assert [job.name for job in queue.get_jobs("delayed")] == ["in 3"]
    assert order(manager) == ["in 1", "on the clock", "in 2"]
    assert queue.promote_all() == 1
    assert queue.promote_all() == 0


def test_promote_all_holds_the_lock_for_a_bounded_number_of_jobs(
    manager: QueueManager, queue: Queue
) -> None:
    queue.add_bulk([("job", n) for n in range(300)])
    defaults = Queue("mail", manager, defaults={"delay": 60})
    defaults.add_bulk([("job", n) for n in range(1300)])
    assert queue.promote_all() == 1300
    assert queue.counts().waiting == 1600


# -- discard ---------------------------------------------------------------------------------


@pytest.mark.parametrize("options", [{}, {"priority": 4}, {"delay": 60}, {"ttl": 60}])
def test_a_discarded_job_is_cancelled(
    manager: QueueManager, queue: Queue, received: list[JobEvent], options: dict[str, Any]
) -> None:
    job = queue.add("mine", custom_id="one", **options)
    assert queue.discard(job)
    (kept,) = queue.get_jobs("cancelled")
    assert (kept, kept.failed_reason, list(kept.failed_attempts)) == (job, "discarded", [])
    with pytest.raises(JobFailedError, match="discarded"):
        job.result(timeout=0)
    manager.run_pending()
    (cancelled,) = [event for event in received if event.type == "cancelled"]
    assert cancelled.reason == "discarded"
    # The discarded job has left the queue, and its custom id is free.
    assert queue.counts().cancelled == 1
    assert len(queue) == 0
    assert not queue.add("again", custom_id="one").duplicate


def test_a_discarded_job_can_be_retried(manager: QueueManager, queue: Queue) -> None:
    job = queue.add("mine")
    job.discard()
    assert queue.retry(job)
    assert order(manager) == ["mine"]


def test_a_discarded_job_with_remove_on_fail_is_deleted(queue: Queue) -> None:
    job = queue.add("mine", remove_on_fail=True)
    assert job.discard()
    assert queue.get_job(job.id) is None
    with pytest.raises(JobFailedError, match="discarded"):
        job.result(timeout=0)


# -- update_data -----------------------------------------------------------------------------


def test_the_handler_gets_the_updated_data(manager: QueueManager, queue: Queue) -> None:
    job = queue.add("mine", {"n": 1})
    assert job.update_data({"n": 2})
    assert job.data == {"n": 1}, "an existing snapshot must not change"
    assert not job.update_data({"n": 2})
    assert pulled(manager).data == {"n": 2}


def test_updated_data_are_copied(manager: QueueManager, queue: Queue) -> None:
    job = queue.add("mine")
    data = [1]
    job.update_data(data)
    data.append(2)
    assert pulled(manager).data == [1]


def test_invalid_data_are_refused_and_change_nothing(manager: QueueManager, queue: Queue) -> None:
    job = queue.add("mine", "old")
    for bad in (float("nan"), object(), {"\ud800": 1}, "x" * 2000):
        with pytest.raises(SerializationError):
            job.update_data(bad)
    assert job.refresh().data == "old"


def test_a_failed_job_can_be_retried_with_corrected_data(
    manager: QueueManager, queue: Queue
) -> None:
    queue.add("mine", "bad")
    job = pulled(manager)
    manager.fail(job, "bad data", unrecoverable=True)
    assert queue.update_data(job.id, "good")
    assert queue.dlq.retry(job)
    assert pulled(manager).data == "good"


class TestDataFromAHandler:
    """The outcome of progress, log lines and updates for each kind of token."""

    def test_the_running_handler_may_update_data_for_the_next_run(
        self, manager: QueueManager, queue: Queue, clock: VirtualClock
    ) -> None:
        queue.add("mine", 1, backoff=Backoff.fixed(0))
        job = pulled(manager)
        assert job.update_data(2)
        assert manager.update_data(job.id, 3, token=job.token)
        manager.fail(job, "again")
        assert pulled(manager).data == 3

    def test_the_handler_may_update_data_until_its_expired_lock_is_noticed(
        self, manager: QueueManager, queue: Queue, clock: VirtualClock
    ) -> None:
        queue.add("mine", 1)
        job = pulled(manager)
        clock.advance(days=1)
        assert job.update_data(2)

    def test_a_handler_that_lost_its_job_may_not_update_data(
        self, manager: QueueManager, queue: Queue, clock: VirtualClock
    ) -> None:
        queue.add("mine", 1)
        job = pulled(manager)
        clock.advance(days=1)
        manager.run_pending()
        with pytest.raises(LockError, match="lost its lock"):
            job.update_data(2)
        assert queue.get_jobs()[0].data == 1

    @pytest.mark.parametrize("end", ["ack", "fail", "release"])
    def test_a_handler_whose_run_has_ended_may_not_update_data(
        self, manager: QueueManager, queue: Queue, end: str
    ) -> None:
        queue.add("mine", 1)
        job = pulled(manager)
        {
            "ack": lambda: manager.ack(job),
            "fail": lambda: manager.fail(job, "no", unrecoverable=True),
            "release": lambda: manager.release(job),
        }[end]()
        with pytest.raises(LockError, match="lost its lock"):
            job.update_data(2)

    @pytest.mark.parametrize("token", [None, "", "never issued"])
    def test_only_the_running_handler_may_update_data(
        self, manager: QueueManager, queue: Queue, token: str | None
    ) -> None:
        queue.add("mine", 1)
        job = pulled(manager)
        with pytest.raises(LockError, match="never issued"):
            manager.update_data(job.id, 2, token=token)
        assert manager.get_job(job.id).data == 1  # type: ignore[union-attr]

    def test_data_of_a_run_without_a_lock_are_updated_without_a_token(
        self, manager: QueueManager, queue: Queue
    ) -> None:
        queue.add("mine", 1)
        job = manager.pull("mail", lock_duration=None)
        assert job is not None
        assert queue.update_data(job.id, 2)


# -- change_priority -------------------------------------------------------------------------


def test_a_job_with_a_changed_priority_is_ordered_as_if_added_with_it(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    jobs = {}
    for name, priority in (("a", 0), ("b", 5), ("c", 0), ("d", 5), ("e", 0)):
        jobs[name] = queue.add(name, priority=priority)
        clock.advance(seconds=1)
    assert jobs["c"].change_priority(5)
    assert jobs["d"].change_priority(0)
    assert order(manager) == ["b", "c", "a", "d", "e"]


def test_changing_a_priority_back_restores_the_old_position(
    manager: QueueManager, queue: Queue
) -> None:
    jobs = queue.add_bulk([(f"job{n}", n) for n in range(5)])
    assert jobs[2].change_priority(-7)
    assert jobs[2].refresh().priority == -7
    assert jobs[2].change_priority(0)
    assert not jobs[2].change_priority(0)
    assert order(manager) == [f"job{n}" for n in range(5)]


def test_change_priority_can_also_change_lifo(manager: QueueManager, queue: Queue) -> None:
    first, second = queue.add("first"), queue.add("second", attempts=7)
    assert not first.change_priority(0, lifo=False)
    assert second.change_priority(0, lifo=True)
    assert not second.change_priority(0, lifo=True)
    assert not second.change_priority(0)
    taken = manager.pull_batch("mail", 2)
    assert [job.name for job in taken] == ["second", "first"]
    assert taken[0].max_attempts == 7, "the other options stay"


def test_a_delayed_job_keeps_its_changed_priority_when_it_is_due(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    later = queue.add("later", delay=5)
    on_time = queue.add("on time", run_at=START + timedelta(seconds=5))
    other = queue.add("other", delay=5, priority=3)
    for job, priority in ((later, 2), (on_time, 9), (other, -1)):
        assert job.change_priority(priority)
        assert job.refresh().state == "delayed"
    assert queue.counts_per_priority() == {9: 1, 2: 1, -1: 1}
    assert [job.name for job in queue.get_jobs("delayed")] == ["later", "on time", "other"]
    clock.advance(seconds=5)
    assert queue.counts().prioritized == 2
    assert order(manager) == ["on time", "later", "other"]


def test_a_retried_run_keeps_the_changed_priority(manager: QueueManager, queue: Queue) -> None:
    queue.add("mine", backoff=Backoff.fixed(0)).change_priority(8)
    manager.fail(pulled(manager), "again")
    assert queue.counts_per_priority() == {8: 1}


@pytest.mark.slow
@pytest.mark.not_on("file shared postgres", reason="it measures memory with thousands of jobs")
def test_a_hundred_thousand_changes_leave_no_memory_behind(
    manager: QueueManager, queue: Queue
) -> None:
    jobs = queue.add_bulk([("job", n) for n in range(50)])
    late = Queue("mail", manager, defaults={"delay": 60}).add_bulk([("l", n) for n in range(50)])
    ready, delayed = (
        memory_engine(manager).state.queues["mail"].ready,
        memory_engine(manager).state.queues["mail"].delayed,
    )
    for n in range(1000):
        for i, job in enumerate(jobs):
            manager.change_priority(job.id, (n + i) % 7 - 3, lifo=None if n % 3 else bool(i % 2))
            manager.change_priority(late[i].id, (n * i) % 9 - 4)
    shelves = (ready.members, ready.promoted, ready.low, ready.low_promoted)
    assert sum(map(len, shelves)) <= 50
    assert len(ready.heap) <= 50 * 1.25 + 65
    assert len(ready.arrived) <= 50 * 1.5 + 65
    assert len(ready.lane.records) <= 50 * 1.25 + 65
    assert len(ready.counts_by_priority()) <= 7
    assert len(delayed.members) == len(delayed.plain) + len(delayed.prioritized) == 50
    assert len(delayed.by_priority) <= 9
    assert len(memory_engine(manager).state.options._made) < 10
    assert queue.counts().total == len(queue.get_jobs(limit=1000)) == 100


@pytest.mark.parametrize("priority", [1.0, True, "5", None, 1_000_001, -1_000_001, float("nan")])
def test_a_bad_priority_is_refused(queue: Queue, priority: Any) -> None:
    job = queue.add("mine")
    with pytest.raises(ValidationError, match="priority"):
        job.change_priority(priority)
    with pytest.raises(ValidationError, match="lifo"):
        job.change_priority(1, lifo=0)  # type: ignore[arg-type]
    assert job.refresh().priority == 0


# -- change_delay ----------------------------------------------------------------------------


def test_a_changed_delay_counts_from_now_and_is_not_added_to_the_old_one(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    job = queue.add("mine", delay=120, backoff=Backoff.fixed(10, jitter=0), attempts=12)
    for _ in range(2):
        clock.advance(seconds=30)
        assert job.change_delay(120)
        assert job.refresh().run_at == clock.now + timedelta(seconds=120)
    clock.advance(seconds=120)
    for _ in range(11):
        manager.fail(pulled(manager), "again")
        assert job.refresh().run_at == clock.now + timedelta(seconds=10)
        assert job.change_delay(timedelta(minutes=1))
        assert job.refresh().run_at == clock.now + timedelta(minutes=1)
        clock.advance(minutes=1)
    manager.fail(pulled(manager), "for good")
    clock.advance(seconds=5)
    assert queue.dlq.retry(job)
    assert job.refresh().run_at == clock.now


def test_a_ready_job_can_be_delayed(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    job = queue.add("mine", priority=4)
    queue.add("other")
    assert job.change_delay(0.5)
    assert job.refresh().state == "delayed"
    assert order(manager) == ["other"]
    clock.advance(milliseconds=500)
    assert order(manager) == ["mine"]


def test_a_delay_of_zero_makes_a_job_ready(
    clock: VirtualClock, manager: QueueManager, queue: Queue, received: list[JobEvent]
) -> None:
    job = queue.add("mine", run_at=START + timedelta(days=1))
    assert job.change_delay(0)
    assert not job.change_delay(0)
    assert ("promoted", job.id) in kinds(manager, received)
    assert order(manager) == ["mine"]


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_a_changed_delay_replaces_run_at_and_ignores_the_wall_clock(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    job = queue.add("mine", run_at=START + timedelta(seconds=60))
    assert job.change_delay(60)
    clock.set_wall_clock(START - timedelta(days=1))
    clock.advance(seconds=60)
    assert order(manager) == ["mine"]


@pytest.mark.parametrize("delay", [-1, float("nan"), float("inf"), 1e300, True, "5", None])
def test_a_bad_delay_is_refused(queue: Queue, delay: Any) -> None:
    job = queue.add("mine", delay=60)
    before = job.run_at
    with pytest.raises(ValidationError, match="delay"):
        job.change_delay(delay)
    assert job.refresh().run_at == before


def test_a_changed_delay_does_not_change_the_ttl(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    job = queue.add("mine", ttl=30)
    job.change_delay(29)
    clock.advance(seconds=30)
    manager.run_pending()
    assert job.refresh().failed_reason == "ttl_expired"


# -- retry_all -------------------------------------------------------------------------------


def test_retry_all_retries_the_oldest_failed_jobs_first(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    for n in range(4):
        queue.add(f"job{n}")
        manager.fail(pulled(manager), "no", unrecoverable=True)
        clock.advance(seconds=1)
    assert queue.retry_all(limit=0) == 0
    assert queue.retry_all(limit=3) == 3
    assert len(queue.dlq) == 1
    assert order(manager) == ["job0", "job1", "job2"]
    assert queue.retry_all("failed") == 1


def test_completed_jobs_can_all_be_run_again(manager: QueueManager, queue: Queue) -> None:
    queue.add_bulk([("job", n) for n in range(700)])
    for job in manager.pull_batch("mail", 700):
        manager.ack(job)
    assert queue.retry_all("completed") == 700
    assert queue.counts().waiting == 700


@pytest.mark.engine_independent
@pytest.mark.parametrize("state", ["waiting", "active", "paused", "", None, 3, ("failed",)])
def test_only_finished_states_can_be_retried(queue: Queue, state: Any) -> None:
    with pytest.raises(ValidationError, match="state must be among completed, failed"):
        queue.retry_all(state)


@pytest.mark.engine_independent
@pytest.mark.parametrize("limit", [-1, True, 1.0, "5", float("nan"), float("inf"), 1e300])
def test_a_bad_limit_is_refused(queue: Queue, limit: Any) -> None:
    for call in (
        lambda: queue.retry_all(limit=limit),
        lambda: queue.promote_all(limit=limit),
        lambda: queue.clean(0, state="waiting", limit=limit),
    ):
        with pytest.raises(ValidationError, match="limit"):
            call()


@pytest.mark.parametrize("verb", ["promote", "discard", "change_priority", "change_delay"])
def test_the_error_names_the_job_and_its_state(
    manager: QueueManager, queue: Queue, verb: str
) -> None:
    job = queue.add("mine")
    manager.ack(pulled(manager))
    arguments = (5,) if verb.startswith("change") else ()
    with pytest.raises(JobStateError, match=f"job {job.id} is completed .*retry") as caught:
        getattr(job, verb)(*arguments)
    assert caught.value.job_id == job.id


def test_a_job_that_waits_for_another_cannot_be_retried(manager: QueueManager) -> None:
    job = manager.push("q", depends_on=[manager.push("q")])
    with pytest.raises(JobStateError, match="is waiting-children; only a finished"):
        manager.retry(job)
