"""Schedulers on the virtual clock: when they run, when they skip a run, and their events."""

from __future__ import annotations

import struct
from collections.abc import Callable
from datetime import datetime, timedelta, timezone
from io import BytesIO
from typing import Any
from zoneinfo import ZoneInfo

import pytest

from bunqueue_py import (
    Backoff,
    CronError,
    Deduplication,
    Job,
    JobEvent,
    JobSpec,
    KeepJobs,
    ManagerClosedError,
    Queue,
    QueueManager,
    Repeat,
    Scheduler,
    SerializationError,
    Tasks,
    ValidationError,
)
from bunqueue_py.testing import Harness, VirtualClock
from tests.support.checks import break_off, check, late_pass
from tests.support.internals import memory_engine

START = datetime(2030, 1, 1, tzinfo=timezone.utc)


def at(**parts: float) -> datetime:
    return START + timedelta(**parts)


@pytest.fixture
def events(manager: QueueManager) -> list[JobEvent]:
    received: list[JobEvent] = []
    manager.events.subscribe(received.append, types=("cron_fired", "cron_skipped", "cron_missed"))
    return received


def step(queue: Queue, **parts: float) -> None:
    manager: Any = queue.manager
    manager.backend.clock.advance(**parts)
    manager.run_pending()
    check(manager)


def finish(queue: Queue) -> int:
    """Completes all ready jobs, and returns their number."""
    manager: Any = queue.manager
    jobs = manager.pull_batch(queue, 1000)
    for job in jobs:
        manager.ack(job)
    return len(jobs)


def runs(queue: Queue, schedule_id: str = "s") -> int:
    return got(queue, schedule_id).runs


def got(queue: Queue, schedule_id: str = "s") -> Scheduler:
    found = queue.schedulers.get(schedule_id)
    assert found is not None
    return found


# -- when ------------------------------------------------------------------------------------------


def test_an_interval_scheduler_runs_exactly_once_per_period(queue: Queue) -> None:
    queue.schedulers.upsert("s", every=10, job=JobSpec("tick", {"n": 1}, priority=7))
    step(queue, seconds=9.999)
    assert len(queue) == 0
    step(queue, milliseconds=1)
    (job,) = queue.get_jobs()
    assert (job.name, job.data, job.priority, job.created_at) == (
        "tick",
        {"n": 1},
        7,
        at(seconds=10),
    )
    for _ in range(20):
        step(queue, milliseconds=0)
        assert len(queue) == 1
    found = got(queue)
    assert (found.runs, found.last_job_id, found.last_run_at) == (1, job.id, at(seconds=10))
    assert (found.last_planned_at, found.next_run_at) == (at(seconds=10), at(seconds=20))


def test_a_late_run_does_not_shift_the_following_ones(
    queue: Queue,
) -> None:
    queue.schedulers.upsert("s", every=10)
    for _ in range(3):
        for ms in (9_980, 19, 1):
            step(queue, milliseconds=ms)
            finish(queue)
    assert runs(queue) == 3
    step(queue, seconds=13)  # This run is 3 seconds late.
    assert finish(queue) == 1
    assert got(queue).next_run_at == at(seconds=50)


def test_a_cron_expression_follows_the_wall_clock_of_its_time_zone(queue: Queue) -> None:
    queue.schedulers.upsert("s", cron="30 9 * * *", tz="Asia/Kathmandu")
    assert got(queue).next_run_at == at(hours=3, minutes=45)
    step(queue, hours=3, minutes=44, seconds=59)
    assert finish(queue) == 0
    step(queue, seconds=1)
    assert finish(queue) == 1
    assert got(queue).next_run_at == at(days=1, hours=3, minutes=45)


def test_runs_missed_between_two_passes_run_once_and_send_an_event(
    queue: Queue, events: list[JobEvent]
) -> None:
    queue.schedulers.upsert("s", every=10)
    step(queue, seconds=45)
    assert finish(queue) == 1
    kinds = [(e.type, e.count, e.planned_at) for e in events]
    assert kinds == [
        ("cron_missed", 3, at(seconds=10)),
        ("cron_fired", None, at(seconds=10)),
    ]
    assert got(queue).next_run_at == at(seconds=50)


def test_a_limit_does_not_count_skipped_runs(queue: Queue) -> None:
    queue.schedulers.upsert("s", every=1, limit=3)
    for second in range(10):
        step(queue, seconds=1)
        if second != 1:  # Leaving one job unfinished makes the schedule skip a run.
            finish(queue)
    found = got(queue)
    assert (found.runs, found.skipped, found.next_run_at) == (3, 1, None)
    assert queue.counts().completed == 3
    queue.schedulers.upsert("s", every=1, limit=3)
    step(queue, seconds=5)
    assert runs(queue) == 3
    queue.schedulers.upsert("s", every=1, limit=4)  # A higher limit resumes the schedule.
    step(queue, seconds=1)
    assert (runs(queue), got(queue).next_run_at) == (4, None)


def test_a_job_keeps_the_time_for_which_it_was_planned(queue: Queue) -> None:
    manager: Any = queue.manager
    queue.schedulers.upsert("s", cron="30 23 * * *", catch_up=True, job=JobSpec("s", attempts=1))
    step(queue, days=3)
    job = manager.pull(queue)
    manager.fail(job, "down")
    step(queue, hours=1)
    assert job.retry()
    assert manager.pull(queue).planned_at == got(queue).last_planned_at == at(hours=23.5)
    assert queue.schedulers.run_now("s").planned_at == at(days=3, hours=1)
    assert queue.add("poll", repeat=Repeat(every=60), delay=60).planned_at == at(
        hours=73, minutes=1
    )
    assert queue.add("other").planned_at is None


def test_the_immediately_option_runs_at_once_and_then_a_period_later(queue: Queue) -> None:
    queue.schedulers.upsert("s", every=10, immediately=True)
    step(queue)
    assert finish(queue) == 1
    assert got(queue).next_run_at == at(seconds=10)
    queue.schedulers.upsert("s", every=10, immediately=True)
    step(queue)
    assert finish(queue) == 0


@pytest.mark.parametrize("ahead", [0.5, 29.9, 59])
def test_an_immediate_run_replaces_no_regular_run(queue: Queue, ahead: float) -> None:
    step(queue, seconds=60 - ahead)
    queue.schedulers.upsert("s", cron="* * * * *", immediately=True)
    step(queue)
    assert finish(queue) == 1
    assert queue.schedulers.preview("s", 2) == [at(seconds=60), at(seconds=120)]


def test_a_preview_shows_the_actual_next_runs(queue: Queue) -> None:
    queue.schedulers.upsert("s", cron="*/20 * * * *", limit=4, immediately=True)
    planned = queue.schedulers.preview("s", 1000)
    assert planned == [START, at(minutes=20), at(minutes=40), at(minutes=60)]
    fired = []
    for _ in range(7):
        if finish(queue):
            fired.append(got(queue).last_run_at)
        step(queue, minutes=0 if not fired else 20)
        if finish(queue):
            fired.append(got(queue).last_run_at)
    assert fired == planned
    assert queue.schedulers.preview("s", 5) == []
    with pytest.raises(ValidationError, match="has no scheduler 'x'"):
        queue.schedulers.preview("x", 1)
    for bad in (-1, 1001, True, "1"):
        with pytest.raises(ValidationError, match=r"^n must be"):
            queue.schedulers.preview("s", bad)  # type: ignore[arg-type]


# -- conditions ------------------------------------------------------------------------------------


def test_prevent_overlap_skips_and_counts_runs_while_a_job_is_unfinished(
    queue: Queue, events: list[JobEvent]
) -> None:
    """The scheduler is due every second, and each job runs for 3.5 s."""
    manager: Any = queue.manager
    queue.schedulers.upsert("s", every=1)
    held: list[tuple[float, Job]] = []
    for half in range(1, 29):
        step(queue, seconds=0.5)
        for done, job in list(held):
            if half / 2 - done >= 3.5:
                manager.ack(job)
                held.remove((done, job))
        held += [(half / 2, job) for job in manager.pull_batch(queue, 4)]
        assert len(held) + len(queue) <= 1
    found = got(queue)
    assert found.runs + found.skipped == 14
    assert found.runs == 4
    skipped = [e for e in events if e.type == "cron_skipped"]
    assert len(skipped) == found.skipped
    assert {(e.reason, e.scheduler, e.job_id) for e in skipped} == {("overlap", "s", None)}
    assert skipped[0].planned_at == at(seconds=2)


def test_prevent_overlap_skips_for_a_job_in_back_off_but_not_for_a_failed_one(queue: Queue) -> None:
    manager: Any = queue.manager
    queue.schedulers.upsert("s", every=10, job=JobSpec("x", attempts=2, backoff=Backoff.fixed(15)))
    step(queue, seconds=10)
    manager.fail(manager.pull(queue), "once")
    step(queue, seconds=10)
    assert runs(queue) == 1
    step(queue, seconds=9)
    manager.fail(manager.pull(queue), "twice")
    step(queue, seconds=1)
    assert runs(queue) == 2


def test_with_overlap_allowed_each_run_adds_a_job(queue: Queue) -> None:
    queue.schedulers.upsert("s", every=10, prevent_overlap=False)
    for _ in range(5):
        step(queue, seconds=10)
    assert len(queue) == 5


def test_a_run_without_a_worker_is_skipped_if_configured(
    queue: Queue, events: list[JobEvent]
) -> None:
    queue.schedulers.upsert("s", every=10, skip_if_no_worker=True)
    step(queue, seconds=10)
    assert (len(queue), events[-1].type, events[-1].reason) == (0, "cron_skipped", "no_worker")


def test_only_a_worker_of_the_same_queue_counts() -> None:
    with Harness() as h:
        queue, other = h.queue("q"), h.queue("other")
        for each in (queue, other):
            each.schedulers.upsert("s", every=10, skip_if_no_worker=True)
        worker = h.worker(queue, lambda job: None)
        h.advance(seconds=15)
        assert (runs(queue), runs(other)) == (1, 0)
        worker.close()
        h.advance(seconds=10)
        assert (runs(queue), got(queue).skipped) == (1, 1)


@pytest.mark.parametrize(
    "option", [{"custom_id": "only"}, {"deduplication": Deduplication("only")}]
)
def test_a_run_whose_custom_id_or_key_is_taken_is_skipped(
    queue: Queue, events: list[JobEvent], option: Any
) -> None:
    queue.schedulers.upsert("s", every=10, prevent_overlap=False, job=JobSpec("x", **option))
    queue.add("by hand", **option)
    step(queue, seconds=10)
    assert (len(queue), events[-1].reason) == (1, "duplicate")
    finish(queue)
    step(queue, seconds=10)
    (job,) = queue.get_jobs("waiting")
    assert (job.name, job.custom_id) == ("x", option.get("custom_id"))


def test_a_run_into_a_full_group_is_skipped(queue: Queue, events: list[JobEvent]) -> None:
    spec = JobSpec("x", group="g", group_limit=2)
    queue.schedulers.upsert("s", every=10, prevent_overlap=False, job=spec)
    for _ in range(3):
        step(queue, seconds=10)
    assert (len(queue), events[-1].reason) == (2, "group_full")


def test_a_run_in_a_paused_queue_adds_a_job_that_waits(queue: Queue) -> None:
    queue.pause()
    queue.schedulers.upsert("s", every=10)
    step(queue, seconds=10)
    assert queue.counts().paused == 1


def test_the_job_has_all_the_options_of_its_spec(queue: Queue) -> None:
    options: Any = {
        "priority": -5,
        "delay": 2.5,
        "attempts": 7,
        "backoff": Backoff.fixed(3, jitter=0),
        "timeout": timedelta(seconds=90),
        "ttl": 120,
        "custom_id": "c",
        "deduplication": Deduplication("k", 60, "replace", "ttl"),
        "group": "g",
        "group_limit": 4,
        "lifo": True,
        "remove_on_complete": KeepJobs(3, 60.5),
        "remove_on_fail": True,
        "tags": ("a", "b"),
        "stack_trace_limit": 3,
        "stall_timeout": 12,
        "durable": True,
    }
    queue.schedulers.upsert("s", every=10, job=JobSpec("x", {"d": [1, (2, 3)]}, **options))
    step(queue, seconds=10)
    (job,) = queue.get_jobs()
    twin = Queue("twin", queue.manager).add("x", {"d": [1, (2, 3)]}, **options)
    for attribute in ("data", "priority", "max_attempts", "custom_id", "group", "tags", "run_at"):
        assert getattr(job, attribute) == getattr(twin, attribute), attribute
    ours, theirs = job._options, twin._options
    for field in ("backoff", "timeout_ms", "ttl_ms", "lifo", "remove_on_complete", "durable"):
        assert getattr(ours, field) == getattr(theirs, field), field
    assert ours.remove_on_fail is True
    assert (ours.stack_trace_limit, ours.stall_timeout_ms) == (3, 12_000)
    shown = got(queue).job
    assert (shown.name, shown.data) == ("x", {"d": [1, (2, 3)]})
    assert {k: shown.options[k] for k in ("delay", "timeout", "remove_on_complete")} == {
        "delay": 2.5,
        "timeout": 90.0,
        "remove_on_complete": KeepJobs(3, 60.5),
    }
    assert queue.deduplication.owner("k") == job.id


def test_each_job_holds_its_deduplication_key_for_its_own_time(queue: Queue) -> None:
    """Two jobs of one schedule must not share the expiry time of their key."""
    key = Deduplication("k", 15, hold="ttl")
    queue.schedulers.upsert("s", every=10, job=JobSpec("x", deduplication=key))
    for _ in range(4):
        step(queue, seconds=10)
        finish(queue)
    assert (runs(queue), got(queue).skipped) == (2, 2)


# -- definitions -----------------------------------------------------------------------------------


@pytest.mark.slow
def test_an_upsert_of_the_same_definition_changes_nothing(queue: Queue) -> None:
    """Upserts at random times while jobs are consumed."""
    spec: Any = {"every": 1, "immediately": True, "job": JobSpec("x", {"a": 1})}
    for i in range(600):
        queue.schedulers.upsert("s", **spec)
        step(queue, seconds=0.1)
        if i % 3 == 0:
            queue.schedulers.upsert("s", **spec)
        assert len(queue) <= 1
        finish(queue)
    assert runs(queue) == 61
    assert queue.counts().completed == 61
    assert len(queue.schedulers) == 1


def test_a_new_definition_applies_from_the_next_run_and_keeps_the_count(queue: Queue) -> None:
    """Jobs that were already added keep their definition."""
    queue.schedulers.upsert("s", every=3600, job=JobSpec("old", 1))
    step(queue, hours=1)
    queue.schedulers.upsert("s", every=60, prevent_overlap=False, job=JobSpec("new", 2, priority=9))
    assert got(queue).next_run_at == at(hours=1, minutes=1)
    step(queue, minutes=1)
    assert [(j.name, j.data, j.priority) for j in queue.get_jobs(("prioritized", "waiting"))] == [
        ("old", 1, 0),
        ("new", 2, 9),
    ]
    assert runs(queue) == 2
    step(queue, hours=2)
    assert {j.name for j in queue.get_jobs()} == {"old", "new"}


def test_changing_only_the_job_does_not_move_the_next_run(queue: Queue) -> None:
    queue.schedulers.upsert("s", every=60)
    step(queue, seconds=50)
    queue.schedulers.upsert("s", every=60, job=JobSpec("y"))
    assert got(queue).next_run_at == at(seconds=60)


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_a_run_under_a_fast_wall_clock_does_not_delay_a_later_period(
    queue: Queue, clock: VirtualClock
) -> None:
    queue.schedulers.upsert("s", cron="*/20 * * * *", catch_up=True)
    clock.set_wall_clock(clock.now + timedelta(seconds=5_000))
    queue.manager.run_pending()
    assert queue.manager.pull(queue) is not None
    for period in (60, 3_600, 86_400):
        found = queue.schedulers.upsert("s", every=period)
        assert found.next_run_at == clock.now + timedelta(seconds=period)


def test_a_new_period_counts_from_the_last_run(queue: Queue) -> None:
    queue.schedulers.upsert("s", every=60)
    step(queue, seconds=60)
    step(queue, seconds=25)
    queue.schedulers.upsert("s", every=30)
    assert got(queue).next_run_at == at(seconds=90)


def test_a_scheduler_can_change_from_every_to_cron_and_back(queue: Queue) -> None:
    queue.schedulers.upsert("s", every=7)
    step(queue, seconds=7)
    queue.schedulers.upsert("s", cron="*/5 * * * *")
    assert got(queue).next_run_at == at(minutes=5)
    queue.schedulers.upsert("s", every=7)
    assert got(queue).next_run_at == at(seconds=14)


def test_a_removed_scheduler_stops_and_its_jobs_are_kept(queue: Queue) -> None:
    queue.schedulers.upsert("s", every=10)
    step(queue, seconds=10)
    assert queue.schedulers.remove("s") is True
    assert queue.schedulers.remove("s") is False
    assert queue.schedulers.get("s") is None
    step(queue, seconds=100)
    assert len(queue) == 1
    queue.schedulers.upsert("s", every=10)
    assert runs(queue) == 0


def test_schedulers_are_listed_by_queue_and_id(manager: QueueManager) -> None:
    for name in ("b", "a"):
        for key in ("y", "x"):
            Queue(name, manager).schedulers.upsert(key, every=5)
    listed = [(s.queue, s.id) for s in manager.schedulers.list()]
    assert listed == [("a", "x"), ("a", "y"), ("b", "x"), ("b", "y")]
    assert [s.id for s in Queue("b", manager).schedulers.list()] == ["x", "y"]
    assert len(manager.cron) == 4
    assert bool(Queue("none", manager).schedulers) is True
    made = manager.cron.upsert("c", "z", every=5, job=JobSpec("j"))
    found = manager.schedulers.get(Queue("c", manager), "z")
    assert found is not None
    assert (found.every, found.next_run_at) == (made.every, made.next_run_at)
    assert manager.schedulers.preview("c", "z", 1) == [at(seconds=5)]
    assert manager.schedulers.remove("c", "z")


def test_a_job_takes_the_name_of_its_scheduler_by_default(queue: Queue) -> None:
    queue.schedulers.upsert("nightly", every=10)
    step(queue, seconds=10)
    assert [(j.name, j.data) for j in queue.get_jobs()] == [("nightly", None)]


# -- clocks ----------------------------------------------------------------------------------------


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
@pytest.mark.parametrize("catch_up", [False, True])
@pytest.mark.parametrize("every", [{"cron": "* * * * * *"}, {"cron": "*/5 * * * *"}])
def test_a_wall_clock_ten_years_ahead_causes_at_most_one_run(
    manager: QueueManager, queue: Queue, events: list[JobEvent], every: Any, catch_up: bool
) -> None:
    queue.schedulers.upsert("s", catch_up=catch_up, **every)
    step(queue, seconds=0)
    manager.backend.clock.set_wall_clock(at(days=3653))  # type: ignore[attr-defined]
    step(queue, seconds=1)
    assert finish(queue) == int(catch_up)
    missed = [e for e in events if e.type == "cron_missed"]
    assert [e.count for e in missed] == [100], "the count of missed runs must stop at 100"
    assert got(queue).next_run_at > at(days=3653)  # type: ignore[operator]
    step(queue, minutes=5)
    assert runs(queue) == 1 + catch_up


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_one_warning_names_the_schedulers_that_have_missed_runs(
    queue: Queue, clock: VirtualClock, caplog: pytest.LogCaptureFixture
) -> None:
    for n in range(22):
        queue.schedulers.upsert(f"s{n}", cron="0 9 * * *", catch_up=False)
    clock.set_wall_clock(at(hours=10))
    step(queue, seconds=1)
    (warning,) = caplog.messages
    assert warning.count("since 2030-01-01 09:00:00 UTC") == 20
    assert "and 2 other schedules" in warning


def test_an_interval_scheduler_ignores_the_wall_clock(manager: QueueManager, queue: Queue) -> None:
    """Intervals follow the monotonic timeline, which a change of the wall clock does not move."""
    clock: Any = manager.backend.clock
    queue.schedulers.upsert("s", every=10)
    for jump in (-12 * 3600, -2, 86_400 * 3653, 5):
        clock.set_wall_clock(clock.now + timedelta(seconds=jump))
        before = runs(queue)
        step(queue, seconds=10)
        finish(queue)
        assert runs(queue) == before + 1


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_a_wall_clock_set_back_does_not_repeat_runs(manager: QueueManager, queue: Queue) -> None:
    """The scheduler pauses until the wall clock reaches the next time at which it has not run
    yet."""
    clock: Any = manager.backend.clock
    queue.schedulers.upsert("s", cron="*/10 * * * * *")
    step(queue, seconds=10)
    assert finish(queue) == 1
    clock.set_wall_clock(at(hours=-1, seconds=10))
    for _ in range(360):
        step(queue, seconds=10)
        assert finish(queue) == 0
    step(queue, seconds=10)
    assert finish(queue) == 1
    assert got(queue).last_planned_at == at(seconds=20)


def test_a_corrected_wall_clock_corrects_the_next_run(manager: QueueManager, queue: Queue) -> None:
    clock: Any = manager.backend.clock
    queue.schedulers.upsert("s", cron="0 * * * *")
    clock.set_wall_clock(at(days=3653))
    step(queue, seconds=1)
    clock.set_wall_clock(at(seconds=1))
    step(queue, seconds=0)
    assert got(queue).next_run_at == at(hours=1)
    step(queue, minutes=60)
    assert finish(queue) == 1


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_a_run_skipped_by_a_small_wall_clock_change_is_caught_up(queue: Queue) -> None:
    clock: Any = queue.manager.backend.clock  # type: ignore[attr-defined]
    queue.schedulers.upsert("s", cron="0 * * * *")
    clock.set_wall_clock(at(hours=1, seconds=30))
    step(queue, seconds=0)
    assert finish(queue) == 1


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
@pytest.mark.parametrize("catch_up", [False, True])
def test_runs_during_a_freeze_of_the_process_count_as_missed(
    manager: QueueManager, queue: Queue, events: list[JobEvent], catch_up: bool
) -> None:
    clock: Any = manager.backend.clock
    queue.schedulers.upsert("e", every=600, catch_up=catch_up)
    queue.schedulers.upsert("c", cron="*/10 * * * *", catch_up=catch_up)
    clock.advance(hours=1, minutes=5)
    late_pass(manager)
    manager.run_pending()
    assert finish(queue) == 2 * catch_up
    assert [(e.scheduler, e.count) for e in events if e.type == "cron_missed"] == [
        ("e", 6),
        ("c", 6),
    ]
    step(queue, minutes=5)
    assert finish(queue) == 2


@pytest.mark.differs_on("postgres", "Frozen processes", reason="other processes carry on")
def test_a_slightly_late_run_is_not_missed(manager: QueueManager, queue: Queue) -> None:
    queue.schedulers.upsert("s", every=600)
    manager.backend.clock.advance(minutes=11)  # type: ignore[attr-defined]
    late_pass(manager)
    assert finish(queue) == 1


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_next_due_is_the_next_run_of_a_scheduler(manager: QueueManager, queue: Queue) -> None:
    assert manager.next_due() is None
    queue.schedulers.upsert("s", cron="0 12 * * *")
    assert manager.next_due() == at(hours=12)
    manager.backend.clock.set_wall_clock(at(hours=1))  # type: ignore[attr-defined]
    assert manager.next_due() == at(hours=11)
    queue.schedulers.remove("s")
    assert manager.next_due() is None


# -- events, errors --------------------------------------------------------------------------------


def test_the_scheduler_event_precedes_the_event_of_its_job(
    manager: QueueManager, queue: Queue
) -> None:
    received: list[JobEvent] = []
    manager.events.subscribe(received.append, queue="q")
    queue.schedulers.upsert("s", every=10)
    for _ in range(3):
        step(queue, seconds=10)
        finish(queue)
    step(queue)
    kinds = [e.type for e in received]
    one = ["cron_fired", "pushed", "active", "completed", "empty"]
    assert kinds == one * 3
    numbers = [e.sequence for e in received]
    assert numbers == list(range(numbers[0], numbers[0] + len(numbers)))
    assert received[0].job_id == received[1].job_id
    assert (received[0].scheduler, received[0].planned_at) == ("s", at(seconds=10))


BAD: list[tuple[dict[str, Any], type[Exception], str]] = [
    ({}, ValidationError, "give either every or cron"),
    ({"every": 5, "cron": "* * * * *"}, ValidationError, "give either every or cron"),
    ({"every": 0}, ValidationError, "^every must be at least"),
    ({"every": -1}, ValidationError, "^every must not be negative"),
    ({"every": float("nan")}, ValidationError, "^every must be at most"),
    ({"every": "5"}, ValidationError, "^every must be seconds"),
    ({"every": 40_000 * 86_400}, ValidationError, "^every must be at most"),
    ({"every": 5, "tz": "Europe/Rome"}, ValidationError, "^tz is for cron"),
    ({"cron": "61 * * * *"}, CronError, "the minute field"),
    ({"cron": "0 0 31 2 *"}, CronError, "the day-of-month field"),
    ({"cron": "* * * * *", "tz": "Mars/Olympus"}, ValidationError, "^tz must be"),
    ({"every": 5, "limit": 0}, ValidationError, "^limit must be"),
    ({"every": 5, "limit": True}, ValidationError, "^limit must be"),
    ({"every": 5, "limit": 1.0}, ValidationError, "^limit must be"),
    ({"every": 5, "immediately": 1}, ValidationError, "^immediately must be"),
    ({"every": 5, "catch_up": None}, ValidationError, "^catch_up must be"),
    ({"every": 5, "skip_if_no_worker": "no"}, ValidationError, "^skip_if_no_worker must be"),
    ({"every": 5, "prevent_overlap": 0}, ValidationError, "^prevent_overlap must be"),
    ({"every": 5, "job": "x"}, ValidationError, "^job must be a JobSpec"),
    ({"every": 5, "job": JobSpec("")}, ValidationError, "^job: name must"),
    ({"every": 5, "job": JobSpec("x", attempts=0)}, ValidationError, "^job: attempts must"),
    ({"every": 5, "job": JobSpec("x", run_at=START)}, ValidationError, "^job: .* cannot have run_"),
    (
        {"every": 5, "job": JobSpec("x", repeat=Repeat(every=5))},
        ValidationError,
        "^job: .* cannot have repeat",
    ),
    ({"every": 5, "job": JobSpec("x", object())}, SerializationError, "^job: "),
    ({"every": 5, "job": JobSpec("x", "y" * (11 << 20))}, SerializationError, "^job: data takes"),
]


@pytest.mark.parametrize(("given", "kind", "text"), BAD, ids=[str(i) for i in range(len(BAD))])
def test_invalid_input_is_refused_by_name_and_changes_nothing(
    manager: QueueManager, given: dict[str, Any], kind: type[Exception], text: str
) -> None:
    before = manager.queues()
    with pytest.raises(kind, match=text):
        manager.schedulers.upsert("q", "s", **given)
    assert manager.queues() == before
    assert manager.schedulers.list() == []
    assert manager.next_due() is None


@pytest.mark.engine_independent
def test_invalid_ids_and_unknown_options_are_refused(manager: QueueManager) -> None:
    for bad in ("", "x" * 257, "a\0b", 5, None):
        with pytest.raises(ValidationError, match=r"^id must"):
            manager.schedulers.upsert("q", bad, every=5)  # type: ignore[arg-type]
    with pytest.raises(TypeError):
        manager.schedulers.upsert("q", "s", evry=5)
    with pytest.raises(ValidationError, match=r"^queue may have"):
        manager.schedulers.upsert("a b", "s", every=5)


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_a_broken_scheduler_does_not_stop_the_others(
    manager: QueueManager, queue: Queue, caplog: pytest.LogCaptureFixture
) -> None:
    queue.schedulers.upsert("bad", every=10)
    queue.schedulers.upsert("good", every=10)
    broken = memory_engine(manager).state.schedules.find("q", "bad")
    assert broken is not None
    whole, broken.template = broken.template, None  # type: ignore[assignment]
    step_raw(manager, seconds=10)
    assert "scheduler 'bad'" in caplog.text
    broken.template = whole
    assert len(queue) == 1
    assert queue.get_jobs()[0].name == "good"


def step_raw(manager: QueueManager, **parts: float) -> None:
    manager.backend.clock.advance(**parts)  # type: ignore[attr-defined]
    manager.run_pending()


@pytest.mark.not_on("postgres", reason="it interrupts a change in memory")
def test_schedulers_continue_after_an_interrupted_call(manager: QueueManager, queue: Queue) -> None:
    queue.schedulers.upsert("s", every=10)
    schedule = memory_engine(manager).state.schedules.find("q", "s")
    assert schedule is not None
    memory_engine(manager).state.schedules.arm(schedule, None)
    break_off(manager)
    step(queue, seconds=10)
    assert queue.counts().waiting == 1


def test_a_closed_manager_refuses_every_call_about_schedulers() -> None:
    manager = QueueManager(clock=VirtualClock(), background=False)
    queue = Queue("q", manager)
    manager.close()
    for call in (
        lambda: queue.schedulers.upsert("s", every=5),
        lambda: queue.schedulers.get("s"),
        lambda: queue.schedulers.list(),
        lambda: queue.schedulers.remove("s"),
        lambda: queue.schedulers.preview("s", 1),
    ):
        with pytest.raises(ManagerClosedError):
            call()


@pytest.mark.not_on("file shared postgres", reason="it needs tens of thousands of calls")
@pytest.mark.slow
@pytest.mark.parametrize(
    "when", [{"every": 60}, {"cron": "* * * * *", "tz": "Europe/Rome"}], ids=["every", "cron"]
)
def test_a_simulated_year_with_a_run_each_minute_misses_and_repeats_none(
    when: dict[str, Any], slow_rounds: Callable[[int, int], int]
) -> None:
    """The short form simulates two days. `tests/tools/benchmarks/run.py --only schedules` estimates
    how long a year takes."""
    days = slow_rounds(2, 365)
    with Harness() as h:
        queue = h.queue("q")
        ran = 0

        def run(job: Job) -> None:
            nonlocal ran
            ran += 1
            assert h.now == job.created_at == at(minutes=ran)

        h.worker(queue, run)
        queue.schedulers.upsert("s", job=JobSpec("x", remove_on_complete=True), **when)
        h.advance(days=days)
        assert ran == days * 1440
        assert (got(queue).runs, got(queue).skipped) == (ran, 0)
        last = h.timeline(got(queue).last_job_id or "")
        assert [e.type for e in last] == ["cron_fired", "pushed", "active", "completed"]
        assert {event.timestamp for event in last} == {at(days=days)}
        assert h.manager.counts().total == 0


@pytest.mark.not_on("postgres", reason="it looks into the memory engine")
def test_health_counts_the_background_passes_of_the_harness() -> None:
    with Harness() as h:
        queue = h.queue("q")
        h.worker(queue, lambda job: None)
        queue.schedulers.upsert("s", every=60, job=JobSpec("x", remove_on_complete=True))
        h.advance(minutes=300)
        runs = {task.name: task.runs for task in h.manager.health().tasks}
    assert all(runs[name] >= 300 for name in ("deadlines", "schedules", "dependencies"))
    assert runs["clean-up"] > 0


def test_timers_created_by_scheduled_jobs_fire_on_time_in_the_harness() -> None:
    with Harness() as h:
        queue, other = h.queue("q"), h.queue("other")
        h.worker(queue, lambda job: other.add("y", ttl=30) and None)
        queue.schedulers.upsert("s", every=60, job=JobSpec("x", remove_on_complete=True))
        h.advance(minutes=2)
        other.add("z", ttl=70)
        h.advance(minutes=1)
        h.advance(minutes=1)
        failed = [(e.timestamp, e.reason) for e in h.events if e.type == "failed"]
    # The last job still has 30 s of its ttl left.
    moments = [at(seconds=90), at(seconds=150), at(seconds=190), at(seconds=210)]
    assert failed == [(moment, "ttl_expired") for moment in moments]


def test_harness_added_includes_jobs_of_schedulers() -> None:
    with Harness() as h:
        queue = h.queue("q")
        queue.schedulers.upsert("s", every=60, job=JobSpec("x", {"a": 1, "b": 2}))
        h.advance(seconds=60)
        (job,) = h.added(queue, "x", {"a": 1})
        assert job.id == got(queue).last_job_id


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_a_wall_clock_jump_in_the_harness_moves_cron_runs() -> None:
    with Harness() as h:
        queue = h.queue("q")
        ran: list[datetime] = []
        h.worker(queue, lambda job: ran.append(h.now))
        queue.schedulers.upsert("s", cron="0 12 * * *", catch_up=False)
        h.set_wall_clock(at(hours=11, minutes=59, seconds=30))
        h.advance(minutes=1)
        assert ran == [at(seconds=30)]
        h.set_wall_clock(at(days=1, hours=13))
        h.run_until_idle()
        assert len(ran) == 1, (
            "the clock jumped an hour past the run, so the run must count as missed"
        )
        assert h.events[-1].type == "cron_missed"


@pytest.mark.differs_on("postgres", "Maintenance tasks", reason="they run every second")
def test_health_has_the_lateness_of_the_latest_scheduled_job() -> None:
    clock = VirtualClock()
    with QueueManager(clock=clock, background=False) as manager:
        Queue("q", manager).schedulers.upsert("tick", every=10)
        clock.advance(seconds=12)
        manager.run_pending()
        (line,) = [task for task in manager.health().tasks if task.name == "schedules"]
        assert line.lateness == 2.0


# -- a ZoneInfo as tz ------------------------------------------------------------------------------


def test_tz_takes_a_zoneinfo_wherever_it_takes_a_name() -> None:
    nightly: dict[str, Any] = {"cron": "0 4 * * *", "tz": ZoneInfo("Europe/Rome")}
    with Harness(start=START) as h:
        queue = h.queue("q")
        tasks = Tasks(h.manager, queue="q")

        @tasks.periodic(name="periodic", **nightly)
        def report() -> None: ...

        queue.schedulers.upsert("of the queue", **nightly)
        h.manager.schedulers.upsert("q", "of the manager", **nightly)
        with tasks.workers():
            queue.add("periodic", repeat=Repeat(**nightly))
            h.run_until_idle()
        stored = [(each.tz, each.next_run_at) for each in queue.schedulers.list()]
        assert stored == [("Europe/Rome", at(hours=3))] * 3
        assert [job.run_at for job in queue.get_jobs(["delayed"])] == [at(hours=3)]


def test_a_zoneinfo_without_a_key_is_refused(manager: QueueManager) -> None:
    # This is the smallest zone file: one offset, and no transitions.
    content = struct.pack(">4s16x6llbb4s", b"TZif", 0, 0, 0, 0, 1, 4, 3600, 0, 0, b"CET")
    nameless = ZoneInfo.from_file(BytesIO(content))
    queue = Queue("q", manager)
    with pytest.raises(ValidationError, match=r"ZoneInfo has no key"):
        queue.schedulers.upsert("s", cron="0 4 * * *", tz=nameless)
    with pytest.raises(ValidationError, match=r"ZoneInfo .* key"):
        queue.add("n", repeat=Repeat(cron="0 4 * * *", tz=nameless))
