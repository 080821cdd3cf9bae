"""Deduplication keys: their owner, their modes, and when they are free again."""

from __future__ import annotations

import copy
import pickle
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    BunqueueError,
    Deduplication,
    DuplicateJobError,
    Job,
    JobEvent,
    JobNotFoundError,
    JobSpec,
    JobStateError,
    KeepJobs,
    ManagerClosedError,
    ManagerConfig,
    Queue,
    QueueManager,
    ValidationError,
)
from bunqueue_py.core.api.queue import queue_without_creating
from bunqueue_py.testing import VirtualClock
from tests.support.checks import break_off, check
from tests.support.internals import memory_engine
from tests.support.pulling import pulled_from

SKIP = Deduplication("k")
REPLACE = Deduplication("k", mode="replace")
MODES = ["skip", "extend", "replace"]


def held(ttl: float = 10, mode: Any = "skip") -> Deduplication:
    return Deduplication("k", ttl, mode, "ttl")


@pytest.fixture
def config():
    return ManagerConfig(shards=1)


@pytest.fixture
def events(manager: QueueManager) -> Iterator[Callable[[], list[tuple[str, str | None]]]]:
    seen: list[JobEvent] = []
    unsubscribe = manager.events.subscribe(seen.append)

    def read() -> list[tuple[str, str | None]]:
        manager.run_pending()
        reported = [(event.type, event.job_id) for event in seen]
        seen.clear()
        return reported

    yield read
    unsubscribe()


# -- the key and its owner -----------------------------------------------------------------------


def test_a_job_shows_its_key_and_owns_it(queue: Queue) -> None:
    job = queue.add("a", 1, deduplication=SKIP)
    assert (job.deduplication_key, job.duplicate) == ("k", False)
    assert job.to_dict()["deduplication_key"] == "k"
    assert queue.deduplication.owner("k") == job.id
    assert pulled_from(queue).deduplication_key == "k"


def test_a_job_without_a_key_shows_none(queue: Queue) -> None:
    job = queue.add("a", deduplication=None)
    assert job.deduplication_key is None
    assert job.to_dict()["deduplication_key"] is None
    assert queue.deduplication.owner("k") is None


@pytest.mark.parametrize("mode", MODES)
def test_a_job_with_a_free_key_is_added(queue: Queue, mode: Any) -> None:
    job = queue.add("a", 1, deduplication=Deduplication("k", 5, mode))
    assert not job.duplicate
    assert (job.state, pulled_from(queue).data) == ("waiting", 1)


def test_keys_of_different_queues_are_independent(manager: QueueManager, queue: Queue) -> None:
    other = Queue("other", manager)
    jobs = [
        queue.add("a", deduplication=SKIP),
        other.add("a", deduplication=SKIP),
        queue.add("a", deduplication=Deduplication("K")),
    ]
    assert len({job.id for job in jobs}) == 3
    assert other.deduplication.release("k")
    assert queue.deduplication.owner("k") == jobs[0].id


def test_a_job_with_a_key_keeps_its_other_options(queue: Queue, clock: VirtualClock) -> None:
    job = queue.add(
        "a", deduplication=SKIP, priority=4, delay=5, attempts=7, tags=["t"], custom_id="c"
    )
    assert (job.priority, job.state, job.max_attempts) == (4, "delayed", 7)
    assert (job.tags, job.custom_id, job.deduplication_key) == (("t",), "c", "k")


def test_a_key_can_be_a_default_of_the_queue(manager: QueueManager) -> None:
    queue = Queue("q", manager, defaults={"deduplication": SKIP})
    first = queue.add("a")
    assert queue.add("b") == first
    assert queue.add("b", deduplication=None) != first
    assert [job == first for job in queue.add_bulk([("c", 1), JobSpec("d")])] == [True, True]


@pytest.mark.engine_independent
@pytest.mark.parametrize("bad", ["", "x" * 257, "a\0b", "\ud83d", 5, None, b"k", ["k"]])
def test_looking_up_an_invalid_key_is_refused(queue: Queue, bad: Any) -> None:
    with pytest.raises(ValidationError, match="key"):
        queue.deduplication.owner(bad)
    with pytest.raises(ValidationError, match="key"):
        queue.deduplication.release(bad)


def test_looking_up_a_key_does_not_create_the_queue(manager: QueueManager) -> None:
    keys = queue_without_creating("nowhere", manager).deduplication
    assert keys.owner("k") is None
    assert keys.release("k") is False
    assert manager.queues() == []


def test_a_closed_manager_refuses_to_answer_about_keys() -> None:
    manager = QueueManager(background=False, clock=VirtualClock())
    queue = Queue("q", manager)
    manager.close()
    for name in ("q", "nowhere"):
        keys = queue_without_creating(name, manager).deduplication
        for verb in (keys.owner, keys.release):
            with pytest.raises(ManagerClosedError):
                verb("k")
    with pytest.raises(ManagerClosedError):
        queue.add("a", deduplication=SKIP)


# -- skip ----------------------------------------------------------------------------------------


def test_skip_returns_the_owner_unchanged(
    queue: Queue, events: Callable[[], list[tuple[str, str | None]]]
) -> None:
    first = queue.add("one", 1, deduplication=SKIP, priority=3)
    events()
    again = queue.add("two", 2, deduplication=SKIP, priority=9, delay=60)
    assert (again, again.duplicate, again.token) == (first, True, None)
    assert (again.name, again.data, again.priority, again.state) == ("one", 1, 3, "prioritized")
    assert queue.counts().total == 1
    assert events() == [("duplicated", first.id)]


@pytest.mark.parametrize("stage", ["waiting", "delayed", "active", "back-off", "released"])
@pytest.mark.parametrize("mode", ["skip", "extend"])
def test_the_key_belongs_to_its_job_in_every_live_state(
    manager: QueueManager, queue: Queue, stage: str, mode: Any
) -> None:
    first = queue.add("one", deduplication=SKIP, delay=5 if stage == "delayed" else 0)
    if stage not in ("waiting", "delayed"):
        run = pulled_from(queue)
        if stage == "back-off":
            manager.fail(run, "boom")
        elif stage == "released":
            manager.release(run)
    again = queue.add("two", deduplication=Deduplication("k", mode=mode))
    assert (again, again.duplicate, again.token) == (first, True, None)
    assert queue.counts().total == 1


def test_the_key_survives_a_lost_lock(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    first = queue.add("one", deduplication=SKIP)
    pulled_from(queue, lock_duration=5)
    clock.advance(seconds=6)
    manager.run_pending()
    assert queue.add("two", deduplication=SKIP) == first


# -- ttl and extend ------------------------------------------------------------------------------


@pytest.mark.parametrize("hold", ["live", "ttl"])
def test_a_key_is_free_exactly_when_its_ttl_has_passed(
    queue: Queue, clock: VirtualClock, hold: Any
) -> None:
    window = Deduplication("k", timedelta(seconds=10), hold=hold)
    first = queue.add("one", deduplication=window)
    clock.advance(seconds=9, milliseconds=999)
    assert queue.add("two", deduplication=window) == first
    clock.advance(milliseconds=1)
    assert queue.deduplication.owner("k") is None
    assert not queue.deduplication.release("k")
    second = queue.add("three", deduplication=window)
    assert second != first
    assert queue.deduplication.owner("k") == second.id
    assert queue.counts().waiting == 2, "the first job must stay in the queue"


def test_finishing_a_job_with_an_expired_key_does_not_affect_the_new_key_owner(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    queue.add("one", deduplication=Deduplication("k", 1))
    clock.advance(seconds=1)
    second = queue.add("two", deduplication=SKIP)
    manager.ack(pulled_from(queue))
    assert queue.deduplication.owner("k") == second.id
    assert queue.add("three", deduplication=SKIP) == second


def test_skip_keeps_the_ttl_and_extend_restarts_it(
    queue: Queue, clock: VirtualClock, events: Callable[[], list[tuple[str, str | None]]]
) -> None:
    first = queue.add("one", deduplication=Deduplication("k", 10))
    clock.advance(seconds=6)
    events()
    assert queue.add("two", deduplication=Deduplication("k", 10, "extend")).duplicate
    assert events() == [("duplicated", first.id)]
    clock.advance(seconds=6)
    assert queue.add("three", deduplication=Deduplication("k", 10)) == first
    clock.advance(seconds=4)
    assert queue.deduplication.owner("k") is None


def test_extend_without_a_ttl_uses_the_ttl_of_the_key_owner(
    queue: Queue, clock: VirtualClock
) -> None:
    first = queue.add("one", deduplication=Deduplication("k", 10))
    clock.advance(seconds=6)
    queue.add("two", deduplication=Deduplication("k", mode="extend"))
    clock.advance(seconds=9)
    assert queue.deduplication.owner("k") == first.id
    clock.advance(seconds=1)
    assert queue.deduplication.owner("k") is None


def test_extend_never_shortens_the_lifetime_of_a_key(queue: Queue, clock: VirtualClock) -> None:
    first = queue.add("one", deduplication=Deduplication("k", 10))
    queue.add("two", deduplication=Deduplication("k", 1, "extend"))
    endless = queue.add("three", deduplication=Deduplication("e"))
    queue.add("four", deduplication=Deduplication("e", 1, "extend"))
    clock.advance(seconds=9)
    assert queue.deduplication.owner("k") == first.id
    clock.advance(days=1)
    assert queue.deduplication.owner("e") == endless.id


# -- replace -------------------------------------------------------------------------------------


@pytest.mark.parametrize("stage", ["waiting", "delayed", "back-off"])
def test_replace_replaces_a_pending_owner(
    manager: QueueManager,
    queue: Queue,
    events: Callable[[], list[tuple[str, str | None]]],
    stage: str,
) -> None:
    first = queue.add("one", 1, deduplication=REPLACE, delay=60 if stage == "delayed" else 0)
    if stage == "back-off":
        manager.fail(pulled_from(queue), "boom")
    events()
    second = queue.add("two", 2, deduplication=REPLACE, priority=2)
    assert second != first
    assert (second.duplicate, second.state, second.data) == (False, "prioritized", 2)
    assert manager.get_job(first.id) is None
    assert queue.counts().total == 1
    assert queue.deduplication.owner("k") == second.id
    assert events() == [("removed", first.id), ("pushed", second.id)]
    with pytest.raises(JobNotFoundError):
        first.result(timeout=0)


def test_replace_lets_an_active_owner_run_and_transfers_the_key(
    manager: QueueManager, queue: Queue
) -> None:
    queue.add("one", 1, deduplication=SKIP)
    run = pulled_from(queue)
    second = queue.add("two", 2, deduplication=REPLACE)
    assert not second.duplicate
    assert queue.deduplication.owner("k") == second.id
    assert manager.ack(run, "done").applied
    assert queue.deduplication.owner("k") == second.id, "the old owner released the new owner's key"
    assert queue.add("three", deduplication=SKIP) == second
    assert pulled_from(queue) == second


def test_a_job_whose_key_was_taken_does_not_get_it_back(
    manager: QueueManager, queue: Queue
) -> None:
    queue.add("one", deduplication=SKIP, backoff=0)
    run = pulled_from(queue)
    second = queue.add("two", deduplication=REPLACE)
    manager.fail(run, "boom")
    queue.remove(second)
    assert queue.deduplication.owner("k") is None
    break_off(manager)
    assert queue.deduplication.owner("k") is None, "the rebuild restored the key"
    check(manager)


def test_replace_many_times_leaves_one_job(manager: QueueManager, queue: Queue) -> None:
    for i in range(500):
        queue.add("job", i, deduplication=Deduplication("k", 60, "replace", "ttl"))
        check(manager)
    assert queue.counts().total == 1
    assert pulled_from(queue).data == 499


# -- hold="ttl": throttling ----------------------------------------------------------------------


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("kept", [True, False])
def test_a_held_key_stays_taken_after_its_job_has_finished(
    manager: QueueManager, queue: Queue, clock: VirtualClock, mode: Any, kept: bool
) -> None:
    first = queue.add("one", 1, deduplication=held(), remove_on_complete=not kept)
    manager.ack(pulled_from(queue), "result")
    clock.advance(seconds=9)
    again = queue.add("two", 2, deduplication=Deduplication("k", 10, mode))
    assert (again, again.duplicate) == (first, True)
    assert again.state == ("completed" if kept else "unknown")
    assert again.result(timeout=0) == "result"
    assert queue.deduplication.owner("k") == first.id
    assert queue.counts().waiting == 0
    clock.advance(seconds=10 if mode == "extend" else 1)
    assert not queue.add("three", deduplication=held()).duplicate


def test_an_extended_key_does_not_expire_at_its_old_time(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    first = queue.add("one", deduplication=held(10))
    manager.ack(pulled_from(queue), "result")
    clock.advance(seconds=5)
    assert queue.add("two", deduplication=Deduplication("k", 10, "extend")).duplicate
    clock.advance(seconds=6)
    # Trigger both ways in which expired keys are deleted: each new key checks two older keys, and
    # `run_pending` runs the clean-up. Neither may delete the extended key.
    for n in range(3):
        queue.add("other", deduplication=Deduplication(f"other{n}", 10, hold="ttl"))
    manager.run_pending()
    assert queue.deduplication.owner("k") == first.id
    assert queue.add("three", deduplication=held()).duplicate
    check(manager)
    clock.advance(seconds=4)
    assert not queue.add("four", deduplication=held()).duplicate


def test_a_duplicate_of_a_deleted_job_with_a_held_key_has_the_state_unknown(queue: Queue) -> None:
    first = queue.add("one", {"a": 1}, deduplication=held())
    queue.remove(first)
    gone = queue.add("two", deduplication=held())
    assert (gone.id, gone.state, gone.finished_at, gone.token) == (first.id, "unknown", None, None)
    assert gone.deduplication_key == "k"
    with pytest.raises(JobNotFoundError):
        _ = gone.data
    with pytest.raises(JobNotFoundError):
        gone.refresh()


def test_a_held_key_is_free_after_its_ttl_even_if_its_job_is_still_live(
    queue: Queue, clock: VirtualClock
) -> None:
    first = queue.add("one", deduplication=held(10), delay=60)
    clock.advance(seconds=10)
    second = queue.add("two", deduplication=held(10), delay=60)
    assert second != first
    assert queue.counts().delayed == 2


@pytest.mark.parametrize("gone", [False, True])
def test_a_held_key_survives_a_rebuild(
    manager: QueueManager, queue: Queue, clock: VirtualClock, gone: bool
) -> None:
    first = queue.add("one", deduplication=held(), remove_on_complete=gone)
    manager.ack(pulled_from(queue))
    for _ in range(3):
        break_off(manager)
        assert queue.add("two", deduplication=held()) == first
        check(manager)
    clock.advance(seconds=10)
    break_off(manager)
    assert not queue.add("three", deduplication=held()).duplicate


@pytest.mark.not_on("file shared postgres", reason="it measures memory with thousands of jobs")
@pytest.mark.parametrize("mode", ["skip", "replace"])
@pytest.mark.slow
def test_expired_held_keys_leave_no_memory_behind(
    manager: QueueManager, queue: Queue, clock: VirtualClock, mode: Any
) -> None:
    keys = memory_engine(manager).state.queues["q"].unique_keys
    for i in range(3_000):
        queue.add(
            "job", deduplication=Deduplication(f"k{i}", 1, mode, "ttl"), remove_on_complete=True
        )
        manager.ack(pulled_from(queue))
        clock.advance(milliseconds=100)
    assert len(keys) <= 20
    assert len(keys.held) <= 120
    check(manager)


@pytest.mark.not_on("file shared postgres", reason="it measures memory with thousands of jobs")
def test_repeatedly_taken_and_released_keys_leave_no_memory_behind(
    manager: QueueManager, queue: Queue
) -> None:
    keys = memory_engine(manager).state.queues["q"].unique_keys
    for _ in range(1_000):
        queue.remove(queue.add("job", deduplication=held(86_400)))
        assert queue.deduplication.release("k")
    assert len(keys) == 0
    assert len(keys.held) <= 70


# -- release -------------------------------------------------------------------------------------


@pytest.mark.parametrize("key", [SKIP, held()], ids=["live", "held"])
def test_a_released_key_is_free_and_its_job_continues(
    manager: QueueManager, queue: Queue, key: Deduplication
) -> None:
    first = queue.add("one", deduplication=key)
    assert queue.deduplication.release("k") is True
    assert queue.deduplication.release("k") is False
    assert queue.deduplication.owner("k") is None
    break_off(manager)
    assert queue.deduplication.owner("k") is None, "the rebuild restored the key"
    second = queue.add("two", deduplication=key)
    assert second != first
    manager.ack(pulled_from(queue))
    assert queue.deduplication.owner("k") == second.id
    assert first.refresh().deduplication_key == "k"


# -- every way a job can end ---------------------------------------------------------------------


def by_ack(queue: Queue, clock: VirtualClock, job: Job) -> None:
    queue.manager.ack(pulled_from(queue), 1)  # type: ignore[attr-defined]


def by_failure(queue: Queue, clock: VirtualClock, job: Job) -> None:
    queue.manager.fail(pulled_from(queue), "x", unrecoverable=True)  # type: ignore[attr-defined]


def by_last_attempt(queue: Queue, clock: VirtualClock, job: Job) -> None:
    for _ in range(3):
        queue.manager.fail(pulled_from(queue), "x")  # type: ignore[attr-defined]
        clock.advance(days=1)


def by_unserializable_result(queue: Queue, clock: VirtualClock, job: Job) -> None:
    queue.manager.ack(pulled_from(queue), object())  # type: ignore[attr-defined]


def by_late_ack(queue: Queue, clock: VirtualClock, job: Job) -> None:
    run = pulled_from(queue, lock_duration=1)
    clock.advance(seconds=2)
    queue.manager.run_pending()  # type: ignore[attr-defined]
    assert queue.manager.ack(run).applied  # type: ignore[attr-defined]


def by_stalls(queue: Queue, clock: VirtualClock, job: Job) -> None:
    for _ in range(3):
        pulled_from(queue, lock_duration=1)
        clock.advance(days=1)
        queue.manager.run_pending()  # type: ignore[attr-defined]
        clock.advance(days=1)


def by_timeout(queue: Queue, clock: VirtualClock, job: Job) -> None:
    for _ in range(3):
        pulled_from(queue, lock_duration=None)
        clock.advance(seconds=500)
        queue.manager.run_pending()  # type: ignore[attr-defined]
        clock.advance(seconds=500)


def by_ttl(queue: Queue, clock: VirtualClock, job: Job) -> None:
    clock.advance(days=36_000)
    queue.manager.run_pending()  # type: ignore[attr-defined]


def by_remove(queue: Queue, clock: VirtualClock, job: Job) -> None:
    queue.remove(job)


def by_drain(queue: Queue, clock: VirtualClock, job: Job) -> None:
    queue.drain()


def by_obliterate(queue: Queue, clock: VirtualClock, job: Job) -> None:
    queue.obliterate()


def by_obliterate_while_active(queue: Queue, clock: VirtualClock, job: Job) -> None:
    pulled_from(queue)
    queue.obliterate(force=True)


def by_a_crash_in_the_section(queue: Queue, clock: VirtualClock, job: Job) -> None:
    by_ack(queue, clock, job)
    break_off(queue.manager)


ENDS = [
    by_ack, by_failure, by_last_attempt, by_unserializable_result, by_late_ack, by_stalls,
    by_timeout, by_ttl, by_remove, by_drain, by_obliterate, by_obliterate_while_active,
    by_a_crash_in_the_section,
]  # fmt: skip
RETENTION: list[bool | KeepJobs] = [False, True, KeepJobs(count=0), KeepJobs(age=1)]


@pytest.mark.parametrize("end", ENDS, ids=lambda end: end.__name__)
@pytest.mark.parametrize("keep", RETENTION, ids=str)
@pytest.mark.parametrize("listened", [False, True])
def test_every_end_of_a_job_frees_its_key(
    manager: QueueManager,
    queue: Queue,
    clock: VirtualClock,
    end: Callable[[Queue, VirtualClock, Job], None],
    keep: bool | KeepJobs,
    listened: bool,
) -> None:
    if listened:
        manager.events.subscribe(lambda event: None)
    first = queue.add(
        "one",
        "old",
        deduplication=SKIP,
        timeout=400,
        ttl=timedelta(days=30_000),
        remove_on_complete=keep,
        remove_on_fail=keep,
    )
    assert queue.deduplication.owner("k") == first.id
    end(queue, clock, first)
    check(manager)
    assert queue.deduplication.owner("k") is None
    second = queue.add("two", "new", deduplication=SKIP)
    assert (second.duplicate, second != first) == (False, True)
    assert (second.attempts_made, second.progress, second.started_at) == (0, 0, None)
    assert (second.stall_count, second.error, second.created_at) == (0, None, clock.now)
    run = pulled_from(queue)
    assert (run, run.data, run.attempt) == (second, "new", 1)


@pytest.mark.parametrize("end", ENDS, ids=lambda end: end.__name__)
@pytest.mark.parametrize("keep", RETENTION, ids=str)
def test_a_held_key_survives_every_end_of_its_job(
    manager: QueueManager,
    queue: Queue,
    clock: VirtualClock,
    end: Callable[[Queue, VirtualClock, Job], None],
    keep: bool | KeepJobs,
) -> None:
    ttl = timedelta(days=36_500)
    key = Deduplication("k", ttl, hold="ttl")
    first = queue.add(
        "one",
        deduplication=key,
        timeout=400,
        ttl=timedelta(days=30_000),
        remove_on_complete=keep,
        remove_on_fail=keep,
    )
    end(queue, clock, first)
    assert queue.add("two", deduplication=key) == first
    check(manager)
    clock.advance(days=36_500)
    assert not queue.add("three", deduplication=SKIP).duplicate


def test_the_key_is_free_after_retention_deleted_its_job(clock: VirtualClock) -> None:
    config = ManagerConfig(keep_completed=2)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        queue = Queue("q", manager)
        for i in range(20):
            job = queue.add("job", i, deduplication=Deduplication(f"k{i % 3}"))
            assert not job.duplicate
            manager.ack(pulled_from(queue))
            check(manager)
        assert manager.stats().memory["deduplication_keys"] == 0


def test_removing_an_old_failed_job_does_not_free_the_key_of_its_new_owner(
    manager: QueueManager, queue: Queue
) -> None:
    first = queue.add("one", deduplication=SKIP)
    manager.fail(pulled_from(queue), "boom", unrecoverable=True)
    second = queue.add("two", deduplication=SKIP, delay=60)
    assert queue.dlq.remove(first)
    third = queue.add("three", deduplication=SKIP)
    assert (third, third.duplicate) == (second, True)


# -- retry ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("outcome", ["completed", "failed"])
@pytest.mark.parametrize("stage", ["waiting", "delayed", "active"])
def test_a_retry_is_refused_while_the_key_belongs_to_another_live_job(
    manager: QueueManager, queue: Queue, outcome: str, stage: str
) -> None:
    first = queue.add("one", deduplication=SKIP)
    finish(manager, queue, outcome)
    second = queue.add("two", deduplication=SKIP, delay=9 if stage == "delayed" else 0)
    run = pulled_from(queue) if stage == "active" else None
    before = queue.counts()
    for verb in (queue.retry, queue.dlq.retry) if outcome == "failed" else (queue.retry,):
        with pytest.raises(DuplicateJobError) as caught:
            verb(first)
        error = caught.value
        assert isinstance(error, BunqueueError)
        assert (error.job_id, error.key, error.owner) == (first.id, "k", second.id)
        assert first.id in str(error)
        assert second.id in str(error)
    check(manager)
    assert queue.counts() == before
    assert first.refresh().state == outcome
    if run is None:
        queue.remove(second)
    else:
        manager.ack(run)
    assert queue.retry(first)
    assert queue.deduplication.owner("k") == first.id


def finish(manager: QueueManager, queue: Queue, outcome: str) -> None:
    run = pulled_from(queue)
    if outcome == "completed":
        manager.ack(run, "result")
    else:
        manager.fail(run, "boom", unrecoverable=True)


@pytest.mark.parametrize("outcome", ["completed", "failed"])
@pytest.mark.parametrize("key", [SKIP, Deduplication("k", 10), held(10)], ids=str)
def test_a_retried_job_takes_its_key_again_with_the_full_ttl(
    manager: QueueManager,
    queue: Queue,
    clock: VirtualClock,
    outcome: str,
    key: Deduplication,
) -> None:
    first = queue.add("one", deduplication=key)
    clock.advance(seconds=7)
    finish(manager, queue, outcome)
    assert queue.retry(first)
    check(manager)
    clock.advance(seconds=9)
    again = queue.add("two", deduplication=key)
    assert (again, again.duplicate) == (first, True)
    break_off(manager)
    assert queue.deduplication.owner("k") == first.id
    clock.advance(seconds=1)
    assert (queue.deduplication.owner("k") is None) == (key.ttl is not None)
    finish(manager, queue, outcome)
    assert queue.deduplication.owner("k") is None


def test_a_retry_takes_a_held_key_from_a_finished_job(manager: QueueManager, queue: Queue) -> None:
    first = queue.add("one", deduplication=SKIP)
    finish(manager, queue, "failed")
    second = queue.add("two", deduplication=held())
    finish(manager, queue, "completed")
    assert queue.deduplication.owner("k") == second.id
    assert queue.retry(first)
    assert queue.deduplication.owner("k") == first.id
    finish(manager, queue, "completed")
    assert queue.deduplication.owner("k") is None
    break_off(manager)
    assert queue.deduplication.owner("k") is None
    check(manager)


def test_a_retry_in_the_wrong_state_is_refused_for_its_state_not_for_the_key(queue: Queue) -> None:
    queue.add("one", deduplication=Deduplication("k", 1))
    with pytest.raises(JobStateError):
        queue.retry(queue.add("two", deduplication=Deduplication("k", 1)))


# -- in bulk -------------------------------------------------------------------------------------


def test_a_batch_handles_keys_as_single_pushes_do(manager: QueueManager, queue: Queue) -> None:
    live = queue.add("live", deduplication=Deduplication("live"))
    jobs = queue.add_bulk(
        [
            JobSpec("a", 1, deduplication=SKIP),
            JobSpec("b", 2, deduplication=SKIP),
            JobSpec("c", 3, deduplication=Deduplication("live")),
            JobSpec("d", 4, custom_id="x"),
            JobSpec("e", 5, custom_id="x"),
            ("f", 6),
        ]
    )
    assert [job.duplicate for job in jobs] == [False, True, True, False, True, False]
    assert [job.data for job in jobs] == [1, 1, None, 4, 4, 6]
    assert jobs[2] == live
    assert queue.counts().total == 4


@pytest.mark.parametrize("listened", [False, True])
def test_a_later_job_of_a_batch_replaces_an_earlier_one(
    manager: QueueManager, queue: Queue, listened: bool
) -> None:
    if listened:
        manager.events.subscribe(lambda event: None)
    jobs = queue.add_bulk(JobSpec("job", i, deduplication=REPLACE) for i in range(3))
    assert [job.duplicate for job in jobs] == [False] * 3
    assert [manager.get_state(job) for job in jobs] == ["unknown", "unknown", "waiting"]
    assert queue.counts().total == 1
    assert queue.deduplication.owner("k") == jobs[2].id


def test_a_batch_that_is_refused_takes_no_key(queue: Queue) -> None:
    with pytest.raises(ValidationError, match=r"jobs\[1\]"):
        queue.add_bulk([JobSpec("a", deduplication=SKIP), JobSpec("b", priority=True)])
    assert queue.deduplication.owner("k") is None
    assert not queue.add("c", deduplication=SKIP).duplicate


# -- together with a custom id -------------------------------------------------------------------


def test_a_duplicate_custom_id_takes_precedence_over_a_duplicate_key(queue: Queue) -> None:
    keyed = queue.add("one", deduplication=Deduplication("k", 10))
    named = queue.add("two", custom_id="x")
    again = queue.add("three", custom_id="x", deduplication=REPLACE)
    assert (again, again.duplicate) == (named, True)
    assert queue.deduplication.owner("k") == keyed.id, "the key must keep its owner"


def test_a_duplicate_key_does_not_replace_the_finished_job_with_the_same_custom_id(
    manager: QueueManager, queue: Queue
) -> None:
    named = queue.add("one", custom_id="x")
    manager.ack(pulled_from(queue))
    keyed = queue.add("two", deduplication=SKIP)
    again = queue.add("three", custom_id="x", deduplication=SKIP)
    assert (again, again.duplicate) == (keyed, True)
    assert named.refresh().state == "completed", "the duplicate push deleted the finished job"
    manager.ack(pulled_from(queue))
    fresh = queue.add("four", custom_id="x", deduplication=SKIP)
    assert (fresh.duplicate, fresh.custom_id, fresh.deduplication_key) == (False, "x", "k")
    assert manager.get_job(named.id) is None


def test_replace_frees_the_custom_id_of_the_replaced_job(queue: Queue) -> None:
    queue.add("one", custom_id="x", deduplication=REPLACE)
    second = queue.add("two", custom_id="y", deduplication=REPLACE)
    assert queue.get_job(custom_id="x") is None
    assert queue.get_job(custom_id="y") == second
    assert queue.counts().total == 1


# -- with other features -------------------------------------------------------------------------


def test_jobs_with_keys_keep_their_order_among_the_others(
    manager: QueueManager, queue: Queue
) -> None:
    for i in range(9):
        key = Deduplication(f"k{i}") if i % 2 else None
        queue.add("job", i, deduplication=key)
    assert [pulled_from(queue).data for _ in range(9)] == list(range(9))


def test_a_replaced_key_leaves_no_deadline(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    for _ in range(300):
        queue.add("job", deduplication=REPLACE, ttl=86_400)
    assert manager.stats().memory["deadlines"] < 200
    clock.advance(days=2)
    manager.run_pending()
    assert queue.counts().failed == 1


def test_a_job_keeps_its_key_through_all_attempts(
    manager: QueueManager, queue: Queue, clock: VirtualClock
) -> None:
    first = queue.add("one", deduplication=SKIP, attempts=5, backoff=Backoff.fixed(1, jitter=0))
    for _ in range(4):
        manager.fail(pulled_from(queue), "boom")
        assert queue.add("again", deduplication=SKIP) == first
        clock.advance(seconds=1)
    manager.fail(pulled_from(queue), "boom")
    assert not queue.add("again", deduplication=SKIP).duplicate


FULL = Deduplication("k", 60, "extend", "ttl")


@pytest.mark.engine_independent
def test_every_field_but_the_key_has_a_default() -> None:
    made = Deduplication("k")
    assert (made.key, made.ttl, made.mode, made.hold) == ("k", None, "skip", "live")


@pytest.mark.engine_independent
def test_every_field_may_be_given_by_name_and_by_position() -> None:
    named = Deduplication(hold="ttl", mode="extend", ttl=60, key="k")
    assert (named.key, named.ttl, named.mode, named.hold) == ("k", 60, "extend", "ttl")
    assert named == FULL


@pytest.mark.engine_independent
@pytest.mark.parametrize("wrong", [{}, {"key": "k", "size": 1}])
def test_a_missing_key_and_an_unknown_field_are_refused(wrong: dict[str, Any]) -> None:
    with pytest.raises(TypeError):
        Deduplication(**wrong)


@pytest.mark.engine_independent
def test_the_repr_of_a_deduplication_object_is_its_constructor_call() -> None:
    assert repr(FULL) == "Deduplication(key='k', ttl=60, mode='extend', hold='ttl')"
    assert eval(repr(FULL)) == FULL


@pytest.mark.engine_independent
def test_deduplication_objects_with_equal_fields_are_equal_and_have_the_same_hash() -> None:
    same = Deduplication("k", 60, "extend", "ttl")
    assert same == FULL
    assert hash(same) == hash(FULL)
    assert {same, FULL} == {FULL}


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    "other",
    [
        Deduplication("K", 60, "extend", "ttl"),
        Deduplication("k", 61, "extend", "ttl"),
        Deduplication("k", 60, "replace", "ttl"),
        Deduplication("k", 60, "extend", "live"),
        ("k", 60, "extend", "ttl"),
        "k",
        None,
    ],
)
def test_a_deduplication_object_differs_from_objects_with_other_fields_or_types(
    other: object,
) -> None:
    assert other != FULL


@pytest.mark.engine_independent
@pytest.mark.parametrize("field", ["key", "ttl", "mode", "hold", "size"])
def test_a_deduplication_object_is_immutable(field: str) -> None:
    with pytest.raises(AttributeError):
        setattr(FULL, field, "new")
    with pytest.raises(AttributeError):
        delattr(FULL, field)
    assert Deduplication("k", 60, "extend", "ttl") == FULL


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    "how",
    [
        copy.copy,
        copy.deepcopy,
        *(
            lambda value, protocol=protocol: pickle.loads(pickle.dumps(value, protocol))
            for protocol in range(pickle.HIGHEST_PROTOCOL + 1)
        ),
    ],
)
def test_copies_and_unpickled_values_are_equal(how: Callable[[Any], Any]) -> None:
    for value in (FULL, Deduplication("k", timedelta(minutes=1))):
        again = how(value)
        assert type(again) is Deduplication
        assert again == value


@pytest.mark.engine_independent
def test_a_deduplication_object_supports_positional_pattern_matching() -> None:
    match FULL:
        case Deduplication(key, ttl, mode, hold):
            assert (key, ttl, mode, hold) == ("k", 60, "extend", "ttl")
        case _:
            raise AssertionError("it did not match")
