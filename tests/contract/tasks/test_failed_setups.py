"""What becomes of a `with` block, and of the worker, when a task's `setup` raises."""

import asyncio
from contextlib import closing
from pathlib import Path

import pytest

from bunqueue_py import BunqueueError, Recycle, Tasks
from tests.support.setup_tasks import crowded, in_process, on_loop, on_thread, reloading, tasks
from tests.support.waiting import TIMEOUT, until

pytestmark = pytest.mark.threads


@pytest.fixture(autouse=True)
def quick_retries(manager, monkeypatch, tmp_path):
    monkeypatch.setattr("bunqueue_py.processes.parent.SETUP_PAUSE_MS", 10)
    monkeypatch.chdir(tmp_path)
    with tasks.on(manager):
        yield


def in_block(workers, body):
    with workers:
        body()


def in_async_block(workers, body):
    async def main():
        async with workers:
            body()

    asyncio.run(main())


each_block = pytest.mark.parametrize("enter", [in_block, in_async_block])


def until_stopped(workers):
    until(lambda: next(iter(workers)).is_closed, "the failure of the setup")


@each_block
@pytest.mark.parametrize(
    "task",
    [on_thread, on_loop, pytest.param(in_process, marks=pytest.mark.slow)],
    ids=lambda task: task.queue,
)
def test_a_block_raises_the_error_and_closes_all_its_workers(task, enter):
    job, workers = task.delay(1), tasks.workers(task.queue, "orders")
    with pytest.raises((FileNotFoundError, BunqueueError), match=r"model\.bin"):
        enter(workers, lambda: pytest.fail("the block has begun"))
    until(lambda: all(worker.is_closed for worker in workers), "the workers are closed")
    assert (job.refresh().state, job.attempts_made) == ("waiting", 0)


@each_block
def test_a_block_begins_after_a_setup_that_needs_another_of_its_workers(manager, enter):
    own, loaded = Tasks(manager), []

    @own.task(queue="downloads")
    async def download():
        return "model"

    @own.task(setup=lambda: loaded.append(download.delay().result(TIMEOUT)))
    def classify(): ...

    enter(own.workers(), lambda: loaded.append("block"))
    assert loaded == ["model", "block"]


def test_start_does_not_raise():
    with closing(tasks.workers("threads").start()) as workers:
        until_stopped(workers)


@pytest.mark.slow
def test_a_setup_that_has_worked_is_tried_again_for_a_while(monkeypatch):
    Path("plan").write_text("works fails fails works fails")
    with tasks.workers("reloading", concurrency=1, recycle=Recycle(jobs=1), prefetch=2) as workers:
        assert list(reloading.map([1, 2])) == [1, 2]
        monkeypatch.setattr("bunqueue_py.processes.parent.SETUP_RETRY_MS", 1)
        reloading.delay(3)
        until_stopped(workers)


@pytest.mark.slow
def test_a_setup_that_fails_in_a_second_process_stops_the_worker_at_once():
    crowded.delay()
    with closing(tasks.workers("crowded", concurrency=2).start()) as workers:
        until_stopped(workers)
    assert Path("failures").read_text() == "x"
