"""Background tasks: when they run, the effect of a broken one, and their part of `health()`."""

from __future__ import annotations

from collections.abc import Callable
from datetime import timedelta
from typing import Any

import pytest

from bunqueue_py import Job, JobEvent, KeepJobs, ManagerConfig, Queue, QueueManager, ValidationError
from bunqueue_py.core.engine.alarms import NEVER, Alarm, DueTime
from bunqueue_py.core.engine.circuit_breaker import MaintenanceRegistry, RetryPolicy
from bunqueue_py.core.engine.maintenance_loop import MaintenanceLoop, MaintenanceTask, PassResult
from bunqueue_py.testing import VirtualClock
from tests.support.internals import memory_engine


def heard_by(manager: QueueManager, types: Any = "health") -> list[JobEvent]:
    events: list[JobEvent] = []
    manager.events.subscribe(events.append, types=types)
    return events


def break_task(manager: QueueManager, name: str, error: BaseException) -> None:
    """Makes the maintenance task `name` raise `error` from now on."""

    def tick() -> PassResult:
        raise error

    task_of(manager, name).tick = tick


def task_of(manager: QueueManager, name: str) -> MaintenanceTask:
    return next(task for task in memory_engine(manager).loop.tasks if task.name == name)


def line_of(manager: QueueManager, name: str) -> Any:
    return next(task for task in manager.health().tasks if task.name == name)


# -- one task --------------------------------------------------------------------------------------


@pytest.mark.engine_independent
def test_a_maintenance_task_runs_when_it_is_due_and_no_sooner(clock: VirtualClock) -> None:
    alarm = Alarm()
    duty = DueTime(alarm)
    runs: list[int] = []

    def tick() -> PassResult:
        runs.append(clock.timeline_ms())
        return PassResult(1, None)

    task = MaintenanceTask("t", tick, duty)
    start = clock.timeline_ms()
    assert task.run(clock) == PassResult(0, None)
    duty.arm(start + 1000)
    duty.arm(start + 5000)
    assert alarm.due_ms == duty.due_ms == start + 1000
    assert task.run(clock) == PassResult(0, start + 1000)
    clock.advance(seconds=3)
    assert task.run(clock) == PassResult(1, None)
    assert task.run(clock) == PassResult(0, None)
    assert (runs, duty.due_ms) == ([start + 3000], NEVER)


@pytest.mark.engine_independent
def test_a_due_time_that_is_set_while_the_task_runs_is_kept(clock: VirtualClock) -> None:
    duty = DueTime(Alarm())
    later = clock.timeline_ms() + 70

    def tick() -> PassResult:
        duty.arm(later)
        return PassResult(1, later + 1000)

    task = MaintenanceTask("t", tick, duty)
    duty.arm(clock.timeline_ms())
    task.run(clock)
    assert duty.due_ms == later


def failing(
    errors: MaintenanceRegistry, reported: list[tuple[str, str | None]], duty: DueTime | None = None
) -> tuple[MaintenanceTask, list[BaseException | None]]:
    plan: list[BaseException | None] = []

    def tick() -> PassResult:
        error = plan.pop(0) if plan else None
        if error is not None:
            raise error
        return PassResult(1, None)

    pace = RetryPolicy(1_000, 60_000, lambda name, error: reported.append((name, error)))
    return MaintenanceTask("t", tick, duty, registry=errors, retry=pace), plan


@pytest.mark.engine_independent
def test_a_failing_task_backs_off_and_its_circuit_opens_after_five_failures(
    clock: VirtualClock,
) -> None:
    errors, reported = MaintenanceRegistry(5), list[tuple[str, str | None]]()
    task, plan = failing(errors, reported)
    plan += [RuntimeError(f"boom {n}") for n in range(7)]
    waits = []
    for _ in range(7):
        report = task.run(clock)
        assert report.next_due is not None
        waits.append((report.next_due - clock.timeline_ms()) // 1000)
        # An early wake-up must not run the task during its back-off.
        assert task.run(clock) == PassResult(0, report.next_due)
        clock.advance(milliseconds=report.next_due - clock.timeline_ms())
    assert waits == [1, 2, 4, 8, 60, 60, 60]
    assert reported == [("t", "RuntimeError: boom 4")], "reported once"
    (line,) = errors.all()
    assert (line.failures, line.in_a_row, line.runs) == (7, 7, 7)
    assert line.open_since_ms is not None
    assert task.run(clock) == PassResult(1, None)
    (line,) = errors.all()
    assert (line.failures, line.in_a_row, line.open_since_ms) == (7, 0, None)
    assert reported[1:] == [("t", None)], "one success must close the circuit"


@pytest.mark.engine_independent
def test_a_task_that_fails_now_and_then_opens_no_circuit(clock: VirtualClock) -> None:
    errors, reported = MaintenanceRegistry(2), list[tuple[str, str | None]]()
    task, plan = failing(errors, reported)
    for _ in range(10):
        plan += [RuntimeError("now and then"), None]
        task.run(clock)
        clock.advance(seconds=1)
        task.run(clock)
    assert reported == []
    assert errors.all()[0].failures == 10


@pytest.mark.engine_independent
@pytest.mark.parametrize("error", [SystemExit(3), KeyboardInterrupt(), GeneratorExit()])
def test_the_background_thread_survives_every_exception_of_a_task(
    clock: VirtualClock, error: BaseException
) -> None:
    alarm = Alarm()
    loop = MaintenanceLoop("test", clock, alarm, threaded=True)
    ran = []

    def breaks() -> PassResult:
        raise error

    def works() -> PassResult:
        ran.append(1)
        return PassResult(1, None)

    loop.add(MaintenanceTask("breaks", breaks))
    loop.add(MaintenanceTask("works", works))
    assert loop.run_pass() == 1
    assert ran == [1]
    stepped = MaintenanceLoop("test", clock, Alarm(), threaded=False)
    stepped.add(MaintenanceTask("breaks", breaks))
    # Without a scheduler thread, the exception reaches the caller, since it may be an interrupt.
    with pytest.raises(type(error)):
        stepped.run_pass()


@pytest.mark.engine_independent
def test_an_exception_whose_str_raises_is_reported_too(clock: VirtualClock) -> None:
    class Nasty(Exception):
        def __str__(self) -> str:
            raise RuntimeError("no text")

    errors = MaintenanceRegistry(1)
    task, plan = failing(errors, [])
    plan.append(Nasty())
    task.run(clock)
    assert errors.all()[0].error == "Nasty: (its text raised)"


# -- in a manager ----------------------------------------------------------------------------------


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
@pytest.mark.parametrize(
    "name", ["deadlines", "clean-up", "workers", "counts", "failures", "checks"]
)
def test_one_broken_task_stops_no_other(
    manager: QueueManager, clock: VirtualClock, name: str
) -> None:
    received = heard_by(manager)
    break_task(manager, name, RuntimeError("broken for ever"))
    queue = Queue("q", manager)
    queue.limits.cool_down(30)  # This gives the clean-up something to do.
    queue.add("n", ttl=5)
    job = queue.add("held")
    queue.limits.cool_down(0)
    for task in memory_engine(manager).loop.tasks:
        if task.due_time is not None:
            task.due_time.arm(clock.timeline_ms())
    for _ in range(300):
        clock.advance(seconds=1)
        manager.run_pending()
    lines = {line.name: line for line in manager.health().tasks}
    assert lines[name].circuit == "open"
    assert f"maintenance task {name}: failing" in str(manager.health())
    assert lines[name].failures < 15, "the failing task must back off"
    assert lines[name].error == "RuntimeError: broken for ever"
    for other in lines.keys() - {name}:
        assert (lines[other].circuit, lines[other].failures) == ("closed", 0)
        assert lines[other].runs > 0
    assert [(e.reason, e.subject) for e in received if e.subject == name] == [
        ("task_failing", name)
    ]
    assert not manager.health().ok
    assert any(name in problem for problem in manager.health().problems)
    if name != "deadlines":
        assert queue.counts().failed == 1, "the job with the ttl must have expired"
    assert job.refresh().state == "waiting"


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
def test_a_recovered_maintenance_task_sends_an_event_and_catches_up(
    manager: QueueManager, clock: VirtualClock
) -> None:
    received = heard_by(manager)
    queue = Queue("q", manager)
    queue.add("n", ttl=5)
    task = task_of(manager, "deadlines")
    tick = task.tick
    break_task(manager, "deadlines", RuntimeError("boom"))
    for _ in range(60):
        clock.advance(seconds=1)
        manager.run_pending()
    assert queue.counts().failed == 0
    task.tick = tick
    clock.advance(seconds=60)
    manager.run_pending()
    assert queue.counts().failed == 1
    assert [e.reason for e in received] == ["task_failing", "task_recovered"]
    assert line_of(manager, "deadlines").circuit == "closed"
    assert manager.health().ok


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
def test_health_lists_each_task_and_when_it_ran(manager: QueueManager, clock: VirtualClock) -> None:
    report = manager.health()
    assert report.ok
    assert report.problems == ()
    names = ["deadlines", "schedules", "dependencies", "clean-up", "workers", "processes"]
    assert [task.name for task in report.tasks] == [
        *names,
        "counts",
        "failures",
        "checks",
        "expiries",
    ]
    assert all(task.last_run is None for task in report.tasks)
    assert report.storage.error is None
    assert report.storage.persistent is (manager.stats().storage is not None)
    clock.advance(seconds=7)
    manager.run_pending()
    line = line_of(manager, "deadlines")
    assert (line.last_run, line.runs, line.failures, line.circuit) == (clock.now, 1, 0, "closed")
    assert line.duration >= 0
    assert "maintenance task deadlines: ok, 1 runs" in str(manager.health())


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
def test_an_idle_manager_has_nothing_due(manager: QueueManager, clock: VirtualClock) -> None:
    queue = Queue("q", manager)
    job = queue.add("n")
    held = manager.pull(queue)
    assert held is not None
    manager.ack(held)
    assert manager.get_state(job) == "completed"
    for _ in range(3):
        clock.advance(days=1)
        manager.run_pending()
    assert memory_engine(manager).state.alarm.due_ms == NEVER


# -- settings --------------------------------------------------------------------------------------

BOUNDS = {
    "stall_check_interval": (1, 60),
    "cleanup_interval": (1, 3600),
    "dependency_fallback": (1, 3600),
    "worker_stale_after": (1, 86_400),
    "task_retry_delay": (0.1, 3600),
    "circuit_retry_delay": (0.1, 86_400),
    "check_interval": (1, 3600),
    "queue_idle_after": (1, 365 * 86_400),
    "worker_saturated_after": (1, 365 * 86_400),
    "scheduler_late_after": (0.1, 86_400),
    "handler_overdue_after": (0, 86_400),
    "empty_queue_after": (60, 36_500 * 86_400),
    "circuit_failures": (1, 1_000),
    "queue_size_alarm": (1, 100_000_000),
    "listener_backlog_alarm": (1, 100_000),
    "stale_share": (0.05, 0.9),
}


@pytest.mark.engine_independent
@pytest.mark.parametrize(("name", "bounds"), BOUNDS.items())
def test_a_period_or_threshold_out_of_bounds_is_refused_by_its_name(
    name: str, bounds: tuple[float, float]
) -> None:
    low, high = bounds
    whole: Any = {"worker_removed_after": 7 * 86_400}
    for good in (low, high):
        ManagerConfig(**{name: good, **whole})
    above = high + 1 if isinstance(high, int) else high + 0.01
    below = low - 1 if isinstance(low, int) else low / 2
    for bad in (above, below, "5", True, float("nan")):
        with pytest.raises(ValidationError, match=name):
            ManagerConfig(**{name: bad, **whole})


@pytest.mark.engine_independent
def test_periods_are_durations_and_a_worker_is_stale_before_it_is_removed() -> None:
    config = ManagerConfig(cleanup_interval=timedelta(minutes=1), empty_queue_after=None)
    assert config.periods().cleanup_interval == 60_000
    assert config.periods().empty_queue_after is None
    with pytest.raises(ValidationError, match="worker_removed_after must be more than"):
        ManagerConfig(worker_stale_after=1800)
    with pytest.raises(ValidationError, match="worker_removed_after"):
        ManagerConfig(worker_removed_after=8 * 86_400)


def test_the_stall_check_runs_at_its_configured_interval(clock: VirtualClock) -> None:
    config = ManagerConfig(stall_check_interval=20)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        manager.push("q")
        job = manager.pull("q", lock_duration=None)
        assert job is not None
        clock.advance(seconds=30)
        manager.run_pending()
        clock.advance(seconds=19)
        manager.run_pending()
        assert job.refresh().stall_count == 0, "a suspected run still has time for a heartbeat"
        clock.advance(seconds=1)
        manager.run_pending()
        assert job.refresh().stall_count == 1


@pytest.mark.not_on("postgres", reason="it interrupts a change in memory")
def test_dependents_that_were_missed_are_released_after_the_configured_time(
    clock: VirtualClock, monkeypatch: pytest.MonkeyPatch
) -> None:
    config = ManagerConfig(dependency_fallback=5, shards=2)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        first = manager.push("q")
        # Put the dependent in another shard. Within one shard, the completion itself releases
        # dependents.
        shards = memory_engine(manager).state.shards
        elsewhere = next(name for name in "abcdefgh" if shards.of(name) is not shards.of("q"))
        job = manager.push(elsewhere, depends_on=[first])
        # This simulates an ack that is interrupted before it updates the job's dependents.
        monkeypatch.setattr(
            memory_engine(manager).state.dependencies, "apply_effects", lambda: None
        )
        held = manager.pull("q")
        assert held is not None
        manager.ack(held)
        assert job.refresh().state == "waiting-children"
        # With a file, the alarm is set for a write, which is due before the fallback.
        due_ms = 5_000 if manager.stats().storage is None else 1_000
        assert memory_engine(manager).state.alarm.due_ms == clock.timeline_ms() + due_ms
        clock.advance(seconds=4.999)
        manager.run_pending()
        assert job.refresh().state == "waiting-children", "released before the configured time"
        clock.advance(seconds=0.001)
        manager.run_pending()
        assert job.refresh().state == "waiting"


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
def test_a_failing_task_is_retried_at_the_configured_intervals(clock: VirtualClock) -> None:
    config = ManagerConfig(task_retry_delay=5, circuit_failures=2, circuit_retry_delay=600)
    with QueueManager(clock=clock, background=False, config=config) as manager:
        break_task(manager, "deadlines", RuntimeError("boom"))
        manager.run_pending()
        for step, failures in ((4.999, 1), (0.001, 2), (599.999, 2), (0.001, 3)):
            clock.advance(seconds=step)
            manager.run_pending()
            assert line_of(manager, "deadlines").failures == failures
        assert line_of(manager, "deadlines").circuit == "open"


def running(manager: QueueManager, lock: float = 100, **options: Any) -> Job:
    manager.push("q", **options)
    job = manager.pull("q", lock_duration=lock)
    assert job is not None
    manager.run_pending()
    return job


def returned_before_its_start(manager: QueueManager) -> None:
    job = running(manager, ttl=1)
    manager.backend.release_unstarted([(job.id, job.token)])


def retried_automatically(manager: QueueManager) -> None:
    Queue("q", manager).dlq.configure(auto_retry=True, retry_interval=1)
    manager.fail(running(manager, attempts=1), "no")


def started_with_a_timeout(manager: QueueManager) -> None:
    manager.push("q", timeout=1)
    manager.pull("q", lock_duration=100)


def started_with_a_short_lock(manager: QueueManager) -> None:
    manager.push("q")
    manager.pull("q", lock_duration=1)


DUE_IN_A_SECOND: dict[str, Callable[[QueueManager], Any]] = {
    "a ttl": lambda manager: manager.push("q", ttl=1),
    "a ttl after a return": returned_before_its_start,
    "a lock": started_with_a_short_lock,
    "a timeout": started_with_a_timeout,
    "an age limit": lambda manager: manager.ack(
        running(manager, remove_on_complete=KeepJobs(age=1)), "done"
    ),
    "an automatic retry": retried_automatically,
}


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
@pytest.mark.parametrize("reason", DUE_IN_A_SECOND)
def test_the_background_thread_wakes_up_in_time_for_every_kind_of_deadline(
    manager: QueueManager, reason: str
) -> None:
    DUE_IN_A_SECOND[reason](manager)
    due = manager.next_due()
    assert due is not None
    assert (due - manager.now).total_seconds() == 1
    assert memory_engine(manager).state.alarm.due_ms <= due.timestamp() * 1000
