"""`queue.clean()` deletes exactly the old jobs of a state, oldest first."""

from datetime import datetime, timedelta, timezone
from typing import Any

import pytest

from bunqueue_py import (
    JobEvent,
    JobNotFoundError,
    Queue,
    QueueManager,
    ResultExpiredError,
    ValidationError,
)
from bunqueue_py.testing import VirtualClock

START = datetime(2030, 1, 1, tzinfo=timezone.utc)
STATES = ("waiting", "prioritized", "delayed", "completed", "failed")


@pytest.fixture
def clock() -> VirtualClock:
    return VirtualClock(START)


@pytest.fixture
def queue(manager: QueueManager) -> Queue:
    return Queue("mail", manager)


def enter(queue: Queue, state: str, count: int) -> list[str]:
    """Brings `count` new jobs into `state`, and returns their ids."""
    manager: Any = queue.manager
    options: Any = {"prioritized": {"priority": 2}, "delayed": {"delay": 86_400}}
    ids = []
    for _ in range(count):
        if state in ("completed", "failed"):
            job = queue.add("job", 1, priority=1000)
            held = manager.pull(queue)
            assert held == job
            if state == "failed":
                manager.fail(held, "no", unrecoverable=True)
            else:
                manager.ack(held, "done")
        else:
            job = queue.add("job", 1, **options.get(state, {}))
        ids.append(job.id)
    return ids


@pytest.mark.parametrize("limit", [0, 1, 7, 10, 1000])
@pytest.mark.parametrize("older_than", [0, 1, 10, timedelta(seconds=11)])
@pytest.mark.parametrize("state", STATES)
def test_clean_deletes_the_oldest_jobs_past_the_age_up_to_the_limit(
    clock: VirtualClock,
    manager: QueueManager,
    queue: Queue,
    state: str,
    older_than: Any,
    limit: int,
) -> None:
    others = {other: enter(queue, other, 2) for other in STATES if other != state}
    old = enter(queue, state, 10)
    clock.advance(seconds=10)
    young = enter(queue, state, 10)
    expected = {0: [*old, *young], 1: old, 10: old}.get(older_than, [])[:limit]
    assert queue.clean(older_than, state=state, limit=limit) == expected
    left = [job.id for job in queue.get_jobs(state)]
    assert left == [job_id for job_id in [*old, *young] if job_id not in expected]
    for other, ids in others.items():
        assert [job.id for job in queue.get_jobs(other)] == ids
    for job_id in expected:
        assert queue.get_job(job_id) is None


def test_the_age_of_a_job_that_was_delayed_counts_from_its_due_time(
    clock: VirtualClock, queue: Queue
) -> None:
    job = queue.add("later", delay=60)
    on_time = queue.add("on time", run_at=START + timedelta(seconds=61))
    clock.advance(seconds=70)
    assert queue.clean(10.5, state="waiting") == []
    assert queue.clean(9, state="waiting") == [job.id, on_time.id]


def test_the_age_of_a_retried_job_counts_from_its_retry(
    clock: VirtualClock, manager: QueueManager, queue: Queue
) -> None:
    (job,) = enter(queue, "failed", 1)
    clock.advance(seconds=60)
    queue.retry(job)
    assert queue.clean(1, state="prioritized") == []
    assert queue.clean(0, state="prioritized") == [job]


def test_jobs_of_a_paused_queue_are_cleaned_by_their_state(queue: Queue) -> None:
    ids = enter(queue, "waiting", 2)
    queue.pause()
    assert queue.clean(0, state="waiting") == ids


def test_clean_deletes_thousands_of_jobs_in_several_steps_with_one_event(
    manager: QueueManager, queue: Queue
) -> None:
    received: list[JobEvent] = []
    manager.events.subscribe(received.append, types=["cleaned", "removed", "empty"])
    jobs = queue.add_bulk([("job", n) for n in range(1600)])
    assert queue.clean(0, state="waiting", limit=1500) == [job.id for job in jobs[:1500]]
    assert queue.clean(0, state="waiting") == [job.id for job in jobs[1500:]]
    assert queue.clean(0, state="waiting") == []
    manager.run_pending()
    assert [(event.type, event.count) for event in received] == [
        ("cleaned", 1500),
        ("cleaned", 100),
        ("empty", None),
    ]


def test_clean_leaves_a_tombstone_for_a_completed_job_but_not_for_a_waiting_job(
    manager: QueueManager, queue: Queue
) -> None:
    (done,) = enter(queue, "completed", 1)
    (waiting,) = enter(queue, "waiting", 1)
    queue.clean(0, state="completed")
    queue.clean(0, state="waiting")
    with pytest.raises(ResultExpiredError):
        manager.wait_for(done, timeout=0)
    with pytest.raises(JobNotFoundError):
        manager.wait_for(waiting, timeout=0)


def test_the_custom_id_of_a_cleaned_job_is_free(queue: Queue) -> None:
    queue.add("mine", custom_id="one")
    queue.clean(0, state="waiting")
    assert queue.get_job(custom_id="one") is None
    assert not queue.add("mine", custom_id="one").duplicate


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    "state", ["active", "paused", "unknown", "waiting-children", "", "WAITING", None, 1, ["failed"]]
)
def test_a_state_that_cannot_be_cleaned_is_refused(queue: Queue, state: Any) -> None:
    with pytest.raises(ValidationError, match="state must be among waiting, prioritized, delayed"):
        queue.clean(0, state=state)


@pytest.mark.engine_independent
@pytest.mark.parametrize("age", [-1, float("nan"), float("inf"), 1e300, True, "5", None])
def test_a_bad_age_is_refused(queue: Queue, age: Any) -> None:
    with pytest.raises(ValidationError, match="older_than"):
        queue.clean(age, state="failed")


@pytest.mark.engine_independent
def test_a_negative_clean_limit_is_refused(queue: Queue) -> None:
    with pytest.raises(ValidationError, match="limit must be an int from 0 to"):
        queue.clean(0, state="failed", limit=-1)


def test_clean_has_no_limit_by_default(queue):
    queue.add_bulk([("n", None)] * 1_003)
    assert len(queue.clean(0, state="waiting", limit=1)) == 1
    assert len(queue.manager.clean(queue, 0, state="waiting")) == 1_002
