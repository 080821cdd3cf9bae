"""`health()` reports work that makes no progress, whoever listens."""

import random

import pytest

from bunqueue_py import BatchOptions, ManagerConfig, Queue, QueueManager, RateLimit
from bunqueue_py.testing import VirtualClock, hang
from tests.support.dashboard import client


def found(manager):
    return {(each.reason, each.subject) for each in manager.health().findings}


def wait(manager, clock, minutes):
    for _ in range(minutes):
        clock.advance(minutes=1)
        manager.run_pending()


@pytest.mark.parametrize("options", [{}, {"delay": 30}, {"priority": 1}, {"group": "a"}], ids=str)
def test_an_idle_queue_is_a_problem_without_a_listener(manager, clock, options):
    manager.push("invoices", **options)
    wait(manager, clock, 4)
    assert manager.health().ok
    wait(manager, clock, 2)
    assert found(manager) == {("queue_idle", "invoices")}
    assert "'invoices'" in manager.health().problems[0]
    metrics = manager.metrics.render_prometheus().splitlines()
    assert {"bunqueue_healthy 0", 'bunqueue_health_findings{reason="queue_idle"} 1'} < set(metrics)
    manager.ack(manager.pull("invoices"))
    assert manager.health().ok
    assert "bunqueue_healthy 1" in manager.metrics.render_prometheus().splitlines()


@pytest.mark.parametrize("delay", [0, 30])
@pytest.mark.parametrize("hold", ["pause", "cool_down"])
def test_the_jobs_of_a_held_group_do_not_make_their_queue_idle(manager, queue, clock, hold, delay):
    queue.add("held", group="a", delay=delay)
    getattr(queue.groups["a"], hold)(*([3_600] if hold == "cool_down" else []))
    wait(manager, clock, 6)
    assert manager.health().ok
    queue.add("new", group="b")
    assert manager.health().ok
    wait(manager, clock, 6)
    assert found(manager) == {("queue_idle", queue.name)}


def test_a_queue_is_not_idle_right_after_a_long_job(manager, queue, clock):
    queue.add_bulk([("n", 1), ("n", 2)])
    job = manager.pull(queue, lock_duration=3_600)
    wait(manager, clock, 10)
    manager.ack(job)
    assert manager.health().ok


def test_a_worker_that_waits_for_its_own_rate_limit_is_no_problem(h):
    h.worker("q", lambda job: None, rate_limit=RateLimit(1, 3_600))
    h.manager.push_batch("q", [("n", 1), ("n", 2)])
    h.advance(minutes=30)
    assert (h.manager.counts("q").waiting, h.manager.health().problems) == (1, ())


def test_a_batch_that_fills_is_a_problem_only_after_its_max_wait(h):
    clock = h.manager._engine.clock  # The harness itself would start the batch at once.
    h.worker("q", lambda jobs: None, batch=BatchOptions(100, max_wait=3_600))
    h.manager.push("q")
    clock.advance(minutes=64)
    assert "queue_idle" not in dict(found(h.manager))
    clock.advance(minutes=2)
    assert ("queue_idle", "q") in found(h.manager)


@pytest.mark.parametrize("timing", [{"every": 3_600}, {"cron": "0 * * * *"}], ids=str)
def test_a_hung_job_that_blocks_its_schedule_is_named(h, timing):
    events = []
    h.manager.events.subscribe(events.append, types="health")
    h.manager.schedulers.upsert("chores", "backup", **timing)
    h.worker("chores", lambda job: hang())
    h.advance(minutes=230)
    assert h.manager.health().ok, "two runs were skipped"
    h.advance(minutes=20)
    (job,) = h.manager.get_jobs("chores", "active")
    (problem,) = h.manager.health().problems
    assert all(word in problem for word in ("'backup'", "'chores'", job.id))
    assert f"id={job.id}" in client(h.manager).get().text
    h.manager.pause("chores")
    assert h.manager.health().ok
    h.manager.resume("chores")
    job.cancel()
    h.advance(seconds=20)
    assert [e.reason for e in events if e.reason.startswith("schedule")] == [
        "schedule_blocked",
        "schedule_unblocked",
    ]


def test_a_slow_poller_is_a_problem_only_after_minutes(manager, clock):
    manager.schedulers.upsert("q", "poll", every=20)
    manager.schedulers.run_now("q", "poll")
    manager.pull("q", lock_duration=3_600)
    for seconds in range(20, 400, 20):
        clock.advance(seconds=20)
        manager.run_pending()
        assert manager.health().ok is (seconds < 320), seconds


@pytest.mark.parametrize("seed", range(5))
def test_listeners_change_no_report_and_hear_its_differences(seed):
    def history(listens):
        dice, clock, reports, heard = random.Random(seed), VirtualClock(), [], set()

        def hear(event):
            key = "queue_idle", event.subject
            (heard.add if event.reason == "queue_idle" else heard.remove)(key)

        config = ManagerConfig(queue_idle_after=100)
        with QueueManager(clock=clock, background=False, config=config) as manager:
            if listens:
                manager.events.subscribe(hear, types="health")
            for _ in range(60):
                queue = Queue(dice.choice("ab"), manager)
                match dice.choice(["add", "add", "run", "pause", "resume", "nothing"]):
                    case "add":
                        queue.add("n", delay=dice.choice([0, 90]))
                    case "run" if job := manager.pull(queue):
                        manager.ack(job)
                    case "pause" | "resume" as verb:
                        getattr(queue, verb)()
                for _ in range(6):
                    clock.advance(seconds=10)
                    manager.run_pending()
                reports.append(manager.health().findings)
                assert not listens or heard == found(manager)
        return reports

    assert history(listens=True) == history(listens=False)
    assert any(history(listens=False))
