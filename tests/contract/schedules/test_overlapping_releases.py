"""The schedules of periodic tasks while workers of two releases run side by side."""

import itertools
import socket
import threading
from datetime import timedelta

import pytest

from bunqueue_py import QueueManager, StorageError, Tasks
from bunqueue_py.testing import hang
from tests.support.dashboard import client
from tests.support.waiting import until

HOUR = {"every": 3600}


def tick():
    pass


def release(h, *queues, is_global=True, manager=None, file="shop.py", **schedules):
    """Starts the workers of a release, by default in a process of their own."""
    module = {"__file__": file, "Tasks": Tasks, "manager": manager or h.join()}
    exec("tasks = Tasks(manager, queue='q')", module)
    tasks = module["tasks"] if is_global else module.pop("tasks")
    tasks.task(tick)
    for name, options in schedules.items():
        tasks.periodic(name=name, **options)(tick)
    return tasks.workers(*queues).start()


def stored(h):
    running = [each for each in h.manager.schedulers.list() if not each.suspended]
    return {each.id.removeprefix("code:"): each.every for each in running}


RELEASES = {
    "old": {"removed": HOUR, "changed": {"every": 600}},
    "new": {"added": HOUR, "changed": {"every": 900}, "elsewhere": {**HOUR, "queue": "r"}},
}


@pytest.mark.parametrize(("first", "second"), list(itertools.permutations(RELEASES)))
@pytest.mark.parametrize("remaining", RELEASES)
def test_the_schedules_become_those_of_the_release_that_remains(h, first, second, remaining):
    workers = {name: release(h, **RELEASES[name]) for name in (first, second)}
    overlap = {"added": 3600, "removed": 3600, "elsewhere": 3600}
    overlap["changed"] = RELEASES[first]["changed"]["every"]
    for _ in range(3):
        assert stored(h) == overlap
        h.advance(seconds=11)
    del workers[remaining]
    workers.popitem()[1].close()
    h.advance(seconds=30)
    assert stored(h) == {name: each["every"] for name, each in RELEASES[remaining].items()}


def test_several_workers_of_one_release_do_not_wait_for_each_other(h):
    old = release(h, removed=HOUR, changed={**HOUR, "attempts": 2})
    for _ in range(2):
        release(h, changed={**HOUR, "attempts": 5})
    old.close()
    h.advance(seconds=30)
    assert [each.job.options["attempts"] for each in h.manager.schedulers.list()] == [5]


def test_workers_that_load_one_release_from_two_modules_do_not_rewrite_its_schedules(h):
    release(h, report={**HOUR, "tags": ["mail"]})
    second = release(h, file="main.py", report={**HOUR, "tags": ["mail"]})
    before = [each.job.options for each in h.manager.schedulers.list()]
    # Only the first workers may run the next check of the schedules. If they wrongly rewrote a
    # schedule, the second workers would change it back and so hide the bug.
    second.close()
    h.advance(seconds=30)
    assert [each.job.options for each in h.manager.schedulers.list()] == before


def test_a_pause_survives_the_start_of_another_release(h):
    release(h, added=HOUR)
    h.manager.schedulers.pause("q", "code:added")
    old = release(h)
    h.advance(seconds=30)
    old.close()
    h.advance(seconds=30)
    assert h.manager.schedulers.get("q", "code:added").paused


def test_a_change_that_had_to_wait_runs_immediately_once(h):
    old = release(h, report={"every": 600, "immediately": True})
    for _ in range(2):
        release(h, report={"every": 900, "immediately": True})
    release(h, report={"every": 600, "immediately": True}).close()
    h.advance(seconds=30)
    assert len(h.added("q", "report")) == 1
    old.close()
    h.advance(seconds=60)
    assert len(h.added("q", "report")) == 2


@pytest.mark.parametrize("damage", ["removed", "changed"])
def test_a_restored_schedule_does_not_run_immediately(h, damage):
    release(h, report={**HOUR, "immediately": True})
    h.run_until_idle()
    if damage == "removed":
        h.manager.schedulers.remove("q", "code:report")
    else:
        h.manager.schedulers.upsert("q", "code:report", every=600)
    h.advance(seconds=30)
    (scheduler,) = h.manager.schedulers.list()
    assert (scheduler.every, scheduler.immediately) == (3600, True)
    assert len(h.added("q", "report")) == 1


def test_workers_for_named_queues_leave_other_queues_alone(h):
    release(h, here=HOUR, there={**HOUR, "queue": "r"}).close()
    release(h, "q", other={**HOUR, "queue": "r"})
    h.advance(seconds=30)
    assert stored(h) == {"there": 3600}


@pytest.mark.parametrize(
    ("file", "queues", "is_kept"),
    [("shop.py", (), False), ("mailer.py", (), True), ("shop.py", ("q",), True)],
)
def test_a_service_with_the_same_import_path_is_told_why_a_schedule_is_suspended(
    h, caplog, file, queues, is_kept
):
    release(h, digest={**HOUR, "queue": "mail"}, file=file).close()
    release(h, *queues)
    assert ("digest" in stored(h)) is is_kept
    h.advance(seconds=30)
    assert caplog.text.count("is suspended until") == (0 if is_kept else 1)


@pytest.mark.parametrize("is_paused", [False, True])
def test_a_suspended_schedule_is_listed_and_makes_no_job(h, is_paused):
    release(h, digest={**HOUR, "queue": "mail"}).close()
    if is_paused:
        h.manager.schedulers.pause("mail", "code:digest")
    release(h).close()
    h.advance(hours=3)
    (found,) = h.manager.schedulers.list()
    assert (found.suspended, found.paused, found.every) == (True, is_paused, 3600)
    assert (found.next_run_at, h.manager.schedulers.preview("mail", found.id, 1)) == (None, [])
    assert ">suspended" in client(h.manager).get("?page=schedules").text
    h.manager.schedulers.resume("mail", found.id)
    h.advance(hours=3)
    assert h.added("mail") == []


@pytest.mark.parametrize("timing", [HOUR, {"cron": "0 * * * *"}])
@pytest.mark.parametrize(("options", "made_up"), [({}, 1), ({"catch_up": False}, 0)])
def test_a_suspended_schedule_goes_on_as_after_downtime(h, timing, options, made_up):
    start = h.now
    digest = {**timing, **options, "queue": "mail"}
    release(h, digest=digest).close()
    release(h).close()
    h.advance(hours=3, minutes=30)
    release(h, digest=digest)
    h.run_until_idle()
    (found,) = h.manager.schedulers.list()
    assert (found.suspended, found.next_run_at) == (False, start + timedelta(hours=4))
    assert [job.planned_at for job in h.added("mail")] == [start + timedelta(hours=1)] * made_up


def test_a_pause_outlasts_a_suspension(h):
    release(h, digest={**HOUR, "queue": "mail"}).close()
    h.manager.schedulers.pause("mail", "code:digest")
    release(h).close()
    release(h, digest={**HOUR, "queue": "mail"})
    (found,) = h.manager.schedulers.list()
    assert (found.suspended, found.paused) == (False, True)


def test_a_worker_ends_a_suspension_although_another_release_serves_the_queue(h):
    release(h, "mail", other={**HOUR, "queue": "mail"}, digest={**HOUR, "queue": "mail"})
    h.manager.backend.suspend_schedule("mail", "code:digest")
    release(h, "mail", digest={**HOUR, "queue": "mail"})
    assert "digest" in stored(h)


@pytest.mark.not_on("shared", reason="a connected worker stays listed after lose_worker")
def test_the_schedules_of_a_killed_worker_are_replaced_within_30_seconds(h):
    (old,) = release(h, manager=h.manager, removed=HOUR, changed=HOUR)
    release(h, changed={"every": 600})
    h.advance(seconds=121)
    h.lose_worker(old)
    h.advance(seconds=15)
    assert stored(h) == {"removed": 3600, "changed": 3600}
    h.advance(seconds=14)
    assert stored(h) == {"changed": 600}


def test_a_worker_with_a_long_job_keeps_its_schedules(h):
    tasks = Tasks(h.manager, queue="q")

    @tasks.periodic(name="long", immediately=True, **HOUR)
    def long():
        return hang()

    tasks.workers(lock_duration=600).start()
    h.run_until_idle()
    release(h)
    h.manager.schedulers.pause("q", "code:long")
    h.advance(seconds=60)
    assert h.manager.counts("q").active == 1
    assert h.manager.schedulers.get("q", "code:long").paused


def test_the_checks_before_an_outage_confirm_no_removal_after_it(h, monkeypatch):
    def unreachable(prefix):
        raise StorageError("the server does not answer")

    old = release(h, removed=HOUR)
    release(h, manager=h.manager)
    old.close()
    h.advance(seconds=5)
    with monkeypatch.context() as patch, pytest.raises(StorageError):
        patch.setattr(h.manager.backend, "schedules_with_prefix", unreachable)
        h.advance(seconds=5)
    h.advance(seconds=5)
    assert stored(h) == {"removed": 3600}
    h.advance(seconds=5)
    assert stored(h) == {}


def test_a_schedule_is_not_removed_before_its_workers_are_listed(h):
    release(h)
    h.advance(seconds=4)
    release(h, added=HOUR).close()
    h.advance(seconds=4)
    assert stored(h) == {"added": 3600}


@pytest.mark.parametrize(("host", "kept"), [("another-machine", {"removed": 3600}), (None, {})])
def test_a_worker_that_may_have_an_older_library_prevents_only_removals(h, monkeypatch, host, kept):
    release(h, removed=HOUR, changed=HOUR).close()
    plain = h.worker("q", lambda job: None)
    if host is not None:
        monkeypatch.setattr(socket, "gethostname", lambda: host)
    release(h, changed={"every": 600})
    h.advance(seconds=30)
    assert stored(h) == {"changed": 600, **kept}
    plain.close()
    h.advance(seconds=30)
    assert stored(h) == {"changed": 600}


@pytest.mark.parametrize("is_global", [True, False])
def test_a_scheduled_job_waits_for_a_worker_that_has_its_task(h, is_global):
    old = release(h, is_global=is_global)
    release(h, is_global=is_global, added={**HOUR, "immediately": True})
    h.queue("q").add("added", {})
    h.advance(seconds=5)
    old.close()
    h.advance(seconds=5)
    jobs = {job.id: h.manager.get_job(job.id) for job in h.added("q", "added")}
    assert [(job.state, job.failed_attempts) for job in jobs.values()] == [("completed", [])] * 2


@pytest.mark.slow
def test_a_scheduled_job_that_no_worker_knows_fails_after_five_minutes(h):
    release(h)
    release(h, added={**HOUR, "immediately": True}).close()
    h.advance(seconds=290)
    (job,) = h.added("q", "added")
    assert h.manager.get_job(job.id).state == "delayed"
    h.advance(seconds=60, raise_errors=False)
    assert h.manager.get_job(job.id).state == "failed"


@pytest.mark.slow
def test_a_scheduled_job_waits_for_as_long_as_the_releases_overlap(h):
    release(h)
    (new,) = release(h, added={**HOUR, "immediately": True})
    new.pause()
    h.advance(seconds=400)
    (job,) = h.added("q", "added")
    assert h.manager.get_job(job.id).state == "delayed"


def test_a_thread_restores_schedules_until_the_last_worker_has_closed(monkeypatch):
    monkeypatch.setattr("bunqueue_py.tasks.schedules.CHECK_MS", 10)
    with QueueManager() as manager:
        tasks = Tasks(manager, queue="q")
        tasks.task(queue="r")(tick)
        tasks.periodic(**HOUR)(tick)
        with tasks.workers() as (of_r, _):
            of_r.close()
            manager.schedulers.remove("q", "code:tick")
            until(manager.schedulers.list, "the restored schedule")
        assert not any("upkeep" in thread.name for thread in threading.enumerate())


@pytest.mark.parametrize("new_worker_starts", [True, False])
def test_a_failure_call_waits_for_a_worker_that_knows_it(h, new_worker_starts):
    def export():
        raise OSError("no space")

    reported = []
    old = Tasks(h.manager, attempts=1)
    old.task(export)
    new = Tasks(h.manager, attempts=1)
    job = new.task(on_failure=reported.append)(export).delay()
    with old.workers():
        h.advance(seconds=200 if new_worker_starts else 400, raise_errors=False)
    dead = {each.name for each in h.queue("default").get_jobs(["failed"])}
    if new_worker_starts:
        assert dead == {"export"}
        with new.workers():
            h.advance(seconds=60)
        assert [each.id for each in reported] == [job.id]
    else:
        assert dead == {"export", "export.on_failure"}
