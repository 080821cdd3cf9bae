"""The harness follows the size and the weights of a `WorkerPool`."""

import pytest

from bunqueue_py import BatchOptions, Tasks, ValidationError, Worker, WorkerPool
from bunqueue_py.testing import Harness, hang
from tests.support import process_handlers


@pytest.fixture
def h():
    with Harness(raise_errors=False) as harness:
        yield harness


def test_jobs_start_by_the_weights_of_their_queues(h):
    tasks, starts = Tasks(h.manager), []
    tasks.worker_options("billing", weight=3)

    @tasks.task(queue="billing")
    def charge():
        starts.append("b")

    @tasks.task(queue="reports")
    def report():
        starts.append("r")

    with tasks.workers(pool=WorkerPool(4)):
        for _ in range(20):
            charge.delay(), report.delay()
        h.run_until_idle()
    assert (starts[:20].count("b"), len(starts)) == (15, 40)


@pytest.mark.parametrize("batch", [None, BatchOptions(2)])
@pytest.mark.parametrize("max_hung", [None, 0, 1])
def test_a_hung_handler_leaves_the_pool_one_lock_duration_after_its_timeout(h, batch, max_hung):
    pool = WorkerPool(1)
    options = {"pool": pool, "lock_duration": 20, "max_hung": max_hung, "batch": batch}
    h.worker("partner", lambda job: hang(), **options)
    h.worker("mail", lambda job: None, pool=pool)
    h.queue("partner").add("call", timeout=60, attempts=1)
    h.run_until_idle()
    job = h.queue("mail").add("welcome")
    h.advance(seconds=79)
    with pytest.raises(AssertionError, match="pool is taken"):
        h.assert_completed(job)
    assert "pool" in str(job.why_waiting())
    h.advance(seconds=2)
    h.assert_completed(job)


def test_a_coroutine_leaves_the_pool_at_its_timeout(h):
    async def call(job):
        return hang()

    pool = WorkerPool(1)
    h.worker("partner", call, pool=pool)
    h.worker("mail", lambda job: None, pool=pool)
    h.queue("partner").add("call", timeout=60, attempts=1)
    h.run_until_idle()
    job = h.queue("mail").add("welcome")
    h.advance(seconds=59)
    assert job.refresh().state == "waiting"
    h.advance(seconds=2)
    h.assert_completed(job)


def test_a_handler_that_waits_lets_the_awaited_job_start(h):
    pool = WorkerPool(1)
    h.worker("orders", lambda job: h.queue("invoices").add("n", 21).result(), pool=pool)
    h.worker("invoices", lambda job: job.data * 2, pool=pool)
    job = h.queue("orders").add("n")
    h.run_until_idle()
    assert job.result() == 42


def test_the_handlers_of_a_lost_worker_leave_the_pool(h):
    pool = WorkerPool(1)
    worker = h.worker("partner", lambda job: hang(), pool=pool)
    h.worker("mail", lambda job: None, pool=pool)
    h.queue("partner").add("call")
    h.run_until_idle()
    job = h.queue("mail").add("welcome")
    h.lose_worker(worker)
    h.run_until_idle()
    h.assert_completed(job)


def test_the_call_of_a_tasks_on_failure_needs_no_slot(h):
    tasks, called = Tasks(h.manager), []

    @tasks.task(queue="partner")
    def call():
        return hang()

    @tasks.task(on_failure=called.append)
    def send(): ...

    with tasks.workers(pool=WorkerPool(1)):
        call.delay()
        h.run_until_idle()
        cancelled, waiting = send.delay(), send.delay()
        cancelled.cancel()
        h.run_until_idle()
        assert (called, waiting.refresh().state) == ([cancelled], "waiting")


def test_a_pool_does_not_multiply_worker_processes(h):
    pool, tasks = WorkerPool(8), Tasks(h.manager)
    h.worker("images", process_handlers.double, executor="process", pool=pool)
    h.worker("mail", print, pool=pool)
    assert sorted(each.concurrency for each in h.manager.workers.list()) == [1, 8]
    tasks.task(process_handlers.double)
    tasks.worker_options(weight=2)
    with tasks.workers():  # The weight waits for a command that gives the workers a pool.
        assert len(h.manager.workers.list()) == 3


@pytest.mark.engine_independent
@pytest.mark.parametrize(
    ("options", "text"),
    [
        ({"pool": 8}, r"WorkerPool\(concurrency=8\), not 8"),
        ({"pool": WorkerPool(2), "weight": 0}, "weight"),
        ({"pool": WorkerPool(2), "weight": 1_001}, "weight"),
        ({"pool": WorkerPool(2), "prefetch": 2}, "prefetch cannot be combined with pool"),
        ({"weight": 2}, "also pass pool"),
    ],
)
def test_wrong_options_are_refused(h, options, text):
    with pytest.raises(ValidationError, match=text):
        Worker(h.queue("q"), print, **options)
