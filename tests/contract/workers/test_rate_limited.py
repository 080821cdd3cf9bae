"""`RateLimited` keeps a job's place, but not for ever. A pull loop can postpone jobs too."""

import pytest

from bunqueue_py import DelayJob, LockError, RateLimited
from bunqueue_py.testing import Harness


def refuse_huge(h, seconds):
    """Starts a worker that always gets 429 for one job. Returns the times of the other runs."""
    began, ran = h.now, []

    def ask(job):
        if job.name == "huge":
            raise RateLimited(seconds)
        ran.append((job.now - began).total_seconds())

    h.worker("q", ask)
    return ran


@pytest.mark.parametrize(
    ("huge", "small"),
    [
        ({}, {}),
        ({"priority": 5}, {}),
        ({"lifo": True}, {}),
        ({}, {"priority": -1}),
        ({}, {"group": "acme"}),
        ({"group": "acme"}, {"group": "acme"}),
        ({"group": "acme"}, {"group": "acme", "priority": -1}),
    ],
    ids=str,
)
def test_a_job_that_is_refused_for_an_hour_lets_the_others_pass(h, caplog, huge, small):
    job = h.queue("q").add("huge", attempts=1, **huge)
    for _ in range(3):
        h.queue("q").add("small", **small)
    ran = refuse_huge(h, 300)
    h.advance(minutes=59)
    assert (ran, job.id in caplog.text) == ([], False)
    h.advance(minutes=6)
    assert (ran, job.id in caplog.text) == ([3_900] * 3, True)
    # Its streak goes on, so it does not hold up later jobs for another hour.
    h.queue("q").add("small", **small)
    h.advance(minutes=15)
    assert len(ran) == 4
    assert job.refresh().attempts_made == 0


def test_a_few_long_cool_downs_keep_the_order(h):
    h.queue("q").add_bulk([("huge", None), ("small", None)])
    ran = refuse_huge(h, 3_600)
    h.advance(hours=11)
    assert ran == [10 * 3_600]


@pytest.mark.parametrize("other_end", [DelayJob(1), "an error"], ids=repr)
def test_another_outcome_ends_the_streak(h, other_end):
    job = h.queue("q").add("huge", backoff=0)
    for error in [RateLimited(400)] * 9 + [other_end]:
        h.manager.fail(h.manager.pull("q"), error)
        h.advance(seconds=400)
    h.queue("q").add("small")
    h.manager.fail(h.manager.pull("q"), RateLimited(1))
    h.advance(seconds=1)
    assert h.manager.pull("q") == job


@pytest.mark.engine_independent
def test_a_streak_survives_restarts(path):
    with Harness(path) as h:
        h.queue("q").add_bulk([("huge", None), ("small", None)])
        ran = refuse_huge(h, 300)
        for _ in range(7):
            h.advance(minutes=10)
            h.crash_and_restart()
        assert ran == [3_900]


@pytest.mark.parametrize("by_id", [False, True])
def test_fail_postpones_a_job_as_a_worker_does(h, by_id):
    def fail(job, error, **options):
        return h.manager.fail(job.id if by_id else job, error, job.token, **options)

    first, second = (h.queue("q").add("n", attempts=1, group="acme") for _ in range(2))
    assert fail(h.manager.pull("q"), RateLimited(10))
    assert h.manager.pull("q") is None
    h.advance(seconds=10)
    run = h.manager.pull("q")
    assert run == first
    assert fail(run, DelayJob(60))
    assert (first.refresh().state, first.attempts_made) == ("delayed", 0)
    assert fail(run, DelayJob(60)).reason == "lock_lost"
    with pytest.raises(LockError):
        h.manager.fail(first.id, DelayJob(1), "invented")
    run = h.manager.pull("q")
    assert fail(run, DelayJob(60), unrecoverable=True)
    assert second.refresh().state == "failed"
    assert fail(run, DelayJob(60)).reason == "already_finalized"


@pytest.mark.parametrize("group", [None, "acme"])
def test_a_cool_down_is_only_extended_or_ended(h, group):
    queue = h.queue("q")
    scope = queue.limits if group is None else queue.groups[group]
    queue.add("n", group=group)
    scope.cool_down(600)
    scope.cool_down(1)
    h.advance(seconds=599)
    assert h.manager.pull("q") is None
    scope.cool_down(600)
    h.advance(seconds=599)
    assert h.manager.pull("q") is None
    scope.cool_down(0)
    assert h.manager.pull("q")
