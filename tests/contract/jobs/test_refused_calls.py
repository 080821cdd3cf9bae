"""Calls that cannot do what they say raise, and change nothing."""

import time
from datetime import timedelta

import pytest

from bunqueue_py import (
    Backoff,
    FlowNode,
    FlowProducer,
    JobSpec,
    Queue,
    QueueManager,
    RateLimited,
    Repeat,
    Tasks,
    ValidationError,
    Worker,
)

ADDS = {
    "push": lambda manager, queue, options: manager.push(queue, **options),
    "push_batch": lambda manager, queue, options: manager.push_batch(
        queue, [("first", 1), JobSpec("second", **options)]
    ),
    "flow": lambda manager, queue, options: FlowProducer(manager).fan_in(
        [FlowNode("q", "child")], FlowNode(queue, "parent", **options)
    ),
    "scheduler": lambda manager, queue, options: manager.schedulers.upsert(
        queue, "each", every=5, job=JobSpec("job", **options)
    ),
}


@pytest.mark.parametrize("add", ADDS.values(), ids=ADDS)
def test_a_ttl_must_outlast_the_delay(manager, add):
    with pytest.raises(ValidationError, match="expire before it is due"):
        add(manager, "q", {"delay": 60, "ttl": 60})
    assert manager.counts().total == len(manager.schedulers) == 0
    add(manager, "q", {"delay": 60, "ttl": 61})


@pytest.mark.engine_independent
def test_a_default_ttl_must_outlast_the_default_delay(manager):
    with pytest.raises(ValidationError, match="expire before it is due"):
        Tasks(manager, delay=60, ttl=30)


def test_a_ttl_must_outlast_run_at(manager, queue):
    with pytest.raises(ValidationError, match="expire before it is due"):
        queue.add("late", run_at=manager.now + timedelta(hours=2), ttl=3600)
    queue.add("overdue", run_at=manager.now - timedelta(hours=2), ttl=3600)
    queue.add("yearly", repeat=Repeat(cron="0 0 1 7 *"), ttl=60)  # This ttl begins with the run.


@pytest.mark.engine_independent
@pytest.mark.parametrize("add", ADDS.values(), ids=ADDS)
def test_a_queue_of_another_storage_is_refused(manager, h, add):
    with QueueManager() as other:
        foreign = Queue("q", other)
        with pytest.raises(ValidationError, match="belongs to another manager"):
            add(manager, foreign, {})
        assert manager.counts().total == len(manager.schedulers) == 0
        add(h.manager, foreign, {})  # In a test, the application's `Queue` gives its name.


@pytest.mark.parametrize(
    "rule",
    [Backoff("linear", 5000), Backoff("fixed", 5000), Backoff("fixed", "x"), Backoff("custom")],
    ids=repr,
)
def test_a_malformed_backoff_is_refused(queue, rule):
    with pytest.raises(ValidationError, match=r"Backoff\.fixed"):
        queue.add("job", backoff=rule)


@pytest.mark.engine_independent
def test_a_backoff_is_never_cut_below_its_first_delay():
    assert Backoff.exponential(timedelta(days=1)).wait_ms(1, "", lambda: 0.5) == 86_400_000
    assert Backoff.exponential(5).wait_ms(20, "", lambda: 0.5) == 3_600_000
    assert Backoff.exponential(5, max_delay=0).wait_ms(1, "", lambda: 0.5) == 0
    with pytest.raises(ValidationError, match="max_delay must be at least"):
        Backoff.exponential(60, max_delay=10)


def test_a_long_backoff_is_kept_by_a_job_and_a_scheduler(manager, queue):
    queue.schedulers.upsert("each", every=60, job=JobSpec("job", backoff=43_200))
    for job in (queue.add("job", backoff=43_200), queue.schedulers.run_now("each")):
        manager.fail(manager.pull(queue), "closed")
        assert job.refresh().run_at - manager.now >= timedelta(hours=6)


@pytest.mark.engine_independent
@pytest.mark.parametrize("option", ["retry_on", "no_retry_on"])
def test_a_retry_function_must_take_one_argument(manager, queue, option):
    rule = {option: lambda attempt, error: True}
    for declare in (lambda: Tasks(manager, **rule), lambda: Worker(queue, print, **rule)):
        with pytest.raises(ValidationError, match="with one argument, the exception"):
            declare()


@pytest.mark.engine_independent
def test_a_timestamp_is_no_duration(queue):
    now = min(time.time(), 2e9) + 0.5
    calls = [
        lambda: queue.add("job", delay=now),
        lambda: queue.dlq.purge(newer_than=now),
        lambda: RateLimited(now),
    ]
    for call in calls:
        with pytest.raises(ValidationError, match="looks like a Unix timestamp"):
            call()
    year = 365 * 86_400
    for never in (2**31 - 1.5, 2**31, 2e9, 20_000 * 86_400, 60 * year, timedelta(seconds=now)):
        queue.add("job", timeout=never)


def test_a_stored_duration_may_look_like_a_timestamp(queue):
    job = JobSpec("job", timeout=timedelta(seconds=1_800_000_001))
    assert queue.schedulers.upsert("each", every=60, job=job).job.options == job.options
    assert queue.schedulers.run_now("each").name == "job"


@pytest.mark.engine_independent
def test_a_node_is_no_dependency(queue):
    with pytest.raises(ValidationError, match="put it into the children"):
        queue.add("job", depends_on=[FlowNode("q", "node")])


@pytest.mark.parametrize("group", [None, "acme"])
def test_rate_limited_only_extends_a_cool_down(h, group):
    queue = h.queue("api")
    limits = queue.limits if group is None else queue.groups[group]
    started = []

    def call_api(job):
        started.append(job.attempt)
        if len(started) == 1:
            limits.cool_down(3600)
            raise RateLimited(1)
        if len(started) == 2:
            limits.cool_down(1)
            raise RateLimited(3600)

    h.worker(queue, call_api)
    queue.add("call", group=group)
    h.advance(minutes=59)
    assert len(started) == 1
    h.advance(minutes=31)
    assert len(started) == 2
    limits.cool_down(0)
    h.advance(seconds=2)
    assert len(started) == 3


@pytest.mark.parametrize("value", ["", "x" * 257, "a\0"], ids=["empty", "long", "nul"])
def test_a_bad_group_names_its_task_and_parameter_unless_it_is_replaced(manager, value):
    tasks = Tasks(manager)

    @tasks.task(group_by="tenant")
    def export(tenant):
        pass

    for call in (export.delay, export.node, export.spec):
        with pytest.raises(ValidationError, match=r"group_by of export\(tenant\)"):
            call(value)
    assert export.using(group="given").delay(value).group == "given"
    tasks.enqueuing(lambda spec: spec.options.update(group="from hook"))
    assert export.delay(value).group == "from hook"
