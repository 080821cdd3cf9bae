"""`@tasks.lifespan`, and the one event loop of a `tasks.workers()`, for each way to run them."""

import asyncio
import sys
import threading
from contextlib import contextmanager
from contextvars import ContextVar

import pytest

from bunqueue_py import BunqueueError, QueueManager, Tasks, ValidationError
from bunqueue_py.testing import Harness
from tests.support.waiting import TIMEOUT, until

WAYS = ["with", "async with", "run", "harness", "async with on the harness"]


@pytest.fixture
def tasks(request):
    way = getattr(request.node, "callspec", None) and request.node.callspec.params.get("way")
    if way and "harness" in way:
        with Harness(immediate=True) as harness:
            yield Tasks(harness.manager, attempts=1)
    else:
        with QueueManager() as manager:
            yield Tasks(manager, attempts=1)


def run_workers(way, tasks, *functions):
    """Starts the workers, runs a job of each of these tasks, and closes the workers."""
    workers = tasks.workers()
    if way.startswith("async with"):

        async def main():
            async with workers:
                for task in functions:
                    await task.delay()

        asyncio.run(main())
        return

    def run_jobs():
        for task in functions:
            task.delay().result(TIMEOUT)

    if way != "run":
        with workers:
            run_jobs()
        return

    def close_when_done():
        run_jobs()
        next(iter(workers)).close()

    closer = threading.Thread(target=close_when_done)
    next(iter(workers)).on("ready", closer.start)
    workers.run()
    closer.join()


@pytest.mark.parametrize("way", WAYS)
def test_lifespans_surround_the_jobs_and_share_the_loop_of_all_queues(way, tasks):
    story, loops, threads = [], set(), set()
    variable = ContextVar("variable")

    @tasks.lifespan
    def outer():
        token = variable.set(1)
        threads.add(threading.current_thread())
        story.append("outer opens")
        yield
        variable.reset(token)
        threads.add(threading.current_thread())
        story.append("outer closes")

    @tasks.lifespan
    async def inner():
        task = asyncio.current_task()
        await asyncio.sleep(0)
        loops.add(asyncio.get_running_loop())
        story.append("inner opens")
        yield
        assert asyncio.current_task() is task
        story.append("inner closes")

    async def query():
        loops.add(asyncio.get_running_loop())
        story.append("job")

    def plain():
        story.append("job")

    queries = [tasks.task(queue=queue)(query) for queue in "ab"]
    run_workers(way, tasks, *queries, tasks.task(queue="c")(plain))
    assert story == ["outer opens", "inner opens", *["job"] * 3, "inner closes", "outer closes"]
    assert len(loops) == len(threads) == 1
    assert loops.pop().is_closed()


@pytest.mark.parametrize("way", WAYS)
def test_the_async_tasks_of_all_queues_share_a_loop_without_a_lifespan(way, tasks):
    loops = set()

    async def query():
        loops.add(asyncio.get_running_loop())

    run_workers(way, tasks, *(tasks.task(queue=queue)(query) for queue in "ab"))
    assert len(loops) == 1


def nothing():
    pass


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("way", WAYS)
def test_a_lifespan_that_raises_at_the_start_lets_no_job_run(way, is_async, tasks):
    story = []

    @tasks.lifespan
    def first():
        yield
        story.append("closed")

    def broken():
        raise ConnectionError("no database")
        yield

    async def broken_async():
        raise ConnectionError("no database")
        yield

    tasks.lifespan(broken_async if is_async else broken)
    job = tasks.periodic(every=60)(nothing).delay()
    with pytest.raises(ConnectionError, match="no database"):
        run_workers(way, tasks)
    assert story == ["closed"]
    assert job.refresh().state == "waiting"
    assert tasks.manager.schedulers.list() == []


@pytest.mark.parametrize("way", WAYS)
def test_an_error_after_the_yield_is_raised_after_the_other_lifespans_have_closed(way, tasks):
    story = []

    @tasks.lifespan
    def first():
        yield
        story.append("closed")

    @tasks.lifespan
    async def broken():
        yield
        raise ConnectionError("no database")

    with pytest.raises(ConnectionError, match="no database"):
        run_workers(way, tasks, tasks.task(nothing))
    assert story == ["closed"]


def test_closing_the_manager_ends_the_lifespan_while_it_can_still_enqueue(tasks):
    task, jobs = tasks.task(nothing), []

    @tasks.lifespan
    async def farewell():
        yield
        jobs.append(await task.aio.delay())

    tasks.workers().start()
    tasks.manager.close()
    assert len(jobs) == 1


def test_the_lifespan_ends_after_a_handler_that_has_closed_the_workers(tasks):
    story = []

    @tasks.lifespan
    def around():
        yield
        story.append("closed")

    @tasks.task
    def stop():
        workers.close()
        story.append("handler returns")

    tasks.task(queue="other")(nothing)
    workers = tasks.workers().start()
    stop.delay()
    until(lambda: len(story) == 2, "the lifespan has ended")
    assert story == ["handler returns", "closed"]


def test_the_lifespan_continues_when_the_close_timeout_has_passed(tasks):
    begun, closed = threading.Event(), threading.Event()

    @tasks.lifespan
    def around():
        yield
        closed.set()

    @tasks.task
    def hang():
        begun.set()
        closed.wait(TIMEOUT)

    workers = tasks.workers(close_timeout=0.01).start()
    hang.delay()
    assert begun.wait(TIMEOUT)
    assert not workers.close()
    assert closed.is_set()


def test_only_a_generator_function_is_a_lifespan(tasks):
    @contextmanager
    def wrapped():
        yield

    for function in (nothing, wrapped):
        with pytest.raises(ValidationError, match="generator function"):
            tasks.lifespan(function)


def test_closed_workers_do_not_open_the_lifespan(tasks):
    story = []

    @tasks.lifespan
    def around():
        story.append("opened")
        yield

    tasks.task(nothing)
    workers = tasks.workers()
    workers.close()
    with pytest.raises(BunqueueError, match="closed"):
        workers.start()
    assert story == []


@pytest.mark.parametrize("way", ["close", "cancel"])
def test_a_shutdown_cancels_an_async_lifespan_that_is_still_opening(way, tasks):
    begun, cancelled = threading.Event(), threading.Event()

    @tasks.lifespan
    async def connect():
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.set()
        yield

    tasks.task(nothing)
    workers = tasks.workers()

    async def main():
        start = asyncio.create_task(workers.__aenter__())
        assert await asyncio.to_thread(begun.wait, TIMEOUT)
        if way == "close":
            await asyncio.to_thread(workers.close, 0)
        else:
            start.cancel()
        await asyncio.wait([start], timeout=TIMEOUT)
        assert cancelled.is_set()
        with pytest.raises(BunqueueError if way == "close" else asyncio.CancelledError):
            start.result()

    asyncio.run(main())


@pytest.mark.skipif(sys.version_info < (3, 11), reason="needs asyncio.TaskGroup")
def test_the_workers_close_if_a_task_group_of_the_lifespan_fails(tasks):
    may_fail = asyncio.Event()

    async def listen():
        await may_fail.wait()
        raise ConnectionError("no broker")

    @tasks.lifespan
    async def background():
        async with asyncio.TaskGroup() as group:
            group.create_task(listen())
            yield

    @tasks.task
    async def break_connection():
        may_fail.set()

    workers = tasks.workers().start()
    break_connection.delay()
    until(lambda: all(worker.is_closed for worker in workers), "the workers are closed")
    with pytest.raises(Exception, match="TaskGroup"):
        workers.close()


@pytest.mark.parametrize("way", WAYS)
def test_an_async_lifespan_may_exit_the_program(way, tasks, caplog):
    @tasks.lifespan
    async def check():
        sys.exit("no settings")
        yield

    tasks.task(nothing)
    with pytest.raises(SystemExit, match="no settings"):
        run_workers(way, tasks)
    assert "raised" not in caplog.text
