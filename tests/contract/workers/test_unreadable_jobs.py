"""A worker leaves a job whose arguments or fields it cannot read to other workers."""

import asyncio
from dataclasses import field, make_dataclass

import pytest

from bunqueue_py import BatchOptions, JsonSerializer, ManagerConfig, Queue, Tasks, Worker
from bunqueue_py.testing import Harness

OldOrder = make_dataclass("Order", ["item"])
NewOrder = make_dataclass("Order", ["item", ("gift", bool, field(default=False))])


def encoded(order):
    serializer = JsonSerializer()
    serializer.register(type(order))
    return serializer.dumps(order)


class Verbatim(JsonSerializer):
    """The old release's serializer. Bytes stand for a payload that the new release has encoded."""

    def dumps(self, value):
        return value if type(value) is bytes else super().dumps(value)


@pytest.fixture
def h():
    serializer = Verbatim()
    serializer.register(OldOrder)
    with Harness(config=ManagerConfig(serializer=serializer)) as harness:
        yield harness


@pytest.fixture
def new_release(h):
    return h.join()


def state_of(h, job):
    job = h.manager.get_job(job.id)
    return job.state, job.attempts_made


def test_no_hook_or_handler_sees_a_job_with_an_unknown_field(h, new_release):
    seen = []

    def hook(job):
        seen.append("hook")
        yield

    job = new_release.push("q", encoded(NewOrder("tea", gift=True)))
    h.worker("q", seen.append, around=[hook])
    h.advance(seconds=290.5)
    assert state_of(h, job) == ("delayed", 0)
    h.advance(seconds=60, raise_errors=False)
    assert (h.manager.get_job(job.id).failed_reason, seen) == ("undecodable", [])


def test_a_new_field_that_has_its_default_is_no_obstacle(h, new_release):
    job = new_release.push("q", encoded(NewOrder("tea")))
    h.worker("q", lambda job: job.data.item)
    h.run_until_idle()
    assert job.result() == "tea"


def test_a_job_without_classes_is_decoded_only_when_it_is_read(h, new_release):
    unread, read = (new_release.push("q", b' ["later tag"]', name=name) for name in "ab")
    h.worker("q", {"a": lambda job: "done", "b": lambda job: job.data})
    h.run_until_idle(raise_errors=False)
    assert (unread.result(), read.refresh().failed_reason) == ("done", "undecodable")


@pytest.mark.parametrize("is_async", [False, True])
def test_a_new_argument_waits_for_the_new_task_even_with_at_most_once(h, new_release, is_async):
    old, new, hooked = Tasks(h.manager), Tasks(new_release), []

    async def mail_async(to): ...

    old.task(name="mail", at_most_once=True)(mail_async if is_async else print_name)
    mail = new.task(name="mail", at_most_once=True)(mail_with_copy)

    @old.around
    def hook(job):
        hooked.append(job.id)
        yield

    job = mail.delay("ada", cc="bob")
    with old.workers():
        h.advance(seconds=10.5)
    assert (state_of(h, job), hooked) == (("delayed", 0), [])
    with new.workers():
        h.advance(seconds=10)
    assert job.result() == "bob"


def print_name(to): ...


def mail_with_copy(to, cc=None):
    return cc


def items(jobs):
    return [job.data.item for job in jobs]


async def items_async(jobs):
    await asyncio.sleep(0)
    return items(jobs)


@pytest.mark.parametrize("handler", [items, items_async])
def test_a_batch_runs_without_the_unreadable_jobs(h, new_release, handler):
    orders = [NewOrder("tea"), NewOrder("cake", gift=True), NewOrder("jam")]
    jobs = [new_release.push("q", encoded(order)) for order in orders]
    Worker(Queue("q", h.manager), handler, batch=BatchOptions(3)).start()
    h.advance(seconds=2.5)
    assert (jobs[0].result(), jobs[2].result()) == ("tea", "jam")
    assert state_of(h, jobs[1]) == ("delayed", 0)


def test_on_failure_is_called_for_a_job_that_no_worker_could_read(h, new_release):
    failed = []
    job = new_release.push("q", encoded(NewOrder("tea", gift=True)))
    h.worker("q", print_name, on_failure=lambda job: failed.append(job.id))
    h.advance(seconds=340, raise_errors=False)
    assert failed == [job.id]
