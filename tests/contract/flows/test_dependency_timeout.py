"""`ManagerConfig(dependency_timeout=...)`."""

from datetime import timedelta

import pytest

from bunqueue_py import FlowNode, JobSpec, ManagerConfig, ValidationError, steps
from bunqueue_py.testing import Harness

CONFIG = ManagerConfig(dependency_timeout=100)
WAITS = "waiting-children"


@pytest.fixture
def h():
    with Harness(config=CONFIG) as harness:
        harness.advance(seconds=17)
        yield harness


def outcomes(h, *jobs):
    return [job.failed_reason or job.state for job in map(h.manager.get_job, jobs)]


def test_a_long_wait_makes_a_dead_letter_and_a_retry_waits_afresh(h):
    first = h.manager.push("first")
    second = h.manager.push("q", depends_on=[first])
    h.advance(seconds=99)
    third = h.manager.push("q", depends_on=[second])
    assert outcomes(h, second) == [WAITS]
    h.advance(seconds=12)
    assert outcomes(h, first, second, third) == [
        "waiting",
        "dependency_timeout",
        "dependency_failed",
    ]
    assert "dependency_timeout of 100 s" in second.refresh().error
    h.queue("q").dlq.retry_all()
    h.advance(seconds=99)
    assert h.manager.counts("q").waiting_children == 2
    h.advance(seconds=12)
    assert h.manager.counts("q").failed == 2


@pytest.mark.differs_on("postgres", "Clock", reason="the server has one clock")
def test_the_wait_begins_at_run_at_after_the_clock_was_set_back(h):
    now = h.now - timedelta(hours=1)
    h.set_wall_clock(now)
    first = h.manager.push("first")
    job = h.manager.push("q", depends_on=[first], run_at=now + timedelta(seconds=200))
    h.advance(seconds=299)
    assert outcomes(h, job) == [WAITS]
    h.advance(seconds=12)
    assert outcomes(h, job) == ["dependency_timeout"]


def test_the_wait_of_a_delayed_job_begins_when_it_is_due(h):
    first = h.manager.push("first")
    delayed = h.manager.push_batch("q", [JobSpec("n", depends_on=[first], delay=150)] * 40)
    h.advance(seconds=5)
    due = h.manager.push("q", depends_on=[first])
    h.advance(seconds=111)
    assert outcomes(h, delayed[0], due) == [WAITS, "dependency_timeout"]
    h.advance(seconds=133)
    assert h.manager.counts().failed == 1
    h.advance(seconds=12)
    assert h.manager.counts().failed == 41


def test_of_the_waits_in_steps_only_that_for_a_child_is_limited(h):
    handlers = {
        "sleep": lambda job: steps.sleep("rest", 3600),
        "signal": lambda job: steps.wait("go", timeout=3600),
        "child": lambda job: steps.start("child", FlowNode("children", "child")).result(),
    }
    jobs = [h.queue("q").add(name) for name in handlers]
    h.worker("q", handlers)
    h.advance(seconds=111)
    assert outcomes(h, *jobs) == ["delayed", "delayed", "dependency_timeout"]


def test_each_of_many_jobs_and_of_their_dependents_fails_once(h):
    first = h.manager.push("first")
    jobs = h.manager.push_batch("q", [JobSpec("n", depends_on=[first])] * 300)
    for _ in range(20):
        jobs.append(h.manager.push("q", depends_on=[jobs[-1]]))
    h.advance(seconds=111)
    stats = h.manager.stats()
    assert (stats.counts.failed, stats.totals.failed) == (320, 320)


def test_a_restart_does_not_begin_a_new_wait(path):
    with Harness(path, config=CONFIG) as h:
        job = h.manager.push("q", depends_on=[h.manager.push("first")])
        h.advance(seconds=60)
        h.crash_and_restart()
        h.advance(seconds=51)
        assert outcomes(h, job) == ["dependency_timeout"]


def test_a_drain_of_the_harness_still_ends(h):
    job = h.manager.push("q", depends_on=[h.manager.push("q", delay=30)])
    h.worker("q", lambda job: None)
    h.drain()
    assert outcomes(h, job) == ["completed"]


@pytest.mark.engine_independent
@pytest.mark.parametrize("value", [0, 0.5, "1h", True, 1e12])
def test_an_invalid_limit_is_refused_by_name(value):
    with pytest.raises(ValidationError, match="dependency_timeout"):
        ManagerConfig(dependency_timeout=value)


@pytest.mark.not_on("memory file shared", reason="only PostgreSQL plans queries")
def test_the_query_keeps_no_plan_that_was_made_for_an_empty_table(h):
    h.advance(seconds=111)
    prepared = h.manager.backend.db.value("select json_agg(statement) from pg_prepared_statements")
    assert any("sum_tallies" in each for each in prepared)
    assert not any("_settle_waiting" in each for each in prepared)
