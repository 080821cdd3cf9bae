"""`health()` tells a starved group from a served one, and a failing queue from an idle one."""

import pytest

from bunqueue_py import DelayJob


def stream(h, seconds):
    """Runs a steady stream of jobs without a group."""
    for _ in range(seconds // 10):
        h.queue("q").add("reindex")
        job = h.manager.pull("q")
        h.advance(seconds=10)
        h.manager.ack(job)


def reasons(h):
    return [finding.reason for finding in h.manager.health().findings]


@pytest.fixture
def export(h):
    h.queue("q").add("reindex")
    return h.queue("q").add("export", group="acme")


def test_a_group_starves_after_five_minutes_and_until_it_is_served(h, export):
    stream(h, 290)
    assert reasons(h) == []
    assert "without a group" not in export.why_waiting()
    stream(h, 30)
    assert (reasons(h), h.manager.health().ok) == (["groups_starved"], False)
    assert "jobs without a group go first" in export.why_waiting()
    h.queue("q").add("export", group="acme")
    assert export in h.manager.pull_batch("q", 2)
    h.queue("q").add("reindex")
    stream(h, 30)
    assert "groups_starved" not in reasons(h)


@pytest.mark.parametrize("paused", ["queue", "group"])
def test_the_time_of_a_pause_does_not_count(h, export, paused):
    scope = h.queue("q") if paused == "queue" else h.queue("q").groups["acme"]
    stream(h, 20)
    scope.pause()
    if paused == "group":
        stream(h, 400)
    h.advance(seconds=400)
    scope.resume()
    stream(h, 20)
    assert reasons(h) == []


def test_a_queue_that_starts_nothing_is_only_idle(h, export):
    stream(h, 20)
    h.advance(hours=1)
    assert reasons(h) == ["queue_idle"]


@pytest.mark.parametrize("error", ["down", DelayJob(1)], ids=repr)
def test_a_pull_loop_whose_jobs_do_not_complete_is_not_idle(h, error):
    for _ in range(10):
        h.queue("q").add("ping", attempts=1, remove_on_fail=True)
    for _ in range(8):
        h.manager.fail(h.manager.pull("q"), error)
        h.queue("q").add("ping", delay=3_600)
        h.advance(seconds=100)
        assert reasons(h) == []
