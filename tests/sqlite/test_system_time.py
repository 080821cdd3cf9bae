"""A stored or sent time is the system's time, whatever the date was when a process started."""

import sqlite3
from contextlib import closing
from dataclasses import fields, is_dataclass
from datetime import timedelta
from functools import partial
from queue import SimpleQueue

import pytest

from bunqueue_py import (
    Backoff,
    Deduplication,
    ManagerConfig,
    Queue,
    QueueEvents,
    QueueManager,
    Repeat,
    Worker,
    steps,
)
from bunqueue_py.core.clock import SystemClock
from bunqueue_py.core.model.search import ALL_JOBS
from bunqueue_py.share import codec, sent_times
from bunqueue_py.testing import Harness, VirtualClock
from bunqueue_py.testing.clock import START
from tests.support.waiting import TIMEOUT

HOUR = timedelta(hours=1)
DAY = timedelta(days=1)
ERRORS = pytest.mark.parametrize("error", [-400 * DAY, -3 * HOUR, 10 * DAY], ids=str)


def corrected_clock(error):
    """A clock that was wrong by `error` when its process started, and is right now."""
    clock = VirtualClock(START + error)
    clock.set_wall_clock(START)
    return clock


class ThreadsClock(VirtualClock):
    """Like `corrected_clock`, but the threads of a shared file can wait on it."""

    is_virtual = False

    def __init__(self, error=0 * DAY):
        super().__init__(START + error)
        self.set_wall_clock(START)
        self.wait = SystemClock().wait


def opened(path, clock, **config):
    return QueueManager(path, config=ManagerConfig(**config), clock=clock, background=False)


def stored(path):
    with closing(sqlite3.connect(path)) as file:
        jobs = file.execute("SELECT * FROM jobs ORDER BY id")
        others = file.execute("SELECT kind, body FROM rest ORDER BY kind, key")
        return jobs.fetchall(), others.fetchall()


def fill(manager):
    """Stores a time of every kind, and returns the jobs by name."""
    queue = Queue("q", manager)
    jobs = {"dead": queue.add("dead", attempts=1)}
    pulled = manager.pull(queue)
    pulled.log("a line")
    manager.fail(pulled, "refused")
    jobs["retry"] = queue.add("retry", backoff=Backoff.fixed(3600, jitter=0))
    manager.fail(manager.pull(queue), "busy")
    held = Deduplication("key", ttl=DAY, hold="ttl")
    queue.add("gone", deduplication=held, remove_on_complete=True)
    manager.ack(manager.pull(queue))
    jobs["ready"] = queue.add("ready", ttl=DAY, deduplication=Deduplication("other", ttl=DAY))
    jobs["delayed"] = queue.add("delayed", delay=3 * DAY)
    jobs["dated"] = queue.add("dated", run_at=START + 5 * DAY)
    jobs["repeat"] = queue.add("repeat", delay=DAY, repeat=Repeat(every=DAY))
    cooled = Queue("cooled", manager)
    cooled.limits.cool_down(HOUR)
    cooled.limits.set_rate_limit(5, per=60, ttl=2 * HOUR)
    Queue("timed", manager).schedulers.upsert("hourly", every=HOUR)
    return jobs


def times_of(manager, jobs):
    found = {}
    for name, job in jobs.items():
        job = manager.get_job(job.id)
        found[name] = job.state, job.created_at, job.entered_at, job.started_at, job.timeline
        found[name, "due"] = job.run_at, job.planned_at
    dead_letters = Queue("q", manager).dlq
    (letter,) = dead_letters.entries()
    found["letter"] = letter.entered_at, letter.expires_at, letter.attempts
    found["causes"] = [(cause.oldest, cause.newest) for cause in dead_letters.causes()]
    found["stats"] = dead_letters.stats()
    found["log"] = manager.job_logs(jobs["dead"].id)
    found["limits"] = Queue("cooled", manager).limits.status()
    found["scheduler"] = Queue("timed", manager).schedulers.get("hourly").next_run_at
    return found


@pytest.fixture
def right_times(tmp_path):
    with opened(tmp_path / "right.db", VirtualClock()) as manager:
        jobs = fill(manager)
    with opened(tmp_path / "right.db", VirtualClock()) as manager:
        return times_of(manager, jobs)


@ERRORS
def test_times_that_are_written_after_a_correction_are_right(path, error, right_times):
    with opened(path, corrected_clock(error)) as manager:
        jobs = fill(manager)
    clock = VirtualClock()
    with opened(path, clock) as manager:
        assert times_of(manager, jobs) == right_times
        again = {"deduplication": Deduplication("key", ttl=DAY, hold="ttl")}
        clock.advance(hours=23)
        assert manager.push("q", **again).duplicate
        clock.advance(hours=2)
        assert not manager.push("q", **again).duplicate


@ERRORS
def test_a_process_with_an_old_timeline_reads_right_times_as_right(path, error):
    with opened(path, VirtualClock()) as manager:
        jobs = fill(manager)
    clock = corrected_clock(error)
    with opened(path, clock) as manager:
        assert manager.get_job(jobs["delayed"].id).run_at == manager.now + 3 * DAY
        assert manager.get_job(jobs["dead"].id).finished_at == manager.now
        assert Queue("cooled", manager).limits.status().cooling_until == manager.now + HOUR
        scheduler = Queue("timed", manager).schedulers.get("hourly")
        assert scheduler.next_run_at == manager.now + HOUR


@pytest.mark.parametrize("behind", [400 * DAY, HOUR], ids=str)
def test_a_start_with_an_old_date_rewrites_nothing_and_lengthens_no_wait(path, behind):
    with opened(path, VirtualClock()) as manager:
        jobs = fill(manager)
    before = stored(path)
    clock = VirtualClock(START - behind)
    with opened(path, clock) as manager:
        states = {name: manager.get_job(job.id).state for name, job in jobs.items()}
        assert (states["ready"], states["dead"]) == ("waiting", "failed")
        assert manager.get_job(jobs["delayed"].id).run_at == manager.now + 3 * DAY
        assert manager.get_job(jobs["dated"].id).run_at == START + 5 * DAY
        limits = Queue("cooled", manager).limits.status()
        assert limits.cooling_until == manager.now + HOUR
        assert limits.rate_limit_ends_at == manager.now + 2 * HOUR
    with QueueManager.open_readonly(path, clock=clock) as view:
        assert view.get_job(jobs["ready"].id).state == "waiting"
        assert view.counts("q").waiting == 1
    assert stored(path) == before


def test_a_job_from_a_brief_jump_forward_moves_no_other_job(path):
    clock = VirtualClock()
    with opened(path, clock) as manager:
        reminder = manager.push("q", delay=2 * DAY)
        clock.set_wall_clock(START + 30 * DAY)
        ready = manager.push("q")
    with opened(path, VirtualClock(START + HOUR)) as manager:
        assert manager.get_job(reminder.id).run_at == START + 2 * DAY
        assert manager.pull("q").id == ready.id


@pytest.mark.parametrize("options", [{}, {"priority": 1}, {"group": "g"}], ids=str)
def test_ready_jobs_keep_their_order_through_jumps_and_a_restart(path, options):
    clock = VirtualClock()
    with opened(path, clock) as manager:
        for number, hours in enumerate([0, 24, -24, 1, -2]):
            clock.set_wall_clock(START + hours * HOUR)
            manager.push("q", number, **options)
    with opened(path, VirtualClock(START + 2 * HOUR)) as manager:
        assert [job.data for job in manager.pull_batch("q", 9)] == [0, 1, 2, 3, 4]


@ERRORS
def test_jobs_that_are_only_in_the_file_have_their_right_age(path, error):
    clock = corrected_clock(error)
    with opened(path, clock, keep_completed=None, max_completed_bytes=0) as manager:
        job = manager.push("q")
        manager.ack(manager.pull("q"))
        manager.flush()
        manager.push("other")  # The newest completed job stays in memory.
        manager.ack(manager.pull("other"))
        finished_at = manager.now
        manager.run_pending()
        manager.flush()
        assert manager.counts("q").completed == 0
        clock.advance(hours=1)
        assert manager.get_job(job.id).finished_at == finished_at
        assert Queue("q", manager).clean(2 * HOUR, state="completed") == []
        assert Queue("q", manager).clean(HOUR, state="completed") == [job.id]


@pytest.mark.parametrize("timing", [{"every": HOUR}, {"cron": "0 * * * *"}], ids=str)
def test_a_start_with_an_old_date_makes_no_schedule_repeat_a_run(path, timing):
    def runs_after(start, minutes):
        clock = VirtualClock(start)
        with opened(path, clock) as manager:
            schedulers = Queue("q", manager).schedulers
            schedulers.upsert("hourly", catch_up=True, prevent_overlap=False, **timing)
            clock.advance(minutes=minutes)
            manager.run_pending()
            manager.flush()
            return schedulers.get("hourly").runs

    assert runs_after(START, 60) == 1
    assert runs_after(START - 400 * DAY - HOUR / 6, 20) == 1
    assert runs_after(START + 1.5 * HOUR, 1) == 1
    assert runs_after(START + 1.6 * HOUR, 30) == 2


@ERRORS
def test_a_handler_reads_and_sleeps_until_the_systems_dates(error):
    with Harness(start=START + error) as h:
        h.set_wall_clock(START)
        planned, woken = [], []

        def handler(job):
            planned.append(job.planned_at)
            steps.sleep("rest", START + 5 * HOUR)
            woken.append(job.now)

        queue = h.queue("q")
        queue.schedulers.upsert("once", every=HOUR, limit=1)
        h.worker(queue, handler)
        h.advance(hours=6)
    assert planned[0] == START + HOUR
    assert woken == [START + error + 5 * HOUR]


@ERRORS
def test_a_new_process_gets_the_systems_time_from_an_old_owner(path, error, right_times):
    with (
        QueueManager(path, share=True, clock=ThreadsClock(error)),
        QueueManager(path, share="join", clock=ThreadsClock()) as manager,
    ):
        jobs = fill(manager)
        assert jobs["dead"].created_at == START
        assert times_of(manager, jobs) == right_times


@ERRORS
@pytest.mark.parametrize("is_owner_old", [True, False])
def test_processes_from_both_sides_of_a_correction_agree_on_ages(path, error, is_owner_old):
    clocks = [ThreadsClock(error), ThreadsClock()][:: 1 if is_owner_old else -1]
    with (
        QueueManager(path, share=True, clock=clocks[0]),
        QueueManager(path, share="join", clock=clocks[1]) as manager,
    ):
        fill(manager)
        for clock in clocks:
            clock.advance(hours=1)
        dead_letters = Queue("q", manager).dlq
        assert dead_letters.purge(older_than=2 * HOUR) == 0
        assert dead_letters.purge(newer_than=HOUR / 2) == 0
        assert dead_letters.purge(older_than=HOUR / 2, newer_than=2 * HOUR) == 1


@ERRORS
@pytest.mark.parametrize("is_owner_old", [True, False])
def test_events_and_workers_are_converted_but_not_the_applications_values(
    path, error, is_owner_old
):
    clocks = [ThreadsClock(error), ThreadsClock()][:: 1 if is_owner_old else -1]
    value = {"until_ms": 5, "event": ["a", "b", None, 1, 2, None]}
    events = SimpleQueue()
    with (
        QueueManager(path, share=True, clock=clocks[0]) as owner,
        QueueManager(path, share="join", clock=clocks[1]) as manager,
    ):
        queue = Queue("q", manager)
        QueueEvents(queue).on("pushed", events.put)
        job = queue.add("echo", value)
        assert events.get(timeout=TIMEOUT).timestamp == manager.now
        with Worker(Queue("q", owner), lambda job: job.data):
            assert job.result(TIMEOUT) == value
            assert [worker.started_at for worker in manager.workers.list()] == [manager.now]
        assert manager.stats().at == manager.now
        manager.push("dead", attempts=1)
        manager.fail(manager.pull("dead"), "refused")
        now_ms = clocks[1].timeline_ms()
        purge = partial(manager.backend.purge_dead_letters, "dead", ALL_JOBS)
        assert [purge(until_ms=now_ms - 1), purge(until_ms=now_ms)] == [0, 1]


def test_every_time_in_the_figures_of_a_message_is_converted():
    for cls in codec._CLASSES.values():
        if is_dataclass(cls) and cls.__module__.endswith(".figures"):
            times = {field.name for field in fields(cls) if "datetime" in str(field.type)}
            assert times == set(sent_times.TIMES.get(cls, ())), cls
            assert cls in sent_times.FIGURES


def test_jumps_change_no_delay_ttl_lock_or_limit_while_a_manager_is_open(path):
    clock = VirtualClock()
    with opened(path, clock) as manager:
        reminder, code = manager.push("later", delay=2 * DAY), manager.push("codes", ttl=HOUR)
        report = manager.push("reports", timeout=600)
        manager.pull("reports", lock_duration=600)
        clock.set_wall_clock(START + 3 * DAY)
        manager.run_pending()
        states = [job.refresh().state for job in (reminder, code, report)]
        assert states == ["delayed", "waiting", "active"]
        Queue("mail", manager).limits.set_rate_limit(1, per=1)
        manager.push("mail", backoff=1)
        manager.fail(manager.pull("mail"), "the server is busy")
        clock.set_wall_clock(START - HOUR)
        clock.advance(seconds=2)
        assert manager.pull("mail") is not None
