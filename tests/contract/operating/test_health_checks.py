"""Health checks: each sends one event when something is wrong, and one when it is right again."""

from __future__ import annotations

import threading
from typing import Any

import pytest

from bunqueue_py import JobEvent, ManagerConfig, Queue, QueueManager
from bunqueue_py.testing import Harness, VirtualClock
from tests.support.checks import late_pass, next_wake, pass_time
from tests.support.fake_workers import FakeStatus, join
from tests.support.internals import memory_engine

CONFIG = ManagerConfig(
    queue_size_alarm=10, listener_backlog_alarm=20, worker_saturated_after=60, shards=1
)


@pytest.fixture
def config():
    return CONFIG


@pytest.fixture
def received(manager: QueueManager) -> list[JobEvent]:
    events: list[JobEvent] = []
    manager.events.subscribe(events.append, types="health")
    return events


def reasons(received: list[JobEvent]) -> list[tuple[str | None, str | None]]:
    return [(event.reason, event.subject) for event in received]


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
def test_a_queue_whose_jobs_have_not_started_for_five_minutes_sends_one_event(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    queue = Queue("q", manager)
    queue.add("n")
    pass_time(manager, clock, 290)
    assert received == []
    pass_time(manager, clock, 30)
    assert reasons(received) == [("queue_idle", "q")]
    assert received[0].count == 1
    assert received[0].message is not None
    assert "none has started" in received[0].message
    assert manager.health().problems == (received[0].message,)
    pass_time(manager, clock, 86_400)
    assert len(received) == 1
    manager.pull(queue, lock_duration=1000)
    pass_time(manager, clock, 20)
    assert reasons(received)[1:] == [("queue_active", "q")]
    assert manager.health().ok


def test_a_queue_whose_jobs_start_and_end_between_two_checks_is_not_idle(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    queue = Queue("q", manager)
    queue.add_bulk([("n", i) for i in range(9)])
    for _ in range(8):
        pass_time(manager, clock, 60)
        job = manager.pull(queue)
        assert job is not None
        manager.ack(job)
    assert received == []


@pytest.mark.parametrize(
    ("outcome", "options"),
    [
        ("ack", {}),
        ("ack", {"remove_on_complete": True}),
        ("fail", {"attempts": 1}),
        ("fail", {"attempts": 2, "backoff": 3000}),
    ],
)
def test_a_job_that_runs_between_two_checks_ends_the_idle_alarm(
    manager, queue, clock, received, outcome, options
):
    def reasons_after(seconds):
        for _ in range(seconds // 20):
            clock.advance(seconds=20)
            manager.run_pending()
        return [event.reason for event in received if event.subject == "q"]

    for _ in range(2):
        queue.add("n", **options)
    assert reasons_after(360) == ["queue_idle"]
    queue.add("never runs").cancel()
    assert reasons_after(40) == ["queue_idle"]
    getattr(manager, outcome)(manager.pull(queue), "a result or an error")
    assert reasons_after(40) == ["queue_idle", "queue_active"]
    assert reasons_after(320) == ["queue_idle", "queue_active", "queue_idle"]


@pytest.mark.parametrize("why", ["delayed", "paused", "limited", "running", "empty"])
def test_a_queue_whose_jobs_may_not_start_is_not_idle(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent], why: str
) -> None:
    queue = Queue("q", manager)
    if why == "paused":
        queue.pause()
    if why == "limited":
        queue.limits.cool_down(86_400)
    job = queue.add("n", delay=4000 if why == "delayed" else 0)
    if why == "running":
        queue.add("n")
        manager.pull(queue, lock_duration=86_400)
    if why == "empty":
        job.remove()
    pass_time(manager, clock, 3900)
    assert received == []


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
def test_a_delayed_job_counts_as_waiting_from_its_due_time(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    Queue("q", manager).add("n", delay=86_400)
    assert pass_time(manager, clock, 86_400 + 290) < 10
    assert received == []
    pass_time(manager, clock, 30)
    assert reasons(received) == [("queue_idle", "q")]


def test_a_queue_sends_an_event_above_its_size_threshold_and_again_well_below_it(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    queue = Queue("q", manager)
    jobs = [queue.add("n", delay=90_000) for _ in range(11)]
    pass_time(manager, clock, 20)
    assert reasons(received) == [("queue_large", "q")]
    assert received[0].count == 11
    for n in (9, 10, 11, 9):  # The size moves back and forth across the threshold.
        while queue.counts().total < n:
            jobs.append(queue.add("n", delay=90_000))
        while queue.counts().total > n:
            jobs.pop().remove()
        pass_time(manager, clock, 20)
    assert len(received) == 1
    jobs.pop().remove()
    pass_time(manager, clock, 20)
    assert reasons(received)[1:] == [("queue_normal", "q")]


@pytest.mark.not_on("shared", reason="it fakes the status of a worker in the owner")
def test_a_worker_that_is_fully_busy_for_a_minute_is_saturated(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    status = FakeStatus()
    status.busy = 2
    worker_id = join(manager, status)
    queue = Queue("q", manager)
    queue.add("n")
    queue.add("n")
    manager.pull(queue, lock_duration=86_400)
    pass_time(manager, clock, 59)
    assert received == []
    pass_time(manager, clock, 30)
    assert reasons(received) == [("worker_saturated", worker_id)]
    assert manager.health().ok
    pass_time(manager, clock, 600)
    assert len(received) == 1
    status.busy = 1
    pass_time(manager, clock, 20)
    assert reasons(received)[1:] == [("worker_relieved", worker_id)]


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_a_check_sees_an_event_that_is_being_sent_when_it_begins(
    manager: QueueManager, clock: VirtualClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager.events.subscribe(lambda event: None)
    manager.push("q")
    received: list[JobEvent] = []
    manager.events.subscribe(received.append, types="health")
    clock.advance(seconds=300)
    queue, events, checks = (
        memory_engine(manager).state.queues["q"],
        memory_engine(manager).state.events,
        memory_engine(manager).checks,
    )
    queue.started_ms = clock.timeline_ms()
    tell, touch = events.pushed, events.touch_at_next_event
    assert tell is not None
    held, touched = threading.Event(), threading.Event()

    def verb() -> None:
        with queue.shard.lock:
            held.set()
            touched.wait(10)
            queue.started_ms = 0  # This change makes the queue idle.
            tell(queue, "id", clock.timeline_ms(), None)

    def touch_and_go_on() -> None:
        touch()
        touched.set()

    monkeypatch.setattr(events, "touch_at_next_event", touch_and_go_on)
    thread = threading.Thread(target=verb)
    thread.start()
    assert held.wait(10)
    checks.tick()
    thread.join(10)
    manager.events.drain()
    assert reasons(received) == [("queue_idle", "q")]


@pytest.mark.not_on("shared", reason="it fakes the status of a worker in the owner")
def test_a_worker_that_leaves_before_it_was_reported_is_never_reported(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    status = FakeStatus()
    status.busy = 2
    worker_id = join(manager, status)
    queue = Queue("q", manager)
    queue.add("n")
    queue.add("n")
    manager.pull(queue, lock_duration=86_400)
    pass_time(manager, clock, 30)
    manager.backend.detach(status)  # type: ignore[arg-type]
    pass_time(manager, clock, 120)
    assert ("worker_saturated", worker_id) not in reasons(received)


@pytest.mark.differs_on("shared", "Metrics", reason="only the owner publishes health events")
@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_a_listener_that_falls_behind_is_reported(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    other: list[JobEvent] = []
    manager.events.subscribe(other.append, types="pushed")
    queue = Queue("q", manager)
    for _ in range(30):
        queue.add("n").remove()
    clock.advance(seconds=10)
    memory_engine(manager).loop.run_pass()  # Unlike `run_pending`, this delivers no events.
    assert any("30 events behind" in problem for problem in manager.health().problems)
    pass_time(manager, clock, 30)
    assert [reason for reason, _ in reasons(received)] == ["listener_behind", "listener_caught_up"]
    assert received[0].count == 30
    assert len(other) == 30


@pytest.mark.not_on("postgres", reason="a lost worker's overdue handlers end with its process")
def test_a_handler_still_running_after_its_timeout_is_overdue_until_it_returns() -> None:
    with Harness() as h:
        received: list[JobEvent] = []
        h.manager.events.subscribe(received.append, types="health")
        queue = h.queue("q")
        worker = h.worker(queue, lambda job: h.hang(), name="ada")
        job = queue.add("n", timeout=30, attempts=1)
        h.run_until_idle()
        h.advance(seconds=29)
        assert h.manager.health().overdue == ()
        h.advance(seconds=1)
        (late,) = h.manager.health().overdue
        assert (late.job_id, late.queue, late.worker, late.timeout) == (job.id, "q", "ada", 30.0)
        assert late.started_at is not None
        h.advance(seconds=60)
        assert reasons(received) == [("handler_overdue", job.id)]
        assert len(h.manager.health().problems) == 1, "reported once"
        h.lose_worker(worker)
        h.advance(seconds=300)
        assert ("handler_returned", job.id) in reasons(received)


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
def test_a_late_background_thread_is_reported_by_its_next_passes(clock: VirtualClock) -> None:
    with QueueManager(clock=clock, background=False) as manager:
        received: list[JobEvent] = []
        manager.events.subscribe(received.append, types="health")
        Queue("q", manager).add("n", ttl=100)
        clock.advance(seconds=200)
        late_pass(manager)
        manager.events.drain()
        assert [e.reason for e in received] == ["scheduler_late"]
        assert received[0].message == "the scheduler thread is 190 s late"
        for _ in range(3):
            clock.advance(milliseconds=max(0, (next_wake(manager) or 0) - clock.timeline_ms()))
            late_pass(manager)
        manager.events.drain()
        assert [e.reason for e in received] == ["scheduler_late", "scheduler_on_time"]


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
def test_checks_run_only_while_there_is_a_listener(
    manager: QueueManager, clock: VirtualClock
) -> None:
    queue = Queue("q", manager)
    others: list[Any] = []
    manager.events.subscribe(others.append, types="pushed")
    manager.events.subscribe(others.append, queue="q")
    for _ in range(20):
        queue.add("n")
    assert pass_time(manager, clock, 86_400) == 0
    assert next_wake(manager) is None


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_checks_stop_with_the_last_listener_and_restart_with_the_next(
    manager: QueueManager, clock: VirtualClock
) -> None:
    queue = Queue("q", manager)
    for _ in range(20):
        queue.add("n")
    first: list[JobEvent] = []
    second: list[JobEvent] = []
    ends = [manager.events.subscribe(events.append) for events in (first, second)]
    pass_time(manager, clock, 20)
    assert reasons(first) == reasons(second) == [("queue_large", "q")]
    for end in ends:
        end()
        end()
    assert not memory_engine(manager).state.events.any
    pass_time(manager, clock, 86_400)
    assert next_wake(manager) is None
    third: list[JobEvent] = []
    manager.events.subscribe(third.append, types=["health"])
    pass_time(manager, clock, 20)
    assert reasons(third) == [("queue_idle", "q"), ("queue_large", "q")]


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
def test_a_check_costs_nothing_while_nothing_happens(
    manager: QueueManager, clock: VirtualClock, received: list[JobEvent]
) -> None:
    queue = Queue("q", manager)
    queue.add("n", delay=30 * 86_400)
    manager.pull(queue)
    assert pass_time(manager, clock, 29 * 86_400) < 5
