"""The list of workers: start, heartbeats, silence, close, and the release of their jobs."""

from __future__ import annotations

import os

import pytest

from bunqueue_py import (
    JobEvent,
    ManagerClosedError,
    ManagerConfig,
    Queue,
    QueueManager,
    ValidationError,
)
from bunqueue_py.testing import Harness, VirtualClock
from tests.support.checks import next_wake
from tests.support.fake_workers import FakeStatus, join


@pytest.fixture
def received(manager: QueueManager) -> list[JobEvent]:
    events: list[JobEvent] = []
    types = ("health", "worker_joined", "worker_left", "released")
    manager.events.subscribe(events.append, types=types)
    return events


def watch(manager: QueueManager, clock: VirtualClock, seconds: int) -> None:
    """Advances the clock with a deadline in every second, so that maintenance passes keep running
    and check the workers."""
    for _ in range(seconds):
        manager.push("other", ttl=1, remove_on_fail=True)
        clock.advance(seconds=1)
        manager.run_pending()


def reasons(received: list[JobEvent]) -> list[tuple[str, str | None]]:
    return [(event.type, event.reason) for event in received]


def test_a_worker_is_listed_from_its_start_to_its_close() -> None:
    with Harness() as h:
        queue = h.queue("q")
        worker = h.worker(queue, lambda job: 1 / job.data, name="ada", concurrency=3)
        (info,) = h.manager.workers.list()
        assert (info.name, info.queues, info.concurrency) == ("ada", ("q",), 3)
        assert info.pid == os.getpid()
        assert info.host
        assert (info.active, info.processed, info.failed, info.stale) == (0, 0, 0, False)
        assert h.manager.workers.get(info.id) == info
        assert h.manager.workers.get("nobody") is None
        with pytest.raises(ValidationError, match="worker_id must be text"):
            h.manager.workers.get([])  # type: ignore[arg-type]
        queue.add_bulk([("n", n) for n in (1, 2, 4)])
        queue.add("n", 0, attempts=1)
        h.run_until_idle(raise_errors=False)
        h.advance(days=1)
        now = h.manager.workers.list()[0]
        assert (now.processed, now.failed, now.active) == (3, 1, 0)
        assert now.last_seen == h.now
        assert (info.started_at, now.started_at) == (info.last_seen, info.last_seen)
        worker.close()
        assert h.manager.workers.list() == []
        assert h.manager.workers.get(info.id) is None
    types = [(e.type, e.subject, e.reason) for e in h.events if e.type.startswith("worker")]
    assert types == [("worker_joined", info.id, None), ("worker_left", info.id, "closed")]


def test_starting_and_closing_a_worker_send_events_of_its_queue() -> None:
    with Harness() as h:
        queue = h.queue("q")
        queue.add("n")
        h.worker(queue, lambda job: 1).close()
        queue.add("n")
        of_queue = [e for e in h.events if e.queue == "q"]
        assert [e.sequence for e in of_queue] == list(range(1, len(of_queue) + 1))


@pytest.mark.not_on("shared", reason="it fakes the status of a worker in the owner")
def test_an_idle_worker_never_becomes_stale(manager: QueueManager, clock: VirtualClock) -> None:
    join(manager, FakeStatus())
    clock.advance(days=365)
    manager.run_pending()
    (info,) = manager.workers.list()
    assert not info.stale
    assert info.last_seen == clock.now
    assert next_wake(manager) is None, "no check comes in the meantime"


@pytest.mark.not_on("shared", reason="it fakes the status of a worker in the owner")
@pytest.mark.differs_on("postgres", "Stale workers", reason="it is removed after 90 s")
def test_a_busy_worker_without_heartbeats_is_stale_after_30_s_and_removed_after_30_minutes(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    """Its jobs keep their longer locks."""
    status = FakeStatus()
    worker_id = join(manager, status)
    Queue("q", manager).add("n")
    held = manager.pull("q", lock_duration=86_400, owner="w")
    assert held is not None
    status.active, status.last_seen_ms = 1, clock.timeline_ms()
    watch(manager, clock, 29)
    assert not manager.workers.list()[0].stale
    watch(manager, clock, 3)
    assert manager.workers.list()[0].stale
    assert reasons(received) == [("worker_joined", None), ("health", "worker_stale")]
    assert received[-1].subject == worker_id
    assert any("silent" in problem for problem in manager.health().problems)
    clock.advance(seconds=1_700)
    watch(manager, clock, 67)
    assert manager.workers.list() != []
    watch(manager, clock, 2)
    assert manager.workers.list() == []
    assert reasons(received)[2:] == [("worker_left", "silent")]
    assert manager.ack(held).applied


@pytest.mark.not_on("shared", reason="it fakes the status of a worker in the owner")
@pytest.mark.slow
def test_a_stale_worker_that_sends_a_heartbeat_is_active_again(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    status = FakeStatus()
    join(manager, status)
    status.active, status.last_seen_ms = 1, clock.timeline_ms()
    watch(manager, clock, 40)
    status.last_seen_ms = clock.timeline_ms()
    watch(manager, clock, 10)
    assert reasons(received)[1:] == [("health", "worker_stale"), ("health", "worker_back")]
    status.active = 0
    watch(manager, clock, 1000)
    assert len(received) == 3


@pytest.mark.not_on("shared", reason="it fakes the status of a worker in the owner")
@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_freeze_of_the_process_removes_no_worker(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    """The workers were frozen too, so each gets time to report before it counts as dead."""
    status = FakeStatus()
    join(manager, status)
    status.active, status.last_seen_ms = 1, clock.timeline_ms()
    watch(manager, clock, 5)
    manager.push("other", ttl=1)
    clock.advance(hours=8)
    manager.run_pending()
    status.last_seen_ms = clock.timeline_ms()
    watch(manager, clock, 5)
    assert [info.stale for info in manager.workers.list()] == [False]
    assert reasons(received) == [("worker_joined", None)]


@pytest.mark.not_on("shared", reason="the harness can lose only its own workers")
def test_a_lost_worker_of_the_harness_becomes_stale_and_its_locks_expire() -> None:
    with Harness() as h:
        queue = h.queue("q")
        worker = h.worker(queue, lambda job: h.hang(), name="ada")
        job = queue.add("n", backoff=5)
        h.run_until_idle()
        h.lose_worker(worker)
        h.advance(seconds=29)
        assert job.refresh().state == "active"
        h.advance(seconds=3)
        assert job.refresh().stall_count == 1
        assert h.manager.workers.list()[0].stale
        h.advance(seconds=70)
        assert h.manager.workers.list() == []
    left = [
        (e.reason, (e.timestamp - h.now).total_seconds())
        for e in h.events
        if e.type == "worker_left"
    ]
    assert left == [("silent", -12.0)]


def test_a_closed_manager_refuses_to_list_its_workers(clock: VirtualClock) -> None:
    manager = QueueManager(clock=clock, background=False)
    manager.close()
    for call in (manager.workers.list, manager.health, lambda: manager.workers.get("x")):
        with pytest.raises(ManagerClosedError):
            call()


@pytest.mark.not_on("shared", reason="it fakes the status of a worker in the owner")
def test_the_times_until_stale_and_removed_can_be_configured(clock: VirtualClock) -> None:
    config = ManagerConfig(worker_stale_after=5, worker_removed_after=8)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        status = FakeStatus()
        join(manager, status)
        status.active, status.last_seen_ms = 1, clock.timeline_ms()
        watch(manager, clock, 6)
        assert manager.workers.list()[0].stale
        watch(manager, clock, 4)
        assert manager.workers.list() == []


@pytest.mark.not_on("shared", reason="it fakes the status of a worker in the owner")
def test_closing_a_worker_does_not_release_jobs_of_a_worker_with_the_same_name(
    manager: QueueManager, clock: VirtualClock
) -> None:
    """Both workers hold their jobs under the same owner name."""
    gone, stays = FakeStatus(), FakeStatus()
    join(manager, gone)
    other_id = join(manager, stays)
    Queue("q", manager).add("n")
    held = manager.pull("q", owner="w")
    assert held is not None
    gone.alive = False
    manager.backend.died(gone)  # type: ignore[arg-type]
    for _ in range(4):
        watch(manager, clock, 25)
        assert manager.heartbeat(held)
    assert [info.id for info in manager.workers.list()] == [other_id]
    assert manager.ack(held).applied


def test_a_silent_worker_is_not_taken_for_a_busy_one(manager, clock):
    status = FakeStatus()
    status.active, status.last_seen_ms = 2, clock.timeline_ms()
    join(manager, status)
    job = manager.push("q")
    clock.advance(minutes=1)
    assert job.why_waiting() == "no worker runs for queue 'q'"
