"""On the harness, a pull with a timeout lets virtual time pass."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta

import pytest

from bunqueue_py import Backoff, BunqueueError, Queue, Tasks
from bunqueue_py.testing import Harness
from bunqueue_py.testing import manager as manager_module
from tests.support.waiting import TIMEOUT

PULLS = {
    "pull": lambda manager, timeout: manager.pull("q", timeout),
    "pull_batch": lambda manager, timeout: next(iter(manager.pull_batch("q", 5, timeout)), None),
    "aio.pull": lambda manager, timeout: asyncio.run(manager.aio.pull("q", timeout)),
    "aio.pull_batch": lambda manager, timeout: next(
        iter(asyncio.run(manager.aio.pull_batch("q", 5, timeout))), None
    ),
}


@pytest.fixture(params=PULLS)
def pull(request):
    return PULLS[request.param]


def seconds_since(h, began):
    return (h.now - began) / timedelta(seconds=1)


def test_a_pull_times_out_or_returns_when_its_job_is_due(h, pull):
    job, began = h.queue("q").add("n", delay=90), h.now
    assert pull(h.manager, 0) is None
    assert pull(h.manager, 60) is None
    assert seconds_since(h, began) == 60
    assert pull(h.manager, 60) == job
    assert seconds_since(h, began) == 90


def test_a_pull_of_a_joined_manager_lets_time_pass(h):
    other, began = h.join(), h.now
    job = h.queue("q").add("n", delay=90)
    assert other.pull("q", 60) is None
    assert other.pull("q", 60) == job
    assert seconds_since(h, began) == 90


def test_a_pull_gets_the_jobs_of_schedulers_workers_and_expired_locks(h, pull):
    queue, began = h.queue("q"), h.now
    queue.schedulers.upsert("once", every=10, limit=1)
    h.manager.ack(pull(h.manager, 3600))
    assert seconds_since(h, began) == 10

    h.worker("other", lambda job: queue.add("n", backoff=0).id)
    h.queue("other").add("n", delay=10)
    abandoned = pull(h.manager, 3600)
    assert seconds_since(h, began) == 20
    assert pull(h.manager, 3600) == abandoned
    assert 50 <= seconds_since(h, began) < 60


def test_a_pull_waits_for_a_rate_limit(h):
    queue, began = h.queue("q"), h.now
    queue.limits.set_rate_limit(1, per=60)
    queue.add_bulk([("n", n) for n in range(3)])
    while len(queue):
        h.manager.ack(h.manager.pull(queue, 3600))
    assert seconds_since(h, began) == 120


def test_the_waits_of_a_handler_that_runs_during_a_pull_move_no_clock(h):
    errors = []

    def handler(job):
        with pytest.raises(BunqueueError, match="can never end") as caught:
            job.cancelled.wait(5)
        errors.append(caught.value)

    h.worker("other", handler)
    h.queue("other").add("n", delay=1)
    assert h.manager.pull("q", 2) is None
    assert len(errors) == 1
    with pytest.raises(BunqueueError, match="can never end"):
        h.queue("q").add("n", delay=1).result(timeout=5)


def test_the_pull_of_a_handler_or_another_thread_moves_no_clock(h, pull):
    began = h.now
    h.worker("other", lambda job: pull(h.manager, 60))
    job = h.queue("other").add("n", attempts=1)
    h.run_until_idle(raise_errors=False)
    assert "can never end" in job.refresh().error
    with ThreadPoolExecutor() as pool, pytest.raises(BunqueueError, match="can never end"):
        pool.submit(pull, h.manager, 60).result()
    assert h.now == began


def test_an_async_pull_runs_ready_jobs_on_the_tests_thread():
    with Harness(app_loop=True, waits_run_jobs=True) as h:
        h.worker("other", lambda job: h.queue("q").add("n", threading.get_ident()).id)
        h.queue("other").add("n")
        assert asyncio.run(h.manager.aio.pull("q", 5)).data == threading.get_ident()


def test_a_loop_on_a_paused_queue_gets_an_error_that_says_so(h, monkeypatch):
    monkeypatch.setattr(manager_module, "MAX_TIMEOUTS", 3)
    queue = h.queue("q")
    queue.add("n")
    queue.pause()
    with pytest.raises(BunqueueError, match=r"(?s)does not seem to end.*paused"):
        for _ in range(3):
            h.manager.pull(queue, 1)


def test_a_pull_with_waits_run_jobs_runs_only_the_jobs_that_it_needs(pull):
    with Harness(waits_run_jobs=True) as h:
        pages, began = h.queue("pages"), h.now

        def crawl(job):
            h.queue("q").add("item", job.data)
            pages.add("page", job.data + 1)

        h.worker(pages, crawl)
        pages.add("page", 1)
        assert pull(h.manager, 5).data == 1
        assert (pages.counts().completed, h.now) == (1, began)


@pytest.mark.parametrize("has_scheduler", [False, True])
def test_an_endless_consumer_gets_an_error(h, monkeypatch, has_scheduler):
    monkeypatch.setattr(manager_module, "MAX_TIMEOUTS", 6)
    monkeypatch.setattr(manager_module, "MAX_WAITING_PULLS", 20)
    monkeypatch.setattr(manager_module, "MAX_WAITING_PULLS_ON_POSTGRES", 20)
    if has_scheduler:
        h.queue("q").schedulers.upsert("often", every=1)
    began = h.now
    with pytest.raises(BunqueueError, match="the loop that pulls from 'q' does not seem to end"):
        while True:
            if job := h.manager.pull("q", 1):
                h.manager.ack(job)
    assert seconds_since(h, began) == (21 if has_scheduler else 6)


@pytest.mark.parametrize("has_pulled_before", [False, True])
def test_an_async_pull_gets_the_job_of_another_coroutine_before_time_passes(
    h, monkeypatch, has_pulled_before
):
    monkeypatch.setattr(manager_module, "OTHER_TASKS_S", TIMEOUT)
    if has_pulled_before:  # A timeout turns off the wait for other tasks, and a job turns it on.
        assert h.manager.pull("q", 1) is None
        h.queue("q").add("n")
        h.manager.ack(h.manager.pull("q"))

    async def add_later():
        await asyncio.sleep(0.01)
        return h.queue("q").add("n")

    async def main():
        return await asyncio.gather(h.manager.aio.pull("q", 60), add_later())

    began = h.now
    pulled, added = asyncio.run(main())
    assert (pulled, h.now) == (added, began)


def test_two_async_consumers_wait_for_no_other_task_for_long(h):
    async def consume(queue):
        job = queue.add("n", backoff=Backoff.fixed(6000))
        h.manager.fail(await h.manager.aio.pull(queue), "busy")
        while len(queue):
            if pulled := await h.manager.aio.pull(queue, 600):
                h.manager.ack(pulled, "done")
        return job.result(0)

    async def main():
        sleeper = asyncio.create_task(asyncio.sleep(3600))
        results = await asyncio.gather(*(consume(Queue(name, h.manager)) for name in "ab"))
        sleeper.cancel()
        return results

    assert asyncio.run(main()) == ["done", "done"]


def test_async_tasks_run_on_the_applications_loop_during_an_async_pull():
    tasks, loops = Tasks(), []

    @tasks.task
    async def produce():
        loops.append(asyncio.get_running_loop())
        h.queue("q").add("n")

    async def main():
        with tasks.on(h.manager):
            async with tasks.workers():
                produce.after(10)
                assert await h.manager.aio.pull("q", 60)
        assert loops == [asyncio.get_running_loop()]

    with Harness(app_loop=True) as h:
        asyncio.run(main())
