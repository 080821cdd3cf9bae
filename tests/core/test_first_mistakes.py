"""Mistakes of a first program that raise nothing, so the log must name them."""

import asyncio
from contextlib import ExitStack
from unittest.mock import Mock

import pytest

from bunqueue_py import JobFailedError, Queue, QueueManager, Tasks, Worker
from bunqueue_py.core.workers.event_loop import ExecutorLoop, LoopThread
from tests.support.waiting import TIMEOUT


@pytest.fixture(autouse=True)
def no_earlier_warnings(monkeypatch):
    monkeypatch.setattr("bunqueue_py.core.util.logs._warnings", set())


@pytest.fixture
def queue():
    with QueueManager() as manager:
        yield Queue("q", manager)


async def pause_on_the_loop(job):
    job.cancelled.wait(0.001)


async def pause_on_a_thread(job):
    job.cancelled.wait(0)
    await asyncio.to_thread(job.cancelled.wait, 0.001)


@pytest.mark.parametrize(
    ("handler", "warns"), [(pause_on_the_loop, True), (pause_on_a_thread, False)]
)
def test_a_wait_for_the_cancellation_that_blocks_the_loop(queue, handler, warns, caplog):
    with Worker(queue, handler):
        queue.add("job").result(TIMEOUT)
    assert ("blocks the event loop" in caplog.text) is warns


def double(number):
    return 2 * number


@pytest.mark.parametrize("method", ["map", "amap"])
def test_a_map_that_nobody_reads(queue, method, caplog):
    getattr(Tasks(queue=queue).task(double), method)([1, 2])
    assert "a map of task 'double' has added no job" in caplog.text


def test_a_map_of_nothing_causes_no_warning(queue, caplog):
    task = Tasks(queue=queue).task(double)
    assert dict(zip([], task.map([]), strict=False)) == {}
    assert "has added no job" not in caplog.text


def test_a_map_that_is_read_in_part_causes_no_warning(queue, caplog):
    tasks = Tasks(queue=queue)
    task = tasks.task(double)

    async def read():
        return [result async for result in task.amap([1])]

    with tasks.workers():
        assert (next(task.map([1, 2])), asyncio.run(read())) == (2, [2])
    assert "has added no job" not in caplog.text


@pytest.mark.parametrize("kind", ["Worker", "Tasks"])
def test_an_async_handler_on_another_loop_than_its_starter(queue, kind, caplog):
    async def main():
        reply = asyncio.get_running_loop().create_future()

        async def ask(job=None):
            await reply

        tasks = Tasks(queue=queue, attempts=1)
        job = tasks.task(ask).delay()
        workers = tasks.workers() if kind == "Tasks" else Worker(queue, ask)
        with workers, pytest.raises(JobFailedError):
            await asyncio.wait_for(job, TIMEOUT)

    asyncio.run(main())
    assert "Start the worker with `async with`" in caplog.text


def test_the_wrong_loop_is_reported_for_a_job_that_fails_during_the_start(caplog):
    loop, shared = ExecutorLoop("worker", lambda: 0), Mock(LoopThread, loop=Mock())
    shared.loop.call_soon_threadsafe = lambda first: first()
    loop.start(shared, lambda: loop.explain(RuntimeError("attached to a different loop")))
    assert "Start the worker with `async with`" in caplog.text


def test_async_with_is_not_advised_to_a_worker_that_has_it(queue, caplog):
    async def handler(job):
        raise RuntimeError("got Future attached to a different loop")

    async def main():
        async with Worker(queue, handler):
            with pytest.raises(JobFailedError):
                await asyncio.wait_for(queue.add("job", attempts=1), TIMEOUT)

    asyncio.run(main())
    assert "Start the worker with" not in caplog.text


CELL = """
tasks = Tasks({})

@tasks.task
def square(number):
    return number**2
"""


@pytest.mark.parametrize(
    ("first", "second", "closes", "warns"),
    [
        ("manager", "manager", False, True),
        ("path", "path", False, True),
        ("manager", "manager", True, False),
        ("manager", "manager, queue='other'", False, False),
        ("manager", "path", False, False),
    ],
)
def test_a_cell_that_makes_its_tasks_again(queue, tmp_path, first, second, closes, warns, caplog):
    names = {"__name__": "notebook", "Tasks": Tasks}
    names.update(manager=queue.manager, path=tmp_path / "jobs.db")
    exec(CELL.format(first), names)
    with names["tasks"].manager, ExitStack() as running:
        running.enter_context(names["tasks"].workers())
        if closes:
            running.close()
        exec(CELL.format(second), names)
    assert ("the workers of the former one still run" in caplog.text) is warns
