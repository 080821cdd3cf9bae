"""Which errors of handlers and listeners the harness raises in the test."""

import asyncio
import bdb
import sys
from unittest.mock import Mock

import pytest

from bunqueue_py import (
    BatchOptions,
    FlowNode,
    FlowProducer,
    JobFailedError,
    QueueEvents,
    Tasks,
    UnrecoverableError,
    steps,
)
from bunqueue_py.testing import Harness, hang

CALLS = {
    "run_until_idle": lambda h, **options: h.run_until_idle(**options),
    "advance": lambda h, **options: h.advance(minutes=5, **options),
    "drain": lambda h, **options: h.drain(**options),
    "aio": lambda h, **options: asyncio.run(h.aio.advance(minutes=5, **options)),
}


@pytest.fixture(params=CALLS)
def run(request):
    return CALLS[request.param]


def refuse(job):
    raise ConnectionError("the bank is down")


def fail_an_assert(job):
    assert job.attempt > 1, "the wrong amount"


def test_an_exception_that_fails_a_job_permanently_is_raised(h, run):
    h.worker("q", refuse)
    job = h.queue("q").add("charge", backoff=0)
    with pytest.raises(ConnectionError, match="the bank is down"):
        run(h)
    assert (job.refresh().state, job.refresh().attempts_made) == ("failed", 3)


def test_an_exception_that_a_retry_makes_up_for_is_not_raised(h, run):
    h.worker("q", Mock(side_effect=[ConnectionError(), "paid"]))
    job = h.queue("q").add("charge", backoff=0)
    run(h)
    assert job.result() == "paid"


@pytest.mark.parametrize("handler", [refuse, fail_an_assert])
@pytest.mark.parametrize("scope", ["call", "harness"])
def test_with_raise_errors_off_an_error_is_an_ordinary_failure(run, handler, scope):
    with Harness(raise_errors=False if scope == "harness" else None) as h:
        h.worker("q", handler)
        job = h.queue("q").add("charge", attempts=1)
        run(h, **({"raise_errors": False} if scope == "call" else {}))
        assert job.refresh().state == "failed"


def test_a_call_overrides_the_setting_of_its_harness(run):
    with Harness(raise_errors=False) as h:
        h.worker("q", refuse)
        h.queue("q").add("charge", attempts=1)
        with pytest.raises(ConnectionError):
            run(h, raise_errors=True)


def test_only_drain_raises_a_failure_without_an_exception(h):
    h.worker("q", lambda job: hang(), concurrency=2)
    first = h.queue("q").add("charge", attempts=1, timeout=1)
    h.advance(seconds=2)
    h.assert_failed(first, "timeout")
    h.queue("q").add("charge", attempts=1, timeout=1)
    with pytest.raises(JobFailedError, match="timeout"):
        h.drain()


@pytest.mark.parametrize("error", [ConnectionError, AssertionError("injected")])
def test_an_injected_error_and_its_consequences_are_not_raised(h, run, error):
    h.worker("q", lambda job: None)
    h.fail_next("q", error)
    child = FlowNode("q", "charge", attempts=1)
    middle = FlowNode("q", "pack", children=[child])
    flow = FlowProducer(h.manager).add(FlowNode("q", "ship", children=[middle]))
    run(h)
    h.assert_failed(flow.job, "dependency_failed")


def test_a_real_error_after_an_injected_one_is_raised(h, run):
    h.worker("q", refuse)
    h.fail_next("q", ConnectionError("the bank is down"))
    h.queue("q").add("charge", attempts=2, backoff=0)
    with pytest.raises(ConnectionError):
        run(h)


@pytest.mark.parametrize("depth", [1, 2])
@pytest.mark.parametrize("policy", ["ignore_dependency", "remove_dependency", "continue_parent"])
def test_a_failure_that_the_flow_ignores_is_not_raised(h, run, policy, depth):
    h.worker("q", {"bonus": refuse, "*": lambda job: "done"})
    if depth == 1:
        child = FlowNode("q", "bonus", attempts=1, on_failure=policy)
    else:
        bonus = FlowNode("q", "bonus", attempts=1)
        child = FlowNode("q", "gifts", children=[bonus], on_failure=policy)
    flow = FlowProducer(h.manager).add(FlowNode("q", "ship", children=[child]))
    run(h)
    assert flow.job.result() == "done"


@pytest.mark.parametrize("other_policy", ["fail", "wait"])
def test_a_failure_is_raised_if_only_one_of_two_dependents_ignores_it(h, other_policy):
    h.worker("q", {"bonus": refuse, "*": lambda job: "done"})
    queue = h.queue("q")
    ignored = queue.add("bonus", attempts=1)
    queue.add("ship", depends_on=[ignored], on_dependency_failure="ignore")
    h.run_until_idle()
    needed = queue.add("bonus", attempts=1)
    queue.add("ship", depends_on=[needed], on_dependency_failure="ignore")
    queue.add("bill", depends_on=[needed], on_dependency_failure=other_policy)
    with pytest.raises(ConnectionError):
        h.run_until_idle()


@pytest.mark.parametrize("is_read", [True, False])
def test_the_error_of_a_steps_child_is_raised_unless_it_was_injected(h, is_read):
    tasks = Tasks(h.manager, attempts=1)

    @tasks.task
    def charge():
        refuse(None)

    @tasks.task
    def order():
        child = steps.start("charge", charge.node())
        return child.result() if is_read else None

    with tasks.workers():
        h.fail_next(charge, KeyError)
        job = order.delay()
        h.drain()
        assert job.refresh().state == ("failed" if is_read else "completed")
        order.delay()
        with pytest.raises(ConnectionError):
            h.drain()


def test_an_injected_error_of_one_child_does_not_hide_the_failure_of_another_step(h):
    tasks = Tasks(h.manager, attempts=2, backoff=0)

    @tasks.task
    def charge():
        pass

    @tasks.task
    def order():
        steps.start("charge", charge.node()).result()
        steps.run("ship", Mock(side_effect=UnrecoverableError("no address")))

    with tasks.workers():
        h.fail_next(charge, ConnectionError)
        order.delay()
        with pytest.raises(UnrecoverableError, match="no address"):
            h.drain()


def test_a_failure_that_runs_down_a_chain_is_looked_up_once(h, monkeypatch):
    h.worker("q", {"head": refuse, "*": lambda job: None})
    last = h.queue("q").add("head", attempts=1)
    for _ in range(20):
        last = h.queue("q").add("link", depends_on=[last])
    h.queue("q").add("report", depends_on=[last], on_dependency_failure="ignore")
    engine = h._simulation.engine
    monkeypatch.setattr(engine, "dependents_above", Mock(wraps=engine.dependents_above))
    h.drain()
    assert engine.dependents_above.call_count == 1


@pytest.mark.parametrize("place", ["handler", "hook", "batch"])
def test_a_failed_assert_is_raised_at_the_first_attempt(h, run, place):
    def hook(job):
        fail_an_assert(job)
        yield

    if place == "batch":
        h.worker("q", lambda jobs: fail_an_assert(jobs[0]), batch=BatchOptions(2))
    else:
        h.worker(
            "q", fail_an_assert if place == "handler" else Mock(), around=[hook] * (place == "hook")
        )
    job = h.queue("q").add("charge", backoff=0)
    with pytest.raises(AssertionError, match="the wrong amount"):
        run(h)
    assert job.refresh().state == "waiting"


def test_a_handler_that_advances_the_clock_does_not_get_the_errors_of_other_jobs(h):
    h.worker("slow", lambda job: h.advance(seconds=5))
    h.worker("q", refuse)
    slow = h.queue("slow").add("export")
    h.queue("q").add("charge", attempts=1, delay=1)
    with pytest.raises(ConnectionError):
        h.run_until_idle()
    assert slow.refresh().state == "completed"


@pytest.mark.parametrize("error", [KeyError("typo"), pytest.fail.Exception("sent")])
@pytest.mark.parametrize("source", ["worker", "queue", "manager"])
def test_an_error_of_a_listener_is_raised(h, source, error):
    listener = Mock(side_effect=error)
    worker = h.worker("q", lambda job: None)
    if source == "manager":
        h.manager.events.subscribe(listener, "q", "completed")
    else:
        (worker if source == "worker" else QueueEvents(h.queue("q"))).on("completed", listener)
    h.queue("q").add("send")
    with pytest.raises(type(error)):
        h.run_until_idle(raise_errors=False)


@pytest.mark.not_on("shared", reason="only an add of the owner runs its job at once")
@pytest.mark.parametrize("place", ["handler", "listener"])
def test_an_add_leaves_a_failed_assert_to_the_close(place):
    h = Harness(immediate=True)
    worker = h.worker("q", fail_an_assert if place == "handler" else lambda job: None)
    worker.on("completed", lambda job, result: fail_an_assert(job))
    h.queue("q").add("charge")
    with pytest.raises(AssertionError, match="the wrong amount"):
        h.close()


@pytest.mark.skipif(sys.version_info < (3, 11), reason="3.10 has no TaskGroup")
@pytest.mark.parametrize("error", [bdb.BdbQuit, AssertionError])
def test_an_error_in_a_task_group_reaches_the_test(h, error):
    async def throw():
        raise error

    async def handle(job):
        async with asyncio.TaskGroup() as group:
            group.create_task(throw())

    h.worker("q", handle)
    job = h.queue("q").add("charge")
    with pytest.raises(error):
        h.drain()
    assert job.refresh().attempts_made == 1
