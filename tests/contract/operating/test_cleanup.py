"""The clean-up in the background: what it deletes, when it runs, and that it never deletes a live
job."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Ack,
    Deduplication,
    Job,
    JobSpec,
    KeepJobs,
    ManagerConfig,
    Queue,
    QueueManager,
)
from bunqueue_py.testing import Harness, VirtualClock
from tests.support.checks import between_bites_of_the_clean_up, check, next_wake, pass_time
from tests.support.internals import memory_engine
from tests.support.pulling import pulled_from

CONFIG = ManagerConfig(shards=1)


@pytest.fixture
def config():
    return CONFIG


def deadlines(manager: QueueManager) -> int:
    return manager.stats().memory["deadlines"]


# -- stale entries ---------------------------------------------------------------------------------


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_stale_deadlines_are_deleted_when_they_exceed_a_fifth_of_all_deadlines(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.dlq.configure(max_age=100_000)
    jobs = [queue.add("n", ttl=100_000) for _ in range(300)]
    for _ in range(100):
        queue.add("n", ttl=100_000).discard()
    assert deadlines(manager) > 400, "the stale deadlines must stay until the clean-up"
    queue.clean(0, state="cancelled")
    queue.add("n", ttl=5, remove_on_fail=True)
    pass_time(manager, clock, 20)
    assert deadlines(manager) == 300
    clock.advance(seconds=100_000)
    manager.run_pending()
    manager.run_pending()
    assert all(job.refresh().state == "failed" for job in jobs), "a live deadline was deleted"


@pytest.mark.parametrize("deadline", ["ttl", "age"])
def test_the_deadlines_of_deleted_jobs_do_not_pile_up(
    manager: QueueManager, queue: Queue, deadline: str
) -> None:
    for _ in range(150):
        if deadline == "ttl":
            queue.add("n", ttl=100_000, remove_on_fail=True).discard()
        else:
            job = queue.add("n", remove_on_complete=KeepJobs(age=100_000))
            manager.ack(pulled_from(queue))
            job.remove()
    assert deadlines(manager) < 100


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
@pytest.mark.parametrize(("share", "left"), [(0.2, 400), (0.1, 330)])
def test_the_allowed_share_of_stale_deadlines_is_configurable(
    clock: VirtualClock, share: float, left: int
) -> None:
    config = ManagerConfig(shards=1, stale_share=share)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        queue = Queue("q", manager)
        for _ in range(400):
            queue.add("n", ttl=100_000)
        for job in queue.get_jobs(limit=70, newest_first=True):
            job.remove()
        pass_time(manager, clock, 10)
        assert deadlines(manager) == left


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
@pytest.mark.slow
def test_completed_jobs_of_many_queues_are_deleted_oldest_first(
    clock: VirtualClock,
) -> None:
    """The clean-up sorts the queues again in chunks, while more jobs complete between the
    chunks."""
    config = ManagerConfig(shards=1, keep_completed=600)
    names = [f"q{i}" for i in range(150)]
    done: list[Job] = []

    def complete(name: str) -> None:
        done.append(Queue(name, manager).add("n"))
        manager.ack(pulled_from(Queue(name, manager)))
        clock.advance(milliseconds=1)

    def meanwhile() -> None:
        for name in names[:5]:
            complete(name)

    with QueueManager(clock=clock, background=False, config=config) as manager:
        for turn in range(4):
            for name in names:
                complete(name)
                if turn < 3:
                    done.pop().remove()
        between_bites_of_the_clean_up(manager, meanwhile)
        for _ in range(3):
            clock.advance(seconds=10)
            manager.run_pending()
        assert len(done) > 150 + 5, "the clean-up must have run in several chunks"
        between_bites_of_the_clean_up(manager, lambda: None)
        for i in range(700):
            complete(f"new{i % 7}")
        kept = [job.id for job in done if manager.get_job(job.id) is not None]
        assert 0 < len(kept) <= 600
        assert kept == [job.id for job in done[-len(kept) :]]
        check(manager)


# -- keys and limits -------------------------------------------------------------------------------


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
@pytest.mark.extra
def test_an_expired_deduplication_key_is_deleted_without_being_looked_up(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    for i in range(1000):
        queue.add("n", deduplication=Deduplication(f"k{i}", ttl=100 + i, hold="ttl"))
    queue.add("n", deduplication=Deduplication("long", ttl=10_000, hold="ttl"))
    assert queue.drain() == 1001
    assert manager.stats().memory["deduplication_keys"] == 1001
    pass_time(manager, clock, 1200)
    assert manager.stats().memory["deduplication_keys"] == 1
    assert queue.deduplication.owner("long") is not None
    pass_time(manager, clock, 10_000)
    assert manager.stats().memory["deduplication_keys"] == 0


def test_an_unexpired_deduplication_key_is_never_deleted(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    key = Deduplication("k", ttl=60, mode="extend", hold="ttl")
    first = queue.add("n", deduplication=key)
    for _ in range(10):
        pass_time(manager, clock, 50)
        again = queue.add("n", deduplication=key)
        assert (again.id, again.duplicate) == (first.id, True)


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_an_expired_limit_is_deleted(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.limits.set_rate_limit(5, per=1, ttl=30)
    queue.limits.cool_down(20)
    queue.groups["g"].cool_down(40)
    state = memory_engine(manager).state.queues["q"]
    pass_time(manager, clock, 29)
    assert state.limits is not None
    pass_time(manager, clock, 2)
    assert state.limits is None
    assert state.groups is not None
    assert "g" in state.groups.by_name
    pass_time(manager, clock, 10)
    assert state.groups.by_name == {}
    wake = next_wake(manager)
    assert wake is None or wake >= clock.timeline_ms() + 3_000_000, (
        "nothing else should be due soon"
    )


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_stale_timers_of_groups_do_not_pile_up(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.groups["g"].cool_down(3600)
    for _ in range(300):
        queue.add("n", group="g").remove()
    groups = memory_engine(manager).state.queues["q"].groups
    assert groups is not None
    assert len(groups.expiring) > 200
    pass_time(manager, clock, 10)
    assert len(groups.expiring) == 1
    assert list(queue.groups) == ["g"]
    pass_time(manager, clock, 3600)
    assert groups.by_name == {}


def test_a_limit_without_an_expiry_is_kept(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.limits.set_concurrency(2)
    queue.limits.cool_down(20)
    queue.groups["g"].set_rate_limit(1, per=1)
    queue.add("n").remove()
    pass_time(manager, clock, 100_000)
    assert queue.limits.status().concurrency == 2
    assert list(queue.groups) == ["g"]


# -- finished jobs ---------------------------------------------------------------------------------


@pytest.mark.differs_on("postgres", "Retention limits", reason="they apply at the next clean-up")
@pytest.mark.extra
def test_surplus_finished_jobs_are_deleted_in_several_steps_and_live_ones_are_kept(
    clock: VirtualClock,
) -> None:
    config = ManagerConfig(shards=1, keep_completed=100, max_completed_bytes=10_000)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        queue = Queue("q", manager)
        for i in range(2000):
            queue.add("n", "x" * (i % 50))
            manager.ack(pulled_from(queue))
        kept = [queue.add("n", "y" * 5000).id for _ in range(5)]
        held = pulled_from(queue)
        pass_time(manager, clock, 20)
        assert queue.counts().completed <= 100
        assert manager.stats().memory["completed_bytes"] <= 10_000
        assert {job.id for job in queue.get_jobs(["waiting", "active"])} == set(kept)
        assert manager.ack(held).applied
        check(manager)


# -- the index -------------------------------------------------------------------------------------


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_index_entries_without_a_job_are_deleted(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    # A job with a priority is always in the index, and never in the queue's tail.
    live = [queue.add("n", priority=1) for _ in range(20)]
    strays = [queue.add("n", priority=1) for _ in range(3)]
    index = memory_engine(manager).state.index
    records = [index[job.id] for job in strays]
    for job in strays:
        job.remove()
    # An exception in the middle of a removal could leave such entries behind.
    index.update({record.id: record for record in records})
    pass_time(manager, clock, 30)
    assert set(index) == {job.id for job in live}


# -- queues ----------------------------------------------------------------------------------------


def test_a_queue_that_is_empty_for_an_hour_without_settings_is_deleted(
    manager: QueueManager, clock: VirtualClock
) -> None:
    for i in range(50):
        Queue(f"once-{i}", manager).add("n").remove()
    kept = Queue("kept", manager)
    kept.add("n")
    kept.add("n").remove()
    assert len(manager.queues()) == 51
    pass_time(manager, clock, 3590)
    assert len(manager.queues()) == 51
    pass_time(manager, clock, 30)
    assert manager.queues() == ["kept"]
    assert next_wake(manager) is None
    again = Queue("once-7", manager)
    job = again.add("n")
    assert pulled_from(again).id == job.id
    assert manager.queues() == ["kept", "once-7"]


def leave(manager: QueueManager, clock: VirtualClock, name: str, way: str) -> None:
    """Uses the queue, and then leaves it unused in the given way."""
    queue = Queue(name, manager)
    if way == "completed":
        queue.add("n", remove_on_complete=True)
        manager.ack(pulled_from(queue))
    elif way == "completed in a batch":
        queue.add_bulk([JobSpec("n", remove_on_complete=True)] * 3)
        manager.ack_batch([Ack(job, None) for job in manager.pull_batch(name, 3)])
    elif way == "completed, none kept":
        queue.add("n", remove_on_complete=KeepJobs(count=0))
        manager.ack(pulled_from(queue))
    elif way == "completed, kept for a while":
        queue.add("n", remove_on_complete=KeepJobs(age=60))
        manager.ack(pulled_from(queue))
    elif way == "failed":
        queue.add("n", remove_on_fail=True, attempts=1)
        manager.fail(pulled_from(queue), "no")
    elif way == "expired":
        queue.add("n", ttl=5, remove_on_fail=True)
        pass_time(manager, clock, 6)
    elif way == "lost":
        queue.add("n", remove_on_fail=True, attempts=1, timeout=5)
        pulled_from(queue)
        pass_time(manager, clock, 6)
    elif way == "dead letter":
        queue.add("n", attempts=1)
        manager.fail(pulled_from(queue), "no")
        queue.dlq.purge()
    elif way == "cancelled":
        queue.add("n", remove_on_fail=True).discard()
    elif way == "resumed":
        queue.pause()
        queue.add("n").remove()
        pass_time(manager, clock, 30)
        queue.resume()
    else:
        assert way == "limit cleared"
        queue.limits.set_concurrency(1)
        queue.add("n").remove()
        pass_time(manager, clock, 30)
        queue.limits.set_concurrency(None)


@pytest.mark.parametrize(
    "way",
    [
        "completed",
        "completed in a batch",
        "completed, none kept",
        "completed, kept for a while",
        "failed",
        "expired",
        "lost",
        "dead letter",
        "cancelled",
        "resumed",
        "limit cleared",
    ],
)
def test_an_empty_queue_is_deleted_however_it_became_empty(
    manager: QueueManager, clock: VirtualClock, way: str
) -> None:
    leave(manager, clock, "once", way)
    assert manager.queues() == ["once"]
    pass_time(manager, clock, 3_500)
    assert manager.queues() == ["once"]
    pass_time(manager, clock, 200)
    assert manager.queues() == []
    assert next_wake(manager) is None


def test_an_empty_queue_is_deleted_after_its_worker_has_left() -> None:
    with Harness() as h:
        queue = h.queue("once")
        worker = h.worker(queue, lambda job: None)
        queue.add("n", remove_on_complete=True)
        h.advance(hours=5)
        assert h.manager.queues() == ["once"]
        worker.close()
        # An empty queue is kept for an hour. On PostgreSQL, that hour begins only at the next
        # clean-up, so let one run first.
        h.advance(minutes=5)
        h.advance(hours=1.1)
        assert h.manager.queues() == []


def hold(queue: Queue, what: str) -> Any:
    manager: Any = queue.manager
    if what == "ready":
        return queue.add("n")
    if what == "delayed":
        return queue.add("n", delay=86_400 * 10)
    if what == "active":
        queue.add("n", timeout=86_400)
        return pulled_from(queue, lock_duration=86_400)
    if what == "completed":
        queue.add("n")
        return manager.ack(pulled_from(queue))
    if what == "failed":
        queue.dlq.configure(max_age=None)
        queue.add("n")
        manager.fail(pulled_from(queue), "no", unrecoverable=True)
        return queue.dlq.configure()
    if what == "pause":
        return queue.pause()
    if what == "limit":
        return queue.limits.set_concurrency(1)
    if what == "group":
        return queue.groups["g"].pause()
    if what == "stalls":
        return queue.stalls.configure(interval=7)
    if what == "dlq":
        return queue.dlq.configure(max_entries=7)
    assert what == "key"
    queue.add("n", deduplication=Deduplication("k", ttl=86_400, hold="ttl"))
    return queue.drain()


@pytest.mark.parametrize(
    "what",
    "ready delayed active completed failed pause limit group stalls dlq key".split(),
)
def test_a_queue_with_a_job_a_setting_or_history_is_kept(
    manager: QueueManager, queue: Queue, clock: VirtualClock, what: str
) -> None:
    hold(queue, what)
    for _ in range(20):
        Queue("other", manager).add("n").remove()  # A removal schedules a clean-up.
        pass_time(manager, clock, 3600)
    assert "q" in manager.queues()


def test_a_queue_that_is_used_now_and_then_is_kept(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    for _ in range(10):
        queue.add("n").remove()
        pass_time(manager, clock, 3000)
        assert manager.queues() == ["q"]
    pass_time(manager, clock, 4000)
    assert manager.queues() == []


def test_a_queue_that_never_had_a_job_goes_with_the_next_clean_up(manager, clock) -> None:
    manager.pull("unused")
    Queue("resumed", manager).resume()
    manager.push("other", remove_on_complete=True)
    manager.ack(manager.pull("other"))
    pass_time(manager, clock, 8000)
    assert manager.queues() == []


def test_empty_queues_can_be_kept_forever(clock: VirtualClock) -> None:
    config = ManagerConfig(empty_queue_after=None)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        Queue("q", manager).add("n").remove()
        pass_time(manager, clock, 86_400)
        assert manager.queues() == ["q"]


def test_a_queue_whose_finished_jobs_are_only_in_the_file_is_kept(
    tmp_path: Path, clock: VirtualClock
) -> None:
    config = ManagerConfig(keep_completed=None, max_completed_bytes=0)
    with QueueManager(
        tmp_path / "kept.db", clock=clock, background=False, config=config
    ) as manager:
        queue = Queue("q", manager)
        job = queue.add("n", "data")
        manager.ack(pulled_from(queue))
        manager.flush()
        queue.add("n").remove()
        for _ in range(5):
            pass_time(manager, clock, 3600)
        assert manager.queues() == ["q"]
        assert manager.get_state(job) == "completed"


@pytest.mark.not_on("postgres", reason="it interrupts a change in memory")
def test_an_interrupted_clean_up_starts_again(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.add("n", deduplication=Deduplication("k", ttl=5, hold="ttl"))
    queue.drain()
    broken = [True]

    def breaks() -> None:
        if broken:
            broken.clear()
            raise MemoryError

    between_bites_of_the_clean_up(manager, breaks)
    pass_time(manager, clock, 12)
    assert not broken
    assert manager.stats().memory["deduplication_keys"] == 0
    line = next(task for task in manager.health().tasks if task.name == "clean-up")
    assert (line.failures, line.failures_in_a_row) == (1, 0)


# -- scheduling the clean-up -----------------------------------------------------------------------


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
@pytest.mark.slow
@pytest.mark.extra
def test_a_clean_up_of_many_queues_is_split_into_bounded_passes(
    manager: QueueManager, clock: VirtualClock
) -> None:
    for i in range(1000):
        Queue(f"q{i}", manager).add("n").remove()
    assert pass_time(manager, clock, 10) >= 1000 // 64


def test_a_busy_shard_triggers_the_clean_up(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    runs = next(t for t in manager.health().tasks if t.name == "clean-up").runs
    for i in range(300):
        queue.add("n", remove_on_complete=KeepJobs(count=5))
        manager.ack(pulled_from(queue))
        if i % 100 == 0:
            pass_time(manager, clock, 40)
    pass_time(manager, clock, 60)
    assert next(t for t in manager.health().tasks if t.name == "clean-up").runs > runs


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_released_locks_leave_no_deadlines(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    live = [queue.add("n") for _ in range(200)]
    held = [pulled_from(queue, lock_duration=1000) for _ in range(200)]
    for _ in range(95):
        queue.add("n")
        manager.ack(pulled_from(queue, lock_duration=5000))
    assert deadlines(manager) == 295
    assert all(manager.heartbeat_batch(held))
    pass_time(manager, clock, 999)
    manager.heartbeat_batch(held)
    pass_time(manager, clock, 900)
    assert deadlines(manager) == 200
    assert all(job.refresh().state == "active" for job in live)
