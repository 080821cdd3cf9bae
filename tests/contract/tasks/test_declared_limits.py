"""The limits that an application declares with `tasks.limits`."""

import pytest

from bunqueue_py import RateLimit, Tasks, ValidationError


@pytest.fixture
def tasks(h):
    return Tasks(h.manager, queue="q")


def echo(value=None):
    return value


def test_declared_limits_take_effect_when_workers_of_their_queue_start(h, tasks):
    task = tasks.task(queue="api")(echo)
    tasks.task(echo)
    tasks.limits("api", rate_limit=RateLimit(2, per=60), concurrency=3)
    limits = h.queue("api").limits
    with tasks.workers("q"):
        assert limits.status().concurrency is None
    jobs = [task.delay() for _ in range(3)]
    for _ in range(2):  # a restart does not open a new period
        with tasks.workers():
            h.run_until_idle()
    assert [job.refresh().state for job in jobs] == ["completed", "completed", "waiting"]
    assert limits.status().concurrency == 3


def test_an_omitted_limit_is_left_alone_and_none_removes_one(h, tasks):
    tasks.task(echo)
    limits = h.queue("q").limits
    limits.set_concurrency(5)
    limits.set_rate_limit(1, per=60)
    tasks.limits("q", rate_limit=None)
    tasks.workers().start().close()
    assert (limits.status().concurrency, limits.status().rate_limit) == (5, None)
    tasks.limits("q", concurrency=None)
    tasks.workers().start().close()
    assert limits.status().concurrency is None


@pytest.mark.engine_independent
def test_declaring_limits_opens_nothing_and_checks_them(tmp_path):
    tasks = Tasks(tmp_path / "jobs.db")
    tasks.limits("api", concurrency=2)
    for wrong in ({"concurrency": 0}, {"rate_limit": 10}, {"rate_limit": RateLimit(1, per=0)}):
        with pytest.raises(ValidationError, match=next(iter(wrong))):
            tasks.limits("api", **wrong)
    assert list(tmp_path.iterdir()) == []
