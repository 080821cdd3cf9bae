"""Which runs a scheduler keeps across downtime, pauses and changes of its times."""

from datetime import timedelta

import pytest

from bunqueue_py import Tasks

HOUR = 3600
HOURLY = [{"every": HOUR}, {"cron": "0 * * * *"}]


@pytest.fixture
def schedulers(h):
    return h.queue("q").schedulers


@pytest.fixture
def hours(h):
    """Gets, for each run, the hours from the start of the test."""
    start, seen = h.now, []
    h.worker("q", lambda job: seen.append((job.now - start) / timedelta(hours=1)))
    return seen


def test_every_way_to_declare_a_schedule_catches_up(h, schedulers):
    tasks = Tasks(h.manager, queue="q")

    @tasks.periodic(every=HOUR)
    def tick():
        pass

    tasks.schedule("declared", tick, every=HOUR)
    schedulers.upsert("of the queue", every=HOUR)
    h.manager.schedulers.upsert("q", "of the manager", every=HOUR)
    with tasks.workers():
        assert [each.catch_up for each in schedulers.list()] == [True] * 4


@pytest.mark.parametrize("timing", HOURLY)
def test_a_pause_between_two_runs_changes_no_time(h, schedulers, hours, timing):
    schedulers.upsert("s", **timing)
    for _ in range(3):
        h.advance(minutes=20)
        schedulers.pause("s")
        h.advance(minutes=10)
        schedulers.resume("s")
        h.advance(minutes=30)
    assert hours == [1, 2, 3]


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"cron": "0 * * * *"}, [3]),
        ({"every": HOUR}, [2.5, 3]),
        ({"every": HOUR, "catch_up": False}, [3]),
    ],
)
def test_only_an_interval_makes_up_for_a_time_in_a_pause(h, schedulers, hours, options, expected):
    schedulers.upsert("s", **options)
    schedulers.pause("s")
    h.advance(hours=2.5)
    schedulers.resume("s")
    h.advance(minutes=45)
    assert hours == expected


@pytest.mark.parametrize("timing", HOURLY)
def test_a_pause_keeps_a_run_that_was_overdue_before_it(queue, clock, timing):
    queue.schedulers.upsert("s", **timing)
    clock.advance(minutes=90)
    queue.schedulers.pause("s")
    queue.schedulers.resume("s")
    queue.manager.run_pending()
    assert len(queue) == 1


def test_new_times_do_not_repeat_the_times_for_which_a_job_has_stood_in(h, schedulers):
    schedulers.upsert("s", every=HOUR)
    h.advance(hours=3.5)
    h.manager.ack(h.manager.pull("q"))
    schedulers.upsert("s", every=2 * HOUR)
    h.advance(hours=1)
    assert (schedulers.get("s").runs, schedulers.get("s").skipped) == (1, 2)


@pytest.mark.parametrize(
    ("changed_at", "options", "expected"),
    [
        (3, {}, [5, 10, 15]),
        (6, {}, [6, 11, 16]),
        (13, {}, [7, 13]),
        (3, {"immediately": True}, [3, 5, 10, 15]),
        (6, {"immediately": True}, [6, 11, 16]),
    ],
)
def test_a_shorter_interval_never_postpones_the_next_run(
    h, schedulers, hours, changed_at, options, expected
):
    schedulers.upsert("s", every=7 * HOUR)
    h.advance(hours=changed_at)
    schedulers.upsert("s", every=5 * HOUR, **options)
    h.advance(hours=17 - changed_at)
    assert hours == expected


@pytest.mark.parametrize("old", HOURLY)
@pytest.mark.parametrize("new", [{"every": 2 * HOUR}, {"cron": "0 2,4 * * *"}])
@pytest.mark.parametrize("immediately", [False, True])
def test_new_times_keep_an_overdue_run_if_one_has_passed(queue, clock, old, new, immediately):
    start = clock.now
    queue.schedulers.upsert("s", **old)
    clock.advance(hours=3)
    queue.schedulers.upsert("s", **new, immediately=immediately)
    queue.manager.run_pending()
    assert [job.planned_at for job in queue.get_jobs()] == [start + timedelta(hours=2)]
    assert queue.schedulers.get("s").next_run_at == start + timedelta(hours=4)
