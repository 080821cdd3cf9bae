"""What a change of state does to the other fields of a job."""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest

from bunqueue_py import (
    Ack,
    FlowNode,
    Job,
    JobState,
    ManagerClosedError,
    ManagerConfig,
    QueueManager,
)
from bunqueue_py.testing import VirtualClock
from tests.support.internals import memory_engine


def running(manager: QueueManager, **options: Any) -> Job:
    manager.push("q", "it", **options)
    job = manager.pull("q")
    assert job is not None
    return job


def failed(manager: QueueManager) -> Job:
    job = running(manager)
    manager.fail(job, "no", unrecoverable=True)
    return job


def completed(manager: QueueManager) -> Job:
    job = running(manager)
    manager.ack(job)
    return job


def waiting_for_another(manager: QueueManager) -> Job:
    return manager.push("q", "it", depends_on=[manager.push("first")])


def complete_the_other(manager: QueueManager, job: Job) -> None:
    first = manager.pull("first")
    assert first is not None
    manager.ack(first)


def add_a_child(manager: QueueManager, job: Job) -> None:
    manager.add_child(job, FlowNode("children", "child"))


def wait_for_a_child(manager: QueueManager, job: Job) -> None:
    add_a_child(manager, job)
    manager.backend.wait_for_children(job.id, job.token)


def waiting(manager: QueueManager) -> Job:
    return manager.push("q", "it")


def delayed(manager: QueueManager) -> Job:
    return manager.push("q", "it", delay=100)


STEPS: dict[str, tuple[Callable[[QueueManager], Job], Callable[[QueueManager, Job], Any]]] = {
    "starts": (waiting, lambda manager, job: manager.pull("q")),
    "is released": (running, lambda manager, job: manager.release(job)),
    "is to run again": (running, lambda manager, job: manager.fail(job, "no")),
    "completes": (running, lambda manager, job: manager.ack(job)),
    "fails for good": (running, lambda manager, job: manager.fail(job, "no", unrecoverable=True)),
    "is retried": (failed, lambda manager, job: manager.retry(job)),
    "is run once more": (completed, lambda manager, job: manager.retry(job)),
    "is put off": (delayed, lambda manager, job: manager.change_delay(job, 200)),
    "gets a child": (waiting, add_a_child),
    "waits for a child": (running, wait_for_a_child),
    "waits no longer": (waiting_for_another, complete_the_other),
}


@pytest.mark.parametrize("name", STEPS)
def test_jobs_are_listed_in_the_order_in_which_they_entered_their_states(
    manager: QueueManager, clock: VirtualClock, name: str
) -> None:
    prepare, step = STEPS[name]
    job = prepare(manager)
    clock.advance(seconds=1)
    # Put `other` in a state that `job` does not enter, so that the listing must compare timestamps
    # across states. In the steps with a child, `job` waits for another job, so `other` is delayed.
    wait: Any = {"delay": 1000} if "child" in name else {"depends_on": [manager.push("never")]}
    other = manager.push("q", "other", **wait)
    clock.advance(seconds=1)
    step(manager, job)
    assert [found.id for found in manager.get_jobs("q")] == [other.id, job.id]


@pytest.mark.parametrize("how", ["retry", "promote", "change_delay"])
def test_a_job_retried_promoted_or_delayed_no_longer_depends_on_its_run_at(
    manager: QueueManager, clock: VirtualClock, how: str
) -> None:
    job = manager.push("q", run_at=clock.now + timedelta(days=2))
    clock.set_wall_clock(clock.now - timedelta(days=1))
    if how == "retry":
        job.discard()
        clock.advance(days=3)
        job.retry()
        clock.set_wall_clock(clock.now - timedelta(days=9))
    elif how == "promote":
        job.promote()
    else:
        job.change_delay(5)
        clock.advance(seconds=5)
    assert manager.pull("q") == job


def test_the_timeline_has_every_state_of_a_released_job(
    manager: QueueManager, clock: VirtualClock
) -> None:
    job = running(manager)
    manager.release(job)
    again = manager.pull("q")
    assert again is not None
    manager.ack(again)
    steps = [entry.state for entry in job.refresh().timeline]
    assert steps == ["waiting", "active", "released", "active", "completed"]


def test_the_timeline_has_the_beginning_and_end_of_a_wait_for_dependencies(
    manager: QueueManager,
) -> None:
    from_the_start = waiting_for_another(manager)
    complete_the_other(manager, from_the_start)
    later = waiting(manager)
    add_a_child(manager, later)
    child = manager.pull("children")
    assert child is not None
    manager.ack(child)
    assert [
        [entry.state for entry in job.refresh().timeline] for job in (from_the_start, later)
    ] == [
        ["waiting-children", "unblocked"],
        ["waiting", "waiting-children", "unblocked"],
    ]


def test_a_job_that_waits_for_a_child_no_longer_belongs_to_its_run(
    manager: QueueManager,
) -> None:
    job = running(manager)
    wait_for_a_child(manager, job)
    assert manager.ack(job).reason == "lock_lost"
    child = manager.pull("children")
    assert child is not None
    manager.ack(child)
    again = manager.pull("q")
    assert again == job
    assert manager.ack(job).reason == "lock_lost"
    assert manager.ack(again).applied


def test_listeners_are_notified_of_the_release_of_a_job_that_waits_for_a_child(
    manager: QueueManager,
) -> None:
    released: list[str | None] = []
    manager.events.subscribe(lambda event: released.append(event.job_id), types="released")
    job = running(manager)
    wait_for_a_child(manager, job)
    manager.run_pending()
    assert released == [job.id]


def test_a_closed_manager_refuses_a_wait_for_children_even_of_a_deleted_job() -> None:
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        backend, job = manager.backend, running(manager)
        manager.obliterate("q", force=True)
    with pytest.raises(ManagerClosedError):
        backend.wait_for_children(job.id, job.token)


def test_the_handler_of_a_released_job_is_cancelled(manager: QueueManager) -> None:
    job = running(manager)
    cancelled = job.cancelled
    manager.release(job)
    assert cancelled.reason == "lock_lost"


def test_the_handler_of_an_obliterated_job_is_cancelled(manager: QueueManager) -> None:
    cancelled = running(manager).cancelled
    assert not cancelled
    manager.obliterate("q", force=True)
    assert cancelled.reason == "lock_lost"


class Door:
    """A lock that calls a function after each release."""

    def __init__(self, lock: Any, opened: Callable[[], object]) -> None:
        self._lock = lock
        self._opened = opened

    def __enter__(self) -> Any:
        return self._lock.__enter__()

    def __exit__(self, *raised: Any) -> None:
        self._lock.__exit__(*raised)
        self._opened()


@pytest.mark.parametrize("batch", [False, True])
def test_a_job_that_reads_as_completed_always_has_its_result(batch: bool) -> None:
    with QueueManager(clock=VirtualClock(), background=False) as manager:
        job = manager.push("q", 1)
        held = manager.pull("q")
        assert held is not None
        seen: list[tuple[JobState, Any]] = []
        shard = memory_engine(manager).state.queues["q"].shard
        lock = shard.lock

        def look() -> None:
            shard.lock = lock
            seen.append((manager.get_state(job.id), manager.get_result(job.id)))

        shard.lock = Door(lock, look)  # type: ignore[assignment]
        if batch:
            manager.ack_batch([Ack(held, "done")])
        else:
            manager.ack(held, "done")
        assert seen[0] == (JobState.COMPLETED, "done")


def test_a_result_is_kept_if_a_dependent_is_added_while_the_last_one_is_removed() -> None:
    config = ManagerConfig(shards=2, keep_results=1)  # "q" and "r" are in different shards
    with QueueManager(clock=VirtualClock(), background=False, config=config) as manager:
        first = running(manager)
        leaving = manager.push("q", depends_on=[first])
        manager.ack(first, "needed")
        other = threading.Thread(target=lambda: manager.push("r", depends_on=[first]))

        def meanwhile(frame: Any, event: str, _: object) -> None:
            if frame.f_code.co_name == "unpin_outcome":
                other.start()
                other.join(10)

        sys.settrace(meanwhile)
        try:
            leaving.remove()
        finally:
            sys.settrace(None)
        manager.ack(running(manager), "newer")
        (coming,) = manager.get_jobs("r")
        assert coming.children_values() == {first.id: "needed"}
