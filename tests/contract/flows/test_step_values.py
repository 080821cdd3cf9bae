"""Reading the values of steps from outside of the job: `step_result`, and repeated signals."""

import asyncio
from contextlib import suppress
from dataclasses import dataclass

import pytest

from bunqueue_py import (
    BunqueueError,
    FlowNode,
    JobNotFoundError,
    JobStateError,
    ManagerClosedError,
    ManagerConfig,
    Queue,
    QueueManager,
    SerializationError,
    StepFailedError,
    UnrecoverableError,
    ValidationError,
    WaitTimeoutError,
    Worker,
    steps,
)
from bunqueue_py.core.serializers import JsonSerializer
from tests.support.waiting import TIMEOUT

DAY = 86_400


@pytest.fixture(params=["plain", "aio"])
def step_result(request):
    def read(manager, job, *arguments):
        if request.param == "plain":
            return job.step_result(*arguments)
        return asyncio.run(manager.aio.step_result(job, *arguments))

    return read


def decline():
    raise UnrecoverableError("declined")


def book(job):
    steps.run("link", str.upper, "pay here")
    steps.run("nothing", lambda: None)
    with suppress(StepFailedError):
        steps.run("charge", decline)
    steps.wait("paid", DAY)
    steps.run("receipt", int, "7")


@pytest.fixture
def booking(h):
    h.worker("q", book)
    job = h.queue("q").add("n")
    h.run_until_idle()
    return job


def test_a_stored_step_is_returned_while_the_job_waits_and_afterwards(h, booking, step_result):
    assert step_result(h.manager, booking, "link") == "PAY HERE"
    assert step_result(h.manager, booking, "nothing", 0) is None
    with pytest.raises(StepFailedError) as failed:
        step_result(h.manager, booking, "charge")
    assert (failed.value.name, "declined" in failed.value.reason) == ("charge", True)
    booking.signal("paid", 10)
    h.drain()
    assert [step_result(h.manager, booking, name) for name in ("paid", "receipt")] == [10, 7]
    with pytest.raises(JobStateError, match="has completed without storing the step 'other'"):
        step_result(h.manager, booking, "other")


def test_an_open_step_is_not_a_result(h, booking, step_result):
    with pytest.raises(WaitTimeoutError, match=r"step 'paid' .* waits for the signal"):
        step_result(h.manager, booking, "paid", 0)
    with pytest.raises(BunqueueError, match=r"waiting for step 'paid' of .* can never end"):
        step_result(h.manager, booking, "paid", 5)
    with pytest.raises(ValidationError):
        step_result(h.manager, booking, "")
    h.manager.cancel(booking)
    with pytest.raises(JobStateError, match="was cancelled without storing"):
        step_result(h.manager, booking, "paid")
    booking.remove()
    with pytest.raises(JobNotFoundError):
        step_result(h.manager, booking, "link")


def test_neither_a_signal_nor_the_result_of_a_child_hides_the_step_of_that_name(h):
    h.worker("q", lambda job: steps.start("label", FlowNode("labels", "n")).result())
    h.worker("labels", lambda job: "printed")
    job = h.queue("q").add("n")
    job.signal("label", "stray")
    h.drain()
    assert (job.step_result("label"),) == job.refresh().children_ids


def test_a_handler_that_waits_for_a_step_lets_other_workers_run(h):
    h.worker("q", book)
    h.worker("web", lambda job: h.queue("q").add("n").step_result("link"))
    request = h.queue("web").add("n")
    h.run_until_idle()
    assert request.result() == "PAY HERE"


@pytest.mark.slow
def test_another_asyncio_task_can_end_the_wait_in_a_harness(h):
    h.worker("q", book)
    job = h.queue("q").add("n")

    async def main():
        link = asyncio.ensure_future(h.manager.aio.step_result(job, "link"))
        receipt = asyncio.ensure_future(h.manager.aio.step_result(job, "receipt"))
        await asyncio.sleep(0)
        h.run_until_idle()
        assert await link == "PAY HERE"
        with pytest.raises(BunqueueError, match="can never end"):
            await receipt

    asyncio.run(main())


@pytest.mark.threads
def test_the_call_waits_for_a_real_worker_until_its_timeout(manager, step_result):
    queue = Queue("q", manager)
    job = queue.add("n", delay=0.05)
    with pytest.raises(WaitTimeoutError):
        step_result(manager, job, "link", 0.01)
    with Worker(queue, book):
        assert step_result(manager, job, "link", TIMEOUT) == "PAY HERE"


@pytest.mark.threads
def test_closing_the_manager_ends_the_wait(manager):
    async def main():
        wait = asyncio.ensure_future(manager.aio.step_result(manager.push("q"), "link", TIMEOUT))
        await asyncio.sleep(0)
        manager.close()
        await wait

    with pytest.raises(ManagerClosedError):
        asyncio.run(main())


@pytest.mark.engine_independent
def test_the_reader_must_know_the_class_of_the_value(tmp_path):
    @dataclass
    class Link:
        url: str

    serializer = JsonSerializer()
    serializer.register(Link)
    path, config = tmp_path / "jobs.db", ManagerConfig(serializer=serializer)
    with (
        QueueManager(path, config=config) as manager,
        Worker(Queue("q", manager), lambda job: steps.run("link", Link, "here").url),
    ):
        job = manager.push("q")
        assert job.step_result("link", TIMEOUT) == Link("here")
    with (
        QueueManager(path, config=ManagerConfig(serializer=JsonSerializer())) as manager,
        pytest.raises(SerializationError, match=r"must know the class of its value.*Link"),
    ):
        manager.step_result(job.id, "link")


def test_a_signal_may_be_repeated_with_an_equal_value_in_another_order(h, booking):
    assert booking.signal("paid", {"amount": 10, "by": {"card": 1, "cash": 2}})
    assert booking.signal("paid", {"by": {"cash": 2, "card": 1}, "amount": 10})
    assert not booking.signal("paid", {"by": {"cash": 2, "card": 1}, "amount": 11})
    assert not booking.signal("paid")
    h.drain()
    assert booking.signal("paid", {"by": {"cash": 2, "card": 1}, "amount": 10})
    assert not booking.signal("link", "PAY HERE")
    assert list(booking.step_result("paid")) == ["amount", "by"]


def test_a_job_that_is_cancelled_while_it_waits_is_not_said_to_have_run(h, booking):
    h.manager.cancel(booking)
    assert booking.refresh().error == "cancelled before it finished"
