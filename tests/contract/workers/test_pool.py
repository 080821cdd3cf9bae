"""Workers that share a `WorkerPool`, on real threads and event loops."""

import asyncio
import threading
from contextlib import ExitStack

import pytest

from bunqueue_py import (
    BatchOptions,
    ManagerConfig,
    Queue,
    QueueManager,
    RateLimit,
    Tasks,
    UnrecoverableError,
    Worker,
    WorkerPool,
)
from bunqueue_py.core.model import worker_pool
from tests.support.pools import KINDS, Meter, pooled_worker
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = pytest.mark.threads


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def full_pool(manager, stack):
    """A pool whose only slot is taken until the gate opens."""
    pool, gate, exports = WorkerPool(1), Gate(), Queue("exports", manager)
    stack.enter_context(Worker(exports, gate, pool=pool))
    stack.callback(gate.open.set)
    exports.add("export")
    gate.await_begun()
    return pool, gate


def await_wait_for_pool(job):
    until(lambda: "pool" in str(job.why_waiting()), "the job waits for the pool")


def test_the_handlers_of_all_kinds_share_one_bound(manager, stack):
    pool, meter, jobs = WorkerPool(3), Meter(), []
    for kind in KINDS:
        queue = Queue(kind, manager)
        jobs += queue.add_bulk([("n", n) for n in range(12)])
        stack.enter_context(pooled_worker(queue, kind, meter, pool=pool))
    for job in jobs:
        job.result(TIMEOUT)
    assert meter.peak <= 3
    assert sorted(meter.ids) == sorted(job.id for job in jobs)


@pytest.mark.parametrize(("concurrency", "expected"), [(None, 3), (2, 2), (9, 3)])
def test_a_lone_queue_gets_the_whole_pool_up_to_its_concurrency(queue, concurrency, expected):
    gate = Gate()
    queue.add_bulk([("n", n) for n in range(5)])
    with Worker(queue, gate, pool=WorkerPool(3), concurrency=concurrency):
        gate.await_begun(expected)
        assert not gate.begun.acquire(timeout=0.05)
        gate.open.set()
        queue.wait_until_empty(TIMEOUT)


@pytest.mark.parametrize("kind", KINDS)
def test_a_job_that_waits_for_the_pool_is_untouched(queue, full_pool, stack, kind):
    pool, gate = full_pool
    queue.limits.set_rate_limit(1, per=3_600)
    stack.enter_context(pooled_worker(queue, kind, Meter(), pool=pool))
    job = queue.add("pay", attempts=1)
    await_wait_for_pool(job)
    assert (job.refresh().state, job.started_at) == ("waiting", None)
    gate.open.set()
    job.result(TIMEOUT)


@pytest.mark.parametrize("kind", KINDS)
def test_a_worker_that_waits_for_a_slot_can_pause_and_close(queue, full_pool, kind):
    pool, gate = full_pool
    first, meter = queue.add("pay"), Meter()
    with pooled_worker(queue, kind, meter, pool=pool) as worker:
        await_wait_for_pool(first)
        worker.pause()
        worker.resume()
        await_wait_for_pool(first)
    assert (first.refresh().state, meter.ids) == ("waiting", [])
    gate.open.set()
    with pooled_worker(queue, kind, meter, pool=pool):
        first.result(TIMEOUT)


def test_a_worker_outside_the_pool_takes_the_waiting_job(queue, full_pool, stack):
    stack.enter_context(Worker(queue, lambda job: "inside", pool=full_pool[0]))
    job = queue.add("pay")
    await_wait_for_pool(job)
    with Worker(queue, lambda job: "outside"):
        assert job.result(TIMEOUT) == "outside"


def test_a_full_pool_is_no_idle_queue(stack):
    manager = stack.enter_context(QueueManager(config=ManagerConfig(queue_idle_after=1)))
    pool, gate = WorkerPool(1), Gate()
    exports, mail, unserved = (Queue(name, manager) for name in ("exports", "mail", "unserved"))
    stack.enter_context(Worker(exports, gate, pool=pool))
    stack.enter_context(Worker(mail, gate, pool=pool))
    stack.callback(gate.open.set)
    exports.add("export")
    gate.await_begun()
    await_wait_for_pool(mail.add("welcome"))
    unserved.add("n")
    until(lambda: "unserved" in str(manager.health().problems), "a queue counts as idle")
    assert "mail" not in str(manager.health().problems)


def test_workers_that_cannot_start_a_job_neither_hold_a_slot_nor_ask_for_one(
    manager, stack, monkeypatch
):
    pool, ran = WorkerPool(1), []

    def serve(name, **options):
        queue = Queue(name, manager)
        stack.enter_context(Worker(queue, lambda job: ran.append(name), pool=pool, **options))
        return queue

    serve("delayed").add("n", delay=3_600)
    serve("filling", batch=BatchOptions(10, max_wait=600)).add("n")
    paused, limited, grouped = serve("paused"), serve("limited"), serve("grouped")
    paused.pause()
    limited.limits.set_rate_limit(1, per=3_600)
    grouped.groups["acme"].set_rate_limit(1, per=3_600)
    for queue in paused, limited, grouped, serve("own", rate_limit=RateLimit(1, per=3_600)):
        queue.add("n", group="acme"), queue.add("n", group="acme")
    serve("mail").add("n").result(TIMEOUT)
    until(lambda: len(ran) == 4, "each limit has allowed one job")
    asks, take = [], worker_pool.Member.take
    monkeypatch.setattr(worker_pool.Member, "take", lambda *each: asks.append(1) or take(*each))

    def is_quiet():
        asks.clear()
        threading.Event().wait(0.25)
        return not asks

    until(is_quiet, "no worker asks for a slot")
    assert sorted(ran) == ["grouped", "limited", "mail", "own"]


def test_a_batch_that_has_waited_long_enough_starts_when_it_gets_a_slot(queue, full_pool, stack):
    pool, gate = full_pool
    sizes = []
    batch = BatchOptions(10, max_wait=0.02)
    stack.enter_context(Worker(queue, lambda jobs: sizes.append(len(jobs)), batch=batch, pool=pool))
    await_wait_for_pool(queue.add("n"))
    late = queue.add("n")
    gate.open.set()
    late.result(TIMEOUT)
    assert sizes == [2]


def test_delayed_jobs_and_sequences_wake_a_worker_in_a_pool(queue):
    order = []
    with Worker(queue, lambda job: order.append(job.data), pool=WorkerPool(4)):
        queue.add("n", "delayed", delay=0.05).result(TIMEOUT)
        for job in [queue.add("n", n, sequence="account") for n in range(5)]:
            job.result(TIMEOUT)
    assert order == ["delayed", 0, 1, 2, 3, 4]


@pytest.mark.parametrize("kind", ["thread", "async"])
def test_handlers_that_all_wait_for_jobs_let_one_more_start(manager, kind):
    pool, orders, invoices = WorkerPool(2), Queue("orders", manager), Queue("invoices", manager)

    def order(job):
        return invoices.add("invoice", job.data).result(TIMEOUT)

    async def order_async(job):
        return await (await invoices.aio.add("invoice", job.data))

    jobs = orders.add_bulk([("order", n) for n in range(4)])
    with (
        Worker(orders, order if kind == "thread" else order_async, pool=pool),
        Worker(invoices, lambda job: job.data * 2, pool=pool),
    ):
        assert [job.result(TIMEOUT) for job in jobs] == [0, 2, 4, 6]


def test_a_handler_that_a_close_gives_up_leaves_the_pool(manager, queue, stack):
    pool, gate = WorkerPool(1), Gate()
    stack.callback(gate.open.set)
    worker = Worker(queue, gate, pool=pool).start()
    queue.add("export")
    gate.await_begun()
    mail = Queue("mail", manager)
    stack.enter_context(Worker(mail, lambda job: "sent", pool=pool))
    await_wait_for_pool(job := mail.add("welcome"))
    worker.close(timeout=0)
    assert job.result(TIMEOUT) == "sent"


def test_a_hung_handler_leaves_the_pool_while_its_worker_closes(manager, queue, stack):
    pool, gate, mail = WorkerPool(1), Gate(), Queue("mail", manager)
    worker = Worker(queue, gate, pool=pool, lock_duration=1).start()
    closing = threading.Thread(target=worker.close, kwargs={"timeout": 2 * TIMEOUT})
    stack.enter_context(Worker(mail, lambda job: "sent", pool=pool))
    queue.add("export", timeout=0.5, attempts=1)
    gate.await_begun()
    closing.start()
    try:
        assert mail.add("welcome").result(TIMEOUT / 2) == "sent"
    finally:
        gate.open.set()
        closing.join()


@pytest.mark.parametrize("kind", ["worker", "task", "async task"])
def test_a_call_of_on_failure_needs_no_slot(manager, full_pool, stack, kind):
    called, tasks = threading.Event(), Tasks(manager)

    def refuse():
        raise UnrecoverableError("no")

    async def refuse_async():
        refuse()

    if kind == "worker":
        queue = Queue("default", manager)
        worker = Worker(queue, print, pool=full_pool[0], on_failure=lambda job: called.set())
        add = lambda: queue.add("n")  # noqa: E731
    else:
        fn = refuse if kind == "task" else refuse_async
        add = tasks.task(fn, name="n", on_failure=lambda job: called.set()).delay
        worker = tasks.workers(pool=full_pool[0])
    stack.enter_context(worker)
    await_wait_for_pool(job := add())
    job.cancel()
    assert called.wait(TIMEOUT)


@pytest.mark.not_on("shared postgres", reason="a claim may be under way, and keeps its slot")
def test_a_worker_whose_event_loop_is_blocked_loses_its_unused_slots(manager, stack):
    pool, gate = WorkerPool(2), Gate()
    blocking, mail = Queue("blocking", manager), Queue("mail", manager)

    async def block(job):
        gate(job)

    stack.enter_context(Worker(blocking, block, pool=pool, weight=1_000))
    stack.enter_context(Worker(mail, lambda job: "sent", pool=pool))
    stack.callback(gate.open.set)
    blocking.add("n")
    gate.await_begun()
    assert mail.add("welcome").result(TIMEOUT) == "sent"


@pytest.mark.parametrize("kind", ["thread", "async"])
def test_quick_jobs_start_by_the_weights_although_their_worker_has_one_thread(
    manager, full_pool, stack, monkeypatch, kind
):
    monkeypatch.setattr(worker_pool, "GRANT_S", TIMEOUT)  # A busy machine lets no grant lapse.
    (pool, gate), starts = full_pool, []

    async def start_async(job):
        starts.append(job.queue)
        await asyncio.sleep(0)

    for name, weight in ("billing", 4), ("reports", 1):
        queue = Queue(name, manager)
        jobs = queue.add_bulk([("n", n) for n in range(40)])
        handler = start_async if kind == "async" else lambda job: starts.append(job.queue)
        stack.enter_context(Worker(queue, handler, pool=pool, weight=weight))
        await_wait_for_pool(jobs[0])
    gate.open.set()
    until(lambda: len(starts) >= 40, "forty jobs have started")
    assert 30 <= starts[:40].count("billing") <= 34
