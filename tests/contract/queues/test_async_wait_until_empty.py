"""`await queue.aio.wait_until_empty()`, with real workers and on the harness."""

import asyncio

import pytest

from bunqueue_py import (
    BunqueueError,
    ManagerClosedError,
    Queue,
    QueueManager,
    ValidationError,
    WaitTimeoutError,
    Worker,
)
from tests.support.waiting import TIMEOUT

pytestmark = pytest.mark.threads


@pytest.fixture
def pages():
    with QueueManager() as manager:
        yield Queue("pages", manager)


async def started_wait(queue):
    wait = asyncio.create_task(queue.aio.wait_until_empty())
    await asyncio.sleep(0)
    assert not wait.done()
    return wait


def test_the_wait_includes_jobs_that_handlers_on_the_same_loop_add(pages, caplog):
    async def crawl(job):
        if job.data < 5:
            await pages.aio.add("page", job.data + 1)

    async def main():
        async with Worker(pages, crawl):
            await pages.aio.add("page", 1)
            await pages.aio.wait_until_empty(TIMEOUT)
            assert pages.counts().completed == 5

    asyncio.run(main())
    assert "may never end" not in caplog.text


@pytest.mark.parametrize("timeout", [0, 0.02])
def test_a_timeout_says_what_is_left_and_does_not_blame_the_caller(pages, timeout):
    async def crawl(job):
        pass

    async def main():
        async with Worker(pages, crawl):
            await pages.aio.wait_until_empty(timeout)

    pages.add("page", delay=3600)
    with pytest.raises(WaitTimeoutError, match="1 delayed; the next is due"):
        asyncio.run(main())


@pytest.mark.engine_independent
def test_a_negative_timeout_is_refused(pages):
    with pytest.raises(ValidationError, match="timeout"):
        asyncio.run(pages.aio.wait_until_empty(-1))


@pytest.mark.parametrize("on_harness", [False, True])
def test_a_cancelled_wait_lets_the_loop_end(request, on_harness):
    fixture = request.getfixturevalue
    queue = fixture("h").queue("pages") if on_harness else fixture("pages")
    queue.add("page")
    assert asyncio.run(started_wait(queue)).cancelled()


def test_closing_the_manager_ends_the_wait(pages):
    async def main():
        wait = await started_wait(pages)
        pages.manager.close()
        await wait

    pages.add("page")
    with pytest.raises(ManagerClosedError):
        asyncio.run(main())


def test_on_the_harness_the_wait_ends_when_the_test_has_run_the_jobs(h):
    async def main():
        wait = await started_wait(queue)
        await h.aio.drain()
        await wait

    queue = h.queue("pages")
    h.worker(queue, lambda job: None)
    queue.add("page", delay=60)
    asyncio.run(main())


def test_on_the_harness_an_endless_wait_raises_and_leaves_the_clock_alone(h):
    queue = h.queue("pages")
    queue.add("page")
    before = h.manager.now
    with pytest.raises(BunqueueError, match="can never end while time is frozen"):
        asyncio.run(queue.aio.wait_until_empty())
    with pytest.raises(WaitTimeoutError, match="1 waiting"):
        asyncio.run(queue.aio.wait_until_empty(0))
    assert h.manager.now == before
