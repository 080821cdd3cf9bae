"""Schedulers and repeating jobs after restarts and crashes."""

from __future__ import annotations

import itertools
import sqlite3
import sys
import threading
import zoneinfo
from collections.abc import Iterator
from contextlib import closing, suppress
from datetime import datetime, timedelta, timezone
from importlib import resources
from pathlib import Path
from typing import Any

import pytest

from bunqueue_py import (
    Backoff,
    Deduplication,
    JobSpec,
    KeepJobs,
    ManagerConfig,
    Queue,
    QueueManager,
    Repeat,
    SqliteStorage,
)
from bunqueue_py.core.memory.ops.schedule import fire_due
from bunqueue_py.core.memory.shard.shard import CLOSED
from bunqueue_py.testing import Harness, SeededIds, VirtualClock
from tests.support.checks import check
from tests.support.faulty_disk import Disk
from tests.support.internals import memory_engine
from tests.support.storage_check import check_storage
from tests.support.waiting import TIMEOUT, until
from tests.threads.interruption import Trap

START = datetime(2030, 1, 1, tzinfo=timezone.utc)


def at(**parts: float) -> datetime:
    return START + timedelta(**parts)


class RestartableApp:
    """A manager on a file and a virtual clock, which can be closed, killed and opened again."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self.clock = VirtualClock()
        self.ids = SeededIds()
        self.open()

    def open(self) -> None:
        self.storage = SqliteStorage(self.path)
        self.manager = QueueManager(
            self.storage,
            clock=self.clock,
            background=False,
            config=ManagerConfig(shards=2),
            _ids=self.ids,
        )
        self.queue = Queue("q", self.manager)
        self.events: list[Any] = []
        self.manager.events.subscribe(self.events.append)

    def close(self) -> None:
        check(self.manager)
        check_storage(self.manager, str(self.path))
        self.manager.close()

    def kill(self) -> None:
        """A restart after a kill, which loses uncommitted changes."""
        for shard in memory_engine(self.manager).state.shards.shards:
            shard.status = CLOSED
        self.storage._session.writer.abandon()
        self.manager.close()

    def restart(self) -> None:
        self.close()
        self.open()

    def away(self, **parts: float) -> None:
        """Closes the manager, advances the clock, and reopens the manager."""
        self.close()
        self.clock.advance(**parts)
        self.open()
        self.manager.run_pending()

    def wait(self, **parts: float) -> None:
        self.clock.advance(**parts)
        self.manager.run_pending()

    def finish(self) -> int:
        jobs = self.manager.pull_batch("q", 1000)
        for job in jobs:
            self.manager.ack(job)
        return len(jobs)

    def events_of(self, kind: str) -> list[Any]:
        return [event for event in self.events if event.type == kind]


@pytest.fixture
def app(tmp_path: Path) -> Any:
    app = RestartableApp(tmp_path / "jobs.db")
    yield app
    app.close()


FULL: Any = {
    "priority": -5,
    "delay": 2.5,
    "attempts": 7,
    "backoff": Backoff.fixed(3, jitter=0),
    "timeout": 90.25,
    "ttl": 120,
    "deduplication": Deduplication("k", 60, "extend"),
    "group": "g",
    "group_limit": 4,
    "remove_on_complete": KeepJobs(3, 60.5),
    "remove_on_fail": True,
    "tags": ("a", "b"),
    "stack_trace_limit": 3,
    "stall_timeout": 12,
}


def test_a_restart_changes_nothing_of_a_scheduler(app: RestartableApp) -> None:
    app.queue.schedulers.upsert(
        "s",
        cron="*/5 * * * *",
        tz="Europe/Rome",
        limit=9,
        catch_up=True,
        skip_if_no_worker=False,
        prevent_overlap=False,
        job=JobSpec("x", {"d": (1, 2)}, **FULL),
    )
    app.queue.schedulers.upsert("e", every=7)
    app.wait(minutes=5)
    before = [repr(s) for s in app.queue.schedulers.list()]
    app.restart()
    assert [repr(s) for s in app.queue.schedulers.list()] == before
    assert app.finish() == 1  # The other scheduler's job is delayed.
    app.queue.schedulers.upsert("e", every=7)
    app.queue.schedulers.upsert(
        "s",
        cron="*/5 * * * *",
        tz="Europe/Rome",
        limit=9,
        catch_up=True,
        prevent_overlap=False,
        job=JobSpec("x", {"d": (1, 2)}, **FULL),
    )
    assert [repr(s) for s in app.queue.schedulers.list()] == before


@pytest.mark.slow
def test_a_period_longer_than_the_uptime_is_respected_over_restarts(app: RestartableApp) -> None:
    """The period is 7 days, and the process runs for one minute on each of 60 days."""
    done = 0
    for _ in range(60):
        app.queue.schedulers.upsert("s", every=7 * 86_400, catch_up=True)
        app.wait(minutes=1)
        done += app.finish()
        app.away(hours=23, minutes=59)
        done += app.finish()
    assert done == 8
    found = app.queue.schedulers.get("s")
    assert found is not None
    assert (found.runs, found.next_run_at) == (8, at(days=63))


@pytest.mark.parametrize("catch_up", [False, True])
@pytest.mark.parametrize("when", [{"every": 60}, {"cron": "* * * * *"}])
def test_runs_missed_while_closed_become_one_run_or_none(
    app: RestartableApp, when: Any, catch_up: bool
) -> None:
    app.queue.schedulers.upsert("s", catch_up=catch_up, **when)
    app.close()
    app.clock.advance(minutes=10, seconds=30)
    app.open()
    app.manager.run_pending()
    assert app.finish() == int(catch_up)
    (missed,) = app.events_of("cron_missed")
    assert (missed.count, missed.scheduler, missed.planned_at) == (10, "s", at(minutes=1))
    app.wait(seconds=30)
    assert app.finish() == 1


def test_after_three_years_closed_there_is_at_most_one_run(app: RestartableApp) -> None:
    app.queue.schedulers.upsert("s", every=1, catch_up=True)
    app.queue.schedulers.upsert("c", cron="* * * * * *", catch_up=True)
    app.away(days=3 * 365, milliseconds=500)
    assert app.finish() == 2
    assert sorted(event.count for event in app.events_of("cron_missed")) == [
        100,
        3 * 365 * 86_400,
    ]
    app.wait(milliseconds=500)
    assert app.finish() == 2


def test_a_clock_set_back_while_closed_does_not_delay_a_period(app: RestartableApp) -> None:
    app.queue.schedulers.upsert("s", every=3600)
    app.queue.schedulers.upsert("c", cron="0 * * * *")
    app.wait(hours=100)
    app.finish()
    app.close()
    app.clock = VirtualClock(at(hours=1, minutes=10))
    app.open()
    found = {s.id: s.next_run_at for s in app.queue.schedulers.list()}
    assert found["s"] == at(hours=2, minutes=10)
    # The cron scheduler waits, since it would repeat runs. After a day with the same date, it
    # assumes that the stored time was wrong, and plans its next run from the new time.
    assert found["c"] == at(hours=101)
    app.wait(hours=23)
    assert app.queue.schedulers.get("c").next_run_at == at(hours=101)
    app.wait(hours=1)
    assert app.queue.schedulers.get("c").next_run_at == at(hours=26)


def test_an_immediate_run_is_not_lost_by_a_restart_before_it(app: RestartableApp) -> None:
    app.queue.schedulers.upsert("s", every=3600, immediately=True)
    app.away(minutes=5)
    assert app.finish() == 1
    app.queue.schedulers.upsert("s", every=3600, immediately=True)
    app.manager.run_pending()
    assert app.finish() == 0


@pytest.mark.slow
def test_an_upsert_at_every_start_neither_delays_nor_repeats_runs(app: RestartableApp) -> None:
    done = 0
    for _ in range(60):
        for _ in range(3):
            app.queue.schedulers.upsert("s", every=1, immediately=True)
        app.wait(seconds=1)
        assert len(app.queue) <= 1
        done += app.finish()
        app.restart()
    assert done in (60, 61)


@pytest.mark.parametrize("attempts", [1, 2])
def test_a_blocked_time_outlasts_a_kill_during_the_blocking_job(app: RestartableApp, attempts):
    app.queue.schedulers.upsert("s", every=10, job=JobSpec("s", attempts=attempts))
    app.wait(seconds=10)
    app.manager.pull("q")
    app.wait(seconds=10)
    app.manager.flush()
    app.kill()
    app.open()
    app.wait(seconds=1)
    assert app.finish() == 1
    app.wait(seconds=1)
    app.finish()
    planned = [job.planned_at for job in app.queue.get_jobs()]
    assert sorted(planned) == [at(seconds=10), at(seconds=20)]


@pytest.mark.parametrize("is_committed", [False, True])
def test_a_job_for_missed_times_is_withdrawn_while_it_is_being_saved(
    app: RestartableApp, is_committed
):
    app.queue.schedulers.upsert("s", every=10)
    app.close()
    app.clock.advance(seconds=35)
    app.open()
    assert fire_due(memory_engine(app.manager).state, lambda queue: False, 1) == 1
    if is_committed:
        app.manager.flush()
    app.queue.schedulers.remove("s")
    app.wait(seconds=1)
    app.restart()
    assert app.queue.counts().total == 0


def test_a_prefetched_job_for_missed_times_is_withdrawn(tmp_path: Path) -> None:
    with Harness(tmp_path / "jobs.db") as h:
        h.queue("q").schedulers.upsert("purge", every=10)
        h.queue("q").add_bulk([("other", n) for n in range(50)])
    names = []

    def handler(job):
        names.append(job.name)
        if job.data == 49:
            h.queue("q").schedulers.remove("purge")

    with Harness(tmp_path / "jobs.db", start=at(seconds=35), seed=1) as h:
        h.advance(seconds=0)
        h.worker("q", handler)
        h.advance(seconds=1)
    assert names == ["other"] * 50


def test_prevent_overlap_counts_the_job_of_a_run_before_the_restart(app: RestartableApp) -> None:
    app.queue.schedulers.upsert("s", every=10)
    app.wait(seconds=10)
    app.restart()
    app.wait(seconds=10)
    found = app.queue.schedulers.get("s")
    assert found is not None
    assert (len(app.queue), found.runs, found.skipped) == (1, 1, 1)


def test_a_removed_scheduler_stays_removed(app: RestartableApp) -> None:
    app.queue.schedulers.upsert("s", every=10)
    app.restart()
    app.queue.schedulers.remove("s")
    app.restart()
    assert app.queue.schedulers.list() == []


# -- kills -----------------------------------------------------------------------------------------


class Killed(BaseException):
    """Simulates a kill of the process."""


@pytest.mark.slow
@pytest.mark.parametrize("when", [{"every": 60}, {"cron": "* * * * *", "tz": "Europe/Rome"}])
def test_a_kill_at_any_point_of_a_run_leaves_exactly_one_job(
    app: RestartableApp, when: Any
) -> None:
    """The job and the progress of its scheduler are one unit."""
    app.queue.schedulers.upsert("s", prevent_overlap=False, **when)
    app.manager.flush()
    jobs: set[str] = set()
    for slot in itertools.count(1):
        app.clock.advance(seconds=60)
        with suppress(Killed), Trap(90 * slot, Killed) as trap:
            app.manager.run_pending()
        app.kill()
        app.open()
        app.manager.run_pending()
        check(app.manager)
        jobs |= {job.id for job in app.queue.get_jobs()}
        found = app.queue.schedulers.get("s")
        assert found is not None
        assert (len(jobs), len(app.queue), found.runs) == (slot, slot, slot), trap.hit
        assert found.next_run_at == at(minutes=slot + 1)
        if trap.hit is None:
            break
    assert slot > 4


@pytest.mark.slow
def test_a_run_is_not_repeated_after_a_crash_even_if_its_job_was_deleted(tmp_path: Path) -> None:
    done = []
    with Harness(tmp_path / "jobs.db") as h:
        queue = h.queue("q")
        h.worker(queue, lambda job: done.append(h.now))
        spec = JobSpec("x", remove_on_complete=True)
        for round in range(200):
            queue.schedulers.upsert("s", every=1, job=spec)
            h.advance(seconds=1)
            if round % 20 == 0:
                h.crash_and_restart()
                queue.schedulers.upsert("s", every=1, job=spec)
    assert done == [at(seconds=n) for n in range(1, 201)]


def test_scheduled_jobs_that_are_removed_at_once_leave_the_file(app: RestartableApp) -> None:
    """The job's row is written before the job enters the queue, so its deletion must be written
    too."""
    removed: list[bool] = []
    app.manager.events.subscribe(
        lambda event: removed.append(app.manager.remove(event.job_id)), types="pushed"
    )
    app.queue.schedulers.upsert("s", every=10, job=JobSpec("x"))
    app.wait(seconds=10)
    assert removed == [True]
    app.manager.flush()
    app.restart()
    assert app.queue.counts().total == 0


def test_a_custom_id_taken_while_a_run_is_written_leaves_one_job(
    tmp_path: Path, disk: Disk
) -> None:
    path, found = tmp_path / "real.db", threading.Event()
    # With the default `max_lag`, a late add would wait for the commit that this test holds up.
    with QueueManager(SqliteStorage(path, max_lag=3600)) as manager:
        queue = Queue("q", manager)
        manager.events.subscribe(lambda event: found.set(), types="duplicated")
        disk.gate.clear()
        queue.schedulers.upsert("s", every=0.01, limit=1, job=JobSpec("x", custom_id="c"))
        until(lambda: queue.schedulers.list()[0].runs == 1, "it has fired")
        queue.add("first", custom_id="c")
        disk.gate.set()
        assert found.wait(TIMEOUT)
        assert [job.name for job in queue.get_jobs()] == ["first"]
    with QueueManager(path) as manager:
        assert [job.name for job in manager.get_jobs("q")] == ["first"]


def test_runs_are_added_after_the_disk_has_recovered(disk: Disk, app: RestartableApp) -> None:
    app.queue.schedulers.upsert("s", every=10)
    disk.fail()
    app.wait(seconds=10)
    assert len(app.queue) == 0
    app.wait(seconds=10)
    found = app.queue.schedulers.get("s")
    assert found is not None
    assert (found.runs, found.skipped) == (1, 1)
    disk.mend()
    app.wait(seconds=40)
    assert len(app.queue) == 1


# -- the contents of the file ----------------------------------------------------------------------


@pytest.mark.parametrize(
    "body", ["5", "[]", "{}", '{"timing": [0]}', '{"timing": ["* * * * *", "UTC"], "limit": -1}']
)
def test_a_damaged_scheduler_is_skipped(
    app: RestartableApp, caplog: pytest.LogCaptureFixture, body: str
) -> None:
    app.queue.schedulers.upsert("bad", every=10)
    app.queue.schedulers.upsert("good", every=10)
    app.close()
    with closing(sqlite3.connect(app.path)) as connection:
        connection.execute(
            "UPDATE rest SET body = ? WHERE kind = 'schedule' AND key = ?", (body, "q\0bad")
        )
        connection.commit()
    app.open()
    assert [s.id for s in app.queue.schedulers.list()] == ["good"]
    assert "cannot be parsed" in caplog.text
    with QueueManager.open_readonly(app.path, clock=app.clock) as view:
        assert [s.id for s in view.schedulers.list()] == ["good"]
    app.queue.schedulers.upsert("bad", every=10)


def test_without_the_extra_a_stored_cron_expression_is_listed_with_its_problem(
    app: RestartableApp, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    app.queue.schedulers.upsert("c", cron="* * * * *")
    app.queue.schedulers.upsert("e", every=10)
    app.close()
    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "cronsim", None)
        app.open()
        expression, period = app.queue.schedulers.list()
        assert "pip install 'bunqueue-py[cron]'" in str(expression.problem)
        assert "pip install 'bunqueue-py[cron]'" in caplog.text
        assert period.problem is None
        app.manager.close()
    app.open()
    assert [(s.id, s.problem) for s in app.queue.schedulers.list()] == [("c", None), ("e", None)]


@pytest.fixture
def home(tmp_path: Path) -> Iterator[Path]:
    """The file of a time zone `Custom/Home`, which this machine knows while the file is there."""
    folder, before = tmp_path / "zones", zoneinfo.TZPATH
    (folder / "Custom").mkdir(parents=True)
    (folder / "Custom" / "Home").write_bytes(
        resources.files("tzdata").joinpath("zoneinfo/Europe/Rome").read_bytes()
    )
    zoneinfo.reset_tzpath([str(folder), *before])
    yield folder / "Custom" / "Home"
    zoneinfo.reset_tzpath(before)
    zoneinfo.ZoneInfo.clear_cache(only_keys=["Custom/Home"])


def test_a_schedule_in_a_missing_time_zone_is_listed_and_runs_when_the_zone_is_installed(
    app: RestartableApp, home: Path
) -> None:
    app.queue.schedulers.upsert("s", cron="0 9 * * *", tz="Custom/Home", catch_up=False)
    app.queue.schedulers.upsert("done", cron="@daily", tz="Custom/Home", limit=1)
    app.wait(days=1)
    assert app.finish() == 2
    app.close()
    away = home.rename(home.with_name("Away"))
    zoneinfo.ZoneInfo.clear_cache(only_keys=["Custom/Home"])
    app.open()

    def missing_zone(manager: Any) -> list[bool]:
        found = {each.id: each for each in manager.schedulers.list()}
        assert found["s"].tz == "Custom/Home"
        return ["'Custom/Home'" in str(found["s"].problem), found["s"].next_run_at is None]

    assert missing_zone(app.manager) == [True, True]
    with QueueManager.open_readonly(app.path, clock=app.clock) as view:
        assert missing_zone(view) == [True, True]
    for _ in range(2):
        health = app.manager.health()
        assert not health.ok
        (problem,) = health.problems
        assert problem.startswith("scheduler 's' of queue 'q' does not run: tz must be")
        app.wait(days=1)
        assert len(app.queue) == 0
    # Setting the clock back recalculates all schedules. That is impossible for the scheduler
    # without a time zone, so it must keep reporting the same problem.
    app.clock.set_wall_clock(app.clock.now - timedelta(days=3))
    app.wait(minutes=1)
    app.clock.set_wall_clock(app.clock.now + timedelta(days=3))
    app.wait(minutes=1)
    assert app.manager.health().problems == (problem,)

    away.rename(home)
    app.wait(minutes=1)
    assert app.manager.health().ok
    assert missing_zone(app.manager) == [False, False]
    assert app.finish() == 0, "missed runs must not be caught up"
    app.wait(days=1)
    assert app.finish() == 1


def test_a_schedule_whose_time_zone_was_missing_continues_after_a_restart(
    app: RestartableApp, home: Path
) -> None:
    app.queue.schedulers.upsert("s", cron="0 9 * * *", tz="Custom/Home")
    (before,) = app.queue.schedulers.list()
    app.close()
    away = home.rename(home.with_name("Away"))
    zoneinfo.ZoneInfo.clear_cache(only_keys=["Custom/Home"])
    app.open()
    (here,) = app.queue.schedulers.list()
    assert here.problem is not None
    app.close()
    away.rename(home)
    app.open()
    (after,) = app.queue.schedulers.list()
    assert (after.next_run_at, after.problem) == (before.next_run_at, None)
    app.wait(days=1)
    assert app.finish() == 1


def test_a_read_only_view_shows_schedulers(app: RestartableApp) -> None:
    app.queue.schedulers.upsert("c", cron="0 9 * * *", tz="Europe/Rome", job=JobSpec("x", [1]))
    app.queue.schedulers.upsert("e", every=10, limit=3)
    app.wait(seconds=10)
    app.manager.flush()
    with QueueManager.open_readonly(app.path, clock=app.clock) as view:
        queue = Queue("q", view)
        assert [repr(s) for s in queue.schedulers.list()] == [
            repr(s) for s in app.queue.schedulers.list()
        ]
        assert queue.schedulers.preview("e", 9) == [at(seconds=20), at(seconds=30)]
        assert repr(queue.schedulers.get("c")) == repr(app.queue.schedulers.get("c"))
        assert queue.schedulers.get("none") is None
        assert view.cron.list("other") == []


def test_a_repeating_job_continues_after_a_restart_and_a_kill(app: RestartableApp) -> None:
    app.queue.add("x", [1], repeat=Repeat(every=60, limit=4), custom_id="c")
    for n in range(1, 5):
        app.restart()
        assert app.finish() == 1
        if n == 2:
            app.manager.flush()
            app.kill()
            app.open()
        app.wait(seconds=60)
    assert len(app.queue) == 0
    # Each run replaces the previous one, which has the same custom id.
    assert app.queue.counts().completed == 1


@pytest.mark.usefixtures("as_if_journaled")
def test_finishing_a_repeating_job_and_adding_its_next_run_are_written_together(
    disk: Disk, app: RestartableApp
) -> None:
    app.queue.add("x", repeat=Repeat(every=60), remove_on_complete=True)
    job = app.manager.pull("q")
    app.manager.flush()
    disk.fail()
    app.manager.ack(job)
    app.kill()
    disk.mend()
    app.open()
    app.wait(seconds=3600)
    assert app.finish() == 1
    assert [job.run_at for job in app.queue.get_jobs("delayed")] == [at(seconds=3660)]


def test_a_repeating_job_with_an_unreadable_expression_is_logged_and_ends(
    app: RestartableApp, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    app.queue.add("x", repeat=Repeat(cron="@daily"))
    app.close()
    monkeypatch.setitem(sys.modules, "cronsim", None)
    app.open()
    assert app.finish() == 1
    assert "no longer repeats" in caplog.text
    assert "pip install 'bunqueue-py[cron]'" in caplog.text
    assert len(app.queue) == 0
