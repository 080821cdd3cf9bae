"""Repeating jobs: each success schedules the next run."""

from __future__ import annotations

from datetime import datetime, timedelta, timezone
from itertools import count
from typing import Any

import pytest

from bunqueue_py import (
    Ack,
    CronError,
    Deduplication,
    Job,
    JobNotFoundError,
    JobSpec,
    Queue,
    Repeat,
    ValidationError,
)
from bunqueue_py.core.engine import repeating_jobs
from tests.support.checks import check

START = datetime(2030, 1, 1, tzinfo=timezone.utc)


def at(**parts: float) -> datetime:
    return START + timedelta(**parts)


def wait(queue: Queue, **parts: float) -> None:
    manager: Any = queue.manager
    manager.backend.clock.advance(**parts)
    manager.run_pending()
    check(manager)


def run(queue: Queue) -> Job | None:
    manager: Any = queue.manager
    job = manager.pull(queue)
    if job is not None:
        assert manager.ack(job, "done").applied
        check(manager)
    return job  # type: ignore[no-any-return]


def next_at(queue: Queue) -> datetime | None:
    pending = queue.get_jobs(("waiting", "delayed", "prioritized"))
    assert len(pending) <= 1
    return pending[0].run_at if pending else None


def test_each_success_schedules_the_next_run_at_the_regular_interval(queue: Queue) -> None:
    first = queue.add("x", {"n": 1}, repeat=Repeat(every=60), priority=3, tags=["t"], group="g")
    wait(queue, seconds=10)
    assert run(queue) == first
    assert next_at(queue) == at(seconds=60)
    assert run(queue) is None
    wait(queue, seconds=50)
    second = run(queue)
    assert second is not None
    assert second != first
    for attribute in ("name", "data", "priority", "tags", "group", "max_attempts"):
        assert getattr(second, attribute) == getattr(first, attribute)
    wait(queue, seconds=185)  # This is more than three periods.
    assert run(queue) is not None
    assert next_at(queue) == at(seconds=300)


def test_the_limit_counts_all_runs(queue: Queue) -> None:
    queue.add("x", repeat=Repeat(every=10, limit=3))
    done = 0
    for _ in range(6):
        done += run(queue) is not None
        wait(queue, seconds=10)
    assert done == 3
    assert queue.counts().total == 3
    queue.add("y", repeat=Repeat(every=10, limit=1))
    assert run(queue) is not None
    assert next_at(queue) is None


def test_a_wall_clock_set_back_during_a_run_does_not_repeat_the_run(queue: Queue) -> None:
    manager: Any = queue.manager
    queue.add("x", repeat=Repeat(cron="0 * * * *"))
    run(queue)
    wait(queue, hours=1)
    job = manager.pull(queue)
    manager.backend.clock.set_wall_clock(at(minutes=10))
    assert manager.ack(job).applied
    assert next_at(queue) == at(hours=2)


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_a_cron_expression_follows_the_wall_clock(queue: Queue) -> None:
    queue.add("x", repeat=Repeat(cron="0 9 * * *", tz="Asia/Kathmandu"))
    assert run(queue) is None
    assert next_at(queue) == at(hours=3, minutes=15)
    clock: Any = queue.manager.backend.clock  # type: ignore[attr-defined]
    clock.set_wall_clock(at(hours=3, minutes=15))
    assert run(queue) is not None
    assert next_at(queue) == at(days=1, hours=3, minutes=15)


def test_no_run_comes_before_start_or_after_end(queue: Queue) -> None:
    bounds = Repeat(every=60, start=at(seconds=30), end=at(seconds=150))
    queue.add("x", repeat=bounds)
    assert run(queue) is None
    fired = []
    for _ in range(20):
        wait(queue, seconds=15)
        if run(queue) is not None:
            fired.append(queue.manager.now)
    assert fired == [at(seconds=30), at(seconds=90), at(seconds=150)]
    with pytest.raises(ValidationError, match="repeat: end must not be before the first run"):
        queue.add("x", delay=3600, repeat=Repeat(every=5, end=at(seconds=1000)))
    queue.add("late", delay=900, repeat=Repeat(every=5, start=at(seconds=320)))
    assert next_at(queue) == at(seconds=1200)


def test_a_series_counts_its_periods_from_run_at(queue: Queue) -> None:
    queue.add("x", repeat=Repeat(every=60), run_at=at(seconds=25))
    wait(queue, seconds=30)
    assert run(queue) is not None
    assert next_at(queue) == at(seconds=85)


def test_a_retried_failure_schedules_one_next_run_and_a_final_failure_none(queue: Queue) -> None:
    manager: Any = queue.manager
    queue.add("x", repeat=Repeat(every=60), attempts=2, backoff=0)
    manager.fail(manager.pull(queue), "no")
    assert len(queue) == 1
    assert run(queue) is not None
    assert next_at(queue) == at(seconds=60)
    wait(queue, seconds=60)
    manager.fail(manager.pull(queue), "no", unrecoverable=True)
    assert len(queue) == 0
    (letter,) = queue.dlq.entries()
    letter.job.retry()
    assert run(queue) is not None
    assert next_at(queue) == at(seconds=120)


@pytest.mark.parametrize("keep", [True, False])
def test_the_next_run_keeps_custom_id_and_deduplication_key(queue: Queue, keep: bool) -> None:
    queue.add(
        "x",
        {"big": "y" * 9000},
        repeat=Repeat(every=60),
        custom_id="c",
        deduplication=Deduplication("k"),
        remove_on_complete=not keep,
    )
    for _ in range(3):
        first = run(queue)
        assert first is not None
        (following,) = queue.get_jobs("delayed")
        assert following.data == {"big": "y" * 9000}
        assert queue.get_job(custom_id="c") == following
        assert queue.deduplication.owner("k") == following.id
        assert first.result() == "done"
        wait(queue, seconds=60)
    with pytest.raises(ValidationError, match="repeat cannot be combined with hold='ttl'"):
        queue.add("y", repeat=Repeat(every=5), deduplication=Deduplication("z", 5, hold="ttl"))


def test_the_key_of_the_next_run_has_the_same_ttl(queue: Queue) -> None:
    queue.add("x", repeat=Repeat(every=60), deduplication=Deduplication("k", 20))
    wait(queue, seconds=15)
    run(queue)
    (following,) = queue.get_jobs("delayed")
    wait(queue, seconds=19)
    assert queue.deduplication.owner("k") == following.id
    wait(queue, seconds=1)
    assert queue.deduplication.owner("k") is None


def test_a_batch_of_acks_schedules_the_next_run_of_each_job(queue: Queue) -> None:
    manager: Any = queue.manager
    queue.add_bulk([JobSpec(str(i), repeat=Repeat(every=10 + i)) for i in range(3)])
    jobs = manager.pull_batch(queue, 3)
    outcomes = manager.ack_batch([Ack(job) for job in jobs])
    assert all(outcome.applied for outcome in outcomes)
    moments = [job.run_at for job in queue.get_jobs("delayed")]
    assert sorted(moments) == [at(seconds=10 + i) for i in range(3)]
    # A second ack of the same run schedules no further run.
    assert not manager.ack(jobs[0]).applied
    assert len(queue) == 3


def test_a_late_ack_schedules_only_one_next_run(queue: Queue) -> None:
    manager: Any = queue.manager
    queue.add("x", repeat=Repeat(every=600), backoff=50)
    job = manager.pull(queue, lock_duration=5)
    wait(queue, seconds=6)
    assert manager.ack(job).applied
    assert next_at(queue) == at(seconds=600)


def test_each_run_has_its_own_ttl(queue: Queue) -> None:
    queue.add("x", repeat=Repeat(every=60), ttl=90)
    assert run(queue) is not None
    wait(queue, seconds=149)
    assert queue.counts().failed == 0
    wait(queue, seconds=2)
    assert queue.counts().failed == 1


def test_an_invalid_expression_is_refused_with_its_field(queue: Queue) -> None:
    with pytest.raises(CronError) as caught:
        queue.add("x", repeat=Repeat(cron="99 * * * *"))
    assert caught.value.field == "minute"
    with pytest.raises(ValidationError, match="tz must be"):
        queue.add("x", repeat=Repeat(cron="* * * * *", tz="Nowhere/Land"))
    assert len(queue) == 0


def test_jobs_that_share_a_repeat_object_are_scheduled_independently(queue: Queue) -> None:
    rule = Repeat(every=60)
    for delay in (0, 5):
        queue.add("x", repeat=rule, delay=delay)
    wait(queue, seconds=5)
    for _ in range(2):
        assert run(queue) is not None
    assert sorted(job.run_at for job in queue.get_jobs("delayed")) == [
        at(seconds=60),
        at(seconds=65),
    ]


def test_a_repeat_may_start_in_the_distant_future(h):
    never = datetime(9999, 12, 31, tzinfo=timezone.utc)
    job = h.queue("q").add("job", repeat=Repeat(60, start=never))
    assert job.refresh().run_at == h.now + timedelta(days=36_500)


def test_a_series_ends_before_a_time_that_no_storage_can_read(h):
    queue = h.queue("q")
    queue.add("job", repeat=Repeat(timedelta(days=36_500)))
    for _ in range(2):
        queue.promote_all()
        h.manager.ack(h.manager.pull(queue))
    assert len(queue) == 0


@pytest.mark.parametrize(
    ("bounds", "options", "first"),
    [
        ({}, {}, at(hours=9)),
        ({"start": at(hours=33)}, {}, at(hours=33)),
        ({"start": at(hours=10)}, {}, at(hours=33)),
        ({"start": at(days=-3)}, {}, at(hours=9)),
        ({}, {"delay": 36_000}, at(hours=33)),
        ({}, {"run_at": at(days=-3)}, at(hours=9)),
    ],
)
def test_the_first_run_waits_for_a_time_of_its_cron_expression(h, bounds, options, first):
    planned = []
    h.worker("q", lambda job: planned.append((job.planned_at, job.now)))
    h.queue("q").add("x", repeat=Repeat(cron="0 9 * * *", limit=2, **bounds), ttl=60, **options)
    h.advance(days=5)
    assert planned == [(time, time) for time in (first, first + timedelta(days=1))]


def test_the_ttl_of_the_first_run_counts_from_its_cron_time(h):
    job = h.queue("q").add("x", repeat=Repeat(cron="0 9 * * *"), ttl=60)
    h.advance(hours=9, seconds=59)
    assert job.refresh().state == "waiting"
    h.advance(seconds=3)
    assert job.refresh().state == "failed"


def test_a_series_that_ends_before_its_first_cron_time_is_refused(queue: Queue) -> None:
    with pytest.raises(ValidationError, match="end must not be before the first run"):
        queue.add("x", repeat=Repeat(cron="0 9 * * *", end=at(hours=8)))


# -- replacing and removing a series ---------------------------------------------------------------


@pytest.mark.parametrize("key_ttl", [None, 600])
@pytest.mark.parametrize("is_replacement_gone", [False, True])
def test_a_series_that_is_replaced_during_a_run_ends(h, key_ttl, is_replacement_gone):
    queue = h.queue("q")
    options = {"repeat": Repeat(every=60), "deduplication": Deduplication("k", key_ttl, "replace")}
    queue.add("old", **options)
    running = h.manager.pull(queue)
    new = queue.add("new", **options)
    if is_replacement_gone:
        new.remove()
    assert h.manager.ack(running).applied
    left = [job.name for job in queue.get_jobs(("waiting", "delayed"))]
    assert left == ([] if is_replacement_gone else ["new"])


@pytest.mark.parametrize("is_replaced", [False, True])
def test_a_series_whose_key_has_expired_ends_only_if_another_job_has_the_key(h, is_replaced):
    queue = h.queue("q")
    options = {"repeat": Repeat(every=60), "deduplication": Deduplication("k", 10, "replace")}
    queue.add("old", **options)
    h.advance(seconds=20)
    running = h.manager.pull(queue)
    if is_replaced:
        queue.add("new", **options)
    h.manager.ack(running)
    left = [job.name for job in queue.get_jobs(("waiting", "delayed"))]
    assert left == ["new" if is_replaced else "old"]


@pytest.mark.parametrize("by_id", [False, True])
def test_removing_the_first_run_ends_only_its_series(h, by_id):
    queue, runs = hourly_series(h)
    other = queue.add("other", repeat=Repeat(every=3600))
    h.run_until_idle()
    assert h.manager.remove(runs[0].id) if by_id else runs[0].remove()
    assert [job.name for job in queue.get_jobs("delayed")] == [other.name]
    assert queue.counts().failed == 0


@pytest.mark.parametrize("options", [{"custom_id": "c"}, {"remove_on_complete": True}])
def test_the_job_that_add_returned_ends_its_series_although_it_is_deleted(queue, options):
    first = queue.add("x", repeat=Repeat(every=60), **options)
    run(queue)
    assert first.remove()
    assert len(queue) == 0
    with pytest.raises(JobNotFoundError):
        first.remove()


def test_removing_a_series_cancels_its_active_run(queue):
    first = queue.add("x", repeat=Repeat(every=60))
    run(queue)
    wait(queue, seconds=60)
    running = queue.manager.pull(queue)
    assert first.remove()
    assert not queue.manager.ack(running).applied
    assert len(queue) == 0


def test_deleting_the_history_of_a_series_does_not_end_it(h):
    queue, runs = hourly_series(h)
    runs[1].remove()
    for first in (runs[0], runs[0].id):
        with pytest.raises(JobNotFoundError):
            h.queue("another").remove(first)
    assert len(queue.clean(0, state="completed")) == 3
    assert len(queue) == 1


# -- retrying an earlier run ---------------------------------------------------------------------


def hourly_series(h, fails=lambda job: False, **options):
    """Returns the queue and the runs, after the series has run four times."""
    queue, runs = h.queue("q"), []

    def handler(job):
        runs.append(job)
        if fails(job):
            raise ConnectionError

    h.worker(queue, handler)
    queue.add("digest", attempts=1, **{"repeat": Repeat(every=3600), **options})
    h.advance(hours=3, minutes=30, raise_errors=False)
    return queue, runs


@pytest.mark.parametrize("run", [0, 1, 3])
@pytest.mark.parametrize("options", [{}, {"ttl": 600}, {"repeat": Repeat(cron="0 * * * *")}])
def test_retrying_an_earlier_run_starts_no_second_series(h, run, options):
    queue, runs = hourly_series(h, **options)
    for _ in range(2):
        queue.retry(runs[run].id)
        h.run_until_idle()
    assert (len(runs), len(queue)) == (6, 1)


@pytest.mark.parametrize("has_ended", [False, True])
def test_retrying_all_completed_runs_leaves_one_series(h, has_ended):
    queue, _ = hourly_series(h)
    if has_ended:
        queue.drain()
    assert queue.retry_all("completed") == 4
    h.run_until_idle()
    assert len(queue) == 1


def test_a_retry_revives_a_series_beside_another_one(h):
    queue, runs = hourly_series(h)
    queue.drain()
    queue.add("digest", repeat=Repeat(every=3600), delay=7200)
    queue.retry(runs[1].id)
    h.run_until_idle()
    assert len(queue) == 2


def test_retrying_the_dead_letter_of_a_revived_series_starts_no_second_series(h):
    numbers = count(1)
    queue, runs = hourly_series(h, fails=lambda job: next(numbers) == 4)
    for run in (runs[1], runs[3]):
        queue.retry(run.id)
        h.run_until_idle()
        assert len(queue) == 1


def test_an_earlier_run_that_needs_an_automatic_retry_starts_no_second_series(h):
    failing = []
    queue, runs = hourly_series(h, fails=lambda job: failing and failing.pop())
    queue.dlq.configure(auto_retry=True, retry_interval=60)
    failing.append(True)
    queue.retry(runs[1].id)
    h.advance(minutes=5, raise_errors=False)
    assert (len(runs), len(queue)) == (6, 1)


def test_a_cancelled_run_that_is_retried_after_its_predecessor_starts_no_second_series(h):
    queue, runs = hourly_series(h)
    (cancelled,) = queue.get_jobs("delayed")
    cancelled.cancel()
    for run in (runs[-1], cancelled):
        queue.retry(run.id)
        queue.promote(run.id)
        h.run_until_idle()
        assert len(queue) == 1


def test_a_retry_revives_a_series_that_has_ended_since_an_earlier_retry(h):
    queue, runs = hourly_series(h)
    for _ in range(2):
        queue.retry(runs[0].id)
        h.run_until_idle()
        assert queue.drain() == 1


@pytest.fixture
def searches(monkeypatch):
    """Gets an item for each search of a queue."""
    made, latest_run = [], repeating_jobs._latest_run

    def counting(*arguments):
        *others, runs = arguments
        return latest_run(*others, runs._replace(read=lambda: made.append(1) or runs.read()))

    monkeypatch.setattr(repeating_jobs, "_latest_run", counting)
    return made


@pytest.mark.not_on("postgres", reason="another process may have continued the series")
def test_a_series_whose_latest_run_has_ended_causes_no_further_search(h, searches):
    queue = h.queue("q")
    h.worker(queue, lambda job: None)
    queue.add_bulk([JobSpec("poll", n, repeat=Repeat(every=60, limit=2)) for n in range(5)])
    h.drain()
    for job in sorted(queue.get_jobs("completed"), key=lambda job: job.run_at, reverse=True):
        job.retry()
    h.run_until_idle()
    assert len(searches) == 1


@pytest.mark.parametrize("state", ["completed", "failed"])
@pytest.mark.parametrize("is_bulk", [True, False])
def test_the_retries_of_many_series_search_the_queue_once(h, searches, state, is_bulk):
    queue = h.queue("q")
    queue.add_bulk([JobSpec("poll", n, attempts=1, repeat=Repeat(every=3600)) for n in range(10)])
    jobs = h.manager.pull_batch(queue, 10)
    for job in jobs:
        h.manager.ack(job) if state == "completed" else h.manager.fail(job, "no")
    h.worker(queue, lambda job: None)
    for retry in [lambda: queue.retry_all(state)] if is_bulk else [job.retry for job in jobs]:
        retry()
        h.run_until_idle()
    assert (len(queue), len(searches)) == (10, 1)
