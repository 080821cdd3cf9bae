"""An expired job is a dead letter whose work is of no use any more."""

import pytest

from bunqueue_py import FlowNode, FlowProducer, JobSpec, KeepJobs, ValidationError
from bunqueue_py.testing import Harness

DAY = 86_400


@pytest.fixture
def h():
    with Harness(raise_errors=False) as harness:
        yield harness


def expired(h, **options):
    job = h.queue("q").add("code", ttl=60, **options)
    h.advance(seconds=60)
    assert job.refresh().failed_reason == "ttl_expired"
    return job


@pytest.mark.parametrize(
    "retry",
    [
        lambda queue: queue.dlq.retry_all(),
        lambda queue: queue.dlq.retry_all(text="o", spread=60),
        lambda queue: queue.retry_all(),
        lambda queue: queue.retry_all(limit=1),
    ],
)
def test_a_bulk_retry_skips_an_expired_job(h, retry):
    code = expired(h)
    invoice = h.queue("q").add("invoice", attempts=1)
    h.manager.fail(h.manager.pull("q"), "down")
    assert retry(h.queue("q")) == 1
    assert (code.refresh().state, invoice.refresh().state) == ("failed", "waiting")


@pytest.mark.parametrize(
    "retry",
    [
        lambda queue, job: queue.dlq.retry_all(reason="ttl_expired"),
        lambda queue, job: queue.dlq.retry_all(cause="ttl_expired"),
        lambda queue, job: job.retry(),
    ],
)
def test_an_expired_job_runs_again_if_it_is_named(h, retry):
    job = expired(h)
    retry(h.queue("q"), job)
    h.manager.fail(h.manager.pull("q"), "down", unrecoverable=True)
    h.advance(days=30)
    assert job.refresh().failed_reason == "unrecoverable"  # It is an ordinary dead letter now.


def test_the_retry_of_a_flow_includes_its_expired_jobs(h):
    child = FlowNode("q", "child", ttl=60)
    root = FlowProducer(h.manager).add(FlowNode("q", "root", children=[child])).job
    h.advance(minutes=2)
    assert root.flow().retry() == 2


@pytest.mark.parametrize(
    ("options", "settings", "days"),
    [
        ({}, {}, 7),
        ({}, {"auto_retry": True}, 7),
        ({"remove_on_fail": KeepJobs(count=5)}, {}, 7),
        ({"remove_on_fail": KeepJobs(age=30 * DAY)}, {}, 30),
        ({"remove_on_fail": KeepJobs(age=DAY)}, {}, 1),
        ({}, {"max_age": 30 * DAY}, 30),
        ({}, {"max_age": None}, None),
    ],
)
def test_an_expired_job_stays_for_a_week_unless_an_age_is_set(h, options, settings, days):
    job = expired(h, **options)
    h.queue("q").dlq.configure(**settings)
    h.advance(seconds=(days or 100) * DAY - 1)
    assert h.manager.get_state(job) == "failed"
    h.advance(seconds=1)
    assert h.manager.get_state(job) == ("unknown" if days else "failed")


@pytest.mark.engine_independent
def test_an_expired_job_is_deleted_after_a_restart_too(path):
    with Harness(path, raise_errors=False) as h:
        job = expired(h)
        h.crash_and_restart()
        h.advance(days=7)
        assert h.manager.get_job(job.id) is None


@pytest.mark.slow
def test_expired_jobs_do_not_count_towards_the_alarm(h):
    queue = h.queue("q")
    for _ in range(10):
        queue.add_bulk([JobSpec("code", ttl=1)] * 1_001)
    h.advance(seconds=2)
    assert len(queue.dlq) == 10_010
    assert h.manager.health().ok


def test_a_delay_cannot_be_moved_past_the_ttl(h):
    job = h.queue("q").add("code", ttl=60)
    h.advance(seconds=20)
    with pytest.raises(ValidationError, match="would expire before it is due"):
        job.change_delay(40)
    assert job.refresh().state == "waiting"
    job.change_delay(39)
    h.advance(seconds=39)
    h.manager.release(h.manager.pull("q"))
    job.change_delay(3_600)  # A ttl ends with the first start.
