"""`task_overview`: counts and run times by job name."""

from datetime import timedelta

import pytest

from bunqueue_py import ManagerClosedError, Queue, QueueManager, TaskOverview, ValidationError
from bunqueue_py.core.engine import task_overview
from tests.support.internals import claim_with_prefetch


@pytest.fixture(params=["manager", "closed file"])
def through(request):
    return request.param


@pytest.fixture
def manager(through, path, clock):
    storage = None if through == "manager" else path
    with QueueManager(storage, clock=clock, background=False) as manager:
        yield manager


@pytest.fixture
def read(through, manager, path, clock):
    def read(queue=None):
        if through == "manager":
            return manager.task_overview(queue)
        manager.close()
        with QueueManager.open_readonly(path, clock=clock) as view:
            return view.task_overview(queue)

    return read


@pytest.fixture
def complete(manager, queue, clock):
    def complete(name, seconds):
        queue.add(name)
        clock.advance(seconds=1)
        job = manager.pull(queue.name)
        clock.advance(seconds=seconds)
        manager.ack(job)
        return manager.now

    return complete


@pytest.fixture
def fail_next(manager, queue, clock):
    def fail_next(seconds):
        job = manager.pull(queue.name)
        clock.advance(seconds=seconds)
        manager.fail(job, ConnectionError("no answer"))

    return fail_next


@pytest.mark.parametrize("paused", [False, True])
def test_states_are_grouped_as_in_status(manager, queue, clock, complete, read, paused):
    since = complete("mail", 2)
    queue.add("charge", attempts=1)
    manager.fail(manager.pull(queue.name), ValueError("declined"))
    first = queue.add("mail")
    clock.advance(seconds=3)
    queue.add("mail", priority=5)
    queue.add("mail", group="acme")
    queue.add("mail", delay=60)
    queue.add("mail", run_at=manager.now + timedelta(hours=1), priority=1)
    queue.add("mail", depends_on=[first.id])
    if paused:
        queue.pause()
    assert read() == [
        TaskOverview(queue.name, "charge", 0, 0, 0, 0, 1, None, None, None, 0, since, False),
        TaskOverview(queue.name, "mail", 3, 0, 3, 1, 0, 3, 2, 2, 2, since, False),
    ]


def test_a_running_job_has_no_run_time_yet(manager, queue):
    queue.add("mail")
    manager.pull(queue.name)
    (row,) = manager.task_overview()
    assert (row.running, row.waiting, row.run_p50, row.since) == (1, 0, None, None)


def test_a_delayed_job_waits_from_the_time_when_it_is_due(manager, queue, clock, read):
    queue.add("a", delay=10)
    queue.add("b", delay=20, priority=1)
    queue.add("c", run_at=manager.now + timedelta(seconds=25))
    clock.advance(seconds=30)
    rows = [(row.waiting, row.later, row.oldest) for row in read()]
    assert rows == [(1, 0, 20), (1, 0, 10), (1, 0, 5)]


def test_run_times_are_those_of_the_completed_jobs(complete, read):
    ends = [complete("resize", seconds) for seconds in [9, 4, *[1, 0.5] * 9]]
    (row,) = read()
    assert (row.completed, row.run_p50, row.run_p95, row.run_total) == (20, 1, 4, 26.5)
    assert row.since == ends[0]


def test_the_total_includes_the_failed_attempts_of_jobs_in_every_state(
    manager, queue, clock, fail_next, read
):
    queue.add("recovered", backoff=0)
    fail_next(4)
    fail_next(2)
    job = manager.pull(queue.name)
    clock.advance(seconds=1)
    manager.ack(job)
    for _ in range(2):
        queue.add("dead", attempts=1)
        fail_next(3)
        queue.add("later", backoff=600)
        fail_next(4)
    queue.add("waiting", backoff=0)
    fail_next(5)
    assert [(row.name, row.run_p95, row.run_total) for row in read()] == [
        ("dead", None, 6),
        ("later", None, 8),
        ("recovered", 1, 7),
        ("waiting", None, 5),
    ]


def test_dead_letters_from_before_the_covered_period_add_no_time(queue, complete, fail_next, read):
    queue.add("sync", attempts=1)
    fail_next(20)
    complete("mail", 1)
    queue.add("sync", attempts=1)
    fail_next(3)
    assert [(row.dead, row.run_total) for row in read()] == [(0, 1), (2, 3)]


def test_all_dead_letters_add_time_if_no_completed_job_is_kept(queue, fail_next, read):
    queue.add("sync", attempts=1)
    fail_next(20)
    assert read()[0].run_total == 20


def test_stalls_and_very_short_failed_attempts_add_no_time(manager, queue, clock, fail_next, read):
    job = queue.add("sync", backoff=0)
    fail_next(0.05)
    manager.pull(queue.name, lock_duration=10)
    clock.advance(seconds=60)
    manager.run_pending()
    assert [attempt.reason for attempt in job.refresh().failed_attempts] == ["unknown", "stalled"]
    assert read()[0].run_total == 0


def test_the_time_of_a_prefetched_batch_counts_once(manager, queue, clock, read):
    queue.add_bulk([("ping", n) for n in range(20)])
    # Claim the jobs as a worker would. A real worker needs threads, which cannot run on the virtual
    # clock.
    engine = manager.backend
    jobs = claim_with_prefetch(engine, queue.name, 20, holder="worker", timeout_ms=0)
    clock.advance(seconds=0.02)
    for job in jobs:
        manager.ack(job)
    (row,) = read()
    assert (row.completed, row.run_total) == (20, 0.02)


def test_longer_runs_in_parallel_count_in_full(manager, queue, clock, read):
    queue.add_bulk([("fetch", n) for n in range(4)])
    jobs = manager.pull_batch(queue.name, 4)
    clock.advance(seconds=0.05)
    for job in jobs:
        manager.ack(job)
    assert read()[0].run_total == 0.2


def test_rows_are_sorted_and_names_stay_text(manager, read):
    names = ["Z", "a'; -- $.job $1 %s", 'b"<i>\\\n', "null", "é🙂"]
    for queue in ("b", "a"):
        Queue(queue, manager).add_bulk([(name, None) for name in reversed(names)])
    expected = [(queue, name) for queue in "ab" for name in names]
    assert [(row.queue, row.name) for row in read()] == expected
    assert [(row.queue, row.name) for row in read("b")] == expected[5:]
    assert read("missing") == []


def test_only_a_queue_with_too_many_jobs_is_partial(
    manager, queue, clock, complete, read, monkeypatch
):
    monkeypatch.setattr(task_overview, "MAX_JOBS", 2)
    ends = [complete("mail", seconds) for seconds in (9, 1, 2)]
    for _ in range(3):
        queue.add("mail")
        clock.advance(seconds=1)
    for delay in (0, 0, 60, 60):
        Queue("zfull", manager).add("mail", delay=delay)
    cut, full = read()
    assert (cut.partial, cut.waiting, cut.oldest) == (True, 2, 3)
    assert (cut.completed, cut.run_total, cut.since) == (2, 3, ends[1])
    assert (full.partial, full.waiting, full.later) == (False, 2, 2)


def test_the_rarest_of_very_many_names_share_a_row(queue, complete, read):
    complete("report 1", 1)
    complete("report 2", 3)
    queue.add_bulk([(f"import {n}", None) for n in range(1_004)] + [("zip", None)] * 2)
    *named, others = read()
    assert (len(named), named[-1].name, named[-1].waiting) == (1_000, "zip", 2)
    assert (others.name, others.waiting, others.completed, others.run_total) == (None, 5, 2, 4)
    assert not others.partial


def test_a_bad_name_and_a_closed_manager_are_refused(manager):
    with pytest.raises(ValidationError):
        manager.task_overview(3)
    manager.close()
    with pytest.raises(ManagerClosedError):
        manager.task_overview()


@pytest.mark.not_on("shared", reason="the owner has the real clock")
def test_short_jobs_that_cannot_be_prefetched_count_in_full(manager, clock):
    for _ in range(10):
        manager.push("q", name="fetch", timeout=30)
    running = [manager.pull("q") for _ in range(10)]
    clock.advance(seconds=0.02)
    for job in running:
        manager.ack(job)
    assert manager.task_overview("q")[0].run_total == 0.2
