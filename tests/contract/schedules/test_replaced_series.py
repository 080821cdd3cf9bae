"""A series with a deduplication key, when other jobs take that key."""

from datetime import timedelta

import pytest

from bunqueue_py import Deduplication, JobSpec, Repeat

KEY = Deduplication("feed", mode="replace")


@pytest.fixture
def poll_minutes(h):
    """Runs a series whose handler calls `again`, and returns the minutes at which it has run."""

    def run(repeat, again, **options):
        queue, start, minutes = h.queue("q"), h.now, []

        def handler(job):
            minutes.append((h.now - start) / timedelta(minutes=1))
            if len(minutes) < 20:
                again(queue)

        queue.add("poll", repeat=repeat, deduplication=KEY, **options)
        h.worker(queue, handler)
        h.advance(minutes=4.5)
        return minutes

    return run


@pytest.mark.parametrize("repeat", [Repeat(every=60), Repeat(cron="* * * * *")])
@pytest.mark.parametrize("adds", [1, 2])
def test_a_series_that_adds_itself_again_keeps_its_pace(poll_minutes, repeat, adds):
    def again(queue):
        for _ in range(adds):
            queue.add("poll", repeat=repeat, deduplication=KEY, ttl=30)

    assert poll_minutes(repeat, again) == [0, 1, 2, 3, 4]


def test_a_series_can_change_its_pace_in_a_batch(poll_minutes):
    slower = JobSpec("poll", repeat=Repeat(every=120), deduplication=KEY)
    assert poll_minutes(Repeat(every=60), lambda queue: queue.add_bulk([slower])) == [0, 2, 4]


def test_a_series_that_adds_itself_again_still_ends(h, poll_minutes):
    repeat = Repeat(every=60, end=h.now + timedelta(minutes=2.5))
    minutes = poll_minutes(repeat, lambda q: q.add("poll", repeat=repeat, deduplication=KEY))
    assert minutes == [0, 1, 2]


def test_a_series_that_replaces_a_waiting_run_starts_at_once(manager, queue):
    queue.add("poll", repeat=Repeat(every=60), deduplication=KEY)
    manager.ack(manager.pull(queue))
    assert queue.add("poll", repeat=Repeat(every=60), deduplication=KEY).state == "waiting"


def test_a_series_outlives_a_job_that_has_borrowed_its_expired_key(manager, queue, clock):
    key = Deduplication("feed", ttl=5)
    queue.add("poll", repeat=Repeat(every=60), deduplication=key)
    run = manager.pull(queue)
    clock.advance(seconds=10)
    assert not queue.add("borrower", deduplication=key).duplicate
    manager.ack(manager.pull(queue))
    manager.ack(run)
    assert [job.name for job in queue.get_jobs("delayed")] == ["poll"]
