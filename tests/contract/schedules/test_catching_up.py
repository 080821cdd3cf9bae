"""The jobs that make up for blocked or missed times, and what a new definition does to them."""

from datetime import timedelta

import pytest

from bunqueue_py import Deduplication, JobSpec

HOUR = 3600
HOURLY = [{"every": HOUR}, {"cron": "0 * * * *"}]


@pytest.fixture
def q(h):
    return h.queue("q")


@pytest.fixture
def hour(h):
    """Converts a time to the hours from the start of the test."""
    start = h.now
    return lambda time: (time - start) / timedelta(hours=1)


@pytest.fixture
def waiting(h, q, hour):
    """Returns the planned hour, the hour of creation and the data of each waiting job."""

    def read():
        h.advance(seconds=0)
        return [(hour(j.planned_at), hour(j.created_at), j.data) for j in q.get_jobs("waiting")]

    return read


def start(h):
    return h.manager.pull("q", lock_duration=100 * HOUR)


ENDINGS = {
    "completes": lambda manager, job: manager.ack(job),
    "fails": lambda manager, job: manager.fail(job, "no", unrecoverable=True),
    "is cancelled": lambda manager, job: job.cancel(),
    "is removed": lambda manager, job: manager.release(job, delay=HOUR) and job.remove(),
}


@pytest.mark.parametrize("timing", HOURLY)
@pytest.mark.parametrize("ending", ENDINGS)
def test_one_job_makes_up_for_the_blocked_times_when_the_blocker_ends(
    h, q, waiting, hour, timing, ending
):
    q.schedulers.upsert("s", **timing)
    h.advance(hours=1)
    blocker = start(h)
    h.advance(hours=3.5)
    assert waiting() == []
    assert hour(q.schedulers.get("s").next_run_at) == 5
    ENDINGS[ending](h.manager, blocker)
    assert waiting() == [(2, 4.5, None)]
    assert [hour(time) for time in q.schedulers.preview("s", 2)] == [5, 6]


@pytest.mark.parametrize("timing", HOURLY)
def test_a_blocker_that_has_not_started_makes_up_for_the_times_itself(h, q, waiting, timing):
    q.schedulers.upsert("s", **timing)
    h.advance(hours=1)
    job_id = q.schedulers.get("s").last_job_id
    h.advance(hours=3.5)
    assert waiting() == [(1, 4, None)]
    job = start(h)
    h.manager.ack(job)
    assert (job.id, waiting()) == (job_id, [])


@pytest.mark.parametrize("timing", [{"every": 60}, {"cron": "* * * * *"}])
def test_after_a_long_gap_the_creation_moves_to_the_latest_time(queue, clock, timing):
    first = queue.schedulers.upsert("s", **timing).next_run_at
    for seconds in (60, 400 * 86_400 + 59):
        clock.advance(seconds=seconds)
        queue.manager.run_pending()
    (job,) = queue.get_jobs()
    assert (job.planned_at, job.created_at) == (first, first + timedelta(days=400))


def test_the_ttl_of_a_job_that_stands_in_begins_again_but_not_that_of_its_key(h, q, waiting):
    key = Deduplication("k", ttl=1.25 * HOUR)
    q.schedulers.upsert("s", every=HOUR, job=JobSpec("s", ttl=1.5 * HOUR, deduplication=key))
    h.advance(hours=2.75)
    assert waiting() == [(1, 2, None)]
    assert not q.add("other", deduplication=Deduplication("k")).duplicate


@pytest.mark.parametrize("has_started", [False, True])
def test_without_catch_up_blocked_times_are_skipped(h, q, waiting, has_started):
    q.schedulers.upsert("s", every=HOUR, catch_up=False)
    h.advance(hours=1)
    job = start(h) if has_started else None
    h.advance(hours=2.5)
    job = job or start(h)
    h.manager.ack(job)
    assert (job.created_at, waiting()) == (job.planned_at, [])


def test_a_waiting_job_of_run_now_stands_in_for_later_times(h, q, waiting):
    q.schedulers.upsert("s", every=HOUR)
    h.advance(hours=0.5)
    q.schedulers.run_now("s")
    h.advance(hours=2)
    assert waiting() == [(0.5, 2, None)]


def test_a_job_of_run_now_does_not_hide_earlier_times(queue, clock):
    first = queue.schedulers.upsert("s", every=HOUR).next_run_at
    clock.advance(hours=3.5)
    queue.schedulers.run_now("s")
    queue.manager.run_pending()
    queue.manager.ack(queue.manager.pull(queue))
    queue.manager.run_pending()
    assert [job.planned_at for job in queue.get_jobs("waiting")] == [first]


def test_a_blocked_time_waits_for_the_end_of_a_pause(h, q, waiting):
    q.schedulers.upsert("s", cron="0 * * * *")
    h.advance(hours=1)
    blocker = start(h)
    h.advance(hours=1.5)
    q.schedulers.pause("s")
    h.manager.ack(blocker)
    assert waiting() == []
    q.schedulers.resume("s")
    assert waiting() == [(2, 2.5, None)]


def test_a_handler_that_outlasts_the_period_runs_back_to_back(h, q, hour):
    runs = []

    def slow(job):
        runs.append((hour(job.planned_at), hour(h.now)))
        h.advance(hours=1.5)

    q.schedulers.upsert("s", every=HOUR, limit=4)
    h.worker(q, slow)
    h.advance(hours=10)
    assert runs == [(1, 1), (2, 2.5), (3, 4), (5, 5.5)]


@pytest.fixture(params=["missed", "not yet noticed", "stood in", "blocked", "owed"])
def behind(request, queue, clock):
    """Leaves the hourly scheduler "s" at 4:30, in one of the ways in which its last run can have
    been that of 1:00. Returns a function that finishes the running job, if there is one."""
    manager = queue.manager
    queue.schedulers.upsert("s", cron="0 * * * *", job=JobSpec("s", "old"))
    clock.advance(hours=1)
    manager.run_pending()
    running = [manager.pull(queue, lock_duration=100 * HOUR)]
    if request.param not in ("blocked", "owed"):
        manager.ack(running.pop())
    if request.param in ("stood in", "not yet noticed"):
        clock.advance(hours=1)
        manager.run_pending()
        clock.advance(hours=2.5)
    else:
        clock.advance(hours=3.5)
    if request.param != "not yet noticed":
        manager.run_pending()
    if request.param == "owed":
        manager.ack(running.pop())

    def waiting():
        manager.run_pending()
        while running:
            manager.ack(running.pop())
            manager.run_pending()
        return [(j.planned_at.hour, j.name, j.data, j.priority) for j in queue.get_jobs()]

    return lambda: [job for job in waiting() if job[0] != 1]


def test_a_removed_schedule_is_not_made_up(queue, behind):
    queue.schedulers.remove("s")
    assert behind() == []


def test_a_schedule_is_made_up_with_its_new_job(queue, behind):
    queue.schedulers.upsert("s", cron="0 * * * *", job=JobSpec("renamed", "new", priority=3))
    assert behind() == [(2, "renamed", "new", 3)]
    assert queue.schedulers.get("s").runs == 2


@pytest.mark.parametrize(
    ("timing", "hours"),
    [
        ({"cron": "0 6 1 * *"}, []),
        ({"cron": "0 1 * * *"}, []),
        ({"cron": "30 1 * * *"}, [1.5]),
        ({"cron": "0 3 * * *"}, [3]),
        ({"every": 2 * HOUR}, [3]),
        ({"every": 4 * HOUR}, []),
    ],
)
def test_new_times_are_made_up_if_one_has_passed_since_the_last_run(queue, behind, timing, hours):
    queue.schedulers.upsert("s", **timing, job=JobSpec("s", "new"))
    behind()
    jobs = queue.get_jobs("waiting")
    assert [job.planned_at.hour + job.planned_at.minute / 60 for job in jobs] == hours
    assert all(job.data == "new" for job in jobs)


def test_a_limit_that_is_reached_ends_the_making_up(queue, behind):
    queue.schedulers.upsert("s", cron="0 * * * *", limit=1, job=JobSpec("s", "old"))
    assert behind() == []


def test_an_unchanged_definition_keeps_the_job(queue, behind):
    behind()
    before = [job.id for job in queue.get_jobs("waiting")]
    queue.schedulers.upsert("s", cron="0 * * * *", job=JobSpec("s", "old"))
    assert [job.id for job in queue.get_jobs("waiting")] == before != []


def test_a_job_that_has_started_is_not_withdrawn(queue, behind):
    behind()
    queue.manager.fail(queue.manager.pull(queue), "once more")
    queue.schedulers.remove("s")
    assert behind() == [(2, "s", "old", 0)]


def test_a_job_that_was_added_on_time_gets_the_new_data_once_it_stands_in(h, q, waiting):
    q.schedulers.upsert("s", every=HOUR, job=JobSpec("s", "old"))
    h.advance(hours=1.5)
    q.schedulers.upsert("s", every=HOUR, job=JobSpec("s", "new"))
    assert waiting() == [(1, 1, "old")]
    h.advance(hours=1)
    assert waiting() == [(1, 2, "new")]


def test_with_overlaps_only_the_job_for_missed_times_is_withdrawn(queue, clock):
    queue.schedulers.upsert("s", every=HOUR, prevent_overlap=False)
    for hours in (3, *[1] * 12):
        clock.advance(hours=hours)
        queue.manager.run_pending()
    queue.schedulers.remove("s")
    assert sorted(job.planned_at.hour for job in queue.get_jobs()) == list(range(4, 16))
