"""The one shutdown of a manager: which jobs still start, and who waits for whom."""

import asyncio
import signal
import threading
from contextlib import suppress

import pytest

from bunqueue_py import (
    BatchOptions,
    FlowNode,
    FlowProducer,
    Queue,
    Tasks,
    WaitTimeoutError,
    Worker,
    as_completed,
)
from tests.support.waiting import TIMEOUT, Gate, await_stop, until

pytestmark = pytest.mark.threads


def render(job):
    job.cancelled.raise_if_set()  # An awaited job is not told to stop.
    return job.name


async def render_async(job):
    return render(job)


def render_batch(jobs):
    return [render(job) for job in jobs]


async def render_batch_async(jobs):
    return render_batch(jobs)


KINDS = {
    "thread": (render, {}),
    "async": (render_async, {}),
    "batch": (render_batch, {"batch": BatchOptions(3, 0)}),
    "async batch": (render_batch_async, {"batch": BatchOptions(3, 0)}),
    "process": (render, {"executor": "process"}),
}


@pytest.fixture
def invoices(manager):
    return Queue("invoices", manager)


def during_close(manager, action, close=None):
    """Closes the manager, and returns the result of `action`, which a handler calls meanwhile."""
    began, results = threading.Event(), []

    def order(job):
        began.set()
        assert await_stop(job)
        results.append(action())

    worker = Worker(Queue("orders", manager), order, close_timeout=TIMEOUT).start()
    manager.push("orders")
    assert began.wait(TIMEOUT)
    (close or manager.close)()
    assert worker.unfinished == []
    (result,) = results
    return result


@pytest.mark.parametrize(
    "kind", [*list(KINDS)[:-1], pytest.param("process", marks=pytest.mark.slow)]
)
def test_only_the_awaited_job_and_its_dependencies_start(manager, invoices, kind):
    def order():
        other = invoices.add("other")
        first = invoices.add("first", delay=0.05)
        second = invoices.add("second", depends_on=[first], group="shop")
        result = invoices.add("third", depends_on=[second], priority=-1).result(TIMEOUT)
        return result, other.refresh().state

    handler, options = KINDS[kind]
    # The waiting handler's timeout counts, and not that of the worker which it waits for.
    Worker(invoices, handler, close_timeout=0, **options).start()
    assert during_close(manager, order) == ("third", "waiting")


WAITS = {
    "await": lambda job: asyncio.run(asyncio.wait_for(job, TIMEOUT)),
    "as_completed": lambda job: next(as_completed([job], TIMEOUT)).return_value,
    "to_thread": lambda job: asyncio.run(asyncio.to_thread(job.result, TIMEOUT)),
}


@pytest.mark.parametrize("wait", WAITS)
def test_every_kind_of_wait_starts_the_job(manager, invoices, wait):
    Worker(invoices, render).start()
    assert during_close(manager, lambda: WAITS[wait](invoices.add("pdf"))) == "pdf"


@pytest.mark.parametrize("is_async", [False, True])
def test_a_wait_for_a_queue_starts_only_the_jobs_of_that_queue(manager, invoices, is_async):
    def order():
        other = manager.push("mail")
        invoices.add_bulk([("pdf", None)] * 3)
        invoices.add("sum", depends_on=[manager.push("mail", delay=0.05)], priority=1)
        if is_async:
            asyncio.run(invoices.aio.wait_until_empty(TIMEOUT))
        else:
            invoices.wait_until_empty(TIMEOUT)
        return invoices.counts().completed, other.refresh().state

    Worker(invoices, render).start()
    Worker(Queue("mail", manager), render).start()
    assert during_close(manager, order) == (4, "waiting")


@pytest.mark.parametrize("is_async", [False, True])
def test_the_jobs_of_an_awaited_map_run_side_by_side(manager, is_async):
    tasks, all_run = Tasks(manager), threading.Barrier(3)

    @tasks.task(queue="invoices", attempts=1)
    def invoice(number):
        all_run.wait(TIMEOUT)
        return number

    async def collect():
        return [number async for number in invoice.amap(range(3))]

    def order():
        return asyncio.run(collect()) if is_async else list(invoice.map(range(3)))

    tasks.workers(concurrency=3).start()
    assert during_close(manager, order) == [0, 1, 2]


def test_the_children_of_an_awaited_flow_start(manager, invoices):
    def order():
        flow = FlowNode("invoices", "sum", children=[FlowNode("invoices", name) for name in "abc"])
        return FlowProducer(manager).add(flow).job.result(TIMEOUT)

    Worker(invoices, render).start()
    assert during_close(manager, order) == "sum"


def test_an_awaited_job_can_wait_for_another_and_be_retried(manager, invoices):
    def handle(job):
        if job.name == "outer":
            return invoices.add("inner", attempts=2, backoff=0.01).result(TIMEOUT)
        if job.attempt == 1:
            raise OSError("try again")
        return "pdf"

    Worker(invoices, handle, concurrency=2).start()
    assert during_close(manager, lambda: invoices.add("outer").result(TIMEOUT)) == "pdf"


@pytest.mark.parametrize("obstacle", ["queue", "worker", "group", "queue rate", "group rate"])
def test_an_awaited_job_obeys_pauses_and_limits(manager, invoices, obstacle):
    def order():
        # A claim from before the close would requeue the job, and use up the hour's only start.
        until(lambda: not worker._executor.may_hold_claim, "the worker's last claim has ended")
        invoices.add("first", group="shop").result(TIMEOUT)
        pauses = {
            "queue": invoices.pause,
            "worker": worker.pause,
            "group": invoices.groups["shop"].pause,
        }
        pauses.get(obstacle, list)()
        job = invoices.add("second", group="shop")
        with suppress(WaitTimeoutError):
            job.result(0.1)
        return job.refresh().state

    if obstacle == "queue rate":
        invoices.limits.set_rate_limit(1, per=3600)
    if obstacle == "group rate":
        invoices.groups["shop"].set_rate_limit(1, per=3600)
    worker = Worker(invoices, render).start()
    assert during_close(manager, order) in ("waiting", "paused")


def test_a_worker_serves_a_wait_after_it_has_given_up_its_own_handler(manager, invoices):
    def order():
        until(lambda: worker.unfinished, "the slow handler is given up")
        return invoices.add("quick").result(TIMEOUT)

    gate = Gate()
    worker = Worker(invoices, {"slow": gate, "quick": render}, concurrency=2, close_timeout=0.01)
    worker.start()
    slow = invoices.add("slow")
    gate.await_begun()
    try:
        assert during_close(manager, order) == "quick"
    finally:
        gate.open.set()
    assert worker.unfinished == [slow.id]


@pytest.mark.posix
def test_a_signal_stops_all_workers_of_the_manager(manager, invoices):
    def order(job):
        signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
        assert await_stop(job)
        invoices.add("other")
        return invoices.add("pdf").result(TIMEOUT)

    other_worker = Worker(invoices, render).start()
    job = manager.push("orders")
    Worker(Queue("orders", manager), order).run()
    assert (job.result(0), invoices.counts().waiting, other_worker.is_closed) == ("pdf", 1, True)


@pytest.mark.parametrize("invoice_is_async", [False, True])
def test_the_end_of_async_with_serves_a_wait(manager, invoice_is_async):
    tasks, began = Tasks(manager), asyncio.Event()

    def invoice():
        return "pdf"

    async def invoice_async():
        return "pdf"

    task = tasks.task(queue="invoices")(invoice_async if invoice_is_async else invoice)

    @tasks.task(queue="orders")
    async def order():
        began.set()
        while not all(worker.is_closed for worker in workers):
            await asyncio.sleep(0.001)
        return await (await task.aio.delay())

    async def main():
        async with workers:
            job = await order.aio.delay()
            await began.wait()
        return job

    workers = tasks.workers(close_timeout=TIMEOUT)
    assert asyncio.run(main()).result(0) == "pdf"


@pytest.mark.parametrize("force", [False, True])
@pytest.mark.parametrize("place", ["thread", "coroutine", "to_thread"])
def test_a_job_that_closes_its_worker_completes(queue, place, force):
    def stop(job):
        result = worker.close(force=force)
        threading.Event().wait(0.02)
        return result

    async def stop_async(job):
        if place == "to_thread":
            return await asyncio.to_thread(stop, job)
        result = worker.close(force=force)
        await asyncio.sleep(0.02)
        return result

    jobs = queue.add_bulk([("stop", None)] * 2)
    worker = Worker(queue, stop if place == "thread" else stop_async, close_timeout=None)
    worker.run()
    assert (jobs[0].result(0), jobs[1].refresh().state) == (False, "waiting")


@pytest.mark.parametrize("own_first", [False, True])
def test_handlers_of_two_workers_may_close_both(manager, own_first):
    both = threading.Barrier(2)

    def stop(job):
        both.wait(TIMEOUT)
        for name in sorted(workers, key=lambda name: (name == job.queue) != own_first):
            workers[name].close()

    workers = {name: Worker(name, stop, manager=manager, close_timeout=None) for name in "ab"}
    jobs = [manager.push(name) for name in workers]
    with workers["a"], workers["b"]:
        assert [job.result(TIMEOUT) for job in jobs] == [None, None]


def test_the_manager_waits_for_the_listeners_of_a_worker_that_its_handler_has_closed(
    manager, queue
):
    began, states = threading.Event(), []

    def record(job, result):
        worker._ended.wait(TIMEOUT)
        began.set()
        until(lambda: manager._closer.has_begun, "the manager begins to close")
        threading.Event().wait(0.1)
        states.append(job.refresh().state)

    worker = Worker(queue, lambda job: worker.close())
    worker.on("completed", record)
    worker.start()
    queue.add("stop")
    assert began.wait(TIMEOUT)
    manager.close()
    assert states == ["completed"]


def test_a_handler_waits_for_the_close_of_another_worker(queue, invoices):
    other = Worker(invoices, render).start()
    with Worker(queue, lambda job: other.close()):
        assert queue.add("stop").result(TIMEOUT) is True


def test_unfinished_names_a_job_that_a_close_in_a_coroutine_has_requeued(queue):
    async def handle(job):
        if job.name == "slow":
            await asyncio.Event().wait()
        worker.close(timeout=0.01)

    slow, _ = queue.add_bulk([("slow", None), ("stop", None)])
    worker = Worker(queue, handle, concurrency=2)
    worker.run()
    assert worker.unfinished == [slow.id]


def test_unfinished_names_a_job_whose_handler_has_stopped_for_the_close(queue):
    began = threading.Event()

    def handle(job):
        began.set()
        await_stop(job)
        job.cancelled.raise_if_set()

    job = queue.add("long")
    with Worker(queue, handle) as worker:
        assert began.wait(TIMEOUT)
    assert (worker.unfinished, job.refresh().state) == ([job.id], "waiting")
