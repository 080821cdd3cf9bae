"""A handler's wait raises if it needs a slot, and all slots of the queue wait in the same way."""

from contextlib import nullcontext

import pytest

from bunqueue_py import (
    BatchOptions,
    JobFailedError,
    JobStateError,
    Queue,
    QueueManager,
    Tasks,
    Worker,
    as_completed,
)
from bunqueue_py.core.api import awaiting
from tests.support import process_handlers
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = pytest.mark.threads


@pytest.fixture(autouse=True)
def quick_checks(monkeypatch):
    monkeypatch.setattr(awaiting, "FIRST_CHECK_MS", 20)
    monkeypatch.setattr(awaiting, "LONGEST_PART_MS", 40)


@pytest.fixture
def checks(manager, monkeypatch):
    """The checks for a deadlock that have found none."""
    passed, check = [], manager._refuse_deadlock
    monkeypatch.setattr(manager, "_refuse_deadlock", lambda job: passed.append(check(job)))
    return passed


WAITS = {
    "result": lambda queue: queue.add("price").result(),
    "timed": lambda queue: queue.add("price").result(3_600),
    "delayed": lambda queue: queue.add("price", delay=3_600).result(),
    "as_completed": lambda queue: list(as_completed([queue.add("price")])),
    "step_result": lambda queue: queue.add("price").step_result("step"),
    "wait_until_empty": lambda queue: queue.wait_until_empty(),
    "dependency": lambda queue: (
        Queue("other", queue.manager).add("sum", depends_on=[queue.add("price")]).result()
    ),
}


@pytest.mark.parametrize("wait", WAITS)
def test_a_wait_for_the_only_slot_raises(queue, wait):
    job = queue.add("ask", attempts=1)
    worker = Worker(queue, {"ask": lambda job: WAITS[wait](queue), "price": lambda job: 3})
    with worker, pytest.raises(JobFailedError, match=r"JobStateError.*steps\.start"):
        job.result(TIMEOUT)


@pytest.mark.parametrize("kind", ["thread", "async", "batch"])
def test_one_wait_raises_once_all_slots_wait(queue, kind):
    def work(job):
        try:
            return queue.add("price").result() if job.name == "ask" else 3
        except JobStateError:
            return "raised"

    async def work_async(job):
        try:
            return await queue.add("price") if job.name == "ask" else 3
        except JobStateError:
            return "raised"

    options = {
        "thread": {"handler": work},
        "async": {"handler": work_async},
        "batch": {"handler": lambda jobs: [work(jobs[0])] * len(jobs), "batch": BatchOptions(2)},
    }
    size = 2 if kind == "batch" else 1
    jobs = [queue.add("ask") for _ in range(3 * size)][::size]
    with Worker(queue, concurrency=3, **options[kind]):
        assert sorted(str(job.result(TIMEOUT)) for job in jobs) == ["3", "3", "raised"]


@pytest.mark.parametrize("has_checkpoint", [False, True])
def test_a_map_in_the_only_slot_raises(manager, tmp_path, has_checkpoint):
    tasks = Tasks(manager, attempts=1)
    options = {"checkpoint": tmp_path / "rows"} if has_checkpoint else {}

    @tasks.task
    def price(item): ...

    @tasks.task
    def invoice():
        return list(price.map(range(3), **options))

    with tasks.workers(), pytest.raises(JobFailedError, match="would never end"):
        invoice.delay().result(TIMEOUT)


@pytest.mark.parametrize("helper", ["busy slot", "other worker", "other queue"])
def test_a_wait_that_can_end_goes_on(queue, checks, helper):
    gate = Gate()
    target = Queue("other", queue.manager) if helper == "other queue" else queue
    handlers = {"ask": lambda job: target.add("price", 3).result(), "*": gate}
    target.add("block")
    with Worker(target, handlers, concurrency=2 if helper == "busy slot" else 1):
        gate.await_begun()
        with Worker(queue, handlers) if helper != "busy slot" else nullcontext():
            job = queue.add("ask", attempts=1)
            until(lambda: len(checks) > 2, "the handler has looked for a deadlock")
            gate.open.set()
            assert job.result(TIMEOUT) == 3


def test_a_wait_goes_on_while_a_pull_loop_is_busy(manager, queue, checks):
    queue.add("block")
    pulled = manager.pull(queue)
    with Worker(queue, lambda job: queue.add("price").result()):
        job = queue.add("ask", attempts=1)
        until(lambda: len(checks) > 2, "the handler has looked for a deadlock")
        price = manager.pull(queue)
        manager.ack(pulled)
        manager.ack(price, 3)
        assert job.result(TIMEOUT) == 3


def test_a_deadlock_is_found_after_the_other_worker_has_left(queue, checks):
    other = Worker(queue, lambda job: None).start()
    other.pause()
    with Worker(queue, lambda job: job.name == "ask" and queue.add("price").result()):
        job = queue.add("ask", attempts=1)
        until(lambda: len(checks) > 1, "the handler has looked for a deadlock")
        other.close()
        with pytest.raises(JobFailedError, match="would never end"):
            job.result(TIMEOUT)


@pytest.mark.slow
@pytest.mark.engine_independent
def test_a_wait_in_a_worker_process_raises(path):
    with QueueManager(path, share=True) as manager:
        job = manager.push("q", str(path), name="ask", attempts=1)
        handler = process_handlers.wait_for_own_queue
        worker = Worker("q", handler, manager=manager, executor="process")
        with worker, pytest.raises(JobFailedError, match="would never end"):
            job.result(TIMEOUT)
