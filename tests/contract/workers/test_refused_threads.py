"""The system refuses threads, as at a container's limit. A call then waits or fails, and a call
that has failed never runs."""

import asyncio
import signal
import threading
from collections import Counter

import pytest

from bunqueue_py import QueueEvents, QueueManager, Worker
from bunqueue_py.core.util import logs, thread_pool
from tests.support.waiting import TIMEOUT, Gate, until

pytestmark = pytest.mark.threads


class Limit:
    """Refuses each thread whose name contains one of `names`."""

    names = ()
    refusals = 0


@pytest.fixture
def limit(manager, monkeypatch):
    limit, start = Limit(), threading.Thread.start

    def start_unless_refused(thread):
        if any(name in thread.name for name in limit.names):
            limit.refusals += 1
            raise RuntimeError("can't start new thread")
        start(thread)

    monkeypatch.setattr("bunqueue_py.core.util.threads.LibraryThread.start", start_unless_refused)
    monkeypatch.setattr(thread_pool, "_RETRY_S", 0.01)
    monkeypatch.setattr(logs, "_warnings", set())
    return limit


async def fetch(job):
    if job.data == "fail":
        raise ValueError("no")


def mixed_worker(queue, plain):
    """A worker with both kinds of handlers starts its threads when jobs need them."""
    return Worker(queue, {"plain": plain, "async": fetch}, concurrency=4)


def test_jobs_share_the_threads_that_exist_and_run_once(queue, limit):
    runs = []
    limit.names = ["hand-2"]
    jobs = queue.add_bulk([("plain", number) for number in range(20)])

    def record(job):
        until(lambda: limit.refusals, "a second thread was refused")
        runs.append(job.data)

    with mixed_worker(queue, record):
        queue.wait_until_empty(timeout=TIMEOUT)
    assert Counter(runs) == Counter(range(20))
    assert [job.refresh().error for job in jobs] == [None] * 20


@pytest.mark.parametrize("refused", ["hand-1", "hand-2"])
def test_a_worker_warns_once_and_regains_its_concurrency(queue, limit, caplog, refused):
    gate = Gate()
    limit.names = [refused]
    jobs = [queue.add("plain", number, attempts=1) for number in range(4)]
    with mixed_worker(queue, gate):
        until(lambda: limit.refusals >= 3, "the worker has tried again")
        limit.names = []
        gate.await_begun(4)
        gate.open.set()
        assert [job.result(TIMEOUT) for job in jobs] == [0, 1, 2, 3]
    assert caplog.text.count("can't start new thread") == 1


def test_a_job_that_is_cancelled_while_it_waits_for_a_thread_never_runs(queue, limit):
    runs = []
    limit.names = ["hand"]
    with Worker(queue, {"plain": lambda job: runs.append(job.data), "async": fetch}, concurrency=1):
        job = queue.add("plain", "cancelled")
        until(lambda: limit.refusals, "the job waits for a thread")
        job.cancel()
        queue.add("async").result(TIMEOUT)
        limit.names = []
        queue.add("plain", "next").result(TIMEOUT)
    assert runs == ["next"]


@pytest.mark.not_on("postgres", reason="its scheduler thread starts with the manager")
def test_an_add_that_has_taken_effect_does_not_fail(queue, limit):
    limit.names = ["scheduler"]
    job = queue.add("expires", ttl=0.001)
    assert limit.refusals
    limit.names = []
    queue.add("next")
    until(lambda: job.refresh().state == "failed", "the scheduler thread has started")


@pytest.mark.not_on("memory", reason="its calls need no thread")
def test_an_async_call_that_has_failed_is_not_made_later(queue, limit):
    async def main():
        limit.names = ["aio"]
        with pytest.raises(RuntimeError, match="can't start new thread"):
            await queue.aio.add("refused", durable=True)
        limit.names = []
        await queue.aio.add("accepted", durable=True)

    asyncio.run(main())
    assert [job.name for job in queue.get_jobs()] == ["accepted"]


@pytest.mark.parametrize("durable", [False, True])
@pytest.mark.parametrize(("data", "state"), [(None, "completed"), ("fail", "failed")])
def test_an_outcome_is_reported_without_a_further_thread(queue, limit, data, state, durable):
    async def use_up_the_threads(job):
        limit.names = ["aio", "worker-calls"]
        await fetch(job)

    job = queue.add("async", data, attempts=1, durable=durable)
    with Worker(queue, use_up_the_threads, lock_duration=10 * TIMEOUT):
        until(lambda: job.refresh().state == state, "the outcome was reported")


@pytest.mark.engine_independent
def test_the_search_for_an_owner_begins_once_a_thread_can_start(path, limit):
    with QueueManager(path, share=True) as owner, QueueManager(path, share=True) as connected:
        limit.names = ["share-finder"]
        owner.close()
        until(lambda: limit.refusals, "the connection has ended")
        limit.names = []
        assert connected.push("q").state == "waiting"


def test_coroutines_are_woken_after_a_wait_has_failed(queue, limit):
    async def main():
        limit.names = ["loop-waker"]
        with pytest.raises(RuntimeError, match="can't start new thread"):
            aiter(QueueEvents(queue))
        limit.names = []
        with QueueEvents(queue) as events:
            event = asyncio.ensure_future(anext(aiter(events)))
            await asyncio.sleep(0)
            queue.add("job")
            await asyncio.wait_for(event, TIMEOUT)

    asyncio.run(main())


@pytest.mark.parametrize("handler", [fetch, id])
def test_async_with_closes_the_worker_without_a_further_thread(queue, limit, handler):
    async def main():
        limit.names = ["aio"]
        async with Worker(queue, handler) as worker:
            worker.on("closed", closed.set)

    closed = threading.Event()
    asyncio.run(main())
    assert closed.is_set()


def test_a_signal_ends_run_without_a_further_thread(queue, limit):
    limit.names = ["closer"]
    job = queue.add("stop")
    Worker(queue, lambda job: signal.raise_signal(signal.SIGTERM)).run()
    assert job.refresh().state == "completed"


def test_a_workers_loop_ends_quietly_without_a_further_thread(queue, monkeypatch, caplog):
    async def refuse(loop):
        raise RuntimeError("can't start new thread")

    monkeypatch.setattr(asyncio.BaseEventLoop, "shutdown_default_executor", refuse)
    with Worker(queue, fetch):
        queue.add("job").result(TIMEOUT)
    assert "can't start new thread" not in caplog.text


def test_a_worker_that_could_never_be_woken_does_not_start(queue, limit):
    limit.names = ["loop-waker"]
    with pytest.raises(RuntimeError, match="can't start new thread"):
        Worker(queue, fetch).start()
