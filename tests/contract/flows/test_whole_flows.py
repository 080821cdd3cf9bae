"""`job.flow()`: counting, cancelling and retrying a job together with all that it waits for."""

import asyncio
from unittest.mock import patch

import pytest

from bunqueue_py import (
    Deduplication,
    FlowNode,
    FlowProducer,
    JobNotFoundError,
    JobStateError,
    StepFailedError,
    Tasks,
    UnrecoverableError,
    ValidationError,
    steps,
)
from bunqueue_py.core.model.links import INLINE_EDGES
from bunqueue_py.testing import Harness


@pytest.fixture(autouse=True)
def small_pages(monkeypatch):
    monkeypatch.setattr("bunqueue_py.core.model.bulk_order.BATCH", 3)


def states(job):
    return {state: number for state, number in vars(job.flow().counts()).items() if number}


def complete(manager, queue):
    manager.ack(manager.pull(queue), "done")


def fail(manager, queue):
    manager.fail(manager.pull(queue), UnrecoverableError("broken"))


def diamond(manager, **options):
    """Returns four jobs, each in a queue with its name. The middle two need the first."""
    first = manager.push("first")
    left, right = (manager.push(name, depends_on=[first], **options) for name in ("left", "right"))
    return first, left, right, manager.push("last", depends_on=[left, right], **options)


# -- reading ---------------------------------------------------------------------------------------


def test_a_flow_has_each_job_below_once_and_none_above(manager):
    first, left, right, last = diamond(manager)
    assert last.flow().jobs() == [last, left, right, first]
    assert left.flow().jobs() == [left, first]
    assert first.flow().jobs() == [first]


def test_counts_follow_children_and_dependencies(manager):
    flows = FlowProducer(manager)
    chain = flows.chain([FlowNode("chain", "a"), FlowNode("chain", "b")])
    tree = flows.fan_in([FlowNode("leaves", "c") for _ in range(2)], FlowNode("tree", "d")).job
    last = manager.push("last", depends_on=[chain[-1], tree, manager.push("late", delay=60)])
    complete(manager, "chain")
    manager.pull("leaves")
    expected = {"completed": 1, "active": 1, "waiting": 2, "delayed": 1, "waiting_children": 2}
    assert states(last) == expected


def test_a_wide_flow_is_whole_after_it_has_completed(manager):
    width = INLINE_EDGES + 1
    last = (
        FlowProducer(manager)
        .fan_in([FlowNode("q", "a") for _ in range(width)], FlowNode("q", "b"))
        .job
    )
    for _ in range(width + 1):
        complete(manager, "q")
    assert states(last) == {"completed": width + 1}


def test_jobs_have_their_data_but_cannot_end_a_run(manager):
    long = "x" * 5_000
    last = manager.push("last", "short", depends_on=[manager.push("first", long)])
    manager.pull("first")
    assert [(job.data, job.token) for job in last.flow().jobs()] == [("short", None), (long, None)]


def test_deleted_jobs_count_by_their_outcome(manager):
    done = manager.push("done", remove_on_complete=True)
    broken = manager.push("broken", remove_on_fail=True)
    removed = manager.push("removed")
    last = manager.push("last", depends_on=[done, broken, removed], on_dependency_failure="ignore")
    complete(manager, "done")
    fail(manager, "broken")
    removed.remove()
    assert states(last) == {"completed": 1, "failed": 2, "waiting": 1}


def test_a_job_that_completes_and_is_deleted_during_the_count_has_not_failed(manager, monkeypatch):
    last = manager.push("last", depends_on=[manager.push("first", remove_on_complete=True)])
    complete(manager, "first")
    monkeypatch.setattr(manager.backend, "get_many", lambda ids: [last] if last.id in ids else [])
    assert states(last) == {"completed": 1, "waiting_children": 1}


def test_a_chain_is_read_in_pages_rather_than_job_by_job(manager, monkeypatch):
    last = FlowProducer(manager).chain([FlowNode("q", "a") for _ in range(9)])[-1]
    sizes = []

    def get_many(ids, get_many=manager.backend.get_many):
        sizes.append(len(ids))
        return get_many(ids)

    monkeypatch.setattr(manager.backend, "get_many", get_many)
    assert last.flow().counts().total == 9
    assert sizes == [3, 3, 3]


def test_each_call_raises_if_the_last_job_is_gone(manager):
    last = diamond(manager)[-1]
    last.remove()
    flow = last.flow()
    for call in (flow.jobs, flow.counts, flow.cancel, flow.retry):
        with pytest.raises(JobNotFoundError):
            call()


def test_wrong_arguments_are_refused(manager):
    flow = manager.push("q").flow()
    with pytest.raises(ValidationError, match="reason"):
        flow.cancel(7)
    with pytest.raises(ValidationError, match="include_cancelled"):
        flow.retry(include_cancelled="no")


def test_the_async_calls(manager):
    last = diamond(manager)[-1]

    async def main(flow):
        assert (await flow.jobs())[0] == last
        assert await flow.cancel("enough") == (await flow.counts()).cancelled == 4
        assert last.refresh().error == "cancelled: enough"
        assert await flow.retry(include_cancelled=True) == 4

    asyncio.run(main(last.flow().aio))


# -- cancelling ------------------------------------------------------------------------------------


@pytest.mark.parametrize("policy", ["fail", "ignore", "wait"])
def test_cancel_ends_each_unfinished_job_and_starts_none(manager, policy):
    jobs = diamond(manager, on_dependency_failure=policy)
    done = manager.push("done")
    complete(manager, "done")
    manager.pull("first")
    # `last` also depends directly on the first job. So cancelling level by level would reach the
    # first job before its dependents, which could then start or fail.
    last = manager.push("top", depends_on=[jobs[-1], jobs[0], done], on_dependency_failure=policy)
    assert last.flow().cancel("by Ada") == 5
    assert last.flow().cancel() == 0
    assert done.refresh().state == "completed"
    for job in (*jobs, last):
        assert job.refresh().error == "cancelled: by Ada"
        assert "unblocked" not in [entry.state for entry in job.refresh().timeline]


def test_cancel_fails_a_job_outside_the_flow_that_needs_one_of_its_jobs(manager):
    first, *_, last = diamond(manager)
    outside = manager.push("outside", depends_on=[first])
    assert last.flow().cancel() == 4
    assert outside.refresh().failed_reason == "dependency_failed"


def test_cancel_finds_children_that_are_added_during_the_call(manager, monkeypatch):
    last = manager.push("last")
    running = manager.pull("last")

    def cancel_jobs(*args, cancel_jobs=manager.backend.cancel_jobs):
        if last.refresh().state == "active":
            running.add_child(FlowNode("q", "child", children=[FlowNode("q", "grandchild")]))
        return cancel_jobs(*args)

    monkeypatch.setattr(manager.backend, "cancel_jobs", cancel_jobs)
    assert last.flow().cancel() == 3


@pytest.mark.not_on("shared", reason="the manager of `Harness.join` has no eager mode")
@pytest.mark.parametrize("is_async", [False, True])
def test_in_eager_mode_on_failure_and_retried_jobs_run_at_once(is_async):
    tasks = Tasks("unused.db")
    calls = []

    @tasks.task(on_failure=lambda job: calls.append(job.failed_reason))
    def later():
        calls.append("ran")

    with Harness(immediate=True) as h, tasks.on(h.manager), tasks.workers():
        flow = later.after(60).flow()
        assert (asyncio.run(flow.aio.cancel()) if is_async else flow.cancel()) == 1
        assert calls == ["cancelled"]
        h.advance(seconds=60)
        if is_async:
            asyncio.run(flow.aio.retry(include_cancelled=True))
        else:
            flow.retry(include_cancelled=True)
        assert calls == ["cancelled", "ran"]


# -- retrying --------------------------------------------------------------------------------------


def test_retry_takes_what_failed_and_what_failed_because_of_it(manager):
    last = diamond(manager)[-1]
    fail(manager, "first")
    assert last.flow().retry() == 4
    assert last.flow().retry() == 0
    complete(manager, "first")
    complete(manager, "left")
    fail(manager, "right")
    assert last.flow().retry() == 2
    assert states(last) == {"completed": 2, "waiting": 1, "waiting_children": 1}


def test_retry_leaves_an_ignored_failure_and_takes_an_awaited_one(manager):
    ignored, awaited = manager.push("ignored"), manager.push("awaited")
    lenient = manager.push("lenient", depends_on=[ignored], on_dependency_failure="ignore")
    last = manager.push("last", depends_on=[lenient, awaited], on_dependency_failure="wait")
    fail(manager, "ignored")
    fail(manager, "awaited")
    assert last.flow().retry() == 1
    assert (ignored.refresh().state, awaited.refresh().state) == ("failed", "waiting")


@pytest.mark.parametrize(
    ("spoil", "advice"),
    [
        (lambda manager, job: job.cancel(), "include_cancelled"),
        (lambda manager, job: job.discard(), "include_cancelled"),
        (lambda manager, job: job.remove(), "was deleted"),
        (
            lambda manager, job: (
                fail(manager, "spoilt"),
                manager.push("spoilt", deduplication=Deduplication("key")),
            ),
            "deduplication key",
        ),
    ],
)
def test_retry_changes_nothing_if_a_needed_job_cannot_be_retried(manager, spoil, advice):
    spoilt = manager.push("spoilt", deduplication=Deduplication("key"))
    last = manager.push("last", depends_on=[manager.push("broken"), spoilt])
    fail(manager, "broken")
    spoil(manager, spoilt)
    with pytest.raises(JobStateError, match=advice) as raised:
        last.flow().retry()
    assert raised.value.job_id == spoilt.id
    is_cancelled = advice == "include_cancelled"
    assert states(last) == ({"failed": 2, "cancelled": 1} if is_cancelled else {"failed": 3})


def test_retry_never_repeats_a_started_job_with_at_most_once(h):
    tasks = Tasks(h.manager, attempts=1)

    @tasks.task(at_most_once=True)
    def charge():
        raise ConnectionError("no answer")

    flow = charge.using(depends_on=[h.manager.push("order")]).delay().flow()
    fail(h.manager, "order")
    assert flow.retry() == 2
    complete(h.manager, "order")
    with tasks.workers():
        h.drain(raise_errors=False)
    with pytest.raises(JobStateError, match="at_most_once"):
        flow.retry(include_cancelled=True)


def test_retry_leaves_a_child_whose_failure_the_steps_have_handled(h):
    tasks = Tasks(h.manager, attempts=1)
    calls = []
    broken = {"flight", "hotel"}

    @tasks.task
    def book(what):
        calls.append(what)
        if what in broken:
            raise ValueError("sold out")
        return what

    @tasks.task
    def travel():
        try:
            steps.start("flight", book.node("flight")).result()
        except StepFailedError:
            steps.run("train", calls.append, "train")
        return steps.start("hotel", book.node("hotel")).result()

    with tasks.workers():
        job = travel.delay()
        h.drain(raise_errors=False)
        assert states(job) == {"failed": 3}
        broken.clear()
        assert job.flow().retry() == 2
        h.drain()
    assert (job.result(), calls) == ("hotel", ["flight", "train", "hotel", "hotel"])


def test_the_data_of_a_job_with_inputs_can_be_read(h):
    tasks = Tasks(h.manager)

    @tasks.task
    def double(number):
        return 2 * number

    last, first = double.delay(double.result_of(1)).flow().jobs()
    assert first.data == {"number": 1}
    assert last.data.keys() == {"number"}


def test_running_jobs_are_cancelled_last_so_that_their_workers_start_no_others(h):
    manager = h.manager
    inputs = [manager.push(queue) for queue in "aabbcc"]
    last = manager.push("last", depends_on=inputs)
    running = {manager.pull(queue).id for queue in "abc"}
    engine = manager._engine
    with patch.object(engine, "cancel_jobs", wraps=engine.cancel_jobs) as cancel:
        assert last.flow().cancel() == 7
    order = [job_id for call in cancel.call_args_list for job_id in call.args[0]]
    assert (order[0], set(order[-3:])) == (last.id, running)
